//! The simulations that `ackmark simulate --profile` can select. Each is a [`Profile`] that runs on
//! in-memory model logs or on the real storage code.

use super::options::Profile;
use super::stats::Stats;
use super::stored::Defect;
use super::{Failure, scenarios};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Simulation {
    pub(super) profile: Profile,
    pub(super) has_storage: bool,
    pub(super) is_fast: bool,
    /// A deliberate bug, which only tests set.
    pub(super) defect: Option<Defect>,
}

impl From<Profile> for Simulation {
    fn from(profile: Profile) -> Simulation {
        Simulation { profile, has_storage: false, is_fast: false, defect: None }
    }
}

impl Simulation {
    /// The simulation `storage`: the profile `kip966`, with the real storage code on simulated
    /// disks.
    pub(crate) const STORAGE: Simulation =
        Simulation { profile: Profile::Kip966, has_storage: true, is_fast: false, defect: None };

    /// The simulation `fast`, which applies the settings of `preset = "fast"` to the simulation
    /// `storage` for even seeds, and to the profile `kip966` for odd ones.
    pub(crate) const FAST: Simulation =
        Simulation { profile: Profile::Kip966, has_storage: false, is_fast: true, defect: None };

    pub(crate) fn all() -> impl Iterator<Item = Simulation> {
        Profile::accepted()
            .map(|(_, profile)| profile.into())
            .chain([Simulation::STORAGE, Simulation::FAST])
    }

    pub(crate) fn name(self) -> &'static str {
        match self.has_storage {
            _ if self.is_fast => "fast",
            true => "storage",
            false => self.profile.name(),
        }
    }

    /// Describes `failure`, and gives the command that replays it.
    pub(crate) fn describe(self, failure: &Failure) -> String {
        let Failure { seed, only, event, invariant, what, .. } = failure;
        let only = only.as_ref().map_or(String::new(), |only| format!(" --only {only}"));
        format!(
            "{invariant} is broken at event {event}: {what}\n\
             replay: cargo run --release -- simulate --seed {seed} --profile {}{only}",
            self.name()
        )
    }

    /// Returns the rare scenarios that a series of `seeds` runs should have reached but did not.
    /// See [`Stats::unreached`].
    pub(crate) fn unreached(self, seeds: u64, stats: &Stats) -> Vec<&'static str> {
        let expected = match self.has_storage {
            _ if seeds < scenarios::SEEDS_NEEDED => &[][..],
            _ if self.is_fast => &scenarios::OF_FAST[..],
            true => &scenarios::OF_STORAGE[..],
            false => scenarios::of(self.profile),
        };
        expected.iter().copied().filter(|scenario| stats.count(scenario) == 0).collect()
    }
}
