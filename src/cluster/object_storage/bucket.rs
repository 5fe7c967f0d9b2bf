//! A client for one bucket, in a folder or at an S3 service. Objects are written once and read by
//! byte range.

use std::fs::DirEntry;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};

use super::object::{Life, root};
use super::s3::{self, Environment};
use super::{Retries, StoreError};
use crate::kafka::types::{BucketUrl, StorePlace};

/// The zone name that is used in the bucket's location for brokers that have no zone.
const NO_ZONE: &str = "no-zone";
/// The pauses after which [`Bucket::clear`] tries again to delete the objects that remain.
const CLEAR_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(400), Duration::from_millis(1_600)];

/// A client for one bucket.
#[derive(Clone, Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// The bucket's directory, if it is on the local file system.
    folder: Option<PathBuf>,
}

impl Bucket {
    /// Opens the bucket of `zone`. It creates a missing folder, but does not contact an S3 service.
    ///
    /// # Errors
    /// Fails if the folder cannot be created or the S3 configuration is invalid.
    pub fn of_zone(
        place: &StorePlace,
        zone: Option<&str>,
        retries: Retries,
    ) -> Result<Bucket, StoreError> {
        let zone = zone.unwrap_or(NO_ZONE);
        match place {
            StorePlace::Folder(folder) => Bucket::in_folder(&folder.join(zone)),
            StorePlace::S3(url) => {
                Bucket::at_service(Environment::from_env(), &url.of_zone(zone), retries)
            }
        }
    }

    fn at_service(
        environment: Environment,
        url: &BucketUrl,
        retries: Retries,
    ) -> Result<Bucket, StoreError> {
        Ok(Bucket { store: s3::open(environment, url, retries)?, folder: None })
    }

    /// Checks that the bucket of `zone` is accessible, creating a missing folder.
    ///
    /// # Errors
    /// Says why the bucket cannot be used.
    pub async fn check(
        place: &StorePlace,
        zone: Option<&str>,
        retries: Retries,
    ) -> Result<(), StoreError> {
        match place {
            StorePlace::Folder(_) => Bucket::of_zone(place, zone, retries).map(drop),
            StorePlace::S3(url) => {
                let url = url.of_zone(zone.unwrap_or(NO_ZONE));
                s3::check(Environment::from_env(), &url, retries).await
            }
        }
    }

    fn in_folder(folder: &Path) -> Result<Bucket, StoreError> {
        std::fs::create_dir_all(folder).map_err(|error| unusable(folder, &error))?;
        let store = LocalFileSystem::new_with_prefix(folder).map_err(failed)?;
        Ok(Bucket { store: Arc::new(store), folder: Some(folder.to_owned()) })
    }

    /// Creates an object. It also succeeds if the same object exists, because the response to an
    /// earlier attempt may have been lost.
    ///
    /// # Errors
    /// [`StoreError::Taken`] if another object has the key.
    pub async fn put_new(&self, key: &str, object: &[Bytes]) -> Result<(), StoreError> {
        let payload: PutPayload = object.iter().cloned().collect();
        let create = PutOptions::from(PutMode::Create);
        match self.store.put_opts(&Key::from(key), payload, create).await {
            Ok(_) => Ok(()),
            Err(Error::AlreadyExists { .. }) => self.check_own(key, object).await,
            Err(error) => Err(failed(error)),
        }
    }

    /// Checks that `key` holds `object`, by comparing only the first piece. In a WAL object that is
    /// the header, which has the CRC of all the data behind it.
    async fn check_own(&self, key: &str, object: &[Bytes]) -> Result<(), StoreError> {
        let Some(head) = object.first() else { return Ok(()) };
        match self.get_range(key, 0..head.len() as u64).await {
            Ok(found) if found == head => Ok(()),
            Ok(_) => Err(StoreError::Taken(key.to_owned())),
            Err(error) => Err(error),
        }
    }

    /// Reads a byte range of an object. The result is short or empty if the object ends earlier.
    ///
    /// # Errors
    /// There is no such object, or the store fails.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let (key, start) = (Key::from(key), range.start);
        match self.store.get_range(&key, range).await {
            Ok(part) => Ok(part),
            // Backends return different errors for a range beyond the end.
            Err(_) if self.store.head(&key).await.is_ok_and(|object| object.size <= start) => {
                Ok(Bytes::new())
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Deletes an object. A missing object is not an error.
    ///
    /// # Errors
    /// Fails if the store does.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        match self.store.delete(&Key::from(key)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// Deletes the objects that this broker wrote under earlier broker epochs.
    ///
    /// # Errors
    /// The store fails.
    pub async fn sweep(&self, life: &Life) -> Result<(), StoreError> {
        if let Some(folder) = &self.folder {
            return sweep_folder(folder, life);
        }
        let root = root(&life.cluster);
        let listed = Key::from(root.as_str());
        let is_left = |key: &Key| {
            let within = key.as_ref().strip_prefix(listed.as_ref());
            within.is_some_and(|within| life.succeeds(&format!("{root}{within}")))
        };
        let mut keys = self.keys(Some(&listed)).await?;
        keys.retain(is_left);
        self.delete_each(keys).await.map_err(failed)
    }

    /// Deletes all objects.
    ///
    /// # Errors
    /// The store fails.
    pub async fn clear(&self) -> Result<(), StoreError> {
        let mut pauses = CLEAR_PAUSES.into_iter();
        loop {
            // S3 may answer a bulk deletion with status 200 and an error such as SlowDown for some
            // of its keys. The client does not repeat such a request.
            match (self.delete_each(self.keys(None).await?).await, pauses.next()) {
                (Err(Error::Generic { .. }), Some(pause)) => tokio::time::sleep(pause).await,
                (deleted, _) => return deleted.map_err(failed),
            }
        }
    }

    async fn keys(&self, below: Option<&Key>) -> Result<Vec<Key>, StoreError> {
        self.store.list(below).map_ok(|found| found.location).try_collect().await.map_err(failed)
    }

    /// Tries to delete all of `keys`, even after a failure, and returns the first error.
    async fn delete_each(&self, keys: Vec<Key>) -> Result<(), Error> {
        let deleted = self.store.delete_stream(stream::iter(keys.into_iter().map(Ok)).boxed());
        deleted.fold(Ok(()), async |outcome, key| outcome.and(key.map(drop))).await
    }
}

/// Deletes a broker's objects of earlier epochs from a local bucket, as [`Bucket::sweep`] does. It
/// also deletes the temporary files of interrupted PUTs, which listings omit.
fn sweep_folder(folder: &Path, life: &Life) -> Result<(), StoreError> {
    let root = root(&life.cluster);
    for spread in names(&file(folder, &root))? {
        let lives = format!("{root}/{spread}/{}", life.broker);
        for epoch in names(&file(folder, &lives))? {
            let left = format!("{lives}/{epoch}");
            if life.succeeds(&left) {
                let left = file(folder, &left);
                std::fs::remove_dir_all(&left).map_err(|error| unusable(&left, &error))?;
            }
        }
    }
    Ok(())
}

/// Returns the path of the object `key` in the bucket at `folder`.
fn file(folder: &Path, key: &str) -> PathBuf {
    folder.join(Key::from(key).as_ref())
}

/// Returns the names of the entries of `folder`; empty if it does not exist.
fn names(folder: &Path) -> Result<Vec<String>, StoreError> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|error| unusable(folder, &error))?,
    };
    let name = |entry: std::io::Result<DirEntry>| {
        entry.map(|entry| entry.file_name().to_string_lossy().into_owned())
    };
    entries.map(|entry| name(entry).map_err(|error| unusable(folder, &error))).collect()
}

fn unusable(folder: &Path, error: &std::io::Error) -> StoreError {
    StoreError::Failed(format!("{}: {error}", folder.display()))
}

fn failed(error: Error) -> StoreError {
    StoreError::Failed(s3::reason(&error))
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use object_store::memory::InMemory;
    use tokio::task::JoinSet;

    use super::*;
    use crate::cluster::object_storage::object::Origin;
    use crate::kafka::types::{BrokerEpoch, BrokerId};

    fn object(of: u8) -> Vec<Bytes> {
        vec![Bytes::from(vec![of; 10]), Bytes::from_static(b"payload")]
    }

    /// Checks the behaviour that all backends share.
    async fn check(bucket: Bucket) {
        let mut writers = JoinSet::new();
        for of in 0..64 {
            let bucket = bucket.clone();
            writers.spawn(async move { (of, bucket.put_new("a/b", &object(of)).await) });
        }
        let ended = writers.join_all().await;
        let winners: Vec<u8> =
            ended.iter().filter(|(_, result)| result.is_ok()).map(|outcome| outcome.0).collect();
        let [winner] = winners[..] else { panic!("{ended:?}") };
        let taken = StoreError::Taken("a/b".to_owned());
        assert!(
            ended.iter().all(|(of, result)| *of == winner || *result == Err(taken.clone())),
            "{ended:?}"
        );
        assert_eq!(bucket.put_new("a/b", &object(winner)).await, Ok(()), "the same once more");
        assert_eq!(
            bucket.get_range("a/b", 8..12).await.as_deref(),
            Ok(&[winner, winner, b'p', b'a'][..])
        );
        let part = async |range| bucket.get_range("a/b", range).await.map(|part| part.len());
        assert_eq!(part(10..99).await, Ok(7), "it reaches past the end");
        assert_eq!([part(17..18).await, part(20..30).await], [Ok(0), Ok(0)], "it begins there");
        assert!(bucket.get_range("a/c", 0..1).await.is_err());
        assert_eq!(bucket.delete("a/b").await, Ok(()));
        assert!(bucket.get_range("a/b", 0..1).await.is_err());
        assert_eq!(bucket.delete("a/b").await, Ok(()), "it is gone already");

        let printable: String = (' '..='~').collect();
        let keys = [&printable, &printable.replace('%', ""), &printable.to_lowercase()];
        for (of, key) in (0..).zip(keys) {
            assert_eq!(bucket.put_new(key, &object(of)).await, Ok(()), "{key}");
        }
        for (of, key) in (0..).zip(keys) {
            assert_eq!(bucket.get_range(key, 0..1).await.as_deref(), Ok(&[of][..]), "{key}");
            assert_eq!(bucket.delete(key).await, Ok(()));
            assert!(bucket.get_range(key, 0..1).await.is_err(), "{key}");
        }
    }

    /// Checks which objects survive when a restarted broker deletes those of its earlier epochs.
    async fn check_sweep(bucket: Bucket) {
        let cluster = "a #1";
        let life = |broker, epoch| Life {
            cluster: cluster.to_owned(),
            broker: BrokerId(broker),
            broker_epoch: BrokerEpoch(epoch),
        };
        assert_eq!(bucket.sweep(&life(1, 7)).await, Ok(()), "nobody has stored anything");
        let keys = [(1, 5), (1, 6), (1, 7), (2, 5)].map(|(broker, epoch)| {
            let Life { broker, broker_epoch, .. } = life(broker, epoch);
            Origin { broker, broker_epoch, shard: 0, sequence: 0, created_ms: 0 }.key(cluster)
        });
        for key in &keys {
            bucket.put_new(key, &object(0)).await.expect("it is stored");
        }
        // A process that is killed during a PUT leaves such a temporary file.
        let half = bucket.folder.as_ref().map(|folder| {
            let half = format!("{}#1", file(folder, &keys[1]).display());
            std::fs::write(&half, "half").expect("a writable folder");
            half
        });
        let kept = async || {
            let kept = keys.each_ref().map(|key| bucket.get_range(key, 0..1));
            join_all(kept).await.iter().map(Result::is_ok).collect::<Vec<_>>()
        };
        assert_eq!(bucket.sweep(&life(1, 7)).await, Ok(()));
        assert_eq!(kept().await, [false, false, true, true]);
        assert!(half.is_none_or(|half| !Path::new(&half).exists()));
        assert_eq!(bucket.clear().await, Ok(()));
        assert_eq!(kept().await, [false; 4]);
    }

    #[tokio::test]
    async fn a_folder_is_a_bucket() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let bucket = Bucket::in_folder(&folder.path().join("new")).expect("a writable folder");
        check(bucket.clone()).await;
        check_sweep(bucket).await;
    }

    #[tokio::test]
    async fn memory_is_a_bucket() {
        let bucket = Bucket { store: Arc::new(InMemory::new()), folder: None };
        check(bucket.clone()).await;
        check_sweep(bucket).await;
    }

    #[cfg(feature = "s3")]
    #[tokio::test]
    async fn an_s3_compatible_service_has_buckets() {
        use crate::cluster::object_storage::s3_service::{BUCKET, KEY_ID, SECRET, Service};

        let service = Service::start();
        let environment =
            Environment::new().with_access_key_id(KEY_ID).with_secret_access_key(SECRET);
        let url = BucketUrl::read(&service.url(BUCKET)).expect("a good one").of_zone("a");
        let bucket =
            Bucket::at_service(environment, &url, Retries::ByCaller).expect("a good environment");
        check(bucket.clone()).await;
        check_sweep(bucket).await;
        assert!(service.keys().is_empty());
    }

    #[cfg(feature = "s3")]
    #[tokio::test]
    async fn a_bucket_is_cleared_despite_slow_downs_and_a_lasting_refusal_is_reported() {
        use crate::cluster::object_storage::s3_service::{
            BUCKET, KEY_ID, Refusals, SECRET, Service,
        };

        let service = Service::start();
        let environment =
            Environment::new().with_access_key_id(KEY_ID).with_secret_access_key(SECRET);
        let url = BucketUrl::read(&service.url(BUCKET)).expect("a good one").of_zone("a");
        let bucket =
            Bucket::at_service(environment, &url, Retries::ByClient).expect("a good environment");
        for (refusals, left) in [
            (Refusals { listings: 1, deletions: 1, keys: 1 }, 0),
            (Refusals { keys: u32::MAX, ..Refusals::default() }, 2),
        ] {
            for key in ["a", "b"] {
                bucket.put_new(key, &object(0)).await.expect("it is stored");
            }
            service.refuse(refusals);
            assert_eq!((bucket.clear().await.is_ok(), service.keys().len()), (left == 0, left));
        }
    }
}
