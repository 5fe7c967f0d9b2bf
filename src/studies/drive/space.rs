//! Plans how many bytes a run stores on each of the brokers' volumes. A run may use half of a
//! volume's free space.

use std::collections::{BTreeMap, BTreeSet};

use super::topic::CLEANUP_KEY;
use crate::analysis::report::numbers::{megabytes, significant};
use crate::analysis::results::culprit::broker_names;
use crate::config::setup::producers::FRAMING_BYTES;
use crate::config::workload::Workload;
use crate::harness::deployment::kafka::RETENTION_KEY;
use crate::kafka::types::BrokerId;
use crate::load::client::endpoint::LogDir;
use crate::load::client::inspection::{Defaults, LiveBroker};
use crate::studies::shared::system::KAFKA_SEGMENT_BYTES;

pub(super) const SEGMENT_KEY: &str = "segment.bytes";
/// Kafka's defaults of `log.retention.check.interval.ms` and `log.segment.delete.delay.ms`.
const KAFKA_RETENTION_CHECK_MS: u64 = 300_000;
const KAFKA_DELETE_DELAY_MS: u64 = 60_000;
/// Two readings of free space on one host may be of the same volume if they differ by at most one
/// part in this number. The value is a convention.
const READING_PARTS: u64 = 200;

/// The load on one topic. Its bytes are those of one replica of each partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicLoad {
    pub(super) partitions: u32,
    pub(super) bytes_per_s: f64,
    pub(super) seconds: f64,
}

impl TopicLoad {
    /// Returns the loads of those topics of `workload` that have a fixed rate. All topics stay
    /// until the run ends.
    pub(super) fn all(workload: &Workload) -> Vec<TopicLoad> {
        let seconds = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let paced = workload.cells().into_iter().filter_map(|cell| {
            let bytes_per_s =
                cell.pacing.rate_per_s()? as f64 * (cell.record_bytes as f64 + FRAMING_BYTES);
            Some(TopicLoad { partitions: cell.partitions, bytes_per_s, seconds })
        });
        paced.into_iter().collect::<Vec<_>>().repeat(workload.load.repeats)
    }
}

/// How a cluster applies a topic's retention. A limit that is absent or unknown is infinite.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    limit_bytes: f64,
    limit_s: f64,
    /// The segment size. A log may permanently exceed its limits by this much, because only whole
    /// segments are deleted.
    segment_bytes: f64,
    /// The seconds for which an expired segment may stay on disk: the retention check interval plus
    /// the deletion delay.
    pub(super) delay_s: f64,
}

impl Retention {
    /// Returns the retention of a Kafka topic with these `settings`.
    pub(super) fn of(settings: &BTreeMap<String, String>, defaults: &Defaults) -> Retention {
        let number = |key: &str| settings.get(key)?.trim().parse::<u64>().ok();
        let deletes = settings.get(CLEANUP_KEY).is_none_or(|policy| policy.contains("delete"));
        let limit =
            |key| number(key).filter(|_| deletes).map_or(f64::INFINITY, |limit| limit as f64);
        let check_ms = defaults.retention_check_ms.unwrap_or(KAFKA_RETENTION_CHECK_MS);
        let delete_ms = number("file.delete.delay.ms").or(defaults.delete_delay_ms);
        let segment_bytes = number(SEGMENT_KEY).or(defaults.segment_bytes);
        Retention {
            limit_bytes: limit(RETENTION_KEY),
            limit_s: limit("retention.ms") / 1e3,
            segment_bytes: segment_bytes.unwrap_or(KAFKA_SEGMENT_BYTES) as f64,
            delay_s: (check_ms as f64 + delete_ms.unwrap_or(KAFKA_DELETE_DELAY_MS) as f64) / 1e3,
        }
    }
}

/// Returns the most bytes that `topics` occupy at any time, counting one replica of each partition.
pub(super) fn stored_bytes(topics: &[TopicLoad], retention: Retention) -> f64 {
    let written = |topic: &TopicLoad| topic.bytes_per_s * topic.seconds;
    let kept = |topic: &TopicLoad| {
        let logs = f64::from(topic.partitions);
        let limit = (logs * retention.limit_bytes).min(topic.bytes_per_s * retention.limit_s);
        written(topic).min(limit + logs * retention.segment_bytes)
    };
    let fastest = topics.iter().map(|topic| topic.bytes_per_s).fold(0.0, f64::max);
    let retained = topics.iter().map(kept).sum::<f64>() + fastest * retention.delay_s;
    retained.min(topics.iter().fold(0.0, |sum, topic| sum + written(topic)))
}

/// How the replicas are placed on the brokers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Placement<'a> {
    /// A verdict's topic. Its partitions cycle through the replica lists in `assignment`; if that
    /// is empty, the cluster chooses. The plan assumes the worst case wherever it is unsure.
    Topic { partitions: usize, assignment: &'a [Vec<BrokerId>] },
    /// A workload's topics, which are assumed to spread evenly. If they do not, the free-space
    /// check stops the run.
    Even,
}

/// A file system that holds log directories.
#[derive(Clone, Debug)]
pub(super) struct Volume {
    /// The broker id and the path of each log directory on the volume. There is at least one.
    pub(super) directories: Vec<(i32, String)>,
    pub(super) free_bytes: u64,
    pub(super) planned_bytes: f64,
    /// The most replicas of one partition that the volume may hold.
    pub(super) copies_max: u64,
}

impl Volume {
    /// Returns the free space that the run must leave untouched.
    pub(super) fn reserved_bytes(&self) -> u64 {
        self.free_bytes / 2
    }

    pub(super) fn name(&self) -> String {
        let brokers: Vec<_> = self
            .directories
            .iter()
            .map(|(id, _)| *id)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        match brokers[..] {
            [id] => format!("the volume of broker {id} ({})", self.directories[0].1.escape_debug()),
            _ => format!("the volume that {} seem to share", broker_names(&brokers)),
        }
    }
}

type Directory<'a> = (&'a LiveBroker, &'a [LogDir; 2]);

/// Plans the space that `replicas` replicas of a topic take on each volume that the brokers report,
/// and returns the volumes that get any. `copy_bytes` is the topic's size before replication.
pub(super) fn plan(
    brokers: &[LiveBroker],
    replicas: usize,
    copy_bytes: f64,
    placement: Placement<'_>,
) -> Vec<Volume> {
    let mut groups: Vec<Vec<Directory<'_>>> = Vec::new();
    for broker in brokers {
        for directory in broker.log_dirs.iter().flatten().map(|readings| (broker, readings)) {
            match groups.iter_mut().find(|group| is_one_volume(group[0], directory, placement)) {
                Some(group) => group.push(directory),
                None => groups.push(vec![directory]),
            }
        }
    }
    // Returns the fraction of the topic's unreplicated size that a broker stores in its log
    // directories `own`.
    let share = |own: &[Directory<'_>]| {
        let broker = own[0].0;
        match placement {
            Placement::Topic { partitions, assignment: [] } => {
                (partitions * replicas).div_ceil(brokers.len()) as f64 / partitions as f64
            }
            Placement::Topic { partitions, assignment } => {
                let lists = assignment.iter().cycle().take(partitions);
                lists.filter(|list| list.contains(&BrokerId(broker.endpoint.id))).count() as f64
                    / partitions as f64
            }
            Placement::Even => {
                let directories = broker.log_dirs.iter().flatten().count();
                (replicas * own.len()) as f64 / (brokers.len() * directories) as f64
            }
        }
    };
    let mut volumes = Vec::new();
    for group in &groups {
        let shares: Vec<_> =
            group.chunk_by(|a, b| a.0.endpoint.id == b.0.endpoint.id).map(share).collect();
        let copies = shares.iter().sum::<f64>().min(replicas as f64);
        if copies > 0.0 {
            volumes.push(Volume {
                directories: group
                    .iter()
                    .map(|(broker, [_, last])| (broker.endpoint.id, last.path.clone()))
                    .collect(),
                free_bytes: group.iter().map(|(_, [_, last])| last.free_bytes).min().unwrap_or(0),
                planned_bytes: copies * copy_bytes,
                copies_max: shares.len().min(replicas) as u64,
            });
        }
    }
    volumes
}

/// Guesses whether two log directories are on the same volume, which Kafka does not report.
///
/// Directories on one volume have the same total size, and the ranges between their two readings of
/// free space overlap. On different hosts, such a match may be containers on one disk, but also new
/// disks of the same model.
fn is_one_volume(one: Directory<'_>, other: Directory<'_>, placement: Placement<'_>) -> bool {
    let [(low, high), (other_low, other_high)] = [one.1, other.1].map(|[first, last]| {
        (first.free_bytes.min(last.free_bytes), first.free_bytes.max(last.free_bytes))
    });
    let gap = low.max(other_low).saturating_sub(high.min(other_high));
    let hosts = [one.0.host, other.0.host];
    let agrees = if hosts[0] == hosts[1] || hosts.iter().all(|host| host.is_loopback()) {
        gap <= high / READING_PARTS
    } else {
        gap == 0 && matches!(placement, Placement::Topic { .. })
    };
    agrees && one.1[0].total_bytes == other.1[0].total_bytes
}

/// Returns how many times the planned bytes would fit into the usable space of the tightest volume.
pub(super) fn headroom(volumes: &[Volume]) -> f64 {
    let each = volumes
        .iter()
        .map(|volume| (volume.free_bytes - volume.reserved_bytes()) as f64 / volume.planned_bytes);
    each.fold(f64::INFINITY, f64::min)
}

/// Returns a message about the volume that is shortest of space, if any is too small.
pub(super) fn shortage(volumes: &[Volume]) -> Option<String> {
    let missing = |volume: &Volume| 2.0 * volume.planned_bytes - volume.free_bytes as f64;
    let worst = volumes.iter().max_by(|a, b| missing(a).total_cmp(&missing(b)))?;
    (missing(worst) > 0.0).then(|| {
        format!(
            "the run would store {} on {}, which has {} free. It takes at most half of the free \
             space, so it needs {}",
            size(worst.planned_bytes),
            worst.name(),
            size(worst.free_bytes as f64),
            size(2.0 * worst.planned_bytes),
        )
    })
}

pub(super) fn size(bytes: f64) -> String {
    if bytes < 1e9 { megabytes(bytes) } else { format!("{} GB", significant(bytes / 1e9)) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::load::client::endpoint::Endpoint;

    const TOPIC: Placement<'_> = Placement::Topic { partitions: 3, assignment: &[] };

    /// Builds a broker whose `directories` each have two readings of their free megabytes.
    fn broker(id: i32, host: u8, directories: &[[u64; 2]]) -> LiveBroker {
        let reading = |free: u64| LogDir {
            path: "/d".to_owned(),
            total_bytes: Some(1 << 40),
            free_bytes: free * 1_000_000,
        };
        LiveBroker {
            endpoint: Endpoint { id, address: String::new(), rack: None },
            host: [192, 0, 2, host].into(),
            round_trip: Duration::ZERO,
            log_dirs: Ok(directories.iter().map(|free| free.map(reading)).collect()),
        }
    }

    /// Returns the megabytes that are planned on each volume for a topic of 100 MB before
    /// replication.
    fn planned(brokers: &[LiveBroker], replicas: usize, placement: Placement<'_>) -> Vec<f64> {
        plan(brokers, replicas, 100e6, placement)
            .iter()
            .map(|volume| volume.planned_bytes / 1e6)
            .collect()
    }

    #[test]
    fn brokers_that_share_a_volume_are_added_up() {
        let busy =
            [broker(1, 1, &[[900, 800]]), broker(2, 1, &[[850, 700]]), broker(3, 1, &[[500; 2]])];
        assert_eq!(planned(&busy, 3, TOPIC), [200.0, 100.0]);
        assert_eq!(planned(&busy, 3, Placement::Even), [200.0, 100.0]);
        let apart =
            [broker(1, 1, &[[900; 2]]), broker(2, 2, &[[900; 2]]), broker(3, 3, &[[901; 2]])];
        assert_eq!(planned(&apart, 3, TOPIC), [200.0, 100.0]);
        assert_eq!(planned(&apart, 3, Placement::Even), [100.0; 3]);
    }

    #[test]
    fn a_topic_may_land_in_any_directory_of_the_brokers_that_it_is_assigned_to() {
        let brokers = [broker(1, 1, &[[900; 2], [300; 2]]), broker(2, 2, &[[1; 2]])];
        let assignment = &[vec![BrokerId(1)], vec![BrokerId(2)]];
        assert_eq!(
            planned(&brokers, 1, Placement::Topic { partitions: 1, assignment }),
            [100.0; 2]
        );
        assert_eq!(planned(&brokers, 1, Placement::Even), [25.0, 25.0, 50.0]);
    }

    #[test]
    fn a_run_may_take_half_of_the_free_space() {
        let with = |free| shortage(&plan(&[broker(7, 1, &[[free; 2]])], 1, 100e6, TOPIC));
        assert_eq!(with(200), None);
        let text = with(199).unwrap();
        assert!(
            text.contains("broker 7 (/d), which has 199 MB") && text.ends_with("needs 200 MB"),
            "{text}"
        );
    }

    #[test]
    fn retention_counts_only_in_a_run_that_outlasts_a_segment_and_kafkas_delays() {
        let limit = [("retention.bytes", "1073741824")];
        assert_eq!(stored(&limit, 300.0), 300e8);
        assert_eq!(stored(&limit, 7_200.0), 360e8 + 4.0 * f64::from(1 << 30));
    }

    #[test]
    fn the_settings_of_a_topic_decide_what_it_keeps() {
        let brief =
            [("retention.ms", "10000"), (SEGMENT_KEY, "50000000"), ("file.delete.delay.ms", "0")];
        assert_eq!(stored(&brief, 7_200.0), 311e8);
        assert_eq!(stored(&[("retention.bytes", "-1"), ("retention.ms", "-1")], 7_200.0), 7_200e8);
        assert_eq!(stored(&[("retention.bytes", "1"), (CLEANUP_KEY, "")], 7_200.0), 7_200e8);
    }

    /// Returns the bytes that two partitions retain of a load of 100 MB/s.
    fn stored(settings: &[(&str, &str)], seconds: f64) -> f64 {
        let settings = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let retention = Retention::of(&settings.collect(), &Defaults::default());
        stored_bytes(&[TopicLoad { partitions: 2, bytes_per_s: 1e8, seconds }], retention)
    }
}
