//! Reads paths and small text files as people write them: with `~`, byte order marks, UTF-16 and
//! pasted invisible characters.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The size limit of a configuration file, in bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

/// The problem of a value in which [`decode`] has replaced a byte. It omits the value, which may be
/// a secret.
pub(crate) const UNDECODABLE: &str = "has a byte that is not UTF-8: save the file as UTF-8";

/// Returns `path` with a leading `~/` replaced by the home directory.
pub(crate) fn expand_home(path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    let below_home = path.strip_prefix("~").ok();
    let expanded = below_home.and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    expanded.unwrap_or_else(|| path.to_owned())
}

/// Reads a configuration file, and [decodes](decode) it.
pub(crate) fn read_text(file: &Path) -> io::Result<String> {
    Ok(decode(&read_bytes(file)?).0.into_owned())
}

/// Reads a file of at most [`FILE_BYTES_MAX`] bytes.
pub(crate) fn read_bytes(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let limit = format!("must be at most {} MiB", FILE_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, limit));
    }
    Ok(bytes)
}

/// Decodes `bytes` as UTF-8, or as the UTF-16 that a byte order mark announces. Returns the text
/// without the mark, and whether any malformed bytes were replaced by U+FFFD.
///
/// Such bytes are harmless in a comment or an unused value. The code that uses a value refuses them
/// with [`require_decoded`].
pub(crate) fn decode(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (text, is_malformed)
}

/// Decodes the `bytes` of a properties file as Java does, which is as ISO-8859-1. A byte order mark
/// takes precedence.
pub(crate) fn decode_java_properties(bytes: &[u8]) -> Cow<'_, str> {
    match encoding_rs::Encoding::for_bom(bytes) {
        Some(_) => decode(bytes).0,
        None => encoding_rs::mem::decode_latin1(bytes),
    }
}

/// Fails if `value` has the character with which [`decode`] replaces malformed bytes.
pub(crate) fn require_decoded(value: &str) -> Result<(), &'static str> {
    if value.contains(char::REPLACEMENT_CHARACTER) { Err(UNDECODABLE) } else { Ok(()) }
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

/// Returns `text` as editors may save it: with a byte order mark and CRLF in UTF-8 and in both byte
/// orders of UTF-16, and after a comment in Latin-1.
#[cfg(test)]
pub(crate) fn saved_forms(text: &str) -> [Vec<u8>; 4] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
        [b"# J\xfcrgen's caf\xe9\n", text.as_bytes()].concat(),
    ]
}
