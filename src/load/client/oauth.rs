//! Holds and renews the token of a SASL/OAUTHBEARER login (RFC 7628, KIP-255, KIP-768).
//!
//! A thread replaces each token before it expires, so an event loop never waits for one.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::runtime::measure::threads;

/// An OAuth access token. The type does not implement `Debug`, because the token is a secret.
pub(crate) struct Token {
    pub(crate) text: String,
    /// The number of seconds until the token expires.
    pub(crate) lifetime_s: u64,
}

/// The credentials of an OAUTHBEARER login. Clones share the current token.
#[derive(Clone)]
pub struct Bearer {
    token: Arc<Mutex<String>>,
    /// The SASL extensions, each as `key=value` followed by the separator U+0001.
    extensions: String,
}

impl Bearer {
    /// Starts with the token `first`, and calls `renew` on a thread whenever half of the remaining
    /// lifetime has passed. The thread ends once every clone has been dropped.
    pub(crate) fn start(
        first: Token,
        extensions: &[(String, String)],
        renew: impl Fn() -> Option<Token> + Send + 'static,
    ) -> io::Result<Bearer> {
        let token = Arc::new(Mutex::new(first.text));
        let (shared, mut lifetime_s) = (Arc::downgrade(&token), first.lifetime_s);
        threads::start("oauth-refresh", move || {
            loop {
                lifetime_s = (lifetime_s / 2).max(1);
                thread::sleep(Duration::from_secs(lifetime_s));
                let Some(token) = shared.upgrade() else { return };
                // If the renewal fails, the old token stays in use, and the broker rejects it once
                // it has expired.
                if let Some(renewed) = renew() {
                    *token.lock().unwrap_or_else(PoisonError::into_inner) = renewed.text;
                    lifetime_s = renewed.lifetime_s;
                }
            }
        })?;
        let extensions =
            extensions.iter().flat_map(|(key, value)| [key.as_str(), "=", value, "\x01"]);
        Ok(Bearer { token, extensions: extensions.collect() })
    }

    /// Returns the first SASL message, with the current token.
    pub(super) fn message(&self) -> String {
        let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        format!("n,,\x01auth=Bearer {token}\x01{}\x01", self.extensions)
    }
}

/// Two values are equal if one is a clone of the other.
impl PartialEq for Bearer {
    fn eq(&self, other: &Bearer) -> bool {
        Arc::ptr_eq(&self.token, &other.token)
    }
}

impl Eq for Bearer {}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, RecvTimeoutError};

    use super::*;

    #[test]
    fn clones_get_the_renewed_token_and_renewal_ends_with_the_last_clone() {
        let token = |text: &str| Token { text: text.to_owned(), lifetime_s: 1 };
        let (renewing, renewals) = mpsc::channel();
        let renew = move || renewing.send(()).ok().map(|()| token("new"));
        let bearer = Bearer::start(token("old"), &[], renew).unwrap();
        let clone = bearer.clone();
        drop(bearer);
        // The first renewal is complete when the second one starts.
        assert_eq!(renewals.iter().take(2).count(), 2);
        assert_eq!(clone.message(), "n,,\x01auth=Bearer new\x01\x01");
        drop(clone);
        let mut later = (0..3).map(|_| renewals.recv_timeout(Duration::from_secs(60)));
        assert_eq!(later.find_map(Result::err), Some(RecvTimeoutError::Disconnected));
    }
}
