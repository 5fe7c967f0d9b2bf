//! Compares what today's commands make of every stored fixture with the answers in
//! `fixtures/pinned`.
//!
//! `series.txt` holds the digests by which a history joins runs into a series. They must never
//! change, because every user's history would silently start new series. The compressed files hold
//! the output of `report`, `compare` and `gate`.
//!
//! `PIN_WITH=PROGRAM` records the answers of that program instead. It adds lines to `series.txt`
//! for a new fixture, but changes none.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::Value;
use tempfile::TempDir;

const PINNED: &str = "fixtures/pinned";
/// The fixtures come from several machines, and some from debug builds.
const ALLOW: &str = "--allow=debug-build,environment,schema,workload";

/// Every path below `folder`, in order.
fn walk(folder: &Path) -> Vec<PathBuf> {
    let children = fs::read_dir(folder).into_iter().flatten();
    let children: BTreeSet<_> = children.map(|entry| entry.unwrap().path()).collect();
    children.into_iter().flat_map(|child| [vec![child.clone()], walk(&child)].concat()).collect()
}

/// The stored results, surveys and runs of `isr-cost`. A survey stands for its own results.
fn fixtures() -> Vec<String> {
    let is_whole = |path: &PathBuf| {
        let is_run = path.components().count() == 4 || path.iter().any(|name| name == "results");
        let is_result = path.ends_with("result.json.gz") || path.starts_with("fixtures/results");
        path.ends_with("stored") || is_run && is_result && path.is_file()
    };
    let paths = ["fixtures/results", "fixtures/releases"].map(|folder| walk(Path::new(folder)));
    paths.concat().into_iter().filter(is_whole).map(|path| path.display().to_string()).collect()
}

/// The fixture of the same kind against which `fixture` is compared: that of the release that
/// sorts before it, or else itself.
fn base_of<'a>(fixture: &'a str, all: &'a [String]) -> &'a str {
    let kind = |path: &'a str| path.splitn(4, '/').last();
    let earlier = all.iter().take_while(|other| *other != fixture);
    earlier.filter(|other| kind(other) == kind(fixture)).last().map_or(fixture, String::as_str)
}

/// Runs a command in which `SCRATCH` stands for `scratch`, and returns a transcript of it.
fn transcript(arguments: &[&str], scratch: &TempDir) -> String {
    let scratch = scratch.path().to_str().unwrap();
    let program = env::var("PIN_WITH").unwrap_or(env!("CARGO_BIN_EXE_ackmark").to_owned());
    let expanded = arguments.iter().map(|argument| argument.replace("SCRATCH", scratch));
    let output = Command::new(program).args(expanded).env_remove("COLUMNS").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap().replace(scratch, "SCRATCH");
    format!("$ ackmark {}\n{printed}{}\n", arguments.join(" "), output.status)
}

fn assert_pinned(name: &str, answer: impl Fn(&str, &str, &TempDir) -> String) {
    let all = fixtures();
    let answer = |path: &String| answer(base_of(path, &all), path, &TempDir::new().unwrap());
    let now: String = all.iter().map(answer).collect();
    let file = Path::new(PINNED).join(format!("{name}.txt.gz"));
    if env::var_os("PIN_WITH").is_some() {
        let mut packed = GzEncoder::new(fs::File::create(&file).unwrap(), Compression::best());
        packed.write_all(now.as_bytes()).unwrap();
        packed.finish().unwrap();
    }
    let mut pinned = String::new();
    GzDecoder::new(fs::File::open(&file).unwrap()).read_to_string(&mut pinned).unwrap();
    if now != pinned {
        let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.txt"));
        fs::write(&saved, &now).unwrap();
        let first = pinned.lines().zip(now.lines()).find(|(pinned, now)| pinned != now);
        panic!("{first:#?}\nsee `zdiff {} {}`", file.display(), saved.display());
    }
}

#[test]
fn every_fixture_keeps_its_series_and_digests() {
    let mut now = BTreeSet::new();
    for fixture in fixtures() {
        let scratch = TempDir::new().unwrap();
        transcript(&["trend", &fixture, "--history=SCRATCH", "--commit=c", ALLOW], &scratch);
        for file in
            walk(scratch.path()).iter().filter(|it| it.extension() == Some("jsonl".as_ref()))
        {
            for line in fs::read_to_string(file).unwrap().lines() {
                let entry: Value = serde_json::from_str(line).unwrap();
                let run = ["workload", "fingerprint", "machine"].map(|key| entry[key].to_string());
                now.insert(format!("{fixture} {}\n", run.join(" ")));
                for cell in entry["cells"].as_array().unwrap() {
                    now.insert(format!("{fixture} {} {}\n", cell["name"], cell["settings"]));
                }
            }
        }
    }
    let file = Path::new(PINNED).join("series.txt");
    let pinned = fs::read_to_string(&file).unwrap();
    let pinned: BTreeSet<String> = pinned.split_inclusive('\n').map(str::to_owned).collect();
    let lost: Vec<_> = pinned.difference(&now).collect();
    assert!(lost.is_empty(), "these series would end: {lost:#?}");
    if env::var_os("PIN_WITH").is_some() {
        return fs::write(file, now.into_iter().collect::<String>()).unwrap();
    }
    let new: Vec<_> = now.difference(&pinned).collect();
    assert!(new.is_empty(), "these series are not pinned: {new:#?}");
}

#[test]
fn every_fixture_keeps_its_report() {
    assert_pinned("report", |_, path, scratch| {
        let text = transcript(&["report", path, "--details"], scratch);
        transcript(&["report", path, "--omb=SCRATCH"], scratch);
        let exports = walk(scratch.path()).into_iter().map(|it| fs::read_to_string(it).unwrap());
        exports.fold(text, |text, export| text + &export)
    });
}

#[test]
fn every_fixture_keeps_its_comparison() {
    assert_pinned("compare", |base, new, scratch| {
        transcript(&["compare", base, new, "--json", ALLOW], scratch)
    });
}

#[test]
fn every_fixture_keeps_its_judgement() {
    assert_pinned("gate", |base, new, scratch| {
        let history = ["--history=SCRATCH", "--commit=c", "--json", ALLOW];
        transcript(&["gate", "--baseline", base, new, "--json", ALLOW], scratch)
            + &transcript(&[&["gate", base, "--record"], &history[..]].concat(), scratch)
            + &transcript(&[&["gate", new], &history[..]].concat(), scratch)
    });
}
