//! Tests that node files read back as they were written, and the errors for invalid ones.

use std::time::Duration;

use super::*;
use crate::kafka::types::{Flush, LogLayout, Preparation};

fn broker() -> BrokerConfig {
    let text = r#"
        node_id = 1
        cluster_id = "c"
        listen = "127.0.0.1:0"
        advertised = "127.0.0.2:9092"
        data_dir = "broker-1"
        controllers = "127.0.0.1:9093"
        alter_partition_batched = false
        events_file = "events.jsonl"
        [log]
        durability = "page-cache-flush"
        flush_messages = 7
        flush_interval = "1m30s"
        layout = "journal"
        segment_preparation = "zero-fill"
        journal_directory = "journal-1"
        journal_bytes = "4MiB"
        group_commit = "whole"
        write_back = "paced"
        stripe_brokers = 5
        [group]
        size_max = 7
        [offsets_topic]
        partitions = 8
        durability = "fsync"
    "#;
    BrokerConfig::from_text(Path::new("/run/broker.toml"), text).expect("a good file")
}

#[test]
fn a_broker_file_reads_back_as_it_was_written() {
    let broker = broker();
    assert_eq!(broker.data_dir, Path::new("/run/broker-1"));
    assert_eq!(broker.events_file.as_deref(), Some(Path::new("/run/events.jsonl")));
    let flush = Flush { messages: 7, interval: Duration::from_secs(90) };
    assert_eq!(broker.log.durability, DurabilityMode::PageCacheFlush(flush));
    assert_eq!(broker.engine, None);
    let policy = AlterPartitionPolicy { single_flight: true, batched: false };
    assert_eq!(broker.alter_partition, policy);
    let storage = StorageConfig {
        layout: LogLayout::Journal,
        preparation: Some(Preparation::ZeroFill),
        journal_directory: Some("/run/journal-1".into()),
        journal_file_bytes: crate::config::storage::JOURNAL_FILE_BYTES,
        group_commit: crate::kafka::types::GroupCommit::Whole,
        write_back: crate::kafka::types::WriteBack::Paced,
        stripe_brokers: 5,
    };
    assert_eq!(broker.storage, storage);

    assert_eq!((broker.group.size_max, broker.offsets_topic.partitions), (7, 8));
    assert_eq!(broker.offsets_log().durability, DurabilityMode::Fsync);

    let text = broker.to_toml().expect("an UTF-8 path");
    let again = BrokerConfig::from_text(Path::new("/run/broker.toml"), &text);
    assert_eq!(again.expect("what was written"), broker);
}

#[test]
fn a_broker_file_keeps_its_engine_or_the_lack_of_one() {
    for engine in Engine::ALL.map(|(_, engine)| Some(engine)).into_iter().chain([None]) {
        let text = BrokerConfig { engine, ..broker() }.to_toml().unwrap();
        assert_eq!(BrokerConfig::from_text(Path::new("b"), &text).unwrap().engine, engine);
    }
}

#[test]
fn a_controller_file_reads_back_as_it_was_written() {
    let text = "node_id = 100\ncluster_id = \"c\"\nlisten = \"[::1]:9093\"\ndata_dir = \"/d\"\n";
    let file = Path::new("/run/controller.toml");
    let controller = ControllerConfig::from_text(file, text).expect("a good file");
    assert_eq!(controller.session_timeout, Duration::from_secs(9));
    let text = controller.to_toml().expect("an UTF-8 path");
    let again = ControllerConfig::from_text(file, &text);
    assert_eq!(again.expect("what was written"), controller);
    assert_eq!(controller.election, ElectionConfig::plain());
}

#[test]
fn errors_name_place_key_value_and_what_is_allowed() {
    let text = "node_id = 1\ncluster_id = \"c\"\nlisten = \"localhost\"\n";
    let error = BrokerConfig::from_text(Path::new("b.toml"), text).expect_err("a bad address");
    assert_eq!(
        error.to_string(),
        "b.toml:3:10: listen = \"localhost\": must be an IP address and a port, such as \
         \"127.0.0.1:9092\""
    );
}

#[test]
fn an_address_that_nobody_can_connect_to_is_not_advertised() {
    let read = |listen: &str, more: &str| {
        let text = format!(
            "node_id = 1\ncluster_id = \"c\"\nlisten = \"{listen}\"\n{more}data_dir = \"d\"\n\
             controllers = \"127.0.0.1:1\"\n[log]\ndurability = \"page-cache\"\n"
        );
        BrokerConfig::from_text(Path::new("/run/b.toml"), &text)
    };
    for everywhere in ["0.0.0.0:9092", "[::]:9092"] {
        let said = read(everywhere, "").expect_err("no address to tell").to_string();
        let place = format!("/run/b.toml:3:10: listen = \"{everywhere}\": ");
        assert!(said.starts_with(&place) && said.contains("set advertised"), "{said}");
        read(everywhere, "advertised = \"127.0.0.2:9092\"\n").expect("one that can be told");
    }
    for nowhere in ["0.0.0.0:9092", "[::]:9092", "127.0.0.1:0"] {
        let advertised = format!("advertised = \"{nowhere}\"\n");
        let said = read("127.0.0.1:9092", &advertised).expect_err(nowhere).to_string();
        assert!(said.contains("advertised") && said.contains("others can connect to"), "{said}");
    }
}

#[test]
fn a_quorum_is_written_as_kafka_writes_it() {
    let read = |voters: &str| {
        let text = format!(
            "node_id = 100\ncluster_id = \"c\"\nlisten = \"127.0.0.1:1\"\n\
             data_dir = \"d\"\nvoters = \"{voters}\"\n"
        );
        ControllerConfig::from_text(Path::new("/run/controller.toml"), &text)
    };
    let three = "100@127.0.0.1:1, 101@127.0.0.1:2,102@[::1]:3";
    let controller = read(three).expect("three voters");
    let ids: Vec<i32> = controller.voters.iter().map(|(id, _)| id.0).collect();
    assert_eq!(ids, [100, 101, 102]);
    let again = controller.to_toml().expect("an UTF-8 path");
    let again = ControllerConfig::from_text(Path::new("/run/controller.toml"), &again);
    assert_eq!(again.expect("what was written"), controller);

    for bad in [
        "",
        "100",
        "100@x",
        "101@127.0.0.1:1",
        "100@127.0.0.1:1,101@127.0.0.1:2",
        "100@127.0.0.1:1,100@127.0.0.1:2,101@127.0.0.1:3",
        "-1@127.0.0.1:1",
    ] {
        let error = read(bad).expect_err(bad).to_string();
        assert!(error.contains("voters") && error.contains("one or three"), "{error}");
    }
}

#[test]
fn a_new_node_s_file_says_what_must_be_said_and_can_be_added_to() {
    let listen = "127.0.0.1:9092".parse().expect("an address");
    let node =
        NewNode { node_id: BrokerId(1), cluster_id: "c\"d", listen, data_dir: Path::new("d") };
    let text = node.broker(&[listen], 3, DurabilityMode::PageCache).expect("an UTF-8 path");
    let read = |text: &str| BrokerConfig::from_text(Path::new("/run/broker.toml"), text);
    let broker = read(&text).expect("what was written");
    assert_eq!((broker.cluster_id.as_str(), broker.controllers.clone()), ("c\"d", vec![listen]));
    assert_eq!(broker.log.durability, DurabilityMode::PageCache);
    let more = read(&format!("shards = 3\n{text}")).expect("a key that was not there");
    assert_eq!(more.shards, 3);

    assert_eq!(more.offsets_topic, OffsetsTopicConfig::plain());
    let alone = node.broker(&[listen], 1, DurabilityMode::PageCache).expect("an UTF-8 path");
    let alone = read(&alone).expect("what was written").offsets_topic;
    assert_eq!((alone.replication_factor, alone.min_isr), (1, 1));

    let controller = |voters: &[(BrokerId, SocketAddr)]| {
        let text = node.controller(voters).expect("an UTF-8 path");
        let added = format!("session_timeout = \"2s\"\n{text}");
        ControllerConfig::from_text(Path::new("/run/controller.toml"), &added).expect("both")
    };
    assert_eq!(controller(&[]).voters, []);
    assert_eq!(controller(&[]).session_timeout, Duration::from_secs(2));
    let three = [1, 2, 3].map(|id| (BrokerId(id), listen));
    assert_eq!(controller(&three).voters, three);
}
