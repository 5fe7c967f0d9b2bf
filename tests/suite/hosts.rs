//! `ackmark run --hosts` over a real sshd: each host is a network namespace, with links between them that
//! the test makes. The second host's clock is set ahead, and every login prints a banner.
//!
//! Needs root, `sshd` and `ip`; without them it says that it was skipped.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use ackmark::internals::config::keys::table::Table;
use ackmark::internals::config::keys::{TableRows, hosts, reference};
use ackmark::internals::results::folder;
use ackmark::internals::results::schema::{RunResult, Status};
use ackmark::internals::results::traffic::Flow;
use expect_test::expect_file;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

const HOSTS: [u8; 3] = [1, 2, 3];
const DRIVER: u8 = 9;
/// How far ahead the second host's clock is.
const AHEAD_S: u64 = 5_000;
/// For what takes a moment; a busy machine makes it long.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Hosts with a link each to a switch; gone when dropped.
struct Lab {
    folder: tempfile::TempDir,
    /// Before the names of its namespaces.
    name: String,
    daemons: Vec<Child>,
}

impl Lab {
    /// `None`, loudly, where there can be none.
    fn build(name: &str) -> Option<Lab> {
        for tool in ["ip", "/usr/sbin/sshd", "ssh", "ssh-keygen", "unshare"] {
            if Command::new(tool).arg("-V").stderr(Stdio::null()).output().is_err() {
                eprintln!("SKIPPED: no {tool} here; runs on several hosts were not tested");
                return None;
            }
        }
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let name = format!("{name}{}", std::process::id());
        let mut lab = Lab { folder, name, daemons: Vec::new() };
        if !run(Command::new("ip").args(["netns", "add", &lab.namespace(0)])).status.success() {
            eprintln!("SKIPPED: no network namespaces here; runs on several hosts were not tested");
            return None;
        }
        lab.ip(0, "link add name switch type bridge");
        lab.ip(0, "link set switch up");
        for host in HOSTS.into_iter().chain([DRIVER]) {
            let space = lab.namespace(host);
            assert!(run(Command::new("ip").args(["netns", "add", &space])).status.success());
            lab.ip(0, &format!("link add port{host} type veth peer name eth0 netns {space}"));
            lab.ip(0, &format!("link set port{host} master switch up"));
            lab.ip(host, &format!("addr add 10.99.0.{host}/24 dev eth0"));
            lab.ip(host, "link set eth0 up");
            lab.ip(host, "link set lo up");
        }
        lab.serve();
        Some(lab)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn namespace(&self, host: u8) -> String {
        format!("{}-{host}", self.name)
    }

    fn ip(&self, host: u8, what: &str) {
        let space = self.namespace(host);
        let done = run(Command::new("ip").args(["-n", &space]).args(what.split(' ')));
        assert!(done.status.success(), "{what}: {}", String::from_utf8_lossy(&done.stderr));
    }

    /// An sshd on each host, and what ssh and the run are told of them.
    fn serve(&mut self) {
        fs::create_dir_all("/run/sshd").unwrap();
        for key in ["host", "user"] {
            let mut keygen = Command::new("ssh-keygen");
            keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(self.path(key));
            assert!(run(&mut keygen).status.success());
        }
        let root = self.folder.path().display();
        let daemon = format!(
            "HostKey {root}/host\nAuthorizedKeysFile {root}/user.pub\nStrictModes no\nUsePAM no\n\
             PidFile none\nPermitRootLogin yes\nMaxStartups 100\nForceCommand . {root}/login\n"
        );
        // A banner that is not UTF-8 and does not end its line, and a farewell.
        let login =
            r#"printf 'Welcome\n\377 '; trap 'echo bye' EXIT; eval "$SSH_ORIGINAL_COMMAND""#;
        fs::write(self.path("login"), login).unwrap();
        fs::write(self.path("sshd_config"), daemon).unwrap();
        let client = format!(
            "User root\nIdentityFile {root}/user\nIdentitiesOnly yes\nStrictHostKeyChecking no\n\
             UserKnownHostsFile /dev/null\nLogLevel ERROR\n"
        );
        fs::write(self.path("ssh_config"), client).unwrap();
        fs::create_dir(self.path("disk 0")).unwrap();
        let mut hosts = "ssh_config = \"ssh_config\"\n".to_owned();
        for host in HOSTS {
            let data = self.path(&format!("disk {host}"));
            fs::create_dir(&data).unwrap();
            // The controller gets the first host's second directory.
            let mut data = vec![data];
            data.extend((host == 1).then(|| self.path("disk 0")));
            hosts.push_str(&format!(
                "[[host]]\nssh = \"10.99.0.{host}\"\naddress = \"10.99.0.{host}\"\ndata = {data:?}\n"
            ));
            let ahead = if host == 2 { AHEAD_S } else { 0 };
            let mut daemon = Command::new("ip");
            daemon.args(["netns", "exec", &self.namespace(host), "unshare", "--time"]);
            daemon.args(["--monotonic", &ahead.to_string(), "/usr/sbin/sshd", "-D", "-f"]);
            daemon.arg(self.path("sshd_config")).stdin(Stdio::null());
            self.daemons.push(daemon.spawn().unwrap());
        }
        fs::write(self.path("hosts.toml"), hosts).unwrap();
        for host in HOSTS {
            self.wait("an sshd", || self.on(host).arg("true").output().unwrap().status.success());
        }
    }

    /// A command on a host, by way of ssh.
    fn on(&self, host: u8) -> Command {
        let mut ssh = self.within(DRIVER, "ssh");
        ssh.arg("-F").arg(self.path("ssh_config")).arg(format!("10.99.0.{host}"));
        ssh
    }

    fn within(&self, host: u8, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(host), program]);
        command
    }

    fn wait(&self, what: &str, is_so: impl Fn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !is_so() {
            assert!(Instant::now() < deadline, "no {what}");
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Ready to run `workload` from the driver's host.
    fn driving(&self, workload: &str) -> Command {
        fs::write(self.path("t.toml"), workload).unwrap();
        fs::create_dir_all(self.path("data")).unwrap();
        self.ackmark(&["run", "t.toml", "--data", "data"])
    }

    fn ackmark(&self, arguments: &[&str]) -> Command {
        let mut driver = self.within(DRIVER, env!("CARGO_BIN_EXE_ackmark"));
        driver.args(arguments).args(["--hosts", "hosts.toml", "--out", "out"]);
        driver.current_dir(self.folder.path()).stdin(Stdio::null());
        driver
    }

    fn stored(&self, name: &str) -> PathBuf {
        fs::read_dir(self.path("out").join(name)).unwrap().next().unwrap().unwrap().path()
    }

    /// The result of `workload`, which must end with `status`.
    fn result(&self, workload: &str, status: i32) -> RunResult {
        let output = run(&mut self.driving(workload));
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("stored in"), "{output:?}");
        folder::load(&self.stored("t")).unwrap()
    }

    fn replace_in(&self, file: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.path(file)).unwrap();
        assert!(text.contains(old), "{text}");
        fs::write(self.path(file), text.replace(old, new)).unwrap();
    }

    /// Processes of this program on a host.
    fn nodes(&self, host: u8) -> Vec<String> {
        let listed = run(Command::new("ip").args(["netns", "pids", &self.namespace(host)]));
        let pids = String::from_utf8(listed.stdout).unwrap();
        let command = |pid: &str| {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
            let is_ours = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim() == "ackmark";
            is_ours.then(|| line.replace('\0', " "))
        };
        pids.lines().filter_map(command).collect()
    }

    fn left(&self) -> Vec<PathBuf> {
        let disks = [0, 1, 2, 3].map(|host| self.path(&format!("disk {host}")));
        let entries = disks.iter().flat_map(|disk| fs::read_dir(disk).unwrap());
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
        for host in HOSTS.into_iter().chain([DRIVER, 0]) {
            run(Command::new("ip").args(["netns", "del", &self.namespace(host)]));
        }
    }
}

fn run(command: &mut Command) -> Output {
    command.output().unwrap()
}

fn workload(duration: &str, rest: &str) -> String {
    format!(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\nsession_timeout = \"10s\"\n\
         heartbeat_interval = \"100ms\"\nreplica_fetch_backoff = \"50ms\"\n\
         [load]\nwarmup = \"200ms\"\nduration = \"{duration}\"\nrepeats = 1\n\
         [matrix]\nacks = [\"all\"]\nrate = [\"500/s\"]\npartitions = [3]\n{rest}"
    )
}

/// A fault has every replica read back at the end; a short pause costs no broker its count of bytes.
#[test]
fn a_run_on_three_hosts_loses_nothing_and_says_how_sure_it_is() {
    let Some(lab) = Lab::build("run") else { return };
    let fault =
        "[[fault]]\nkind = \"pause\"\ntarget = \"follower\"\nat = \"300ms\"\nfor = \"200ms\"\n";
    let output = run(&mut lab.driving(&workload("2s", fault)));
    let [said, brief] =
        [output.stderr, output.stdout].map(|text| String::from_utf8_lossy(&text).into_owned());
    assert_eq!(output.status.code(), Some(0), "{said}\n{brief}");
    let result = folder::load(&lab.stored("t")).unwrap();
    let report = crate::client::report(&lab.stored("t"));
    let [cell] = &result.cells[..] else { panic!("one cell") };

    let check = cell.repeats[0].check.as_ref().expect("it was audited");
    assert_eq!((check.lost, check.violations.len()), (0, 0), "{check:?}");
    assert!(check.acknowledged > 0 && check.promised.contains(&"acknowledged".to_owned()));
    assert!(cell.repeats[0].events.iter().any(|event| event.kind == "pause"), "{said}");

    let host = |rack: &Option<String>| rack.as_ref()?.strip_prefix("10.99.0.")?.parse::<u8>().ok();
    for (from, to) in HOSTS.iter().flat_map(|from| HOSTS.map(|to| (*from, to))) {
        let is_it =
            |flow: &&Flow| (host(&flow.from_zone), host(&flow.to_zone)) == (Some(from), Some(to));
        let replicated = cell.traffic.iter().filter(|flow| flow.purpose == "replication");
        let bytes: u64 = replicated.filter(is_it).map(|flow| flow.bytes).sum();
        // A third of the records is led on each host, and goes to both others.
        let expected = if from == to { 0 } else { cell.counts.acknowledged_value_bytes / 4 };
        assert!(bytes >= expected && (bytes > 0) == (from != to), "{from} to {to}: {bytes}");
    }
    let produced =
        |flow: &&Flow| flow.purpose == "produce" && flow.from_zone.as_deref() == Some("driver");
    assert_eq!(cell.traffic.iter().filter(produced).count(), HOSTS.len(), "{:?}", cell.traffic);

    // All hosts of the lab are one machine: only the clock that was set ahead is another.
    let ends: Vec<_> = cell.links.iter().map(|link| (link.from_broker, link.broker)).collect();
    assert_eq!(ends, [(None, 2), (Some(1), 2), (Some(2), 1), (Some(2), 3), (Some(3), 2)]);
    let link = &cell.links[0];
    assert!(link.round_trip_ns > 0 && 2 * link.uncertainty_ns >= link.round_trip_ns);
    // A third of the batches is led there.
    assert!(cell.reconciliation.untraced_count < cell.counts.acknowledged_batches / 5);
    for stage in &cell.stages {
        let between = ["send", "return", "follower_fetch_transfer", "acknowledge_transfer"];
        let is_between = between.contains(&stage.name.as_str());
        assert_eq!(stage.uncertainty_ns.is_some(), is_between, "{}", stage.name);
    }
    assert!(report.contains("round trips: load generator to broker 2"), "{report}");

    assert!(report.contains("3 hosts of ") && report.contains("; load generator on "), "{report}");
    let environment = result.environment.to_json();
    assert_eq!(environment["hosts"][2]["address"], "10.99.0.3");
    let directory = environment["filesystem"]["directory"].as_str().unwrap();
    assert!(directory.ends_with("disk 1"), "{directory}");
    let directories = environment["data_directories"].as_array().unwrap();
    let nodes: Vec<_> = directories.iter().map(|it| &it["nodes"][0]).collect();
    assert_eq!(nodes, ["broker-1", "controller", "broker-2", "broker-3"]);
    let devices = if directories[0]["device"] == "unknown" { 0 } else { HOSTS.len() };
    assert_eq!(cell.devices.len(), devices, "{:?}", cell.devices);
    assert!(!report.contains("replicas share a device"), "{report}");
    let pin = cell.observed.iter().find(|it| it.factor == "pin").unwrap();
    assert_eq!(pin.observed.as_deref(), Some("false"), "{pin:?}");
    assert_eq!(pin.detail.matches("@10.99.0.").count(), 4, "{pin:?}");

    assert_eq!(lab.left(), [""; 0].map(PathBuf::from), "the run's folders are removed");
}

#[test]
fn nothing_is_left_on_any_host_when_the_driver_is_gone() {
    let Some(lab) = Lab::build("cut") else { return };
    let mut driver = lab.driving(&workload("600s", "").replace("[load]", "pin = true\n[load]"));
    let mut driver = driver.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // The controller is on the first, beside its keeper, its broker and that one's keeper. Each
    // host has a monitor.
    lab.wait("nodes", || {
        HOSTS.iter().all(|host| lab.nodes(*host).len() == if *host == 1 { 5 } else { 3 })
    });
    let controller = lab.nodes(1).into_iter().find(|it| it.contains("controller --config"));
    driver.kill().unwrap();
    driver.wait().unwrap();
    lab.wait("end of the nodes", || HOSTS.iter().all(|host| lab.nodes(*host).is_empty()));
    lab.wait("end of their data", || lab.left().is_empty());
    assert!(controller.is_some_and(|command| command.contains("/disk 0/")));
}

#[test]
fn the_data_of_a_broker_that_is_down_goes_with_the_driver() {
    let Some(lab) = Lab::build("down") else { return };
    let fault = "[[fault]]\nkind = \"kill\"\ntarget = \"leader\"\nat = \"200ms\"\nfor = \"500s\"\n";
    let mut driver = lab.driving(&workload("600s", fault));
    let mut driver = driver.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(driver.stderr.take().unwrap()).lines().map_while(Result::ok);
    let has_killed = lines.any(|line| line.contains("killed"));
    driver.kill().unwrap();
    driver.wait().unwrap();
    assert!(has_killed);
    lab.wait("end of the data", || lab.left().is_empty());
    lab.wait("end of the nodes", || HOSTS.iter().all(|host| lab.nodes(*host).is_empty()));
}

/// The login cuts the input of the first repeat's broker 2, and of the third host's first monitor.
#[test]
fn a_lost_connection_is_named_and_costs_only_its_repeat() {
    let Some(lab) = Lab::build("lost") else { return };
    let command = r#"eval "$SSH_ORIGINAL_COMMAND""#;
    let cut = format!(
        "case $SSH_ORIGINAL_COMMAND in\n\
         *repeat-0-block-0.broker-2*) trap - EXIT; sed -u 2q | {command}; exit;;\n\
         *monitor*'disk 3'*) mkdir '{}' && {{ trap - EXIT; sed -u 6q | {command}; exit; }};;\n\
         esac; {command}",
        lab.path("once").display()
    );
    lab.replace_in("login", command, &cut);
    let result = lab.result(&workload("1s", "").replace("repeats = 1", "repeats = 2"), 3);
    let cell = &result.cells[0];
    let reason = cell.status_reason.as_deref().unwrap_or_default();
    assert!(reason.contains("broker-2 lost the connection to its host 10.99.0.2"), "{reason}");
    assert_eq!(cell.repeats.last().map(|it| it.status), Some(Status::Complete));
    let has_device = result.environment.device.to_json() != "unknown";
    assert_eq!(cell.devices.len(), if has_device { HOSTS.len() } else { 0 });
    let restored = "monitor on 10.99.0.3 was lost and restored";
    assert!(
        result.warnings.iter().any(|it| it.to_string().contains(restored)),
        "{:?}",
        result.warnings
    );
    lab.wait("end of the data", || lab.left().is_empty());
}

#[test]
fn what_a_host_lacks_is_named_before_the_run() {
    let Some(lab) = Lab::build("lack") else { return };
    let refused = |workload: &str, status: i32, words: &str| {
        let output = run(&mut lab.driving(workload));
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{words}: {output:?}");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert_eq!(lab.left(), [""; 0].map(PathBuf::from));
    };
    let short = workload("1s", "");
    let endless = workload("1h", "record_bytes = [\"512KiB\"]\n").replace("500/s", "10M/s");
    refused(&endless, 2, &format!("10.99.0.1:{}: ", lab.path("disk 1").display()));

    lab.ip(2, "route add unreachable 10.99.0.3");
    let pair = "host 10.99.0.2: cannot connect broker-2 to broker-3 at 10.99.0.3:19094 on host";
    refused(&short, 3, pair);
    lab.ip(2, "route del unreachable 10.99.0.3");

    lab.replace_in("hosts.toml", "address = \"10.99.0.3\"", "address = \"10.99.0.9\"");
    refused(&short, 3, "10.99.0.9 is on none of that host's interfaces");

    // Each sshd has a mount namespace of its own.
    let mount = format!("mount -t tmpfs -o noexec none '{}'", lab.path("disk 2").display());
    assert!(run(lab.on(2).arg(mount)).status.success());
    refused(&short, 3, "disk 2 does not allow execution");
}

/// The first host, with the controller, cannot reach itself at its public address.
#[test]
fn a_host_behind_nat_serves_and_a_remote_disk_is_replaced() {
    let Some(lab) = Lab::build("nat") else { return };
    let rules = "add table ip nat; add chain ip nat in { type nat hook prerouting priority 0; }; \
                 add rule ip nat in ip daddr 10.99.0.101 dnat to 10.99.0.1";
    if !run(lab.within(1, "nft").arg(rules)).status.success() {
        eprintln!("SKIPPED: no nft here; a host behind NAT was not tested");
        return;
    }
    lab.ip(1, "route add unreachable 10.99.0.101");
    for host in [2, 3, DRIVER] {
        lab.ip(host, "route add 10.99.0.101 via 10.99.0.1");
    }
    lab.replace_in("hosts.toml", "address = \"10.99.0.1\"", "address = \"10.99.0.101\"");
    let fault = "[[fault]]\nkind = \"replace-disk\"\ntarget = \"follower\"\nat = \"200ms\"\n\
                 for = \"500ms\"\n";
    let result = lab.result(&workload("4s", fault).replace("\"10s\"", "\"2s\""), 0);
    let repeat = &result.cells[0].repeats[0];
    let events = format!("{:?}", repeat.events);
    assert!(events.contains("its disk replaced by an empty one"), "{events}");
    assert_eq!(repeat.check.as_ref().map(|it| (it.lost, it.acknowledged > 0)), Some((0, true)));
}

/// Returns whether the node at `address` answers an ApiVersions request from the IP address
/// `source`, or `None` if nothing listens there.
fn answers(address: SocketAddr, source: [u8; 4]) -> Option<bool> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((source, 0).into()).unwrap();
    let mut stream: TcpStream = runtime.block_on(socket.connect(address)).ok()?.into_std().unwrap();
    stream.set_nonblocking(false).unwrap();
    let (correlation_id, mut response) = ([0, 0, 0, 7], [0; 8]);
    let request = [&[0, 0, 0, 10, 0, 18, 0, 0], &correlation_id[..], &[0, 0]].concat();
    let exchanged = stream.write_all(&request).and_then(|()| stream.read_exact(&mut response));
    Some(exchanged.is_ok() && response[4..] == correlation_id)
}

/// The host is this machine, which a stand-in for ssh reaches.
#[test]
fn nodes_serve_only_the_run_s_machines_and_those_that_the_host_file_adds() {
    let [host, added, stranger] = [131, 132, 133].map(|last| [127, 0, 0, last]);
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let at = |name: &str| root.path().join(name);
    let ssh = "printf '#!/bin/sh\\nfor last; do :; done; exec sh -c \"$last\"' >ssh; chmod +x ssh";
    assert!(run(Command::new("sh").args(["-c", ssh]).current_dir(&root)).status.success());
    let hosts = format!(
        "allow_from = ['127.0.0.132']\n[[host]]\nssh = 'a'\naddress = '127.0.0.131'\ndata = {:?}\n",
        at("data")
    );
    fs::create_dir(at("data")).unwrap();
    fs::write(at("hosts.toml"), hosts).unwrap();
    fs::write(at("t.toml"), workload("60s", "")).unwrap();
    let path = format!("{}:{}", root.path().display(), std::env::var("PATH").unwrap());
    for engine in ["epoll"].into_iter().chain(cfg!(feature = "glommio").then_some("glommio")) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
        command.args(["run", "t.toml", "--hosts", "hosts.toml", "--engine", engine]);
        command.env("PATH", &path).current_dir(&root).stdout(Stdio::null());
        let mut driver = command.spawn().unwrap();
        let served = [19_092, 19_192].map(|port| {
            let node = SocketAddr::from((host, port));
            crate::client::wait_for("a node", || answers(node, added).filter(|answers| *answers));
            [host, stranger].map(|source| answers(node, source))
        });
        kill_process(Pid::from_child(&driver), Signal::INT).unwrap();
        assert_eq!(driver.wait().unwrap().code(), Some(130));
        assert_eq!(served, [[Some(true), Some(false)]; 2], "{engine}");
    }
}

#[test]
fn a_survey_measures_the_hosts_and_not_the_driver_s_machine() {
    let Some(lab) = Lab::build("survey") else { return };
    crate::survey::write_earlier(&lab.path("survey.json"));
    let flags =
        "survey --only throughput,light --durability page-cache --rates-from . --budget 50s";
    let (output, said) =
        crate::survey::first_round(lab.ackmark(&flags.split(' ').collect::<Vec<_>>()));
    // On a slow machine, the first round is the only one.
    assert!(matches!(output.status.code(), Some(0 | 130)), "{said:?}");
    let screen = String::from_utf8_lossy(&output.stdout);
    assert!(screen.contains("3 hosts of "), "{screen}");
    assert_eq!(lab.left(), [""; 0].map(PathBuf::from));

    let record = fs::read(lab.stored("survey").join("survey.json")).unwrap();
    let record: Value = serde_json::from_slice(&record).unwrap();
    assert_eq!(record["devices"], 1, "the hosts of the lab are one machine");
    let steps = folder::load(&lab.stored("survey-page-cache-steps")).unwrap();
    for cell in &steps.cells {
        let seen = &cell.repeats[0].contamination;
        assert!(seen["by_host"]["10.99.0.3"]["timer_late_us"].is_number(), "{seen}");
    }
    let peak = folder::load(&lab.stored("survey-page-cache-maximum")).unwrap();
    let nodes = &peak.cells[0].repeats[0].nodes;
    let measured = nodes.iter().filter(|node| node.process["measured_cpus"].is_number());
    assert!([0, nodes.len()].contains(&measured.count()), "sampled with the driver: {nodes:?}");
    let held = &record["experiment"]["sides"][0]["maxima"][0];
    assert!(held["write_back_s"].is_number(), "{record}");
}

/// As after a cable was pulled: the line is open, and nobody speaks.
#[test]
fn a_keeper_that_hears_nothing_ends_its_node_and_clears_up() {
    let folder = tempfile::tempdir().unwrap();
    let run = folder.path().join("run");
    let mut keeper = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(["keep", "controller", "controller", "--folder", "a", "--silence", "500ms", "--run"])
        .arg(&run)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = keeper.stdin.take().unwrap();
    let node = "node_id = 100\ncluster_id = \"c\"\nlisten = \"127.0.0.1:0\"\ndata_dir = \"data\"\n";
    writeln!(line, "{}", serde_json::Value::from(node)).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while keeper.try_wait().unwrap().is_none() {
        if Instant::now() > deadline {
            keeper.kill().unwrap();
        }
        thread::sleep(Duration::from_millis(50));
    }
    let output = keeper.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("the connection is lost"));
    assert!(!run.exists());
    drop(line);
}

#[test]
fn what_needs_one_machine_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let hosts = "[[host]]\nssh = \"nowhere.invalid\"\naddress = \"192.0.2.1\"\n";
    fs::write(folder.path().join("hosts.toml"), hosts).unwrap();
    let fault = |kind: &str, target: &str| {
        format!("[[fault]]\nkind = \"{kind}\"\ntarget = \"{target}\"\nat = \"1s\"\n")
    };
    for (rest, named) in [
        (fault("cut", "leader -> follower"), "fault.kind of a link: not supported with --hosts"),
        (fault("page-cache-loss", "leader"), "fault.kind = \"page-cache-loss\": not supported"),
        ("[group]\n".to_owned(), "group: not supported with --hosts"),
    ] {
        fs::write(folder.path().join("t.toml"), workload("2s", &rest)).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
            .args(["run", "t.toml", "--hosts", "hosts.toml"])
            .current_dir(folder.path())
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(said.contains(named), "{said}");
    }
}

/// `docs/reference/hosts.md` lists the keys of host files; `UPDATE_EXPECT=1` rewrites the table.
#[test]
fn the_reference_of_host_files_is_made_from_their_table() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/hosts.md");
    let page = fs::read_to_string(&file).unwrap();
    let table = TableRows { name: hosts::Host::NAME, about: "", rows: hosts::Host::rows() };
    expect_file![file].assert_eq(&reference::filled(&page, &[table]));
}
