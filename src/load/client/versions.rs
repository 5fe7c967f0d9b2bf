//! Negotiates API versions from a node's ApiVersions response.

use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::kafka::wire::{ApiKey, Request, VersionRange};

/// The first version of ApiVersions that carries the client's name.
pub const API_VERSIONS_VERSION: i16 = 3;

/// Builds an ApiVersions request.
pub fn request(client_name: &'static str) -> Request {
    let version = StrBytes::from_static_str(env!("CARGO_PKG_VERSION"));
    Request::ApiVersions(
        ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(client_name))
            .with_client_software_version(version),
    )
}

/// Returns the newest version of `api` within `usable` that `response` lists, if there is one.
pub fn newest(response: &ApiVersionsResponse, api: ApiKey, usable: VersionRange) -> Option<i16> {
    let served = response.api_keys.iter().find(|served| served.api_key == api.code())?;
    let newest = usable.max.min(served.max_version);
    (newest >= usable.min.max(served.min_version)).then_some(newest)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;

    use super::*;

    #[test]
    fn the_newest_version_is_spoken_that_both_know() {
        let metadata = ApiVersion::default()
            .with_api_key(ApiKey::Metadata.code())
            .with_min_version(4)
            .with_max_version(12);
        let response = ApiVersionsResponse::default().with_api_keys(vec![metadata]);
        let newest = |min, max| newest(&response, ApiKey::Metadata, VersionRange { min, max });
        assert_eq!(newest(0, 13), Some(12));
        assert_eq!(newest(5, 9), Some(9));
        assert_eq!((newest(0, 4), newest(12, 13)), (Some(4), Some(12)));
        assert_eq!((newest(0, 3), newest(13, 14)), (None, None));
        let fetch = VersionRange { min: 4, max: 12 };
        assert_eq!(super::newest(&response, ApiKey::Fetch, fetch), None);
    }
}
