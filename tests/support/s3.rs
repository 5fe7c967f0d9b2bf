//! An S3-compatible service in the test's own process: one bucket, in memory. Signatures are checked;
//! what is asked to be created only is, however many ask at once.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::TryStreamExt;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::dto::*;
use s3s::service::S3ServiceBuilder;
use s3s::{Body, S3, S3Request, S3Response, S3Result, s3_error};

pub const BUCKET: &str = "wal";
/// Lists an object under any prefix; every PUT and DELETE is refused with 403.
pub const READ_ONLY_BUCKET: &str = "read-only";
pub const KEY_ID: &str = "somebody";
pub const SECRET: &str = "a secret of the tests";

/// By name.
type Objects = Arc<Mutex<BTreeMap<String, Bytes>>>;

/// How many of the next requests of each kind get the error SlowDown.
#[derive(Default)]
pub struct Refusals {
    pub listings: u32,
    /// Whole bulk deletions, which get status 503.
    pub deletions: u32,
    /// Single keys of a bulk deletion, whose response has status 200.
    pub keys: u32,
}

struct Shelf(Objects, Arc<Mutex<Refusals>>);

impl Shelf {
    /// Returns whether a refusal of this `kind` is due, and uses it up.
    fn refuses(&self, kind: fn(&mut Refusals) -> &mut u32) -> bool {
        let mut refusals = self.1.lock().expect("nobody panicked");
        let left = kind(&mut refusals);
        std::mem::replace(left, left.saturating_sub(1)) > 0
    }

    /// Does something with the objects of a bucket.
    fn of<T>(
        &self,
        bucket: &str,
        act: impl FnOnce(&mut BTreeMap<String, Bytes>) -> S3Result<T>,
    ) -> S3Result<S3Response<T>> {
        if bucket == READ_ONLY_BUCKET {
            return Err(s3_error!(AccessDenied));
        }
        if bucket != BUCKET {
            return Err(s3_error!(NoSuchBucket));
        }
        act(&mut self.0.lock().expect("nobody panicked")).map(S3Response::new)
    }
}

#[async_trait::async_trait]
impl S3 for Shelf {
    async fn put_object(
        &self,
        request: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        let PutObjectInput { bucket, key, body, if_none_match, .. } = request.input;
        let chunks = body.ok_or(s3_error!(IncompleteBody))?.try_collect::<Vec<Bytes>>().await;
        let object = chunks.map_err(|_| s3_error!(IncompleteBody))?.concat();
        self.of(&bucket, |objects| {
            if if_none_match.as_deref() == Some("*") && objects.contains_key(&key) {
                return Err(s3_error!(PreconditionFailed));
            }
            objects.insert(key, object.into());
            Ok(PutObjectOutput { e_tag: Some("\"1\"".to_owned()), ..Default::default() })
        })
    }

    async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        let GetObjectInput { bucket, key, range, .. } = request.input;
        self.of(&bucket, |objects| {
            let object = objects.get(&key).ok_or(s3_error!(NoSuchKey))?;
            let length = object.len() as u64;
            let part = range.map(|range| range.check(length)).transpose()?;
            let content_range =
                part.as_ref().map(|it| format!("bytes {}-{}/{length}", it.start, it.end - 1));
            let part = part.map_or(0..object.len(), |it| it.start as usize..it.end as usize);
            Ok(GetObjectOutput {
                content_length: Some(part.len() as i64),
                content_range,
                body: Some(Body::from(object.slice(part)).into()),
                e_tag: Some("\"1\"".to_owned()),
                last_modified: Some(SystemTime::now().into()),
                ..Default::default()
            })
        })
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        let HeadObjectInput { bucket, key, .. } = request.input;
        self.of(&bucket, |objects| {
            let object = objects.get(&key).ok_or(s3_error!(NoSuchKey))?;
            Ok(HeadObjectOutput {
                content_length: Some(object.len() as i64),
                e_tag: Some("\"1\"".to_owned()),
                last_modified: Some(SystemTime::now().into()),
                ..Default::default()
            })
        })
    }

    async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        let DeleteObjectInput { bucket, key, .. } = request.input;
        self.of(&bucket, |objects| {
            objects.remove(&key);
            Ok(DeleteObjectOutput::default())
        })
    }

    async fn delete_objects(
        &self,
        request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let DeleteObjectsInput { bucket, delete, .. } = request.input;
        if self.refuses(|left| &mut left.deletions) {
            return Err(s3_error!(SlowDown));
        }
        self.of(&bucket, |objects| {
            let (mut deleted, mut errors) = (Vec::new(), Vec::new());
            for ObjectIdentifier { key, .. } in delete.objects {
                if self.refuses(|left| &mut left.keys) {
                    let [code, message] = ["SlowDown", "later"].map(|text| Some(text.to_owned()));
                    errors.push(Error { code, key: Some(key), message, version_id: None });
                } else {
                    objects.remove(&key);
                    deleted.push(DeletedObject { key: Some(key), ..Default::default() });
                }
            }
            let (deleted, errors) = (Some(deleted), Some(errors));
            Ok(DeleteObjectsOutput { deleted, errors, ..Default::default() })
        })
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let ListObjectsV2Input { bucket, prefix, .. } = request.input;
        if self.refuses(|left| &mut left.listings) {
            return Err(s3_error!(SlowDown));
        }
        let list = |objects: &mut BTreeMap<String, Bytes>| {
            let begins = |key: &str| prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix));
            let listed =
                objects.iter().filter(|(key, _)| begins(key)).map(|(key, object)| Object {
                    key: Some(key.clone()),
                    size: Some(object.len() as i64),
                    e_tag: Some("\"1\"".to_owned()),
                    last_modified: Some(SystemTime::now().into()),
                    ..Default::default()
                });
            Ok(ListObjectsV2Output {
                contents: Some(listed.collect()),
                is_truncated: Some(false),
                ..Default::default()
            })
        };
        if bucket == READ_ONLY_BUCKET {
            let key = format!("{}object", prefix.as_deref().unwrap_or_default());
            return list(&mut [(key, Bytes::new())].into()).map(S3Response::new);
        }
        self.of(&bucket, list)
    }
}

/// Serves until the process ends.
pub struct Service {
    pub address: SocketAddr,
    objects: Objects,
    refusals: Arc<Mutex<Refusals>>,
}

impl Service {
    pub fn start() -> Service {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("a socket");
        let address = listener.local_addr().expect("an address");
        let objects = Objects::default();
        let refusals = Arc::<Mutex<Refusals>>::default();
        let mut builder = S3ServiceBuilder::new(Shelf(objects.clone(), refusals.clone()));
        builder.set_auth(SimpleAuth::from_single(KEY_ID, SECRET));
        let service = builder.build().into_shared();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("an event loop").block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
                while let Ok((stream, _)) = listener.accept().await {
                    let serving = http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service.clone());
                    tokio::spawn(serving);
                }
            });
        });
        Service { address, objects, refusals }
    }

    /// Replaces the refusals that are due.
    pub fn refuse(&self, refusals: Refusals) {
        *self.refusals.lock().expect("nobody panicked") = refusals;
    }

    /// A bucket there, such as [`BUCKET`].
    pub fn url(&self, bucket: &str) -> String {
        format!("s3://{bucket}/tests?endpoint=http://{}", self.address)
    }

    /// The names of all objects.
    pub fn keys(&self) -> Vec<String> {
        self.objects.lock().expect("nobody panicked").keys().cloned().collect()
    }
}
