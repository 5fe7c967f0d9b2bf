//! Lowers the load of the incidents until they fit, unless the user set it with `--rate`.

use super::division::Planned;
use super::long_outage::LongWork;
use crate::analysis::report::words::listed;
use crate::studies::isr_cost::long_outage::load::Cause;
use crate::studies::isr_cost::long_outage::plan::LongChoices;
use crate::studies::isr_cost::long_outage::socket_buffer::HEADROOM;
use crate::studies::shared::cost::Cost;
use crate::studies::shared::machine::Result;
use crate::studies::shared::questions::counted;

/// The most times that the load is halved after one run. An overloaded cluster can deliver far less
/// than it would sustain.
const HALVINGS_MAX: usize = 4;

/// Lowers the loads of `planned` until the followers can catch up through their socket buffers, and
/// until the incidents that have time within `left` also fit its bytes and `free_bytes`. Returns a
/// note on each change.
pub(super) fn fit(planned: &mut [Planned], left: Cost, free_bytes: u64) -> Result<Vec<String>> {
    let mut works: Vec<&mut LongWork> = planned.iter_mut().flat_map(|(_, work)| work).collect();
    let mut notes: Vec<String> = fit_buffers(&mut works)?.into_iter().collect();
    let total = |works: &[&mut LongWork]| LongWork::total(works.iter().map(|work| &**work));
    while !works.is_empty() && total(&works).seconds > left.seconds {
        works.pop();
    }
    // An incident that fits keeps its load, and with it its series in a history.
    let mut cap_bytes = left.bytes;
    let has_room = |work: &&&mut LongWork| {
        let fits = work.least().bytes <= cap_bytes && work.fits_space(free_bytes);
        cap_bytes -= if fits { work.least().bytes } else { 0.0 };
        fits
    };
    let fitting = works.iter().take_while(has_room).count();
    notes.extend(fit_room(&mut works[fitting..], cap_bytes, free_bytes)?);
    Ok(notes)
}

fn fit_buffers(works: &mut [&mut LongWork]) -> Result<Option<String>> {
    let limited = |work: &&mut LongWork| {
        let connections = work.plan.connections();
        Some((connections.catch_up_limit()?, connections.cause()?, work.plan.load))
    };
    let tightest = works.iter().filter_map(limited).min_by(|one, other| one.0.total_cmp(&other.0));
    let Some((limit, cause, mut load)) = tightest else { return Ok(None) };
    for lower in load.lower_rates(Cause::SocketBuffer) {
        if HEADROOM * load.bytes_per_s > limit {
            load = lower;
        }
    }
    load.lowered.map(|_| replace(works, load, &cause)).transpose()
}

fn fit_room(
    works: &mut [&mut LongWork],
    cap_bytes: f64,
    free_bytes: u64,
) -> Result<Option<String>> {
    let Some(first) = works.first() else { return Ok(None) };
    let reason = match first.fits_space(free_bytes) {
        true => "--max-write allows no more",
        false => "DIR has too little free space",
    };
    for load in first.plan.load.smaller() {
        let smaller = works.iter().map(|work| work.at(load)).collect::<Result<Vec<_>>>()?;
        if LongWork::total(&smaller).bytes <= cap_bytes
            && smaller.iter().all(|work| work.fits_space(free_bytes))
        {
            return replace(works, load, reason).map(Some);
        }
    }
    Ok(None)
}

/// Returns the load that follows one of which only `read_bytes_per_s` reached the readers, or `None`
/// if the load cannot be lowered.
pub(super) fn after_shortfall(load: LongChoices, read_bytes_per_s: f64) -> Option<LongChoices> {
    let lower: Vec<LongChoices> = load.lower_rates(Cause::Speed).take(HALVINGS_MAX).collect();
    lower
        .iter()
        .find(|load| HEADROOM * load.bytes_per_s <= read_bytes_per_s)
        .or(lower.last())
        .copied()
}

/// Gives `works`, which have one load, the lower `load`. Returns a note with the `reason`.
pub(super) fn replace(
    works: &mut [&mut LongWork],
    load: LongChoices,
    reason: &str,
) -> Result<String> {
    let before = works[0].plan.load;
    assert!(load.bytes_per_s < before.bytes_per_s, "a load is only ever lowered");
    for work in works.iter_mut() {
        **work = work.at(load)?;
    }
    let nouns: Vec<&str> = works.iter().map(|work| work.incident().noun()).collect();
    let partitions = (load.partitions != before.partitions)
        .then(|| format!(" on {}", counted(load.partitions as usize, "partition")));
    Ok(format!(
        "The load of the {} was lowered from {} to {} MB/s{}, because {reason}.",
        listed(&nouns),
        before.bytes_per_s / 1e6,
        load.bytes_per_s / 1e6,
        partitions.unwrap_or_default(),
    ))
}
