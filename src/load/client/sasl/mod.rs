//! SASL authentication of a new connection: PLAIN, SCRAM (RFC 5802), or OAUTHBEARER with the tokens of
//! `oauth`.
//!
//! [`Talk`] is sans-IO; [`super::blocking`] and [`super::logged_in`] send its requests.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use ring::{digest, hmac, pbkdf2};

use super::oauth::Bearer;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{ApiKey, Request, Response};

const HANDSHAKE_VERSION: i16 = 1;
const AUTHENTICATE_VERSION: i16 = 1;
/// The accepted SCRAM iteration counts. Fewer are insecure (RFC 7677), and more would stall the
/// client.
const ROUNDS: std::ops::RangeInclusive<u32> = 4_096..=1_000_000;
/// The GS2 header for "no channel binding", and its Base64 form for the final message.
const BINDING: &str = "n,,";
const BINDING_BASE64: &str = "biws";

/// A SASL mechanism that uses a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// PLAIN, which sends the password in clear text.
    Plain,
    /// SCRAM with SHA-256.
    ScramSha256,
    /// SCRAM with SHA-512.
    ScramSha512,
}

impl Mechanism {
    /// Every mechanism with its Kafka name.
    pub const ALL: [(&'static str, Mechanism); 3] = [
        ("PLAIN", Mechanism::Plain),
        ("SCRAM-SHA-256", Mechanism::ScramSha256),
        ("SCRAM-SHA-512", Mechanism::ScramSha512),
    ];

    fn name(self) -> &'static str {
        Mechanism::ALL.iter().find(|(_, mechanism)| *mechanism == self).map_or("", |(name, _)| name)
    }
}

/// SASL credentials. The `Debug` output omits the password and the token.
#[derive(Clone, PartialEq, Eq)]
pub enum Login {
    /// A login with PLAIN or SCRAM.
    Password {
        /// The SASL mechanism.
        mechanism: Mechanism,
        /// The user name.
        user: String,
        /// The password.
        password: Arc<str>,
    },
    /// A login with OAUTHBEARER.
    Bearer(Bearer),
}

impl Login {
    fn mechanism_name(&self) -> &'static str {
        match self {
            Login::Password { mechanism, .. } => mechanism.name(),
            Login::Bearer(_) => "OAUTHBEARER",
        }
    }

    fn user_name(&self) -> &str {
        match self {
            Login::Password { user, .. } => user,
            Login::Bearer(_) => "(OAuth token)",
        }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({} as {:?})", self.mechanism_name(), self.user_name())
    }
}

/// Why authentication failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The listener does not offer the mechanism.
    #[error("SASL mechanism {wanted} is not enabled on this listener: {}", offered(.known))]
    Mechanism {
        /// The requested mechanism.
        wanted: &'static str,
        /// The mechanisms that the listener offers.
        known: Vec<String>,
    },
    /// The broker rejected the credentials.
    #[error("user {user} is refused: {error}{}", message_suffix(.message))]
    Refused {
        /// The user name.
        user: String,
        /// The Kafka error code.
        error: ErrorCode,
        /// The broker's error message, if any.
        message: Option<String>,
    },
    /// The broker's response violates the mechanism's protocol.
    #[error("invalid SASL response from the broker: {0}")]
    Malformed(&'static str),
}

fn offered(known: &[String]) -> String {
    match known {
        [] => "it has none".to_owned(),
        known => format!("it offers {}", known.join(", ")),
    }
}

fn message_suffix(message: &Option<String>) -> String {
    message.as_ref().map_or_else(String::new, |message| format!(": {message}"))
}

#[derive(Clone, Debug)]
enum Step {
    Handshake,
    First,
    /// SCRAM's final client message, and the expected server signature.
    Last {
        message: String,
        signature: String,
    },
}

/// The state of one SASL exchange.
#[derive(Clone, Debug)]
pub struct Talk {
    login: Login,
    nonce: String,
    step: Step,
    /// The session lifetime that the broker granted, in milliseconds, or 0 if the session does not
    /// expire.
    lifetime_ms: i64,
    salted: Option<SaltedPassword>,
}

/// SCRAM's salted password. It is kept for re-authentication, because deriving it again would stall
/// the load for milliseconds.
#[derive(Clone)]
struct SaltedPassword {
    salt: Vec<u8>,
    rounds: u32,
    key: Vec<u8>,
}

impl fmt::Debug for SaltedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SaltedPassword")
    }
}

impl Talk {
    /// Starts an exchange with a fresh nonce.
    pub fn new(login: &Login) -> Talk {
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        Talk { login: login.clone(), nonce, step: Step::Handshake, lifetime_ms: 0, salted: None }
    }

    /// Starts over, to re-authenticate the same connection (KIP-368).
    pub(crate) fn restart(&mut self) {
        *self = Talk { salted: self.salted.take(), ..Talk::new(&self.login) };
    }

    /// Returns how long after this login the session should be renewed, or `None` if it does not
    /// expire. That is three quarters of its lifetime, but at least one second, since Kafka accepts
    /// at most one re-authentication per second.
    pub(crate) fn renew_after(&self) -> Option<Duration> {
        let lifetime_ms = u64::try_from(self.lifetime_ms).ok().filter(|ms| *ms > 0)?;
        Some(Duration::from_millis((lifetime_ms / 4 * 3).clamp(1_000, u32::MAX.into())))
    }

    /// Returns the next request to send, and its version.
    pub fn question(&self) -> (i16, Request) {
        let message = match &self.step {
            Step::Handshake => {
                let mechanism = StrBytes::from_static_str(self.login.mechanism_name());
                let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
                return (HANDSHAKE_VERSION, Request::SaslHandshake(request));
            }
            Step::First => match &self.login {
                Login::Password { mechanism: Mechanism::Plain, user, password } => {
                    format!("\0{user}\0{password}")
                }
                Login::Password { .. } => format!("{BINDING}{}", self.first_bare()),
                Login::Bearer(bearer) => bearer.message(),
            },
            Step::Last { message, .. } => message.clone(),
        };
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(message));
        (AUTHENTICATE_VERSION, Request::SaslAuthenticate(request))
    }

    /// Handles a response. Returns whether authentication is complete.
    ///
    /// # Errors
    /// [`LoginError`]. The connection is unusable afterwards.
    pub fn answered(&mut self, answer: Response) -> Result<bool, LoginError> {
        let answer = match answer {
            Response::SaslHandshake(answer) => {
                if answer.error_code != ErrorCode::None.code() {
                    let known = answer.mechanisms.iter().map(ToString::to_string).collect();
                    let wanted = self.login.mechanism_name();
                    return Err(LoginError::Mechanism { wanted, known });
                }
                self.step = Step::First;
                return Ok(false);
            }
            Response::SaslAuthenticate(answer) => answer,
            _ => return Err(LoginError::Malformed("it is not a SASL response")),
        };
        if answer.error_code != ErrorCode::None.code() {
            return Err(LoginError::Refused {
                user: self.login.user_name().to_owned(),
                error: ErrorCode::from_code(answer.error_code),
                message: answer.error_message.map(|message| message.to_string()),
            });
        }
        self.lifetime_ms = answer.session_lifetime_ms;
        let text = std::str::from_utf8(&answer.auth_bytes);
        let text = text.map_err(|_| LoginError::Malformed("its message is not UTF-8"))?;
        match (&self.step, &self.login) {
            (Step::Last { signature, .. }, _) => {
                let is_proven = text.strip_prefix("v=") == Some(signature.as_str());
                let unproven = LoginError::Malformed("the server's SCRAM signature is wrong");
                is_proven.then_some(true).ok_or(unproven)
            }
            (_, Login::Bearer(_)) if text.is_empty() => Ok(true),
            // OAUTHBEARER rejects a token with a challenge that holds the reason (RFC 7628, 3.2.2).
            (_, Login::Bearer(_)) => Err(LoginError::Refused {
                user: self.login.user_name().to_owned(),
                error: ErrorCode::SaslAuthenticationFailed,
                message: Some(text.to_owned()),
            }),
            (_, Login::Password { mechanism, password, .. }) => match Hash::of(*mechanism) {
                None => Ok(true),
                Some(hash) => {
                    let password = Arc::clone(password);
                    self.step =
                        self.proof(&hash, &password, text).map_err(LoginError::Malformed)?;
                    Ok(false)
                }
            },
        }
    }

    /// Returns the API of the response that is expected next.
    pub fn api(&self) -> ApiKey {
        match self.step {
            Step::Handshake => ApiKey::SaslHandshake,
            Step::First | Step::Last { .. } => ApiKey::SaslAuthenticate,
        }
    }

    fn first_bare(&self) -> String {
        let user = self.login.user_name().replace('=', "=3D").replace(',', "=2C");
        format!("n={user},r={}", self.nonce)
    }

    /// Computes the final step from the server's first message, `r=NONCE,s=SALT,i=ROUNDS`.
    fn proof(&mut self, hash: &Hash, password: &str, theirs: &str) -> Result<Step, &'static str> {
        let field = |name| theirs.split(',').find_map(|field| field.strip_prefix(name));
        let nonce = field("r=")
            .filter(|nonce| nonce.len() > self.nonce.len() && nonce.starts_with(&self.nonce));
        let nonce = nonce.ok_or("the server's nonce does not begin with the client's")?;
        let salt = field("s=")
            .and_then(|salt| BASE64.decode(salt).ok())
            .ok_or("the salt is missing or invalid")?;
        let rounds = field("i=").and_then(|rounds| rounds.parse().ok());
        let rounds = rounds.filter(|rounds| ROUNDS.contains(rounds));
        let rounds = rounds.ok_or("the iteration count must be 4096 to 1000000")?;
        let salted = match self.salted.take() {
            Some(known) if known.salt == salt && known.rounds == rounds => known.key,
            _ => hash.salted(password, &salt, rounds),
        };
        let last = format!("c={BINDING_BASE64},r={nonce}");
        let all = format!("{},{theirs},{last}", self.first_bare());
        let client_key = hash.sign(&salted, "Client Key");
        let stored_key = digest::digest(hash.digest, &client_key);
        let shown = hash.sign(stored_key.as_ref(), &all);
        let proof: Vec<u8> = client_key.iter().zip(shown).map(|(key, shown)| key ^ shown).collect();
        let server_key = hash.sign(&salted, "Server Key");
        self.salted = Some(SaltedPassword { salt, rounds, key: salted });
        Ok(Step::Last {
            message: format!("{last},p={}", BASE64.encode(proof)),
            signature: BASE64.encode(hash.sign(&server_key, &all)),
        })
    }
}

/// The hash algorithms of a SCRAM mechanism.
struct Hash {
    digest: &'static digest::Algorithm,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
}

impl Hash {
    /// Returns the algorithms of `mechanism`, or `None` for PLAIN, which hashes nothing.
    fn of(mechanism: Mechanism) -> Option<Hash> {
        match mechanism {
            Mechanism::Plain => None,
            Mechanism::ScramSha256 => Some(Hash {
                digest: &digest::SHA256,
                hmac: hmac::HMAC_SHA256,
                pbkdf2: pbkdf2::PBKDF2_HMAC_SHA256,
            }),
            Mechanism::ScramSha512 => Some(Hash {
                digest: &digest::SHA512,
                hmac: hmac::HMAC_SHA512,
                pbkdf2: pbkdf2::PBKDF2_HMAC_SHA512,
            }),
        }
    }

    fn salted(&self, password: &str, salt: &[u8], rounds: u32) -> Vec<u8> {
        let mut salted = vec![0; self.digest.output_len()];
        let rounds = std::num::NonZeroU32::new(rounds).unwrap_or(std::num::NonZeroU32::MIN);
        pbkdf2::derive(self.pbkdf2, rounds, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn sign(&self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac, key), text.as_bytes()).as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests;
