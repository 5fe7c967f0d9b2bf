//! Allocations of real brokers' event loops per produce request. The nodes are threads of this
//! process, so that its allocator sees them.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ackmark::client::glance::describe;
use ackmark::config::node::{BrokerConfig, ControllerConfig};
use ackmark::config::workload::Workload;
use ackmark::driver::run::run_cell;
use ackmark::driver::{Phase, Progress};
use ackmark::node::{broker, controller};
use ackmark::scenario::cell;
use ackmark::system::child::free_addresses;
use ackmark::types::BrokerId;

const BROKERS: usize = 3;
const REQUESTS: u64 = 1_000;
/// For a produce request and the fetches of two followers and a consumer.
const LEADER_ALLOCATIONS_MAX: u64 = 52;
const FOLLOWER_ALLOCATIONS_MAX: u64 = 16;

static COUNTS: [AtomicU64; BROKERS] = [const { AtomicU64::new(0) }; BROKERS];
static SHARDS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: Cell<Option<usize>> = const { Cell::new(None) };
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
    // A shard's helpers inherit its name for a moment, but they start after all shards.
    if name.starts_with(b"shard 0\0") {
        SHARD.set(Some(SHARDS.fetch_add(1, Ordering::Relaxed)));
    }
}

#[test]
fn brokers_allocate_a_bounded_number_of_times_per_request() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(Ipv4Addr::new(127, 0, 0, 102), 1 + BROKERS).unwrap();
    let config = ControllerConfig {
        node_id: BrokerId(100),
        cluster_id: "c".to_owned(),
        listen: addresses[0],
        data_dir: folder.path().join("controller"),
        ..ControllerConfig::plain()
    };
    // The nodes end with the process.
    thread::spawn(|| controller::run(config, false).unwrap());
    for (id, listen) in (1..).zip(&addresses[1..]) {
        let config = BrokerConfig {
            node_id: BrokerId(id),
            cluster_id: "c".to_owned(),
            listen: *listen,
            controllers: vec![addresses[0]],
            data_dir: folder.path().join(id.to_string()),
            ..BrokerConfig::plain()
        };
        thread::spawn(|| broker::run(config, false).unwrap());
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    while describe(addresses[1], None, Duration::from_secs(1))
        .is_none_or(|cluster| cluster.brokers.len() < BROKERS)
    {
        assert!(Instant::now() < deadline, "the brokers did not register");
        thread::sleep(Duration::from_millis(20));
    }

    // One request at a time, of one record.
    let text = "name = 't'\n[load]\nmode = 'closed'\nbatch_bytes = '1200'\nwarmup = '100ms'\nduration = '2m'";
    let workload = Workload::from_text(Path::new("t.toml"), text).unwrap();
    let spec = cell::spec(&workload, &workload.cells()[0], 0).unwrap();
    let (stop, mut samples) = (AtomicBool::new(false), Vec::new());
    let mut sample = |now: Progress<'_>| {
        if now.phase == Phase::Measuring && now.records_acknowledged > 0 {
            samples.push((
                now.records_acknowledged,
                COUNTS.each_ref().map(|count| count.load(Ordering::Relaxed)),
            ));
            stop.store(now.records_acknowledged >= samples[0].0 + REQUESTS, Ordering::Relaxed);
        }
    };
    let counts = run_cell(addresses[1], &spec, &stop, &mut sample).unwrap().counts;
    assert_eq!(counts.batches_acknowledged, counts.records_acknowledged);

    let ((first, before), (last, after)) = (samples[0], samples[samples.len() - 1]);
    let mut each: [u64; BROKERS] =
        std::array::from_fn(|shard| (after[shard] - before[shard]) / (last - first));
    each.sort_unstable();
    println!("allocations per request: {each:?}");
    let [least, follower, leader] = each;
    assert!(
        least > 0 && follower <= FOLLOWER_ALLOCATIONS_MAX && leader <= LEADER_ALLOCATIONS_MAX,
        "{each:?}"
    );
}
