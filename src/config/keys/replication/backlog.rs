//! Values of the backlog keys in `[load]`.

use serde_json::{Value, json};

use crate::config::keys::units::Scalar;
use crate::config::keys::values::Values;

/// Parses `backlog_pace`: a multiple of the producers' rate, or `None` for no limit.
pub(super) struct Pace;

const UNPACED: &str = "unpaced";
const PACE_MAX: f64 = 1000.0;

impl Values for Pace {
    type Value = Option<f64>;

    fn read(&self, written: &Scalar) -> Result<Option<f64>, String> {
        let factor = match written {
            Scalar::Text(text) if text.eq_ignore_ascii_case(UNPACED) => return Ok(None),
            Scalar::Text(text) => text.strip_suffix('x').unwrap_or(text).trim().parse().ok(),
            Scalar::Integer(factor) => Some(*factor as f64),
            Scalar::Float(factor) => Some(*factor),
            Scalar::Boolean(_) => None,
        };
        factor.filter(|factor| *factor > 1.0 && *factor <= PACE_MAX).map(Some).ok_or_else(|| {
            format!(
                "must be \"{UNPACED}\", or a factor above 1 and up to {PACE_MAX}, such as \"2x\""
            )
        })
    }

    fn write(&self, value: &Option<f64>) -> Scalar {
        Scalar::Text(value.map_or(UNPACED.to_owned(), |factor| format!("{factor}x")))
    }

    fn schema(&self) -> Value {
        json!({ "anyOf": [
            { "type": "string", "pattern": "^(unpaced|[0-9.]+x)$" },
            { "type": "number", "exclusiveMinimum": 1, "maximum": PACE_MAX },
        ] })
    }

    fn allowed(&self) -> String {
        format!("`{UNPACED}`, or above `1x`")
    }
}
