//! Computes what a month of replication costs at list prices (spec/remote-wal.md 8), both from the
//! measured requests and bytes and from a model of the same load. The prices are in `prices.toml`.

use std::time::Duration;

use serde::Deserialize;

use super::numbers;
use super::traffic::{all, crossed, has_zones, messages};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::traffic::Purpose;
use crate::config::keys::units;
use crate::kafka::types::{Replication, Republish, StoreProfile};

const PRICES: &str = include_str!("prices.toml");
const GIB: f64 = (1 << 30) as f64;
const MIB_PER_GIB: f64 = 1024.0;
const MONTH_S: f64 = 30.0 * 24.0 * 3600.0;
/// The assumed size, in bytes, of the message that announces one object to one broker.
const EVENT_BYTES: f64 = 400.0;
/// The longest time for which an object is stored, in seconds.
const OBJECT_LIFE_S: f64 = 60.0;

/// List prices in dollars, with their date and source.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PriceList {
    /// The date from which the prices apply.
    pub since: String,
    /// Where the prices are published.
    pub source: String,
    express: Prices,
    standard: Prices,
}

/// The prices of one kind of store and of cross-zone traffic.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prices {
    cross_zone_per_gib: f64,
    put_per_1000: f64,
    get_per_1000: f64,
    upload_per_gib: f64,
    retrieval_per_gib: f64,
    storage_per_gib_month: f64,
}

impl PriceList {
    /// Returns the price list that is built into the program.
    pub fn known() -> Option<PriceList> {
        toml::from_str(PRICES).ok()
    }

    /// Returns the prices for the store `profile`. Every profile except `standard` is priced as a
    /// single-zone express store.
    fn of(&self, profile: &str) -> &Prices {
        if profile == StoreProfile::Standard.name() { &self.standard } else { &self.express }
    }
}

/// The inputs of the cost model: the load, and how it is replicated.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// The ingest rate of all leaders together, in MiB/s.
    ingest_mib_s: f64,
    /// The replication factor.
    rf: f64,
    /// The number of brokers that lead partitions.
    brokers: f64,
    /// The upload interval, in milliseconds.
    interval_ms: f64,
    /// The largest object size, in MiB.
    object_mib: f64,
    /// The number of brokers that read part of each object.
    follower_brokers: f64,
    /// Whether each of those brokers reads the whole object instead of only its part.
    #[serde(default)]
    whole_object: bool,
}

/// A monthly bill, in dollars.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bill {
    /// The charge for PUT requests.
    pub put: f64,
    /// The charge for GET requests.
    pub get: f64,
    /// The charge for uploaded bytes.
    pub upload: f64,
    /// The charge for retrieved bytes.
    pub retrieval: f64,
    /// The charge for storing the objects.
    pub storage: f64,
    /// The charge for cross-zone traffic between brokers.
    pub exchange: f64,
}

impl Bill {
    /// The sum of all charges.
    pub fn total(&self) -> f64 {
        self.put + self.get + self.upload + self.retrieval + self.storage + self.exchange
    }
}

/// The billed usage per second: requests, and GiB uploaded, retrieved and sent across zones.
#[derive(Clone, Copy, Debug)]
struct Use {
    puts: f64,
    gets: f64,
    put_gib: f64,
    got_gib: f64,
    crossing_gib: f64,
}

impl Use {
    /// Returns the modelled usage of a load that is replicated through an object store.
    fn expected(load: &Load) -> Use {
        let by_size = load.ingest_mib_s / load.brokers / load.object_mib;
        let puts = load.brokers * (1000.0 / load.interval_ms).max(by_size);
        let readers = if load.whole_object { load.follower_brokers } else { load.rf - 1.0 };
        let hearers = load.rf - 1.0 + load.brokers - 1.0;
        let put_gib = load.ingest_mib_s / MIB_PER_GIB;
        Use {
            puts,
            gets: puts * load.follower_brokers,
            put_gib,
            got_gib: put_gib * readers,
            crossing_gib: puts * EVENT_BYTES * hearers / GIB,
        }
    }

    /// Returns the measured usage per second of a cell that ran for `seconds`.
    fn counted(cell: &Cell, seconds: f64) -> Use {
        let gib = |bytes: u64| bytes as f64 / GIB / seconds;
        Use {
            puts: messages(cell, Purpose::Put) as f64 / seconds,
            gets: messages(cell, Purpose::Get) as f64 / seconds,
            put_gib: gib(all(cell, Purpose::Put)),
            got_gib: gib(all(cell, Purpose::Get)),
            crossing_gib: gib(crossed(cell, Purpose::Replication)),
        }
    }

    /// Returns the bill for a month at this usage.
    fn bill(&self, prices: &Prices) -> Bill {
        Bill {
            put: MONTH_S * self.puts / 1000.0 * prices.put_per_1000,
            get: MONTH_S * self.gets / 1000.0 * prices.get_per_1000,
            upload: MONTH_S * self.put_gib * prices.upload_per_gib,
            retrieval: MONTH_S * self.got_gib * prices.retrieval_per_gib,
            storage: self.put_gib * OBJECT_LIFE_S * prices.storage_per_gib_month,
            exchange: MONTH_S * self.crossing_gib * prices.cross_zone_per_gib,
        }
    }
}

/// Returns the monthly cost in dollars if every follower fetches from its leader in another zone.
fn direct(load: &Load, prices: &Prices) -> f64 {
    let copies = load.rf - 1.0;
    MONTH_S * load.ingest_mib_s / MIB_PER_GIB * copies * prices.cross_zone_per_gib
}

/// The cost of a month of a cell's replication, at the rate that the run achieved.
#[derive(Clone, Copy, Debug)]
pub struct Month {
    /// The bill from the measured requests and bytes.
    pub counted: Bill,
    /// The modelled cost of the same load, in dollars.
    pub modelled: f64,
    /// The modelled cost if followers fetch from their leaders, in dollars.
    pub direct: f64,
}

/// Returns the cell's monthly replication cost. Returns `None` if its cross-zone traffic or its
/// actual settings are unknown, or if it has `republish=optimized`.
pub fn month(result: &RunResult, cell: &Cell, list: &PriceList) -> Option<Month> {
    let (cluster, factors) = (&result.workload.cluster, &cell.factors);
    let number = |key: &str| cluster.get(key)?.as_f64();
    let warmup = result.workload_of(cell).load.get("warmup")?.as_str()?;
    let warmup_s = cell.warmup_s().unwrap_or(units::duration_from_str(warmup).ok()?.as_secs_f64());
    let seconds: f64 = cell.repeats.iter().map(|repeat| warmup_s + repeat.measured_s).sum();
    // With `republish=optimized`, objects are copied to a slower storage tier and kept, so their
    // cost grows with each month and no single monthly cost exists.
    let is_tiered = factors.republish == Republish::Optimized.name();
    if !has_zones(cell) || seconds <= 0.0 || is_tiered || cell.differs_in("replication") {
        return None;
    }
    let (rf, brokers) = (number("replication_factor")?, number("brokers")?);
    let interval: Duration = units::duration_from_str(&factors.upload_interval).ok()?;
    let partitions = f64::from(factors.partitions);
    let led_by_each = (partitions / brokers).ceil();
    let load = Load {
        ingest_mib_s: cell.rate.achieved_value_bytes_per_s / f64::from(1 << 20),
        rf,
        brokers: partitions.min(brokers),
        interval_ms: interval.as_secs_f64() * 1e3,
        object_mib: number("upload_bytes_max")? / f64::from(1 << 20),
        follower_brokers: ((rf - 1.0) * led_by_each).min(brokers - 1.0),
        whole_object: false,
    };
    let prices = list.of(&factors.store_profile);
    let direct = direct(&load, prices);
    let is_direct = factors.replication == Replication::Direct.name();
    Some(Month {
        counted: Use::counted(cell, seconds).bill(prices),
        modelled: if is_direct { direct } else { Use::expected(&load).bill(prices).total() },
        direct,
    })
}

impl Month {
    /// Describes the month's costs.
    pub fn words(&self) -> String {
        let Month { counted, modelled, direct } = self;
        let requests = counted.put + counted.get;
        let bytes = counted.upload + counted.retrieval + counted.storage;
        let [all, requests, bytes, exchange, modelled, direct] =
            [counted.total(), requests, bytes, counted.exchange, *modelled, *direct]
                .map(|dollars| format!("${}", numbers::significant(dollars)));
        format!(
            "{all} from the measured traffic (requests {requests}, their bytes {bytes}, between \
             brokers {exchange}), {modelled} by the model; {direct} if fetched from the leaders"
        )
    }
}

/// States the assumptions behind the monthly costs.
pub fn premise(list: &PriceList) -> String {
    format!(
        "what a month of replication costs at the rate of the run, by list prices since {} ({}); \
         reading a bucket of another zone counts as requests and retrieval, not as crossing zones",
        list.since, list.source
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const VECTORS: &str =
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/remote-wal.json"));

    /// Rounds to four decimals, as the test vectors do.
    fn rounded(value: f64) -> Value {
        json!((value * 1e4).round() / 1e4)
    }

    #[test]
    fn the_vectors_of_the_model_hold() {
        let vectors: Vec<Value> = serde_json::from_str(VECTORS).expect("JSON");
        let mut count = 0;
        for vector in vectors.iter().filter(|vector| vector["scope"] == "cost") {
            let mut given = vector["given"].clone();
            let prices = given.as_object_mut().and_then(|given| given.remove("prices"));
            let prices: Prices = serde_json::from_value(prices.expect("prices")).expect("known");
            let load: Load = serde_json::from_value(given).expect("every field is known");
            let (expected, baseline) = (Use::expected(&load), direct(&load, &prices));
            let bill = expected.bill(&prices);
            let is = json!({
                "puts_per_s": rounded(expected.puts),
                "gets_per_s": rounded(expected.gets),
                "baseline": rounded(baseline),
                "put": rounded(bill.put),
                "get": rounded(bill.get),
                "upload": rounded(bill.upload),
                "retrieval": rounded(bill.retrieval),
                "storage": rounded(bill.storage),
                "metadata": rounded(bill.exchange),
                "remote": rounded(bill.total()),
                "saved": rounded(1.0 - bill.total() / baseline),
            });
            assert_eq!(is, vector["expect"], "{}", vector["id"]);
            count += 1;
        }
        assert_eq!(count, 6);
    }

    #[test]
    fn the_price_list_is_read() {
        let list: PriceList = toml::from_str(PRICES).expect("a price list");
        assert!(list.of("standard").put_per_1000 > list.of("none").put_per_1000);
    }
}
