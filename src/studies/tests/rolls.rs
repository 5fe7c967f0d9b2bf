use serde_json::json;

use super::drive::probed;
use super::verdict::{assert_is, verdict};
use crate::analysis::results::storage::StorageMark;
use crate::studies::shared::need::Outcome;
use crate::studies::shared::questions::answer;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::{Part, Site};

/// Makes all logs roll once in `every_s`.
pub(super) fn roll_every(survey: &mut Survey, every_s: u64) {
    let cell = &mut survey.results[0].cells[0];
    let count = 3 * u64::from(cell.factors.partitions);
    let mark = |second| StorageMark { repeat: 0, second, kind: "rolls".to_owned(), count };
    cell.storage.get_or_insert_default().marks =
        (every_s..120).step_by(every_s as usize).map(mark).collect();
}

/// Spreads the 10 MB/s over `partitions` on a drive that writes `megabytes` a second for each replica.
fn sized(mut survey: Survey, partitions: u32, segment_mib: u64, megabytes: f64) -> Survey {
    let result = &mut survey.results[0];
    result.workload.cluster.insert("segment_bytes".to_owned(), json!(segment_mib << 20));
    let factors = &mut result.cells[0].factors;
    factors.partitions = partitions;
    factors.record_bytes = 1024;
    survey.record.drive = probed(&[megabytes; 2]);
    survey
}

#[test]
fn paced_runs_have_the_users_segments_however_short_they_are() {
    let mut record = verdict("fsync", 0, 1).record;
    let site = Site { free_bytes: 20 << 30, memory_bytes: 1 << 40, run_s: 10.0 };
    for size in ["64MiB", "1GiB"] {
        for part in [Part::Need, Part::Again, Part::Fast] {
            let text = part.toml(&record, &site);
            assert!(text.contains(&format!("segment_bytes = \"{size}\"")), "{text}");
        }
        record.settings.insert("segment_bytes".to_owned(), "1GiB".to_owned());
    }
}

#[test]
fn rolls_that_were_not_met_count_by_what_they_flush_and_how_often() {
    let calm = |mode, partitions, megabytes| sized(verdict(mode, 0, 1), partitions, 64, megabytes);
    let phrases = [
        "none occurred in the run; may block writes for up to 3584 ms every 197 s",
        "another 1.8 % late",
        "--budget 10m",
    ];
    assert_is(&calm("page-cache", 30, 100.0), Outcome::Inconclusive, &phrases);
    assert_is(&calm("page-cache", 30, 1_000.0), Outcome::Holds, &["358 ms every 197 s"]);
    assert_is(&calm("page-cache", 300, 100.0), Outcome::Holds, &["3584 ms every 1966 s"]);
    assert_is(&calm("fsync", 30, 100.0), Outcome::Holds, &[]);

    let mut slow_flush = calm("page-cache", 30, 1_000.0);
    slow_flush.record.need_write_back_s = Some(4.0);
    assert_is(&slow_flush, Outcome::Inconclusive, &["4000 ms every 197 s"]);
}

#[test]
fn the_stall_at_a_shrunken_roll_is_scaled_to_the_true_size() {
    let rolling = |segment_mib, every_s| {
        let mut survey = sized(verdict("page-cache", 25, every_s), 3, segment_mib, 100.0);
        roll_every(&mut survey, every_s);
        survey
    };
    assert_is(&rolling(64, 20), Outcome::Holds, &[]);
    let phrases =
        ["scaled down to 4MiB; may block writes for up to 400 ms every 20 s", "5 GB free"];
    assert_is(&rolling(4, 1), Outcome::Inconclusive, &phrases);
}

#[test]
fn a_run_that_ends_just_before_a_roll_counts_that_roll_too() {
    let mut survey = sized(verdict("page-cache", 330, 66), 10, 64, 1_000.0);
    roll_every(&mut survey, 66);
    let run = answer(&survey).verdict.and_then(|verdict| verdict.modes[0].run.clone());
    let unseen = run.and_then(|run| run.unseen_late_percent).expect("a run");
    // The roll makes 0.3 s of records late in every 65.5 s, and the run counted that once in 120 s.
    assert!((unseen - (30.0 / 65.5 - 30.0 / 120.0)).abs() < 0.01, "{unseen}");
}

#[test]
fn rolls_that_began_too_late_to_show_their_cost_were_partly_met() {
    let mut survey = sized(verdict("page-cache", 0, 1), 30, 64, 100.0);
    roll_every(&mut survey, 119);
    assert_is(
        &survey,
        Outcome::Inconclusive,
        &["only partly measured; may block writes for up to 3584 ms"],
    );
}
