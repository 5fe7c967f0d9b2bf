//! Sends the reports and reads the partitions that [`cross_check`] asks for, while this process runs
//! its part of a shared load (`--share`) on an existing topic.
//!
//! Reporting and reading have a thread each, so that a long read delays no report.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::blind::{BlindSpot, BlindSpots};
use crate::kafka::types::MonotonicTime;
use crate::load::client::batch_scan::Scan;
use crate::load::client::existing_topic::CATCH_UP_TIME;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::topic_leaders::TopicLeaders;
use crate::load::driver::mark;
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;
use crate::survey::shares::cross_check::{self, Inspector, Report, Reporter};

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
            read(&mut leaders, &gauges, &overdue, SCAN_TIME);
        } else if !read(&mut leaders, &gauges, &cross_check::unchecked(&gauges), CATCH_UP_TIME) {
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

/// Reads the partitions from the offsets in `starts`. Returns whether that has settled who wrote
/// their records.
fn read(
    leaders: &mut TopicLeaders,
    gauges: &LoadGauges,
    starts: &BTreeMap<i32, i64>,
    time: Duration,
) -> bool {
    if starts.is_empty() {
        return true;
    }
    let scans = leaders.scan(starts, time, mark::author_of);
    scans.iter().for_each(|scan| gauges.scanned(*scan));
    let whole = scans.iter().filter(|scan| matches!(scan, Scan::Clean { is_whole: true, .. }));
    whole.count() == starts.len() || gauges.has_found_others()
}
