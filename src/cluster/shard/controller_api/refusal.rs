//! Responses of a standby controller: NOT_CONTROLLER, so that brokers and clients try another.

use crate::kafka::protocol::controller::{Refusal, Request, Response};
use crate::kafka::types::ErrorCode;

const ERROR: ErrorCode = ErrorCode::NotController;

/// The NOT_CONTROLLER response to `request`. `None` for an election of all partitions, whose
/// response has no entry to carry the error; the caller then closes the connection.
pub fn not_controller(request: &Request) -> Option<Response> {
    let refusal = || Refusal::new(ERROR, "this controller is not the active one");
    Some(match request {
        Request::RegisterBroker(_) => Response::RegisterBroker(Err(ERROR)),
        Request::Heartbeat(_) => Response::Heartbeat(Err(ERROR)),
        Request::UnregisterBroker(_) => Response::UnregisterBroker(Err(ERROR)),
        Request::AlterPartition(_) => Response::AlterPartition(Err(ERROR)),
        Request::CreateTopics(create) => {
            let topics = create.topics.iter();
            Response::CreateTopics(topics.map(|new| (new.name.clone(), Err(refusal()))).collect())
        }
        Request::DeleteTopics(topics) => {
            let topics = topics.iter();
            Response::DeleteTopics(topics.map(|topic| (topic.clone(), Err(ERROR))).collect())
        }
        Request::AlterConfigs(alter) => {
            let resources = alter.resources.iter();
            let refused = resources.map(|change| (change.resource.clone(), Err(refusal())));
            Response::AlterConfigs(refused.collect())
        }
        Request::ElectLeaders(elect) => {
            let named = elect.partitions.as_ref()?.iter();
            Response::ElectLeaders(named.map(|one| (one.clone(), Err(refusal()))).collect())
        }
        Request::ReplicaLogs(_) => Response::ReplicaLogs,
        Request::Reassign(moves) => {
            let moves = moves.iter();
            let refused = moves.map(|one| (one.partition.clone(), Err(refusal())));
            Response::Reassign(refused.collect())
        }
        Request::AssignDirectory(_) => Response::AssignDirectory(Err(ERROR)),
        Request::UpdateFeatures(_) => Response::UpdateFeatures(Err(refusal())),
        Request::AllocateProducerIds { .. } => Response::AllocateProducerIds(Err(ERROR)),
    })
}
