//! An ordered queue of blocking file operations, run by the background threads.
//!
//! Tasks of one queue run one at a time, in order; different queues run in parallel. After a task
//! has failed no other runs, since each relies on those before it.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crossbeam::channel::Sender;

use crate::cluster::storage::StorageError;
use crate::kafka::types::TopicPartition;
use crate::runtime::engine::Waker;

/// Work for a background thread.
pub(in crate::cluster::storage) trait Job: Send + Sync {
    fn run(self: Arc<Self>);
}

/// Runs the tasks of one queue, and holds the state they share.
pub(in crate::cluster::storage) trait Executor:
    Debug + Send + 'static
{
    type Task: Debug + Send;
    type Done: Debug + Send;

    fn execute(&mut self, task: Self::Task) -> Result<Self::Done, StorageError>;
}

/// A handle by which a background thread wakes an event loop, and tells it which log, if any, needs
/// its attention.
#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct Notifier {
    pub(in crate::cluster::storage) log: Option<(TopicPartition, Sender<TopicPartition>)>,
    pub(in crate::cluster::storage) waker: Waker,
}

impl Notifier {
    pub(in crate::cluster::storage) fn notify(&self) {
        if let Some((id, ready)) = &self.log {
            // The receiver is gone only when the shard has ended.
            let _ = ready.send(*id);
        }
        self.waker.wake();
    }
}

#[derive(Debug)]
pub(in crate::cluster::storage) struct Queue<E: Executor> {
    /// The executor, which is locked while a task runs. The event loop locks it only to open and
    /// close a log.
    executor: Mutex<E>,
    state: Mutex<State<E>>,
    /// Whether results are waiting, so that the event loop can poll without locking.
    has_results: AtomicBool,
    threads: Sender<Arc<dyn Job>>,
    notifier: Option<Notifier>,
}

#[derive(Debug)]
struct State<E: Executor> {
    tasks: VecDeque<E::Task>,
    results: VecDeque<Result<E::Done, StorageError>>,
    is_scheduled: bool,
    has_failed: bool,
}

impl<E: Executor> Queue<E> {
    pub(in crate::cluster::storage) fn new(
        executor: E,
        threads: Sender<Arc<dyn Job>>,
        notifier: Option<Notifier>,
    ) -> Arc<Queue<E>> {
        let (tasks, results) = (VecDeque::new(), VecDeque::new());
        Arc::new(Queue {
            executor: Mutex::new(executor),
            state: Mutex::new(State { tasks, results, is_scheduled: false, has_failed: false }),
            has_results: AtomicBool::new(false),
            threads,
            notifier,
        })
    }

    pub(in crate::cluster::storage) fn notifier(&self) -> Option<&Notifier> {
        self.notifier.as_ref()
    }

    pub(in crate::cluster::storage) fn push(self: &Arc<Self>, task: E::Task) {
        let mut state = lock(&self.state);
        if state.has_failed {
            return;
        }
        state.tasks.push_back(task);
        if !std::mem::replace(&mut state.is_scheduled, true) {
            drop(state);
            self.schedule();
        }
    }

    /// Takes the result of the oldest finished task, if there is one.
    pub(in crate::cluster::storage) fn take_result(&self) -> Option<Result<E::Done, StorageError>> {
        if !self.has_results.load(Ordering::Acquire) {
            return None;
        }
        let mut state = lock(&self.state);
        let result = state.results.pop_front();
        self.has_results.store(!state.results.is_empty(), Ordering::Release);
        result
    }

    /// Lets `edit` remove tasks that have not started. Returns how many it removed.
    pub(in crate::cluster::storage) fn withdraw(
        &self,
        edit: impl FnOnce(&mut VecDeque<E::Task>),
    ) -> usize {
        let tasks = &mut lock(&self.state).tasks;
        let before = tasks.len();
        edit(tasks);
        before - tasks.len()
    }

    /// Drops the tasks that have not started.
    pub(in crate::cluster::storage) fn cancel(&self) {
        lock(&self.state).tasks.clear();
    }

    /// Blocks until all tasks have run, running them on this thread if no other does.
    pub(in crate::cluster::storage) fn drain(&self) -> MutexGuard<'_, E> {
        let mut executor = lock(&self.executor);
        while self.run_next(&mut executor) {}
        executor
    }

    fn schedule(self: &Arc<Self>) {
        // The send cannot fail, because the threads outlive every sender.
        let _ = self.threads.send(Arc::clone(self) as Arc<dyn Job>);
    }

    fn run_next(&self, executor: &mut E) -> bool {
        let Some(task) = lock(&self.state).tasks.pop_front() else { return false };
        let result = executor.execute(task);
        let mut state = lock(&self.state);
        if result.is_err() {
            state.has_failed = true;
            state.tasks.clear();
        }
        state.results.push_back(result);
        self.has_results.store(true, Ordering::Release);
        true
    }
}

impl<E: Executor> Job for Queue<E> {
    /// Runs one task, and then reschedules this queue behind the other queues, so that a busy log
    /// does not starve other logs.
    fn run(self: Arc<Self>) {
        self.run_next(&mut lock(&self.executor));
        let has_more = {
            let mut state = lock(&self.state);
            state.is_scheduled = !state.tasks.is_empty();
            state.is_scheduled
        };
        self.notifier.iter().for_each(Notifier::notify);
        if has_more {
            self.schedule();
        }
    }
}

/// Locks `mutex`, ignoring poisoning, since the guarded values are consistent between any two
/// statements.
pub(in crate::cluster::storage) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
