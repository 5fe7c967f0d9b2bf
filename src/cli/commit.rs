//! Finds the commit that a run measured, and asks git whether it is older than those in a history.

use std::io::Write;
use std::process::{Command, Stdio};
use std::{env, thread};

use crate::analysis::compare::comparable::Kind;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::matching;
use crate::runtime::measure::threads;

/// The commit that is recorded if nothing names one.
const UNKNOWN: &str = "unknown";
/// The suffix of the commit of a checkout with modified files.
const DIRTY: &str = "-dirty";
/// The fewest hex digits that are taken for a commit id, as in git's abbreviations.
const ID_DIGITS_MIN: usize = 7;

/// The environment variables in which CI systems name the commit of a job: those of GitLab, GitHub
/// Actions, Buildkite, CircleCI, Azure Pipelines, Bitbucket Pipelines, Travis CI and Jenkins.
const CI_VARIABLES: [&str; 8] = [
    "CI_COMMIT_SHA",
    "GITHUB_SHA",
    "BUILDKITE_COMMIT",
    "CIRCLE_SHA1",
    "BUILD_SOURCEVERSION",
    "BITBUCKET_COMMIT",
    "TRAVIS_COMMIT",
    "GIT_COMMIT",
];

/// The commit with which a run is recorded.
pub(super) struct Commit {
    pub(super) name: String,
    /// A message for the user if neither `--commit` nor git named the commit.
    fallback: Option<String>,
}

impl Commit {
    /// Returns `given`, or else the commit that is checked out in the current directory, or else the
    /// one that the CI system names.
    pub(super) fn find(given: Option<&str>) -> Commit {
        if let Some(name) = given.map(str::to_owned).or_else(checked_out) {
            return Commit { name, fallback: None };
        }
        let of_job = CI_VARIABLES.iter().find_map(|variable| {
            let name = env::var(variable).ok().filter(|value| is_id(value))?;
            Some((name, format!("the commit in {variable}")))
        });
        let (name, source) =
            of_job.unwrap_or_else(|| (UNKNOWN.to_owned(), format!("the commit `{UNKNOWN}`")));
        let message = format!(
            "ackmark: git names no commit here, so the run is recorded with {source}; --commit \
             names another"
        );
        Commit { name, fallback: Some(message) }
    }

    /// Tells the user, once, if a run was recorded with a commit that neither they nor git named.
    pub(super) fn report_fallback(&mut self) {
        if let Some(message) = self.fallback.take() {
            super::say(&message);
        }
    }
}

/// Returns the latest commit in the series of `run` that descends from the run's own. Returns `None`
/// if there is none or if git cannot tell, as in a shallow clone.
pub(super) fn descendant(history: &[Entry], run: &Entry, allow: &[Kind]) -> Option<String> {
    let own = revision(&run.commit)?;
    let (names, revisions): (Vec<&str>, Vec<String>) =
        matching::preceding_commits(history, run, allow)
            .into_iter()
            .filter_map(|name| Some((name, revision(name)?)))
            .unzip();
    names.first()?;
    // Git answers each revision with one line, which is an id only if it knows the commit.
    let question = format!("{own}\n{}\n", revisions.join("\n"));
    let answer = git(&["cat-file", "--batch-check=%(objectname)"], &question)?;
    let mut lines = answer.lines();
    let own = lines.next().filter(|line| is_id(line))?;
    let known: Vec<(&str, &str)> =
        names.into_iter().zip(lines).filter(|(_, id)| is_id(id)).collect();
    let tips: String = known.iter().flat_map(|(_, id)| [*id, "\n"]).collect();
    let descendants = git(&["rev-list", "--ancestry-path", "--stdin"], &format!("^{own}\n{tips}"))?;
    let (name, _) = known.into_iter().rfind(|(_, id)| descendants.contains(id))?;
    Some(name.to_owned())
}

/// Returns git's name for a recorded commit, which must be an id or a tag. A branch is not followed,
/// because it may have moved since the run.
fn revision(commit: &str) -> Option<String> {
    let commit = commit.strip_suffix(DIRTY).unwrap_or(commit);
    if is_id(commit) {
        return Some(format!("{commit}^{{commit}}"));
    }
    let is_plain = |character: char| character.is_alphanumeric() || "._-+/".contains(character);
    commit.chars().all(is_plain).then(|| format!("refs/tags/{commit}^{{commit}}"))
}

fn is_id(text: &str) -> bool {
    text.len() >= ID_DIGITS_MIN && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the commit checked out in the current directory, with the suffix [`DIRTY`] if files were
/// modified.
fn checked_out() -> Option<String> {
    let text = git(&["describe", "--always", "--abbrev=40", "--dirty", "--exclude=*"], "")?;
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Runs git with `input` on its standard input, and returns its output if it succeeds.
fn git(arguments: &[&str], input: &str) -> Option<String> {
    let mut command = Command::new("git");
    // A partial clone would otherwise ask its remote for each commit that it lacks.
    command.args(arguments).env("GIT_NO_LAZY_FETCH", "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().ok()?;
    let mut stdin = child.stdin.take()?;
    // Git answers while it reads, so one thread could block on a full pipe. A write fails only if
    // git has ended early, which its exit status shows.
    let output = thread::scope(|scope| {
        let writer =
            threads::start_in(scope, "git-input", move || stdin.write_all(input.as_bytes()));
        let output = child.wait_with_output();
        writer.and(output)
    });
    String::from_utf8(output.ok().filter(|output| output.status.success())?.stdout).ok()
}
