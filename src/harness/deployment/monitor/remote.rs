//! The harness's end of the ssh connection to a host's agent.
//!
//! A thread owns the connection, installs the program on the host, and reconnects automatically.
//! Otherwise the host would conclude that the harness has exited, and delete the run's folders.

use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::agent::HostRequest;
use crate::harness::deployment::child::Child;
use crate::harness::deployment::child::keep::LOST;
use crate::harness::deployment::hosts::HostError;
use crate::harness::deployment::hosts::login::Login;
use crate::runtime::measure::threads;

/// How long the agent may take to respond. Writing back a large page cache takes minutes, and ssh
/// detects a lost host much sooner by itself.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How often an idle connection is checked.
const POLL: Duration = Duration::from_millis(200);
/// After a failed attempt to connect, requests fail at once for this long.
const BACKOFF: Duration = Duration::from_secs(1);

/// A handle for sending requests to one host's agent. Clones share the connection.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    host: Arc<str>,
    messages: Sender<Message>,
    health: Arc<Mutex<Health>>,
}

#[derive(Debug)]
enum Message {
    Request(String, Sender<Result<String, HostError>>),
    /// Removes the run's folders and ends the thread.
    Close(Sender<Result<(), HostError>>),
}

#[derive(Debug, Default)]
struct Health {
    losses: usize,
    /// When the connection was lost; `None` while it is up.
    lost_at: Option<Instant>,
    /// The error of the last request that got no response.
    failure: Option<HostError>,
}

/// A response that may not have arrived yet.
#[derive(Debug)]
pub(crate) struct Pending {
    host: Arc<str>,
    response: Receiver<Result<String, HostError>>,
}

impl Remote {
    /// Starts the thread that owns the connection. The thread connects when the first request is
    /// sent.
    pub(in crate::harness::deployment) fn start(
        login: Login,
        executable: PathBuf,
    ) -> Result<Remote, HostError> {
        let host: Arc<str> = login.host.ssh.as_str().into();
        let health = Arc::<Mutex<Health>>::default();
        let (messages, received) = mpsc::channel();
        let owner =
            Owner { login, executable, child: None, backoff: None, health: Arc::clone(&health) };
        threads::start("host connection", move || owner.run(&received))
            .map_err(|error| HostError::new(&host, "connect", error))?;
        Ok(Remote { host, messages, health })
    }

    /// Queues `request` without blocking, and returns a handle for its response.
    pub(crate) fn send(&self, request: &HostRequest) -> Pending {
        let (sender, response) = mpsc::channel();
        // Ignore the error: if the thread has ended, waiting for the response reports that.
        let _ = self.messages.send(Message::Request(json!(request).to_string(), sender));
        Pending { host: Arc::clone(&self.host), response }
    }

    /// Starts removing the run's folders from the host, and returns a channel for the result. The
    /// channel closes without a result if the folders were removed earlier.
    pub(in crate::harness::deployment) fn close(&self) -> Receiver<Result<(), HostError>> {
        let (sender, removed) = mpsc::channel();
        let _ = self.messages.send(Message::Close(sender));
        removed
    }

    /// Returns the number of times that the connection has been lost.
    pub(in crate::harness::deployment) fn losses(&self) -> usize {
        locked(&self.health).losses
    }

    /// Returns the time since the connection was lost, or zero if it is up.
    pub(in crate::harness::deployment) fn lost_for(&self) -> Duration {
        locked(&self.health).lost_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Returns a warning for the run's result if the connection was ever lost.
    pub(in crate::harness::deployment) fn warning(&self) -> Option<String> {
        let health = locked(&self.health);
        let lost = format!("the connection to the monitor on {} was lost", self.host);
        (health.losses > 0).then(|| match &health.failure {
            None => format!("{lost} and restored; a repeat may lack that host's interference"),
            Some(error) => format!(
                "{lost}; meanwhile its devices and interference were not sampled, and its file \
                 systems not synced between cells ({error})"
            ),
        })
    }
}

impl Pending {
    pub(crate) fn wait<T: DeserializeOwned>(self) -> Result<T, HostError> {
        self.wait_for("serve a request")
    }

    /// Waits for the response and decodes it. `doing` names the operation in an error, after
    /// "cannot".
    pub(crate) fn wait_for<T: DeserializeOwned>(self, doing: &str) -> Result<T, HostError> {
        let failed = |why: String| HostError::new(&self.host, doing, why);
        let line = self.response.recv().map_err(|_| failed("the run is over".to_owned()))??;
        let response: Result<Value, String> =
            serde_json::from_str(&line).map_err(|error| failed(error.to_string()))?;
        let response = response.map_err(failed)?.to_string();
        serde_json::from_str(&response).map_err(|error| failed(error.to_string()))
    }
}

fn locked(health: &Mutex<Health>) -> MutexGuard<'_, Health> {
    health.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state of the thread that owns the connection. The `ssh` process is killed when that thread
/// ends.
struct Owner {
    login: Login,
    executable: PathBuf,
    child: Option<Child>,
    /// The time and the error of the last attempt to connect, if it failed.
    backoff: Option<(Instant, HostError)>,
    health: Arc<Mutex<Health>>,
}

impl Owner {
    fn run(mut self, messages: &Receiver<Message>) {
        loop {
            match messages.recv_timeout(POLL) {
                Ok(Message::Request(line, sender)) => {
                    // Retry once. A failed call drops the connection, so the retry makes a new one.
                    let response = self.call(&line).or_else(|_| self.call(&line));
                    if let Err(error) = &response {
                        locked(&self.health).failure = Some(error.clone());
                    }
                    let _ = sender.send(response);
                }
                Ok(Message::Close(sender)) => {
                    // Remove the folders before stopping the agent, so that the agent can still
                    // clean up if this process dies meanwhile.
                    let removed = self.login.remove();
                    self.child = None;
                    let _ = sender.send(removed);
                    return;
                }
                Err(RecvTimeoutError::Timeout) => self.keep_connected(),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn keep_connected(&mut self) {
        if self.child.as_mut().is_some_and(|child| child.check_running().is_err()) {
            self.lose();
        }
        if locked(&self.health).lost_at.is_some() {
            self.child = self.connect().ok();
        }
    }

    fn call(&mut self, line: &str) -> Result<String, HostError> {
        let mut child = self.child.take().map_or_else(|| self.connect(), Ok)?;
        let response = child.call(line, TIMEOUT).and_then(|response| match response == LOST {
            true => Err(io::Error::other(response)),
            false => Ok(response),
        });
        self.child = Some(child);
        response.map_err(|error| {
            self.lose();
            HostError::new(&self.login.host.ssh, "be monitored", error)
        })
    }

    fn lose(&mut self) {
        self.child = None;
        let mut health = locked(&self.health);
        health.losses += 1;
        health.lost_at = Some(Instant::now());
    }

    fn connect(&mut self) -> Result<Child, HostError> {
        if let Some((_, error)) = self.backoff.as_ref().filter(|(at, _)| at.elapsed() < BACKOFF) {
            return Err(error.clone());
        }
        let started = self.login.install(&self.executable).and_then(|()| self.start_agent());
        self.backoff = started.as_ref().err().map(|error| (Instant::now(), error.clone()));
        if started.is_ok() {
            locked(&self.health).lost_at = None;
        }
        started
    }

    fn start_agent(&self) -> Result<Child, HostError> {
        let failed = |why: String| HostError::new(&self.login.host.ssh, "be monitored", why);
        let mut child =
            Child::start(self.login.monitor()).map_err(|error| failed(error.to_string()))?;
        let ping = json!(HostRequest::Ping).to_string();
        child.call(&ping, TIMEOUT).map_err(|error| failed(error.to_string()))?;
        Ok(child)
    }
}
