//! Version checks for stored formats. `docs/internals/formats.md` lists the formats.

use std::{error, fmt, io};

/// A stored format. This build reads every version up to `newest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Format {
    /// The format's name, as shown in error messages.
    pub(crate) name: &'static str,
    /// The version this build writes.
    pub(crate) newest: u32,
}

impl Format {
    /// Accepts `found` if it is a version this build reads.
    pub(crate) fn check(self, found: impl fmt::Display) -> Result<(), UnsupportedVersion> {
        let found = found.to_string();
        match found.parse::<u32>() {
            Ok(version) if version <= self.newest => Ok(()),
            _ => Err(UnsupportedVersion { format: self, found }),
        }
    }
}

/// Stored data has a version that this build cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnsupportedVersion {
    format: Format,
    found: String,
}

impl fmt::Display for UnsupportedVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnsupportedVersion { format: Format { name, newest }, found } = self;
        write!(
            f,
            "{name} version {found} is not supported: this release reads up to version {newest}; \
             use the newer release that wrote it"
        )
    }
}

impl error::Error for UnsupportedVersion {}

impl From<UnsupportedVersion> for io::Error {
    fn from(error: UnsupportedVersion) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}
