//! Finds the records in a payload file: lines, JSON documents, or the files of a directory.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use serde::de::IgnoredAny;

use super::Samples;
use crate::config::files;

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
/// The extensions of compressed files that are not unpacked.
const PACKED: [&str; 6] = ["bz2", "lz4", "tgz", "xz", "zip", "zst"];
const ALLOWED: &str = "must be lines of text or JSON documents, plain or in gzip, or a directory with a file for each record";

pub(super) fn read(path: &Path) -> Result<Samples, String> {
    if path.is_dir() {
        return read_directory(path);
    }
    parse(File::open(path).and_then(|file| unpacked(file, Samples::BYTES_MAX)).map_err(unreadable)?)
}

fn unreadable(error: io::Error) -> String {
    format!("cannot be read: {error}")
}

fn at_most(reader: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(limit as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unpacked(mut file: File, limit: usize) -> io::Result<Vec<u8>> {
    let head = at_most(&mut file, GZIP_MAGIC.len())?;
    let whole = head.chain(file);
    if head == GZIP_MAGIC {
        at_most(MultiGzDecoder::new(whole), limit)
    } else {
        at_most(whole, limit)
    }
}

/// Reads one record from each file in `directory`, skipping hidden files.
fn read_directory(directory: &Path) -> Result<Samples, String> {
    let mut entries: Vec<_> =
        fs::read_dir(directory).and_then(Iterator::collect).map_err(unreadable)?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut values = Vec::new();
    let mut total_bytes = 0;
    let mut packed_count = 0;
    for path in entries.iter().map(fs::DirEntry::path) {
        let value = read_record(&path).map_err(|why| format!("{} {why}", path.display()))?;
        total_bytes += value.len();
        if total_bytes > Samples::BYTES_MAX {
            break;
        }
        packed_count += usize::from(has_ending(&path, &PACKED));
        values.push(value);
    }
    let mut samples = Samples::of("file", &mut values.iter().map(Vec::as_slice))?;
    samples.packed_count = packed_count;
    Ok(samples)
}

fn has_ending(path: &Path, endings: &[&str]) -> bool {
    path.extension()
        .is_some_and(|own| endings.iter().any(|ending| own.eq_ignore_ascii_case(ending)))
}

/// Reads the record in the file at `path`. It is unpacked only if its name says gzip, since an
/// application's record may itself be compressed.
fn read_record(path: &Path) -> Result<Vec<u8>, String> {
    if !path.is_file() {
        return Err("must be a file with one record".to_owned());
    }
    let is_gzip = has_ending(path, &["gz", "gzip"]);
    let read = if is_gzip { unpacked } else { at_most };

    let value = File::open(path)
        .and_then(|file| read(file, Samples::VALUE_BYTES_MAX + 1))
        .map_err(unreadable)?;
    let is_document = |line: &&[u8]| line.starts_with(b"{") && value_bytes(line).is_ok();
    if is_gzip && value.split(|byte| *byte == b'\n').take(2).filter(is_document).count() == 2 {
        return Err(
            "must hold one record; to use files of several records, join them with `cat` and \
             name the result"
                .to_owned(),
        );
    }
    if value.len() > Samples::VALUE_BYTES_MAX {
        return Err("is too large for a record: must be at most 1MiB".to_owned());
    }
    Ok(value)
}

fn parse(bytes: Vec<u8>) -> Result<Samples, String> {
    let is_truncated = bytes.len() == Samples::BYTES_MAX;
    // Records are bytes and need not be UTF-8, so only UTF-16 is converted.
    let mut text = match Encoding::for_bom(&bytes) {
        None => bytes,
        Some((encoding, mark_bytes)) if encoding == UTF_8 => bytes[mark_bytes..].to_vec(),
        Some(_) => files::decode(&bytes).0.into_owned().into_bytes(),
    };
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

/// Returns the name of the format of `text`, if it is one in which a line feed does not end a
/// record.
fn unreadable_kind(text: &[u8]) -> Option<&'static str> {
    if let Some((_, kind)) = CONTAINERS.iter().find(|(magic, _)| text.starts_with(magic)) {
        return Some(kind);
    }
    // Tolerate up to three kinds of control character in UTF-8 text, since formats such as FIX and
    // Hive separate their fields by them.
    let controls = (1..9).chain(14..27).filter(|control| text.contains(control)).count();
    if text.contains(&0) || controls > 3 || (controls > 0 && str::from_utf8(text).is_err()) {
        return Some("binary, or UTF-16 without a byte order mark");
    }
    if text.split(is_line_end).next().is_some_and(|line| line.trim_ascii().ends_with(b"\t{")) {
        return Some("a dump of keys with indented values");
    }
    let is_nested =
        |line: &[u8]| !line.starts_with(b"<") && line.trim_ascii_start().starts_with(b"<");
    (text.starts_with(b"<") && text.split(is_line_end).any(is_nested)).then_some("indented XML")
}

/// Returns the length in bytes of the JSON value at the start of `text`.
fn value_bytes(text: &[u8]) -> serde_json::Result<usize> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    values.next().transpose()?;
    Ok(values.byte_offset())
}

/// Returns whether `text` is JSON whose records must be found by parsing, and not by splitting
/// lines.
fn is_json(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let lines = || text.split(is_line_end).map(<[u8]>::trim_ascii);
    let Some(first @ [b'{' | b'[', ..]) = lines().next() else { return false };
    let has_one_line = first.len() == text.len();
    if has_one_line && items(text).is_some() && !first.contains(&b'\t') {
        return true;
    }
    match value_bytes(first) {
        Err(error) => error.is_eof(),
        Ok(length) if length == text.len() => first[0] == b'[',
        Ok(length) => {
            let rest = &first[length..];
            let next = rest.strip_prefix(b",").unwrap_or(rest).trim_ascii();
            // Do not mistake a key and a value for two documents: Kafka's console consumer prints a
            // key, a tab or another separator, and the value.
            let is_pair = next.len() < rest.len() && value_bytes(next).ok() == Some(next.len());
            let has_key = rest.starts_with(b"\t") || (is_pair && !has_one_line);
            (first[0] == b'{' && next.starts_with(b"{") && !has_key)
                || lines().any(|line| line == b"{")
        }
    }
}

/// Returns the text after the opening bracket, if `text` begins as an array of objects, strings or
/// arrays.
fn items(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b"[")
        .filter(|inner| matches!(inner.trim_ascii().first(), Some(b'{' | b'"' | b'[')))
}

/// Splits `text` into its JSON documents. If it is a single array of objects, strings or arrays,
/// its items are the documents.
fn documents(text: &[u8], is_truncated: bool) -> Result<Vec<Vec<u8>>, String> {
    let mut rest = text.trim_ascii();
    rest = rest.strip_suffix(b",").unwrap_or(rest).trim_ascii();
    if let Some(inner) = items(rest)
        && value_bytes(rest).ok().is_none_or(|length| length == rest.len())
    {
        rest = inner.strip_suffix(b"]").unwrap_or(inner);
    }
    let mut all = Vec::new();
    while !rest.trim_ascii_start().is_empty() && all.len() < Samples::COUNT_MAX {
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

/// Removes the whitespace outside strings from a JSON document. Serialisers send no indentation,
/// and it would overstate the compression ratio.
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
            format!("[{},]", lines.join(",")),
            format!("{},", json!(orders)),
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
    fn a_line_with_a_key_is_one_record() {
        for separator in ["\t", " ", ",", ", ", "|", ":"] {
            let line =
                format!("{}{separator}{}", json!({"id": 1}), json!({"after": "x".repeat(99)}));
            let samples = parse(format!("{line}\n").repeat(3).into_bytes()).unwrap();
            assert_eq!((samples.count(), samples.value(0)), (3, line.as_bytes()));
        }
    }

    #[test]
    fn only_the_gzip_files_of_a_directory_are_unpacked() {
        let directory = tempfile::tempdir().unwrap();
        let create = |name: &str| File::create(directory.path().join(name)).unwrap();
        let mut gzip = flate2::write::GzEncoder::new(create("a.gz"), flate2::Compression::fast());
        gzip.write_all(&[7; 999]).unwrap();
        gzip.finish().unwrap();
        assert_eq!(read(directory.path()).unwrap().value(0), [7; 999]);
        create("b.zst").write_all(&[8; 99]).unwrap();
        let samples = read(directory.path()).unwrap();
        assert_eq!((samples.value(1), samples.packed_count), (&[8; 99][..], 1));
        create("c").set_len(65 << 20).unwrap();
        assert!(read(directory.path()).unwrap_err().contains("/c is too large"));
    }

    #[test]
    fn what_line_feeds_would_cut_into_fragments_is_refused() {
        for (bytes, words) in [
            (&b"Obj\x01\n"[..], "Avro"),
            (b"a\0b\n", "binary"),
            (b"[{},,{}]", "document 2 is invalid"),
            (b"key\t{\n}", "indented values"),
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
