//! Simulates a consumer group with the real member and coordinator state machines, in virtual time.
//! Faults include delays, broken connections, paused, killed and new members, slow drains, failed
//! appends and coordinator failovers. The invariants in `truth` are checked after every event, and
//! the group must settle once faults stop.
//!
//! Embedded protocols are encoded by `wire`; brokers, logs and requests are modelled. A new
//! coordinator reads every committed append, and possibly some that were in flight.
//!
//! Source of the properties: spec/rebalancing.md 4.3 and 6.3.

mod coordinator;
mod host;
mod options;
mod truth;
mod world;

use coordinator::RequestContext;
use options::Options;
use world::World;

use super::invariants::Violation;
use super::random::Streams;
use super::stats::Stats;
use super::trace::Trace;
use crate::kafka::protocol::group::GroupPartition;
use crate::kafka::protocol::group::coordinator::{Answer, AppendId, Request};
use crate::kafka::types::ErrorCode;

/// A scheduled event. Members are identified by index.
#[derive(Clone, Debug)]
enum Event {
    /// A member's request arrives at the coordinator.
    Ask(RequestContext, Box<Request>),
    /// The coordinator's response arrives at a member.
    Answer(RequestContext, Box<Answer>),
    /// A member's search for its coordinator ends, with or without finding one.
    Found(usize, u64),
    /// The member learns that its connections are broken.
    Broken(usize, u64),
    /// The member's timer may be due.
    WakeMember(usize),
    /// A member's processing loop polls for records.
    Process(usize),
    /// The member has processed all fetched records of a partition.
    Drained(usize, GroupPartition),
    /// An append to the coordinator's log completes. The number is the incarnation of the
    /// coordinator that started it.
    Appended(u64, AppendId, Result<(), ErrorCode>),
    /// The coordinator's timer may be due.
    WakeCoordinator(u64),
    /// Another broker becomes the group's coordinator.
    Lead(u64),
    /// The new coordinator has loaded its log.
    Loaded(u64),
    /// A fault is injected, or a member joins or leaves.
    Fault,
}

impl Event {
    /// Returns the member at which the event happens, if any.
    fn host(&self) -> Option<usize> {
        match self {
            Event::Answer(context, _) => Some(context.host),
            Event::Found(host, _)
            | Event::Broken(host, _)
            | Event::WakeMember(host)
            | Event::Process(host)
            | Event::Drained(host, _) => Some(*host),
            Event::Ask(..)
            | Event::Appended(..)
            | Event::WakeCoordinator(_)
            | Event::Lead(_)
            | Event::Loaded(_)
            | Event::Fault => None,
        }
    }
}

/// Runs one group simulation, and returns its statistics.
///
/// # Errors
/// Returns the first violation of an invariant.
pub(super) fn run(mut random: Streams, trace: &mut Trace) -> Result<Stats, Violation> {
    let options = Options::draw(&mut random.options);
    trace.detail(|| format!("{options:?}"));
    World::new(random, options, trace).run()
}
