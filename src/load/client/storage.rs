//! Reads the storage counters of a cluster's brokers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::access::Access;
use super::each_broker::{describe, query_each};
use crate::kafka::types::{BrokerId, ClockId, MonotonicTime};
use crate::kafka::wire;
use crate::runtime::measure::storage::StorageReport;

/// Each broker's storage report, with the id of the clock that its timestamps refer to.
pub(crate) type StorageReports = BTreeMap<BrokerId, (ClockId, StorageReport)>;

/// Returns each broker's storage report, with the events since its report in `earlier`, or without
/// events if `earlier` is `None`. The map is empty if any broker does not report.
pub(crate) fn storage_reports(
    access: &Access,
    bootstrap: SocketAddr,
    timeout: Duration,
    earlier: Option<&StorageReports>,
) -> StorageReports {
    let reports = query_each(access, bootstrap, timeout, |client, broker| {
        let id = BrokerId(broker.broker_id.0);
        let since = earlier.map_or(u64::MAX, |all| all.get(&id).map_or(0, |(_, own)| own.at_ns));
        let response =
            describe(client, wire::ask_clock(wire::storage_request(MonotonicTime(since))))?;
        let report: StorageReport =
            serde_json::from_slice(wire::storage_report(&response)?).ok()?;
        Some((id, (wire::told_clock(&response)?.0, report)))
    });
    reports.into_iter().flatten().collect()
}
