//! The OAUTHBEARER settings of Kafka's Java client, librdkafka and Strimzi.

use std::collections::BTreeMap;

use rustls::RootCertStore;
use serde_json::Value;

use super::properties::{Properties, Setting};
use crate::client::oauth::{self, Endpoint, Source};
use crate::client::sasl::Login;
use crate::engine::tls::Tls;

const PREFIX: &str = "sasl.oauthbearer.";
const UNSECURED_LIFETIME_S: u64 = 3_600;

type Options = BTreeMap<String, String>;

/// `jaas` has the options of `sasl.jaas.config`. Fetches the first token.
pub(super) fn resolve(
    file: &mut Properties,
    mut jaas: Options,
    tls: Option<&Tls>,
) -> Result<Login, String> {
    let name = file.name().to_owned();
    let mut take = |key: &str| file.take(&format!("{PREFIX}{key}"));
    take("method");
    let listed = take("extensions").map(|setting| setting.value).unwrap_or_default();
    let words = take("config").map(|setting| setting.value).unwrap_or_default();
    jaas.extend(pairs(words.split_whitespace()));
    let mut extensions: Vec<(String, String)> = pairs(listed.split(',')).collect();
    for prefix in ["extension_", "unsecuredLoginExtension_"] {
        extensions.extend(with_prefix(&jaas, prefix).map(|(k, v)| (k.to_owned(), v.to_owned())));
    }
    let of_strimzi = jaas.remove("oauth.token.endpoint.uri");
    let of_strimzi =
        of_strimzi.map(|value| Setting { origin: format!("{name}: sasl.jaas.config"), value });
    let Some(url) = take("token.endpoint.url").or(of_strimzi) else {
        file.take("enable.sasl.oauthbearer.unsecure.jwt");
        let source = unsecured(&jaas).ok_or(format!(
            "{name}: OAUTHBEARER needs {PREFIX}token.endpoint.url. Login handlers in Java cannot be \
             run: have another tool write the token to a file, and set the URL to file:PATH"
        ))?;
        return oauth::log_in(source, &extensions);
    };
    let failed = |error: String| format!("{} = {}: {error}", url.origin, url.value);
    if let Some(path) = url.value.strip_prefix("file:") {
        let source = Source::File(path.strip_prefix("//").unwrap_or(path).into());
        return oauth::log_in(source, &extensions).map_err(failed);
    }
    let mut setting = |keys: &[&str], options: &[&str]| {
        let value = keys.iter().find_map(|key| take(key)).map(|setting| setting.value);
        value.or_else(|| options.iter().find_map(|option| jaas.remove(*option)))
    };
    let id =
        setting(&["client.credentials.client.id", "client.id"], &["clientId", "oauth.client.id"]);
    let secret = setting(
        &["client.credentials.client.secret", "client.secret"],
        &["clientSecret", "oauth.client.secret"],
    );
    let scope = setting(&["scope"], &["scope", "oauth.scope"]);
    let (client_id, client_secret) = id.zip(secret).ok_or_else(|| {
        failed(format!(
            "only the client credentials grant is supported: set {PREFIX}client.id and \
             {PREFIX}client.secret, or write a token to a file and set the URL to file:PATH"
        ))
    })?;
    let (candidates, rest) = match url.value.split_once("://") {
        Some(("http", rest)) => (vec![None], rest),
        // The brokers' trust store often holds the endpoint's private CA too.
        Some(("https", rest)) => {
            let configured = tls.filter(|tls| tls.verifies_names()).cloned();
            (configured.into_iter().chain(system_tls()).map(Some).collect(), rest)
        }
        _ => return Err(failed("must begin with https://, http:// or file:".to_owned())),
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let mut errors = Vec::new();
    for tls in candidates {
        let endpoint = Endpoint {
            authority: authority.to_owned(),
            path: format!("/{path}"),
            tls,
            client_id: client_id.clone(),
            client_secret: client_secret.clone(),
            scope: scope.clone(),
        };
        match oauth::log_in(Source::Endpoint(endpoint), &extensions) {
            Ok(login) => return Ok(login),
            Err(error) if error.starts_with("HTTP") => return Err(failed(error)),
            Err(error) => errors.push(error),
        }
    }
    errors.dedup();
    Err(failed(errors.join("; ")))
}

fn system_tls() -> Option<Tls> {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Tls::trusting(authorities).ok()
}

fn pairs<'a>(items: impl Iterator<Item = &'a str>) -> impl Iterator<Item = (String, String)> {
    items.filter_map(|item| item.trim().split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned()))
}

fn with_prefix<'a>(
    options: &'a Options,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    options.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
}

/// `None` if the options name no claim.
fn unsecured(options: &Options) -> Option<Source> {
    let option = |key: &str| options.get(key).map(String::as_str);
    let mut claims: BTreeMap<String, Value> = BTreeMap::new();
    for (claim, text) in with_prefix(options, "unsecuredLoginStringClaim_") {
        claims.insert(claim.to_owned(), text.into());
    }
    for (claim, text) in with_prefix(options, "unsecuredLoginNumberClaim_") {
        claims.insert(claim.to_owned(), text.parse::<f64>().ok().into());
    }
    for (claim, text) in with_prefix(options, "unsecuredLoginListClaim_") {
        // Its first character is the separator.
        let items = text.chars().next().into_iter().flat_map(|it| text.split(it).skip(1));
        claims.insert(claim.to_owned(), items.collect());
    }
    if let Some(principal) = option("principal") {
        claims.insert(option("principalClaimName").unwrap_or("sub").to_owned(), principal.into());
        let scope = option("scope").map(|scope| Value::from_iter(scope.split(',')));
        claims.extend(scope.map(|it| (option("scopeClaimName").unwrap_or("scope").to_owned(), it)));
    }
    let lifetime = option("unsecuredLoginLifetimeSeconds").or(option("lifeSeconds"));
    let lifetime_s = lifetime.and_then(|text| text.parse().ok()).unwrap_or(UNSECURED_LIFETIME_S);
    (!claims.is_empty()).then_some(Source::Unsecured { claims, lifetime_s })
}
