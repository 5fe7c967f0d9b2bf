//! Checks module dependencies, and which files may use `unsafe` or end the process.

use std::path::{Path, PathBuf};

/// Each folder of `src`, and the folders that it may use.
const FOLDERS: [(&str, &str); 10] = [
    ("kafka", ""),
    ("runtime", "kafka"),
    ("config", "kafka"),
    ("cluster", "kafka runtime config"),
    ("load", "kafka runtime config"),
    ("analysis", "kafka runtime config"),
    ("harness", "kafka runtime config cluster load analysis"),
    ("studies", "kafka runtime config load analysis harness"),
    ("api", "kafka config analysis harness studies"),
    ("cli", "kafka runtime config cluster load analysis harness studies"),
];

/// Every module may import these, if its folder may use theirs.
const COMMON: [&str; 2] = ["types", "statistics"];

/// Each module's path, and the names of the other modules that it may import.
const MODULES: [(&str, &str); 32] = [
    ("kafka/types", ""),
    ("kafka/record", ""),
    ("kafka/protocol", ""),
    ("kafka/wire", "record protocol"),
    ("runtime/measure", ""),
    ("runtime/engine", "measure"),
    ("config/keys", ""),
    ("config", "keys"),
    ("cluster/storage", "record engine measure config"),
    ("cluster/object_storage", "measure"),
    // Of `engine` and `storage` it knows what an event loop is asked for, and how logs fail.
    ("cluster/shard", "record protocol wire measure engine storage object_storage config"),
    ("cluster/log_manager", "protocol engine storage config shard"),
    (
        "cluster/sim",
        "record protocol wire measure engine storage object_storage config shard log_manager",
    ),
    (
        "cluster/node",
        "record protocol wire measure engine storage object_storage config shard log_manager",
    ),
    ("load/client", "protocol record wire engine measure"),
    ("load/connection_settings", "engine measure config client"),
    ("load/checker", ""),
    ("load/driver", "protocol record wire engine measure config checker client"),
    ("analysis/statistics", ""),
    ("analysis/results", "measure keys config"),
    ("analysis/report", "keys results"),
    // `report` formats the numbers.
    ("analysis/compare", "measure results report"),
    // `compare` says what makes two machines differ.
    ("analysis/history", "measure config results report compare"),
    // Here and in `runner`, `report` is for the document model.
    ("harness/machine", "measure storage engine config report"),
    ("harness/faults", "measure config"),
    ("harness/deployment", "measure config machine client faults"),
    // `record` and `storage` read the replicas back, and `wire` asks a cluster about itself.
    // `protocol` says how a broker divides its open files.
    (
        "harness/runner",
        "record wire engine storage object_storage config machine client driver checker faults \
         deployment measure results report protocol",
    ),
    (
        "harness/components",
        "record engine storage config machine node client driver deployment measure report runner",
    ),
    ("harness/live", "measure driver runner"),
    ("studies", "measure keys config machine client driver deployment results report runner live"),
    ("api", "config results compare runner deployment studies"),
    (
        "cli",
        "record protocol wire measure engine storage config machine node client driver checker \
         faults deployment results report compare history runner live sim studies \
         components connection_settings",
    ),
];

/// Files and folders under `src` that may say `unsafe`; each is small and says why it is sound.
const UNSAFE: [&str; 7] = [
    "runtime/engine/",
    ALIGNED_MEMORY,
    "harness/machine/",
    "runtime/measure/clock.rs",
    "runtime/measure/pages.rs",
    "harness/deployment/child/mod.rs",
    // unshare(2) and the file system's shutdown ioctl.
    "harness/faults/loop_disk/mod.rs",
];
const ALIGNED_MEMORY: &str = "cluster/storage/memory/aligned.rs";

fn source_files(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("a readable folder") {
        let path = entry.expect("a readable folder").path();
        if path.is_dir() {
            source_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// Every file below `src` as (path from `src`, text without line comments).
fn sources() -> Vec<(String, String)> {
    let mut files = Vec::new();
    source_files(Path::new("src"), &mut files);
    let code = |file: PathBuf| {
        let text = std::fs::read_to_string(&file).expect("UTF-8 source");
        let name = file.strip_prefix("src").expect("below src").display().to_string();
        let lines: Vec<&str> =
            text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
        (name, lines.join("\n"))
    };
    files.into_iter().map(code).collect()
}

/// Every line of [`sources`] as (path from `src`, line number, text).
fn code_lines() -> Vec<(String, usize, String)> {
    let lines = |(name, code): (String, String)| -> Vec<(String, usize, String)> {
        code.lines()
            .enumerate()
            .map(|(index, line)| (name.clone(), index + 1, line.to_owned()))
            .collect()
    };
    sources().into_iter().flat_map(lines).collect()
}

fn folder_of(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}

fn name_of(module: &str) -> &str {
    module.rsplit('/').next().unwrap_or_default()
}

/// The row of [`MODULES`] for a file or an import.
fn module_of(path: &str) -> Option<(&'static str, &'static str)> {
    MODULES.into_iter().find(|(module, _)| Path::new(path).starts_with(module))
}

/// Every path after a `crate::` in `code`, with slashes, and the line on which it begins.
fn imports(code: &str) -> Vec<(usize, String)> {
    let mut imports = Vec::new();
    for (position, prefix) in code.match_indices("crate::") {
        let line = code[..position].matches('\n').count() + 1;
        imports
            .extend(paths(&code[position + prefix.len()..]).into_iter().map(|path| (line, path)));
    }
    imports
}

/// Expands the path or the group of paths with which `text` begins.
fn paths(text: &str) -> Vec<String> {
    let text = text.trim_start();
    if let Some(group) = text.strip_prefix('{') {
        return paths_of_group(group);
    }
    let name: String = text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    if name.is_empty() {
        return Vec::new();
    }
    let tails = text[name.len()..].strip_prefix("::").map(paths).unwrap_or_default();
    if tails.is_empty() {
        return vec![name];
    }
    tails.iter().map(|tail| format!("{name}/{tail}")).collect()
}

fn paths_of_group(group: &str) -> Vec<String> {
    let mut depth = 0;
    let mut found = paths(group);
    for (position, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => found.extend(paths(&group[position + 1..])),
            _ => {}
        }
    }
    found
}

/// Why `file` may not import `path`, if it may not.
fn objection(file: &str, path: &str) -> Option<String> {
    let Some((imported, _)) = module_of(path) else {
        let is_at_root = path.starts_with(char::is_uppercase);
        return (!is_at_root).then(|| format!("name {path} by its folder and module"));
    };
    let (module, allowed_modules) = module_of(file)?;
    let (folder, allowed_folders) = FOLDERS.into_iter().find(|row| row.0 == folder_of(file))?;
    let lists = |list: &str, name| list.split_whitespace().any(|listed| listed == name);
    if folder_of(imported) != folder && !lists(allowed_folders, folder_of(imported)) {
        return Some(format!("{folder} may not use {}", folder_of(imported)));
    }
    let is_allowed = imported == module
        || COMMON.contains(&name_of(imported))
        || lists(allowed_modules, name_of(imported));
    (!is_allowed).then(|| format!("{module} may not import {imported}"))
}

fn none(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn modules_import_only_what_the_tables_allow() {
    let mut violations = Vec::new();
    for (file, code) in sources() {
        let is_parent = FOLDERS.iter().any(|(folder, _)| file == format!("{folder}/mod.rs"));
        if file.contains('/') && !is_parent && module_of(&file).is_none() {
            violations.push(format!("src/{file}:1: its module is not in the table"));
        }
        for (line, path) in imports(&code) {
            violations
                .extend(objection(&file, &path).map(|why| format!("src/{file}:{line}: {why}")));
        }
    }
    none(violations);
}

#[test]
fn every_name_in_the_tables_exists_and_is_described() {
    let description = std::fs::read_to_string("ARCHITECTURE.md").expect("a readable file");
    for (path, imported) in FOLDERS.into_iter().chain(MODULES) {
        assert!(Path::new("src").join(path).is_dir(), "{path}");
        assert!(FOLDERS.iter().any(|row| row.0 == folder_of(path)), "{path}");
        assert!(description.contains(&format!("| `{}` |", name_of(path))), "{path}");
        for name in imported.split_whitespace() {
            assert!(FOLDERS.iter().chain(&MODULES).any(|row| name_of(row.0) == name), "{name}");
        }
    }
    for path in UNSAFE {
        assert!(Path::new("src").join(path).exists(), "{path}");
    }
}

#[test]
fn a_path_without_its_folder_and_an_import_from_a_higher_layer_are_refused() {
    let file = "load/client/mod.rs";
    assert_eq!(objection(file, "kafka/wire/ApiKey"), None);
    for path in ["wire/ApiKey", "load/driver", "analysis/statistics", "cluster"] {
        assert!(objection(file, path).is_some(), "{path}");
    }
}

#[test]
fn unsafe_stands_only_where_it_is_kept_small() {
    let says_unsafe = |code: &str| {
        code.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "unsafe")
    };
    let allowed = |file: &str| UNSAFE.iter().any(|place| file.starts_with(place));
    none(
        code_lines()
            .into_iter()
            .filter(|(file, _, code)| says_unsafe(code) && !allowed(file))
            .map(|(file, line, _)| format!("src/{file}:{line}: unsafe is not kept here"))
            .collect(),
    );
}

#[test]
fn only_the_command_line_ends_the_process() {
    let allowed = |file: &str| file == "main.rs" || file.starts_with("cli/");
    none(
        code_lines()
            .into_iter()
            .filter(|(file, _, code)| {
                (code.contains("process::exit") || code.contains("process::abort"))
                    && !allowed(file)
            })
            .map(|(file, line, _)| format!("src/{file}:{line}: only cli ends the process"))
            .collect(),
    );
}

#[test]
fn a_thread_that_cannot_start_is_an_error_and_no_panic() {
    // Tests may panic; one stands in a file of the product.
    let is_test = |file: &str| file.contains("tests") || file == ALIGNED_MEMORY;
    let panics = ["thread::spawn(", "scope.spawn(", "spawn_blocking(", "new_multi_thread("];
    none(
        code_lines()
            .into_iter()
            .filter(|(file, _, code)| !is_test(file) && panics.iter().any(|it| code.contains(it)))
            .map(|(file, line, _)| format!("src/{file}:{line}: use measure::threads"))
            .collect(),
    );
}

#[test]
fn the_scan_sees_grouped_and_nested_imports() {
    let found = |code| imports(code).into_iter().map(|(_, path)| path).collect::<Vec<_>>();
    let group = "use crate::{\n    cluster::{shard, sim::*},\n    config,\n};";
    assert_eq!(found(group), ["cluster/shard", "cluster/sim", "config"]);
    assert_eq!(found("crate::cli::parse(crate::api::Error)"), ["cli/parse", "api/Error"]);
    assert!(found("use std::process;").is_empty());
}
