//! Makes and checks the plan of a verdict or a search without writing anything. `--dry-run` prints
//! it.

use std::sync::atomic::AtomicBool;

use super::planner::Runs;
use super::runner::Runner;
use super::{check_modes, procedure, search};
use crate::analysis::results::described;
use crate::config::units::show_size;
use crate::harness::machine::host_facts::HostFacts;
use crate::kafka::types::DurabilityMode::Fsync;
use crate::studies::shared::budget::{RUN_OVERHEAD_S, VERDICT_S_MIN, warm_up_s};
use crate::studies::shared::disks::LocalDisks;
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::preview::{Preview, require_directories, writable_machine};
use crate::studies::shared::producers;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::start::Start;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;

static NEVER: AtomicBool = AtomicBool::new(false);

pub(crate) fn preview(request: &Request) -> Result<String> {
    require_directories(request)?;
    let machine = writable_machine(request)?;
    let (facts, disks) = (HostFacts::size(), LocalDisks::of(&request.directories));
    preview_on(request, &machine, (&facts, &disks), machine.free_bytes_without_leftovers())
}

/// Refuses a verdict that lacks permission, space or memory on this machine, before it writes.
pub(super) fn check(request: &Request) -> Result<()> {
    if request.options.hosts.is_some() {
        return Ok(());
    }
    let machine = writable_machine(request)?;
    let free_bytes = machine.free_bytes_without_leftovers();
    let (start, _) = Start::assumed(&machine, request, &HostFacts::size(), free_bytes)?;
    runs(&Runner::new(request, start, &NEVER, &|_| {})).map(drop)
}

pub(crate) fn preview_on(
    request: &Request,
    machine: &dyn Machine,
    (facts, disks): (&HostFacts, &LocalDisks<'_>),
    free_bytes: u64,
) -> Result<String> {
    check_modes(request, machine)?;
    let (start, assumption) = Start::assumed(machine, request, facts, free_bytes)?;
    let mut runner = Runner::new(request, start, &NEVER, &|_| {});
    let Runs { parts, run_s, cuts } = runs(&runner)?;
    runner.start.record.notes.extend(cuts);
    let (planner, need) = (runner.planner(), runner.need());
    let (mut measurements, mut occupied) = (Vec::new(), 0);
    for part in parts {
        let mut workload = planner.workload(part, run_s)?;
        occupied += planner.space(&workload, free_bytes).map_err(SurveyError::Room)?.0;
        let (bytes_per_s, fixed_bytes) = planner.writes(part)?;
        let (count, load_s) = (need.durability.len() as f64, run_s + warm_up_s(run_s));
        measurements.push(format!(
            "{}: {:.0} s, about {} GB",
            procedure::label(part),
            count * (load_s + RUN_OVERHEAD_S),
            number((fixed_bytes + count * load_s * bytes_per_s) / 1e9)
        ));
        planner.check_rings(&workload)?;
        // Only a trial write can check `O_DIRECT`, so check fsync in its place.
        if workload.matrix.durabilities.iter().any(|mode| mode.is_direct()) {
            workload.matrix.durabilities = vec![Fsync];
        }
        machine.check(&workload)?;
    }
    let cost = match request.options.goal {
        Some(goal) => {
            let loads =
                "a few seconds at each of several rising loads, and then long runs near the limit";
            measurements = vec![loads.to_owned()];
            format!("{} {assumption}", search::cost(&runner, goal))
        }
        None => {
            if need.system.profile().has_own_brokers {
                measurements.push("the highest rate within the limit: short steps".to_owned());
            }
            let gigabytes = number(occupied.min(free_bytes) as f64 / 1e9);
            let cost = procedure::cost(&runner);
            format!("{cost} {assumption} About {gigabytes} GB would then be on the disk at once.")
        }
    };
    let workload = planner.workload(Part::Need, run_s)?;
    let has_fixed_load = request.options.goal.is_none();
    let segments = show_size(workload.cluster.segment_bytes);
    let mut sizes = vec![
        (
            "segments",
            if has_fixed_load { segments } else { format!("{segments}, if space allows") },
        ),
        ("load", format!("acks={}; {}", need.acks, need.durability.join(", "))),
    ];
    sizes.extend(need.setup.producers.samples.iter().map(|all| ("sample records", all.describe())));
    let client = producers::describe(&described::workload(&workload), None);
    sizes.extend(client.map(|words| ("client", words)));
    Ok(Preview { sizes, measurements, cost }.text(&runner.start, &workload, (facts, disks)))
}

/// Plans the deciding runs of a verdict, or the lightest run of a search.
fn runs(runner: &Runner<'_>) -> Result<Runs> {
    let planner = runner.planner();
    match runner.request.options.goal {
        Some(_) => planner.runs(VERDICT_S_MIN),
        None => planner.runs(planner.write_cap()?.run_s(planner.record.budget_s, planner.need())),
    }
}
