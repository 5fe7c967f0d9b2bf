//! Resolves the placeholders of Kafka's `config.providers` (KIP-421).
//!
//! In a value, `${provider:path:key}` stands for a secret that is kept in another file or in the
//! environment. Messages never contain a resolved value.

use std::collections::BTreeMap;
use std::path::Path;

use super::properties::{self, Properties};
use super::setting::Setting;
use crate::config::files;

/// The `config.providers.NAME.class` setting of each declared provider, by the provider's name.
pub(super) struct Providers(BTreeMap<String, Setting>);

impl Providers {
    pub(super) fn take(file: &mut Properties) -> Providers {
        let names = file.take("config.providers").map(|setting| setting.value).unwrap_or_default();
        let provider = |name: &str| {
            let key = format!("config.providers.{name}.class").to_ascii_lowercase();
            Some((name.to_owned(), file.take(&key)?))
        };
        Providers(names.split(',').map(str::trim).filter_map(provider).collect())
    }

    /// Replaces the placeholders in the value of `setting`. On an error, the setting is left
    /// unchanged.
    pub(super) fn fill(&self, setting: &mut Setting) -> Result<(), String> {
        let resolved = self.resolve(&setting.value)?;
        setting.is_assembled |= resolved != setting.value;
        setting.value = resolved;
        Ok(())
    }

    /// Returns `original` with every placeholder replaced. Replacements are not searched for
    /// further placeholders. If anything was replaced, the result is trimmed, as in Kafka's Java
    /// client.
    fn resolve(&self, original: &str) -> Result<String, String> {
        let (mut resolved, mut text) = (String::new(), original);
        while let Some((before, rest)) = text.split_once("${")
            && let Some((inside, after)) = rest.split_once('}')
        {
            resolved.push_str(before);
            match inside.split_once(':') {
                Some((name, reference)) => {
                    // Drop a secret file's final newline here. Trimming the whole value would miss
                    // it in the middle of `sasl.jaas.config`.
                    resolved
                        .push_str(self.look_up(name, reference)?.trim_end_matches(['\r', '\n']));
                }
                None => resolved.extend(["${", inside, "}"]),
            }
            text = after;
        }
        resolved.push_str(text);
        Ok(if resolved == original { resolved } else { resolved.trim_ascii().to_owned() })
    }

    fn look_up(&self, name: &str, reference: &str) -> Result<String, String> {
        // The error omits the text, which may be a password that only looks like a placeholder.
        let class = self.0.get(name).ok_or(
            "has a ${provider:...} placeholder, but its provider is not declared: list it in \
             config.providers and set config.providers.NAME.class, or use --password-file",
        )?;
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        let value = match class.value.rsplit('.').next() {
            Some("FileConfigProvider") => from_file(path, key),
            Some("DirectoryConfigProvider") => {
                files::read_text(&Path::new(path).join(key)).map_err(|error| error.to_string())
            }
            Some("EnvVarConfigProvider") => {
                std::env::var(key).map_err(|_| "the environment variable is not set".to_owned())
            }
            _ => Err(format!(
                "{} is not supported: use FileConfigProvider, DirectoryConfigProvider, \
                 EnvVarConfigProvider or --password-file",
                class.shown_value().unwrap_or("its class")
            )),
        };
        // The error omits the reference, which may end in a secret default, as in
        // `${env:PASSWORD:-secret}`.
        value.map_err(|error| format!("cannot resolve ${{{name}:...}}: {error}"))
    }
}

fn from_file(path: &str, key: &str) -> Result<String, String> {
    // Unlike a client's own file, Kafka reads this one as UTF-8.
    let text = files::read_text(Path::new(path)).map_err(|error| error.to_string())?;
    let entry = properties::entries(path, &text)?.into_iter().rfind(|(name, _)| name == key);
    entry.map(|(_, setting)| setting.value).ok_or_else(|| "the file has no such key".to_owned())
}
