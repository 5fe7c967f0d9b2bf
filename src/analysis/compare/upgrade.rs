//! Detects that an upgrade of ackmark, and not the user, changed the generated load, and decides
//! how much of a slowdown the regression gate *excuses* for that, which means that it does not
//! report the slowdown as a regression.
//!
//! Each such change adds a [`Mark`] to the [`method`] of the cells that it
//! affects. A new change needs a mark of its own, and a rule in [`Excuse::between`]. A rule applies
//! only if the load that was sent differs, and it excuses no metric beyond [`Excuse::bound`].

use std::collections::BTreeMap;

use super::marks::{Mark, Method};
use super::method;
use super::reason::Reason;
use crate::analysis::report::numbers;
use crate::analysis::results::client_marks::OMB_PRODUCERS;
use crate::analysis::results::method::PAYLOAD_DIGEST;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::sent_load::SentLoad;

/// When an upgrade of ackmark changed the load, the regression gate does not fail a latency of up
/// to the baseline times this factor (plus any added batching delay), or a rate of down to the
/// baseline divided by it. The value is a judgement, not derived from measurements.
const EXCUSED_FACTOR: f64 = 2.0;

/// The time that [`Mark::KafkaLimits`] can add to a wait for the controller, in nanoseconds: the
/// append linger of 25 ms of its own commit, and of one that was already under way.
const APPEND_LINGERS_NS: u64 = 50_000_000;

/// The settings that are derived from a producer configuration file. Some are derived only by the
/// releases that have `load.client`.
const PRODUCER_FILE_SETTINGS: [&str; 16] = [
    "batch_bytes",
    "batch_records_max",
    "buffer_bytes",
    "client",
    "compression",
    "idempotent",
    "in_flight_max",
    "linger",
    "partitioner",
    "pin",
    "request_bytes_max",
    "retention_bytes",
    "retry",
    "send_buffer_bytes",
    "sticky_ms",
    "--linger",
];
/// The settings that follow from how a payload file is read.
const PAYLOAD_FILE_SETTINGS: [&str; 1] = ["payload_file"];
/// The settings that the releases without [`Mark::OmbProducers`] derived differently from the files
/// of an OpenMessaging Benchmark workload.
const OMB_SETTINGS: [&str; 13] = [
    "buffer_bytes",
    "compression",
    "connections",
    "idempotent",
    "min_isr",
    "partition_groups",
    "payload_pool",
    "producers",
    "request_bytes_max",
    "request_timeout",
    "retention_bytes",
    "retry",
    "send_buffer_bytes",
];

/// What is known about the load of one cell.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load<'a> {
    pub(crate) method: Option<&'a Method>,
    pub(crate) sent: SentLoad,
    /// Whether the release that ran this load had the setting `load.linger_scope`. If it did, a
    /// later change of scope was the user's choice, and the regression gate makes no allowance for
    /// it.
    pub(crate) knows_linger_scope: bool,
}

impl Load<'_> {
    fn marks(&self) -> &[Mark] {
        self.method.map_or(&[], |method| &method.marks)
    }

    fn has(&self, mark: &Mark) -> bool {
        self.marks().contains(mark)
    }

    /// Returns the number of independent producers, if the load has any.
    fn producers(&self) -> Option<u64> {
        self.marks().iter().find_map(|mark| match mark {
            Mark::Producers(count) => Some(*count),
            _ => None,
        })
    }
}

/// A way in which an upgrade can change the load, and whether it applies to the two loads that are
/// compared.
struct Rule {
    applies: bool,
    change: &'static str,
    /// Whether the change can keep the cluster from sustaining the target rate.
    moves_rate: bool,
    /// Whether batches fill differently, which can add up to one linger time to a record's wait.
    moves_batching: bool,
}

/// The changes that an upgrade of ackmark made to a cell's load, and the slowdown that the
/// regression gate therefore tolerates ("excuses") instead of reporting a regression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Excuse {
    changes: String,
    /// Whether the regression gate also tolerates a drop in a rate that the workload fixes.
    pub(crate) moves_rate: bool,
    /// The additional time that a record may wait in its batch, in nanoseconds.
    added_wait_ns: u64,
    /// The factor by which a rate may fall.
    rate_factor: f64,
}

impl Excuse {
    /// Returns the slowdown that the regression gate tolerates for the change from `before` to
    /// `after`, or `None` if ackmark did not change the load. `is_reread` says that the new release
    /// derived different settings from the same producer configuration or payload file.
    pub(crate) fn between(before: Load<'_>, after: Load<'_>, is_reread: bool) -> Option<Excuse> {
        // The regression gate makes no allowance for a log layout that the user changed, even
        // together with an upgrade.
        if before.has(&Mark::Journal) != after.has(&Mark::Journal) {
            return None;
        }
        if !before.has(&Mark::KafkaLimits) && after.has(&Mark::KafkaLimits) {
            return Some(Excuse {
                changes: Mark::KafkaLimits.to_string(),
                moves_rate: true,
                added_wait_ns: APPEND_LINGERS_NS,
                // The earlier copying rate grew with the CPUs and ignored the distance, so it says
                // nothing about the rate within the limits.
                rate_factor: f64::INFINITY,
            });
        }
        let rules = rules(before, after, is_reread);
        let rules: Vec<&Rule> = rules.iter().filter(|rule| rule.applies).collect();
        rules.first()?;
        let [old_linger_ns, new_linger_ns] =
            [before, after].map(|load| load.sent.linger_ns.unwrap_or(0));
        let changes: Vec<&str> = rules.iter().map(|rule| rule.change).collect();
        Some(Excuse {
            changes: changes.join(", "),
            moves_rate: rules.iter().any(|rule| rule.moves_rate),
            added_wait_ns: match rules.iter().any(|rule| rule.moves_batching) {
                true => new_linger_ns,
                false => new_linger_ns.saturating_sub(old_linger_ns),
            },
            rate_factor: EXCUSED_FACTOR,
        })
    }

    /// Returns the slowdown that the regression gate tolerates in `after`, a cell of `new`, against
    /// the matching cell `before` of `base`, or `None` if ackmark did not change the load. `base`
    /// must have been [`aligned`].
    pub(crate) fn of_cells(
        (base, before): (&RunResult, &Cell),
        (new, after): (&RunResult, &Cell),
    ) -> Option<Excuse> {
        let methods = [before, after].map(method::of);
        let [before, after] = [(base, before, &methods[0]), (new, after, &methods[1])].map(
            |(result, cell, method)| Load {
                method: method.as_ref(),
                sent: SentLoad::of(result, cell),
                knows_linger_scope: result.workload.load.contains_key("linger_scope"),
            },
        );
        Excuse::between(before, after, reads_application_anew(methods.clone()))
    }

    /// Returns the worst value that the changed load can explain, given the baseline `base`: a
    /// rate, or a latency in nanoseconds.
    fn bound(&self, base: f64, is_rate: bool) -> f64 {
        match is_rate {
            true => base / self.rate_factor,
            false => base * EXCUSED_FACTOR + self.added_wait_ns as f64,
        }
    }

    /// Returns whether the changed load can explain the value `new`, given the baseline `base`.
    pub(crate) fn covers(&self, base: f64, new: f64, is_rate: bool) -> bool {
        let bound = self.bound(base, is_rate);
        if is_rate { new >= bound } else { new <= bound }
    }

    /// Describes the change, as in `ackmark changed the load (another number of threads)`.
    pub(crate) fn description(&self) -> String {
        format!("ackmark changed the load ({})", self.changes)
    }

    /// Returns the reason for a metric that is worse than the changed load can explain.
    pub(crate) fn exceeded(&self, base: f64, is_rate: bool) -> Reason {
        let bound = numbers::rate_or_latency(self.bound(base, is_rate), is_rate);
        let side = if is_rate { "less" } else { "more" };
        let change = self.description();
        Reason::BeyondExcuse(format!(
            "{change}, but that excuses a value of no {side} than {bound}"
        ))
    }

    /// Returns the reason for a metric that is worse than a stored baseline. It asks for a new
    /// baseline if the changed load can explain the value, and otherwise names the worst value that
    /// it could explain.
    pub(super) fn reason(&self, base: f64, new: f64, is_rate: bool) -> Reason {
        match self.covers(base, new, is_rate) {
            true => Reason::Excused(format!("{}; record a new baseline", self.description())),
            false => self.exceeded(base, is_rate),
        }
    }
}

fn rules(before: Load<'_>, after: Load<'_>, is_reread: bool) -> [Rule; 12] {
    let has_gained = |mark: Mark| !before.has(&mark) && after.has(&mark);
    let has_gained_kind = |is_of_kind: fn(&Mark) -> bool| {
        !before.marks().iter().any(is_of_kind) && after.marks().iter().any(is_of_kind)
    };
    let gained_producers = has_gained_kind(|mark| matches!(mark, Mark::Producers(_)));
    let gained_client = has_gained_kind(Mark::is_client);
    let gained_linger = has_gained_kind(|mark| matches!(mark, Mark::SizedLinger(_)));
    // If the earlier release did not record a value, it is assumed to differ.
    let differs = |old: Option<u64>, new: Option<u64>| old.is_none() || old != new;
    let is_one_sender = before.sent.threads == Some(1) && after.producers() == Some(1);
    [
        Rule {
            applies: gained_producers && !is_one_sender,
            change: "independent producers",
            moves_rate: false,
            moves_batching: true,
        },
        Rule {
            // If the load has also just switched to independent producers, the rule for that switch
            // applies instead of this one.
            applies: gained_client && !gained_producers,
            change: "the client's limits on requests",
            moves_rate: false,
            moves_batching: after.has(&Mark::Librdkafka),
        },
        Rule {
            applies: has_gained(Mark::PresetJournal),
            change: "a journal under preset fast",
            moves_rate: false,
            moves_batching: false,
        },
        Rule {
            applies: has_gained(Mark::RecordWindow),
            change: "librdkafka's window in records",
            moves_rate: true,
            moves_batching: false,
        },
        Rule {
            applies: has_gained(Mark::AllPartitions),
            change: "shares on all partitions",
            moves_rate: true,
            moves_batching: true,
        },
        Rule {
            // With a single partition, lingering per broker and per partition are the same.
            applies: has_gained(Mark::BrokerLinger)
                && !before.knows_linger_scope
                && after.sent.partitions != Some(1),
            change: "a linger per broker",
            // The scope of the linger can move the achieved rate, but not that of a load which has
            // also just gained independent producers, a client library or its own linger, since
            // such a load has a fixed rate.
            moves_rate: !(gained_producers || gained_client || gained_linger),
            moves_batching: true,
        },
        Rule {
            applies: gained_linger && differs(before.sent.linger_ns, after.sent.linger_ns),
            change: "another linger",
            moves_rate: false,
            moves_batching: false,
        },
        Rule {
            applies: has_gained(Mark::SizedThreads)
                && differs(before.sent.threads, after.sent.threads),
            change: "another number of threads",
            moves_rate: false,
            moves_batching: before.producers() != after.producers(),
        },
        Rule {
            applies: has_gained(Mark::ReusedBodies),
            change: "reused compressed batches",
            moves_rate: false,
            moves_batching: false,
        },
        Rule {
            applies: has_gained(Mark::JavaDefaults),
            change: "the Java producer's defaults",
            moves_rate: true,
            moves_batching: true,
        },
        Rule {
            applies: has_gained(Mark::LimitedLag) && after.sent.was_held_back,
            change: "producers that wait for the consumers",
            moves_rate: true,
            moves_batching: false,
        },
        Rule {
            applies: is_reread && !has_gained(Mark::JavaDefaults),
            change: "other settings from the same file",
            moves_rate: has_gained(Mark::Application) || has_gained(Mark::OmbProducers),
            moves_batching: true,
        },
    ]
}

/// Returns the names of the settings of `result` that an earlier release may have derived
/// differently from the same producer configuration or payload file. Returns `None` if `result`
/// itself comes from such a release, which has no `load.client`.
pub(crate) fn reread_settings(result: &RunResult) -> Option<Vec<String>> {
    let load = &result.workload.load;
    let of_file = PRODUCER_FILE_SETTINGS.iter().filter(|_| result.has_producer_file());
    let of_payload = PAYLOAD_FILE_SETTINGS.iter().filter(|_| load.contains_key(PAYLOAD_DIGEST));
    let is_of_omb = result.cells.iter().any(|cell| cell.observation(OMB_PRODUCERS).is_some());
    let of_omb = OMB_SETTINGS.iter().filter(|_| is_of_omb);
    load.contains_key("client")
        .then(|| of_file.chain(of_payload).chain(of_omb).map(|key| (*key).to_owned()).collect())
}

/// Takes the methods of an earlier and a later run. Returns whether only the later run read a
/// framework's files, such as Spring Boot's or the OpenMessaging Benchmark's, by the rules of that
/// framework, or filled the gaps of a producer's file with the Java client's defaults.
pub(crate) fn reads_application_anew([before, after]: [Option<Method>; 2]) -> bool {
    let has = |method: &Option<Method>, mark: &Mark| {
        method.as_ref().is_some_and(|method| method.marks.contains(mark))
    };
    [Mark::Application, Mark::JavaDefaults, Mark::OmbProducers]
        .iter()
        .any(|mark| !has(&before, mark) && has(&after, mark))
}

/// Returns whether two runs agree in every setting that both have, ignoring those named in
/// `reread`. Returns false if `reread` or `before` is empty.
pub(crate) fn agree_beside(
    reread: &[String],
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> bool {
    let is_reread = |key: &str| reread.iter().any(|name| key.rsplit('.').next() == Some(name));
    !reread.is_empty()
        && !before.is_empty()
        && before
            .iter()
            .all(|(key, value)| is_reread(key) || after.get(key).is_none_or(|other| other == value))
}

/// Returns the names of the settings in which `base` and `new` may differ without any change by the
/// user, because their releases of ackmark read the same producer configuration or payload file
/// differently.
pub(crate) fn excused_settings(base: &RunResult, new: &RunResult) -> Vec<String> {
    let methods = [base, new].map(|result| method::of(result.cells.first()?));
    let is_reread = reread_settings(base).is_none() || reads_application_anew(methods);
    reread_settings(new).filter(|_| is_reread).unwrap_or_default()
}

/// Returns a copy of `base` whose `excused_settings` have the values of `new`, so that the cells of
/// both results match.
pub(crate) fn aligned(base: &RunResult, new: &RunResult) -> RunResult {
    let mut aligned = base.clone();
    let settings = new.series_workload();
    for key in excused_settings(base, new) {
        for (own, other) in [
            (&mut aligned.workload.load, &settings.load),
            (&mut aligned.workload.cluster, &settings.cluster),
        ] {
            own.extend(other.get(&key).map(|value| (key.clone(), value.clone())));
        }
        for (own, other) in aligned.cells.iter_mut().zip(&new.cells) {
            match key.as_str() {
                "idempotent" => own.factors.idempotent = other.factors.idempotent,
                "connections" => own.factors.connections = other.factors.connections,
                _ => {}
            }
        }
    }
    // The newer release may read an application's configuration by new rules and still arrive at
    // the same load. The baseline is then marked as read by those rules too, so that the regression
    // gate makes no allowance for a changed load.
    let methods = [base, new].map(|result| method::of(result.cells.first()?));
    if reads_application_anew(methods) && aligned.workload.load == base.workload.load {
        aligned.mark_application_settings();
    }
    aligned
}
