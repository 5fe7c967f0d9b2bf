//! Allocations of real brokers' event loops per produced batch, with the fetches of two followers and a
//! consumer. The nodes are threads of this process, so that its allocator sees them.
//!
//! Each batch is a commit group of its own here, and so costs one allocation: the handle through
//! which the log shares its new bytes. The limits leave another 0.05 to the growth of the log.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use ackmark::internals::client::cluster_view::describe;
use ackmark::internals::config::node::{BrokerConfig, ControllerConfig};
use ackmark::internals::config::workload::Workload;
use ackmark::internals::deployment::child::free_addresses;
use ackmark::internals::driver::controls::Controls;
use ackmark::internals::driver::run::run_cell;
use ackmark::internals::driver::{Phase, Progress};
use ackmark::internals::node::{broker, controller};
use ackmark::internals::runner::cell;
use ackmark::internals::types::BrokerId;

const BROKERS: usize = 3;
/// Allocations per second that are left to timers, so that a slow machine gives the same count.
/// Fitted: in runs that other load stretched to between 13 s and two minutes, they made 10 to 22.
const PER_SECOND: f64 = 30.0;
const PAGE_CACHE: &str = "[log]\ndurability = 'page-cache'";

/// By shard thread, in the order of their starts, over all clusters of this process.
static COUNTS: [AtomicU64; 64] = [const { AtomicU64::new(0) }; 64];
static SHARDS: AtomicUsize = AtomicUsize::new(0);
/// One cluster starts and is measured at a time, so that its shards are adjacent in `COUNTS`.
static CLUSTER: Mutex<()> = Mutex::new(());

thread_local! {
    static SHARD: Cell<Option<usize>> = const { Cell::new(None) };
    /// Allocations that this thread made under the name of a shard.
    static SIGHTINGS: Cell<u32> = const { Cell::new(0) };
}

/// Counts an allocation if this thread is a shard. Does not allocate.
pub fn count() {
    if let Some(count) = SHARD.get().and_then(|shard| COUNTS.get(shard)) {
        count.fetch_add(1, Ordering::Relaxed);
        return;
    }
    let mut name = [0_u8; 16];
    // SAFETY: PR_GET_NAME writes at most 16 bytes.
    unsafe { libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr()) };
    if name.starts_with(b"shard 0\0") || name.starts_with(b"shard 1\0") {
        SIGHTINGS.set(SIGHTINGS.get() + 1);
        // A shard's helpers inherit its name for their first few allocations.
        if SIGHTINGS.get() > 10 {
            SHARD.set(Some(SHARDS.fetch_add(1, Ordering::Relaxed)));
        }
    }
}

/// Starts a controller and the brokers, which end with the process. Returns a broker's address.
fn start_cluster(folder: &Path, shards: usize, settings: &str) -> SocketAddr {
    let addresses =
        free_addresses(Ipv4Addr::new(127, 0, 0, 102), 1 + BROKERS).expect("a working cluster");
    let config = ControllerConfig {
        node_id: BrokerId(100),
        cluster_id: "c".to_owned(),
        listen: addresses[0],
        data_dir: folder.join("controller"),
        ..ControllerConfig::plain()
    };
    thread::spawn(|| controller::run(config, false));
    for (id, listen) in (1..).zip(&addresses[1..]) {
        let text = format!(
            "node_id = {id}\ncluster_id = 'c'\nlisten = '{listen}'\ncontrollers = '{}'\n\
             data_dir = '{id}'\nshards = {shards}\n{settings}",
            addresses[0]
        );
        let config =
            BrokerConfig::from_text(&folder.join("broker.toml"), &text).expect("a working cluster");
        thread::spawn(|| broker::run(config, false));
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    while describe(addresses[1], None, Duration::from_secs(1))
        .is_none_or(|cluster| cluster.brokers.len() < BROKERS)
    {
        assert!(Instant::now() < deadline, "the brokers did not register");
        thread::sleep(Duration::from_millis(20));
    }
    addresses[1]
}

/// Each shard's allocations per batch, in ascending order.
fn allocations(shards: usize, partitions: u64, settings: &str) -> Vec<f64> {
    let _alone = CLUSTER.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = tempfile::tempdir().expect("a working cluster");
    let first_shard = SHARDS.load(Ordering::Relaxed);
    let address = start_cluster(folder.path(), shards, settings);
    let counters = &COUNTS[first_shard..][..BROKERS * shards];
    assert!(counters.iter().all(|count| count.load(Ordering::Relaxed) > 0), "starting allocates");

    // One record per batch, and one batch at a time.
    let text = format!(
        "name = 't'\n[load]\nmode = 'closed'\nbatch_bytes = '1200'\nwarmup = '100ms'\n\
         duration = '2m'\n[matrix]\npartitions = [{partitions}]"
    );
    let workload = Workload::from_text(Path::new("t.toml"), &text).expect("a working cluster");
    let spec = cell::spec(&workload, &workload.cells()[0], 0).expect("a working cluster");
    let (warm_up, batches) = (70 * partitions, 3_000.max(50 * partitions));
    let (stop, mut samples) = (AtomicBool::new(false), Vec::<(u64, Instant, Vec<u64>)>::new());
    let mut sample = |now: Progress<'_>| {
        if now.phase == Phase::Measuring && now.records_acknowledged > warm_up {
            let counts = counters.iter().map(|count| count.load(Ordering::Relaxed));
            if !stop.load(Ordering::Relaxed) {
                samples.push((now.records_acknowledged, Instant::now(), counts.collect()));
            }
            stop.store(now.records_acknowledged >= samples[0].0 + batches, Ordering::Relaxed);
        }
    };
    let counts = run_cell(address, &spec, &Controls::default(), &stop, &mut sample)
        .expect("a working cluster")
        .0
        .counts;
    assert_eq!(counts.batches_acknowledged, counts.records_acknowledged);

    let ((first, began, before), (last, ended, after)) = (&samples[0], &samples[samples.len() - 1]);
    let per_batch = |(after, before): (&u64, &u64)| (after - before) as f64 / (last - first) as f64;
    let mut each: Vec<f64> = after.iter().zip(before).map(per_batch).collect();
    each.sort_by(f64::total_cmp);
    let of_timers = PER_SECOND * (*ended - *began).as_secs_f64() / (last - first) as f64;
    eprintln!("allocations per batch: {each:.3?}, less {of_timers:.3} for timers");
    each.into_iter().map(|count| count - of_timers).collect()
}

#[track_caller]
fn assert_at_most(each: &[f64], limits: &[f64]) {
    let is_within = |(count, limit): (&f64, &f64)| count <= limit;
    assert_eq!(each.len(), limits.len());
    assert!(each.iter().zip(limits).all(is_within), "{each:.3?} exceeds {limits:?}");
}

#[test]
fn brokers_allocate_once_per_commit() {
    assert_at_most(&allocations(1, 1, PAGE_CACHE), &[1.05; BROKERS]);
}

/// These logs stay short, and each begins a chunk of memory every 60 batches.
#[test]
fn brokers_allocate_once_per_commit_with_100_partitions() {
    assert_at_most(&allocations(1, 100, PAGE_CACHE), &[1.15; BROKERS]);
}

#[test]
fn pipelined_followers_and_their_leader_allocate_once_per_commit() {
    let settings = format!("{PAGE_CACHE}\n[replica]\nfetch_pipeline = 'pipelined'");
    assert_at_most(&allocations(1, 1, &settings), &[1.05; BROKERS]);
}

#[test]
fn a_fetch_stream_allocates_once_per_commit() {
    let settings =
        format!("{PAGE_CACHE}\n[replica]\nfetch_pipeline = 'pipelined'\nfetch_depth = 64");
    assert_at_most(&allocations(1, 1, &settings), &[1.05; BROKERS]);
}

/// The journal writes through a handle of its own. Only the leader also shares its log at once.
#[test]
fn the_journal_allocates_once_per_commit() {
    let settings = "[log]\ndurability = 'fsync'\nlayout = 'journal'";
    assert_at_most(&allocations(1, 1, settings), &[1.1, 1.1, 2.1]);
}

/// The kernel picks each connection's shard. A read for another shard allocates its list of records,
/// and a consumer's also its list of high watermark steps: four lists at most. The channels between
/// the leader's shards allocate a block for every 31 messages.
#[test]
fn with_two_shards_only_the_partitions_owner_allocates() {
    assert_at_most(&allocations(2, 1, PAGE_CACHE), &[0.05, 0.05, 0.2, 1.05, 1.05, 5.2]);
}
