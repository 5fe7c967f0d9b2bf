//! Summarises, in a few sentences for the top of the HTML report, a group of cells (combinations of
//! settings) that share their charts.

use crate::analysis::results::schema::Status;

use super::breakdown;
use super::figure::micros;
use super::groups::{Entry, Group, Slice};
use super::ladder::{is_synced, p};
use crate::analysis::report::numbers;
use crate::analysis::report::words::listed;

/// The maximum number of stages that the sentence on the latency's breakdown names.
const STAGES_NAMED: usize = 2;

/// The smallest fraction of the median latency at which a stage is mentioned.
const STAGE_FRACTION_MIN: f64 = 0.1;

/// Returns up to four passages about `group`: its latency, the stages that dominate that latency,
/// the rates beyond which latency grows faster than throughput (`knees`), and any incomplete
/// measurements or failed records.
pub fn sentences(group: &Group<'_>, knees: &[(&str, u64)]) -> Vec<String> {
    let slices = group.slices();
    let measured = slices
        .iter()
        .find(|slice| slice.entries.iter().any(|entry| p(entry.cell, "p50").is_some()));
    let Some(slice) = measured else {
        return vec!["No cell here has enough samples for a median.".to_owned()];
    };
    let mut sentences = vec![cost(slice)];
    sentences.extend(spent(slice));
    sentences.extend(scaling(knees));
    sentences.extend(troubles(group));
    sentences
}

/// Returns the entry with the lowest median latency among those for which `qualifies` is true.
fn cheapest<'s>(
    slice: &'s Slice<'_>,
    qualifies: impl Fn(&Entry<'_>) -> bool,
) -> Option<&'s Entry<'s>> {
    let entries = slice.entries.iter().filter(|entry| qualifies(entry));
    entries.filter(|entry| p(entry.cell, "p50").is_some()).min_by_key(|entry| p(entry.cell, "p50"))
}

fn durability<'e>(entry: &Entry<'e>) -> &'e str {
    &entry.cell.factors.durability
}

fn cost(slice: &Slice<'_>) -> String {
    let lead = format!("At {}, ", slice.label().replace(" offered", ""));
    let synced = cheapest(slice, |entry| is_synced(durability(entry)));
    let cached = cheapest(slice, |entry| durability(entry) == "page-cache");
    match (synced, cached) {
        (Some(synced), Some(cached)) if several_modes(slice) => format!(
            "{lead}an acknowledgement that waited for the device to flush took {} ({}); one from \
             the page cache took {}. {}",
            median_and_p99(synced),
            slice.series(synced).name,
            median_and_p99(cached),
            match slice.is_of_one_rate() {
                true => price(synced, cached),
                false => "Each ran at its own rate.".to_owned(),
            },
        ),
        _ => extremes(slice, &lead),
    }
}

fn several_modes(slice: &Slice<'_>) -> bool {
    slice.entries.iter().any(|entry| durability(entry) != durability(&slice.entries[0]))
}

fn price(synced: &Entry<'_>, cached: &Entry<'_>) -> String {
    if synced.cell.has_faults() || cached.cell.has_faults() {
        return "The difference includes the effect of the injected faults.".to_owned();
    }
    let sides = p(synced.cell, "p50").zip(p(cached.cell, "p50"));
    sides.map_or(String::new(), |(synced, cached)| {
        format!(
            "Durability adds {} to the median latency, a factor of {:.1}.",
            micros(synced.saturating_sub(cached)),
            synced as f64 / cached.max(1) as f64
        )
    })
}

/// Describes the latency of the fastest and the slowest of the configurations that `slice` measured
/// at one offered rate, or of its only one. `lead` begins the sentence.
fn extremes(slice: &Slice<'_>, lead: &str) -> String {
    let with_median = slice.entries.iter().filter(|entry| p(entry.cell, "p50").is_some());
    let fastest = with_median.clone().min_by_key(|entry| p(entry.cell, "p50"));
    let slowest = with_median.clone().max_by_key(|entry| p(entry.cell, "p50"));
    match fastest.zip(slowest) {
        Some((fastest, slowest)) if with_median.count() > 1 => format!(
            "{lead}an acknowledgement took {} with {}, the fastest, and {} with {}, the slowest.",
            median_and_p99(fastest),
            slice.series(fastest).name,
            median_and_p99(slowest),
            slice.series(slowest).name,
        ),
        Some((only, _)) => format!("{lead}an acknowledgement took {}.", median_and_p99(only)),
        None => String::new(),
    }
}

/// Formats the entry's latency, as in `281 µs at the median and 2.25 ms at p99`.
fn median_and_p99(entry: &Entry<'_>) -> String {
    let p50 = p(entry.cell, "p50").map_or(String::new(), micros);
    match p(entry.cell, "p99") {
        Some(p99) => format!("{p50} at the median and {} at p99", micros(p99)),
        None => format!("{p50} at the median"),
    }
}

/// Names the stages that dominate the median of the fastest cell that flushes the device or, if
/// none does, of the fastest cell.
fn spent(slice: &Slice<'_>) -> Option<String> {
    let synced = cheapest(slice, |entry| is_synced(durability(entry)));
    let entry = synced.or_else(|| cheapest(slice, |_| true))?;
    let stages = breakdown::largest(entry.cell, STAGES_NAMED);
    let named: Vec<String> = stages
        .iter()
        .filter(|(_, _, share)| *share >= STAGE_FRACTION_MIN)
        .map(|(name, part, share)| {
            format!("{} ({}, {:.0} %)", as_noun(name), micros(*part), 100.0 * share)
        })
        .collect();
    let name = &slice.series(entry).name;
    let how_much = match stages.iter().map(|(_, _, share)| share).sum::<f64>() {
        share if share > 0.5 => "Most",
        _ => "The largest parts",
    };
    (!named.is_empty())
        .then(|| format!("{how_much} of the {name} median went to {}.", named.join(" and ")))
}

/// Turns a stage's label into a noun phrase for use in a sentence.
fn as_noun(label: &str) -> String {
    match label.split_once(' ') {
        Some((way @ ("to" | "from"), end)) => format!("the transfer {way} the {end}"),
        _ => label.to_owned(),
    }
}

/// States each line's knee, the rate beyond which latency grows faster than throughput. Lines with
/// the same knee share a clause.
fn scaling(knees: &[(&str, u64)]) -> Option<String> {
    let mut clauses: Vec<(u64, Vec<&str>)> = Vec::new();
    for &(name, knee_per_s) in knees {
        match clauses.iter_mut().find(|(known, _)| *known == knee_per_s) {
            Some((_, names)) => names.push(name),
            None => clauses.push((knee_per_s, vec![name])),
        }
    }
    let clause = |(knee_per_s, names): &(u64, Vec<&str>)| {
        format!("{} for {}", numbers::count(*knee_per_s as f64), listed(names))
    };
    let clauses: Vec<String> = clauses.iter().map(clause).collect();
    let lead = "Beyond the knee, latency grows faster than throughput. The knee in records/s is";
    (!clauses.is_empty()).then(|| format!("{lead} {}.", clauses.join("; ")))
}

/// Returns a warning sentence if cells of `group` are incomplete or had failed records.
fn troubles(group: &Group<'_>) -> Option<String> {
    let all = group.entries.len();
    let partial = group.entries.iter().filter(|entry| entry.cell.status == Status::Partial).count();
    let failed = group.entries.iter().filter(|entry| entry.cell.counts.failed_records > 0).count();
    let mut clauses = Vec::new();
    if partial > 0 {
        clauses.push(format!("{partial} of {all} cells were not measured to their end"));
    }
    if failed > 0 {
        clauses.push(format!("records failed in {failed} of {all} cells"));
    }
    (!clauses.is_empty()).then(|| format!("Beware: {}.", clauses.join(", and ")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn transfers_are_named_by_a_noun() {
        assert_eq!(
            ["to follower", "from follower", "leader sync"].map(super::as_noun),
            ["the transfer to the follower", "the transfer from the follower", "leader sync"]
        );
    }
}
