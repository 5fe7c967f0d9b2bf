//! Reduces the device samples of a repeat to its measured period, as totals for each device and as
//! time series with one value per second.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::recording::Recording;
use crate::analysis::results::devices::{self, DeviceUse, TimeSeries};
use crate::harness::machine::samplers::monitor::{Reading, Sample};
use crate::kafka::types::MonotonicTime;

const SECOND: Duration = Duration::from_secs(1);

type Span = Range<MonotonicTime>;

/// Splits `span` into intervals of one second, of which the last may be shorter.
fn seconds(span: &Span) -> Vec<Span> {
    std::iter::successors(Some(span.start), |at| Some(at.plus(SECOND)))
        .take_while(|at| *at < span.end)
        .map(|at| at..at.plus(SECOND).min(span.end))
        .collect()
}

impl Recording {
    /// Returns a time series named `metric` for every device, with the value that `of` computes for
    /// each second of `span`.
    pub(crate) fn series(
        &self,
        repeat: usize,
        span: &Span,
        metric: &str,
        of: fn(DeviceUse) -> f64,
    ) -> Vec<TimeSeries> {
        let mut all: Vec<TimeSeries> = Vec::new();
        for (track, volume) in self.volumes() {
            let Some(name) = &volume.probe.device else { continue };
            let (samples, source) = (track.samples(), track.host.qualified(name));
            let device = Device { samples: &samples, name };
            let values: Vec<_> =
                seconds(span).iter().map(|second| device.total(second).map(of)).collect();
            if values.iter().all(Option::is_some)
                && all.iter().all(|series| series.source != source)
            {
                all.push(TimeSeries { repeat, metric: metric.to_owned(), source, values });
            }
        }
        all
    }

    pub(crate) fn summary(
        &self,
        repeat: usize,
        measured: &Span,
    ) -> (Vec<DeviceUse>, Vec<TimeSeries>) {
        let seconds = seconds(measured);
        let (mut totals, mut timeline) = (Vec::new(), Vec::new());
        let mut add = |metric: &str, source: &str, values: Vec<Option<f64>>| {
            if values.iter().any(Option::is_some) {
                let (metric, source) = (metric.to_owned(), source.to_owned());
                timeline.push(TimeSeries { repeat, metric, source, values });
            }
        };
        for track in self.tracks.iter().filter(|_| !seconds.is_empty()) {
            let (host, samples) = (&track.host, track.samples());
            let dirty = |span: &Span| {
                value_at(&samples, span.end, |sample| sample.dirty_bytes).map(f64::round)
            };
            let source = host.name.as_deref().unwrap_or("localhost");
            add(devices::DIRTY, source, seconds.iter().map(dirty).collect());
            let mut users: BTreeMap<&str, Vec<String>> = BTreeMap::new();
            for volume in &host.volumes {
                if let Some(name) = &volume.probe.device {
                    users.entry(name).or_default().extend_from_slice(&volume.nodes);
                }
            }
            for (name, nodes) in users {
                let device = Device { samples: &samples, name };
                let Some(total) = device.total(measured) else { continue };
                let name = host.qualified(name);
                let (celsius, throttled) = device.health(&seconds);
                let highest =
                    |values: &[Option<f64>]| values.iter().flatten().copied().reduce(f64::max);
                totals.push(DeviceUse {
                    name: name.clone(),
                    nodes,
                    temperature_max_celsius: highest(&celsius),
                    throttled: highest(&throttled).map(|flag| flag > 0.0),
                    ..total
                });
                let each = || seconds.iter().map(|second| device.total(second));
                let rate =
                    |usage: DeviceUse| (usage.written_bytes as f64 / usage.measured_s).round();
                add(devices::WRITTEN, &name, each().map(|usage| usage.map(rate)).collect());
                add(devices::UTILISATION, &name, each().map(|usage| usage?.utilisation).collect());
                add(devices::TEMPERATURE, &name, celsius);
                add(devices::THROTTLED, &name, throttled);
            }
        }
        (totals, timeline)
    }
}

struct Device<'a> {
    samples: &'a [(MonotonicTime, Sample)],
    name: &'a str,
}

impl Device<'_> {
    /// Returns the increase over `span` of the counter that `of` selects, or `None` if the span was
    /// not sampled or the counter wrapped around.
    fn increase(&self, span: &Span, of: impl Fn(&Reading) -> Option<u64>) -> Option<f64> {
        let at = |time| value_at(self.samples, time, |sample| of(sample.devices.get(self.name)?));
        Some(at(span.end)? - at(span.start)?).filter(|increase| *increase >= 0.0)
    }

    fn total(&self, span: &Span) -> Option<DeviceUse> {
        let measured_s = span.end.since(span.start).as_secs_f64();
        let count = |of: fn(&Reading) -> Option<u64>| Some(self.increase(span, of)?.round() as u64);
        let share = |ms: f64| (ms / measured_s).round() / 1e3;
        let busy = (0..).map_while(|drive: usize| {
            self.increase(span, |reading| reading.busy_ms.get(drive).copied())
        });
        Some(DeviceUse {
            measured_s,
            written_bytes: count(|reading| Some(reading.written_bytes))?,
            read_bytes: count(|reading| Some(reading.read_bytes))?,
            writes: count(|reading| Some(reading.writes))?,
            flushes: count(|reading| reading.flushes),
            utilisation: busy.reduce(f64::max).map(|ms| share(ms).min(1.0)),
            queue_depth: self.increase(span, |reading| Some(reading.queued_ms)).map(share),
            ..DeviceUse::default()
        })
    }

    /// Returns the temperature and the throttling flag for each of `seconds`. A temperature from
    /// before the measured period is assigned to its first second, and any reading after it to its
    /// last second.
    fn health(&self, seconds: &[Span]) -> (Vec<Option<f64>>, Vec<Option<f64>>) {
        let (mut celsius, mut throttled) = (vec![None; seconds.len()], vec![None; seconds.len()]);
        let mut previous = None;
        for (at, sample) in self.samples {
            let Some(Reading { health, .. }) = sample.devices.get(self.name) else { continue };
            let second = seconds.partition_point(|span| span.start <= *at).saturating_sub(1);
            celsius[second] = health.celsius.map(f64::round).or(celsius[second]);
            if let Some(count) = health.throttling
                && let Some(earlier) = previous.replace(count)
                && *at >= seconds[0].start
                && throttled[second] != Some(1.0)
            {
                throttled[second] = Some(f64::from(count > earlier));
            }
        }
        (celsius, throttled)
    }
}

/// Interpolates a counter at `time`. Returns `None` outside the sampled range.
fn value_at(
    samples: &[(MonotonicTime, Sample)],
    time: MonotonicTime,
    of: impl Fn(&Sample) -> Option<u64>,
) -> Option<f64> {
    let next = samples.partition_point(|(at, _)| *at < time);
    let ((from, before), (until, after)) = (&samples[next.checked_sub(1)?], samples.get(next)?);
    let (before, after) = (of(before)? as f64, of(after)? as f64);
    Some(before + (after - before) * time.since(*from).div_duration_f64(until.since(*from)))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::super::recording::Track;
    use super::*;

    /// Summarises the given part of ten seconds of samples, in which a disk writes 1,000 bytes per
    /// second and throttles once, in the fifth second.
    fn summary(from_ms: u64, until_ms: u64) -> (Vec<DeviceUse>, Vec<TimeSeries>) {
        let time = |ms: u64| MonotonicTime(ms * 1_000_000);
        let sample = |n: u64| {
            let busy_ms = vec![100 * n, 400 * n];
            let mut reading = Reading { written_bytes: 1_000 * n, busy_ms, ..Reading::default() };
            reading.health.throttling = Some(7 + u64::from(n >= 5));
            let devices = [("md0".to_owned(), reading)].into();
            (time(1_000 * n), Sample { dirty_bytes: Some(10 * n), devices })
        };
        let host = super::super::tests::host(&[("md0", &[]), ("md0", &[])]);
        let track = Track { host, samples: Mutex::new((0..=10).map(sample).collect()) };
        Recording { tracks: vec![Arc::new(track)] }.summary(0, &(time(from_ms)..time(until_ms)))
    }

    #[test]
    fn only_the_measured_part_counts_and_each_device_once() {
        let (totals, timeline) = summary(3_500, 6_000);
        let [total] = &totals[..] else { panic!("{totals:?}") };
        assert_eq!((total.written_bytes, total.utilisation), (2_500, Some(0.4)));
        assert_eq!((total.throttled, total.temperature_max_celsius), (Some(true), None));
        let values: Vec<_> = timeline.into_iter().map(|series| series.values).collect();
        let expected = [[45.0, 55.0, 60.0], [1e3; 3], [0.4; 3], [0.0, 1.0, 0.0]];
        assert_eq!(values, expected.map(|series| series.map(Some)));
        assert_eq!(summary(6_500, 9_000).0[0].throttled, Some(false));
    }

    #[test]
    fn a_part_that_was_not_sampled_has_no_totals() {
        assert!(summary(8_000, 12_000).0.is_empty() && summary(2_000, 2_000).0.is_empty());
    }
}
