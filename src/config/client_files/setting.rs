//! One setting from a client's or a broker's file, and the rules for showing it in messages without
//! revealing a secret.

use crate::config::files;
use crate::config::secrets::{self, HIDDEN, NO_KEY};
use crate::config::units::{self, Scalar};

/// A value from a configuration file, with the place that it came from. The type does not implement
/// `Debug`, because the value may be a password.
#[derive(Clone)]
pub(crate) struct Setting {
    /// The file, line and key, for use in messages. [`NO_KEY`] replaces the key of a malformed
    /// line.
    pub(crate) origin: String,
    pub(crate) value: String,
    /// Whether a part of the value came from continuation lines, a placeholder or the environment.
    /// Such a value may contain a secret, so it is never shown.
    pub(super) is_assembled: bool,
    /// The reason why the application's real value may differ from this one, if there is one.
    /// ackmark then does not apply the setting to its own clients.
    pub(crate) doubt: Option<String>,
    /// The name of the framework, if this value is the framework's default and not from the file.
    pub(crate) default_of: Option<&'static str>,
}

impl Setting {
    /// Creates a setting that was found at `place`. Pass `None` as `key` if the text in the key's
    /// position may be a secret.
    pub(crate) fn new(place: &str, key: Option<&str>, value: String) -> Setting {
        Setting {
            origin: format!("{place}: {}", key.unwrap_or(NO_KEY)),
            value,
            is_assembled: false,
            doubt: None,
            default_of: None,
        }
    }

    pub(crate) fn is_default(&self) -> bool {
        self.default_of.is_some()
    }

    /// Returns the key as it was written, or `None` if it is not safe to show.
    pub(crate) fn shown_key(&self) -> Option<&str> {
        self.origin.rsplit(": ").next().filter(|key| *key != NO_KEY)
    }

    /// Allows messages to show `key`. The caller has established that it is a real key and not a
    /// secret.
    pub(crate) fn confirm_key(&mut self, key: &str) {
        if let Some(place) = self.origin.strip_suffix(NO_KEY) {
            self.origin = format!("{place}{key}");
        }
    }

    /// Returns the value if it is safe to show. Call this only for a known key that does not hold a
    /// secret.
    pub(crate) fn shown_value(&self) -> Option<&str> {
        (!self.is_assembled && secrets::is_word(&self.value)).then_some(&self.value)
    }

    /// Returns `file:line: key = value` as the start of a message, with the value hidden if it is
    /// not safe to show. A hidden value is followed by what is unusual about it. Call this only for
    /// a known key that does not hold a secret.
    pub(crate) fn quoted(&self) -> String {
        match (self.shown_value(), self.peculiarity()) {
            (Some(value), _) => format!("{} = {value}", self.origin),
            (None, Some(peculiarity)) => format!("{} = {HIDDEN}, {peculiarity}", self.origin),
            (None, None) => format!("{} = {HIDDEN}", self.origin),
        }
    }

    /// Returns the likely reason why a value that cannot be shown is not what its author meant.
    fn peculiarity(&self) -> Option<&'static str> {
        let has = |marks: &[&str]| marks.iter().any(|mark| self.value.contains(mark));
        Some(if has(&["$", "#{", "{{", "%(", "<"]) {
            "with a placeholder that is not filled in"
        } else if has(&["\"", "'", "“", "‘"]) {
            "with quotes that count as a part of the value"
        } else if has(&[" #", " ;", " //", "\t#"]) {
            "with a comment that counts as a part of the value"
        } else if self.value.ends_with(';') {
            "with a semicolon that counts as a part of the value"
        } else if self.is_assembled {
            "from a placeholder, the environment or several lines"
        } else if self.value.contains(char::is_whitespace) {
            "with a space in it"
        } else {
            return None;
        })
    }

    /// Returns the value in order to use it. Fails if a byte of the value could not be decoded.
    pub(crate) fn text(&self) -> Result<String, String> {
        files::require_decoded(&self.value)
            .map_err(|problem| format!("{}: {problem}", self.origin))?;
        Ok(self.value.clone())
    }

    pub(crate) fn choice<T: Copy>(&self, table: &[(&str, T)]) -> Result<T, String> {
        units::choice(table)(&Scalar::Text(self.text()?))
            .map_err(|allowed| format!("{}: {allowed}", self.quoted()))
    }

    pub(crate) fn flag(&self) -> Result<bool, String> {
        self.choice(&[("true", true), ("false", false)])
    }

    pub(crate) fn number(&self) -> Result<u32, String> {
        self.text()?.parse().map_err(|_| format!("{}: must be a whole number", self.quoted()))
    }
}
