//! Stores the severities of a run's warnings. A result's `warnings` list is part of the released
//! format and holds only texts, so each warning is stored again, with its severity, in the result's
//! `environment`.

use serde::Deserialize;
use serde_json::json;

use super::schema::RunResult;
use crate::runtime::measure::warning::{Severity, Warning};

const KEY: &str = "typed_warnings";

/// Releases up to 2afb42f6 stored no severities. These phrases identify those of their warnings that
/// would now have [`Severity::Setup`].
const STORED_SETUP_PHRASES: [&str; 4] = [
    "has a volatile write cache",
    "is a virtual disk",
    "is not an NVMe device",
    "are injected in the broker",
];

impl RunResult {
    /// Returns the run's warnings with their severities. The list is empty for a result of a
    /// release that stored no severities.
    pub(crate) fn typed_warnings(&self) -> Vec<Warning> {
        Vec::deserialize(&self.environment[KEY]).unwrap_or_default()
    }

    /// Returns whether the warning with this `text` only describes the setup.
    pub(crate) fn is_setup_warning(&self, text: &str) -> bool {
        match self.typed_warnings().iter().find(|warning| warning.text == text) {
            Some(warning) => warning.severity == Severity::Setup,
            None => STORED_SETUP_PHRASES.iter().any(|phrase| text.contains(phrase)),
        }
    }

    /// Adds those of `warnings` that the result does not have yet.
    pub(crate) fn add_warnings(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        let mut typed = self.typed_warnings();
        for warning in warnings {
            if !self.warnings.contains(&warning.text) {
                self.warnings.push(warning.text.clone());
            }
            if !typed.contains(&warning) {
                typed.push(warning);
            }
        }
        if let Some(environment) = self.environment.as_object_mut().filter(|_| !typed.is_empty()) {
            environment.insert(KEY.to_owned(), json!(typed));
        }
    }

    /// Removes all warnings from the result, and returns them with their severities. The result
    /// must come from this release, since warnings without a stored severity are dropped.
    pub(crate) fn take_warnings(&mut self) -> Vec<Warning> {
        let typed = self.typed_warnings();
        self.warnings.clear();
        if let Some(environment) = self.environment.as_object_mut() {
            environment.remove(KEY);
        }
        typed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phrase_marks_a_setup_warning_only_if_no_severity_is_stored() {
        let stored = include_str!("../../../fixtures/results/v2/paced.json");
        let mut result: RunResult = serde_json::from_str(stored).unwrap();
        let (rotating, lost) = ("sdb rotates", "sdc is a virtual disk that lost a write");
        assert!(!result.is_setup_warning(rotating) && result.is_setup_warning(lost));
        result.add_warnings([
            Warning::new(Severity::Setup, rotating),
            Warning::new(Severity::Caveat, lost),
        ]);
        assert!(result.is_setup_warning(rotating) && !result.is_setup_warning(lost));
    }
}
