use super::*;
use crate::runtime::measure::stalls::finder::Hold;
use crate::runtime::measure::stalls::sample::{Drives, WriteLimit};

const MS: u64 = 1_000_000;
const DRIVER: usize = 0;
const LEADER: usize = 1;
const FOLLOWER: usize = 2;

/// A simulated condition of the machine or of a process, which holds while a record waits from
/// 1,000 to 1,100 ms.
#[derive(Clone, Copy, Debug)]
enum Fact {
    Stopped(usize),
    AlwaysStopped(usize),
    /// The process is stopped for the given number of milliseconds at the start of the wait.
    StoppedFor(usize, u64),
    Blocked(usize, Role, &'static str),
    Running(usize),
    Queued(usize),
    /// A thread of the given process is runnable, but accrues time neither on a CPU nor on a run
    /// queue.
    Preempted(usize),
    Throttled,
    Stolen,
    AlwaysStolen,
    /// The brokers may write 1 GB/s.
    Limit,
    DriveBusy,
    /// The disk writes 100 MiB that the brokers dirtied earlier.
    Writes,
    /// From the start of the cell on, another process writes 40 MB/s.
    Neighbour,
    /// Another process writes as for `Neighbour`, but no write completes during the wait.
    StuckNeighbour,
    /// The brokers' bytes are written at 10 MB/s, in requests that take as long as the wait.
    LargeWrites,
    Reader,
    /// A flush takes the whole time, and is not counted as in flight.
    SlowFlush,
    /// The number of bytes that the brokers themselves dirtied is unknown, as after a broker's
    /// restart.
    Restarted,
    Seals(usize),
    /// The machine is paused for the given number of milliseconds at the start of the wait.
    Paused(u64),
    MemoryFull,
    /// Memory pressure covers the given percentage of the time.
    Pressure(u64),
    /// Discards of the given number of MiB take the whole time.
    Discards(u64),
    SamplerLate,
}

fn sample(at_ms: u64, facts: &[Fact]) -> Option<Sample> {
    let (is_inside, passed_ms) = ((1000..1100).contains(&at_ms), at_ms.clamp(1000, 1100) - 1000);
    let thread =
        |role| Thread { id: role as u32, role, state: State::Sleeping, ran_ns: 0, queued_ns: 0 };
    let mut threads = [(); 3].map(|()| [Role::EventLoop, Role::Writer].map(thread));
    let during = |state| if is_inside { state } else { State::Sleeping };
    let mut sample = Sample { at_ns: at_ms * MS, ..Sample::default() };
    let (mut process, mut drives) = (Process::default(), Drives::default());
    drives.charged_bytes = Some(0);
    drives.busy_ns = at_ms * MS;
    let (mut is_limited, mut reads_in_flight) = (false, 0);
    for fact in facts {
        match *fact {
            Fact::Stopped(who) => threads[who][0].state = during(State::Stopped),
            Fact::AlwaysStopped(who) => threads[who][0].state = State::Stopped,
            Fact::StoppedFor(_, ms) if passed_ms > ms => {}
            Fact::StoppedFor(who, _) => threads[who][0].state = during(State::Stopped),
            Fact::Blocked(who, role, wait) => {
                threads[who][role as usize].state = during(State::Blocked(wait.into()));
            }
            Fact::Running(who) => {
                threads[who][0].state = during(State::Runnable);
                threads[who][0].ran_ns = passed_ms * MS;
            }
            Fact::Queued(who) => {
                threads[who][0].state = during(State::Runnable);
                threads[who][0].queued_ns = passed_ms * MS;
            }
            Fact::Preempted(who) => threads[who][0].state = during(State::Runnable),
            Fact::Throttled => process.throttled_ns = Some(passed_ms * MS),
            Fact::Stolen => sample.stolen_ns = Some(passed_ms * MS),
            Fact::AlwaysStolen => sample.stolen_ns = Some(at_ms * MS),
            Fact::Limit => is_limited = true,
            Fact::DriveBusy => drives.in_flight = is_inside.into(),
            Fact::Writes => {
                drives.written_bytes = passed_ms << 20;
                drives.charged_bytes = Some((at_ms.min(900) / 9) << 20);
            }
            Fact::Neighbour => drives.written_bytes = 40_000 * at_ms,
            Fact::StuckNeighbour => {
                drives.writes = at_ms - passed_ms;
                drives.written_bytes = 40_000 * drives.writes;
            }
            Fact::LargeWrites => {
                drives.writes = at_ms / 100;
                drives.written_bytes = drives.writes << 20;
                drives.charged_bytes = Some(1 << 30);
            }
            Fact::Reader => (reads_in_flight, drives.read_bytes) = (4, at_ms << 20),
            Fact::SlowFlush => drives.flush_ns = passed_ms / 100 * 100 * MS,
            Fact::Restarted => drives.charged_bytes = None,
            Fact::Seals(_) | Fact::Paused(_) => {}
            Fact::MemoryFull => process.memory_limit_hits = at_ms,
            Fact::Pressure(percent) => {
                process.memory_wait_ns = Some(passed_ms * MS * percent / 100)
            }
            Fact::Discards(mebibytes) => {
                drives.discard_ns = passed_ms * MS;
                drives.discarded_bytes = (mebibytes << 20) * passed_ms / 100;
                // Later in the run, 32 GiB of free space are discarded without taking any disk
                // time.
                drives.discarded_bytes += u64::from(at_ms > 2000) << 35;
            }
            Fact::SamplerLate if is_inside => return None,
            Fact::SamplerLate => sample.late_ns = if at_ms == 1100 { 95 * MS } else { 0 },
        }
    }
    let limit = WriteLimit { bytes_per_s: 1_000_000_000, writes_in_flight: drives.in_flight };
    process.write_limit = is_limited.then_some(limit);
    drives.in_flight += reads_in_flight;
    drives.volume_bytes = drives.written_bytes;
    sample.processes.extend(threads.into_iter().zip(0..).map(|(threads, id)| Process {
        broker: (id > 0).then_some(BrokerId(id)),
        threads: threads.into(),
        drives: Some(drives),
        ..process.clone()
    }));
    Some(sample)
}

fn episode(stage: Option<Stage>, hold_ms: u64) -> Episode {
    let hold = Hold { stage, length_ns: hold_ms * MS, leader: Some(BrokerId(1)) };
    Episode {
        span_ns: 1000 * MS..1120 * MS,
        worst_ns: 1000 * MS..1100 * MS,
        records: 1,
        hold,
        driver_ns: 0,
    }
}

fn evidence(facts: &[Fact]) -> Evidence {
    let times = [0, 900].into_iter().chain((1010..=1100).step_by(10)).chain([5000]);
    let mut evidence = Evidence {
        samples: times.filter_map(|at_ms| sample(at_ms, facts)).collect(),
        drive_sharers: vec![vec![BrokerId(1), BrokerId(2)]; 3],
        ..Evidence::default()
    };
    let first = |ms: u64| Some(1000 * MS..(1000 + ms) * MS).into_iter().collect::<Spans>();
    for fact in facts {
        match *fact {
            Fact::Seals(who) => evidence.flushes.extend([(BrokerId(who as i32), first(100))]),
            Fact::Paused(ms) => evidence.pauses = Some(first(ms)),
            _ => {}
        }
    }
    evidence
}

fn attribute(episode: &Episode, acks: Acks, evidence: &Evidence) -> Attribution {
    Rules::new(evidence, acks, &episodes(vec![episode.clone()])).attribute(episode)
}

fn episodes(kept: Vec<Episode>) -> Episodes {
    let mut episodes = Episodes::default();
    (episodes.kept, episodes.median_ns) = (kept, MS);
    episodes
}

fn check(table: &[(Stage, &[Fact], Cause, Option<i32>)]) {
    for &(stage, facts, cause, broker) in table {
        let found = attribute(&episode(Some(stage), 98), Acks::All, &evidence(facts));
        assert_eq!(
            (found.cause, found.broker),
            (cause, broker.map(BrokerId)),
            "{stage:?} {facts:?}"
        );
    }
}

const SYNC: Fact = Fact::Blocked(FOLLOWER, Role::Writer, "jbd2_log_wait_commit");
const SEAL: Fact = Fact::Seals(FOLLOWER);

fn leader_in(wait: &'static str) -> Fact {
    Fact::Blocked(LEADER, Role::EventLoop, wait)
}

#[test]
fn each_cause_is_named_with_its_broker() {
    use {Fact::*, Stage::*};
    check(&[
        (FetchTransfer, &[Stopped(FOLLOWER)], Cause::BrokerStopped, Some(2)),
        (Send, &[leader_in("percpu_rwsem_wait")], Cause::FileSystemFrozen, Some(1)),
        (Send, &[leader_in("balance_dirty_pages")], Cause::WriteBack, Some(1)),
        (FollowerSync, &[SYNC], Cause::FileSystem, Some(2)),
        (FollowerSync, &[SYNC, Limit], Cause::DiskLimit, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy], Cause::Device, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy, Writes], Cause::WriteBack, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy, Writes, SEAL], Cause::RollFlush, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy, Discards(500)], Cause::Discard, Some(2)),
        (FetchWait, &[SYNC, DriveBusy], Cause::Device, Some(2)),
        (FollowerSync, &[DriveBusy], Cause::Device, None),
        (LeaderSync, &[Limit], Cause::DiskLimit, Some(1)),
        (Send, &[Queued(LEADER), Throttled], Cause::CpuQuota, Some(1)),
        (FetchWait, &[SamplerLate, Throttled], Cause::CpuQuota, None),
        (Send, &[Queued(LEADER), Stolen], Cause::CpuStolen, Some(1)),
        (Send, &[Preempted(LEADER), AlwaysStolen], Cause::CpuStolen, Some(1)),
        (Send, &[Queued(LEADER)], Cause::CpuContention, Some(1)),
        (Append, &[Running(LEADER)], Cause::BrokerBusy, Some(1)),
        (Return, &[Running(DRIVER)], Cause::Driver, None),
        (Return, &[SamplerLate], Cause::Driver, None),
    ]);
}

#[test]
fn coincidence_is_no_cause() {
    use {Fact::*, Stage::*};
    check(&[
        (FetchWait, &[Stolen, Throttled, Limit], Cause::Unknown, None),
        (FetchWait, &[DriveBusy, Writes, SEAL, Discards(500)], Cause::Unknown, None),
        (FetchWait, &[AlwaysStopped(FOLLOWER)], Cause::Unknown, None),
        (FetchWait, &[StoppedFor(FOLLOWER, 30)], Cause::Unknown, None),
        (FetchWait, &[StoppedFor(FOLLOWER, 70), Queued(LEADER)], Cause::BrokerStopped, Some(2)),
        (FetchWait, &[Running(DRIVER)], Cause::Unknown, None),
        (FetchWait, &[SamplerLate], Cause::Unknown, None),
        (Send, &[Stopped(FOLLOWER)], Cause::Unknown, Some(1)),
        (Send, &[leader_in("lock_mm_and_find_vma"), DriveBusy], Cause::Unknown, Some(1)),
        (Send, &[Preempted(LEADER)], Cause::Unknown, Some(1)),
        (FetchWait, &[AlwaysStolen], Cause::Unknown, None),
        (Send, &[Queued(LEADER), AlwaysStolen], Cause::CpuContention, Some(1)),
        (Append, &[Running(LEADER), Stolen], Cause::BrokerBusy, Some(1)),
        (FollowerSync, &[SYNC, DriveBusy, Stolen, Limit, Paused(0)], Cause::Device, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy, SEAL, Discards(1)], Cause::Device, Some(2)),
        (FollowerSync, &[Stopped(FOLLOWER), DriveBusy], Cause::BrokerStopped, Some(2)),
    ]);
}

#[test]
fn a_pause_is_named_if_it_explains_the_delay() {
    use {Fact::*, Stage::*};
    check(&[
        (FollowerSync, &[SYNC, DriveBusy, Paused(60)], Cause::MachinePaused, None),
        (Return, &[SamplerLate, Paused(95)], Cause::MachinePaused, None),
        (FollowerSync, &[SYNC, DriveBusy, Paused(10)], Cause::Device, Some(2)),
        (FetchWait, &[Stopped(FOLLOWER), Paused(60)], Cause::BrokerStopped, Some(2)),
        (Send, &[Queued(LEADER), Stolen, DriveBusy, Writes, SEAL], Cause::CpuStolen, Some(1)),
    ]);
}

#[test]
fn a_drive_is_slow_only_if_it_did_little() {
    use Fact::*;
    const ON_ANOTHER_DRIVE: usize = 3;
    for (facts, cause) in [
        (&[SYNC, DriveBusy, Neighbour][..], Cause::OtherWriter),
        (&[SYNC, DriveBusy, Neighbour, SEAL, Limit], Cause::OtherWriter),
        (&[SYNC, DriveBusy, Neighbour, Restarted], Cause::Unknown),
        (&[SYNC, DriveBusy, StuckNeighbour], Cause::Device),
        (&[SYNC, DriveBusy, Reader], Cause::Unknown),
        (&[SYNC, Reader, Limit], Cause::DiskLimit),
        (&[SYNC, DriveBusy, Writes, Limit], Cause::DiskLimit),
        (&[SYNC, DriveBusy, Writes, Seals(LEADER)], Cause::RollFlush),
        (&[SYNC, DriveBusy, Writes, Seals(ON_ANOTHER_DRIVE)], Cause::WriteBack),
        (&[SYNC, DriveBusy, LargeWrites, SEAL], Cause::RollFlush),
        (&[SYNC, DriveBusy, Stolen], Cause::Unknown),
        (&[SYNC, SlowFlush], Cause::Device),
        (&[SYNC, SlowFlush, Limit], Cause::Device),
    ] {
        check(&[(Stage::FollowerSync, facts, cause, Some(2))]);
    }
}

#[test]
fn memory_is_named_only_if_it_was_both_full_and_waited_for() {
    use Fact::*;
    let page = leader_in("folio_wait_bit");
    for (facts, cause) in [
        (&[page, DriveBusy, MemoryFull, Pressure(50)][..], Cause::Memory),
        (&[SamplerLate, MemoryFull, Pressure(50)], Cause::Memory),
        (&[page, MemoryFull, Pressure(50), Paused(60)], Cause::Memory),
        (&[leader_in("__mem_cgroup_handle_over_high")], Cause::Memory),
        (&[page, DriveBusy, MemoryFull, Pressure(1)], Cause::Device),
        (&[page, DriveBusy, Pressure(50)], Cause::Device),
    ] {
        check(&[(Stage::Send, facts, cause, Some(1))]);
    }
}

#[test]
fn write_back_that_reclaim_has_just_started_is_a_lack_of_memory() {
    use Fact::*;
    let facts = [leader_in("wait_transaction_locked"), DriveBusy, Writes, MemoryFull, Pressure(0)];
    for (waited_ms, cause) in [(100, Cause::Memory), (1, Cause::WriteBack)] {
        let mut evidence = Evidence { is_unsynced: true, ..evidence(&facts) };
        for process in evidence.samples[1..].iter_mut().flat_map(|sample| &mut sample.processes) {
            process.memory_wait_ns = Some(waited_ms * MS);
        }
        assert_eq!(attribute(&episode(Some(Stage::Send), 98), Acks::All, &evidence).cause, cause);
    }
}

#[test]
fn counters_are_not_compared_with_a_sample_that_was_itself_held_up() {
    use Fact::*;
    let mut evidence = evidence(&[Queued(LEADER), Throttled, SamplerLate]);
    let held_up = Sample { at_ns: 1005 * MS, late_ns: 0, ..evidence.samples[2].clone() };
    evidence.samples.insert(2, held_up);
    let found = attribute(&episode(Some(Stage::Send), 98), Acks::All, &evidence);
    assert_eq!(found.cause, Cause::CpuQuota);
}

#[test]
fn a_lasting_quota_is_named_although_the_sampler_read_its_counter_too_late() {
    let mut evidence = evidence(&[Fact::Queued(LEADER)]);
    for sample in &mut evidence.samples {
        let read_ns = if sample.at_ns > 0 { sample.at_ns.max(1100 * MS) } else { 0 };
        sample
            .processes
            .iter_mut()
            .for_each(|process| process.throttled_ns = Some(read_ns / 10 * 9));
    }
    let found = attribute(&episode(Some(Stage::Send), 98), Acks::All, &evidence);
    assert_eq!(found.cause, Cause::CpuQuota);
}

#[test]
fn a_neighbour_is_named_on_a_capped_volume_that_is_otherwise_never_busy() {
    let mut evidence = evidence(&[SYNC, Fact::DriveBusy, Fact::Neighbour]);
    evidence.samples.last_mut().unwrap().at_ns *= 2;
    for process in evidence.samples.iter_mut().flat_map(|sample| &mut sample.processes) {
        let drives = process.drives.as_mut().unwrap();
        drives.busy_ns = drives.busy_ns.clamp(1000 * MS, 1100 * MS);
    }
    let found = attribute(&episode(Some(Stage::FollowerSync), 98), Acks::All, &evidence);
    assert_eq!(found.cause, Cause::OtherWriter);
}

#[test]
fn followers_do_not_delay_acks_1() {
    let evidence = evidence(&[Fact::Stopped(FOLLOWER)]);
    let cause = |acks| attribute(&episode(None, 98), acks, &evidence).cause;
    assert_eq!([Acks::Leader, Acks::All].map(cause), [Cause::Unknown, Cause::BrokerStopped]);
}

#[test]
fn a_backlog_behind_slow_syncs_is_not_the_drivers_fault() {
    let evidence = evidence(&[SYNC, Fact::DriveBusy]);
    let found = attribute(&episode(Some(Stage::FollowerSync), 5), Acks::All, &evidence);
    assert_eq!((found.cause, found.stage), (Cause::Device, Some(Stage::ScheduleLag)));
}

#[test]
fn without_samples_only_the_stage_and_the_leader_are_known() {
    let (stage, broker) = (Some(Stage::LeaderSync), Some(BrokerId(1)));
    let expected = Attribution { cause: Cause::Unknown, broker, stage, kernel_wait: None };
    assert_eq!(attribute(&episode(stage, 98), Acks::All, &Evidence::default()), expected);
}

#[test]
fn a_page_cache_that_fills_its_limit_does_not_hide_why_writers_are_throttled() {
    use Fact::*;
    for (more, has_idle_drive, cause) in [
        (&[Limit][..], true, Cause::DiskLimit),
        (&[Limit, Pressure(50)], true, Cause::DiskLimit),
        (&[DriveBusy, Neighbour], true, Cause::OtherWriter),
        (&[DriveBusy, Writes], false, Cause::WriteBack),
        (&[DriveBusy, Writes], true, Cause::Memory),
    ] {
        let mut evidence =
            evidence(&[&[leader_in("balance_dirty_pages"), MemoryFull], more].concat());
        if has_idle_drive {
            evidence.samples.last_mut().unwrap().at_ns *= 2;
        }
        let found = attribute(&episode(Some(Stage::Send), 98), Acks::All, &evidence);
        assert_eq!(found.cause, cause, "{more:?}");
    }
}

/// A run of one second with a 4 ms stall every 50 ms, and samples only at its start and end.
struct ShortStalls {
    stalls: Vec<Episode>,
    evidence: Evidence,
    /// The counters that each process shows in the run's last sample.
    process: Process,
    drives: Drives,
}

impl ShortStalls {
    fn of_a_pausing_drive() -> ShortStalls {
        let stall = |index: u64| {
            let worst_ns = (50 * index + 1) * MS..(50 * index + 5) * MS;
            Episode { span_ns: worst_ns.clone(), worst_ns, ..episode(Some(Stage::FollowerSync), 3) }
        };
        let drives = Drives {
            writes: 100,
            write_ns: 70 * MS,
            volume_bytes: 2 << 20,
            charged_bytes: Some(1 << 20),
            ..Drives::default()
        };
        ShortStalls {
            stalls: (0..20).map(stall).collect(),
            evidence: evidence(&[]),
            process: Process::default(),
            drives,
        }
    }

    fn all_along() -> Spans {
        Some(0..1000 * MS).into_iter().collect()
    }

    fn cause(self) -> Cause {
        let ShortStalls { stalls, mut evidence, process, drives } = self;
        evidence.samples = [0, 1000].map(|ms| sample(ms, &[Fact::Throttled]).unwrap()).into();
        for last in &mut evidence.samples[1].processes {
            *last = Process { broker: last.broker, drives: Some(drives), ..process.clone() };
        }
        let episodes = episodes(stalls);
        Rules::new(&evidence, Acks::All, &episodes).attribute(&episodes.kept[0]).cause
    }
}

#[test]
fn short_stalls_are_the_drives_only_if_every_control_agrees() {
    type Change = fn(&mut ShortStalls);
    const LIMIT: Option<WriteLimit> =
        Some(WriteLimit { bytes_per_s: u64::MAX, writes_in_flight: 0 });
    let table: &[(Change, Cause)] = &[
        (|_| {}, Cause::Device),
        (|run| run.process.write_limit = LIMIT, Cause::Device),
        (|run| run.process.throttled_ns = Some(5 * MS), Cause::Device),
        (|run| run.stalls.truncate(3), Cause::Unknown),
        (
            |run| {
                run.stalls[10..]
                    .fill(Episode { worst_ns: 0..4 * MS, ..episode(Some(Stage::Send), 3) })
            },
            Cause::Unknown,
        ),
        (|run| run.stalls[0].driver_ns = 3 * MS, Cause::Unknown),
        (|run| run.drives.write_ns = 5 * MS, Cause::Unknown),
        (|run| run.drives.read_bytes = 1 << 30, Cause::Unknown),
        (|run| run.drives.written_bytes = 1 << 30, Cause::Unknown),
        (|run| run.drives.charged_bytes = None, Cause::Unknown),
        (|run| run.evidence.misses_short_pauses = true, Cause::Unknown),
        (|run| run.drives.volume_bytes = 1 << 30, Cause::OtherWriter),
        (
            |run| (run.drives.discarded_bytes, run.drives.discard_ns) = (1 << 30, 70 * MS),
            Cause::Discard,
        ),
        (|run| (run.process.write_limit, run.drives.write_ns) = (LIMIT, MS), Cause::DiskLimit),
        (|run| run.process.throttled_ns = Some(70 * MS), Cause::CpuQuota),
        (|run| run.evidence.pauses = Some(ShortStalls::all_along()), Cause::MachinePaused),
        (|run| run.evidence.crowded = ShortStalls::all_along(), Cause::CpuContention),
        (
            |run| run.evidence.flushes = [(BrokerId(2), ShortStalls::all_along())].into(),
            Cause::RollFlush,
        ),
    ];
    for (row, (change, cause)) in table.iter().enumerate() {
        let mut run = ShortStalls::of_a_pausing_drive();
        change(&mut run);
        assert_eq!(run.cause(), *cause, "row {row}");
    }
}
