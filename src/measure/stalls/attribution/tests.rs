use super::*;
use crate::measure::stalls::finder::Hold;

const MS: u64 = 1_000_000;
const DRIVER: usize = 0;
const LEADER: usize = 1;
const FOLLOWER: usize = 2;

/// What is true during a wait from 1,000 to 1,100 ms.
#[derive(Clone, Copy, Debug)]
enum Fact {
    Stopped(usize),
    AlwaysStopped(usize),
    /// For the first so many milliseconds.
    StoppedFor(usize, u64),
    Blocked(usize, Role, &'static str),
    Running(usize),
    Queued(usize),
    /// Runnable, but neither on a CPU nor on a run queue.
    Preempted(usize),
    Throttled,
    Stolen,
    AlwaysStolen,
    Limit,
    DriveBusy,
    Writes,
    /// Discards of this many MiB take the whole time.
    Discards(u64),
    SamplerLate,
}

fn sample(at_ms: u64, facts: &[Fact]) -> Option<Sample> {
    let (is_inside, passed_ms) = ((1000..1100).contains(&at_ms), at_ms.clamp(1000, 1100) - 1000);
    let thread =
        |role| Thread { id: role as u32, role, state: State::Sleeping, ran_ns: 0, queued_ns: 0 };
    let mut threads =
        [(); 3].map(|()| [Role::EventLoop, Role::Writer, Role::Background].map(thread));
    let during = |state| if is_inside { state } else { State::Sleeping };
    let mut sample = Sample { at_ns: at_ms * MS, ..Sample::default() };
    let (mut process, mut drives) = (Process::default(), Drives::default());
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
            Fact::Limit => process.has_disk_limit = true,
            Fact::DriveBusy => drives.in_flight = is_inside.into(),
            Fact::Writes => drives.written_bytes = passed_ms << 20,
            Fact::Discards(mebibytes) => {
                drives.discard_ns = passed_ms * MS;
                drives.discarded_bytes = (mebibytes << 20) * passed_ms / 100;
                // Free space is trimmed later, in no time.
                drives.discarded_bytes += u64::from(at_ms > 2000) << 35;
            }
            Fact::SamplerLate if is_inside => return None,
            Fact::SamplerLate => sample.late_ns = if at_ms == 1100 { 95 * MS } else { 0 },
        }
    }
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
    Episode { span_ns: 1000 * MS..1120 * MS, worst_ns: 1000 * MS..1100 * MS, records: 1, hold }
}

fn samples(facts: &[Fact]) -> Vec<Sample> {
    let times = [0, 900].into_iter().chain((1010..=1100).step_by(10)).chain([5000]);
    times.filter_map(|at_ms| sample(at_ms, facts)).collect()
}

fn check(table: &[(Stage, &[Fact], Cause, Option<i32>)]) {
    for &(stage, facts, cause, broker) in table {
        let found = attribute(&episode(Some(stage), 98), Acks::All, &samples(facts));
        assert_eq!(
            (found.cause, found.broker),
            (cause, broker.map(BrokerId)),
            "{stage:?} {facts:?}"
        );
    }
}

const SYNC: Fact = Fact::Blocked(FOLLOWER, Role::Writer, "jbd2_log_wait_commit");
const SEAL: Fact = Fact::Blocked(FOLLOWER, Role::Background, "folio_wait_bit");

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
        (FollowerSync, &[SYNC, DriveBusy, Stolen, Limit], Cause::Device, Some(2)),
        (FollowerSync, &[SYNC, DriveBusy, SEAL, Discards(1)], Cause::Device, Some(2)),
        (FollowerSync, &[Stopped(FOLLOWER), DriveBusy], Cause::BrokerStopped, Some(2)),
    ]);
}

#[test]
fn stolen_time_is_charged_to_writes_only_if_it_comes_with_them_in_other_stalls_too() {
    use Fact::*;
    let burst = [Queued(LEADER), Stolen, DriveBusy, Writes, SEAL];
    for (facts, busy_in_stalls, busy_between, cause) in [
        (&burst[..], 1, 0, Cause::RollFlush),
        (&burst[..4], 1, 0, Cause::WriteBack),
        (&burst[..2], 1, 0, Cause::CpuStolen),
        (&burst[..], 0, 0, Cause::CpuStolen),
        (&burst[..], 1, 1, Cause::CpuStolen),
    ] {
        let mut all = samples(facts);
        let mut later = all[all.len() - 1].clone();
        for step in 0..30 {
            later.is_baseline = step % 10 == 0;
            later.at_ns += 10 * MS;
            later.stolen_ns = later.stolen_ns.map(|ns| ns + 10 * MS);
            for drives in later.processes.iter_mut().flat_map(|it| &mut it.drives) {
                drives.in_flight = if later.is_baseline { busy_between } else { busy_in_stalls };
            }
            all.push(later.clone());
        }
        let found = attribute(&episode(Some(Stage::Send), 98), Acks::All, &all);
        assert_eq!(found.cause, cause, "{facts:?} {busy_in_stalls} {busy_between}");
    }
}

#[test]
fn followers_do_not_delay_acks_1() {
    let samples = samples(&[Fact::Stopped(FOLLOWER)]);
    let cause = |acks| attribute(&episode(None, 98), acks, &samples).cause;
    assert_eq!([Acks::Leader, Acks::All].map(cause), [Cause::Unknown, Cause::BrokerStopped]);
}

#[test]
fn a_backlog_behind_slow_syncs_is_not_the_drivers_fault() {
    let samples = samples(&[SYNC, Fact::DriveBusy]);
    let found = attribute(&episode(Some(Stage::FollowerSync), 5), Acks::All, &samples);
    assert_eq!((found.cause, found.stage), (Cause::Device, Some(Stage::ScheduleLag)));
}

#[test]
fn without_samples_only_the_stage_and_the_leader_are_known() {
    let (stage, broker) = (Some(Stage::LeaderSync), Some(BrokerId(1)));
    let expected = Attribution { cause: Cause::Unknown, broker, stage, kernel_wait: None };
    assert_eq!(attribute(&episode(stage, 98), Acks::All, &[]), expected);
}
