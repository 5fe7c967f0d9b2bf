//! The workloads that `build.rs` embeds in the program.

use std::path::Path;

/// The name and the contents of each built-in workload, sorted by name.
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/workloads.rs"));

/// The name that stands for all built-in workloads whose names begin with it.
pub(crate) const EVENTS: &str = "isr-events";

/// A built-in workload, which runs without a checkout of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
}

impl Shipped {
    pub(crate) fn all() -> impl Iterator<Item = Shipped> {
        FILES.iter().map(|&(name, text)| {
            // Drop the `#:schema` line, whose relative path means nothing outside a checkout.
            let schema = text.split_once('\n').filter(|(line, _)| line.starts_with("#:schema"));
            Shipped { name, text: schema.map_or(text, |(_, rest)| rest) }
        })
    }

    /// Returns the built-in workloads whose names begin with [`EVENTS`], if `name` is exactly that
    /// prefix and no file has that name.
    pub(crate) fn set_named(name: &Path) -> Option<Vec<Shipped>> {
        let members = Shipped::all().filter(|shipped| shipped.name.starts_with(EVENTS));
        (name == Path::new(EVENTS) && !name.is_file()).then(|| members.collect())
    }

    /// Finds a workload by its full name, or by its name without the folder if that is unambiguous.
    pub(crate) fn find(name: &str) -> Option<Shipped> {
        Shipped::all().find(|one| one.name == name).or_else(|| {
            let mut found = Shipped::all().filter(|one| one.name.ends_with(&format!("/{name}")));
            found.next().filter(|_| found.next().is_none())
        })
    }

    /// Returns the first sentence of the workload's leading comment.
    pub(crate) fn summary(self) -> String {
        let comment = self.text.lines().map_while(|line| line.strip_prefix('#'));
        let words: Vec<_> = comment.flat_map(str::split_whitespace).collect();
        let sentence = words.split_inclusive(|word| word.ends_with(['.', '?'])).next();
        sentence.unwrap_or_default().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::workload::Workload;

    #[test]
    fn every_shipped_workload_is_valid_described_and_found_by_name() {
        for shipped in Shipped::all() {
            Workload::from_text(shipped.name.as_ref(), shipped.text).unwrap();
            assert!(!shipped.summary().is_empty(), "{} needs a leading comment", shipped.name);
            assert_eq!(Shipped::find(shipped.name), Some(shipped));
        }
        let found = ["isr-gate", "rolls", "rate-zero"].map(|name| Some(Shipped::find(name)?.name));
        assert_eq!(found, [Some("isr-gate"), Some("storage/rolls"), None]);
    }
}
