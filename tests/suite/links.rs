//! Every link of the manual leads somewhere, as does every page that help, a message or a comment
//! names.

use std::fs;
use std::path::{Path, PathBuf};

/// Where pages and their names are.
const ROOTS: &str = "README.md ARCHITECTURE.md CHANGELOG.md Makefile action.yml .fuzz/README.md \
    fuzz/README.md results/README.md results/calibration docs fixtures scripts src templates tests \
    Dockerfile";

/// The text files at or below `path`, except this one and the data that releases stored, which
/// names the pages of its own time.
fn texts(path: &Path) -> Vec<(PathBuf, String)> {
    if path == Path::new("fixtures/releases") {
        return Vec::new();
    }
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|it| texts(&it.unwrap().path())).collect();
    }
    let text = fs::read_to_string(path).ok().filter(|_| !path.ends_with("suite/links.rs"));
    text.map(|text| (path.to_owned(), text)).into_iter().collect()
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|kind| kind == "md")
}

/// The lines outside code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("\n```").step_by(2).flat_map(str::lines)
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|&c| c.is_alphanumeric() || "-_".contains(c)).collect()
}

/// The targets of a page's links within the repository.
fn links(page: &str) -> Vec<&str> {
    let tails = prose(page).flat_map(|line| line.split("](").skip(1));
    tails.filter_map(|tail| tail.split(')').next()).filter(|it| !it.contains("://")).collect()
}

/// The pages that `line` names by their path. A heading may follow as `#anchor` or `, Heading"`.
fn mentions(line: &str) -> Vec<String> {
    let starts = line.match_indices("docs/").chain(line.match_indices("results/"));
    let mention = |(at, _): (usize, &str)| {
        let path =
            line[at..].split(|c: char| !c.is_alphanumeric() && !"/.#-_".contains(c)).next()?;
        let heading = line[at + path.len()..]
            .strip_prefix(", ")
            .and_then(|rest| rest.trim_start_matches('"').split_once('"'))
            .filter(|(heading, _)| heading.starts_with(char::is_uppercase));
        path.contains(".md").then(|| match heading {
            Some((heading, _)) => format!("{path}#{}", anchor(heading)),
            None => path.trim_end_matches('.').to_owned(),
        })
    };
    starts.filter_map(mention).collect()
}

/// Whether a link to `target` in the file `from` leads somewhere.
fn resolves(from: &Path, target: &str) -> bool {
    let (file, section) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    if section.is_empty() {
        return path.exists();
    }
    let page = fs::read_to_string(path).unwrap_or_default();
    prose(&page).any(|line| line.starts_with('#') && anchor(line) == section)
}

fn resolves_from_root(target: &str) -> bool {
    resolves(Path::new("README.md"), target)
}

#[test]
fn every_link_and_named_page_leads_somewhere() {
    let (mut linked, mut named, mut dead) = (0, 0, Vec::new());
    for (path, text) in ROOTS.split_whitespace().flat_map(|root| texts(Path::new(root))) {
        for target in if is_page(&path) { links(&text) } else { Vec::new() } {
            linked += 1;
            if !resolves(&path, target) {
                dead.push(format!("{}: {target}", path.display()));
            }
        }
        for target in text.lines().filter(|line| line.contains(".md")).flat_map(mentions) {
            named += 1;
            if !resolves_from_root(&target) {
                dead.push(format!("{}: {target}", path.display()));
            }
        }
    }
    assert!(dead.is_empty(), "these lead nowhere:\n{}", dead.join("\n"));
    assert!(linked >= 200 && named >= 100, "only {linked} links and {named} names were found");
}

#[test]
fn the_index_lists_every_page() {
    let (docs, index) = (Path::new("docs"), fs::read_to_string("docs/README.md").unwrap());
    let listed: Vec<_> = links(&index).into_iter().map(|target| docs.join(target)).collect();
    for part in ["guides", "reference", "findings", "internals"] {
        for (path, _) in texts(&docs.join(part)) {
            assert!(listed.contains(&path), "docs/README.md lacks {}", path.display());
        }
    }
}

#[test]
fn a_missing_page_or_heading_is_found() {
    assert_eq!(links("[a](b.md#c), [d](#e)\n```\n[f](g)\n```\n"), ["b.md#c", "#e"]);
    for message in [
        "see docs/nowhere.md.",
        "see docs/README.md#nowhere",
        "\"see docs/README.md, No such heading\"",
        "(docs/README.md, \"No such heading\")",
    ] {
        assert!(!resolves_from_root(&mentions(message)[0]), "{message}");
    }
}
