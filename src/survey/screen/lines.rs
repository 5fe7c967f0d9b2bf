//! The lines that all screens share: what was tested, what was busy, and what else the user must know.

use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::culprit::culprit;
use crate::config::units::show_size;
use crate::kafka::types::DurabilityMode::PageCache;
use crate::runtime::measure::storage_facts;
use crate::survey::cluster;
use crate::survey::findings::verdict::UnbrokenRun;
use crate::survey::judge::queues::Queue;
use crate::survey::judge::resource::Resource;
use crate::survey::judge::usage::Usage;
use crate::survey::judge::wait::round_trip_ns;
use crate::survey::need::Need;
use crate::survey::questions::limit::Explanation;
use crate::survey::questions::{counted, drive, mode_label, system};
use crate::survey::stored::Survey;
use crate::survey::summary::number;
use crate::survey::workloads::Part;
use crate::survey::workloads::mode_named;

/// A smaller share of the CPUs is not worth its words.
const SHARE_SHOWN: f64 = 0.02;

/// A label, and its sentence without the full stop if there is one.
pub(super) type Line = (&'static str, Option<String>);

/// Gives each sentence a line of its own under one label.
pub(super) fn stacked(sentences: impl IntoIterator<Item = String>) -> Option<String> {
    sentences.into_iter().reduce(|above, sentence| format!("{}\n{sentence}", ended(above)))
}

pub(super) fn ended(sentence: String) -> String {
    if sentence.ends_with('?') { sentence } else { sentence + "." }
}

pub(super) fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

/// Makes an instruction of advice that is only flags.
pub(super) fn step(advice: &str) -> String {
    if advice.starts_with("--") { format!("repeat with {advice}") } else { advice.to_owned() }
}

pub(super) fn p99_limit(need: &Need) -> String {
    need.limits_in_words("p99 limit")
}

/// `3 of ackmark's own brokers (not Kafka) on one drive (vda) and 2 CPUs`
pub(super) fn brokers(survey: &Survey) -> String {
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
    let drives = match (record.devices, facts["device"]["name"].as_str()) {
        (1, Some(name)) if name != "unknown" => format!("one drive ({name})"),
        (count, _) => counted(count, "drive"),
    };
    let cpus = facts["cpu"]["allowed_count"].as_u64().map(|count| counted(count as usize, "CPU"));
    let machine = match (facts["hosts"].as_array(), cpus) {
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

pub(super) fn tested(survey: &Survey, need: &Need, durability: &str) -> String {
    let record = &survey.record;
    let mut parts = vec![format!("acks={}", need.acks)];
    if durability != PageCache.name() {
        parts.push(mode_label(durability).to_owned());
    } else if need.setup.flushing.is_some() {
        parts.push("periodic fsync".to_owned());
    } else if record.cluster.is_none() {
        parts.push("no fsync".to_owned());
    }
    parts.push(counted(record.partitions() as usize, "partition"));
    parts.push(counted(record.replicas() as usize, "replica"));
    let result = survey.result(Part::Need);
    let producers = result.and_then(|it| it.workload.load.get("producers")?.as_u64());
    parts.extend(producers.filter(|count| *count > 0).map(|count| {
        format!("{} ({})", counted(count as usize, "producer"), need.setup.producers.client.label())
    }));
    parts.push(format!("records of {}", show_size(need.record_bytes.into())));
    let setup = &need.setup.producers;
    if let (true, Some(cell)) = (setup.compresses(), survey.cells(Part::Need).first()) {
        let batch_bytes = cell.counts.sent_records * u64::from(need.record_bytes)
            / cell.counts.sent_batches.max(1);
        let source = match setup.payload_file {
            None => " on generated records",
            Some(_) if setup.is_ratio_flattered(batch_bytes) => {
                ", flattered because the few sample records repeat"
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

/// The CPUs, the drive and the network.
pub(super) fn busy(survey: &Survey, usage: &Usage) -> Vec<Line> {
    let generator = usage
        .load_generator
        .map(|share| format!("the load generator used {} of one CPU", percent(share * usage.cpus)));
    if survey.record.cluster.is_some() {
        let hidden = "the brokers' CPUs and drives are not visible from here".to_owned();
        return vec![("Usage", stacked(generator.into_iter().chain([hidden])))];
    }
    if !survey.is_on_hosts() {
        return vec![("CPUs", cpus(usage)), ("Drive", drive_use(survey, usage))];
    }
    let brokers = usage
        .brokers
        .map(|share| format!("the busiest broker used {} of its host's", percent(share)));
    let network = format!(
        "{} MB/s to the leaders, and twice that to their followers; round trips of up to {} ms",
        number(usage.sent_bytes_per_s / 1e6),
        number(round_trip_ns(survey) as f64 / 1e6)
    );
    vec![
        ("CPUs", stacked(brokers.into_iter().chain(generator))),
        ("Drive", drive_use(survey, usage)),
        ("Network", Some(network)),
    ]
}

fn percent(share: f64) -> String {
    format!("{:.0} %", 100.0 * share)
}

fn cpus(usage: &Usage) -> Option<String> {
    let busy = usage.busy?;
    let own = [("brokers", usage.brokers?), ("load generator", usage.load_generator?)];
    let rest = busy - own[0].1 - own[1].1 - usage.stolen;
    let others = [("others", rest), ("steal", usage.stolen)];
    let shown =
        own.into_iter().chain(others.into_iter().filter(|(_, share)| *share >= SHARE_SHOWN));
    let parts = Vec::from_iter(shown.map(|(name, share)| format!("{name} {}", percent(share))));
    let mut text = format!("{} busy: {}", percent(busy), parts.join(", "));
    if usage.are_cpus_crowded() && !usage.are_cpus_saturated() {
        text +=
            &format!(".\nsome thread was queued for a CPU {} of the time", percent(usage.waiting?));
    }
    Some(text)
}

fn drive_use(survey: &Survey, usage: &Usage) -> Option<String> {
    let most = usage.drive_bytes_per_s_max?;
    let Some(written) = usage.drive_bytes_per_s else {
        return Some(format!(
            "can write {} MB/s; its counters are not visible",
            number(most / 1e6)
        ));
    };
    // A burst or a deep queue can beat the probes.
    let share = match written > most {
        true => format!(
            "wrote {} MB/s, and sustains about {}",
            number(written / 1e6),
            number(most / 1e6)
        ),
        false => format!("wrote {} of its {} MB/s", number(written / 1e6), number(most / 1e6)),
    };
    let is_cached = written < survey.record.copies() as f64 * usage.sent_bytes_per_s / 2.0;
    let what = if is_cached {
        "most of the load is still in the page cache"
    } else {
        "all replicas, in whole blocks"
    };
    let utilisation =
        usage.drive_utilisation.map(|share| format!(", %util\u{a0}{:.0}", 100.0 * share));
    Some(format!(
        "{share} ({what}); {:.0} IOPS{}",
        usage.drive_writes_per_s?,
        utilisation.unwrap_or_default()
    ))
}

/// What is amiss with the cluster, its drives or the settings. `failing` is of a heavier load than `run`,
/// and `limit` has been said already.
pub(super) fn amiss(
    survey: &Survey,
    need: &Need,
    run: Option<&UnbrokenRun>,
    failing: Option<&ClientView>,
    limit: Option<&Explanation>,
) -> Vec<Line> {
    let record = &survey.record;
    let found = record.cluster.as_ref();
    let view = failing.or(run.and_then(|run| run.client_view.as_ref()));
    let is_named =
        |resource: Resource| limit.is_some_and(|it| it.limit.as_deref() == Some(resource.name()));
    let broker = if is_named(Resource::Broker) { None } else { found.and(view).and_then(culprit) };
    let quota = if is_named(Resource::FetchQuota) { None } else { view.and_then(cluster::quota) };
    let fewer = found
        .and_then(|it| it.connection_limit)
        .map(|limit| format!("fewer than planned, since {limit}"));
    let unapplied = &need.setup.unapplied;
    let sustained = run.and_then(|run| run.drive_sustained?.bandwidth());
    vec![
        ("Health", found.and_then(|it| it.health())),
        ("Broker", broker.map(|broker| broker.words())),
        ("Refused", view.and_then(cluster::refusal)),
        ("Quota", quota),
        ("Clients", run.and(fewer)),
        ("Unloaded", found.and(view).and_then(cluster::unloaded)),
        ("Slow", drive::slow_drives(record)),
        burst(survey, sustained),
        unusual(survey, &need.durability),
        ("Not used", (!unapplied.is_empty()).then(|| unapplied.join(", "))),
    ]
}

/// The settings of this machine that change what `modes` cost.
pub(super) fn unusual(survey: &Survey, modes: &[String]) -> Line {
    let facts = drive::environment(survey);
    let has_mode = |is_cached: bool| {
        survey.record.profile().shows_machine
            && modes.iter().any(|mode| (mode == PageCache.name()) == is_cached)
    };
    let journal = storage_facts::missing_journal(facts).filter(|_| has_mode(false));
    let write_back = storage_facts::unusual_write_back(facts).filter(|_| has_mode(true));
    let is_buffered = survey.record.profile().shows_machine
        && modes.iter().any(|name| mode_named(name).is_some_and(|mode| !mode.is_direct()));
    let reporting = storage_facts::free_page_reporting(facts).filter(|_| is_buffered);
    ("Unusual", stacked(journal.into_iter().chain(write_back).chain(reporting)))
}

pub(super) fn burst(survey: &Survey, sustained: Option<f64>) -> Line {
    let fall = drive::slowdown_to(&survey.record, sustained.unwrap_or(f64::INFINITY));
    ("Burst", fall.map(|text| text.trim_end_matches('.').replacen("The", "the", 1)))
}

/// What could still break a load that held in `run`.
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
    if run.evidence.consumers == Queue::Unseen {
        parts.push("whether consumers keep up".to_owned());
    }
    parts.join("; ")
}

/// How to get the same answer for Kafka, if this one is for ackmark's brokers.
pub(super) fn for_kafka(survey: &Survey, need: &Need) -> Option<String> {
    let how =
        if survey.is_on_hosts() { "use ackmark drive" } else { "repeat with --system\u{a0}kafka" };
    survey
        .record
        .profile()
        .has_own_brokers
        .then(|| format!("to test Kafka itself, {how} {}", system::kafka_modes(need)))
}
