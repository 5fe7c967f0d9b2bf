//! Reads paths and small text files as people write them: with `~`, byte order marks, UTF-16 and
//! pasted invisible characters.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The size limit of a configuration file, in bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

/// Returns `path` with a leading `~/` replaced by the home directory.
pub(crate) fn expand_home(path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    let below_home = path.strip_prefix("~").ok();
    let expanded = below_home.and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    expanded.unwrap_or_else(|| path.to_owned())
}

/// Reads a configuration file, and strips its byte order mark. UTF-16, which PowerShell writes, is
/// converted to UTF-8; anything else is returned unchanged.
pub(crate) fn read_text(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let limit = format!("must be at most {} MiB", FILE_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, limit));
    }
    Ok(decoded(bytes))
}

/// Strips the byte order mark and converts UTF-16 as [`read_text`] does, for bytes that have
/// already been read.
pub(crate) fn decoded(bytes: Vec<u8>) -> Vec<u8> {
    let decoded = match &bytes[..] {
        [0xef, 0xbb, 0xbf, rest @ ..] => Some(rest.to_vec()),
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => None,
    };
    decoded.unwrap_or(bytes)
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<Vec<u8>> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).ok().map(String::into_bytes)
}

/// Returns whether `letter` looks like a space, or like nothing, but separates nothing in TOML or
/// YAML. Such characters come with text that is copied from a web page.
pub(super) fn is_odd_space(letter: char) -> bool {
    !letter.is_ascii()
        && (letter.is_whitespace() || matches!(letter, '\u{200b}' | '\u{2060}' | '\u{feff}'))
}

/// Returns the byte position of the first [odd space](is_odd_space) in `text`, and a message that
/// says how to fix it.
pub(super) fn odd_space(text: &str) -> Option<(usize, String)> {
    let (position, letter) = text.char_indices().find(|(_, letter)| is_odd_space(*letter))?;
    let name = match letter {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
        _ => "an invisible character",
    };
    Some((
        position,
        format!("{name} (U+{:04X}): delete it, or type an ordinary space", u32::from(letter)),
    ))
}
