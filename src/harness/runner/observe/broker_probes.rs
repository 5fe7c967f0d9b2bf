//! Probes each broker of an existing cluster with a small request on a separate connection, to see
//! whether it responds.
//!
//! Under `acks=all`, one paused broker delays every partition that it replicates, and the metadata
//! shows a dead broker only after its session has expired. A request that involves no other broker
//! shows at once which broker is at fault.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crossbeam::channel::{Receiver, unbounded};

use crate::analysis::results::client_view::BrokerView;
use crate::kafka::types::MonotonicTime;
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::endpoint::Endpoint;
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;

const INTERVAL: Duration = Duration::from_millis(50);
/// The most brokers that are each probed every `INTERVAL`. A larger cluster is probed less often,
/// so that the total probe rate does not grow.
const BROKERS_AT_FULL_RATE: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a local thread increments a tick counter. A broker counts as unresponsive
/// for at most the ticks that were counted meanwhile, so that a pause of this machine is not blamed
/// on the broker.
const TICK: Duration = Duration::from_millis(10);
/// The number of consecutive refused or closed connections after which a broker counts as down.
const REFUSALS_MAX: u32 = 3;

pub(super) struct BrokerProbes {
    threads: Periodic,
    /// Receives each broker's id and probe history when the probe threads end.
    histories: Receiver<(i32, History)>,
}

#[derive(Clone, Copy)]
struct Moment {
    at: MonotonicTime,
    ticks: u32,
}

#[derive(Clone, Copy)]
enum Reply {
    After(Duration),
    Refused,
    Missing,
}

#[derive(Clone, Default)]
struct History {
    /// The length that a silence, meaning a period without a response, must exceed to be recorded.
    silence_min: Duration,
    round_trip: Option<Duration>,
    /// When the oldest probe without a response was sent.
    waiting_since: Option<Moment>,
    /// When each silence ended, and its length.
    silences: Vec<(MonotonicTime, Duration)>,
    refusals: u32,
    down_at: Option<MonotonicTime>,
}

impl History {
    fn record(&mut self, sent: Moment, reply: Reply, now: Moment) {
        let since = *self.waiting_since.get_or_insert(sent);
        match reply {
            Reply::After(time) => {
                self.round_trip = Some(self.round_trip.map_or(time, |least| least.min(time)));
                self.refusals = 0;
                self.end_silence(now);
            }
            // Do not count the broker as down if it has never responded, because it may only be
            // limiting its connections.
            Reply::Refused if self.round_trip.is_none() => {
                self.refusals += 1;
                self.waiting_since = None;
            }
            Reply::Refused => {
                self.refusals += 1;
                if self.refusals == REFUSALS_MAX {
                    self.down_at = Some(since.at);
                }
            }
            Reply::Missing => {}
        }
    }

    fn end_silence(&mut self, now: Moment) {
        let Some(since) = self.waiting_since.take() else { return };
        let waited = now.at.since(since.at).min(TICK * (now.ticks - since.ticks));
        let silence = waited.saturating_sub(self.round_trip.unwrap_or_default());
        if silence > self.silence_min {
            self.silences.push((now.at, silence));
        }
    }

    fn view(&self, broker: i32, measured: &Range<MonotonicTime>) -> BrokerView {
        let within = |at: MonotonicTime| at.max(measured.start).since(measured.start);
        let silences = || self.silences.iter().map(|(end, length)| within(*end).min(*length));
        let millis = |time: Duration| 1e3 * time.as_secs_f64();
        BrokerView {
            broker,
            round_trip_ms: self.round_trip.map(millis),
            silent_share: silences()
                .sum::<Duration>()
                .div_duration_f64(within(measured.end).max(TICK))
                .min(1.0),
            longest_silence_ms: millis(silences().max().unwrap_or_default()),
            down_second: self.down_at.map(|at| within(at).as_secs()),
            ..BrokerView::default()
        }
    }
}

/// Classifies a failed probe. Returns `None` if the error says nothing about the broker's health,
/// such as a rejected login.
fn reply_of(error: &ClientError) -> Option<Reply> {
    use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    match error {
        ClientError::Connect { source, .. } | ClientError::Broken { source, .. } => {
            Some(match source.kind() {
                BrokenPipe | ConnectionRefused | ConnectionReset | UnexpectedEof => Reply::Refused,
                _ => Reply::Missing,
            })
        }
        // A proxy whose broker is gone closes the connection during the handshake.
        ClientError::Tls(_) => Some(Reply::Refused),
        _ => None,
    }
}

impl BrokerProbes {
    /// Starts one probe thread for each of `brokers`. `late_limit` is the latency above which a
    /// record is late. A period without a response is recorded only if it is longer than both half
    /// of `late_limit` and `TICK`.
    pub(super) fn start(
        access: &Access,
        brokers: &[Endpoint],
        late_limit: Duration,
    ) -> io::Result<BrokerProbes> {
        let (mut threads, ticks) = (Periodic::default(), Arc::new(AtomicU32::new(0)));
        let counter = Arc::clone(&ticks);
        threads.add("probe-clock", TICK, move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
        })?;
        let (sender, histories) = unbounded();
        let interval = INTERVAL * brokers.len().div_ceil(BROKERS_AT_FULL_RATE) as u32;
        for broker in brokers {
            let (access, broker, sender, ticks) =
                (access.clone(), broker.clone(), sender.clone(), Arc::clone(&ticks));
            let now = move || Moment { at: clock::now(), ticks: ticks.load(Ordering::Relaxed) };
            let mut history =
                History { silence_min: (late_limit / 2).max(TICK), ..History::default() };
            let (mut kept, mut is_useless) = (None::<Client>, false);
            threads.add("probe", interval, move |is_last| {
                if is_last {
                    history.end_silence(now());
                    // A send fails only after the probes were dropped, when nobody wants the result.
                    let _ = sender.send((broker.id, history.clone()));
                }
                if is_last || is_useless || history.refusals >= REFUSALS_MAX {
                    return;
                }
                let mut sent = now();
                let client = kept.take().map_or_else(|| broker.connect(&access, TIMEOUT), Ok);
                let timed = client.and_then(|mut client| {
                    // Restart the timer, so that the handshake and the login do not count as
                    // unresponsive time.
                    sent = now();
                    let time = client.round_trip()?;
                    kept = Some(client);
                    Ok(time)
                });
                match timed.map_or_else(|error| reply_of(&error), |time| Some(Reply::After(time))) {
                    Some(reply) => history.record(sent, reply, now()),
                    None => (is_useless, history.waiting_since) = (true, None),
                }
            })?;
        }
        Ok(BrokerProbes { threads, histories })
    }

    pub(super) fn finish(self, measured: &Range<MonotonicTime>) -> Vec<BrokerView> {
        drop(self.threads);
        self.histories.try_iter().map(|(broker, history)| history.view(broker, measured)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: Reply = Reply::After(Duration::ZERO);

    /// Replays `probes`, and returns the fraction of the time in which the broker was silent and
    /// the second in which it went down. Each probe takes one second, and is paired with the number
    /// of ticks that this machine ran in that second.
    fn seen(probes: &[(Reply, u32)]) -> (f64, Option<u64>) {
        let mut history = History { silence_min: TICK, ..History::default() };
        let mut now = Moment { at: MonotonicTime::ZERO, ticks: 0 };
        for &(reply, ticks) in probes {
            let sent = now;
            now = Moment { at: now.at.plus(Duration::from_secs(1)), ticks: now.ticks + ticks };
            history.record(sent, reply, now);
        }
        history.end_silence(now);
        let view = history.view(1, &(MonotonicTime::ZERO..now.at));
        (view.longest_silence_ms, view.down_second)
    }

    #[test]
    fn a_silence_lasts_across_timeouts_and_excludes_this_machines_pauses() {
        assert_eq!(seen(&[(OK, 1), (OK, 0)]), (0.0, None));
        assert_eq!(seen(&[(OK, 0), (Reply::Missing, 100), (OK, 100)]), (2_000.0, None));
        assert_eq!(seen(&[(OK, 0), (Reply::Missing, 100)]), (1_000.0, None));
    }

    #[test]
    fn a_broker_is_down_if_it_responded_and_then_keeps_refusing() {
        let (ok, refused) = ((OK, 0), (Reply::Refused, 0));
        assert_eq!(seen(&[ok, ok, refused, refused, refused]).1, Some(2));
        assert_eq!(seen(&[ok, refused, ok, refused, refused, ok]).1, None);
        assert_eq!(seen(&[(Reply::Refused, 100); 3]), (0.0, None));
    }
}
