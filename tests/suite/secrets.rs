//! A secret in a user's file reaches no message and no result.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use ackmark::internals::types::DurabilityMode;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::cluster::{Cluster, Shape};

/// Every secret includes this. It is a number, so that no check of a type hides it.
const MARK: &str = "7350918264";
/// Here and below, `#` stands for the mark or the secret.
const SECRETS: [&str; 6] = ["#", "tr0ub#", "ey.J#.x", "retries.#==", "a b.#", "https://u:#@h/"];
const WORDS: &str = "acks retries linger.ms batch.size processing.guarantee log num socket ssl sasl \
    producer spring.kafka payment db pin password";
/// `KEY` stands for an unknown key, and `KNOWN` for one of [`KNOWN`].
const LINES: [&str; 20] = [
    "KEY=#",
    "KEY: #",
    "KEY = \"#\"",
    "KEY #",
    "KEY#",
    "#",
    "KEY=a\n  #",
    "KEY=#\\u1",
    "#\\u1",
    "KEY: \"#",
    "KEY: [#",
    "KEY: *#",
    "KEY: !!int #",
    "KNOWN=1 KEY=#",
    "KNOWN=1\\\n#",
    "KNOWN: 1\n  KEY=#",
    "KNOWN=${env:SECRET}x",
    "sasl.password=${env:UNSET:-#}",
    "sasl.jaas.config=M required username= password=\"#\";",
    "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=ftp://u:#@h",
];
const KNOWN: &str = "acks linger.ms client.id security.protocol sasl.mechanism sasl.username \
    bootstrap.servers ssl.ca.location num.io.threads";
const PROVIDER: &str = "config.providers=env\nconfig.providers.env.class=EnvVarConfigProvider\n";
const OMB: &str = "topics: 1\npartitionsPerTopic: 1\nmessageSize: 99\ntestDurationMinutes: 1\n";
/// It lists one property, as Kafka lists them all.
const JAVA: &str = "#!/bin/sh\necho '<h4><a>num.io.threads</a></h4><th>Type:</th><td>int</td>\
    <th>Valid Values:</th><td></td>'";

fn planted(line: &str, random: &mut ChaCha8Rng) -> String {
    let mut word =
        |list: &'static str| *list.split(' ').collect::<Vec<_>>().choose(random).unwrap();
    let known = word(KNOWN);
    let [first, joint, second, last] = [WORDS, ". - _", WORDS, WORDS].map(word);
    let key = format!("{first}.x{}{joint}{second}.{last}", random.random_range(0..99));
    let secret = SECRETS.choose(random).unwrap().replace('#', MARK);
    line.replace("KEY", &key).replace("KNOWN", known).replace('#', &secret) + "\n"
}

/// Runs a command in `folder`, whose programs come first, and returns all that it printed.
fn said(folder: &Path, words: &str) -> String {
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
    command.args(words.split(' ')).current_dir(folder).env("PATH", path).env("SECRET", MARK);
    let output = command.output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn no_message_repeats_a_secret_under_an_unknown_key_or_in_a_malformed_line() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    for (name, text) in
        [("java", JAVA), ("kafka_2-4.jar", ""), ("kafka-clients-4.jar", ""), ("w", OMB)]
    {
        fs::write(at(name), text).unwrap();
    }
    fs::set_permissions(at("java"), fs::Permissions::from_mode(0o755)).unwrap();
    // Each command reads its file, and then fails for lack of a directory or a broker.
    let survey = "survey absent --need 1MB/s --dry-run";
    let client = format!("bootstrap.servers=127.0.0.1:0\n{PROVIDER}");
    let driver = "driverClass: kafka\nreplicationFactor: 3\nproducerConfig: |\n";
    let readers: [(&str, &str, &str); 8] = [
        ("brokers --command-config f.yml", &client, ""),
        ("brokers --command-config f.yml", &format!("{client}security.protocol=SASL_SSL\n"), ""),
        (&format!("{survey} --producer-config f.yml"), PROVIDER, ""),
        (&format!("{survey} --producer-config f.yml"), "buffer.memory: 9999\n", ""),
        (&format!("{survey} --system kafka --kafka . --kafka-properties f.yml"), PROVIDER, ""),
        ("run omb:f.yml --data absent", OMB, ""),
        ("run omb:w,f.yml --data absent", driver, "  "),
        ("run f.yml --data absent", "name = \"a\"\n[cluster]\n", ""),
    ];
    let mut random = ChaCha8Rng::seed_from_u64(1);
    for (words, head, indent) in readers {
        let mut mentions = 0;
        for line in LINES.repeat(3) {
            let lines = planted(line, &mut random);
            let lines: String = lines.lines().map(|line| format!("{indent}{line}\n")).collect();
            fs::write(at("f.yml"), format!("{head}{lines}")).unwrap();
            let said = said(folder.path(), words);
            assert!(!said.contains(MARK) && !said.contains("panicked"), "{words}\n{lines}\n{said}");
            mentions += usize::from(said.contains("f.yml:") || said.contains("ignored"));
        }
        assert!(mentions > 0, "{words} did not read its file");
    }
}

#[test]
fn no_result_holds_a_secret_of_the_producers_file() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let folder = tempfile::tempdir().unwrap();
    let mut random = ChaCha8Rng::seed_from_u64(2);
    let readable = LINES.repeat(20).into_iter().filter(|line| !line.contains("\\u"));
    let lines: String = readable.map(|line| planted(line, &mut random)).collect();
    let text = format!("{PROVIDER}spring.kafka.producer.acks=all\n{lines}");
    fs::write(folder.path().join("p"), text).unwrap();
    let login = format!("bootstrap.servers={},\\\npin={MARK}", cluster.address(1));
    fs::write(folder.path().join("c"), login).unwrap();
    let drive = "drive --command-config c --producer-config p --need 10/s --p99 3s --budget 10s \
                 --client java --waive acks,batch.size,linger.ms,processing.guarantee,retries";
    let screen = said(folder.path(), drive);
    assert!(!screen.contains(MARK), "{screen}");
    let mut surveys = fs::read_dir(folder.path().join("results/survey")).expect(&screen);
    let files = fs::read_dir(surveys.next().expect(&screen).unwrap().path()).unwrap();
    let stored: String = files.map(|it| fs::read_to_string(it.unwrap().path()).unwrap()).collect();
    assert!(stored.contains("retries.x") && !stored.contains(MARK), "{stored}");
}

#[test]
fn a_refused_setting_that_may_hold_a_login_is_not_repeated() {
    let folder = tempfile::tempdir().unwrap();
    for setting in ["buckets=s3://me:#@bucket", "kafka_properties=a=#,b", "db.password=#"] {
        let said = said(folder.path(), &format!("run --set {}", setting.replace('#', MARK)));
        assert!(said.contains("(hidden)") && !said.contains(MARK), "{said}");
    }
}

#[test]
fn a_password_of_the_brokers_is_run_but_neither_printed_nor_stored() {
    let folder = tempfile::tempdir().unwrap();
    let set = format!("--set kafka_properties=num.io.threads=4,ssl.key.password={MARK}");
    let printed = said(folder.path(), &format!("workloads default {set}"));
    assert!(printed.contains("num.io.threads=4,ssl.key.password=(hidden)"), "{printed}");

    // The baseline executable keeps the workload that it was given, and fails.
    let baseline = folder.path().join("baseline");
    fs::write(&baseline, "#!/bin/sh\ncat \"$2\" >> given\nexit 1").unwrap();
    fs::set_permissions(baseline, fs::Permissions::from_mode(0o755)).unwrap();
    let printed = said(folder.path(), &format!("gate --against ./baseline {set}"));
    assert!(!printed.contains(MARK), "{printed}");
    assert!(fs::read_to_string(folder.path().join("given")).expect(&printed).contains(MARK));
    let session = fs::read_dir(folder.path().join("results")).unwrap().next().unwrap().unwrap();
    let stored = fs::read_to_string(session.path().join("workload.toml")).unwrap();
    assert!(stored.contains("ssl.key.password=(hidden)"), "{stored}");
}
