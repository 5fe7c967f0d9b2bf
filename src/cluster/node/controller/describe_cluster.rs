//! Serves DescribeCluster with the list of controllers. Kafka's tools send it first under
//! `--bootstrap-controller`.

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{
    BrokerId as NodeId, DescribeClusterRequest, DescribeClusterResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::connection::Service;
use super::raft::VoterView;
use crate::kafka::types::ErrorCode;

/// The endpoint type that selects controllers rather than brokers.
const CONTROLLERS: i8 = 2;

impl Service {
    pub(super) fn describe_cluster(
        &self,
        asked: &DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        let response = DescribeClusterResponse::default()
            .with_cluster_id(StrBytes::from_string(self.reader.cluster_id.to_string()))
            .with_controller_id(NodeId(-1));
        if asked.endpoint_type != CONTROLLERS {
            let words = "this is a controller: ask a broker for brokers";
            return response
                .with_error_code(ErrorCode::MismatchedEndpointType.code())
                .with_error_message(Some(StrBytes::from_static_str(words)));
        }
        let view = self.quorum.view();
        let described = |voter: &VoterView| {
            DescribeClusterBroker::default()
                .with_broker_id(NodeId(voter.node_id))
                .with_host(StrBytes::from_string(voter.address.ip().to_string()))
                .with_port(voter.address.port().into())
                .with_rack(None)
        };
        response
            .with_endpoint_type(CONTROLLERS)
            .with_controller_id(NodeId(view.leader.unwrap_or(-1)))
            .with_brokers(view.voters.iter().map(described).collect())
    }
}
