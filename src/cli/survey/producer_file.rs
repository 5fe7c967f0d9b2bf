//! Applies a producer's configuration, with the keys of the Java client or librdkafka, to the
//! producers that send the load of `--need`.
//!
//! A value that cannot be applied is a [`Difference`] if it can change the verdict, and otherwise a
//! note. An application's log or framework file (such as Spring Boot's) from which a value cannot
//! be determined is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::config::client_files::{Application, ClientFile, SEE_LOG, Setting, dotted, tuned_key};
use crate::config::difference::{Difference, Differences};
use crate::config::secrets::NO_KEY;
use crate::config::setup::keys::{self, Role};
use crate::config::setup::producers::{
    IN_FLIGHT_MAX, JAVA_IN_FLIGHT, JAVA_LINGER, LIBRDKAFKA_BATCH_BYTES, Producers,
};
use crate::config::setup::unmodelled::{self, Effect, ProducerLimit, TRANSACTIONS};
use crate::config::spelling;
use crate::config::units::{self, Scalar};
use crate::config::workload::{Client, Codec, STICKY_MS_MAX};

/// The most edits by which an unknown key may differ from a supported one to count as misspelt.
/// With more, the keys of an application's other libraries would count too.
const EDITS_MAX: usize = 1;

/// The range of `batch.size`, in bytes, that the load generator supports with `--need`.
pub(super) const BATCH_BYTES: RangeInclusive<u64> = 128..=1 << 20;
const LINGER_MS_MAX: f64 = i32::MAX as f64;
/// The maximum length in bytes of a value that the summary shows beside an unapplied key. A longer
/// value is left out.
const SHOWN_VALUE_BYTES_MAX: usize = 24;

const INT_MAX: u64 = i32::MAX as u64;

const NOT_PASSED_ON: &str = "the framework does not pass it to its producers";
const UNRESOLVED: &str = "its placeholder is unresolved";

const ACKS: &str = "acks";
const BATCH_SIZE: &str = "batch.size";
const IDEMPOTENCE: &str = "enable.idempotence";
const IN_FLIGHT: &str = "max.in.flight.requests.per.connection";
const LINGER: &str = "linger.ms";
const CLIENT_ID: &str = "client.id";
const FLAGS: [(&str, &str); 4] = [
    (ACKS, "--acks"),
    (BATCH_SIZE, "--batch-size"),
    ("compression.type", "--compression"),
    (LINGER, "--linger"),
];

/// The keys that make Kafka Streams and Kafka Connect write in transactions, each with the one
/// value that does not.
const GUARANTEES: [(&str, &str); 2] =
    [("processing.guarantee", "at_least_once"), ("exactly.once.source.support", "disabled")];

/// Returns whether the key `name` can affect the load, so that it must be either applied or
/// reported as not applied.
pub(in crate::cli) fn affects_load(name: &str) -> bool {
    match keys::find(name) {
        Some(key) => !matches!(key.role, Role::Harmless | Role::Connection),
        None => {
            intended_key(name).or(tuned_key(name)).is_some()
                || GUARANTEES.iter().any(|(key, _)| name.ends_with(key))
        }
    }
}

/// Returns the supported producer key that the unknown key `name` probably means, being misspelt or
/// under a prefix that ackmark does not read.
fn intended_key(name: &str) -> Option<&'static str> {
    let words = format!(".{}.", dotted(name));
    if [".consumer.", ".admin.", ".listener.", ".topic.", ".jaas."]
        .iter()
        .any(|other| words.contains(other))
    {
        return None;
    }
    let applied = Client::ALL
        .into_iter()
        .flat_map(|(_, client)| client.keys())
        .filter(|key| key.role == Role::Applied);
    let names: Vec<&'static str> = applied.flat_map(|key| key.names.iter().copied()).collect();
    let prefixed = names.iter().copied().find(|known| {
        words.contains(&format!(".{known}."))
            || words.ends_with(&format!(".{}.", known.replace('.', "")))
    });
    prefixed
        .or_else(|| spelling::nearest(name, names.iter().map(|&known| (known, known)), EDITS_MAX))
}

/// The producer settings that the flags or a file have requested. `None` means that neither has set
/// the value.
#[derive(Debug, Default)]
pub(super) struct ProducerChoices {
    pub(super) acks: Option<&'static str>,
    pub(super) linger: Option<Duration>,
    pub(super) codec: Option<Codec>,
    /// Whether `--set` chose a partitioner, which then overrides that of the file.
    pub(super) has_partitioner: bool,
    pub(super) producers: Producers,
}

#[derive(Default)]
pub(super) struct ProducerFile {
    pub(super) settings: BTreeMap<String, Setting>,
    /// The settings that were not applied but are not among `differences`, in the short form for
    /// the summary. `notes` gives each with its line and the reason.
    pub(super) unapplied: Vec<String>,
    pub(super) differences: Differences,
    pub(super) limits: Vec<ProducerLimit>,
    pub(super) notes: Vec<String>,
    /// Whether the settings come from an application's log or a framework's file.
    is_of_application: bool,
    /// Whether the producers' own file (`--producer-config`, or else `--command-config`) sets at
    /// least one key that the load generator can apply.
    pub(super) has_own_tuning: bool,
    /// Whether the producers' settings were read from an application's log. If so, messages must
    /// not advise passing a log instead.
    is_log: bool,
    /// The keys inherited from a `--command-config` file in Kafka's own properties format. The
    /// rules for a framework's file, such as its placeholder syntax, do not apply to them.
    plain_keys: BTreeSet<String>,
    /// The keys that a file names in a form that is not read, each with its place.
    unread: BTreeMap<&'static str, String>,
    /// The keys whose values a flag has given.
    overridden_keys: BTreeSet<String>,
    /// Whether the file has keys that look like a producer's, but that its framework (such as
    /// Spring Boot) does not pass to its producers.
    has_foreign_keys: bool,
    /// The error to report if the producers' settings cannot be determined.
    pub(super) refusal: Option<String>,
}

impl ProducerFile {
    /// Merges the producers' `own` file over the settings of the `login` file from
    /// `--command-config`. A log inherits nothing from `login`, since it lists every setting in
    /// effect.
    pub(super) fn new(login: ClientFile, own: ClientFile) -> ProducerFile {
        let is_log = own.is_log();
        let has_own_tuning = own.settings.iter().any(|(name, setting)| {
            !setting.is_default() && keys::find(name).is_some_and(|key| key.role == Role::Applied)
        });
        let mut unread = login.unread;
        unread.retain(|key, _| !is_log && own.settings.get(*key).is_none_or(Setting::is_default));
        unread.extend(own.unread);
        let mut settings = if is_log { BTreeMap::new() } else { login.settings };
        let is_login_plain = login.application.is_none();
        let mut plain_keys: BTreeSet<_> =
            settings.keys().filter(|_| is_login_plain).cloned().collect();
        for (name, setting) in own.settings {
            if !setting.is_default() || !settings.contains_key(&name) {
                plain_keys.remove(&name);
                settings.insert(name, setting);
            }
        }
        let is_of_application = own.application.is_some();
        let Application { refusal, ignored, source_notes, notes, .. } =
            own.application.unwrap_or_default();
        let mut notes = [source_notes, notes].concat();
        notes.extend(
            ignored.iter().map(|setting| format!("{}: not used: {NOT_PASSED_ON}", setting.origin)),
        );
        let unapplied = ignored.iter().filter_map(Setting::shown_key).map(str::to_owned).collect();
        ProducerFile {
            settings,
            unapplied,
            differences: Differences::default(),
            limits: Vec::new(),
            notes,
            is_of_application,
            has_own_tuning,
            is_log,
            plain_keys,
            unread,
            overridden_keys: BTreeSet::new(),
            has_foreign_keys: !ignored.is_empty(),
            refusal,
        }
    }

    /// Fills the values that the flags left unset in `choices` from the file, and then from the
    /// client library's defaults where those differ from the load generator's.
    pub(super) fn complete(&mut self, choices: &mut ProducerChoices) {
        let ProducerChoices { acks, linger, codec, has_partitioner, producers } = choices;
        let has_acks_flag = acks.is_some();
        if acks.is_none() && self.is(ACKS, "0") {
            let instead = "a verdict measures acknowledgements, so the test uses acks=1";
            self.report_difference(ACKS, ACKS, instead, "pass --acks 1");
            *acks = Some("1");
        }
        self.read(ACKS, acks, read_acks);
        self.read(LINGER, linger, |text| match text.parse::<f64>() {
            Ok(ms @ 0.0..=LINGER_MS_MAX) => Ok(Duration::from_micros((1e3 * ms).round() as u64)),
            _ => Err("must be a number of milliseconds".to_owned()),
        });
        self.read("compression.type", codec, read_codec);
        producers.compression = codec.unwrap_or_default();
        self.read(BATCH_SIZE, &mut producers.batch_bytes, |text| whole(text, 0..=INT_MAX));
        let has_window = self.read(IN_FLIGHT, &mut producers.in_flight, |text| {
            whole(text, 1..=INT_MAX).map(|count| IN_FLIGHT_MAX.min(count as u32))
        });
        let mut retries = None;
        self.read("retries", &mut retries, |text| whole(text, 0..=INT_MAX));
        // As in the Java client, idempotence is switched off by `retries=0`, `acks=1` or more than
        // five requests in flight.
        let is_excluded = retries == Some(0)
            || *acks == Some("1")
            || (has_window && producers.in_flight > Some(JAVA_IN_FLIGHT));
        // `--acks 1` overrides the file's idempotence.
        if has_acks_flag && *acks == Some("1") {
            producers.idempotent.get_or_insert(false);
        }
        self.read(IDEMPOTENCE, &mut producers.idempotent, |text| {
            match units::choice(&[("true", true), ("false", false)])(&Scalar::Text(
                text.to_owned(),
            ))? {
                true if is_excluded => {
                    Err("needs acks=all, retries and at most 5 requests in flight".to_owned())
                }
                flag => Ok(flag),
            }
        });
        if is_excluded {
            producers.idempotent.get_or_insert(false);
        }
        producers.never_retries = retries == Some(0) && producers.idempotent == Some(false);
        match producers.client {
            Client::Java => self.complete_java(producers),
            Client::Librdkafka => {
                self.complete_librdkafka(producers, *linger.get_or_insert(JAVA_LINGER))
            }
        }
        self.limit_batch(&mut producers.batch_bytes);
        producers.ignores_keys = self
            .settings
            .iter()
            .any(|(name, setting)| unmodelled::ignores_keys(name, &setting.value));
        self.report_unapplied_keys(producers, *has_partitioner);
        self.report_unread();
        if self.has_foreign_keys {
            self.notes.push(format!("If your code configures the producers too, {SEE_LOG}."));
        }
    }

    fn complete_java(&mut self, producers: &mut Producers) {
        self.read("buffer.memory", &mut producers.buffer_bytes, |text| {
            whole(text, 1 << 10..=1 << 40)
        });
        self.read("max.request.size", &mut producers.request_bytes_max, |text| {
            whole(text, 1..=INT_MAX)
        });
        self.read("send.buffer.bytes", &mut producers.send_buffer_bytes, |text| {
            if text == "-1" { Ok(0) } else { whole(text, 1..=INT_MAX) }
        });
    }

    fn complete_librdkafka(&mut self, producers: &mut Producers, linger: Duration) {
        self.read("message.max.bytes", &mut producers.request_bytes_max, |text| {
            whole(text, 1_000..=INT_MAX)
        });
        self.read("socket.send.buffer.bytes", &mut producers.send_buffer_bytes, |text| {
            whole(text, 0..=INT_MAX)
        });
        self.read("batch.num.messages", &mut producers.batch_records_max, |text| {
            whole(text, 1..=1_000_000)
        });
        self.read("sticky.partitioning.linger.ms", &mut producers.sticky_ms, |text| {
            whole(text, 0..=STICKY_MS_MAX)
        });
        let [batch_bytes, request_bytes] = [producers.batch_bytes, producers.request_bytes_max]
            .map(|bytes| bytes.unwrap_or(LIBRDKAFKA_BATCH_BYTES));
        producers.batch_bytes = Some(batch_bytes.min(request_bytes));
        producers.send_buffer_bytes.get_or_insert(0);
        producers.sticky_ms.get_or_insert(STICKY_MS_MAX.min((2 * linger).as_millis() as u64));
        let is_idempotent = *producers.idempotent.get_or_insert(false);
        producers.in_flight.get_or_insert(if is_idempotent {
            JAVA_IN_FLIGHT
        } else {
            IN_FLIGHT_MAX
        });
    }

    /// Reports every remaining key that was not applied.
    fn report_unapplied_keys(&mut self, producers: &Producers, has_partitioner: bool) {
        let client = producers.client;
        for (name, Setting { value, .. }) in self.settings.clone() {
            let guarantee =
                GUARANTEES.iter().find(|(key, plain)| name.ends_with(key) && value != *plain);
            if let Some((key, _)) = guarantee {
                self.report_effect(&name, key, TRANSACTIONS);
                continue;
            }
            if let Some(key) = tuned_key(&name).filter(|key| !self.is(key, &value)) {
                self.report_misnamed(&name, key);
                continue;
            }
            let reason = match client.key(&name).or(keys::find(&name)) {
                _ if name == CLIENT_ID && producers.client_id.is_some() => continue,
                _ if name == CLIENT_ID => {
                    "the load would share your producers' quota; --client-id sets one".to_owned()
                }
                Some(key) if value.eq_ignore_ascii_case(key.default) => continue,
                Some(key) => match key.role {
                    Role::Harmless | Role::Connection => continue,
                    _ if client.key(&name).is_none() => {
                        format!("{} has no such key; --client names the library", client.label())
                    }
                    Role::Applied => continue,
                    Role::Unmodelled | Role::Timeout => {
                        let effect = unmodelled::effect(&name, &value, producers, has_partitioner);
                        self.report_effect(&name, &name, effect);
                        continue;
                    }
                },
                None => match intended_key(&name) {
                    Some(known) if self.has_from_application(&name) && self.is(known, &value) => {
                        continue;
                    }
                    Some(_) if self.has_from_application(&name) => {
                        self.has_foreign_keys = true;
                        NOT_PASSED_ON.to_owned()
                    }
                    Some(known) if self.written(known).is_some() => {
                        format!("the file sets {known} under its own name too")
                    }
                    Some(known) => {
                        format!(
                            "if it is your producers' {known}, write it under that name, or {SEE_LOG}"
                        )
                    }
                    None => continue,
                },
            };
            self.report_unapplied(&name, &reason);
        }
    }

    /// Reports the keys that a file names in a form that is not read, unless a flag has given their
    /// values.
    fn report_unread(&mut self) {
        let open = self.unread.iter().filter(|(key, _)| !self.overridden_keys.contains(**key));
        self.differences.extend(open.map(|(key, place)| {
            let cause = format!("{place}: names {key} in a form that ackmark does not read");
            let remedy =
                format!("move it to a line of its own in a properties file{}", or_flag(key));
            Difference::new(*key, cause, remedy)
        }));
    }

    /// Reports the setting `name`, which may be meant as the producers' `key`, unless a flag has
    /// given that key's value.
    fn report_misnamed(&mut self, name: &str, key: &str) {
        if self.overridden_keys.contains(key) {
            return;
        }
        let (problem, remedy) = match self.written(key) {
            Some(Setting { origin, .. }) => (
                format!("{origin} has another value, so the file may describe two producers"),
                "keep only the line of the producers to test".to_owned(),
            ),
            None => (
                format!("ackmark does not read {key} under this name"),
                format!("write it as {key} if it is your producers' setting, or else remove it"),
            ),
        };
        self.report_difference(name, key, &problem, &format!("{remedy}{}", or_flag(key)));
    }

    /// Returns the setting `name` if a file has it, and not only its framework's default.
    fn written(&self, name: &str) -> Option<&Setting> {
        self.settings.get(name).filter(|setting| !setting.is_default())
    }

    /// Clamps the file's `batch.size` to the supported range, and reports a value above it. The
    /// smallest batch holds one record, as under `batch.size=0`.
    fn limit_batch(&mut self, batch_bytes: &mut Option<u64>) {
        if !self.settings.contains_key(BATCH_SIZE) {
            return;
        }
        if *batch_bytes > Some(*BATCH_BYTES.end()) {
            let instead = "the test's batches have at most 1MiB";
            self.report_difference(BATCH_SIZE, BATCH_SIZE, instead, "pass --batch-size 1MiB");
        }
        *batch_bytes =
            batch_bytes.map(|bytes| bytes.clamp(*BATCH_BYTES.start(), *BATCH_BYTES.end()));
    }

    fn has_from_application(&self, name: &str) -> bool {
        self.is_of_application && !self.plain_keys.contains(name)
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.settings
            .get(name)
            .is_some_and(|setting| setting.value == value && setting.doubt.is_none())
    }

    /// Sets `chosen` from the file's key `name`, unless a flag has already set it. Returns whether
    /// the file's value was applied.
    fn read<T>(
        &mut self,
        name: &str,
        chosen: &mut Option<T>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> bool {
        if chosen.is_some() {
            self.overridden_keys.insert(name.to_owned());
            return false;
        }
        let Some(setting) = self.settings.get(name) else { return false };
        if let Err(undecodable) = setting.text() {
            self.refusal.get_or_insert(undecodable);
            return false;
        }
        let Setting { origin, value, doubt, default_of, .. } = setting;
        // These are the placeholder marks of config providers, Spring expressions, Maven and
        // template engines.
        let is_unresolved = self.has_from_application(name)
            && ["${", "#{", "@", "{{"].iter().any(|mark| value.contains(mark));
        if let Some(doubt) = doubt.as_deref().or(is_unresolved.then_some(UNRESOLVED)) {
            let advice = match (flag_of(name), self.is_log) {
                (Some(flag), true) => format!("pass {flag}"),
                (Some(flag), false) => format!("pass {flag}, or {SEE_LOG}"),
                (None, true) => "correct that line".to_owned(),
                (None, false) => SEE_LOG.to_owned(),
            };
            self.refusal.get_or_insert(format!("{origin}: {doubt}; {advice}"));
            return false;
        }
        self.notes.extend(default_of.map(|framework| {
            format!("This is a file of {framework}, whose producers default to {name}={value}.")
        }));
        match parse(&setting.value) {
            Ok(value) => *chosen = Some(value),
            Err(allowed) => {
                let problem = if setting.value.contains("${") { UNRESOLVED } else { &allowed };
                let remedy = format!("correct it{}", or_flag(name));
                self.report_difference(name, name, problem, &remedy);
            }
        }
        chosen.is_some()
    }

    /// Records the `effect` of leaving out the setting `name`, whose key without any prefix is `key`.
    fn report_effect(&mut self, name: &str, key: &str, effect: Effect) {
        match effect {
            Effect::None => {}
            Effect::Note(reason) => self.report_unapplied(name, reason),
            Effect::Limit(limit) => {
                self.report_unapplied(name, "the verdict is inconclusive if the run reaches it");
                self.limits.push(limit);
            }
            Effect::Difference { instead, remedy } => {
                self.report_difference(name, key, instead, remedy);
            }
        }
    }

    /// Records that the setting `name` can change the verdict but cannot be applied. `--waive` takes
    /// `key` for it.
    fn report_difference(&mut self, name: &str, key: &str, problem: &str, remedy: &str) {
        let Some(setting) = self.settings.get(name) else { return };
        let subject =
            if name.ends_with(".id") { setting.origin.clone() } else { subject(name, setting) };
        self.differences.extend([Difference::new(key, format!("{subject}: {problem}"), remedy)]);
    }

    /// Notes that the setting `name` was not applied, and why.
    fn report_unapplied(&mut self, name: &str, reason: &str) {
        let Some(setting) = self.settings.get(name) else { return };
        self.notes.push(format!("{}: not used: {reason}", subject(name, setting)));
        let written = setting.shown_key().unwrap_or(NO_KEY).escape_debug();
        let shown = setting.shown_value().filter(|_| is_public(name) && !name.ends_with(".id"));
        self.unapplied.push(match shown {
            Some(value) if (1..=SHOWN_VALUE_BYTES_MAX).contains(&value.len()) => {
                format!("{written}={value}")
            }
            _ => written.to_string(),
        });
    }
}

fn flag_of(name: &str) -> Option<&'static str> {
    FLAGS.iter().find(|(key, _)| *key == name).map(|(_, flag)| *flag)
}

/// Returns the end of a remedy that names the flag for the key `name`, if that key has one.
fn or_flag(name: &str) -> String {
    flag_of(name).map(|flag| format!(", or pass {flag}")).unwrap_or_default()
}

/// Returns whether the value of the key `name` may be shown. That of an unknown key or of a
/// connection setting may be a secret.
fn is_public(name: &str) -> bool {
    keys::find(name).is_some_and(|key| key.role != Role::Connection)
        || GUARANTEES.iter().any(|(key, _)| *key == name)
}

/// Returns the start of a message about `setting`, whose key is `name`.
fn subject(name: &str, setting: &Setting) -> String {
    if is_public(name) { setting.quoted() } else { setting.origin.clone() }
}

fn whole(text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("must be {} to {}", range.start(), range.end()))
}

pub(super) fn read_acks(text: &str) -> Result<&'static str, String> {
    units::choice(&[("1", "1"), ("all", "all"), ("-1", "all")])(&Scalar::Text(text.to_owned()))
}

pub(super) fn read_codec(text: &str) -> Result<Codec, String> {
    units::choice(&Codec::ALL)(&Scalar::Text(text.to_owned()))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns the settings of a file named `f` that has one line for each word of `text`.
    pub(in crate::cli::survey) fn settings(text: &str) -> BTreeMap<String, Setting> {
        let entry = |(pair, line): (&str, u32)| {
            let (key, value) = pair.split_once('=').unwrap();
            (
                keys::find(key)
                    .filter(|known| known.role == Role::Applied)
                    .map_or(key, |known| known.names[0])
                    .to_owned(),
                Setting::new(&format!("f:{line}"), Some(key), value.to_owned()),
            )
        };
        text.split(' ').zip(1..).map(entry).collect()
    }

    fn read(text: &str, mut choices: ProducerChoices) -> (ProducerChoices, ProducerFile) {
        let mut file = ProducerFile { settings: settings(text), ..ProducerFile::default() };
        assert!(file.settings.keys().all(|key| affects_load(key)));
        file.complete(&mut choices);
        (choices, file)
    }

    /// Returns the names that waive the differences of `file`.
    fn waivable(file: &ProducerFile) -> String {
        let refusal = file.differences.admit().err().map(|refusal| refusal.to_string());
        refusal.and_then(|text| Some(text.rsplit_once(' ')?.1.to_owned())).unwrap_or_default()
    }

    #[test]
    fn acks_from_a_flag_switch_the_files_idempotence_off() {
        let flags = ProducerChoices { acks: Some("1"), ..ProducerChoices::default() };
        let (choices, file) = read("acks=all enable.idempotence=true", flags);
        assert_eq!((choices.producers.idempotent, waivable(&file).as_str()), (Some(false), ""));
    }

    #[test]
    fn the_file_gives_what_the_flags_leave_open() {
        let text =
            "acks=-1 batch.size=0 queue.buffering.max.ms=0.5 compression.type=LZ4 max.in.flight=9";
        let (ProducerChoices { acks, linger, codec, producers, .. }, file) =
            read(text, ProducerChoices::default());
        assert_eq!(
            (acks, linger, codec),
            (Some("all"), Some(Duration::from_micros(500)), Some(Codec::Lz4))
        );
        assert_eq!(
            (producers.batch_bytes, producers.in_flight, producers.idempotent),
            (Some(128), Some(9), Some(false))
        );
        assert_eq!(file.notes, [""; 0]);
        let flags = ProducerChoices {
            acks: Some("all"),
            codec: Some(Codec::None),
            ..ProducerChoices::default()
        };
        let (choices, file) = read("acks=0 compression.type=lz4", flags);
        assert_eq!(
            (choices.acks, choices.codec, file.notes.len()),
            (Some("all"), Some(Codec::None), 0)
        );
    }

    #[test]
    fn what_cannot_be_applied_is_named_and_a_client_id_is_never_taken() {
        let named = "acks=0 linger.ms=${L} compression.type=brotli enable.idempotence=true batch.size=9999999 client.id";
        let (choices, file) =
            read(&format!("{named}=orders max.request.size=1048576"), ProducerChoices::default());
        assert_eq!(file.unapplied, ["client.id"]);
        assert_eq!(
            waivable(&file),
            "acks,linger.ms,compression.type,enable.idempotence,batch.size"
        );
        let line =
            "f:2: linger.ms = ${L}: its placeholder is unresolved; correct it, or pass --linger";
        assert!(file.differences.admit().unwrap_err().to_string().contains(line));
        let nearest = Producers {
            batch_bytes: Some(1 << 20),
            idempotent: Some(false),
            request_bytes_max: Some(1 << 20),
            ..Producers::default()
        };
        assert_eq!((choices.acks, choices.producers), (Some("1"), nearest));
    }

    #[test]
    fn every_key_of_both_clients_does_what_its_table_says() {
        for (_, client) in Client::ALL {
            let completed = |settings| {
                let mut choices = ProducerChoices::default();
                choices.producers.client = client;
                let mut file = ProducerFile { settings, ..ProducerFile::default() };
                file.complete(&mut choices);
                (
                    format!("{choices:?}"),
                    file.unapplied.len() + usize::from(!waivable(&file).is_empty()),
                )
            };
            let (plain, _) = completed(BTreeMap::new());
            for key in client.keys() {
                let value = match key.names[0] {
                    ACKS => "1",
                    IDEMPOTENCE => "true",
                    "retries" => "0",
                    "compression.type" => "lz4",
                    _ => "2000",
                };
                let (choices, named) = completed(settings(&format!("{}={value}", key.names[0])));
                let is_named = matches!(key.role, Role::Unmodelled | Role::Timeout);
                assert_eq!(
                    (choices != plain, named),
                    (key.role == Role::Applied, is_named.into()),
                    "{key:?}"
                );
            }
        }
    }

    #[test]
    fn a_key_that_only_resembles_a_producers_is_named_without_its_value() {
        let text = "batch.num.messages=5 http_retries=9 linger.sm=9";
        let all = format!("{text} app.processing.guarantee=exactly_once_v2 kafka_linger_ms=9");
        let (choices, file) = read(&all, ProducerChoices::default());
        assert_eq!(waivable(&file), "processing.guarantee,linger.ms");
        assert_eq!(
            (file.unapplied.join(" ").as_str(), choices.linger),
            (text.replace("=9", "").as_str(), None)
        );
        assert!(!affects_load("consumer.send.buffer.bytes") && !affects_load("group.id"));
    }

    #[test]
    fn a_second_producer_is_ambiguous_unless_its_name_or_a_flag_settles_it() {
        let (choices, file) = read("acks=all dlq.producer.acks=1", ProducerChoices::default());
        assert_eq!((choices.acks, waivable(&file).as_str()), (Some("all"), ""));
        let note = "f:2: dlq.producer.acks: not used: the file sets acks under its own name too";
        assert_eq!(file.notes, [note]);

        let two = "acks=all audit.producer.acks=1";
        let refusal = read(two, ProducerChoices::default()).1.differences.admit().unwrap_err();
        let line = "f:2: audit.producer.acks: f:1: acks has another value, so the file may describe \
                    two producers; keep only the line of the producers to test, or pass --acks";
        assert!(refusal.to_string().contains(line), "{refusal}");
        let flags = ProducerChoices { acks: Some("all"), ..ProducerChoices::default() };
        assert_eq!(waivable(&read(two, flags).1), "");
    }

    #[test]
    fn a_setting_that_was_not_read_is_refused_unless_a_flag_or_the_producers_file_gives_it() {
        let open = |login: &str, own: &str, acks| {
            let [login, own] = [login, own].map(|text| ClientFile::parse("f", text, None).unwrap());
            let mut file = ProducerFile::new(login, own);
            file.complete(&mut ProducerChoices { acks, ..ProducerChoices::default() });
            waivable(&file)
        };
        let script = "perf-test --producer-props acks=1 linger.ms=9";
        assert_eq!(open("", script, None), "acks,linger.ms");
        assert_eq!(open("", script, Some("1")), "linger.ms");
        assert_eq!(open(script, "linger.ms=2", None), "acks");
        assert_eq!(open("", "acks=all\nkafka.transactional.id=a", None), "transactional.id");
    }

    #[test]
    fn a_value_in_doubt_is_refused_unless_a_flag_gives_it() {
        let refusal = |acks| {
            let mut file = ProducerFile { settings: settings("acks=0"), ..ProducerFile::default() };
            file.settings.get_mut(ACKS).unwrap().doubt = Some("why".to_owned());
            file.complete(&mut ProducerChoices { acks, ..ProducerChoices::default() });
            file.refusal
        };
        assert_eq!(
            [None, Some("1")].map(refusal),
            [Some(format!("f:1: acks: why; pass --acks, or {SEE_LOG}")), None]
        );
    }

    #[test]
    fn the_default_of_a_connector_does_not_override_its_worker() {
        let mut own =
            ClientFile { settings: settings("max.in.flight=1 acks=1"), ..ClientFile::default() };
        own.settings.get_mut(IN_FLIGHT).unwrap().default_of = Some("Kafka Connect");
        let file = ProducerFile::new(
            ClientFile { settings: settings("max.in.flight=3 acks=all"), ..ClientFile::default() },
            own,
        );
        assert!(file.is(IN_FLIGHT, "3") && file.is(ACKS, "1"));
    }

    #[test]
    fn the_file_of_a_framework_inherits_from_a_plain_login() {
        let login = ClientFile {
            settings: settings("acks=1 linger.ms=3 batch.size=${SIZE}"),
            ..ClientFile::default()
        };
        let own = ClientFile {
            settings: settings("linger.ms=7"),
            application: Some(Application::default()),
            ..ClientFile::default()
        };
        let mut file = ProducerFile::new(login, own);
        let mut choices = ProducerChoices::default();
        file.complete(&mut choices);
        assert_eq!((choices.acks, choices.linger), (Some("1"), Some(Duration::from_millis(7))));
        assert_eq!((waivable(&file).as_str(), &file.refusal), (BATCH_SIZE, &None));
    }

    #[test]
    fn idempotence_allows_up_to_five_requests_in_flight() {
        let is_off =
            |text| read(text, ProducerChoices::default()).0.producers.idempotent == Some(false);
        assert_eq!(["max.in.flight=5", "max.in.flight=6"].map(is_off), [false, true]);
    }
}
