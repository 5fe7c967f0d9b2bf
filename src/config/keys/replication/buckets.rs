//! Parses `cluster.buckets`, the location of a cluster's object store.

use serde_json::{Value, json};

use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::Values;
use crate::kafka::types::BucketUrl;

/// Parses a bucket URL. An empty value selects local folders.
pub struct BucketUrls;

impl Values for BucketUrls {
    type Value = Option<BucketUrl>;

    fn read(&self, written: &Scalar) -> Result<Option<BucketUrl>, String> {
        let text = units::text(written)?;
        if text.is_empty() { Ok(None) } else { BucketUrl::read(&text).map(Some) }
    }

    fn write(&self, value: &Option<BucketUrl>) -> Scalar {
        Scalar::Text(value.as_ref().map_or_else(String::new, BucketUrl::to_string))
    }

    fn schema(&self) -> Value {
        json!({ "type": "string", "pattern": "^(s3://.+)?$" })
    }

    fn allowed(&self) -> String {
        "`s3://BUCKET/PREFIX?endpoint=URL&region=NAME`, of which all but the bucket may be left out; \
         empty for folders"
            .to_owned()
    }
}
