//! Creates and deletes topics, and asks which of their settings a cluster knows, without creating any.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, TopicName};

use super::access::Access;
use super::blocking::{Client, ClientError, accepted};
use crate::types::ErrorCode;
use crate::wire::{ApiKey, Request, Response, millis};

const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
/// How long the controller may take to delete topics.
const DELETE_TIMEOUT: Duration = Duration::from_secs(15);
/// Between two questions, while the cluster has nobody to answer them.
const ASK_AGAIN: Duration = Duration::from_millis(50);

impl Client {
    /// Deletes the topics; returns the cluster's result for each.
    pub(crate) fn delete_topics(
        &mut self,
        names: &[String],
    ) -> Result<Vec<DeletableTopicResult>, ClientError> {
        let topic = |name: &String| {
            DeleteTopicState::default().with_name(Some(TopicName(name.clone().into())))
        };
        let request = DeleteTopicsRequest::default()
            .with_topics(names.iter().map(topic).collect())
            .with_timeout_ms(millis(DELETE_TIMEOUT));
        match self.call(DELETE_TOPICS_VERSION, &Request::DeleteTopics(request))? {
            Response::DeleteTopics(response) => Ok(response.responses),
            _ => Err(self.unexpected(ApiKey::DeleteTopics)),
        }
    }

    /// Creates `topics`.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for the first that the cluster refused; others may be there. Under the
    /// other errors the topics may come about nevertheless.
    pub fn create_topics(&mut self, topics: Vec<CreatableTopic>) -> Result<(), ClientError> {
        let request = Request::CreateTopics(CreateTopicsRequest::default().with_topics(topics));
        let Response::CreateTopics(answer) = self.call(CREATE_TOPICS_VERSION, &request)? else {
            return Err(self.unexpected(ApiKey::CreateTopics));
        };
        answer.topics.iter().try_for_each(|topic| {
            let what = format!("create topic {}", topic.name.0);
            accepted(&what, topic.error_code, topic.error_message.as_deref())
        })
    }
}

/// Asks the node at `address`, spoken to as `access` says, what it would say if topics with one of the
/// `settings` each were created; they are not. `name` begins the names of those topics. Asks again for
/// `patience` while the cluster has no controller.
///
/// # Errors
/// [`ClientError`], as it was in the end.
pub fn would_be_created(
    (address, access): (SocketAddr, &Access),
    name: &str,
    settings: &[(String, String)],
    patience: Duration,
) -> Result<Vec<ErrorCode>, ClientError> {
    let deadline = Instant::now() + patience;
    loop {
        let answer = ask((address, access), name, settings, patience);
        let is_without_controller = match &answer {
            Ok(codes) => codes.iter().any(|code| {
                matches!(
                    code,
                    ErrorCode::NotController
                        | ErrorCode::RequestTimedOut
                        | ErrorCode::LeaderNotAvailable
                        | ErrorCode::NetworkException
                )
            }),
            // Brokers close the connection when they cannot ask the controller.
            Err(error) => matches!(error, ClientError::Broken { .. }),
        };
        if !is_without_controller || Instant::now() >= deadline {
            return answer;
        }
        thread::sleep(ASK_AGAIN);
    }
}

fn ask(
    (address, access): (SocketAddr, &Access),
    name: &str,
    settings: &[(String, String)],
    patience: Duration,
) -> Result<Vec<ErrorCode>, ClientError> {
    let topic = |(index, (key, value)): (usize, &(String, String))| {
        let config = CreatableTopicConfig::default()
            .with_name(key.clone().into())
            .with_value(Some(value.clone().into()));
        CreatableTopic::default()
            .with_name(TopicName(format!("{name}-{index}").into()))
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![config])
    };
    let topics: Vec<CreatableTopic> = settings.iter().enumerate().map(topic).collect();
    let names: Vec<TopicName> = topics.iter().map(|topic| topic.name.clone()).collect();
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(millis(patience))
        .with_validate_only(true);
    let mut client = Client::connect_as(access, &address.to_string(), patience)?;
    let answer = client.call(CREATE_TOPICS_VERSION, &Request::CreateTopics(request))?;
    let Response::CreateTopics(answer) = answer else {
        return Err(client.unexpected(ApiKey::CreateTopics));
    };
    let code = |name: &TopicName| {
        let topic = answer.topics.iter().find(|topic| topic.name == *name);
        topic.map(|topic| ErrorCode::from_code(topic.error_code))
    };
    let codes: Option<Vec<ErrorCode>> = names.iter().map(code).collect();
    codes.ok_or_else(|| client.unexpected(ApiKey::CreateTopics))
}
