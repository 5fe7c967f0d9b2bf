//! `ackmark gate --against`: runs two builds interleaved (A B, B A, A B, …), each through its own
//! `ackmark run`.
//!
//! Both use the same workload file, data directory and machine, so drift affects them equally.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use clap::Args;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::SIGTERM;

use crate::analysis::compare::gate::Judgement;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::{folder, time};
use crate::config::workload::part;
use crate::config::{log_dirs, secrets};
use crate::harness::deployment::child::end_with_parent;
use crate::kafka::types::Engine;

use super::super::exit::{Exit, Failure};
use super::super::waive::WaiveFlag;
use super::super::workloads::Overrides;
use super::super::{directories, run, say, share};

/// The interval between checks whether a running child has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The number of lines that an error quotes from the end of a failed run's standard error.
const QUOTED_ERROR_LINES: usize = 5;

/// The flags that apply only with --against
#[derive(Debug, Args)]
#[command(next_help_heading = "With --against")]
pub struct Arguments {
    /// Number of runs of each executable, 2 to 1000
    #[arg(long, value_name = "N", default_value_t = 10,
          value_parser = clap::value_parser!(u16).range(2..=1000))]
    rounds: u16,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    waive: WaiveFlag,
    /// Directory for the brokers' data, on the disk to measure
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: PathBuf,
    /// Directory for results, stored as OUT/gate-TIME/ROUND-SIDE
    #[arg(long, value_name = "DIR", default_value = "results")]
    out: PathBuf,
    /// Run each cell of the workload once per round, for about a second
    #[arg(long)]
    quick: bool,
    /// Use this I/O engine in every cell instead of the workload's
    #[arg(long, value_parser = run::engine_parser())]
    engine: Option<Engine>,
    /// Slow this build's runs down by this percentage, to test the regression gate
    #[arg(long, value_name = "PERCENT", value_parser = share::parse, hide = true)]
    inject_slowdown: Option<f64>,
}

/// The results of all rounds of both executables.
pub struct Session {
    /// The folder that holds all runs.
    pub folder: PathBuf,
    /// The two results of each round: first that of the baseline executable, then that of this one.
    pub rounds: Vec<(RunResult, RunResult)>,
}

/// The workload file that both executables run.
struct WorkloadFile {
    path: PathBuf,
    /// Keeps a file that exists only in memory open.
    _in_memory: Option<File>,
}

impl WorkloadFile {
    /// Creates a file with `text` that is on no disk, and that ends with this process.
    fn in_memory(text: &str) -> io::Result<WorkloadFile> {
        let mut file = File::from(memfd_create("workload", MemfdFlags::CLOEXEC)?);
        file.write_all(text.as_bytes())?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        Ok(WorkloadFile { path: path.into(), _in_memory: Some(file) })
    }
}

/// One of the two executables.
struct Program<'a> {
    path: &'a Path,
    side: Side,
    /// The `--waive` flag for its runs, if the user gave one and the executable has that flag.
    waive_flag: Option<String>,
}

/// Tells the baseline executable, from `--against`, from this one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Base,
    New,
}

impl Side {
    fn name(self) -> &'static str {
        match self {
            Side::Base => "base",
            Side::New => "new",
        }
    }
}

impl Arguments {
    /// Returns whether `--inject-slowdown` slows this executable's runs down.
    pub fn injects_slowdown(&self) -> bool {
        self.inject_slowdown.is_some()
    }

    /// Runs `program` and this executable interleaved, until all rounds are done or `stop` is set.
    /// If the two have different revisions of the method, only one round is run.
    pub fn run(
        &self,
        program: &Path,
        workload: Option<&Path>,
        stop: &AtomicBool,
    ) -> Result<Session, Failure> {
        let mut session = Session { folder: self.folder()?, rounds: Vec::new() };
        let workload = self.workload(workload, &session.folder)?;
        let own = run::executable()?;
        let mut base = Program { path: program, side: Side::Base, waive_flag: self.waive_flag() };
        base.waive_flag.take_if(|flag| !accepts(program, flag));
        let new = Program { path: &own, side: Side::New, waive_flag: self.waive_flag() };
        for round in 0..self.rounds {
            say(&format!("round {} of {}", round + 1, self.rounds));
            // Alternate the order (A B, B A, A B, …), so that any effect of running first applies
            // to both sides equally.
            let order = match round % 2 {
                0 => [&base, &new],
                _ => [&new, &base],
            };
            let mut results = Vec::with_capacity(2);
            for program in order {
                let side = program.side;
                let place = session.folder.join(format!("round-{:02}-{}", round + 1, side.name()));
                let result = self.run_once(program, &workload.path, &place, stop)?;
                let Some(result) = result else { return Ok(session) };
                results.push((side, result));
            }
            results.sort_by_key(|(side, _)| *side == Side::New);
            let mut results = results.into_iter().map(|(_, result)| result);
            session.rounds.extend(results.next().zip(results.next()));
            if session.change_of_method().is_some() {
                break;
            }
        }
        Ok(session)
    }

    /// Moves `--data` and `--out` out of any Kafka log directory. This is done here because the
    /// baseline executable may be an older release that lacks the check.
    pub(super) fn choose_directories(&mut self) -> Result<(), Failure> {
        self.data = directories::for_data("--data", &self.data)?;
        self.out = directories::for_results(&self.out)?;
        Ok(())
    }

    fn waive_flag(&self) -> Option<String> {
        let names = &self.waive.names;
        (!names.is_empty()).then(|| format!("--waive={}", names.join(",")))
    }

    fn folder(&self) -> Result<PathBuf, Failure> {
        log_dirs::create_all_outside(&self.out).map_err(unusable("create", &self.out))?;
        let name = format!("gate-{}", time::folder_name(SystemTime::now()));
        folder::claim(&self.out, &name).map_err(|error| Failure::usage(&error))
    }

    /// Validates the workload, and writes it with its overrides but without its secrets into
    /// `folder`. Returns that copy or, if the workload has secrets, a complete one in memory.
    fn workload(&self, file: Option<&Path>, folder: &Path) -> Result<WorkloadFile, Failure> {
        let (mut workload, text) = self.overrides.read_or(file, "gate")?;
        // The copy has only what can be run, so the runs themselves cannot see these differences.
        workload.differences.waive(&self.waive.names);
        workload.differences.admit().map_err(|refusal| Failure::usage(&refusal))?;
        workload.differences.rule().headline().iter().for_each(|sentence| say(sentence));
        workload.notes.iter().for_each(|note| say(&note.to_string()));
        // The baseline executable may be a release that cannot read parts.
        let text = part::main_text(&text);
        let copy = folder.join("workload.toml");
        let shown = secrets::masked_workload(&text);
        fs::write(&copy, &shown).map_err(unusable("write", &copy))?;
        match shown == text {
            true => Ok(WorkloadFile { path: copy, _in_memory: None }),
            false => WorkloadFile::in_memory(&text).map_err(unusable("keep in memory", &copy)),
        }
    }

    /// Runs `program` once on `workload`, with its results in `place`. Returns the result, or
    /// `None` if `stop` was set.
    fn run_once(
        &self,
        program: &Program<'_>,
        workload: &Path,
        place: &Path,
        stop: &AtomicBool,
    ) -> Result<Option<RunResult>, Failure> {
        let Program { path: program, side, ref waive_flag } = *program;
        fs::create_dir(place).map_err(unusable("create", place))?;
        let words = place.join("stderr.txt");
        let stderr = File::create(&words).map_err(unusable("create", &words))?;
        let mut command = Command::new(program);
        command.arg("run").arg(workload).args(waive_flag);
        command.args([OsStr::new("--data"), self.data.as_os_str()]);
        command.args([OsStr::new("--out"), place.as_os_str()]);
        if self.quick {
            command.arg("--quick");
        }
        if let Some(engine) = self.engine {
            command.args(["--engine", engine.name()]);
        }
        if let Some(share) = self.inject_slowdown.filter(|_| side == Side::New) {
            command.args(["--inject-slowdown", &format!("{}%", 100.0 * share)]);
        }
        // In its own process group, the child does not get the terminal's Ctrl-C directly. This
        // process sends it one SIGINT instead.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        // If this process is killed, the child saves its partial result and exits.
        end_with_parent(&mut command, SIGTERM);
        let child = command.spawn().map_err(unusable("start", program))?;
        let status = wait(child, stop).map_err(failed("wait for a run"))?;
        if stop.load(Ordering::Relaxed) {
            return Ok(None);
        }
        if !status.success() {
            return Err(run_failed(program, status, &words));
        }
        let result = only_folder(place).and_then(|name| only_folder(&name));
        let Some(result) = result else {
            let message = format!("{} left no result in {}", program.display(), place.display());
            return Err(Failure::invalid(message));
        };
        folder::load(&result).map(Some).map_err(|error| Failure::failed(&error))
    }
}

impl Session {
    /// Describes the change, if the two executables measure with different revisions of the method.
    pub fn change_of_method(&self) -> Option<String> {
        self.rounds.first().and_then(|(base, new)| base.revision.change_to(new.revision))
    }

    /// Writes `judgement` to `gate.json` in the folder of the runs.
    pub fn keep(&self, judgement: &Judgement) -> Result<(), Failure> {
        let file = self.folder.join("gate.json");
        let json = serde_json::to_vec_pretty(judgement)
            .map_err(|error| Failure::invalid(format!("cannot write JSON: {error}")))?;
        fs::write(&file, json).map_err(failed("write the judgement"))?;
        say(&format!("stored in {}", self.folder.display()));
        Ok(())
    }
}

/// Returns whether the command `run` of `program` has `flag`. A release without `--waive` fails no
/// run for a difference, and so needs no waiver.
fn accepts(program: &Path, flag: &str) -> bool {
    let help = Command::new(program).args(["run", flag, "--help"]).stdin(Stdio::null()).output();
    help.is_ok_and(|help| help.status.success())
}

fn wait(mut child: Child, stop: &AtomicBool) -> std::io::Result<ExitStatus> {
    let mut is_told = false;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if stop.load(Ordering::Relaxed) && !is_told {
            is_told = true;
            kill_process(Pid::from_child(&child), Signal::INT)?;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the only subfolder of `folder`, or `None` if there is not exactly one.
fn only_folder(folder: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(folder).ok()?.filter_map(Result::ok).map(|entry| entry.path());
    let mut folders = entries.filter(|path| path.is_dir());
    let first = folders.next()?;
    folders.next().is_none().then_some(first)
}

fn run_failed(program: &Path, status: ExitStatus, words: &Path) -> Failure {
    let text = fs::read(words).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let last = lines[lines.len().saturating_sub(QUOTED_ERROR_LINES)..].join("\n  ");
    let how = match (status.code(), status.signal()) {
        (Some(code), _) => format!("status {code}"),
        (None, signal) => format!("signal {}", signal.unwrap_or_default()),
    };
    let exit = if status.code() == Some(2) { Exit::Usage } else { Exit::Invalid };
    Failure { exit, message: format!("{} run ended with {how}:\n  {last}", program.display()) }
}

fn failed(what: &'static str) -> impl FnOnce(std::io::Error) -> Failure {
    move |error| Failure::invalid(format!("cannot {what}: {error}"))
}

fn unusable(what: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Failure {
    let path = path.to_owned();
    move |error| Failure {
        exit: Exit::Usage,
        message: format!("cannot {what} {}: {error}", path.display()),
    }
}
