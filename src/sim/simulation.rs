//! What `ackmark simulate --profile` names: a [`Profile`], on model logs or on real storage.

use super::options::Profile;
use super::stats::Stats;
use super::stored::Defect;
use super::{Failure, scenarios};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Simulation {
    pub(super) profile: Profile,
    pub(super) has_storage: bool,
    /// A deliberate bug, which only tests set.
    pub(super) defect: Option<Defect>,
}

impl From<Profile> for Simulation {
    fn from(profile: Profile) -> Simulation {
        Simulation { profile, has_storage: false, defect: None }
    }
}

impl Simulation {
    /// As `kip966`, with the real storage code on simulated drives.
    pub(crate) const STORAGE: Simulation =
        Simulation { profile: Profile::Kip966, has_storage: true, defect: None };

    pub(crate) fn all() -> impl Iterator<Item = Simulation> {
        Profile::accepted().map(|(_, profile)| profile.into()).chain([Simulation::STORAGE])
    }

    pub(crate) fn name(self) -> &'static str {
        if self.has_storage { "storage" } else { self.profile.name() }
    }

    /// A failure of this simulation, with the command that replays it.
    pub(crate) fn describe(self, failure: &Failure) -> String {
        let Failure { seed, only, event, invariant, what, .. } = failure;
        let only = only.as_ref().map_or(String::new(), |only| format!(" --only {only}"));
        format!(
            "{invariant} is broken at event {event}: {what}\n\
             replay: cargo run --release -- simulate --seed {seed} --profile {}{only}",
            self.name()
        )
    }

    /// See [`Stats::unreached`].
    pub(crate) fn unreached(self, seeds: u64, stats: &Stats) -> Vec<&'static str> {
        let expected = match self.has_storage {
            _ if seeds < scenarios::SEEDS_NEEDED => &[][..],
            true => &scenarios::OF_STORAGE[..],
            false => scenarios::of(self.profile),
        };
        expected.iter().copied().filter(|scenario| stats.count(scenario) == 0).collect()
    }
}
