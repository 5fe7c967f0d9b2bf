//! Implements [`Remote`] for a running cluster that is reached over the network.

use std::cell::{OnceCell, RefCell};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

use super::blind::{BlindSpot, BlindSpots};
use super::connections::ConnectionLimit;
use super::growth::GrowthWatch;
use super::harm::Sign;
use super::other_topics::OtherTopics;
use super::space_check::SpaceGuard;
use super::target::Plan;
use super::topic::TopicChoice;
use super::watcher::{self, Watch, Watcher, answer_timeout, knock};
use super::{DriveError, Loaded, Remote, cross_checker, topic_admission};
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::live::Live;
use crate::harness::runner::open_files;
use crate::harness::runner::run::{self, RunError, Settings};
use crate::harness::runner::subject::{self, Subject, TopicWishes};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::current_load::WatchedLoad;
use crate::load::client::existing_topic::{TopicClient, TopicFacts};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::{Defaults, Inspection, LiveBroker, RunTopic, in_parallel};
use crate::load::client::permissions::Operation;
use crate::load::client::run_topics::{Deletion, RunTopics, TopicAdmin, request_deletion};
use crate::load::client::topic_leaders::TopicLeaders;
use crate::load::client::topic_readers::{self, Readers};
use crate::load::driver::mark;
use crate::runtime::measure::threads::Periodic;
use crate::studies::drive::shares::Share;
use crate::studies::drive::shares::timetable::{self, Timetable};
use crate::studies::shared::capacity::End;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for reading the controller's clock. It is short, so that a controller that does not
/// answer cannot delay the start of this process's part of a shared load (`--share`).
const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The most test connections that are opened at once. They are opened in waves that double up to
/// this size, because a Kafka listener's accept queue holds only 50.
const WAVE_MAX: usize = 16;

/// The command's options for running its loads and showing their progress.
#[derive(Clone)]
pub(crate) struct Conduct<'a> {
    pub(crate) choice: TopicChoice,
    pub(crate) topics: RunTopics,
    pub(crate) keeps_topics: bool,
    /// Whether the cluster may have other clients, so that a load must stop at any sign
    /// of harm to them.
    pub(crate) is_in_use: bool,
    /// When this process plans, connects and starts, if it runs one part of a shared load
    /// (`--share`).
    pub(crate) timetable: Option<Timetable>,
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) say: &'a dyn Fn(&str),
    pub(crate) show: &'a dyn Fn(&Workload) -> Result<Live, DriveError>,
}

impl Conduct<'_> {
    pub(crate) fn share(&self) -> Option<Share> {
        self.timetable.map(|times| times.share)
    }
}

pub(crate) struct RealCluster<'a> {
    conduct: Conduct<'a>,
    access: Access,
    found: Inspection,
    /// The id of the first load, with which the names of its topics end.
    pub(crate) run_id: String,
    started: Instant,
    /// The free-space check. One check spans all loads, because Kafka frees a deleted topic's files
    /// only after a delay.
    guard: OnceCell<SpaceGuard>,
    others: Option<Arc<OtherTopics>>,
    blind: BlindSpots,
    /// For each partition of the existing topic, the offset up to which the last load checked for
    /// records that ackmark did not write.
    read_ends: RefCell<Vec<i64>>,
    last: RefCell<Option<EarlierLoad>>,
}

struct EarlierLoad {
    run_id: String,
    end_offsets: Vec<i64>,
}

impl<'a> RealCluster<'a> {
    pub(crate) fn read(
        servers: &str,
        access: Access,
        conduct: Conduct<'a>,
    ) -> Result<RealCluster<'a>, ClientError> {
        let run_id = conduct.share().map_or_else(Uuid::new_v4, Share::new_run_id).to_string();
        let given = conduct.choice.given();
        let new_name = conduct.topics.validated_name(&run_id);
        let topic = given.map_or(RunTopic::New(&new_name), RunTopic::Given);
        let found = Inspection::read(&access, servers, topic)?;
        let blind = BlindSpots::default();
        for broker in found.brokers.iter().filter(|broker| broker.log_dirs.is_err()) {
            blind.add(BlindSpot::FreeSpace { broker: broker.endpoint.id });
        }
        let others = other_topics(&found, &access, &conduct, &blind).map(Arc::new);
        Ok(RealCluster {
            conduct,
            access,
            found,
            run_id,
            started: Instant::now(),
            guard: OnceCell::new(),
            others,
            blind,
            read_ends: RefCell::default(),
            last: RefCell::default(),
        })
    }

    /// Returns the message that explains the stop, if the loads were stopped to protect the
    /// brokers' free space or to keep to `--max-write`.
    pub(crate) fn lack_of_space(&self) -> Option<String> {
        self.guard.get()?.reason()
    }

    fn guard(&self, plan: &Plan) -> Result<&SpaceGuard, RunError> {
        if let Some(guard) = self.guard.get() {
            return Ok(guard);
        }
        let stop = Arc::clone(&self.conduct.stop);
        let shares = self.conduct.share().map_or(1, |share| share.count);
        let guard =
            SpaceGuard::start(&self.access, &self.found.brokers, plan, shares, stop, &self.blind)
                .map_err(RunError::Thread)?;
        Ok(self.guard.get_or_init(|| guard))
    }

    fn watch(&self, plan: &Plan) -> Result<Watcher, RunError> {
        let Plan { workload, unbroken, external, .. } = plan;
        let current = external.load.current.clone();
        if let Some(gauges) = external.load.gauges.clone() {
            let scheduled_per_s = workload.matrix.pacings[0].rate_per_s().map(|rate| rate as f64);
            current.set(WatchedLoad { gauges, scheduled_per_s, duration: workload.load.duration });
        }
        let p99_limit = unbroken.and_then(|method| method.p99_limit);
        let watch = Watch {
            current,
            allowed_s: p99_limit.unwrap_or(workload.load.linger).as_secs_f64(),
            workload_stop: unbroken.is_none().then(|| Arc::clone(&self.conduct.stop)),
            others: self.others.clone(),
            is_in_use: self.conduct.is_in_use,
            blind: self.blind.clone(),
        };
        Watcher::start(&self.access, &self.found, watch).map_err(RunError::Thread)
    }

    /// Waits until it is the turn of this process (one of several with `--share`) to connect, and
    /// sets the start time of `plan`. An interrupt ends the wait.
    fn line_up(&self, times: Timetable, plan: &mut Plan) {
        let connect_at = times.connection_time(SystemTime::now(), watcher::INTERVAL);
        timetable::wait_until(connect_at, &self.conduct.stop);
        let records_per_s = plan.workload.matrix.pacings[0].rate_per_s().unwrap_or(1);
        let load = &mut plan.external.load;
        load.start_at = Some(timetable::first_due(times.share, records_per_s));
        // With the same seed, all processes of a shared load would send to the same broker at the
        // same time.
        load.seed_offset = load.seed_offset.wrapping_add(times.share.index.into());
        load.key_seed = plan.given.is_some().then_some(times.share.start_at_ms);
        // If one process of a shared load (`--share`) gave up under a backlog, the cluster would
        // have less to do for the remaining ones. So a process gives up only on a cluster that may
        // have other clients to protect.
        load.outlasts_backlog = !self.conduct.is_in_use;
    }

    fn start_offset_ms(&self) -> Option<[i64; 2]> {
        let mut client = Client::bootstrap(&self.access, &self.servers(), CLOCK_TIMEOUT).ok()?;
        timetable::start_offset_ms(&mut client)
    }

    /// Starts reading the topic's end offsets, by which several processes (`--share`) on one topic
    /// compare their start times when the controller's clock is not available.
    fn watch_growth(&self, plan: &Plan) -> Result<Option<GrowthWatch>, RunError> {
        let share = self.conduct.share().filter(|share| share.count > 1);
        let Some((topic, start)) = plan.given.as_ref().zip(share.and_then(timetable::start)) else {
            return Ok(None);
        };
        let watch = GrowthWatch::start(&self.access, &self.found.brokers, topic, start);
        watch.map(Some).map_err(RunError::Thread)
    }

    /// Starts the checks by which several processes (`--share`) on one topic protect an
    /// application's records from retention, if the plan needs them.
    fn cross_check(
        &self,
        plan: &Plan,
        gauges: &Arc<LoadGauges>,
    ) -> Result<Option<Periodic>, RunError> {
        let (Some(topic), Some(interval), Some(start)) =
            (&plan.given, plan.report_interval, plan.external.load.start_at)
        else {
            return Ok(None);
        };
        let new_leaders = || TopicLeaders::new(&self.access, &self.servers(), &topic.name);
        let threads =
            cross_checker::start(new_leaders, gauges, start, interval, self.blind.clone());
        threads.map(Some).map_err(RunError::Thread)
    }

    /// Returns the run id for the next load. Topics are named after the run id, so reusing the last
    /// id reuses a topic that could not be deleted.
    fn next_run_id(&self, external: &mut External) -> String {
        let is_left = !self.conduct.keeps_topics && !self.conduct.topics.names().is_empty();
        match self.last.take() {
            None => self.run_id.clone(),
            Some(last) if is_left => {
                external.load.end_offsets = Some(last.end_offsets);
                last.run_id
            }
            Some(_) => Uuid::new_v4().to_string(),
        }
    }

    fn topic_client<'b>(&'b self, name: &'b str) -> TopicClient<'b> {
        TopicClient {
            access: &self.access,
            servers: self.servers(),
            found: &self.found,
            name,
            read_ends: self.read_ends.borrow().clone(),
            start_at_ms: self.conduct.share().map(|share| share.start_at_ms as i64),
        }
    }

    /// Returns every address at which the cluster responded, separated by commas.
    fn servers(&self) -> String {
        let bootstrap = self.found.bootstrap.to_string();
        let mut servers = vec![bootstrap.as_str()];
        let advertised = self.found.brokers.iter().map(|broker| broker.endpoint.address.as_str());
        servers.extend(advertised.filter(|address| *address != bootstrap));
        servers.join(",")
    }
}

impl TopicAdmin for RealCluster<'_> {
    fn delete(&self, names: &[String]) -> Result<Vec<Deletion>, ClientError> {
        request_deletion(&self.access, &self.servers(), names)
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn sleep(&self, time: Duration) {
        thread::sleep(time);
    }
}

impl Remote for RealCluster<'_> {
    fn found(&self) -> &Inspection {
        &self.found
    }

    fn user(&self) -> Option<&str> {
        self.access.user()
    }

    fn probe(&self, workload: &Workload, wishes: TopicWishes) -> Result<External, ClientError> {
        let live = Client::bootstrap(&self.access, &self.servers(), TIMEOUT)?.peer();
        subject::probe_external(
            (live, &self.access),
            workload,
            &self.run_id,
            &self.conduct.topics,
            wishes,
        )
    }

    fn reach(&self) -> Result<External, ClientError> {
        let live = Client::bootstrap(&self.access, &self.servers(), TIMEOUT)?.peer();
        let mut external = External::unasked(live, &self.access).with_brokers()?;
        external.load.seed_offset = Uuid::new_v4().as_u64_pair().1;
        Ok(external)
    }

    fn read_topic(&self, name: &str) -> Result<TopicFacts, ClientError> {
        let topic = self.topic_client(name).read(mark::author_of)?;
        if topic.logs().any(|log| log.has_unseen_records) {
            self.blind.add(BlindSpot::UnreadRecords);
        }
        Ok(topic)
    }

    fn find_readers(&self, topic: &TopicFacts) -> Result<Readers, ClientError> {
        topic_readers::find(&self.access, &self.found.brokers, topic)
    }

    fn write_keyless(
        &self,
        name: &str,
        mut partitions: Range<i32>,
        is_among_others: bool,
    ) -> Result<(), ClientError> {
        let (client, batch) = (self.topic_client(name), mark::keyless_batch(is_among_others));
        partitions.try_for_each(|partition| client.write(partition, &batch))
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        self.blind.all()
    }

    fn count_connections(&self, wanted: u32) -> Result<Option<ConnectionLimit>, ClientError> {
        let access = &self.access;
        let defaults = &self.found.defaults;
        let shares = self.conduct.share().map_or(1, |share| share.count);
        // A connection that fails for lack of this process's own files would look like a broker's
        // limit.
        let brokers = &self.found.brokers;
        let at_once = open_files::brokers_at_once(wanted, brokers.len()).map_err(|error| {
            ClientError::Connect { address: "the brokers".into(), source: io::Error::other(error) }
        })?;
        let mut counts = Vec::new();
        for group in brokers.chunks(at_once) {
            counts.extend(in_parallel(group.iter().collect::<Vec<_>>(), |broker| {
                count_connections(broker, access, wanted as usize, defaults)
            })?);
        }
        let counts: Vec<ConnectionLimit> = counts.into_iter().collect::<Result<_, _>>()?;
        let limits = counts.into_iter().filter(|limit| limit.answered < wanted);
        Ok(limits.min_by_key(|limit| (limit.part_for(shares, defaults).answered, limit.answered)))
    }

    fn trouble(&self) -> Option<Sign> {
        let access = &self.access;
        let endpoints: Vec<_> = self.found.brokers.iter().map(|broker| &broker.endpoint).collect();
        let silent = in_parallel(endpoints.clone(), |broker| {
            knock(broker, access, TIMEOUT).is_err().then_some(broker.id)
        });
        if let Some(broker) = silent.ok()?.into_iter().flatten().next() {
            return Some(Sign::Silent { broker });
        }
        // A restarted broker accepts connections while it is still fenced, so check the metadata
        // too.
        let timeout = self.others.as_ref().map_or(TIMEOUT, |others| others.timeout);
        let mut client = Client::bootstrap(access, &self.servers(), timeout).ok()?;
        let listed = client.endpoints().ok()?;
        if let Some(fenced) =
            endpoints.iter().find(|broker| listed.iter().all(|live| live.id != broker.id))
        {
            return Some(Sign::Silent { broker: fenced.id });
        }
        if let Some(name) = self.conduct.choice.given()
            && let Ok(topic) = self.topic_client(name).describe(self.found.permissions)
            && let Some(sign) = topic_admission::out_of_sync(&topic)
        {
            return Some(sign);
        }
        let listed = self.others.as_ref()?.shrunken(&mut client);
        let partitions = listed.inspect_err(|_| self.blind.add(BlindSpot::UnlistedTopics)).ok()?;
        (partitions > 0).then_some(Sign::UnderReplicated { partitions })
    }

    fn load(&self, mut plan: Plan) -> Result<Loaded, DriveError> {
        let mut start_offset_ms = None;
        if let Some(times) = self.conduct.timetable {
            self.line_up(times, &mut plan);
            start_offset_ms = self.start_offset_ms();
        }
        let guard = self.guard(&plan)?;
        let live = (self.conduct.show)(&plan.workload)?;
        let gauges = plan.external.load.gauges.clone().unwrap_or_default();
        let growth = if start_offset_ms.is_none() { self.watch_growth(&plan)? } else { None };
        let watcher = self.watch(&plan)?;
        let cross_checks = self.cross_check(&plan, &gauges)?;
        let Plan { workload, unbroken, mut external, topic_description, .. } = plan;
        external.load.write_limit = Some(guard.limit());
        let run_id = self.next_run_id(&mut external);
        let subject = Subject::External(Box::new(external.clone()));
        let settings = Settings { workload, subject, run_id: run_id.clone() };

        let outcome = run::run_on(&settings, unbroken, &self.conduct.stop, &mut live.progress());
        let watched = watcher.finish();
        // The last cross-check may find a foreign record, which then explains the stop best.
        drop(cross_checks);
        let stop = watcher::sign_of(&gauges).or(watched);
        let end_readings = growth.map(GrowthWatch::finish).unwrap_or_default();
        let has_consumer = settings.workload.load.subscriptions > 0;
        if external.given_topic().is_some() && !external.load.is_among_others && has_consumer {
            self.read_ends.replace(gauges.consumed_ends());
        }
        let mut end_offsets = gauges.acknowledged_ends();
        for (end, before) in end_offsets.iter_mut().zip(external.load.end_offsets.iter().flatten())
        {
            *end = (*end).max(*before);
        }
        self.last.replace(Some(EarlierLoad { run_id, end_offsets }));
        if let Err(RunError::Driver(error)) = &outcome
            && let Some(topic) = error.uncreated_topic()
        {
            self.conduct.topics.forget(topic);
        }
        let mut result = outcome?;
        if let Some(description) = topic_description {
            result.mark_topic(description);
        }
        if let Some(reason) = guard.reason() {
            result.explain_interruption(&reason);
        }
        Ok(Loaded { result, stop, start_offset_ms, end_readings })
    }

    fn delete_topics(&self) {
        if !self.conduct.keeps_topics {
            self.conduct.topics.delete(self, self.conduct.say);
        }
    }

    fn halted(&self) -> Option<End> {
        if self.lack_of_space().is_some() {
            return Some(End::Space);
        }
        self.conduct.stop.load(Ordering::Relaxed).then_some(End::Interrupt)
    }
}

/// Returns the cluster's other topics, or `None` if they are not watched. Records in `blind` if
/// they cannot be listed or may be hidden.
fn other_topics(
    found: &Inspection,
    access: &Access,
    conduct: &Conduct<'_>,
    blind: &BlindSpots,
) -> Option<OtherTopics> {
    if !conduct.is_in_use {
        return None;
    }
    let Some(listed) = &found.topics else {
        blind.add(BlindSpot::UnlistedTopics);
        return None;
    };
    let others =
        OtherTopics::new(conduct.topics.prefix(), conduct.choice.given(), listed.listing_time);
    // Kafka silently omits the topics that a user may not describe, so a restricted user who sees
    // none may be missing some.
    let is_restricted = found.permissions.lacks(Operation::DescribeConfigs)
        || found.permissions.lacks(Operation::Delete)
        || found.brokers.iter().any(|broker| broker.log_dirs.is_err());
    if is_restricted && !listed.names.iter().any(|name| others.contains(name)) {
        blind.add(BlindSpot::HiddenTopics);
    }
    // A user with a name may have every permission on the run's topics and still see no others.
    if !is_restricted && access.login.is_none() && access.tls.is_none() {
        others.note_complete_listing(&listed.names);
    }
    Some(others)
}

fn count_connections(
    broker: &LiveBroker,
    access: &Access,
    wanted: usize,
    defaults: &Defaults,
) -> Result<ConnectionLimit, ClientError> {
    let mut open = Vec::new();
    let (mut tried, mut has_timed_out) = (0, false);
    while open.len() == tried && tried < wanted {
        let wave = tried.clamp(1, WAVE_MAX).min(wanted - tried);
        let outcomes = in_parallel(vec![(); wave], |()| {
            let began = Instant::now();
            knock(&broker.endpoint, access, answer_timeout(broker)).map_err(|_| began.elapsed())
        })?;
        for outcome in outcomes {
            match outcome {
                Ok(client) => open.push(client),
                Err(waited) => has_timed_out |= waited > answer_timeout(broker) / 2,
            }
        }
        tried += wave;
    }
    // Kafka closes a connection beyond `max.connections.per.ip` at once, but lets one beyond
    // `max.connections` wait. Other brokers close both kinds, so the cluster's settings decide if
    // they are visible.
    let is_per_address =
        !open.is_empty() && !has_timed_out && defaults.limits_addresses != Some(false);
    Ok(ConnectionLimit { broker: broker.endpoint.id, answered: open.len() as u32, is_per_address })
}
