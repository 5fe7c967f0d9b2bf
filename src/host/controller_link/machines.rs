//! The machines that decide what to tell the controller, and what they decide, carried out.

use super::ControllerLink;
use super::asking::Asked;
use super::messages::{to_alter_partition, to_heartbeat, to_registration};
use crate::host::env::ShardEnv;
use crate::host::error::HostError;
use crate::host::message::{Message, ShardId};
use crate::host::shard::Context;
use crate::protocol::broker::{
    IsrProposalsInput, IsrProposalsOutput, LifecycleInput, LifecycleOutput, LifecycleState,
};
use crate::types::ErrorCode;
use crate::wire::{self, Request};

impl ControllerLink {
    pub(super) fn step_lifecycle<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        input: LifecycleInput,
    ) {
        let Some(lifecycle) = &mut self.lifecycle else { return };
        let mut outputs = std::mem::take(&mut self.lifecycle_outputs);
        lifecycle.step(at.io.now(), input, &mut outputs);
        for output in outputs.drain(..) {
            self.carry_out_lifecycle(at, output);
        }
        self.lifecycle_outputs = outputs;
    }

    fn carry_out_lifecycle<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        output: LifecycleOutput,
    ) {
        match output {
            LifecycleOutput::Register(registration) => {
                let request = Request::BrokerRegistration(to_registration(&registration));
                self.ask(at, Asked::Registration, &request);
            }
            LifecycleOutput::Heartbeat(heartbeat) => {
                let mut request = to_heartbeat(&heartbeat);
                if let Some(resources) = at.env.resources() {
                    request = wire::with_resources(request, &resources);
                }
                let request = Request::BrokerHeartbeat(request);
                self.ask(at, Asked::Heartbeat, &request);
            }
            LifecycleOutput::Epoch(epoch) => {
                at.shard.post_all(|| Message::Registered(epoch));
                self.step_proposals(at, IsrProposalsInput::Epoch(epoch));
                if self.feed.is_due(at.io.now()) {
                    self.connect_feed(at.io);
                }
            }
            LifecycleOutput::State(LifecycleState::ShuttingDown) => {
                at.shard.post(ShardId::FIRST, Message::Close);
            }
            LifecycleOutput::State(_) => {}
            LifecycleOutput::Refused(error) => {
                if error == ErrorCode::InconsistentClusterId {
                    self.report_foreign(at);
                }
                at.shard.fail(HostError::Refused(error));
            }
        }
    }

    pub(super) fn step_proposals<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        input: IsrProposalsInput,
    ) {
        let mut outputs = std::mem::take(&mut self.proposal_outputs);
        self.proposals.step(at.io.now(), input, &mut outputs);
        let sent = self.answered_sent_at;
        for output in outputs.drain(..) {
            let (id, proposal, decision) = match output {
                IsrProposalsOutput::Send(request) => {
                    let asked = Asked::AlterPartition(at.io.now());
                    let request = Request::AlterPartition(to_alter_partition(&request));
                    self.ask(at, asked, &request);
                    continue;
                }
                IsrProposalsOutput::ForgetController => {
                    self.requests.up().into_iter().for_each(|connection| at.io.close(connection));
                    continue;
                }
                IsrProposalsOutput::Committed { id, proposal, committed } => {
                    (id, proposal, Ok(committed))
                }
                IsrProposalsOutput::Refused { id, proposal, error } => (id, proposal, Err(error)),
            };
            let owner = at.shard.owner_of(id);
            at.shard.post(owner, Message::Decided { id, proposal, decision, sent });
        }
        self.proposal_outputs = outputs;
    }
}
