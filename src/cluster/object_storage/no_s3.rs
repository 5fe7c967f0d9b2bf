//! Refuses `s3://` buckets in a build without the Cargo feature `s3`.

use std::sync::Arc;

use object_store::ObjectStore;

use super::StoreError;
use crate::kafka::types::BucketUrl;

pub(super) struct Environment;

impl Environment {
    pub(super) fn from_env() -> Environment {
        Environment
    }
}

pub(super) fn open(_: Environment, url: &BucketUrl) -> Result<Arc<dyn ObjectStore>, StoreError> {
    Err(StoreError::Failed(format!(
        "{url}: this build lacks the Cargo feature `s3`: use a folder, or build with `--features s3`"
    )))
}

pub(super) async fn check(environment: Environment, url: &BucketUrl) -> Result<(), StoreError> {
    open(environment, url).map(drop)
}

pub(super) fn reason(error: &object_store::Error) -> String {
    error.to_string()
}
