//! A broker's metrics. Each shard publishes its counters to atomics a few times a second, after a
//! batch of events, and a scrape sums the shards. The hot path is not involved.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use super::BrokerError;
use crate::cluster::shard::Tally;
use crate::config::node::BrokerConfig;
use crate::kafka::types::{MonotonicTime, Purpose};
use crate::runtime::measure::exporter;
use crate::runtime::measure::storage::{self, StorageCounters};
use crate::runtime::measure::traffic::Traffic;

/// The time between two updates of a shard's gauges. High watermark stalls are sampled at each
/// update, so this is also the resolution of the stall time.
const INTERVAL: Duration = Duration::from_millis(250);

/// The values that one shard has last published.
#[derive(Debug, Default)]
pub(super) struct Gauges {
    replicas: AtomicU64,
    leaders: AtomicU64,
    under_min_isr: AtomicU64,
    isr_pending: AtomicU64,
    isr_expands: AtomicU64,
    isr_shrinks: AtomicU64,
    isr_failed_updates: AtomicU64,
    stalled: AtomicU64,
    stall_us: AtomicU64,
}

/// Updates one shard's gauges periodically, and tracks when the next update is due.
#[derive(Debug)]
pub(super) struct Publisher {
    gauges: Arc<Gauges>,
    due: MonotonicTime,
    last: MonotonicTime,
}

impl Publisher {
    pub(super) fn new(gauges: Arc<Gauges>) -> Publisher {
        Publisher { gauges, due: MonotonicTime::ZERO, last: MonotonicTime::ZERO }
    }

    pub(super) fn due(&self) -> MonotonicTime {
        self.due
    }

    /// Stores `tally` in the gauges and schedules the next update.
    pub(super) fn publish(&mut self, now: MonotonicTime, tally: Tally) {
        let is_first = self.last == MonotonicTime::ZERO;
        let since_last = now.since(self.last);
        (self.last, self.due) = (now, now.plus(INTERVAL));
        let gauges = &self.gauges;
        for (gauge, value) in [
            (&gauges.replicas, tally.replicas),
            (&gauges.leaders, tally.leaders),
            (&gauges.under_min_isr, tally.under_min_isr),
            (&gauges.isr_pending, tally.isr_pending),
            (&gauges.isr_expands, tally.isr_expands),
            (&gauges.isr_shrinks, tally.isr_shrinks),
            (&gauges.isr_failed_updates, tally.isr_failed_updates),
            (&gauges.stalled, tally.stalled),
        ] {
            gauge.store(value, Ordering::Relaxed);
        }
        if !is_first {
            let elapsed_us = u64::try_from(since_last.as_micros()).unwrap_or(u64::MAX);
            gauges.stall_us.fetch_add(tally.stalled * elapsed_us, Ordering::Relaxed);
        }
    }
}

/// The broker's traffic counters.
#[derive(Clone, Debug)]
pub(super) struct ZoneTraffic {
    /// This broker's zone.
    pub(super) zone: Option<String>,
    pub(super) traffic: Arc<Traffic>,
}

impl ZoneTraffic {
    /// Returns the bytes exchanged, labelled by purpose, direction, zone and peer zone. An unknown
    /// zone gets an empty label, which Prometheus treats as absent.
    fn family(&self) -> Family<[(&'static str, String); 4], Counter> {
        let family = Family::default();
        let named = |zone: &Option<String>| zone.clone().unwrap_or_default();
        for one in self.traffic.exchanges() {
            for (direction, volume) in [("received", one.received), ("sent", one.sent)] {
                let counter: &Counter = &family.get_or_create(&[
                    ("purpose", one.purpose.name().to_owned()),
                    ("direction", direction.to_owned()),
                    ("zone", named(&self.zone)),
                    ("peer_zone", named(&one.zone)),
                ]);
                counter.inc_by(volume.bytes);
            }
        }
        family
    }

    /// Returns the number of slices (byte ranges of remote WAL objects) that this broker read from
    /// the object store and that failed verification.
    fn damaged_slices(&self) -> u64 {
        let exchanges = self.traffic.exchanges().into_iter();
        let damaged = exchanges.filter(|one| one.purpose == Purpose::Damaged);
        damaged.map(|one| one.received.messages).sum()
    }
}

/// Serves the metrics of all shards at `address`, on a new thread. Returns the bound address.
pub(super) fn serve(
    address: SocketAddr,
    shards: Vec<Arc<Gauges>>,
    exchanged: ZoneTraffic,
) -> Result<SocketAddr, BrokerError> {
    let serving = exporter::spawn(address, move || render(&shards, &exchanged));
    serving.map_err(|source| BrokerError::Listen { address, source })
}

fn render(shards: &[Arc<Gauges>], exchanged: &ZoneTraffic) -> Result<String, fmt::Error> {
    type Of = fn(&Gauges) -> &AtomicU64;
    let sum = |of: Of| shards.iter().map(|shard| of(shard).load(Ordering::Relaxed)).sum::<u64>();
    let mut registry = Registry::default();
    let gauges: [(&str, &str, Of); 5] = [
        ("replicas", "Replicas on this broker", |g| &g.replicas),
        ("leaders", "Partitions that this broker leads", |g| &g.leaders),
        ("under_min_isr", "Partitions that this broker leads whose ISR is below min ISR", |g| {
            &g.under_min_isr
        }),
        (
            "isr_changes_pending",
            "Partitions that this broker leads with a pending ISR change",
            |g| &g.isr_pending,
        ),
        (
            "hwm_stalled",
            "Partitions that this broker leads whose high watermark is stalled by min ISR",
            |g| &g.stalled,
        ),
    ];
    for (name, help, of) in gauges {
        let gauge = ConstGauge::new(i64::try_from(sum(of)).unwrap_or(i64::MAX));
        registry.register(format!("ackmark_broker_{name}"), help, gauge);
    }
    let counters: [(&str, &str, Of); 3] = [
        ("isr_expands", "Committed ISR expansions that this broker proposed", |g| &g.isr_expands),
        ("isr_shrinks", "Committed ISR shrinks that this broker proposed", |g| &g.isr_shrinks),
        ("isr_failed_updates", "ISR proposals that failed", |g| &g.isr_failed_updates),
    ];
    for (name, help, of) in counters {
        registry.register(format!("ackmark_broker_{name}"), help, ConstCounter::new(sum(of)));
    }
    registry.register_with_unit(
        "ackmark_broker_hwm_stall",
        "Time for which min ISR stalled the high watermark, summed over the partitions that this \
         broker leads",
        Unit::Seconds,
        ConstCounter::new(sum(|g| &g.stall_us) as f64 / 1e6),
    );
    registry.register(
        "ackmark_broker_damaged_slices",
        "Slices that this broker read from the object store and that differed from what the \
         leader stored",
        ConstCounter::new(exchanged.damaged_slices()),
    );
    registry.register_with_unit(
        "ackmark_broker_network",
        "Size of the frames exchanged with other processes",
        Unit::Bytes,
        exchanged.family(),
    );
    register_storage(&mut registry);
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

fn register_storage(registry: &mut Registry) {
    for &counter in storage::Counter::ALL {
        let (name, help) = (counter.name(), counter.help());
        let part = if name.starts_with("event_loop") { "" } else { "log_" };
        let name = format!("ackmark_broker_{part}{name}");
        let value = StorageCounters::global().get(counter);
        if let Some(name) = name.strip_suffix("_ns") {
            let seconds = ConstCounter::new(value as f64 / 1e9);
            registry.register_with_unit(name, help, Unit::Seconds, seconds);
        } else if let Some(name) = name.strip_suffix("_bytes") {
            registry.register_with_unit(name, help, Unit::Bytes, ConstCounter::new(value));
        } else {
            registry.register(name, help, ConstCounter::new(value));
        }
    }
}

/// Returns the storage counters as JSON, for a DescribeCluster response.
pub(super) fn storage_report(config: &BrokerConfig, since: MonotonicTime) -> Option<Vec<u8>> {
    let mode = config.log.durability;
    let (layout, preparation) =
        (config.storage.layout.under(mode), config.storage.segment_preparation(mode));
    serde_json::to_vec(&StorageCounters::global().report(since, layout, preparation)).ok()
}
