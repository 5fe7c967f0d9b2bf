//! Real brokers on each engine, with responses that are large and load that does not end.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use ackmark::internals::types::{Acks, DurabilityMode, Engine, PartitionId};
use ackmark::internals::wire::{Request, Response};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};

use crate::client::{ask, command, produce_to, wait_for};
use crate::cluster::{Cluster, Shape, wait};

const ENGINES: &[Engine] = &[
    Engine::Uring,
    #[cfg(feature = "glommio")]
    Engine::Glommio,
];

/// Creates topic `t`, whose partitions broker 1 leads and broker 2 follows.
fn create(cluster: &Cluster, partitions: i32) {
    let replicas = vec!["1:2"; partitions as usize].join(",");
    let create = ["topics", "--create", "--topic", "t", "--replica-assignment", &replicas];
    command(cluster.address(1), &[&create[..], &["--config", "min.insync.replicas=1"]].concat());
    for partition in (0..partitions).map(PartitionId) {
        wait_for("a leader", || {
            produce_to(cluster.address(1), ("t", partition), Acks::All, "").ok()
        });
    }
}

#[test]
fn a_follower_takes_responses_above_its_limit_on_requests() {
    for &engine in ENGINES {
        let mut cluster =
            Cluster::start(Shape { engine, ..Shape::steady(DurabilityMode::PageCache) });
        create(&cluster, 4);
        cluster.stop_broker(2);
        for partition in (0..4).map(PartitionId) {
            produce_to(cluster.address(1), ("t", partition), Acks::All, &"x".repeat(900_000))
                .unwrap();
        }
        cluster.configure_broker(2, |config| config.request_bytes_max = 2 << 20);
        cluster.restart_broker(2);
        wait("full ISRs", || {
            cluster.partitions(1, "t").iter().all(|it| it["isr"].as_array().unwrap().len() == 2)
        });
    }
}

/// Some sync is always in flight: first on the follower, then on the leader that has no successor.
#[test]
fn brokers_with_slow_disks_stop_while_the_load_goes_on() {
    const PARTITIONS: i32 = 16;
    const PACE: Duration = Duration::from_millis(20);
    for &engine in ENGINES {
        let shape = Shape {
            engine,
            shards: 2,
            fault_control: true,
            ..Shape::steady(DurabilityMode::Fsync)
        };
        let mut cluster = Cluster::start(shape);
        create(&cluster, PARTITIONS);
        let (leader, produced) = (cluster.address(1), &AtomicUsize::new(0));
        thread::scope(|scope| {
            // The load ends when these are dropped, also by a panic.
            let mut producers = Vec::new();
            for partition in (0..PARTITIONS).map(PartitionId) {
                let (producer, running) = mpsc::channel::<()>();
                producers.push(producer);
                scope.spawn(move || {
                    while running.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
                        let result = produce_to(leader, ("t", partition), Acks::Leader, "value");
                        produced.fetch_add(result.is_ok().into(), Ordering::Relaxed);
                    }
                });
            }
            for id in [2, 1] {
                cluster.order_broker(id, "disk slow-sync 300000");
                let before = produced.load(Ordering::Relaxed);
                wait("load", || produced.load(Ordering::Relaxed) > before + 50);
                cluster.stop_broker(id);
                assert!(cluster.data_dir(id).join(".kafka_cleanshutdown").exists());
            }
        });
    }
}

#[test]
fn one_request_creates_a_limited_number_of_partitions() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let topic = |number: i32| {
        let name = TopicName(format!("t{number}").into());
        CreatableTopic::default()
            .with_name(name)
            .with_num_partitions(10_000)
            .with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_topics((0..28).map(topic).collect());
    let request = Request::CreateTopics(request.with_validate_only(true));
    let response = ask(cluster.controller_address(), 7, &request);
    let Some(Response::CreateTopics(response)) = response else { panic!("{response:?}") };
    let messages = response.topics.iter().filter_map(|topic| topic.error_message.as_deref());
    assert_eq!(messages.filter(|message| message.contains("one request may")).count(), 2);
}
