//! One value of a client's or a broker's file, and what a message may say of it.

use crate::config::secrets::{self, HIDDEN, NO_KEY};
use crate::config::units::{self, Scalar};

/// It is not `Debug`, since it may be a password.
#[derive(Clone)]
pub(in crate::cli) struct Setting {
    /// File, line and key, for messages. A malformed line has [`NO_KEY`] for its key.
    pub(in crate::cli) origin: String,
    pub(in crate::cli) value: String,
    /// Whether further lines or a provider gave a part of the value. Either may have added a secret.
    pub(super) is_assembled: bool,
    /// Why the application may have another value. Such a setting is never applied.
    pub(in crate::cli) doubt: Option<String>,
    /// The framework that gives this value where the file has none.
    pub(in crate::cli) default_of: Option<&'static str>,
}

impl Setting {
    /// `key` is `None` if the text in its place may be a secret.
    pub(in crate::cli) fn new(place: &str, key: Option<&str>, value: String) -> Setting {
        Setting {
            origin: format!("{place}: {}", key.unwrap_or(NO_KEY)),
            value,
            is_assembled: false,
            doubt: None,
            default_of: None,
        }
    }

    pub(in crate::cli) fn is_default(&self) -> bool {
        self.default_of.is_some()
    }

    /// The key as it was written, if a message may repeat it.
    pub(in crate::cli) fn shown_key(&self) -> Option<&str> {
        self.origin.rsplit(": ").next().filter(|key| *key != NO_KEY)
    }

    /// Lets messages repeat `key`, which a table has confirmed.
    pub(in crate::cli) fn confirm_key(&mut self, key: &str) {
        if let Some(place) = self.origin.strip_suffix(NO_KEY) {
            self.origin = format!("{place}{key}");
        }
    }

    /// The value, if a message may repeat it. The key must be known and no secret.
    pub(in crate::cli) fn shown_value(&self) -> Option<&str> {
        (!self.is_assembled && secrets::is_word(&self.value)).then_some(&self.value)
    }

    /// The beginning of a message about the value. The key must be known and no secret.
    pub(in crate::cli) fn quoted(&self) -> String {
        format!("{} = {}", self.origin, self.shown_value().unwrap_or(HIDDEN))
    }

    pub(super) fn choice<T: Copy>(&self, table: &[(&str, T)]) -> Result<T, String> {
        units::choice(table)(&Scalar::Text(self.value.clone()))
            .map_err(|allowed| format!("{}: {allowed}", self.quoted()))
    }

    pub(super) fn flag(&self) -> Result<bool, String> {
        self.choice(&[("true", true), ("false", false)])
    }

    pub(super) fn number(&self) -> Result<u32, String> {
        self.value.parse().map_err(|_| format!("{}: must be a whole number", self.quoted()))
    }
}
