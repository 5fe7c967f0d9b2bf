//! Synced 1 KiB appends over 1,000 logs: ackmark's journal and `raft-engine`, in turns.
//!
//! Both have the same number of appends outstanding; `raft-engine` needs a thread for each. Both
//! write buffered, with fdatasync, into prefilled files, and neither compresses.
//!
//! Environment: `ACKMARK` (the binary), `DATA`, and optionally `ROUNDS` and `CONCURRENCY` (a list).

use std::error::Error;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use raft_engine::{Config, Engine, LogBatch, ReadableSize};

const LOGS: u64 = 1000;
const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(8);
const TARGET: f64 = 1.2;

type Outcome<T> = Result<T, Box<dyn Error>>;

fn main() -> Outcome<ExitCode> {
    let directory =
        Path::new(&env::var("DATA")?).join(format!("ackmark-run-{}", std::process::id()));
    let rounds: std::num::NonZeroUsize = env::var("ROUNDS").as_deref().unwrap_or("5").parse()?;
    let mut status = ExitCode::SUCCESS;
    for concurrency in env::var("CONCURRENCY").as_deref().unwrap_or("1 16 64").split_whitespace() {
        let mut ratios = Vec::new();
        for round in 0..rounds.get() {
            let (mut ours, mut theirs) = (0.0, 0.0);
            for side in [round % 2, 1 - round % 2] {
                rest()?;
                match side {
                    0 => ours = journal(&directory, concurrency)?,
                    _ => theirs = raft_engine(&directory, concurrency.parse()?)?,
                }
            }
            println!("  ackmark {ours:.0}/s, raft-engine {theirs:.0}/s");
            ratios.push(ours / theirs);
        }
        ratios.sort_by(f64::total_cmp);
        let median = ratios[(ratios.len() - 1) / 2];
        let (low, high) = (ratios[0], ratios[ratios.len() - 1]);
        let doubt = if low < TARGET && TARGET <= high { ", undecided" } else { "" };
        let ratio = format!("{median:.2} ({low:.2}-{high:.2}, {rounds} rounds){doubt}");
        println!("concurrency {concurrency}: {ratio} (target: at least {TARGET})");
        if low < TARGET {
            status = ExitCode::FAILURE;
        }
    }
    Ok(status)
}

fn rest() -> Outcome<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/rest.py");
    let status = Command::new(script).arg(env::var("DATA")?).status()?;
    if status.success() { Ok(()) } else { Err(format!("{script}: {status}").into()) }
}

fn journal(directory: &Path, concurrency: &str) -> Outcome<f64> {
    let output = Command::new(env::var("ACKMARK")?)
        .args(["bench-journal", "--concurrency", concurrency])
        .arg(format!("--seconds={}", MEASURED.as_secs()))
        .arg(directory)
        .stderr(Stdio::inherit())
        .output()?;
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

fn raft_engine(directory: &Path, concurrency: usize) -> Outcome<f64> {
    fs::create_dir(directory)?;
    let engine = Engine::open(Config {
        dir: directory.to_string_lossy().into_owned(),
        batch_compression_threshold: ReadableSize(0),
        enable_log_recycle: true,
        prefill_for_recycle: true,
        prefill_limit: Some(ReadableSize::gb(1)),
        ..Config::default()
    })?;
    let (next, counted, started) = (AtomicU64::new(0), AtomicU64::new(0), Instant::now());
    let write = || {
        let mut batch = LogBatch::default();
        while started.elapsed() < WARM_UP + MEASURED {
            let log = next.fetch_add(1, Ordering::Relaxed) % LOGS + 1;
            // A put is appended like an entry, and spares it the protobuf encoding.
            batch.put(log, b"k".to_vec(), vec![0xa5; 1024]).expect("a valid key");
            engine.write(&mut batch, true).expect("a synced write");
            counted.fetch_add(u64::from(started.elapsed() >= WARM_UP), Ordering::Relaxed);
        }
    };
    thread::scope(|scope| (0..concurrency).for_each(|_| drop(scope.spawn(write))));
    drop(engine);
    fs::remove_dir_all(directory)?;
    Ok(counted.into_inner() as f64 / MEASURED.as_secs_f64())
}
