//! Resolves Spring's `${name:default}` placeholders from an environment variable, or else from
//! another key, or else to the default. In other files, only a placeholder with a default is
//! resolved.

use std::collections::{BTreeMap, BTreeSet};

use super::Setting;
use super::application::Entries;
use crate::config::secrets;

/// The maximum depth of placeholders that refer to other placeholders. The limit also ends circular
/// references.
const DEPTH_MAX: usize = 32;
/// The maximum total number of bytes that are searched for placeholders. Without a limit, each
/// level of nesting could double the text.
const BYTES_MAX: usize = 4 << 20;

pub(super) type Environment = BTreeMap<String, String>;

pub(super) fn environment() -> Environment {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

enum Unresolved {
    Unset(String),
    /// The placeholder refers to a setting whose own value cannot be determined, for this reason.
    Doubted(String),
    Endless,
}

pub(super) struct Placeholders<'a> {
    environment: &'a Environment,
    /// The file's settings, each under both its key as written and its [`relaxed`] key.
    settings: BTreeMap<String, &'a Setting>,
    searched_bytes: usize,
    /// The origins of the settings that a placeholder has referred to.
    pub(super) taken: BTreeSet<&'a str>,
}

impl<'a> Placeholders<'a> {
    pub(super) fn new(environment: &'a Environment, entries: &'a Entries) -> Placeholders<'a> {
        let spellings = entries
            .iter()
            .flat_map(|(key, setting)| [(key.clone(), setting), (relaxed(key), setting)]);
        let settings = spellings.collect();
        Placeholders { environment, settings, searched_bytes: 0, taken: BTreeSet::new() }
    }

    /// Returns `setting` with its placeholders replaced. If one cannot be resolved, the value is
    /// left unchanged and the field `doubt` says why.
    pub(super) fn filled(&mut self, setting: &Setting) -> Setting {
        // The message must not name the placeholder if it may be a password that only looks like
        // one.
        let may_be_secret = setting.shown_key().is_none_or(|key| {
            ["sasl", "ssl", "password"].iter().any(|word| relaxed(key).contains(word))
        });
        let doubt = match self.resolve(&setting.value, 0) {
            Ok(value) if value == setting.value => return setting.clone(),
            Ok(value) => {
                return Setting {
                    value: value.trim_ascii().to_owned(),
                    is_assembled: true,
                    ..setting.clone()
                };
            }
            Err(Unresolved::Unset(name)) if secrets::is_name(&name) && !may_be_secret => {
                format!(
                    "its placeholder ${{{name}}} has no default, and is not set in the environment"
                )
            }
            Err(Unresolved::Unset(_)) => {
                "its placeholder has no default, and is not set in the environment".to_owned()
            }
            Err(Unresolved::Doubted(doubt)) => doubt,
            Err(Unresolved::Endless) => format!(
                "placeholders must be nested at most {DEPTH_MAX} deep, and expand to at most {} MiB",
                BYTES_MAX >> 20
            ),
        };
        Setting { doubt: Some(doubt), ..setting.clone() }
    }

    fn resolve(&mut self, mut text: &str, depth: usize) -> Result<String, Unresolved> {
        self.searched_bytes += text.len();
        if depth > DEPTH_MAX || (depth > 0 && self.searched_bytes > BYTES_MAX) {
            return Err(Unresolved::Endless);
        }
        let mut resolved = String::new();
        while let Some((before, rest)) = text.split_once("${")
            && let Some((inside, after)) = split_outside_braces(rest, '}')
        {
            let parts = split_outside_braces(inside, ':');
            let name = self.resolve(parts.map_or(inside, |(name, _)| name), depth + 1)?;
            let value = self.look_up(&name)?.or(parts.map(|(_, default)| default));
            resolved.push_str(before);
            resolved.push_str(&self.resolve(value.ok_or(Unresolved::Unset(name))?, depth + 1)?);
            text = after;
        }
        Ok(resolved + text)
    }

    fn look_up(&mut self, name: &str) -> Result<Option<&'a str>, Unresolved> {
        let upper = name.to_ascii_uppercase().replace('.', "_");
        let spellings = [name.to_owned(), upper.replace('-', ""), upper.replace('-', "_")];
        if let Some(value) = spellings.iter().find_map(|name| self.environment.get(name)) {
            return Ok(Some(value));
        }
        // Only a lower-case name without underscores matches other spellings of a key, so `a.b:
        // ${A_B:1}` does not refer to itself.
        let is_relaxed =
            !name.contains(|letter: char| letter.is_ascii_uppercase() || letter == '_');
        let key = if is_relaxed { relaxed(name) } else { name.to_owned() };
        match self.settings.get(&key).copied() {
            Some(Setting { doubt: Some(doubt), .. }) => Err(Unresolved::Doubted(doubt.clone())),
            Some(setting) => {
                self.taken.insert(&setting.origin);
                Ok(Some(&setting.value))
            }
            None => Ok(None),
        }
    }
}

/// Replaces the placeholders with a default in the entries of a file that is not Spring's, such as
/// `${NAME:-default}`, by the environment variable or else by the default. The placeholders of
/// Kafka's config providers are left unchanged.
pub(super) fn fill_defaults(environment: &Environment, entries: &mut Entries) {
    let declared = entries.iter().filter(|(key, _)| key.ends_with("config.providers"));
    let providers: BTreeSet<_> = declared
        .flat_map(|(_, setting)| setting.value.split(',').map(|name| name.trim().to_owned()))
        .collect();
    for (_, setting) in entries {
        let value = with_defaults(environment, &providers, &setting.value, 0);
        setting.is_assembled |= value != setting.value;
        setting.value = value;
    }
}

fn with_defaults(
    environment: &Environment,
    providers: &BTreeSet<String>,
    mut text: &str,
    depth: usize,
) -> String {
    let mut resolved = String::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((inside, after)) = split_outside_braces(rest, '}')
    {
        resolved.push_str(before);
        match variable_and_default(inside, providers).filter(|_| depth < DEPTH_MAX) {
            Some((name, default)) => match environment.get(name).filter(|set| !set.is_empty()) {
                Some(value) => resolved.push_str(value),
                None => resolved += &with_defaults(environment, providers, default, depth + 1),
            },
            None => resolved.extend(["${", inside, "}"]),
        }
        text = after;
    }
    resolved + text
}

/// Splits the `inside` of a placeholder into a variable's name and its default. Returns `None` if it
/// has no default, or may refer to a config provider, as `${file:path:key}` does.
fn variable_and_default<'a>(
    inside: &'a str,
    providers: &BTreeSet<String>,
) -> Option<(&'a str, &'a str)> {
    let (name, rest) = inside.split_once(':').filter(|(name, _)| !providers.contains(*name))?;
    if let Some(default) = rest.strip_prefix(['-', '=']) {
        return Some((name, default));
    }
    if name == "env" {
        return rest.split_once(":-");
    }
    // A provider may be declared in another file, and its name is usually one lower-case word.
    let is_variable = name.contains(['.', '_'])
        || !name.contains(char::is_lowercase)
        || rest.parse::<f64>().is_ok();
    is_variable.then_some((name, rest))
}

fn relaxed(key: &str) -> String {
    key.replace(['-', '_'], "").to_ascii_lowercase()
}

fn split_outside_braces(text: &str, separator: char) -> Option<(&str, &str)> {
    let mut depth = 0;
    text.split_once(|letter: char| {
        let is_found = depth == 0 && letter == separator;
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        is_found
    })
}
