//! Error codes that [`ErrorCode`] has no variant for. The enum is public and exhaustive, so a new
//! variant would break programs that match on it.

use crate::kafka::types::ErrorCode;

impl ErrorCode {
    pub(crate) const GROUP_SUBSCRIBED_TO_TOPIC: ErrorCode = ErrorCode::Other(86);
    pub(crate) const UNRELEASED_INSTANCE_ID: ErrorCode = ErrorCode::Other(111);
    pub(crate) const UNSUPPORTED_ASSIGNOR: ErrorCode = ErrorCode::Other(112);
    pub(crate) const INVALID_REGULAR_EXPRESSION: ErrorCode = ErrorCode::Other(128);
}
