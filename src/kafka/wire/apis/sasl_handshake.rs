//! SaslHandshake (17): the mechanism by which a client wants to log in.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::prelude::*;

pub(super) type Request = SaslHandshakeRequest;
pub(super) type Response = SaslHandshakeResponse;

pub(super) const SPEC: Spec = Spec::new(17, versions(0, 1), NEVER_FLEXIBLE, Served::Broker);

const NEVER_FLEXIBLE: i16 = i16::MAX;

schema_message!(SaslHandshakeRequest, {
    mechanism 0: String,
});

schema_message!(SaslHandshakeResponse, {
    error_code 0: I16,
    mechanisms 0: [String],
});

#[cfg(test)]
pub(super) mod samples {
    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        SaslHandshakeResponse::default().with_mechanisms(vec![text("PLAIN"), text("SCRAM-SHA-256")])
    }
}
