//! Runs the members of a consumer group on a thread, or as child processes that can be signalled.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::config::member_file::MemberConfig;
use crate::config::workload::Offers;
use crate::config::{ConfigError, workload::MemberHost};
use crate::harness::deployment::child::{Child, ChildError, Launch};
use crate::load::driver::error::DriverError;
use crate::load::driver::group::run::{Members, Membership, Order, Standing};
use crate::load::driver::group::spec::GroupSpec;
use crate::runtime::measure::clock;
use crate::runtime::measure::delay::{self, Route};
use crate::runtime::measure::group::observed::{Observed, Sight};

/// How long a member may take to drain, commit and leave the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Why group members could not be run.
#[derive(Debug, thiserror::Error)]
pub enum MemberHostError {
    /// The members' thread failed.
    #[error(transparent)]
    Driver(#[from] DriverError),
    /// A member process failed.
    #[error(transparent)]
    Child(#[from] ChildError),
    /// A member's configuration file could not be written.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A member's file could not be created or read.
    #[error("{}", path.display())]
    Files {
        /// The file's path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// The paths needed to launch member processes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LaunchPaths<'a> {
    pub(crate) executable: &'a Path,
    /// The cluster's folder.
    pub(crate) folder: &'a Path,
}

pub(crate) enum MemberHosts {
    Tasks(Members),
    Processes(Box<Processes>),
}

impl MemberHosts {
    /// Prepares to run members as tasks on a thread or as processes, as `spec` says. No member is
    /// started yet.
    pub(crate) fn start(
        bootstrap: SocketAddr,
        spec: &GroupSpec,
        paths: LaunchPaths<'_>,
    ) -> Result<MemberHosts, MemberHostError> {
        Ok(match spec.group.host {
            MemberHost::Task => MemberHosts::Tasks(Members::start(bootstrap, spec.clone())?),
            MemberHost::Process => MemberHosts::Processes(Box::new(Processes {
                bootstrap,
                spec: spec.clone(),
                executable: paths.executable.to_owned(),
                folder: paths.folder.to_owned(),
                children: BTreeMap::new(),
                leaving: Vec::new(),
                observation_files: Vec::new(),
                gone: Vec::new(),
            })),
        })
    }

    /// Sends a command to one member. A joining member advertises the protocols in `offers`.
    pub(crate) fn order(&mut self, order: Order, offers: Offers) -> Result<(), MemberHostError> {
        match self {
            MemberHosts::Tasks(members) => members.order_offering(order, offers),
            MemberHosts::Processes(processes) => processes.order(order, offers)?,
        }
        Ok(())
    }

    /// The latest known state of each member whose state has changed.
    pub(crate) fn standings(&self) -> Vec<(u32, Standing)> {
        match self {
            MemberHosts::Tasks(members) => members.standings().collect(),
            MemberHosts::Processes(processes) => processes.standings(),
        }
    }

    /// Stops all members and returns their observations in time order.
    pub(crate) fn finish(self) -> Result<Vec<Observed>, MemberHostError> {
        match self {
            MemberHosts::Tasks(members) => Ok(members.finish()?),
            MemberHosts::Processes(processes) => processes.finish(),
        }
    }
}

/// The members of a group when each runs as a child process.
pub(crate) struct Processes {
    bootstrap: SocketAddr,
    spec: GroupSpec,
    executable: PathBuf,
    folder: PathBuf,
    children: BTreeMap<u32, Child>,
    leaving: Vec<Child>,
    /// The observation file of each member process, in launch order.
    observation_files: Vec<(u32, PathBuf)>,
    /// The exit events of killed members, which the harness records because those members could
    /// not.
    gone: Vec<Observed>,
}

impl Processes {
    fn order(&mut self, order: Order, offers: Offers) -> Result<(), MemberHostError> {
        match order {
            Order::Join(number) => {
                let child = self.launch(number, offers)?;
                self.leaving.extend(self.children.insert(number, child));
            }
            Order::Leave(number) => {
                if let Some(mut child) = self.children.remove(&number) {
                    child.ask_to_stop();
                    self.leaving.push(child);
                }
            }
            Order::Kill(number) => {
                if let Some(mut child) = self.children.remove(&number) {
                    let at_ns = clock::now().0;
                    child.kill();
                    self.gone.push(Observed { member: number, at_ns, what: Sight::Gone });
                }
            }
            Order::Pause(number) => {
                if let Some(child) = self.children.get_mut(&number) {
                    child.pause();
                }
            }
            Order::Resume(number) => {
                if let Some(child) = self.children.get_mut(&number) {
                    child.resume();
                }
            }
            Order::Finish => {
                for (_, mut child) in std::mem::take(&mut self.children) {
                    // A paused process cannot handle the stop signal.
                    child.resume();
                    child.ask_to_stop();
                    self.leaving.push(child);
                }
            }
        }
        Ok(())
    }

    fn launch(&mut self, number: u32, offers: Offers) -> Result<Child, MemberHostError> {
        let topic = &self.spec.topic;
        let name = format!("{topic}-member-{number}-{}", self.observation_files.len());
        let config = self.folder.join(format!("{name}.toml"));
        let notes = PathBuf::from(format!("{name}.jsonl"));
        let told = MemberConfig {
            bootstrap: self.bootstrap,
            group_id: self.spec.id.clone(),
            topic: topic.clone(),
            partitions: self.spec.partitions,
            number,
            notes: notes.clone(),
            group: self.spec.group,
        };
        fs::write(&config, told.to_toml()?)
            .map_err(|source| MemberHostError::Files { path: config.clone(), source })?;
        self.observation_files.push((number, self.folder.join(notes)));
        let name = format!("member-{number}");
        let mut launch = Launch::node(&self.executable, "member", &name, &config);
        // Pass the flag only when it is needed, because the executable may be an earlier release
        // that lacks it.
        if offers != Offers::Policy {
            launch.arguments.extend(["--offers".into(), offers.name().into()]);
        }
        // Members are in the load generator's zone, so they get its emulated link delays.
        launch.arguments.extend(delay::routes().into_iter().flat_map(Route::arguments));
        Ok(Child::start(launch)?)
    }

    /// Derives each member's state from its latest observation file.
    fn standings(&self) -> Vec<(u32, Standing)> {
        let last = |number: &u32| {
            let (_, path) = self.observation_files.iter().rev().find(|(of, _)| of == number)?;
            let text = fs::read_to_string(path).ok()?;
            let mut membership = Membership::default();
            // Skip the numerous `Processed` lines without parsing them.
            for line in text.lines().filter(|line| !line.contains("Processed")) {
                match serde_json::from_str::<Observed>(line).map(|one| one.what) {
                    Ok(Sight::Applied { is_leader, generation, .. }) => {
                        (membership.is_leader, membership.generation) = (is_leader, generation);
                    }
                    Ok(Sight::Started { .. }) => membership.partitions += 1,
                    Ok(Sight::Stopped { .. }) => membership.partitions -= 1,
                    Ok(_) | Err(_) => {}
                }
            }
            Some((*number, Standing::Member(membership)))
        };
        self.children.keys().filter_map(last).collect()
    }

    fn finish(mut self) -> Result<Vec<Observed>, MemberHostError> {
        self.order(Order::Finish, Offers::Policy)?;
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        for child in std::mem::take(&mut self.leaving) {
            // A group member that has not exited by the deadline is killed, so its observations do
            // not show when it left.
            let _ = child.stopped(deadline);
        }
        let mut observed = std::mem::take(&mut self.gone);
        for (_, path) in &self.observation_files {
            let text = match fs::read_to_string(path) {
                Ok(text) => text,
                // The member was killed before it created its file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(source) => return Err(MemberHostError::Files { path: path.clone(), source }),
            };
            // A killed member's last line may be incomplete.
            let line = |line| serde_json::from_str::<Observed>(line).ok();
            observed.extend(text.lines().filter_map(line));
        }
        observed.sort_by_key(|one: &Observed| one.at_ns);
        Ok(observed)
    }
}
