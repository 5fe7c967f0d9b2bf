//! Stores the warnings about a survey as a whole under two keys of `survey.json`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::analysis::results::stored_warnings;
use crate::runtime::measure::warning::{Severity, Warning};

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StoredNotes {
    /// The warnings about the survey as a whole.
    notes: Vec<String>,
    /// The entries of `notes` with their severities. Earlier releases did not store them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    typed_notes: Vec<Warning>,
}

pub(super) fn serialize<S: Serializer>(
    warnings: &[Warning],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let notes = stored_warnings::texts(warnings);
    StoredNotes { notes, typed_notes: stored_warnings::typed(warnings) }.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Warning>, D::Error> {
    let StoredNotes { notes, typed_notes } = StoredNotes::deserialize(deserializer)?;
    Ok(stored_warnings::read(&notes, &typed_notes, Severity::Distortion))
}
