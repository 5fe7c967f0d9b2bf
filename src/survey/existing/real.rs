//! A running cluster, reached over the network.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::connections::ConnectionLimit;
use super::guard::SpaceGuard;
use super::harm::Sign;
use super::target::Plan;
use super::watcher::{OtherTopics, WatchedLoad, Watcher, answer_timeout, knock};
use super::{DriveError, Loaded, Remote};
use crate::analysis::results::schema::{INTERRUPTED, RunResult};
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::live::Live;
use crate::harness::runner::run::{self, RunError, Settings};
use crate::harness::runner::subject::{self, Subject, TopicWishes};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::{Inspection, LiveBroker, in_parallel};
use crate::load::client::run_topics::{Deletion, RunTopics, TopicAdmin, request_deletion};
use crate::survey::capacity::End;

const TIMEOUT: Duration = Duration::from_secs(5);
/// Connections are opened in waves that double up to this size. A Kafka listener queues only 50.
const WAVE_MAX: usize = 16;

/// How the command wants its loads run and shown.
#[derive(Clone)]
pub(crate) struct Conduct<'a> {
    pub(crate) topics: RunTopics,
    pub(crate) keeps_topics: bool,
    /// Whether a verdict's load ends at a sign that other clients suffer.
    pub(crate) is_in_use: bool,
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) say: &'a dyn Fn(&str),
    pub(crate) show: &'a dyn Fn(&Workload) -> Result<Live, DriveError>,
}

pub(crate) struct RealCluster<'a> {
    conduct: Conduct<'a>,
    access: Access,
    found: Inspection,
    /// It ends the names of the first load's topics.
    pub(crate) run_id: String,
    started: Instant,
    /// Kafka frees a deleted topic's files only after a delay, so one guard watches all loads.
    guard: OnceCell<SpaceGuard>,
    others: Option<Arc<OtherTopics>>,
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
        let run_id = Uuid::new_v4().to_string();
        let found = Inspection::read(&access, servers, &conduct.topics.validated_name(&run_id))?;
        let watches_topics = conduct.is_in_use && found.topics.is_some();
        let others = watches_topics.then(|| Arc::new(OtherTopics::new(conduct.topics.prefix())));
        Ok(RealCluster {
            conduct,
            access,
            found,
            run_id,
            started: Instant::now(),
            guard: OnceCell::new(),
            others,
            last: RefCell::default(),
        })
    }

    /// Why the loads were ended to keep free space, if they were.
    pub(crate) fn lack_of_space(&self) -> Option<String> {
        self.guard.get()?.reason()
    }

    fn guard(&self, plan: &Plan) -> Result<&SpaceGuard, RunError> {
        if let Some(guard) = self.guard.get() {
            return Ok(guard);
        }
        let stop = Arc::clone(&self.conduct.stop);
        let guard = SpaceGuard::start(&self.access, &self.found.brokers, &plan.volumes, stop)
            .map_err(RunError::Thread)?;
        Ok(self.guard.get_or_init(|| guard))
    }

    fn watch(&self, plan: &Plan, gauges: &Arc<LoadGauges>) -> Result<Option<Watcher>, RunError> {
        let (Some(method), true) = (plan.unbroken, self.conduct.is_in_use) else { return Ok(None) };
        let matrix = &plan.workload.matrix;
        let load = WatchedLoad {
            gauges: Arc::clone(gauges),
            records_per_s: matrix.pacings[0].rate_per_s().unwrap_or(1) as f64,
            partitions: matrix.partitions[0],
            allowed_s: method.p99_limit.unwrap_or(plan.workload.load.linger).as_secs_f64(),
            others: self.others.clone(),
        };
        Watcher::start(&self.access, &self.found.brokers, load).map(Some).map_err(RunError::Thread)
    }

    /// A run id names its topics, so the id of the last load selects the topic that it left.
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

    /// Every address at which the cluster responded, separated by commas.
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

    fn count_connections(&self, wanted: u32) -> Result<Option<ConnectionLimit>, ClientError> {
        let access = &self.access;
        let counts = in_parallel(Vec::from_iter(&self.found.brokers), |broker| {
            count_connections(broker, access, wanted as usize)
        })?;
        let counts: Vec<ConnectionLimit> = counts.into_iter().collect::<Result<_, _>>()?;
        Ok(counts.into_iter().filter(|it| it.answered < wanted).min_by_key(|it| it.answered))
    }

    fn trouble(&self) -> Option<Sign> {
        let access = &self.access;
        let endpoints = Vec::from_iter(self.found.brokers.iter().map(|broker| &broker.endpoint));
        let silent = in_parallel(endpoints.clone(), |it| {
            knock(it, access, TIMEOUT).is_err().then_some(it.id)
        });
        if let Some(broker) = silent.ok()?.into_iter().flatten().next() {
            return Some(Sign::Silent { broker });
        }
        // A broker that has just returned responds before it may lead again.
        let mut client = Client::bootstrap(access, &self.servers(), TIMEOUT).ok()?;
        let listed = client.endpoints().ok()?;
        if let Some(fenced) = endpoints.iter().find(|it| listed.iter().all(|live| live.id != it.id))
        {
            return Some(Sign::Silent { broker: fenced.id });
        }
        let partitions = self.others.as_ref()?.shrunken(&mut client).ok()?;
        (partitions > 0).then_some(Sign::UnderReplicated { partitions })
    }

    fn load(&self, plan: Plan) -> Result<Loaded, DriveError> {
        let guard = self.guard(&plan)?;
        let live = (self.conduct.show)(&plan.workload)?;
        let gauges = Arc::new(LoadGauges::new(plan.workload.matrix.partitions[0]));
        let watcher = self.watch(&plan, &gauges)?;
        let Plan { workload, unbroken, mut external, .. } = plan;
        external.load.write_limit = Some(guard.limit());
        external.load.gauges = unbroken.map(|_| Arc::clone(&gauges));
        let run_id = self.next_run_id(&mut external);
        let subject = Subject::External(external.bootstrap(), self.access.clone());
        let settings = Settings { workload, subject, run_id: run_id.clone() };

        let outcome = run::run_on(
            &settings,
            Some(&external),
            unbroken,
            &self.conduct.stop,
            &mut live.progress(),
        );
        let stop = watcher.and_then(Watcher::finish);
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
        if let Some(reason) = guard.reason() {
            explain_stop(&mut result, &reason);
        }
        Ok(Loaded { result, stop })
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

fn count_connections(
    broker: &LiveBroker,
    access: &Access,
    wanted: usize,
) -> Result<ConnectionLimit, ClientError> {
    let mut open = Vec::new();
    let mut tried = 0;
    while open.len() == tried && tried < wanted {
        let wave = tried.clamp(1, WAVE_MAX).min(wanted - tried);
        let outcomes = in_parallel(vec![(); wave], |()| {
            knock(&broker.endpoint, access, answer_timeout(broker))
        })?;
        open.extend(outcomes.into_iter().flatten());
        tried += wave;
    }
    Ok(ConnectionLimit { broker: broker.endpoint.id, answered: open.len() as u32 })
}

/// Gives `reason` wherever `result` says that the user interrupted it.
fn explain_stop(result: &mut RunResult, reason: &str) {
    let mut reasons = vec![&mut result.status_reason];
    for cell in &mut result.cells {
        reasons.push(&mut cell.status_reason);
        reasons.extend(cell.repeats.iter_mut().map(|repeat| &mut repeat.status_reason));
    }
    for text in reasons.into_iter().flatten() {
        *text = text.replace(INTERRUPTED, reason);
    }
}
