//! A broker on a small file system of its own, mounted in a namespace.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

use ackmark::internals::faults::loop_disk::{LoopDisk, enter_mount_namespace};
use ackmark::internals::record::BatchBuilder;
use ackmark::internals::storage::default_route;
use ackmark::internals::types::{Acks, DurabilityMode, ErrorCode, LogLayout};

use crate::client::{command, committed_values, produce, wait_for};
use crate::cluster::{Cluster, Shape, wait};
use crate::log_rules::{list_offset, produce_batch};

/// Without this file, as after an upgrade, a full disk keeps logs from being opened.
const RESERVE: &str = "disk-reserve";

/// Runs `test` with broker 1 on an empty ext4 of 32 MiB, where it has the `partitions` of topic `t`.
fn on_small_disk(shape: Shape, partitions: usize, test: impl FnOnce(&mut Cluster)) {
    if let Err(error) = enter_mount_namespace() {
        return eprintln!("SKIPPED: {error}");
    }
    let mut cluster = Cluster::start(shape);
    cluster.stop_broker(1);
    let data_dir = cluster.data_dir(1);
    let _disk = LoopDisk::create(&data_dir.with_extension("image"), &data_dir, 32 << 20).unwrap();
    cluster.restart_broker(1);
    create(&cluster, "t", partitions);
    wait_for("a leader", || list_offset(cluster.address(1), -1));
    test(&mut cluster);
    cluster.kill_broker(1);
}

fn create(cluster: &Cluster, topic: &str, partitions: usize) {
    let replicas = vec!["1"; partitions].join(",");
    let create = ["topics", "--create", "--topic", topic, "--replica-assignment", &replicas];
    wait_for("the topic", || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
        command.args(create).args(["--config", "min.insync.replicas=1", "--bootstrap"]);
        command.arg(cluster.address(2).to_string()).output().unwrap().status.success().then_some(())
    });
}

/// Creates a file that takes every free block.
fn fill(path: &Path) {
    let file = File::create(path).unwrap();
    let mut length = 0;
    for step in [1 << 20, 1 << 10, 1 << 10] {
        // A sync gives back what the file system held for delayed allocations.
        rustix::fs::syncfs(&file).unwrap();
        while rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), length, step)
            .is_ok()
        {
            length += step;
        }
    }
}

#[test]
fn first_records_of_many_partitions_do_not_reserve_the_whole_disk() {
    on_small_disk(Shape::plain(DurabilityMode::Fsync), 60, |cluster| {
        let mut batch = BatchBuilder::default();
        batch.start(0);
        batch.push(0, None, b"value");
        assert_eq!(produce_batch(cluster.address(1), 60, &batch.finish()), [ErrorCode::None; 60]);
    });
}

#[test]
fn a_direct_mode_starts_on_a_full_disk_and_removes_a_deleted_topic() {
    on_small_disk(Shape::plain(DurabilityMode::DirectDsync), 1, |cluster| {
        create(cluster, "large", 1);
        for topic in ["t", "large"] {
            wait_for(topic, || produce(cluster.address(1), topic, Acks::All, "value").ok());
        }
        cluster.stop_broker(1);
        fs::remove_file(cluster.data_dir(1).join(RESERVE)).unwrap();
        // Temporary files of logs are not part of what a clean stop vouches for.
        fill(&cluster.data_dir(1).join("large-0/filler.tmp"));
        command(cluster.address(2), &["topics", "--delete", "--topic", "large"]);
        cluster.restart_broker(1);
        wait_for("the other topic", || produce(cluster.address(1), "t", Acks::All, "value").ok());
        let names = fs::read_dir(cluster.data_dir(1)).unwrap().map(|it| it.unwrap().file_name());
        let names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        assert!(!names.iter().any(|it| it.ends_with(".tmp") || it == "large-0"), "{names:?}");
        assert!(cluster.said_by_broker(1).contains("No space left"));
    });
}

#[test]
fn a_partition_that_a_full_disk_kept_closed_is_served_once_there_is_space() {
    on_small_disk(Shape::plain(DurabilityMode::DirectDsync), 1, |cluster| {
        wait_for("a record", || produce(cluster.address(1), "t", Acks::All, "before").ok());
        cluster.stop_broker(1);
        fs::remove_file(cluster.data_dir(1).join(RESERVE)).unwrap();
        let filler = cluster.data_dir(1).join("filler");
        fill(&filler);
        cluster.restart_broker(1);
        wait("the log line", || cluster.said_by_broker(1).contains("t-0: not served"));
        fs::remove_file(filler).unwrap();
        wait_for("a record", || produce(cluster.address(1), "t", Acks::All, "after").ok());
        assert_eq!(committed_values(cluster.address(1), "t").unwrap()[0], "before");
        assert_eq!(list_offset(cluster.address(1), -1), Some(2));
        cluster.stop_broker(1);
        assert!(cluster.data_dir(1).join(".kafka_cleanshutdown").exists());
        cluster.restart_broker(1);
    });
}

#[test]
fn lowering_retention_frees_a_full_disk_also_after_a_kill() {
    let journaled = |mode| Shape {
        write_path: Some((default_route(mode), LogLayout::Journal)),
        ..Shape::plain(mode)
    };
    for (shape, setting, is_killed) in [
        (Shape::plain(DurabilityMode::PageCache), "retention.bytes=1000000", false),
        (Shape::plain(DurabilityMode::Fsync), "retention.ms=1", false),
        (Shape::plain(DurabilityMode::DirectDsync), "retention.bytes=1000000", true),
        (journaled(DurabilityMode::DirectDsync), "retention.ms=1", true),
    ] {
        on_small_disk(shape, 1, |cluster| {
            let append = |cluster: &Cluster| {
                produce(cluster.address(1), "t", Acks::All, &"x".repeat(500_000))
            };
            for _ in 0..17 {
                append(cluster).unwrap();
            }
            if is_killed {
                // The clean stop frees what is preallocated, which recovery could use otherwise.
                cluster.stop_broker(1);
                cluster.restart_broker(1);
                wait_for("a leader", || list_offset(cluster.address(1), -1));
                cluster.kill_broker(1);
                fill(&cluster.data_dir(1).join("filler"));
                cluster.restart_broker(1);
                assert_eq!(wait_for("a leader", || list_offset(cluster.address(1), -1)), 17);
                assert_eq!(append(cluster), Err(ErrorCode::KafkaStorageError));
            } else {
                // A fallocate that is in progress would take each block that the reserve releases.
                cluster.pause_broker(1, true);
                fill(&cluster.data_dir(1).join("filler"));
                cluster.pause_broker(1, false);
            }
            command(
                cluster.address(2),
                &["topics", "--alter", "--topic", "t", "--config", setting],
            );
            wait("free space", || {
                assert!(cluster.is_running(1), "{}", cluster.said_by_broker(1));
                let disk = rustix::fs::statvfs(cluster.data_dir(1)).unwrap();
                disk.f_bavail * disk.f_frsize > 3 << 20
            });
            assert_eq!(wait_for("an append", || append(cluster).ok()).0, 17);
            assert_eq!(fs::metadata(cluster.data_dir(1).join(RESERVE)).unwrap().len(), 1 << 20);
        });
    }
}

#[test]
fn a_leader_on_a_full_disk_hands_over_and_returns_once_there_is_space() {
    on_small_disk(Shape::plain(DurabilityMode::Fsync), 1, |cluster| {
        let create = "topics --create --topic r --replica-assignment 1:2:3";
        command(cluster.address(1), &create.split(' ').collect::<Vec<_>>());
        wait_for("the leader", || committed_values(cluster.address(1), "r"));
        let filler = cluster.data_dir(1).join("filler");
        fill(&filler);
        let append = |id| produce(cluster.address(id), "r", Acks::All, "value");
        assert_eq!(append(1), Err(ErrorCode::KafkaStorageError));
        wait_for("the next leader", || append(2).ok());
        let in_sync = || cluster.partitions(2, "r")[0]["isr"].as_array().unwrap().len();
        assert_eq!(in_sync(), 2);
        fs::remove_file(filler).unwrap();
        wait("its return", || in_sync() == 3);
    });
}

#[test]
fn removing_a_killed_runs_folder_spares_what_is_mounted_in_it() {
    if let Err(error) = enter_mount_namespace() {
        return eprintln!("SKIPPED: {error}");
    }
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let [left, foreign] = ["ackmark-run-1", "foreign"].map(|name| root.path().join(name));
    let (mount_point, marker) = (left.join("nodes/mounted"), left.join(".ackmark-owner"));
    [&mount_point, &foreign].into_iter().for_each(|path| fs::create_dir_all(path).unwrap());
    let files = [left.join("nodes/file"), foreign.join("file")];
    files.iter().for_each(|file| fs::write(file, "records").unwrap());
    let inode = File::create(&marker).unwrap().metadata().unwrap().ino();
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    fs::write(marker, format!("temporary folder ackmark-run-1\ninode {inode}\nboot {boot}"))
        .unwrap();
    let mounted = Command::new("mount").arg("--bind").args([&foreign, &mount_point]).status();
    assert!(mounted.unwrap().success());

    let mut probe = Command::new(env!("CARGO_BIN_EXE_ackmark"));
    let mut probe = probe.arg("probe").arg(root.path()).stderr(Stdio::piped()).spawn().unwrap();
    let said = BufReader::new(probe.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    probe.kill().unwrap();
    probe.wait().unwrap();
    assert!(Command::new("umount").arg(mount_point).status().unwrap().success());
    assert!(said.contains("nodes/mounted is a mount point"), "{said}");
    assert_eq!(files.map(|file| file.exists()), [false, true]);
}
