//! A follower reconnects when its leader registers another address.

use super::*;
use crate::runtime::engine::CloseReason;

#[test]
fn a_follower_leaves_the_old_address_of_its_leader() {
    let (mut broker, leader) = (Leader::of(0), BrokerId(13));
    let registered_at = |port: u16| {
        Record::RegisterBroker(RegisterBroker {
            endpoints: vec![Endpoint::plain_text(([127, 0, 0, 1], port).into())],
            fenced: false,
            ..RegisterBroker::new(leader, IncarnationId([13; 16]), EPOCH)
        })
    };
    let closed_by = |broker: &mut Leader, offset: i64, record: Record| {
        let records = Arc::new(vec![(Offset(offset), record)]);
        broker.host.on_message(&mut broker.io, Message::Metadata(records));
        broker.host.on_batch_end(&mut broker.io);
        std::mem::take(&mut broker.io.closed)
    };
    let (old, new) = (ConnectionId(13), ConnectionId(14));
    let followed = Record::Partition(id(0), PartitionRegistration::created(&[leader, OWN]));
    closed_by(&mut broker, 3, registered_at(13));
    closed_by(&mut broker, 4, followed);
    broker.on(Event::Connected { connection: old });
    assert!(closed_by(&mut broker, 5, registered_at(13)).is_empty());
    assert_eq!(closed_by(&mut broker, 6, registered_at(14)), [old]);

    broker.on(Event::Closed { connection: old, reason: CloseReason::Orderly });
    broker.wait(Duration::from_secs(2));
    broker.on(Event::Connected { connection: new });
    assert!(broker.io.sent.iter().any(|(to, _)| *to == new), "it fetches from the new address");
}
