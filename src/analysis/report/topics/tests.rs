use super::*;
use crate::analysis::report::document::{WIDTH, text};
use crate::analysis::report::entries::statistic;
use crate::analysis::report::terminal;
use crate::analysis::results::schema::{CellWarning, MachineFact, Warning};
use crate::analysis::results::schema::{Check, ErrorCount, Event, Latency};
use crate::analysis::results::stalls::Pauses;
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::analysis::results::traffic::Flow;

#[test]
fn a_percentile_without_samples_enough_says_how_many_it_needs() {
    let mut latency = Latency {
        count: 500,
        event_count: None,
        overflow_count: 0,
        clock_anomaly_count: 0,
        absent_reason: None,
        min_ns: None,
        mean_ns: None,
        max_ns: None,
        percentiles_ns: [("p50".to_owned(), 74_000)].into(),
        percentiles_absent: [("p99".to_owned(), "7 words that nobody reads".to_owned())].into(),
        histogram_v2_deflate_base64: None,
    };
    assert_eq!(statistic(&latency, "p50", "").text, "74.0 us");
    assert_eq!(statistic(&latency, "p99", "").text, "n/a (1k)");
    latency.count = 0;
    assert_eq!(statistic(&latency, "p99", "").text, "-");
}

/// Builds a result with two equal cells, and applies `change` to the second.
fn twins(change: impl FnOnce(&mut Cell)) -> RunResult {
    let stored = include_str!("../../../../fixtures/results/v2/paced.json");
    let mut result: RunResult = serde_json::from_str(stored).unwrap();
    result.cells = vec![result.cells[0].clone(); 2];
    change(&mut result.cells[1]);
    result
}

#[test]
fn tables_by_cell_have_a_durability_column_where_it_varies() {
    let table = |result: RunResult| {
        let rows = result.cells.iter().map(|cell| (cell, vec!["1".into()])).collect();
        text(&[by_cell(&result, &["x"], rows).into()], WIDTH)
    };
    let varied = table(twins(|cell| cell.factors.durability = "direct-dsync".to_owned()));
    assert!(varied.contains("durability") && varied.contains("direct-dsync"), "{varied}");
    assert!(!table(twins(|_| {})).contains("durability"));
}

#[test]
fn peak_memory_keeps_systems_apart() {
    let result = twins(|cell| {
        cell.factors.system = "kafka".to_owned();
        for node in &mut cell.repeats[0].nodes {
            node.process["peak_memory_bytes"] = (900 << 20).into();
        }
    });
    let peaks: std::collections::BTreeMap<_, _> =
        crate::analysis::report::memory::peaks(&result).into_iter().collect();
    assert_eq!(peaks["kafka broker-1"], "900 MiB");
    assert_ne!(peaks["ackmark broker-1"], "900 MiB");
}

#[test]
fn the_floor_legend_explains_only_the_symbols_in_use() {
    let symbols = |formula: &str| {
        let mut result = twins(|cell| cell.floor.as_mut().unwrap().formula = formula.to_owned());
        result.cells.remove(0);
        let legend = text(&[notes::floors(&result)], WIDTH);
        let symbols = legend
            .lines()
            .skip(2)
            .filter_map(|line| line.strip_prefix("  ")?.split_whitespace().next());
        symbols.into_iter().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(symbols("R + D(brokers)"), "R D(n)");
    assert_eq!(symbols("R + R(followers) + 2W + I/2 + P + G"), "R R(n) W I P G");
}

#[test]
fn the_brief_report_begins_with_the_ack_latency_and_keeps_every_warning() {
    let stored = include_str!("../../../../fixtures/results/v2/paced.json");
    let result: RunResult = serde_json::from_str(stored).unwrap();
    let brief = terminal::brief(&result);
    assert!(brief.lines().count() <= 40, "{brief}");
    assert!(brief.starts_with("conclusion of paced\nThe time until a write is ack"), "{brief}");
    let words = brief.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(!result.warnings.is_empty());
    assert!(warnings::of(&result).iter().all(|warning| words.contains(warning)), "{brief}");
    for section in ["where the ack p50 went", "floors\n", "peak memory"] {
        assert!(terminal::render(&result).contains(section) && !brief.contains(section), "{brief}");
    }
}

#[test]
fn the_brief_report_names_the_machines_facts_in_two_lines_above_the_runs_warnings() {
    let facts = [
        MachineFact::Oversubscribed,
        MachineFact::VirtualMachine,
        MachineFact::SharedDevice,
        MachineFact::VirtualDisk,
        MachineFact::VolatileWriteCache,
        MachineFact::NoJournal,
        MachineFact::WriteBackSettings,
        MachineFact::FreePageReporting,
        MachineFact::CpuQuota,
        MachineFact::Governor,
        MachineFact::EfficiencyCores,
        MachineFact::IdleStates,
        MachineFact::UnusedIsolatedCpus,
    ];
    // The words of this warning are those of a fact, but its kind is not.
    let of_run = "virtual machine: it was migrated";
    for (count, lines) in [(0, 0), (1, 1), (8, 2), (facts.len(), 2)] {
        let mut result = twins(|_| {});
        result.warnings = vec![Warning::background(of_run)];
        let typed = |fact: &MachineFact| Warning::background("an explanation").describing(*fact);
        result.warnings.extend(facts[..count].iter().map(typed));
        let brief = terminal::brief(&result);
        let (_, section) = brief.split_once("\nwarnings\n").unwrap();
        let (machine, _) = section.split_once(&format!("  ! {of_run}\n")).unwrap();
        assert_eq!(machine.lines().count(), lines, "{section}");
        let words = machine.split_whitespace().collect::<Vec<_>>().join(" ");
        let named = facts.iter().filter(|fact| words.contains(fact.label())).count();
        match count == facts.len() {
            true => assert!(words.ends_with(&format!(" and {} more", count - named)), "{words}"),
            false => assert_eq!(named, count, "{words}"),
        }
        assert!(!brief.contains("an explanation"), "{brief}");
        assert_eq!(terminal::render(&result).matches("an explanation").count(), count);
    }
}

#[test]
fn the_brief_report_warns_of_a_burst_and_of_pauses_in_place_of_their_sections() {
    let brief = |reasons: &[&str], paused_ns: u64| {
        let mut result = twins(|cell| {
            let latency = &mut cell.latency.acknowledged;
            latency.percentiles_ns.insert("p99".to_owned(), 900_000_000);
            let unpaused_histogram_v2_deflate_base64 =
                latency.histogram_v2_deflate_base64.clone().unwrap();
            let pauses =
                Pauses { watched_ns: 1_000_000, paused_ns, unpaused_histogram_v2_deflate_base64 };
            let window = SteadyWindow { pauses: Some(pauses), ..SteadyWindow::default() };
            let reasons = reasons.iter().map(|reason| (*reason).to_owned().into()).collect();
            cell.steady_state = Some(SteadyState::new(window, &[], reasons));
        });
        result.cells[0].steady_state = None;
        terminal::brief(&result).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let calm = brief(&[], 0);
    assert!(!calm.contains("steady") && !calm.contains("pause"), "{calm}");
    assert!(brief(&["shorter than 5 rounds of 1m"], 0).contains("too short to check"));
    let doubtful = brief(&["began before write-back"], 20_000);
    let unpaused =
        numbers::latency(twins(|_| {}).cells[0].latency.acknowledged.percentiles_ns["p99"]);
    for words in [
        "no steady state was confirmed",
        "paused for up to 2.0 % of the time",
        &format!("raised the ack p99 from {unpaused} to 900 ms"),
        "p99 without pauses",
        &format!("900 ms {unpaused}"),
    ] {
        assert!(doubtful.contains(words), "{words}: {doubtful}");
    }
}

#[test]
fn the_brief_report_warns_of_damaged_slices() {
    let brief = |messages: u64| {
        let purpose = "damaged".to_owned();
        let flow = Flow { purpose, from_zone: None, to_zone: None, messages, bytes: 0 };
        let result = twins(|cell| cell.traffic.push(flow));
        terminal::brief(&result).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert!(!brief(0).contains("damaged"), "{}", brief(0));
    assert!(brief(1).contains("rejected 1 damaged slice from"), "{}", brief(1));
}

#[test]
fn a_clean_audit_is_one_line_and_any_anomaly_names_its_cell() {
    let clean = Check { acknowledged: 100, ..Check::default() };
    let audited = |second: Option<Check>| {
        let mut result = twins(|cell| cell.name = "second".to_owned());
        result.cells[0].repeats[0].check = Some(clean.clone());
        result.cells[1].repeats[0].check = second;
        text(&[audit::section(&result)], WIDTH)
    };
    assert_eq!(
        audited(Some(clean.clone())),
        "No record was lost, duplicated or reordered in 2 cells (200 acknowledged).\n"
    );
    assert!(audited(None).contains("in the audited cells, 1 of 2"));
    assert_eq!(
        audited(Some(Check { duplicated_by_retries: 3, ..clean.clone() })),
        "No record was lost in 2 cells (200 acknowledged). The producers' retries duplicated 3 and \
         reordered 0.\n"
    );
    for (check, words) in [
        (Check { lost: 1, ..clean.clone() }, "1 lost"),
        (Check { moved: 1, ..clean.clone() }, "1 at another offset"),
        (Check { duplicated: 1, ..clean.clone() }, "1 duplicated"),
        (Check { reordered: 1, ..clean.clone() }, "1 reordered"),
        (Check { visible_lost: 1, ..clean.clone() }, "1 consumed and then lost"),
        (Check { phantom: 1, ..clean.clone() }, "1 never sent"),
        (Check { damaged: 1, ..clean.clone() }, "1 damaged"),
        (Check { divergent_partitions: 1, ..clean.clone() }, "1 partitions diverge"),
    ] {
        let audit = audited(Some(check)).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(audit.contains("second 100") && audit.contains(words), "{audit}");
        assert!(audit.contains("in 1 of 2 cells"), "{audit}");
    }
    assert!(audit::section(&twins(|_| {})).is_empty());
}

#[test]
fn only_the_errors_that_an_injected_fault_explains_share_a_line() {
    let failures = |planned: &str, injected: &str, error: &str| {
        let mut result = twins(|_| {});
        result.workload.fault.push([("kind".to_owned(), planned.into())].into());
        for (cell, batches) in result.cells.iter_mut().zip([2, 3]) {
            let count = ErrorCount { batches, records: batches };
            cell.warnings
                .push(CellWarning::Failed { error: error.to_string(), batches: count.batches });
            cell.errors.insert(error.to_owned(), count);
            cell.repeats[0].errors.insert(error.to_owned(), count);
            let (kind, what) = (injected.to_owned(), String::new());
            cell.repeats[0].events.push(Event {
                at_us: 0,
                kind,
                what,
                until_us: None,
                back_us: None,
            });
        }
        let mut warnings = warnings::of(&result);
        warnings.retain(|warning| warning.contains(error));
        warnings
    };
    assert_eq!(
        failures("pause", "pause", "NOT_ENOUGH_REPLICAS"),
        ["the faults made 5 batches fail in 2 of 2 cells: NOT_ENOUGH_REPLICAS"]
    );
    assert_eq!(failures("disk-full", "disk-full", "KAFKA_STORAGE_ERROR").len(), 1);
    for (planned, injected, error) in [
        ("pause", "pause", "CORRUPT_MESSAGE"),
        ("pause", "pause", "KAFKA_STORAGE_ERROR"),
        ("pause", "skipped", "NOT_ENOUGH_REPLICAS"),
        ("min-isr", "min-isr", "DISCONNECTED"),
    ] {
        assert_eq!(failures(planned, injected, error).len(), 2, "{planned}, {injected}: {error}");
    }
}
