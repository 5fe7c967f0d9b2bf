//! Measures what replication through an object store (the remote WAL) adds to the lower bound on
//! latency: one PUT and one GET of an object of the cell's size.

use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::object_storage::service::{Buckets, Reply, Service};
use crate::cluster::object_storage::{Answer, Request};
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::machine::Samples;
use crate::kafka::types::{Acks, StorePlace, StoreProfile};
use crate::runtime::measure::clock;

/// The number of initial objects that are not timed.
const WARM_UP_COUNT: u64 = 2;
/// The minimum number of timed objects.
const COUNT_MIN: u64 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ObjectSettings {
    profile: StoreProfile,
    bytes: usize,
    /// The minimum duration of the measurement.
    duration: Duration,
}

impl ObjectSettings {
    /// Returns the settings for timing the object store as `cell` uses it. Returns `None` if the
    /// cell's acknowledgements do not wait for the store, or if it has no fixed rate from which the
    /// object size follows.
    pub(super) fn of(workload: &Workload, cell: &Cell, duration: Duration) -> Option<Self> {
        let reads_objects = cell.cluster.replication.has_store();
        let rate_per_s = cell.pacing.rate_per_s().filter(|_| reads_objects)?;
        let records = rate_per_s as f64 * cell.cluster.upload_interval.as_secs_f64();
        let bytes = (records.max(1.0) * cell.record_bytes as f64) as usize;
        let bytes = bytes.min(workload.cluster.upload_bytes_max);
        let profile = cell.cluster.store_profile;
        (cell.acks == Acks::All).then_some(ObjectSettings { profile, bytes, duration })
    }
}

#[derive(Clone, Debug)]
pub(super) struct ObjectFloor {
    pub(super) settings: ObjectSettings,
    pub(super) put: Samples,
    pub(super) get: Samples,
}

impl ObjectFloor {
    /// Stores and reads objects one at a time in the bucket of `zone`.
    pub(super) fn measure(
        settings: ObjectSettings,
        place: StorePlace,
        zone: Option<&str>,
    ) -> io::Result<ObjectFloor> {
        let zone = zone.map(str::to_owned);
        let buckets = Buckets {
            place,
            zone: zone.clone(),
            profile: settings.profile,
            faults: Arc::default(),
        };
        let service = Service::start(buckets, Arc::default())?;
        let (sender, answers) = mpsc::channel();
        let reply: Reply = Arc::new(move |answer| drop(sender.send(answer)));
        let ask = |request| {
            let asked = clock::now();
            service.ask(request, reply.clone());
            match answers.recv().map_err(io::Error::other)? {
                Answer::Put(_, Err(error)) | Answer::Got(_, Err(error)) => {
                    Err(io::Error::other(error))
                }
                _ => Ok(clock::now().since(asked)),
            }
        };
        let (mut puts, mut gets) = (Vec::new(), Vec::new());
        let (began, object) = (clock::now(), vec![vec![1; settings.bytes].into()]);
        for number in 0.. {
            let is_long = clock::now().since(began) >= settings.duration;
            if is_long && number >= WARM_UP_COUNT + COUNT_MIN {
                break;
            }
            let key = number.to_string();
            let (zone_of_put, object) = (zone.clone(), object.clone());
            let put = ask(Request::Put { number, zone: zone_of_put, key: key.clone(), object })?;
            let range = 0..settings.bytes as u64;
            let get = ask(Request::Get { number, zone: zone.clone(), key, range })?;
            if number >= WARM_UP_COUNT {
                puts.push(put);
                gets.push(get);
            }
        }
        let [put, get] = [puts, gets].map(Samples::from_iter);
        Ok(ObjectFloor { settings, put, get })
    }

    /// Returns this measurement with the PUT and GET times of `later` added to its own.
    pub(super) fn merged(self, later: ObjectFloor) -> ObjectFloor {
        let (put, get) = (self.put.merged(later.put), self.get.merged(later.get));
        ObjectFloor { put, get, ..self }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "store_profile": self.settings.profile.name(),
            "object_bytes": self.settings.bytes,
            "put": self.put.to_json(),
            "get": self.get.to_json(),
        })
    }
}
