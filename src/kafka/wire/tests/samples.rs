//! Sample requests and responses for each API, and the field values that they share. The samples of
//! Produce and Fetch are in `hot_samples`.

use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

pub(super) use crate::kafka::wire::apis::{sample_request as request, sample_response as response};
use crate::kafka::wire::{ApiKey, Listener};

pub(in crate::kafka::wire) fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

pub(in crate::kafka::wire) fn name(name: &'static str) -> TopicName {
    TopicName(text(name))
}

pub(in crate::kafka::wire) fn id() -> Uuid {
    Uuid::from_bytes([9; 16])
}

pub(in crate::kafka::wire) fn nodes() -> Vec<BrokerId> {
    vec![BrokerId(1), BrokerId(2), BrokerId(3)]
}

/// Returns each API at each version this module knows.
pub(super) fn versions() -> impl Iterator<Item = (ApiKey, i16)> {
    ApiKey::ALL.iter().flat_map(|&api| {
        let range = api.codec_range();
        (range.min..=range.max).map(move |version| (api, version))
    })
}

/// Returns the [`versions`] of the APIs that a listener serves.
pub(super) fn served_versions() -> impl Iterator<Item = (ApiKey, i16)> {
    versions().filter(|&(api, _)| api.served_range(listener(api)).is_some())
}

/// Returns a listener that serves the API.
pub(super) fn listener(api: ApiKey) -> Listener {
    match api.served_range(Listener::Broker) {
        Some(_) => Listener::Broker,
        None => Listener::Controller,
    }
}
