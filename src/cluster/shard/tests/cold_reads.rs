//! Fetches whose records come from the disk.

use super::*;

#[test]
fn a_partition_in_memory_does_not_starve_one_on_disk() {
    let mut leader = Leader::of(2);
    leader.produce(0);
    leader.produce(0);
    leader.produce(1);
    leader.host.env.on_disk_below.set(1);
    let sessionless = request(REPLICA, (0, -1), &[(0, 1), (1, 0)]);
    assert!(leader.fetch(REPLICA, &sessionless).is_empty(), "the response waits for the read");
    let [operation] = leader.io.reads[..] else { panic!("{:?}", leader.io.reads) };
    leader.on(Event::Read { operation, result: Ok(BytesMut::new()) });
    assert_eq!(all_told(&leader.answers(REPLICA)), [[(0, 0, true), (1, 0, true)]]);
}
