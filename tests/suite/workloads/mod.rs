//! Every workload in `fixtures/workloads` loads; every one in `bad/` is refused with the text in
//! `fixtures/golden/errors`. `UPDATE_EXPECT=1` rewrites the goldens.

mod input;

use std::path::{Path, PathBuf};

use ackmark::internals::config::keys::{self, reference};
use ackmark::internals::config::workload::Workload;
use ackmark::internals::protocol::metadata::topic_config::TopicConfig;
use ackmark::internals::types::Compat;
use expect_test::expect_file;

const TABLES: [&str; 9] = [
    "[cluster]",
    "[load]",
    "[matrix]",
    "[flush]",
    "[election]",
    "[group]",
    "[offsets_topic]",
    "[[fault]]",
    "[[group_event]]",
];

fn toml_files(folder: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)
        .expect("the folder is part of the repository")
        .map(|entry| entry.expect("a readable folder").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "{folder} holds no workload");
    files
}

#[test]
fn good_workloads_load() {
    let pages = [
        "fixtures/workloads/experiments",
        "fixtures/workloads/storage",
        "fixtures/workloads/vs-kafka",
    ];
    for file in
        toml_files("fixtures/workloads").into_iter().chain(pages.into_iter().flat_map(toml_files))
    {
        let workload = Workload::from_file(&file).unwrap_or_else(|error| panic!("{error}"));
        let stem = file.file_stem().and_then(|stem| stem.to_str());
        assert_eq!(stem, Some(workload.name.as_str()), "a workload is named like its file");
    }
}

#[test]
fn bad_workloads_are_refused_in_words() {
    for file in toml_files("fixtures/workloads/bad") {
        let error = Workload::from_file(&file).expect_err("a bad workload was accepted");
        let name = Path::new(file.file_name().expect("a file")).with_extension("txt");
        let golden =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/golden/errors").join(name);
        let place =
            format!("{error}").strip_prefix(&format!("{}:", file.display())).and_then(|rest| {
                let mut numbers = rest.split(':').map(str::parse::<usize>);
                Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
            });
        let (line, column) = place.unwrap_or_else(|| panic!("no line and column: {error}"));
        let text = std::fs::read_to_string(&file).expect("read before");
        let length = text.lines().nth(line - 1).map_or(0, |line| line.chars().count());
        assert!((1..=length + 1).contains(&column), "{error}: beyond the line's end");
        expect_file![golden].assert_eq(&format!("{error}\n"));
    }
}

/// The tables of `docs/reference/workloads.md` are those the reader reads by; `UPDATE_EXPECT=1`
/// rewrites them.
#[test]
fn the_reference_is_made_from_the_tables() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/workloads.md");
    let page = std::fs::read_to_string(&file).expect("the reference");
    expect_file![file].assert_eq(&reference::filled(&page, &keys::tables()));
}

/// Checks the schema's keys against `docs/reference/workloads.md`. A unit test of the schema checks
/// that they are the reader's.
#[test]
fn every_key_is_in_the_reference() {
    let reference = std::fs::read_to_string("docs/reference/workloads.md").expect("the reference");
    let schema = ackmark::internals::config::workload::json_schema();
    for table in TABLES {
        let entry = &schema["properties"][table.trim_matches(['[', ']'])];
        let keys = entry.get("items").unwrap_or(entry)["properties"].as_object().expect("its keys");
        assert!(!keys.is_empty(), "{table}");
        let (_, section) = reference
            .split_once(&format!("## `{table}`"))
            .unwrap_or_else(|| panic!("no section on {table}"));
        let section = section.split("\n## ").next().unwrap_or_default();
        let names: String = section.lines().filter_map(|row| row.split('|').nth(1)).collect();
        for key in keys.keys() {
            assert!(names.contains(&format!("`{key}`")), "{table} {key} is not described");
        }
    }
}

/// A topic gets its `isr.expand` from its cell, so the default must be the controller's own.
#[test]
fn isr_expand_is_by_default_what_the_controller_gives_a_topic() {
    let cases = Compat::ALL.iter().flat_map(|&(name, compat)| {
        let levels = if compat == Compat::Kip { 0..=2 } else { 0..=1 };
        levels.map(move |level| (name, compat, level))
    });
    for (name, compat, level) in cases {
        let text = format!("name = \"t\"\n[election]\ncompat = \"{name}\"\nelr_level = {level}\n");
        let workload = Workload::from_text(Path::new("t.toml"), &text)
            .unwrap_or_else(|error| panic!("{error}"));
        let unset = TopicConfig::unset(Some(compat), level);
        assert_eq!(workload.matrix.isr_expands, [unset.isr_expand], "{name} at level {level}");
    }
}

#[test]
fn no_golden_error_is_left_over() {
    for entry in std::fs::read_dir("fixtures/golden/errors").expect("the folder exists") {
        let golden = entry.expect("a readable folder").path();
        let stem = golden.file_stem().expect("a file").to_owned();
        let workload = Path::new("fixtures/workloads/bad").join(stem).with_extension("toml");
        assert!(workload.exists(), "{} has no workload", golden.display());
    }
}

#[test]
fn the_default_workload_is_the_issue_s() {
    let workload =
        Workload::from_file(Path::new("fixtures/workloads/default.toml")).expect("it loads");
    assert_eq!(workload.cells().len(), 12, "acks 1 and all under six durability modes");
    assert!(workload.load.repeats >= 2);
    let per_cell = workload.load.warmup + workload.load.duration;
    let measured = per_cell * u32::try_from(12 * workload.load.repeats).expect("small");
    assert!(measured.as_secs() < 75, "no room is left for starting clusters: {measured:?}");
}
