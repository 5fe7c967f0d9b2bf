//! What `docs/deploy/kubernetes.yaml` runs in its pods, run here: its scripts start real nodes, and its
//! workload drives them. The manifest's own form is `make deploy-check`'s.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ackmark::internals::results::folder;
use ackmark::internals::results::schema::Status;
use saphyr::{LoadableYamlNode as _, Yaml};

use crate::client::{try_command_json, wait_for};

/// Ended when dropped.
struct Pod(Child);

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts `script` as the pod `name` with this address, and waits until its node listens.
fn start(folder: &Path, script: &str, name: &str, address: &str) -> Pod {
    let place = folder.join(name);
    fs::create_dir(&place).unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_ackmark")).parent().unwrap().display();
    let mut pod = Command::new("sh")
        .arg(folder.join(script))
        .current_dir(&place)
        .env("PATH", format!("{program}:{}", std::env::var("PATH").unwrap()))
        .envs([("POD_NAME", name), ("POD_IP", address), ("NODE_NAME", name)])
        .env("ACKMARK_CONTROLLER_SERVICE_HOST", "127.0.77.1")
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = String::new();
    BufReader::new(pod.stdout.take().unwrap()).read_line(&mut said).unwrap();
    let pod = Pod(pod);
    assert!(said.contains(&format!("\"listening\":\"{address}:")), "{name}: {said}");
    pod
}

#[test]
fn the_pods_scripts_start_nodes_that_the_workload_runs_on() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let manifest = fs::read_to_string("docs/deploy/kubernetes.yaml").unwrap();
    let documents = Yaml::load_from_str(&manifest).unwrap();
    let is_of = |document: &&Yaml<'_>, kind: &str| document["kind"].as_str() == Some(kind);
    let data = &documents.iter().find(|document| is_of(document, "ConfigMap")).unwrap()["data"];
    for file in ["controller.sh", "broker.sh", "workload.toml"] {
        // The same cells, shortly.
        let text = data[file].as_str().unwrap().replace("\"30s\"", "\"500ms\"");
        fs::write(folder.path().join(file), text).unwrap();
    }
    let _controller = start(folder.path(), "controller.sh", "ackmark-controller-0", "127.0.77.1");
    let _brokers = [0, 1, 2].map(|number| {
        let address = format!("127.0.77.{}", 2 + number);
        start(folder.path(), "broker.sh", &format!("ackmark-broker-{number}"), &address)
    });
    // A broker listens before it is registered.
    wait_for("three unfenced brokers", || {
        let told = try_command_json("127.0.77.2:9092".parse().unwrap(), &["brokers"])?;
        let brokers = told["brokers"].as_array()?;
        (brokers.len() == 3 && brokers.iter().all(|one| one["fenced"] == false)).then_some(())
    });
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(["drive", "workload.toml", "--bootstrap=127.0.77.2:9092", "--out=results"])
        .current_dir(folder.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{said}");
    let stored = fs::read_dir(folder.path().join("results/kubernetes")).unwrap().next().unwrap();
    let result = folder::load(&stored.unwrap().path()).unwrap();
    assert_eq!(result.status, Status::Complete);
    let racks = result.cells[0].traffic.iter().filter_map(|flow| flow.to_zone.as_deref());
    assert!(
        racks.clone().any(|rack| rack == "ackmark-broker-2"),
        "{:?}",
        racks.collect::<Vec<_>>()
    );
}
