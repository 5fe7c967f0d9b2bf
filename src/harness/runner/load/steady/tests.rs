use std::path::Path;

use super::*;

const TICK: Duration = Duration::from_millis(100);
const UNPACED: &str = "mode = 'max'";

/// Simulates a cell of at most 25 minutes on a 1 TB disk. `disk` returns the throughput in MB/s and
/// the latency, given the seconds and the bytes so far. Returns the window's start in seconds, its
/// throughput in MB/s, and the reasons why it is not steady.
fn run(load: &str, disk: impl Fn(u64, u64) -> (u64, u64)) -> (u64, u64, Vec<String>) {
    let text = format!(
        "name = 't'\nmatrix.record_bytes = [1000]\ncluster.replication_factor = 1\n\
         cluster.min_isr = 1\n[load]\nwarmup = '0s'\nduration = 'steady'\n{load}"
    );
    let workload = Workload::from_text(Path::new("t.toml"), &text).unwrap();
    let mut judge = Judge::new(&workload, &workload.cells()[0]);
    let (mut latency, mut elapsed, mut bytes) = (LatencyHistogram::new(), Duration::ZERO, 0);
    let mut before = Written { bytes, capacity_bytes: 1_000_000_000_000 };
    while elapsed < judge.warmup + judge.window {
        let (megabytes_per_s, latency_ns) = disk(elapsed.as_secs(), bytes);
        elapsed += TICK;
        bytes += megabytes_per_s * 100_000;
        if elapsed <= judge.warmup {
            before.bytes = bytes;
            continue;
        }
        latency.record_n_ns(latency_ns, megabytes_per_s * 100);
        let progress = Progress {
            phase: Phase::Measuring,
            elapsed,
            load_length: judge.warmup + judge.window,
            records_sent: latency.count(),
            records_acknowledged: latency.count(),
            records_failed: 0,
            in_flight_batches: 0,
            acknowledged: &latency,
        };
        if judge.observe(&progress, |_| vec![before]).is_some() {
            latency.clear();
        }
    }
    let rate = latency.count() / judge.window.as_secs();
    let reasons = judge.reasons(rate as f64, &[before]);
    (judge.warmup.as_secs(), rate / 1_000, reasons.into_iter().map(String::from).collect())
}

#[test]
fn a_disk_that_slows_down_midway_is_not_called_steady_before_it_does() {
    // This disk is perfectly stable for 700 s, until its cache of 280 GB is full.
    let disk = |_, bytes| (if bytes < 280_000_000_000 { 400 } else { 130 }, 1_000);
    assert_eq!(run(UNPACED, disk), (1_200, 130, vec![]));
    let (start, rate, reasons) = run("mode = 'max'\nduration_max = '11m'", disk);
    assert_eq!((start, rate), (360, 400), "the last window ends at the bound");
    assert_eq!(reasons, ["began before load.device_cache_bytes were written"]);
}

#[test]
fn the_first_level_window_after_the_buffers_ends_the_cell() {
    assert_eq!(run(UNPACED, |_, _| (2_000, 1_000)), (300, 2_000, vec![]));
    let overheats = |second, _| (if second < 500 { 2_000 } else { 900 }, 1_000);
    assert_eq!(run(UNPACED, overheats), (600, 900, vec![]));
}

#[test]
fn retention_must_have_begun() {
    let text = "name = 't'\ncluster.retention_bytes = '1GiB'";
    let workload = Workload::from_text(Path::new("t.toml"), text).unwrap();
    let judge = Judge::new(&workload, &workload.cells()[0]);
    let crossed = |seconds, bytes| {
        let device = Written { bytes, capacity_bytes: 1 << 40 };
        judge.crossed(Duration::from_secs(seconds), 1_024.0, &[device])
    };
    assert!(crossed(3, 1 << 30).is_empty(), "another process wrote that");
    assert_eq!(crossed(1_050, 1 << 20), [SEGMENT_ROLL]);
    assert_eq!(crossed(1_100, 3 << 30), [SEGMENT_ROLL, WRITE_BACK, RETENTION]);
}

#[test]
fn a_paced_cell_whose_latency_grows_is_a_burst() {
    let (start, _, reasons) = run("", |second, _| (2_000, 1_000 * second));
    assert_eq!((start, reasons), (1_200, vec!["p50 drifts by +18 %".to_owned()]));
}

#[test]
fn range_and_drift_have_their_own_limits() {
    for (values, expected) in [
        ([100.0, 109.0, 91.0, 100.0, 100.0], None),
        ([100.0, 111.0, 89.0, 100.0, 100.0], Some("x varies by 22 %")),
        ([104.0, 102.0, 100.0, 98.0, 96.0], None),
        ([106.0, 103.0, 100.0, 97.0, 94.0], Some("x drifts by -12 %")),
        ([0.0; 5], Some("x is zero")),
    ] {
        assert_eq!(rounds::uneven("x", &values).as_deref(), expected);
    }
}

#[test]
fn followers_that_fall_behind_are_no_steady_state() {
    let latency = |ms: u64, count| {
        let mut histogram = LatencyHistogram::new();
        histogram.record_n_ns(ms * 1_000_000, count);
        histogram
    };
    let lags =
        |committed| follower_lag(&latency(1, 100), &committed, Duration::from_secs(60)).is_some();
    assert_eq!(
        [latency(9, 100), latency(4_000, 100), latency(9, 80)].map(lags),
        [false, true, true]
    );
}

#[test]
fn steady_is_refused_where_it_cannot_work() {
    for (rest, expected) in [
        ("duration = 'stedy'", "or \"steady\""),
        ("duration = 'steady'\nduration_max = '4m'", "at least 5 times load.steady_round"),
        ("steady_round = '10ms'", "at least 1s"),
        ("duration = 'steady'\n[group]", "must be a time"),
    ] {
        let read = Workload::from_text(Path::new("t.toml"), &format!("name = 't'\n[load]\n{rest}"));
        let error = read.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
