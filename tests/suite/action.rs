//! The steps of `action.yml`, run as GitHub runs them, in a clone of a local bare repository.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use ackmark::results::schema::RunResult;
use saphyr::{LoadableYamlNode as _, Yaml};

use crate::installed::{ACKMARK, replaying, script};
use crate::judging::scaled;

struct Repository(tempfile::TempDir);

#[derive(Debug)]
struct Job {
    status: i32,
    verdict: String,
    summary: String,
    log: String,
}

impl Job {
    #[track_caller]
    fn ends(self, status: i32, verdict: &str) -> Job {
        assert_eq!((self.status, self.verdict.as_str()), (status, verdict), "{}", self.log);
        self
    }
}

impl Repository {
    fn new() -> Repository {
        let folder = tempfile::TempDir::with_prefix_in("a job ", env!("CARGO_TARGET_TMPDIR"));
        let repository = Repository(folder.unwrap());
        fs::create_dir(repository.path("checkout")).unwrap();
        repository.sh("git init -q --bare ../origin; git clone -q ../origin .
            echo code > source; git add source
            git -c user.name=u -c user.email=u@localhost commit -qm first
            git push -q origin HEAD:refs/heads/main");
        repository
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn bash(&self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-eo", "pipefail", "-c", script]).current_dir(self.path("checkout"));
        bash.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        bash
    }

    fn sh(&self, script: &str) -> String {
        let output = self.bash(script).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn commits(&self) -> String {
        self.sh("git -C ../origin rev-list --count ackmark-history")
    }

    /// A job whose measurement is `result`.
    fn replay(&self, event: &str, result: &RunResult, inputs: &[(&str, &str)]) -> Job {
        let result = RunResult { run_id: uuid::Uuid::new_v4().to_string(), ..result.clone() };
        let program = replaying(self.0.path(), &result);
        self.run(event, &[&[("program", program.to_str().unwrap())], inputs].concat())
    }

    fn run(&self, event: &str, inputs: &[(&str, &str)]) -> Job {
        let action = fs::read_to_string("action.yml").unwrap();
        let action = &Yaml::load_from_str(&action).unwrap()[0];
        let text = |yaml: &Yaml<'_>| yaml.as_str().unwrap().to_owned();
        let expression = |name: &str| format!("${{{{ {name} }}}}");
        let mut context = BTreeMap::new();
        context.insert(expression("github.event.repository.default_branch"), "main".to_owned());
        for (name, input) in action["inputs"].as_mapping().unwrap() {
            context.insert(expression(&format!("inputs.{}", text(name))), text(&input["default"]));
        }
        for (name, value) in inputs {
            context.insert(expression(&format!("inputs.{name}")), value.to_string()).unwrap();
        }
        let (mut status, mut log) = (0, String::new());
        fs::write(self.path("summary"), "").unwrap();
        for step in action["runs"]["steps"].as_sequence().unwrap() {
            fs::write(self.path("output"), "").unwrap();
            let env = step["env"].as_mapping().unwrap().iter();
            let output = self
                .bash(&text(&step["run"]))
                .envs(env.map(|(name, value)| (text(name), &context[&text(value)])))
                .env("GITHUB_ACTION_PATH", env!("CARGO_MANIFEST_DIR"))
                .env("GITHUB_OUTPUT", self.path("output"))
                .env("GITHUB_STEP_SUMMARY", self.path("summary"))
                .env("GITHUB_EVENT_NAME", event)
                .envs([("GITHUB_REF", "refs/heads/main"), ("GITHUB_SHA", "abc123")])
                .env("RUNNER_TEMP", self.0.path())
                .output()
                .unwrap();
            log += &String::from_utf8_lossy(&[output.stdout, output.stderr].concat());
            for line in fs::read_to_string(self.path("output")).unwrap().lines() {
                let (name, value) = line.split_once('=').unwrap();
                let name = format!("steps.{}.outputs.{name}", text(&step["id"]));
                context.insert(expression(&name), value.to_owned());
            }
            status = output.status.code().unwrap();
            if status != 0 {
                break;
            }
        }
        let verdict = context.remove(&text(&action["outputs"]["verdict"]["value"]));
        let summary = fs::read_to_string(self.path("summary")).unwrap();
        Job { status, verdict: verdict.unwrap_or_default(), summary, log }
    }
}

#[test]
fn the_first_job_creates_a_branch_of_results_only_and_leaves_the_checkout_alone() {
    let repository = Repository::new();
    let set = "warmup = 0\n\nduration=1s\n";
    let inputs =
        [("program", ACKMARK), ("workload", "gate"), ("set", set), ("allow", "debug-build")];
    let job = repository.run("push", &inputs).ends(0, "not-compared");
    assert!(job.summary.starts_with("### ackmark: not compared\n"), "{job:?}");
    assert!(job.summary.contains("page-cache"), "{job:?}");
    let files = repository.sh("git -C ../origin ls-tree -r --name-only ackmark-history");
    assert_eq!(files, "gate.csv\ngate.html\ngate.jsonl");
    assert_eq!(repository.commits(), "1");
    assert_eq!(repository.sh("git status --porcelain; git log --format=%s"), "first");
    let job =
        repository.run("push", &[("program", ACKMARK), ("set", "repeats=$(true)")]).ends(2, "");
    assert!(job.summary.contains("--set repeats=$(true): "), "{job:?}");
}

#[test]
fn a_regression_fails_on_its_machine_until_it_is_accepted() {
    let repository = Repository::new();
    let (base, mut slow) = (scaled(1.0, 0.002), scaled(1.5, 0.002));
    let mut elsewhere = slow.clone();
    elsewhere.environment["cpu"]["model"] = "another".into();
    repository.replay("push", &base, &[]).ends(0, "not-compared");
    repository.replay("push", &elsewhere, &[]).ends(0, "not-compared");
    repository.replay("pull_request", &scaled(1.0, 0.2), &[]).ends(0, "inconclusive");
    repository.replay("pull_request_target", &slow, &[]).ends(1, "regression");
    repository.replay("push", &slow, &[("gate-flags", "--max-regression lots")]).ends(2, "");
    repository.replay("workflow_run", &slow, &[]).ends(1, "regression");
    repository.replay("push", &slow, &[("accept", "yes")]).ends(2, "");
    assert_eq!(repository.commits(), "2");
    repository.replay("push", &slow, &[]).ends(1, "regression");
    repository.replay("push", &slow, &[]).ends(1, "regression");
    repository.replay("workflow_dispatch", &slow, &[("accept", "true")]).ends(0, "accepted");
    repository.replay("pull_request", &slow, &[]).ends(0, "no-regression");
    slow.workload.cluster.insert("brokers".to_owned(), 5.into());
    repository.replay("push", &slow, &[]).ends(0, "not-compared");
    assert_eq!(repository.commits(), "6");
    // Jobs with different settings keep separate baselines.
    repository.replay("pull_request", &scaled(2.5, 0.002), &[]).ends(1, "regression");
}

#[test]
fn a_job_fetches_only_the_last_commit_and_takes_an_archive() {
    let (repository, result) = (Repository::new(), scaled(1.0, 0.002));
    repository.replay("push", &result, &[]).ends(0, "not-compared");
    repository.replay("push", &result, &[]).ends(0, "no-regression");
    let first = repository.sh("git -C ../origin rev-parse ackmark-history~");
    repository.sh("git update-ref -d refs/remotes/origin/ackmark-history
        git reflog expire --expire=now --all; git gc -q --prune=now
        mkdir -p ../ackmark-1/bin; cp ../replay ../ackmark-1/bin/ackmark
        tar -czf ../dist.tar.gz -C .. ackmark-1; tar -czf ../other.tar.gz source");
    repository.run("push", &[("program", "../other.tar.gz")]).ends(2, "");
    repository.run("push", &[("program", "../dist.tar.gz")]).ends(0, "no-regression");
    assert_eq!(repository.commits(), "3");
    assert_eq!(repository.sh(&format!("git cat-file -e {first} || echo absent")), "absent");
    assert_eq!(repository.sh("git rev-parse --is-shallow-repository"), "false");
    let whole =
        "git gc -q; git fetch -q; git fsck >&2; git rev-list --count origin/ackmark-history";
    assert_eq!(repository.sh(whole), "3");
}

#[test]
fn a_lost_race_is_retried_and_a_refused_push_fails_the_job() {
    let (repository, result) = (Repository::new(), scaled(1.0, 0.002));
    repository.replay("push", &result, &[("history-branch", "main")]).ends(2, "");
    repository.replay("push", &result, &[("history-branch", "rival")]).ends(0, "not-compared");
    let race = "rm \"$0\"; env -u GIT_QUARANTINE_PATH git branch ackmark-history rival";
    script(&repository.path("origin/hooks/pre-receive"), race);
    repository.replay("push", &result, &[]).ends(0, "not-compared");
    assert_eq!(repository.commits(), "2");
    script(&repository.path("origin/hooks/pre-receive"), "echo the branch is frozen; exit 1");
    let job = repository.replay("push", &result, &[]).ends(2, "no-regression");
    assert!(job.log.contains("contents: write"), "{job:?}");
    assert!(job.summary.contains("the branch is frozen"), "{job:?}");
}

#[test]
fn the_checkout_only_tells_how_to_reach_origin() {
    let (repository, result) = (Repository::new(), scaled(1.0, 0.002));
    repository.sh(r#"git config remote.origin.url 'an"alias\:'
        git config -f .git/included url.../origin.insteadOf 'an"alias\:'
        git config include.path included
        for key in remote.origin.mirror push.gpgSign core.autocrlf core.safecrlf filter.f.required
        do git config $key true; done
        echo '* filter=f' > .git/info/attributes"#);
    for hook in ["pre-push", "reference-transaction"] {
        script(&repository.path("checkout/.git/hooks").join(hook), "exit 1");
    }
    let files = || repository.sh("find . -type f -exec cksum {} + | sort");
    let before = files();
    repository.replay("push", &result, &[]).ends(0, "not-compared");
    repository.replay("push", &result, &[]).ends(0, "no-regression");
    assert_eq!((repository.commits().as_str(), files()), ("2", before));
}
