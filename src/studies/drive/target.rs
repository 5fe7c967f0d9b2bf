//! Plans a run on a cluster that has been inspected. Planning changes nothing in the cluster, but
//! `mark_as_shared` and `rule_out_compaction` write single records to an existing topic.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::connections::{Clients, ConnectionLimit, Room, consumers_for};
use super::obstacles::{self, Obstacle};
use super::space::{self, Placement, Retention, SEGMENT_KEY, TopicLoad, Volume};
use super::topic::TopicChoice;
use super::topic_admission::{self, Terms};
use super::write_bound::{self, UnknownRoom};
use super::{DriveError, Question, Remote, briefing, topic};
use crate::config::workload::{Partitioner, Workload};
use crate::harness::deployment::external::External;
use crate::harness::runner::cell::{self, HWM_GATE};
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::Method;
use crate::harness::runner::subject::{self, TopicWishes};
use crate::kafka::types::{ErrorCode, Offset};
use crate::load::client::blocking::ClientError;
use crate::load::client::errors;
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::Inspection;
use crate::load::client::permissions::Operation;
use crate::load::client::quotas::{DRIVER_CLIENT_ID, FETCH_BYTES, Quota};
use crate::load::client::retention_room::RetentionRoom;
use crate::load::client::topic_readers::Readers;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::planned_verdict::{PlannedVerdict, RunLength};
use crate::studies::drive::shares::{Share, cross_check};
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions::counted;
use crate::studies::shared::request::SurveyRun;

/// The `retention.ms` of a topic that the run creates, so that its records expire if it is left
/// behind. `EARLY_EXPIRY` applies if the topic is known to be undeletable.
const EXPIRY: Duration = Duration::from_secs(3_600);
pub(super) const EARLY_EXPIRY: Duration = Duration::from_secs(300);
/// The maximum age of the metadata and offsets read from an existing topic when a load is planned.
/// If they are older, the topic is read again.
const READING_AGE_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Target<'a> {
    pub(super) remote: &'a dyn Remote,
    pub(super) found: &'a Inspection,
    /// The description of the cluster that a verdict stores.
    pub(super) cluster: Cluster,
    is_dry_run: bool,
    choice: TopicChoice,
    room: RefCell<Room>,
    /// Whether the existing topic may hold other producers' records, once it has been accepted for
    /// the load.
    terms: Cell<Option<Terms>>,
    /// The bytes that the last load was allowed to add to each of the existing topic's partitions
    /// under `retention.bytes`.
    retention_room: RefCell<Option<Arc<RetentionRoom>>>,
    has_taken_keyless_record: Cell<bool>,
    has_seen_all_groups: Cell<bool>,
}

pub(crate) enum Prepared {
    /// The verdict needs no run.
    Known(Box<SurveyRun>),
    Planned(Box<(PlannedVerdict, Plan)>),
}

impl Prepared {
    fn known(verdict: PlannedVerdict) -> Prepared {
        Prepared::Known(Box::new(verdict.finish(None)))
    }
}

pub(crate) struct Plan {
    pub(crate) workload: Workload,
    /// How the verdict's continuous run is measured. Set for a verdict, but not for a workload
    /// file.
    pub(crate) unbroken: Option<Method>,
    pub(crate) external: External,
    pub(super) given: Option<TopicFacts>,
    /// The time between this process's reports to the others (`--share`), if they cross-check an
    /// existing topic.
    pub(crate) report_interval: Option<Duration>,
    /// The topic's name and settings, if the user chose them. Only results with the same
    /// description form one series in a history.
    pub(super) topic_description: Option<String>,
    /// The planned use of each volume. This covers all processes of a shared load (`--share`)
    /// together, so that each keeps to its part of the free space.
    pub(super) volumes: Vec<Volume>,
    /// The bytes that all replicas together may store before some volume has lost half of its free
    /// space.
    pub(super) room_bytes: f64,
    /// The bytes that all replicas together may write before the run is stopped. This is `None` for
    /// a verdict, whose length is planned to fit `--max-write`.
    pub(crate) write_bytes_max: Option<u64>,
    /// The lines that tell the user how long the run takes, what it writes and which clients it
    /// uses.
    pub(crate) announcement: Vec<String>,
    /// The lines that tell the user what to know about the topic before the load, for example that
    /// it cannot be deleted afterwards.
    pub(crate) topic_notes: Vec<String>,
}

impl Plan {
    pub(crate) fn check_space(&self) -> Result<(), DriveError> {
        let Some(shortage) = space::shortage(&self.volumes) else { return Ok(()) };
        let sizes = match self.unbroken {
            Some(_) => "--budget, --max-write or --need",
            None => "load.duration, load.repeats or matrix.rate",
        };
        Err(DriveError::Unusable(format!("{shortage}: make room, or lower {sizes}")))
    }
}

impl<'a> Target<'a> {
    pub(crate) fn new(
        remote: &'a dyn Remote,
        servers: String,
        choice: TopicChoice,
        is_dry_run: bool,
    ) -> Target<'a> {
        let found = remote.found();
        let cluster = Cluster {
            bootstrap: servers,
            brokers: found.brokers.len() as u32,
            fenced: found.fenced.clone(),
            unreachable: found.unreachable.iter().map(|(id, _)| *id).collect(),
            under_replicated_partitions: found
                .topics
                .as_ref()
                .map_or(0, |topics| topics.under_replicated_partitions),
            round_trip_ms: Some(found.round_trip().as_secs_f64() * 1e3),
            given_topic: choice.given().map(str::to_owned),
            topic_settings: choice.settings(),
            lacks_read: found.permissions.lacks(Operation::Read),
            ..Cluster::default()
        };
        Target {
            remote,
            found,
            cluster,
            is_dry_run,
            choice,
            room: RefCell::default(),
            terms: Cell::default(),
            retention_room: RefCell::default(),
            has_taken_keyless_record: Cell::default(),
            has_seen_all_groups: Cell::default(),
        }
    }

    /// Makes this target plan only one process's `share` of the load (`--share`). A `Question`
    /// still describes the whole load.
    pub(crate) fn for_share(mut self, share: Option<Share>) -> Target<'a> {
        self.cluster.share = share;
        self.cluster.shares_all_partitions = share.is_some() && self.choice.given().is_some();
        self
    }

    /// Returns the quotas that apply to the consumers and to producers with `client_id`, or `None`
    /// if the cluster does not reveal them.
    pub(super) fn quotas(&self, client_id: Option<&str>) -> Option<BTreeMap<String, Quota>> {
        let all = self.found.quotas.as_ref()?;
        let client_id = client_id.unwrap_or(DRIVER_CLIENT_ID);
        let mut own = all.of(self.remote.user(), client_id);
        own.remove(FETCH_BYTES);
        own.extend(all.of(self.remote.user(), DRIVER_CLIENT_ID).remove_entry(FETCH_BYTES));
        Some(own)
    }

    /// Plans the verdict. For a capacity search, plans a one-second sample instead, which shows
    /// whether the cluster accepts its topics.
    pub(crate) fn prepare(&self, question: &Question<'_>) -> Result<Prepared, DriveError> {
        let length = match question.options.goal {
            Some(_) => RunLength::Step { seconds: 1.0 },
            None => RunLength::WholeBudget,
        };
        let mut prepared = self.plan_verdict(question, length)?;
        if let Prepared::Planned(planned) = &mut prepared {
            let (verdict, plan) = &mut **planned;
            subject::check_factors(&plan.workload, &plan.external).map_err(RunError::from)?;
            let mixes_records = self.terms.get() == Some(Terms::Mixed);
            let room = UnknownRoom::of(self.found, plan.given.as_ref(), mixes_records);
            let flag =
                write_bound::flag(write_bound::needed_by(verdict, question, self.cluster.share));
            plan.topic_notes.extend(room.admit(question.options.write_bytes_max, &flag)?);
        }
        Ok(prepared)
    }

    pub(super) fn plan_verdict(
        &self,
        question: &Question<'_>,
        length: RunLength,
    ) -> Result<Prepared, DriveError> {
        match &self.choice {
            TopicChoice::New(_) => self.plan_on_new_topic(question, length),
            TopicChoice::Given { name, mixes_records } => {
                self.plan_on_existing_topic(question, length, name, *mixes_records)
            }
        }
    }

    fn plan_on_new_topic(
        &self,
        question: &Question<'_>,
        length: RunLength,
    ) -> Result<Prepared, DriveError> {
        let Inspection { brokers, fenced, unreachable, defaults, .. } = self.found;
        let listed = (brokers.len() + fenced.len() + unreachable.len()) as u32;
        let (replicas, min_isr) = question.replication.choose(listed, defaults);
        let mut cluster = Cluster {
            replication_factor: Some(replicas),
            min_isr: Some(min_isr),
            ..self.cluster.clone()
        };
        let obstacle = obstacles::of_new_topic(&cluster, replicas, min_isr);
        let mut verdict = self.choose_clients(question, length, &mut cluster, obstacle, false)?;
        let Some((workload, method)) = verdict.load() else { return Ok(Prepared::known(verdict)) };

        let endpoints: Vec<_> = self.found.brokers.iter().map(|broker| &broker.endpoint).collect();
        let wishes = TopicWishes {
            expiry: Some(self.expiry()),
            assignment: topic::assignment(&endpoints, replicas as usize),
            ..TopicWishes::default()
        };
        let mut external = self.probe(&workload, wishes)?;
        if let Some(refusal @ ClientError::Refused { error, .. }) = external.refusal()
            && let Some(advice) = advice_on_refusal(error)
        {
            verdict.decide(Outcome::Inconclusive, refusal.to_string(), advice);
            return Ok(Prepared::known(verdict));
        }
        let partitions = workload.matrix.partitions[0];
        let gauges = LoadGauges::new(partitions, cluster.read_partitions(), false, None);
        external.load.gauges = Some(Arc::new(gauges));
        let topic_notes = briefing::topic_notes(self.found, &workload, &external);
        let plan = self.plan_load(question.need, &verdict, &cluster, workload, external, None);
        Ok(Prepared::Planned(Box::new((
            verdict,
            Plan { unbroken: Some(method), topic_notes, ..plan },
        ))))
    }

    /// Plans a load on the existing topic `name`. The topic is read again for each load, because
    /// others may have used or changed it in the meantime.
    fn plan_on_existing_topic(
        &self,
        question: &Question<'_>,
        length: RunLength,
        name: &str,
        mixes_records: bool,
    ) -> Result<Prepared, DriveError> {
        let read = || -> Result<TopicFacts, DriveError> {
            let topic = self.remote.read_topic(name)?;
            topic_admission::check(&topic, question).map_err(|problem| refusal(name, problem))?;
            topic_admission::check_shares(&topic, self.cluster.share_count())
                .map_err(|problem| refusal(name, problem))?;
            Ok(topic)
        };
        let mut topic = read()?;
        let read_at = self.remote.elapsed();
        let readers = self.find_readers(&topic, mixes_records)?;
        let need =
            &Need { partitions: Some(topic.partitions.len() as u32), ..question.need.clone() };
        let question = &Question { need, ..*question };
        let replicas = topic_admission::replicas(&topic);
        let brokers = self.found.brokers.iter().map(|broker| broker.endpoint.id);
        let mut cluster = Cluster {
            replication_factor: Some(replicas),
            min_isr: topic_admission::min_isr(&topic).map(|count| count.min(replicas)),
            topic_settings: topic.overrides.clone(),
            unreached: brokers.filter(|id| !topic.has_replica_on(*id)).collect(),
            lacks_read: topic.permissions.lacks(Operation::Read),
            ..self.cluster.clone()
        };
        let obstacle = obstacles::of_given_topic(&cluster, &topic);
        let cross_checks = topic_admission::needs_cross_check(&topic, cluster.share_count());
        let mut verdict =
            self.choose_clients(question, length, &mut cluster, obstacle, cross_checks)?;

        // Checking the groups and finding a broker's connection limit can take seconds, during which
        // another producer's record may have arrived.
        if self.remote.elapsed() > read_at + READING_AGE_MAX {
            topic = read()?;
            if let Some((outcome, reason, advice)) = obstacles::of_given_topic(&cluster, &topic) {
                verdict.decide(outcome, reason, advice);
            }
        }
        let load = &verdict.workload().load;
        let has_keys =
            matches!(load.partitioner, Partitioner::KeyRandom | Partitioner::KeyRoundRobin);
        let terms = match self.terms.get() {
            Some(admitted) => admitted,
            None if mixes_records => {
                let copy_bytes =
                    f64::from(cluster.share_count()) * verdict.copy_bytes_max(question);
                Terms::for_mixing(&topic, copy_bytes, has_keys)
            }
            None => Terms::Exclusive,
        };
        match self.terms.get().and_then(|admitted| admitted.breach(&topic)) {
            Some(sign) => verdict.stopped(sign, false),
            None => {
                terms.check(&topic, load.subscriptions).map_err(|problem| refusal(name, problem))?
            }
        }
        let shares = cluster.share_count();
        terms.check_retention(&topic, need, shares).map_err(|problem| refusal(name, problem))?;
        self.terms.set(Some(terms));
        let Some((mut workload, method)) = verdict.load() else {
            return Ok(Prepared::known(verdict));
        };
        topic_admission::check_readers(&readers, &mut workload.differences)
            .map_err(|problem| refusal(name, problem))?;

        let mut external = self.remote.reach()?.on_existing_topic(&topic, own_settings(&workload));
        let may_hold_others = topic_admission::may_hold_others(&topic, workload.load.subscriptions);
        // Without consumers, the processes of a shared load (`--share`) cannot tell each other's
        // records from an application's.
        external.load.is_among_others =
            topic_admission::is_taken_as_shared(&topic) || (may_hold_others && shares > 1);
        let gauges = self.gauges_for(&topic, terms, may_hold_others);
        let report_interval = gauges.checked.is_some().then(|| {
            cross_check::report_interval(topic_admission::retained_s(&topic, need), shares)
        });
        external.load.gauges = Some(Arc::new(gauges));
        let topic_notes = topic_admission::notes(&topic, terms);
        let plan = self.plan_load(need, &verdict, &cluster, workload, external, Some(topic));
        Ok(Prepared::Planned(Box::new((
            verdict,
            Plan { unbroken: Some(method), topic_notes, report_interval, ..plan },
        ))))
    }

    /// Looks for the consumer groups that stand in the way of a load on `topic`.
    fn find_readers(
        &self,
        topic: &TopicFacts,
        mixes_records: bool,
    ) -> Result<Readers, ClientError> {
        if mixes_records {
            return Ok(Readers::None);
        }
        let readers = self.remote.find_readers(topic)?;
        // Once all groups have been seen, an unrelated one that rebalances must not end a search.
        self.has_seen_all_groups.update(|has| has || readers == Readers::None);
        Ok(match readers {
            Readers::Unknown(_) if self.has_seen_all_groups.get() => Readers::None,
            readers => readers,
        })
    }

    /// Returns the counters that a load on `topic` shares with the safety checks, with the limits
    /// that `terms` set on other producers' records and on `retention.bytes`.
    fn gauges_for(&self, topic: &TopicFacts, terms: Terms, may_hold_others: bool) -> LoadGauges {
        let (shares, is_exclusive) = (self.cluster.share_count(), terms != Terms::Mixed);
        let room = topic_admission::room(topic, shares, self.retention_room.take())
            .filter(|_| !is_exclusive);
        // With `--share`, a process cannot see other producers' records in the partitions that it
        // does not read, so the limit under `retention.bytes` is then always enforced.
        if let Some(room) = room.as_ref().filter(|_| may_hold_others || shares > 1) {
            room.enforce();
        }
        self.retention_room.replace(room.clone());
        let partitions = topic.partitions.len() as u32;
        let gauges =
            LoadGauges::new(partitions, self.cluster.read_partitions(), is_exclusive, room);
        gauges.consumed(topic.logs().map(|log| Offset(log.end)));
        let checked = topic_admission::checked_offsets(topic, terms, shares);
        gauges.with_checked(checked.filter(|_| !may_hold_others))
    }

    /// Marks the topic as shared with an application, by writing a marker record to each of
    /// `partitions`. Returns a note for the user if that failed.
    pub(super) fn mark_as_shared(&self, partitions: Range<i32>) -> Option<String> {
        let name = self.choice.given()?;
        let error = self.remote.write_keyless(name, partitions, true).err()?;
        Some(format!(
            "Topic {name} could not be marked as shared, so a later run may overlook its other \
             records: {error}"
        ))
    }

    /// Writes one record without a key to an existing topic whose settings are hidden, and fails if
    /// that shows compaction. This is the first write, so all other checks must come before it.
    pub(super) fn rule_out_compaction(&self, plan: &Plan) -> Result<(), DriveError> {
        if let Some(topic) =
            plan.given.as_ref().filter(|topic| topic_admission::may_be_compacted(topic))
            && !self.has_taken_keyless_record.get()
            && self.remote.halted().is_none()
        {
            let partition = self.cluster.read_partitions().index as i32;
            let is_among_others = plan.external.load.is_among_others;
            let written =
                self.remote.write_keyless(&topic.name, partition..partition + 1, is_among_others);
            written.map_err(|error| {
                topic_admission::compaction_shown_by(&error)
                    .map_or(error.into(), |problem| refusal(&topic.name, problem))
            })?;
            self.has_taken_keyless_record.set(true);
        }
        Ok(())
    }

    /// Plans the consumers and the space of a verdict's load.
    fn plan_load(
        &self,
        need: &Need,
        verdict: &PlannedVerdict,
        cluster: &Cluster,
        workload: Workload,
        mut external: External,
        given: Option<TopicFacts>,
    ) -> Plan {
        external.load.fetch_connections = cluster.fetch_connections as usize;
        external.load.skips_reads = cluster.lacks_read;
        external.load.read_partitions = cluster.read_partitions();
        let assignment = external.assignment();
        let replicas =
            assignment.iter().map(Vec::len).fold(workload.cluster.replication_factor, usize::max);
        let seconds = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let partitions = workload.matrix.partitions[0];
        let load = TopicLoad { partitions, bytes_per_s: verdict.copy_bytes_per_s, seconds };
        // Retention applies to the records of all processes (`--share`) that write to the topic.
        let writers = cluster.read_partitions().count as f64;
        let of_topic = TopicLoad { bytes_per_s: writers * load.bytes_per_s, ..load };
        let retention = self.retention(&workload, &external, given.as_ref());
        let stored = space::stored_bytes(&[of_topic], retention) / writers;
        let placement = Placement::Topic { partitions: partitions as usize, assignment };
        let stored_by_all = f64::from(cluster.share_count()) * stored;
        let volumes = space::plan(&self.found.brokers, replicas, stored_by_all, placement);
        let readers = if cluster.lacks_read { 0 } else { workload.load.subscriptions };
        let mut announcement =
            vec![briefing::cost(load, stored, replicas, readers, given.as_ref())];
        announcement.extend(briefing::clients(need, verdict, cluster));
        let per_address = self.room.borrow().limit().filter(|limit| limit.is_per_address);
        announcement.extend(per_address.filter(|_| cluster.share_count() > 1).map(|limit| {
            format!(
                "Warning: {limit}, and closed further ones at once. ackmark takes that for a \
                 limit per client address. If the shares run from one address, or the limit is \
                 on all clients, they may exceed it together."
            )
        }));
        Plan {
            unbroken: None,
            write_bytes_max: None,
            room_bytes: replicas as f64 * stored * space::headroom(&volumes),
            topic_notes: Vec::new(),
            topic_description: cluster.topic_description(),
            given,
            report_interval: None,
            workload,
            external,
            volumes,
            announcement,
        }
    }

    /// Plans the verdict with as many clients as the brokers accept, and records their numbers in
    /// `cluster`.
    fn choose_clients(
        &self,
        question: &Question<'_>,
        length: RunLength,
        cluster: &mut Cluster,
        mut obstacle: Option<Obstacle>,
        cross_checks: bool,
    ) -> Result<PlannedVerdict, DriveError> {
        let Question { need, options, budget, .. } = *question;
        let plan = |cluster: &Cluster, need: &Need| {
            PlannedVerdict::new(cluster.clone(), need, options, budget, length)
        };
        cluster.quotas = self
            .quotas(need.setup.producers.client_id.as_deref())
            .map(|all| all.into_iter().map(|(key, quota)| (key, quota.value)).collect());
        let unfitted = plan(cluster, need)?;
        // The extra bytes that more producers write must not start a new series in a history.
        let mut lone = need.clone();
        lone.setup.producers.count = Some(1);
        let lone = plan(cluster, &lone)?;
        // With `--share`, a process that has missed its start must not open test connections, which
        // would take them from the running processes.
        if !self.is_dry_run {
            obstacle = obstacle.or_else(|| obstacles::of_start(cluster.share?));
        }
        if cluster.lacks_read {
            obstacle = obstacle.or_else(|| obstacles::without_reads(need, unfitted.workload()));
        }
        if obstacle.is_none()
            && let Some((workload, _)) = unfitted.load()
        {
            let are_threads_given = options.sizes.driver_threads.is_some();
            obstacle =
                self.fit_clients(cluster, need, &workload, are_threads_given, cross_checks)?;
        }
        let mut verdict = plan(cluster, need)?;
        verdict.match_by_lengths_of(lone);
        if let Some((outcome, reason, advice)) = obstacle {
            verdict.decide(outcome, reason, advice);
        }
        Ok(verdict)
    }

    /// Chooses the number of consumers for the round-trip time, and reduces all clients of
    /// `workload` to fit the brokers' connection limits. Returns an INCONCLUSIVE verdict if they
    /// cannot fit.
    fn fit_clients(
        &self,
        cluster: &mut Cluster,
        need: &Need,
        workload: &Workload,
        are_threads_given: bool,
        cross_checks: bool,
    ) -> Result<Option<Obstacle>, ClientError> {
        let shares = cluster.share_count();
        let need = &cluster.share.map_or_else(|| need.clone(), |share| share.part_of(need));
        let (read, all) = (cluster.read_partitions(), workload.matrix.partitions[0] as usize);
        let partitions = read.part_of(all) as u32;
        // The partitions that this process reads hold the records of all processes (`--share`) that
        // write to the topic.
        let read_bytes_per_s =
            need.bytes_per_s * (read.count as f64 * f64::from(partitions) / all as f64);
        let leaders = partitions.min(cluster.brokers);
        cluster.fetch_connections_wanted =
            consumers_for(read_bytes_per_s / f64::from(leaders), self.found.round_trip());
        cluster.fetch_connections =
            cluster.fetch_connections_wanted.min(partitions.div_ceil(leaders));
        let wanted = Clients { cross_checks, ..Clients::of(workload, cluster.fetch_connections) };
        let limit = self.connection_limit_below(shares * wanted.room_needed())?;
        cluster.connection_limit = limit.filter(|limit| {
            limit.part_for(shares, &self.found.defaults).answered < wanted.room_needed()
        });
        let Some(limit) = cluster.connection_limit else { return Ok(None) };
        let least = need.setup.producers.count.unwrap_or(1);
        let own = limit.part_for(shares, &self.found.defaults);
        let threads_min = if are_threads_given { wanted.threads } else { 1 };
        if let Some(fitted) = wanted.within_threads(own, least, threads_min) {
            cluster.threads_max = (fitted.threads < wanted.threads).then_some(fitted.threads);
            cluster.producers_max =
                (fitted.producers < wanted.producers).then_some(fitted.producers);
            cluster.fetch_connections = fitted.consumers;
            return Ok(None);
        }
        let wanted = Clients { threads: threads_min, ..wanted };
        let sharing = if own.answered == limit.answered { 1 } else { shares };
        let needed = sharing * Clients { producers: least, consumers: 1, ..wanted }.room_needed();
        let reason = format!(
            "{limit}, and a load of {} needs {needed} to leave room for other clients",
            counted((sharing * least) as usize, "producer")
        );
        let advice = match wanted.within(own, 1) {
            Some(fewer) => {
                format!("use --producers {}, or {}", shares * fewer.producers, limit.advice())
            }
            None => limit.advice(),
        };
        Ok(Some((Outcome::Inconclusive, reason, advice)))
    }

    /// Returns the limit, if a broker has fewer than `wanted` connections free. A dry run opens no
    /// test connections, and so finds no limit.
    pub(super) fn connection_limit_below(
        &self,
        wanted: u32,
    ) -> Result<Option<ConnectionLimit>, ClientError> {
        if self.is_dry_run {
            return Ok(None);
        }
        self.room.borrow_mut().limit_below(wanted, self.remote)
    }

    /// Returns how long the records of a topic that the run leaves behind are kept.
    pub(super) fn expiry(&self) -> Duration {
        if self.found.undeletable.is_some() { EARLY_EXPIRY } else { EXPIRY }
    }

    /// Finds out what topic the cluster would create for `workload`. Fails if a permission is
    /// missing, or if the cluster rejects one of the user's topic settings.
    pub(super) fn probe(
        &self,
        workload: &Workload,
        wishes: TopicWishes,
    ) -> Result<External, DriveError> {
        let denied = |missing: &str| {
            Err(DriveError::Failed(format!(
                "this user lacks the {missing} on the topics of --topic-prefix \
                 (TOPIC_AUTHORIZATION_FAILED): grant Create, Describe, Write, Read and Delete there, \
                 choose another prefix, or get a verdict on an existing topic with --topic NAME"
            )))
        };
        if self.found.permissions.lacks(Operation::Describe) {
            return denied("Describe, Write and Read permissions");
        }
        if self.found.permissions.lacks(Operation::Write) {
            return denied("Write permission");
        }
        let wishes = TopicWishes {
            avoids_compaction: self.found.defaults.compacts != Some(false),
            is_dry_run: self.is_dry_run,
            settings: self.choice.settings(),
            ..wishes
        };
        let external = self.remote.probe(workload, wishes)?;
        match (external.refusal(), self.cluster.topic_description()) {
            (Some(ClientError::Refused { error, .. }), _) if errors::is_unauthorized(error) => {
                denied("Create permission")
            }
            (
                Some(refusal @ ClientError::Refused { error: ErrorCode::InvalidConfig, .. }),
                Some(settings),
            ) => Err(DriveError::Unusable(format!("--topic-config {settings}: {refusal}"))),
            _ => Ok(external),
        }
    }

    pub(super) fn retention(
        &self,
        workload: &Workload,
        external: &External,
        given: Option<&TopicFacts>,
    ) -> Retention {
        let defaults = &self.found.defaults;
        let mut settings = match given {
            Some(topic) => topic.settings.clone(),
            None => external
                .topic_settings(&own_settings(workload))
                .into_iter()
                .collect::<BTreeMap<_, _>>(),
        };
        if !external.knows(HWM_GATE) {
            return Retention::of(&settings, defaults);
        }
        let segment_bytes = defaults.segment_bytes.unwrap_or(workload.cluster.segment_bytes);
        settings.entry(SEGMENT_KEY.to_owned()).or_insert_with(|| segment_bytes.to_string());
        let mut retention = Retention::of(&settings, defaults);
        // ackmark's brokers delete a segment as soon as the log exceeds its retention limit.
        retention.delay_s = 0.0;
        retention
    }
}

/// Returns the topic settings for the first combination of values in the matrix of `workload`.
fn own_settings(workload: &Workload) -> Vec<(String, String)> {
    workload.cells().first().map(|first| cell::topic_configs(workload, first)).unwrap_or_default()
}

fn refusal(topic: &str, problem: String) -> DriveError {
    DriveError::Unusable(format!("--topic {topic}: {problem}"))
}

/// Returns advice if `error` means that the cluster rejected the topic's settings or replication
/// factor. Such a refusal makes the verdict INCONCLUSIVE instead of failing the command.
pub(super) fn advice_on_refusal(error: ErrorCode) -> Option<String> {
    let is_of_its_shape =
        matches!(error, ErrorCode::PolicyViolation | ErrorCode::InvalidReplicationFactor);
    if is_of_its_shape { errors::advice(error).map(str::to_owned) } else { None }
}
