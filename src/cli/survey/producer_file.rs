//! A producer's properties file, by the names of the Java client or of librdkafka.
//!
//! No value in it is an error, since the file may be given only for its login. One that cannot be
//! applied is named instead.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::cli::access::Setting;
use crate::config::setup::producers::{JAVA_IN_FLIGHT, Producers};
use crate::config::units::{self, Scalar};
use crate::config::workload::Codec;

pub(super) const BATCH_BYTES: RangeInclusive<u64> = 128..=1 << 20;
const LINGER_MS_MAX: f64 = i32::MAX as f64;
/// So many characters of a value are shown.
const SHOWN_MAX: usize = 24;

const ACKS: &[&str] = &["acks", "request.required.acks"];
const BATCH_SIZE: &[&str] = &["batch.size"];
const BUFFER: &[&str] = &["buffer.memory"];
const CODEC: &[&str] = &["compression.type", "compression.codec"];
const IDEMPOTENCE: &[&str] = &["enable.idempotence"];
const IN_FLIGHT: &[&str] = &["max.in.flight.requests.per.connection", "max.in.flight"];
const LINGER: &[&str] = &["linger.ms", "queue.buffering.max.ms"];
const CLIENT_ID: &str = "client.id";
const RETRIES: &str = "retries";
/// The keys that change what a producer sends, each with the one value that a verdict has.
const FIXED: [(&str, &str); 9] = [
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.zstd.level", "3"),
    ("max.request.size", "1048576"),
    ("partitioner.adaptive.partitioning.enable", "true"),
    ("partitioner.availability.timeout.ms", "0"),
    ("partitioner.class", ""),
    ("partitioner.rack.aware", "false"),
    ("transactional.id", ""),
];

/// Every key that is read.
pub(in crate::cli) fn keys() -> Vec<&'static str> {
    let fixed = FIXED.map(|(key, _)| key);
    [ACKS, BATCH_SIZE, BUFFER, CODEC, IDEMPOTENCE, IN_FLIGHT, LINGER, &[CLIENT_ID, RETRIES], &fixed]
        .concat()
}

/// What flags or a file have said of the producers.
#[derive(Debug, Default)]
pub(super) struct Wishes {
    pub(super) acks: Option<&'static str>,
    pub(super) linger: Option<Duration>,
    pub(super) codec: Option<Codec>,
    pub(super) producers: Producers,
}

#[derive(Default)]
pub(super) struct ProducerFile {
    pub(super) settings: BTreeMap<String, Setting>,
    /// What was not applied, for the screen, and the same with its line and the reason.
    pub(super) unapplied: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl ProducerFile {
    /// Adds what the flags left open.
    pub(super) fn complete(&mut self, wishes: &mut Wishes) {
        let Wishes { acks, linger, codec, producers } = wishes;
        if acks.is_none() && self.get(ACKS).is_some_and(|(_, setting)| setting.value == "0") {
            self.refuse(ACKS, "a verdict times acknowledgements, so 1 is used");
            *acks = Some("1");
        }
        self.read(ACKS, acks, read_acks);
        self.read(LINGER, linger, |text| match text.parse::<f64>() {
            Ok(ms @ 0.0..=LINGER_MS_MAX) => Ok(Duration::from_micros((1e3 * ms).round() as u64)),
            _ => Err("must be a number of milliseconds".to_owned()),
        });
        self.read(CODEC, codec, read_codec);
        self.read(BUFFER, &mut producers.buffer_bytes, |text| whole(text, 1 << 10..=1 << 40));
        if self
            .read(BATCH_SIZE, &mut producers.batch_bytes, |text| whole(text, 0..=i32::MAX as u64))
        {
            self.limit_batch(&mut producers.batch_bytes);
        }
        let has_window = self.read(IN_FLIGHT, &mut producers.in_flight, |text| {
            whole(text, 1..=i32::MAX as u64).map(|count| count.min(65_536) as u32)
        });

        // As in Java, idempotence gives way to the settings that exclude it.
        let never_retries = self.settings.get(RETRIES).is_some_and(|setting| setting.value == "0");
        let is_excluded = never_retries
            || *acks == Some("1")
            || (has_window && producers.in_flight > Some(JAVA_IN_FLIGHT));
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
        if never_retries {
            self.refuse(&[RETRIES], "a verdict retries until its run ends");
        }
        if producers.client_id.is_none() {
            self.refuse(
                &[CLIENT_ID],
                "the load would share your producers' quota; --client-id sets one",
            );
        }
        for (key, value) in FIXED {
            if self
                .settings
                .get(key)
                .is_some_and(|setting| !setting.value.eq_ignore_ascii_case(value))
            {
                self.refuse(&[key], "a verdict has Java's default");
            }
        }
    }

    /// The smallest batch holds one record, as under `batch.size=0`.
    fn limit_batch(&mut self, batch_bytes: &mut Option<u64>) {
        if *batch_bytes > Some(*BATCH_BYTES.end()) {
            self.refuse(BATCH_SIZE, "the largest, 1MiB, is used");
        }
        *batch_bytes =
            batch_bytes.map(|bytes| bytes.clamp(*BATCH_BYTES.start(), *BATCH_BYTES.end()));
    }

    fn get(&self, names: &[&str]) -> Option<(&String, &Setting)> {
        names.iter().find_map(|name| self.settings.get_key_value(*name))
    }

    /// Sets `wish` from the file unless a flag has. Returns whether it did.
    fn read<T>(
        &mut self,
        names: &[&str],
        wish: &mut Option<T>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> bool {
        let (None, Some((_, setting))) = (&wish, self.get(names)) else { return false };
        match parse(&setting.value) {
            Ok(value) => *wish = Some(value),
            Err(_) if setting.value.contains("${") => {
                self.refuse(names, "its placeholder is unresolved")
            }
            Err(allowed) => self.refuse(names, &allowed),
        }
        wish.is_some()
    }

    fn refuse(&mut self, names: &[&str], reason: &str) {
        let Some((key, Setting { origin, value })) = self.get(names) else { return };
        let shown = value.escape_debug().to_string();
        let note = format!("{origin} = {shown}: not used: {reason}");
        let is_name = key.ends_with(".id") || shown.len() > SHOWN_MAX;
        self.unapplied.push(if is_name { key.clone() } else { format!("{key}={shown}") });
        self.notes.push(note);
    }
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

    /// A file `f` with a line for each word of `text`.
    pub(in crate::cli::survey) fn settings(text: &str) -> BTreeMap<String, Setting> {
        let entry = |(pair, line): (&str, u32)| {
            let (key, value) = pair.split_once('=').unwrap();
            (
                key.to_owned(),
                Setting { origin: format!("f:{line}: {key}"), value: value.to_owned() },
            )
        };
        text.split(' ').zip(1..).map(entry).collect()
    }

    fn read(text: &str, mut wishes: Wishes) -> (Wishes, ProducerFile) {
        let mut file = ProducerFile { settings: settings(text), ..ProducerFile::default() };
        assert!(file.settings.keys().all(|key| keys().contains(&key.as_str())));
        file.complete(&mut wishes);
        (wishes, file)
    }

    #[test]
    fn the_file_gives_what_the_flags_leave_open() {
        let text =
            "acks=-1 batch.size=0 queue.buffering.max.ms=0.5 compression.type=LZ4 max.in.flight=9";
        let (Wishes { acks, linger, codec, producers }, file) = read(text, Wishes::default());
        assert_eq!(
            (acks, linger, codec),
            (Some("all"), Some(Duration::from_micros(500)), Some(Codec::Lz4))
        );
        assert_eq!(
            (producers.batch_bytes, producers.in_flight, producers.idempotent),
            (Some(128), Some(9), Some(false))
        );
        assert_eq!(file.notes, [""; 0]);
        let flags = Wishes { acks: Some("all"), codec: Some(Codec::None), ..Wishes::default() };
        let (wishes, file) = read("acks=0 compression.type=lz4", flags);
        assert_eq!(
            (wishes.acks, wishes.codec, file.notes.len()),
            (Some("all"), Some(Codec::None), 0)
        );
    }

    #[test]
    fn what_cannot_be_applied_is_named_and_a_client_id_is_never_taken() {
        let named = "acks=0 linger.ms=${L} compression.type=brotli batch.size=9999999 enable.idempotence=true client.id";
        let (wishes, file) =
            read(&format!("{named}=orders max.request.size=1048576"), Wishes::default());
        assert_eq!(file.unapplied.join(" "), named);
        assert_eq!(file.notes[1], "f:2: linger.ms = ${L}: not used: its placeholder is unresolved");
        let nearest = Producers {
            batch_bytes: Some(1 << 20),
            idempotent: Some(false),
            ..Producers::default()
        };
        assert_eq!((wishes.acks, wishes.producers), (Some("1"), nearest));
    }

    #[test]
    fn idempotence_allows_up_to_five_requests_in_flight() {
        let is_off = |text| read(text, Wishes::default()).0.producers.idempotent == Some(false);
        assert_eq!(["max.in.flight=5", "max.in.flight=6"].map(is_off), [false, true]);
    }
}
