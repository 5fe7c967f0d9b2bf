//! Tests keys and sticky partitioning by what ends up in the logs.

use std::collections::BTreeSet;

use super::*;
use crate::config::workload::Partitioner;
use crate::load::driver::partitioner::{Partitioning, partition_of};
use crate::load::driver::payload;

const DRAWN: [Partitioner; 3] =
    [Partitioner::Sticky, Partitioner::KeyRoundRobin, Partitioner::KeyRandom];

/// Runs a cell, checks its schedule, and returns the partition and the key of every stored record
/// in schedule order.
fn stored(
    spec: &CellSpec,
    partitioner: Partitioner,
    key_count: usize,
) -> Vec<(u32, Option<Vec<u8>>)> {
    let mut fake = Fake::new(3);
    let spec = &CellSpec { partitioner, key_count, ..spec.clone() };
    let outcome = run(&mut fake, spec).unwrap();
    assert_eq!(outcome.counts.records_consumed, 1_000);
    assert!(read_back(&fake, spec, &outcome).is_sound());
    let mut found = Vec::new();
    for (partition, log) in (0..).zip(&fake.logs) {
        for batch in &log.batches {
            assert!(batch.len() <= spec.batch_bytes);
            for record in record::records(batch).unwrap().map(Result::unwrap) {
                let intended = payload::parse_header(record.value.unwrap()).unwrap().intended;
                found.push((intended.0, partition, record.key.map(<[u8]>::to_vec)));
            }
        }
    }
    found.sort();
    assert_eq!(found.len(), 1_500);
    assert!(found.windows(2).all(|pair| pair[1].0 - pair[0].0 == MS));
    found.into_iter().map(|(_, partition, key)| (partition, key)).collect()
}

fn batched(linger_ms: u64) -> CellSpec {
    CellSpec {
        partitions: 7,
        batch_bytes: 1_100,
        linger: Duration::from_millis(linger_ms),
        ..spec()
    }
}

#[test]
fn a_key_decides_the_partition() {
    for partitioner in [Partitioner::KeyRoundRobin, Partitioner::KeyRandom] {
        // With three keys, some partitions get no records.
        for key_count in [3, 40] {
            let records = stored(&batched(100), partitioner, key_count);
            for (partition, key) in &records {
                assert_eq!(partition_of(key.as_ref().unwrap(), 7), *partition);
            }
            assert_eq!(records.iter().collect::<BTreeSet<_>>().len(), key_count);
            let repeats = records.iter().zip(&records[key_count..]).all(|(a, b)| a == b);
            assert_eq!(repeats, partitioner == Partitioner::KeyRoundRobin);
        }
    }
}

#[test]
fn sticky_moves_on_at_the_first_batch_boundary_after_batch_bytes() {
    // The partitioner switches after `run` records. Nine records fill a batch, so without lingering
    // it switches once ten have exceeded the batch size. With a long linger, the record that
    // overflows one batch opens the next, so it switches only at twice the batch size, including
    // headers.
    for (linger_ms, run) in [(0, 10), (3, 12), (100, 19)] {
        let records = stored(&batched(linger_ms), Partitioner::Sticky, 1);
        assert!(
            records.chunks(run).all(|run| run.iter().all(|record| *record == (run[0].0, None)))
        );
        assert!(records.chunk_by(|a, b| a == b).any(|stay| stay.len() == run));
        assert_eq!(records.iter().collect::<BTreeSet<_>>().len(), 7);
    }
}

#[test]
fn arrivals_stay_poisson_under_every_partitioner() {
    let rate = Rate::per_second(1_000.0).unwrap();
    let spec =
        CellSpec { load: LoadMode::OpenLoop { rate, arrivals: Arrivals::Poisson }, ..batched(0) };
    for partitioner in DRAWN {
        let spec = CellSpec { partitioner, key_count: 40, ..spec.clone() };
        let partitioning = Partitioning::new(&spec);
        let mut times = Vec::new();
        for partition in 0..spec.partitions {
            let (mut load, first) = (partitioning.load(&spec, partition, 20 * S), times.len());
            while let Some(closes_ns) = load.closes_ns(0) {
                load.take_batch(closes_ns, |due| times.push(due.intended_ns));
            }
            assert!(times[first..].is_sorted());
        }
        times.sort_unstable();
        for mean_gaps in [0.0_f64, 0.2, 1.0, 3.0] {
            let longer =
                times.windows(2).filter(|pair| (pair[1] - pair[0]) as f64 >= mean_gaps * 1e6);
            let (found, expected) = (longer.count() as f64, 20_000.0 * (-mean_gaps).exp());
            assert!((found - expected).abs() < 4.0 * expected.sqrt(), "{partitioner:?}: {found}");
        }
    }
}
