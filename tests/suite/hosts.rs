//! `ackmark run --hosts` over a real sshd: each host is a network namespace, with links between them that
//! the test makes. The second host's clock is set ahead, and every login prints a banner.
//!
//! Needs root, `sshd` and `ip`; without them it says that it was skipped.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use ackmark::experiment::keys::Table;
use ackmark::experiment::{TableRows, hosts, reference};
use ackmark::results::folder;
use ackmark::results::traffic::Flow;
use expect_test::expect_file;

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
        fs::create_dir(self.path("data")).unwrap();
        let mut driver = self.within(DRIVER, env!("CARGO_BIN_EXE_ackmark"));
        driver.args(["run", "t.toml", "--hosts", "hosts.toml", "--data", "data", "--out", "out"]);
        driver.current_dir(self.folder.path()).stdin(Stdio::null());
        driver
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
    let [said, report] =
        [output.stderr, output.stdout].map(|text| String::from_utf8_lossy(&text).into_owned());
    assert_eq!(output.status.code(), Some(0), "{said}\n{report}");
    let stored = fs::read_dir(lab.path("out/t")).unwrap().next().unwrap().unwrap().path();
    let result = folder::load(&stored).unwrap();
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
    assert!(report.contains("round trips: driver to broker 2"), "{report}");

    let directories = result.environment["data_directories"].as_array().unwrap();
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
        (fault("cut", "leader -> follower"), "fault.kind of a link: cannot be had with --hosts"),
        (fault("page-cache-loss", "leader"), "fault.kind = \"page-cache-loss\": cannot be had"),
        ("[group]\n".to_owned(), "group: cannot be had with --hosts"),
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

/// `docs/operations.md` lists the keys of host files; `UPDATE_EXPECT=1` rewrites the table.
#[test]
fn the_reference_of_host_files_is_made_from_their_table() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/operations.md");
    let page = fs::read_to_string(&file).unwrap();
    let table = TableRows { name: hosts::Host::NAME, about: "", rows: hosts::Host::rows() };
    expect_file![file].assert_eq(&reference::filled(&page, &[table]));
}
