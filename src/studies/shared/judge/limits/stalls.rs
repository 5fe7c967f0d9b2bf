//! The limits that are identified by sampling the brokers during stalls. Each has the name and the
//! advice of its stall cause.

#[cfg(test)]
use super::tests::{behind, stalled};
use super::{Grade, Limit, MEASURED, drive, fact};
use crate::analysis::results::stalls::Cause;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};
use crate::studies::shared::summary::number;

/// Defines the row for one stall cause. `$words` is the limit's name followed by what happened.
macro_rules! stall {
    ($cause:ident, $kind:ident, $words:literal) => {
        Limit {
            name: Cause::$cause.name(),
            shown_by: fact("the samples taken during the stalls show this cause", |run| {
                run.pause() == Some(Cause::$cause)
            }),
            sentence: |run| sentence(run, $words),
            #[cfg(test)]
            example: || stalled(Cause::$cause),
            ..$kind
        }
    };
}

pub(super) const ROWS: &[Limit] = &[
    HUNG,
    DEVICE,
    stall!(
        Checkpoint,
        OF_DRIVE,
        "checkpoint. Appends wait for the journal's next file, or for batches that it copies"
    ),
    stall!(Discard, OF_FILES, "discard. The drive pauses to discard (TRIM) deleted segments"),
    stall!(SegmentWait, OF_FILES, "segment wait. The drive is slow to provide new segment files"),
    stall!(RollFlush, OF_FILES, "roll flush. Appends wait while a full segment is flushed"),
    stall!(
        WriteBack,
        OF_FILES,
        "write back. The kernel's write-back of dirty pages blocks appends"
    ),
    stall!(FileSystem, OF_FILES, "file system. It blocks appends from time to time"),
    stall!(
        BrokerStopped,
        OUTSIDE,
        "broker stopped. Something stopped a broker's process from time to time"
    ),
    stall!(
        FileSystemFrozen,
        OUTSIDE,
        "file system frozen. Something froze the file system from time to time"
    ),
    stall!(
        MachinePaused,
        OUTSIDE,
        "machine paused. The hypervisor pauses this machine from time to time"
    ),
    stall!(CpuStolen, STALL, "CPU stolen. The hypervisor takes CPUs away from time to time"),
    stall!(Memory, STALL, "memory. A lack of memory caused stalls"),
    stall!(IsrChange, STALL, "ISR change. Changes of the ISR caused stalls"),
    stall!(Failover, STALL, "failover. Leader failovers caused stalls"),
];

/// The fraction of a disk's speed below which a lighter load does not help against its pauses.
/// Halving such a load shortens the stalls by less than 3 %.
const IDLE_FRACTION: f64 = 0.05;

const STALL: Limit = Limit { ruled_out_by: &[drive::DRIVE_IS_BOTTLENECK], remedy, ..MEASURED };
const OUTSIDE: Limit = Limit { ignores_load: |_| true, ..STALL };
const OF_DRIVE: Limit = Limit { place: Place::Drive, ..STALL };
const OF_FILES: Limit = Limit { is_eased_by_fast: true, ..OF_DRIVE };

const DEVICE: Limit = Limit {
    ignores_load: |run| {
        let idle = IDLE_FRACTION * run.record.lasting_disk_speed().unwrap_or(0.0);
        run.seen.has_drive_hung() || (!run.is_behind() && run.seen.carried_bytes_per_s < idle)
    },
    ..stall!(Device, OF_DRIVE, "drive pauses. The drive stalls from time to time")
};

const HUNG: Limit = Limit {
    grade: Grade::Reported,
    place: Place::Anywhere,
    shown_by: fact("the drive completed nothing for seconds", |run| {
        run.is_behind() && run.loss().is_none() && run.seen.has_drive_hung()
    }),
    ruled_out_by: &[],
    #[cfg(test)]
    example: || behind(|seen| seen.write_back_pause_s = 10.0),
    ..DEVICE
};

fn sentence(run: &Shortfall<'_>, cause: &str) -> String {
    let length = match (&run.seen.lateness, run.seen.standstill) {
        (Some(late), _) => format!("; records waited up to {} ms", number(late.worst_ms)),
        (_, Some(still)) => format!("; nothing was acknowledged for at least {} s", still.seconds),
        (None, None) => String::new(),
    };
    format!("{cause}{length}{}", drive::late_alone(run))
}

fn remedy(run: &Shortfall<'_>) -> String {
    let words = match run.stalls().unwrap_or(Cause::Unknown) {
        Cause::FileSystem if !run.seen.system.profile().has_own_brokers => {
            "try another file system"
        }
        Cause::CpuStolen => Cause::MachinePaused.advice(),
        Cause::RollFlush => "lower segment_bytes (Kafka's log.segment.bytes) with --set",
        cause => cause.advice(),
    };
    words.to_owned()
}
