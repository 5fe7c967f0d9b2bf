//! Who has a role that faults are for, at this moment.

use std::time::Duration;

use crate::client::{cluster_view, quorum};
use crate::config::workload::Role;
use crate::faults::plan::{self, Step};
use crate::system::embedded::Cluster;
use crate::system::member::Member;
use crate::types::BrokerId;

/// How long a controller may take to say whether it is active.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Finds who is meant.
pub(super) struct Roles<'a> {
    /// Picks among several candidates.
    pub(super) seed: u64,
    /// Whose first partition is led or followed.
    pub(super) topic: &'a str,
    /// Whose coordinator is meant.
    pub(super) group: Option<String>,
}

impl Roles<'_> {
    /// Who has the role `target` now.
    pub(super) fn filled(&self, cluster: &Cluster, target: Role, step: &Step) -> Option<BrokerId> {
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
                    // One that died leads on until the cluster notices.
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

/// `broker-2 (leader)`: a role says more than a name.
pub(super) fn named(name: &str, role: Role) -> String {
    match role {
        Role::Broker(_) | Role::Controller(_) => name.to_owned(),
        role => format!("{name} ({role})"),
    }
}
