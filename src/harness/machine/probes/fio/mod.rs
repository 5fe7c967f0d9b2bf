//! Runs the probes' write patterns through `fio`, as a well-known reference.
//!
//! fio records the latency of a write and that of the following fdatasync in separate histograms.
//! Percentiles of their sum are computed as if the two were independent. If slow writes and slow
//! syncs coincide, the true percentile is higher, so a target based on the computed one is never
//! too lenient.

mod output;
#[cfg(test)]
mod tests;

use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Signal, set_parent_process_death_signal};

use crate::kafka::types::{DurabilityMode, Preparation};

use super::scratch::ScratchError;
use crate::harness::machine::filesystem::NotEnoughSpace;

pub use output::{FioResult, parse};

/// One job for fio: sequential writes of equal length, one at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FioPattern {
    /// The file to write. Unless `end` is [`FioEnd::FileGrown`], the file must already hold
    /// `file_bytes` zeros, and fio creates no file or folder.
    pub path: PathBuf,
    /// The durability mode, which determines how fio syncs and which I/O engine it uses: io_uring
    /// for the direct modes, and psync for the buffered ones.
    pub mode: DurabilityMode,
    /// The size of one write, in bytes.
    pub write_bytes: usize,
    /// The file's size in bytes, at which writing wraps around to the start.
    pub file_bytes: u64,
    /// The condition that ends the job.
    pub end: FioEnd,
    /// Writes per second; `None` means unthrottled.
    pub rate_per_second: Option<u32>,
}

/// The condition that ends a fio job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FioEnd {
    /// Overwrites the file repeatedly for this long.
    Time(Duration),
    /// Stops when a new file has grown to its full length, in preallocated space.
    FileGrown,
}

/// An error in running fio or in reading its output.
#[derive(Debug, thiserror::Error)]
pub enum FioError {
    /// fio is not installed.
    #[error("fio is not installed: install it (Debian: apt-get install fio), or leave it out")]
    NotInstalled,
    /// The file that fio should write does not exist.
    #[error("{}: there is no such file for fio to write", path.display())]
    NoFile {
        /// The path of the missing file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The fio process could not be started.
    #[error("fio could not be started")]
    Start(#[source] io::Error),
    /// fio exited with an error.
    #[error("fio failed ({status}) on {}: {message}", path.display())]
    Failed {
        /// The file that fio was to write.
        path: PathBuf,
        /// The exit status of fio.
        status: String,
        /// The end of fio's error output.
        message: String,
    },
    /// The output does not have the format of fio 3.
    #[error("fio's output is not understood: {0}")]
    Output(String),
    /// The scratch folder could not be created.
    #[error(transparent)]
    Scratch(#[from] ScratchError),
    /// There is not enough free space for the files.
    #[error(transparent)]
    Space(#[from] NotEnoughSpace),
}

/// Returns the output of `fio --version`, or `None` if fio is not installed.
pub fn version() -> Option<String> {
    let output = Command::new("fio").arg("--version").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs one job and waits for its result.
///
/// The file's existence is checked first, because fio would create missing parent folders before it
/// fails.
pub fn run(job: &FioPattern) -> Result<FioResult, FioError> {
    if job.end != FioEnd::FileGrown {
        std::fs::metadata(&job.path)
            .map_err(|source| FioError::NoFile { path: job.path.clone(), source })?;
    }
    run_with(job, arguments(job))
}

/// Runs a job that ends with [`FioEnd::FileGrown`] on a file prepared like a segment, for at most
/// `limit`.
pub(crate) fn run_prepared(
    job: &FioPattern,
    preparation: Preparation,
    limit: Duration,
) -> Result<FioResult, FioError> {
    let mut arguments = arguments(job);
    arguments.retain(|argument| !argument.starts_with("--fallocate="));
    let own: &[&str] = match preparation {
        Preparation::ZeroFill => &["--overwrite=1"],
        Preparation::Fallocate | Preparation::Recycle
            if job.mode.is_synced() || job.mode.is_direct() =>
        {
            &["--fallocate=native"]
        }
        Preparation::Fallocate | Preparation::Recycle => &["--fallocate=keep"],
        Preparation::Growing => &["--fallocate=none", "--create_on_open=1"],
    };
    arguments.extend(own.iter().map(|argument| (*argument).to_owned()));
    arguments.push(format!("--runtime={}ms", limit.as_millis().max(1)));
    run_with(job, arguments)
}

fn run_with(job: &FioPattern, arguments: Vec<String>) -> Result<FioResult, FioError> {
    let mut command = Command::new("fio");
    // Make fio exit with this process, so that it does not keep loading the disk after an
    // interrupt.
    //
    // SAFETY: the closure makes one system call, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
    let output = command.args(arguments).output().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => FioError::NotInstalled,
        _ => FioError::Start(error),
    })?;
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() {
        return parse(&stdout);
    }
    let said = stderr.lines().rev().chain(stdout.lines()).find(|line| !line.trim().is_empty());
    Err(FioError::Failed {
        path: job.path.clone(),
        status: output.status.to_string(),
        message: said.unwrap_or("no message").trim().to_owned(),
    })
}

/// Returns fio's I/O engine for the direct modes: `io_uring`, or `psync` if io_uring is denied.
pub(in crate::harness::machine) fn direct_engine() -> &'static str {
    if crate::runtime::engine::uring::is_denied() { "psync" } else { "io_uring" }
}

/// Returns fio's arguments for `job`. `overwrite` and `fallocate=none` stop fio from preparing an
/// existing file again. Times are given in milliseconds, because fio reads a fraction such as 0.9
/// as 0.
fn arguments(job: &FioPattern) -> Vec<String> {
    let mode = job.mode;
    let engine = if mode.is_direct() { direct_engine() } else { "psync" };
    let mut arguments = vec![
        "--name=ackmark".to_owned(),
        format!("--filename={}", escaped(&job.path)),
        format!("--size={}", job.file_bytes),
        format!("--bs={}", job.write_bytes),
        format!("--ioengine={engine}"),
        format!("--direct={}", u8::from(mode.is_direct())),
        "--rw=write".to_owned(),
        "--iodepth=1".to_owned(),
        "--lat_percentiles=1".to_owned(),
        "--output-format=json+".to_owned(),
    ];
    match mode {
        DurabilityMode::Fsync | DurabilityMode::DirectFsync => {
            arguments.push("--fdatasync=1".to_owned());
        }
        DurabilityMode::DirectDsync => arguments.push("--sync=dsync".to_owned()),
        DurabilityMode::PageCache | DurabilityMode::PageCacheFlush(_) | DurabilityMode::Direct => {}
    }
    // Drop the file's cached pages only for direct writes, each of which would otherwise evict a
    // page. Buffered writes should find the pages cached, as in a newly prepared file.
    let invalidate = format!("--invalidate={}", u8::from(mode.is_direct()));
    let existing = ["--overwrite=1", "--fallocate=none", "--allow_file_create=0", &invalidate];
    let existing = existing.map(str::to_owned);
    let runtime = |time: Duration| format!("--runtime={}ms", time.as_millis().max(1));
    match job.end {
        FioEnd::Time(time) => {
            arguments.extend([runtime(time), "--time_based=1".to_owned()]);
            arguments.extend(existing);
        }
        FioEnd::FileGrown => arguments.push("--fallocate=keep".to_owned()),
    }
    if let Some(rate) = job.rate_per_second {
        arguments.push(format!("--rate_iops={rate}"));
    }
    arguments
}

/// Escapes colons, which fio treats as separators between file names.
fn escaped(path: &Path) -> String {
    path.display().to_string().replace(':', "\\:")
}
