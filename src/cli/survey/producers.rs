//! The flags that describe the producers of a survey or of a verdict. The flags override `--set`,
//! which overrides a configuration file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::producer_file::{
    self, BATCH_BYTES, ProducerChoices, ProducerFile, read_acks, read_codec,
};
use crate::cli::say;
use crate::config::client_files::{self, ClientFile};
use crate::config::setup::producers::{JAVA_BATCH_BYTES, Producers};
use crate::config::setup::{Setup, USES_DEFAULTS};
use crate::config::units::{self, Scalar, duration_from_str};
use crate::config::workload::producers::{CLIENT_ID_BYTES_MAX, read_samples};
use crate::config::workload::{Client, Codec, PRODUCERS_MAX};
use crate::studies::shared::settings;

#[derive(Debug, Args)]
pub(super) struct ProducerFlags {
    /// Number of independent producers, each with its own connections and batches [default: enough
    /// for the load] [default for Kafka with --driver-threads: one for each thread]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PRODUCERS_MAX)))]
    producers: Option<u32>,
    /// Take the producers' settings from your application's log, or from its properties or YAML
    /// file; flags override them [default for drive: --command-config]
    #[arg(long, value_name = "FILE")]
    pub(super) producer_config: Option<PathBuf>,
    /// Client id of the producer to use, if the log in --producer-config has producers with
    /// different settings
    #[arg(long, value_name = "CLIENT_ID")]
    logged_producer: Option<String>,
    /// Client library whose batching and defaults the producers imitate: java or librdkafka
    /// [default: by the file's keys, or else java]
    #[arg(long, value_name = "LIBRARY", value_parser = client)]
    pub(super) client: Option<Client>,
    /// The producers' acks: 1 or all [default: all]
    #[arg(long, value_parser = read_acks, requires = "need", allow_negative_numbers = true)]
    acks: Option<&'static str>,
    /// The producers' batch.size, 128B to 1MiB [default: 16KiB]
    #[arg(long, visible_alias = "batch-bytes", value_name = "SIZE", value_parser = batch_bytes)]
    batch_size: Option<u64>,
    /// The producers' linger.ms, such as 10ms [default: 0ms] [default with --need: 5ms]
    #[arg(long, value_name = "TIME", value_parser = duration_from_str)]
    linger: Option<Duration>,
    /// How records reach the partitions: by their keys, or one batch after another without keys
    /// [default: keyed] [default for drive: sticky]
    #[arg(long, value_name = "KIND", ignore_case = true)]
    partitioner: Option<Spread>,
    /// The producers' compression.type: none, gzip, snappy, lz4 or zstd. --need counts uncompressed
    /// bytes
    #[arg(long, value_name = "CODEC", value_parser = read_codec, requires = "need")]
    compression: Option<Codec>,
    /// Draw the records' values from these samples: a file of lines or JSON documents, plain or
    /// gzipped, or a directory with one file per record
    #[arg(long, value_name = "FILE", requires = "need", conflicts_with = "record_bytes")]
    payload_file: Option<String>,
    /// The producers' client.id. The load counts against that id's quota, so the id is never taken
    /// from a file
    #[arg(long, value_name = "ID", value_parser = client_id, requires = "need")]
    client_id: Option<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Spread {
    Keyed,
    Sticky,
}

/// What a command knows about the producers from flags other than `ProducerFlags`.
#[derive(Default)]
pub(in crate::cli) struct Inherited {
    /// The value of `--driver-threads`, for the commands in which it also sets the number of
    /// producers.
    pub(in crate::cli) threads: Option<u8>,
    /// The producer settings that were found in `--command-config`.
    pub(in crate::cli) properties: ClientFile,
    /// The names that were passed to `--waive`.
    pub(in crate::cli) waivers: Vec<String>,
}

/// The description of the producers, after the flags and the files have been merged.
pub(super) struct Described {
    pub(super) acks: &'static str,
    pub(super) linger: Option<Duration>,
    pub(super) setup: Setup,
}

impl ProducerFlags {
    /// Merges the flags, `settings` and the files into a description of the producers.
    /// `--batch-size`, `--linger` and `--partitioner` are also added to `settings`.
    pub(super) fn describe(
        &self,
        settings: &mut BTreeMap<String, String>,
        inherited: Inherited,
    ) -> Result<Described, String> {
        settings.extend(
            self.batch_size.map(|bytes| ("batch_bytes".to_owned(), units::show_size(bytes))),
        );
        settings.extend(self.linger.map(|time| ("linger".to_owned(), units::show_duration(time))));
        let partitioner = self.partitioner.map(|spread| match spread {
            Spread::Keyed => "key-random",
            Spread::Sticky => "sticky",
        });
        settings.extend(partitioner.map(|name| ("partitioner".to_owned(), name.to_owned())));
        let read = |path: &String| {
            read_samples(path).map_err(|why| format!("--payload-file {path}: {why}"))
        };
        let samples = self.payload_file.as_ref().map(read).transpose()?;
        let producers = Producers {
            count: self.producers.or(inherited.threads.map(u32::from)),
            is_one_per_thread: self.producers.is_none() && inherited.threads.is_some(),
            batch_bytes: settings::size(settings, "batch_bytes"),
            in_flight: settings.get("in_flight_max").and_then(|text| text.parse().ok()),
            idempotent: settings.get("idempotent").and_then(|text| text.parse().ok()),
            buffer_bytes: settings::size(settings, "buffer_bytes"),
            compression: Codec::None,
            payload_file: self.payload_file.clone(),
            payload_digest: samples.as_ref().map(|all| all.digest()),
            distinct_payload_bytes: samples.as_ref().map(|all| all.distinct_bytes as u64),
            samples,
            client_id: self.client_id.clone(),
            ..Producers::default()
        };
        // Remove `buffer_bytes` from the settings that all workloads of the survey get, because
        // only workloads with independent producers accept it.
        if producers.buffer_bytes.is_some() {
            settings.remove("buffer_bytes");
        }
        let linger = settings::duration(settings, "linger");
        let mut choices = ProducerChoices {
            acks: self.acks,
            linger,
            codec: self.compression,
            has_partitioner: settings.contains_key("partitioner"),
            producers,
        };

        let (client, mut file) = self.file(inherited.properties)?;
        choices.producers.has_file = client.is_some() || !file.settings.is_empty();
        choices.producers.client = self.client.or(client).unwrap_or_default();
        file.complete(&mut choices);
        if let Some(refusal) = file.refusal {
            return Err(refusal);
        }
        let producers = choices.producers;
        file.differences.waive(&inherited.waivers);
        file.notes.extend(few_samples(&producers));
        file.notes.extend(packed_samples(&producers));
        let untuned_file = self.producer_config.as_ref().filter(|_| !file.has_own_tuning);
        file.notes.extend(untuned_file.map(|path| format!("{} {USES_DEFAULTS}.", path.display())));
        file.notes.iter().for_each(|note| say(note));
        let setup = Setup {
            producers,
            flushing: None,
            unapplied: file.unapplied,
            differences: file.differences,
            limits: file.limits,
            uses_defaults: untuned_file.is_some(),
        };
        Ok(Described { acks: choices.acks.unwrap_or("all"), linger: choices.linger, setup })
    }

    /// Returns the producers' client library and settings, from `--producer-config` or else from
    /// `login`. `login` is the `--command-config` file, which may belong to another tool than the
    /// producers.
    fn file(&self, mut login: ClientFile) -> Result<(Option<Client>, ProducerFile), String> {
        let mut own = match &self.producer_config {
            Some(path) => client_files::read_client_file(
                "--producer-config",
                path,
                self.client,
                producer_file::affects_load,
            )?,
            None => std::mem::take(&mut login),
        };
        if let Some(refusal) = own.refusal {
            return Err(refusal);
        }
        own.choose_producer(self.logged_producer.as_deref())?;
        let others = own.settings.iter().filter(|(key, _)| !producer_file::affects_load(key));
        let path = self.producer_config.as_ref();
        let unused =
            path.and_then(|path| client_files::unused(&path.display().to_string(), others));
        let (client, ignored) = (own.client, std::mem::take(&mut own.notes));
        let mut file = ProducerFile::new(login, own);
        file.notes.extend(ignored.into_iter().chain(unused));
        Ok((client, file))
    }
}

/// Returns a warning if the `--payload-file` samples would repeat within a full batch, which
/// overstates compression. Only the run shows how full the batches get, so the summary repeats the
/// warning if it applied.
fn few_samples(producers: &Producers) -> Option<String> {
    producers.is_ratio_flattered(producers.batch_bytes.unwrap_or(JAVA_BATCH_BYTES)).then(|| {
        "--payload-file: records will repeat within a full batch, which flatters compression"
            .to_owned()
    })
}

fn packed_samples(producers: &Producers) -> Option<String> {
    let samples = producers.samples.as_ref().filter(|samples| samples.packed_count > 0)?;
    Some(format!(
        "--payload-file: compressed files ({} of {}) are sent as they are; unpack them unless your \
         application sends them compressed",
        samples.packed_count,
        samples.count()
    ))
}

fn batch_bytes(text: &str) -> Result<u64, String> {
    units::size_in(BATCH_BYTES)(&Scalar::Text(text.to_ascii_lowercase()))
}

fn client(text: &str) -> Result<Client, String> {
    units::choice(&Client::ALL)(&Scalar::Text(text.to_owned()))
}

fn client_id(text: &str) -> Result<String, String> {
    match text.len() {
        1..=CLIENT_ID_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(format!("must be 1 to {CLIENT_ID_BYTES_MAX} bytes")),
    }
}
