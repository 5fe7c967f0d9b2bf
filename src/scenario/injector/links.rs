//! Faults of links: which directed links of the relay a fault holds, and what it makes of them.

use crate::config::workload::{Fault, FaultKind, Link};
use crate::faults::plan::Step;
use crate::faults::relay::{End, LinkState};
use crate::measure::clock;
use crate::system::embedded::Cluster;
use crate::system::member::Member;
use crate::types::{BrokerId, MonotonicTime};

use super::super::roles::named;
use super::{Hit, Injector, Missed, Open};

impl Injector<'_> {
    /// Gives when, to which links, and what was done in words; or why nothing was.
    pub(super) fn hit_link(
        &self,
        cluster: &mut Cluster,
        kind: FaultKind,
        link: Link,
        step: &Step,
    ) -> Result<(MonotonicTime, Hit, String), Missed> {
        let first = self.roles.filled(cluster, link.from, step);
        let from =
            first.ok_or(Missed::Vacant("no node currently matches the first end of the link"))?;
        let to =
            match link.to {
                Some(role) => {
                    let other = self.roles.filled(cluster, role, step);
                    Some(other.ok_or(Missed::Vacant(
                        "no node currently matches the other end of the link",
                    ))?)
                }
                None => None,
            };
        if to == Some(from) {
            return Err("both roles are the same node's now".into());
        }
        let nodes = cluster.brokers().iter().chain(cluster.controllers()).map(|node| node.id);
        let others: Vec<End> = match to {
            Some(to) => vec![End::Node(to)],
            None => {
                let others = nodes.filter(|id| *id != from).map(End::Node);
                others.chain([End::Clients]).collect()
            }
        };
        let mut links = Vec::new();
        for other in others {
            if link.is_both || !link.is_reversed {
                links.push((End::Node(from), other));
            }
            if link.is_both || link.is_reversed {
                links.push((other, End::Node(from)));
            }
        }
        let relay = cluster.relay().ok_or("connections do not run through the relay")?;
        let at = clock::now();
        for (from, to) in &links {
            relay.switch(*from, *to, |state| *state = changed(kind, *state));
        }
        let end = |id: BrokerId| {
            let mut members = cluster.brokers().iter().chain(cluster.controllers());
            members.find(|member| member.id == id).map_or("", Member::name)
        };
        let first = named(end(from), link.from);
        let second = match (to, link.to) {
            (Some(id), Some(role)) => named(end(id), role),
            _ => "all others".to_owned(),
        };
        let what = match kind {
            FaultKind::Delay(by) => format!("delayed by {by:?}"),
            FaultKind::CutHeartbeats => {
                "heartbeats and what shares their connection cut".to_owned()
            }
            _ => "cut".to_owned(),
        };
        let sides = match (link.is_both, link.is_reversed) {
            (true, _) => format!("{first} and {second}, both ways"),
            (false, false) => format!("{first} to {second}, this way only"),
            (false, true) => format!("{second} to {first}, this way only"),
        };
        Ok((at, Hit::Links(links), format!("{what} in the relay: {sides}")))
    }
}

/// `state` with a fault of `kind` on top.
fn changed(kind: FaultKind, state: LinkState) -> LinkState {
    match kind {
        FaultKind::Cut => LinkState { is_cut: true, ..state },
        FaultKind::CutHeartbeats => LinkState { cuts_heartbeats: true, ..state },
        FaultKind::Delay(by) => LinkState { delay: state.delay + by, ..state },
        _ => state,
    }
}

/// What the faults that are not over make of a link.
pub(super) fn held(open: &[Open], faults: &[Fault], link: (End, End)) -> LinkState {
    let hits = |open: &&Open| matches!(&open.hit, Hit::Links(links) if links.contains(&link));
    let kinds = open.iter().filter(hits).map(|open| faults[open.fault].kind);
    kinds.fold(LinkState::default(), |state, kind| changed(kind, state))
}
