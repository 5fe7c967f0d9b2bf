//! Finds the settings that Java producers log when they start.
//!
//! Each producer logs a *block*: the heading `ProducerConfig values:`, then one line per key with a
//! tab and `key = value`. The keys are in alphabetical order, except in some clients before Kafka
//! 0.11. Log collectors may put a prefix before each line, or escape the block into one line.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use super::application::{Application, merged};
use super::logged_block::{Block, CLIENT_ID, Override};
use super::properties::is_connection_key;
use super::{ClientFile, Setting, is_known};
use crate::config::files::{self, FILE_BYTES_MAX};
use crate::config::secrets;
use crate::config::setup::keys::{Key, Role};
use crate::config::workload::Client;

/// The size in bytes from which a log is refused. The whole log is read into memory.
const BYTES_MAX: u64 = 256 << 20;
/// The length in bytes above which a log line is skipped. Even a producer's whole `ProducerConfig
/// values:` block, escaped into one line, takes only about 5 KiB.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The maximum number of `ProducerConfig values:` blocks in one log.
const BLOCKS_MAX: usize = 10_000;
/// The maximum number of lines from other threads or processes between two keys of one
/// `ProducerConfig values:` block.
const GAP_LINES_MAX: usize = 100;
/// The number of most recent `ProducerConfig values:` blocks that an `Overriding the default` line
/// is matched against. Other threads may log blocks between a producer's block and that line.
const CONCURRENT_BLOCKS_MAX: usize = 32;
/// The maximum number of distinct producer configurations that a message lists. `NAMES_SHOWN`
/// limits the producers named for each.
const KINDS_SHOWN: usize = 20;
const NAMES_SHOWN: usize = 8;

/// The end of the heading above the logged settings of any Kafka client, such as a producer or a
/// consumer.
const HEADING: &str = "Config values:";
/// Explains when a producer logs its settings, for errors about a log that lacks them.
pub(super) const WHEN_LOGGED: &str = "A Java producer logs that block at level INFO of org.apache.kafka \
    when it is created, which may be at its first record; a rotated log has lost it until the next restart";

/// Matches ANSI colour codes, and the escapes that syslog and JSON (nested to any depth) write for
/// control characters, quotes and `=`.
static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
    let colour = r"(?:\x1b|\\+u001[bB])\[[0-9;]*m";
    let pattern = format!(
        r"{colour}|(?<equals>\\+u003[dD])|(?<end>\\+(?:[nrt\x22]|u000[9aAdD]|u2028)|#01[125])"
    );
    Regex::new(&pattern).expect("a valid pattern")
});
/// Matches the underscores with which a filter against log forging replaces the line ends and tabs
/// in a producer's logged settings. Underscores inside a value do not match, because neither a key
/// nor the end of the message follows them.
static UNDERSCORES: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"_+(?<next>[a-z][a-z0-9.]* =|[\t\x22]|\s*$)").expect("a valid pattern")
});
/// Matches a typical log line: a time of day near the start, followed by a log level.
static EVENT: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^([^\s=][^=]{0,60})?\d\d:\d\d:\d\d[^=]*\b(DEBUG|INFO|WARN|ERROR)\b";
    Regex::new(pattern).expect("a valid pattern")
});

/// Reads a client's configuration file or log. Only a log may exceed the size limit of
/// configuration files.
pub(super) fn read_file_or_log(file: &Path) -> io::Result<Vec<u8>> {
    let too_large = || {
        io::Error::other(format!(
            "must be at most {} MiB, or a log with `ProducerConfig values:` of less than {} MiB; \
             `grep -A 150 'ProducerConfig values'` shortens one",
            FILE_BYTES_MAX >> 20,
            BYTES_MAX >> 20
        ))
    };
    let opened = File::open(file)?;
    // A pipe reports a size of 0, so the limit is checked again after reading.
    let size = opened.metadata()?.len();
    if size >= BYTES_MAX {
        return Err(too_large());
    }
    let mut bytes = Vec::with_capacity(size as usize);
    let length = opened.take(BYTES_MAX).read_to_end(&mut bytes)? as u64;
    let fits = length <= FILE_BYTES_MAX || (length < BYTES_MAX && is_log(&files::decode(&bytes).0));
    if fits { Ok(bytes) } else { Err(too_large()) }
}

pub(super) fn is_log(text: &str) -> bool {
    let lines = || text.lines().filter(|line| !line.trim_start().starts_with(['#', '!']));
    let has_heading =
        |line: &str| line.split_once(HEADING).is_some_and(|(before, _)| !before.contains(" # "));
    lines().any(has_heading)
        || is_bare_block(text)
        || lines().take(50).any(|line| line.len() < 1_000 && EVENT.is_match(line))
}

/// Returns whether `text` has a producer's logged settings without the heading `ProducerConfig
/// values:`, as happens when a log is rotated in the middle of them.
fn is_bare_block(text: &str) -> bool {
    text.contains(".serializer = class ") && !text.contains(HEADING) && is_unedited(text)
}

/// Returns whether `text` is unedited log output with the `ssl.truststore.password` line, which is
/// near the end of any client's logged settings.
pub(super) fn has_end_of_block(text: &str) -> bool {
    let lines = ["ssl.truststore.password = null", "ssl.truststore.password = [hidden]"];
    lines.iter().any(|line| text.contains(line)) && is_unedited(text)
}

/// Returns whether `text` looks like unedited log lines. Once a user has added a setting or filled
/// in a password, the text is treated as a properties file.
fn is_unedited(text: &str) -> bool {
    text.lines().all(|line| match (line.split_once(" ="), line.split_once('=')) {
        (Some((key, value)), _) if key.ends_with(".password") || key.ends_with(".jaas.config") => {
            ["null", "[hidden]"].contains(&value.trim())
        }
        (None, Some((key, value))) => {
            // Unlike a property, a log line has several words before its first `=`, or several
            // `key=value` pairs.
            let has_several_pairs = value.split_whitespace().skip(1).any(|word| word.contains('='));
            let key = key.trim_start();
            let is_comment = key.starts_with(['#', '!']);
            !is_comment && !is_known(key) && (!secrets::is_name(key) || has_several_pairs)
        }
        _ => true,
    })
}

/// Returns the error message for a log that has no `ProducerConfig values:` block.
pub(super) fn without_block(file: &str) -> String {
    format!("{file}: this log has no `ProducerConfig values:`. {WHEN_LOGGED}")
}

/// Parses the `ProducerConfig values:` blocks in a log. The result holds only the connection
/// settings until `choose_producer` selects a producer.
pub(super) fn read(file: &str, text: &str) -> Result<ClientFile, String> {
    let logged = blocks(file, text)?;
    if logged.is_empty() {
        return Err(without_block(file));
    }
    let producers: Vec<_> = logged.iter().map(|block| &block.producer).collect();
    let mut settings = merged(&producers);
    settings.retain(|name, _| is_connection_key(name));
    if !settings.get("security.protocol").is_some_and(|protocol| protocol.value.starts_with("SASL"))
    {
        settings.remove("sasl.mechanism");
    }
    let application = Application { logged, ..Application::default() };
    Ok(ClientFile::of_application(settings, application))
}

fn blocks(file: &str, text: &str) -> Result<Vec<Block>, String> {
    let is_bare = is_bare_block(text);
    let mut all = if is_bare { vec![Block::new(file, 1)] } else { Vec::new() };
    // The last line number at which a key is still added to the most recent `ProducerConfig
    // values:` block.
    let mut open_until = if is_bare { GAP_LINES_MAX } else { 0 };
    for (line, number) in text.lines().zip(1..) {
        if line.len() > LINE_BYTES_MAX {
            continue;
        }
        if let Some(change) = Override::announced_in(line) {
            for block in all.iter_mut().rev().take(CONCURRENT_BLOCKS_MAX) {
                if block.apply(number, change) {
                    break;
                }
            }
        }
        if number > open_until && !line.contains("ProducerConfig values:") {
            continue;
        }
        for piece in unescaped(line).split(['\t', '\r', '"', '\u{2028}']) {
            if let Some((before, _)) = piece.split_once(HEADING) {
                let is_producer = before.rsplit(|letter: char| !letter.is_alphanumeric()).next()
                    == Some("Producer");
                all.extend(is_producer.then(|| Block::new(file, number)));
                open_until = if is_producer { number + GAP_LINES_MAX } else { 0 };
            } else if let Some(block) = all.last_mut().filter(|_| number <= open_until) {
                let found = entry(piece);
                if let Some((key, value)) = found {
                    block.add(number, key, value);
                }
                open_until = match (block.has_last_key, block.knows_idempotence) {
                    (false, _) if found.is_some() => number + GAP_LINES_MAX,
                    (true, true) => 0,
                    // Clients before Kafka 0.11 log their keys in any order, so the block stays
                    // open until a line has no key.
                    (true, false) if piece.contains(" =") => number + 1,
                    _ => open_until,
                };
            }
        }
        if all.len() > BLOCKS_MAX {
            return Err(format!(
                "{file}:{number}: must have at most {BLOCKS_MAX} producers; give a part of the log"
            ));
        }
    }
    all.iter_mut().for_each(Block::finish);
    Ok(all)
}

/// Returns `line` without colours, and with a tab for each quote or control character that was escaped
/// or replaced by an underscore.
fn unescaped(line: &str) -> Cow<'_, str> {
    let replacement = |found: &Captures<'_>| match (found.name("equals"), found.name("end")) {
        (Some(_), _) => "=",
        (_, Some(_)) => "\t",
        _ => "",
    };
    let line = match line.contains(['\\', '#', '\x1b']) {
        true => ESCAPE.replace_all(line, replacement),
        false => Cow::Borrowed(line),
    };
    match line.split_once(HEADING).is_some_and(|(_, rest)| rest.trim_start().starts_with('_')) {
        true => Cow::Owned(UNDERSCORES.replace_all(&line, "\t${next}").into_owned()),
        false => line,
    }
}

/// Parses `PREFIX key = value` into the key and the value. Returns `None` unless the key is one of
/// the Java producer's.
fn entry(piece: &str) -> Option<(&'static Key, &str)> {
    let (before, value) = piece.split_once(" =")?;
    let name = before.rsplit([' ', '\u{a0}', '|', ':', ']', '>', '-']).next()?;
    Some((Client::Java.key(name)?, value.trim()))
}

/// Returns the settings, except those of the connection, of the logged producer named `wanted`.
/// Without a name, all logged producers must have the same configuration.
pub(super) fn choose(
    application: &mut Application,
    wanted: Option<&str>,
) -> Result<BTreeMap<String, Setting>, String> {
    let all: Vec<&Block> = application.logged.iter().collect();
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
    block.check()?;
    let mut settings = block.producer.settings.clone();
    // Drop the connection settings. Also drop the client id if Kafka or a framework seems to have
    // generated it, such as `producer-1`, or if the user named it in order to select this producer.
    settings.retain(|name, setting| match name.as_str() {
        CLIENT_ID => wanted.is_none() && !setting.value.contains("producer"),
        _ => Client::Java.key(name).is_some_and(|key| key.role != Role::Connection),
    });
    if !missing.is_empty() {
        application
            .notes
            .push(format!("{place}: this block lacks {missing}, which get their defaults"));
    }
    Ok(settings)
}

/// Returns a line for each distinct configuration among `blocks`, with the producers' names and the
/// settings that distinguish it.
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
        let names = names.collect::<Vec<_>>().join(", ");
        let own = pairs.iter().filter(|pair| !kinds.keys().all(|other| other.contains(pair)));
        let own = own.cloned().collect::<Vec<_>>().join(" ");
        if own.is_empty() { names } else { format!("{names} ({own})") }
    });
    lines.chain(more(kinds.len(), KINDS_SHOWN)).flat_map(|line| ["\n  ".to_owned(), line]).collect()
}
