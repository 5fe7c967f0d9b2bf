use super::*;

const CASE: Case =
    Case { shards: 1, connections: 16, batch_kib: 16, partition_batches: 4, is_fast: false };

fn counts(case: Case) -> Counts {
    let counts = run(tempfile::tempdir().unwrap().path(), case).unwrap();
    assert_eq!(counts.batches, PARTITIONS * case.partition_batches);
    assert_eq!(counts.shards.len(), BROKERS.len() * case.shards);
    counts
}

fn per_batch(counts: &Counts, count: impl Fn(&ShardCounts) -> u64) -> f64 {
    counts.shards.iter().map(count).sum::<u64>() as f64 / counts.batches as f64
}

#[test]
fn each_counted_batch_is_written_three_times_and_passes_five_sockets() {
    for case in [CASE, Case { shards: 4, batch_kib: 64, is_fast: true, ..CASE }] {
        let counts = counts(case);
        let batch_bytes = counts.batch_bytes as f64;
        let written = per_batch(&counts, |shard| shard.event_loop.written_bytes) / batch_bytes;
        let moved = per_batch(&counts, |shard| shard.event_loop.socket_bytes) / batch_bytes;
        assert!((3.0..3.1).contains(&written), "{case:?}: {written}");
        assert!((5.0..5.5).contains(&moved), "{case:?}: {moved}");
    }
}

#[test]
fn only_several_shards_exchange_messages() {
    assert_eq!(per_batch(&counts(CASE), |shard| shard.messages), 0.0);
    let counts = counts(Case { shards: 4, connections: 1, ..CASE });
    // Three batches in four belong to a shard other than the connection's, and each of those costs
    // two messages: the batch and its response.
    assert!(per_batch(&counts, |shard| shard.messages) >= 1.5);
    for ShardCounts { event_loop, .. } in counts.shards {
        assert!((1..=event_loop.iterations).contains(&event_loop.wake_ups), "{event_loop:?}");
    }
}
