//! Things that are replaced under the same name, on real processes: disks, topics, damaged logs,
//! controllers.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use ackmark::internals::client::blocking::Client;
use ackmark::internals::client::settings::Whose;
use ackmark::internals::types::{Acks, DurabilityMode, Offset, PartitionId};

use crate::client::{
    ackmark, command, committed_values, fetch, produce, try_command_json, wait_for,
};
use crate::cluster::{Cluster, Shape, wait};
use crate::faults::run_workload;

fn start() -> Cluster {
    Cluster::start(Shape { shards: 2, ..Shape::plain(DurabilityMode::PageCache) })
}

fn create(cluster: &Cluster, topic: &str, value: &str) {
    let create = ["topics", "--create", "--topic", topic, "--replica-assignment", "1:2:3"];
    command(cluster.address(1), &create);
    wait_for("the first record", || produce(cluster.address(1), topic, Acks::All, value).ok());
}

/// The leader of `t`, once `broker` sees all three replicas in sync.
fn leader(cluster: &Cluster, broker: i32) -> SocketAddr {
    wait_for("a leader and a full ISR", || {
        let partition = cluster.partitions(broker, "t").remove(0);
        let leader = partition["leader"].as_i64()?;
        (partition["isr"].as_array()?.len() == 3).then(|| cluster.address(leader as i32))
    })
}

fn values(leader: SocketAddr) -> Vec<String> {
    wait_for("records", || committed_values(leader, "t").filter(|values| !values.is_empty()))
}

#[test]
fn a_partition_outlives_all_three_of_its_disks() {
    let mut cluster = start();
    create(&cluster, "t", "kept");
    for id in 1..=3 {
        cluster.stop_broker(id);
        fs::remove_dir_all(cluster.data_dir(id)).unwrap();
        cluster.restart_broker(id);
        assert_eq!(values(leader(&cluster, id)), ["kept"]);
    }
}

#[test]
fn standby_controllers_with_empty_disks_are_refilled_and_can_take_over() {
    let shape = Shape { controllers: 3, ..Shape::steady(DurabilityMode::PageCache) };
    let mut cluster = Cluster::start(shape);
    create(&cluster, "t", "value");
    let active = cluster.active_controller();
    let set_min_isr = |cluster: &Cluster, to: usize| {
        let value = [("min.insync.replicas".to_owned(), to.to_string())];
        wait_for("a metadata change", || {
            let client = Client::connect(&cluster.address(1).to_string(), Duration::from_secs(5));
            client.ok()?.alter_settings(Whose::Topic("t"), &value, &[]).ok()
        });
    };
    for step in 1..=2 {
        cluster.replace_controller_disk((active + step) % 3);
        set_min_isr(&cluster, 1 + step);
        wait("all voters to have the log", || cluster.is_settled());
    }
    cluster.kill_active_controller();
    set_min_isr(&cluster, 1);
}

#[test]
fn a_broker_that_was_away_drops_deleted_topics_and_serves_a_recreated_one() {
    let mut cluster = start();
    create(&cluster, "t", "old");
    create(&cluster, "gone", "old");
    cluster.stop_broker(3);
    assert!(cluster.data_dir(3).join("gone-0").exists());
    for topic in ["t", "gone"] {
        command(cluster.address(1), &["topics", "--delete", "--topic", topic]);
    }
    create(&cluster, "t", "new");
    cluster.restart_broker(3);
    leader(&cluster, 3);
    assert!(!cluster.data_dir(3).join("gone-0").exists());
    cluster.stop_broker(1);
    cluster.stop_broker(2);
    assert_eq!(values(cluster.address(3)), ["new"]);
}

#[test]
fn a_broker_behind_the_start_of_the_metadata_log_loads_the_snapshot() {
    let steady = Shape::steady(DurabilityMode::PageCache);
    let mut cluster = Cluster::start(Shape { shards: 2, snapshot_interval: Some(20), ..steady });
    create(&cluster, "t", "kept");
    create(&cluster, "gone", "old");
    wait("its log", || cluster.data_dir(3).join("gone-0").exists());
    cluster.pause_broker(3, true);
    let timeout = Duration::from_secs(60);
    let mut client = Client::connect(&cluster.address(1).to_string(), timeout).unwrap();
    for change in 0..100 {
        let value = [("retention.bytes".to_owned(), (1_000_000_000 + change).to_string())];
        client.alter_settings(Whose::Topic("t"), &value, &[]).unwrap();
        if change == 10 {
            command(cluster.address(1), &["topics", "--delete", "--topic", "gone"]);
        }
    }
    cluster.pause_broker(3, false);
    wait("the deleted topic's log to go", || !cluster.data_dir(3).join("gone-0").exists());
    assert!(cluster.said_by_broker(3).contains("loading its snapshot"));
    [1, 2].into_iter().for_each(|id| cluster.stop_broker(id));
    assert_eq!(values(cluster.address(3)), ["kept"]);
}

#[test]
fn the_followers_of_a_new_partition_report_no_truncation() {
    let cluster = start();
    create(&cluster, "t", "value");
    for log in [1, 2, 3].map(|id| cluster.said_by_broker(id)) {
        assert!(!log.contains("truncating"), "{log}");
    }
}

/// Its registration is refused until the session of the killed process has expired.
#[test]
fn the_first_response_of_a_restarted_broker_knows_the_topics() {
    let mut cluster = start();
    create(&cluster, "t", "value");
    cluster.kill_broker(3);
    cluster.restart_broker(3);
    assert_eq!(cluster.partitions(3, "t").len(), 1);
}

#[test]
fn a_flipped_bit_is_named_and_never_served_and_the_log_is_rebuilt() {
    let cluster = start();
    let large = "x".repeat(600_000);
    create(&cluster, "t", &large);
    for _ in 0..9 {
        produce(cluster.address(1), "t", Acks::All, &large).unwrap();
    }
    let segment = "t-0/00000000000000000000.log";
    let file = fs::File::options().write(true).open(cluster.data_dir(1).join(segment)).unwrap();
    file.write_all_at(b"y", 1000).unwrap();
    assert!(fetch(cluster.address(1), "t", PartitionId(0), Offset::ZERO).is_none());
    assert!(values(cluster.address(2))[0] == large);
    leader(&cluster, 2);
    let log = cluster.said_by_broker(1);
    assert_eq!(
        log.lines().filter(|it| it.contains("damaged") && it.contains(segment)).count(),
        1,
        "{log}"
    );
    let elect =
        ["elect-leaders", "--topic", "t", "--partition", "0", "--election-type", "preferred"];
    command(cluster.address(2), &elect);
    assert!(values(cluster.address(1))[0] == large);
}

#[test]
fn a_port_that_another_broker_has_is_refused() {
    let cluster = start();
    let file = cluster.data_dir(9).with_extension("toml");
    let text = format!(
        "node_id = 9\ncluster_id = \"other\"\nlisten = \"{}\"\ndata_dir = \"broker-9\"\n\
         controllers = \"{}\"\nlog.durability = \"page-cache\"\n",
        cluster.address(1),
        cluster.controller_address()
    );
    fs::write(&file, text).unwrap();
    let refused = ackmark(&["broker", "--config", file.to_str().unwrap()]);
    let errors = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && errors.contains("Address already in use"), "{errors}");
}

#[test]
fn a_foreign_controller_is_ignored_and_an_empty_one_costs_no_log() {
    let mut cluster = start();
    let describe = ["topics", "--describe", "--topic", "t"];
    command(
        cluster.address(1),
        &["topics", "--create", "--topic", "t", "--replica-assignment", "1"],
    );
    wait_for("a record", || produce(cluster.address(1), "t", Acks::All, "kept").ok());
    let data = cluster.kill_controllers().remove(0);
    let (backup, file) = (data.with_extension("backup"), data.with_extension("toml"));
    let own = fs::read_to_string(&file).unwrap();
    fs::rename(&data, &backup).unwrap();
    fs::write(&file, own.replace("\"test\"", "\"other\"")).unwrap();
    cluster.restart_controller(0);
    wait("the report", || cluster.said_by_broker(1).contains("belongs to another cluster"));
    assert_eq!(values(cluster.address(1)), ["kept"]);

    fs::write(&file, own).unwrap();
    for is_restored in [false, true] {
        (1..=3).for_each(|id| cluster.kill_broker(id));
        cluster.kill_controllers();
        fs::remove_dir_all(&data).unwrap();
        if is_restored {
            fs::rename(&backup, &data).unwrap();
        }
        cluster.restart_controller(0);
        cluster.restart_broker(1);
        if !is_restored {
            wait("the report", || cluster.said_by_broker(1).contains("does not continue"));
        }
        assert_eq!(try_command_json(cluster.address(1), &describe).is_some(), is_restored);
        assert!(cluster.data_dir(1).join("t-0").exists());
    }
    assert_eq!(values(cluster.address(1)), ["kept"]);
}

#[test]
fn a_run_replaces_a_disk_and_a_topic_and_loses_nothing() {
    let ended = run_workload(
        r#"name = "t"
        cluster = { segment_bytes = "2MiB", session_timeout = "1s", heartbeat_interval = "100ms" }
        load = { warmup = "100ms", duration = "4s", repeats = 1, request_timeout = "1s" }
        matrix = { acks = ["all"], durability = ["page-cache"], rate = ["200/s"], record_bytes = [100] }
        [[fault]]
        kind = "replace-disk"
        target = "broker-3"
        at = "200ms"
        for = "100ms"
        [[fault]]
        kind = "recreate-topic"
        target = "broker-2"
        at = "2s"
        for = "100ms"
        "#,
    );
    let result = ended.result();
    let repeat = &result.cells[0].repeats[0];
    for done in ["replaced by an empty one", "deleted and created again"] {
        assert!(
            repeat.events.iter().any(|event| event.what.ends_with(done)),
            "{:#?}",
            repeat.events
        );
    }
    let check = repeat.check.as_ref().unwrap();
    assert!(check.acknowledged > 0 && check.lost == 0, "{check:?}");
}

/// Damages the block that a truncation rewrote, as a power loss at that moment could.
#[test]
fn records_in_a_block_that_a_truncation_tears_come_back_from_the_leader() {
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::Fsync));
    let create =
        "topics --create --topic t --replica-assignment 1:2 --config min.insync.replicas=2";
    command(cluster.address(1), &create.split(' ').collect::<Vec<_>>());
    wait_for("a record", || produce(cluster.address(1), "t", Acks::All, "kept").ok());
    cluster.stop_broker(2);
    wait_for("a record", || produce(cluster.address(1), "t", Acks::Leader, "dropped").ok());
    cluster.stop_broker(1);
    cluster.restart_broker(2);
    wait("the other leader", || cluster.partitions(2, "t")[0]["leader"] == 2);
    let rejoin = |cluster: &mut Cluster| {
        cluster.restart_broker(1);
        wait("the ISR", || cluster.partitions(1, "t")[0]["isr"].as_array().unwrap().len() == 2);
    };
    rejoin(&mut cluster);
    assert!(cluster.said_by_broker(1).contains("truncating"));
    cluster.kill_broker(1);
    let segment = cluster.data_dir(1).join("t-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[30..60].fill(0x55);
    fs::write(&segment, bytes).unwrap();
    rejoin(&mut cluster);
    assert!(cluster.said_by_broker(1).contains("log end offset 0"));
    let elect = "elect-leaders --election-type preferred --topic t --partition 0";
    command(cluster.address(1), &elect.split(' ').collect::<Vec<_>>());
    assert_eq!(values(cluster.address(1)), ["kept"]);
}
