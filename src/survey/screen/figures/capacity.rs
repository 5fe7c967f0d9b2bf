//! All figures of a search for the highest load.

use super::verdict::{end_to_end, unseen};
use super::{labelled, unmeasured_rolls};
use crate::analysis::report::document::Block;
use crate::survey::capacity::Capacity;
use crate::survey::capacity::bracket::Bracket;
use crate::survey::cluster;
use crate::survey::findings::verdict::Verdict;
use crate::survey::need::Outcome;
use crate::survey::questions::capacity::{asked, ending, reason, table};
use crate::survey::questions::{counted, drive, system};
use crate::survey::screen::lines::stacked;
use crate::survey::stored::Survey;
use crate::survey::summary::Summary;

pub(super) fn findings(
    survey: &Survey,
    summary: &Summary,
    (verdict, capacity): (&Verdict, &Capacity),
) -> Vec<Block> {
    let record = &survey.record;
    let need = &verdict.need;
    let profile = survey.record.profile();
    let Bracket { held, upper, failed, .. } = Bracket::of(&capacity.trials);
    let run = verdict.modes.first().and_then(|mode| mode.run.as_ref());
    let open = upper.filter(|trial| {
        trial.outcome == Outcome::Inconclusive && (trial.is_whole || trial.is_driver_bound)
    });
    let partitions = counted(record.partitions() as usize, "partition");
    let mut lines = vec![
        ("Ended", ending(capacity).map(str::to_owned)),
        ("Fails", failed.map(reason)),
        ("Once", stacked(capacity.events.iter().chain(&capacity.unconfirmed).map(reason))),
        ("Unclear", open.map(reason)),
        ("Load", Some(format!("{}; {partitions}", asked(need)))),
    ];
    lines.extend(cluster::lines(survey).into_iter().map(|(label, text)| (label, Some(text))));
    let unapplied = &need.setup.unapplied;
    lines.extend([
        ("Not used", (!unapplied.is_empty()).then(|| unapplied.join(", "))),
        ("Client", system::producers(survey)),
        ("Drive", drive::speeds(record)),
    ]);
    if let (Some(run), Some(_)) = (run, held) {
        let mut untested = format!("a stall rarer than one in {:.0} s", run.rarest_stall_s);
        if let (true, Some(bytes)) = (profile.shows_machine, record.written_bytes) {
            untested +=
                &format!("; burst credits beyond {} GB", drive::gigabytes(record, bytes as f64));
        }
        lines.extend([
            ("Consumer", Some(end_to_end(run) + " at the load that holds")),
            ("Rolls", run.evidence.rolls.as_ref().and_then(unmeasured_rolls)),
            ("Untested", Some(untested)),
            ("Not seen", unseen(run, profile.shows_machine)),
        ]);
    }
    if profile.has_own_brokers {
        let how = if survey.is_on_hosts() { "ackmark drive" } else { "--system kafka" };
        let modes = system::kafka_modes(need);
        lines.push(("Brokers", Some(format!("ackmark's. For Kafka: {how} {modes}"))));
    }
    let lines = labelled(lines);
    vec![Block::Paragraph(summary.conclusion.clone()), table(capacity).into(), lines]
}
