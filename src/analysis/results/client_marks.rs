//! The names under which a result records behaviour that differs between releases of
//! ackmark. Comparisons use these entries (observations) to recognise that the measurement method
//! changed.

use super::observed::Observation;
use super::schema::RunResult;

/// The observation that marks a cell whose producers limit the number of unacknowledged records per
/// partition.
pub(crate) const RECORD_WINDOW: &str = "record_window";
/// The observation that marks a cell whose producer settings were read from an application's log,
/// by the rules of its framework, or by a rule of its client library that earlier releases lacked.
pub(crate) const APPLICATION_SETTINGS: &str = "producer_settings";
/// The observation that marks a cell in which the producers for ackmark's own brokers had the Java
/// client's defaults.
pub(crate) const JAVA_DEFAULTS: &str = "producer_defaults";
/// The observation that marks a cell whose producers reused compressed batch bodies.
pub(crate) const REUSED_BODIES: &str = "compressed_bodies";
/// The observation that marks a cell whose number of load generator threads was derived from its
/// load, and not from the machine's cores alone.
pub(crate) const SIZED_THREADS: &str = "sized_threads";
/// The observation that marks a cell in which one of several load generators (`--share`) wrote to
/// all partitions of an existing topic.
pub(crate) const ALL_PARTITIONS: &str = "share_partitions";
/// The observation that marks a cell at maximum throughput whose producers may run ahead of the
/// consumers by at most the topic's retention.
pub(crate) const CONSUMER_LAG: &str = "consumer_lag";
/// The observation that marks a cell whose producers reached the limit of [`CONSUMER_LAG`].
pub(crate) const HELD_BACK: &str = "held_back";
/// The observation that marks a cell whose producers are those of an OpenMessaging Benchmark
/// workload.
pub(crate) const OMB_PRODUCERS: &str = "omb_producers";
/// The observation that marks a cell on Kafka's brokers, if the run started them and let the kernel
/// size their socket buffers.
pub(crate) const SOCKET_BUFFERS: &str = "socket_buffers";

impl RunResult {
    pub(crate) fn mark_share_on_all_partitions(&mut self) {
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                ALL_PARTITIONS,
                "all",
                "the share wrote to all partitions, and read only its own",
            ));
        }
    }

    /// Marks the result as having the Java client's defaults. Like the settings from a producer's
    /// file, these may then differ from an earlier release's within one series.
    pub(crate) fn mark_java_defaults(&mut self) {
        self.mark_producer_file();
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                JAVA_DEFAULTS,
                "the Java client's",
                "they apply wherever the user gave no value",
            ));
        }
    }

    pub(crate) fn mark_application_settings(&mut self) {
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                APPLICATION_SETTINGS,
                "the application's",
                "they were read from its log, or by the rules of its framework or library",
            ));
        }
    }
}
