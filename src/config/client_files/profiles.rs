//! Decides which documents and files of a Spring Boot application apply, by its active profiles.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::str::SplitWhitespace;

use super::application::{Application, Entries, SEE_LOG, find};
use super::placeholders::{Environment, Placeholders};
use super::properties::entries_from;
use super::{Setting, dotted, with_line_feeds, yaml};
use crate::config::files;

/// The text that replaces the file and line in the origin of a setting from an environment
/// variable.
pub(super) const ENVIRONMENT: &str = "the environment";
const ACTIVE: &str = "spring.profiles.active";
/// The keys that restrict a document to certain profiles. The second was used before Spring Boot
/// 2.4.
const CONDITIONS: [&str; 2] = ["spring.config.activate.on-profile", "spring.profiles"];
const PLATFORM: &str = "spring.config.activate.on-cloud-platform";
const STEM: &str = "application";
/// The extensions of Spring Boot's configuration files, in ascending order of precedence.
const ENDINGS: [&str; 3] = ["yaml", "yml", "properties"];
/// The maximum number of active profiles, including those that profile groups add.
const PROFILES_MAX: usize = 100;
/// The maximum length in bytes of a profile expression, which bounds the parser's recursion.
const CONDITION_BYTES_MAX: usize = 1_000;

/// Returns the entries in effect under the active profiles. They come from `file`, from the profile
/// files in the same directory, and from the environment.
pub(super) fn active_entries(
    environment: &Environment,
    file: &str,
    text: &str,
    application: &mut Application,
) -> Result<Entries, String> {
    let path = Path::new(file);
    let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let own_profile = stem.strip_prefix("application-");
    let variables = variables(environment);
    application.source_notes.extend(
        variables.iter().map(|(_, setting)| format!("{}: overrides {file}", setting.origin)),
    );

    let mut all = match own_profile {
        Some(_) => read_beside(path, STEM, application)?,
        None => documents(file, text)?,
    };
    let common = all.iter().filter(|document| condition(document).is_none()).flatten();
    let common: Entries = common.chain(&variables).cloned().collect();
    let profiles = active(environment, &common, own_profile);
    if stem == STEM || own_profile.is_some() {
        for profile in profiles.iter().flatten() {
            all.extend(match own_profile {
                Some(own) if own == profile => documents(file, text)?,
                _ => read_beside(path, &format!("{STEM}-{profile}"), application)?,
            });
        }
    }
    for other in files_beside(path, stem).filter(|other| stem == STEM && other != path) {
        let other = other.display();
        application.source_notes.push(format!("{other}: not read; if it is in use too, {SEE_LOG}"));
    }
    let has_files = (stem == STEM || own_profile.is_some()) && has_profile_files(path);
    let has_conditions = all.iter().any(|document| condition(document).is_some());
    match &profiles {
        Err(why) if own_profile.is_some() => return Err(format!("{file}: {why}; {SEE_LOG}")),
        Err(why) if has_files => application.refuse(file, why),
        Err(why) => {
            application.source_notes.push(format!("{file}: {why}; if it matters, {SEE_LOG}"))
        }
        Ok(names) if has_files || has_conditions || *names != ["default"] => {
            application.source_notes.push(format!(
                "{file}: read with the profile {}; for another, set SPRING_PROFILES_ACTIVE or {SEE_LOG}",
                names.join(", ")
            ));
        }
        Ok(_) => {}
    }

    let mut entries = applying(all, &profiles);
    if let (Err(why), true) = (&profiles, has_files) {
        let names_cluster = |key: &str| {
            ["bootstrap.servers", "binder.brokers"]
                .iter()
                .any(|suffix| dotted(key).ends_with(suffix))
        };
        for (_, setting) in entries.iter_mut().filter(|(key, _)| names_cluster(key)) {
            setting.doubt = Some(why.clone());
        }
    }
    entries.extend(variables);
    Ok(entries)
}

/// Returns the entries of the documents that apply under `profiles`. If it is unknown whether a
/// document applies, each value that it would change is marked as uncertain (`doubt`), and ackmark
/// does not use that value.
fn applying(documents: Vec<Entries>, profiles: &Result<Vec<String>, String>) -> Entries {
    let mut entries = Entries::new();
    let mut values = BTreeMap::new();
    for document in documents {
        let doubt = match applies(&document, profiles) {
            Ok(false) => continue,
            decided => decided.err(),
        };
        for (key, setting) in document {
            let earlier = values.insert(dotted(&key), setting.value.clone());
            if doubt.is_none() || earlier.as_ref() != Some(&setting.value) {
                entries.push((key, Setting { doubt: doubt.clone(), ..setting }));
            }
        }
    }
    entries
}

/// Returns the environment variables that override Spring's Kafka or profile keys, as entries.
fn variables(environment: &Environment) -> Entries {
    const PREFIXES: [&str; 3] = ["SPRING_CLOUD_STREAM_", "SPRING_KAFKA_", "SPRING_PROFILES_"];
    let own = environment
        .iter()
        .filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    normalised(
        own.map(|(name, value)| {
            let setting = Setting::new(ENVIRONMENT, Some(name), value.clone());
            (name.clone(), Setting { is_assembled: true, ..setting })
        })
        .collect::<Entries>(),
    )
}

fn files_beside(file: &Path, stem: &str) -> impl Iterator<Item = PathBuf> {
    let paths = ENDINGS.map(|ending| file.with_file_name(format!("{stem}.{ending}")));
    paths.into_iter().filter(|path| path.is_file())
}

fn has_profile_files(file: &Path) -> bool {
    let mut names = file.with_file_name(".").read_dir().into_iter().flatten().flatten();
    names.any(|entry| entry.file_name().as_encoded_bytes().starts_with(b"application-"))
}

fn read_beside(
    file: &Path,
    stem: &str,
    application: &mut Application,
) -> Result<Vec<Entries>, String> {
    let mut all = Vec::new();
    for path in files_beside(file, stem) {
        let name = path.display().to_string();
        let bytes = files::read_bytes(&path).map_err(|error| format!("{name}: {error}"))?;
        let mut text = files::decode(&bytes).0;
        if !yaml::is_yaml(&name, &text) {
            text = files::decode_java_properties(&bytes);
        }
        all.extend(documents(&name, &with_line_feeds(&text))?);
        application.source_notes.push(format!("{name}: read too, as Spring Boot would"));
    }
    Ok(all)
}

fn documents(file: &str, text: &str) -> Result<Vec<Entries>, String> {
    let read = if yaml::is_yaml(file, text) { yaml::documents } else { property_documents };
    Ok(read(file, text)?.into_iter().map(normalised).collect())
}

fn is_separator(line: &str) -> bool {
    ["#---", "!---"].contains(&line.trim_end())
}

/// Splits a properties file into documents at the lines `#---` and `!---`. Such a line next to a
/// comment is a part of the comment and separates nothing.
fn property_documents(file: &str, text: &str) -> Result<Vec<Entries>, String> {
    let lines: Vec<_> = text.lines().collect();
    let is_comment = |line: &&str| line.trim_start().starts_with(['#', '!']) && !is_separator(line);
    let separates = |index: &usize| {
        let (before, line, after) = (&lines[..*index], lines[*index], &lines[index + 1..]);
        is_separator(line)
            && !before
                .last()
                .is_some_and(|last| is_comment(last) && last.trim_start()[..1] == line[..1])
            && !after.iter().find(|next| !next.trim().is_empty()).is_some_and(is_comment)
    };
    let mut start = 0;
    let ends = (0..lines.len()).filter(separates).chain([lines.len()]);
    ends.map(|end| {
        let first = std::mem::replace(&mut start, end);
        entries_from(file, &lines[first..end].join("\n"), first + 1)
    })
    .collect()
}

/// Turns the names of environment variables into keys, and merges `key[0]`, `key[1]` and so on into
/// one comma-separated value.
fn normalised(document: Entries) -> Entries {
    let mut all = Entries::new();
    for (mut key, setting) in document {
        if key.starts_with("SPRING_") {
            key = key.to_ascii_lowercase().replace('_', ".");
        }
        let item = key.strip_suffix(']').and_then(|key| key.rsplit_once('['));
        match (item.filter(|(_, index)| index.parse::<u32>().is_ok()), all.last_mut()) {
            (Some((list, index)), Some((last, items))) if list == last && index != "0" => {
                items.value.extend([",", setting.value.as_str()]);
            }
            (Some((list, _)), _) => all.push((list.to_owned(), setting)),
            (None, _) => all.push((key, setting)),
        }
    }
    all
}

/// Returns the active profiles in ascending order of precedence, or the reason why they are
/// unknown. `own` is the profile whose file the user passed, which is always active.
fn active(
    environment: &Environment,
    common: &Entries,
    own: Option<&str>,
) -> Result<Vec<String>, String> {
    let mut placeholders = Placeholders::new(environment, common);
    let mut listed = |key: &str| {
        let Some(setting) = find(common, key) else { return Ok(Vec::new()) };
        let Setting { origin, value, doubt, .. } = placeholders.filled(setting);
        let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
        match doubt {
            None if names.clone().all(is_profile) => {
                Ok(names.map(str::to_owned).collect::<Vec<_>>())
            }
            _ => Err(format!("the active profile is unknown, since {origin} is unresolved")),
        }
    };
    let mut pending = listed("spring.profiles.include")?;
    pending.extend(match (listed(ACTIVE), own) {
        (Ok(names), Some(own)) if names.iter().any(|name| name == own) => names,
        (_, Some(own)) => vec![own.to_owned()],
        (names, None) => names?,
    });
    if pending.is_empty() {
        pending = listed("spring.profiles.default")?;
    }
    if pending.is_empty() {
        pending.push("default".to_owned());
    }
    pending.reverse();
    let mut all = Vec::new();
    while let Some(name) = pending.pop() {
        if all.len() + pending.len() >= PROFILES_MAX {
            return Err(format!("at most {PROFILES_MAX} profiles may be active"));
        }
        if !all.contains(&name) {
            pending.extend(listed(&format!("spring.profiles.group.{name}"))?.into_iter().rev());
            all.push(name);
        }
    }
    Ok(all)
}

fn is_profile(name: &str) -> bool {
    name.chars().all(|letter| letter.is_alphanumeric() || "-_.+".contains(letter))
}

fn condition(document: &Entries) -> Option<&Setting> {
    CONDITIONS.iter().find_map(|key| find(document, key))
}

/// Returns whether `document` applies under the active `profiles`. The error is the reason why that
/// cannot be determined.
fn applies(document: &Entries, profiles: &Result<Vec<String>, String>) -> Result<bool, String> {
    if let Some(Setting { origin, value, .. }) = condition(document) {
        if find(document, ACTIVE).is_some() {
            return Err(format!("its document has both {ACTIVE} and a condition, at {origin}"));
        }
        let is_met = is_met(value, profiles.as_ref().map_err(String::clone)?);
        if !is_met.ok_or_else(|| format!("{origin} is not an expression of profiles"))? {
            return Ok(false);
        }
        if find(document, "spring.profiles.include").is_some() {
            return Err(format!("the profile at {origin} includes others"));
        }
    }
    match find(document, PLATFORM) {
        Some(_) => Err("it applies only on a cloud platform".to_owned()),
        None => Ok(true),
    }
}

/// Evaluates a profile expression such as `prod & !(eu | us), test` against the `active` profiles.
/// Returns `None` if the expression is malformed or too long.
fn is_met(condition: &str, active: &[String]) -> Option<bool> {
    if condition.len() > CONDITION_BYTES_MAX {
        return None;
    }
    let mut is_any_met = false;
    for alternative in condition.split(',') {
        let space_out = |text: String, sign: char| text.replace(sign, &format!(" {sign} "));
        let spaced = "!&|()".chars().fold(alternative.to_owned(), space_out);
        let mut tokens = spaced.split_whitespace().peekable();
        is_any_met |= expression(&mut tokens, active).filter(|_| tokens.next().is_none())?;
    }
    Some(is_any_met)
}

fn expression(tokens: &mut Peekable<SplitWhitespace<'_>>, active: &[String]) -> Option<bool> {
    let mut value = operand(tokens, active)?;
    while let Some(operator) = tokens.next_if(|token| ["&", "|"].contains(token)) {
        let other = operand(tokens, active)?;
        value = if operator == "&" { value && other } else { value || other };
    }
    Some(value)
}

fn operand(tokens: &mut Peekable<SplitWhitespace<'_>>, active: &[String]) -> Option<bool> {
    match tokens.next()? {
        "!" => Some(!operand(tokens, active)?),
        "(" => expression(tokens, active).filter(|_| tokens.next() == Some(")")),
        name => is_profile(name).then(|| active.iter().any(|profile| profile == name)),
    }
}
