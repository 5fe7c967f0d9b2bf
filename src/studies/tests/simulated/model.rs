//! A fluid queueing model of three brokers on their disks. The model imports nothing from the
//! survey.
//!
//! Positions in the log are counted in seconds of load, so a record's wait is the current time
//! minus its position. All rates are constant from one event to the next.

use serde::Deserialize;

pub(super) const UNLIMITED: f64 = 1e15;
/// The latency distribution: multiples of the usual latency, each with its fraction of the records.
pub(super) const SPREAD: [(f64, f64); 9] = [
    (0.6, 0.2),
    (0.9, 0.35),
    (1.2, 0.3),
    (1.5, 0.11),
    (1.7, 0.025),
    (1.9, 0.008),
    (2.1, 0.004),
    (2.5, 0.002),
    (3.5, 0.001),
];
const BLOCK_BYTES: f64 = 4096.0;
pub(super) const REQUEST_BYTES_MAX: f64 = 262_144.0;
const GROUP_BYTES: f64 = 1_048_576.0;
const WRITE_BACK_DEPTH: f64 = 128.0;
const OVERDUE_SEGMENTS: f64 = 4.0;
pub(super) const FRAMING_BYTES: f64 = 10.0;
const EPSILON: f64 = 1e-7;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct World {
    pub(super) bytes_per_s: f64,
    /// The burst credit, in bytes, that an idle disk saves up. The disk writes those bytes at
    /// `burst_factor` times its speed.
    pub(super) burst_bytes: f64,
    pub(super) burst_factor: f64,
    pub(super) writes_per_s: f64,
    /// The bytes per second of a single request with nothing else in flight.
    pub(super) request_bytes_per_s: f64,
    pub(super) sync_s: f64,
    /// The seconds for which the disk stalls at the end of every `period_s`.
    pub(super) pause_s: f64,
    pub(super) period_s: f64,
    /// The replicas on each drive: 3 or 1.
    pub(super) copies: f64,
    /// The fraction of a roll's flush for which the file system blocks appends.
    pub(super) roll_hold: f64,
    pub(super) cpus: f64,
    pub(super) memory_bytes: f64,
    pub(super) free_bytes: f64,
    pub(super) round_trip_s: f64,
    pub(super) follower_bytes_per_s: f64,
    pub(super) consumer_bytes_per_s: f64,
    pub(super) dirty_expiry_s: f64,
    /// The number of times that the disk writes each byte of a file. `other_bytes_per_s` is what
    /// another process writes. The model's disk speeds already exclude both, and are what remains
    /// for the survey's files.
    pub(super) amplification: f64,
    pub(super) other_bytes_per_s: f64,
    /// With one disk per broker, the factor by which the first two disks are faster than the third.
    pub(super) others_faster: usize,
    /// Whether the kernel shows the drives' counters, and the logs' dirty bytes.
    pub(super) has_counters: bool,
    pub(super) shows_dirty_bytes: bool,
    /// The seconds for which the disk hangs once, starting at `hang_at_s`.
    pub(super) hang_s: f64,
    pub(super) hang_at_s: f64,
    pub(super) has_write_errors: bool,
    /// The fraction of the records that the brokers refuse. `lost_share` is the fraction that they
    /// lose after acknowledging.
    pub(super) refused_share: f64,
    pub(super) lost_share: f64,
    /// The control group's CPU quota, in CPUs. `write_limit_bytes_per_s` is the group's write limit
    /// on each disk.
    pub(super) cpu_quota: f64,
    pub(super) write_limit_bytes_per_s: f64,
    /// The bytes per second that another process reads from each disk. The model's disk speeds are
    /// what remains after those reads.
    pub(super) read_bytes_per_s: f64,
    /// The fraction of the CPUs that other processes take. `background_share` is the fraction of
    /// the idle time that a low-priority job takes.
    pub(super) other_cpu_share: f64,
    pub(super) background_share: f64,
    /// Whether threads queue on the machine's other CPUs, outside our CPU set.
    pub(super) has_crowded_host: bool,
}

impl Default for World {
    fn default() -> World {
        World {
            bytes_per_s: 125e6,
            burst_bytes: 0.0,
            burst_factor: 10.0,
            writes_per_s: UNLIMITED,
            request_bytes_per_s: UNLIMITED,
            sync_s: 1e-3,
            pause_s: 0.0,
            period_s: UNLIMITED,
            copies: 3.0,
            roll_hold: 0.0,
            cpus: 2.0,
            memory_bytes: 24e9,
            free_bytes: 500e9,
            round_trip_s: 0.0,
            follower_bytes_per_s: UNLIMITED,
            consumer_bytes_per_s: UNLIMITED,
            dirty_expiry_s: 30.0,
            amplification: 1.0,
            other_bytes_per_s: 0.0,
            others_faster: 1,
            has_counters: true,
            shows_dirty_bytes: true,
            hang_s: 0.0,
            hang_at_s: UNLIMITED,
            has_write_errors: false,
            refused_share: 0.0,
            lost_share: 0.0,
            cpu_quota: UNLIMITED,
            write_limit_bytes_per_s: UNLIMITED,
            read_bytes_per_s: 0.0,
            other_cpu_share: 0.0,
            background_share: 0.0,
            has_crowded_host: false,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) bytes_per_s: f64,
    pub(super) record_bytes: f64,
    pub(super) is_synced: bool,
    pub(super) waits_for_all: bool,
    pub(super) is_fast: bool,
    pub(super) is_kafka: bool,
    pub(super) partitions: f64,
    pub(super) segment_bytes: f64,
    pub(super) linger_s: f64,
}

impl Load {
    fn stored_bytes_per_s(&self) -> f64 {
        self.bytes_per_s * (1.0 + FRAMING_BYTES / self.record_bytes)
    }
}

/// The state of the disks, which carries over from one run to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DriveState {
    pub(super) now_s: f64,
    pub(super) credit_bytes: f64,
    /// The bytes written to all disks together.
    pub(super) written_bytes: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Positions {
    pub(super) time: f64,
    pub(super) acknowledged: f64,
    pub(super) replicated: f64,
    pub(super) consumed: f64,
}

/// An interval of the simulation in which all rates are constant, and what happened in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) from: Positions,
    pub(super) to: Positions,
    /// The latency of a record that meets no backlog, and the part of it that is the drive's.
    pub(super) usual_s: f64,
    pub(super) commit_s: f64,
    /// The bytes that one disk wrote in this interval. `writes`, `busy_s` and `queued_s` are that
    /// disk's other counters.
    pub(super) bytes: f64,
    pub(super) writes: f64,
    pub(super) busy_s: f64,
    pub(super) queued_s: f64,
    /// The CPU time that the brokers used.
    pub(super) cpu_s: f64,
    /// The seconds that a follower takes to store a fetch. `fetch_s` is the remainder of its fetch
    /// cycle.
    pub(super) store_s: f64,
    pub(super) fetch_s: f64,
    pub(super) waits_for_followers: bool,
    pub(super) is_paused: bool,
    pub(super) is_out_of_credit: bool,
    pub(super) has_rolled: bool,
}

pub(super) struct Cluster<'a> {
    world: &'a World,
    load: Load,
    pub(super) drive: DriveState,
    pub(super) at: Positions,
    /// The time at which the producers stop.
    pub(super) load_s: f64,
    /// The data that is only in memory, in seconds of load. In the same unit, `flushing` waits for
    /// the disk, `holding` must be written before appends resume, and `filled` is in the active
    /// segments.
    dirty: f64,
    flushing: f64,
    holding: f64,
    filled: f64,
    flushed_at: f64,
}

impl World {
    /// Returns the most bytes per second that a disk writes with `depth` requests of
    /// `request_bytes` in flight, ignoring its own bandwidth limit.
    pub(super) fn by_requests(&self, depth: f64, request_bytes: f64) -> f64 {
        (depth * self.request_bytes_per_s)
            .min(self.writes_per_s * request_bytes.min(REQUEST_BYTES_MAX))
            .min(self.write_limit_bytes_per_s)
    }

    /// Returns the seconds that ackmark's brokers take to start.
    pub(super) fn start_s(&self) -> f64 {
        0.3 + 20.0 * self.sync_s
    }

    pub(super) fn usable_cpus(&self) -> f64 {
        (self.cpus * (1.0 - self.other_cpu_share)).min(self.cpu_quota)
    }

    pub(super) fn hang_left_s(&self, now_s: f64) -> f64 {
        let since_s = now_s + EPSILON - self.hang_at_s;
        if since_s < 0.0 { 0.0 } else { (self.hang_s - since_s).max(0.0) }
    }

    /// Returns whether the disk is stalled at `now_s`, and the seconds until that changes.
    pub(super) fn pause_at(&self, now_s: f64) -> (bool, f64) {
        if self.hang_left_s(now_s) > 0.0 {
            return (true, self.hang_left_s(now_s));
        }
        let until_hang_s = if now_s < self.hang_at_s { self.hang_at_s - now_s } else { UNLIMITED };
        let left_s = self.period_s - (now_s + EPSILON) % self.period_s;
        if left_s <= self.pause_s {
            (true, left_s)
        } else {
            (false, until_hang_s.min(left_s - self.pause_s))
        }
    }

    /// Runs `load` without burst credit until it is steady. Returns whether every queue stays
    /// bounded, with at most 1 % of the records over `limit_s`.
    pub(super) fn carries(&self, load: Load, limit_s: Option<f64>) -> bool {
        let mut cluster = Cluster::new(self, load, DriveState::default(), UNLIMITED);
        let cycle_s = if load.is_synced { 1.0 } else { cluster.roll_period_s() };
        let quarter_s = cycle_s * (240.0 / cycle_s).ceil();
        let (mut least_backlogs, mut late_s) = ([UNLIMITED; 4], 0.0);
        for (quarter, least) in least_backlogs.iter_mut().enumerate() {
            let end_s = (quarter as f64 + 1.5) * quarter_s;
            while cluster.at.time < end_s - EPSILON {
                let piece = cluster.advance((end_s - cluster.at.time).min(5.0));
                *least = least.min(piece.to.time - piece.to.consumed + cluster.flushing);
                if quarter > 0
                    && let Some(limit_s) = limit_s
                {
                    late_s += piece.late_s(limit_s);
                }
            }
        }
        least_backlogs[3] < least_backlogs[1] + 0.004 * quarter_s
            && late_s <= 0.01 * 3.0 * quarter_s
    }
}

impl DriveState {
    /// Lets `seconds` pass, in which each drive writes `bytes`.
    pub(super) fn spend(&mut self, world: &World, seconds: f64, bytes: f64) {
        self.now_s += seconds;
        self.written_bytes += world.amplification * bytes * 3.0 / world.copies;
        let credit = self.credit_bytes + world.bytes_per_s * seconds - bytes;
        self.credit_bytes = credit.clamp(0.0, world.burst_bytes);
    }
}

impl Piece {
    /// Returns the seconds for which the first and the last record of this piece wait behind a
    /// backlog.
    pub(super) fn waits_s(&self) -> [f64; 2] {
        [self.from, self.to].map(|at| (at.time - at.acknowledged).max(0.0))
    }

    pub(super) fn late_s(&self, limit_s: f64) -> f64 {
        let [first, last] = self.waits_s();
        let late = SPREAD.iter().map(|(factor, share)| {
            let excess_s = first.max(last) + factor * self.usual_s - limit_s;
            share * (excess_s / (first - last).abs().max(1e-12)).clamp(0.0, 1.0)
        });
        late.sum::<f64>() * (self.to.acknowledged - self.from.acknowledged)
    }
}

impl<'a> Cluster<'a> {
    pub(super) fn new(world: &'a World, load: Load, drive: DriveState, load_s: f64) -> Self {
        let at = Positions::default();
        Cluster {
            world,
            load,
            drive,
            at,
            load_s,
            dirty: 0.0,
            flushing: 0.0,
            holding: 0.0,
            filled: 0.0,
            flushed_at: 0.0,
        }
    }

    fn roll_period_s(&self) -> f64 {
        self.load.partitions * self.load.segment_bytes / self.load.stored_bytes_per_s()
    }

    /// Starts writing all dirty pages, and returns whether any are not on disk yet.
    pub(super) fn flush(&mut self) -> bool {
        self.flushing += std::mem::take(&mut self.dirty);
        self.flushed_at = self.at.time;
        self.flushing > EPSILON
    }

    /// Advances to the next event, but by at most `most_s`.
    pub(super) fn advance(&mut self, most_s: f64) -> Piece {
        let world = self.world;
        let load = self.load;
        let from = self.at;
        let logs = load.partitions * world.copies;
        let demand = load.stored_bytes_per_s() * world.copies;
        let (is_paused, unchanged_s) = world.pause_at(self.drive.now_s);
        let has_credit = self.drive.credit_bytes > 1.0;
        let depth = if load.is_synced { logs } else { WRITE_BACK_DEPTH };
        let allowed = world.bytes_per_s * if has_credit { world.burst_factor } else { 1.0 };
        let speed = allowed.min(world.by_requests(depth, GROUP_BYTES));

        // Compute the throughput of each stage as a multiple of the load.
        let by_drive = if is_paused { 0.0 } else { speed / demand };
        let by_cpus =
            world.usable_cpus() * if load.is_kafka { 40e6 } else { 80e6 } / load.bytes_per_s;
        let cycle_bytes = load.partitions * GROUP_BYTES * if load.is_fast { 16.0 } else { 1.0 };
        let cycle_s = world.round_trip_s + if load.is_synced { world.sync_s } else { 0.0 };
        let by_followers = world.follower_bytes_per_s.min(cycle_bytes / cycle_s) / load.bytes_per_s;
        let cache = (0.2 * world.memory_bytes / (3.0 * load.bytes_per_s))
            .min(OVERDUE_SEGMENTS * self.roll_period_s());
        let by_storage = match self.holding > EPSILON {
            true => 0.0,
            false if load.is_synced || self.flushing >= cache => by_drive,
            false => UNLIMITED,
        };
        let by_leaders =
            by_storage.min(by_cpus).min(if load.waits_for_all { by_followers } else { UNLIMITED });

        let is_offered = from.time < self.load_s - EPSILON;
        let mut step_s = most_s.min(unchanged_s).min(if is_offered {
            self.load_s - from.time
        } else {
            UNLIMITED
        });
        let mut serve = |backlog: f64, inflow: f64, capacity: f64| {
            if backlog > EPSILON && capacity > inflow {
                step_s = step_s.min(backlog / (capacity - inflow));
            }
            if backlog > EPSILON { capacity } else { capacity.min(inflow) }
        };
        let appended =
            serve(from.time.min(self.load_s) - from.acknowledged, is_offered.into(), by_leaders);
        let replicated = serve(from.acknowledged - from.replicated, appended, by_followers);
        let consumed = serve(
            from.replicated - from.consumed,
            replicated,
            world.consumer_bytes_per_s / load.bytes_per_s,
        );
        let streamed = if load.is_synced || load.is_fast { appended } else { 0.0 };
        let written = serve(self.flushing, streamed, by_drive);
        serve(self.holding, 0.0, written);
        serve(self.roll_period_s() - self.filled, 0.0, appended);
        // Treat the start of a write-back as an event too, or the size of a roll's flush would
        // depend on the caller's step size.
        if appended > streamed {
            serve(cache / 2.0 - self.dirty, streamed, appended);
            serve(self.flushed_at + world.dirty_expiry_s - from.time, 0.0, 1.0);
        }

        // The batches that are synced together grow in number until the disk can keep up with their
        // padding and their requests.
        let requests = if load.is_fast { 1.0 } else { 2.0 };
        let spare = 1.0 - (demand / speed).min(0.98);
        let group_s = ((world.sync_s + logs * BLOCK_BYTES / speed) / spare)
            .max(requests * logs / world.writes_per_s);
        let batches = appended * (logs / load.linger_s).min(demand / load.record_bytes);
        let (commit_s, commits) = match load.is_synced && appended > 0.0 {
            true => (group_s, (logs / group_s).min(batches)),
            false => (0.0, 0.0),
        };
        let bytes_per_s = (written * demand + commits * BLOCK_BYTES).min(speed);
        if has_credit {
            serve(self.drive.credit_bytes, world.bytes_per_s, bytes_per_s);
        }

        let step_s = step_s.max(1e-9);
        self.at = Positions {
            time: from.time + step_s,
            acknowledged: from.acknowledged + appended * step_s,
            replicated: from.replicated + replicated * step_s,
            consumed: from.consumed + consumed * step_s,
        };
        self.drive.spend(world, step_s, bytes_per_s * step_s);
        self.dirty += (appended - streamed) * step_s;
        self.flushing += (streamed - written) * step_s;
        self.holding = (self.holding - written * step_s).max(0.0);
        self.filled += appended * step_s;
        let has_rolled = self.filled >= self.roll_period_s() - EPSILON;
        if has_rolled {
            self.filled = 0.0;
            self.holding = world.roll_hold * self.dirty;
        }
        if has_rolled
            || self.dirty >= cache / 2.0 - EPSILON
            || self.at.time - self.flushed_at >= world.dirty_expiry_s - EPSILON
        {
            self.flush();
        }

        let waits = if load.waits_for_all && !load.is_fast { 2.0 } else { 1.3 };
        let cpu_s = 1e-4 / (1.0 - (1.0 / by_cpus).min(0.99));
        // A control group holds writes back before the drive sees them.
        let is_throttled = bytes_per_s >= world.write_limit_bytes_per_s;
        let busy = match commits > 0.0 {
            _ if is_paused => 1.0,
            true if is_throttled => (bytes_per_s / allowed + commits * world.sync_s).min(1.0),
            true => 1.0,
            false => bytes_per_s / speed,
        };
        // Followers that keep up fetch what has arrived since their last sync.
        let full_cycle_s = cycle_bytes / load.bytes_per_s / replicated.max(EPSILON);
        let full_store_s = world.sync_s + full_cycle_s * written * demand / speed;
        let is_behind = from.time.min(self.load_s) - from.replicated > EPSILON;
        let store_s = if is_behind && load.is_synced { full_store_s } else { commit_s };
        let transfer_s = if is_behind { full_cycle_s - store_s } else { cpu_s };
        // Under a backlog, each log has a full group of batches in flight to the disk, and all of
        // those requests queue together.
        let is_full = is_behind && written >= by_drive && speed >= allowed;
        let in_flight = match load.is_synced {
            true if is_full => logs * GROUP_BYTES / REQUEST_BYTES_MAX,
            true => commits * commit_s,
            false => busy * depth,
        };
        Piece {
            from,
            to: self.at,
            usual_s: load.linger_s / 2.0 + cpu_s + waits * (commit_s + world.round_trip_s),
            commit_s: waits * commit_s,
            bytes: bytes_per_s * step_s,
            writes: (requests * commits).max(bytes_per_s / REQUEST_BYTES_MAX) * step_s,
            busy_s: busy * step_s,
            queued_s: step_s * in_flight,
            store_s,
            fetch_s: transfer_s.max(world.round_trip_s),
            cpu_s: world.usable_cpus() * appended / by_cpus * step_s,
            waits_for_followers: load.waits_for_all && appended >= by_followers,
            is_paused,
            is_out_of_credit: !has_credit,
            has_rolled,
        }
    }
}
