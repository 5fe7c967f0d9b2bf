//! Tests on sysfs trees that `make test-nvme` recorded.

use super::*;
use crate::harness::machine::tests::sysfs_tree;

const LINUX_6_1: &str = include_str!("../../../../fixtures/sysfs/linux-6.1.txt");
const LINUX_6_12: &str = include_str!("../../../../fixtures/sysfs/linux-6.12.txt");

/// Returns the facts, the effective cache mode and the counters of the device `name` in a recorded
/// sysfs `listing`.
fn read(listing: &str, name: &str) -> (DeviceFacts, String, DeviceCounters) {
    let tree = sysfs_tree(listing);
    let sysfs = Sysfs(tree.path());
    let node = sysfs.by_name(name).unwrap();
    let facts = DeviceFacts::from_node(sysfs, &node);
    let cache = facts.write_cache_in(sysfs).unwrap();
    (facts, cache, DeviceCounters::from_node(sysfs, &node).unwrap())
}

#[test]
fn multipath_md_and_dm_are_nvme_and_their_flushes_are_counted() {
    for (listing, name, writes, flushes, expected_cache) in [
        (LINUX_6_1, "nvme8n1", 366, 122, "write back"),
        // With NVMe multipath on Linux 6.1, the visible device counts nothing.
        (LINUX_6_1, "nvme0n1", 692, 126, "write back"),
        (LINUX_6_1, "md0", 890, 2 * 123, "write back"),
        (LINUX_6_1, "dm-0", 1008, 2 * 123, "write back"),
        (LINUX_6_1, "md1", 891, 0, "write through"),
        // With NVMe multipath on Linux 6.12, the visible device counts writes but no flushes.
        (LINUX_6_12, "nvme3n1", 762, 139, "write back"),
        (LINUX_6_12, "dm-0", 1087, 2 * 140, "write back"),
        (LINUX_6_12, "md1", 957, 0, "write through"),
    ] {
        let (facts, cache, counters) = read(listing, name);
        assert!(facts.is_nvme() && !facts.is_virtual(), "{facts:?}");
        assert_eq!(facts.driver.as_deref(), Some("nvme"), "{name}");
        assert_eq!(facts.model.as_deref(), Some("QEMU NVMe Ctrl"), "{name}");
        assert_eq!(cache, expected_cache, "{name}");
        assert_eq!((counters.writes, counters.flushes), (writes, Some(flushes)), "{name}");
    }
}

#[test]
fn the_mapper_name_of_a_btrfs_mount_leads_to_its_device() {
    let tree = sysfs_tree(LINUX_6_1);
    let name = |source| Sysfs(tree.path()).by_source(source).map(|node| file_name(&node));
    assert_eq!(name("/dev/mapper/pool").as_deref(), Some("dm-1"));
    assert_eq!(name("/dev/md0").as_deref(), Some("md0"));
    assert_eq!((name("/dev/mapper/absent"), name("tmpfs")), (None, None));
}

#[test]
fn two_partitions_of_a_multipath_drive_count_its_flushes_once() {
    let mut listing = LINUX_6_1.to_owned();
    for name in ["nvme0n1p1", "nvme0n1p2"] {
        let node = format!("devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1/{name}");
        listing += &format!(
            "class/block/{name} -> ../../{node}\n{node}/partition = 1\n\
             class/block/dm-1/slaves/{name} -> ../../../../../{node}\n"
        );
    }
    assert_eq!(read(&listing, "nvme0n1p2").2.flushes, Some(126));
    assert_eq!(read(&listing, "dm-1").2.flushes, Some(120 + 126));
}

#[test]
fn one_different_member_decides_for_the_array() {
    let with = |line: &str| read(&format!("{LINUX_6_1}class/block/nvme5n1/{line}"), "md1");
    assert_eq!(with("queue/write_cache = write back").1, "write back");
    assert_eq!(with("queue/iostats = 0").2.flushes, None);
    let (mixed, ..) = with("device/driver -> ../virtio_blk");
    assert!(!mixed.is_nvme() && mixed.is_virtual(), "{mixed:?}");
}

#[test]
fn a_scsi_disk_is_virtual_by_its_adapter_or_its_model() {
    for (adapter, model, expected) in [
        ("virtio_scsi", "PersistentDisk", true),
        ("hv_storvsc", "Virtual Disk", true),
        ("mptspi", "Virtual disk", true),
        ("mpt3sas", "MZILT3T8HBLS", false),
    ] {
        let disk = "devices/adapter/host0/target0:0:0/0:0:0:0";
        let tree = sysfs_tree(&format!(
            "class/block/sda -> ../../{disk}/block/sda\n{disk}/block/sda/device -> ../../../0:0:0:0\n\
             {disk}/model = {model}\n{disk}/driver -> ../../../../../bus/sd\n\
             devices/adapter/driver -> ../../bus/{adapter}"
        ));
        let sysfs = Sysfs(tree.path());
        let facts = DeviceFacts::from_node(sysfs, &sysfs.by_name("sda").unwrap());
        assert_eq!(facts.driver.as_deref(), Some("sd"), "it is part of the machine's identity");
        assert_eq!(facts.is_virtual_in(sysfs), expected, "{adapter}");
    }
}

#[test]
fn writes_are_counted_below_the_neighbours_volumes_but_above_a_mirror() {
    let second = "dm-0/slaves/nvme8n1 = member";
    let stripes = ["dm-0/queue/minimum_io_size = 4096", "dm-0/queue/optimal_io_size = 8192"];
    for (uuid, level, more, expected) in [
        ("LVM-a", "raid0", &[][..], "nvme2n1 nvme3n1"),
        ("CRYPT-LUKS2-a", "raid1", &[], "md0"),
        ("CRYPT-INTEGRITY-a", "raid0", &[], "dm-0"),
        ("LVM-a", "raid5", &[second], "md0 nvme8n1"),
        ("LVM-a", "raid0", &["dm-0/slaves/dm-1 = member"], "dm-0"),
        ("other", "raid1", &[second], "dm-0"),
        ("other", "raid1", &[second, stripes[0], stripes[1]], "md0 nvme8n1"),
    ] {
        let own = [format!("dm-0/dm/uuid = {uuid}"), format!("md0/md/level = {level}")];
        let mut listing = LINUX_6_1.to_owned();
        for line in own.iter().map(String::as_str).chain(more.iter().copied()) {
            listing += &format!("devices/virtual/block/{line}\n");
        }
        let tree = sysfs_tree(&listing);
        let sysfs = Sysfs(tree.path());
        let top = sysfs.by_name("dm-0").unwrap();
        let names: Vec<_> = sysfs.lowest_volumes(&top).iter().map(|node| file_name(node)).collect();
        assert_eq!(names.join(" "), expected, "{uuid} {level} {more:?}");
        assert!(sysfs.layers(&top).contains(&sysfs.by_name("md0").unwrap()));
    }
}

#[test]
fn stripes_spread_the_writes_but_mirrors_and_concatenations_do_not() {
    for (facts, expected) in [
        (&["md/level = raid0"][..], 4),
        (&["md/level = raid10"], 2),
        (&["md/level = raid5"], 3),
        (&["md/level = raid1"], 1),
        (&["md/level = linear"], 1),
        (&["dm/uuid = LVM-a"], 1),
        (&["dm/uuid = LVM-a", "queue/minimum_io_size = 4096", "queue/optimal_io_size = 16384"], 4),
    ] {
        let mut listing: String =
            facts.iter().map(|fact| format!("class/block/volume/{fact}\n")).collect();
        for disk in ["sda", "sdb", "sdc", "sdd"] {
            listing += &format!("class/block/{disk}/size = 8\n");
            listing += &format!("class/block/volume/slaves/{disk} = member\n");
        }
        let tree = sysfs_tree(&listing);
        let sysfs = Sysfs(tree.path());
        let pool = sysfs.pool(&sysfs.by_name("volume").unwrap());
        assert_eq!(sysfs.pool_stripes(&pool), expected, "{facts:?}");
    }
}
