//! What the system does not give: threads, open files, a parent. Real processes, each with limits of
//! its own.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use ackmark::internals::types::{Acks, ErrorCode, PartitionId};

use crate::client::{ackmark, command, command_json, is_closed, produce_to, wait_for};

/// A user of nobody else's on the machine, so that only our own processes count.
const LONELY_USER: &str = "64123";

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn has(tool: &str) -> bool {
    let found = Command::new(tool).arg("--version").output().is_ok();
    if !found {
        eprintln!("SKIPPED: no {tool} here");
    }
    found
}

/// A folder that [`LONELY_USER`] can reach, even if the checkout is below a private home directory.
fn temporary() -> tempfile::TempDir {
    let is_open = |folder: &Path| {
        folder.metadata().is_ok_and(|found| found.permissions().mode() & 0o011 == 0o011)
    };
    let parents = [env!("CARGO_TARGET_TMPDIR"), "/var/tmp", "/tmp"];
    let mut parents = parents.into_iter().flat_map(fs::canonicalize);
    let parent = parents.find(|parent| !is_root() || parent.ancestors().all(is_open));
    let folder = tempfile::tempdir_in(parent.unwrap()).unwrap();
    open_to_all(folder.path());
    folder
}

/// Copies the program into `folder`. Another process writes the copy: a descriptor that was open
/// here while a test forks would make it too busy to execute.
fn program_in(folder: &Path) -> PathBuf {
    let program = folder.join("ackmark");
    let copied = Command::new("install").arg(env!("CARGO_BIN_EXE_ackmark")).arg(&program).status();
    assert!(copied.unwrap().success());
    program
}

fn open_to_all(folder: &Path) {
    let mode = PermissionsExt::from_mode(0o777);
    fs::set_permissions(folder, mode).unwrap();
}

/// A node's file, by role.
fn node_file(folder: &Path, role: &str, engine: &str) -> String {
    let rest = match role {
        "broker" => format!(
            "controllers = \"127.0.0.1:9\"\nengine = \"{engine}\"\nevents_file = \"events\"\n\
             fault_control = true\nmetrics_listen = \"127.0.0.1:0\"\n\
             [log]\ndurability = \"page-cache\"\n"
        ),
        _ => "metrics_listen = \"127.0.0.1:0\"\n".to_owned(),
    };
    let file = folder.join(format!("{role}.toml"));
    let text = "node_id = 1\ncluster_id = \"c\"\nlisten = \"127.0.0.1:0\"\ndata_dir = \"data\"\n";
    fs::write(&file, format!("{text}{rest}")).unwrap();
    open_to_all(&file);
    file.display().to_string()
}

/// Its end, which must come.
fn ended(mut child: Child) -> Output {
    wait_for("the end of the process", || child.try_wait().unwrap());
    child.wait_with_output().unwrap()
}

#[test]
fn a_thread_that_cannot_start_ends_a_node_with_a_cause() {
    if !(has("prlimit") && has("setpriv")) {
        return;
    }
    let installed = temporary();
    let program = program_in(installed.path());
    for (role, engine) in [("controller", ""), ("broker", "uring"), ("broker", "glommio")] {
        let mut refusals = 0;
        for processes in 1..16 {
            let folder = temporary();
            let file = node_file(folder.path(), role, engine);
            let limit = format!("--nproc={processes}");
            let mut command = match is_root() {
                true => {
                    let mut command = Command::new("setpriv");
                    command.args(["--reuid", LONELY_USER, "--clear-groups", "prlimit", &limit]);
                    command
                }
                // This user has more processes than that: every thread is refused.
                false => {
                    let mut command = Command::new("prlimit");
                    command.arg(&limit);
                    command
                }
            };
            command.arg(&program).current_dir(&folder);
            command.args([role, "--config", &file, "--stop-with-stdin"]);
            // At an end at once: a node that got all its threads stops in order.
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let output = ended(command.spawn().unwrap());
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(!said.contains("panicked at"), "{role} {engine} {processes}: {said}");
            if output.status.code() == Some(3) {
                assert!(said.contains("thread"), "{role} {engine} {processes}: {said}");
                assert!(said.contains("ulimit -u"), "{role} {engine} {processes}: {said}");
                refusals += 1;
            }
        }
        assert!(refusals > 0, "{role} {engine}: some limit was too low");
    }
}

#[test]
fn a_node_stops_in_order_when_whoever_started_it_is_gone() {
    for role in ["controller", "broker"] {
        let folder = temporary();
        let mut child = Command::new(env!("CARGO_BIN_EXE_ackmark"))
            .args([role, "--config", &node_file(folder.path(), role, "uring"), "--stop-with-stdin"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert!(line.contains("listening"), "{line}");
        assert_eq!(child.try_wait().unwrap(), None, "its input is open");
        drop(child.stdin.take());
        let output = ended(child);
        assert!(output.status.success(), "{role}: {output:?}");
    }
}

/// A cluster of one broker, with limits of its own.
struct Limited {
    child: Child,
    bootstrap: SocketAddr,
    broker: u32,
}

impl Limited {
    fn start(mut command: Command, folder: &Path) -> Limited {
        command.arg("cluster").arg(folder).args(["--brokers", "1", "--port", "0"]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut broker = None;
        loop {
            let mut line = String::new();
            if out.read_line(&mut line).unwrap() == 0 {
                let mut said = String::new();
                child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
                panic!("it ended: {said}");
            }
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["broker-1", _, "pid", pid] => broker = pid.parse().ok(),
                ["ready:", "--bootstrap", address, ..] => {
                    let bootstrap = address.trim_end_matches(';').parse().unwrap();
                    return Limited { child, bootstrap, broker: broker.unwrap() };
                }
                _ => {}
            }
        }
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.child.id().to_string()).status();
        let _ = self.child.wait();
    }
}

/// `ackmark cluster` copies a node's output from a pipe, so the file trails the node's responses.
fn log_with(folder: &Path, words: &str) -> String {
    wait_for(words, || {
        let log = fs::read_to_string(folder.join("broker-1.log")).unwrap();
        (log.contains(words) && log.ends_with('\n')).then_some(log)
    })
}

fn with_open_files(limit: &str) -> Command {
    let mut command = Command::new("prlimit");
    command.arg(format!("--nofile={limit}")).arg(env!("CARGO_BIN_EXE_ackmark"));
    command
}

#[test]
fn a_run_has_as_many_producers_as_its_open_files_allow_and_refuses_more() {
    if !has("prlimit") {
        return;
    }
    let run = |producers: u32| {
        let folder = temporary();
        let workload = format!(
            "name = 'many'\n[load]\nproducers = {producers}\nwarmup = '0s'\nduration = '500ms'\n\
             repeats = 1\n[matrix]\npartitions = 3\nrate = '500/s'\n"
        );
        fs::write(folder.path().join("many.toml"), workload).unwrap();
        let mut command = with_open_files("512:512");
        command.args(["run", "many.toml", "--data", ".", "--no-floors"]).current_dir(&folder);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // By default, a broker with this limit accepts 32 connections.
    let (status, said) = run(140);
    assert_eq!(status, Some(0), "{said}");
    let (status, said) = run(200);
    assert_eq!(status, Some(2), "{said}");
    assert!(
        said.contains("may have 512 files open") && said.contains("`ulimit -n 1024`"),
        "{said}"
    );
}

#[test]
fn more_partitions_than_open_files_suffice_for_are_refused_and_the_broker_goes_on() {
    if !has("prlimit") {
        return;
    }
    let parent = temporary();
    let folder = parent.path().join("kept");
    // Soft and hard: the soft one is raised.
    let cluster = Limited::start(with_open_files("32:256"), &folder);
    let limits = fs::read_to_string(format!("/proc/{}/limits", cluster.broker)).unwrap();
    let row = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    assert_eq!(row.split_whitespace().nth(3), Some("256"), "{row}");

    let bootstrap = cluster.bootstrap.to_string();
    let create = |name: &str, partitions: &str| {
        let all = ["topics", "--bootstrap", &bootstrap, "--create", "--topic", name];
        ackmark(&[&all[..], &["--partitions", partitions, "--replication-factor", "1"]].concat())
    };
    let refused = create("many", "700");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success(), "{said}");
    for words in ["POLICY_VIOLATION", "broker 1 may have 256 files open", "48 replicas", "ulimit"] {
        assert!(said.contains(words), "{words}: {said}");
    }
    // Without records they take no files; then they do.
    for (name, partitions) in [("few", "40"), ("more", "20")] {
        let fits = create(name, partitions);
        assert!(fits.status.success(), "{}", String::from_utf8_lossy(&fits.stderr));
    }
    let write = |topic, partition| {
        let to = (topic, PartitionId(partition));
        produce_to(cluster.bootstrap, to, Acks::All, "a record").map(|_| ())
    };
    wait_for("the first record", || write("few", 0).ok());
    let written = (1..40).map(|index| write("few", index));
    let written: Vec<_> = written.chain((0..20).map(|index| write("more", index))).collect();
    let (taken, refused) = written.split_at(47);
    assert!(taken.iter().all(Result::is_ok), "{taken:?}");
    assert!(refused.iter().all(|it| *it == Err(ErrorCode::KafkaStorageError)), "{refused:?}");
    let log = log_with(&folder, "takes no records");
    assert!(log.contains("takes no records: this process may have 256 files open"), "{log}");
    assert_eq!(write("few", 1), Ok(()), "the others go on");
    // Once the controller has heard of it.
    let mut names = (0..).map(|number| format!("one-{number}"));
    wait_for("a refusal", || {
        let said = create(&names.next()?, "1").stderr;
        String::from_utf8_lossy(&said).contains("POLICY_VIOLATION").then_some(())
    });

    // Connections beyond its share are closed; those that are open go on.
    let most = 256 / 4 / 2 / 2;
    let open: Vec<_> =
        (0..most).map(|_| std::net::TcpStream::connect(cluster.bootstrap).unwrap()).collect();
    let mut one_more = std::net::TcpStream::connect(cluster.bootstrap).unwrap();
    one_more.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    assert!(is_closed(&mut one_more));
    drop(open);
    wait_for("a connection", || {
        let all = ["topics", "--bootstrap", &bootstrap, "--describe", "--topic", "few"];
        ackmark(&all).status.success().then_some(())
    });
    drop(cluster);
    let mark = folder.join("broker-1/.kafka_cleanshutdown");
    assert!(mark.exists(), "all logs were closed");

    // On a directory that holds more than a lower limit lets it open, it says so and goes on.
    let cluster = Limited::start(with_open_files("40:40"), &folder);
    let log = log_with(&folder, "not served");
    assert!(log.contains("may have 40 files open: raise the limit (`ulimit -n`"), "{log}");
    assert!(Path::new(&format!("/proc/{}/exe", cluster.broker)).exists(), "{log}");
    drop(cluster);
    assert!(!mark.exists(), "some were not even opened");
    let cluster = Limited::start(with_open_files("256:256"), &folder);
    let described = command_json(cluster.bootstrap, &["topics", "--describe", "--topic", "few"]);
    assert_eq!(described["topics"][0]["partitions"].as_array().map(Vec::len), Some(40));
    command(cluster.bootstrap, &["brokers"]);
}

#[test]
fn nodes_end_with_their_parent_though_the_death_signal_is_cleared() {
    if !(is_root() && has("setpriv") && Command::new("setcap").output().is_ok()) {
        eprintln!("SKIPPED: needs root and setcap");
        return;
    }
    let parent = temporary();
    let program = program_in(parent.path());
    // exec(2) of a file that gives capabilities clears the parent-death signal.
    let given =
        Command::new("setcap").arg("cap_net_bind_service+ep").arg(&program).output().unwrap();
    if !given.status.success() {
        eprintln!("SKIPPED: {}", String::from_utf8_lossy(&given.stderr));
        return;
    }
    let folder = parent.path().join("kept");
    fs::create_dir(&folder).unwrap();
    open_to_all(&folder);
    let mut command = Command::new(&program);
    command.uid(LONELY_USER.parse().unwrap()).current_dir(&parent);
    let mut cluster = Limited::start(command, &folder);
    let broker = format!("/proc/{}/exe", cluster.broker);
    assert!(fs::symlink_metadata(&broker).is_ok(), "it runs");
    cluster.child.kill().unwrap();
    cluster.child.wait().unwrap();
    wait_for("the broker's end", || fs::read_link(&broker).is_err().then_some(()));
}
