//! `ackmark elect-leaders`: requests leader elections, and waits until the partitions' metadata
//! shows the new leaders.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::{AdminError, ClusterArguments, table};
use crate::cli::exit::{Exit, Failure};
use crate::kafka::types::{BrokerId, ErrorCode, PartitionId};
use crate::kafka::wire::{ApiKey, ElectLeadersRequest, ElectLeadersResponse, ElectLeadersTopic};
use crate::load::client::blocking::{Client, ClientError, accepted};
use crate::load::client::describe::Partition;

/// The ElectLeaders version that KIP-966 defines.
const VERSION: i16 = 3;
/// The interval at which the partitions' metadata is polled for the new leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time to wait beyond `--timeout`, so that an election decided at the last moment can be
/// committed and reach the broker.
const PROPAGATION_TIME: Duration = Duration::from_secs(1);

/// Elect leaders of partitions
#[derive(Debug, Args)]
#[command(
    after_help = "Every type except preferred elects only for partitions that have no leader. The types \
         unclean, longest-log-* and designated may lose acknowledged records."
)]
pub struct ElectLeadersArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// How the new leader is chosen
    #[arg(long, value_enum, ignore_case = true)]
    election_type: ElectionType,
    /// Topic of the partitions to elect a leader for
    #[arg(long, value_name = "NAME", requires = "partition")]
    topic: Option<String>,
    /// Partition number; may be repeated
    #[arg(long, value_name = "NUMBER", requires = "topic")]
    partition: Vec<i32>,
    /// Elect a leader for every partition of the cluster
    #[arg(
        long,
        conflicts_with_all = ["topic", "leader"],
        required_unless_present = "topic"
    )]
    all_topic_partitions: bool,
    /// Id of the broker to elect, with --election-type designated
    #[arg(
        long,
        value_name = "BROKER",
        visible_alias = "designated-leader",
        required_if_eq("election_type", "designated")
    )]
    leader: Option<i32>,
    /// Time to wait for the new leaders, in seconds; a longest-log election that has no leader by
    /// then is cancelled
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
}

/// The types of election, in the order of their codes in an ElectLeaders request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ElectionType {
    /// The first replica, if it is in the ISR
    Preferred,
    /// Any live replica
    Unclean,
    /// The replica with the most complete log, once all replicas that may have acknowledged records
    /// have responded
    LongestLogBalanced,
    /// The replica with the most complete log among those that respond within 5 seconds
    LongestLogProactive,
    /// The broker that --leader names
    Designated,
}

impl ElectionType {
    fn code(self) -> i8 {
        match self {
            ElectionType::Preferred => 0,
            ElectionType::Unclean => 1,
            ElectionType::LongestLogBalanced => 2,
            ElectionType::LongestLogProactive => 3,
            ElectionType::Designated => 4,
        }
    }
}

/// The election result for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Outcome {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// Kafka's name for the error code, such as `NONE` or `ELECTION_NOT_NEEDED`.
    pub(super) error: &'static str,
    pub(super) message: Option<String>,
    /// The partition's leader at the last poll of its metadata.
    pub(super) leader: Option<i32>,
    pub(super) leader_epoch: Option<i32>,
}

impl Outcome {
    fn is_elected(&self) -> bool {
        self.error == ErrorCode::None.name()
    }

    fn is_failure(&self) -> bool {
        !self.is_elected() && self.error != ErrorCode::ElectionNotNeeded.name()
    }
}

#[derive(Debug, Serialize)]
struct Outcomes {
    elections: Vec<Outcome>,
}

/// Runs `ackmark elect-leaders`.
pub fn run(arguments: &ElectLeadersArguments) -> Result<Exit, Failure> {
    let (text, exit) = answer(arguments)?;
    crate::cli::print(&text)?;
    Ok(exit)
}

pub(super) fn answer(arguments: &ElectLeadersArguments) -> Result<(String, Exit), AdminError> {
    if arguments.leader.is_some() && arguments.election_type != ElectionType::Designated {
        let message = "--leader goes with --election-type designated only";
        return Err(AdminError::Usage(message.to_owned()));
    }
    let mut client = arguments.cluster.connect()?;
    let response = ask(arguments, &mut client)?;
    // The deadline is counted from the response, so that the controller's own timeout expires
    // first.
    let timeout = Duration::from_millis(timeout_ms(arguments).unsigned_abs().into());
    let deadline = Instant::now() + timeout + PROPAGATION_TIME;
    accepted("elect leaders", response.error.code(), None)?;
    let mut elections = outcomes(response);
    await_leaders(arguments, &mut client, &mut elections, deadline)?;
    let failed = elections.iter().any(Outcome::is_failure);
    let exit = if failed { Exit::Invalid } else { Exit::Done };
    Ok((arguments.cluster.render(&Outcomes { elections }, |all| render(&all.elections)), exit))
}

fn timeout_ms(arguments: &ElectLeadersArguments) -> i32 {
    i32::try_from(arguments.timeout.saturating_mul(1000)).unwrap_or(i32::MAX)
}

fn ask(
    arguments: &ElectLeadersArguments,
    client: &mut Client,
) -> Result<ElectLeadersResponse, AdminError> {
    let topic = arguments.topic.as_ref().map(|name| ElectLeadersTopic {
        name: name.clone().into(),
        partitions: arguments.partition.iter().copied().map(PartitionId).collect(),
        desired_leaders: arguments
            .leader
            .map(|leader| vec![BrokerId(leader); arguments.partition.len()]),
    });
    let request = ElectLeadersRequest {
        election_type: arguments.election_type.code(),
        topics: topic.map(|topic| vec![topic]),
        timeout_ms: timeout_ms(arguments),
    };
    // An older version of ElectLeaders cannot express the election type or the designated leader,
    // so refuse a broker that lacks the version needed.
    let needed = i16::from(arguments.election_type.code());
    let needed = if needed > 1 { VERSION } else { needed };
    if client.version(ApiKey::ElectLeaders, VERSION)?.is_some_and(|served| served < needed) {
        let message = format!("this election type needs ElectLeaders version {needed}");
        accepted("elect leaders", ErrorCode::UnsupportedVersion.code(), Some(&message))?;
    }
    Ok(client.request(VERSION, request).map_err(outcome_unknown)?)
}

/// Adds a note to the error of a broken connection that the election may still happen, since the
/// controller may have received the request.
fn outcome_unknown(error: ClientError) -> ClientError {
    let ClientError::Broken { address, api, source } = error else { return error };
    let text = format!("{source}; the election may still take place: check with topics --describe");
    ClientError::Broken { address, api, source: io::Error::new(source.kind(), text) }
}

fn outcomes(response: ElectLeadersResponse) -> Vec<Outcome> {
    let of_topic = response.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |outcome| Outcome {
            topic: name.clone(),
            partition: outcome.partition.0,
            error: outcome.error.name(),
            message: outcome.message.map(|message| message.to_string()),
            leader: None,
            leader_epoch: None,
        })
    });
    of_topic.collect()
}

/// Polls the partitions until each shows its elected leader or `deadline` passes, and updates
/// `elections`. The controller's response comes too early for that: a recovery from the replicas'
/// logs continues after it, and brokers learn of any election a moment later.
fn await_leaders(
    arguments: &ElectLeadersArguments,
    client: &mut Client,
    elections: &mut [Outcome],
    deadline: Instant,
) -> Result<(), AdminError> {
    loop {
        let is_last = Instant::now() >= deadline;
        let topics = client.topics(arguments.topic.as_slice()).map_err(outcome_unknown)?;
        let mut pending = false;
        for outcome in elections.iter_mut().filter(|outcome| !outcome.is_failure()) {
            let topic = topics.iter().find(|topic| topic.name == outcome.topic);
            let mut partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
            let found = partitions.find(|known| known.partition == outcome.partition);
            outcome.leader = found.and_then(|partition| partition.leader);
            outcome.leader_epoch = found.map(|partition| partition.leader_epoch);
            let there = found.is_some_and(|partition| shows(arguments, partition));
            pending |= outcome.is_elected() && !there;
            if outcome.is_elected() && !there && is_last {
                outcome.error = ErrorCode::RequestTimedOut.name();
                outcome.message = Some(timed_out(arguments));
            }
        }
        if !pending || is_last {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn timed_out(arguments: &ElectLeadersArguments) -> String {
    let seconds = arguments.timeout;
    match arguments.election_type {
        ElectionType::LongestLogBalanced | ElectionType::LongestLogProactive => format!(
            "no leader within {seconds} s, so the election is cancelled; start the replicas' \
             brokers or raise --timeout"
        ),
        ElectionType::Preferred | ElectionType::Unclean | ElectionType::Designated => format!(
            "the controller elected a leader, but this broker did not show it within {seconds} s; \
             check with topics --describe"
        ),
    }
}

/// Returns whether the partition's metadata has the leader that the election should produce.
fn shows(arguments: &ElectLeadersArguments, partition: &Partition) -> bool {
    match arguments.election_type {
        ElectionType::Preferred => partition.leader == partition.replicas.first().copied(),
        ElectionType::Designated => partition.leader == arguments.leader,
        ElectionType::Unclean
        | ElectionType::LongestLogBalanced
        | ElectionType::LongestLogProactive => partition.leader.is_some(),
    }
}

fn render(elections: &[Outcome]) -> String {
    if elections.is_empty() {
        return "no partition needs an election\n".to_owned();
    }
    let or_none = |value: Option<i32>| {
        value.map_or_else(|| table::NONE.to_owned(), |value| value.to_string())
    };
    let rows = elections.iter().map(|outcome| {
        let result = match (outcome.is_elected(), &outcome.message) {
            (true, _) => "elected".to_owned(),
            (false, Some(message)) => format!("{}: {message}", outcome.error),
            (false, None) => outcome.error.to_owned(),
        };
        let partition = outcome.partition.to_string();
        vec![
            outcome.topic.clone(),
            partition,
            or_none(outcome.leader),
            or_none(outcome.leader_epoch),
            result,
        ]
    });
    table::render(&["topic", "partition", "leader", "leader epoch", "outcome"], rows)
}
