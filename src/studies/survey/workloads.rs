//! Writes the workloads of a survey, as files that `ackmark run` accepts.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use toml::{Table, Value};

use super::experiment::{Experiment, Side};
use super::lengths::WARM_UP;
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT};
use crate::config::units::{show_duration, show_size};
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;
use crate::config::workload::{Cluster, PRESET, Workload};
use crate::studies::shared::cost;
use crate::studies::shared::machine::Result;
use crate::studies::shared::plan::Plan;
use crate::studies::shared::request::Request;
use crate::studies::shared::settings::is_of_load;
use crate::studies::shared::start::Start;

const SHARED_STEPS: &str = "# A survey runs the two cells of each rate at the same time.\n";
pub(super) const STEADY_NAME: &str = "survey-steady";

type Keys<'a> = BTreeMap<&'a str, String>;

/// A workload with the text that it was read from.
pub(super) struct File {
    pub(super) workload: Workload,
    pub(super) text: String,
}

pub(super) struct Builder<'a> {
    request: &'a Request,
    plan: Plan,
    memory_bytes: u64,
    experiment: &'a Experiment,
    /// The length of each step and of the maximum, which each round sets anew.
    step: Duration,
    hold: Duration,
}

impl<'a> Builder<'a> {
    pub(super) fn new(request: &'a Request, start: &Start<'_>, experiment: &'a Experiment) -> Self {
        let (plan, memory_bytes) = (start.record.plan, start.host.memory_bytes);
        let second = Duration::from_secs(1);
        Builder { request, plan, memory_bytes, experiment, step: second, hold: second }
    }

    pub(super) fn lasting(self, step: Duration, hold: Duration) -> Self {
        Builder { step, hold, ..self }
    }

    /// Returns the steps of `side`. Each kind of producer sends half of a step's load.
    pub(super) fn steps(&self, side: &Side) -> Result<File> {
        let half = |load: &f64| (load / 2.0 / f64::from(self.experiment.record_bytes)).round();
        let rates: Vec<i64> = side.loads_bytes_per_s.iter().map(|load| half(load) as i64).collect();
        let matrix = [("rate", rates.into()), ("acks", vec!["1", "all"].into())];
        let mut keys = self.keys(side, 2);
        keys.extend([("warmup", show_duration(WARM_UP)), ("duration", show_duration(self.step))]);
        self.file(&side.steps_name(), side, keys, &matrix, SHARED_STEPS)
    }

    pub(super) fn maximum(&self, side: &Side) -> Result<File> {
        let mut keys = self.at_maximum(side);
        keys.extend([("warmup", "0s".to_owned()), ("duration", show_duration(self.hold))]);
        self.file(&side.maximum_name(), side, keys, &[], "")
    }

    /// Returns the run at maximum throughput that waits for a steady state, for at most `seconds`.
    pub(super) fn steady(&self, side: &Side, seconds: u64) -> Result<File> {
        let mut keys = self.at_maximum(side);
        keys.entry("steady_round").or_insert(format!("{}s", (seconds / 10).clamp(1, 60)));
        keys.extend([
            ("repeats", "1".to_owned()),
            ("warmup", show_duration(WARM_UP)),
            ("duration", "steady".to_owned()),
            ("duration_max", format!("{seconds}s")),
        ]);
        self.file(STEADY_NAME, side, keys, &[], "")
    }

    fn at_maximum(&self, side: &Side) -> Keys<'a> {
        let mut keys = self.keys(side, 1);
        keys.remove("arrival");
        keys.insert("mode", "max".to_owned());
        keys
    }

    /// Returns the keys of `[cluster]` and `[load]` for one of `parts` equal parts of the producers.
    fn keys(&self, side: &Side, parts: u32) -> Keys<'a> {
        let (options, experiment) = (&self.request.options, self.experiment);
        let producers = experiment.producers / parts;
        let threads = u32::from(self.plan.driver_threads).div_ceil(parts).min(producers);
        let shards = self.plan.shards;
        let pool_bytes = cost::pool_bytes(shards, experiment.partitions, self.memory_bytes);
        let mut keys = Keys::from([
            ("shards", shards.to_string()),
            ("pin", self.plan.pin.to_string()),
            ("memory_bytes_max", show_size(pool_bytes)),
            ("segment_bytes", show_size(experiment.segment_bytes)),
            ("retention_bytes", show_size(experiment.segment_bytes)),
            ("repeats", experiment.rounds.max(1).to_string()),
            ("threads", threads.to_string()),
            ("producers", producers.to_string()),
            ("partitioner", "key-random".to_owned()),
            ("batch_bytes", show_size(JAVA_BATCH_BYTES)),
            ("in_flight_max", JAVA_IN_FLIGHT.to_string()),
            ("linger", show_duration(options.survey.linger)),
        ]);
        let batch_bytes = u64::from(experiment.record_bytes) + BATCH_OVERHEAD_BYTES;
        if batch_bytes > Cluster::message_bytes_max().default as u64 {
            keys.insert("message_bytes_max", show_size(batch_bytes));
        } else if experiment.segment_bytes < Cluster::message_bytes_max().default as u64 {
            keys.insert("message_bytes_max", show_size(experiment.segment_bytes));
        }
        // An idempotent producer cannot use `acks=1`, and the halves of a step differ in nothing else.
        let of_file = options.survey.setup.producers.keys().into_iter();
        keys.extend(of_file.filter(|(key, _)| *key != "idempotent"));
        keys.extend(options.settings.iter().map(|(key, value)| (key.as_str(), value.clone())));
        keys.insert(PRESET, side.preset.clone());
        keys
    }

    fn file(
        &self,
        name: &str,
        side: &Side,
        keys: Keys<'_>,
        varied: &[(&str, Value)],
        comment: &str,
    ) -> Result<File> {
        let entry = |(key, value): (&str, String)| (key.to_owned(), Value::from(value));
        let (load, cluster): (Table, Table) =
            keys.into_iter().map(entry).partition(|(key, _)| is_of_load(key));
        let mut matrix = Table::new();
        matrix.insert("durability".into(), vec![side.durability.as_str()].into());
        matrix.insert("partitions".into(), vec![self.experiment.partitions].into());
        matrix.insert("record_bytes".into(), vec![self.experiment.record_bytes].into());
        matrix.insert("acks".into(), vec!["all"].into());
        matrix.extend(varied.iter().map(|(key, values)| ((*key).to_owned(), values.clone())));
        let text = format!(
            "{comment}name = \"{name}\"\n\n[cluster]\n{cluster}\n[load]\n{load}\n[matrix]\n{matrix}"
        );
        let mut workload = Workload::from_text(Path::new("survey"), &text)?;
        workload.cluster.more_data_dirs = self.request.directories[1..].to_vec();
        Ok(File { workload, text })
    }
}
