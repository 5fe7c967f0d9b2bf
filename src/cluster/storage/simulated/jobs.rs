//! Background work without threads. The caller decides when a job runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crossbeam::channel::Receiver;

use crate::cluster::storage::Preparer;
use crate::cluster::storage::background::queue::Job;

pub(crate) struct Jobs {
    scheduled: Receiver<Arc<dyn Job>>,
    waiting: BTreeMap<u64, Arc<dyn Job>>,
    next_number: u64,
}

impl Jobs {
    /// Creates an empty list of jobs, and a `Preparer` that adds the logs' background work to that
    /// list instead of running it on threads.
    pub(crate) fn new() -> (Jobs, Preparer) {
        let (preparer, scheduled) = Preparer::manual();
        (Jobs { scheduled, waiting: BTreeMap::new(), next_number: 0 }, preparer)
    }

    /// Numbers the jobs that were scheduled since the last call, and returns their numbers.
    pub(crate) fn take_new(&mut self) -> Range<u64> {
        let first = self.next_number;
        for job in self.scheduled.try_iter() {
            self.waiting.insert(self.next_number, job);
            self.next_number += 1;
        }
        first..self.next_number
    }

    pub(crate) fn run(&mut self, number: u64) {
        self.waiting.remove(&number).into_iter().for_each(Job::run);
    }
}
