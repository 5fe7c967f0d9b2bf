//! Chooses how many shards a survey's brokers get if locked memory is too small for one `io_uring`
//! ring per shard.

use super::planner::Planner;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::schedule::Step;

/// The available rings divided by this number stay free when the shards are reduced, because the
/// kernel releases the rings of a stopped cluster in the background.
const SPARE_RINGS_DIVISOR: usize = 4;

/// Returns `planner` if its rings fit into locked memory, and otherwise the planner that `replan`
/// makes for the most shards that fit. If not even one shard fits, the survey is refused later.
/// `rings_available` returns how many of a number of rings fit.
pub(super) fn within_locked_memory<'a>(
    planner: Planner<'a>,
    rings_available: impl FnOnce(usize) -> usize,
    replan: impl Fn(u8) -> Result<Planner<'a>, SurveyError>,
) -> Result<Planner<'a>, SurveyError> {
    let (wanted_shards, wanted_rings) = (planner.record.plan.shards, rings(&planner));
    if wanted_shards == 1 {
        return Ok(planner);
    }
    let available = rings_available(wanted_rings);
    if available == wanted_rings {
        return Ok(planner);
    }
    let (mut shards, mut fitted) = (wanted_shards, planner);
    while shards > 1 && rings(&fitted) > available - available / SPARE_RINGS_DIVISOR {
        shards -= 1;
        fitted = replan(shards)?;
    }
    let brief = format!("locked memory limits the shards to {shards} of {wanted_shards}");
    let text = format!("{brief}: raise `ulimit -l` or LimitMEMLOCK to use all cores");
    fitted.record.note(Warning::new(Severity::SlowCpus, text).with_brief(brief));
    Ok(fitted)
}

/// Returns the most rings that the steps in the budget of `planner` have at one time.
fn rings(planner: &Planner<'_>) -> usize {
    let is_single = |step: &Step| Step::FIRST.contains(step) || Step::LAST.contains(step);
    let mut steps = planner.budget.steps.clone();
    steps.retain(|step| !is_single(step) || planner.run_s(*step).is_some());
    // Each load of a capacity search is the workload of a verdict.
    steps.extend(planner.record.need.is_some().then_some(Step::Need));
    planner.rings(&steps)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::harness::machine::cpu::examples::graviton;
    use crate::harness::machine::host_facts::HostFacts;
    use crate::studies::shared::disk_probes::{Drive, Sample};
    use crate::studies::shared::probes::Probes;
    use crate::studies::shared::real::RealMachine;
    use crate::studies::shared::request::{Options, Request};
    use crate::studies::shared::sizing;
    use crate::studies::survey::new_planner;

    #[test]
    fn shards_are_reduced_only_if_their_rings_do_not_fit() {
        let budget = Duration::from_secs(240);
        let request = Request {
            directories: vec![".".into()],
            budget,
            steps: Step::within(budget),
            earlier: None,
            executable: "ackmark".into(),
            options: Options::default(),
        };
        let probes = vec![Sample { written_bytes: 0.0, bytes_per_s: 1e9 }];
        let drive = Drive { probes, ..Drive::default() };
        let (topology, memory_bytes) = (graviton(20), 1 << 40);
        let facts = HostFacts { topology, cpus: 20.0, memory_bytes, ..HostFacts::default() };
        let host = sizing::describe(&[facts], 1 << 40, &drive, &request.options);
        let machine = RealMachine::unopened(&request);
        let probes = Probes::new(&machine, 0.0);
        let planned = |shards| {
            new_planner(&request, &probes, (&host, drive.clone()), 1, String::new(), shards)
        };
        let within = |limit: usize| {
            let (own, replan) = (planned(None).unwrap(), |shards| planned(Some(shards)));
            let fitted = within_locked_memory(own, |wanted| wanted.min(limit), replan).unwrap();
            let is_noted = fitted.record.notes.iter().any(|note| note.text.contains("ulimit -l"));
            (fitted.record.plan.shards, is_noted)
        };
        let [two, four] = [2, 4].map(|shards| rings(&planned(Some(shards)).unwrap()));
        assert_eq!(within(usize::MAX), (4, false));
        assert_eq!(within(four), (4, false));
        assert_eq!(within(two * 4 / 3 + 1), (2, true));
        assert_eq!(within(0), (1, true));
    }
}
