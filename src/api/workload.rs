//! A workload as the library's callers see it.

use std::path::Path;

use super::{Error, ErrorKind};
use crate::config::workload::input::Input;
use crate::config::workload::{self, overrides::Override};

/// A validated description of the clusters, loads and faults that a [`Runner`](super::Runner)
/// measures. To change a setting, pass an override to [`load_workload`].
#[derive(Clone, Debug, PartialEq)]
pub struct Workload(pub(super) workload::Workload);

impl Workload {
    /// Parses a workload from `text`. `file` only names it in errors.
    ///
    /// # Errors
    /// If the text is not TOML, has an unknown key, or has a value that is invalid or conflicts
    /// with another.
    pub fn from_text(file: &Path, text: &str) -> Result<Workload, Error> {
        workload::Workload::from_text(file, text)
            .map(Workload)
            .map_err(Error::wrap(ErrorKind::Workload))
    }

    /// Accepts the differences called `names` between the workload and what can be run, as
    /// `--waive` does. A [`Runner`](super::Runner) refuses a workload that has any other.
    #[must_use]
    pub fn waive(mut self, names: &[&str]) -> Workload {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        self.0.differences.waive(&names);
        self
    }
}

/// Loads a workload file or a shipped workload such as `"default"`, then applies `overrides` in
/// order. Each is a `KEY=VALUE` as for `--set`, such as `"rate=1k/s,5k/s"`.
///
/// [`Workload::from_text`] parses a workload from a string.
///
/// # Errors
/// If the workload cannot be read, or a key or value is not allowed.
pub fn load_workload(name: impl AsRef<Path>, overrides: &[&str]) -> Result<Workload, Error> {
    let parse = |text: &&str| {
        text.parse::<Override>()
            .map_err(|why| Error::new(ErrorKind::Workload, format!("override {text:?}: {why}")))
    };
    let overrides = overrides.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    let read = Input::open(name.as_ref()).and_then(|input| input.read(&overrides));
    read.map(|(workload, _)| Workload(workload)).map_err(Error::wrap(ErrorKind::Workload))
}
