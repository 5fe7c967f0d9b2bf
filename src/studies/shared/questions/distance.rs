//! Reports the cost of syncs and of the controller's commit with an emulated round trip between
//! zones.

use super::durability::{SYNCED_MODES, ratios};
use super::mode_label;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::summary::{Column, Row, Table};
use crate::studies::shared::workloads::ZONE_RTT_MS;

pub(super) const METHOD: &str = "Distance is emulated with zone_rtt: the load generator, each broker and the controller are \
     in zones of their own.";

/// Returns one sentence and a table of its values, or `None` if nothing was measured.
pub(super) fn answer(findings: &Findings) -> Option<(String, Table)> {
    let commit = findings.outages.distant_rejoin.commit;
    let clauses = [
        ratios(findings, Load::Distant)
            .map(|ratios| format!("acks=all's p50 at light load is {ratios}")),
        commit.map(|time| format!("the controller's commit takes {}", time.quantity(" ms"))),
    ];
    let clauses: Vec<_> = clauses.into_iter().flatten().collect();
    let title = format!("With {ZONE_RTT_MS} ms between zones (emulated)");
    let sentence = (!clauses.is_empty()).then(|| format!("{title}, {}.", clauses.join("; ")))?;
    let mut rows = Vec::from(SYNCED_MODES.map(|mode| {
        let ratio =
            findings.latency(Load::Distant, mode, Acks::All).and_then(|latency| latency.ratio);
        Row::new(format!("{}, multiple of the page cache's p50", mode_label(mode.name())), [ratio])
    }));
    rows.push(Row::new("controller commit, ms", [commit]));
    rows.extend([PageCache, Fsync].map(|mode| {
        let p50 = findings.latency(Load::Distant, mode, Acks::All).and_then(|latency| latency.p50);
        Row::new(format!("{}, p50 in ms", mode_label(mode.name())), [p50])
    }));
    let columns = Column::plain(&["light load"]);
    Some((sentence, Table { id: "distance", title, columns, rows, is_main: false }))
}
