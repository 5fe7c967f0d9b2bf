//! Other machines that nodes run on, reached by the system's own `ssh`: the user's configuration,
//! keys and jump hosts hold as they do at a prompt.
//!
//! Each has a folder for the run: this program, and the nodes' own folders. A node is started and kept
//! over a connection of its own (`child::keep`); all else is one command after the other.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::config::hosts::{Host, HostFile};
use crate::types::BrokerId;

use super::child::keep::NODES;
use super::child::{Child, ChildError, Launch, banner};
use super::embedded::Plan;
use super::layout;
use super::monitor::Connection;
use super::node_files::events_file;

/// Controllers' ports begin so much after the brokers'.
const CONTROLLER_PORTS_AFTER: u16 = 100;

/// What every connection is told. Nobody is there to type a password; one that is silent for 15 s is
/// lost; and none may stay behind to be shared.
const OPTIONS: [&str; 5] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    "ControlMaster=no",
];

/// A host did not do what it was told.
#[derive(Debug, thiserror::Error)]
#[error("host {host}: cannot {doing}: {why}")]
pub struct HostError {
    host: String,
    doing: &'static str,
    why: String,
}

/// The hosts of a run, with this program on each.
#[derive(Debug)]
pub struct Hosts {
    file: HostFile,
    /// Below each host's `data`.
    folder: String,
}

impl Hosts {
    /// Makes the run's folder on each host, and copies the program into it.
    ///
    /// # Errors
    /// [`HostError`] of the first that fails; then nothing is left on the others.
    pub fn prepare(file: &HostFile, executable: &Path, run_id: &str) -> Result<Hosts, HostError> {
        let hosts = Hosts { file: file.clone(), folder: format!("ackmark-run-{run_id}") };
        for (place, host) in file.hosts.iter().enumerate() {
            if let Err(error) = hosts.copy_to(host, executable) {
                for made in &file.hosts[..=place] {
                    // The first error is the one to tell.
                    let _ = hosts.clear_on(made);
                }
                return Err(error);
            }
        }
        Ok(hosts)
    }

    fn copy_to(&self, host: &Host, executable: &Path) -> Result<(), HostError> {
        let doing = "copy this program there";
        let program = File::open(executable).map_err(|error| self.failed(host, doing, error))?;
        let (folders, nodes) = (self.in_each(host, ""), self.in_each(host, NODES));
        let copy = quoted(&self.path(host).join("ackmark"));
        let script = format!(
            "umask 077 && mkdir {folders} {nodes} && cat > {copy} && chmod 700 {copy} && \
             {copy} --version"
        );
        self.run(host, doing, &script, program.into()).map(drop)
    }

    /// Removes all that the run has made there. What is left is named in the answer.
    pub fn clear(&self) -> Vec<String> {
        let left = |host: &Host| {
            let error = self.clear_on(host).err()?;
            Some(format!("{error}; {} is left there", self.in_each(host, "")))
        };
        self.file.hosts.iter().filter_map(left).collect()
    }

    fn clear_on(&self, host: &Host) -> Result<(), HostError> {
        let script = format!("rm -rf {}", self.in_each(host, ""));
        self.run(host, "remove the run's folder", &script, Stdio::null()).map(drop)
    }

    /// The run's folder in each of the host's data directories.
    fn paths(&self, host: &Host) -> Vec<PathBuf> {
        host.directories().iter().map(|directory| directory.join(&self.folder)).collect()
    }

    /// The first, which holds the program.
    fn path(&self, host: &Host) -> PathBuf {
        self.paths(host).swap_remove(0)
    }

    /// `name` in each distinct one, as words of a shell.
    fn in_each(&self, host: &Host, name: &str) -> String {
        let paths = BTreeSet::from_iter(self.paths(host));
        Vec::from_iter(paths.iter().map(|path| quoted(&path.join(name)))).join(" ")
    }

    /// Starts the monitor of the host's devices; its error output goes to `log`.
    pub(crate) fn monitor(&self, host: &Host, log: PathBuf) -> Result<Connection, ChildError> {
        let folders = Vec::from_iter(self.paths(host).iter().map(|path| quoted(path))).join(" ");
        let name = format!("the monitor on {}", host.ssh);
        let launch = self.command(host, &name, &format!("monitor {folders}"), "", log);
        Ok(Connection::Remote(Box::new(Child::start(launch)?)))
    }

    /// Where broker `id` runs; the first has id 1.
    fn of_broker(&self, id: BrokerId) -> &Host {
        let place = usize::try_from(id.0 - 1).unwrap_or(0);
        &self.file.hosts[place % self.file.hosts.len()]
    }

    /// Where `count` brokers listen.
    pub(super) fn broker_seats(&self, count: usize) -> Vec<SocketAddr> {
        self.seats(count, 0)
    }

    /// Where `count` controllers listen.
    pub(super) fn controller_seats(&self, count: usize) -> Vec<SocketAddr> {
        self.seats(count, CONTROLLER_PORTS_AFTER)
    }

    fn seats(&self, count: usize, after: u16) -> Vec<SocketAddr> {
        let hosts = self.file.hosts.iter().cycle().take(count);
        hosts.zip(after..).map(|(host, n)| SocketAddr::new(host.address, host.port + n)).collect()
    }

    /// How the node that listens at `seat` is started, a member of `plan`; its `file` is
    /// sent with it, its words are kept in `log`.
    pub(super) fn launch(
        &self,
        seat: SocketAddr,
        (plan, role, name): (&Plan<'_>, &str, &str),
        file: &str,
        log: PathBuf,
    ) -> Launch {
        let hosts = &self.file.hosts;
        let is_its = |host: &&Host| host.address == seat.ip();
        let host = hosts.iter().find(is_its).unwrap_or(&hosts[0]);
        let paths = self.paths(host);
        let slot = layout::slots(plan.settings, hosts.len()).into_iter().find(|it| it.name == name);
        let mut command = format!(
            "keep {role} {name} --run {} --folder {}",
            quoted(&paths[slot.as_ref().map_or(0, |slot| slot.directory(paths.len()))]),
            quoted(Path::new(&node_folder(&folder_name(&plan.folder), name))),
        );
        if let Some(slot) = slot.filter(|_| plan.settings.pin) {
            command += &format!(" --pin {} {} {}", slot.rank, slot.brokers, plan.variant.shards);
        }
        self.command(host, name, &command, file, log)
    }

    /// A subcommand of the copied program that lives as long as its connection.
    fn command(&self, host: &Host, name: &str, command: &str, file: &str, log: PathBuf) -> Launch {
        let script = format!("exec {} {command}", quoted(&self.path(host).join("ackmark")));
        Launch {
            name: name.to_owned(),
            executable: PathBuf::from("ssh"),
            arguments: self.arguments(host, &banner::marked(&script)),
            log,
            takes_orders: false,
            stopped_status: 0,
            kept: Some(file.to_owned()),
        }
    }

    /// Brings what the `brokers` of a stopped cluster have told of ISRs into its folder here, and removes
    /// what they have there. What cannot be had is named in the answer.
    pub fn collect(&self, cluster: &Path, brokers: usize) -> Vec<String> {
        let name = folder_name(cluster);
        let bring = |id: BrokerId| {
            let host = self.of_broker(id);
            let folder = self.broker_path(&name, id);
            let events = quoted(&folder.join(events_file(id)));
            // One that is not there told nothing.
            let script = format!("if test -e {events}; then cat {events}; fi");
            let doing = "read what its broker tells of ISRs";
            let told = self.run(host, doing, &script, Stdio::null())?;
            fs::write(cluster.join(events_file(id)), told)
                .map_err(|error| self.failed(host, doing, error))
        };
        let ids = (1..=brokers).filter_map(|id| i32::try_from(id).ok()).map(BrokerId);
        let brought = ids.filter_map(|id| bring(id).err());
        let mut complaints: Vec<String> = brought.map(|error| error.to_string()).collect();
        complaints.extend(self.file.hosts.iter().filter_map(|host| {
            let nodes = self.in_each(host, NODES);
            // The name has no character that means something to a shell.
            let script =
                format!("for nodes in {nodes}; do rm -rf \"$nodes\"/{name}.* || exit; done");
            let removed = self.run(host, "remove the nodes' data", &script, Stdio::null());
            Some(removed.err()?.to_string())
        }));
        complaints
    }

    /// Has this program on each host say how far the brokers of `bootstrap` are from there. Gives
    /// its words by the first broker there.
    ///
    /// # Errors
    /// [`HostError`], with its own words.
    pub fn links(&self, bootstrap: SocketAddr) -> Result<Vec<(BrokerId, Vec<u8>)>, HostError> {
        let ask = |(id, host): (i32, &Host)| {
            let script = format!("{} links {bootstrap}", quoted(&self.path(host).join("ackmark")));
            let said =
                self.run(host, "have the way to the others measured", &script, Stdio::null())?;
            Ok((BrokerId(id), said))
        };
        (1..).zip(&self.file.hosts).map(ask).collect()
    }

    /// Has this program on the host of broker `id` answer `question` about that broker's logs.
    ///
    /// # Errors
    /// [`HostError`], with its own words.
    pub fn read_log(
        &self,
        (cluster, id): (&Path, BrokerId),
        question: &[u8],
    ) -> Result<Vec<u8>, HostError> {
        let host = self.of_broker(id);
        let name = format!("broker-{id}");
        let data = self.broker_path(&folder_name(cluster), id).join(&name);
        let program = quoted(&self.path(host).join("ackmark"));
        let script = format!("{program} read-log {}", quoted(&data));
        let doing = "have a broker's log read";
        let failed = |error: io::Error| self.failed(host, doing, error);
        let (theirs, mut ours) = io::pipe().map_err(failed)?;
        // Less than a pipe holds, so that nobody needs to read it yet.
        ours.write_all(question).map_err(failed)?;
        drop(ours);
        self.run(host, doing, &script, theirs.into())
    }

    fn broker_path(&self, cluster: &str, id: BrokerId) -> PathBuf {
        let paths = self.paths(self.of_broker(id));
        let rank = usize::try_from(id.0 - 1).unwrap_or(0) / self.file.hosts.len();
        paths[rank % paths.len()].join(NODES).join(node_folder(cluster, &format!("broker-{id}")))
    }

    fn arguments(&self, host: &Host, script: &str) -> Vec<OsString> {
        let own = self.file.ssh_config.iter().flat_map(|file| ["-F".into(), file.into()]);
        let options = OPTIONS.iter().flat_map(|option| ["-o", option]).map(OsString::from);
        let last = ["-T", &host.ssh, script].map(OsString::from);
        own.chain(options).chain(last).collect()
    }

    /// Runs `script` there; gives its output.
    fn run(
        &self,
        host: &Host,
        doing: &'static str,
        script: &str,
        input: Stdio,
    ) -> Result<Vec<u8>, HostError> {
        let mut ssh = Command::new("ssh");
        // An interrupt at the terminal is for this program alone, which then clears up.
        ssh.args(self.arguments(host, &banner::enclosed(script))).stdin(input).process_group(0);
        let output = ssh.output().map_err(|error| self.failed(host, doing, error))?;
        let Output { status, stdout, stderr } = output;
        if status.success() {
            return banner::strip(&stdout).map(<[u8]>::to_vec).ok_or_else(|| {
                let printed = String::from_utf8_lossy(&stdout);
                self.failed(host, doing, format!("the login ran no command: {}", printed.trim()))
            });
        }
        let said = String::from_utf8_lossy(&stderr).trim().to_owned();
        let why = if said.is_empty() { format!("ssh ended with {status}") } else { said };
        Err(self.failed(host, doing, why))
    }

    fn failed(&self, host: &Host, doing: &'static str, why: impl fmt::Display) -> HostError {
        HostError { host: host.ssh.clone(), doing, why: why.to_string() }
    }
}

fn folder_name(cluster: &Path) -> String {
    cluster.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn node_folder(cluster: &str, name: &str) -> String {
    format!("{cluster}.{name}")
}

/// As one word of a shell.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}
