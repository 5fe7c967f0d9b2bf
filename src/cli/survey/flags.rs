//! The flags that describe the load to give a verdict on (`--need`), and those that override the
//! sizes that a survey chooses.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use super::producers::{Described, Inherited, ProducerFlags};
use crate::cli::exit::Failure;
use crate::cli::say;
use crate::config::difference::Difference;
use crate::config::setup::Setup;
use crate::config::setup::producers::JAVA_LINGER;
use crate::config::units::{self, Scalar, duration_from_str};
pub(in crate::cli) use crate::config::units::{Rate, data_size as size, rate_with_unit as rate};
use crate::config::workload::Client;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::need::{Need, RECORDS_PER_S_MIN};
use crate::studies::shared::plan::Sizes;
use crate::studies::shared::request::Options;
use crate::studies::shared::settings;
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::{ALL_MODES, mode_named};
use crate::studies::survey::setup::{SIDES_MAX, Wishes};

/// The record size in bytes from which `drive` accepts a load as low as one record per second. The
/// usual minimum of ten may be too much for a running cluster with such records.
const LARGE_RECORD_BYTES: f64 = 100_000.0;

#[derive(Debug, Args)]
#[command(next_help_heading = "The load, and a verdict on it")]
#[group(args = ["need", "up_to", "p99", "end_to_end_p99", "durability", "partitions", "record_bytes"])]
pub(in crate::cli) struct NeedFlags {
    /// Test whether this load is sustained in each --durability mode: bytes, bits or records per
    /// second, such as 50MB/s, 400Mbit/s or 20k/s. The exit status is 1 if the load fails, and 5 if
    /// the test is inconclusive. With max, search for the highest load that is sustained
    #[arg(long, value_name = "RATE", value_parser = wanted)]
    need: Option<Wanted>,
    /// Highest load that --need max may try, in the units of --need; required on a running cluster
    #[arg(long, value_name = "RATE", value_parser = rate, requires = "need")]
    up_to: Option<Rate>,
    /// Limit on the p99 latency of acknowledgements, 10us to 4s; a load that exceeds it fails
    #[arg(long, value_name = "TIME", value_parser = p99, requires = "need")]
    p99: Option<Duration>,
    /// Limit on the p99 latency from a record's intended send time until a consumer has read it,
    /// 10us to 4s
    #[arg(long, value_name = "TIME", value_parser = p99, requires = "need")]
    end_to_end_p99: Option<Duration>,
    /// Durability modes to compare or to give a verdict on, separated by commas; O_DIRECT means
    /// direct-dsync. Kafka has only page-cache and fsync [default with --need: fsync] [default for
    /// Kafka: page-cache]
    #[arg(long, value_name = "MODES", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = mode_parser())]
    durability: Vec<String>,
    /// Number of partitions that the load is spread over. Each of the three brokers has --shards
    /// shards [default: 24, or one for each shard if that is more] [default for drive: one for each
    /// broker]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: Option<u32>,
    /// Size of a record's value, 32B to 1MiB; 1KB is 1,000 bytes
    #[arg(long, visible_alias = "record-size", value_name = "SIZE", default_value = "1KiB")]
    #[arg(value_parser = record_bytes)]
    record_bytes: u32,
    #[command(flatten)]
    producers: ProducerFlags,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Sizes and limits")]
pub(super) struct TuningFlags {
    /// Limit on the bytes that all replicas together write, such as 50GB [default: 250GB for each
    /// disk, not counting mirrors]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_write: Option<u64>,
    /// Number of event loops (shards) of each broker [default: by the cores]
    #[arg(long, value_name = "N", conflicts_with = "rates_from")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    shards: Option<u8>,
    /// Number of producer threads of the load generator [default: by the cores]
    #[arg(long, value_name = "N", conflicts_with = "rates_from")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    driver_threads: Option<u8>,
    /// Set a key of the generated workloads' cluster or load table, such as zone_rtt=2ms
    /// or linger=5ms; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Wanted {
    Load(Rate),
    Max,
}

impl Rate {
    /// Returns a "did you mean" note if the value of `flag` was written like `50M/s`, which means
    /// records but looks like bytes.
    pub(in crate::cli) fn question(self, flag: &str) -> Option<String> {
        let Rate::Millions(records) = self else { return None };
        let count = records as f64 / 1e6;
        Some(format!(
            "{flag} {count}M/s is {count} million records a second: did you mean {count}MB/s?"
        ))
    }

    /// Converts the rate into bytes per second for records of `record_bytes`, and checks its range.
    /// `flag` names the rate in messages.
    pub(in crate::cli) fn bytes_per_s(
        self,
        flag: &str,
        record_bytes: f64,
        system: System,
    ) -> Result<f64, Failure> {
        let bytes_per_s = match self {
            Rate::Bytes(bytes) => bytes as f64,
            Rate::Bits(bits) => {
                let [megabits, megabytes] = [bits, bits / 8].map(|count| count as f64 / 1e6);
                say(&format!("{flag}: {megabits} Mbit/s are {megabytes} MB/s."));
                (bits / 8) as f64
            }
            Rate::Records(records) | Rate::Millions(records) => records as f64 * record_bytes,
        };
        let records_per_s = bytes_per_s / record_bytes;
        let is_large = system == System::Existing && record_bytes >= LARGE_RECORD_BYTES;
        let least = if is_large { 1.0 } else { RECORDS_PER_S_MIN };
        let shown = (10.0 * records_per_s).floor() / 10.0;
        if !(least..=units::RATE_MAX as f64).contains(&records_per_s) {
            return Err(Failure::unusable(format!(
                "{flag}: that is {shown} records/s of {record_bytes} B: must be {least}/s to 1G/s"
            )));
        }
        if records_per_s >= RECORDS_PER_S_MIN || records_per_s.fract() == 0.0 {
            return Ok(bytes_per_s);
        }
        // Below ten records per second, round the rate to a whole number here, since the load
        // generator needs one. Round `--need` up so that the test is not easier, and `--up-to` down
        // so that the limit is not exceeded.
        let whole = if flag == "--need" { records_per_s.ceil() } else { records_per_s.floor() };
        say(&format!("{flag}: {shown} records/s are rounded to {whole}."));
        Ok(whole * record_bytes)
    }
}

impl NeedFlags {
    /// Returns the options for a verdict on `system`. They combine these flags with `settings`, the
    /// user's `--set` values.
    pub(in crate::cli) fn options(
        &self,
        system: System,
        mut settings: BTreeMap<String, String>,
        inherited: Inherited,
    ) -> Result<Options, Failure> {
        let producers =
            self.producers.describe(&mut settings, inherited).map_err(Failure::unusable)?;
        let survey = if self.need.is_none() { self.wishes(&producers)? } else { Wishes::default() };
        let need = self.need(system, producers)?;
        need.iter().try_for_each(admit)?;
        let question = self.question().inspect(|question| say(question));
        let goal = need.as_ref().map_or(Ok(None), |need| self.goal(need))?;
        Ok(Options { need, goal, survey, settings, question, ..Options::default() })
    }

    /// Returns the `--client` library if it describes `--command-config`. With `--producer-config`,
    /// the flag describes that file instead.
    pub(in crate::cli) fn client_of_command_config(&self) -> Option<Client> {
        self.producers.client.filter(|_| self.producers.producer_config.is_none())
    }

    fn goal(&self, need: &Need) -> Result<Option<Goal>, Failure> {
        let problem = match (self.need == Some(Wanted::Max), self.up_to) {
            (false, None) => return Ok(None),
            (false, Some(_)) => "--up-to: needs --need max".to_owned(),
            (true, None) if need.system == System::Existing => {
                "--need max: needs --up-to RATE, the highest load that this cluster may get"
                    .to_owned()
            }
            // Refuse the ambiguous `50M/s`: as a typo for `50MB/s`, it would allow a thousand times
            // the intended load.
            (true, Some(Rate::Millions(records))) => {
                let count = records as f64 / 1e6;
                format!(
                    "--up-to {count}M/s: must be {count}MB/s for bytes, or {records}/s for records"
                )
            }
            (true, _) if need.durability.len() > 1 => {
                format!(
                    "--durability {}: must be one mode with --need max",
                    need.durability.join(",")
                )
            }
            (true, up_to) => {
                let bytes_per_s = up_to
                    .map(|rate| rate.bytes_per_s("--up-to", need.record_bytes.into(), need.system));
                return Ok(Some(Goal { up_to_bytes_per_s: bytes_per_s.transpose()? }));
            }
        };
        Err(Failure::unusable(problem))
    }

    fn question(&self) -> Option<String> {
        let Wanted::Load(rate) = self.need? else { return None };
        rate.question("--need")
    }

    fn modes(&self, system: System) -> Result<Vec<String>, Failure> {
        let [cached, synced] =
            [DurabilityMode::PageCache, DurabilityMode::Fsync].map(|mode| mode.name());
        let (mut modes, mut seen) = (self.durability.clone(), HashSet::new());
        modes.retain(|mode| seen.insert(mode.clone()));
        if modes.is_empty() {
            modes.push(if system == System::Ackmark { synced } else { cached }.to_owned());
        }
        let allowed = match system {
            System::Existing if modes.len() > 1 => "one mode, since one topic gets the load",
            System::Kafka | System::Existing
                if modes.iter().any(|mode| mode != cached && mode != synced) =>
            {
                "page-cache or fsync, since Kafka has no O_DIRECT"
            }
            _ => return Ok(modes),
        };
        Err(Failure::unusable(format!("--durability {}: must be {allowed}", modes.join(","))))
    }

    pub(in crate::cli) fn is_search(&self) -> bool {
        self.need == Some(Wanted::Max)
    }

    /// Returns whether the user passed `--durability`.
    pub(super) fn has_durability(&self) -> bool {
        !self.durability.is_empty()
    }

    /// Returns the load and the sides of a survey without `--need`.
    fn wishes(&self, producers: &Described) -> Result<Wishes, Failure> {
        if self.durability.len() > SIDES_MAX {
            let modes = self.durability.join(",");
            return Err(Failure::unusable(format!(
                "--durability {modes}: must be at most {SIDES_MAX} modes"
            )));
        }
        let mut setup = producers.setup.clone();
        let record_bytes = self.record_bytes(&mut setup) as u32;
        setup.differences.admit().map_err(|refusal| Failure::usage(&refusal))?;
        // A file that sets no linger describes producers with their library's default.
        let linger = if setup.producers.has_file { JAVA_LINGER } else { Duration::ZERO };
        Ok(Wishes {
            only: Vec::new(),
            modes: self.durability.iter().filter_map(|name| mode_named(name)).collect(),
            partitions: self.partitions,
            record_bytes,
            linger: producers.linger.unwrap_or(linger),
            setup,
        })
    }

    /// Returns the mean size of a record, and adds a difference to `setup` if the user's producers
    /// would refuse it.
    fn record_bytes(&self, setup: &mut Setup) -> f64 {
        let samples = setup.producers.samples.as_ref();
        let record_bytes =
            samples.map_or(self.record_bytes.into(), |samples| samples.mean_bytes() as f64);
        if let Some(most) =
            setup.producers.request_bytes_max.filter(|most| record_bytes > *most as f64)
        {
            let key = match setup.producers.client {
                Client::Java => "max.request.size",
                Client::Librdkafka => "message.max.bytes",
            };
            let cause = format!(
                "{key} = {most}: your producers would refuse records of {record_bytes} B, which \
                 the test's producers send"
            );
            setup.differences.extend([Difference::new(key, cause, "use smaller records")]);
        }
        record_bytes
    }

    fn need(&self, system: System, producers: Described) -> Result<Option<Need>, Failure> {
        let Described { acks, linger, mut setup } = producers;
        let record_bytes = self.record_bytes(&mut setup);
        let bytes_per_s = match self.need {
            None => return Ok(None),
            Some(Wanted::Load(rate)) => rate.bytes_per_s("--need", record_bytes, system)?,
            // A capacity search has no fixed rate, so its plan is checked with the lowest allowed
            // load.
            Some(Wanted::Max) => RECORDS_PER_S_MIN * record_bytes,
        };
        let [p99_ms, end_to_end_p99_ms] =
            [self.p99, self.end_to_end_p99].map(|limit| Some(limit?.as_micros() as f64 / 1e3));
        Ok(Some(Need {
            bytes_per_s,
            p99_ms,
            end_to_end_p99_ms,
            partitions: self.partitions,
            record_bytes: record_bytes as u32,
            acks: acks.to_owned(),
            durability: self.modes(system)?,
            linger_us: linger.map(|time| time.as_micros() as u64),
            system,
            setup,
        }))
    }
}

impl TuningFlags {
    pub(super) fn options(
        &self,
        need: &NeedFlags,
        system: System,
        waivers: &[String],
    ) -> Result<Options, Failure> {
        let threads = if system == System::Ackmark { None } else { self.driver_threads };
        let inherited = Inherited { threads, waivers: waivers.to_vec(), ..Inherited::default() };
        Ok(Options {
            sizes: Sizes { shards: self.shards, driver_threads: self.driver_threads },
            write_bytes_max: self.max_write,
            ..need.options(system, self.set.iter().cloned().collect(), inherited)?
        })
    }
}

/// Refuses a `need` whose producers or brokers the test cannot imitate.
pub(super) fn admit(need: &Need) -> Result<(), Failure> {
    need.setup.differences.admit().map_err(|refusal| Failure::usage(&refusal))
}

fn scalar(text: &str) -> Scalar {
    Scalar::Text(text.to_owned())
}

/// Returns a parser of durability modes that also accepts the names used in the summary, such as
/// `O_DIRECT`.
pub(in crate::cli) fn mode_parser() -> impl TypedValueParser<Value = String> {
    let values = ALL_MODES.map(|mode| {
        let aliases: &[&str] = match mode {
            DurabilityMode::PageCache => &["page_cache", "page cache", "pagecache"],
            DurabilityMode::Fsync => &["fdatasync"],
            DurabilityMode::DirectFsync => &["direct_fsync"],
            DurabilityMode::DirectDsync => &["direct_dsync", "O_DIRECT", "o-direct", "odirect"],
            _ => &[],
        };
        PossibleValue::new(mode.name()).aliases(aliases.iter().copied())
    });
    PossibleValuesParser::new(values.clone()).map(move |typed| {
        let value = values.iter().find(|value| value.matches(&typed, true));
        value.map_or(typed, |value| value.get_name().to_owned())
    })
}

fn wanted(text: &str) -> Result<Wanted, String> {
    match text {
        "max" => Ok(Wanted::Max),
        _ => rate(text).map(Wanted::Load).map_err(|allowed| allowed + ", or max"),
    }
}

fn p99(text: &str) -> Result<Duration, String> {
    let limit = duration_from_str(text)?;
    // The highest allowed p99 limit stays below the 5 s for which the load generator waits for the
    // last responses.
    let allowed = Duration::from_micros(10)..=Duration::from_secs(4);
    allowed.contains(&limit).then_some(limit).ok_or_else(|| "must be 10us to 4s".to_owned())
}

pub(in crate::cli) fn record_bytes(text: &str) -> Result<u32, String> {
    units::size_in(32..=1 << 20)(&scalar(&text.to_ascii_lowercase())).map(|bytes| bytes as u32)
}

pub(in crate::cli) fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("must be KEY=VALUE")?;
    Ok((settings::key(key.trim())?.to_owned(), value.trim().trim_matches('"').to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_large_records_a_second_are_a_load_for_a_running_cluster() {
        let of =
            |flag, bytes, size| Rate::Bytes(bytes).bytes_per_s(flag, size, System::Existing).ok();
        assert_eq!(of("--need", 5_000_000, 900e3), Some(5.4e6));
        assert_eq!(of("--up-to", 5_000_000, 900e3), Some(4.5e6));
        assert_eq!(of("--need", 800_000, 900e3), None);
        assert_eq!(of("--need", 5_000, 1e3), None);
        assert_eq!(record_bytes("1MiB"), Ok(1 << 20));
    }

    #[test]
    fn a_rate_is_bytes_or_records_and_never_guessed() {
        assert_eq!(rate("50MB/s"), Ok(Rate::Bytes(50_000_000)));
        assert_eq!(rate("1.5 GiB"), Ok(Rate::Bytes(3 << 29)));
        assert_eq!(rate("20k/s"), Ok(Rate::Records(20_000)));
        assert_eq!(rate("50KB/s"), Ok(Rate::Bytes(50_000)));
        assert_eq!(
            ["50M/s", "50M msg/s"].map(rate),
            [Rate::Millions(50_000_000), Rate::Records(50_000_000)].map(Ok)
        );
        assert_eq!(["1KB", "1KiB"].map(record_bytes), [Ok(1_000), Ok(1_024)]);
        for text in ["400Mbit/s", "400 Mbps", "0.4gbit/s", "400Mb/s", "0.4 Gb/sec"] {
            assert_eq!(rate(text), Ok(Rate::Bits(400_000_000)), "{text}");
        }
        for text in ["50MBps", "50 MB/sec"] {
            assert_eq!(rate(text), Ok(Rate::Bytes(50_000_000)), "{text}");
        }
        assert_eq!(["1TB", "1.5 TiB"].map(size), [Ok(1_000_000_000_000), Ok(3 << 39)]);
        for text in ["50", "50M", "400mb/s", "50MB/min", "-1MB/s", ""] {
            assert!(rate(text).is_err(), "{text}");
        }
    }
}
