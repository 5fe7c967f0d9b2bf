//! The thread that does the object store I/O of all shards of a broker, so that they never block on
//! it. It retries requests and counts traffic and failures.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

use super::bucket::Bucket;
use super::faults::BucketFaults;
use super::profile::Latency;
use super::tier::TIER;
use super::{Answer, Request, Retries, StoreError};
use crate::kafka::types::{Purpose, StorePlace, StoreProfile};
use crate::runtime::measure::delay::{self, OTHER_BUCKETS};
use crate::runtime::measure::threads;
use crate::runtime::measure::traffic::Traffic;

/// The total time allowed for all attempts of one PUT.
const PUT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before the second attempt of a PUT. It doubles with each further attempt.
const PUT_PAUSE: Duration = Duration::from_millis(10);
/// The time allowed for one attempt of a GET.
const GET_TIMEOUT: Duration = Duration::from_millis(500);
/// The number of attempts of a GET before it fails.
const GET_ATTEMPTS: u32 = 3;

/// A [`Request::Get`] with this key reads no object, and succeeds if the bucket is reachable.
pub(crate) const BUCKET_ITSELF: &str = "";

/// The callback that receives an answer.
pub type Reply = Arc<dyn Fn(Answer) + Send + Sync>;

/// The configuration of a broker's buckets.
#[derive(Clone, Debug)]
pub struct Buckets {
    /// The location of the zones' buckets.
    pub place: StorePlace,
    /// The broker's own zone.
    pub zone: Option<String>,
    /// The latency to add to each request.
    pub profile: StoreProfile,
    /// The injected faults.
    pub faults: Arc<BucketFaults>,
}

/// A handle for sending requests to the thread that does a broker's object store I/O.
#[derive(Clone, Debug)]
pub struct Service(UnboundedSender<(Request, Reply)>);

impl Service {
    /// Starts the thread that does the object store I/O; it ends when the last [`Service`] is
    /// dropped.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn start(buckets: Buckets, traffic: Arc<Traffic>) -> io::Result<Service> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (sender, asked) = unbounded_channel();
        let tier_profile = match buckets.profile {
            StoreProfile::None => StoreProfile::None,
            _ => StoreProfile::Standard,
        };
        let store = Arc::new(Store {
            latency: Latency::of(buckets.profile),
            tier_latency: Latency::of(tier_profile),
            buckets,
            traffic,
            open: Mutex::default(),
        });
        threads::start("object store", move || runtime.block_on(serve(store, asked)))?;
        Ok(Service(sender))
    }

    /// Submits `request`. `reply` is called with the answer on the store's thread.
    pub fn ask(&self, request: Request, reply: Reply) {
        // If the thread has ended, the request stays unanswered.
        let _ = self.0.send((request, reply));
    }
}

/// Blocks on an object store operation. This is for checking buckets at start-up, and for emptying
/// them after a benchmark run.
///
/// # Errors
/// Fails if the operation fails or no runtime can be created.
pub fn wait_for<T>(answer: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| StoreError::Failed(error.to_string()))?.block_on(answer)
}

async fn serve(store: Arc<Store>, mut asked: UnboundedReceiver<(Request, Reply)>) {
    while let Some((request, reply)) = asked.recv().await {
        let store = store.clone();
        tokio::spawn(async move { reply(store.answer(request).await) });
    }
}

/// Runs `request`, and if `is_far`, adds the emulated round trip between zones. That delay does not
/// count towards the request's timeout.
async fn at_distance<T>(
    is_far: bool,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    if !is_far {
        return request.await;
    }
    let failed = |error: io::Error| StoreError::Failed(format!("cannot emulate zone_rtt: {error}"));
    delay::cross(OTHER_BUCKETS).await.map_err(failed)?;
    let response = request.await;
    delay::cross(OTHER_BUCKETS).await.map_err(failed)?;
    response
}

struct Store {
    buckets: Buckets,
    latency: Option<Latency>,
    /// The latency added to requests to the slow tier, the bucket that survives the loss of any
    /// zone. It is that of the standard profile even if the zones' buckets use the express profile,
    /// and `None` if they add no latency.
    tier_latency: Option<Latency>,
    traffic: Arc<Traffic>,
    /// The buckets opened so far, by zone.
    open: Mutex<BTreeMap<Option<String>, Bucket>>,
}

impl Store {
    async fn answer(&self, request: Request) -> Answer {
        match request {
            Request::Put { number, zone, key, object } => {
                let put = self.put(zone.as_deref(), &key, &object);
                Answer::Put(number, at_distance(zone != self.buckets.zone, put).await)
            }
            Request::Get { number, zone, key, range } => {
                let mut result = Err(StoreError::Failed("not asked".to_owned()));
                // Without named zones, every read counts as crossing zones: each broker counts as
                // its own zone, and reads only other brokers' objects.
                let is_far = zone.is_none() || zone != self.buckets.zone;
                for _ in 0..GET_ATTEMPTS {
                    let get = self.get_once(zone.as_deref(), &key, range.clone());
                    result = at_distance(is_far, get).await;
                    if result.is_ok() {
                        break;
                    }
                }
                Answer::Got(number, result)
            }
            Request::Delete { number, key } => {
                let deleted =
                    async { self.bucket(self.buckets.zone.as_deref()).await?.delete(&key).await };
                Answer::Deleted(number, deleted.await)
            }
            Request::Sweep(life) => {
                let zone = self.buckets.zone.as_deref();
                let swept = async { self.bucket(zone).await?.sweep(&life).await };
                Answer::Swept(swept.await)
            }
        }
    }

    /// Retries a PUT with exponential backoff until it succeeds, finds its key taken or times out.
    async fn put(&self, zone: Option<&str>, key: &str, object: &[Bytes]) -> Result<(), StoreError> {
        let mut last = "no attempt finished".to_owned();
        let attempts = async {
            let mut pause = PUT_PAUSE;
            loop {
                match self.put_once(zone, key, object).await {
                    Err(StoreError::Failed(why)) => last = why,
                    ended => return ended,
                }
                sleep(pause).await;
                pause *= 2;
            }
        };
        let ended = timeout(PUT_TIMEOUT, attempts).await;
        ended.unwrap_or_else(|_| {
            let why = format!("{key}: not stored within {PUT_TIMEOUT:?}: {last}");
            self.traffic.store.failed(format!("PUT: not stored within {PUT_TIMEOUT:?}: {last}"));
            Err(StoreError::Failed(why))
        })
    }

    async fn put_once(
        &self,
        zone: Option<&str>,
        key: &str,
        object: &[Bytes],
    ) -> Result<(), StoreError> {
        let bytes = object.iter().map(Bytes::len).sum();
        if let Some(latency) = self.latency_of(zone) {
            sleep(latency.put()).await;
        }
        let result = async { self.bucket(zone).await?.put_new(key, object).await }.await;
        match &result {
            Ok(()) => self.traffic.with(zone).sent(Purpose::Put, bytes),
            Err(error) => self.traffic.store.failed(format!("PUT: {error}")),
        }
        result
    }

    async fn get_once(
        &self,
        zone: Option<&str>,
        key: &str,
        range: std::ops::Range<u64>,
    ) -> Result<Bytes, StoreError> {
        let attempt = async {
            if let Some(latency) = self.latency_of(zone) {
                sleep(latency.get()).await;
            }
            if key == BUCKET_ITSELF {
                return self.check(zone).await.map(|()| Bytes::new());
            }
            self.bucket(zone).await?.get_range(key, range).await
        };
        let late = || StoreError::Failed(format!("{key}: not read within {GET_TIMEOUT:?}"));
        let result = timeout(GET_TIMEOUT, attempt).await.unwrap_or_else(|_| Err(late()));
        let bytes = result.as_ref().map_or(0, Bytes::len);
        self.traffic.with(zone).received(Purpose::Get, bytes);
        result.inspect_err(|error| self.traffic.store.failed(format!("GET: {error}")))
    }

    async fn check(&self, zone: Option<&str>) -> Result<(), StoreError> {
        self.buckets.faults.meet(zone).await?;
        match (&self.buckets.place, zone) {
            // `Bucket::check` would create a missing folder.
            (StorePlace::Folder(folder), Some(zone)) if !folder.join(zone).is_dir() => {
                Err(StoreError::Failed(format!("{}: no such folder", folder.join(zone).display())))
            }
            (place, _) => Bucket::check(place, zone, Retries::ByCaller).await,
        }
    }

    fn latency_of(&self, zone: Option<&str>) -> Option<&Latency> {
        if zone == Some(TIER) { self.tier_latency.as_ref() } else { self.latency.as_ref() }
    }

    async fn bucket(&self, zone: Option<&str>) -> Result<Bucket, StoreError> {
        self.buckets.faults.meet(zone).await?;
        let name = zone.map(str::to_owned);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(bucket) = open.get(&name) {
            return Ok(bucket.clone());
        }
        let bucket = Bucket::of_zone(&self.buckets.place, zone, Retries::ByCaller)?;
        open.insert(name, bucket.clone());
        Ok(bucket)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn what_one_broker_stores_another_reads_and_both_are_counted() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let start = |zone: &str| {
            let buckets = Buckets {
                place: StorePlace::Folder(folder.path().to_owned()),
                zone: Some(zone.to_owned()),
                profile: StoreProfile::None,
                faults: Arc::default(),
            };
            let traffic: Arc<Traffic> = Arc::default();
            (Service::start(buckets, traffic.clone()).expect("a thread"), traffic)
        };
        let (sender, answers) = mpsc::channel();
        let reply: Reply = Arc::new(move |answer| drop(sender.send(answer)));
        let ((leader, written), (follower, read)) = (start("a"), start("b"));
        let object = vec![Bytes::from_static(b"head"), Bytes::from_static(b"slice")];
        let (zone, key) = (Some("a".to_owned()), "k".to_owned());
        leader.ask(Request::Put { number: 7, zone, key, object }, reply.clone());
        assert!(matches!(answers.recv(), Ok(Answer::Put(7, Ok(())))));
        let get = |key: &str, number| Request::Get {
            number,
            zone: Some("a".to_owned()),
            key: key.to_owned(),
            range: 4..9,
        };
        follower.ask(get("k", 8), reply.clone());
        let Ok(Answer::Got(8, Ok(slice))) = answers.recv() else { panic!("not read") };
        assert_eq!(slice, &b"slice"[..]);
        follower.ask(get("other", 9), reply);
        assert!(matches!(answers.recv(), Ok(Answer::Got(9, Err(_)))));
        let [put] = &written.exchanges()[..] else { panic!("{written:?}") };
        assert_eq!((put.zone.as_deref(), put.sent.messages, put.sent.bytes), (Some("a"), 1, 9));
        let [got] = &read.exchanges()[..] else { panic!("{read:?}") };
        assert_eq!((got.zone.as_deref(), got.received.bytes), (Some("a"), 5));
        assert_eq!(got.received.messages, 1 + u64::from(GET_ATTEMPTS), "failed ones cost too");

        let is_reachable = || {
            let (sender, answers) = mpsc::channel();
            follower.ask(get(BUCKET_ITSELF, 10), Arc::new(move |answer| drop(sender.send(answer))));
            matches!(answers.recv(), Ok(Answer::Got(10, Ok(_))))
        };
        assert!(is_reachable());
        std::fs::remove_dir_all(folder.path().join("a")).expect("removed");
        assert!(!is_reachable());
    }
}
