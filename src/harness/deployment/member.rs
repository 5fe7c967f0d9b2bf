//! One node of a cluster across restarts: its process, its address and its intended state.

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::machine::ProcessUse;
use crate::harness::machine::cpu::topology::Confinement;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::clock;

use super::child::keep::REPLACE_DISK;
use super::child::{Child, ChildError, Launch};

/// How long a node may take to execute a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to exit after a disk failure was injected into it.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a stopping node is polled.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One node. Dropping it kills its process.
#[derive(Debug)]
pub struct Member {
    /// The node id.
    pub id: BrokerId,
    launch: Launch,
    /// The CPUs to which the node is pinned, including after a restart. An empty list allows all
    /// CPUs.
    cpus: Vec<usize>,
    state: State,
    /// The address on which the node listens, or listened when it last ran.
    address: Option<SocketAddr>,
    /// The commands that were issued while the node was paused, to be sent when it resumes.
    missed: Vec<String>,
}

#[derive(Debug)]
enum State {
    Running(Child),
    /// Paused by SIGSTOP, or still starting and about to be paused.
    Paused(Child),
    /// The node was asked to stop or made to fail, and may have exited.
    Stopping(Child),
    Down,
}

/// Starts a process on `cpus` by temporarily pinning the calling thread, whose affinity the process
/// inherits.
fn spawn(launch: &Launch, cpus: &[usize]) -> Result<Child, ChildError> {
    let _confined = Confinement::to(cpus)
        .map_err(|source| ChildError::Start { name: launch.name.clone(), source })?;
    Child::start(launch.clone())
}

impl Member {
    /// Starts the node's process, pinned to `cpus` unless that list is empty, and returns at once.
    /// [`Member::listen`] waits until the node is ready.
    pub(super) fn start(
        id: BrokerId,
        launch: Launch,
        cpus: &[usize],
    ) -> Result<Member, ChildError> {
        let child = spawn(&launch, cpus)?;
        Ok(Member {
            id,
            launch,
            cpus: cpus.to_vec(),
            state: State::Running(child),
            address: None,
            missed: Vec::new(),
        })
    }

    /// Waits for a running node to announce its address, unless it already has.
    pub fn listen(&mut self, patience: Duration) -> Result<(), ChildError> {
        if let (State::Running(child), None) = (&mut self.state, self.address) {
            self.address = Some(child.listening(patience)?);
        }
        Ok(())
    }

    /// Polls for the node's announced address, and for the exit of a stopping node.
    pub fn look(&mut self) {
        if let State::Stopping(child) = &mut self.state
            && child.check_running().is_err()
        {
            self.address = None;
        }
        if let (State::Running(child), None) = (&mut self.state, self.address) {
            self.address = child.has_announced();
        }
    }

    /// The node's name, such as `broker-1`.
    pub fn name(&self) -> &str {
        &self.launch.name
    }

    /// Returns the node's address as long as it has a process, even one that is paused or stopping.
    pub fn listens_at(&self) -> Option<SocketAddr> {
        self.address.filter(|_| !matches!(self.state, State::Down))
    }

    /// Returns the node's address if the node is running, and neither paused nor stopping.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address.filter(|_| self.is_up())
    }

    /// Whether the node should be running, meaning that the harness has not killed, paused or
    /// stopped it.
    pub fn is_up(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    fn child(&self) -> Option<&Child> {
        match &self.state {
            State::Running(child) | State::Paused(child) | State::Stopping(child) => Some(child),
            State::Down => None,
        }
    }

    /// Returns the resource usage of the node's process since it started, if there is a process and
    /// its usage can be read.
    pub fn usage(&self) -> Option<ProcessUse> {
        self.child()?.usage()
    }

    /// Returns the node's process id, if it has a process on this host.
    pub fn pid(&self) -> Option<u32> {
        self.child().filter(|child| child.is_here()).map(Child::pid)
    }

    /// Returns an error if the node has exited although the harness did not stop it.
    pub fn check_running(&mut self) -> Result<(), ChildError> {
        match &mut self.state {
            State::Running(child) | State::Paused(child) => child.check_running(),
            State::Stopping(_) | State::Down => Ok(()),
        }
    }

    /// Kills the node with SIGKILL, and returns the time of the kill.
    pub fn kill(&mut self) -> MonotonicTime {
        let at = clock::now();
        // Dropping a child kills it and waits for its end.
        self.state = State::Down;
        at
    }

    /// Whether the node has a process on another host.
    pub(crate) fn is_remote(&self) -> bool {
        self.child().is_some_and(|child| !child.is_here())
    }

    /// Kills a remote node like [`Member::kill`], and has its supervisor (`ackmark keep`) empty its
    /// data directory.
    pub(crate) fn kill_and_empty(&mut self) -> (MonotonicTime, io::Result<()>) {
        let at = clock::now();
        let response = match std::mem::replace(&mut self.state, State::Down) {
            State::Running(mut child) | State::Paused(mut child) | State::Stopping(mut child) => {
                child.call(REPLACE_DISK, COMMAND_TIMEOUT)
            }
            State::Down => Ok("it was down".to_owned()),
        };
        (
            at,
            response.and_then(|reply| {
                if reply == REPLACE_DISK { Ok(()) } else { Err(io::Error::other(reply)) }
            }),
        )
    }

    /// Pauses the node with SIGSTOP, and returns the time of the signal.
    pub fn pause(&mut self) -> MonotonicTime {
        self.change(|state| match state {
            State::Running(mut child) => {
                child.pause();
                State::Paused(child)
            }
            other => other,
        })
    }

    /// Resumes a paused node with SIGCONT, and returns the time of the signal.
    pub fn resume(&mut self) -> MonotonicTime {
        // The woken process may take this thread's CPU, so the clock is read before the signal.
        let at = clock::now();
        self.change(|state| match state {
            State::Paused(mut child) => {
                child.resume();
                State::Running(child)
            }
            other => other,
        });
        at
    }

    /// Resumes the node like [`Member::resume`], then sends it the commands that were issued while
    /// it was paused, such as the end of a fault.
    pub(crate) fn resume_with_orders(&mut self) -> Result<MonotonicTime, ChildError> {
        let at = self.resume();
        for line in std::mem::take(&mut self.missed) {
            self.order(&line)?;
        }
        Ok(at)
    }

    /// Sends SIGTERM to the node and returns the time of the signal, without waiting for the exit.
    pub fn ask_to_stop(&mut self) -> MonotonicTime {
        self.resume();
        self.change(|state| match state {
            State::Running(mut child) => {
                child.ask_to_stop();
                State::Stopping(child)
            }
            other => other,
        })
    }

    fn change(&mut self, to: impl FnOnce(State) -> State) -> MonotonicTime {
        self.state = to(std::mem::replace(&mut self.state, State::Down));
        clock::now()
    }

    /// Waits for a stopping node, and kills it at `deadline`. Returns a warning unless it exited
    /// cleanly.
    pub fn stopped(&mut self, deadline: Instant) -> Option<String> {
        let State::Stopping(child) = std::mem::replace(&mut self.state, State::Down) else {
            return None;
        };
        child.stopped(deadline).map(|error| error.to_string())
    }

    /// Takes the node's process, if any, and resumes it if it was paused.
    pub fn into_child(mut self) -> Option<Child> {
        self.resume();
        match self.state {
            State::Running(child) | State::Paused(child) | State::Stopping(child) => Some(child),
            State::Down => None,
        }
    }

    /// Sends a command to a running node, waits for its acknowledgement and returns the time. A
    /// node that has just started must first announce its address.
    ///
    /// The command is queued if the node is paused, and discarded if the node is stopping or down.
    pub fn order(&mut self, line: &str) -> Result<MonotonicTime, ChildError> {
        self.listen(COMMAND_TIMEOUT)?;
        match &mut self.state {
            State::Running(child) => child.order(line, COMMAND_TIMEOUT)?,
            State::Paused(_) => self.missed.push(line.to_owned()),
            State::Stopping(_) | State::Down => {}
        }
        Ok(clock::now())
    }

    /// Sends a command that will make the node exit, and expects that exit from now on. Returns the
    /// time.
    ///
    /// # Errors
    /// [`ChildError`] if the node refused the command or cannot receive it.
    pub fn make_fail(&mut self, line: &str) -> Result<MonotonicTime, ChildError> {
        match self.order(line) {
            // The node may exit before it acknowledges the command.
            Ok(_) | Err(ChildError::Silent { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(self.change(|state| match state {
            State::Running(child) => State::Stopping(child),
            other => other,
        }))
    }

    /// Describes how a node that was made to fail exited. Kills it if it is still running.
    pub fn failed(&mut self) -> String {
        let State::Stopping(mut child) = std::mem::replace(&mut self.state, State::Down) else {
            return "it was down".to_owned();
        };
        let deadline = Instant::now() + FAILURE_TIMEOUT;
        while child.check_running().is_ok() && Instant::now() < deadline {
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        match child.check_running() {
            Err(error) => {
                let words = error.to_string();
                let (first, last) = (words.lines().next(), words.lines().next_back());
                format!("{} {}", first.unwrap_or_default(), last.unwrap_or_default().trim())
            }
            Ok(()) => "it did not end by itself, and was killed".to_owned(),
        }
    }

    /// Restarts a node that is down, with its existing data. Returns the time of the restart,
    /// without waiting for the node to listen.
    pub fn restart(&mut self) -> Result<MonotonicTime, ChildError> {
        let at = clock::now();
        if let State::Down = self.state {
            self.address = None;
            self.state = State::Running(spawn(&self.launch, &self.cpus)?);
        }
        Ok(at)
    }

    /// Restarts a Kafka broker that is down, and pauses it just before it would be unfenced. It
    /// counts as paused from now until [`Member::resume`].
    pub(crate) fn restart_held(&mut self) -> Result<(), ChildError> {
        self.restart()?;
        self.change(|state| match state {
            State::Running(child) => {
                child.pause_before_joining();
                State::Paused(child)
            }
            other => other,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::deployment::child::tests::launch;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn member(folder: &std::path::Path, text: &str) -> Member {
        let mut member = Member::start(BrokerId(1), launch(folder, text), &[]).unwrap();
        member.listen(TIMEOUT).unwrap();
        member
    }

    #[test]
    fn a_paused_node_gets_its_orders_when_it_resumes() {
        let folder = tempfile::tempdir().unwrap();
        let text = r#"echo '{"listening":"127.0.0.1:9"}'; read a; echo "$a"; read b; echo "$a, $b"; read c"#;
        let mut member = member(folder.path(), text);
        member.pause();
        member.order("bucket none a").unwrap();
        member.resume_with_orders().unwrap();
        let heard = member.order("next").unwrap_err().to_string();
        assert!(heard.contains("bucket none a, next"), "{heard}");
    }

    #[test]
    fn a_node_that_ends_of_an_order_before_it_answers_was_meant_to() {
        let folder = tempfile::tempdir().unwrap();
        let text = r#"echo '{"listening":"127.0.0.1:9"}'; read a; echo 'disk full' >&2; exit 3"#;
        let mut member = member(folder.path(), text);
        member.make_fail("disk full").unwrap();
        member.check_running().unwrap();
        assert_eq!(member.failed(), "broker-1 ended with exit status: 3: disk full");
    }

    #[test]
    fn a_node_on_its_way_up_is_given_its_order_once_it_listens() {
        let folder = tempfile::tempdir().unwrap();
        let text = r#"sleep 0.2; echo '{"listening":"127.0.0.1:9"}'; read a; echo "$a"; read b"#;
        let mut member = Member::start(BrokerId(1), launch(folder.path(), text), &[]).unwrap();
        member.order("disk none").unwrap();
        assert_eq!(member.address().unwrap().port(), 9);
    }

    #[test]
    fn a_node_that_refuses_an_order_is_to_go_on() {
        let folder = tempfile::tempdir().unwrap();
        let text = r#"echo '{"listening":"127.0.0.1:9"}'; read a; echo "refused $a"; read b"#;
        let mut member = member(folder.path(), text);
        member.make_fail("disk full").unwrap_err();
        assert!(member.is_up());
    }
}
