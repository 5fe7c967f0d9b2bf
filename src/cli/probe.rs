//! `ackmark probe`: describes the disk behind a directory, and measures the lowest latency of a
//! durable write on it.

use std::io::{self, IsTerminal};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::config::units::{self, Scalar, duration_from_str, show_duration};
use crate::harness::machine::probe::{self, Settings};

use super::exit::{Exit, Failure};

/// The allowed range of `--size`, in bytes.
const WRITE_BYTES: RangeInclusive<u64> = 1..=1 << 20;
/// The allowed range of `--duration`.
const ROW_DURATIONS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(3600);

/// Measure the latency of synced appends and overwrites on a disk, and describe the host
#[derive(Debug, Args)]
pub struct ProbeArguments {
    /// A directory on the disk to measure
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Size of each write, 1B to 1MiB; 4k means 4KiB. The O_DIRECT modes round it up to whole blocks [default: 4KiB
    /// and 64KiB]
    #[arg(long, value_name = "SIZE", value_parser = write_bytes)]
    size: Option<usize>,
    /// Time for which each write pattern (one row of the output) is measured, 100ms to 1h [default:
    /// appends and overwrites run until they have the 1,000 writes that a p99 needs, but at most
    /// 10s, or 30s for the first row; sequential rows write 192MiB]
    #[arg(long, value_name = "TIME", value_parser = row_duration)]
    duration: Option<Duration>,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
    /// Also run each write pattern through fio, interleaved, and print the ratio of the two
    /// latencies; needs fio
    #[arg(long)]
    with_fio: bool,
}

/// Runs `ackmark probe`.
pub fn run(arguments: &ProbeArguments) -> Result<Exit, Failure> {
    let directory = super::directories::prepare_data("DIR", &arguments.directory)?;
    super::signals::exit_without_scratch()?;
    let settings = Settings {
        with_fio: arguments.with_fio,
        write_bytes: arguments.size,
        row_duration: arguments.duration,
    };
    if io::stderr().is_terminal() {
        let longest = show_duration(settings.planned_duration());
        super::say(&format!("measuring the disk, for up to about {longest}"));
    }
    let probe =
        super::signals::giving_way(&directory, || probe::probe(&directory, settings, &super::say))?
            .map_err(|error| Failure::usage(&error))?;
    let text = if arguments.json { format!("{:#}\n", probe.to_json()) } else { probe.to_text() };
    super::print(&text)?;
    Ok(Exit::Done)
}

/// Parses a size. A bare `k` or `m` is binary, as in fio and dd.
fn write_bytes(text: &str) -> Result<usize, String> {
    let mut text = text.trim().to_ascii_lowercase();
    if text.ends_with(['k', 'm']) {
        text += "ib";
    }
    let bytes = units::size_in(WRITE_BYTES)(&Scalar::Text(text));
    bytes.map(|bytes| bytes as usize).map_err(|allowed| format!("the size of one write {allowed}"))
}

fn row_duration(text: &str) -> Result<Duration, String> {
    let duration = duration_from_str(text)?;
    let [shortest, longest] = [*ROW_DURATIONS.start(), *ROW_DURATIONS.end()].map(show_duration);
    match ROW_DURATIONS.contains(&duration) {
        true => Ok(duration),
        false => Err(format!("must be {shortest} to {longest}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_fio_reads_them_unless_the_unit_is_spelled_out() {
        let sizes = ["2300", "4k", "4K", "4KiB", "4KB", "1m", "1B"].map(write_bytes);
        assert_eq!(sizes, [2_300, 4_096, 4_096, 4_096, 4_000, 1 << 20, 1].map(Ok));
    }
}
