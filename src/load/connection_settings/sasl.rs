//! Builds the SASL login from the flags and the client's properties.

use std::path::{Path, PathBuf};

use crate::config::client_files::{Properties, Setting};
use crate::config::files;
use crate::load::client::sasl::{Login, Mechanism};
use crate::runtime::engine::tls::Tls;

/// The environment variable that supplies the password if neither `--password-file` nor the
/// properties do.
const PASSWORD: &str = "ACKMARK_PASSWORD";

/// The values of `--user`, `--sasl` and `--password-file`.
pub(crate) struct SaslOptions {
    pub(crate) user: Option<String>,
    pub(crate) sasl: Option<Mechanism>,
    pub(crate) password_file: Option<PathBuf>,
}

impl SaslOptions {
    pub(super) fn resolve(
        &self,
        file: &mut Properties,
        is_required: bool,
        tls: Option<&Tls>,
    ) -> Result<Option<Login>, String> {
        if !is_required && self.user.is_none() {
            return match self.password_file {
                Some(_) => Err("--password-file needs --user NAME".to_owned()),
                None => Ok(None),
            };
        }
        let named = file.take("sasl.mechanism").or_else(|| file.take("sasl.mechanisms"));
        if let Some(Setting { origin, value, .. }) = file.take("sasl.jaas.config") {
            let form = r#"LoginModule required username="NAME" password="SECRET";"#;
            let options = jaas_options(&value)
                .ok_or_else(|| format!("{origin}: must have the form {form}"))?;
            file.add_options(&origin, options);
        }
        let mechanism = match (self.sasl, named) {
            (Some(mechanism), _) => mechanism,
            (None, Some(setting)) if setting.text()?.eq_ignore_ascii_case("OAUTHBEARER") => {
                return super::oauth::resolve(file, tls).map(Some);
            }
            (None, Some(setting)) => setting.choice(&Mechanism::ALL).map_err(|error| {
                format!("{error}, or OAUTHBEARER; use a listener with one of these, or mutual TLS")
            })?,
            (None, None) => Mechanism::ScramSha512,
        };
        if let Some(setting) = file.take_any(&[], &["tokenauth"])
            && setting.flag()?
        {
            let origin = setting.origin;
            return Err(format!("{origin}: delegation tokens are not supported; log in as a user"));
        }
        let [user, password] = ["username", "password"]
            .map(|key| file.take_any(&[], &[key]).or_else(|| file.take(&format!("sasl.{key}"))));
        let user = self.user.clone().map(Ok).or_else(|| user.as_ref().map(Setting::text));
        let user = user.transpose()?.ok_or_else(|| {
            let places = "sasl.jaas.config, sasl.username or --user";
            format!("{}: security.protocol uses SASL: name the user in {places}", file.name())
        })?;
        let password = match (&self.password_file, password) {
            (Some(file), _) => first_line(file)
                .map_err(|error| format!("--password-file {}: {error}", file.display()))?,
            (None, Some(setting)) => setting.text()?,
            (None, None) => std::env::var(PASSWORD).map_err(|_| {
                // A user name from the file is not shown, because a malformed line may have joined
                // the password to it.
                let who = match &self.user {
                    Some(user) => format!("--user {user}"),
                    None => format!("{}: the user", file.name()),
                };
                format!("{who} needs a password: in --password-file FILE or in {PASSWORD}")
            })?,
        };
        Ok(Some(Login::Password { mechanism, user, password: password.into() }))
    }
}

fn first_line(file: &Path) -> Result<String, String> {
    let text = files::read_text(file).map_err(|error| error.to_string())?;
    let line = text.split(['\r', '\n']).next().unwrap_or_default();
    files::require_decoded(line)?;
    Ok(line.to_owned())
}

/// Parses the options of a JAAS line such as `Module required key="value" key='value' key=value;`.
/// Returns `None` if the line is malformed, for example by an unclosed quote.
fn jaas_options(mut rest: &str) -> Option<Vec<(String, String)>> {
    let mut options = Vec::new();
    while let Some((before, after)) = rest.split_once('=') {
        let mut chars = after.trim_start().chars();
        let mut value = String::new();
        match chars.next()? {
            quote @ ('"' | '\'') => loop {
                match chars.next()? {
                    '\\' => value.push(chars.next()?),
                    c if c == quote => break,
                    c => value.push(c),
                }
            },
            first => {
                value.push(first);
                value.extend(chars.by_ref().take_while(|c| !c.is_ascii_whitespace() && *c != ';'));
            }
        }
        options.push((before.split_whitespace().next_back()?.to_owned(), value));
        rest = chars.as_str();
    }
    Some(options)
}
