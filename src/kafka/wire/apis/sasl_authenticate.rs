//! SaslAuthenticate (36): exchanges one message of the negotiated SASL mechanism.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::prelude::*;

pub(super) type Request = SaslAuthenticateRequest;
pub(super) type Response = SaslAuthenticateResponse;

pub(super) const SPEC: Spec = Spec::new(36, versions(0, 2), 2, Served::Broker);

schema_message!(SaslAuthenticateRequest, {
    auth_bytes 0: BYTES,
});

schema_message!(SaslAuthenticateResponse, {
    error_code 0: I16,
    error_message 0: String,
    auth_bytes 0: BYTES,
    session_lifetime_ms 1: I64,
});

#[cfg(test)]
pub(super) mod samples {
    use bytes::Bytes;

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from_static(b"n,,n=user,r=1"))
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        SaslAuthenticateResponse::default()
            .with_error_message(Some(text("no")))
            .with_auth_bytes(Bytes::from_static(b"e=no"))
    }
}
