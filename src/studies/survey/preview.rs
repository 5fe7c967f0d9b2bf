//! Makes and checks the plan of a survey without writing anything. `--dry-run` prints it.

use std::sync::atomic::AtomicBool;

use super::runner::Runner;
use super::setup::{self, Only};
use super::steady;
use crate::analysis::report::words::{counted, listed};
use crate::analysis::results::described;
use crate::config::units::show_size;
use crate::harness::machine::host_facts::HostFacts;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::disks::LocalDisks;
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::preview::{Preview, require_directories, writable_machine};
use crate::studies::shared::producers;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::start::Start;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::mode_named;

pub(crate) fn preview(request: &Request) -> Result<String> {
    require_directories(request)?;
    let machine = writable_machine(request)?;
    let (facts, disks) = (HostFacts::size(), LocalDisks::of(&request.directories));
    preview_on(request, &machine, (&facts, &disks), machine.free_bytes_without_leftovers())
}

/// Refuses a survey that lacks permission, space or memory on this machine, before it writes.
pub(super) fn check(request: &Request) -> Result<()> {
    if request.options.hosts.is_some() {
        return Ok(());
    }
    let machine = writable_machine(request)?;
    let free_bytes = machine.free_bytes_without_leftovers();
    let (mut start, _) = Start::assumed(&machine, request, &HostFacts::size(), free_bytes)?;
    setup::experiment(request, &mut start).map(drop)
}

pub(crate) fn preview_on(
    request: &Request,
    machine: &dyn Machine,
    (facts, disks): (&HostFacts, &LocalDisks<'_>),
    free_bytes: u64,
) -> Result<String> {
    let (start, assumption) = Start::assumed(machine, request, facts, free_bytes)?;
    let never = AtomicBool::new(false);
    let mut runner = Runner::new(request, start, &never, &|_| {})?;
    let wishes = &request.options.survey;
    let mut measurements = Vec::new();
    if wishes.has_staircase() {
        measurements = staircases(&mut runner)?;
    } else {
        runner.choose_segments(f64::INFINITY);
    }
    if wishes.has(Only::Steady) {
        measurements.push(format!("steady state: up to {} s", steady::length_s(&runner).0));
    }
    let Runner { start, experiment, .. } = &runner;
    // Skip the direct modes, because only a trial write can check `O_DIRECT`.
    for side in &experiment.sides {
        if mode_named(&side.durability).is_some_and(|mode| !mode.is_direct()) {
            machine.check(&runner.builder().maximum(side)?.workload)?;
        }
    }
    let workload = runner.builder().maximum(&experiment.sides[0])?.workload;
    let mut sizes = vec![("segments", show_size(experiment.segment_bytes))];
    sizes.extend(producers::describe(&described::workload(&workload), None).map(|s| ("client", s)));
    let occupied = setup::occupied_bytes(start, experiment, experiment.segment_bytes)
        .min(setup::bytes_within_space(start, experiment));
    let cost = format!(
        "{} {assumption} About {} GB would then be on the disk at once.",
        runner.cost(),
        number(occupied.min(start.cap_bytes) / 1e9)
    );
    Ok(Preview { sizes, measurements, cost }.text(start, &workload, (facts, disks)))
}

/// Plans the rounds, and describes them and each side's staircase.
fn staircases(runner: &mut Runner<'_>) -> Result<Vec<String>> {
    let (rounds, lengths) = match runner.plan() {
        Ok(Some(planned)) => planned,
        unfit @ (Ok(None) | Err(SurveyError::Wear(..))) => {
            let flag = if unfit.is_ok() { "--budget" } else { "--max-write" };
            let text = format!("at the assumed disk speed, {flag} is too little");
            runner.start.record.note(Warning::new(Severity::Failure, text));
            return Ok(Vec::new());
        }
        Err(error) => return Err(error),
    };
    let mut lines = vec![format!("{} of:", counted(rounds, "round"))];
    for side in &runner.experiment.sides {
        let loads: Vec<_> =
            side.loads_bytes_per_s.iter().map(|load| (load / 1e6).to_string()).collect();
        let steps = (!loads.is_empty()).then(|| {
            format!("{} MB/s for up to {} s each", listed(&loads), number(lengths.step_s))
        });
        let top =
            (lengths.hold_s > 0.0).then(|| format!("the maximum for {} s", number(lengths.hold_s)));
        let parts: Vec<_> = steps.into_iter().chain(top).collect();
        lines.push(format!("{}: {}", side.label(), parts.join(", then ")));
    }
    Ok(lines)
}
