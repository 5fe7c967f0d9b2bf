//! A blocking client with one connection and one request in flight, which serves for administration
//! and not for generating load.

mod emulated;
mod negotiated;

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsResponse;
use rustls::StreamOwned;

use super::access::Access;
use super::sasl::{LoginError, Talk};
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, Request, Response, WireError};
use crate::runtime::engine::tls::{CLIENT_CERTIFICATE_HINT, Tls, TlsError};

const CLIENT_ID: &str = "ackmark";
/// The default response size limit, equal to Kafka's `socket.request.max.bytes`.
const RESPONSE_BYTES_MAX: usize = 100 << 20;
/// The first two bytes of a TLS alert record and of a TLS handshake record. Read as the start of a
/// Kafka frame size, they would mean more than 350 MB, so they reveal a TLS listener.
const TLS_RECORD_PREFIXES: [u32; 2] = [0x1503, 0x1603];

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The name did not resolve or the connection failed. `source` lists every address that was
    /// tried.
    #[error("connect to {address}: {source}")]
    Connect {
        /// The address as the caller gave it.
        address: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The connection broke or timed out. A broker also closes the connection when it cannot reach
    /// the controller.
    #[error("{address} did not respond to {api}: {source}")]
    Broken {
        /// The address as the caller gave it.
        address: String,
        /// The request's API.
        api: wire::ApiKey,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The response exceeds the size limit.
    #[error("{address} sent a response of {size_bytes} bytes; the limit is {size_bytes_max}")]
    Size {
        /// The address as the caller gave it.
        address: String,
        /// The size that the frame's header announced, in bytes.
        size_bytes: u32,
        /// The size limit, in bytes.
        size_bytes_max: usize,
    },
    /// A plaintext request got a TLS record in response.
    #[error("{address} requires TLS: pass --tls")]
    Encrypted {
        /// The address as the caller gave it.
        address: String,
    },
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// SASL authentication failed.
    #[error("log in at {address}: {source}")]
    Login {
        /// The address as the caller gave it.
        address: String,
        /// Why authentication failed.
        source: LoginError,
    },
    /// The request could not be encoded or the response decoded.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The response does not match the request.
    #[error("{address} sent an unexpected response to {api}")]
    Unexpected {
        /// The address as the caller gave it.
        address: String,
        /// The request's API.
        api: wire::ApiKey,
    },
    /// The cluster returned an error code.
    #[error("{what}: {error}{}", message_suffix(.message))]
    Refused {
        /// The operation that failed.
        what: String,
        /// The Kafka error code.
        error: ErrorCode,
        /// The cluster's error message, if any.
        message: Option<String>,
    },
}

fn message_suffix(message: &Option<String>) -> String {
    message.as_ref().map_or_else(String::new, |message| format!(": {message}"))
}

/// Converts a Kafka error code to a `Result`.
///
/// # Errors
/// [`ClientError::Refused`].
pub fn accepted(what: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        error => Err(ClientError::Refused {
            what: what.to_owned(),
            error,
            message: message.map(str::to_owned),
        }),
    }
}

/// A socket, or TLS around one.
trait Stream: Read + Write + Send + fmt::Debug {}

impl<S: Read + Write + Send + fmt::Debug> Stream for S {}

/// A connection to a node.
#[derive(Debug)]
pub struct Client {
    address: String,
    timeout: Duration,
    access: Access,
    stream: Box<dyn Stream>,
    client_id: &'static str,
    correlation_id: i32,
    response_bytes_max: usize,
    peer: SocketAddr,
    /// The node's ApiVersions response, cached after the first negotiation.
    versions: Option<ApiVersionsResponse>,
    /// When the SASL session is due for re-authentication.
    renew_at: Option<Instant>,
}

impl Client {
    /// Connects to `address` (`host:port`). `timeout` applies to connecting and to each later read
    /// and write.
    ///
    /// # Errors
    /// [`ClientError::Connect`].
    pub fn connect(address: &str, timeout: Duration) -> Result<Client, ClientError> {
        Client::connect_as(&Access::default(), address, timeout)
    }

    /// Works like [`Client::connect`], with the TLS and SASL settings of `access`.
    ///
    /// # Errors
    /// Any [`ClientError`] except `Refused`.
    pub fn connect_as(
        access: &Access,
        address: &str,
        timeout: Duration,
    ) -> Result<Client, ClientError> {
        let failed = |source| ClientError::Connect { address: address.to_owned(), source };
        let socket = connect(access, address, timeout).map_err(failed)?;
        // If `address` is an IP address, keep the TLS server name from which it was resolved.
        let tls = match address.parse::<SocketAddr>() {
            Ok(_) => access.tls.clone(),
            Err(_) => access.for_broker(address).tls,
        };
        let mut client = Client {
            address: address.to_owned(),
            timeout,
            access: access.clone(),
            peer: socket.peer_addr().map_err(failed)?,
            versions: None,
            renew_at: None,
            stream: match &tls {
                None => Box::new(socket),
                Some(tls) => encrypted(tls, socket, failed)?,
            },
            client_id: CLIENT_ID,
            correlation_id: 0,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        client.log_in()?;
        Ok(client)
    }

    fn log_in(&mut self) -> Result<(), ClientError> {
        let Some(mut talk) = self.access.login.as_ref().map(Talk::new) else { return Ok(()) };
        loop {
            let (version, request) = talk.question();
            let answer = self.ask(version, &request)?;
            let refused = |source| ClientError::Login { address: self.address.clone(), source };
            if talk.answered(answer).map_err(refused)? {
                self.renew_at = talk.renew_after().map(|after| Instant::now() + after);
                return Ok(());
            }
        }
    }

    /// Connects with the same settings to the node of this cluster that advertises `address`.
    ///
    /// # Errors
    /// As [`Client::connect_as`].
    pub fn elsewhere(&self, address: &str) -> Result<Client, ClientError> {
        Client::connect_as(&self.access.for_broker(address), address, self.timeout)
    }

    /// Sets the response size limit.
    pub fn reading_at_most(self, response_bytes_max: usize) -> Client {
        Client { response_bytes_max, ..self }
    }

    /// Sets the client id.
    pub fn named(self, client_id: &'static str) -> Client {
        Client { client_id, ..self }
    }

    /// Sends `request` and waits for the response.
    ///
    /// # Errors
    /// Any [`ClientError`] except `Connect` and `Refused`. The connection is unusable afterwards.
    pub fn ask(&mut self, version: i16, request: &Request) -> Result<Response, ClientError> {
        if self.renew_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.log_in()?;
        }
        let api = request.api();
        self.correlation_id += 1;
        let frame = wire::encode_request(self.correlation_id, self.client_id, version, request)?;
        let answer = self.exchange(api, &frame)?;
        let (correlation_id, response) = wire::parse_response(api, version, answer)?;
        if correlation_id != self.correlation_id {
            return Err(self.unexpected(api));
        }
        Ok(response)
    }

    /// Returns the error for a response that does not match its request.
    pub fn unexpected(&self, api: wire::ApiKey) -> ClientError {
        ClientError::Unexpected { address: self.address.clone(), api }
    }

    fn broken(&self, api: wire::ApiKey, source: io::Error) -> ClientError {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
        let alert = source.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if let (Some(tls), Some(alert)) = (&self.access.tls, alert) {
            return tls.failed(self.peer, alert.clone()).into();
        }
        // Under TLS 1.3 the server checks the client's certificate after the client has finished
        // its handshake, so a rejection shows only at the first request.
        let follows_handshake = self.access.tls.is_some() && self.correlation_id == 1;
        let source = match source.kind() {
            kind @ (UnexpectedEof | ConnectionReset | BrokenPipe) if follows_handshake => {
                io::Error::new(kind, format!("it closed the connection{CLIENT_CERTIFICATE_HINT}"))
            }
            UnexpectedEof => io::Error::new(UnexpectedEof, "it closed the connection"),
            kind @ (WouldBlock | TimedOut) => {
                io::Error::new(kind, format!("timed out after {:?}", self.timeout))
            }
            _ => source,
        };
        ClientError::Broken { address: self.address.clone(), api, source }
    }

    /// Sends `frame` and reads the next response. `api` is used only in error messages.
    fn exchange(&mut self, api: wire::ApiKey, frame: &Bytes) -> Result<Bytes, ClientError> {
        self.send(frame).map_err(|source| self.broken(api, source))?;
        self.receive(api)
    }

    /// Reads the next response. `api` is used only in error messages.
    pub(super) fn receive(&mut self, api: wire::ApiKey) -> Result<Bytes, ClientError> {
        let size_bytes = self.receive_size().map_err(|source| self.broken(api, source))?;
        if TLS_RECORD_PREFIXES.contains(&(size_bytes >> 16)) {
            return Err(ClientError::Encrypted { address: self.address.clone() });
        }
        let size_bytes_max = self.response_bytes_max;
        if size_bytes as usize > size_bytes_max {
            let address = self.address.clone();
            return Err(ClientError::Size { address, size_bytes, size_bytes_max });
        }
        let mut answer = vec![0; size_bytes as usize];
        self.stream.read_exact(&mut answer).map_err(|source| self.broken(api, source))?;
        Ok(Bytes::from(answer))
    }

    fn send(&mut self, frame: &Bytes) -> io::Result<()> {
        let size = u32::try_from(frame.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
        self.stream.write_all(&[&size.to_be_bytes(), &frame[..]].concat())
    }

    fn receive_size(&mut self) -> io::Result<u32> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        Ok(u32::from_be_bytes(size))
    }
}

/// Resolves `address` (`host:port`) and returns the first result that accepts a connection.
///
/// # Errors
/// [`ClientError::Connect`].
#[cfg(test)]
pub fn listening_at(
    access: &Access,
    address: &str,
    timeout: Duration,
) -> Result<SocketAddr, ClientError> {
    let found = connect(access, address, timeout).and_then(|stream| stream.peer_addr());
    found.map_err(|source| ClientError::Connect { address: address.to_owned(), source })
}

/// Performs the TLS handshake. `failed` converts socket errors.
fn encrypted(
    tls: &Tls,
    mut socket: TcpStream,
    failed: impl Fn(io::Error) -> ClientError,
) -> Result<Box<dyn Stream>, ClientError> {
    let address = socket.peer_addr().map_err(&failed)?;
    let mut connection = tls.greet(address)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket).map_err(|error| match error.kind() {
            // A plaintext Kafka listener reads the ClientHello as a frame size and disconnects.
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                ClientError::Tls(TlsError::None { address })
            }
            _ => error.downcast().map_or_else(&failed, |why| tls.failed(address, why).into()),
        })?;
    }
    Ok(Box::new(StreamOwned::new(connection, socket)))
}

/// Tries each address that the name resolves to, in order.
fn connect(access: &Access, address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut refusals: Vec<(SocketAddr, io::Error)> = Vec::new();
    for resolved in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&resolved, timeout) {
            Ok(stream) => {
                if let (Some(tls), Some((host, _))) = (&access.tls, address.rsplit_once(':')) {
                    tls.found_by(host, resolved);
                }
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(timeout))?;
                stream.set_write_timeout(Some(timeout))?;
                return Ok(stream);
            }
            Err(error) => refusals.push((resolved, error)),
        }
    }
    Err(match refusals.len() {
        0 => io::Error::new(io::ErrorKind::NotFound, "the name has no address"),
        1 => refusals.remove(0).1,
        _ => {
            let each: Vec<String> =
                refusals.iter().map(|(address, error)| format!("{address}: {error}")).collect();
            io::Error::new(refusals[0].1.kind(), each.join("; "))
        }
    })
}

#[cfg(test)]
mod tests;
