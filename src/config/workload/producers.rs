//! Checks the keys of `[load]` for independent producers (`load.producers`, each like a separate
//! Kafka client) against the workload's remaining keys, and reads their payload file.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::{Load, Pacing, Samples, Workload};
use crate::config::files::expand_home;
use crate::config::read::ConfigError;
use crate::config::typed::Reader;

/// The most queues over all producers. Each producer has one queue per partition, of about 300
/// bytes.
pub(crate) const QUEUES_MAX: u32 = 1_000_000;
pub(crate) const CLIENT_ID_BYTES_MAX: usize = 255;

/// Reads a payload file, or returns its samples if they are still in memory. `ackmark survey`
/// parses many workloads that name the same file, and a pipe can be read only once.
pub(crate) fn read_samples(path: &str) -> Result<Arc<Samples>, String> {
    static IN_USE: Mutex<BTreeMap<String, Weak<Samples>>> = Mutex::new(BTreeMap::new());
    let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(samples) = in_use.get(path).and_then(Weak::upgrade) {
        return Ok(samples);
    }
    let samples = Arc::new(super::payload_file::read(&expand_home(path))?);
    in_use.insert(path.to_owned(), Arc::downgrade(&samples));
    Ok(samples)
}

pub(super) fn check(reader: &Reader<'_, Load>, workload: &Workload) -> Result<(), ConfigError> {
    problem(workload).map_or(Ok(()), |(key, problem)| Err(refused(reader, key, problem)))
}

/// Returns the samples of `load.payload_file` or `load.payload_pool`, if one of them is set.
pub(super) fn samples(
    reader: &Reader<'_, Load>,
    workload: &Workload,
) -> Result<Option<Arc<Samples>>, ConfigError> {
    let Load { payload_file: path, payload_pool, compressibility, seed, .. } = &workload.load;
    if *payload_pool > 0 {
        let pool = match workload.matrix.record_bytes[..] {
            _ if !path.is_empty() => Err("must be 0 with a load.payload_file".to_owned()),
            [bytes] => Samples::generate(*payload_pool, bytes, *compressibility, *seed),
            _ => Err("must be 0 if matrix.record_bytes lists several sizes".to_owned()),
        };
        let pool = pool.map_err(|why| refused(reader, "payload_pool", why))?;
        return Ok(Some(Arc::new(pool)));
    }
    if path.is_empty() {
        return Ok(None);
    }
    let samples = read_samples(path).map_err(|why| refused(reader, "payload_file", why))?;
    let mean = samples.mean_bytes();
    if workload.matrix.record_bytes != [mean] {
        let problem = format!("matrix.record_bytes must be {mean}, the mean length of its lines");
        return Err(refused(reader, "payload_file", problem));
    }
    Ok(Some(samples))
}

fn refused(reader: &Reader<'_, Load>, key: &str, problem: String) -> ConfigError {
    // Only a key that the file sets can be rejected, so there is no default to show.
    reader.clash(key, String::new(), "producers", problem)
}

fn problem(workload: &Workload) -> Option<(&'static str, String)> {
    let load = &workload.load;
    if load.client_id.len() > CLIENT_ID_BYTES_MAX {
        return Some(("client_id", format!("must be at most {CLIENT_ID_BYTES_MAX} bytes")));
    }
    if load.producers == 0 {
        let plain = Load::plain();
        let changes = [
            ("buffer_bytes", load.buffer_bytes != plain.buffer_bytes),
            ("client", load.client != plain.client),
            ("send_buffer_bytes", load.send_buffer_bytes != plain.send_buffer_bytes),
            ("request_bytes_max", load.request_bytes_max != plain.request_bytes_max),
            ("batch_records_max", load.batch_records_max != plain.batch_records_max),
            ("sticky_ms", load.sticky_ms != plain.sticky_ms),
            ("compression", load.compression != plain.compression),
            ("payload_file", load.payload_file != plain.payload_file),
            ("payload_pool", load.payload_pool != plain.payload_pool),
            ("partition_groups", load.partition_groups != plain.partition_groups),
        ];
        let (key, _) = changes.into_iter().find(|(_, is_set)| *is_set)?;
        return Some((key, "needs load.producers of 1 or more".to_owned()));
    }
    let mut counts = workload.matrix.partitions.iter().chain([&load.producers]);
    if counts.any(|count| !count.is_multiple_of(load.partition_groups)) {
        let problem = "must divide load.producers and every matrix.partitions";
        return Some(("partition_groups", problem.to_owned()));
    }
    let partitions = *workload.matrix.partitions.iter().max()?;
    let problem = if !workload.faults.is_empty() || workload.group.is_some() {
        "must be 0 with faults or a [group], whose checks need one writer for each partition"
            .to_owned()
    } else if workload.matrix.pacings.contains(&Pacing::Closed) {
        "must be 0 when load.mode = \"closed\"".to_owned()
    } else if load.producers > QUEUES_MAX / partitions {
        format!("must be at most {} with {partitions} partitions", QUEUES_MAX / partitions)
    } else {
        return None;
    };
    Some(("producers", problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_independent_producers_cannot_do_is_refused_at_its_key() {
        for (keys, words) in [
            ("compression = 'lz4'", "needs load.producers"),
            ("producers = 2\nmode = 'closed'", "must be 0 when load.mode"),
            ("partition_groups = 2\nproducers = 2\n[matrix]\npartitions = [3]", "must divide"),
            ("payload_pool = 2000000\nproducers = 1", "must be at most"),
            ("producers = 2\n[[fault]]\nkind = 'kill'\ntarget = 'leader'\nat = '1s'", "faults"),
            ("producers = 2000\n[matrix]\npartitions = [1000]", "at most 1000 with"),
            ("payload_file = 'absent'\nproducers = 1", "cannot be read"),
            ("payload_file = 'LICENSE'\nproducers = 1", "record_bytes must be"),
        ] {
            let read =
                Workload::from_text("w.toml".as_ref(), &format!("name = 'w'\n[load]\n{keys}"));
            let error = read.unwrap_err().to_string();
            assert!(error.contains("w.toml:3") && error.contains(words), "{error}");
        }
    }
}
