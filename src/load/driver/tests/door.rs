//! The server side of SASL authentication, for one user.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use ring::{digest, hmac, pbkdf2};

use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, Listener, Request, RequestHead, Response};

pub(super) const USER: &str = "user";
pub(super) const PASSWORD: &str = "pencil";
const SALT: &[u8] = b"any salt";
const ROUNDS: u32 = 4_096;

/// Authenticates the peer. On failure, sends the error and returns `None`.
pub(super) fn authenticate(socket: &mut TcpStream) -> Option<()> {
    let (head, request) = hear(socket)?;
    let Request::SaslHandshake(handshake) = request else { return None };
    say(socket, &head, &Response::SaslHandshake(SaslHandshakeResponse::default()))?;
    let (head, first) = message(socket)?;
    match handshake.mechanism.as_str() {
        "PLAIN" => {
            let knows = first == format!("\0{USER}\0{PASSWORD}");
            answer(socket, &head, knows.then(String::new))
        }
        "SCRAM-SHA-512" => scram(socket, &head, &first),
        _ => None,
    }
}

/// Verifies SCRAM from the salted password, as a broker does.
fn scram(socket: &mut TcpStream, head: &RequestHead, first: &str) -> Option<()> {
    let mut salted = [0; 64];
    let rounds = ROUNDS.try_into().ok()?;
    let hash = pbkdf2::PBKDF2_HMAC_SHA512;
    pbkdf2::derive(hash, rounds, SALT, PASSWORD.as_bytes(), &mut salted);
    let stored_key = digest::digest(&digest::SHA512, &sign(&salted, "Client Key"));

    let first = first.strip_prefix("n,,")?;
    let (user, nonce) = first.strip_prefix("n=")?.split_once(",r=")?;
    let own = format!("r={nonce}and-mine,s={},i={ROUNDS}", BASE64.encode(SALT));
    answer(socket, head, Some(own.clone()))?;
    let (head, last) = message(socket)?;
    let (last, proof) = last.rsplit_once(",p=")?;
    let all = format!("{first},{own},{last}");
    let signature = sign(stored_key.as_ref(), &all);
    let proof = BASE64.decode(proof).ok()?;
    let client_key: Vec<u8> = proof.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    let knows = digest::digest(&digest::SHA512, &client_key).as_ref() == stored_key.as_ref();
    let own = format!("v={}", BASE64.encode(sign(&sign(&salted, "Server Key"), &all)));
    answer(socket, &head, (knows && user == USER).then_some(own))
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA512, key);
    hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
}

fn message(socket: &mut TcpStream) -> Option<(RequestHead, String)> {
    let (head, request) = hear(socket)?;
    let Request::SaslAuthenticate(request) = request else { return None };
    Some((head, String::from_utf8(request.auth_bytes.to_vec()).ok()?))
}

/// Sends `text`, or an authentication failure for `None`.
fn answer(socket: &mut TcpStream, head: &RequestHead, text: Option<String>) -> Option<()> {
    let refused = ErrorCode::SaslAuthenticationFailed.code();
    let response = SaslAuthenticateResponse::default()
        .with_error_code(if text.is_some() { 0 } else { refused })
        .with_auth_bytes(text.clone().unwrap_or_default().into());
    say(socket, head, &Response::SaslAuthenticate(response))?;
    text.map(drop)
}

fn hear(socket: &mut TcpStream) -> Option<(RequestHead, Request)> {
    let mut length = [0; 4];
    socket.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).ok()?;
    wire::parse_request(Listener::Broker, Bytes::from(frame)).ok()
}

fn say(socket: &mut TcpStream, head: &RequestHead, response: &Response) -> Option<()> {
    let frame = wire::encode_response(head, response).ok()?;
    let length = (frame.len() as u32).to_be_bytes();
    socket.write_all(&[&length[..], &frame].concat()).ok()
}
