//! Round-trips every message at every version, and checks the headers and each listener's APIs.

use bytes::Bytes;
use expect_test::expect_file;
use kafka_protocol::messages::{ApiVersionsRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde_json::json;

use super::group_record::hex;
use super::samples::{self, listener, served_versions, text, versions};
use crate::kafka::wire::*;

pub(super) fn head(api: ApiKey, version: i16) -> RequestHead {
    RequestHead { api, version, correlation_id: 7, client_id: Some(text("client")) }
}

pub(super) fn request_frame(api: ApiKey, version: i16) -> Bytes {
    encode_request(7, "client", version, &samples::request(api, version)).unwrap()
}

pub(super) fn response_frame(api: ApiKey, version: i16) -> Bytes {
    encode_response(&head(api, version), &samples::response(api, version)).unwrap()
}

#[test]
fn every_request_of_every_version_comes_back_equal() {
    for (api, version) in served_versions() {
        let frame = request_frame(api, version);
        let (found, request) = parse_request(listener(api), frame).unwrap();
        assert_eq!(found, head(api, version));
        assert_eq!(request, samples::request(api, version), "{api} version {version}");
        assert_eq!(request.api(), api);
    }
}

#[test]
fn every_response_of_every_version_comes_back_equal() {
    for (api, version) in versions() {
        let frame = response_frame(api, version);
        assert_eq!(correlation_id(&frame), Some(7));
        let (correlation_id, response) = parse_response(api, version, frame).unwrap();
        assert_eq!(correlation_id, 7);
        assert_eq!(response, samples::response(api, version), "{api} version {version}");
    }
}

/// Guards wire compatibility between releases. Use `UPDATE_EXPECT=1` only for an intended change.
#[test]
fn frames_are_byte_for_byte_as_recorded() {
    let mut frames = Vec::new();
    for &api in ApiKey::ALL {
        let range = api.codec_range();
        let versions = [range.min, range.max];
        for &version in &versions[usize::from(range.min == range.max)..] {
            frames.push(json!({
                "api": api.name(),
                "version": version,
                "request": hex(&request_frame(api, version)),
                "response": hex(&response_frame(api, version)),
            }));
        }
    }
    let text = serde_json::to_string_pretty(&frames).unwrap() + "\n";
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/strangers/frames.json");
    expect_file![file].assert_eq(&text);
}

/// Flexible request headers are version 2, flexible response headers 1; ApiVersions answers with 0.
#[test]
fn headers_are_the_schema_crates() {
    for (api, version) in versions() {
        let Ok(key) = kafka_protocol::messages::ApiKey::try_from(api.code()) else { continue };
        let header = RequestHeader::default()
            .with_request_api_key(api.code())
            .with_request_api_version(version)
            .with_correlation_id(7)
            .with_client_id(Some(text("client")));
        let mut expected = Vec::new();
        header.encode(&mut expected, key.request_header_version(version)).unwrap();
        let frame = request_frame(api, version);
        assert_eq!(frame[..expected.len()], expected, "{api} request version {version}");

        let mut frame = response_frame(api, version);
        let header = ResponseHeader::decode(&mut frame, key.response_header_version(version));
        assert_eq!(header.unwrap().correlation_id, 7, "{api} response version {version}");
        let flexible = key.response_header_version(version) == 1;
        assert_eq!(flexible, api.is_flexible(version) && api != ApiKey::ApiVersions);
    }
}

/// Every version range lies within the schema crate's, which shows that none was mistyped. The
/// exceptions are KIP-966's GetReplicaLogInfo and ElectLeaders version 3, which the crate lacks.
#[test]
fn codec_ranges_lie_within_the_schema_crates() {
    for &api in ApiKey::ALL {
        let Ok(key) = kafka_protocol::messages::ApiKey::try_from(api.code()) else {
            assert_eq!(api, ApiKey::GetReplicaLogInfo);
            continue;
        };
        let range = key.valid_versions();
        let ours = api.codec_range();
        assert_eq!(range.min, ours.min, "{api}");
        let kips_own = i16::from(api == ApiKey::ElectLeaders);
        assert!(range.max >= ours.max - kips_own, "{api}");
        assert_eq!(ApiKey::from_code(api.code()), Some(api));
        assert_eq!(api.name(), format!("{key:?}"));
    }
}

#[test]
fn client_quotas_are_neither_advertised_nor_served() {
    let api = ApiKey::DescribeClientQuotas;
    for listener in [Listener::Broker, Listener::Controller] {
        assert_eq!(api.advertised_range(listener), None);
        let parsed = parse_request(listener, request_frame(api, 0));
        assert!(matches!(parsed, Err(WireError::UnknownApi(48))), "{parsed:?}");
    }
}

#[test]
fn what_brokers_forward_is_served_by_both_kinds_of_port() {
    let is_forwarded =
        |&api: &ApiKey| matches!(samples::request(api, api.codec_range().max), forwarded!());
    let forwarded: Vec<ApiKey> = ApiKey::ALL.iter().copied().filter(is_forwarded).collect();
    assert!(forwarded.contains(&ApiKey::CreateTopics) && forwarded.len() > 4, "{forwarded:?}");
    for api in forwarded {
        let range = Some(api.codec_range());
        assert_eq!(api.served_range(Listener::Broker), range, "{api}");
        assert_eq!(api.served_range(Listener::Controller), range, "{api}");
    }
}

/// Up to version 2, the hand-written ElectLeaders codec writes the same bytes as the schema crate.
#[test]
fn elect_leaders_is_the_schema_crates_up_to_version_2() {
    use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
    use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
    for version in 0..=2 {
        let frame = request_frame(ApiKey::ElectLeaders, version);
        let topic = TopicPartitions::default()
            .with_topic(kafka_protocol::messages::TopicName(text("bench")))
            .with_partitions(vec![0, 3]);
        let request = ElectLeadersRequest::default()
            .with_election_type(i8::from(version >= 1))
            .with_topic_partitions(Some(vec![topic]))
            .with_timeout_ms(60_000);
        let mut expected = Vec::new();
        request.encode(&mut expected, version).unwrap();
        assert!(frame.ends_with(&expected), "request version {version}");

        let mut body = response_frame(ApiKey::ElectLeaders, version);
        let _ = body.split_to(4 + usize::from(version >= 2));
        let response = ElectLeadersResponse::decode(&mut body, version).unwrap();
        assert!(body.is_empty(), "response version {version}");
        let partition = &response.replica_election_results[0].partition_result[1];
        assert_eq!((partition.partition_id, partition.error_code), (3, 83));
        assert_eq!(partition.error_message, Some(text("broker 2 is not active")));
    }
}

#[test]
fn leaders_wanted_need_version_3_and_types_version_1() {
    let request = samples::request(ApiKey::ElectLeaders, 3);
    for version in 0..=2 {
        let error = encode_request(7, "client", version, &request).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "ElectLeaders request cannot be encoded as version {version}: a field is set that \
                 the version does not have"
            )
        );
    }
}

#[test]
fn a_null_client_id_is_none() {
    let frame = Bytes::from_static(&[0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff]);
    let (head, _) = parse_request(Listener::Broker, frame).unwrap();
    assert_eq!(head.client_id, None);
}

#[test]
fn a_client_with_a_name_outside_kafkas_pattern_gets_invalid_request() {
    let cases = [
        ("ackmark", "0.1.0", 0),
        ("a", "1", 0),
        ("confluent-kafka-python", "2.12.1-rdkafka-2.12.1", 0),
        ("", "1", 42),
        ("a b", "1", 42),
        ("-a", "1", 42),
        ("a.", "1", 42),
        ("a", "", 42),
        ("\u{e9}", "1", 42),
    ];
    for (name, software_version, expected) in cases {
        let request = Request::ApiVersions(
            ApiVersionsRequest::default()
                .with_client_software_name(text(name))
                .with_client_software_version(text(software_version)),
        );
        let head = head(ApiKey::ApiVersions, 3);
        let response = api_versions_response(Listener::Broker, &head, &request);
        assert_eq!(response.error_code, expected, "{name:?} {software_version:?}");
    }
}

#[test]
fn a_field_the_version_lacks_is_an_error_with_its_reason() {
    let response = samples::response(ApiKey::ListOffsets, 10);
    let error = encode_response(&head(ApiKey::ListOffsets, 2), &response).unwrap_err();
    assert_eq!(
        error.to_string(),
        "ListOffsets response cannot be encoded as version 2: A field is set that is not \
         available on the selected protocol version"
    );
}
