//! Formats the lines that all kinds of summary have in common: what was tested, what was wrong, and
//! what was not tested.

use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::culprit::culprit;
use crate::config::setup::USES_DEFAULTS;
use crate::config::units::show_size;
use crate::kafka::types::DurabilityMode::{self, PageCache};
use crate::runtime::measure::storage_facts;
use crate::studies::drive::cluster;
use crate::studies::shared::disks;
use crate::studies::shared::findings::verdict::UnbrokenRun;
use crate::studies::shared::judge::limits::{BROKER, FETCH_QUOTA, Limit};
use crate::studies::shared::judge::queues::Queue;
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::reasons::Explanation;
use crate::studies::shared::questions::{cautions, counted, drive, mode_label, system};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;
use crate::studies::shared::workloads::mode_named;

/// The rate of buffered writes, in bytes per second, above which the summary mentions free page
/// reporting. That feature slows only the first write to each new page. The value is a convention.
const NEW_PAGES_BYTES_PER_S: f64 = 50e6;

/// A line of the summary: its label, and its text without the final full stop. A line without text
/// is not shown.
pub(crate) type Line = (&'static str, Option<String>);

/// Joins `sentences` so that each starts a new line under the same label.
pub(super) fn stacked(sentences: impl IntoIterator<Item = String>) -> Option<String> {
    sentences.into_iter().reduce(|above, sentence| format!("{}\n{sentence}", ended(above)))
}

pub(super) fn ended(sentence: String) -> String {
    if sentence.ends_with('?') { sentence } else { sentence + "." }
}

/// Turns advice that consists only of flags into an instruction.
pub(super) fn step(advice: &str) -> String {
    if advice.starts_with("--") { format!("repeat with {advice}") } else { advice.to_owned() }
}

/// Inserts `load` in brackets after the name with which the sentence on a `limit` begins, as in
/// `drive bandwidth (at 80 MB/s). 3 copies of the load need 243 MB/s`.
pub(crate) fn limit_at(limit: &str, load: &str) -> String {
    let (name, evidence) = split_limit(limit);
    format!("{name} (at {load}){evidence}")
}

/// Splits the sentence on a `limit` after the name with which it begins.
pub(super) fn split_limit(limit: &str) -> (&str, &str) {
    limit.split_at(limit.find(". ").unwrap_or(limit.len()))
}

pub(super) fn p99_limit(need: &Need) -> String {
    need.limits_in_words("p99 limit")
}

/// Describes the brokers and their machine, as in `3 of ackmark's own brokers (not Kafka) on one
/// drive (vda) and 2 CPUs`.
pub(crate) fn brokers(survey: &Survey) -> String {
    let record = &survey.record;
    if record.cluster.is_some() {
        return drive::heading(survey);
    }
    let whose = match (record.profile().has_own_brokers, record.is_fast()) {
        (true, false) => "3 of ackmark's own brokers (not Kafka)".to_owned(),
        (true, true) => "3 of ackmark's own brokers (not Kafka; preset=fast)".to_owned(),
        (false, _) => format!("3 brokers of {}", system::name(record)),
    };
    let facts = drive::environment(survey);
    let drives = match (record.devices, facts.device.name.known()) {
        (1, Some(name)) => match facts.pool_members.get() {
            Some(members) => format!("a btrfs pool of {} drives", members.len()),
            None => format!("one drive ({name})"),
        },
        (count, _) => counted(count, "drive"),
    };
    let cpus = facts.cpu.allowed_count.copied().map(|count| counted(count as usize, "CPU"));
    let machine = match (facts.hosts.get(), cpus) {
        (Some(hosts), Some(cpus)) => {
            format!("{} of {cpus}, with {drives}", counted(hosts.len(), "host"))
        }
        (None, Some(cpus)) => format!("{drives} and {cpus}"),
        (_, None) => drives,
    };
    let delay = record
        .settings
        .get("zone_rtt")
        .map(|time| format!(", with an emulated round trip of {time}"));
    format!("{whose} on {machine}{}", delay.unwrap_or_default())
}

/// Describes each disk on a line of its own.
pub(super) fn disks(survey: &Survey) -> Option<String> {
    stacked(disks::describe(drive::environment(survey)))
}

pub(super) fn tested(survey: &Survey, need: &Need, durability: &str) -> String {
    let record = &survey.record;
    let mut parts = vec![format!("acks={}", need.acks)];
    if durability != PageCache.name() {
        parts.push(mode_label(durability).to_owned());
    } else if need.setup.flushing.is_some() {
        parts.push("periodic fsync".to_owned());
    } else if record.cluster.is_none() {
        let is_synchronous = storage_facts::syncs_every_write(drive::environment(survey));
        parts.push(if is_synchronous { "synchronous writes" } else { "no fsync" }.to_owned());
    }
    parts.extend(cluster::tested(survey));
    parts.push(counted(record.loaded_partitions() as usize, "partition"));
    parts.push(counted(record.replicas() as usize, "replica"));
    let result = survey.result(Part::Need);
    let producers = result.and_then(|result| result.workload.load.get("producers")?.as_u64());
    parts.extend(producers.filter(|count| *count > 0).map(|count| {
        format!("{} ({})", counted(count as usize, "producer"), need.setup.producers.client.label())
    }));
    let kind = match result.and_then(|result| result.workload.load.get("partitioner")?.as_str()) {
        Some(name) if name.starts_with("key-") => "keyed ",
        Some("sticky") => "sticky ",
        _ => "",
    };
    parts.push(format!("{kind}records of {}", show_size(need.record_bytes.into())));
    let setup = &need.setup.producers;
    if let (true, Some(cell)) = (setup.compresses(), survey.cells(Part::Need).first()) {
        let batch_bytes = cell.counts.sent_records * u64::from(need.record_bytes)
            / cell.counts.sent_batches.max(1);
        let source = match setup.payload_file {
            None => " on generated records",
            Some(_) if setup.is_ratio_flattered(batch_bytes) => {
                ", inflated because the few sample records repeat"
            }
            Some(_) => "",
        };
        parts.push(format!(
            "{} (ratio {}{source})",
            setup.compression.name(),
            number(cell.compression_ratio())
        ));
    }
    format!("{}: {}", brokers(survey), parts.join(", "))
}

/// Returns the lines on what is wrong with the cluster, its disks or the settings.
///
/// `failing` is what the client observed at a heavier load than that of `run`, if such a load
/// failed. A problem that `limit` already names as the bottleneck is not repeated.
pub(super) fn problems(
    survey: &Survey,
    need: &Need,
    run: Option<&UnbrokenRun>,
    failing: Option<&ClientView>,
    limit: Option<&Explanation>,
) -> Vec<Line> {
    let record = &survey.record;
    let found = record.cluster.as_ref();
    let view = failing.or(run.and_then(|run| run.client_view.as_ref()));
    let is_named = |row: Limit| {
        limit.is_some_and(|explanation| explanation.limit.as_deref() == Some(row.name))
    };
    let broker = if is_named(BROKER) { None } else { found.and(view).and_then(culprit) };
    let quota = if is_named(FETCH_QUOTA) { None } else { view.and_then(cluster::quota) };
    let fewer = found
        .and_then(|cluster| cluster.connection_limit)
        .map(|limit| format!("fewer than planned, since {limit}"));
    let unapplied = &need.setup.unapplied;
    let sustained = run.and_then(|run| run.drive_sustained?.bandwidth());
    vec![
        ("Health", found.and_then(|cluster| cluster.health())),
        ("Broker", broker.map(|broker| broker.words())),
        ("Refused", view.and_then(cluster::refusal)),
        ("Quota", quota),
        ("Clients", run.and(fewer)),
        ("Unloaded", found.and(view).and_then(cluster::unloaded)),
        ("Unchecked", found.and_then(|cluster| cluster.unchecked_in_words())),
        ("Slow", drive::slow_drives(record)),
        burst(survey, sustained),
        unusual(survey),
        (
            "Defaults",
            need.setup.uses_defaults.then(|| format!("--producer-config {USES_DEFAULTS}")),
        ),
        ("Not used", (!unapplied.is_empty()).then(|| unapplied.join(", "))),
    ]
}

/// Returns the line on unusual settings of this machine that affected the runs in the summary.
pub(crate) fn unusual(survey: &Survey) -> Line {
    if !survey.record.profile().shows_machine {
        return ("Unusual", None);
    }
    let facts = drive::environment(survey);
    let cells = cautions::summarised_cells(survey);
    let copies = survey.record.copies() as f64;
    // Yields the seconds and bytes of each run in the wanted modes.
    let runs = |is_wanted: fn(DurabilityMode) -> bool| {
        let wanted = cells
            .iter()
            .filter(move |cell| mode_named(&cell.factors.durability).is_some_and(is_wanted));
        let repeats = wanted.flat_map(|cell| &cell.repeats);
        repeats
            .map(move |repeat| (repeat.measured_s, copies * repeat.counts.sent_batch_bytes as f64))
    };
    let journal =
        storage_facts::missing_journal(facts).filter(|_| cautions::has_synced_mode(survey));
    let write_back = runs(|mode| mode == PageCache)
        .reduce(|most, run| (most.0.max(run.0), most.1.max(run.1)))
        .and_then(|(seconds, bytes)| storage_facts::unusual_write_back(facts, seconds, bytes));
    let takes_much_memory = runs(|mode| !mode.is_direct())
        .any(|(seconds, bytes)| bytes > NEW_PAGES_BYTES_PER_S * seconds);
    let reporting = storage_facts::free_page_reporting(facts).filter(|_| takes_much_memory);
    ("Unusual", stacked(journal.into_iter().chain(write_back).chain(reporting)))
}

/// Returns the note that a virtual machine cannot verify its flushes, if the summary is about a
/// synced mode on one.
pub(crate) fn untested_flushes(survey: &Survey) -> Option<String> {
    let is_guest = survey.record.profile().shows_machine
        && drive::environment(survey).cpu.hypervisor.is_true();
    (is_guest && cautions::has_synced_mode(survey))
        .then(|| "whether the hypervisor honours flushes".to_owned())
}

pub(crate) fn burst(survey: &Survey, sustained: Option<f64>) -> Line {
    ("Burst", drive::slowdown_to(&survey.record, sustained.unwrap_or(f64::INFINITY)))
}

/// Lists what could still break a load that held in `run`.
pub(super) fn untested(survey: &Survey, run: &UnbrokenRun) -> String {
    let record = &survey.record;
    let mut parts =
        vec![format!("rare latency spikes, which a run of {:.0} s can miss", run.measured_s)];
    if record.cluster.is_some() {
        parts.push("whether the brokers' drives keep up once their page cache is full".to_owned());
    } else if run.evidence.drive == Queue::Unseen {
        parts.push("whether the drive keeps up once the page cache is full".to_owned());
    } else if let (None, Some(bytes)) = (record.drive.slowdown(), record.written_bytes) {
        parts.push(format!(
            "whether the drive has burst credits beyond the {} GB that probes and loads wrote",
            drive::gigabytes(record, bytes as f64)
        ));
    }
    parts.extend(untested_flushes(survey));
    parts.extend(record.cluster.as_ref().and_then(|cluster| cluster.unreached_in_words()));
    if record.shares().len() > 1 && record.shares().iter().any(|share| !share.is_clock_known) {
        parts.push(
            "whether the shares' clocks agreed, since the controller's clock could not be read"
                .to_owned(),
        );
    }
    if run.evidence.followers == Queue::Unseen && record.replicas() > 1 {
        parts.push("whether followers keep up".to_owned());
    }
    if run.evidence.consumers == Queue::Unseen {
        parts.push("whether consumers keep up".to_owned());
    }
    parts.join("; ")
}

/// Returns the advice on how to get the same verdict for Kafka, if this one is for ackmark's
/// brokers.
pub(super) fn for_kafka(survey: &Survey, need: &Need) -> Option<String> {
    let how =
        if survey.is_on_hosts() { "use ackmark drive" } else { "repeat with --system\u{a0}kafka" };
    survey
        .record
        .profile()
        .has_own_brokers
        .then(|| format!("to test Kafka itself, {how} {}", system::kafka_modes(need)))
}
