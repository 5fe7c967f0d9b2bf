//! Tests journals that are copied, moved, missing or corrupt.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::rig::{Rig, Settings};
use super::shard::{EPOCH, fill, fsync};
use crate::cluster::storage::check_versions;
use crate::cluster::storage::segment::list_names;
use crate::kafka::types::{LeaderEpoch, LogLayout, Offset};

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

/// Starts a shard's storage with its data in `folder/data`. `journal_directory` is relative to
/// `folder`.
fn start(folder: &Path, journal_directory: Option<&str>) -> Rig {
    let (_, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_directory = journal_directory.map(|name| folder.join(name));
    let data = folder.join("data");
    fs::create_dir_all(&data).unwrap();
    check_versions(&data, settings.storage.journal_directory.as_deref()).unwrap();
    Rig::start(&data, &settings)
}

#[test]
fn a_copy_has_every_record_and_leaves_the_journal_of_the_original_alone() {
    for (original_setting, copy_setting, has_owner) in [
        ("journals", Some("journals"), true),
        ("journals", Some("journals"), false),
        ("journals", None, true),
        ("journals", None, false),
        ("../shared", Some("../shared"), true),
    ] {
        let (root, _) = fsync(LogLayout::Journal);
        let [original, copied] = ["original", "copy"].map(|name| root.path().join(name));
        let written = fill(&mut start(&original, Some(original_setting)), 2);
        if !has_owner {
            // Remove the journal directory's `owner` file, since early releases wrote none.
            let parent = original.join(original_setting);
            fs::remove_file(parent.join(&list_names(&parent).unwrap()[0]).join("owner")).unwrap();
        }
        copy(&original, &copied);
        let mut rig = start(&copied, copy_setting);
        assert!(rig.read(0).unwrap() == written, "{copy_setting:?}");
        fill(&mut rig, 1);
        rig.close();
        let mut rig = start(&original, Some(original_setting));
        assert!(rig.read(0).unwrap() == written, "{copy_setting:?}");
        assert_eq!(rig.damages, [""; 0]);
    }
}

#[test]
fn a_copy_does_not_replay_what_the_original_did_after_a_restart() {
    let (root, _) = fsync(LogLayout::Journal);
    let [original, copied] = ["original", "copy"].map(|name| root.path().join(name));
    let mut rig = start(&original, Some("../shared"));
    let written = fill(&mut rig, 2);
    rig.close();
    copy(&original, &copied);
    fill(&mut start(&original, Some("../shared")), 1);
    assert!(start(&copied, Some("../shared")).read(0).unwrap() == written);
}

#[test]
fn a_folder_that_was_moved_keeps_its_journal() {
    for setting in ["journals", "../shared"] {
        let (root, _) = fsync(LogLayout::Journal);
        let [before, after] = ["before", "after"].map(|name| root.path().join(name));
        let written = fill(&mut start(&before, Some(setting)), 2);
        fs::rename(&before, &after).unwrap();
        let mut rig = start(&after, Some(setting));
        assert!(rig.damages.is_empty() && rig.read(0).unwrap() == written, "{:?}", rig.damages);
        assert_eq!(list_names(&after.join(setting)).unwrap().len(), 1);
    }
}

#[test]
fn a_missing_journal_is_reported_unless_it_was_closed() {
    for (is_closed, reports) in [(false, 1), (true, 0)] {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 2);
        if is_closed {
            rig.close()
        } else {
            drop(rig)
        }
        fs::remove_dir_all(root.path().join("journal")).unwrap();
        let damages = Rig::start(root.path(), &settings).damages;
        assert_eq!(damages.len(), reports, "{damages:?}");
        assert!(
            damages.iter().all(|damage| damage.contains("journal/shard-0.journal: ")),
            "{damages:?}"
        );
        assert_eq!(Rig::start(root.path(), &settings).damages, [""; 0]);
    }
}

#[test]
fn a_corrupt_group_with_a_truncation_keeps_the_files_that_followed_it() {
    let (root, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_bytes = 256 << 10;
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 3);
    rig.replicas[0].log.truncate(&mut rig.disk, Offset(2)).unwrap();
    rig.settle();
    rig.append(0, LeaderEpoch(1), b"after the truncation");
    rig.replicas[0].log.roll();
    rig.turn([0]);
    rig.settle();
    let written = rig.read(0).unwrap();
    drop(rig);
    let path = root.path().join("journal/shard-0.journal");
    let mut bytes = fs::read(&path).unwrap();
    bytes[(128 << 10) + 3 * 4096 + 40] ^= 1;
    fs::write(&path, bytes).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.read(0).unwrap() == written);
    assert!(rig.damages[0].contains("group 3 was durable and is corrupt"), "{:?}", rig.damages);
    assert!(rig.damages[1].contains("at offset 2 the log has leader epoch 1"), "{:?}", rig.damages);
}

#[test]
fn a_journal_larger_than_replay_holds_is_replayed_in_parts() {
    let (root, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_bytes = 1 << 20;
    let settings = Settings { logs: 3, ..settings };
    let mut rig = Rig::start(root.path(), &settings);
    for round in 0..20 {
        (0..3).for_each(|index| drop(rig.append(index, EPOCH, &[round; 1500])));
        if round == 12 {
            rig.replicas[1].log.truncate(&mut rig.disk, Offset(4)).unwrap();
            rig.replicas[2].log.restart(&mut rig.disk, Offset(100)).unwrap();
        }
        rig.turn(0..3);
        rig.complete_all();
    }
    let written = [0, 1, 2].map(|index| rig.read(index).unwrap());
    drop(rig);
    assert!(!root.path().join("topic-0").exists(), "only the journal has the records");
    let mut rig = Rig::start(root.path(), &settings);
    assert!([0, 1, 2].map(|index| rig.read(index).unwrap()) == written);
}
