//! Obtains the tokens of an OAUTHBEARER login, and finds their lifetimes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::token_endpoint::Endpoint;
use crate::config::files;
use crate::load::client::oauth::{Bearer, Token};
use crate::load::client::sasl::Login;
use crate::runtime::measure::clock;

/// The lifetime, in seconds, that is assumed for a token that states no expiry.
const DEFAULT_LIFETIME_S: u64 = 600;

/// The source of tokens. The type does not implement `Debug`, because it holds secrets.
pub(super) enum Source {
    /// An unsigned JWT with these claims, which brokers accept for development.
    Unsecured { claims: BTreeMap<String, Value>, lifetime_s: u64 },
    /// A file that holds the token.
    File(PathBuf),
    /// A token endpoint, which is asked with OAuth's client credentials grant.
    Endpoint(Box<Endpoint>),
}

/// Why a source gave no token.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    /// The token endpoint responded without a token.
    #[error("HTTP {0}")]
    Refused(String),
    #[error("the token must be one word of ASCII characters")]
    Malformed,
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl Source {
    /// Obtains a first token, and returns a login that renews it from this source.
    pub(super) fn log_in(self, extensions: &[(String, String)]) -> Result<Login, TokenError> {
        let first = self.token()?;
        Ok(Login::Bearer(Bearer::start(first, extensions, move || self.token().ok())?))
    }

    fn token(&self) -> Result<Token, TokenError> {
        let now_s = clock::wall_ms().unsigned_abs() / 1_000;
        let (text, stated_s) = match self {
            Source::Unsecured { claims, lifetime_s } => {
                let mut claims = json!(claims);
                claims["iat"] = now_s.into();
                claims["exp"] = now_s.saturating_add(*lifetime_s).into();
                let [header, claims] = [json!({ "alg": "none" }), claims]
                    .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
                (format!("{header}.{claims}."), None)
            }
            Source::File(file) => (files::read_text(file)?.trim().to_owned(), None),
            Source::Endpoint(endpoint) => endpoint.token()?,
        };
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(TokenError::Malformed);
        }
        let claimed_s = expiry_s(&text).map(|expiry_s| expiry_s.saturating_sub(now_s));
        Ok(Token { text, lifetime_s: claimed_s.or(stated_s).unwrap_or(DEFAULT_LIFETIME_S) })
    }
}

/// Returns the token's `exp` claim, in Unix seconds, if the token is a JWT.
fn expiry_s(token: &str) -> Option<u64> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    Some(serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_f64()? as u64)
}
