//! Tests that the file name of a journaled log's first segment is durable before later ones, while
//! the syncs of its rolled segments are deferred.

use bytes::Bytes;

use super::shard::fsync;
use crate::cluster::storage::background::queue::Executor;
use crate::cluster::storage::background::reclaim::Reclaimer;
use crate::cluster::storage::background::tasks::{LogFiles, Task};
use crate::cluster::storage::open::segment_spec;
use crate::cluster::storage::segment::list_segments;
use crate::cluster::storage::simulated::Drive;
use crate::kafka::types::{LogLayout, Offset, Preparation, TopicId};

#[test]
fn a_power_loss_never_leaves_a_later_segment_without_the_first() {
    let (_root, settings) = fsync(LogLayout::Journal);
    let spec = segment_spec(&settings.log, Preparation::Growing, 1);
    let mut with_later_segments = 0;
    for seed in 0..64 {
        let drive = Drive::new(seed, 512);
        let (directory, _mounted) = (drive.path().join("t-0"), drive.mount());
        let mut files = LogFiles::new(directory.clone(), spec, Reclaimer::default(), Offset::ZERO);
        let (topic_id, segment) = (TopicId([7; 16]), Offset::ZERO);
        files.execute(Task::Create { topic_id, segment, spec, syncs_names: false }).unwrap();
        for segment in [0, 8, 16].map(Offset) {
            let (data, more) = (Bytes::from("batch"), Vec::new());
            files.execute(Task::Write { segment, position: 0, data, more }).unwrap();
        }
        drop(files);
        drive.lose_power();
        let left = list_segments(&directory).unwrap();
        assert!(left.first().is_none_or(|first| *first == Offset::ZERO), "seed {seed}: {left:?}");
        with_later_segments += usize::from(left.len() > 1);
    }
    assert!(with_later_segments > 0, "no power loss left a later segment");
}
