//! TLS for outgoing connections: encrypts frames and decrypts received bytes. The engines and
//! `client::blocking` do the socket I/O.
//!
//! A plaintext connection has no `Session`, and pays only for checking that.

mod identities;
#[cfg(test)]
mod tests;
mod verifier;
mod x509;

use std::collections::BTreeMap;
use std::io::{BufRead as _, IoSlice, Write as _};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{BufMut as _, Bytes, BytesMut};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, RootCertStore,
    SupportedCipherSuite,
};

use self::identities::Identities;
pub(crate) use self::identities::Identity;
pub(crate) use self::verifier::Trust;
use self::verifier::Verifier;
use super::framing::{FrameReader, SendQueue};

/// The size in bytes of a session's read buffer. It holds a few TLS records of up to 16 KiB each.
const ARRIVED_BYTES: usize = 64 * 1024;
/// The most buffers that one call encrypts.
const PIECES_MAX: usize = 64;

/// Appended to errors that a missing or untrusted client certificate causes.
pub(crate) const CLIENT_CERTIFICATE_HINT: &str =
    "; the listener may require a client certificate that it trusts (--tls-cert, --tls-key)";

/// Appended to errors that a key or signature of an unsupported type causes.
pub(crate) const ALGORITHM_HINT: &str = "; supported are RSA from 2048 bits, ECDSA P-256 and P-384, \
    and Ed25519, but not P-521, Ed448, DSA or SHA-1: use a certificate of a supported type, or \
    connect through a TLS proxy such as stunnel";

/// Returns every cipher suite that a client can offer, each of which belongs to one version of TLS.
pub(crate) fn cipher_suites() -> Vec<SupportedCipherSuite> {
    provider().cipher_suites
}

#[expect(deprecated, reason = "providers with more algorithms take much longer to build")]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// A client's TLS settings: the trusted authorities and the names expected in certificates. Clones
/// share the map from addresses to names.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// The host name that each address was resolved from, which its certificate must match.
    names: Arc<Mutex<BTreeMap<SocketAddr, ServerName<'static>>>>,
    /// The name that every certificate must match, if set. It takes precedence over `names`,
    /// because several brokers can share an address.
    server_name: Option<ServerName<'static>>,
    verifies_names: bool,
}

impl Tls {
    /// Trusts certificates signed by one of the `authorities`.
    ///
    /// # Errors
    /// Fails if rustls was built without a usable TLS version.
    pub fn trusting(authorities: RootCertStore) -> Result<Tls, rustls::Error> {
        Tls::new(authorities, Vec::new(), true, cipher_suites())
    }

    /// Creates settings like [`Tls::trusting`], which also present one of `identities` to peers
    /// that ask for a client certificate, and offer only `cipher_suites` and their versions of
    /// TLS.
    pub(crate) fn new(
        trust: impl Into<Trust>,
        identities: Vec<Identity>,
        verifies_names: bool,
        cipher_suites: Vec<SupportedCipherSuite>,
    ) -> Result<Tls, rustls::Error> {
        let provider = CryptoProvider { cipher_suites, ..provider() };
        let identities = Identities::load(identities, provider.key_provider)?;
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Verifier { trust: trust.into(), verifies_names, algorithms };
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(identities));
        Ok(Tls {
            config: Arc::new(config),
            names: Arc::default(),
            server_name: None,
            verifies_names,
        })
    }

    /// Returns rustls' configuration, for a connection that another library drives.
    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    /// Whether a certificate must be valid for the server's name.
    pub(crate) fn verifies_names(&self) -> bool {
        self.verifies_names
    }

    /// Returns the same settings for connections to `host`, which is sent as the server name (SNI)
    /// and which the certificate must be valid for.
    pub(crate) fn for_host(&self, host: &str) -> Tls {
        Tls { server_name: ServerName::try_from(host.to_owned()).ok(), ..self.clone() }
    }

    /// Requires the certificate at `address` to match `host`. Without a host name, it must match
    /// the IP address.
    pub fn found_by(&self, host: &str, address: SocketAddr) {
        if let Ok(name @ ServerName::DnsName(_)) = ServerName::try_from(host.to_owned()) {
            let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
            // If these settings are tied to one broker's host name (`server_name`), they must not
            // overwrite the name already recorded for the address, because the bootstrap
            // connections to that address are verified against it.
            if self.server_name.is_none() || !names.contains_key(&address) {
                names.insert(address, name);
            }
        }
    }

    fn name_of(&self, address: SocketAddr) -> ServerName<'static> {
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        let name = self.server_name.as_ref().or(names.get(&address));
        name.cloned().unwrap_or_else(|| ServerName::from(address.ip()))
    }

    /// Creates the client's side of a handshake with `address`.
    ///
    /// # Errors
    /// Fails if rustls rejects the configuration.
    pub fn greet(&self, address: SocketAddr) -> Result<ClientConnection, TlsError> {
        ClientConnection::new(Arc::clone(&self.config), self.name_of(address))
            .map_err(|why| self.failed(address, why))
    }

    /// Classifies a rustls error on the connection to `address`.
    pub fn failed(&self, address: SocketAddr, why: rustls::Error) -> TlsError {
        let name = match self.name_of(address) {
            ServerName::DnsName(name) => name.as_ref().to_owned(),
            _ => address.ip().to_string(),
        };
        match why {
            rustls::Error::InvalidMessage(_) => TlsError::None { address },
            rustls::Error::InvalidCertificate(why) => match why {
                // A bad signature counts as untrusted, because it suggests that the issuer merely
                // has the same name as a trusted authority.
                CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                    TlsError::Untrusted { address }
                }
                CertificateError::NotValidForNameContext { presented, .. } => {
                    // Strips the type from names such as DnsName("kafka") and IpAddress(10.0.0.1).
                    let bare = |name: &String| {
                        let name = name.split_once('(').map_or(name.as_str(), |(_, name)| name);
                        name.trim_matches(['"', ')']).to_owned()
                    };
                    let presented: Vec<String> = presented.iter().map(bare).collect();
                    TlsError::Name { address, name, presented: presented.join(", ") }
                }
                why => TlsError::Certificate { address, why },
            },
            why => TlsError::Other { address, why },
        }
    }
}

/// Why a TLS connection failed.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The peer sent something other than TLS.
    #[error("{address} does not speak TLS")]
    None {
        /// The peer's address.
        address: SocketAddr,
    },
    /// No trusted authority signed the peer's certificate.
    #[error(
        "the certificate of {address} is not signed by a trusted authority: add its CA, or the \
         certificate itself, to --tls-ca or ssl.truststore.location"
    )]
    Untrusted {
        /// The peer's address.
        address: SocketAddr,
    },
    /// The certificate does not match the peer's name.
    #[error(
        "the certificate of {address} is not for {name}, but for {presented}: use that name, or set \
         ssl.endpoint.identification.algorithm= in --command-config to skip the check"
    )]
    Name {
        /// The peer's address.
        address: SocketAddr,
        /// The expected host name or IP address.
        name: String,
        /// The names in the certificate.
        presented: String,
    },
    /// The certificate is invalid for another reason.
    #[error("the certificate of {address} is refused: {}", explained(.why))]
    Certificate {
        /// The peer's address.
        address: SocketAddr,
        /// Why the certificate was rejected.
        why: CertificateError,
    },
    /// Any other TLS failure, such as an alert from the peer.
    #[error("TLS with {address}: {why}{}", hint(.why))]
    Other {
        /// The peer's address.
        address: SocketAddr,
        /// The error from rustls.
        why: rustls::Error,
    },
}

fn explained(error: &CertificateError) -> String {
    match error {
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            format!("a key or signature in its chain is of an unsupported type{ALGORITHM_HINT}")
        }
        error => error.to_string(),
    }
}

fn hint(error: &rustls::Error) -> &'static str {
    match error {
        rustls::Error::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA,
        ) => CLIENT_CERTIFICATE_HINT,
        // A Java server that rejects the certificate can send an alert that does not decrypt.
        rustls::Error::DecryptError => CLIENT_CERTIFICATE_HINT,
        rustls::Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "; the broker must accept TLSv1.2 or TLSv1.3, and ssl.enabled.protocols and \
             ssl.protocol must allow that version"
        }
        // A server sends this alert if the client offers no signature scheme for the server's key.
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            "; the broker may require a client certificate (--tls-cert), or have a key of an \
             unsupported type such as P-521, Ed448 or DSA: use an RSA, P-256, P-384 or Ed25519 key, \
             or connect through a TLS proxy such as stunnel. The broker must also have a suite \
             that ssl.cipher.suites allows"
        }
        _ => "",
    }
}

/// The TLS state of one connection.
pub(super) struct Session {
    tls: Tls,
    address: SocketAddr,
    connection: ClientConnection,
    /// Plaintext waiting to be encrypted; empty between calls.
    frames: SendQueue,
    /// Ciphertext waiting to be queued; empty between calls.
    sealed: BytesMut,
    /// The buffer for socket reads, allocated on first use.
    arrived: Box<[u8]>,
}

impl Session {
    /// Starts a handshake with `address`, and puts the ClientHello into `queue`.
    pub(super) fn begin(
        tls: &Tls,
        address: SocketAddr,
        queue: &mut SendQueue,
    ) -> Result<Box<Session>, TlsError> {
        let mut connection = tls.greet(address)?;
        // rustls needs no buffer limit, because the engine reports its queue's size to the
        // application, which applies backpressure.
        connection.set_buffer_limit(None);
        let mut session = Session {
            tls: tls.clone(),
            address,
            connection,
            frames: SendQueue::new(),
            sealed: BytesMut::new(),
            arrived: Box::default(),
        };
        session.hand_over(queue);
        Ok(Box::new(session))
    }

    /// Whether the handshake is still in progress.
    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Encrypts and queues one frame, like [`SendQueue::push_frame`]. During the handshake it is
    /// buffered.
    pub(super) fn push_frame(&mut self, queue: &mut SendQueue, head: Bytes, payload: &[Bytes]) {
        self.frames.push_frame(head, payload);
        while !self.frames.is_empty() {
            let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
            let count = self.frames.io_slices(&mut pieces);
            match self.connection.writer().write_vectored(&pieces[..count]) {
                Ok(length) => self.frames.advance(length),
                // The connection has already failed, which the read path reports.
                Err(_) => self.frames.clear(),
            }
        }
        self.hand_over(queue);
    }

    /// The buffer to read into. Its address is stable for the session's lifetime.
    pub(super) fn spare(&mut self) -> &mut [u8] {
        if self.arrived.is_empty() {
            self.arrived = vec![0; ARRIVED_BYTES].into();
        }
        &mut self.arrived
    }

    /// Passes the first `length` bytes of [`Session::spare`] to [`Session::receive`].
    pub(super) fn received(
        &mut self,
        length: usize,
        reader: &mut FrameReader,
        queue: &mut SendQueue,
    ) -> Result<(), TlsError> {
        let arrived = std::mem::take(&mut self.arrived);
        let outcome = self.receive(&arrived[..length], reader, queue);
        self.arrived = arrived;
        outcome
    }

    /// Decrypts `bytes` into `reader`. Any reply, such as a handshake message or a fatal alert,
    /// goes into `queue`.
    pub(super) fn receive(
        &mut self,
        mut bytes: &[u8],
        reader: &mut FrameReader,
        queue: &mut SendQueue,
    ) -> Result<(), TlsError> {
        while !bytes.is_empty() {
            let taken = self.connection.read_tls(&mut bytes).map_err(|error| {
                self.tls.failed(self.address, rustls::Error::General(error.to_string()))
            })?;
            if taken == 0 {
                // The peer has already sent close_notify.
                break;
            }
            if let Err(why) = self.connection.process_new_packets() {
                self.hand_over(queue);
                return Err(self.tls.failed(self.address, why));
            }
            let mut plain = self.connection.reader();
            while let Ok(bytes) = plain.fill_buf()
                && !bytes.is_empty()
            {
                let length = bytes.len();
                reader.extend(bytes);
                plain.consume(length);
            }
        }
        self.hand_over(queue);
        Ok(())
    }

    fn hand_over(&mut self, queue: &mut SendQueue) {
        // Writing to memory cannot fail.
        while self.connection.wants_write()
            && self.connection.write_tls(&mut (&mut self.sealed).writer()).is_ok()
        {}
        queue.push(self.sealed.split().freeze());
    }
}
