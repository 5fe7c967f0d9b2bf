//! Finds the records in a payload file: lines, JSON documents, or the files of a directory.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use serde::de::IgnoredAny;

use super::Samples;
use crate::config::files;

/// Only so much of the samples is used.
const BYTES_MAX: usize = 64 << 20;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const CONTAINERS: [(&[u8], &str); 7] = [
    (b"Obj\x01", "an Avro container"),
    (b"PAR1\x15", "a Parquet file"),
    (b"PK\x03\x04", "a zip archive"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"\x04\x22\x4d\x18", "compressed with lz4"),
    (b"\xfd7zXZ", "compressed with xz"),
    (b"BZh91AY", "compressed with bzip2"),
];
const ALLOWED: &str = "must be lines of text or JSON documents, plain or in gzip, or a directory with a file for each record";

pub(super) fn read(path: &Path) -> Result<Samples, String> {
    let unreadable = |error: io::Error| format!("cannot be read: {error}");
    if path.is_dir() {
        return Samples::of(
            "file",
            &mut read_directory(path).map_err(unreadable)?.iter().map(Vec::as_slice),
        );
    }
    parse(File::open(path).and_then(unpacked).map_err(unreadable)?)
}

fn at_most(reader: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(limit as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unpacked(mut file: File) -> io::Result<Vec<u8>> {
    let head = at_most(&mut file, GZIP_MAGIC.len())?;
    let whole = head.chain(file);
    if head == GZIP_MAGIC {
        at_most(MultiGzDecoder::new(whole), BYTES_MAX)
    } else {
        at_most(whole, BYTES_MAX)
    }
}

/// Hidden files are left out.
fn read_directory(directory: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut values = Vec::new();
    let mut total_bytes = 0;
    for path in entries.iter().map(fs::DirEntry::path) {
        if !path.is_file() {
            return Err(io::Error::other(format!(
                "{} must be a file with one record",
                path.display()
            )));
        }
        let value = at_most(File::open(path)?, BYTES_MAX)?;
        total_bytes += value.len();
        if total_bytes > BYTES_MAX {
            break;
        }
        values.push(value);
    }
    Ok(values)
}

fn parse(bytes: Vec<u8>) -> Result<Samples, String> {
    let is_truncated = bytes.len() == BYTES_MAX;
    let mut text = files::decoded(bytes);
    if let Some(kind) = unreadable_kind(&text) {
        return Err(format!("is {kind}: {ALLOWED}"));
    }
    if is_json(&text) {
        return Samples::of(
            "JSON document",
            &mut documents(&text, is_truncated)?.iter().map(Vec::as_slice),
        );
    }
    if is_truncated && let Some(end) = text.iter().rposition(is_line_end) {
        text.truncate(end);
    }
    Samples::of_lines(&text)
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Names a format in which a line feed does not end a record.
fn unreadable_kind(text: &[u8]) -> Option<&'static str> {
    if let Some((_, kind)) = CONTAINERS.iter().find(|(magic, _)| text.starts_with(magic)) {
        return Some(kind);
    }
    // Text may part its fields by a control character or two, as FIX and Hive do.
    let controls = (1..9).chain(14..27).filter(|control| text.contains(control)).count();
    if text.contains(&0) || controls > 3 || (controls > 0 && str::from_utf8(text).is_err()) {
        return Some("binary, or UTF-16 without a byte order mark");
    }
    let is_nested =
        |line: &[u8]| !line.starts_with(b"<") && line.trim_ascii_start().starts_with(b"<");
    (text.starts_with(b"<") && text.split(is_line_end).any(is_nested)).then_some("indented XML")
}

/// The length of the JSON value at the start of `text`.
fn value_bytes(text: &[u8]) -> serde_json::Result<usize> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    values.next().transpose()?;
    Ok(values.byte_offset())
}

/// Whether it is JSON whose lines are not its records.
fn is_json(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let lines = || text.split(is_line_end).map(<[u8]>::trim_ascii);
    let Some(first @ [b'{' | b'[', ..]) = lines().next() else { return false };
    match value_bytes(first) {
        Err(error) => error.is_eof(),
        Ok(length) if length == text.len() => first[0] == b'[',
        Ok(length) => {
            let rest = first[length..].strip_prefix(b",").unwrap_or(&first[length..]);
            (first[0] == b'{' && rest.trim_ascii().starts_with(b"{"))
                || lines().any(|line| line == b"{")
        }
    }
}

/// A file that is one array of objects or strings has them as its records.
fn documents(text: &[u8], is_truncated: bool) -> Result<Vec<Vec<u8>>, String> {
    let mut rest = text.trim_ascii();
    if let Some(inner) = rest.strip_prefix(b"[")
        && matches!(inner.trim_ascii().first(), Some(b'{' | b'"' | b'['))
        && value_bytes(rest).ok().is_none_or(|length| length == rest.len())
    {
        rest = inner.strip_suffix(b"]").unwrap_or(inner);
    }
    let mut all = Vec::new();
    while !rest.trim_ascii().is_empty() {
        let length = match value_bytes(rest) {
            Ok(length) => length,
            Err(error) if is_truncated && error.is_eof() => break,
            Err(error) => {
                return Err(format!(
                    "JSON document {} is invalid ({error}): {ALLOWED}",
                    all.len() + 1
                ));
            }
        };
        all.push(compact(&rest[..length]));
        rest = rest[length..].trim_ascii_start();
        rest = rest.strip_prefix(b",").unwrap_or(rest);
    }
    Ok(all)
}

/// Serialisers send no indentation, and it would flatter compression.
fn compact(document: &[u8]) -> Vec<u8> {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_kept = |byte: &u8| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    };
    document.iter().copied().filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use serde_json::json;

    use super::*;

    #[test]
    fn the_same_records_are_found_however_they_were_saved() {
        let orders = [1, 2, 3]
            .map(|id| json!({"id": id, "note": "a \" quote, é and a backslash \\", "items": [1]}));
        let lines = orders.each_ref().map(ToString::to_string);
        let indented = orders.each_ref().map(|order| format!("{order:#}"));
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(lines.join("\n").as_bytes()).unwrap();
        let marked = format!("\u{feff}{}", lines.join("\r\n"));
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [
            lines.join("\r"),
            lines.concat(),
            marked,
            indented.join("\n"),
            indented.join(",\n").replace('\n', "\r"),
            json!(orders).to_string(),
            format!("{:#}", json!(orders)),
        ];
        let directory = tempfile::tempdir().unwrap();
        for (index, line) in lines.iter().enumerate() {
            fs::write(directory.path().join((9 - index).to_string()), line).unwrap();
        }
        let file = directory.path().join(".saved");
        for saved in
            texts.map(String::into_bytes).into_iter().chain([utf16, gzip.finish().unwrap()])
        {
            fs::write(&file, &saved).unwrap();
            let [one, other] = [&file, directory.path()].map(|path| read(path).unwrap());
            assert_eq!(
                (one.count(), one.digest()),
                (3, other.digest()),
                "{}",
                saved.escape_ascii()
            );
        }
    }

    #[test]
    fn what_line_feeds_would_cut_into_fragments_is_refused() {
        for (bytes, words) in [
            (&b"Obj\x01\n"[..], "Avro"),
            (b"a\0b\n", "binary"),
            (b"<a>\n  <b/>\n</a>", "XML"),
            (b"{\n}\n{\n \"a\": oops\n}", "document 2 is invalid"),
        ] {
            assert!(parse(bytes.to_vec()).unwrap_err().contains(words), "{words}");
        }
        for start in ["[2027-01-01] ", "[1] ", "{main} ", "8=FIX\x01"] {
            let log = format!("{start}a line of a log that is long enough\n").repeat(4);
            let samples = parse(log.into_bytes()).unwrap();
            assert_eq!((samples.count(), samples.distinct_bytes), (4, samples.mean_bytes()));
        }
    }
}
