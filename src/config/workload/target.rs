//! Parses the target of a fault: a node, by id or by role, or a network link between nodes.

use crate::config::keys::defaults;
use crate::config::units::{self, Scalar};
use crate::kafka::types::BrokerId;

use super::Cluster;

/// The node or link that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A node.
    Node(Role),
    /// A network link.
    Link(Link),
}

/// A network link. `A -> B` is the traffic from A to B, and `A <-> B` that in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The sending node.
    pub from: Role,
    /// The receiving node. `None` stands for `all`: every other node and the clients.
    pub to: Option<Role>,
    /// Whether the other direction is hit too.
    pub is_both: bool,
    /// Whether the ends are swapped. `all -> A` is stored as `from = A` and `to = None`, with this
    /// set.
    pub is_reversed: bool,
}

impl Link {
    /// Returns whether this is a one-way link from a broker to a controller.
    pub(super) fn leads_to_a_controller(self) -> bool {
        let is_one_way = !self.is_both && !self.is_reversed;
        is_one_way && !self.from.is_controller() && self.to.is_some_and(Role::is_controller)
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Target::Node(role) => role.fmt(f),
            Target::Link(link) => {
                let arrow = if link.is_both { "<->" } else { "->" };
                let to = link.to.map_or("all".to_owned(), |to| to.to_string());
                match link.is_reversed {
                    false => write!(f, "{} {arrow} {to}", link.from),
                    true => write!(f, "{to} {arrow} {}", link.from),
                }
            }
        }
    }
}

/// A node, identified by its id or by its role at the moment of the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// `broker-N`: the broker with this id.
    Broker(BrokerId),
    /// `leader`: the leader of the topic's first partition.
    Leader,
    /// `follower`: a follower of the topic's first partition, picked by the load's seed.
    Follower,
    /// `any-broker`: a broker picked by the load's seed.
    AnyBroker,
    /// `group-coordinator`: the coordinator of the cell's consumer group.
    GroupCoordinator,
    /// `controller-N`: the controller with this id.
    Controller(BrokerId),
    /// `active-controller`: the voter that is currently active.
    ActiveController,
    /// `standby-controller`: a voter that is not active, picked by the load's seed.
    StandbyController,
}

impl Role {
    pub(super) fn is_controller(self) -> bool {
        matches!(self, Role::Controller(_) | Role::ActiveController | Role::StandbyController)
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Role::Broker(id) => write!(f, "broker-{id}"),
            Role::Controller(id) => write!(f, "controller-{id}"),
            named => {
                let name = NAMED_ROLES.iter().find(|(_, role)| role == named);
                f.write_str(name.map_or("", |(name, _)| name))
            }
        }
    }
}

const NAMED_ROLES: [(&str, Role); 6] = [
    ("leader", Role::Leader),
    ("follower", Role::Follower),
    ("any-broker", Role::AnyBroker),
    ("group-coordinator", Role::GroupCoordinator),
    ("active-controller", Role::ActiveController),
    ("standby-controller", Role::StandbyController),
];

/// Parses `name` as a node of `cluster`.
pub(super) fn role(cluster: &Cluster, name: &str) -> Result<Role, String> {
    let name = name.trim().to_ascii_lowercase();
    let brokers = cluster.brokers;
    let first = defaults::CONTROLLER_NODE_ID;
    let last = first + cluster.controllers as i32 - 1;
    let numbered = |prefix: &str| name.strip_prefix(prefix)?.parse::<i32>().ok().map(BrokerId);
    let named = NAMED_ROLES.iter().find(|(named, _)| *named == name).map(|(_, role)| *role);
    match named {
        Some(Role::Follower) if cluster.replication_factor == 1 => {
            return Err("no broker is a follower; raise cluster.replication_factor".to_owned());
        }
        Some(Role::StandbyController) if cluster.controllers == 1 => {
            return Err("no controller is on standby; raise cluster.controllers".to_owned());
        }
        _ => {}
    }
    let broker = numbered("broker-").filter(|id| (1..=brokers as i32).contains(&id.0));
    let own = numbered("controller-").filter(|id| (first..=last).contains(&id.0));
    named.or(broker.map(Role::Broker)).or(own.map(Role::Controller)).ok_or_else(|| {
        let names: Vec<&str> = NAMED_ROLES.iter().map(|(name, _)| *name).collect();
        let names = names.join(", ");
        let own = match cluster.controllers {
            1 => format!("controller-{first}"),
            _ => format!("controller-{first} to controller-{last}"),
        };
        format!("must be broker-1 to broker-{brokers}, {own}, {names}")
    })
}

/// Parses `value` as a link between nodes of `cluster`.
pub(super) fn link(cluster: &Cluster, value: &Scalar) -> Result<Link, String> {
    const FORM: &str = "must be a link such as \"follower <-> leader\", \"broker-2 -> \
                        active-controller\" or \"any-broker <-> all\"";
    let text = units::text(value)?.to_ascii_lowercase();
    let (sides, is_both) = match text.split_once("<->") {
        Some(sides) => (Some(sides), true),
        None => (text.split_once("->"), false),
    };
    let (left, right) = sides.ok_or(FORM)?;
    let side = |name: &str| match name.trim() {
        "all" => Ok(None),
        name => role(cluster, name).map(Some),
    };
    match (side(left)?, side(right)?) {
        (Some(from), to) if to != Some(from) => Ok(Link { from, to, is_both, is_reversed: false }),
        (None, Some(from)) => Ok(Link { from, to: None, is_both, is_reversed: true }),
        _ => Err(format!("{FORM}, between two different ends")),
    }
}
