//! A local run that is advanced one repeat at a time, so that the repeats of several workloads can
//! be interleaved and their number can follow a time budget. Floors are not measured.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Instant, SystemTime};

use crate::config::workload::Workload;
use crate::environment::Environment;
use crate::measure::clock::BothClocks;
use crate::results::measured::Measured;
use crate::results::schema::RunResult;

use super::block::Run;
use super::book::{Book, Origin};
use super::deployment::Deployment;
use super::floors::RunFloors;
use super::progress::Progress;
use super::reason::with_sources;
use super::run::{RunError, Settings};
use super::subject::{Premises, RunFolder, Subject};

/// Dropping it removes its data.
pub(crate) struct Session {
    settings: Settings,
    premises: Premises,
    folder: RunFolder,
    environment: Environment,
    book: Book,
    started: (SystemTime, Instant),
    clocks: BothClocks,
    repeats: usize,
}

impl Session {
    pub(crate) fn open(workload: Workload, premises: Premises) -> Result<Session, RunError> {
        let run_id = uuid::Uuid::new_v4().to_string();
        let directory = &premises.data_dir;
        let folder = RunFolder::create(directory, &run_id)
            .map_err(|source| RunError::DataDirectory { directory: directory.clone(), source })?;
        premises.check(&workload)?;
        let book = Book::new(&workload);
        Ok(Session {
            environment: Environment::capture(directory),
            settings: Settings { workload, subject: Subject::Embedded(premises.clone()), run_id },
            premises,
            folder,
            book,
            started: (SystemTime::now(), Instant::now()),
            clocks: BothClocks::read(),
            repeats: 0,
        })
    }

    /// Also records how busy the busiest thread of each process is.
    pub(crate) fn sample_threads(&mut self) {
        self.book.samples_threads = true;
    }

    /// Measures every cell once more, on the main thread. A repeat that `stop` cuts short is
    /// discarded, unless it found wrong data. Do not call it again after a stop or an error.
    pub(crate) fn repeat(&mut self, stop: &AtomicBool) -> Result<(), RunError> {
        let repeat = self.repeats;
        let machine = self.book.machine.clone();
        let outcome = self.run_blocks(stop);
        let is_wrong = |it: &Measured| it.check.iter().any(|check| !check.violations.is_empty());
        let book = &mut self.book;
        if stop.load(Ordering::Relaxed) && !book.repeats.iter().flatten().any(is_wrong) {
            book.repeats.iter_mut().for_each(|cell| cell.truncate(repeat));
            book.storage.iter_mut().for_each(|cell| cell.truncate(repeat));
            book.evidence.iter_mut().for_each(|cell| cell.truncate(repeat));
            book.readers.iter_mut().for_each(|cell| cell.truncate(repeat));
            book.machine = machine;
            return Ok(());
        }
        self.repeats += 1;
        if let Err(error) = &outcome {
            let cells = book.repeats.iter().zip(&mut book.failures);
            for (_, failure) in cells.filter(|(done, _)| done.len() <= repeat) {
                *failure = Some(with_sources(error));
            }
        }
        outcome
    }

    fn run_blocks(&mut self, stop: &AtomicBool) -> Result<(), RunError> {
        self.settings.workload.load.repeats = self.repeats + 1;
        let Some(round) = self.settings.workload.rounds().pop() else { return Ok(()) };
        let mut progress = Progress::new(crossbeam::channel::unbounded().0, false);
        let deployment = Deployment::Managed {
            premises: &self.premises,
            folder: self.folder.path(),
            hosts: None,
        };
        let mut run = Run::new(&self.settings, deployment, stop, &mut progress, &mut self.book);
        if round.repeat == 0 {
            super::devices::attach(&mut run)?;
        }
        for (index, block) in round.blocks.iter().enumerate() {
            if !run.is_stopped() {
                run.block(block, index, round.repeat)?;
            }
        }
        Ok(())
    }

    /// The highest rate of each cell so far, in records per second.
    pub(crate) fn best_rates(&self) -> impl Iterator<Item = f64> {
        let cells = self.book.repeats.iter();
        cells.filter_map(|cell| cell.iter().map(|it| it.achieved_per_s).reduce(f64::max))
    }

    /// Its folder in each data directory. Their contents may be deleted between repeats.
    pub(crate) fn folders(&self) -> impl Iterator<Item = PathBuf> {
        let name = self.folder.path().file_name().unwrap_or_default();
        let others = self.settings.workload.cluster.more_data_dirs.iter();
        others.chain([&self.premises.data_dir]).map(move |directory| directory.join(name))
    }

    /// `None` if nothing was measured.
    pub(crate) fn finish(mut self) -> Option<RunResult> {
        if self.book.is_empty() {
            return None;
        }
        self.settings.workload.load.repeats = self.repeats;
        let workload = &self.settings.workload;
        let origin = Origin {
            workload,
            run_id: &self.settings.run_id,
            processes: workload.cluster.controllers + workload.cluster.brokers + 1,
            started: self.started,
            clocks: self.clocks,
        };
        Some(self.book.result(&origin, &self.environment, &RunFloors::default(), false))
    }
}
