//! Takes one `acks=all` batch through a partition leader's state machine, without disks, sockets
//! or a clock.
//!
//! ```sh
//! cargo run --example step_partition
//! ```

use std::io::{self, Write};
use std::time::Duration;

use ackmark::protocol::partition::{
    Fetch, Fetcher, Input, LogState, Output, Partition, PartitionMetadata, Peer, RequestId,
    Settings,
};
use ackmark::types::{
    Acks, BrokerEpoch, BrokerId, FetchPipeline, HwmGate, IsrExpand, IsrWait, LeaderEpoch,
    MonotonicTime, Offset, PartitionEpoch, ProduceUnderMinIsr, ServeFollowers,
};

const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(1);
const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(0);
const NOW: MonotonicTime = MonotonicTime::ZERO;

fn main() -> io::Result<()> {
    run(&mut io::stdout())
}

pub(crate) fn run(out: &mut impl Write) -> io::Result<()> {
    let mut partition = Partition::new(LEADER, BROKER_EPOCH, settings(), LogState::empty());
    let produce = Input::Produce {
        request: RequestId(1),
        acks: Acks::All,
        record_count: 3,
        sequence: None,
        deadline: NOW.plus(Duration::from_secs(30)),
    };
    let inputs = [
        ("both brokers are registered", Input::Peers(vec![peer(LEADER), peer(FOLLOWER)])),
        ("broker 1 becomes leader", Input::Metadata(metadata())),
        ("a producer sends 3 records", produce),
        ("the leader's log is durable", Input::Durable(Offset(3))),
        ("the follower fetches from offset 0", follower_fetch(RequestId(2), Offset(0))),
        // The fetch offset is the follower's acknowledgement.
        ("the follower fetches from offset 3", follower_fetch(RequestId(3), Offset(3))),
    ];

    let mut outputs = Vec::new();
    for (label, input) in inputs {
        writeln!(out, "{label}")?;
        partition.step(NOW, input, &mut outputs);
        for output in outputs.drain(..) {
            writeln!(out, "  {}", describe(&output))?;
        }
    }
    Ok(())
}

/// Returns a line of text for an output of the state machine. A real broker would perform the
/// action instead.
fn describe(output: &Output) -> String {
    match output {
        Output::Append { base_offset, .. } => format!("append at offset {base_offset}"),
        Output::HighWatermark(offset) => format!("high watermark {offset}"),
        Output::AnswerProduce { result: Ok(offset), .. } => {
            format!("produce response: base offset {offset}")
        }
        Output::AnswerFetch { answer, .. } => {
            format!("fetch response: offsets {}..{}", answer.offset, answer.until)
        }
        other => format!("{other:?}"),
    }
}

fn settings() -> Settings {
    Settings {
        min_isr: 2,
        hwm_gate: HwmGate::Kip966,
        isr_wait: IsrWait::Controller,
        isr_expand: IsrExpand::Kafka,
        produce_under_min_isr: ProduceUnderMinIsr::Wait,
        fetch_pipeline: FetchPipeline::Classic,
        serve_followers: ServeFollowers::BeforeSync,
        lag_time_max: Duration::from_secs(30),
        fetch_backoff: Duration::from_secs(1),
    }
}

fn peer(id: BrokerId) -> Peer {
    Peer { id, epoch: Some(BROKER_EPOCH), fenced: false, in_controlled_shutdown: false }
}

fn metadata() -> PartitionMetadata {
    PartitionMetadata {
        replicas: vec![LEADER, FOLLOWER],
        isr: vec![LEADER, FOLLOWER],
        leader: Some(LEADER),
        leader_epoch: LEADER_EPOCH,
        partition_epoch: PartitionEpoch(0),
        recovering: false,
    }
}

fn follower_fetch(request: RequestId, offset: Offset) -> Input {
    let fetcher = Fetcher::Follower {
        id: FOLLOWER,
        epoch: Some(BROKER_EPOCH),
        log_start_offset: Offset::ZERO,
    };
    let fetch = Fetch {
        fetcher,
        offset,
        current_leader_epoch: Some(LEADER_EPOCH),
        last_fetched_epoch: (offset > Offset::ZERO).then_some(LEADER_EPOCH),
        durable_offset: None,
        wants_records: true,
    };
    // With a deadline of `NOW`, the leader responds at once instead of waiting for records.
    Input::Fetch { request, fetch, deadline: NOW }
}
