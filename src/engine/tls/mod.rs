//! TLS below the frames, for connections that this side opens: what a socket gives becomes the bytes of
//! frames, and frames become what a socket takes. Nothing here reads or writes a socket: the engines
//! do, and `client::blocking`.
//!
//! A connection without TLS has no `Session`; all that it pays is to look.

#[cfg(test)]
mod tests;
mod verifier;
mod x509;

use std::collections::BTreeMap;
use std::io::{BufRead as _, IoSlice, Write as _};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{BufMut as _, Bytes, BytesMut};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, InconsistentKeys,
    RootCertStore,
};

pub(crate) use self::verifier::Trust;
use self::verifier::Verifier;
use super::framing::{FrameReader, SendQueue};

/// What one read takes off a socket: a few of TLS's records, which have up to 16 KiB.
const ARRIVED_BYTES: usize = 64 * 1024;
/// Pieces of frames that are encrypted together; more simply take another call.
const PIECES_MAX: usize = 64;

/// Appended to errors that a missing or untrusted client certificate causes.
pub(crate) const CLIENT_CERTIFICATE_HINT: &str =
    "; the listener may require a client certificate that it trusts (--tls-cert, --tls-key)";

/// Appended to errors that a key or signature of an unsupported type causes.
pub(crate) const ALGORITHM_HINT: &str = "; supported are RSA from 2048 bits, ECDSA P-256 and P-384, \
    and Ed25519, but not P-521, Ed448, DSA or SHA-1: use a certificate of a supported type, or \
    connect through a TLS proxy such as stunnel";

/// A client's certificate chain, leaf first, and its private key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// How connections are encrypted: who must have signed the peers' certificates, and for which names.
/// Clones share what they learn of names.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// What addresses were looked up from, and the certificates of who listens there must be for.
    names: Arc<Mutex<BTreeMap<SocketAddr, ServerName<'static>>>>,
    /// Takes precedence over `names`: several brokers can share an address.
    server_name: Option<ServerName<'static>>,
    verifies_names: bool,
}

impl Tls {
    /// Trusts what one of the `authorities` has signed.
    ///
    /// # Errors
    /// The library's, if it speaks no version of TLS by what it was built with.
    pub fn trusting(authorities: RootCertStore) -> Result<Tls, rustls::Error> {
        Tls::new(authorities, None, true)
    }

    /// As [`Tls::trusting`], presenting `identity` to peers that ask for a certificate.
    pub(crate) fn new(
        trust: impl Into<Trust>,
        identity: Option<Identity>,
        verifies_names: bool,
    ) -> Result<Tls, rustls::Error> {
        #[expect(deprecated, reason = "what has more algorithms takes much longer to build")]
        let provider = ring::default_provider();
        let keys = provider.key_provider;
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Verifier { trust: trust.into(), verifies_names, algorithms };
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match identity {
            Some((chain, key)) => {
                let key = CertifiedKey::new(chain, keys.load_private_key(key)?);
                // Other errors are for the peer to judge: Kafka accepts the X.509 v1 certificates
                // of `openssl x509 -req`, which rustls cannot parse.
                if key.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
                    return Err(InconsistentKeys::KeyMismatch.into());
                }
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Tls {
            config: Arc::new(config),
            names: Arc::default(),
            server_name: None,
            verifies_names,
        })
    }

    /// Whether a certificate must be valid for the server's name.
    pub(crate) fn verifies_names(&self) -> bool {
        self.verifies_names
    }

    /// The same settings for connections to `host`, which is sent as the server name (SNI) and which
    /// the certificate must be valid for.
    pub(crate) fn for_host(&self, host: &str) -> Tls {
        Tls { server_name: ServerName::try_from(host.to_owned()).ok(), ..self.clone() }
    }

    /// Who listens at `address` was found by the name `host`, and must have a certificate for it. An
    /// address that was found by no name needs one for itself.
    pub fn found_by(&self, host: &str, address: SocketAddr) {
        if let Ok(name @ ServerName::DnsName(_)) = ServerName::try_from(host.to_owned()) {
            let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
            // A connection to one particular broker must not redirect those to the bootstrap address.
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

    /// Begins to talk with who listens at `address`.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn greet(&self, address: SocketAddr) -> Result<ClientConnection, TlsError> {
        ClientConnection::new(Arc::clone(&self.config), self.name_of(address))
            .map_err(|why| self.failed(address, why))
    }

    /// Why there is no talking with who listens at `address`.
    pub fn failed(&self, address: SocketAddr, why: rustls::Error) -> TlsError {
        let name = match self.name_of(address) {
            ServerName::DnsName(name) => name.as_ref().to_owned(),
            _ => address.ip().to_string(),
        };
        match why {
            rustls::Error::InvalidMessage(_) => TlsError::None { address },
            rustls::Error::InvalidCertificate(why) => match why {
                // The second: by somebody of the same name.
                CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                    TlsError::Untrusted { address }
                }
                CertificateError::NotValidForNameContext { presented, .. } => {
                    // Each says of which kind it is: DnsName("kafka"), IpAddress(10.0.0.1).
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

/// Why a connection is not encrypted, and thus of no use.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// It is a listener without TLS, or none of Kafka's at all.
    #[error("{address} does not speak TLS")]
    None {
        /// Who.
        address: SocketAddr,
    },
    /// Its certificate may be anybody's.
    #[error(
        "the certificate of {address} is not signed by a trusted authority: add its CA, or the \
         certificate itself, to --tls-ca or ssl.truststore.location"
    )]
    Untrusted {
        /// Whose.
        address: SocketAddr,
    },
    /// Its certificate is another host's.
    #[error(
        "the certificate of {address} is not for {name}, but for {presented}: use that name, or set \
         ssl.endpoint.identification.algorithm= in --command-config to skip the check"
    )]
    Name {
        /// Whose.
        address: SocketAddr,
        /// How it was found.
        name: String,
        /// What the certificate names.
        presented: String,
    },
    /// Its certificate is wrong in another way.
    #[error("the certificate of {address} is refused: {}", explained(.why))]
    Certificate {
        /// Whose.
        address: SocketAddr,
        /// In which way.
        why: CertificateError,
    },
    /// The two do not agree.
    #[error("TLS with {address}: {why}{}", hint(.why))]
    Other {
        /// Who.
        address: SocketAddr,
        /// On what.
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
        // What a server sends if the client offers no signature scheme for its key.
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            "; the broker may require a client certificate (--tls-cert), or have a key of an \
             unsupported type such as P-521, Ed448 or DSA: use an RSA, P-256, P-384 or Ed25519 key, \
             or connect through a TLS proxy such as stunnel"
        }
        _ => "",
    }
}

/// One connection's part of it.
pub(super) struct Session {
    tls: Tls,
    address: SocketAddr,
    connection: ClientConnection,
    /// Frames on their way into `connection`; empty between two calls.
    frames: SendQueue,
    /// What `connection` wants sent; empty between two calls.
    sealed: BytesMut,
    /// Where an engine may have its reads end up.
    arrived: Box<[u8]>,
}

impl Session {
    /// Begins to talk with who listens at `address`: `queue` has the first words.
    pub(super) fn begin(
        tls: &Tls,
        address: SocketAddr,
        queue: &mut SendQueue,
    ) -> Result<Box<Session>, TlsError> {
        let mut connection = tls.greet(address)?;
        // An engine bounds what is queued, by what it tells its app of it.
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

    /// Whether the peer has not proved yet who it is.
    pub(super) fn is_greeting(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Queues one frame, as [`SendQueue::push_frame`] does, encrypted; later, if the two still greet.
    pub(super) fn push_frame(&mut self, queue: &mut SendQueue, head: Bytes, payload: &[Bytes]) {
        self.frames.push_frame(head, payload);
        while !self.frames.is_empty() {
            let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
            let count = self.frames.io_slices(&mut pieces);
            match self.connection.writer().write_vectored(&pieces[..count]) {
                Ok(length) => self.frames.advance(length),
                // It has failed before, and whoever reads from it is told.
                Err(_) => self.frames.clear(),
            }
        }
        self.hand_over(queue);
    }

    /// Room to read into; its address holds for as long as the session.
    pub(super) fn spare(&mut self) -> &mut [u8] {
        if self.arrived.is_empty() {
            self.arrived = vec![0; ARRIVED_BYTES].into();
        }
        &mut self.arrived
    }

    /// Takes in the first `length` bytes of [`Session::spare`], as [`Session::receive`] does.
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

    /// Takes in what came from the socket: `reader` gets what was in it, `queue` what the peer must be
    /// told now, be it why this side hangs up.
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
                // The peer has said before that there would be no more.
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
        // Memory takes all that it is given.
        while self.connection.wants_write()
            && self.connection.write_tls(&mut (&mut self.sealed).writer()).is_ok()
        {}
        queue.push(self.sealed.split().freeze());
    }
}
