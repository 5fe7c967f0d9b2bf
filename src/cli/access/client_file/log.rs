//! Finds the settings that Java producers log when they start.
//!
//! Each writes `ProducerConfig values:`, and then a tab and `key = value` on a line for each key, in
//! alphabetical order. Collectors put a prefix before each line, or escape the block into one line.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use super::ClientFile;
use super::application::{Application, Producer, merged};
use crate::cli::access::Setting;
use crate::cli::access::properties::{as_text, is_of_connection};
use crate::config::files::{self, FILE_BYTES_MAX};
use crate::config::setup::keys::{Key, Role};
use crate::config::workload::Client;

const BYTES_MAX: u64 = 256 << 20;
/// A block on one line takes about 5 KiB, so a longer line than this is something else.
const LINE_BYTES_MAX: usize = 64 << 10;
const BLOCKS_MAX: usize = 10_000;
/// So many lines of other threads or processes may stand between two keys of a block.
const GAP_LINES_MAX: usize = 100;
/// A message lists so many kinds of producers, and so many producers of each.
const KINDS_SHOWN: usize = 20;
const NAMES_SHOWN: usize = 8;

/// The heading of any client's block ends so.
const HEADING: &str = "Config values:";
const LAST_KEY: &str = "value.serializer";
const CLIENT_ID: &str = "client.id";

/// It matches colours, and what JSON at any depth and syslog make of control characters and of `=`.
static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
    let colour = r"(?:\x1b|\\+u001[bB])\[[0-9;]*m";
    let pattern = format!(
        r"{colour}|(?<equals>\\+u003[dD])|(?<end>\\+(?:[nrt\x22]|u000[9aAdD]|u2028)|#01[125])"
    );
    Regex::new(&pattern).expect("a valid pattern")
});
/// It matches a line that begins with a time and goes on with a level.
static EVENT: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^([^\s=][^=]{0,60})?\d\d:\d\d:\d\d[^=]*\b(DEBUG|INFO|WARN|ERROR)\b";
    Regex::new(pattern).expect("a valid pattern")
});

/// The text of a client's file. Only a log may be larger than other configuration files.
pub(in crate::cli::access) fn text_or_log(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let length = File::open(file)?.take(BYTES_MAX).read_to_end(&mut bytes)? as u64;
    let text = (length < BYTES_MAX).then(|| as_text(files::decoded(bytes)));
    text.filter(|text| length <= FILE_BYTES_MAX || is_log(text)).ok_or_else(|| {
        io::Error::other(format!(
            "must be at most {} MiB, or a log of less than {} MiB; \
             `grep -A 150 'ProducerConfig values'` shortens one",
            FILE_BYTES_MAX >> 20,
            BYTES_MAX >> 20
        ))
    })
}

pub(super) fn is_log(text: &str) -> bool {
    let lines = || text.lines().filter(|line| !line.trim_start().starts_with(['#', '!']));
    let has_heading =
        |line: &str| line.split_once(HEADING).is_some_and(|(before, _)| !before.contains(" # "));
    lines().any(has_heading)
        || is_bare_block(text)
        || lines().take(50).any(|line| line.len() < 1_000 && EVENT.is_match(line))
}

/// Whether `text` is a block without its heading. Once somebody has added a setting or a login, it is
/// a properties file.
fn is_bare_block(text: &str) -> bool {
    let is_as_logged = |line: &str| match line.split_once(" =") {
        Some((key, value)) if key.ends_with(".password") || key.ends_with(".jaas.config") => {
            ["null", "[hidden]"].contains(&value.trim())
        }
        found => found.is_some() || !line.contains('='),
    };
    text.contains(".serializer = class ")
        && !text.contains(HEADING)
        && text.lines().all(is_as_logged)
}

/// One producer's block.
#[derive(Default)]
pub(super) struct Block {
    file: String,
    line: usize,
    /// It has every applied key of the block, and the others unless they are at their default.
    producer: Producer,
    /// Whether it has a key that nobody keeps who shortens a block by hand.
    is_verbatim: bool,
    /// Whether it has two values for one key.
    is_mixed: bool,
}

impl Block {
    fn add(&mut self, line: usize, key: &Key, value: &str) {
        let name = key.names[0];
        self.is_verbatim |= name == "connections.max.idle.ms";
        let value = value.strip_prefix("class ").unwrap_or(value);
        let value =
            value.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(value);
        let is_default = ["null", "hidden", key.default.trim_start_matches("class ")]
            .contains(&value)
            || (value.is_empty() && key.role != Role::Connection)
            || value.ends_with(".internals.DefaultPartitioner");
        let is_kept = key.role == Role::Applied || name == "sasl.mechanism" || !is_default;
        if is_kept && key.role != Role::Harmless && value != "null" {
            let setting =
                Setting::new(&format!("{}:{line}", self.file), Some(name), value.to_owned());
            let earlier = self.producer.settings.insert(name.to_owned(), setting);
            self.is_mixed |= earlier.is_some_and(|earlier| earlier.value != value);
        }
    }

    fn client_id(&self) -> &str {
        self.producer.settings.get(CLIENT_ID).map_or("", |setting| &setting.value)
    }

    /// It tells producers with the same client id apart.
    fn long_name(&self) -> String {
        format!("{}@{}", self.client_id(), self.line)
    }

    fn missing(&self) -> Vec<&'static str> {
        names(Role::Applied).filter(|name| !self.producer.settings.contains_key(*name)).collect()
    }

    fn is_broken(&self) -> bool {
        let missing = self.missing();
        self.is_mixed || missing.contains(&"linger.ms") || (self.is_verbatim && !missing.is_empty())
    }

    /// All that can change the load, in words. Producers of one kind have the same.
    fn kind(&self) -> Vec<String> {
        let keys =
            names(Role::Applied).chain(names(Role::Unmodelled)).filter(|name| *name != CLIENT_ID);
        let pairs = keys.filter_map(|name| match self.producer.settings.get(name)?.shown_value() {
            Some(_) if name != "transactional.id" => {
                Some(format!("{name}={}", self.producer.value(name)))
            }
            _ => Some(name.to_owned()),
        });
        pairs.chain(self.is_broken().then(|| "incomplete".to_owned())).collect()
    }
}

fn names(role: Role) -> impl Iterator<Item = &'static str> {
    Client::Java.keys().iter().filter(move |key| key.role == role).map(|key| key.names[0])
}

/// The result has only the connection until a producer is chosen.
pub(super) fn read(file: &str, text: &str) -> Result<ClientFile, String> {
    let logged = blocks(file, text)?;
    if logged.is_empty() {
        return Err(format!(
            "{file}: this log has no `ProducerConfig values:`. A producer logs them at level INFO of \
             org.apache.kafka when it is created, which may be at its first record"
        ));
    }
    let mut settings = merged(&Vec::from_iter(logged.iter().map(|block| &block.producer)));
    settings.retain(|name, _| is_of_connection(name));
    if !settings.get("security.protocol").is_some_and(|it| it.value.starts_with("SASL")) {
        settings.remove("sasl.mechanism");
    }
    let application = Application { logged, ..Application::default() };
    Ok(ClientFile { client: Some(Client::Java), settings, application: Some(application) })
}

fn blocks(file: &str, text: &str) -> Result<Vec<Block>, String> {
    let begin = |line| Block { file: file.to_owned(), line, ..Block::default() };
    let is_bare = is_bare_block(text);
    let mut all = Vec::from_iter(is_bare.then(|| begin(1)));
    // The last block takes keys up to this line.
    let mut open_until = if is_bare { GAP_LINES_MAX } else { 0 };
    for (line, number) in text.lines().zip(1..) {
        if line.len() > LINE_BYTES_MAX
            || (number > open_until && !line.contains("ProducerConfig values:"))
        {
            continue;
        }
        for piece in unescaped(line).split(['\t', '\r', '"', '\u{2028}']) {
            if let Some((before, _)) = piece.split_once(HEADING) {
                let is_producer = before.rsplit(|letter: char| !letter.is_alphanumeric()).next()
                    == Some("Producer");
                all.extend(is_producer.then(|| begin(number)));
                open_until = if is_producer { number + GAP_LINES_MAX } else { 0 };
            } else if let Some(block) = all.last_mut().filter(|_| number <= open_until)
                && let Some((key, value)) = entry(piece)
            {
                block.add(number, key, value);
                open_until = if key.names[0] == LAST_KEY { 0 } else { number + GAP_LINES_MAX };
            }
        }
        if all.len() > BLOCKS_MAX {
            return Err(format!(
                "{file}:{number}: must have at most {BLOCKS_MAX} producers; give a part of the log"
            ));
        }
    }
    Ok(all)
}

/// `line` without colours, and with a tab for each escaped control character or quote.
fn unescaped(line: &str) -> Cow<'_, str> {
    if !line.contains(['\\', '#', '\x1b']) {
        return Cow::Borrowed(line);
    }
    ESCAPE.replace_all(line, |found: &Captures<'_>| {
        match (found.name("equals"), found.name("end")) {
            (Some(_), _) => "=",
            (_, Some(_)) => "\t",
            _ => "",
        }
    })
}

/// Reads `PREFIX key = value`.
fn entry(piece: &str) -> Option<(&'static Key, &str)> {
    let (before, value) = piece.split_once(" =")?;
    let name = before.rsplit([' ', '\u{a0}', '|', ':', ']', '>', '-']).next()?;
    Some((Client::Java.key(name)?, value.trim()))
}

/// The settings of the load, from the producer that is `wanted` or from all if they are of one kind.
pub(super) fn choose(
    application: &mut Application,
    wanted: Option<&str>,
) -> Result<BTreeMap<String, Setting>, String> {
    let all = Vec::from_iter(&application.logged);
    let file = all.first().map_or("", |block| &block.file);
    let mut chosen = all.clone();
    chosen.retain(|block| {
        wanted.is_none_or(|name| name == block.client_id() || name == block.long_name())
    });
    let Some(block) = chosen.last() else {
        let name = wanted.unwrap_or_default().escape_debug();
        return Err(format!(
            "--logged-producer {name}: must be a producer of {file}:{}",
            listing(&all)
        ));
    };
    let kind = block.kind();
    if chosen.iter().any(|other| other.kind() != kind) {
        return Err(format!(
            "{file}: its producers differ; choose one with --logged-producer CLIENT_ID:{}",
            listing(&chosen)
        ));
    }
    let (place, missing) = (format!("{file}:{}", block.line), block.missing().join(", "));
    if block.is_broken() {
        let problem = match block.is_mixed {
            true => "has two values for a key".to_owned(),
            false => format!("lacks {missing}"),
        };
        return Err(format!(
            "{place}: this block {problem}; give all its lines up to {LAST_KEY}, from the log of one process"
        ));
    }
    let mut settings = block.producer.settings.clone();
    // Kafka and the frameworks make up such ids as `producer-1`.
    settings.retain(|name, setting| match name.as_str() {
        CLIENT_ID => wanted.is_none() && !setting.value.contains("producer"),
        _ => Client::Java.key(name).is_some_and(|key| key.role != Role::Connection),
    });
    let is_idempotent = settings.get("enable.idempotence").is_some_and(|it| it.value == "true");
    if let Some(acks) = settings.get_mut("acks").filter(|acks| is_idempotent && acks.value == "1") {
        acks.doubt = Some("it contradicts enable.idempotence, as in old clients".to_owned());
    }
    if !missing.is_empty() {
        application
            .notes
            .push(format!("{place}: this block lacks {missing}, which get their defaults"));
    }
    Ok(settings)
}

/// A line for each kind of producer, with their names and what sets them apart.
fn listing(blocks: &[&Block]) -> String {
    let mut kinds = BTreeMap::<Vec<String>, BTreeMap<&str, &Block>>::new();
    for block in blocks {
        kinds.entry(block.kind()).or_default().insert(block.client_id(), block);
    }
    let name = |block: &&Block| {
        let id = block.client_id();
        let is_unique =
            !id.is_empty() && kinds.values().filter(|kind| kind.contains_key(id)).count() == 1;
        let name = if is_unique { id.to_owned() } else { block.long_name() };
        name.escape_debug().to_string()
    };
    let more =
        |count: usize, shown: usize| (count > shown).then(|| format!("and {} more", count - shown));
    let lines = kinds.iter().take(KINDS_SHOWN).map(|(pairs, members)| {
        let names =
            members.values().take(NAMES_SHOWN).map(name).chain(more(members.len(), NAMES_SHOWN));
        let names = Vec::from_iter(names).join(", ");
        let own = pairs.iter().filter(|pair| !kinds.keys().all(|other| other.contains(pair)));
        let own = Vec::from_iter(own.cloned()).join(" ");
        if own.is_empty() { names } else { format!("{names} ({own})") }
    });
    lines.chain(more(kinds.len(), KINDS_SHOWN)).flat_map(|line| ["\n  ".to_owned(), line]).collect()
}
