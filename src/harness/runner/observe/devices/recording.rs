//! Samples every host's devices during one repeat of a cell, on threads other than the load's.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{Devices, Host, Volume};
use crate::harness::machine::samplers::monitor::{Reading, Request, Sample};
use crate::harness::runner::load::steady::Written;
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;

const PERIOD: Duration = Duration::from_millis(250);
/// The number of samples between two readings of the disks' health, which is 10 s. Health is read
/// rarely because the admin command stalls I/O on some disks.
const SAMPLES_PER_HEALTH: usize = 40;

/// A host's samples in time order, each with its time on the load generator's clock.
pub(super) type Samples = Vec<(MonotonicTime, Sample)>;

/// The samples of one host.
pub(super) struct Track {
    pub(super) host: Host,
    pub(super) samples: Mutex<Samples>,
}

/// The samples of all hosts so far.
#[derive(Clone)]
pub(crate) struct Recording {
    pub(super) tracks: Vec<Arc<Track>>,
}

impl Devices {
    /// Starts a sampler thread for each host, and returns once each has its first sample. Dropping
    /// the returned threads takes a final sample.
    pub(crate) fn record(&self) -> io::Result<(Recording, Periodic)> {
        let (mut tracks, mut samplers) = (Vec::new(), Periodic::default());
        for host in &self.hosts {
            let track = Arc::new(Track { host: host.clone(), samples: Mutex::default() });
            track.sample(true);
            tracks.push(Arc::clone(&track));
            samplers.add("device sampler", PERIOD, move |is_last| {
                let count = track.samples().len();
                track.sample(is_last || count.is_multiple_of(SAMPLES_PER_HEALTH));
            })?;
        }
        Ok((Recording { tracks }, samplers))
    }
}

impl Track {
    pub(super) fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sample(&self, with_health: bool) {
        let at = clock::now();
        if let Ok(sample) = self.host.call(&Request::Sample { with_health }) {
            self.samples().push((at, sample));
        }
    }

    /// Returns the increase of the counter of `device` that `of` selects, from the first sample to
    /// the last one taken at or before `until`.
    fn total(
        &self,
        device: &str,
        until: MonotonicTime,
        of: fn(&Reading) -> Option<u64>,
    ) -> Option<u64> {
        let samples = self.samples();
        let last = samples.partition_point(|(at, _)| *at <= until).saturating_sub(1);
        let count = |index: usize| of(samples.get(index)?.1.devices.get(device)?);
        count(last)?.checked_sub(count(0)?)
    }

    pub(super) fn writes_and_flushes(&self, device: &str) -> Option<(u64, u64)> {
        let end = MonotonicTime(u64::MAX);
        self.total(device, end, |reading| Some(reading.writes)).zip(self.total(
            device,
            end,
            |reading| reading.flushes,
        ))
    }
}

impl Recording {
    pub(super) fn volumes(&self) -> impl Iterator<Item = (&Track, &Volume)> {
        self.tracks
            .iter()
            .flat_map(|track| track.host.volumes.iter().map(move |volume| (&**track, volume)))
    }

    /// The bytes written to each broker device up to `until`; empty if a device has no counters.
    pub(crate) fn written(&self, until: MonotonicTime) -> Vec<Written> {
        let written = |(track, volume): (&Track, &Volume)| {
            let device = volume.probe.device.as_deref()?;
            let bytes = track.total(device, until, |reading| Some(reading.written_bytes))?;
            let capacity_bytes = volume.probe.capacity_bytes?;
            Some((track.host.qualified(device), Written { bytes, capacity_bytes }))
        };
        let by_device: Option<std::collections::BTreeMap<_, _>> =
            self.volumes().filter(|(_, volume)| volume.brokers > 0).map(written).collect();
        by_device.unwrap_or_default().into_values().collect()
    }
}
