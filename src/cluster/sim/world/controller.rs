//! Delivers events and commits to the simulated controllers, and fails them over.

use std::time::Duration;

use super::{Node, Outbox, Outcome, World};
use crate::cluster::sim::agenda::Event;
use crate::cluster::sim::controller::Controllers;
use crate::cluster::sim::invariants::Cause;
use crate::cluster::sim::options::VOTERS;
use crate::kafka::protocol::controller::Request;
use crate::kafka::types::Offset;

/// The longest simulated time between an append to the metadata log and its commit.
const COMMIT_DELAY_MAX: Duration = Duration::from_millis(30);

impl World<'_> {
    pub(super) fn with_controllers(
        &mut self,
        act: impl FnOnce(&mut Controllers, &mut Outbox<'_>),
    ) -> Outcome {
        let mut out = Outbox { io: self.agenda.io(), commit: None, cause: Cause::Other };
        act(&mut self.cluster.controllers, &mut out);
        let Outbox { io, commit, cause } = out;
        let actions = io.actions;
        if let Some(end) = commit {
            let delay = self.random.disk.between(Duration::from_micros(50), COMMIT_DELAY_MAX);
            self.agenda.add(delay, Event::Commit(self.cluster.controllers.life(), end));
        }
        let node = Node::controller(self.cluster.controllers.active());
        self.perform(node, actions);
        self.agenda.wake(node, self.cluster.controllers.deadline());
        self.trace.details(|| self.cluster.describe_partitions());
        self.note_unregistered_disks();
        self.check(cause)
    }

    /// Passes an operator's request directly to the active controller, bypassing the network.
    pub(super) fn administer(&mut self, request: Request) -> Outcome {
        self.with_controllers(|controllers, out| controllers.ask(request, None, out))
    }

    pub(super) fn commit(&mut self, life: u64, end: Offset) -> Outcome {
        if life != self.cluster.controllers.life() {
            return Ok(());
        }
        self.trace.event(self.agenda.now(), || format!("controller: metadata committed to {end}"));
        self.with_controllers(|controllers, out| controllers.commit(end, out))
    }

    /// Restarts the active controller, or fails over to another voter while it keeps running.
    pub(super) fn restart_controller(&mut self) -> Outcome {
        let active = self.cluster.controllers.active();
        let next = u8::try_from(self.random.faults.below(usize::from(VOTERS))).unwrap_or(0);
        self.trace
            .event(self.agenda.now(), || format!("controller {next} takes over from {active}"));
        self.stats.add("controller restarts", 1);
        if next == active || self.random.faults.chance(500) {
            let address = Node::controller(active).address;
            self.agenda.end_process(&mut self.random.network, address);
            self.cluster.controllers.process_ended(active);
        }
        // A controller restart loses uncommitted metadata changes, so the invariants must not
        // compare against them.
        self.witness.forget_decisions();
        self.with_controllers(|controllers, out| controllers.take_over(next, out))
    }
}
