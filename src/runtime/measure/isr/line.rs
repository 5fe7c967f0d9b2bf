//! The format of a broker's events file: one JSON object per line. Each line has its own version,
//! because successive releases append to the same file.

use serde::{Deserialize, Serialize};

use super::IsrEvent;
use crate::kafka::types::{Format, UnsupportedVersion};

const FORMAT: Format = Format { name: "ISR event", newest: 1 };

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    event: &'a IsrEvent,
    version: u32,
}

#[derive(Deserialize)]
struct Version {
    /// The line's format version. Version 0 lacks this field and is otherwise the same.
    #[serde(default)]
    version: u64,
}

impl IsrEvent {
    /// The event as a line, with its line feed.
    pub(crate) fn to_line(&self) -> serde_json::Result<Vec<u8>> {
        let mut line = serde_json::to_vec(&Line { event: self, version: FORMAT.newest })?;
        line.push(b'\n');
        Ok(line)
    }

    /// Parses a line; `None` if it is corrupt.
    pub(crate) fn from_line(line: &[u8]) -> Result<Option<IsrEvent>, UnsupportedVersion> {
        let Ok(Version { version }) = serde_json::from_slice(line) else { return Ok(None) };
        FORMAT.check(version)?;
        Ok(serde_json::from_slice(line).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unversioned_line_is_read_and_written_back_with_a_version() {
        let old = br#"{"topic":"t","partition":0,"broker":1,"leader_epoch":0,
                       "event":"under_min_isr","since_ns":1,"until_ns":2}"#;
        let event = IsrEvent::from_line(old).unwrap().unwrap();
        let line = event.to_line().unwrap();
        assert!(line.ends_with(b",\"version\":1}\n"));
        assert_eq!(IsrEvent::from_line(&line), Ok(Some(event)));
    }
}
