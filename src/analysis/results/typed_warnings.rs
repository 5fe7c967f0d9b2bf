//! Stores the severities of a run's warnings. A result's `warnings` list is part of the released
//! format and holds only texts, so each warning is stored again, with its severity, in the result's
//! `environment`.

use serde::Deserialize;
use serde_json::json;

use super::schema::RunResult;
use crate::runtime::measure::warning::Warning;

const KEY: &str = "typed_warnings";

impl RunResult {
    /// Returns the run's warnings with their severities. The list is empty for a result of a
    /// release that stored no severities.
    pub(crate) fn typed_warnings(&self) -> Vec<Warning> {
        Vec::deserialize(&self.environment[KEY]).unwrap_or_default()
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
