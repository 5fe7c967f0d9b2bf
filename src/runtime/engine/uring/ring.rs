//! The io_uring itself: set-up, submission, waiting.

use std::os::fd::RawFd;
use std::time::Duration;
use std::{hint, io, thread};

use io_uring::squeue::{Entry, Flags};
use io_uring::{IoUring, cqueue, opcode, types};

use super::super::{EngineError, SPIN_MAX};
use super::failed;
use super::operation::Operations;
use crate::kafka::types::{Idle, MonotonicTime};
use crate::runtime::measure::clock;

/// The number of entries in the submission queue. When it is full, it is submitted early, so
/// nothing is dropped.
const ENTRIES: u32 = 256;
/// The key of entries whose completion is ignored, such as cancel requests.
const NO_OPERATION: u64 = u64::MAX;
/// The key of the poll that [`Ring::watch`] starts.
const WATCH: u64 = u64::MAX - 1;
/// The key from which timers are numbered. The keys of operations are far below it.
const FIRST_TIMER: u64 = 1 << 62;
/// The shortest wait for which a separate io_uring timer is set, which later waits can reuse,
/// instead of passing a timeout to `io_uring_enter`. A timeout per wait would start and cancel a
/// kernel timer each time, which can cost two exits from a virtual machine.
const TIMER_MIN: Duration = Duration::from_millis(5);
/// The longest duration of a timer. When an earlier deadline needs a new timer, the old one is not
/// cancelled but left to expire, so this bounds how long it lingers.
const TIMER_MAX: Duration = Duration::from_secs(1);
/// IORING_ENTER_GETEVENTS.
const GET_EVENTS: u32 = 1;

/// Which optional io_uring set-up flags the kernel granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetupFlags {
    /// IORING_SETUP_SINGLE_ISSUER and IORING_SETUP_DEFER_TASKRUN (6.1): completions are run only
    /// when this thread asks for them.
    pub defer_taskrun: bool,
    /// IORING_SETUP_COOP_TASKRUN (5.19): no inter-processor interrupt for a completion.
    pub coop_taskrun: bool,
}

pub(super) struct Ring {
    ring: IoUring,
    flags: SetupFlags,
    idle: Idle,
    /// The key of the latest timer. `timer_at` is when that timer expires, or `None` once it has
    /// completed.
    timer_key: u64,
    timer_at: Option<MonotonicTime>,
    /// The timer's duration, which is boxed because the kernel reads it when the timer is
    /// submitted.
    timer_duration: Box<types::Timespec>,
    is_watching: bool,
    /// Completions that were taken early, so that the kernel would accept a submission.
    set_aside: Vec<cqueue::Entry>,
    /// The errno of a submission that failed permanently. Every later wait reports it.
    failure: Option<i32>,
}

impl Ring {
    fn over(ring: IoUring, flags: SetupFlags, idle: Idle) -> Ring {
        Ring {
            ring,
            flags,
            idle,
            timer_key: FIRST_TIMER,
            timer_at: None,
            timer_duration: Box::new(types::Timespec::new()),
            is_watching: false,
            set_aside: Vec::new(),
            failure: None,
        }
    }

    /// Creates a ring with the best set-up flags that the kernel accepts. Older kernels refuse
    /// newer flags with EINVAL.
    pub(super) fn new(idle: Idle) -> Result<Ring, EngineError> {
        let wanted = [(true, true), (false, true), (false, false)];
        let mut refusal = io::Error::from(io::ErrorKind::Unsupported);
        for (defer_taskrun, coop_taskrun) in wanted {
            let mut builder = IoUring::builder();
            builder.setup_clamp();
            if defer_taskrun {
                builder.setup_single_issuer().setup_defer_taskrun();
            }
            if coop_taskrun {
                builder.setup_coop_taskrun();
            }
            // This flag lets a spinning loop see in shared memory that completions are pending.
            // Without `coop_taskrun`, the kernel posts completions by itself, so the flag is not
            // needed.
            if coop_taskrun && idle == Idle::Spin {
                builder.setup_taskrun_flag();
            }
            match builder.build(ENTRIES) {
                Ok(ring) if !ring.params().is_feature_ext_arg() => {
                    return Err(EngineError::Unavailable {
                        source: io::Error::from(io::ErrorKind::Unsupported),
                    });
                }
                Ok(ring) => {
                    let flags = SetupFlags { defer_taskrun, coop_taskrun };
                    if let Some(cpus) = crate::runtime::engine::affinity::helper_cpus() {
                        // Before Linux 5.14 the kernel's workers cannot be confined.
                        let _ = ring.submitter().register_iowq_aff(cpus);
                    }
                    return Ok(Ring::over(ring, flags, idle));
                }
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => refusal = error,
                Err(error) if error.raw_os_error() == Some(libc::ENOMEM) => {
                    return Err(EngineError::Limit {
                        engine: "uring",
                        what: "io_uring_setup found no memory for a ring: raise the limit of \
                               locked memory (RLIMIT_MEMLOCK) with `ulimit -l` or LimitMEMLOCK; \
                               see docs/guides/troubleshooting.md"
                            .to_owned(),
                    });
                }
                Err(source) => return Err(EngineError::Unavailable { source }),
            }
        }
        Err(EngineError::Unavailable { source: refusal })
    }

    pub(super) fn flags(&self) -> SetupFlags {
        self.flags
    }

    pub(super) fn push(&mut self, entry: Entry, key: u64) {
        self.make_room(1);
        // SAFETY: the memory the entry points to is owned by its `Operation` until it completes,
        // or by this ring.
        let pushed = unsafe { self.ring.submission().push(&entry.user_data(key)) };
        assert!(pushed.is_ok() || self.failure.is_some(), "the submission queue is still full");
    }

    /// Queues two linked entries: the second starts only if the first has succeeded in full.
    pub(super) fn push_linked(&mut self, first: (Entry, u64), second: (Entry, u64)) {
        self.make_room(2);
        let pair = [first.0.user_data(first.1).flags(Flags::IO_LINK), second.0.user_data(second.1)];
        // SAFETY: as in `push`.
        let pushed = unsafe { self.ring.submission().push_multiple(&pair) };
        assert!(pushed.is_ok() || self.failure.is_some(), "the submission queue is still full");
    }

    fn make_room(&mut self, entries: usize) {
        let queue = self.ring.submission();
        let room = queue.capacity() - queue.len();
        drop(queue);
        if room < entries {
            self.submit();
        }
    }

    /// Submits all queued entries without waiting for them. Any failure is reported by the next
    /// wait.
    pub(super) fn submit(&mut self) {
        self.submit_by(IoUring::submit);
    }

    fn submit_by(&mut self, mut enter: impl FnMut(&IoUring) -> io::Result<usize>) {
        while self.failure.is_none() && !self.ring.submission().is_empty() {
            match enter(&self.ring).map_err(|error| error.raw_os_error().unwrap_or(libc::EIO)) {
                Ok(1..) | Err(libc::EINTR) => {}
                // The completion queue has overflowed, or the kernel is short of memory.
                Ok(0) | Err(libc::EBUSY | libc::EAGAIN) => {
                    self.set_aside.extend(self.ring.completion());
                    thread::yield_now();
                }
                Err(errno) => self.failure = Some(errno),
            }
        }
    }

    /// Whether a write to the descriptor of [`Ring::watch`] still ends a wait.
    pub(super) fn is_watching(&self) -> bool {
        self.is_watching
    }

    /// Polls `eventfd`, so that a write to it ends a wait. With a multishot poll, every write does
    /// so and the eventfd need not be read. Otherwise only the next write does.
    pub(super) fn watch(&mut self, eventfd: RawFd) {
        debug_assert!(!self.is_watching, "one poll at a time has the key `WATCH`");
        let poll = opcode::PollAdd::new(types::Fd(eventfd), libc::POLLIN as u32);
        // A kernel that grants `coop_taskrun` (5.19) also has multishot polls.
        self.push(poll.multi(self.flags.coop_taskrun).build(), WATCH);
        self.is_watching = true;
    }

    /// Submits and sleeps until a completion is there or `deadline` has passed. May return early.
    pub(super) fn wait_until(
        &mut self,
        deadline: Option<MonotonicTime>,
    ) -> Result<(), EngineError> {
        let Some(deadline) = deadline.filter(|at| self.timer_at.is_none_or(|timer| *at < timer))
        else {
            return self.submit_and_wait(None);
        };
        let now = clock::now();
        let timeout = deadline.since(now).min(TIMER_MAX);
        if timeout < TIMER_MIN {
            return self.submit_and_wait(Some(timeout));
        }
        *self.timer_duration = types::Timespec::from(timeout);
        let timer = opcode::Timeout::new(&raw const *self.timer_duration).build();
        self.timer_key += 1;
        self.timer_at = Some(now.plus(timeout));
        self.push(timer, self.timer_key);
        self.submit_and_wait(None)
    }

    /// Submits the queued entries, and busy-polls until a completion is available or `until` has
    /// passed.
    fn spin(&mut self, until: MonotonicTime) {
        self.submit();
        let has_any =
            |ring: &mut IoUring| !ring.completion().is_empty() || ring.submission().taskrun();
        while !has_any(&mut self.ring) && clock::now() < until {
            hint::spin_loop();
        }
    }

    /// Submits and sleeps until a completion is there or `timeout` has passed.
    pub(super) fn submit_and_wait(
        &mut self,
        mut timeout: Option<Duration>,
    ) -> Result<(), EngineError> {
        if self.idle == Idle::Spin && timeout != Some(Duration::ZERO) {
            let began = clock::now();
            self.spin(began.plus(timeout.map_or(SPIN_MAX, |timeout| timeout.min(SPIN_MAX))));
            timeout = timeout.map(|timeout| timeout.saturating_sub(clock::now().since(began)));
        }
        if let Some(errno) = self.failure {
            return Err(failed("io_uring_enter", io::Error::from_raw_os_error(errno)));
        }
        if !self.set_aside.is_empty() {
            timeout = Some(Duration::ZERO);
        }
        let submitted = match timeout {
            None => self.ring.submit_and_wait(1),
            Some(Duration::ZERO) => {
                let queued = self.ring.submission().len() as u32;
                // SAFETY: the call is given no argument to read.
                unsafe {
                    self.ring.submitter().enter::<libc::sigset_t>(queued, 0, GET_EVENTS, None)
                }
            }
            Some(timeout) => {
                let timespec = types::Timespec::from(timeout);
                let arguments = types::SubmitArgs::new().timespec(&timespec);
                self.ring.submitter().submit_with_args(1, &arguments)
            }
        };
        match submitted {
            Ok(_) => Ok(()),
            Err(error) => match error.raw_os_error() {
                // The timeout passed, a signal came, or completions must be taken first.
                Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
                _ => Err(failed("io_uring_enter", error)),
            },
        }
    }

    /// Appends the key and the result of each completed operation to `into`.
    pub(super) fn completions(&mut self, into: &mut Vec<(u64, i32)>) {
        for entry in self.set_aside.drain(..).chain(self.ring.completion()) {
            match entry.user_data() {
                WATCH => self.is_watching = cqueue::more(entry.flags()),
                key if key == self.timer_key => self.timer_at = None,
                key if key < FIRST_TIMER => into.push((key, entry.result())),
                _ => {}
            }
        }
    }

    /// Asks the kernel to cancel every operation, and discards those that complete meanwhile.
    ///
    /// Cancels by key, since IORING_ASYNC_CANCEL_ANY needs Linux 5.19, and in batches, since older
    /// kernels refuse submissions while the completion queue overflows.
    pub(super) fn cancel_all(&mut self, operations: &mut Operations) -> Result<(), EngineError> {
        assert!(!operations.uses_disk(), "a cancelled write could leave a file half written");
        let mut keys = operations.keys();
        while !keys.is_empty() {
            let room = ENTRIES as usize - self.ring.submission().len();
            for key in keys.drain(keys.len().saturating_sub(room)..) {
                self.push(opcode::AsyncCancel::new(key).build(), NO_OPERATION);
            }
            // Every cancel request yields a completion to wait for. If there was no room for any,
            // the call must not wait.
            self.submit_and_wait((room == 0).then_some(Duration::ZERO))?;
            for completion in self.set_aside.drain(..).chain(self.ring.completion()) {
                operations.finish(completion.user_data());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use super::super::operation::Operation;
    use super::*;

    impl Ring {
        /// Makes every later `io_uring_enter` fail, while the operations in flight stay in flight.
        pub(in crate::runtime::engine::uring) fn break_descriptor(&self) {
            let (other, _) = io::pipe().unwrap();
            // SAFETY: both descriptors are open, and each is still closed once, by its owner.
            assert!(unsafe { libc::dup2(other.as_raw_fd(), self.ring.as_raw_fd()) } >= 0);
        }
    }

    #[test]
    fn a_refused_submission_is_repeated_and_loses_no_completion() {
        let mut ring = Ring::new(Idle::Sleep).unwrap();
        ring.push(opcode::Nop::new().build(), 7);
        ring.submit_and_wait(None).unwrap();
        let (reader, _writer) = io::pipe().unwrap();
        let poll = opcode::PollAdd::new(types::Fd(reader.as_raw_fd()), libc::POLLIN as u32);
        ring.push(poll.build(), 8);
        let mut refusals = vec![libc::EBUSY, libc::EAGAIN, libc::EINTR];
        ring.submit_by(|ring| match refusals.pop() {
            Some(errno) => Err(io::Error::from_raw_os_error(errno)),
            None => ring.submit(),
        });
        assert!(ring.ring.submission().is_empty() && ring.ring.completion().is_empty());
        // The poll never completes: the completion that was set aside ends this wait.
        ring.submit_and_wait(None).unwrap();
        let mut completions = Vec::new();
        ring.completions(&mut completions);
        assert_eq!(completions, [(7, 0)]);
    }

    #[test]
    fn a_failed_submission_of_a_full_queue_is_reported_by_the_next_wait() {
        let mut ring = Ring::new(Idle::Sleep).unwrap();
        ring.break_descriptor();
        for _ in 0..2 * ENTRIES {
            ring.push(opcode::Nop::new().build(), 7);
        }
        let error = ring.submit_and_wait(None).unwrap_err();
        assert!(matches!(error, EngineError::Io { operation: "io_uring_enter", .. }), "{error}");
    }

    #[test]
    fn more_operations_than_the_queues_hold_are_cancelled_each_by_its_key() {
        const FOREIGN: u64 = 1 << 40;
        let flags = SetupFlags { defer_taskrun: false, coop_taskrun: false };
        let mut ring = Ring::over(IoUring::new(ENTRIES).unwrap(), flags, Idle::Sleep);
        let (reader, _writer) = io::pipe().unwrap();
        let poll =
            || opcode::PollAdd::new(types::Fd(reader.as_raw_fd()), libc::POLLIN as u32).build();
        let mut operations = Operations::new();
        ring.push(poll(), FOREIGN);
        for _ in 0..3 * ENTRIES {
            ring.push(poll(), operations.start(Operation::Accept { listener: 0 }));
        }
        ring.cancel_all(&mut operations).unwrap();
        // Check that the poll `FOREIGN`, which is not among `operations`, is still there to be
        // cancelled. It would not be if `cancel_all` had used `IORING_ASYNC_CANCEL_ANY`, which old
        // kernels reject.
        ring.push(opcode::AsyncCancel::new(FOREIGN).build(), FOREIGN + 1);
        let mut found = None;
        while !operations.is_idle() || found.is_none() {
            ring.submit_and_wait(None).unwrap();
            for completion in ring.set_aside.drain(..).chain(ring.ring.completion()) {
                operations.finish(completion.user_data());
                if completion.user_data() == FOREIGN + 1 {
                    found = Some(completion.result());
                }
            }
        }
        assert_eq!(found, Some(0));
    }

    #[test]
    fn one_timer_serves_all_waits_for_later_deadlines() {
        let mut ring = Ring::new(Idle::Sleep).unwrap();
        let far = clock::now().plus(Duration::from_secs(600));
        for later in 0..100 {
            ring.push(opcode::Nop::new().build(), 7);
            ring.wait_until(Some(far.plus(Duration::from_millis(later)))).unwrap();
        }
        assert_eq!(ring.timer_key, FIRST_TIMER + 1);
        let mut completions = Vec::new();
        // A deadline that is earlier than the running timer must still end the wait.
        let near = clock::now().plus(2 * TIMER_MIN);
        while clock::now() < near {
            ring.wait_until(Some(near)).unwrap();
            assert!(ring.timer_at <= Some(near) || ring.timer_key == FIRST_TIMER + 1);
            ring.completions(&mut completions);
        }
        ring.completions(&mut completions);
        assert_eq!(completions, [(7, 0); 100]);
    }

    /// Returns how often this thread has slept (its voluntary context switches).
    fn sleeps() -> i64 {
        // SAFETY: rusage is plain data for which all zeros is a valid value.
        let mut used: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: `used` outlives the call.
        unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut used) };
        used.ru_nvcsw
    }

    #[test]
    fn who_spins_does_not_sleep_and_stops_for_a_completion_or_in_time() {
        let mut ring = Ring::new(Idle::Spin).unwrap();
        let (until, slept) = (clock::now().plus(Duration::from_millis(2)), sleeps());
        ring.spin(until);
        assert!(clock::now() >= until);
        assert_eq!(sleeps(), slept);
        ring.push(opcode::Nop::new().build(), 7);
        ring.spin(MonotonicTime(u64::MAX));
        ring.submit_and_wait(None).unwrap();
        let mut completions = Vec::new();
        ring.completions(&mut completions);
        assert_eq!(completions, [(7, 0)]);
    }
}
