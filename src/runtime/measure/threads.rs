//! Spawns threads, with an error that names the thread and the limit to raise. `std::thread::spawn`
//! and `Scope::spawn` panic instead, which leaves other threads waiting.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{Builder, JoinHandle, Scope, ScopedJoinHandle};
use std::time::Duration;

/// The nice value of threads that only observe a measurement, such as the metrics server. It is the
/// lowest scheduling priority.
const NICENESS: i32 = 19;

/// Lowers the priority of the calling observer thread, so that measured threads run first when CPUs
/// are scarce.
pub fn stand_back() {
    // On failure the thread still works, at its normal priority.
    let _ = rustix::process::nice(NICENESS);
}

/// Returns the time that a thread has spent running or waiting on a run queue, which are the first
/// two fields of its `schedstat`.
pub(crate) fn runnable(schedstat: &str) -> Option<Duration> {
    let mut fields = schedstat.split_whitespace().map(|field| field.parse::<u64>().ok());
    let sum = fields.next()??.checked_add(fields.next()??)?;
    (sum > 0).then(|| Duration::from_nanos(sum))
}

/// How long the calling thread has been [`runnable`].
pub(crate) fn own_runnable_time() -> Option<Duration> {
    runnable(&std::fs::read_to_string("/proc/thread-self/schedstat").ok()?)
}

/// Starts a thread.
///
/// # Errors
/// The thread cannot be spawned. The message names it and the relevant limits.
pub fn start<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    // Boxed, so that std's spawn is compiled once per result type and not once per caller.
    let run: Box<dyn FnOnce() -> T + Send> = Box::new(run);
    Builder::new().name(name.to_owned()).spawn(run).map_err(|error| refused(name, &error))
}

/// Starts a thread that ends within `scope`.
///
/// # Errors
/// As [`start`].
pub fn start_in<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: &str,
    run: impl FnOnce() -> T + Send + 'scope,
) -> io::Result<ScopedJoinHandle<'scope, T>> {
    let run: Box<dyn FnOnce() -> T + Send + 'scope> = Box::new(run);
    let builder = Builder::new().name(name.to_owned());
    builder.spawn_scoped(scope, run).map_err(|error| refused(name, &error))
}

/// A set of threads that each repeat a task. Dropping the set runs each task a last time and ends
/// the threads.
#[derive(Debug, Default)]
pub(crate) struct Periodic(Vec<(Sender<()>, JoinHandle<()>)>);

impl Periodic {
    /// Starts a thread that runs `task` after every `pause`. The task's argument says whether this
    /// is its last run.
    pub(crate) fn add(
        &mut self,
        name: &str,
        pause: Duration,
        mut task: impl FnMut(bool) + Send + 'static,
    ) -> io::Result<()> {
        let (running, ended) = mpsc::channel::<()>();
        let thread = start(name, move || {
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                task(false);
            }
            task(true);
        })?;
        self.0.push((running, thread));
        Ok(())
    }
}

impl Drop for Periodic {
    fn drop(&mut self) {
        let (senders, threads): (Vec<_>, Vec<_>) = self.0.drain(..).unzip();
        drop(senders);
        for thread in threads {
            // The panic hook has already printed any panic.
            let _ = thread.join();
        }
    }
}

fn refused(name: &str, error: &io::Error) -> io::Error {
    let text = format!(
        "cannot start the thread \"{name}\": {error}; check the limits on the processes of a \
         user (RLIMIT_NPROC: `ulimit -u`, LimitNPROC) and of a control group (pids.max)"
    );
    io::Error::new(error.kind(), text)
}
