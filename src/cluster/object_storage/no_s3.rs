//! Refuses `s3://` buckets in a build without the Cargo feature `s3`.

use std::sync::Arc;

use object_store::ObjectStore;

use super::{Retries, StoreError};
use crate::kafka::types::BucketUrl;

pub(super) struct Environment;

impl Environment {
    pub(super) fn from_env() -> Environment {
        Environment
    }
}

pub(super) fn open(
    _: Environment,
    url: &BucketUrl,
    _: Retries,
) -> Result<Arc<dyn ObjectStore>, StoreError> {
    Err(StoreError::Failed(format!(
        "{url}: this build lacks the Cargo feature `s3`: use a folder, or build with `--features s3`"
    )))
}

pub(super) async fn check(
    environment: Environment,
    url: &BucketUrl,
    retries: Retries,
) -> Result<(), StoreError> {
    open(environment, url, retries).map(drop)
}

pub(super) fn reason(error: &object_store::Error) -> String {
    error.to_string()
}
