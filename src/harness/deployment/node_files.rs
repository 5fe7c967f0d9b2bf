//! Generates the node files of an experiment's cluster from the workload's settings and the
//! harness's fixed ones. [`super::embedded`] starts the nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use crate::config::defaults;
use crate::config::node::{
    BrokerConfig, ControllerConfig, GroupConfig, LogConfig, OffsetsTopicConfig,
};
use crate::config::storage::StorageConfig;
use crate::kafka::types::{BrokerId, StorePlace, crc};

use super::embedded::Plan;

/// The controllers' loopback address. No outgoing connection uses it as its source address, so none
/// can take a controller's port while the controller is down.
pub const CONTROLLER_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 100);

/// The brokers' loopback address, at which clients find them again after a restart.
pub(super) const BROKER_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 101);

/// The name of broker `id`'s ISR event log in the cluster's folder.
pub(super) fn events_file(id: BrokerId) -> String {
    format!("broker-{id}.events.jsonl")
}

/// Derives a cluster id from the cluster's folder. Each cluster has its own id, so that a node
/// cannot join another run's cluster through a reused port.
fn cluster_id(plan: &Plan<'_>) -> String {
    format!("ackmark-{:08x}", crc::crc32c(plan.folder.as_os_str().as_encoded_bytes()))
}

/// The configuration that all controllers share. A single controller uses it unchanged.
pub(super) fn controller_config(plan: &Plan<'_>) -> ControllerConfig {
    ControllerConfig {
        node_id: BrokerId(defaults::CONTROLLER_NODE_ID),
        cluster_id: cluster_id(plan),
        listen: SocketAddr::from((CONTROLLER_ADDRESS, 0)),
        data_dir: PathBuf::from("controller"),
        session_timeout: plan.settings.session_timeout,
        metadata_append_linger: plan.settings.metadata_append_linger,
        commit_delay: plan.variant.commit_delay,
        election_timeout: plan.settings.controller_election_timeout,
        election: plan.settings.election,
        ..ControllerConfig::plain()
    }
}

/// The addresses in one broker's configuration. The controllers' addresses and the broker's
/// advertised address may be ports of the harness's TCP relay.
pub(super) struct BrokerAddresses {
    pub(super) listen: SocketAddr,
    pub(super) controllers: Vec<SocketAddr>,
    pub(super) advertised: Option<SocketAddr>,
}

pub(super) fn broker_config(
    plan: &Plan<'_>,
    id: BrokerId,
    doors: &BrokerAddresses,
) -> BrokerConfig {
    let settings = &plan.settings.with_preset(plan.preset, plan.durability);
    let plain = BrokerConfig::plain();
    // On this machine, the emulated links stand for the followers' socket buffers.
    let over_network = settings.fetching.filter(|_| plan.hosts.is_some());
    let socket_buffer_bytes = over_network.and_then(|fetching| fetching.socket_buffer_bytes);
    BrokerConfig {
        node_id: id,
        cluster_id: cluster_id(plan),
        listen: doors.listen,
        advertised: doors.advertised,
        data_dir: plan.data_dir(&format!("broker-{id}")),
        controllers: doors.controllers.clone(),
        rack: settings.zones.of(id).map(str::to_owned),
        metrics_listen: usize::try_from(id.0).ok().and_then(|id| plan.metrics_of(id, doors.listen)),
        events_file: Some(PathBuf::from(events_file(id))),
        engine: Some(plan.engine),
        shards: plan.variant.shards,
        idle: plan.variant.idle,
        pin: settings.pin,
        connections_max: plan.connections_max.unwrap_or(plain.connections_max),
        log: LogConfig {
            durability: plan.durability,
            commit_route: settings.commit_route.under(plan.durability),
            commit_pipeline_depth: plan.variant.commit_pipeline_depth,
            segment_bytes: settings.segment_bytes,
            memory_bytes: settings.memory_bytes,
            message_bytes_max: settings.message_bytes_max,
        },
        group: GroupConfig { reconcile: plan.reconciles, ..GroupConfig::plain() },
        offsets_topic: OffsetsTopicConfig {
            replication_factor: settings.replication_factor,
            min_isr: settings.offsets_topic.min_isr,
            partitions: settings.offsets_topic.partitions,
            durability: settings.offsets_topic.durability,
        },
        heartbeat_interval: settings.heartbeat_interval,
        replica_lag_time_max: settings.replica_lag_time_max,
        replica_fetch_wait_max: settings.replica_fetch_wait_max,
        replica_fetch_backoff: settings.replica_fetch_backoff,
        replica_fetch_bytes_max: settings.replica_fetch_bytes_max,
        // Without Kafka's limits, a response grows with the limit for one partition.
        replica_fetch_response_bytes_max: match settings.fetching {
            Some(_) => plain.replica_fetch_response_bytes_max,
            None => (10 * settings.replica_fetch_bytes_max).min(i32::MAX as usize),
        },
        replica_single_fetch: settings.fetching.is_some(),
        replica_socket_buffer_bytes: socket_buffer_bytes.unwrap_or(0) as usize,
        replica_fetch_pipeline: plan.variant.fetch_pipeline,
        replica_serve_followers: plan.variant.serve_followers,
        replica_fetch_depth: settings.fetch_depth,
        undurable_bytes_max: settings.undurable_bytes_max,
        memory_bytes_max: settings.memory_bytes_max,
        replication: plan.variant.replication,
        buckets: Some(match &settings.buckets {
            Some(url) => StorePlace::S3(url.in_run(&plan.folder)),
            None => StorePlace::Folder(PathBuf::from("buckets")),
        }),
        upload_interval: plan.variant.upload_interval,
        upload_bytes_max: settings.upload_bytes_max,
        upload_eager: settings.upload_eager,
        store_profile: plan.variant.store_profile,
        fault_control: plan.fault_control,
        alter_partition: settings.alter_partition(),
        storage: StorageConfig::of(settings, plan.variant.log_layout),
        ..plain
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::*;
    use crate::config::workload::{Fetching, Workload};

    /// Checks the value that a controller parses from its generated configuration file.
    #[test]
    fn controllers_stand_for_election_after_the_workload_s_time() {
        let told = |cluster: &str| {
            let text = format!("name = \"n\"\n[cluster]\n{cluster}\n");
            let workload = Workload::from_text(Path::new("n.toml"), &text).expect("a good one");
            let plan = Plan::plain(&workload, Path::new("ackmark"), PathBuf::new());
            let text = controller_config(&plan).to_toml().expect("an UTF-8 path");
            let file = Path::new("controller.toml");
            ControllerConfig::from_text(file, &text).expect("what was written").election_timeout
        };
        assert_eq!(told("controllers = 3"), Duration::from_secs(1));
        let written = "controllers = 3\ncontroller_election_timeout = \"250ms\"";
        assert_eq!(told(written), Duration::from_millis(250));
    }

    #[test]
    fn only_kafkas_limits_keep_a_response_at_ten_mebibytes() {
        let text = "name = 'n'\n[cluster]\nreplica_fetch_bytes_max = '8MiB'\n";
        let mut workload = Workload::from_text(Path::new("n.toml"), text).unwrap();
        let listen = ([127, 0, 0, 1], 0).into();
        let doors = BrokerAddresses { listen, controllers: Vec::new(), advertised: None };
        for (fetching, expected) in [(None, 80 << 20), (Some(Fetching::KAFKA), 10 << 20)] {
            workload.cluster.fetching = fetching;
            let plan = Plan::plain(&workload, Path::new("ackmark"), PathBuf::new());
            let config = broker_config(&plan, BrokerId(1), &doors);
            assert_eq!(config.replica_fetch_response_bytes_max, expected);
            assert_eq!(config.replica_single_fetch, fetching.is_some());
        }
    }

    #[test]
    fn brokers_get_each_of_the_workload_s_times() {
        let text = "name = 'n'\n[cluster]\nheartbeat_interval = '101ms'\nreplica_fetch_wait_max = '102ms'\n\
                    replica_fetch_backoff = '103ms'\nreplica_lag_time_max = '1004ms'\n";
        let workload = Workload::from_text(Path::new("n.toml"), text).unwrap();
        let plan = Plan::plain(&workload, Path::new("ackmark"), PathBuf::new());
        let doors = BrokerAddresses {
            listen: ([127, 0, 0, 1], 0).into(),
            controllers: Vec::new(),
            advertised: None,
        };
        let config = broker_config(&plan, BrokerId(1), &doors);
        let times = [
            config.heartbeat_interval,
            config.replica_fetch_wait_max,
            config.replica_fetch_backoff,
            config.replica_lag_time_max,
        ];
        assert_eq!(times, [101, 102, 103, 1004].map(Duration::from_millis));
    }
}
