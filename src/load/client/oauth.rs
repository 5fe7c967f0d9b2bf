//! Obtains and renews tokens for SASL/OAUTHBEARER (RFC 7628, KIP-255, KIP-768).
//!
//! A thread replaces each token before it expires, so an event loop never waits for one.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rustls::StreamOwned;
use serde_json::{Value, json};

use super::http::Response;
use super::sasl::{Login, Mechanism};
use crate::runtime::engine::tls::Tls;
use crate::runtime::measure::{clock, threads};

/// The HTTP statuses after which a token request is retried.
const TRANSIENT_STATUSES: [u16; 6] = [408, 429, 500, 502, 503, 504];
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// The lifetime, in seconds, that is assumed for a token that states no expiry.
const DEFAULT_LIFETIME_S: u64 = 600;
/// The first character of a [`Login`]'s user name if the login uses OAUTHBEARER. The remainder is
/// an index into [`MESSAGES`]. No real SASL user name contains this character.
const OAUTH_USER_PREFIX: char = '\0';

/// The first SASL message of each OAUTHBEARER login of this process, with its current token. The
/// messages are kept here because [`Login`] and [`Mechanism`] are released types that cannot gain a
/// field or a variant.
static MESSAGES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The source of tokens. The type does not implement `Debug`, because it holds secrets.
pub(crate) enum Source {
    /// An unsigned JWT with these claims, which brokers accept for development.
    Unsecured { claims: BTreeMap<String, Value>, lifetime_s: u64 },
    /// A file that holds the token.
    File(PathBuf),
    /// A token endpoint, which is asked with OAuth's client credentials grant.
    Endpoint(Box<Endpoint>),
}

#[derive(Clone)]
pub(crate) struct Endpoint {
    /// The endpoint's address as `host` or `host:port`.
    pub(crate) authority: String,
    pub(crate) path: String,
    pub(crate) tls: Option<Tls>,
    /// The client's credentials as `id:secret`.
    pub(crate) credentials: String,
    /// The request's form fields besides the grant type.
    pub(crate) parameters: Vec<(&'static str, String)>,
    pub(crate) timing: Timing,
}

/// The timeouts and the retry backoff of token requests. A timeout of zero means no timeout.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) connect_timeout: Duration,
    pub(crate) read_timeout: Duration,
    /// The wait before the first retry. It doubles until the waits add up to `backoff_total`.
    pub(crate) backoff: Duration,
    pub(crate) backoff_total: Duration,
}

/// Obtains a first token, starts a thread that renews it for as long as the process runs, and
/// returns a login that uses it.
pub(crate) fn log_in(source: Source, extensions: &[(String, String)]) -> Result<Login, String> {
    let extensions: String =
        extensions.iter().flat_map(|(k, v)| [k.as_str(), "=", v, "\x01"]).collect();
    let message = move |token: &str| format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01");
    let (token, mut lifetime_s) = source.token()?;
    let slot = {
        let mut messages = messages();
        messages.push(message(&token));
        messages.len() - 1
    };
    let refresh = move || {
        loop {
            lifetime_s = (lifetime_s / 2).max(1);
            thread::sleep(Duration::from_secs(lifetime_s));
            // If the renewal fails, the old token stays in use, and the broker rejects it once it
            // has expired.
            if let Ok((token, renewed_s)) = source.token() {
                messages()[slot] = message(&token);
                lifetime_s = renewed_s;
            }
        }
    };
    threads::start::<()>("oauth-refresh", refresh).map_err(|error| error.to_string())?;
    let user = format!("{OAUTH_USER_PREFIX}{slot}");
    Ok(Login { mechanism: Mechanism::Plain, user, password: Arc::from("") })
}

/// Returns the first SASL message with the current token, if `login` was made by [`log_in`].
pub(super) fn message_of(login: &Login) -> Option<String> {
    let slot: usize = login.user.strip_prefix(OAUTH_USER_PREFIX)?.parse().ok()?;
    messages().get(slot).cloned()
}

fn messages() -> MutexGuard<'static, Vec<String>> {
    MESSAGES.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Source {
    /// Returns a token and the number of seconds until it expires.
    fn token(&self) -> Result<(String, u64), String> {
        let now_s = clock::wall_ms().unsigned_abs() / 1_000;
        let (token, stated_s) = match self {
            Source::Unsecured { claims, lifetime_s } => {
                let mut claims = json!(claims);
                claims["iat"] = now_s.into();
                claims["exp"] = now_s.saturating_add(*lifetime_s).into();
                let [header, claims] = [json!({ "alg": "none" }), claims]
                    .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
                (format!("{header}.{claims}."), None)
            }
            Source::File(file) => {
                let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
                (text.trim().to_owned(), None)
            }
            Source::Endpoint(endpoint) => endpoint.token()?,
        };
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the token must be one word of ASCII characters".to_owned());
        }
        let claimed_s = expiry_s(&token).map(|expiry_s| expiry_s.saturating_sub(now_s));
        Ok((token, claimed_s.or(stated_s).unwrap_or(DEFAULT_LIFETIME_S)))
    }
}

/// Returns the token's `exp` claim, in Unix seconds, if the token is a JWT.
fn expiry_s(token: &str) -> Option<u64> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    Some(serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_f64()? as u64)
}

impl Endpoint {
    /// Requests a token, and returns it with the response's `expires_in`, in seconds.
    fn token(&self) -> Result<(String, Option<u64>), String> {
        let response = self.post_with_retries()?;
        let Response { code, reason, body } =
            Response::parse(&response).ok_or("the response is not HTTP")?;
        let status = format!("{code} {reason}");
        let body: Value = serde_json::from_str(&String::from_utf8_lossy(&body)).unwrap_or_default();
        match body["access_token"].as_str() {
            Some(token) if code == 200 => Ok((token.to_owned(), body["expires_in"].as_u64())),
            _ if is_transient(&response) => Err(format!("HTTP {status}, also when retried")),
            _ => {
                let error = body["error"].as_str().unwrap_or("no access_token");
                Err(format!("HTTP {status}, {error}: check the client id, secret and scope"))
            }
        }
    }

    fn post_with_retries(&self) -> Result<Vec<u8>, String> {
        let Timing { mut backoff, backoff_total: mut left, .. } = self.timing;
        loop {
            let response = self.post()?;
            backoff = backoff.min(left);
            if backoff.is_zero() || !is_transient(&response) {
                return Ok(response);
            }
            thread::sleep(backoff);
            left -= backoff;
            backoff *= 2;
        }
    }

    fn post(&self) -> Result<Vec<u8>, String> {
        let Endpoint { authority, path, tls, credentials, parameters, timing } = self;
        let mut body = "grant_type=client_credentials".to_owned();
        body.extend(
            parameters.iter().map(|(name, value)| format!("&{name}={}", form_encoded(value))),
        );
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: {authority}\r\nAuthorization: Basic {}\r\n\
             Accept: application/json\r\nContent-Type: application/x-www-form-urlencoded\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            STANDARD.encode(credentials),
            body.len()
        );
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| "the port must be a number")?),
            None => (authority.as_str(), if tls.is_some() { 443_u16 } else { 80 }),
        };
        let host = host.trim_matches(['[', ']']);
        let mut socket = Err(std::io::Error::other("the host has no address"));
        for address in (host, port).to_socket_addrs().map_err(|error| error.to_string())? {
            socket = socket.or_else(|_| match timing.connect_timeout.is_zero() {
                true => TcpStream::connect(address),
                false => TcpStream::connect_timeout(&address, timing.connect_timeout),
            });
        }
        let exchanged = socket.and_then(|socket| {
            socket
                .set_read_timeout(Some(timing.read_timeout).filter(|timeout| !timeout.is_zero()))?;
            let Some(tls) = tls else { return exchange(socket, &request) };
            let connection = tls.for_host(host).greet(socket.peer_addr()?);
            exchange(StreamOwned::new(connection.map_err(std::io::Error::other)?, socket), &request)
        });
        exchanged.map_err(|error| error.to_string())
    }
}

/// Returns whether `response` is worth a retry: the endpoint was busy, or closed the connection
/// without responding.
fn is_transient(response: &[u8]) -> bool {
    response.is_empty()
        || Response::parse(response).is_some_and(|parsed| TRANSIENT_STATUSES.contains(&parsed.code))
}

fn exchange(mut stream: impl Read + Write, request: &str) -> std::io::Result<Vec<u8>> {
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    match stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response) {
        // Many servers close without TLS's close_notify, so an error after some data is ignored. A
        // truncated body then fails to parse as JSON.
        Err(error) if response.is_empty() => Err(error),
        _ => Ok(response),
    }
}

pub(crate) fn form_encoded(text: &str) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encoded).collect()
}
