//! DescribeClientQuotas (48): lists a cluster's client quotas. ackmark only sends it, since its
//! brokers have no quotas.

use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use super::prelude::*;

pub(super) type Request = DescribeClientQuotasRequest;
pub(super) type Response = DescribeClientQuotasResponse;

pub(super) const SPEC: Spec = Spec::new(48, versions(0, 0), 1, Served::Neither);

schema_message!(DescribeClientQuotasRequest, {
    components 0: [{ entity_type 0: String, match_type 0: I8, match_name 0: String }],
    strict 0: BOOL,
});

schema_message!(DescribeClientQuotasResponse, {
    throttle_time_ms 0: I32,
    error_code 0: I16,
    error_message 0: String,
    entries 0: [{
        entity 0: [{ entity_type 0: String, entity_name 0: String }],
        values 0: [{ key 0: String, value 0: F64 }],
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::describe_client_quotas_response::{
        EntityData, EntryData, ValueData,
    };

    use super::*;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        Request::default()
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let user = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
        let rate = ValueData::default().with_key("producer_byte_rate".into()).with_value(1e5);
        let entry = EntryData::default().with_entity(vec![user]).with_values(vec![rate]);
        Response::default().with_error_message(None).with_entries(Some(vec![entry]))
    }
}
