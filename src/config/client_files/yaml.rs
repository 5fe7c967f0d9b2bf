//! Flattens an application's YAML or JSON into dotted keys. The limits on size and depth are far
//! above those of real files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::Regex;
use saphyr::{LoadableYamlNode as _, MarkedYaml, Scalar, YamlData};
use saphyr_parser::{Event, Parser};

use super::Setting;
use super::application::{Entries, SEE_LOG};
use super::properties::check_key;
use crate::config::secrets;

/// The maximum nesting depth. This limit and the two below, on nodes and on bytes, count every
/// alias as a copy of the node that it refers to.
const DEPTH_MAX: usize = 100;
const NODES_MAX: usize = 200_000;
const BYTES_MAX: usize = 16 << 20;

/// Matches a value such as `@project.version@`, which is not valid YAML until Maven has replaced
/// it.
static BUILD_TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(\s*(?:[\w.-]+:|-) +)(@[\w.-]+@[^'#]*)").expect("a valid pattern")
});

pub(super) fn is_yaml(file: &str, text: &str) -> bool {
    let lines: Vec<_> = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#'))
        .collect();
    let Some(first) = lines.first() else { return false };
    let is_property =
        |line: &str| line.find(['=', ':']).is_some_and(|at| line[at..].starts_with('='));
    let has_nesting =
        lines.windows(2).any(|pair| pair[0].trim_end().ends_with(':') && pair[1].starts_with(' '));
    let is_json = first.trim().starts_with('{') || first.trim() == "[" || first.starts_with("[{");
    !is_property(first) && (has_ending(file) || has_nesting || is_json)
}

fn has_ending(file: &str) -> bool {
    [".yml", ".yaml"].iter().any(|ending| file.to_ascii_lowercase().ends_with(ending))
}

pub(super) fn documents(file: &str, text: &str) -> Result<Vec<Entries>, String> {
    let text: String = text
        .lines()
        .map(|line| match line.contains(" @") {
            true => format!("{}\n", BUILD_TOKEN.replace(line, "$1'$2' ")),
            false => format!("{line}\n"),
        })
        .collect();
    let or_see_log = |problem: String| format!("{problem}; or {SEE_LOG}");
    check_size(file, &text).map_err(or_see_log)?;
    let documents = MarkedYaml::load_from_str(&text).map_err(|error| {
        let problem = format!("{file}:{}: not YAML: {}", error.marker().line(), error.info());
        // Without a YAML extension, only the text's shape suggested YAML, and a log with JSON or a
        // stack trace has that shape too.
        match has_ending(file) {
            true => or_see_log(problem),
            false => format!("{problem}; if it is a log, it has no `ProducerConfig values:`"),
        }
    })?;
    let mut flat = Flat { file, entries: Entries::new(), key_bytes: 0 };
    let each = documents.iter().map(|document| {
        flat.add("", document).map_err(or_see_log)?;
        Ok(std::mem::take(&mut flat.entries))
    });
    each.collect()
}

#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    fn add(&mut self, inner: Size) {
        self.nodes += inner.nodes;
        self.bytes += inner.bytes;
        self.depth = self.depth.max(inner.depth + 1);
    }
}

/// Checks the depth and the expanded size of `text` before it is loaded, because the loader
/// recurses into collections and copies a node for its anchor and for each alias. Syntax errors are
/// left for the loader to report.
fn check_size(file: &str, text: &str) -> Result<(), String> {
    const ONE: Size = Size { nodes: 1, bytes: 0, depth: 0 };
    let mut open: Vec<(usize, Size)> = Vec::new();
    let mut anchored = BTreeMap::<usize, Size>::new();
    let mut loaded = Size::default();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let refuse = |problem: String| Err(format!("{file}:{}: {problem}", span.start.line()));
        let (added, ended) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push((anchor, ONE));
                (ONE, None)
            }
            Event::SequenceEnd | Event::MappingEnd => (Size::default(), open.pop()),
            Event::Scalar(value, _, anchor, _) => {
                let size = Size { bytes: value.len(), ..ONE };
                (size, Some((anchor, size)))
            }
            Event::Alias(anchor) => match anchored.get(&anchor) {
                Some(size) => (*size, Some((0, *size))),
                None => {
                    return refuse("an alias must not refer to a block that it is in".to_owned());
                }
            },
            _ => continue,
        };
        loaded.add(added);
        if let Some((anchor @ 1.., size)) = ended {
            anchored.insert(anchor, size);
            loaded.add(size);
        }
        if let Some(((_, outer), (_, size))) = open.last_mut().zip(ended) {
            outer.add(size);
        }
        if open.len() + added.depth > DEPTH_MAX {
            return refuse(format!("must be nested at most {DEPTH_MAX} deep"));
        }
        if loaded.nodes > NODES_MAX || loaded.bytes > BYTES_MAX {
            return refuse(format!(
                "must have at most {NODES_MAX} keys and values and {} MiB, with its aliases written out",
                BYTES_MAX >> 20
            ));
        }
    }
    Ok(())
}

struct Flat<'a> {
    file: &'a str,
    entries: Entries,
    /// The total length of all flattened keys so far, in bytes. Each key repeats its parent keys,
    /// so the total can far exceed the file's size.
    key_bytes: usize,
}

impl Flat<'_> {
    fn add(&mut self, key: &str, node: &MarkedYaml<'_>) -> Result<(), String> {
        let place = format!("{}:{}", self.file, node.span.start.line());
        check_key(&place, key)?;
        self.key_bytes += key.len();
        if self.key_bytes > BYTES_MAX {
            return Err(format!(
                "{place}: the full keys must take at most {} MiB",
                BYTES_MAX >> 20
            ));
        }
        let value = match &node.data {
            YamlData::Mapping(_) => return self.add_members(key, node, &mut BTreeSet::new()),
            YamlData::Sequence(items) => {
                for (index, item) in
                    items.iter().enumerate().filter(|(_, item)| scalar(item).is_none())
                {
                    self.add(&format!("{key}[{index}]"), item)?;
                }
                Some(items.iter().filter_map(scalar).collect::<Vec<_>>().join(","))
            }
            _ => scalar(node),
        };
        let shown = Some(key).filter(|key| secrets::is_name(key));
        self.entries
            .extend(value.map(|value| (key.to_owned(), Setting::new(&place, shown, value))));
        Ok(())
    }

    /// Adds a mapping's own members, and then those that it merges in with `<<`. `seen` holds the
    /// names already added, which a merged mapping does not override.
    fn add_members(
        &mut self,
        key: &str,
        node: &MarkedYaml<'_>,
        seen: &mut BTreeSet<String>,
    ) -> Result<(), String> {
        let mut shared = Vec::new();
        match &node.data {
            YamlData::Mapping(members) => {
                for (name, inner) in members {
                    let name = scalar(name).unwrap_or_default();
                    if name == "<<" {
                        shared.push(inner);
                    } else if seen.insert(name.clone()) {
                        self.add(
                            &if key.is_empty() { name } else { format!("{key}.{name}") },
                            inner,
                        )?;
                    }
                }
            }
            YamlData::Sequence(mappings) => shared.extend(mappings),
            _ => {}
        }
        shared.into_iter().try_for_each(|mapping| self.add_members(key, mapping, seen))
    }
}

fn scalar(node: &MarkedYaml<'_>) -> Option<String> {
    match &node.data {
        YamlData::Value(Scalar::Integer(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::FloatingPoint(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::Boolean(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::String(value)) => Some(value.trim().to_owned()),
        _ => None,
    }
}
