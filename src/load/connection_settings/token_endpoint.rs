//! Requests a token from an OAuth token endpoint, with the client credentials grant (RFC 6749).

use std::io;
use std::net::ToSocketAddrs;
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::token_source::TokenError;
use crate::config::files;
use crate::runtime::engine::tls::Tls;

/// The HTTP statuses after which a token request is retried.
const TRANSIENT_STATUSES: [u16; 6] = [408, 429, 500, 502, 503, 504];
const BODY_BYTES_MAX: usize = 1 << 20;

/// A token endpoint and what to ask it. The type does not implement `Debug`, because it holds
/// secrets.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) url: Uri,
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
    /// The time limit for connecting to one address of the host.
    pub(super) connect_timeout: Duration,
    /// The time limit for the TLS handshake and the whole response.
    pub(super) read_timeout: Duration,
    /// The wait before the first retry. It doubles until the waits add up to `backoff_total`.
    pub(super) backoff: Duration,
    pub(super) backoff_total: Duration,
}

/// A connection with or without TLS. One trait object for both halves the HTTP code to compile.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Endpoint {
    /// Requests a token, and returns it with the response's `expires_in`, in seconds.
    pub(super) fn token(&self) -> Result<(String, Option<u64>), TokenError> {
        let response = self.post_with_retries();
        let was_retried = is_transient(&response);
        let (status, body) = response?;
        let body: Value = serde_json::from_str(&files::decode(&body).0).unwrap_or_default();
        match body["access_token"].as_str() {
            Some(token) if status == StatusCode::OK => {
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
        let Timing { mut backoff, backoff_total: mut left, .. } = self.timing;
        loop {
            let response = runtime.block_on(async {
                let socket = self.connect().await?;
                within(self.timing.read_timeout, self.post(socket)).await
            });
            backoff = backoff.min(left);
            if backoff.is_zero() || !is_transient(&response) {
                return response;
            }
            thread::sleep(backoff);
            left -= backoff;
            backoff *= 2;
        }
    }

    /// Returns the URL's host, without the brackets of an IPv6 address.
    fn host(&self) -> &str {
        self.url.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    fn authority(&self) -> &str {
        self.url.authority().map_or("", |authority| authority.as_str())
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let port = match self.url.port_u16() {
            Some(port) => port,
            None if self.url.host() != Some(self.authority()) => {
                return Err(io::Error::other("the port must be a number"));
            }
            None if self.tls.is_some() => 443,
            None => 80,
        };
        let mut last_error = io::Error::other("the host has no address");
        for address in (self.host(), port).to_socket_addrs()? {
            match within(self.timing.connect_timeout, TcpStream::connect(address)).await {
                Ok(socket) => return Ok(socket),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Sends the token request over `socket`, and returns the response's status and body.
    async fn post(&self, socket: TcpStream) -> io::Result<(StatusCode, Vec<u8>)> {
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => {
                let name =
                    ServerName::try_from(self.host().to_owned()).map_err(io::Error::other)?;
                Box::new(TlsConnector::from(tls.config()).connect(name, socket).await?)
            }
            None => Box::new(socket),
        };
        let (mut sender, connection) = http1::Builder::new()
            .title_case_headers(true)
            .max_headers(1000)
            .ignore_invalid_headers_in_responses(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(connection);
        let response = sender.send_request(self.request()?).await.map_err(io::Error::other)?;
        let (head, mut frames) = response.into_parts();
        let mut body = Vec::new();
        // Many servers close without TLS's close_notify, so an error only ends the body. A truncated
        // body then fails to parse as JSON.
        while let Some(Ok(frame)) = frames.frame().await {
            body.extend_from_slice(&frame.into_data().unwrap_or_default());
            if body.len() > BODY_BYTES_MAX {
                let limit = format!("the response must be at most {} MiB", BODY_BYTES_MAX >> 20);
                return Err(io::Error::other(limit));
            }
        }
        Ok((head.status, body))
    }

    fn request(&self) -> io::Result<Request<String>> {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "client_credentials")
            .extend_pairs(&self.parameters)
            .finish();
        Request::post(self.url.path_and_query().map_or("/", |target| target.as_str()))
            .header(HOST, self.authority())
            .header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(&self.credentials)))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(CONNECTION, "close")
            .body(form)
            .map_err(io::Error::other)
    }
}

/// Returns whether `response` is worth a retry: the endpoint was busy, or closed the connection
/// without responding.
fn is_transient(response: &io::Result<(StatusCode, Vec<u8>)>) -> bool {
    match response {
        Ok((status, _)) => TRANSIENT_STATUSES.contains(&status.as_u16()),
        Err(error) => error
            .get_ref()
            .and_then(|cause| cause.downcast_ref::<hyper::Error>())
            .is_some_and(|cause| cause.is_incomplete_message() || cause.is_canceled()),
    }
}

/// Awaits `work` for at most `limit`, or without a limit if that is zero.
async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let limit = if limit.is_zero() { Duration::MAX } else { limit };
    tokio::time::timeout(limit, work).await?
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
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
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

    fn respond(mut stream: impl Read + Write, response: &str) -> io::Result<()> {
        let (mut request, mut byte) = (Vec::new(), [0]);
        while !request.ends_with(b"client_credentials") {
            stream.read_exact(&mut byte)?;
            request.extend(byte);
        }
        assert!(request.starts_with(b"POST / HTTP/1.1\r\n"));
        stream.write_all(response.as_bytes())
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
        endpoint.url = Uri::from_static("http://127.0.0.1:99999/");
        assert_eq!(endpoint.token().unwrap_err().to_string(), "the port must be a number");
    }

    #[test]
    fn the_endpoint_s_certificate_is_verified_and_close_notify_is_not_needed() {
        let [own, other] = ["127.0.0.1", "other.test"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        for (served, trusted, is_accepted) in
            [(&own, &own, true), (&own, &other, false), (&other, &other, false)]
        {
            let trust = Trust::configured(vec![trusted.cert.der().clone()]).unwrap();
            let tls = Tls::new(trust, None, true, cipher_suites()).unwrap();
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
