use super::*;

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

#[test]
fn a_missing_p99_is_explained_with_a_duration_that_suffices() {
    let cell = |writes: usize, iops: f64| {
        let total = std::iter::repeat_n(Duration::from_millis(20), writes).collect();
        ProbeCell {
            mode: DurabilityMode::Fsync,
            write_bytes: 4096,
            iops,
            write: Default::default(),
            sync: None,
            total,
            power_loss_doubt: None,
            fio: None,
        }
    };
    assert_eq!(headline::missing_p99([cell(1_000, 10.0)].iter()), None);
    let note = headline::missing_p99([cell(999, 99.0), cell(500, 50.0)].iter()).unwrap();
    assert!(note.contains("needs 1000 writes") && note.contains("--duration 24s"), "{note}");
}
