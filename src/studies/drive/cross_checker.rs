//! Sends the reports and reads the partitions that [`cross_check`] asks for, while this process runs
//! its part of a shared load (`--share`) on an existing topic.
//!
//! Reporting and reading have a thread each, so that a long read delays no report.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::blind::{BlindSpot, BlindSpots};
use crate::kafka::types::MonotonicTime;
use crate::load::client::batch_scan::Scan;
use crate::load::client::existing_topic::CATCH_UP_TIME;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::topic_leaders::TopicLeaders;
use crate::load::driver::mark;
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;
use crate::studies::drive::shares::cross_check::{self, Inspector, Report, Reporter};

const POLL: Duration = Duration::from_millis(100);
/// The time limit of one read during the load. It is short, because a read frees allowance only when
/// it ends.
const SCAN_TIME: Duration = Duration::from_millis(500);

/// Starts the threads, which send nothing before `start`. Dropping them reads the records that
/// nobody has checked, and notes in `blind` if some remain.
pub(super) fn start(
    new_leaders: impl Fn() -> TopicLeaders,
    gauges: &Arc<LoadGauges>,
    start: MonotonicTime,
    report_interval: Duration,
    blind: BlindSpots,
) -> io::Result<Periodic> {
    let mut threads = Periodic::default();

    let (mut leaders, own_gauges) = (new_leaders(), Arc::clone(gauges));
    let mut reporter = Reporter::default();
    threads.add("share-reports", report_interval, move |is_last| {
        if !is_last
            && clock::now() >= start
            && let Some(report) = reporter.next_report(&own_gauges)
        {
            send(&mut leaders, &own_gauges, &report);
        }
    })?;

    let (mut leaders, gauges) = (new_leaders(), Arc::clone(gauges));
    let mut inspector = Inspector::default();
    threads.add("share-checks", POLL, move |is_last| {
        if !is_last {
            let overdue = inspector.overdue(&gauges, clock::now().since(start).as_secs_f64());
            if !overdue.is_empty() {
                for scan in leaders.scan(&overdue, SCAN_TIME, mark::author_of) {
                    gauges.scanned(scan);
                }
            }
            return;
        }
        let deadline = Instant::now() + CATCH_UP_TIME;
        let is_settled = settle(&gauges, |starts| {
            let time = deadline.checked_duration_since(Instant::now())?;
            Some(leaders.scan(starts, time, mark::author_of))
        });
        if !is_settled {
            blind.add(BlindSpot::UnreadRecords);
        }
    })?;
    Ok(threads)
}

/// Writes `report`, which takes room under `retention.bytes` like a batch of the load. A report that
/// is lost is not repeated, since the next one includes it.
fn send(leaders: &mut TopicLeaders, gauges: &LoadGauges, report: &Report) {
    let batch = mark::report_batch(&report.spans);
    let bytes = batch.len() as u64;
    let fits = report.partitions.iter().all(|&partition| {
        let partition = partition as usize;
        gauges.admit(partition, bytes, bytes) && gauges.admit_new(partition, bytes, bytes)
    });
    if fits {
        leaders.write(&report.partitions, &batch);
    }
}

/// Reads the records that nobody has checked, and returns whether that has settled who wrote them.
///
/// A partition that could not be read, for example during a leader change, is tried again until
/// `read` returns `None` because no time is left.
fn settle(
    gauges: &LoadGauges,
    mut read: impl FnMut(&BTreeMap<i32, i64>) -> Option<Vec<Scan>>,
) -> bool {
    let mut starts = cross_check::unchecked(gauges);
    while !starts.is_empty() && !gauges.has_found_others() {
        let Some(scans) = read(&starts) else { return false };
        if scans.is_empty() {
            thread::sleep(POLL);
        }
        for scan in scans {
            gauges.scanned(scan);
            if let Scan::Clean { partition, end, is_whole } = scan {
                if is_whole {
                    starts.remove(&partition);
                } else {
                    starts.insert(partition, end);
                }
            }
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::striping::Stripe;
    use crate::load::client::checked_offsets::CheckedOffsets;
    use crate::load::client::existing_topic::Author;

    #[test]
    fn the_last_read_tries_a_failed_partition_again_until_no_time_is_left() {
        let clean = |partition| Scan::Clean { partition, end: 9, is_whole: true };
        let foreign = Scan::Shared { partition: 1, author: Author::Application };
        for (retry, expected) in [
            (Some(clean(1)), (true, None)),
            (Some(foreign), (true, Some(1))),
            (None, (false, None)),
        ] {
            let checked = CheckedOffsets::new([0, 0].into_iter(), None);
            let gauges =
                LoadGauges::new(2, Stripe::default(), true, None).with_checked(Some(checked));
            assert!(gauges.admit_new(0, 1, 1) && gauges.admit_new(1, 1, 1));
            let mut answers = [Some(vec![clean(0)]), retry.map(|scan| vec![scan])].into_iter();
            let mut asked: Vec<Vec<i32>> = Vec::new();
            let is_settled = settle(&gauges, |starts| {
                asked.push(starts.keys().copied().collect());
                answers.next().flatten()
            });
            assert_eq!((is_settled, gauges.foreign_partition()), expected);
            assert_eq!(asked, [vec![0, 1], vec![1]]);
        }
    }
}
