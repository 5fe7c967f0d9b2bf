//! Loads the workload that the command line names, which is a file or a built-in workload, and
//! applies its `--set` overrides.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::overrides::Override;
use super::shipped::Shipped;
use super::{Workload, omb, part};
use crate::config::{ConfigError, files, read};

/// Why a workload cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{}: no such file or shipped workload; `ackmark workloads` lists them", .0.display())]
    Unknown(PathBuf),
    #[error("{} {}: {problem}", file.display(), overrides.join(" "))]
    Override { file: PathBuf, overrides: Vec<String>, problem: String },
    #[error("{}: part {name}: {problem}", file.display())]
    Part { file: PathBuf, name: String, problem: String },
}

/// A workload's TOML, not yet validated.
pub(crate) struct Input {
    file: PathBuf,
    text: String,
    /// What `text` cannot express, if it was translated from the OpenMessaging Benchmark.
    remainder: Option<omb::Remainder>,
}

impl Input {
    /// Loads the workload `name`. A file takes precedence over a built-in workload of the same
    /// name.
    pub(crate) fn open(name: &Path) -> Result<Input, InputError> {
        if let Some(foreign) = name.to_str().and_then(|name| name.strip_prefix(omb::PREFIX)) {
            let file = files::expand_home(foreign);
            let (text, remainder) = omb::as_toml(&file)?;
            return Ok(Input { file, text, remainder: Some(remainder) });
        }
        let absent = [ErrorKind::NotFound, ErrorKind::IsADirectory, ErrorKind::NotADirectory];
        match read::text_of(name) {
            Err(ConfigError::Read { source, .. })
                if absent.contains(&source.kind())
                    && name.is_relative()
                    && name.extension().is_none() =>
            {
                Input::shipped(&name.to_string_lossy())
            }
            text => Ok(Input { file: name.to_owned(), text: text?, remainder: None }),
        }
    }

    /// Takes `text` as the workload, which errors call `name`.
    pub(crate) fn of_text(name: &str, text: &str) -> Input {
        Input { file: name.into(), text: text.to_owned(), remainder: None }
    }

    pub(crate) fn shipped(name: &str) -> Result<Input, InputError> {
        let shipped = Shipped::find(name).ok_or_else(|| InputError::Unknown(name.into()))?;
        Ok(Input::of_text(name, shipped.text))
    }

    /// Parses the workload with `overrides` applied in order. Also returns the equivalent TOML
    /// text.
    pub(crate) fn read(self, overrides: &[Override]) -> Result<(Workload, String), InputError> {
        let unchanged = Workload::from_text(&self.file, &self.text);
        let (mut workload, text) = match overrides {
            [] => (unchanged?, self.text),
            _ => self
                .overridden(overrides, unchanged.err())
                .or_else(|error| self.regrouped(overrides).ok_or(error))?,
        };
        if let Some(remainder) = self.remainder {
            remainder.add_to(&mut workload, overrides);
        }
        Ok((workload, text))
    }

    /// Parses an OpenMessaging workload with `overrides` and with fewer groups of partitions than it
    /// has topics, unless `overrides` choose that number too.
    fn regrouped(&self, overrides: &[Override]) -> Option<(Workload, String)> {
        let with = |groups| self.overridden(&[&[groups], overrides].concat(), None).ok();
        self.remainder.as_ref()?.fewer_groups().find_map(with)
    }

    /// Returns the workload's main part and then each `[[part]]`, with `overrides` applied.
    pub(crate) fn parts(self, overrides: &[Override]) -> Result<Vec<Workload>, InputError> {
        let file = self.file.clone();
        let (whole, text) = self.read(overrides)?;
        if whole.parts.is_empty() {
            return Ok(vec![whole]);
        }
        let main = part::main_text(&text);
        let mut workloads = vec![Workload::from_text(&file, &main)?];
        for part in whole.parts {
            let mut document = toml::from_str(&main).expect("the main part is valid TOML");
            let read = part.apply(&mut document, overrides).and_then(|()| {
                Workload::from_text(&file, &document.to_string())
                    .map_err(|error| without_position(&error))
            });
            match read {
                Ok(workload) => workloads.push(Workload { part: Some(part.name), ..workload }),
                Err(problem) => return Err(InputError::Part { file, name: part.name, problem }),
            }
        }
        workloads.iter_mut().for_each(|workload| workload.differences.merge(&whole.differences));
        Ok(workloads)
    }

    /// Parses the workload with `overrides`. `own_error` is the error that the file has without
    /// them. If that error persists, `own_error` is returned, because it has a line and a column.
    fn overridden(
        &self,
        overrides: &[Override],
        own_error: Option<ConfigError>,
    ) -> Result<(Workload, String), InputError> {
        let refused = |blamed: &[Override], problem: String| InputError::Override {
            file: self.file.clone(),
            overrides: blamed.iter().map(Override::to_string).collect(),
            problem,
        };
        let mut document: toml::Table = match toml::from_str(&self.text) {
            Ok(document) => document,
            Err(error) => {
                return Err(own_error
                    .map_or_else(|| refused(overrides, error.to_string()), InputError::from));
            }
        };
        for one in overrides {
            one.apply(&mut document).map_err(|why| refused(std::slice::from_ref(one), why))?;
        }
        let text = document.to_string();
        let problem = match Workload::from_text(&self.file, &text) {
            Ok(workload) => return Ok((workload, text)),
            Err(error) => without_position(&error),
        };
        let own_error = own_error.filter(|error| without_position(error) == problem);
        Err(own_error.map_or_else(|| refused(overrides, problem), InputError::from))
    }
}

fn without_position(error: &ConfigError) -> String {
    match error {
        ConfigError::Text { problem, .. } => problem.clone(),
        ConfigError::Value { key, value, problem, .. } => format!("{key} = {value}: {problem}"),
        ConfigError::Absent { key, problem, .. } => format!("{key}: {problem}"),
        ConfigError::Read { .. } | ConfigError::Unwritable { .. } => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULT: &str = "[[fault]]\nkind = 'kill'\ntarget = 'leader'\nat = '1s'";

    fn read(text: &str, overrides: &str) -> Result<Workload, String> {
        let overrides: Vec<_> =
            overrides.split_whitespace().map(|text| text.parse().unwrap()).collect();
        let input =
            Input { file: "w".into(), text: format!("name = 'w'\n{text}"), remainder: None };
        input.read(&overrides).map(|(workload, _)| workload).map_err(|error| error.to_string())
    }

    #[test]
    fn an_override_means_the_same_as_the_line_in_a_file() {
        for (before, overrides, after) in [
            ("", "load.duration=9s", "load.duration = '9s'"),
            ("load.repeats = 0", "repeats=2 repeats=7", "load.repeats = 7"),
            ("", "rate=1k/s,2000", "matrix.rate = ['1k/s', 2000]"),
            ("", "acks=[0,all]", "matrix.acks = [0, 'all']"),
            ("", "partitions=1,100", "matrix.partitions = [1, 100]"),
            ("", "durability=['fsync']", "matrix.durability = 'fsync'"),
            ("", "zones=a,b,c min_isr=1", "cluster = { zones = 'a,b,c', min_isr = 1 }"),
            ("cluster.shards = 4", "shards=1,2", "matrix.shards = [1, 2]"),
            ("matrix.shards = [1, 2]", "cluster.shards=4", "cluster.shards = 4"),
            ("matrix.rate = 5", "mode=max rate=", "load.mode = 'max'"),
            (FAULT, "fault.1.at=10ms", &FAULT.replace("1s", "10ms")),
            (FAULT, "fault=", ""),
        ] {
            assert_eq!(read(before, overrides).unwrap(), read(after, "").unwrap(), "{overrides}");
        }
        assert_eq!(read("", "name=1.10").unwrap().name, "1.10");
    }

    #[test]
    fn a_bad_override_is_named_with_what_is_allowed() {
        for (set, problem) in [
            ("load.repeats=0", "load.repeats = 0: must be"),
            ("load.repeat=1", "load.repeat: no such key; did you mean load.repeats?"),
            ("repeat=1", "no such key; did you mean load.repeats?"),
            ("load.brokers=3", "load.brokers: no such key; it belongs in [cluster]"),
            ("min.insync.replicas=2", "no such key; use cluster.min_isr for Kafka's"),
            ("cluster.min.insync.replicas=2", "no such key; use cluster.min_isr for Kafka's"),
            ("linger.ms=5", "linger.ms: no such key; use load.linger for Kafka's"),
            ("banana=1", "no such key; `ackmark schema workload` lists the keys"),
            ("session_timeout=1s", "is ambiguous; must be one of cluster.session_timeout"),
            ("rate=10,500/s", "matrix.rate = \"10,500/s\""),
            ("brokers=2", "cluster.brokers = 2: cluster.replication_factor"),
            ("fault.0.at=1s", "the number of the fault must be 1 to 1"),
            ("fault.at=1s", "must be KEY, "),
            ("name.x=1", "name is not a table"),
            ("rate=", "an empty value removes"),
        ] {
            let message = read(FAULT, set).unwrap_err();
            assert!(message.starts_with(&format!("w --set {set}: {problem}")), "{message}");
        }
    }

    #[test]
    fn an_error_of_the_file_keeps_its_position() {
        for text in ["\n\nload.repeats = 0", "\n\nnot toml"] {
            assert_eq!(read(text, "acks=1").unwrap_err(), read(text, "").unwrap_err());
        }
    }

    #[test]
    fn an_override_changes_nothing_else() {
        let omb = "omb:fixtures/workloads/omb/ten-topics.yaml";
        let read =
            |name: &str, set: &[Override]| Input::open(name.as_ref()).unwrap().read(set).unwrap().0;
        for name in Shipped::all().map(|shipped| shipped.name).chain([omb]) {
            let renamed = Workload { name: "x".to_owned(), ..read(name, &[]) };
            assert_eq!(read(name, &["name=x".parse().unwrap()]), renamed);
        }
    }
}
