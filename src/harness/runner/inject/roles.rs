//! Resolves a fault's target role, such as leader or follower, to a node.

use std::time::Duration;

use crate::config::workload::Role;
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::member::Member;
use crate::harness::faults::plan::{self, Step};
use crate::kafka::types::BrokerId;
use crate::load::client::{cluster_view, quorum};

pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct Roles<'a> {
    /// The seed for the random choice among several nodes that have the role.
    pub(crate) seed: u64,
    /// The topic whose first partition defines the leader and follower roles.
    pub(crate) topic: &'a str,
    /// The consumer group that defines the coordinator role.
    pub(crate) group: Option<String>,
}

impl Roles<'_> {
    /// The node that currently has the role `target`.
    pub(crate) fn resolve(&self, cluster: &Cluster, target: Role, step: &Step) -> Option<BrokerId> {
        let pick = |candidates: &[BrokerId]| plan::pick(candidates, self.seed, step);
        let up = |members: &[Member]| -> Vec<BrokerId> {
            members.iter().filter(|member| member.is_up()).map(|member| member.id).collect()
        };
        match target {
            Role::Broker(id) | Role::Controller(id) => Some(id),
            Role::AnyBroker => pick(&up(cluster.brokers())),
            Role::Leader | Role::Follower => {
                let seen = cluster.ask(Some(self.topic))?;
                let first = seen.partitions.first()?;
                if target == Role::Leader {
                    // The metadata lists a dead broker as leader until it is fenced.
                    let is_up = |id: &BrokerId| cluster.broker(*id).is_some_and(Member::is_up);
                    return first.leader.filter(is_up);
                }
                let leads = |id: &BrokerId| Some(*id) != first.leader;
                let live = up(cluster.brokers());
                let followers = first.replicas.iter().copied().filter(leads);
                pick(&followers.filter(|id| live.contains(id)).collect::<Vec<_>>())
            }
            Role::GroupCoordinator => {
                let ask = |member: &Member| {
                    cluster_view::coordinator(
                        member.address()?,
                        self.group.as_deref()?,
                        REQUEST_TIMEOUT,
                    )
                };
                cluster.brokers().iter().filter(|member| member.is_up()).find_map(ask)
            }
            Role::ActiveController | Role::StandbyController => {
                let active = active_controller(cluster.controllers());
                if target == Role::ActiveController {
                    return active;
                }
                let mut standby = up(cluster.controllers());
                standby.retain(|id| active.is_some_and(|active| active != *id));
                pick(&standby)
            }
        }
    }
}

fn active_controller(controllers: &[Member]) -> Option<BrokerId> {
    let leads = |controller: &&Member| {
        let address = controller.address();
        address.is_some_and(|address| quorum::led_by(address, REQUEST_TIMEOUT).is_ok())
    };
    controllers.iter().find(leads).map(|controller| controller.id)
}

/// A node's name with its role, such as `broker-2 (leader)`.
pub(crate) fn named(name: &str, role: Role) -> String {
    match role {
        Role::Broker(_) | Role::Controller(_) => name.to_owned(),
        role => format!("{name} ({role})"),
    }
}
