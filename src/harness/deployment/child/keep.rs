//! Controls a node on another host through ssh. The keeper (`ackmark keep`) is the process that
//! supervises the node there.
//!
//! The harness writes to the keeper's standard input: first the node's configuration file, then
//! heartbeats, signals and commands for the node, one in each line. If that input closes or stays
//! silent, the keeper considers the connection lost and kills its node. The run's data on the host
//! is deleted when the last connection is lost: see `lease`.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child as Process, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use ipnet::IpNet;
use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use crate::harness::machine::{OomKills, ProcessUse};
use crate::runtime::measure::threads;

use super::lease::{self, Lease};
use super::{end, end_with_parent, nat, signal};

/// The interval between heartbeats.
const BEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a remote node's supervisor (`ackmark keep`) waits without input before it considers the
/// connection lost.
pub const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The heartbeat line, which only shows that the connection is alive.
pub(in crate::harness::deployment) const BEAT: &str = ":";
/// The prefix of a request for the node's resource usage, and of its response. The request's number
/// follows and, in the response, a space and JSON.
pub(super) const USE: &str = ":use ";
/// The prefix of a signal command, which the signal's number follows.
pub(in crate::harness::deployment) const SIGNAL: &str = ":signal ";
/// The command that makes the supervisor (`ackmark keep`) kill its node and empty the node's data
/// directory. The response is the same line, or an error message.
pub(in crate::harness::deployment) const REPLACE_DISK: &str = ":replace-disk";
/// The message that `ackmark keep` or `ackmark monitor` prints before it exits because the ssh
/// connection to the harness was lost.
pub(in crate::harness::deployment) const LOST: &str = "the connection is lost";

/// The nodes' subfolder in a host's run folder.
pub const NODES: &str = "nodes";

/// Returns the command that makes the supervisor (`ackmark keep`) send signal `number` to its node.
pub(super) fn signal_line(number: libc::c_int) -> String {
    format!("{SIGNAL}{number}")
}

/// A child's standard input, which closes on drop.
#[derive(Debug)]
pub(super) struct Line(Option<Arc<Mutex<ChildStdin>>>);

impl Line {
    /// Wraps a child's standard input. If `kept` holds a configuration file, the child is a remote
    /// keeper, which is sent that file and then regular heartbeats.
    ///
    /// # Errors
    /// The child has exited, or a thread cannot be spawned.
    pub(super) fn to(stdin: Option<ChildStdin>, kept: Option<&str>) -> io::Result<Line> {
        let line = Line(stdin.map(|stdin| Arc::new(Mutex::new(stdin))));
        if let (Some(file), Some(stdin)) = (kept, &line.0) {
            line.say(&serde_json::Value::from(file).to_string())?;
            let beaten = Arc::downgrade(stdin);
            threads::start("beats", move || beat(&beaten))?;
        }
        Ok(line)
    }

    /// Closes the child's standard input.
    pub(super) fn close(&mut self) {
        self.0 = None;
    }

    /// Sends a line to the child.
    ///
    /// # Errors
    /// The pipe is closed.
    pub(super) fn say(&self, words: &str) -> io::Result<()> {
        let stdin = self.0.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        say(&mut held(stdin), words)
    }
}

fn held(stdin: &Mutex<ChildStdin>) -> MutexGuard<'_, ChildStdin> {
    stdin.lock().unwrap_or_else(PoisonError::into_inner)
}

fn say(stdin: &mut ChildStdin, words: &str) -> io::Result<()> {
    stdin.write_all(format!("{words}\n").as_bytes())
}

/// Sends heartbeats until the pipe is closed or breaks.
fn beat(stdin: &Weak<Mutex<ChildStdin>>) {
    while let Some(line) = stdin.upgrade() {
        if say(&mut held(&line), BEAT).is_err() {
            return;
        }
        drop(line);
        thread::sleep(BEAT_INTERVAL);
    }
}

/// The parameters of `ackmark keep`, which supervises one node on a remote host.
#[derive(Clone, Debug)]
pub struct Keeper {
    /// The path of the ackmark executable that the node runs.
    pub executable: PathBuf,
    /// The subcommand that starts the node: `controller` or `broker`.
    pub role: String,
    /// The node's name, such as `broker-1`.
    pub name: String,
    /// The run's folder on this host.
    pub run: PathBuf,
    /// The folder for the node's files, relative to the [`NODES`] folder.
    pub folder: PathBuf,
    /// The networks from which the node accepts connections, or none if it accepts all.
    pub allow_from: Vec<IpNet>,
    /// The heartbeat timeout: [`SILENCE_MAX`], except in tests.
    pub silence_max: Duration,
}

pub(in crate::harness::deployment) enum Event {
    Said(String),
    /// Standard input was closed.
    Closed,
    /// The node has ended.
    Ended,
}

impl Keeper {
    /// Reads the node's file from standard input, starts the node and supervises it until it exits.
    /// Returns the status to exit with.
    ///
    /// Call it on the main thread: the kernel kills the node when the calling thread ends.
    ///
    /// # Errors
    /// A file cannot be created, or the process cannot be spawned.
    pub fn keep(&self) -> io::Result<u8> {
        let mut first = String::new();
        io::stdin().lock().read_line(&mut first)?;
        let file: String = serde_json::from_str(&first)?;
        let folder = self.run.join(NODES).join(&self.folder);
        fs::create_dir_all(&folder)?;
        let lease = Lease::take(&self.run)?;
        let (file, public) = match nat::translate(&file) {
            Some((translated, public)) => (translated, Some(public)),
            None => (file, None),
        };
        let config = folder.join(&self.name).with_extension("toml");
        fs::write(&config, file)?;
        let oom_kills = OomKills::counted();
        let mut node = self.start(&config, public.is_some())?;
        if let Some((output, public)) = node.stdout.take().zip(public) {
            let forward = move || nat::forward(BufReader::new(output), io::stdout(), public);
            threads::start("output of the node", forward)?;
        }
        let (tells, told) = mpsc::channel();
        listen(tells.clone())?;
        watch(node.id(), tells)?;
        let is_lost = self.serve(&mut node, &told);
        if is_lost {
            // Both calls fail only if the node has already exited.
            let _ = node.kill();
            let _ = node.wait();
            let _ = writeln!(io::stderr(), "{}: {LOST}", self.name);
            drop(lease);
            lease::remove_if_unused(&self.run);
            return Ok(1);
        }
        let status = node.wait()?;
        Ok(self.explained(status, oom_kills))
    }

    fn start(&self, config: &Path, pipes_output: bool) -> io::Result<Process> {
        let mut command = Command::new(&self.executable);
        command.arg(&self.role).arg("--config").arg(config).arg("--stop-with-stdin");
        command.args(self.allow_from.iter().map(|network| format!("--allow-from={network}")));
        command.stdin(Stdio::piped()).process_group(0);
        command.stdout(if pipes_output { Stdio::piped() } else { Stdio::inherit() });
        end_with_parent(&mut command, libc::SIGKILL);
        command.spawn()
    }

    /// Forwards commands until the node exits. Returns true if the connection was lost first.
    fn serve(&self, node: &mut Process, told: &Receiver<Event>) -> bool {
        loop {
            let line = match told.recv_timeout(self.silence_max) {
                Ok(Event::Said(line)) => line,
                Ok(Event::Ended) => return false,
                Ok(Event::Closed) | Err(_) => return true,
            };
            if line == BEAT {
            } else if let Some(number) = line.strip_prefix(USE) {
                let used = serde_json::to_string(&ProcessUse::of(node.id()));
                let mut out = io::stdout().lock();
                // A failed write means that the harness has disconnected, which the thread that
                // reads standard input will detect.
                let _ = writeln!(out, "{USE}{number} {}", used.unwrap_or_default())
                    .and_then(|()| out.flush());
            } else if line == REPLACE_DISK {
                let data = self.run.join(NODES).join(&self.folder).join(&self.name);
                let emptied = node
                    .kill()
                    .and_then(|()| node.wait())
                    .and_then(|_| fs::remove_dir_all(&data).and_then(|()| fs::create_dir(&data)));
                let response = emptied.map_or_else(|error| error.to_string(), |()| line);
                let _ = writeln!(io::stdout(), "{response}");
                return false;
            } else if let Some(number) = line.strip_prefix(SIGNAL) {
                if let Ok(number) = number.parse() {
                    // The child has not been reaped, so its pid cannot have been reused.
                    signal(node.id(), number);
                    if number == libc::SIGKILL {
                        // Do not wait for the exit, which is certain after SIGKILL. The node's data
                        // is kept for its restart.
                        return false;
                    }
                }
            } else if let Some(stdin) = &mut node.stdin {
                // The write fails if the node is exiting.
                let _ = say(stdin, &line);
            }
        }
    }

    /// Returns the status with which this supervisor exits: the node's, or 128 plus the signal that
    /// killed the node. A signal is also explained on standard error.
    fn explained(&self, status: ExitStatus, before: OomKills) -> u8 {
        if let Some(number) = status.signal() {
            let how = end::explain(status, false, before, OomKills::counted());
            let _ = writeln!(io::stderr(), "{} {how}", self.name);
            return u8::try_from(128 + number).unwrap_or(u8::MAX);
        }
        status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
    }
}

/// Forwards the lines of standard input to `tells`.
pub(in crate::harness::deployment) fn listen(tells: Sender<Event>) -> io::Result<()> {
    let listen = move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        // The receiver is dropped once the node has exited.
        lines.map(Event::Said).chain([Event::Closed]).try_for_each(|event| tells.send(event))
    };
    threads::start("line", listen).map(drop)
}

/// Watches for the exit of child `pid` without reaping it.
fn watch(pid: u32, tells: Sender<Event>) -> io::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
    let watch = move || {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        while matches!(waitid(WaitId::Pid(pid), options), Err(Errno::INTR)) {}
        tells.send(Event::Ended)
    };
    threads::start("end of the node", watch).map(drop)
}
