//! Injects network faults into the directed links of the relay.

use crate::config::workload::{Fault, FaultKind, Link};
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::member::Member;
use crate::harness::faults::plan::Step;
use crate::harness::faults::relay::{End, LinkState};
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::clock;

use super::{ActiveFault, Affected, Injector, NotInjected};
use crate::harness::runner::inject::roles::named;

impl Injector<'_> {
    /// Injects a link fault. Returns the time, the affected links and a description.
    pub(super) fn inject_link_fault(
        &self,
        cluster: &mut Cluster,
        kind: FaultKind,
        link: Link,
        step: &Step,
    ) -> Result<(MonotonicTime, Affected, String), NotInjected> {
        let first = self.roles.resolve(cluster, link.from, step);
        let from = first
            .ok_or(NotInjected::NotReady("no node currently matches the first end of the link"))?;
        let to = match link.to {
            Some(role) => {
                let other = self.roles.resolve(cluster, role, step);
                Some(other.ok_or(NotInjected::NotReady(
                    "no node currently matches the other end of the link",
                ))?)
            }
            None => None,
        };
        if to == Some(from) {
            return Err("both ends of the link are currently the same node".into());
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
            FaultKind::CutHeartbeats => "heartbeats cut, with their whole connection".to_owned(),
            _ => "cut".to_owned(),
        };
        let sides = match (link.is_both, link.is_reversed) {
            (true, _) => format!("{first} and {second}, both ways"),
            (false, false) => format!("{first} to {second}, this way only"),
            (false, true) => format!("{second} to {first}, this way only"),
        };
        Ok((at, Affected::Links(links), format!("{what} in the relay: {sides}")))
    }
}

/// Returns `state` with a fault of `kind` added to it.
fn changed(kind: FaultKind, state: LinkState) -> LinkState {
    match kind {
        FaultKind::Cut => LinkState { is_cut: true, ..state },
        FaultKind::CutHeartbeats => LinkState { cuts_heartbeats: true, ..state },
        FaultKind::Delay(by) => LinkState { delay: state.delay + by, ..state },
        _ => state,
    }
}

/// The state of `link` under all active faults.
pub(super) fn held(open: &[ActiveFault], faults: &[Fault], link: (End, End)) -> LinkState {
    let hits =
        |open: &&ActiveFault| matches!(&open.hit, Affected::Links(links) if links.contains(&link));
    let kinds = open.iter().filter(hits).map(|open| faults[open.fault].kind);
    kinds.fold(LinkState::default(), |state, kind| changed(kind, state))
}
