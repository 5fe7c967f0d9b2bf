//! Renders a probe as text: the headline, the warnings, the tables, and then the facts about the
//! host.

use super::cell::size;
use super::{Probe, ProbeCell, headline};
use crate::analysis::report::document::{self, Block, Table, UNLIMITED};
use crate::harness::machine::text::shown;
use crate::harness::machine::{DeviceFacts, Environment};
use crate::runtime::measure::environment::DiskIdentity;

/// Renders the results. The warnings of other work on the disk come before the others.
pub(super) fn render(probe: &Probe) -> String {
    let tight = |pattern: &str, cells: &[ProbeCell]| {
        let mut table = Table::new(&["mode"])
            .numbers(&["length", "IOPS", "write p50", "p99", "sync p50", "p99", "both p50", "p99"])
            .numbers(&["p99.9", "max"])
            .titled(format!("{pattern}, one writer, no pauses (microseconds)"));
        if probe.fio_version.is_some() {
            table = table.numbers(&["fio IOPS", "p50", "p99", "IOPS / fio"]);
        }
        cells.iter().for_each(|cell| table.push(cell.row()));
        Block::from(table)
    };
    let mut paced =
        Table::new(&["mode"]).numbers(&["p50", "p90", "max"]).titled(paced_title(probe));
    probe.paced.iter().for_each(|cell| paced.push(cell.row()));
    let mut rates = Table::new(&["path"]).numbers(&["rate"]).titled(probe.bandwidth.title());
    probe.bandwidth.rows().into_iter().for_each(|row| rates.push(row));
    let missing_p99 = headline::missing_p99(probe.appends.iter().chain(&probe.cells));
    let blocks = [
        headline::of(&probe.appends, &probe.cells),
        Block::Warnings(probe.other_work_warnings().chain(warnings(probe)).collect()),
        tight("Appends to a new, preallocated file", &probe.appends),
        tight("Overwrites of a zero-filled file", &probe.cells),
        Block::note(missing_p99.unwrap_or_default()),
        paced.into(),
        rates.into(),
        facts(&probe.environment),
        notes(probe),
    ];
    document::text(&blocks, UNLIMITED)
}

fn paced_title(probe: &Probe) -> String {
    match probe.paced.first() {
        Some(cell) => format!(
            "Paced, {} overwrites/s of {} (microseconds, with the sync)",
            cell.rate_per_second,
            size(cell.write_bytes)
        ),
        None => "Paced".to_owned(),
    }
}

fn facts(environment: &Environment) -> Block {
    let (cpu, kernel) = (&environment.cpu, &environment.kernel);
    let files = &environment.filesystem;
    let mount = files.mount.as_ref();
    let gibibytes =
        |bytes: Option<u64>| shown(bytes.map(|bytes| format!("{:.1} GiB", bytes as f64 / 1.074e9)));
    let rows = [
        ("directory", files.directory.display().to_string()),
        ("disk", DiskIdentity::of(&files.directory).describe()),
        (
            "file system",
            format!(
                "{} on {}, mounted at {} ({})",
                shown(files.kind_name()),
                shown(mount.map(|mount| mount.source.as_str())),
                shown(mount.map(|mount| mount.mount_point.display())),
                shown(mount.map(|mount| mount.options.as_str())),
            ),
        ),
        (
            "space",
            format!(
                "{} free of {}, preallocation {}",
                gibibytes(files.free_bytes),
                gibibytes(files.total_bytes),
                shown(files.preallocation),
            ),
        ),
        ("O_DIRECT", direct_io(environment)),
        ("io_uring", uring(environment)),
        (
            "cpu",
            format!(
                "{}, {} online, {} allowed, SMT {}, governor {}, hypervisor {}",
                shown(cpu.model.as_ref()),
                shown(cpu.online_count),
                shown(cpu.allowed_count),
                shown(cpu.smt_active),
                shown(cpu.governor.as_ref()),
                shown(cpu.hypervisor),
            ),
        ),
        (
            "kernel",
            format!(
                "{}, preemption {}, {} ticks/s, clock {}",
                shown(kernel.release.as_ref()),
                shown(kernel.preemption.as_ref()),
                shown(kernel.tick_hz),
                shown(kernel.clocksource.as_ref()),
            ),
        ),
        (
            "memory",
            format!(
                "{}, lockable {} bytes, CAP_IPC_LOCK {}",
                gibibytes(kernel.memory_bytes),
                shown(environment.limits.locked_memory),
                shown(environment.limits.cap_ipc_lock),
            ),
        ),
        ("fingerprint", environment.fingerprint()),
        ("device", shown(environment.device.as_ref().map(device))),
    ];
    Block::Labelled(rows.map(|(name, value)| (name.to_owned(), value)).into())
}

fn device(device: &DeviceFacts) -> String {
    format!(
        "{}, driver {}, model {}, rotational {}, scheduler {}\n\
         write cache {}, FUA {}, blocks {}/{} bytes",
        device.name,
        shown(device.driver.as_ref()),
        shown(device.model.as_ref()),
        shown(device.rotational),
        shown(device.scheduler.as_ref()),
        shown(device.write_cache.as_ref()),
        shown(device.force_unit_access),
        shown(device.logical_block_bytes),
        shown(device.physical_block_bytes),
    )
}

fn direct_io(environment: &Environment) -> String {
    match &environment.direct_io {
        Ok(direct) => format!(
            "offsets {} bytes, memory {} bytes, blocks of {} bytes",
            direct.offset_align, direct.memory_align, direct.block_bytes,
        ),
        Err(unavailable) => format!("not available: {}", unavailable.reason),
    }
}

fn uring(environment: &Environment) -> String {
    match &environment.uring {
        Ok(facts) => format!(
            "yes; COOP_TASKRUN {}, SINGLE_ISSUER {}, DEFER_TASKRUN {}",
            facts.coop_taskrun, facts.single_issuer, facts.defer_taskrun
        ),
        Err(unavailable) => format!("no: {unavailable}"),
    }
}

/// Returns the warnings that qualify the latencies: the doubts about each mode's durability,
/// followed by the host's warnings.
fn warnings(probe: &Probe) -> Vec<String> {
    let doubts = super::MODES.into_iter().filter_map(|mode| {
        let cells = probe.appends.iter().chain(&probe.cells).filter(|cell| cell.mode == mode);
        let doubt = cells.filter_map(|cell| cell.power_loss_doubt.as_ref()).next()?;
        Some(format!("{mode} is NOT SHOWN to survive power loss: {doubt}"))
    });
    doubts.chain(probe.environment.warnings(1).iter().map(ToString::to_string)).collect()
}

fn notes(probe: &Probe) -> Block {
    let mut notes = Vec::new();
    for (mode, reason) in &probe.skipped {
        notes.push(format!("{mode} was skipped: {reason}"));
    }
    if let Some(sent) = &probe.device_counters {
        notes.push(format!(
            "the device was sent {} writes ({} MiB) and {} flushes meanwhile",
            sent.writes,
            sent.written_bytes >> 20,
            shown(sent.flushes),
        ));
    }
    let steal = probe.contamination.steal_percent.map(|percent| format!("{percent:.1} %"));
    notes.push(format!("CPU time stolen by the hypervisor: {}", shown(steal)));
    if let Some(version) = &probe.fio_version {
        notes.push(format!(
            "{version} was interleaved with the probe: {} for the direct modes, psync for the \
             others; its sync and write percentiles are added as independent",
            crate::harness::machine::probes::fio::direct_engine()
        ));
    }
    Block::section("Notes", vec![Block::List(notes)])
}
