//! Layouts and storage counters of whole runs.

use ackmark::internals::results::schema::Cell;

use crate::runs::Run;

fn count(cell: &Cell, name: &str) -> u64 {
    cell.storage.as_ref().expect("brokers report").counts[name]
}

#[test]
fn each_cell_reports_the_layout_it_ran_with_and_what_was_written() {
    let ended = Run::of(
        "name = 't'\n[cluster]\nsegment_bytes = '1MiB'\nmessage_bytes_max = '64KiB'\n\
         retention_bytes = '1MiB'\n[load]\nwarmup = '0s'\nduration = '1s'\nrepeats = 1\n\
         [matrix]\ndurability = ['page-cache', 'fsync']\nlog_layout = ['journal']\n\
         rate = ['200/s']\nrecord_bytes = ['32KiB']\n",
    )
    .after("measuring the floor again", |_| {});
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let report = ended.report();
    assert!(report.contains("storage of all brokers"), "{report}");
    for (cell, layout) in ended.result().cells.iter().zip(["segments", "journal"]) {
        let storage = cell.storage.as_ref().expect("brokers report");
        assert_eq!(storage.log_layout, layout);
        assert_eq!(storage.write_path.as_deref(), Some("allocating"));
        assert_eq!(count(cell, "records"), 3 * cell.counts.acknowledged_records, "{storage:?}");
        let replicated = 3 * cell.counts.sent_batch_bytes;
        if layout == "journal" {
            let once = replicated..replicated * 3 / 2;
            assert!(once.contains(&count(cell, "journal_bytes")), "{storage:?}");
            assert!(count(cell, "syncs") > 0 && count(cell, "payload_bytes") == 0, "{storage:?}");
        } else {
            assert_eq!(
                (count(cell, "payload_bytes"), count(cell, "journal_bytes")),
                (replicated, 0)
            );
        }
        assert!(count(cell, "deletions") > 0, "{storage:?}");
        assert!(storage.marks.iter().any(|mark| mark.kind == "rolls"), "{storage:?}");
        let stalls = cell.stages.iter().find(|stage| stage.name == "event_loop_stall");
        assert!(stalls.is_some_and(|stage| stage.latency.count > 0), "{:?}", cell.stages);
    }
}

#[test]
fn the_preset_fast_runs_many_partitions_on_a_journal_and_says_so() {
    let ended = Run::of(
        "name = 't'\n[load]\nwarmup = '0s'\nduration = '300ms'\nrepeats = 1\n\
         [cluster]\npreset = 'fast'\nshards = 1\n\
         [matrix]\npartitions = [3, 16]\ndurability = ['fsync']\nrate = ['200/s']\n",
    )
    .after("measuring the floor again", |_| {});
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let cells = ended.result().cells;
    assert_eq!(cells.len(), 2);
    for (cell, layout) in cells.iter().zip(["segments", "journal"]) {
        let seen = cell.observation("log_layout").expect("brokers report");
        assert_eq!((seen.asked.as_str(), seen.observed.as_deref()), (layout, Some(layout)));
        assert_eq!(cell.factors.log_layout, layout);
        let settings = &cell.observation("preset").expect("a preset").detail;
        assert_eq!(settings.contains("log_layout=journal"), layout == "journal", "{settings}");
    }
}

#[test]
fn the_brokers_of_each_cell_run_with_its_preset() {
    let ended = Run::of(
        "name = 't'\n[load]\nwarmup = '0s'\nduration = '300ms'\nrepeats = 1\n\
         [cluster]\nretention_bytes = '64MiB'\n\
         [matrix]\npreset = ['default', 'fast']\ndurability = ['fsync']\nrate = ['200/s']\n",
    )
    .after("measuring the floor again", |_| {});
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let report = ended.report();
    assert!(report.contains("fetch_pipeline=pipelined"), "{report}");
    let result = ended.result();
    let reported = result.cells.iter().map(|cell| {
        let pipeline = cell.observation("fetch_pipeline").and_then(|it| it.observed.as_deref());
        let depth = cell.observation("fetch_depth").and_then(|it| it.observed.as_deref());
        assert_eq!(depth, (pipeline == Some("pipelined")).then_some("64"));
        let preparation = &cell.storage.as_ref().expect("brokers report").segment_preparation;
        (cell.factors.preset.as_deref(), pipeline, preparation == "fallocate")
    });
    let expected = [(None, Some("classic"), true), (Some("fast"), Some("pipelined"), false)];
    assert_eq!(reported.into_iter().collect::<Vec<_>>(), expected);
}
