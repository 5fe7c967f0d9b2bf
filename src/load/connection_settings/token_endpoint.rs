//! Requests a token from an OAuth token endpoint, with the client credentials grant (RFC 6749).

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};
use std::{iter, thread};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Client, StatusCode, Url};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;

use super::token_source::TokenError;
use crate::config::files;
use crate::runtime::engine::tls::Tls;

/// The HTTP statuses after which a token request is retried.
const TRANSIENT_STATUSES: [u16; 6] = [408, 429, 500, 502, 503, 504];
const BODY_BYTES_MAX: usize = 1 << 20;
/// The most redirects that one request follows, which is Java's `http.maxRedirects`.
const REDIRECTS_MAX: usize = 20;

/// A token endpoint and what to ask it. The type does not implement `Debug`, because it holds
/// secrets.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) url: Url,
    pub(super) tls: Option<Tls>,
    /// The client's credentials as `id:secret`.
    pub(super) credentials: String,
    /// The request's form fields besides the grant type.
    pub(super) parameters: Vec<(&'static str, String)>,
    pub(super) timing: Timing,
}

/// The timeouts and the retry backoff of token requests. A timeout of zero means no timeout.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    /// The time limit for connecting, including the TLS handshake.
    pub(super) connect_timeout: Duration,
    /// The time limit for one request, with its redirects and its whole response.
    pub(super) read_timeout: Duration,
    /// The wait before the first retry. It doubles until the waits and the requests that timed out
    /// add up to `backoff_total`.
    pub(super) backoff: Duration,
    pub(super) backoff_total: Duration,
}

impl Endpoint {
    /// Requests a token, and returns it with the response's `expires_in`, in seconds.
    pub(super) fn token(&self) -> Result<(String, Option<u64>), TokenError> {
        let response = self.post_with_retries();
        let was_retried = is_transient(&response);
        let (status, body) = response?;
        let body = json(&body);
        match body["access_token"].as_str() {
            Some(token) if status.is_success() => {
                Ok((token.to_owned(), body["expires_in"].as_u64()))
            }
            _ if was_retried => Err(TokenError::Refused(format!("{status}, also when retried"))),
            _ => Err(TokenError::Refused(format!(
                "{status}, {}: check the client id, secret and scope",
                body["error"].as_str().unwrap_or("no access_token")
            ))),
        }
    }

    fn post_with_retries(&self) -> io::Result<(StatusCode, Vec<u8>)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let client = self.client()?;
        let Timing { mut backoff, backoff_total: mut left, .. } = self.timing;
        loop {
            let started = Instant::now();
            let response = runtime.block_on(self.post(&client));
            if response.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut) {
                left = left.saturating_sub(started.elapsed());
            }
            backoff = backoff.min(left);
            if backoff.is_zero() || !is_transient(&response) {
                return response;
            }
            thread::sleep(backoff);
            left -= backoff;
            backoff *= 2;
        }
    }

    fn client(&self) -> io::Result<Client> {
        // reqwest needs a TLS configuration even for plain HTTP.
        let tls = self.tls.clone().map_or_else(|| Tls::trusting(RootCertStore::empty()), Ok);
        let tls = ClientConfig::clone(&tls.map_err(io::Error::other)?.config());
        let mut builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .redirect(Policy::custom(redirect))
            .referer(false)
            // Like Java, ignore the proxy variables of the environment.
            .no_proxy()
            .http1_only()
            .http1_title_case_headers()
            .http1_max_headers(1000)
            .http1_ignore_invalid_headers_in_responses(true);
        if !self.timing.connect_timeout.is_zero() {
            builder = builder.connect_timeout(self.timing.connect_timeout);
        }
        if !self.timing.read_timeout.is_zero() {
            builder = builder.timeout(self.timing.read_timeout);
        }
        builder.build().map_err(root_cause)
    }

    /// Sends the token request, and returns the response's status and body.
    async fn post(&self, client: &Client) -> io::Result<(StatusCode, Vec<u8>)> {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "client_credentials")
            .extend_pairs(&self.parameters)
            .finish();
        let login = format!("Basic {}", STANDARD.encode(&self.credentials));
        let headers = HeaderMap::from_iter([
            (AUTHORIZATION, HeaderValue::try_from(login).map_err(io::Error::other)?),
            (ACCEPT, HeaderValue::from_static("application/json")),
            (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
            (CONNECTION, HeaderValue::from_static("close")),
        ]);
        let request = client.post(self.url.clone()).headers(headers).body(form);
        let mut response = request.send().await.map_err(root_cause)?;
        let (status, mut body) = (response.status(), Vec::new());
        while body.len() <= BODY_BYTES_MAX {
            match response.chunk().await {
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                // Many servers close without TLS's close_notify, so an error counts only if it has
                // cut a token short.
                Err(error) if status.is_success() && json(&body).is_null() => {
                    return Err(root_cause(error));
                }
                Ok(None) | Err(_) => return Ok((status, body)),
            }
        }
        Err(io::Error::other(format!("the response must be at most {} MiB", BODY_BYTES_MAX >> 20)))
    }
}

/// Parses a response's body. Returns `Value::Null` if it is not JSON.
fn json(body: &[u8]) -> Value {
    serde_json::from_str(&files::decode(body).0).unwrap_or_default()
}

/// Decides whether to follow a redirect. As in Java, the scheme must stay the same.
///
/// reqwest omits the credentials from a request whose origin differs from that of the previous
/// request, but adds them again if that origin redirects to itself. So only the endpoint's own
/// origin may redirect.
fn redirect(attempt: Attempt<'_>) -> Action {
    let visited = attempt.previous();
    let problem = if visited.len() > REDIRECTS_MAX {
        "too many redirects"
    } else if visited.iter().any(|url| url.scheme() != attempt.url().scheme()) {
        "it redirects to another scheme: set the URL to which it leads"
    } else if visited.windows(2).any(|pair| pair[0].origin() != pair[1].origin()) {
        "it redirects to another host, which redirects again: set the URL to which it leads"
    } else {
        return attempt.follow();
    };
    attempt.error(problem)
}

/// Returns the innermost cause of `error`. The outer errors repeat the URL, which may hold a secret.
fn root_cause(error: reqwest::Error) -> io::Error {
    fn cause_of<'a>(error: &&'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
        let error: &'a (dyn Error + 'static) = *error;
        // The `source` of an `io::Error` skips the error that it wraps.
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped),
            None => error.source(),
        }
    }
    if error.is_timeout() {
        return ErrorKind::TimedOut.into();
    }
    let error = error.without_url();
    let (mut kind, mut message) = (ErrorKind::Other, String::new());
    for cause in iter::successors(Some(&error as &(dyn Error + 'static)), cause_of) {
        let is_closed = |http: &hyper::Error| http.is_incomplete_message() || http.is_canceled();
        if let Some(system) = cause.downcast_ref::<io::Error>() {
            kind = system.kind();
        } else if cause.downcast_ref::<hyper::Error>().is_some_and(is_closed) {
            kind = ErrorKind::UnexpectedEof;
        }
        message = cause.to_string();
    }
    io::Error::new(kind, message)
}

/// Returns whether `response` is worth a retry: the endpoint was busy or slow, or the connection
/// broke. A wrong address or certificate is reported at once.
fn is_transient(response: &io::Result<(StatusCode, Vec<u8>)>) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof};
    match response {
        Ok((status, _)) => TRANSIENT_STATUSES.contains(&status.as_u16()),
        Err(error) => matches!(
            error.kind(),
            BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    use rustls::pki_types::PrivateKeyDer;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;
    use crate::runtime::engine::tls::{Trust, cipher_suites};
    use crate::runtime::measure::threads;

    const GRANTED: &str =
        "HTTP/1.1 200 OK\r\nno colon\r\n\r\n{\"access_token\":\"abc\",\"expires_in\":7}";

    /// Returns a listener on the loopback interface, and an endpoint that points at it.
    fn endpoint(tls: Option<Tls>) -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap()).parse().unwrap();
        let timing = Timing {
            connect_timeout: Duration::ZERO,
            read_timeout: Duration::from_secs(60),
            backoff: Duration::from_millis(1),
            backoff_total: Duration::from_millis(1),
        };
        (
            listener,
            Endpoint { url, tls, credentials: "a:b".to_owned(), parameters: Vec::new(), timing },
        )
    }

    /// Answers one request, and returns that request.
    fn respond(mut stream: impl Read + Write, response: &str) -> io::Result<String> {
        let (mut request, mut byte) = (Vec::new(), [0]);
        while !request.ends_with(b"client_credentials") {
            stream.read_exact(&mut byte)?;
            request.extend(byte);
        }
        assert!(request.starts_with(b"POST / HTTP/1.1\r\n"));
        stream.write_all(response.as_bytes())?;
        Ok(String::from_utf8(request).unwrap())
    }

    /// Answers one request with each of `responses`. The thread returns whether each request had the
    /// credentials.
    fn serve(listener: &TcpListener, responses: &[&str]) -> thread::JoinHandle<Vec<bool>> {
        let listener = listener.try_clone().unwrap();
        let responses: Vec<String> = responses.iter().map(ToString::to_string).collect();
        let answer = move |response: String| {
            respond(listener.accept().unwrap().0, &response).unwrap().contains("Basic YTpi")
        };
        threads::start("endpoint", move || responses.into_iter().map(answer).collect()).unwrap()
    }

    fn moved_to(url: &str) -> String {
        format!("HTTP/1.1 307 Moved\r\nLocation: {url}\r\nConnection: close\r\n\r\n")
    }

    #[test]
    fn a_token_may_come_with_status_201_after_a_redirect_or_after_a_broken_response() {
        let (listener, endpoint) = endpoint(None);
        let cut = "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{\"access";
        let created = GRANTED.replace("200 OK", "201 Created");
        let server = serve(&listener, &[cut, &moved_to("/"), &created]);
        assert_eq!(endpoint.token().unwrap().0, "abc");
        assert_eq!(server.join().unwrap(), [true; 3]);
    }

    #[test]
    fn a_reset_connection_is_retried_and_a_refused_one_is_not() {
        let (listener, mut endpoint) = endpoint(None);
        let server = threads::start("endpoint", move || {
            // Closing a socket with unread data resets its connection.
            listener.accept().unwrap().0.read_exact(&mut [0]).unwrap();
            respond(listener.accept().unwrap().0, GRANTED).unwrap();
        });
        assert_eq!(endpoint.token().unwrap().0, "abc");
        server.unwrap().join().unwrap();
        endpoint.url.set_port(Some(0)).unwrap();
        let refused = endpoint.post_with_retries();
        assert!(!is_transient(&refused));
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }

    #[test]
    fn the_credentials_never_follow_a_redirect_to_another_origin() {
        let [(own, endpoint), (other, elsewhere)] = [None, None].map(endpoint);
        let away = moved_to(elsewhere.url.as_str());
        let secure = away.replace("http://", "https://");
        let own = serve(&own, &[&away, &away, &secure]);
        let other = serve(&other, &[GRANTED, &moved_to("/")]);
        assert_eq!(endpoint.token().unwrap().0, "abc");
        assert!(endpoint.token().unwrap_err().to_string().contains("redirects again"));
        assert!(endpoint.token().unwrap_err().to_string().contains("another scheme"));
        assert_eq!(own.join().unwrap(), [true; 3]);
        assert_eq!(other.join().unwrap(), [false; 2]);
    }

    #[test]
    fn a_closed_connection_is_retried_and_size_and_time_are_limited() {
        let (listener, mut endpoint) = endpoint(None);
        let server = threads::start("endpoint", move || {
            for response in ["", GRANTED, &format!("{GRANTED}{}", " ".repeat(BODY_BYTES_MAX))] {
                let _ = respond(listener.accept().unwrap().0, response);
            }
            listener
        });
        assert_eq!(endpoint.token().unwrap(), ("abc".to_owned(), Some(7)));
        assert!(endpoint.token().unwrap_err().to_string().contains("at most 1 MiB"));
        let _silent = server.unwrap().join().unwrap();
        endpoint.timing.read_timeout = Duration::from_millis(10);
        assert_eq!(endpoint.token().unwrap_err().to_string(), "timed out");
    }

    #[test]
    fn the_endpoint_s_certificate_is_verified_and_close_notify_is_not_needed() {
        let [own, other] = ["127.0.0.1", "other.test"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        for (served, trusted, is_accepted) in
            [(&own, &own, true), (&own, &other, false), (&other, &other, false)]
        {
            let trust = Trust::configured(vec![trusted.cert.der().clone()]).unwrap();
            let tls = Tls::new(trust, Vec::new(), true, cipher_suites()).unwrap();
            let key = PrivateKeyDer::Pkcs8(served.signing_key.serialize_der().into());
            let config =
                ServerConfig::builder_with_provider(tls.config().crypto_provider().clone())
                    .with_safe_default_protocol_versions()
                    .unwrap()
                    .with_no_client_auth()
                    .with_single_cert(vec![served.cert.der().clone()], key);
            let connection = ServerConnection::new(Arc::new(config.unwrap())).unwrap();
            let (listener, endpoint) = endpoint(Some(tls));
            let server = threads::start("endpoint", move || {
                respond(StreamOwned::new(connection, listener.accept().unwrap().0), GRANTED)
            });
            assert_eq!(endpoint.token().is_ok(), is_accepted);
            assert_eq!(server.unwrap().join().unwrap().is_ok(), is_accepted);
        }
    }
}
