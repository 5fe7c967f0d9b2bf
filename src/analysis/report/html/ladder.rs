//! Renders the durability ladder: a table that orders the durability modes by their guarantee, and
//! shows the latency that each adds over the next weaker one.

use crate::analysis::report::document::{Bar, Block, Entry, Table};
use crate::analysis::report::entries;
use crate::analysis::results::schema::{Cell, Repeat};

use super::figure::difference;
use super::groups::Slice;

/// Each mode's rung on the ladder, from the weakest guarantee upwards. Modes with the same
/// guarantee share a rung.
const RUNGS: [(&str, u8); 6] = [
    ("page-cache", 0),
    ("page-cache-flush", 1),
    ("direct", 2),
    ("fsync", SYNCED),
    ("direct-fsync", SYNCED),
    ("direct-dsync", SYNCED),
];

/// The rung (rank of the durability guarantee) of the modes that flush the device before they
/// acknowledge.
const SYNCED: u8 = 3;

const TITLE: &str =
    "Durability ladder: the latency that each guarantee adds to the next weaker one";

const LEGEND: &str = "Modes are grouped by durability guarantee and compared with the fastest mode \
    of the next weaker group. Grey: that mode's p50. ≈: single repeats of the two modes overlap, so \
    the difference may be noise.";

/// Returns the rung (rank of the guarantee, weakest first) of the mode `durability`, or `None` for
/// an unknown mode, such as one of a later release.
pub fn rung(durability: &str) -> Option<u8> {
    RUNGS.iter().find(|(name, _)| *name == durability).map(|(_, rung)| *rung)
}

/// Returns whether the mode `durability` flushes the device before it acknowledges.
pub fn is_synced(durability: &str) -> bool {
    rung(durability) == Some(SYNCED)
}

/// Returns the table that orders the durability modes of `slice` by their guarantee, or `None` if
/// it has fewer than two modes with a median or they ran at different rates. Cells with faults are
/// left out, because their latency is not the cost of their guarantee.
pub fn table(slice: &Slice<'_>) -> Option<Block> {
    if !slice.is_of_one_rate() {
        return None;
    }
    let mut steps: Vec<(u8, &Cell, &str)> = slice
        .entries
        .iter()
        .filter(|entry| p(entry.cell, "p50").is_some() && !entry.cell.has_faults())
        .filter(|entry| slice.series(entry).name == entry.cell.factors.durability)
        .filter_map(|entry| {
            let rung = rung(&entry.cell.factors.durability)?;
            Some((rung, entry.cell, slice.series(entry).class.as_str()))
        })
        .collect();
    if steps.len() < 2 {
        return None;
    }
    steps.sort_by_key(|(rung, cell, _)| (*rung, cell.index));
    let longest = steps.iter().filter_map(|(_, cell, _)| p(cell, "p50")).max().unwrap_or(1);
    let below = |rung: u8| {
        let lower = steps.iter().filter(|(other, _, _)| *other < rung);
        let next = lower.clone().map(|(other, _, _)| *other).max()?;
        let there = lower.filter(|(other, _, _)| *other == next).map(|(_, cell, _)| *cell);
        there.min_by_key(|cell| p(cell, "p50"))
    };
    let mut table = Table::new(&["mode"]).numbers(&["", "p50", "adds", "p99", "adds"]);
    for (rung, cell, class) in &steps {
        table.push_at(entries::pointer(cell), row(cell, class, below(*rung), longest));
    }
    Some(table.titled(TITLE).with_note(LEGEND).into())
}

fn row(cell: &Cell, class: &str, below: Option<&Cell>, longest_ns: u64) -> Vec<Entry> {
    let adds = |name: &str| {
        let sides = p(cell, name).zip(below.and_then(|below| p(below, name)));
        let noise = below.is_some_and(|below| overlap(range(cell, name), range(below, name)));
        let mark = if noise { "≈\u{a0}" } else { "" };
        sides.map_or(String::new(), |(own, base)| format!("{mark}{}", difference(own, base)))
    };
    let own_ns = p(cell, "p50").unwrap_or(0);
    let base_ns = below.and_then(|below| p(below, "p50")).unwrap_or(0).min(own_ns);
    let parts = [("base".to_owned(), base_ns), (format!("added {class}"), own_ns - base_ns)];
    let parts = parts.map(|(class, part_ns)| (class, part_ns as f64 / longest_ns.max(1) as f64));
    let aside = below.map_or(String::new(), |below| format!("over {}", below.factors.durability));
    vec![
        Entry { aside, hint: cell.guarantee.clone(), ..cell.factors.durability.clone().into() },
        Bar::Stacked(parts.into()).into(),
        entries::acknowledged(cell, "p50"),
        adds("p50").into(),
        entries::acknowledged(cell, "p99"),
        adds("p99").into(),
    ]
}

/// Returns the percentile `name` of the cell's acknowledgement latency, in nanoseconds.
pub fn p(cell: &Cell, name: &str) -> Option<u64> {
    cell.latency.acknowledged.percentiles_ns.get(name).copied()
}

/// Returns the lowest and the highest value of the percentile `name` among the cell's repeats, or
/// `None` with fewer than two repeats.
fn range(cell: &Cell, name: &str) -> Option<(u64, u64)> {
    let of = |repeat: &Repeat| repeat.acknowledged.percentiles_ns.get(name).copied();
    let values: Vec<u64> = cell.repeats.iter().filter_map(of).collect();
    let range = values.iter().min().copied().zip(values.iter().max().copied());
    range.filter(|_| values.len() > 1)
}

fn overlap(one: Option<(u64, u64)>, other: Option<(u64, u64)>) -> bool {
    one.zip(other).is_some_and(|((a, b), (c, d))| a <= d && c <= b)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::kafka::types::{DurabilityMode, Flush};

    use super::*;

    #[test]
    fn every_mode_has_a_rung_and_the_top_one_is_synced() {
        let flush = Flush { messages: 1, interval: Duration::from_secs(1) };
        for mode in [
            DurabilityMode::PageCache,
            DurabilityMode::PageCacheFlush(flush),
            DurabilityMode::Fsync,
            DurabilityMode::Direct,
            DurabilityMode::DirectFsync,
            DurabilityMode::DirectDsync,
        ] {
            assert!(rung(mode.name()).is_some(), "{mode}");
            assert_eq!(is_synced(mode.name()), mode.is_synced(), "{mode}");
        }
        assert_eq!(rung("of-a-later-release"), None);
    }

    #[test]
    fn ranges_that_touch_overlap() {
        assert!(overlap(Some((1, 3)), Some((3, 5))));
        assert!(!overlap(Some((1, 2)), Some((3, 5))));
        assert!(!overlap(None, Some((3, 5))), "one repeat says nothing about noise");
    }
}
