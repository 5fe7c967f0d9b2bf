//! The differences between what the user asked for and what runs, and the one rule that decides
//! what follows from them.
//!
//! Code that cannot do what was asked adds a [`Difference`] to the [`Differences`] of the workload,
//! of the verdict's setup or of the result. What cannot change the answer is not a difference, and
//! stays a note.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A way in which a run differs from what was asked for, and which can change its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Difference {
    /// The name that `--waive` takes, which is usually the key of the setting.
    name: String,
    /// What was asked for, and what runs instead.
    cause: String,
    /// How to get the run that was asked for. Empty if there is no way.
    remedy: String,
}

impl Difference {
    /// Creates a difference. `cause` and `remedy` are clauses without a final full stop. Results
    /// store all three texts, so none may contain a secret.
    pub(crate) fn new(
        name: impl Into<String>,
        cause: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Difference {
        let name = name.into();
        assert!(Difference::is_name(&name), "--waive cannot take {name:?}");
        Difference { name, cause: cause.into(), remedy: remedy.into() }
    }

    /// Returns whether `text` can be a difference's name, which a user must be able to paste into a
    /// shell as part of a list. Check a name that comes from a user's file with this.
    pub(crate) fn is_name(text: &str) -> bool {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        !text.is_empty() && text.chars().all(is_plain)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.remedy.is_empty() { "" } else { "; " };
        write!(f, "{}{separator}{}", self.cause, self.remedy)
    }
}

/// The differences between what was asked for and what ran, and the names of those that the user
/// accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Differences {
    /// The differences, in the order in which they were found.
    found: Vec<Difference>,
    /// The names that were passed to `--waive`, whether or not such a difference was found.
    waivers: BTreeSet<String>,
}

impl Differences {
    pub(crate) fn is_empty(&self) -> bool {
        self.found.is_empty() && self.waivers.is_empty()
    }

    /// Accepts the differences called `names`, including those that are found later.
    pub(crate) fn waive(&mut self, names: &[String]) {
        self.waivers.extend(names.iter().cloned());
    }

    pub(crate) fn is_waived(&self, name: &str) -> bool {
        self.waivers.contains(name)
    }

    /// Removes the differences called `name`, because the run turns out to do what was asked.
    pub(crate) fn withdraw(&mut self, name: &str) {
        self.found.retain(|found| found.name != name);
    }

    /// Adds the differences and the waivers of `other`.
    pub(crate) fn merge(&mut self, other: &Differences) {
        self.extend(other.found.iter().cloned());
        self.waivers.extend(other.waivers.iter().cloned());
    }

    /// Returns these differences and `more`.
    pub(crate) fn with(&self, more: impl IntoIterator<Item = Difference>) -> Differences {
        let mut all = self.clone();
        all.extend(more);
        all
    }

    /// Decides whether the run's answer stands. Every exit status and every headline that depends
    /// on a difference comes from this ruling.
    pub(crate) fn rule(&self) -> Ruling {
        let mut open = self.found.clone();
        open.retain(|found| !self.is_waived(&found.name));
        match (open.is_empty(), self.found.is_empty()) {
            (true, true) => Ruling::AsAsked,
            (true, false) => Ruling::Waived(self.qualifier()),
            (false, _) => Ruling::Unanswered(Unwaived(open)),
        }
    }

    /// Returns the words that end a verdict's sentence, such as ` (waived: transactional.id)`.
    pub(crate) fn qualifier(&self) -> String {
        let mut waived = names(&self.found);
        waived.retain(|name| self.is_waived(name));
        if waived.is_empty() { String::new() } else { format!(" (waived: {})", waived.join(", ")) }
    }

    /// Checks, before the load, that the run will do what was asked.
    pub(crate) fn admit(&self) -> Result<(), Refusal> {
        self.rule().unwaived().map_or(Ok(()), |open| Err(Refusal(open)))
    }
}

impl Extend<Difference> for Differences {
    fn extend<I: IntoIterator<Item = Difference>>(&mut self, more: I) {
        for difference in more {
            if !self.found.contains(&difference) {
                self.found.push(difference);
            }
        }
    }
}

/// What follows from a run's differences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ruling {
    AsAsked,
    /// The answer stands, and its sentence must end with this [`Differences::qualifier`].
    Waived(String),
    /// The run does not answer the user's question. It is refused before the load (status 2), and
    /// inconclusive after it (status 5).
    Unanswered(Unwaived),
}

impl Ruling {
    pub(crate) fn unwaived(self) -> Option<Unwaived> {
        match self {
            Ruling::Unanswered(open) => Some(open),
            Ruling::AsAsked | Ruling::Waived(_) => None,
        }
    }

    /// Returns the sentence with which the report of a workload's run begins, if it needs one.
    pub(crate) fn headline(&self) -> Option<String> {
        match self {
            Ruling::AsAsked => None,
            Ruling::Waived(names) => Some(format!("The run differed from its workload{names}.")),
            Ruling::Unanswered(open) => {
                Some(format!("INCONCLUSIVE: {}. Next, {}.", open.causes(), open.advice()))
            }
        }
    }
}

/// The differences that were not waived. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unwaived(Vec<Difference>);

impl Unwaived {
    pub(crate) fn causes(&self) -> String {
        self.0.iter().map(|open| open.cause.as_str()).collect::<Vec<_>>().join("; ")
    }

    /// Returns the ways to get an answer from another run.
    pub(crate) fn advice(&self) -> String {
        let mut remedies: Vec<_> = self.0.iter().map(|open| open.remedy.as_str()).collect();
        remedies.retain(|remedy| !remedy.is_empty());
        remedies.dedup();
        let accept = format!("accept the difference with {}", self.flag());
        if remedies.is_empty() { accept } else { format!("{}, or {accept}", remedies.join("; ")) }
    }

    fn flag(&self) -> String {
        format!("--waive {}", names(&self.0).join(","))
    }
}

/// The error of a run that was not started, because it would not have done what was asked.
#[derive(Clone, Debug)]
pub struct Refusal(Unwaived);

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the run would differ from what was asked:")?;
        self.0.0.iter().try_for_each(|difference| writeln!(f, "  {difference}"))?;
        write!(f, "To run it nevertheless, add {}", self.0.flag())
    }
}

impl std::error::Error for Refusal {}

/// Returns each name of `differences` once, in their order.
fn names(differences: &[Difference]) -> Vec<&str> {
    let mut seen = BTreeSet::new();
    let all = differences.iter().map(|difference| difference.name.as_str());
    all.filter(|name| seen.insert(*name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiving(names: &[&str]) -> Differences {
        let mut differences = Differences::default();
        differences.waive(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        differences.with([
            Difference::new("b", "b is dropped", ""),
            Difference::new("a", "a is 1", "pass --a"),
            Difference::new("b", "b is dropped", ""),
        ])
    }

    #[test]
    fn a_refusal_gives_each_cause_once_and_the_flag_that_waives_them() {
        assert_eq!(
            waiving(&[]).admit().unwrap_err().to_string(),
            "the run would differ from what was asked:\n  b is dropped\n  a is 1; pass --a\n\
             To run it nevertheless, add --waive b,a"
        );
    }

    #[test]
    fn a_waiver_covers_only_the_difference_that_it_names() {
        assert_eq!(
            waiving(&["b", "all"]).rule().headline().unwrap(),
            "INCONCLUSIVE: a is 1. Next, pass --a, or accept the difference with --waive a."
        );
        let waived = waiving(&["a", "b", "c"]);
        assert!(waived.admit().is_ok());
        assert_eq!(waived.qualifier(), " (waived: b, a)");
    }

    #[test]
    fn a_waiver_without_a_difference_changes_nothing() {
        let mut differences = Differences::default();
        differences.waive(&["a".to_owned()]);
        assert_eq!(differences.rule(), Ruling::AsAsked);
    }
}
