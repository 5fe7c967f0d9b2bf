//! Allocations of real brokers' event loops per produced batch, with the fetches of two followers and a
//! consumer. The nodes are threads of this process, so that its allocator sees them.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use ackmark::client::cluster_view::describe;
use ackmark::config::node::{BrokerConfig, ControllerConfig};
use ackmark::config::workload::Workload;
use ackmark::driver::run::run_cell;
use ackmark::driver::{Phase, Progress};
use ackmark::node::{broker, controller};
use ackmark::scenario::cell;
use ackmark::system::child::free_addresses;
use ackmark::types::BrokerId;

const BROKERS: usize = 3;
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

/// Each shard's allocations per batch, in ascending order. They are rounded, because heartbeats and
/// growing logs allocate now and then.
fn allocations(shards: usize, partitions: u64, settings: &str) -> Vec<u64> {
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
    let (warm_up, batches) = (70 * partitions, 1_000.max(50 * partitions));
    let (stop, mut samples) = (AtomicBool::new(false), Vec::<(u64, Vec<u64>)>::new());
    let mut sample = |now: Progress<'_>| {
        if now.phase == Phase::Measuring && now.records_acknowledged > warm_up {
            let counts = counters.iter().map(|count| count.load(Ordering::Relaxed));
            if !stop.load(Ordering::Relaxed) {
                samples.push((now.records_acknowledged, counts.collect()));
            }
            stop.store(now.records_acknowledged >= samples[0].0 + batches, Ordering::Relaxed);
        }
    };
    let counts = run_cell(address, &spec, &stop, &mut sample).expect("a working cluster").counts;
    assert_eq!(counts.batches_acknowledged, counts.records_acknowledged);

    let ((first, before), (last, after)) = (&samples[0], &samples[samples.len() - 1]);
    let per_batch = |(after, before): (&u64, &u64)| (after - before) as f64 / (last - first) as f64;
    let mut each: Vec<f64> = after.iter().zip(before).map(per_batch).collect();
    each.sort_by(f64::total_cmp);
    eprintln!("allocations per batch: {each:.3?}");
    each.into_iter().map(|count| count.round() as u64).collect()
}

#[test]
fn brokers_do_not_allocate_per_request() {
    assert_eq!(allocations(1, 1, PAGE_CACHE), [0; BROKERS]);
}

#[test]
fn brokers_do_not_allocate_per_request_with_100_partitions() {
    assert_eq!(allocations(1, 100, PAGE_CACHE), [0; BROKERS]);
}

#[test]
fn pipelined_followers_and_their_leader_do_not_allocate_per_request() {
    let settings = format!("{PAGE_CACHE}\n[replica]\nfetch_pipeline = 'pipelined'");
    assert_eq!(allocations(1, 1, &settings), [0; BROKERS]);
}

/// The one allocation is the handle through which a commit group is written.
#[test]
fn the_journal_allocates_once_per_commit() {
    let settings = "[log]\ndurability = 'fsync'\nlayout = 'journal'\njournal_bytes = '16MiB'";
    assert_eq!(allocations(1, 1, settings), [1; BROKERS]);
}

/// The kernel picks each connection's shard. A read for another shard allocates its list of records,
/// and a consumer's also its list of high watermark steps: four lists at most.
#[test]
fn with_two_shards_only_the_partitions_owner_allocates() {
    let each = allocations(2, 1, PAGE_CACHE);
    assert!(each[..5] == [0; 5] && each[5] <= 4, "{each:?}");
}
