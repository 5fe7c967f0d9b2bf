//! A partition machine on its disk: gives it inputs, carries out what touches the log, and hands
//! the rest to the model. A shell of its own, as the model's states are copied, compared and hashed;
//! the simulation runs the broker's own. Holds no rule.

use bytes::{Bytes, BytesMut};

use ackmark::internals::protocol::controller::{Registration, ReplicaLog};
use ackmark::internals::protocol::metadata::{
    ClusterMetadata, DirectoryId, ELR_FEATURE, Endpoint, FeatureRange, IncarnationId,
    METADATA_VERSION_FEATURE,
};
use ackmark::internals::protocol::partition::{
    BatchSpan, Fetch, FetchAnswer, Fetcher, FollowerFetch, Input, IsrProposal, LeaderEpochs,
    LogState, Output, Partition, RequestId, Settings,
};
use ackmark::internals::record;
use ackmark::internals::sim::disk::{Batch, Disk};
use ackmark::internals::types::{
    BrokerEpoch, BrokerId, ErrorCode, FetchPipeline, MonotonicTime, Offset,
};

use super::cluster::{LAG, PARTITION};

/// Batches of one fetch answer at most: followers come back for more, as with a byte limit.
const FETCH_BATCHES_MAX: usize = 4;

/// A partition machine and its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    machine: Partition,
    disk: Disk,
}

/// What an input brought with it, for the outputs that refer to it.
#[derive(Clone, Copy, Debug)]
pub enum InputData<'a> {
    /// Nothing.
    Nothing,
    /// The batch of [`Input::Produce`], not stamped yet.
    Produced(&'a Bytes),
    /// The batches of [`Input::FetchedFromLeader`].
    Fetched(&'a [Batch]),
}

/// What the host must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Answer a produce.
    Produced {
        /// The request.
        request: RequestId,
        /// As [`Output::AnswerProduce`].
        result: Result<Offset, ErrorCode>,
    },
    /// Answer a fetch.
    Fetched {
        /// The request.
        request: RequestId,
        /// As [`Output::AnswerFetch`].
        answer: FetchAnswer,
        /// What was read.
        batches: Vec<Batch>,
    },
    /// Queue an ISR proposal.
    Propose(IsrProposal),
    /// Fetch from the leader next; replaces an earlier one that has not left.
    Fetch(FollowerFetch),
    /// Ask the leader for its offsets.
    AskLeaderOffsets,
    /// The log was told to end where it cannot: the broker must stop.
    Broken(String),
}

impl Replica {
    /// A machine on what `disk` holds; it has no role yet.
    pub fn open(broker: (BrokerId, BrokerEpoch), settings: Settings, disk: Disk) -> Replica {
        let machine = Partition::new(broker.0, broker.1, settings, recovered(&disk));
        Replica { machine, disk }
    }

    /// The machine.
    pub fn machine(&self) -> &Partition {
        &self.machine
    }

    /// The log.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Where the log ends, as the controller asks for it.
    pub fn log(&self) -> ReplicaLog {
        let end = self.machine.log_end_offset();
        ReplicaLog {
            last_written_leader_epoch: self.machine.leader_epochs().of_last_record(end),
            log_end_offset: end,
            current_leader_epoch: self.machine.leader_epoch(),
        }
    }

    /// The log alone: the process is gone.
    pub fn into_disk(self) -> Disk {
        self.disk
    }

    /// Gives the machine one input.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: Input,
        input_data: InputData<'_>,
        out: &mut Vec<Effect>,
    ) {
        self.step_machine(now, input, input_data, out);
        let end = self.disk.end();
        // Appended is durable, though a power failure may take it: page cache.
        if self.machine.durable_offset() < end {
            self.step_machine(now, Input::Durable(end), InputData::Nothing, out);
        }
    }

    fn step_machine(
        &mut self,
        now: MonotonicTime,
        input: Input,
        input_data: InputData<'_>,
        out: &mut Vec<Effect>,
    ) {
        let mut outputs = Vec::new();
        self.machine.step(now, input, &mut outputs);
        for output in outputs {
            self.carry_out(output, input_data, out);
        }
        let (log_end, end) = (self.machine.log_end_offset(), self.disk.end());
        if log_end != end {
            out.push(Effect::Broken(format!("machine ends at {log_end}, log at {end}")));
        }
    }

    fn carry_out(&mut self, output: Output, input_data: InputData<'_>, out: &mut Vec<Effect>) {
        match output {
            Output::Append { base_offset, leader_epoch, .. } => {
                let InputData::Produced(bytes) = input_data else { return };
                let mut stamped = BytesMut::from(&bytes[..]);
                record::stamp(&mut stamped, base_offset, leader_epoch);
                let end_offset = base_offset.plus(i64::from(record_count(bytes)));
                let span = BatchSpan { base_offset, end_offset, leader_epoch };
                self.disk.append(Batch { span, bytes: stamped.freeze() });
            }
            Output::AppendFetched { count } => {
                let InputData::Fetched(batches) = input_data else { return };
                batches.iter().take(count).for_each(|batch| self.disk.append(batch.clone()));
            }
            Output::Truncate { to } => {
                let end = self.disk.truncate(to);
                if end != to {
                    out.push(Effect::Broken(format!("cut at {to}, the log ends at {end}")));
                }
            }
            Output::Restart { at } => self.disk.restart(at),
            Output::AnswerProduce { request, result } => {
                out.push(Effect::Produced { request, result });
            }
            Output::AnswerFetch { request, answer } => {
                let batches = self.disk.batches(answer.offset, answer.until);
                let batches = batches.take(FETCH_BATCHES_MAX).cloned().collect();
                out.push(Effect::Fetched { request, answer, batches });
            }
            Output::ProposeIsr(proposal) => out.push(Effect::Propose(proposal)),
            Output::FetchFromLeader(fetch) => out.push(Effect::Fetch(fetch)),
            Output::AskLeaderOffsets => out.push(Effect::AskLeaderOffsets),
            // Appends are durable at once, so the fetch that this updates has not left.
            Output::Acknowledge(fetch) => out.push(Effect::Fetch(fetch)),
            Output::HighWatermark(_) | Output::Ignored(_) => {}
        }
    }
}

/// What a restarted broker finds: everything that is here is on the disk, and nothing is known to be
/// committed.
fn recovered(disk: &Disk) -> LogState {
    let batches = disk.batches(disk.start(), disk.end());
    let epochs = batches.map(|batch| (batch.span.leader_epoch, batch.span.base_offset));
    LogState {
        log_start_offset: disk.start(),
        log_end_offset: disk.end(),
        durable_offset: disk.end(),
        high_watermark: disk.start(),
        epochs: LeaderEpochs::from_entries(epochs),
    }
}

/// Records in a batch that a producer built; batches here are always well-formed.
pub fn record_count(bytes: &[u8]) -> u32 {
    record::parse_batch(bytes).map_or(0, |header| header.record_count.unsigned_abs())
}

/// What a follower's next fetch says to the leader.
pub fn follower_fetch(id: BrokerId, epoch: Option<BrokerEpoch>, next: &FollowerFetch) -> Fetch {
    Fetch {
        fetcher: Fetcher::Follower { id, epoch, log_start_offset: next.log_start_offset },
        offset: next.offset,
        current_leader_epoch: Some(next.leader_epoch),
        last_fetched_epoch: next.last_fetched_epoch,
        durable_offset: next.durable_offset,
        wants_records: true,
    }
}

/// What a leader's answer to `fetch` says to the follower's machine.
pub fn fetched_input(fetch: &FollowerFetch, answer: &FetchAnswer, batches: &[Batch]) -> Input {
    let request_leader_epoch = fetch.leader_epoch;
    if answer.error != ErrorCode::None {
        return Input::FetchFailed { request_leader_epoch, error: answer.error };
    }
    Input::FetchedFromLeader {
        request_offset: fetch.offset,
        request_leader_epoch,
        batches: batches.iter().map(|batch| batch.span).collect(),
        high_watermark: answer.high_watermark,
        log_start_offset: answer.log_start_offset,
        diverging: answer.diverging,
    }
}

/// The cluster all brokers belong to.
pub const CLUSTER: &str = "simulated";

/// What a broker's process number `start` registers with.
pub fn registration(id: BrokerId, start: u32, previous_epoch: Option<BrokerEpoch>) -> Registration {
    let mut incarnation = [0; 16];
    incarnation[..4].copy_from_slice(&id.0.to_be_bytes());
    incarnation[12..].copy_from_slice(&start.to_be_bytes());
    let mut directory = [0xdd; 16];
    directory[12..].copy_from_slice(&id.0.to_be_bytes());
    let endpoint = Endpoint {
        name: "SIM".to_owned(),
        host: format!("broker-{id}"),
        port: 9092,
        security_protocol: 0,
    };
    let range = |name: &str, max| FeatureRange { name: name.to_owned(), min: 0, max };
    Registration {
        broker: id,
        cluster_id: CLUSTER.to_owned(),
        incarnation: IncarnationId(incarnation),
        endpoints: vec![endpoint],
        features: vec![range(METADATA_VERSION_FEATURE, 99), range(ELR_FEATURE, 2)],
        rack: None,
        log_dirs: vec![DirectoryId(directory)],
        previous_epoch,
        damaged: vec![],
    }
}

/// The partition's settings as every broker of the model has them.
pub fn settings(metadata: &ClusterMetadata, streams: bool) -> Settings {
    Settings {
        fetch_pipeline: if streams { FetchPipeline::Pipelined } else { FetchPipeline::Classic },
        ..metadata.partition_settings(PARTITION.topic, LAG, std::time::Duration::ZERO)
    }
}
