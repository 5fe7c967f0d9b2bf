//! The screen of a search for the highest load.

use super::verdict::{Rank, end_to_end, unseen};
use super::{labelled, unmeasured_rolls};
use crate::analysis::report::document::Block;
use crate::survey::capacity::Capacity;
use crate::survey::capacity::bracket::Bracket;
use crate::survey::cluster;
use crate::survey::findings::verdict::Verdict;
use crate::survey::need::Outcome;
use crate::survey::questions::capacity::{asked, ending, reason, table};
use crate::survey::questions::{counted, drive, system};
use crate::survey::stored::Survey;
use crate::survey::summary::Summary;

/// Leaves out the lines of the `dropped` lowest ranks.
pub(super) fn findings(
    survey: &Survey,
    summary: &Summary,
    (verdict, capacity): (&Verdict, &Capacity),
    dropped: usize,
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
        (Rank::Essential, "Ended", ending(capacity).map(str::to_owned)),
        (Rank::Context, "Fails", failed.map(reason)),
        (Rank::Detail, "Unclear", open.map(reason)),
        (Rank::Essential, "Load", Some(format!("{}; {partitions}", asked(need)))),
    ];
    let ranks = std::iter::once(Rank::Detail).chain(std::iter::repeat(Rank::Machine));
    lines.extend(
        ranks.zip(cluster::lines(survey)).map(|(rank, (label, text))| (rank, label, Some(text))),
    );
    let unapplied = &need.setup.unapplied;
    lines.extend([
        (Rank::Detail, "Not used", (!unapplied.is_empty()).then(|| unapplied.join(", "))),
        (Rank::Machine, "Client", system::producers(survey)),
        (Rank::Written, "Drive", drive::speeds(record)),
    ]);
    if let (Some(run), Some(_)) = (run, held) {
        let mut untested = format!("a stall rarer than one in {:.0} s", run.rarest_stall_s);
        if let (true, Some(bytes)) = (profile.shows_machine, record.written_bytes) {
            untested +=
                &format!("; burst credits beyond {} GB", drive::gigabytes(record, bytes as f64));
        }
        lines.extend([
            (Rank::Retention, "Consumer", Some(end_to_end(run) + " at the load that holds")),
            (Rank::Retention, "Rolls", run.evidence.rolls.as_ref().and_then(unmeasured_rolls)),
            (Rank::Essential, "Untested", Some(untested)),
            (Rank::Detail, "Not seen", unseen(run, profile.shows_machine)),
        ]);
    }
    if profile.has_own_brokers {
        let how = if survey.is_on_hosts() { "ackmark drive" } else { "--system kafka" };
        let modes = system::kafka_modes(need);
        lines.push((
            Rank::Context,
            "Brokers",
            Some(format!("ackmark's. For Kafka: {how} {modes}")),
        ));
    }
    lines.retain(|(rank, ..)| *rank as usize >= dropped);
    let lines = labelled(lines.into_iter().map(|(_, label, text)| (label, text)).collect());
    vec![Block::Headline(summary.conclusion.clone()), table(capacity).into(), lines]
}
