//! Steps the broker lifecycle and ISR proposal state machines, and executes their outputs.

use super::ControllerLink;
use super::messages::{to_alter_partition, to_heartbeat, to_registration};
use super::requests::Pending;
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::error::HostError;
use crate::cluster::shard::message::{Message, ShardId};
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::broker::{
    IsrProposalsInput, IsrProposalsOutput, LifecycleInput, LifecycleOutput, LifecycleState,
};
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, Request};

impl ControllerLink {
    pub(super) fn step_lifecycle<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        input: LifecycleInput,
    ) {
        let Some(lifecycle) = &mut self.lifecycle else { return };
        let mut outputs = std::mem::take(&mut self.lifecycle_outputs);
        lifecycle.step(cx.io.now(), input, &mut outputs);
        for output in outputs.drain(..) {
            self.execute_lifecycle(cx, output);
        }
        self.lifecycle_outputs = outputs;
    }

    fn execute_lifecycle<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, output: LifecycleOutput) {
        match output {
            LifecycleOutput::Register(registration) => {
                let request = Request::BrokerRegistration(to_registration(&registration));
                self.send(cx, Pending::Registration, &request);
            }
            // While the disk is hung, the heartbeat is withheld, so that the controller fences this
            // broker. The lifecycle state machine is told that it was lost, so the next one is due
            // after the usual interval.
            LifecycleOutput::Heartbeat(heartbeat)
                if cx.env.is_drive_hung() && !heartbeat.want_shut_down =>
            {
                self.step_lifecycle(cx, LifecycleInput::Disconnected);
            }
            LifecycleOutput::Heartbeat(heartbeat) => {
                let mut request = to_heartbeat(&heartbeat);
                if let Some(resources) = cx.env.resources() {
                    request = wire::with_resources(request, &resources);
                }
                let request = Request::BrokerHeartbeat(request);
                self.send(cx, Pending::Heartbeat, &request);
            }
            LifecycleOutput::Epoch(epoch) => {
                cx.shard.post_all(|| Message::Registered(epoch));
                self.step_proposals(cx, IsrProposalsInput::Epoch(epoch));
                if self.feed.is_due(cx.io.now()) {
                    self.connect_feed(cx.io);
                }
            }
            LifecycleOutput::State(LifecycleState::ShuttingDown) => {
                cx.shard.post(ShardId::FIRST, Message::Close);
            }
            LifecycleOutput::State(_) => {}
            LifecycleOutput::Refused(error) => {
                if error == ErrorCode::InconsistentClusterId {
                    self.report_foreign(cx);
                }
                cx.shard.fail(HostError::Refused(error));
            }
        }
    }

    pub(super) fn step_proposals<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        input: IsrProposalsInput,
    ) {
        let mut outputs = std::mem::take(&mut self.proposal_outputs);
        self.proposals.step(cx.io.now(), input, &mut outputs);
        let sent = self.alter_partition_sent_at;
        for output in outputs.drain(..) {
            let (id, proposal, decision) = match output {
                IsrProposalsOutput::Send(request) => {
                    let pending = Pending::AlterPartition(cx.io.now());
                    let request = Request::AlterPartition(to_alter_partition(&request));
                    self.send(cx, pending, &request);
                    continue;
                }
                IsrProposalsOutput::ForgetController => {
                    self.requests.up().into_iter().for_each(|connection| cx.io.close(connection));
                    continue;
                }
                IsrProposalsOutput::Committed { id, proposal, committed } => {
                    (id, proposal, Ok(committed))
                }
                IsrProposalsOutput::Refused { id, proposal, error } => (id, proposal, Err(error)),
            };
            let owner = cx.shard.owner_of(id);
            cx.shard.post(owner, Message::Decided { id, proposal, decision, sent });
        }
        self.proposal_outputs = outputs;
    }
}
