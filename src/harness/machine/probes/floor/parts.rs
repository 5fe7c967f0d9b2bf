//! Measures each round trip and write that makes up the floor (a lower bound on latency), with the
//! simplest possible code and at a steady rate.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Barrier, PoisonError, RwLock};
use std::thread;
use std::time::Duration;

use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::{clock, threads};

use super::super::pace::Pace;
use super::super::pattern::{Pattern, PatternFile};
use super::super::samples::Samples;
use super::peer::Peer;
use super::{DurableFloor, FloorSettings};
use crate::harness::machine::{DirectIo, direct_io};

/// The approximate size of a Produce response for one partition, in bytes.
const ANSWER_BYTES: usize = 64;

/// The number of unmeasured operations before each kind of round trip or write is timed. They warm
/// up connections, caches and extents.
const WARM_UP_COUNT: u64 = 10;

/// The block size of writes in the buffered modes, in bytes. It is one page, because a sync writes
/// whole pages.
const PAGE_BYTES: usize = 4096;

fn act_count(settings: &FloorSettings) -> u64 {
    Pace::new(settings.rate_per_second).ticks_in(settings.part_duration)
}

/// Calls `act` at the configured rate, and returns the durations that it reports after the warm-up.
fn paced(
    settings: &FloorSettings,
    mut act: impl FnMut() -> io::Result<Duration>,
) -> io::Result<Samples> {
    let mut pace = Pace::new(settings.rate_per_second);
    let mut timed = |_| {
        pace.wait();
        act()
    };
    for index in 0..WARM_UP_COUNT {
        timed(index)?;
    }
    (0..act_count(settings)).map(timed).collect()
}

/// Measures round trips to `peers` processes. At each tick, sends a request to every peer, and then
/// waits for all responses. Returns no samples if `peers` is 0.
pub(super) fn round_trip(settings: &FloorSettings, peers: usize) -> io::Result<Samples> {
    if peers == 0 {
        return Ok(Samples::default());
    }
    let start = |_| Peer::start(settings.record_bytes.max(1), ANSWER_BYTES);
    let mut peers: Vec<Peer> = (0..peers).map(start).collect::<io::Result<_>>()?;
    let request = vec![0; settings.record_bytes.max(1)];
    let mut answer = [0; ANSWER_BYTES];
    paced(settings, || {
        let sent = clock::now();
        for peer in &mut peers {
            peer.connection.write_all(&request)?;
        }
        for peer in &mut peers {
            peer.connection.read_exact(&mut answer)?;
        }
        Ok(clock::now().since(sent))
    })
}

/// Measures appends to a file in the page cache.
pub(super) fn page_cache_write(
    settings: &FloorSettings,
    folder: &Path,
    preparation: Preparation,
) -> io::Result<Samples> {
    let write_bytes = settings.record_bytes.max(1);
    let mut file = PatternFile::create(Pattern {
        path: folder.join("page-cache"),
        mode: DurabilityMode::PageCache,
        preparation,
        write_bytes,
        file_bytes: write_bytes as u64 * (act_count(settings) + WARM_UP_COUNT),
    })?;
    paced(settings, || Ok(file.write_next()?.total()))
}

/// Measures durable writes by a single writer, and then by one writer for each broker at once. Each
/// writer has its own file.
pub(super) fn durable(
    settings: &FloorSettings,
    folder: &Path,
    mode: DurabilityMode,
    preparation: Preparation,
) -> io::Result<DurableFloor> {
    let block_bytes = if mode.is_direct() {
        direct_io(folder)
            .map(|DirectIo { block_bytes, .. }| block_bytes)
            .map_err(io::Error::other)?
    } else {
        PAGE_BYTES
    };
    let write_bytes = settings.record_bytes.max(1).next_multiple_of(block_bytes);
    let create = |index: usize| {
        PatternFile::create(Pattern {
            path: folder.join(format!("{}-{index}", mode.name())),
            mode,
            preparation,
            write_bytes,
            file_bytes: write_bytes as u64 * (act_count(settings) + WARM_UP_COUNT),
        })
        .map(|file| file.appending(settings.record_bytes.max(1), block_bytes))
    };
    let mut file = create(0)?;
    let alone = paced(settings, || Ok(file.write_next()?.total()))?;
    let files = (1..=settings.broker_count.max(1)).map(create).collect::<io::Result<_>>()?;
    let together = write_together(settings, files)?;
    Ok(DurableFloor { mode, write_bytes, alone, together })
}

/// Measures simultaneous writes, with one thread for each file and a barrier that releases all
/// threads at each tick. A thread whose write failed still joins the barrier, so that the others do
/// not block forever.
fn write_together(settings: &FloorSettings, files: Vec<PatternFile>) -> io::Result<Samples> {
    let ticks = WARM_UP_COUNT + act_count(settings);
    // The lock is held until all threads have started, because the barrier would never open with
    // one missing.
    let all_there = RwLock::new(false);
    let mut waits = all_there.write().unwrap_or_else(PoisonError::into_inner);
    let all_there = &all_there;
    let barrier = Barrier::new(files.len() + 1);
    let barrier = &barrier;
    let mut pace = Pace::new(settings.rate_per_second);
    let times: io::Result<Vec<io::Result<Vec<Duration>>>> = thread::scope(|scope| {
        let write_all = |mut file: PatternFile| {
            let mut times = Ok(Vec::new());
            if !*all_there.read().unwrap_or_else(PoisonError::into_inner) {
                return times;
            }
            for _ in 0..ticks {
                barrier.wait();
                if let Ok(so_far) = &mut times {
                    match file.write_next() {
                        Ok(time) => so_far.push(time.total()),
                        Err(error) => times = Err(error),
                    }
                }
            }
            times
        };
        let start = |file| threads::start_in(scope, "floor writer", move || write_all(file));
        let writers = files.into_iter().map(start).collect::<io::Result<Vec<_>>>();
        *waits = writers.is_ok();
        drop(waits);
        let writers = writers?;
        for _ in 0..ticks {
            pace.wait();
            barrier.wait();
        }
        let died = |_| Err(io::Error::other("thread died"));
        Ok(writers.into_iter().map(|writer| writer.join().unwrap_or_else(died)).collect())
    });
    let counted = |times: io::Result<Vec<Duration>>| {
        times.map(|times| times.into_iter().skip(WARM_UP_COUNT as usize))
    };
    let times: Vec<_> = times?.into_iter().map(counted).collect::<io::Result<_>>()?;
    Ok(times.into_iter().flatten().collect())
}

/// Measures how late a sleeping thread wakes up on this host.
pub(super) fn timer_overshoot(settings: &FloorSettings) -> Samples {
    let mut pace = Pace::new(settings.rate_per_second);
    (0..act_count(settings)).map(|_| pace.wait()).collect()
}
