use super::super::pattern::WriteTime;
use super::*;
use crate::analysis::report::document::{self, UNLIMITED};

#[test]
fn memory_is_probed_without_the_direct_modes_and_left_clean() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let probe = probe(directory.path(), Settings::default(), &|_| {}).unwrap();

    let modes = |bytes| {
        let cells = probe.cells.iter().filter(move |cell| cell.write_bytes == bytes);
        cells.map(|cell| cell.mode.name()).collect::<Vec<_>>()
    };
    assert_eq!(modes(4096), ["page-cache", "fsync"]);
    assert_eq!(modes(65_536), ["page-cache", "fsync"]);
    assert_eq!(probe.skipped.len(), 3);
    assert_eq!(probe.bandwidth.direct, None);
    for cell in &probe.cells {
        assert!(cell.total.count() > 0);
        assert_eq!(cell.sync.is_some(), cell.mode == DurabilityMode::Fsync);
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);

    let text = probe.to_text();
    assert!(text.contains("not available: it is on tmpfs, which has no block device"), "{text}");
    assert!(text.contains("- direct-dsync was skipped"), "{text}");
    assert!(!text.contains("fio"), "{text}");
    let json = probe.to_json();
    assert_eq!(json["tight"].as_array().unwrap().len(), 4);
    assert_eq!(json["bandwidth"]["direct_bytes_per_second"], "unknown");
    assert_eq!(json["skipped"][0]["durability"], "direct");
}

#[test]
fn a_directory_that_is_not_there_is_named() {
    let error = probe(Path::new("/nonexistent/data"), Settings::default(), &|_| {}).unwrap_err();
    assert!(error.to_string().starts_with("/nonexistent/data: "), "{error}");
}

#[test]
fn a_chosen_size_is_appended_and_overwritten_and_the_answer_comes_first() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let settings = Settings { write_bytes: Some(100_000), ..Settings::default() };
    let probe = probe(directory.path(), settings, &|_| {}).unwrap();
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);

    let json = probe.to_json();
    for (key, modes) in [("appends", &["fsync"][..]), ("tight", &["page-cache", "fsync"])] {
        let rows = json[key].as_array().unwrap();
        let measured: Vec<&str> =
            rows.iter().filter_map(|row| row["durability"].as_str()).collect();
        assert_eq!(measured, modes);
        // 1,000 writes of this size do not fit into one file, so the appends must continue in a
        // second file.
        assert!(rows.iter().all(|row| row["write_bytes"] == 100_000), "{json}");
        assert!(rows.iter().all(|row| row["total"]["p99_ns"].is_u64()), "{json}");
    }
    let text = probe.to_text();
    assert!(text.starts_with("An append of 100000 B with fdatasync takes "), "{text}");
    assert_eq!(text.matches("fsync is NOT SHOWN").count(), 1, "{text}");
    assert!(!text.contains("a p99 needs"), "{text}");
}

/// Returns a row of `fsync` whose writes take no time, and whose syncs take `syncs_ms`.
fn with_syncs(syncs_ms: impl Iterator<Item = u64>) -> ProbeCell {
    let mut cell = ProbeCell::empty(DurabilityMode::Fsync, 4096);
    for ms in syncs_ms {
        cell.record(WriteTime { write: Duration::ZERO, sync: Duration::from_millis(ms) });
    }
    cell
}

#[test]
fn one_pause_shows_in_the_maximum_and_repeated_ones_in_the_p999() {
    let paused = |writes: u64, pauses: u64| {
        with_syncs((0..writes).map(|index| if index < pauses { 900 } else { 1 }))
    };
    let tail = |cell: &ProbeCell| cell.row()[8..].to_vec();
    assert_eq!(tail(&paused(2_000, 0)), ["1000", "n/a", "1000"]);
    assert_eq!(tail(&paused(2_000, 1)), ["1000", "n/a", "900000"]);
    assert_eq!(tail(&paused(10_000, 1)), ["1000", "1000", "900000"]);
    assert_eq!(tail(&paused(10_000, 20)), ["1000", "900000", "900000"]);
    let json = paused(10_000, 20).to_json();
    assert_eq!(json["sync"]["max_ns"], 900_000_000);
    assert_eq!(json["total"]["p999_ns"], 900_000_000);
    let text = document::text(&[headline::of(&[paused(2_000, 1)], &[])], UNLIMITED);
    assert!(text.contains("900 ms (max)"), "{text}");
}

#[test]
fn a_chosen_duration_reaches_the_sequential_rows() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let duration = Duration::from_millis(600);
    let settings =
        Settings { row_duration: Some(duration), write_bytes: Some(512), with_fio: false };
    let probe = probe(directory.path(), settings, &|_| {}).unwrap();
    assert!(probe.bandwidth.buffered_synced.elapsed >= duration, "{:?}", probe.bandwidth);
    assert!(probe.to_text().contains("writes, the mean over at least 600ms"));
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn a_missing_p99_is_explained_with_a_duration_that_suffices() {
    let cell = |writes: usize, iops: f64| ProbeCell {
        iops,
        ..with_syncs(std::iter::repeat_n(20, writes))
    };
    assert_eq!(headline::missing_p99([cell(1_000, 10.0)].iter()), None);
    let note = headline::missing_p99([cell(999, 99.0), cell(500, 50.0)].iter()).unwrap();
    assert!(note.contains("needs 1000 writes") && note.contains("--duration 24s"), "{note}");
}
