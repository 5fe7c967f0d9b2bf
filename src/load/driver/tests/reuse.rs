//! Compares producers that reuse compressed bodies with producers that compress every batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::independent::{headers, java, sticky, sustain};
use super::*;
use crate::config::workload::{Codec, Partitioner, Samples};
use crate::load::driver::mark;
use crate::load::driver::partitioner::partition_of;
use crate::load::driver::run::run_cell;
use crate::load::driver::subscriber::{Shared, subscribe};

/// Returns a load of `rate` sample records a second. They have 200 to 4,000 bytes, of which half is
/// compressible.
fn compressing(rate: f64) -> CellSpec {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let values: Vec<_> = (0..1_000)
        .map(|_| {
            let mut value = vec![0_u8; random.random_range(200..4_000)];
            let half = value.len() / 2;
            random.fill(&mut value[..half]);
            value
        })
        .collect();
    let samples = Samples::of("file", &mut values.iter().map(Vec::as_slice)).unwrap();
    let mut spec =
        CellSpec { record_bytes: 2_100, may_reuse_bodies: true, ..sticky(2, java(rate, 5)) };
    // Without an effective time limit, the prepared bodies depend only on the seed, however busy
    // the machine is.
    spec.preparation_max = Duration::from_secs(3_600);
    (spec.producers.compression, spec.producers.samples) = (Codec::Lz4, Some(Arc::new(samples)));
    spec
}

/// Returns the number of stored batches, their total bytes, and the 10th, 50th and 90th percentiles
/// of their sizes and of their record counts.
fn spread(fake: &Fake) -> Vec<usize> {
    let (mut sizes, mut counts): (Vec<usize>, Vec<usize>) = (fake.logs.iter().flat_map(headers))
        .map(|header| (header.size_bytes, header.record_count as usize))
        .unzip();
    let mut figures = vec![sizes.len(), sizes.iter().sum()];
    for values in [&mut sizes, &mut counts] {
        values.sort_unstable();
        figures.extend([1, 5, 9].map(|tenths| values[values.len() * tenths / 10]));
    }
    figures
}

/// Returns the keys in `log` and, for each batch whose compressed records already occurred in it,
/// the distance in bytes back to their previous occurrence.
fn keys_and_distances(log: &fake::Log) -> (BTreeSet<Vec<u8>>, Vec<usize>) {
    let (mut keys, mut distances) = (BTreeSet::new(), Vec::new());
    let (mut positions, mut position) = (BTreeMap::new(), 0);
    for batch in &log.batches {
        assert!(mark::of(batch).is_some());
        let previous = positions.insert(&batch[record::HEADER_BYTES..], position);
        distances.extend(previous.map(|previous| position - previous));
        position += batch.len();
        let plain = record::decompressed(batch);
        record::validate_records(&plain, &record::parse_batch(&plain).unwrap()).unwrap();
        let records = record::records(&plain).unwrap();
        keys.extend(records.filter_map(|record| Some(record.unwrap().key?.to_vec())));
    }
    (keys, distances)
}

#[test]
fn the_brokers_get_the_same_sizes_counts_and_keys_and_no_body_twice_in_a_block() {
    for partitioner in [Partitioner::Sticky, Partitioner::KeyRandom] {
        let spec =
            CellSpec { duration: Duration::from_secs(3), partitioner, ..compressing(8_000.0) };
        let [(fresh, expected), (reused, outcome)] = [false, true].map(|may_reuse_bodies| {
            let mut fake = Fake::new(3);
            fake.stall = Some((3 * S, 3 * S + 100 * MS));
            let outcome = sustain(&mut fake, &CellSpec { may_reuse_bodies, ..spec.clone() });
            (fake, outcome)
        });
        for (expected, found) in spread(&fresh).into_iter().zip(spread(&reused)) {
            assert!(found.abs_diff(expected) <= 1 + expected / 25, "{found}, not {expected}");
        }
        for quantile in [0.5, 0.99, 1.0] {
            let [expected, found] = [&expected, &outcome].map(|measured| {
                measured.consumed_latency.response.value_at_quantile(quantile).unwrap()
            });
            assert!(found.abs_diff(expected) < expected / 10, "{found} ns, not {expected}");
        }
        for (partition, (fresh, reused)) in fresh.logs.iter().zip(&reused.logs).enumerate() {
            let [(all_keys, repeats), (keys, distances)] = [fresh, reused].map(keys_and_distances);
            assert_eq!(repeats, [0; 0]);
            assert!(distances.iter().min() > Some(&(1 << 20)), "{partitioner:?}");
            assert!(keys.len() >= all_keys.len() * 98 / 100);
            assert!(keys.iter().all(|key| partition_of(key, 3) as usize == partition));
        }
    }
}

#[test]
fn every_record_is_consumed_once_after_a_split_or_a_failover() {
    let mut refusing = Fake::new(3);
    refusing.message_bytes_max = Some(4_200);
    let mut failing = Fake::new(3);
    failing.answer_ns = 40 * MS;
    failing.kill_at(1, 2 * S);
    for fake in [&mut refusing, &mut failing] {
        let outcome = sustain(fake, &compressing(1_000.0));
        assert!(outcome.counts.batches_resent > 0);
    }
}

#[test]
fn only_compressed_samples_are_reused_and_never_in_an_audited_cell() {
    let reuses = |change: fn(&mut CellSpec)| {
        let mut spec = compressing(1.0);
        change(&mut spec);
        Role::all(&spec, &Controls::default())[0].shared.recipe.as_ref().unwrap().reuses_bodies
    };
    assert!(reuses(|_| {}));
    assert!(!reuses(|spec| spec.keep_history = true));
    assert!(!reuses(|spec| spec.producers.samples = None));
    assert!(!reuses(|spec| spec.producers.compression = Codec::None));
}

#[test]
fn consumers_on_other_threads_and_a_further_subscription_count_the_measured_records() {
    let server = tcp::listen(false);
    let bootstrap = server.lock().unwrap().fake.address(0);
    let (duration, long) = (Duration::from_millis(300), Duration::from_secs(60));
    let spec = CellSpec {
        warmup: duration,
        duration,
        request_timeout: long,
        drain_timeout: long,
        threads: 2,
        separate_consumers: true,
        ..compressing(1_000.0)
    };
    let controls = Controls::default();
    controls.tap.expect_subscribers(1);
    let (outcome, _) =
        run_cell(bootstrap, &spec, &controls, &AtomicBool::new(false), &mut |_| {}).unwrap();
    let shared = Shared {
        bootstrap,
        spec: &spec,
        tap: &controls.tap,
        topic: Arc::default(),
        pace: None,
        behind: 0.into(),
        end: (300, crate::runtime::measure::clock::now().plus(long)).into(),
    };
    let received = subscribe(&shared, 0, false).unwrap();
    assert_eq!([outcome.counts.records_consumed, received.latency.count()], [300; 2]);
}
