//! Subscriptions, backlogs and rebuilds in whole runs.

use std::fs;

use ackmark::internals::results::folder;
use ackmark::internals::results::observed::Verdict;
use ackmark::internals::results::schema::Cell;

use crate::client::ackmark;

/// The only cell and the report. The data is on a real disk, which a temporary folder may not be.
fn run(tables: &str) -> (Cell, String) {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary folder");
    let path = data.path().to_str().expect("UTF-8");
    let file = format!("{path}/t.toml");
    fs::write(&file, format!("name = 't'\n{tables}")).expect("a writable folder");
    let output = ackmark(&["run", &file, "--no-floors", "--data", path, "--out", path]);
    assert!(output.status.success(), "{output:?}");
    let stored = fs::read_dir(data.path().join("t")).expect("results").flatten().next();
    let mut result = folder::load(&stored.expect("a result").path()).expect("readable");
    (result.cells.remove(0), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn every_subscription_gets_every_record_and_a_backlog_comes_from_the_disk() {
    let (cell, report) = run("[cluster]\nbrokers = 1\nreplication_factor = 1\nmin_isr = 1\n\
         segment_bytes = '2MiB'\nmemory_bytes = '1MiB'\n\
         [load]\nwarmup = '200ms'\nduration = '6s'\nrepeats = 1\ncompressibility = 1.0\n\
         subscriptions = 3\nbacklog_bytes = '12MiB'\nbacklog_subscriptions = 2\nbacklog_pace = '8x'\n\
         [matrix]\npartitions = [2]\nrate = ['250/s']\nrecord_bytes = ['32KiB']\n");
    let readers = cell.readers.as_ref().expect("readers");
    assert_eq!(cell.counts.consumed_records, 1500);
    assert_eq!(readers.subscriptions.iter().map(|it| it.count).collect::<Vec<_>>(), [1500; 2]);
    assert_eq!(cell.observation("subscriptions").map(|it| it.verdict), Some(Verdict::Confirmed));
    let [drain] = &readers.drains[..] else { panic!("{report}") };
    assert!(drain.caught_up && drain.consumed_records == 2 * 1500, "{drain:?}");
    assert!(drain.backlog_bytes > 10 << 20 && drain.disk_read_bytes > Some(6 << 20), "{drain:?}");
    let latency = readers.drain_latency.as_ref().expect("a split");
    // At eight times their rate, producers add a seventh of the backlog's 384 records meanwhile.
    assert!(latency.during.count > 35 && latency.outside.count > 0, "{report}");
    assert_eq!(cell.periods.iter().map(|it| it.consumed_records).sum::<u64>(), 5 * 1500);
    assert!(report.contains("3 subscriptions") && report.contains("caught up"), "{report}");
}

#[test]
fn a_rebuild_ends_when_the_follower_has_the_records_though_the_isr_listed_it_before() {
    let (cell, report) = run("[cluster]\nsession_timeout = '1s'\nheartbeat_interval = '100ms'\n\
         replica_fetch_backoff = '50ms'\n\
         [load]\nwarmup = '0s'\nduration = '6s'\nrepeats = 1\n[matrix]\nrate = ['200/s']\n\
         [[fault]]\nkind = 'replace-disk'\ntarget = 'follower'\nat = '1s'\nfor = '10ms'\n");
    let readers = cell.readers.as_ref().expect("readers");
    let [rebuild] = &readers.rebuilds[..] else { panic!("{report}") };
    assert!(rebuild.took_s.is_some() && rebuild.copied_bytes > Some(150 << 10), "{rebuild:?}");
    let latency = readers.rebuild_latency.as_ref().expect("a split");
    assert!(latency.during.count > 0 && latency.outside.count > 0, "{report}");
    assert!(report.contains("rejoined its ISRs"), "{report}");
}
