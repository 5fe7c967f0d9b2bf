//! Runs one node as a child process, which never outlives its parent.
//!
//! Two mechanisms ensure that. The kernel's parent-death signal acts at once, but exec(2) of a
//! set-user-ID program or one with file capabilities clears it. The child therefore also watches
//! its standard input, which only the parent holds open.
//!
//! `stdout` and `words` read its standard output and error, and `end` explains its exit. For a
//! remote node the child is an `ssh`, and `keep` is its other end: see [`Launch::kept`].
//!
//! `unsafe` is needed for system calls that std does not offer.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child as Process, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::machine::{OomKills, ProcessUse};

use self::keep::Line;
use self::stdout::Stdout;
use self::words::LastWords;

pub use self::ports::free_addresses;
pub(crate) use self::ports::reserve_addresses;
#[doc(hidden)]
pub use self::{START_TIMEOUT as START_PATIENCE, STOP_TIMEOUT as STOP_PATIENCE};

/// How long a node may take until it listens: a broker that recovers a long log needs it.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to stop: it closes each of its logs with some syncs, and thousands of
/// partitions on a slow disk take their time.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a stopping child is polled. No figure depends on it.
const POLL: Duration = Duration::from_millis(2);
/// How long a keeper may take to end after its node was killed, and to say what the node has used.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a node could not be started, or ended.
#[derive(Debug, thiserror::Error)]
pub enum ChildError {
    /// The process could not be spawned.
    #[error("cannot start {name}")]
    Start {
        /// The node.
        name: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The child did not announce its address, or acknowledge a command, in time.
    #[error("{name} did not listen within {}{said}", seconds(*waited))]
    Silent {
        /// The node.
        name: String,
        /// The time waited.
        waited: Duration,
        /// The end of its error output, prefixed with a colon; may be empty.
        said: String,
    },
    /// The child printed something other than its address.
    #[error("{name} announced `{line}`: must be {{\"listening\":\"ip:port\"}}")]
    Announcement {
        /// The node.
        name: String,
        /// The line that it printed.
        line: String,
    },
    /// The child did not accept a command.
    #[error("{name} cannot be sent a command on standard input")]
    Order {
        /// The node.
        name: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The child exited unexpectedly.
    #[error("{name} {how}{said}")]
    Ended {
        /// The node.
        name: String,
        /// How it ended, such as `ended with exit status: 3`.
        how: String,
        /// The end of its error output, prefixed with a colon; may be empty.
        said: String,
    },
}

/// How a child is started.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The node's name, such as `broker-1`.
    pub name: String,
    /// The program.
    pub executable: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<OsString>,
    /// The file to which its standard error is appended, as far as disk space allows.
    pub log: PathBuf,
    /// Whether it accepts commands on standard input: see [`Child::order`].
    pub takes_orders: bool,
    /// Its exit status after an orderly stop by SIGTERM.
    pub stopped_status: i32,
    /// The configuration of a remote node. The local process is then an `ssh` that runs `ackmark
    /// keep`, which receives this file first, and then signals as text lines.
    pub kept: Option<String>,
}

impl Launch {
    /// A node of this program, `executable`: a `controller` or a `broker` that reads `config`.
    pub fn node(executable: &Path, role: &str, name: &str, config: &Path) -> Launch {
        let arguments = [role.as_ref(), "--config".as_ref(), config.as_os_str()];
        let stop = "--stop-with-stdin".as_ref();
        Launch {
            name: name.to_owned(),
            executable: executable.to_owned(),
            arguments: arguments.into_iter().chain([stop]).map(OsString::from).collect(),
            log: config.with_extension("log"),
            takes_orders: false,
            stopped_status: 0,
            kept: None,
        }
    }
}

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub struct Child {
    launch: Launch,
    process: Process,
    /// Its standard input, which closes on drop.
    line: Line,
    stdout: Stdout,
    words: LastWords,
    /// Out-of-memory kills counted before it started.
    oom_kills: OomKills,
    /// Whether this side killed it.
    was_killed: bool,
}

impl Child {
    /// Starts the process; it is not waited for: see [`Child::listening`].
    ///
    /// The kernel kills the child when the calling *thread* ends, so call this on one that lives as
    /// long as the run.
    ///
    /// # Errors
    /// [`ChildError::Start`].
    pub fn start(launch: Launch) -> Result<Child, ChildError> {
        let failed = |source| ChildError::Start { name: launch.name.clone(), source };
        let log = File::options().create(true).append(true).open(&launch.log).map_err(failed)?;
        let mut command = Command::new(&launch.executable);
        command
            .args(&launch.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // A group of its own: an interrupt typed at the terminal is for the harness alone,
            // which then stops its children in order.
            .process_group(0);
        end_with_parent(&mut command, libc::SIGKILL);
        let oom_kills = OomKills::counted();
        let mut process = command.spawn().map_err(failed)?;
        let ends = Line::to(process.stdin.take(), launch.kept.as_deref()).and_then(|line| {
            let stdout = Stdout::read(process.stdout.take(), banner::is_marked(&launch.arguments))?;
            Ok((line, stdout, LastWords::keep(process.stderr.take(), log)?))
        });
        match ends {
            Ok((line, stdout, words)) => {
                Ok(Child { launch, process, line, stdout, words, oom_kills, was_killed: false })
            }
            Err(source) => {
                // There is no `Child` yet whose drop would kill and reap the process.
                let _ = process.kill().and_then(|()| process.wait());
                Err(failed(source))
            }
        }
    }

    /// The node's name, such as `broker-1`.
    pub fn name(&self) -> &str {
        &self.launch.name
    }

    /// Its process id; of a node on another host, that of its `ssh`.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Whether it runs on this host.
    pub fn is_here(&self) -> bool {
        self.launch.kept.is_none()
    }

    /// Its resource usage so far; `None` if its keeper does not respond.
    pub fn usage(&self) -> Option<ProcessUse> {
        if self.is_here() {
            return Some(ProcessUse::of(self.pid()));
        }
        self.stdout.usage(&self.line, KEEPER_TIMEOUT)
    }

    /// Waits for the child to announce its address.
    ///
    /// # Errors
    /// [`ChildError`] if it exits, prints something else, or stays silent for `patience`.
    pub fn listening(&mut self, patience: Duration) -> Result<SocketAddr, ChildError> {
        match self.stdout.lines.recv_timeout(patience) {
            Ok(line) => address(&line)
                .ok_or_else(|| ChildError::Announcement { name: self.launch.name.clone(), line }),
            Err(mpsc::RecvTimeoutError::Timeout) => Err(ChildError::Silent {
                name: self.launch.name.clone(),
                waited: patience,
                said: self.said(),
            }),
            // Its output is closed: it is ending, or has.
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                self.line.close();
                let status = self.process.wait().map_err(|source| ChildError::Start {
                    name: self.launch.name.clone(),
                    source,
                })?;
                Err(self.ended(status))
            }
        }
    }

    /// The announced address, if it has arrived and [`Child::listening`] has not consumed it.
    pub fn has_announced(&mut self) -> Option<SocketAddr> {
        address(&self.stdout.lines.try_recv().ok()?)
    }

    /// Sends a one-line command, and waits for the echo that confirms its execution.
    ///
    /// # Errors
    /// [`ChildError`] if the child accepts no commands, prints something else, or stays silent for
    /// `patience`.
    pub fn order(&mut self, line: &str, patience: Duration) -> Result<(), ChildError> {
        let name = self.launch.name.clone();
        let written = match self.launch.takes_orders {
            true => self.line.say(line),
            false => Err(io::ErrorKind::Unsupported.into()),
        };
        written.map_err(|source| ChildError::Order { name: name.clone(), source })?;
        match self.stdout.lines.recv_timeout(patience) {
            Ok(said) if said == line => Ok(()),
            Ok(said) => Err(ChildError::Announcement { name, line: said }),
            Err(_) => Err(ChildError::Silent { name, waited: patience, said: self.said() }),
        }
    }

    /// Sends one line and returns the line it responds with. After a failure it is killed, so that
    /// a late response is not taken for the next one.
    pub(super) fn call(&mut self, line: &str, timeout: Duration) -> io::Result<String> {
        let response =
            self.line.say(line).ok().and_then(|()| self.stdout.lines.recv_timeout(timeout).ok());
        response.ok_or_else(|| {
            self.kill();
            io::Error::other(format!("{} did not respond{}", self.name(), self.said()))
        })
    }

    /// Whether it still runs.
    ///
    /// # Errors
    /// [`ChildError::Ended`] if not.
    pub fn check_running(&mut self) -> Result<(), ChildError> {
        match self.process.try_wait() {
            Ok(Some(status)) => Err(self.ended(status)),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Sends SIGTERM without waiting. A reaped child is skipped, because its pid may have been
    /// reused.
    pub fn ask_to_stop(&mut self) {
        self.signal(libc::SIGTERM);
    }

    /// Suspends the process (SIGSTOP) until [`Child::resume`]; sockets and files stay open.
    pub fn pause(&mut self) {
        self.signal(libc::SIGSTOP);
    }

    /// Resumes the process (SIGCONT).
    pub fn resume(&mut self) {
        self.signal(libc::SIGCONT);
    }

    fn signal(&mut self, number: libc::c_int) {
        match (self.process.try_wait(), &self.launch.kept) {
            (Ok(None), None) => signal(self.process.id(), number),
            // It fails if the connection is lost, and the node with it.
            (Ok(None), Some(_)) => drop(self.line.say(&keep::signal_line(number))),
            _ => {}
        }
    }

    /// Waits for a stopping child, and kills it at `deadline`. Returns a warning unless it exited
    /// cleanly.
    pub fn stopped(mut self, deadline: Instant) -> Option<String> {
        loop {
            match self.process.try_wait() {
                Ok(Some(status)) if status.code() == Some(self.launch.stopped_status) => {
                    return None;
                }
                Ok(Some(status)) => return Some(self.ended(status).to_string()),
                Ok(None) if Instant::now() < deadline => thread::sleep(POLL),
                Ok(None) | Err(_) => {
                    self.kill();
                    return Some(format!("{} did not stop in time and was killed", self.name()));
                }
            }
        }
    }

    /// Kills it (SIGKILL) and waits for its end: the process loses what it has not written; the
    /// page cache stays.
    pub fn kill(&mut self) {
        self.was_killed |= matches!(self.process.try_wait(), Ok(None));
        if self.launch.kept.is_some() {
            // The node first: its keeper ends with it, and with that the `ssh`.
            self.signal(libc::SIGKILL);
            let deadline = Instant::now() + KEEPER_TIMEOUT;
            while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
                thread::sleep(POLL);
            }
        }
        // Both fail only when the process is gone already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn ended(&self, status: ExitStatus) -> ChildError {
        let name = self.launch.name.clone();
        let how = end::explain(status, self.was_killed, self.oom_kills, OomKills::counted());
        let said = self.words.at_the_end();
        let how = match banner::destination(&self.launch.arguments) {
            Some(host) if !self.was_killed => end::explain_remote(&host, status, &how, &said),
            _ => how,
        };
        ChildError::Ended { name, how, said }
    }

    fn said(&self) -> String {
        self.words.so_far()
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Asks all children to stop, then waits for each. Returns a warning for each unclean exit.
pub fn stop_all(children: impl IntoIterator<Item = Child>) -> Vec<String> {
    let mut children: Vec<Child> = children.into_iter().collect();
    let deadline = Instant::now() + STOP_TIMEOUT;
    children.iter_mut().for_each(Child::ask_to_stop);
    children.into_iter().filter_map(|child| child.stopped(deadline)).collect()
}

fn address(line: &str) -> Option<SocketAddr> {
    let announcement: serde_json::Value = serde_json::from_str(line).ok()?;
    announcement.get("listening")?.as_str()?.parse().ok()
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Has the kernel send `number` to the child when the thread that starts it ends, however that
/// happens.
pub fn end_with_parent(command: &mut Command, number: libc::c_int) {
    let parent = std::process::id();
    let before_exec = move || {
        // SAFETY: prctl and getppid are async-signal-safe and touch no memory of this process.
        let (armed, parent_now) = unsafe {
            (libc::prctl(libc::PR_SET_PDEATHSIG, number as libc::c_ulong), libc::getppid())
        };
        if armed != 0 {
            return Err(io::Error::last_os_error());
        }
        // The parent may have ended before the signal was armed.
        if u32::try_from(parent_now) != Ok(parent) {
            return Err(io::Error::from(io::ErrorKind::BrokenPipe));
        }
        Ok(())
    };
    // SAFETY: between fork and exec the closure only makes async-signal-safe calls and does not
    // allocate: both errors are plain codes.
    unsafe { command.pre_exec(before_exec) };
}

/// Signals a child. It must not have been reaped, or its pid might belong to another process.
fn signal(pid: u32, number: libc::c_int) {
    let Ok(pid) = libc::pid_t::try_from(pid) else { return };
    // SAFETY: kill takes two integers; the process is this one's unreaped child.
    unsafe { libc::kill(pid, number) };
}

pub(super) mod banner;
mod end;
pub mod keep;
pub(super) mod lease;
pub(super) mod nat;
mod ports;
mod stdout;
#[cfg(test)]
pub(in crate::harness::deployment) mod tests;
mod words;
