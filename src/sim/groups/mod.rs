//! A consumer group under a seed: the machines of its members and of its coordinator as they ship,
//! on virtual time, with late messages, broken connections, members that are paused, killed and
//! join, drains that take their time, appends that fail, and coordinators that move. After every
//! event the properties of `truth` are looked at; in the end faults stop and the group must settle.
//!
//! Embedded protocols go through `wire`, as bytes. Brokers, logs and requests are made: an append
//! that is committed is read by the next coordinator, one in flight as the coordinator dies may be.
//!
//! Source of the properties: spec/rebalancing.md 11.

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
use crate::protocol::group::GroupPartition;
use crate::protocol::group::coordinator::{Answer, AppendId, Request};
use crate::types::ErrorCode;

/// What happens. Members are numbered.
#[derive(Clone, Debug)]
enum Event {
    /// A member's request arrives at the coordinator.
    Ask(RequestContext, Box<Request>),
    /// An answer arrives at the member.
    Answer(RequestContext, Box<Answer>),
    /// The member has found its coordinator, or that there is none.
    Found(usize, u64),
    /// The member learns that its connections are broken.
    Broken(usize, u64),
    /// The member's timer may be due.
    WakeMember(usize),
    /// The member's loop looks for records.
    Process(usize),
    /// The member has finished what it took from a partition.
    Drained(usize, GroupPartition),
    /// An append of this life of the coordinator is decided.
    Appended(u64, AppendId, Result<(), ErrorCode>),
    /// The coordinator's timer may be due.
    WakeCoordinator(u64),
    /// Another broker begins to coordinate.
    Lead(u64),
    /// It has read its log.
    Loaded(u64),
    /// Something fails, or a member comes or goes.
    Fault,
}

impl Event {
    /// Where it happens, if at a member.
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

/// One run.
///
/// # Errors
/// The broken property.
pub(super) fn run(mut random: Streams, trace: &mut Trace) -> Result<Stats, Violation> {
    let options = Options::draw(&mut random.options);
    trace.detail(|| format!("{options:?}"));
    World::new(random, options, trace).run()
}
