//! Values of the storage keys in `[cluster]`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::config::keys::units::Scalar;
use crate::config::keys::values::{Bytes, Values, bytes, time};
use crate::kafka::types::Preparation;

/// The choices for `segment_preparation`. `None` stands for each durability mode's own default.
pub(super) const PREPARATIONS: [(&str, Option<Preparation>); 5] = [
    ("by-mode", None),
    ("zero-fill", Some(Preparation::ZeroFill)),
    ("fallocate", Some(Preparation::Fallocate)),
    ("growing", Some(Preparation::Growing)),
    ("recycle", Some(Preparation::Recycle)),
];

/// Parses a size, or -1 for no limit, as in Kafka.
pub(super) struct SizeLimit;

const SIZES: Bytes<u64> = bytes(1 << 20..=1 << 50);

impl Values for SizeLimit {
    type Value = Option<u64>;

    fn read(&self, written: &Scalar) -> Result<Option<u64>, String> {
        if matches!(written, Scalar::Integer(-1)) {
            return Ok(None);
        }
        SIZES.read(written).map(Some).map_err(|problem| format!("{problem}, or -1 for no limit"))
    }

    fn write(&self, value: &Option<u64>) -> Scalar {
        value.map_or(Scalar::Integer(-1), |bytes| SIZES.write(&bytes))
    }

    fn schema(&self) -> Value {
        json!({ "anyOf": [{ "enum": [-1] }, SIZES.schema()] })
    }

    fn allowed(&self) -> String {
        format!("{}, or -1", SIZES.allowed())
    }

    fn described(&self, value: &Option<u64>) -> Value {
        value.map_or(json!(-1), Value::from)
    }
}

/// Parses a duration in whole milliseconds, or -1 for no limit, as in Kafka.
pub(super) struct TimeLimit;

impl Values for TimeLimit {
    type Value = Option<Duration>;

    fn read(&self, written: &Scalar) -> Result<Option<Duration>, String> {
        if matches!(written, Scalar::Integer(-1)) {
            return Ok(None);
        }
        let problem = match time().read(written) {
            Ok(limit) if limit.subsec_nanos().is_multiple_of(1_000_000) => return Ok(Some(limit)),
            Ok(_) => "must be whole milliseconds".to_owned(),
            Err(problem) => problem,
        };
        Err(format!("{problem}, or -1 for no limit"))
    }

    fn write(&self, value: &Option<Duration>) -> Scalar {
        value.map_or(Scalar::Integer(-1), |limit| time().write(&limit))
    }

    fn schema(&self) -> Value {
        json!({ "anyOf": [{ "enum": [-1] }, time().schema()] })
    }

    fn allowed(&self) -> String {
        "whole milliseconds, or -1".to_owned()
    }
}
