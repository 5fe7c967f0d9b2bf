//! Makes and checks the plan for this machine without writing anything. `--dry-run` prints it.

use std::sync::atomic::AtomicBool;

use serde_json::json;

use super::planner::Planner;
use super::{Runner, WATCHING_PROBES, plan};
use crate::analysis::report::document::{self, Block};
use crate::analysis::results::described;
use crate::config::units::show_size;
use crate::harness::machine::cpu::placement::Placement;
use crate::harness::machine::cpu::topology::Core;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::samplers::monitor::Directory;
use crate::harness::machine::scratch::{ScratchError, require_writable};
use crate::studies::shared::disk_probes::{Drive, Sample};
use crate::studies::shared::disks::LocalDisks;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::plan::{Host, Plan, REPLICAS};
use crate::studies::shared::probes::Probes;
use crate::studies::shared::producers::describe;
use crate::studies::shared::real::RealMachine;
use crate::studies::shared::request::{Request, SurveyError, write_cap};
use crate::studies::shared::schedule::{Schedule, Step};
use crate::studies::shared::segments;
use crate::studies::shared::sizing;
use crate::studies::shared::summary::number;

/// The disk speed, in bytes per second, that is assumed in place of the probes, unless
/// `--rates-from` names an earlier survey.
pub(crate) const ASSUMED_BYTES_PER_S: f64 = 2e9;

pub(crate) fn preview(request: &Request) -> Result<String, SurveyError> {
    require_directories(request)?;
    let machine = writable_machine(request)?;
    let (facts, disks) = (HostFacts::size(), LocalDisks::of(&request.directories));
    preview_on(request, &machine, (&facts, &disks), machine.free_bytes_without_leftovers())
}

pub(crate) fn require_directories(request: &Request) -> Result<(), SurveyError> {
    let missing = request.directories.iter().find(|directory| !directory.is_dir());
    missing.map_or(Ok(()), |directory| Err(SurveyError::NoDirectory(directory.clone())))
}

pub(crate) fn writable_machine(request: &Request) -> Result<RealMachine, SurveyError> {
    for directory in &request.directories {
        require_writable(directory)
            .map_err(|source| ScratchError { directory: directory.clone(), source })?;
    }
    Ok(RealMachine::unopened(request))
}

pub(crate) fn preview_on(
    request: &Request,
    machine: &dyn Machine,
    (facts, disks): (&HostFacts, &LocalDisks<'_>),
    free_bytes: u64,
) -> Result<String, SurveyError> {
    let options = &request.options;
    let Draft { mut runner, schedule, all, host, assumption } =
        draft(request, machine, facts, free_bytes)?;
    let steps = &runner.steps;
    let plan = steps.planner.record.plan;
    let devices = steps.planner.record.devices;
    let topology = &facts.topology;
    let is_pinned = options.settings.get("pin").map_or(plan.pin, |value| value == "true");
    let sizes = [
        ("usable cores", format!("{} ({} CPUs)", host.cores, host.cpus)),
        ("drives", format!("{devices} ({} GB free)", number(host.free_bytes as f64 / 1e9))),
        ("shards per broker", plan.shards.to_string()),
        ("load generator threads", plan.driver_threads.to_string()),
        ("partitions", steps.planner.record.partitions().to_string()),
        (
            "segments",
            format!(
                "{}, if space allows",
                show_size(segments::wanted_bytes(&steps.planner.record))
            ),
        ),
    ];
    let mut sizes = Vec::from(sizes.map(|(name, value)| (name.to_owned(), value)));
    if let Some(need) = &options.need
        && let Some((_, workload)) = steps.planner.workloads(Step::Need, &steps.planner.site).pop()
    {
        sizes.push((
            "load".to_owned(),
            format!("acks={}; {}", need.acks, need.durability.join(", ")),
        ));
        sizes.extend(
            need.setup
                .producers
                .samples
                .iter()
                .map(|all| ("sample records".to_owned(), all.describe())),
        );
        sizes.extend(
            describe(&described::workload(&workload), None)
                .map(|words| ("client".to_owned(), words)),
        );
    }
    let sizes = Block::Labelled(sizes);

    let workloads = |step: &Step| steps.planner.workloads(*step, &steps.planner.site);
    let first = all.iter().flat_map(workloads).map(|(_, workload)| workload).next();
    let assignments = first.iter().flat_map(|workload| disks.assignments(workload)).collect();
    let distant = first.and_then(|workload| disks.numa_warning(&workload, &topology.cores));
    let of_cpus = topology.warnings(is_pinned).into_iter().chain(distant);
    let of_machine = steps.planner.cuts(&all).into_iter().chain(of_cpus);
    let mut warnings: Vec<String> = of_machine.map(|warning| warning.text).collect();
    warnings.extend(all.iter().filter_map(|step| {
        let shortage = steps.planner.shortage(*step)?;
        Some(format!(
            "at the assumed disk speed there is no room for {}: it {shortage}",
            step.label()
        ))
    }));
    if options.need.is_none() && schedule.missing_bytes() > 0.0 {
        warnings.push("at the assumed disk speed, --max-write is too little".to_owned());
    }
    let cost = |step: &Step| {
        if options.goal.is_some() {
            return "a few seconds at each of several rising loads, and then long runs near the limit".to_owned();
        }
        let cost = schedule.expected(*step).unwrap_or_else(|| runner.steps.planner.guess(*step));
        // Only the user's own load is known in advance. The others depend on the throughput.
        let bytes =
            Step::FIRST.contains(step).then(|| format!(", about {} GB", number(cost.bytes / 1e9)));
        format!("{}: {:.0} s{}", step.label(), cost.seconds, bytes.unwrap_or_default())
    };
    let occupied = options.goal.is_none().then(|| {
        let gigabytes = number(occupied_bytes(&steps.planner, &schedule, &all) / 1e9);
        format!(" About {gigabytes} GB would then be on the disk at once.")
    });
    let closing = format!("{} {assumption}{}", runner.cost(), occupied.unwrap_or_default());
    let blocks = [
        Block::section("Sizes", vec![sizes]),
        Block::section("Disks", vec![Block::List(assignments)]),
        Block::section("CPUs", vec![roles(&plan, is_pinned, &topology.cores)]),
        Block::section("Measurements", vec![Block::List(all.iter().map(cost).collect())]),
        Block::paragraph(closing),
        Block::Warnings(warnings),
    ];
    runner.steps.planner.check_locked_memory(&all)?;
    // Skip the direct modes, because only a trial write can check `O_DIRECT`.
    runner.steps.planner.site.modes.retain(|mode| !mode.is_direct());
    let mut required = all.iter().filter(|step| !step.is_further_maximum());
    required.try_for_each(|step| runner.steps.planner.check(*step))?;
    Ok(document::text(&blocks, document::WIDTH))
}

/// Estimates the most space that `all` steps take at any one time.
fn occupied_bytes(planner: &Planner<'_>, schedule: &Schedule, all: &[Step]) -> f64 {
    let largest = all.iter().map(|step| planner.occupied_bytes(*step)).fold(0.0, f64::max);
    let bytes = largest + schedule.round_bytes() + WATCHING_PROBES * planner.probe_cost().bytes;
    bytes.min(planner.budget.total.bytes).min(planner.site.free_bytes as f64)
}

/// Refuses a survey that lacks permission, space or memory on this machine, before it writes.
pub(super) fn check(request: &Request) -> Result<(), SurveyError> {
    match request.options.hosts {
        Some(_) => Ok(()),
        None => {
            let machine = writable_machine(request)?;
            draft(request, &machine, &HostFacts::size(), machine.free_bytes_without_leftovers())
                .map(drop)
        }
    }
}

/// A survey as it would be planned for the assumed drive.
struct Draft<'a> {
    runner: Runner<'a>,
    schedule: Schedule,
    all: Vec<Step>,
    host: Host,
    assumption: String,
}

fn draft<'a>(
    request: &'a Request,
    machine: &'a dyn Machine,
    facts: &HostFacts,
    free_bytes: u64,
) -> Result<Draft<'a>, SurveyError> {
    static NEVER: AtomicBool = AtomicBool::new(false);
    let options = &request.options;
    let devices = machine.devices()?.len();
    let probes = Probes::new(machine, write_cap(options, devices)?);
    let (drive, assumption) = assumed_drive(request, devices);
    let host = sizing::describe(std::slice::from_ref(facts), free_bytes, &drive, options);
    let steps = plan(request, probes, (&host, &drive), devices, "")?;
    steps.planner.budget.steps.iter().try_for_each(|step| steps.planner.parse(*step))?;
    let mut runner = Runner { request, interrupt: &NEVER, say: &|_| {}, steps };
    let schedule = runner.fit_writes();
    let first = runner.planned(&Step::FIRST);
    let last = runner.planned(&Step::LAST);
    let all = [first, schedule.steps().collect(), last].concat();
    runner.steps.planner.check_room(&all).map_err(SurveyError::Room)?;
    Ok(Draft { runner, schedule, all, host, assumption })
}

/// Returns the disk that the plan assumes, and a sentence that tells the user so.
fn assumed_drive(request: &Request, devices: usize) -> (Drive, String) {
    let sharing = (REPLICAS as usize).div_ceil(devices) as f64;
    let earlier = request.earlier.as_ref().and_then(|(_, record)| record.disk_speed());
    let bytes_per_s = earlier.unwrap_or(ASSUMED_BYTES_PER_S / sharing);
    let total_bytes = Directory::locate(&request.directories[0]).total_bytes;
    let drive = Drive {
        environment: json!({ "filesystem": { "total_bytes": total_bytes } }).into(),
        probes: vec![Sample { written_bytes: 0.0, bytes_per_s }],
        ..Drive::default()
    };
    let sentence = format!(
        "Nothing was written or probed: the plan assumes that a drive has O_DIRECT and writes {} MB/s{}.",
        number(sharing * bytes_per_s / 1e6),
        if earlier.is_some() { ", as in the earlier survey" } else { "" },
    );
    (drive, sentence)
}

fn roles(plan: &Plan, is_pinned: bool, cores: &[Core]) -> Block {
    if !is_pinned {
        return Block::paragraph(
            "Not pinned: brokers, controller and load generator share all CPUs.",
        );
    }
    let shards = plan.shards.into();
    let placement = Placement::plan(cores, REPLICAS as usize, shards, plan.driver_threads.into());
    Block::Labelled(placement.roles(cores, shards))
}
