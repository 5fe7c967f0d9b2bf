//! The commit that the program reports in `--version` and in results.
//!
//! The library knows the commit at which it was last compiled. Committing recompiles only the
//! binary, which reads the new commit from git's reflog at compile time and calls [`Head::stamp`].

use std::sync::{LazyLock, OnceLock};

const LIBRARY: &str = env!("ACKMARK_COMMIT");
const DIGITS: usize = 12;
const DIRTY: &str = "-dirty";

static STAMPED: OnceLock<String> = OnceLock::new();

/// The last entry of HEAD's reflog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    commit: [u8; DIGITS],
    /// Whether the entry is a `git reset`, which can move HEAD without changing the files.
    is_reset: bool,
}

impl Head {
    /// Parses the last line of a reflog, whose lines have the form `OLD NEW AUTHOR
    /// TIME<tab>MESSAGE`. Evaluating this in a constant keeps the reflog's author names and
    /// messages out of the binary.
    pub const fn from_reflog(reflog: &[u8]) -> Option<Head> {
        let reflog = reflog.trim_ascii_end();
        let mut start = reflog.len();
        while start > 0 && reflog[start - 1] != b'\n' {
            start -= 1;
        }
        let entry = reflog.split_at(start).1;
        let Some(commit) = after(b' ', entry).first_chunk() else { return None };
        let is_reset = matches!(after(b'\t', entry).first_chunk(), Some(b"reset:"));
        Some(Head { commit: *commit, is_reset })
    }

    /// Sets the git commit that the program reports. It is `described`, the commit that git named
    /// during this build, or else the commit of the reflog entry `head`.
    pub fn stamp(described: Option<&str>, head: Option<Head>) {
        let described = described.filter(|commit| !commit.is_empty()).map(str::to_owned);
        if let Some(commit) = described.or_else(|| head.map(|head| head.describe(LIBRARY))) {
            STAMPED.get_or_init(|| commit);
        }
    }

    /// Returns this commit's abbreviated hash, with `-dirty` if the compiled library may differ
    /// from it. `library` is the commit at which the library was compiled.
    ///
    /// If the library was compiled with uncommitted changes, the result is always `-dirty`, because
    /// the new commit may have left some of them out.
    fn describe(self, library: &str) -> String {
        let commit = String::from_utf8_lossy(&self.commit);
        let is_dirty = library.ends_with(DIRTY) || self.is_reset && !library.starts_with(&*commit);
        format!("{commit}{}", if is_dirty { DIRTY } else { "" })
    }
}

/// Returns the bytes after the first `separator`; empty if there is none.
const fn after(separator: u8, mut bytes: &[u8]) -> &[u8] {
    while let [first, rest @ ..] = bytes {
        bytes = rest;
        if *first == separator {
            break;
        }
    }
    bytes
}

/// Returns the abbreviated commit, with `-dirty` if the sources may differ from it, or `unknown`.
pub(crate) fn current() -> &'static str {
    STAMPED.get().map_or(LIBRARY, String::as_str)
}

/// Returns the package's version and the commit.
pub(crate) fn version() -> &'static str {
    static VERSION: LazyLock<String> =
        LazyLock::new(|| format!("{} ({})", env!("CARGO_PKG_VERSION"), current()));
    &VERSION
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(message: &str) -> Head {
        let [zero, old, new] = ["0", "a", "b"].map(|digit| digit.repeat(40));
        let author = "A Name <a@example.org> 1700000000 +0000";
        let reflog = format!("{zero} {old} {author}\treset: x\n{old} {new} {author}{message}\n");
        Head::from_reflog(reflog.as_bytes()).expect("two entries")
    }

    #[test]
    fn the_stamp_follows_head_and_is_clean_only_if_the_sources_are() {
        for (message, library, expected) in [
            ("\tcommit: reset: a subject", "aaaaaaaaaaaa", "bbbbbbbbbbbb"),
            ("", "aaaaaaaaaaaa", "bbbbbbbbbbbb"),
            ("\tcommit: a subject", "aaaaaaaaaaaa-dirty", "bbbbbbbbbbbb-dirty"),
            ("\treset: moving to HEAD~", "aaaaaaaaaaaa", "bbbbbbbbbbbb-dirty"),
            ("\treset: moving to HEAD~", "bbbbbbbbbbbb", "bbbbbbbbbbbb"),
        ] {
            assert_eq!(head(message).describe(library), expected, "{message} {library}");
        }
    }

    #[test]
    fn an_empty_or_truncated_reflog_has_no_head() {
        for reflog in ["", "\n", "aaaa", "aaaa bbbb\n"] {
            assert_eq!(Head::from_reflog(reflog.as_bytes()), None, "{reflog:?}");
        }
    }
}
