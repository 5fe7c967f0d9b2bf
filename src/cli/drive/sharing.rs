//! The flags with which several `ackmark drive` processes, usually on different machines, each send
//! a share of one load.

use chrono::DateTime;
use clap::Args;

use crate::studies::drive::shares::{SHARES_MAX, Share};

#[derive(Debug, Args)]
#[command(next_help_heading = "Several machines")]
pub(super) struct ShareFlags {
    /// Send share I of a load that N processes send together, counting from 0. Each share gets 1/N
    /// of the fixed --need, of the producers and of --max-write. Give all shares the same other
    /// flags, and pass their result folders to `ackmark report`
    #[arg(long, value_name = "I/N", value_parser = position, allow_hyphen_values = true)]
    #[arg(requires_all = ["need", "start_at"])]
    share: Option<(u32, u32)>,
    /// Time at which all shares begin their warm-up, in RFC 3339 format, such as
    /// 2030-01-31T12:00:00Z. A share that is not ready by then sends nothing
    #[arg(long, value_name = "TIME", value_parser = unix_ms, requires = "share")]
    start_at: Option<u64>,
}

impl ShareFlags {
    pub(super) fn share(&self) -> Option<Share> {
        let (index, count) = self.share?;
        Some(Share { index, count, start_at_ms: self.start_at? })
    }
}

fn position(text: &str) -> Result<(u32, u32), String> {
    let pair =
        text.split_once('/').and_then(|(index, count)| index.parse().ok().zip(count.parse().ok()));
    pair.filter(|(index, count)| index < count && *count <= SHARES_MAX).ok_or_else(|| {
        format!("must be I/N with N from 1 to {SHARES_MAX} and I from 0 to N-1, such as 0/3")
    })
}

fn unix_ms(text: &str) -> Result<u64, String> {
    let time = DateTime::parse_from_rfc3339(text).ok();
    time.and_then(|time| time.timestamp_millis().try_into().ok()).ok_or_else(|| {
        "must be a time from 1970 on in RFC 3339, with its zone, such as 2030-01-31T12:00:00Z"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_count_from_zero() {
        assert_eq!([position("0/1"), position("2/3")], [Ok((0, 1)), Ok((2, 3))]);
        for text in ["3/3", "0/0", "-1/3", "1", "/3", "1/2/3", "0/1001", "$(INDEX)/3"] {
            assert!(position(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_start_is_the_same_in_every_zone_and_needs_one() {
        for text in ["1970-01-02T00:00:00.5Z", "1970-01-02 05:30:00.500+05:30"] {
            assert_eq!(unix_ms(text), Ok(86_400_500), "{text}");
        }
        for text in ["2030-01-31T12:00:00", "2030-02-30T12:00:00Z", "1969-01-01T00:00:00Z", "now"] {
            assert!(unix_ms(text).is_err(), "{text}");
        }
    }
}
