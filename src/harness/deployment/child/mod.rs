//! Runs one node as a child process, which never outlives its parent.
//!
//! Two mechanisms ensure that. The kernel's parent-death signal acts at once, but exec(2) of a
//! set-user-ID program or one with file capabilities clears it. The child therefore also watches
//! its standard input, which only the parent holds open.
//!
//! The module `stdout` reads the child's standard output, `words` reads its standard error, and
//! `end` explains its exit. For a remote node, the child is an `ssh` process that runs a
//! supervisor, called the keeper, on the other host: see `keep` and [`Launch::kept`].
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
use self::words::StderrTail;

pub use self::end::Ending;
#[cfg(feature = "internals")]
pub use self::ports::free_addresses;
pub(crate) use self::ports::{release_port, reserve_addresses};
pub(super) use self::stdout::JOINING;

/// How long a node may take to start listening. It allows for a broker that has to recover a long
/// log.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to shut down. It is long because closing each log takes several syncs,
/// and a broker may have thousands of partitions on a slow disk.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a stopping child is polled. No measurement depends on this interval.
const POLL: Duration = Duration::from_millis(2);
/// How long a remote node's supervisor (`ackmark keep`) may take to exit after its node was killed,
/// or to report the node's resource usage.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(5);

/// An error in starting or controlling a node's process, or its unexpected exit.
#[derive(Debug, thiserror::Error)]
pub enum ChildError {
    /// The process could not be spawned.
    #[error("cannot start {name}")]
    Start {
        /// The node's name.
        name: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The child did not announce its address, or acknowledge a command, in time.
    #[error("{name} did not start listening, or confirm a command, within {}{said}", seconds(*waited))]
    Silent {
        /// The node's name.
        name: String,
        /// How long the harness waited.
        waited: Duration,
        /// The last lines of the node's standard error, prefixed with a colon. Empty if there were
        /// none.
        said: String,
    },
    /// The child printed something other than its address, or than the echo of a command.
    #[error(
        "{name} announced `{line}`: must be {{\"listening\":\"ip:port\"}} at its start, and \
         afterwards the echo of a command"
    )]
    Announcement {
        /// The node's name.
        name: String,
        /// The line that the node printed.
        line: String,
    },
    /// The child did not accept a command.
    #[error("{name} cannot be sent a command on standard input")]
    Order {
        /// The node's name.
        name: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The child ignored the request to stop.
    #[error("{name} did not stop in time and was killed")]
    NotStopped {
        /// The node's name.
        name: String,
    },
    /// The child exited unexpectedly.
    #[error("{name} {how}{said}")]
    Ended {
        /// The node's name.
        name: String,
        /// Why the process ended.
        ending: Ending,
        /// How the process exited, such as `ended with exit status: 3`.
        how: String,
        /// The last lines of the node's standard error, prefixed with a colon. Empty if there were
        /// none.
        said: String,
    },
}

/// The command and the options with which a node's process is started.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The node's name, such as `broker-1`.
    pub name: String,
    /// The path of the program to run.
    pub executable: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<OsString>,
    /// The file to which the child's standard error is appended, as far as disk space allows.
    pub log: PathBuf,
    /// Whether the child accepts commands on standard input: see [`Child::order`].
    pub takes_orders: bool,
    /// The exit status with which the child reports a clean shutdown after SIGTERM.
    pub stopped_status: i32,
    /// The text of the node's configuration file, if the node is remote. The local process is then
    /// an `ssh` that runs `ackmark keep`, which reads this text first, and afterwards signals as
    /// lines of text.
    pub kept: Option<String>,
}

impl Launch {
    /// Returns the command that runs `executable` as a `controller` or a `broker`, according to
    /// `role`, with the configuration file `config`.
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
    /// The child's standard input, which is closed on drop.
    line: Line,
    stdout: Stdout,
    words: StderrTail,
    /// The counts of out-of-memory kills from before the child started.
    oom_kills: OomKills,
    /// Whether this process killed the child.
    was_killed: bool,
}

impl Child {
    /// Starts the process and returns at once. [`Child::listening`] waits until the node is ready.
    ///
    /// The kernel kills the child when the calling *thread* ends, so call this on a thread that
    /// lives as long as the run.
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
            // Give the child its own process group, so that Ctrl-C at the terminal reaches only the
            // harness, which then stops its children in order.
            .process_group(0);
        end_with_parent(&mut command, libc::SIGKILL);
        let oom_kills = OomKills::counted();
        let mut process = command.spawn().map_err(failed)?;
        let ends = Line::to(process.stdin.take(), launch.kept.as_deref()).and_then(|line| {
            let stdout = Stdout::read(process.stdout.take(), banner::is_marked(&launch.arguments))?;
            Ok((line, stdout, StderrTail::keep(process.stderr.take(), log)?))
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

    /// Returns the child's process id. For a remote node, that is the id of the local `ssh`
    /// process.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Whether the node runs on this host.
    pub fn is_here(&self) -> bool {
        self.launch.kept.is_none()
    }

    /// Returns the node's resource usage so far, or `None` if the node is remote and its supervisor
    /// does not respond.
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
            // The child closed its standard output, so it is exiting or has exited.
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

    /// Sends one line to the child and returns the line that it responds with. If there is no
    /// response, the child is killed, so that a late response cannot be mistaken for the next one.
    pub(super) fn call(&mut self, line: &str, timeout: Duration) -> io::Result<String> {
        let response =
            self.line.say(line).ok().and_then(|()| self.stdout.lines.recv_timeout(timeout).ok());
        response.ok_or_else(|| {
            self.kill();
            io::Error::other(format!("{} did not respond{}", self.name(), self.said()))
        })
    }

    /// Checks that the child is still running.
    ///
    /// # Errors
    /// [`ChildError::Ended`] if it has exited.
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

    /// Suspends a local Kafka broker once it has started and is about to be unfenced, unless
    /// [`Child::resume`] comes first.
    pub(super) fn pause_before_joining(&self) {
        assert!(self.is_here(), "Kafka's brokers run on this host");
        self.stdout.pause_on_joining(Some(self.pid()));
    }

    /// Resumes the process (SIGCONT).
    pub fn resume(&mut self) {
        self.stdout.pause_on_joining(None);
        self.signal(libc::SIGCONT);
    }

    fn signal(&mut self, number: libc::c_int) {
        match (self.process.try_wait(), &self.launch.kept) {
            (Ok(None), None) => signal(self.process.id(), number),
            // The write fails only if the ssh connection is lost, which also ends the node.
            (Ok(None), Some(_)) => drop(self.line.say(&keep::signal_line(number))),
            _ => {}
        }
    }

    /// Waits for a stopping child, and kills it at `deadline`. Returns an error unless it exited
    /// cleanly.
    pub fn stopped(mut self, deadline: Instant) -> Option<ChildError> {
        loop {
            match self.process.try_wait() {
                Ok(Some(status)) if status.code() == Some(self.launch.stopped_status) => {
                    return None;
                }
                Ok(Some(status)) => return Some(self.ended(status)),
                Ok(None) if Instant::now() < deadline => thread::sleep(POLL),
                Ok(None) | Err(_) => {
                    self.kill();
                    return Some(ChildError::NotStopped { name: self.launch.name.clone() });
                }
            }
        }
    }

    /// Kills the child with SIGKILL and waits for its exit. Data in the process's own memory is
    /// lost, but data in the page cache survives.
    pub fn kill(&mut self) {
        self.stdout.pause_on_joining(None);
        self.was_killed |= matches!(self.process.try_wait(), Ok(None));
        if self.launch.kept.is_some() {
            // Kill the remote node first. Its supervisor then exits, which ends the `ssh` process.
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
        let (ending, how) = match banner::destination(&self.launch.arguments) {
            _ if self.was_killed => (Ending::Other, how),
            Some(host) => {
                let ending = Ending::of_remote(status, &said);
                (ending, end::explain_remote(&host, ending, &how))
            }
            None => (Ending::of_local(status), how),
        };
        ChildError::Ended { name, ending, how, said }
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

/// Asks all children to stop, then waits for each. Returns an error for each unclean exit.
pub fn stop_all(children: impl IntoIterator<Item = Child>) -> Vec<ChildError> {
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

/// Makes the kernel send the signal `number` to the child of `command` when the thread that spawned
/// the child ends for any reason.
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
