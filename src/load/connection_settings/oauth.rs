//! Reads the OAUTHBEARER settings of Kafka's Java client, librdkafka and Strimzi.
//!
//! A setting that would change the token or the token request is either applied or refused with an
//! error that names it.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::Url;
use rustls::RootCertStore;
use serde_json::Value;

use super::tls::TlsOptions;
use super::token_endpoint::{Endpoint, Timing};
use super::token_source::{Source, TokenError};
use crate::config::client_files::{JAAS, Properties, Setting};
use crate::load::client::sasl::Login;
use crate::runtime::engine::tls::Tls;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const ALTERNATIVE: &str =
    "have another tool write the token to a file, and set the URL to file:PATH";
/// The lifetime of an unsecured token in seconds, unless the JAAS options set one.
const UNSECURED_LIFETIME_S: u32 = 3_600;

/// Prefixes of the keys that may affect the login.
const LOGIN_KEYS: [&str; 4] = ["sasl.oauthbearer.", "sasl.login.", "https.", JAAS];

/// Space-separated fragments of the keys that do not affect the login: only brokers read them, or
/// they concern how a client handles its token. Such keys are reported as unused.
const IGNORED_KEY_PARTS: &str = "login.refresh. .jwks. .expected. .clock.skew. .claim.name \
    .jwt.validator. username.claim username.prefix .token.is.jwt .token.expiry. .metrics \
    .config.id .accept.header oauth.http.retr ssl.protocol ssl.enabled.protocols .secure.random. \
    ClaimName serviceName";

/// Space-separated methods, grant types and Java class names that select what ackmark's client does
/// anyway. Settings with these values are accepted and ignored.
const BUILT_IN: &str = "default oidc none client_credentials OAuthBearerLoginCallbackHandler \
    OAuthBearerUnsecuredLoginCallbackHandler JaasClientOauthLoginCallbackHandler \
    OAuthBearerRefreshingLogin DefaultJwtRetriever ClientCredentialsJwtRetriever";

/// Takes the OAUTHBEARER settings from `file`, fetches the first token, and returns the login.
/// `tls` is the TLS configuration for the brokers.
pub(super) fn resolve(file: &mut Properties, tls: Option<&Tls>) -> Result<Login, String> {
    if let Some(Setting { origin, value, .. }) = file.take("sasl.oauthbearer.config") {
        file.add_options(&origin, pairs(value.split_whitespace()));
    }
    let listed =
        file.take("sasl.oauthbearer.extensions").as_ref().map(Setting::text).transpose()?;
    let mut extensions = pairs(listed.unwrap_or_default().split(','));
    for prefix in ["extension_", "unsecuredLoginExtension_", "oauth.sasl.extension."] {
        for (key, setting) in file.take_options(prefix) {
            extensions.push((key, setting.text()?));
        }
    }
    take_built_in(file);
    let Some(url) = file.take_any(&[URL], &["oauth.token.endpoint.uri"]) else {
        let source = unsecured(file)?;
        refuse_remaining(file)?;
        let missing = || format!("{}: OAUTHBEARER needs {URL}; or {ALTERNATIVE}", file.name());
        return source.ok_or_else(missing)?.log_in(&extensions).map_err(|error| error.to_string());
    };
    let failed = |error: String| format!("{}: {error}", url.quoted());
    let location = url.text()?;
    if let Some(path) = location.strip_prefix("file:") {
        let source = Source::File(path.strip_prefix("//").unwrap_or(path).into());
        return source.log_in(&extensions).map_err(|error| failed(error.to_string()));
    }
    let candidates = match location.split_once("://") {
        Some(("http", _)) => {
            // Discard the endpoint's TLS settings, which have no effect over plain HTTP.
            take_tls_settings(file);
            vec![None]
        }
        Some(("https", _)) => endpoint_tls(file, tls)?.into_iter().map(Some).collect(),
        _ => return Err(failed("must begin with https://, http:// or file:".to_owned())),
    };
    let parsed = location.parse::<Url>().map_err(|error| failed(format!("not a URL: {error}")))?;
    let endpoint = endpoint(file, parsed)?;
    let mut errors = Vec::new();
    for tls in candidates {
        let source = Source::Endpoint(Box::new(Endpoint { tls, ..endpoint.clone() }));
        match source.log_in(&extensions) {
            Ok(login) => return Ok(login),
            Err(error @ TokenError::Refused(_)) => return Err(failed(error.to_string())),
            Err(error) => errors.push(error.to_string()),
        }
    }
    errors.dedup();
    Err(failed(errors.join("; ")))
}

fn affects_login(key: &str) -> bool {
    LOGIN_KEYS.iter().any(|prefix| key.starts_with(prefix))
        && !IGNORED_KEY_PARTS.split(' ').any(|part| key.contains(part))
}

fn take_built_in(file: &mut Properties) {
    let is_built_in = |(key, setting): &(&str, &Setting)| {
        let name = setting.value.rsplit('.').next().unwrap_or_default();
        affects_login(key)
            && [".method", ".type", ".class"].iter().any(|suffix| key.ends_with(suffix))
            && BUILT_IN.split(' ').any(|known| known.eq_ignore_ascii_case(name))
    };
    for key in
        file.remaining().filter(is_built_in).map(|(key, _)| key.to_owned()).collect::<Vec<_>>()
    {
        file.take(&key);
    }
}

/// Fails if `file` still has a setting that affects the login. The error omits the value, which may
/// be a secret.
fn refuse_remaining(file: &Properties) -> Result<(), String> {
    match file.remaining().find(|(key, setting)| affects_login(key) && !setting.value.is_empty()) {
        Some((_, Setting { origin, .. })) => Err(format!(
            "{origin}: is not supported here. OAUTHBEARER takes {URL} with a client id and secret; \
             otherwise {ALTERNATIVE}"
        )),
        None => Ok(()),
    }
}

/// Takes the client credentials, parameters and timeouts of the token endpoint at `url` from `file`.
fn endpoint(file: &mut Properties, url: Url) -> Result<Endpoint, String> {
    let id = file.take_any(
        &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"],
        &["clientId", "oauth.client.id"],
    );
    let secret = file.take_any(
        &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"],
        &["clientSecret", "oauth.client.secret"],
    );
    let mut parameters = Vec::new();
    for (name, setting) in [
        ("scope", file.take_any(&["sasl.oauthbearer.scope"], &["scope", "oauth.scope"])),
        ("audience", file.take_any(&[], &["oauth.audience"])),
    ] {
        if let Some(setting) = setting.filter(|setting| !setting.value.is_empty()) {
            parameters.push((name, setting.text()?));
        }
    }
    let is_encoded = file
        .take("sasl.oauthbearer.header.urlencode")
        .map_or(Ok(false), |setting| setting.flag())?;
    let timing = timing(file)?;
    // Discard the options for an unsecured token: a token endpoint overrides them, as in Kafka's
    // Java client.
    file.take_options("unsecuredLogin");
    refuse_remaining(file)?;
    let (id, secret) = id.zip(secret).ok_or_else(|| {
        format!(
            "{}: only the client credentials grant is supported: set sasl.oauthbearer.client.id and \
             sasl.oauthbearer.client.secret, or {ALTERNATIVE}",
            file.name()
        )
    })?;
    let encoded = |text: String| match is_encoded {
        true => form_urlencoded::byte_serialize(text.as_bytes()).collect(),
        false => text,
    };
    Ok(Endpoint {
        url,
        tls: None,
        credentials: [id.text()?, secret.text()?].map(encoded).join(":"),
        parameters,
        timing,
    })
}

fn timing(file: &mut Properties) -> Result<Timing, String> {
    let mut duration = |name: &str, default_ms: u64| -> Result<Duration, String> {
        let of_java = file.take(&format!("sasl.login.{name}.ms")).map(|setting| (setting, 1));
        let of_strimzi =
            file.take(&format!("{JAAS}oauth.{name}.seconds")).map(|setting| (setting, 1_000));
        Ok(Duration::from_millis(match of_java.or(of_strimzi) {
            Some((setting, unit_ms)) => u64::from(setting.number()?) * unit_ms,
            None => default_ms,
        }))
    };
    Ok(Timing {
        connect_timeout: duration("connect.timeout", 10_000)?,
        read_timeout: duration("read.timeout", 10_000)?,
        backoff: duration("retry.backoff", 100)?,
        backoff_total: duration("retry.backoff.max", 10_000)?,
    })
}

/// Takes the token endpoint's TLS settings from `file`, and returns them under the `ssl.*` keys
/// that a broker connection uses.
fn take_tls_settings(file: &mut Properties) -> Properties {
    let mut settings = file.take_options("ssl.");
    settings.extend(file.take_options("oauth.ssl."));
    for key in ["ca.location", "ca.pem"] {
        // In librdkafka, the value `probe` selects the system's certificate authorities, which are
        // the default here.
        let setting = file.take(&format!("https.{key}")).filter(|setting| setting.value != "probe");
        settings.extend(setting.map(|setting| (key.to_owned(), setting)));
    }
    let mut own = Properties::default();
    for (key, setting) in settings {
        own.insert(format!("ssl.{key}"), setting);
    }
    own
}

/// Returns the TLS configurations to try for the token endpoint, in order. These are the endpoint's
/// own settings if it has any, and otherwise the brokers' configuration and the system's trust
/// store.
fn endpoint_tls(file: &mut Properties, of_brokers: Option<&Tls>) -> Result<Vec<Tls>, String> {
    let mut own = take_tls_settings(file);
    let is_configured = own.remaining().any(|(key, _)| affects_login(&format!("{JAAS}{key}")));
    let configured = TlsOptions::default().resolve(&mut own, is_configured)?;
    for (key, setting) in own.remaining() {
        file.insert(format!("{JAAS}{key}"), setting.clone());
    }
    if let Some(tls) = configured {
        return Ok(vec![tls]);
    }
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    // The brokers' trust store often holds the endpoint's private CA too.
    let of_brokers = of_brokers.filter(|tls| tls.verifies_names()).cloned();
    Ok(of_brokers.into_iter().chain(Tls::trusting(authorities).ok()).collect())
}

fn pairs<'a>(items: impl Iterator<Item = &'a str>) -> Vec<(String, String)> {
    let pairs = items.filter_map(|item| item.trim().split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Builds the source of an unsecured token from the claims among the JAAS options. Returns `None`
/// if the options name no claim.
fn unsecured(file: &mut Properties) -> Result<Option<Source>, String> {
    file.take("enable.sasl.oauthbearer.unsecure.jwt");
    let mut claims: BTreeMap<String, Value> = BTreeMap::new();
    for (claim, setting) in file.take_options("unsecuredLoginStringClaim_") {
        claims.insert(claim, setting.text()?.into());
    }
    for (claim, Setting { origin, value, .. }) in file.take_options("unsecuredLoginNumberClaim_") {
        let number: f64 = value.parse().map_err(|_| format!("{origin}: must be a number"))?;
        claims.insert(claim, number.into());
    }
    for (claim, setting) in file.take_options("unsecuredLoginListClaim_") {
        let value = setting.text()?;
        // The first character of a list claim's value is the separator of its items.
        let items =
            value.chars().next().into_iter().flat_map(|separator| value.split(separator).skip(1));
        claims.insert(claim, items.collect());
    }
    let mut option =
        |name: &str| file.take_any(&[], &[name]).as_ref().map(Setting::text).transpose();
    if let Some(principal) = option("principal")? {
        claims.insert(option("principalClaimName")?.unwrap_or("sub".to_owned()), principal.into());
        if let Some(scope) = option("scope")? {
            let claim = option("scopeClaimName")?.unwrap_or("scope".to_owned());
            claims.insert(claim, scope.split(',').collect());
        }
    }
    let lifetime = file.take_any(&[], &["unsecuredLoginLifetimeSeconds", "lifeSeconds"]);
    let lifetime_s = lifetime.map_or(Ok(UNSECURED_LIFETIME_S), |setting| setting.number())?.into();
    Ok((!claims.is_empty()).then_some(Source::Unsecured { claims, lifetime_s }))
}
