//! Reports how long each injected event delayed `acks=1` and `acks=all` clients, with and without
//! each *replication rule*: the min-ISR gate, and the wait for the controller to commit an ISR
//! change.

mod differences;
pub(crate) mod pictures;

use super::document::{Block, Entry, Table};
use super::numbers;
use crate::analysis::results::outages::{Outage, Side, unpaused};
use crate::analysis::results::rule_costs::Variant;
use crate::analysis::results::schema::{Cell, Factors, RunResult};
use crate::analysis::statistics::median::{lower_median, median};
use crate::config::keys;

const TITLE: &str = "The cost of each event";
const CONTROLS: &str = ", with and without the min-ISR gate and the wait for the controller";
/// The title that sets the table of totals off from that of the differences above it.
const TOTALS: &str = "The total time for which each event delayed clients:";

const CLIENTS: [&str; 3] = ["writes", "reads", "worst\nwait"];
/// The causes' labels, in the order of `Causes::parts_ns`.
const CAUSES: [&str; 6] = [
    "detection",
    "broker\nreturn",
    "catch-\nup",
    "controller\nqueue",
    "controller\ncommit",
    "retry,\nbacklog",
];
/// The factors (settings that a workload can vary) that the outage tables always show, in a column,
/// a row label or the [`conditions`]. Any other factor is named only if it varies.
const SHOWN: [&str; 8] = [
    "acks",
    "system",
    "hwm_gate",
    "isr_wait",
    "durability",
    "partitions",
    "commit_delay",
    "zone_rtt",
];

/// The table rows of one kind of event under one set of conditions, with a row for each combination
/// of the replication rules (the min-ISR gate and the wait for the controller).
struct Group<'a> {
    event: &'a str,
    conditions: Vec<String>,
    rows: Vec<Row<'a>>,
}

struct Row<'a> {
    rules: String,
    variant: Option<Variant>,
    acks_1: Vec<&'a Outage>,
    acks_all: Vec<&'a Outage>,
}

/// Returns the section on the outages of all `results`: their tables and, in HTML, a timeline of
/// each event. It is empty if there were no outages.
pub(crate) fn section(results: &[&RunResult]) -> Block {
    let groups: Vec<_> = results.iter().copied().flat_map(groups).collect();
    let differences = differences::table(&groups);
    let title = if differences.is_empty() { "" } else { TOTALS };
    let mut blocks = vec![differences, table(&groups).titled(title).into()];
    blocks.extend(groups.iter().map(pictures::of));
    let mut cells = results.iter().flat_map(|result| &result.cells);
    let has_controls =
        cells.any(|cell| cell.factors.hwm_gate == "legacy" || cell.factors.isr_wait == "none");
    Block::section([TITLE, if has_controls { CONTROLS } else { "" }].concat(), blocks)
}

/// Returns a paragraph for each replication rule (the min-ISR gate, the wait for the controller)
/// that `results` ran with and without, stating the delay that the rule adds.
pub(crate) fn rule_sentences(results: &[&RunResult]) -> Vec<String> {
    differences::sentences(&results.iter().copied().flat_map(groups).collect::<Vec<_>>())
}

fn groups(result: &RunResult) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    for cell in result.cells.iter().filter(|cell| cell.factors.acks != "0") {
        for (event, outages) in cell.outages() {
            let new = Group { event, conditions: conditions(result, cell), rows: Vec::new() };
            let group =
                entry(&mut groups, new, |a, b| a.event == b.event && a.conditions == b.conditions);
            let new = Row {
                rules: rules(result, &cell.factors),
                variant: Variant::of(&cell.factors),
                acks_1: Vec::new(),
                acks_all: Vec::new(),
            };
            let row = entry(&mut group.rows, new, |a, b| a.rules == b.rules);
            let side = if cell.factors.acks == "all" { &mut row.acks_all } else { &mut row.acks_1 };
            side.extend(outages);
        }
    }
    groups.sort_by_key(|group| group.event);
    groups
}

/// Returns the item of `items` that matches `new`, after appending `new` if none does.
fn entry<T>(items: &mut Vec<T>, new: T, is_same: fn(&T, &T) -> bool) -> &mut T {
    let index = items.iter().position(|item| is_same(item, &new)).unwrap_or(items.len());
    if index == items.len() {
        items.push(new);
    }
    &mut items[index]
}

fn rules(result: &RunResult, factors: &Factors) -> String {
    let has_kafka = result.cells.iter().any(|cell| cell.factors.system == "kafka");
    let label = match (factors.hwm_gate.as_str(), factors.isr_wait == "controller") {
        _ if factors.system == "kafka" => "Kafka",
        ("kip966", true) if has_kafka => "ackmark",
        ("kip966", true) => "gate",
        ("kip966", false) => "no wait",
        ("legacy", true) => "no gate",
        ("legacy", false) => "neither",
        (gate, true) => gate,
        (gate, false) => return format!("{gate}, no wait"),
    };
    label.to_owned()
}

/// Describes the conditions of `cell`: its load, the settings that shape an outage, and any other
/// factor that varies in `result`.
fn conditions(result: &RunResult, cell: &Cell) -> Vec<String> {
    let (factors, workload) = (&cell.factors, &result.workload);
    let setting =
        |key: &str| workload.cluster.get(key).and_then(|value| value.as_str()).unwrap_or("0s");
    let time = |value: &str, name: &str| (value != "0s").then(|| format!("{name} {value}"));
    let voters = workload.cluster.get("controllers").and_then(|value| value.as_u64());
    let compat = workload.election.get("compat").and_then(|value| value.as_str());
    // A produce error rejects a whole batch, so the linger decides how many records are refused.
    let linger = workload.load.get("linger").and_then(|value| value.as_str());
    let always = [
        Some(factors.durability.clone()),
        cell.rate.asked_per_s.map(|per_s| format!("{} records/s", numbers::count(per_s))),
        (factors.partitions > 1).then(|| format!("{} partitions", factors.partitions)),
        linger.and_then(|linger| time(linger, "producer linger")),
        time(setting("replica_lag_time_max"), "lag limit"),
        voters.filter(|count| *count > 1).map(|count| format!("{count} voters")),
        time(setting("metadata_append_linger"), "controller linger"),
        time(&factors.commit_delay, "commit delay"),
        time(&factors.zone_rtt, "zone RTT"),
        time(setting("controller_rtt"), "controller RTT"),
        compat.filter(|name| *name != "kip").map(|name| format!("{name} rules")),
    ];
    let others =
        keys::factors().filter(|factor| !SHOWN.contains(&factor.key)).filter_map(|factor| {
            let own = factor.words(factors);
            let mut peers =
                result.cells.iter().filter(|peer| peer.factors.system == factors.system);
            let varies = peers.any(|peer| factor.words(&peer.factors) != own);
            own.filter(|_| varies)
        });
    always.into_iter().flatten().chain(others).collect()
}

impl Group<'_> {
    /// Yields one list of outages for each measured combination of replication rules and `acks` in
    /// this group.
    fn cells(&self) -> impl Iterator<Item = &[&Outage]> {
        let sides = self.rows.iter().flat_map(|row| [&row.acks_1[..], &row.acks_all[..]]);
        sides.filter(|outages| !outages.is_empty())
    }

    fn fault_ns(&self) -> f64 {
        median(self.cells().flatten().map(|outage| outage.fault_ns as f64)).unwrap_or(0.0)
    }

    fn heading(&self) -> String {
        let (initial, rest) = self.event.split_at_checked(1).unwrap_or(("", self.event));
        let mut sample = match self.cells().map(|cell| unpaused(cell).len()).min().unwrap_or(0) {
            1 => "once".to_owned(),
            count => format!("median of {count}"),
        };
        let left_out: usize = self.cells().map(|cell| cell.len() - unpaused(cell).len()).sum();
        if left_out > 0 {
            sample += &format!("; {left_out} left out for a pause of the machine");
        }
        let away = numbers::latency(self.fault_ns() as u64);
        format!(
            "{}{rest}, back after {away} ({sample}): {}",
            initial.to_uppercase(),
            self.conditions.join(", ")
        )
    }
}

fn table(groups: &[Group<'_>]) -> Table {
    let rows = || groups.iter().flat_map(|group| &group.rows);
    let has_1 = rows().any(|row| !row.acks_1.is_empty());
    let has_all = rows().any(|row| !row.acks_all.is_empty());
    let mut table = Table::new(&[""]);
    if has_1 {
        table = table.group("acks=1 held up, ms", &CLIENTS);
    }
    if has_all {
        table = table.group("acks=all held up, ms", &CLIENTS).numbers(&["records\nrefused"]);
    }
    let divided = if has_all { "acks=all writes" } else { "acks=1 reads" };
    table = table.group(&format!("what {divided} waited for, ms"), &CAUSES);
    for group in groups {
        table.push_heading(group.heading());
        for row in &group.rows {
            let [acks_1, acks_all] = [&row.acks_1, &row.acks_all].map(|outages| unpaused(outages));
            let mut entries = vec![Entry::from(row.rules.as_str())];
            if has_1 {
                entries.extend(clients(&acks_1));
            }
            if has_all {
                entries.extend(clients(&acks_all));
                let refused = median(acks_all.iter().map(|outage| outage.refused_records as f64));
                entries.push(refused.map(numbers::count).into());
            }
            let outages = if has_all { &acks_all } else { &acks_1 };
            let part =
                |index: usize| time(outages, &|outage| Some(outage.causes?.parts_ns()[index]));
            table.push(entries.into_iter().chain((0..CAUSES.len()).map(part)));
        }
    }
    let cells = || groups.iter().flat_map(Group::cells);
    let notes = [
        (cells().any(are_all_paused), "* The machine paused during every one of these events."),
        (
            cells().any(|outages| are_most_repeated(&unpaused(outages))),
            "Some clients stalled more than once in an event. The time held up is the total, and \
             the causes are those of the longest stall.",
        ),
    ];
    let notes = notes.into_iter().filter_map(|(applies, note)| applies.then_some(note));
    table.with_note(notes.collect::<Vec<_>>().join(" "))
}

/// Returns whether a client stalled more than once in most of `outages`.
fn are_most_repeated(outages: &[&Outage]) -> bool {
    let is_repeated = |outage: &&&Outage| {
        outage.writes.iter().chain(&outage.reads).any(|held| held.held_again_ns.is_some())
    };
    2 * outages.iter().filter(is_repeated).count() > outages.len()
}

fn are_all_paused(outages: &[&Outage]) -> bool {
    !outages.is_empty() && outages.iter().all(|outage| outage.machine_paused)
}

/// Returns the table entries for the columns of [`CLIENTS`]: how long writes and reads were
/// delayed, and the worst wait. They are marked as lower bounds (`>=`) unless the cluster recovered
/// from most of the `outages`.
fn clients(outages: &[&Outage]) -> [Entry; 3] {
    let held = |side: Side| time(outages, &|outage| Some(side.of(outage)?.late_ns()));
    let entries = [
        held(Side::Writes),
        held(Side::Reads),
        time(outages, &|outage| {
            outage.writes.iter().chain(&outage.reads).map(|hold_up| hold_up.worst_ns).max()
        }),
    ];
    let is_open =
        2 * outages.iter().filter(|outage| !outage.recovered).count() >= outages.len().max(1);
    let bound = if is_open { ">=" } else { "" };
    let mark = if are_all_paused(outages) { "*" } else { "" };
    entries.map(|entry| Entry { text: format!("{bound}{}{mark}", entry.text), ..entry })
}

/// Returns an entry with the median of `figure_ns` in milliseconds, and the range as its tooltip.
/// The entry is missing unless most outages have the value. The lower median is used, so that a
/// chart can show that very outage.
fn time(outages: &[&Outage], figure_ns: &dyn Fn(&Outage) -> Option<u64>) -> Entry {
    let values: Vec<_> =
        outages.iter().filter_map(|outage| Some(figure_ns(outage)? as f64 / 1e6)).collect();
    let Some(middle) = lower_median(values.clone()).filter(|_| 2 * values.len() > outages.len())
    else {
        return Entry::missing();
    };
    let text = |ms: f64| format!("{ms:.0$}", usize::from((0.05..9.95).contains(&ms)));
    let [low, high] =
        [f64::min, f64::max].map(|end| text(values.iter().copied().fold(middle, end)));
    Entry { hint: format!("{low} to {high} ms"), ..text(middle).into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::report::document::{UNLIMITED, WIDTH, page, text};
    use crate::analysis::results::folder;
    use crate::analysis::results::outages::{Causes, HoldUp, ONE_FOLLOWER};
    use crate::analysis::results::rule_costs::tests::Model;
    use crate::analysis::results::steady::{SteadyState, SteadyWindow};

    #[test]
    fn a_row_joins_the_medians_of_both_acks_and_marks_lower_bounds() {
        let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        assert!(section(&[&result]).is_empty());
        result.workload.load.insert("linger".to_owned(), "5ms".into());
        let cell = |(acks, gate, recovered): (&str, &str, bool)| {
            let held = |ms: u64| {
                let (held_ns, timeline_us) = (ms * 1_000_000, vec![1, 2]);
                Some(HoldUp { held_ns, worst_ns: held_ns, timeline_us, ..HoldUp::default() })
            };
            let outages = [240, 900, 250].map(|ms| Outage {
                event: ONE_FOLLOWER.to_owned(),
                fault_ns: 400_000_000,
                recovered,
                writes: held(if acks == "all" { ms } else { 0 }),
                reads: held(ms + 1),
                refused_records: 7,
                causes: Some(Causes { commit_ns: 1_300_000, ..Causes::default() }),
                ..Outage::default()
            });
            let mut cell = result.cells[0].clone();
            (cell.factors.acks, cell.factors.hwm_gate) = (acks.to_owned(), gate.to_owned());
            let window = SteadyWindow { outages: outages.into(), ..SteadyWindow::default() };
            Cell { steady_state: Some(SteadyState::new(window, &[], Vec::new())), ..cell }
        };
        result.cells = [("1", "kip966", true), ("all", "kip966", true), ("all", "legacy", false)]
            .map(cell)
            .into();
        let blocks = [section(&[&result])];
        let words = text(&blocks, WIDTH).split_whitespace().collect::<Vec<_>>().join(" ");
        for phrase in [
            "One follower stops, back after 400 ms (median of 3): ",
            "producer linger 5ms",
            "gate 0 251 251 250 251 251 7 0 0 0 0 1.3 0",
            "no gate - - - >=250 >=251 >=251 7",
        ] {
            assert!(words.contains(phrase), "{phrase}\n{words}");
        }
        let page = page("", &blocks);
        assert!(page.contains("title=\"240 to 900 ms\""));
        assert_eq!(page.matches("role=\"img\"").count(), 2);
    }

    #[test]
    fn the_time_held_up_includes_a_second_stall() {
        let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        result.cells = vec![Model::new(200.0, 1.0, 1).outage_cell(Variant::NoGate, "1", 1)];
        let words = |result: &RunResult| {
            text(&[section(&[result])], WIDTH).split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert!(!words(&result).contains("more than once"));
        for outage in &mut result.cells[0].steady_state.as_mut().unwrap().windows[0].outages {
            let (held_ns, held_again_ns) = (100_000_000, Some(90_000_000));
            outage.reads = Some(HoldUp { held_ns, held_again_ns, ..HoldUp::default() });
        }
        let words = words(&result);
        assert!(words.contains("no gate 0 190 ") && words.contains("more than once"), "{words}");
    }

    #[test]
    fn a_rule_s_largest_cost_names_its_conditions_and_says_why_it_is_undecided() {
        let wait = |events: usize| {
            let results = [(1.0, "0s"), (61.0, "60ms")].map(|(commit_ms, delay)| {
                let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
                let mut model = Model::new(200.0, commit_ms, 1);
                result.cells =
                    Variant::ALL.map(|variant| model.outage_cell(variant, "1", events)).into();
                for cell in &mut result.cells {
                    cell.factors.commit_delay = delay.to_owned();
                }
                result
            });
            let report = crate::analysis::report::terminal::of_set("both", &results);
            assert!(report.starts_with("conclusion of both\nThe "), "{report}");
            rule_sentences(&results.each_ref()).remove(1)
        };
        let (decided, undecided) = (wait(12), wait(3));
        assert!(decided.starts_with("The controller wait adds up to 6"), "{decided}");
        assert!(undecided.contains("undecided, with 3 of the 10 events"), "{undecided}");
        for sentence in [decided, undecided] {
            assert!(sentence.ends_with(" (commit delay 60ms)."), "{sentence}");
        }
    }

    #[test]
    fn a_difference_without_an_interval_is_shown_only_from_a_tenth_of_the_outage() {
        let report = |fraction: f64, events: usize| {
            let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
            let mut model = Model::new(200.0, fraction * 200.0, 1);
            result.cells = [Variant::Kip966, Variant::NoWait]
                .map(|variant| model.outage_cell(variant, "1", events))
                .into();
            let words = text(&[section(&[&result])], UNLIMITED);
            let rows = words.lines().filter(|line| line.starts_with("controller wait"));
            (rows.collect::<String>(), words.clone(), rule_sentences(&[&result]).remove(0))
        };
        let (rows, words, sentence) = report(0.09, 3);
        assert!(rows.is_empty() && words.contains("left out where it has no"), "{words}");
        assert!(sentence.ends_with("is under a tenth of the outage."), "{sentence}");
        let (rows, words, sentence) = report(0.11, 3);
        assert!(rows.contains("(no interval)") && words.contains("left out where"), "{words}");
        assert!(sentence.contains("Its largest estimate is"), "{sentence}");
        let (rows, words, _) = report(0.01, 12);
        assert!(!rows.is_empty() && !words.contains("left out where"), "{words}");
    }

    #[test]
    fn the_table_gives_differences_and_marks_pauses_of_the_machine() {
        let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let mut model = Model::new(200.0, 25.0, 1);
        result.cells = Variant::ALL.map(|variant| model.outage_cell(variant, "1", 12)).into();
        let words = |result: &RunResult| {
            text(&[section(&[result])], WIDTH).split_whitespace().collect::<Vec<_>>().join(" ")
        };
        let calm = words(&result);
        assert!(calm.contains("min-ISR gate none (±") && calm.contains(") 25.0 ("), "{calm}");
        assert!(!calm.contains("pause"), "{calm}");
        let [gate, wait] = &rule_sentences(&[&result])[..] else { panic!("{calm}") };
        assert!(gate.ends_with("ms, to acks=1 reads when two followers stop."), "{gate}");
        assert!(wait.starts_with("The controller wait adds up to 25."), "{wait}");

        let mut pause = |cell: usize, count: usize| {
            let outages = &mut result.cells[cell].steady_state.as_mut().unwrap().windows[0].outages;
            outages.iter_mut().take(count).for_each(|outage| outage.machine_paused = true);
        };
        pause(0, 2);
        pause(2, 24);
        let paused = words(&result);
        assert!(
            paused.contains("(median of 11; 1 left out for a pause of the machine)"),
            "{paused}"
        );
        assert!(
            paused.contains("no wait 0* ") && paused.contains("* The machine paused"),
            "{paused}"
        );
        assert_eq!(rule_sentences(&[&result]).len(), 1);
    }
}
