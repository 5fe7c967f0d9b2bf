//! A node on another host: the line to it, and the keeper at the line's other end.
//!
//! The line is the standard input of an `ssh`. Its first words are the node's file; then come beats,
//! signals and the node's own orders, each a line. A keeper that hears nothing takes the connection for
//! lost, whether it was closed or went silent, and ends its node. The run's data goes with
//! the last connection to the host: see `lease`.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child as Process, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use crate::environment::{OomKills, ProcessUse};
use crate::measure::threads;

use super::lease::{self, Lease};
use super::{end, end_with_parent, nat, signal};

/// Between two beats.
const BEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a keeper hears nothing before it gives the connection up.
pub const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Says only that the line stands.
pub(in crate::system) const BEAT: &str = ":";
/// Before the number of a question for what the node has used so far, and before the answer: that number, a
/// blank, JSON.
pub(super) const USE: &str = ":use ";
/// Before a signal's number.
pub(in crate::system) const SIGNAL: &str = ":signal ";
/// Kills the node and empties its data directory. The response is the same line, or the error.
pub(in crate::system) const REPLACE_DISK: &str = ":replace-disk";
/// The last message of a keeper or monitor that gave the connection up.
pub(in crate::system) const LOST: &str = "the connection is lost";

/// Below the folder that a host holds for a run: the nodes' own.
pub const NODES: &str = "nodes";

/// Has the node sent a signal.
pub(super) fn signal_line(number: libc::c_int) -> String {
    format!("{SIGNAL}{number}")
}

/// A child's standard input, open as long as this is.
#[derive(Debug)]
pub(super) struct Line(Option<Arc<Mutex<ChildStdin>>>);

impl Line {
    /// To a child; to a keeper if it is to be told a `kept` file, which it then hears beats from.
    ///
    /// # Errors
    /// The child is gone, or the system gives no thread.
    pub(super) fn to(stdin: Option<ChildStdin>, kept: Option<&str>) -> io::Result<Line> {
        let line = Line(stdin.map(|stdin| Arc::new(Mutex::new(stdin))));
        if let (Some(file), Some(stdin)) = (kept, &line.0) {
            line.say(&serde_json::Value::from(file).to_string())?;
            let beaten = Arc::downgrade(stdin);
            threads::start("beats", move || beat(&beaten))?;
        }
        Ok(line)
    }

    /// The child sees the end of its input.
    pub(super) fn close(&mut self) {
        self.0 = None;
    }

    /// # Errors
    /// Nobody reads it any more.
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

/// Until the line is closed or breaks.
fn beat(stdin: &Weak<Mutex<ChildStdin>>) {
    while let Some(line) = stdin.upgrade() {
        if say(&mut held(&line), BEAT).is_err() {
            return;
        }
        drop(line);
        thread::sleep(BEAT_INTERVAL);
    }
}

/// What a keeper is started with.
#[derive(Clone, Debug)]
pub struct Keeper {
    /// This program.
    pub executable: PathBuf,
    /// `controller` or `broker`.
    pub role: String,
    /// `broker-1` …
    pub name: String,
    /// What this host holds for the run.
    pub run: PathBuf,
    /// The node's folder among [`NODES`].
    pub folder: PathBuf,
    /// How long it may hear nothing: [`SILENCE_MAX`], but in tests.
    pub silence_max: Duration,
}

pub(in crate::system) enum Event {
    Said(String),
    /// The line was closed.
    Closed,
    /// The node has ended.
    Ended,
}

impl Keeper {
    /// Starts the node with the file that standard input begins with, and keeps it until it ends.
    /// Gives the exit status to end with.
    ///
    /// Call it on the main thread: the kernel kills the node when the calling thread ends.
    ///
    /// # Errors
    /// The system's: no file can be made, or no process.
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
            // Both fail only when it is gone already.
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
        command.stdin(Stdio::piped()).process_group(0);
        command.stdout(if pipes_output { Stdio::piped() } else { Stdio::inherit() });
        end_with_parent(&mut command, libc::SIGKILL);
        command.spawn()
    }

    /// Passes on what is said until the node ends; whether the connection was lost instead.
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
                // Whoever asked is gone then, which the line will tell.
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
                    // Not waited for yet, so that its id is still its own.
                    signal(node.id(), number);
                    if number == libc::SIGKILL {
                        // It ends by this, however long that takes; what it has is for its next life.
                        return false;
                    }
                }
            } else if let Some(stdin) = &mut node.stdin {
                // It fails if the node is ending.
                let _ = say(stdin, &line);
            }
        }
    }

    /// Its exit status as ours; what a signal has ended says so in words, since no status can.
    fn explained(&self, status: ExitStatus, before: OomKills) -> u8 {
        if let Some(number) = status.signal() {
            let how = end::explain(status, false, before, OomKills::counted());
            let _ = writeln!(io::stderr(), "{} {how}", self.name);
            return u8::try_from(128 + number).unwrap_or(u8::MAX);
        }
        status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
    }
}

/// Hands on the lines of standard input.
pub(in crate::system) fn listen(tells: Sender<Event>) -> io::Result<()> {
    let listen = move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        // Nobody listens any more once the node has ended.
        lines.map(Event::Said).chain([Event::Closed]).try_for_each(|event| tells.send(event))
    };
    threads::start("line", listen).map(drop)
}

/// Waits for the end of child `pid`, whose status is left to be asked for.
fn watch(pid: u32, tells: Sender<Event>) -> io::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
    let watch = move || {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        while matches!(waitid(WaitId::Pid(pid), options), Err(Errno::INTR)) {}
        tells.send(Event::Ended)
    };
    threads::start("end of the node", watch).map(drop)
}
