//! The steps of `action.yml`, run as GitHub runs them, in a clone of a local bare repository.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ackmark::internals::results::schema::RunResult;
use saphyr::{LoadableYamlNode as _, Yaml};
use serde_json::{Value, json};

use crate::installed::{ACKMARK, replaying, script};
use crate::judging::scaled;

/// The workloads that the name `isr-events` stands for.
const EVENTS: [&str; 4] = [
    "isr-events-1-followers",
    "isr-events-2-partitions",
    "isr-events-3-failover",
    "isr-events-4-distance",
];

/// Returns the path and the content of the file of `result`, as a new run of the workload `name`.
fn stored(name: &str, result: &RunResult) -> (String, Value) {
    let mut result = RunResult { run_id: uuid::Uuid::new_v4().to_string(), ..result.clone() };
    name.clone_into(&mut result.workload.name);
    (format!("{name}/now/result.json"), serde_json::to_value(result).unwrap())
}

fn with_five_brokers() -> RunResult {
    let mut result = scaled(1.0, 0.002);
    result.workload.cluster.insert("brokers".to_owned(), 5.into());
    result
}

struct Repository {
    folder: tempfile::TempDir,
    /// Where the runner has put the action.
    action: PathBuf,
    /// The jobs' `PATH`.
    programs: OsString,
}

#[derive(Debug)]
struct Job {
    status: i32,
    verdict: String,
    summary: String,
    /// The action's output `directory`.
    directory: PathBuf,
    log: String,
}

impl Job {
    #[track_caller]
    fn ends(self, status: i32, verdict: &str) -> Job {
        assert_eq!((self.status, self.verdict.as_str()), (status, verdict), "{}", self.log);
        self
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap()
    }
}

impl Repository {
    fn new() -> Repository {
        let folder = tempfile::TempDir::with_prefix_in("a job ", env!("CARGO_TARGET_TMPDIR"));
        let repository = Repository {
            folder: folder.unwrap(),
            action: env!("CARGO_MANIFEST_DIR").into(),
            programs: std::env::var_os("PATH").unwrap(),
        };
        fs::create_dir(repository.path("checkout")).unwrap();
        repository.sh("git init -q --bare ../origin; git clone -q ../origin .
            echo code > source; git add source
            git -c user.name=u -c user.email=u@localhost commit -qm first
            git push -q origin HEAD:refs/heads/main");
        repository
    }

    /// Gives the jobs a copy of the action with sources of its own, and a `cargo` that counts its
    /// calls and installs a program that replays a result. The machine's own `cargo` is out of reach.
    fn with_stand_in_for_cargo(mut self) -> Repository {
        let program = replaying(self.folder.path(), &scaled(1.0, 0.002));
        let prepare = r#"mkdir -p ../action/{.cargo,src,templates,fixtures/workloads,docs/schema} ../bin
            for folder in ${PATH//:/ }; do ln -s "$folder"/* ../bin 2> /dev/null || true; done
            rm -f ../bin/cargo
            cp -r "$ACTION"/{scripts,Cargo.toml,Cargo.lock,build.rs} ../action
            touch ../action/src/main.rs ../builds"#;
        assert!(self.bash(prepare).env("ACTION", &self.action).status().unwrap().success());
        let (builds, program) = (self.path("builds"), program.display());
        let cargo = format!(
            "echo >> '{}'\ninstall -D '{program}' \"${{!#}}/bin/ackmark\"",
            builds.display()
        );
        script(&self.path("bin/cargo"), &cargo);
        (self.action, self.programs) = (self.path("action"), self.path("bin").into());
        self
    }

    /// Runs a job without the input `program`. Returns it and the calls of `cargo` so far.
    fn build(&self) -> (Job, usize) {
        let job = self.run("pull_request", &[]).ends(0, "not-compared");
        (job, fs::read_to_string(self.path("builds")).unwrap().lines().count())
    }

    /// Stands in for the steps of `actions/cache`, with a folder as GitHub's cache.
    fn cache(&self, action: &str, path: &Path, key: &str) {
        let stored = self.path("cache").join(key);
        let (from, to) = match action.split_once('@').unwrap().0 {
            "actions/cache/restore" if !stored.exists() => return,
            "actions/cache/restore" => (stored.as_path(), path),
            "actions/cache/save" => (path, stored.as_path()),
            other => panic!("no stand-in for {other}"),
        };
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(from, to).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn bash(&self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-eo", "pipefail", "-c", script]).current_dir(self.path("checkout"));
        bash.env_clear().env("PATH", &self.programs);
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
        let program = replaying(self.folder.path(), &result);
        self.run(event, &[&[("program", program.to_str().unwrap())], inputs].concat())
    }

    /// A job whose program stores `files`, given by their paths below `--out`, instead of measuring.
    /// The program keeps its arguments in the file `arguments`.
    fn replay_files(&self, files: &[(String, Value)], inputs: &[(&str, &str)]) -> Job {
        self.sh("rm -rf ../measured");
        for (name, content) in files {
            let file = self.path("measured").join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, content.to_string()).unwrap();
        }
        let body = format!(
            r#"[[ $1 == run || $1 == drive || $1 == isr-cost ]] || exec '{ACKMARK}' "$@"
            echo "$@" > ../arguments
            cp -r ../measured "${{!#}}""#
        );
        script(&self.path("stand-in"), &body);
        self.run("push", &[&[("program", "../stand-in")], inputs].concat())
    }

    /// A job of `isr-events`, whose workloads have these results.
    fn replay_events(&self, results: [&RunResult; 4], inputs: &[(&str, &str)]) -> Job {
        let files: Vec<_> =
            EVENTS.into_iter().zip(results).map(|(name, result)| stored(name, result)).collect();
        self.replay_files(&files, &[&[("workload", "isr-events")], inputs].concat())
    }

    fn recorded_runs(&self, workload: &str) -> usize {
        self.sh(&format!("git -C ../origin show ackmark-history:{workload}.jsonl")).lines().count()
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
            if let Some(condition) = step.as_mapping_get("if").map(text) {
                let output = expression(condition.strip_suffix(" == 'true'").unwrap());
                if context.get(&output).is_none_or(|value| value != "true") {
                    continue;
                }
            }
            if let Some(action) = step.as_mapping_get("uses") {
                let [path, key] = ["path", "key"].map(|name| &context[&text(&step["with"][name])]);
                self.cache(&text(action), Path::new(path), key);
                continue;
            }
            fs::write(self.path("output"), "").unwrap();
            let env = step["env"].as_mapping().unwrap().iter();
            let output = self
                .bash(&text(&step["run"]))
                .envs(env.map(|(name, value)| (text(name), &context[&text(value)])))
                .env("GITHUB_ACTION_PATH", &self.action)
                .env("GITHUB_OUTPUT", self.path("output"))
                .env("GITHUB_STEP_SUMMARY", self.path("summary"))
                .env("GITHUB_EVENT_NAME", event)
                .envs([("GITHUB_REF", "refs/heads/main"), ("GITHUB_SHA", "abc123")])
                .env("RUNNER_TEMP", self.folder.path())
                .env("RUNNER_TOOL_CACHE", self.path("tools"))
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
        let directory = text(&action["outputs"]["directory"]["value"]);
        let directory =
            context.iter().fold(directory, |path, (name, value)| path.replace(name, value)).into();
        Job { status, verdict: verdict.unwrap_or_default(), summary, directory, log }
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

    let named = format!("{set}name=gate-b");
    repository.run("push", &[&inputs[..], &[("set", &named)]].concat()).ends(0, "not-compared");
    let histories = "git -C ../origin ls-tree --name-only ackmark-history | grep jsonl";
    assert_eq!(repository.sh(histories), "gate-b.jsonl\ngate.jsonl");
}

#[test]
fn a_second_job_builds_nothing_until_the_sources_change() {
    let repository = Repository::new().with_stand_in_for_cargo();
    assert_eq!(repository.build().1, 1);
    // A hosted runner begins with an empty disk.
    repository.sh("rm -r ../tools");
    assert_eq!(repository.build().1, 1);
    // A self-hosted runner needs nothing from GitHub's cache, and adds nothing to it.
    repository.sh("rm -r ../cache");
    let (job, builds) = repository.build();
    assert!(builds == 1 && job.log.contains("reusing"), "{job:?}");
    assert!(!repository.path("cache").exists());

    repository.sh("echo changed > ../action/src/main.rs");
    assert_eq!([repository.build().1, repository.build().1], [2, 2]);
    // The build of the earlier sources is still there, until it has been unused for a month.
    assert_eq!(repository.sh("ls ../tools/ackmark | wc -l"), "2");
    repository.sh("touch -d '40 days ago' ../tools/ackmark/*; touch ../action/templates/new");
    assert_eq!(repository.build().1, 3);
    assert_eq!(repository.sh("ls ../tools/ackmark | wc -l"), "1");
}

#[test]
fn a_program_that_cannot_be_kept_or_run_is_built_again_and_a_missing_cargo_is_named() {
    let repository = Repository::new().with_stand_in_for_cargo();
    repository.sh("touch ../tools");
    let (job, builds) = repository.build();
    assert!(builds == 1 && job.log.contains("the next job builds ackmark again"), "{job:?}");
    repository.sh("rm ../tools");
    assert_eq!(repository.build().1, 2);
    repository.sh("echo 'exit 1' | tee ../tools/ackmark/*");
    let (job, builds) = repository.build();
    assert!(builds == 3 && job.log.contains("does not run"), "{job:?}");

    repository.sh("rm ../bin/cargo");
    assert_eq!(repository.build().1, 3);
    repository.sh("rm -r ../tools ../cache");
    let job = repository.run("pull_request", &[]).ends(2, "");
    let advice = format!("install Rust {} or later", env!("CARGO_PKG_RUST_VERSION"));
    assert!(job.log.contains(&advice) && job.log.contains("'program'"), "{job:?}");
}

#[test]
fn a_failed_job_leaves_its_summary_for_a_comment_and_its_exports() {
    let repository = Repository::new();
    repository.replay("push", &scaled(1.0, 0.002), &[]).ends(0, "not-compared");
    let job = repository.replay("pull_request", &scaled(3.0, 0.002), &[]).ends(1, "regression");
    let comment = fs::read_to_string(job.directory.join("summary.md")).unwrap();
    assert!(comment.starts_with("### ackmark: regression\n") && comment == job.summary, "{job:?}");
    assert!(job.directory.join("bencher-v1.json").exists());

    // This program prints a long report with markup in it, and does not know the newest export.
    let body = r#"[ "$1" != run ] || printf '\r# line %s\n' {1..9000}
        [ "$2" != --help ] || exit 0
        exec ../replay "$@""#;
    script(&repository.path("earlier"), body);
    let job = repository.run("pull_request", &[("program", "../earlier")]).ends(1, "regression");
    let comment = fs::read_to_string(job.directory.join("summary.md")).unwrap();
    assert!(comment.len() < 65_536 && comment.contains("The rest is in the summary"), "{comment}");
    assert!(job.summary.contains("# line 9000") && !comment.contains('\r'));
    assert!(job.directory.join("bencher.json").exists());
    assert!(!job.directory.join("bencher-v1.json").exists());
}

#[test]
fn a_regression_fails_on_its_machine_until_it_is_accepted() {
    let repository = Repository::new();
    let (base, mut slow) = (scaled(1.0, 0.002), scaled(2.0, 0.002));
    let mut elsewhere = slow.clone();
    elsewhere.environment.cpu.model = "another".into();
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
    repository.replay("push", &slow, &[]).ends(5, "not-compared");
    assert_eq!(repository.commits(), "6");
    // Jobs with different settings keep separate baselines.
    repository.replay("pull_request", &scaled(6.0, 0.002), &[]).ends(1, "regression");
}

#[test]
fn an_acceptance_or_an_allowance_in_the_gate_flags_is_recorded() {
    let repository = Repository::new();
    let (mut changed, slow) = (with_five_brokers(), scaled(3.0, 0.002));
    repository.replay("push", &scaled(1.0, 0.002), &[]).ends(0, "not-compared");
    repository.replay("push", &changed, &[]).ends(5, "not-compared");
    let job = repository.replay("push", &changed, &[]).ends(5, "not-compared");
    assert!(job.file("trend.html").contains("failed as NOT COMPARED"));
    let allowing = [("gate-flags", "--allow workload --record")];
    repository.replay("push", &changed, &allowing).ends(0, "no-regression");
    repository.replay("push", &changed, &[]).ends(0, "no-regression");
    changed.cells = slow.cells;
    repository.replay("push", &changed, &[("gate-flags", "--accept")]).ends(0, "accepted");
    repository.replay("push", &changed, &[]).ends(0, "no-regression");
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

#[test]
fn each_workload_of_a_set_is_judged_and_recorded_and_the_worst_verdict_counts() {
    let repository = Repository::new();
    let (base, slow, other) = (&scaled(1.0, 0.002), &scaled(3.0, 0.002), &with_five_brokers());
    repository.replay_events([base; 4], &[]).ends(0, "not-compared");
    let job = repository.replay_events([base, base, slow, other], &[]).ends(1, "regression");
    let opening = "### ackmark: regression\n\n    isr-events-1-followers: no regression\n";
    assert!(job.summary.starts_with(opening), "{job:?}");
    assert!(job.summary.contains("isr-events-3-failover: regression\n"), "{job:?}");
    assert!(job.summary.contains("isr-events-4-distance: not compared\n"), "{job:?}");
    repository.replay_events([base, base, slow, base], &[("accept", "true")]).ends(0, "accepted");
    repository.replay_events([base, base, slow, base], &[]).ends(0, "no-regression");
    assert_eq!(EVENTS.map(|name| repository.recorded_runs(name)), [4; 4]);
    assert_eq!(repository.commits(), "4");
}

#[test]
fn the_workloads_of_a_set_share_the_false_alarms_of_one_job() {
    let repository = Repository::new();
    repository.replay_events([&scaled(1.0, 0.002); 4], &[]).ends(0, "not-compared");
    script(&repository.path("logging"), r#"echo "$@" >> ../commands; exec ../stand-in "$@""#);
    repository.run("pull_request", &[("program", "../logging"), ("workload", "isr-events")]);
    // Each result is judged once for the job's verdict, and once for its line in the history.
    assert_eq!(repository.sh("grep -c '^gate .* --gates-in-job 4$' ../commands"), "8");
}

#[test]
fn the_pages_and_exports_of_a_set_have_every_workload() {
    let repository = Repository::new();
    let job = repository.replay_events([&scaled(1.0, 0.002); 4], &[]).ends(0, "not-compared");
    for file in ["latency.json", "rate.json", "bencher.json", "bencher-v1.json"] {
        let export = serde_json::from_str::<Value>(&job.file(file)).unwrap().to_string();
        let counts = EVENTS.map(|name| export.matches(name).count());
        assert!(counts[0] > 0 && counts == [counts[0]; 4], "{file}: {export}");
    }
    for file in ["report.html", "trend.html", "history.csv", "ackmark.prom"] {
        assert!(EVENTS.iter().all(|name| job.file(file).contains(name)), "{file}");
    }
    assert_eq!(job.file("history.csv").matches("started_at").count(), 1);
    let page = job.file("trend.html");
    assert_eq!(["<main", "<h1", "</html>"].map(|tag| page.matches(tag).count()), [1, 4, 1]);
    let ids: Vec<_> = page.split(" id=\"").skip(1).map(|rest| rest.split('"').next()).collect();
    assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), ids.len(), "{ids:?}");

    // Prometheus requires one group of lines for each metric.
    let export = job.file("ackmark.prom");
    let mut metrics: Vec<_> =
        export.lines().filter_map(|line| Some(line.split_once('{')?.0)).collect();
    metrics.dedup();
    assert_eq!(metrics.len(), export.matches("# TYPE").count(), "{export}");
    assert_eq!(metrics.len(), metrics.iter().collect::<BTreeSet<_>>().len(), "{export}");
}

#[test]
fn each_workload_of_a_set_is_compared_with_the_other_build() {
    let repository = Repository::new();
    repository.replay_events([&scaled(1.0, 0.002); 4], &[]).ends(0, "not-compared");
    // This regression gate lists its workloads with their overrides, and fails the last of the set.
    let body = r#"[ "$1" = gate ] || exec ../stand-in "$@"
        echo "$2 $3 $4" >> ../compared
        [ "${2%distance}" = "$2" ]"#;
    script(&repository.path("builds"), body);
    let inputs = [
        ("program", "../builds"),
        ("workload", "isr-events"),
        ("against", "other"),
        ("set", "\n repeats=2\n"),
        ("waive", "steady"),
    ];
    repository.run("pull_request", &inputs).ends(1, "regression");
    let expected = EVENTS.map(|name| format!("{name} --set=repeats=2 --waive=steady")).join("\n");
    assert_eq!(repository.sh("cat ../compared"), expected);
}

#[test]
fn a_run_that_must_be_compared_but_is_not_fails_the_job_and_is_recorded() {
    let repository = Repository::new();
    let (base, changed) = (scaled(1.0, 0.002), with_five_brokers());
    let required = [("gate-flags", "--require-baseline --json")];
    repository.replay_events([&base; 4], &required).ends(5, "not-compared");
    let strict = [("gate-flags", "--fail-on-inconclusive")];
    repository.replay_events([&base, &changed, &base, &base], &strict).ends(5, "not-compared");
    assert_eq!(EVENTS.map(|name| repository.recorded_runs(name)), [2; 4]);
}

/// Returns the files of an `isr-cost` run whose one workload is `factor` times as slow as usual.
fn isr_cost(factor: f64) -> [(String, Value); 2] {
    let mut result = scaled(factor, 0.002);
    "kip966".clone_into(&mut result.cells[0].factors.hwm_gate);
    "controller".clone_into(&mut result.cells[0].factors.isr_wait);
    let record = json!({
        "isr_cost_version": 1,
        "started_at": result.started_at,
        "modes": ["page-cache"],
        "costs": [],
        "waits": [],
        "left_out": {"paused_events": 0, "irregular_events": 0, "paused_slices": 0},
        "plan": {
            "replication_factor": 3, "min_isr": 2, "outage_ms": 200, "lag_limit_ms": 80,
            "period_ms": 400, "time_scale": 1, "null_test": false, "settings": {},
        },
        "notes": [],
        "results": ["../../isr-cost-part/now"],
    });
    [("isr-cost/now/isr-cost.json".to_owned(), record), stored("isr-cost-part", &result)]
}

#[test]
fn the_waivers_reach_the_run() {
    let repository = Repository::new();
    let files = [stored("ci", &scaled(1.0, 0.002))];
    repository.replay_files(&files, &[("waive", "steady,messageSize")]).ends(0, "not-compared");
    assert!(repository.sh("cat ../arguments").contains(" --waive=steady,messageSize "));
}

#[test]
fn the_flags_for_drive_reach_it_and_need_a_running_cluster() {
    let repository = Repository::new();
    let files = [stored("ci", &scaled(1.0, 0.002))];
    let inputs = [("drive-flags", "--max-write 1GB\n--not-in-use"), ("bootstrap", "127.0.0.1:1")];
    repository.replay_files(&files, &inputs).ends(0, "not-compared");
    let arguments = repository.sh("cat ../arguments");
    assert!(
        arguments.starts_with("drive --bootstrap 127.0.0.1:1 ci --max-write 1GB --not-in-use ")
    );
    let job = repository.replay_files(&files, &inputs[..1]).ends(2, "");
    assert!(job.log.contains("drive-flags: needs the input bootstrap"), "{job:?}");
}

#[test]
fn isr_cost_is_run_as_a_command_and_has_one_history() {
    let repository = Repository::new();
    let arguments = || repository.sh("cat ../arguments");
    let inputs = [("workload", "isr-cost"), ("data", "a disk"), ("set", "commit_delay=5ms")];
    repository.replay_files(&isr_cost(1.0), &inputs).ends(0, "not-compared");
    assert!(arguments().starts_with("isr-cost a disk --set=commit_delay=5ms --out "));
    repository.replay_files(&isr_cost(1.0), &inputs).ends(0, "no-regression");
    repository.replay_files(&isr_cost(3.0), &inputs).ends(1, "regression");
    let files = repository.sh("git -C ../origin ls-tree --name-only ackmark-history");
    assert_eq!(files, "isr-cost.csv\nisr-cost.html\nisr-cost.jsonl");

    for other in ["bootstrap", "against"] {
        let job = repository.replay_files(&[], &[inputs[0], (other, "unused")]).ends(2, "");
        assert!(job.log.contains("remove bootstrap and against"), "{job:?}");
    }
    // A workload file of that name is still run as a workload.
    fs::copy("fixtures/workloads/ci.toml", repository.path("checkout/isr-cost")).unwrap();
    let files = [stored("ci", &scaled(1.0, 0.002))];
    repository.replay_files(&files, &inputs[..1]).ends(0, "not-compared");
    assert!(arguments().starts_with("run --data . isr-cost "));
}
