//! Reports a modelled run as the load generator, the brokers and the kernel's counters would.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::json;

use super::model::{FRAMING_BYTES, Load, Piece, REQUEST_BYTES_MAX, SPREAD, World};
use super::scheduler;
use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::devices::{self, DeviceUse, TimeSeries};
use crate::analysis::results::measured::{Measured, latency};
use crate::analysis::results::periods::{Period, PeriodLatency};
use crate::analysis::results::schema::{
    self, Cell, Counts, Interval, Latency, Repeat, StageBand, Status,
};
use crate::analysis::results::stalls::{Cause, Stall};
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::analysis::results::storage::{Storage, StorageMark};
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::stage::{Stage, StageHistograms};
use crate::runtime::measure::write_back::{FinalSync, LogWriteBack};

/// A record that waits behind a backlog for longer than this many seconds counts as stalled.
const STALL_S: f64 = 0.01;

/// One modelled run, as pieces grouped by the second that they lie in.
pub(super) struct Trace {
    pub(super) world: World,
    pub(super) times_reads: bool,
    pub(super) records_per_s: f64,
    pub(super) batches_per_s: f64,
    pub(super) warmup_s: f64,
    pub(super) measured_s: f64,
    /// The seconds of the measured part, followed by those of the drain.
    pub(super) seconds: Vec<Vec<Piece>>,
    pub(super) write_back: Option<Vec<Vec<Piece>>>,
}

/// Latencies in ns with their counts of records, ascending.
struct Samples(Vec<(u64, u64)>);

impl Samples {
    fn count(&self) -> u64 {
        self.0.iter().map(|(_, records)| records).sum()
    }

    fn at(&self, quantile: f64) -> Option<u64> {
        let mut left = quantile * self.count() as f64;
        let (ns, _) = self.0.iter().find(|(_, records)| {
            left -= *records as f64;
            left <= 0.0
        })?;
        Some(*ns)
    }

    fn percentiles(&self) -> BTreeMap<String, u64> {
        let named = [("p50", 0.5), ("p99", 0.99)].into_iter();
        named.filter_map(|(name, quantile)| Some((name.to_owned(), self.at(quantile)?))).collect()
    }
}

type Endpoint = fn(&super::model::Positions) -> f64;
const ACKNOWLEDGED: Endpoint = |at| at.acknowledged;
const COMMITTED: Endpoint = |at| at.replicated;
const CONSUMED: Endpoint = |at| at.consumed;

fn nanoseconds(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}

fn length_s(piece: &Piece) -> f64 {
    piece.to.time - piece.from.time
}

fn sum(pieces: &[Piece], of: impl Fn(&Piece) -> f64) -> f64 {
    pieces.iter().map(of).sum()
}

impl Trace {
    /// Begins the trace of `load`, without a warm-up and without any pieces.
    pub(super) fn of(world: World, load: &Load, measured_s: f64) -> Trace {
        let records_per_s = load.bytes_per_s / load.record_bytes;
        Trace {
            world,
            times_reads: false,
            records_per_s,
            batches_per_s: records_per_s.min(load.partitions / load.linger_s),
            warmup_s: 0.0,
            measured_s,
            seconds: Vec::new(),
            write_back: None,
        }
    }

    fn loaded(&self) -> &[Vec<Piece>] {
        &self.seconds[..self.measured_s.ceil() as usize]
    }

    fn samples(&self, seconds: &[Vec<Piece>], endpoint: Endpoint) -> Samples {
        let mut samples = Vec::new();
        let mut owed = 0.5;
        for piece in seconds.iter().flatten() {
            let [first, last] = [piece.from, piece.to].map(|at| at.time - endpoint(&at));
            let parts = ((first - last).abs() / (first.min(last) + piece.usual_s) * 4.0)
                .clamp(1.0, 12.0)
                .floor();
            let records =
                (endpoint(&piece.to) - endpoint(&piece.from)) * self.records_per_s / parts;
            for part in 0..parts as u32 {
                let wait_s = first + (last - first) * (f64::from(part) + 0.5) / parts;
                for (factor, share) in SPREAD {
                    owed += share * records;
                    if owed >= 1.0 {
                        samples.push((nanoseconds(wait_s + factor * piece.usual_s), owed as u64));
                        owed = owed.fract();
                    }
                }
            }
        }
        samples.sort_unstable();
        Samples(samples)
    }

    fn intervals(&self, endpoint: Endpoint) -> Vec<Interval> {
        (0..)
            .zip(self.seconds.chunks(1))
            .map(|(second, pieces)| {
                let samples = self.samples(pieces, endpoint);
                let [p50_ns, p99_ns, max_ns] =
                    [0.5, 0.99, 1.0].map(|quantile| samples.at(quantile));
                Interval { second, records: samples.count(), p50_ns, p99_ns, max_ns }
            })
            .collect()
    }

    pub(super) fn measured(&self, repeat: usize, record_bytes: u64) -> Measured {
        static EMPTY: LazyLock<StageHistograms> = LazyLock::new(|| {
            let mut stages = StageHistograms::new();
            stages.pack();
            stages
        });
        let empty = || EMPTY.sum.clone();
        let end = self.seconds.iter().flatten().next_back().unwrap().to;
        let due_records = (self.measured_s * self.records_per_s) as u64;
        let [acknowledged_records, consumed_records] = [end.acknowledged, end.consumed].map(|at| {
            let missing_s = self.warmup_s + self.measured_s - at - 1e-5;
            due_records.saturating_sub((missing_s * self.records_per_s) as u64)
        });
        let waiting = due_records - acknowledged_records;
        let [failed_records, lost] = [self.world.refused_share, self.world.lost_share]
            .map(|share| (share * consumed_records as f64).ceil() as u64);
        let batches =
            (acknowledged_records as f64 / self.records_per_s * self.batches_per_s) as u64;
        let mut acknowledged = LatencyHistogram::new();
        acknowledged.record_event_ns(self.samples(&self.seconds, ACKNOWLEDGED).0.into_iter());
        acknowledged.pack();
        let intervals = self.intervals(ACKNOWLEDGED);
        let in_time: u64 =
            intervals[..self.loaded().len()].iter().map(|interval| interval.records).sum();
        Measured {
            repeat,
            cut_short: None,
            measured_from_ns: Some(0),
            measured_s: self.measured_s,
            achieved_per_s: in_time as f64 / self.measured_s,
            counts: Counts {
                due_records,
                sent_records: acknowledged_records,
                sent_batches: batches,
                sent_batch_bytes: acknowledged_records * (record_bytes + FRAMING_BYTES as u64),
                acknowledged_records: acknowledged_records - failed_records,
                failed_records,
                acknowledged_value_bytes: acknowledged_records * record_bytes,
                unanswered_records: waiting.min(1),
                unsent_records: waiting.saturating_sub(1),
                consumed_records: consumed_records - failed_records - lost,
                ..Counts::default()
            },
            errors: BTreeMap::new(),
            acknowledged: acknowledged.with_event_count(batches),
            committed: empty(),
            is_commit_a_consumers: false,
            consumed: empty(),
            acknowledged_service: empty(),
            schedule_lag: empty(),
            failed: empty(),
            stages: EMPTY.clone(),
            ended_ns: None,
            spans: Default::default(),
            isr_events: Vec::new(),
            intervals,
            events: Vec::new(),
            failovers: Vec::new(),
            check: None,
            group: None,
            traffic: Vec::new(),
            links: Vec::new(),
            nodes: Vec::new(),
            device: json!("unknown"),
            power_loss_doubt: None,
            contamination: json!({}),
        }
    }

    /// Adds `measured` to `cell` as a repeat, and sets the cell's own metrics to those of this run.
    pub(super) fn add_to(&self, cell: &mut Cell, measured: &Measured, is_kafka: bool) {
        let [committed, consumed] = [COMMITTED, CONSUMED].map(|endpoint| {
            let samples = self.samples(&self.seconds, endpoint);
            if self.times_reads {
                let mut histogram = LatencyHistogram::new();
                histogram.record_event_ns(samples.0.into_iter());
                return latency(&histogram.with_event_count(measured.counts.sent_batches));
            }
            Latency {
                min_ns: samples.at(0.0),
                max_ns: samples.at(1.0),
                percentiles_ns: samples.percentiles(),
                ..cell.latency.failed.clone()
            }
        });
        cell.latency.acknowledged = latency(&measured.acknowledged);
        cell.counts = measured.counts;
        let cpus = sum(&self.loaded().concat(), |piece| piece.cpu_s) / self.measured_s;
        let (nodes, contamination) =
            scheduler::report(&self.world, cpus, self.warmup_s + self.measured_s);
        cell.repeats.push(Repeat {
            repeat: measured.repeat,
            status: Status::Complete,
            status_reason: None,
            measured_from_ns: None,
            measured_s: self.measured_s,
            achieved_per_s: measured.achieved_per_s,
            counts: measured.counts,
            errors: BTreeMap::new(),
            acknowledged: cell.latency.acknowledged.clone(),
            committed,
            consumed,
            intervals: measured.intervals.clone(),
            events: Vec::new(),
            failovers: Vec::new(),
            longest_write: None,
            longest_read: None,
            check: None,
            group: None,
            nodes,
            device: json!("unknown"),
            contamination,
        });
        cell.periods = self.periods();
        cell.devices.clear();
        cell.timeline.clear();
        let mut logs = LogWriteBack::default();
        for (index, brokers) in [1, 2, 3].chunks(self.world.copies as usize).enumerate() {
            let nodes: Vec<_> = brokers.iter().map(|id| format!("broker-{id}")).collect();
            let faster = if brokers.contains(&3) { 1 } else { self.world.others_faster };
            logs.drives.extend(self.final_sync(&nodes, faster));
            if self.world.has_counters {
                let (device, timeline) = self.counters(format!("sim{index}"), nodes, faster);
                cell.devices.push(device);
                cell.timeline.extend(timeline);
            }
        }
        logs.error = self.world.has_write_errors.then(|| "Input/output error".to_owned());
        let window = SteadyWindow {
            warmup_s: self.warmup_s,
            client_view: is_kafka.then(ClientView::default),
            stall_threshold_ns: Some(nanoseconds(STALL_S + 4.0 * self.last().usual_s)),
            stalls: self.stalls(),
            consumed_intervals: if self.times_reads {
                self.intervals(CONSUMED)
            } else {
                Vec::new()
            },
            write_back: Some(logs),
            ..SteadyWindow::default()
        };
        cell.steady_state = Some(SteadyState::new(window, &[], Vec::new()));
        if !is_kafka {
            cell.storage = Some(self.storage(3 * u64::from(cell.factors.partitions)));
            let is_disk = 2.0 * self.last().commit_s > self.last().usual_s;
            let stage = match is_disk {
                _ if self.last().waits_for_followers => Stage::FetchTransfer,
                true => Stage::FollowerSync,
                false => Stage::FetchWait,
            };
            let mean = |(stage, seconds): (Stage, f64)| schema::Stage {
                name: stage.name().to_owned(),
                meaning: String::new(),
                on_path: true,
                uncertainty_ns: None,
                latency: Latency { mean_ns: Some(1e9 * seconds), ..cell.latency.failed.clone() },
            };
            let Piece { store_s, fetch_s, .. } = *self.last();
            cell.stages =
                [(Stage::FollowerSync, store_s), (Stage::FetchTransfer, fetch_s)].map(mean).into();
            let percentile = "p99".to_owned();
            let mean_ns = [(stage.name().to_owned(), 1)].into();
            cell.stage_bands =
                vec![StageBand { percentile, from_ns: 0, to_ns: 0, count: 1, mean_ns }];
        }
    }

    fn last(&self) -> &Piece {
        self.loaded()
            .iter()
            .flatten()
            .rfind(|piece| !piece.is_paused)
            .unwrap_or(&self.seconds[0][0])
    }

    fn periods(&self) -> Vec<Period> {
        let period = |first: usize| {
            let left_s = self.measured_s - first as f64;
            let seconds =
                &self.seconds[first..if left_s > 10.0 { first + 10 } else { self.seconds.len() }];
            let [acknowledged, consumed] = [ACKNOWLEDGED, CONSUMED].map(|endpoint| {
                let samples = self.samples(seconds, endpoint);
                PeriodLatency {
                    count: samples.count(),
                    ns: samples.percentiles(),
                    histogram_v2_deflate_base64: None,
                }
            });
            let schedule_lag = PeriodLatency { ns: BTreeMap::new(), ..acknowledged.clone() };
            Period {
                repeat: 0,
                length_s: left_s.min(10.0),
                failed_records: 0,
                consumed_records: consumed.count,
                acknowledged,
                schedule_lag,
                consumed,
            }
        };
        (0..self.loaded().len()).step_by(10).map(period).collect()
    }

    /// Returns the final sync of a disk whose speed is `faster` times the model's.
    fn final_sync(&self, nodes: &[String], faster: usize) -> Option<FinalSync> {
        let pieces = self.write_back.as_ref()?.concat();
        let mut left = sum(&pieces, |piece| piece.bytes);
        let mut took_s = 0.0;
        let mut dirty_bytes = vec![(0.0, left as u64)];
        for piece in pieces {
            took_s += length_s(&piece) / faster as f64;
            left -= piece.bytes;
            dirty_bytes.push((took_s, left as u64));
        }
        dirty_bytes.retain(|_| self.world.shows_dirty_bytes);
        Some(FinalSync { nodes: nodes.to_vec(), took_s, has_ended: true, dirty_bytes })
    }

    fn counters(
        &self,
        name: String,
        nodes: Vec<String>,
        faster: usize,
    ) -> (DeviceUse, Vec<TimeSeries>) {
        let World { amplification, other_bytes_per_s, .. } = self.world;
        let others =
            |piece: &Piece| if piece.is_paused { 0.0 } else { other_bytes_per_s * length_s(piece) };
        let bytes = |piece: &Piece| amplification * piece.bytes + others(piece);
        let writes =
            |piece: &Piece| amplification * piece.writes + others(piece) / REQUEST_BYTES_MAX;
        let series =
            |metric: &str, seconds: &[Vec<Piece>], of: &dyn Fn(&Piece) -> f64| TimeSeries {
                repeat: 0,
                metric: metric.to_owned(),
                source: name.clone(),
                values: seconds.iter().map(|pieces| Some(sum(pieces, of))).collect(),
            };
        let mut timeline = vec![
            series(devices::WRITTEN, self.loaded(), &bytes),
            series(devices::WRITES, self.loaded(), &writes),
            series(devices::UTILISATION, self.loaded(), &|piece| piece.busy_s / faster as f64),
        ];
        if let Some(seconds) = &self.write_back {
            let seconds: Vec<_> = seconds.chunks(faster).map(<[_]>::concat).collect();
            timeline.push(series(devices::WRITE_BACK_WRITTEN, &seconds, &bytes));
            timeline.push(series(devices::WRITE_BACK_WRITES, &seconds, &writes));
        }
        let all = self.loaded().concat();
        let device = DeviceUse {
            name,
            nodes,
            measured_s: self.measured_s,
            written_bytes: sum(&all, bytes) as u64,
            writes: sum(&all, writes) as u64,
            utilisation: Some(sum(&all, |piece| piece.busy_s) / faster as f64 / self.measured_s),
            queue_depth: Some(sum(&all, |piece| piece.queued_s) / self.measured_s),
            ..DeviceUse::default()
        };
        (device, timeline)
    }

    fn stalls(&self) -> Vec<Stall> {
        let all = self.seconds.concat();
        let backlogs = all.chunk_by(|_, next| next.waits_s()[0] > 1e-5);
        let stall = |pieces: &[Piece]| {
            let worst_s = pieces.iter().map(|piece| piece.waits_s()[1]).fold(0.0, f64::max);
            let load_s = sum(pieces, |piece| piece.to.acknowledged - piece.from.acknowledged);
            let is_drives = pieces.iter().any(|piece| piece.is_paused || piece.commit_s > 0.0);
            (worst_s > STALL_S && load_s > 0.0).then(|| Stall {
                worst_ns: nanoseconds(worst_s),
                records: (load_s * self.records_per_s) as u64,
                cause: if is_drives { Cause::Device } else { Cause::RollFlush }.name().to_owned(),
                ..Stall::default()
            })
        };
        backlogs.filter_map(stall).collect()
    }

    fn storage(&self, logs: u64) -> Storage {
        let marks: Vec<_> = (0..)
            .zip(self.loaded())
            .filter_map(|(second, pieces)| {
                let count = logs * pieces.iter().filter(|piece| piece.has_rolled).count() as u64;
                (count > 0).then(|| StorageMark {
                    repeat: 0,
                    second,
                    kind: "rolls".to_owned(),
                    count,
                })
            })
            .collect();
        let rolls: u64 = marks.iter().map(|mark| mark.count).sum();
        let counts =
            [("rolls".to_owned(), rolls), ("deletions".to_owned(), rolls.saturating_sub(logs))];
        Storage { marks, counts: counts.into(), ..Storage::default() }
    }
}
