//! The flags of `ackmark isr-cost`, and the checks of their combinations.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::fetching::FetchingFlags;
use crate::cli::exit::Failure;
use crate::cli::survey::flags::{self, Rate};
use crate::cli::survey::{budget, host_file, kafka};
use crate::cli::{fetch_kafka, run, say};
use crate::config::setup::brokers::{PROPERTIES_KEY, SHARED};
use crate::config::units::duration_from_str;
use crate::kafka::types::DurabilityMode;
use crate::studies::isr_cost::long_outage::incident::Incident;
use crate::studies::isr_cost::long_outage::load::Adjustable;
use crate::studies::isr_cost::long_outage::plan::{LENGTHS, LongChoices};
use crate::studies::isr_cost::plan::{AWAY_MAX, Choices};
use crate::studies::isr_cost::run::{Job, Measurement};
use crate::studies::shared::request::{Options, Request};
use crate::studies::shared::settings::{OF_KAFKA, is_of_load};
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::mode_named;

/// The maximum replication factor. Each replica is a process, and Kafka's users rarely have more
/// than five.
const REPLICAS_MAX: i64 = 9;
/// The default budget's time for the short measurement, and for each incident on either system.
const SHORT_BUDGET: Duration = Duration::from_secs(180);
const INCIDENT_BUDGET: Duration = Duration::from_secs(90);
const KAFKA_INCIDENT_BUDGET: Duration = Duration::from_secs(240);
const DEFAULT_LONG_OUTAGE: Duration = Duration::from_secs(20);
const DEFAULT_RATE: Rate = Rate::Bytes(50_000_000);
const DEFAULT_PARTITIONS: u32 = 24;
const DEFAULT_RECORD_BYTES: u32 = 1_024;
/// The keys of `[cluster]` that apply to Kafka, besides those in `SHARED` and `OF_KAFKA`.
const ALSO_OF_KAFKA: &str = "controllers controller_rtt driver_zone idle_partitions pin zones \
    zone_jitter zone_rtt metadata_append_linger unclean_recovery";

/// Measure the latency that the min-ISR gate and the wait for the controller add to acks=1 and
/// acks=all
///
/// Each cost is the difference between a cluster with both rules and the same cluster with one
/// rule switched off. Many short outages under a light load show how many of the controller's commits
/// each client waits for. A long outage for each --incident, under Kafka's default timeouts, then
/// shows what the min-ISR gate costs at your load.
#[derive(Debug, Args)]
pub struct IsrCostArguments {
    /// Directories on the disks to measure, assigned to the brokers round-robin. With one more
    /// directory than brokers, the controller gets the last. The command removes its own files and
    /// touches no others
    #[arg(value_name = "DIR", required_unless_present = "hosts", num_args = 1..)]
    directories: Vec<PathBuf>,
    /// Run only this measurement
    #[arg(long, value_name = "MEASUREMENT", ignore_case = true)]
    only: Option<Measurement>,
    /// Durability mode of the brokers; O_DIRECT means direct-dsync [default: fsync for the long
    /// outage, and page-cache for the short outages]
    #[arg(long, value_name = "MODE", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = flags::mode_parser())]
    durability: Vec<String>,
    /// How long the followers are paused in each short outage, 200ms to 5s; their lag limit follows
    /// from it [default: 200ms, or longer for slow disks and controllers]
    #[arg(long, value_name = "TIME", value_parser = outage)]
    outage: Option<Duration>,
    /// Also run the short outages with controllers whose commits take this much longer, separated by
    /// commas; 0ms adds none [default: 5ms,25ms,100ms, as far as they fit]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = controller_delay)]
    #[arg(conflicts_with = "null_test")]
    controller_delay: Vec<Duration>,
    /// Number of replicas of each partition, 1 to 9, each on its own broker
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=REPLICAS_MAX))]
    replication_factor: u32,
    /// The topic's min.insync.replicas [default: 2, or 1 for a single replica]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=REPLICAS_MAX))]
    min_isr: Option<u32>,
    /// Configure the controller like a typical Kafka quorum: three voters and an append linger of
    /// 25 ms
    #[arg(long)]
    kafka_controller: bool,
    /// Set a key of the generated workloads' cluster or load table, such as zone_rtt=2ms; may be
    /// repeated. The brokers' timeouts, such as replica_lag_time_max, apply only to the long outage
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Run the nodes over ssh on the hosts in this file and measure their disks instead of DIR; the
    /// load generator stays on this machine
    #[arg(long, value_name = "HOSTS.toml")]
    hosts: Option<PathBuf>,
    /// Time limit for the whole command, up to 2h. The incidents get the time that is left after
    /// three minutes of short outages [default: 6m, and more for further incidents or for Kafka]
    #[arg(long, value_name = "TIME", value_parser = budget)]
    budget: Option<Duration>,
    /// Limit on the bytes that all replicas together write, such as 50GB [default: 250GB for each
    /// device]
    #[arg(long, value_name = "SIZE", value_parser = flags::size)]
    max_write: Option<u64>,
    /// Directory for the report (OUT/isr-cost/TIME) and each workload's result (OUT/WORKLOAD/TIME)
    #[arg(long, value_name = "OUT", default_value = "results")]
    pub(super) out: PathBuf,
    /// Print all measurements as JSON instead of the summary; `ackmark schema isr-cost` describes
    /// the format
    #[arg(long)]
    pub(super) json: bool,
    /// Print the plan without writing anything
    #[arg(long, conflicts_with_all = ["hosts", "json"])]
    pub(super) dry_run: bool,
    /// Keep the min-ISR gate and the wait for the controller switched on in every cluster that is
    /// compared, so that each true cost is zero. The calibration uses this to detect false costs
    #[arg(long, hide = true)]
    null_test: bool,
    #[command(flatten)]
    long: LongFlags,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "The long outage")]
struct LongFlags {
    /// What happens in the long outage, separated by commas. Kafka's disks cannot be slowed
    /// [default: freeze,restart]
    #[arg(long, value_name = "INCIDENTS", value_delimiter = ',', ignore_case = true)]
    incident: Vec<Incident>,
    /// How long each incident lasts, 12s to 5m [default: 20s]
    #[arg(long, value_name = "TIME", value_parser = long_outage)]
    long_outage: Option<Duration>,
    /// The acks=1 load in bytes, bits or records per second, such as 400Mbit/s or 20k/s [default:
    /// 50MB/s, or less if the space, the speed or the distance requires it]
    #[arg(long, value_name = "RATE", value_parser = flags::rate)]
    rate: Option<Rate>,
    /// Number of partitions that the load is spread over [default: 24]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: Option<u32>,
    /// Size of a record's value, 32B to 1MiB; 1KB is 1,000 bytes [default: 1KiB]
    #[arg(long, visible_alias = "record-size", value_name = "SIZE")]
    #[arg(value_parser = flags::record_bytes)]
    record_bytes: Option<u32>,
    #[command(flatten)]
    fetching: FetchingFlags,
    /// Brokers to measure. With kafka, only the long outage runs, and min ISR 1 stands in for a
    /// cluster without the gate
    #[arg(long, default_value = "ackmark", ignore_case = true)]
    system: System,
    /// Directory of Apache Kafka's jars; `ackmark fetch-kafka` downloads them
    #[arg(long, value_name = "DIR", default_value = "target/kafka", requires = "system")]
    kafka: PathBuf,
}

fn outage(text: &str) -> Result<Duration, String> {
    let away = duration_from_str(text)?;
    let allowed = Duration::from_millis(200)..=AWAY_MAX;
    allowed.contains(&away).then_some(away).ok_or("must be 200ms to 5s".to_owned())
}

fn controller_delay(text: &str) -> Result<Duration, String> {
    let delay = duration_from_str(text)?;
    let is_allowed = delay <= AWAY_MAX && delay.subsec_nanos().is_multiple_of(1_000_000);
    is_allowed
        .then_some(delay)
        .ok_or("must be whole milliseconds, and fit into an outage".to_owned())
}

fn long_outage(text: &str) -> Result<Duration, String> {
    let outage = duration_from_str(text)?;
    let allowed = "must be 12s to 5m; use --outage for the short outages";
    LENGTHS.contains(&outage).then_some(outage).ok_or_else(|| allowed.to_owned())
}

fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    let refusal = match key.trim().rsplit('.').next().unwrap_or(key) {
        key @ ("min_isr" | "replication_factor" | "rate") => {
            format!("use --{}", key.replace('_', "-"))
        }
        "brokers" => "use --replication-factor".to_owned(),
        "retry" => "the producer must retry until its records are acknowledged".to_owned(),
        "subscriptions" if value.trim().trim_matches('"').parse() == Ok(0_u32) => {
            "must be at least 1, because isr-cost times the reads".to_owned()
        }
        key @ ("acks" | "hwm_gate" | "isr_wait") => {
            format!("isr-cost measures with both values of {key} by itself")
        }
        key @ ("shards" | "threads" | "producers" | "compression" | "payload_file"
        | "client_id" | "client") => {
            format!("{key} cannot be set for isr-cost; `ackmark run isr-events` takes it")
        }
        _ => return flags::setting(text),
    };
    Err(refusal)
}

impl IsrCostArguments {
    /// Returns what to measure, and tells the user about flags that have no effect.
    pub(super) fn job(&self) -> Result<Job, Failure> {
        let (choices, long) = (self.choices()?, &self.long);
        let only = match long.system {
            System::Kafka => {
                self.check_for_kafka(&choices)?;
                Some(Measurement::LongOutage)
            }
            _ => self.only,
        };
        self.check_applied(only, &choices).map_err(Failure::unusable)?;
        for flag in self.idle_flags(only) {
            say(&format!("{flag} has no effect, because its measurement is not selected."));
        }
        let rate = long.rate.unwrap_or(DEFAULT_RATE);
        rate.question("--rate").inspect(|question| say(question));
        let record_bytes = long.record_bytes.unwrap_or(DEFAULT_RECORD_BYTES);
        let properties = choices.settings.get(PROPERTIES_KEY);
        let long = LongChoices {
            outage: long.long_outage.unwrap_or(DEFAULT_LONG_OUTAGE),
            bytes_per_s: rate.bytes_per_s("--rate", record_bytes.into(), long.system)?,
            partitions: long.partitions.unwrap_or(DEFAULT_PARTITIONS),
            record_bytes,
            system: long.system,
            fetching: long.fetching.fetching(properties.map_or("", String::as_str))?,
            adjustable: match (long.rate, long.partitions) {
                (Some(_), _) => Adjustable::Nothing,
                (None, Some(_)) => Adjustable::Rate,
                (None, None) => Adjustable::RateAndPartitions,
            },
            lowered: None,
        };
        let incidents = self.incidents();
        Ok(Job { choices, long, incidents, only, has_budget: self.budget.is_some() })
    }

    /// Returns each incident that the user named once.
    fn incidents(&self) -> Vec<Incident> {
        Incident::ALL.into_iter().filter(|one| self.long.incident.contains(one)).collect()
    }

    fn default_budget(&self) -> Duration {
        let incidents = self.incidents().len().max(Incident::DEFAULT.len()) as u32;
        match self.long.system {
            System::Kafka => KAFKA_INCIDENT_BUDGET * incidents,
            _ => SHORT_BUDGET + INCIDENT_BUDGET * incidents,
        }
    }

    fn choices(&self) -> Result<Choices, Failure> {
        let mut modes = self.durability.iter().filter_map(|name| mode_named(name));
        let mode = modes.next();
        if modes.any(|other| Some(other) != mode) {
            return Err(Failure::unusable(
                "--durability: must be one mode; run isr-cost once for each".to_owned(),
            ));
        }
        let mut delays = self.controller_delay.clone();
        delays.retain(|delay| !delay.is_zero());
        delays.sort_unstable();
        delays.dedup();
        Ok(Choices {
            mode,
            outage: self.outage,
            controller_delays: (!self.controller_delay.is_empty()).then_some(delays),
            replication_factor: self.replication_factor,
            min_isr: self.min_isr.unwrap_or(self.replication_factor.min(2)),
            has_kafka_controller: self.kafka_controller,
            is_null_test: self.null_test,
            settings: self.set.iter().cloned().collect(),
        })
    }

    /// Fails if the measurements that `only` selects would not apply one of the `choices`.
    fn check_applied(&self, only: Option<Measurement>, choices: &Choices) -> Result<(), String> {
        let (settings, is_kafka) = (&choices.settings, self.long.system == System::Kafka);
        let has_incidents = only != Some(Measurement::ShortOutages);
        let has_short_outages =
            only != Some(Measurement::LongOutage) && self.replication_factor > 1;
        if choices.controller_delays.is_some() && !has_short_outages {
            let advice = "for the long outage on ackmark's brokers, use --set commit_delay";
            return Err(format!("--controller-delay: needs the short outages; {advice}"));
        }
        if let Some(key) = choices.timeout_key().filter(|_| !has_incidents) {
            let reason = "the short outages derive their timeouts from --outage";
            return Err(format!("--set {key}: needs the long outage, because {reason}"));
        }
        let properties = settings.get(PROPERTIES_KEY).map_or("", String::as_str);
        let names =
            || properties.split(',').filter_map(|pair| Some(pair.split_once('=')?.0.trim()));
        for key in settings.keys().map(String::as_str) {
            let property = SHARED.iter().find(|row| row.1 == key).map(|row| row.0);
            let is_listed = ALSO_OF_KAFKA.split(' ').any(|listed| listed == key);
            let is_for_both = property.is_some() || is_of_load(key) || is_listed;
            let problem = match (OF_KAFKA.contains(&key), is_kafka) {
                _ if key == "retention_bytes" && has_incidents => {
                    "could delete the long outage's backlog; add --only short-outages"
                }
                (true, false) => "needs --system kafka",
                (false, true) if !is_for_both => "only ackmark's brokers have this setting",
                _ if names().any(|name| Some(name) == property) => {
                    "kafka_properties sets it too; remove one of them"
                }
                _ => continue,
            };
            return Err(format!("--set {key}: {problem}"));
        }
        Ok(())
    }

    /// Returns the flags that were given although `only` leaves their measurement out.
    fn idle_flags(&self, only: Option<Measurement>) -> Vec<&'static str> {
        let long = &self.long;
        let flags = match only {
            None => Vec::new(),
            Some(Measurement::LongOutage) => vec![("--outage", self.outage.is_some())],
            Some(Measurement::ShortOutages) => vec![
                ("--incident", !long.incident.is_empty()),
                ("--long-outage", long.long_outage.is_some()),
                ("--rate", long.rate.is_some()),
                ("--partitions", long.partitions.is_some()),
                ("--record-bytes", long.record_bytes.is_some()),
                ("--fetchers", long.fetching.fetchers.is_some()),
                ("--socket-buffer", long.fetching.socket_buffer.is_some()),
            ],
        };
        flags.into_iter().filter_map(|(flag, is_given)| is_given.then_some(flag)).collect()
    }

    fn check_for_kafka(&self, choices: &Choices) -> Result<(), Failure> {
        let is_direct = choices.mode.is_some_and(DurabilityMode::is_direct);
        let conflicts = [
            (
                self.only == Some(Measurement::ShortOutages),
                "--only short-outages, which switch off rules that Kafka always follows",
            ),
            (
                self.long.incident.contains(&Incident::SlowDisk),
                "--incident slow-disk, because only ackmark's brokers can emulate a slow disk",
            ),
            (self.hosts.is_some(), "--hosts, because Kafka is started on this machine only"),
            (self.kafka_controller, "--kafka-controller, because Kafka is started with one voter"),
            (is_direct, "O_DIRECT; --durability must be page-cache or fsync"),
        ];
        match conflicts.into_iter().find(|(applies, _)| *applies) {
            Some((_, what)) => {
                Err(Failure::unusable(format!("--system kafka: not supported with {what}")))
            }
            None => Ok(()),
        }
    }

    pub(super) fn request(&self) -> Result<Request, Failure> {
        let hosts = host_file(self.hosts.as_deref(), &self.directories)?;
        let directories =
            if hosts.is_some() { vec![std::env::temp_dir()] } else { self.directories.clone() };
        let most = self.replication_factor as usize + 1;
        if directories.len() > most {
            return Err(Failure::unusable(format!(
                "DIR: {} directories were given, but at most {most} are used: one for each broker, \
                 and one for the controller",
                directories.len()
            )));
        }
        let mut options = Options { write_bytes_max: self.max_write, hosts, ..Options::default() };
        if self.long.system == System::Kafka {
            options.kafka = Some(fetch_kafka::jars(&self.long.kafka)?);
            kafka::require_java()?;
        }
        Ok(Request {
            directories,
            budget: self.budget.unwrap_or_else(|| self.default_budget()),
            earlier: None,
            executable: run::executable()?,
            options,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;
    use crate::config::units::show_duration;

    fn job(flags: &str) -> Result<Job, String> {
        let command = IsrCostArguments::augment_args(Command::new("isr-cost"));
        let words = ["isr-cost", "."].into_iter().chain(flags.split_whitespace());
        let matches = command.try_get_matches_from(words).map_err(|error| error.to_string())?;
        let arguments = IsrCostArguments::from_arg_matches(&matches).unwrap();
        arguments.job().map_err(|failure| failure.message)
    }

    #[test]
    fn a_setting_that_would_not_be_applied_is_refused_and_its_neighbour_is_not() {
        let properties = "--system kafka --set kafka_properties=broker.session.timeout.ms=6000";
        for (allowed, further, phrase) in [
            ("--set replica_lag_time_max=10s", "--only short-outages", "needs the long outage"),
            ("--only short-outages", "--set session_timeout=18s", "needs the long outage"),
            ("--controller-delay 20ms", "--only long-outage", "needs the short outages"),
            ("--controller-delay 20ms", "--replication-factor 1", "needs the short outages"),
            ("--controller-delay 1ms", "--controller-delay 1500us", "whole milliseconds"),
            ("--durability fsync", "--durability page-cache", "must be one mode"),
            ("--set zone_rtt=2ms --system kafka", "--set commit_delay=5ms", "only ackmark's"),
            ("--set commit_delay=5ms", "--set kafka_heap_bytes=1GiB", "needs --system kafka"),
            (properties, "--set session_timeout=18s", "kafka_properties sets it too"),
            ("--system kafka --incident crash", "--incident slow-disk", "not supported with"),
            ("--only long-outage", "--set retention_bytes=1GiB", "--only short-outages"),
        ] {
            assert_eq!(job(allowed).err(), None, "{allowed}");
            let refusal = job(&format!("{allowed} {further}")).err().unwrap_or_default();
            assert!(refusal.contains(phrase), "{allowed} {further}: {refusal}");
        }
        job("--only short-outages --set retention_bytes=1GiB").unwrap();
        job(&format!("{properties} --set replica_lag_time_max=10s")).unwrap();
    }

    #[test]
    fn the_controller_delays_are_sorted_and_zero_adds_none() {
        let delays = |flags: &str| job(flags).unwrap().choices.controller_delays;
        let expected = [2, 20].map(Duration::from_millis).to_vec();
        assert_eq!(delays("--controller-delay 20ms,0ms,2ms,20ms"), Some(expected));
        assert_eq!([delays("--controller-delay 0ms"), delays("")], [Some(Vec::new()), None]);
    }

    #[test]
    fn the_help_names_the_default_budget() {
        let command = IsrCostArguments::augment_args(Command::new("isr-cost"));
        let matches = command.clone().try_get_matches_from(["isr-cost", "."]).unwrap();
        let default = IsrCostArguments::from_arg_matches(&matches).unwrap().default_budget();
        let flag = command.get_arguments().find(|flag| flag.get_long() == Some("budget")).unwrap();
        let help = flag.get_help().unwrap().to_string();
        assert!(help.contains(&format!("[default: {},", show_duration(default))), "{help}");
    }
}
