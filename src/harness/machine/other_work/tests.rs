use super::counters::Counters;
use super::*;
use crate::harness::machine::tests::sysfs_tree;

/// Two disks with two partitions each. `md0` mirrors the first partitions, and `md1` the second.
const MIRRORS: &str = "\
class/block/sda -> ../../devices/sda
class/block/sdb -> ../../devices/sdb
class/block/sdc -> ../../devices/sdc
class/block/sda1 -> ../../devices/sda/sda1
class/block/sda2 -> ../../devices/sda/sda2
class/block/sdb1 -> ../../devices/sdb/sdb1
class/block/sdb2 -> ../../devices/sdb/sdb2
devices/sda/sda1/partition = 1
devices/sda/sda2/partition = 2
devices/sdb/sdb1/partition = 1
devices/sdb/sdb2/partition = 2
class/block/md0/slaves/sda1 = member
class/block/md0/slaves/sdb1 = member
class/block/md1/slaves/sda2 = member
class/block/md1/slaves/sdb2 = member
class/block/md0/md/sync_action = idle
class/block/md1/md/sync_action = idle
";
const IDLE: Activity = Activity {
    read_bytes_per_s: 0.0,
    written_bytes_per_s: 0.0,
    requests_per_s: 0.0,
    busy_fraction: 0.0,
};
const READING: Activity = Activity { read_bytes_per_s: 4e12, ..IDLE };

/// Watches the device `name` of `MIRRORS` with the lines of `more` added. Each look finds the next
/// of `activities`. Returns the work that was found, and the length of each look.
fn watched(name: &str, more: &str, activities: &[Activity]) -> (Vec<OtherWork>, Vec<Duration>) {
    let tree = sysfs_tree(&format!("{MIRRORS}{more}"));
    let sysfs = Sysfs(tree.path());
    let nodes = sysfs.drives(&sysfs.by_name(name).unwrap()).unwrap().into_iter().collect();
    let disks = Disks { name: name.to_owned(), nodes };
    let mut lengths = Vec::new();
    let found = watch(sysfs, vec![disks], Duration::from_secs(1), &mut |_, length| {
        lengths.push(length);
        vec![activities[lengths.len() - 1]]
    });
    (found, lengths)
}

#[test]
fn an_idle_disk_gets_one_short_look_and_a_single_burst_raises_no_warning() {
    assert_eq!(watched("md0", "", &[IDLE]), (Vec::new(), vec![LOOK_MIN]));
    assert_eq!(watched("md0", "", &[READING, IDLE]), (Vec::new(), vec![LOOK_MIN, SECOND_LOOK_MIN]));
    let (found, _) = watched("md0", "", &[READING, READING]);
    assert_eq!(
        found.iter().map(OtherWork::describe).collect::<Vec<_>>(),
        ["md0 was busy with other work before the load: 4000000 MB/s were read and 0 MB/s written"]
    );
}

#[test]
fn maintenance_is_named_on_every_device_that_shares_its_disks_even_between_its_bursts() {
    let resync = "class/block/md0/md/sync_action = resync\n\
                  class/block/md0/md/sync_completed = 30 / 1000";
    let recovery = "class/block/md1/md/sync_action = recover\n\
                    class/block/md1/md/sync_completed = delayed";
    let btrfs = |operation: &str| {
        format!("fs/btrfs/id/devices/sdc = member\nfs/btrfs/id/exclusive_operation = {operation}")
    };
    for (name, more, cause) in [
        ("md0", resync, Some("a RAID resync, 3 % done")),
        ("md1", resync, Some("a RAID resync of md0, 3 % done")),
        ("sdb", recovery, Some("a RAID recovery of md1")),
        ("sdc", resync, None),
        ("md0", "class/block/md0/md/sync_action = frozen", None),
        ("sdc", &btrfs("balance"), Some("a btrfs balance")),
        ("sdc", &btrfs("balance paused"), None),
        ("sdc", &btrfs("none"), None),
        ("md0", &btrfs("balance"), None),
    ] {
        let (found, _) = watched(name, more, &[IDLE, IDLE]);
        let causes: Vec<_> = found.iter().map(|work| work.cause.as_deref()).collect();
        assert_eq!(causes, cause.map(Some).as_slice(), "{name} {more}");
    }
}

#[test]
fn work_matters_by_its_bytes_or_by_the_time_that_many_requests_take() {
    let second = Duration::from_secs(1);
    // The fields are reads, merges, sectors and ms, the same for writes, requests in flight, busy
    // ms, queued ms, and the same four for discards.
    for (stat, matters) in [
        ("0 0 0 0 5 0 9700 9 0 9 9", false),
        ("0 0 0 0 5 0 9800 9 0 9 9", true),
        ("9 0 9800 9 0 0 0 0 0 9 9", true),
        ("25 0 200 210 0 0 0 0 0 210 210", true),
        ("25 0 200 190 0 0 0 0 0 190 190", false),
        // The kernel counts a whole timer tick for each of these fast requests.
        ("0 0 0 0 90 0 720 9 0 900 9", false),
        // Three log lines wait behind the discards of a deletion.
        ("0 0 0 0 3 0 24 900 0 990 9000 80 0 8000000 8000", false),
    ] {
        let after = [Counters::parse(stat)];
        let activity =
            Activity::between(&[Counters::default()], (&after, second), (&after, second));
        assert_eq!(activity.matters(), matters, "{stat}");
    }
}

#[test]
fn the_closing_sync_adds_buffered_bytes_but_no_busy_time() {
    let second = Duration::from_secs(1);
    let (idle, synced) = ([Counters::default()], [Counters::parse("0 0 0 0 90 0 4000 900 0 900")]);
    let activity = Activity::between(&idle, (&idle, second), (&synced, 2 * second));
    assert_eq!(activity, Activity { written_bytes_per_s: 1_024_000.0, ..IDLE });
}

#[test]
fn a_process_is_named_only_if_it_moved_enough_and_lazy_initialisation_only_for_writes() {
    let writing = Activity { written_bytes_per_s: 100e6, ..IDLE };
    let process = |bytes_per_s: f64| ("dd".to_owned(), bytes_per_s);
    let named = causes::probable(&writing, Some(&process(50e6)), false);
    assert_eq!(named.as_deref(), Some("probably the process `dd`"));
    assert_eq!(causes::probable(&writing, Some(&process(1e6)), false), None);
    assert!(
        causes::probable(&writing, Some(&process(1e6)), true).unwrap().contains("inode tables")
    );
    assert_eq!(causes::probable(&READING, None, true), None);
}

#[test]
fn only_a_file_system_on_the_same_disks_with_a_young_journal_is_newly_mounted() {
    let stat = "7 (jbd2/md0-8) S 2 0 0 0 -1 2359360 0 0 0 0 0 0 0 0 20 0 1 0 10000 0 0";
    for (name, journal, uptime_s, is_new) in [
        ("md0", "7", 105.9, true),
        ("md0", "7", 106.1, false),
        ("md0", "<none>", 100.0, false),
        ("sdc", "7", 100.0, false),
    ] {
        let tree = sysfs_tree(&format!(
            "{MIRRORS}fs/ext4/md0/journal_task = {journal}\n\
             proc/7/stat = {stat}\nproc/uptime = {uptime_s} 1.0"
        ));
        let sysfs = Sysfs(tree.path());
        let nodes = sysfs.drives(&sysfs.by_name(name).unwrap()).unwrap().into_iter().collect();
        let disks = Disks { name: name.to_owned(), nodes };
        let found = causes::is_newly_mounted(sysfs, &tree.path().join("proc"), &disks);
        assert_eq!(found, is_new, "{name} {journal} {uptime_s}");
    }
}

#[test]
fn a_directory_in_memory_has_no_disk_to_watch() {
    assert!(Disks::of_all(&["/dev/shm"]).is_empty());
}
