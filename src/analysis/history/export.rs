//! Exports a run's metrics in the formats of other tools, and a whole history as CSV.
//!
//! A missing value is left out, never written as zero (spec/measurement.md M20).

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::analysis::compare::outages;

use super::entry::{Entry, EntryCell, Figure};

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// github-action-benchmark, `customSmallerIsBetter`: the latencies.
    GithubSmaller,
    /// github-action-benchmark, `customBiggerIsBetter`: the rates.
    GithubBigger,
    /// Bencher Metric Format, version 0.
    Bencher,
    /// Prometheus text exposition format 0.0.4, for a textfile collector or a push gateway.
    Prometheus,
    /// CSV of the whole history, with one row for each metric of each cell of each run.
    Csv,
    /// Bencher Metric Format, version 1. A Bencher project accepts only one of the two versions.
    BencherV1,
}

impl Format {
    /// Every format that `ackmark trend --export` takes.
    pub const ALL: [Format; 6] = [
        Format::GithubSmaller,
        Format::GithubBigger,
        Format::Bencher,
        Format::Prometheus,
        Format::Csv,
        Format::BencherV1,
    ];

    /// Returns the format's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Format::GithubSmaller => "github-smaller",
            Format::GithubBigger => "github-bigger",
            Format::Bencher => "bencher",
            Format::Prometheus => "prometheus",
            Format::Csv => "csv",
            Format::BencherV1 => "bencher-v1",
        }
    }

    /// Renders `entries`, which are sorted by time, in this format. CSV has all runs and the other
    /// formats only the newest. The text is empty if there is no run.
    pub fn write(self, entries: &[Entry]) -> String {
        let Some(newest) = entries.last() else { return String::new() };
        match self {
            Format::GithubSmaller => github(newest, false),
            Format::GithubBigger => github(newest, true),
            Format::Bencher => bencher(newest, |measures| measures),
            Format::Prometheus => prometheus(newest),
            Format::Csv => csv(entries),
            // Benchmarks have no parameters, so they keep the names that they have in version 0.
            Format::BencherV1 => bencher(newest, |measures| json!([{ "measures": measures }])),
        }
    }
}

fn figures(entry: &Entry) -> impl Iterator<Item = (&EntryCell, &Figure)> {
    entry.cells.iter().flat_map(|cell| cell.figures.iter().map(move |figure| (cell, figure)))
}

/// Returns the name by which Bencher and github-action-benchmark match a metric between runs. It is
/// unique within a run and the same in every run.
fn full_name(entry: &Entry, cell: &EntryCell, figure: &Figure) -> String {
    format!("{} / {} / {}", entry.workload, cell.name, figure.name)
}

/// Renders the latencies or the rates for github-action-benchmark, as an array of objects with
/// `name`, `value`, `unit`, `range` and `extra`.
fn github(entry: &Entry, bigger_is_better: bool) -> String {
    let of_direction =
        figures(entry).filter(|(_, figure)| figure.bigger_is_better == bigger_is_better);
    let benches = of_direction.map(|(cell, figure)| {
        let (divisor, unit) = if figure.unit == "ns" { (1e3, "us") } else { (1.0, "records/s") };
        let mut bench = json!({
            "name": full_name(entry, cell, figure),
            "value": rounded(figure.value / divisor),
            "unit": unit,
            "extra": format!("{}\nackmark {}, run {}", entry.machine_name, entry.version, entry.run_id),
        });
        if let Some((low, high)) = figure.interval {
            bench["range"] = format!("± {}", rounded((high - low) / 2.0 / divisor)).into();
        }
        bench
    });
    pretty(&Value::Array(benches.collect()))
}

/// Renders the metrics for Bencher. Each is a benchmark with one built-in measure: `latency` in
/// nanoseconds, or `throughput` in operations per second. `wrap` puts the measures into the
/// structure of the wanted format version.
fn bencher(entry: &Entry, wrap: fn(Value) -> Value) -> String {
    let benchmark = |(cell, figure): (&EntryCell, &Figure)| {
        let measure = if figure.bigger_is_better { "throughput" } else { "latency" };
        let mut metric = json!({ "value": figure.value });
        if let Some((low, high)) = figure.interval {
            metric["lower_value"] = low.into();
            metric["upper_value"] = high.into();
        }
        (full_name(entry, cell, figure), wrap(json!({ measure: metric })))
    };
    pretty(&Value::Object(figures(entry).map(benchmark).collect::<Map<_, _>>()))
}

/// Renders the metrics as Prometheus gauges in base units, with the samples of each metric grouped
/// together.
fn prometheus(entry: &Entry) -> String {
    let labels = |extra: &[(&str, &str)]| {
        let common = [("workload", entry.workload.as_str())];
        let pairs = common.iter().chain(extra);
        let pairs: Vec<String> =
            pairs.map(|(name, value)| format!("{name}=\"{}\"", escaped(value))).collect();
        pairs.join(",")
    };
    let mut metrics: BTreeMap<&str, (&str, Vec<String>)> = BTreeMap::new();
    let mut add = |name, help, labels: String, value: f64| {
        metrics
            .entry(name)
            .or_insert_with(|| (help, Vec::new()))
            .1
            .push(format!("{name}{{{labels}}} {value}\n"));
    };
    for (cell, figure) in figures(entry) {
        let percentile = figure.name.rsplit_once(" p");
        let percentile = percentile.filter(|(_, digits)| digits.parse::<f64>().is_ok());
        let Some((endpoint, percentile)) = percentile else {
            if figure.bigger_is_better {
                let mut own = vec![("cell", cell.name.as_str())];
                own.extend((figure.name != "rate").then_some(("figure", figure.name.as_str())));
                let help = "Records achieved per second.";
                add("ackmark_records_per_second", help, labels(&own), figure.value);
            } else {
                // The values of a long outage name no event, since their cell is that event.
                let (cost, event) =
                    outages::split_name(&figure.name).unwrap_or((&figure.name, &cell.name));
                let labels = labels(&[("cell", &cell.name), ("cost", cost), ("event", event)]);
                let help = "Median cost of an outage.";
                add("ackmark_outage_seconds", help, labels, figure.value / 1e9);
            }
            continue;
        };
        let help = "Latency from the intended send time, by percentile.";
        let labels =
            labels(&[("cell", &cell.name), ("endpoint", endpoint), ("percentile", percentile)]);
        add("ackmark_latency_seconds", help, labels, figure.value / 1e9);
    }
    let run = labels(&[
        ("commit", &entry.commit),
        ("fingerprint", &entry.fingerprint),
        ("run_id", &entry.run_id),
        ("started_at", &entry.started_at),
        ("version", &entry.version),
    ]);
    add("ackmark_run_info", "The run that these metrics are from; always 1.", run, 1.0);
    let group = |(name, (help, lines)): (&str, (&str, Vec<String>))| {
        format!("# HELP {name} {help}\n# TYPE {name} gauge\n{}", lines.concat())
    };
    metrics.into_iter().map(group).collect()
}

/// Escapes backslashes, double quotes and line feeds, as the Prometheus exposition format requires.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Renders all entries as RFC 4180 CSV, with a header row.
fn csv(entries: &[Entry]) -> String {
    const HEADER: [&str; 13] = [
        "started_at",
        "commit",
        "run_id",
        "version",
        "fingerprint",
        "machine",
        "workload",
        "cell",
        "figure",
        "unit",
        "value",
        "lower",
        "upper",
    ];
    let mut text = row(HEADER.map(str::to_owned));
    for entry in entries {
        for (cell, figure) in figures(entry) {
            let end = |pick: fn((f64, f64)) -> f64| {
                figure.interval.map_or(String::new(), |ends| pick(ends).to_string())
            };
            text.push_str(&row([
                spreadsheet_safe(&entry.started_at),
                spreadsheet_safe(&entry.commit),
                spreadsheet_safe(&entry.run_id),
                spreadsheet_safe(&entry.version),
                spreadsheet_safe(&entry.fingerprint),
                spreadsheet_safe(&entry.machine),
                spreadsheet_safe(&entry.workload),
                spreadsheet_safe(&cell.name),
                spreadsheet_safe(&figure.name),
                spreadsheet_safe(&figure.unit),
                figure.value.to_string(),
                end(|(low, _)| low),
                end(|(_, high)| high),
            ]));
        }
    }
    text
}

/// Prefixes an apostrophe to text that a spreadsheet would evaluate as a formula. The same is done
/// after a semicolon or a tab, where some locales start a new cell.
fn spreadsheet_safe(text: &str) -> String {
    let guarded = |part: &str| {
        let start = part.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
        let is_formula = start.starts_with(['=', '+', '-', '@']);
        if is_formula { format!("'{part}") } else { part.to_owned() }
    };
    text.split_inclusive([';', '\t', '\r', '\n']).map(guarded).collect()
}

fn row<const N: usize>(fields: [String; N]) -> String {
    let quoted = |field: String| match field.contains(['"', ',', '\r', '\n']) {
        true => format!("\"{}\"", field.replace('"', "\"\"")),
        false => field,
    };
    fields.map(quoted).join(",") + "\r\n"
}

/// Rounds to three decimals, since further digits are noise.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn pretty(value: &Value) -> String {
    format!("{value:#}\n")
}
