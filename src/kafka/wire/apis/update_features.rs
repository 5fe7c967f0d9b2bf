//! UpdateFeatures (57): sets the cluster-wide version levels of features.

use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::prelude::*;

pub(super) type Request = UpdateFeaturesRequest;
pub(super) type Response = UpdateFeaturesResponse;

pub(super) const SPEC: Spec = Spec::new(57, versions(0, 2), 0, Served::Both);

schema_message!(UpdateFeaturesRequest, {
    timeout_ms 0: I32,
    feature_updates 0: [{
        feature 0: String,
        max_version_level 0: I16,
        allow_downgrade 0 to 0: BOOL,
        upgrade_type 1: I8,
    }],
    validate_only 1: BOOL,
});

schema_message!(UpdateFeaturesResponse, {
    throttle_time_ms 0: I32,
    error_code 0: I16,
    error_message 0: String,
    results 0 to 1: [{ feature 0: String, error_code 0: I16, error_message 0: String }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{update_features_request, update_features_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let update = update_features_request::FeatureUpdateKey::default()
            .with_feature(text("eligible.leader.replicas.version"));
        let update = match version {
            0 => update.with_allow_downgrade(true),
            _ => update.with_upgrade_type(3),
        };
        UpdateFeaturesRequest::default()
            .with_timeout_ms(30_000)
            .with_feature_updates(vec![update.with_max_version_level(1)])
            .with_validate_only(version >= 1)
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        let result = update_features_response::UpdatableFeatureResult::default()
            .with_feature(text("eligible.leader.replicas.version"))
            .with_error_code(95)
            .with_error_message(Some(text("must be 0 to 2")));
        let results = if version < 2 { vec![result] } else { vec![] };
        UpdateFeaturesResponse::default()
            .with_error_code(95)
            .with_error_message(Some(text("no feature was changed")))
            .with_results(results)
    }
}
