//! `ackmark torture`: runs rounds of load with random faults until a check fails or the time is up.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use crossbeam::channel::unbounded;

use crate::analysis::results::schema::{Check, RunResult, Status};
use crate::config::defaults;
use crate::config::units;
use crate::config::workload::{PRESET, Preset, Workload};
use crate::harness::faults::loop_disk;
use crate::harness::faults::torture::Round;
use crate::harness::runner::progress::Progress;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::run::Settings;
use crate::harness::runner::subject::{LaunchOptions, Subject};
use crate::harness::runner::watched;
use crate::kafka::types::LogLayout;

use super::exit::{Exit, Failure};
use super::signals;

/// The duration of the load and the faults in one round.
const ROUND: Duration = Duration::from_secs(30);
/// The duration of the single round that `--quick` runs.
const QUICK_ROUND: Duration = Duration::from_secs(5);

/// Inject random faults under acks=all, and check for data loss
///
/// Successive rounds cycle through the durability modes, log layouts and ways of preparing
/// segments. A round has only the faults that its configuration guarantees to survive. Each round
/// is a workload on a fresh cluster, and is printed so that you can run it again by itself.
#[derive(Debug, Args)]
pub struct TortureArguments {
    /// Duration in minutes; the last round runs to its end
    #[arg(long, value_name = "N", default_value_t = 10)]
    minutes: u64,
    /// Random seed from which the rounds' faults are drawn
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Number of partitions of the topic, 1 to 10,000
    #[arg(long, value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: u32,
    /// Number of event loops (shards) per broker
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u64).range(1..=defaults::SHARDS_MAX))]
    shards: u64,
    /// Run a single round of 5 seconds
    #[arg(long)]
    quick: bool,
    /// Directory for the brokers' data
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: PathBuf,
    /// Use this log layout in every round instead of varying it
    #[arg(long, value_name = "LAYOUT", value_parser = LogLayout::ALL.map(|(name, _)| name))]
    log_layout: Option<String>,
    /// The topic's retention.bytes, from 1MiB. Segments are then 1 MiB, so that some expire during
    /// a round
    #[arg(long, value_name = "SIZE", value_parser = retention_bytes)]
    retention_bytes: Option<u64>,
    /// The cluster.preset of every round: default or fast. With fast, the rounds do not vary the
    /// keys that the preset sets, and half of them have a retention limit, so that segments are
    /// recycled
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = preset)]
    preset: Preset,
}

fn retention_bytes(text: &str) -> Result<u64, String> {
    units::size_in(1 << 20..=1 << 40)(&units::Scalar::Text(text.to_owned()))
}

fn preset(text: &str) -> Result<Preset, String> {
    units::choice(&Preset::ALL)(&units::Scalar::Text(text.to_owned()))
}

impl TortureArguments {
    /// Returns the workload file of `round`, with the preset and the storage flags applied.
    fn workload(&self, round: &Round) -> String {
        let mut keys = Vec::new();
        keys.extend(self.log_layout.clone().map(|layout| ("log_layout", layout)));
        let has_preset = self.preset != Preset::Default;
        keys.extend(has_preset.then(|| (PRESET, self.preset.name().to_owned())));
        // With a preset, every other round gets a retention limit, so that segments are recycled.
        // The rounds cycle through six durability modes, and adding `number / 6` flips the parity
        // in each cycle, so that every mode gets its turn.
        let recycles = has_preset && (round.number + round.number / 6).is_multiple_of(2);
        if let Some(bytes) = self.retention_bytes.or(recycles.then_some(1 << 20)) {
            keys.extend([
                ("retention_bytes", units::show_size(bytes)),
                ("segment_bytes", "1MiB".to_owned()),
                ("message_bytes_max", "64KiB".to_owned()),
            ]);
        }
        let mut replaced = self.preset.keys();
        replaced.extend(keys.iter().map(|(key, _)| *key));
        let mut text = String::new();
        for line in round.workload().lines() {
            if line.split_once(" = ").is_none_or(|(key, _)| !replaced.contains(&key)) {
                text.extend([line, "\n"]);
            }
            if line == "[cluster]" {
                text.extend(keys.iter().map(|(key, value)| format!("{key} = \"{value}\"\n")));
            }
        }
        text
    }
}

/// Runs `ackmark torture`.
pub fn run(arguments: &TortureArguments) -> Result<Exit, Failure> {
    let data = super::directories::prepare_data("--data", &arguments.data)?;
    let stop = signals::stop_flag()?;
    let until = Instant::now() + Duration::from_secs(60 * arguments.minutes);
    let page_cache_loss = loop_disk::try_in(&data);
    let mut campaign = Campaign::default();
    if let Err(error) = &page_cache_loss {
        super::say(&format!("ackmark: no page-cache loss here: {}", with_sources(error)));
    }
    let can_lose_page_cache = page_cache_loss.is_ok();
    for number in 0.. {
        let length = if arguments.quick { QUICK_ROUND } else { ROUND };
        let round = Round {
            seed: arguments.seed,
            number,
            length,
            can_lose_page_cache,
            partitions: arguments.partitions,
            shards: arguments.shards as usize,
        };
        let text = arguments.workload(&round);
        super::print(&format!(
            "# round {number} of `ackmark torture --seed {}`\n{text}\n",
            arguments.seed
        ))?;
        let workload = Workload::from_text(Path::new("torture"), &text);
        let settings = Settings {
            workload: workload.map_err(|error| Failure::usage(&error))?,
            subject: Subject::Embedded(LaunchOptions {
                data_dir: data.clone(),
                executable: super::run::executable()?,
                floors: false,
                hosts: None,
                kafka: None,
                metrics: None,
            }),
            run_id: uuid::Uuid::new_v4().to_string(),
        };
        // Progress updates are discarded, because a round is reported only when it is over.
        let mut progress = Progress::new(unbounded().0, false);
        let result =
            watched::run(&settings, &stop, &mut progress).map_err(super::run::watched_failure)?;
        super::print(&campaign.add_round(number, &result))?;
        let is_over = arguments.quick || Instant::now() >= until;
        if is_over || stop.load(Ordering::Relaxed) || campaign.is_broken() {
            break;
        }
    }
    super::print(&campaign.summary(arguments.seed))?;
    Ok(match () {
        () if campaign.violations > 0 => Exit::DataWrong,
        () if stop.load(Ordering::Relaxed) => Exit::Interrupted,
        () if campaign.is_broken() => Exit::Invalid,
        () => Exit::Done,
    })
}

/// The totals of all rounds so far.
#[derive(Default)]
struct Campaign {
    rounds: u64,
    faults: u64,
    skipped: u64,
    violations: usize,
    /// The number of rounds that did not run to their end, or could not be checked for data loss.
    unfinished: u64,
    total: Check,
}

impl Campaign {
    /// Adds the result of round `number` to the totals, and returns the lines to print for the
    /// round.
    fn add_round(&mut self, number: u64, result: &RunResult) -> String {
        let mut text = String::new();
        self.rounds += 1;
        if result.status != Status::Complete {
            self.unfinished += 1;
            let reason = result.status_reason.as_deref().unwrap_or("no reason given");
            text.push_str(&format!("round {number} was not finished: {reason}\n"));
        }
        let repeats = result.cells.iter().flat_map(|cell| &cell.repeats);
        for repeat in repeats {
            for event in &repeat.events {
                let is_skipped = event.kind == "skipped";
                self.skipped += u64::from(is_skipped);
                self.faults += u64::from(!is_skipped);
                let until_ms = event.until_us.map_or(String::new(), |until_us| {
                    format!(" to {:.3} s", until_us as f64 / 1e6)
                });
                text.push_str(&format!(
                    "  {:.3} s{until_ms}  {}\n",
                    event.at_us as f64 / 1e6,
                    event.what
                ));
            }
            let Some(check) = &repeat.check else { continue };
            self.violations += check.violations.len();
            self.add(check);
            text.push_str(&format!("  promised: {}\n", check.promised.join(", ")));
            text.push_str(&format!("  {}\n", line(check)));
            // If a round's faults exceed what the durability guarantee covers, a lost record is no
            // violation. Such a round is counted as unfinished, because it would otherwise pass
            // without having been checked for loss.
            if !check.promised.iter().any(|promise| promise == "acknowledged") {
                self.unfinished += 1;
                text.push_str(&format!(
                    "round {number} was not checked for loss: its faults exceed the guarantee\n"
                ));
            }
            for sentence in &check.violations {
                text.push_str(&format!("  DATA IS WRONG: {sentence}\n"));
            }
        }
        text
    }

    fn add(&mut self, check: &Check) {
        let total = &mut self.total;
        total.acknowledged += check.acknowledged;
        total.lost += check.lost;
        total.expired += check.expired;
        total.moved += check.moved;
        total.duplicated += check.duplicated;
        total.duplicated_by_retries += check.duplicated_by_retries;
        total.reordered += check.reordered;
        total.high_watermark_steps_back += check.high_watermark_steps_back;
        total.divergent_partitions += check.divergent_partitions;
        total.phantom += check.phantom;
        total.damaged += check.damaged;
        total.visible_lost += check.visible_lost;
        total.unknown_kept += check.unknown_kept;
        total.unknown_lost += check.unknown_lost;
    }

    fn is_broken(&self) -> bool {
        self.violations > 0 || self.unfinished > 0
    }

    fn summary(&self, seed: u64) -> String {
        format!(
            "torture with seed {seed}: {} rounds, {} faults injected, {} skipped\n{}\n{}\n",
            self.rounds,
            self.faults,
            self.skipped,
            line(&self.total),
            if self.is_broken() { "FAIL" } else { "PASS" },
        )
    }
}

fn line(check: &Check) -> String {
    let expired = match check.expired {
        0 => String::new(),
        records => format!("; {records} expired"),
    };
    format!(
        "{} records acknowledged: {} lost, {} at another offset, {} duplicated, {} reordered, {} \
         damaged, {} stored but never sent, {} lost after being consumed; {} partitions diverge; \
         high watermark went back {} times; {} records of unknown outcome, {} of them \
         kept{expired}",
        check.acknowledged,
        check.lost,
        check.moved,
        check.duplicated + check.duplicated_by_retries,
        check.reordered,
        check.damaged,
        check.phantom,
        check.visible_lost,
        check.divergent_partitions,
        check.high_watermark_steps_back,
        check.unknown_kept + check.unknown_lost,
        check.unknown_kept,
    )
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn no_round_overrides_the_preset() {
        let command = TortureArguments::augment_args(Command::new("torture"));
        let matches = command.get_matches_from(["torture", "--preset", "fast"]);
        let arguments = TortureArguments::from_arg_matches(&matches).unwrap();
        for number in 0..12 {
            let round = Round {
                seed: 1,
                number,
                length: ROUND,
                can_lose_page_cache: true,
                partitions: 3,
                shards: 1,
            };
            let text = arguments.workload(&round);
            let workload = Workload::from_text(Path::new("torture"), &text).unwrap();
            assert_eq!(workload.matrix.presets, [Preset::Fast]);
            assert!(workload.cluster.preset_overrides.is_empty(), "{text}");
        }
    }
}
