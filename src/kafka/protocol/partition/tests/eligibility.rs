//! ISR eligibility: a follower must fetch with its registered broker epoch, and be neither fenced
//! nor in controlled shutdown. Source: spec/kip966.md 1.3, `eligible`.

use super::*;

/// Returns whether the leader proposes to add broker 2 to the ISR after a caught-up fetch with
/// broker epoch `fetching`. The broker is registered with epoch `registered`, and `leaving` means
/// in controlled shutdown.
fn proposes_2(registered: Option<i64>, fetching: Option<i64>, fenced: bool, leaving: bool) -> bool {
    let mut machine = Machine::leader(settings(1), &[1, 2], &[1]);
    let peer = Peer {
        id: BrokerId(2),
        epoch: registered.map(BrokerEpoch),
        fenced,
        in_controlled_shutdown: leaving,
    };
    machine.step(Input::Peers(vec![peer]));
    let epoch = fetching.map(BrokerEpoch);
    let fetcher = Fetcher::Follower { id: BrokerId(2), epoch, log_start_offset: Offset::ZERO };
    machine.fetch_as(fetcher, 10, None, None);
    let proposed = machine.last_proposal().map(|proposal| proposal.isr.clone());
    if let Some(isr) = &proposed {
        // The follower's offset and broker epoch must come from the same fetch, so that the
        // controller can check the epoch (KAFKA-15221).
        assert_eq!(isr, &[(LOCAL, Some(broker_epoch(1))), (BrokerId(2), epoch)]);
    }
    proposed.is_some()
}

#[test]
fn only_the_registered_life_of_an_active_broker_is_proposed_for_the_isr() {
    assert!(proposes_2(Some(7), Some(7), false, false));
    assert!(proposes_2(Some(7), None, false, false), "-1 skips the check");
    assert!(!proposes_2(Some(7), Some(6), false, false), "an earlier life");
    assert!(!proposes_2(Some(7), Some(8), false, false), "a life metadata does not know yet");
    assert!(!proposes_2(None, Some(7), false, false), "not registered");
    assert!(!proposes_2(None, None, false, false), "not registered, epoch not given");
    assert!(!proposes_2(Some(7), Some(7), true, false), "fenced");
    assert!(!proposes_2(Some(7), Some(7), false, true), "in controlled shutdown");
}

/// A follower outside the ISR restarts after its last fetch. That fetch does not qualify the new
/// process to join the ISR, so the high watermark does not wait for it.
#[test]
fn a_high_watermark_does_not_wait_for_a_candidate_of_an_earlier_life() {
    for (known_epoch, expected) in [(102, 10), (202, 15)] {
        let mut machine = Machine::leader(settings(1), &[1, 2, 3], &[1]);
        machine.fetch(3, 10);
        machine.fetch(2, 10);
        let joining = &machine.last_proposal().expect("3 joins").isr;
        assert!(joining.iter().all(|&(id, _)| id != BrokerId(2)), "one change at a time");
        let mut known = peers(&[]);
        for peer in known.iter_mut().filter(|peer| peer.id == BrokerId(2)) {
            peer.epoch = Some(BrokerEpoch(known_epoch));
        }
        machine.step(Input::Peers(known));
        machine.produce(Acks::Leader, 5);
        machine.durable(15);
        machine.fetch(3, 15);
        assert_eq!(machine.high_watermark(), expected, "registered as {known_epoch}");
    }
}

/// The follower restarts and fetches before the leader has read the resulting ISR change. A record
/// committed on that fetch would have only one ISR replica.
#[test]
fn a_life_that_metadata_does_not_know_moves_no_high_watermark() {
    let mut machine = Machine::leader_in_sync(settings(2), &[1, 2], &[1, 2]);
    machine.produce(Acks::All, 5);
    machine.durable(15);
    let later = Some(BrokerEpoch(202));
    let fetcher =
        Fetcher::Follower { id: BrokerId(2), epoch: later, log_start_offset: Offset::ZERO };
    machine.fetch_as(fetcher, 15, None, None);
    assert_eq!(machine.high_watermark(), 10);

    let mut known = peers(&[]);
    for peer in known.iter_mut().filter(|peer| peer.id == BrokerId(2)) {
        peer.epoch = later;
    }
    machine.step(Input::Peers(known));
    let mut alone = metadata(1, &[1, 2], &[1]);
    alone.partition_epoch = PartitionEpoch(2);
    machine.step(Input::Metadata(alone));
    assert_eq!(machine.high_watermark(), 10, "the ISR is under min ISR");
    machine.fetch_as(fetcher, 15, None, None);
    machine.commit_proposal(3);
    assert_eq!(machine.high_watermark(), 15);
}
