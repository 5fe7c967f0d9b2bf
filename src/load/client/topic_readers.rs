//! Looks for a consumer group that reads a topic: one that subscribes to it, is assigned to it or
//! has offsets for it.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, GroupId,
    ListGroupsRequest, OffsetFetchRequest, TopicName, consumer_group_describe_response,
    describe_groups_response,
};

use super::access::Access;
use super::blocking::{Client, ClientError, accepted};
use super::errors::{self, RETRY_BACKOFF};
use super::existing_topic::{TIMEOUT, TopicFacts};
use super::inspection::{LiveBroker, in_parallel};
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, ApiKey};

/// The time to wait for a group that is rebalancing or moving. It exceeds Kafka's default
/// `heartbeat.interval.ms` and `group.initial.rebalance.delay.ms`, which are 3 s.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// The most groups that one request names, which bounds the work that it causes a coordinator.
const GROUPS_PER_REQUEST: usize = 100;
const LIST_VERSION: i16 = 5;
const DESCRIBE_VERSION: i16 = 5;
/// The first version of OffsetFetch that takes several groups.
const BATCHED_FETCH_VERSION: i16 = 8;

/// What the cluster's consumer groups show about the readers of a topic. Of two findings, the
/// greater one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Readers {
    /// Every group was checked, and none reads the topic.
    #[default]
    None,
    /// No group is known to read the topic, but not all could be checked.
    Unknown(Unseen),
    /// The group with this id reads the topic.
    Group(String),
}

/// Why a consumer group could not be checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Unseen {
    #[error("the group {0} is rebalancing or moving")]
    Unsettled(String),
    #[error("the members of the group {group} use the protocol {protocol}")]
    OtherProtocol { group: String, protocol: String },
    #[error("{0}")]
    Failed(String),
    #[error("listing all groups needs Describe on the cluster")]
    Unlisted,
}

impl Readers {
    fn failed(error: &ClientError) -> Readers {
        Readers::Unknown(Unseen::Failed(error.to_string()))
    }

    fn is_unsettled(&self) -> bool {
        matches!(self, Readers::Unknown(Unseen::Unsettled(_)))
    }

    /// Returns the finding for a `group` that a response describes with the error `code`.
    fn of(group: &GroupId, code: i16, reads: bool) -> Readers {
        let group = group.to_string();
        match ErrorCode::from_code(code) {
            _ if reads => Readers::Group(group),
            ErrorCode::None => Readers::None,
            // A group that was listed but is not found has just been deleted, or has changed its
            // protocol.
            error if errors::is_retriable(error) || error == ErrorCode::GroupIdNotFound => {
                Readers::Unknown(Unseen::Unsettled(group))
            }
            error => Readers::Unknown(Unseen::Failed(format!("describe group {group}: {error}"))),
        }
    }
}

/// Checks the groups that `brokers` coordinate. A group that cannot be checked does not keep the
/// others from being checked.
pub(crate) fn find(
    access: &Access,
    brokers: &[LiveBroker],
    topic: &TopicFacts,
) -> Result<Readers, ClientError> {
    let found = in_parallel(brokers.iter().collect::<Vec<_>>(), |broker| {
        let connected = broker.endpoint.connect(access, TIMEOUT);
        let found = connected.and_then(|client| Coordinator { client, topic }.readers());
        found.unwrap_or_else(|error| Readers::failed(&error))
    })?;
    Ok(found.into_iter().max().unwrap_or_default())
}

/// One finding for each group of a response.
type Findings = Result<Vec<(GroupId, Readers)>, ClientError>;
type Step<C> = fn(&mut C, Vec<GroupId>) -> Findings;

struct Coordinator<'a> {
    client: Client,
    topic: &'a TopicFacts,
}

impl Coordinator<'_> {
    fn readers(&mut self) -> Result<Readers, ClientError> {
        // Without that permission, Kafka silently lists only the groups that the user may describe.
        let mut found = match self.client.may_describe_cluster()? {
            true => Readers::None,
            false => Readers::Unknown(Unseen::Unlisted),
        };
        let deadline = Instant::now() + SETTLE_TIME;
        let mut checked = BTreeSet::new();
        loop {
            let listed = self.client.request(LIST_VERSION, ListGroupsRequest::default())?;
            let mut groups = listed.groups;
            groups.retain(|group| !checked.contains(&group.group_id));
            checked.extend(groups.iter().map(|group| group.group_id.clone()));
            let mut pending = match accepted("list groups", listed.error_code, None) {
                Ok(()) => Readers::None,
                Err(error) => Readers::failed(&error),
            };
            for chunk in groups.chunks(GROUPS_PER_REQUEST) {
                for (group, finding) in self.check(chunk)? {
                    if finding.is_unsettled() {
                        checked.remove(&group);
                        pending = pending.max(finding);
                    } else {
                        found = found.max(finding);
                    }
                }
                if let Readers::Group(_) = found {
                    return Ok(found);
                }
            }
            if pending == Readers::None || Instant::now() >= deadline {
                return Ok(found.max(pending));
            }
            thread::sleep(5 * RETRY_BACKOFF);
        }
    }

    /// Checks the members and the offsets of `groups`, each with the requests of its protocol.
    fn check(&mut self, groups: &[ListedGroup]) -> Findings {
        let (mut classic, mut reconciled, mut sharing) = (Vec::new(), Vec::new(), Vec::new());
        let (mut committing, mut findings) = (Vec::new(), Vec::new());
        for listed in groups {
            let id = listed.group_id.clone();
            // Brokers that do not report a group's type have only classic groups.
            match listed.group_type.to_ascii_lowercase().as_str() {
                "share" => {
                    sharing.push(id);
                    continue;
                }
                _ if listed.group_state.as_str() == "Empty" => {}
                "" | "classic" => classic.push(id.clone()),
                "consumer" => reconciled.push(id.clone()),
                other => {
                    let unseen =
                        Unseen::OtherProtocol { group: id.to_string(), protocol: other.to_owned() };
                    findings.push((id.clone(), Readers::Unknown(unseen)));
                }
            }
            committing.push(id);
        }
        let steps: [(Vec<GroupId>, Step<Self>); 4] = [
            (classic, Self::classic_members),
            (reconciled, Self::reconciled_members),
            (committing, Self::offsets),
            (sharing, Self::share_offsets),
        ];
        for (ids, step) in steps {
            let Some(first) = ids.first().cloned() else { continue };
            match step(self, ids) {
                // The broker does not serve this request, but may serve the others.
                Err(error @ ClientError::Refused { .. }) => {
                    findings.push((first, Readers::failed(&error)));
                }
                answered => findings.extend(answered?),
            }
            // A failure of a later request must not hide this reader.
            if findings.iter().any(|(_, finding)| matches!(finding, Readers::Group(_))) {
                break;
            }
        }
        Ok(findings)
    }

    fn classic_members(&mut self, groups: Vec<GroupId>) -> Findings {
        let request = DescribeGroupsRequest::default().with_groups(groups);
        let described = self.client.request(DESCRIBE_VERSION, request)?.groups;
        let name = &self.topic.name;
        Ok(described.iter().map(|one| (one.group_id.clone(), of_classic(one, name))).collect())
    }

    fn reconciled_members(&mut self, groups: Vec<GroupId>) -> Findings {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(groups);
        let described = self.client.request(0, request)?.groups;
        let name = &self.topic.name;
        Ok(described.iter().map(|one| (one.group_id.clone(), of_reconciled(one, name))).collect())
    }

    fn offsets(&mut self, groups: Vec<GroupId>) -> Findings {
        let name = TopicName(self.topic.name.clone().into());
        let indexes: Vec<i32> = (0..).take(self.topic.partitions.len()).collect();
        let version = self.client.version(ApiKey::OffsetFetch, BATCHED_FETCH_VERSION)?;
        if version == Some(BATCHED_FETCH_VERSION) {
            let topic =
                OffsetFetchRequestTopics::default().with_name(name).with_partition_indexes(indexes);
            let all = OffsetFetchRequestGroup::default().with_topics(Some(vec![topic]));
            let groups = groups.into_iter().map(|id| all.clone().with_group_id(id));
            let request = OffsetFetchRequest::default().with_groups(groups.collect());
            let fetched = self.client.request(BATCHED_FETCH_VERSION, request)?.groups;
            let findings = fetched.into_iter().map(|group| {
                let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
                let offsets = partitions.map(|one| (one.error_code, one.committed_offset));
                let finding = of_offsets(&group.group_id, group.error_code, offsets);
                (group.group_id, finding)
            });
            return Ok(findings.collect());
        }
        let topic =
            OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(indexes);
        let request = OffsetFetchRequest::default().with_topics(Some(vec![topic]));
        let findings = groups.into_iter().map(|id| {
            let request = request.clone().with_group_id(id.clone());
            let fetched = self.client.request(BATCHED_FETCH_VERSION - 1, request)?;
            let partitions = fetched.topics.iter().flat_map(|topic| &topic.partitions);
            let offsets = partitions.map(|one| (one.error_code, one.committed_offset));
            let finding = of_offsets(&id, fetched.error_code, offsets);
            Ok((id, finding))
        });
        findings.collect()
    }

    /// Checks share groups. Kafka gives such a group offsets for a topic before it assigns the topic
    /// to a member, so the members need no check.
    fn share_offsets(&mut self, groups: Vec<GroupId>) -> Findings {
        let all = DescribeShareGroupOffsetsRequestGroup::default().with_topics(None);
        let groups = groups.into_iter().map(|id| all.clone().with_group_id(id));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(groups.collect());
        let described = self.client.request(0, request)?.groups;
        let findings = described.into_iter().map(|group| {
            let reads = group.topics.iter().any(|one| one.topic_name.as_str() == self.topic.name);
            let finding = Readers::of(&group.group_id, group.error_code, reads);
            (group.group_id, finding)
        });
        Ok(findings.collect())
    }
}

/// Judges a group of the classic protocol. Kafka withholds its members' subscriptions while it
/// rebalances. The members of other protocol types, such as Kafka Connect's workers, read no topics.
fn of_classic(group: &describe_groups_response::DescribedGroup, topic: &str) -> Readers {
    let (mut reads, mut is_unsettled) = (false, group.group_state.as_str() == "Dead");
    for member in group.members.iter().filter(|_| group.protocol_type.as_str() == "consumer") {
        match wire::subscribed_topics(&member.member_metadata) {
            Some(topics) => reads |= topics.iter().any(|name| &**name == topic),
            None => is_unsettled = true,
        }
        // All assignors of Kafka's consumer encode their assignments alike.
        let assignment =
            wire::read_assignment(EmbeddedProtocol::KafkaRange, &member.member_assignment);
        reads |= assignment.is_some_and(|all| all.assigned.iter().any(|one| &*one.topic == topic));
    }
    match Readers::of(&group.group_id, group.error_code, reads) {
        Readers::None if is_unsettled => {
            Readers::Unknown(Unseen::Unsettled(group.group_id.to_string()))
        }
        finding => finding,
    }
}

/// Judges a group of KIP-848. A subscription by a regular expression shows in the assignments.
fn of_reconciled(group: &consumer_group_describe_response::DescribedGroup, topic: &str) -> Readers {
    let reads = group.members.iter().any(|member| {
        let assignments = [&member.assignment, &member.target_assignment];
        let assigned = assignments.into_iter().flat_map(|all| &all.topic_partitions);
        let mut names = assigned.map(|one| &one.topic_name).chain(&member.subscribed_topic_names);
        names.any(|name| name.as_str() == topic)
    });
    Readers::of(&group.group_id, group.error_code, reads)
}

/// Judges a group by the error code and the committed offset of each of the topic's partitions.
fn of_offsets(group: &GroupId, code: i16, offsets: impl Iterator<Item = (i16, i64)>) -> Readers {
    let findings = offsets.map(|(code, offset)| Readers::of(group, code, offset >= 0));
    findings.fold(Readers::of(group, code, false), Readers::max)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use consumer_group_describe_response::{Assignment, Member, TopicPartitions};
    use describe_groups_response::DescribedGroupMember;

    use super::*;

    const GROUP_AUTHORIZATION_FAILED: i16 = 30;

    fn id() -> GroupId {
        GroupId("g".into())
    }

    fn reader() -> Readers {
        Readers::Group("g".to_owned())
    }

    #[test]
    fn a_classic_group_reads_what_its_members_subscribe_to_or_are_assigned() {
        const OF_T: &[u8] = b"\0\0\0\0\0\x01\0\x01t";
        const OF_U: &[u8] = b"\0\0\0\0\0\x01\0\x01u";
        const T_0: &[u8] = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
        const EMPTY: &[u8] = b"";
        for (protocol_type, subscription, assignment, expected) in [
            ("consumer", OF_T, EMPTY, reader()),
            ("consumer", OF_U, T_0, reader()),
            ("consumer", OF_U, EMPTY, Readers::None),
            ("consumer", EMPTY, EMPTY, Readers::Unknown(Unseen::Unsettled("g".to_owned()))),
            ("connect", EMPTY, EMPTY, Readers::None),
        ] {
            let member = DescribedGroupMember::default()
                .with_member_metadata(Bytes::from_static(subscription))
                .with_member_assignment(Bytes::from_static(assignment));
            let group = describe_groups_response::DescribedGroup::default()
                .with_group_id(id())
                .with_protocol_type(protocol_type.into())
                .with_members(vec![member]);
            assert_eq!(of_classic(&group, "t"), expected, "{group:?}");
        }
    }

    #[test]
    fn a_kip_848_group_reads_what_its_members_subscribe_to_or_will_be_assigned() {
        let name = TopicName("t".into());
        let assigned = TopicPartitions::default().with_topic_name(name.clone());
        let target = Assignment::default().with_topic_partitions(vec![assigned]);
        for member in [
            Member::default().with_subscribed_topic_names(vec![name]),
            Member::default().with_target_assignment(target),
        ] {
            let group = consumer_group_describe_response::DescribedGroup::default()
                .with_group_id(id())
                .with_members(vec![member]);
            assert_eq!(of_reconciled(&group, "t"), reader());
            assert_eq!(of_reconciled(&group, "u"), Readers::None);
        }
    }

    #[test]
    fn offset_zero_counts_and_a_reader_outweighs_what_is_hidden() {
        let judged =
            |code, offsets: &[(i16, i64)]| of_offsets(&id(), code, offsets.iter().copied());
        assert_eq!(judged(0, &[(0, -1), (0, -1)]), Readers::None);
        assert_eq!(judged(0, &[(0, -1), (0, 0)]), reader());
        let denied = judged(GROUP_AUTHORIZATION_FAILED, &[]);
        assert!(matches!(denied, Readers::Unknown(Unseen::Failed(_))), "{denied:?}");
        assert!(judged(ErrorCode::CoordinatorLoadInProgress.code(), &[]).is_unsettled());
        assert_eq!(denied.max(reader()), reader());
    }
}
