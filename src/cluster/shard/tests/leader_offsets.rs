//! A follower below its leader's log start looks up the leader's offsets.

use super::*;

#[test]
fn a_request_for_offsets_survives_a_change_of_leader() {
    let mut broker = Leader::of(0);
    let (earlier, current) = (BrokerId(13), BrokerId(14));
    let mut records = Vec::new();
    for (partition, leader) in [(0, earlier), (1, current)] {
        records.push(Record::RegisterBroker(RegisterBroker {
            endpoints: vec![Endpoint::plain_text(([127, 0, 0, 1], leader.0 as u16).into())],
            fenced: false,
            ..RegisterBroker::new(leader, IncarnationId([leader.0 as u8; 16]), EPOCH)
        }));
        let registration = PartitionRegistration::created(&[leader, OWN]);
        records.push(Record::Partition(id(partition), registration));
    }
    let records = Arc::new((3..).map(Offset).zip(records).collect());
    broker.host.on_message(&mut broker.io, Message::Metadata(records));
    broker.host.on_batch_end(&mut broker.io);

    // Partition 1 is queued for a lookup at both its earlier and its current leader, and neither
    // request has been sent.
    let replicas = &mut broker.host.replicas;
    let slot = replicas.slot(id(1)).unwrap();
    replicas.get_mut(slot).unwrap().wants_leader_offsets = true;
    for leader in [earlier, current] {
        replicas.followed.of(leader).asking.push(slot);
    }
    for (leader, expected) in [(earlier, ApiKey::Fetch), (current, ApiKey::ListOffsets)] {
        let connection = ConnectionId(leader.0 as u64);
        broker.on(Event::Connected { connection });
        let (_, frame) = broker.io.sent.iter().find(|(to, _)| *to == connection).unwrap();
        assert_eq!(ApiKey::from_code(i16::from_be_bytes([frame[0], frame[1]])), Some(expected));
    }
}
