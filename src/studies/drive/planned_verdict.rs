//! Plans a verdict on a cluster that was started elsewhere. Such a verdict is a survey with one run
//! and no disk probes.

use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::analysis::results::described;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::time;
use crate::config::workload::Workload;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::runner::session::{Method, Overload};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::drive::Question;
use crate::studies::drive::blind::BlindSpot;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::harm::Sign;
use crate::studies::drive::shares::ledger::Ledger;
use crate::studies::drive::shares::topic_clock::EndReading;
use crate::studies::shared::budget::WriteCap;
use crate::studies::shared::cost::batch_bytes;
use crate::studies::shared::disk_probes::Drive;
use crate::studies::shared::generator::Work;
use crate::studies::shared::need::{self, Finding, Need};
use crate::studies::shared::plan::Plan;
use crate::studies::shared::producers;
use crate::studies::shared::request::{Options, SurveyError, SurveyRun};
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::workloads::{Part, Site};
use crate::studies::shared::{feasible, sizing};

/// The shortest linger at which a light load produces and consumes on the same thread, which saves
/// wake-ups. Reading a fetch can then delay a send, which is negligible only beside a linger of
/// this length.
const ONE_THREAD_LINGER_MIN: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
pub(crate) enum RunLength {
    WholeBudget,
    /// One load of a capacity search, whose length the search chooses.
    Step {
        seconds: f64,
    },
}

pub(crate) struct PlannedVerdict {
    record: Record,
    text: String,
    workload: Workload,
    /// The verdict's workload with one producer, by whose lengths a history matches the verdict.
    with_one_producer: Option<Workload>,
    overload: Option<Overload>,
    /// Whether the load generator's threads were chosen from the load, and not by the user.
    has_chosen_threads: bool,
    has_one_thread: bool,
    /// The bytes per second that the load stores, counting one replica of each partition.
    pub(crate) copy_bytes_per_s: f64,
}

impl PlannedVerdict {
    /// Plans the verdict. If this is one of several processes (`--share`), only its part of the
    /// `whole` load is planned.
    pub(crate) fn new(
        mut cluster: Cluster,
        whole: &Need,
        options: &Options,
        time: Duration,
        length: RunLength,
    ) -> Result<PlannedVerdict, SurveyError> {
        let share = cluster.share;
        cluster.whole_need = share.map(|_| whole.clone());
        let need = &share.map_or_else(|| whole.clone(), |share| share.part_of(whole));
        let step_s = match length {
            RunLength::WholeBudget => None,
            RunLength::Step { seconds } => Some(seconds),
        };
        let cap_bytes = options.cluster_write_bytes_max();
        // Only the load generator runs on this machine, so only the plan's threads and default
        // sizes are used.
        let host = sizing::describe(&[HostFacts::size()], u64::MAX, &Drive::default());
        let plan = Plan::new(&host, options.sizes);
        let mut record = Record {
            cluster: Some(cluster),
            notes: options
                .question
                .iter()
                .map(|text| Warning::new(Severity::Distortion, text))
                .collect(),
            need: Some(need.clone()),
            modes: need.durability.clone(),
            settings: options.settings.clone(),
            ..Record::new(time::rfc3339(SystemTime::now()), time.as_secs_f64(), plan)
        };
        let work = (options.sizes.driver_threads.is_none())
            .then(|| producers::size_threads(&mut record, need, host.cpus));
        let has_one_thread = work.is_some_and(Work::leaves_time_to_consume)
            && need.linger() >= ONE_THREAD_LINGER_MIN;
        let copy_bytes_per_s = stored_bytes_per_s(need, &record);
        // Size the run from the whole load, so that all processes (`--share`) run equally long and
        // together keep to the write cap.
        let whole_bytes_per_s = share.map_or(copy_bytes_per_s, |share| {
            f64::from(share.count) * stored_bytes_per_s(&share.heaviest_part_of(whole), &record)
        });
        let run_bytes_per_s = f64::from(record.replicas()) * whole_bytes_per_s;
        let cap = WriteCap { bytes: cap_bytes, run_bytes_per_s, fixed_bytes: 0.0 };
        let run_s = step_s.unwrap_or_else(|| cap.run_s(record.budget_s, whole));
        if step_s.is_none() {
            feasible::admits(&mut record, whole, run_s, cap);
        }
        let overload = step_s.map(|_| need.overload());
        let site = Site { free_bytes: u64::MAX, memory_bytes: u64::MAX, run_s };
        let text = Part::Need.toml(&record, &site);
        let mut workload = Workload::from_text(Path::new("drive"), &text)?;
        workload.differences.merge(&need.setup.differences);
        if record.cluster.as_ref().is_some_and(|cluster| cluster.given_topic.is_some()) {
            workload.cluster.retention_bytes = None;
        }
        Ok(PlannedVerdict {
            record,
            text,
            workload,
            with_one_producer: None,
            has_chosen_threads: work.is_some(),
            has_one_thread,
            overload,
            copy_bytes_per_s,
        })
    }

    /// Makes a history match this verdict by the lengths of `lone`, the same verdict with one
    /// producer. The lengths follow from the bytes that the chosen number of producers writes.
    pub(crate) fn match_by_lengths_of(&mut self, lone: PlannedVerdict) {
        self.with_one_producer = Some(lone.workload);
    }

    pub(crate) fn describe_producers(&self) -> Option<String> {
        producers::describe(&described::workload(&self.workload), None)
    }

    /// Returns the bytes per second that all replicas of this topic would store under `need`.
    pub(crate) fn written_per_s(&self, need: &Need) -> f64 {
        f64::from(self.record.replicas()) * stored_bytes_per_s(need, &self.record)
    }

    /// Returns the bytes that this load writes, counting one replica of each partition.
    pub(crate) fn copy_bytes(&self) -> f64 {
        let load = &self.workload.load;
        self.copy_bytes_per_s * (load.warmup + load.duration).as_secs_f64()
    }

    /// Returns the most bytes that all loads for `question` write, counting one replica of each
    /// partition.
    pub(crate) fn copy_bytes_max(&self, question: &Question<'_>) -> f64 {
        let Question { need, options, budget, .. } = *question;
        let Some(bytes_per_s) = options.goal.and_then(|goal| goal.up_to_bytes_per_s) else {
            return self.copy_bytes();
        };
        let in_time =
            self.written_per_s(&Need { bytes_per_s, ..need.clone() }) * budget.as_secs_f64();
        in_time.min(options.cluster_write_bytes_max()) / f64::from(self.record.replicas())
    }

    pub(crate) fn workload(&self) -> &Workload {
        &self.workload
    }

    pub(crate) fn note_blind_spots(&mut self, spots: Vec<BlindSpot>) {
        self.record.cluster.get_or_insert_default().blind_spots = spots;
    }

    /// Stores the readings that show whether this process started its part of a shared load
    /// (`--share`) at the same time as the others.
    pub(crate) fn note_timing(&mut self, offset_ms: Option<[i64; 2]>, readings: Vec<EndReading>) {
        let cluster = self.record.cluster.get_or_insert_default();
        cluster.start_offset_ms = offset_ms;
        cluster.end_readings = readings;
    }

    pub(crate) fn note_ledger(&mut self, ledger: Ledger) {
        self.record.cluster.get_or_insert_default().ledger = Some(ledger);
    }

    pub(crate) fn note(&mut self, text: String) {
        self.record.note(Warning::new(Severity::Distortion, text));
    }

    /// Returns the workload and the method of the run, or `None` if the verdict is known without
    /// running it.
    pub(crate) fn load(&self) -> Option<(Workload, Method)> {
        let method = Method {
            overload: self.overload,
            has_one_thread: self.has_one_thread,
            times_reads: self.record.limits_reads(),
            late_limit: Part::Need.late_limit(&self.record),
            p99_limit: crate::studies::shared::tail::p99_limit(&self.record),
            ..Part::Need.method()
        };
        self.record.foregone.is_none().then(|| (self.workload.clone(), method))
    }

    /// Sets the verdict without running the load, for example because the cluster cannot host the
    /// topic.
    pub(crate) fn decide(&mut self, outcome: need::Outcome, reason: String, advice: String) {
        self.record.foregone = Some(Finding { outcome, reason, advice: Some(advice) });
    }

    /// Records why the load was stopped. Unless it `was_measured` for long enough to be judged, the
    /// verdict is INCONCLUSIVE.
    pub(crate) fn stopped(&mut self, sign: Sign, was_measured: bool) {
        if !was_measured {
            self.decide(
                need::Outcome::Inconclusive,
                format!("the load was stopped at its start: {sign}"),
                sign.advice(),
            );
        }
        self.record.cluster.get_or_insert_default().stop = Some(sign);
    }

    pub(crate) fn finish(mut self, mut result: Option<RunResult>) -> SurveyRun {
        if let Some(result) = &mut result {
            let repeats = result.cells.iter().flat_map(|cell| &cell.repeats);
            let load_s: f64 = repeats
                .map(|repeat| self.workload.load.warmup.as_secs_f64() + repeat.measured_s)
                .sum();
            let planned_bytes = f64::from(self.record.replicas()) * self.copy_bytes_per_s * load_s;
            self.record.written_bytes = self.overload.map(|_| planned_bytes as u64);
            producers::ignore_chosen_count(&self.record, result);
            if self.has_chosen_threads {
                result.ignore_setting("threads");
            }
            // With `--share`, this process runs beside the other processes' load, so it must not
            // continue the history series of a run on its own.
            if let Some(share) = self.record.share() {
                let topic = result.topic().map(|topic| format!("{topic}, ")).unwrap_or_default();
                result.mark_topic(format!("{topic}{share}"));
            }
            if let Some(lone) = &self.with_one_producer {
                result.match_by_lengths_of(&described::workload(lone));
            }
        }
        let workloads: Vec<_> = result
            .as_ref()
            .map(|_| (Part::Need.name_in(&self.record).to_owned(), self.text))
            .into_iter()
            .collect();
        let survey = Survey { record: self.record, results: result.into_iter().collect() };
        SurveyRun { survey, workloads, error: None }
    }
}

/// Returns the bytes per second that `need` stores, counting one replica of each partition. A batch
/// is assumed to end when it is full or its linger has passed.
fn stored_bytes_per_s(need: &Need, record: &Record) -> f64 {
    let records = need.records_per_s() as f64;
    // A sticky producer has at most two open batches. Any other producer has one for each
    // partition.
    let each = if record.settings.contains_key("partitioner") { record.partitions() } else { 2 };
    let open = record.partitions() + each * (producers::count(record, need) - 1);
    let full = need.batches_per_s();
    let lingered = f64::from(open) / need.linger().as_secs_f64();
    batch_bytes(records, need.record_bytes.into(), full + lingered)
}
