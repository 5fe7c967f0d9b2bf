use super::*;
use crate::config::node::ElectionConfig;
use crate::kafka::types::{AlterPartitionPolicy, CommitRoute, DurabilityMode, Engine};

fn read(text: &str) -> Result<Workload, String> {
    Workload::from_text(Path::new("w.toml"), text).map_err(|error| error.to_string())
}

fn refusal(text: &str) -> String {
    read(text).expect_err("a bad workload")
}

#[test]
fn a_name_alone_is_a_workload() {
    let workload = read("name = \"n\"").expect("defaults are a good workload");
    assert_eq!(workload.cluster.brokers, 3);
    assert_eq!(workload.matrix.engines, [Engine::Uring]);
    assert_eq!(workload.matrix.durabilities, [DurabilityMode::PageCache]);
    assert_eq!(
        workload.matrix.pacings,
        [Pacing::Open { rate_per_s: 1_000, arrival: Arrival::Uniform }]
    );
    assert_eq!(
        workload.cluster.commit_route.under(DurabilityMode::Fsync),
        CommitRoute::BlockingHelper
    );
}

#[test]
fn a_rate_in_bytes_is_the_same_matrix_as_that_rate_in_records() {
    let text = |matrix: &str| format!("name = 'n'\n[matrix]\n{matrix}");
    let matrix = |matrix: &str| read(&text(matrix)).expect("a good workload").matrix;
    assert_eq!(matrix("rate = ['10MB/s', 500, '80%']"), matrix("rate = [9766, 500, '80%']"));
    assert_eq!(
        matrix("record_bytes = [100]\nrate = ['80Mbit/s', '1 MiB/s', '2M/s']"),
        matrix("record_bytes = [100]\nrate = [100000, 10486, 2000000]")
    );
    assert_eq!(matrix("record_bytes = [100, 200]\nrate = ['2k/s']").cell_count(), 2);
    for (refused, problem) in [
        ("record_bytes = [100, 200]\nrate = ['10MB/s']", "lists several sizes"),
        ("rate = ['5kB/s']", "\"5kB/s\": that is 4.8 records/s of 1024 B"),
        ("rate = ['0MB/s']", "that is 0 records/s"),
        ("rate = ['2TB/s']", "to 1G/s"),
        ("rate = ['10mb/s']", "must be records or bytes per second"),
        ("rate = ['1MiB/s', 1024]", "is listed twice"),
    ] {
        let error = refusal(&text(refused));
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_short_run_shortens_the_default_warm_up_only() {
    let workload = read("name = \"n\"\n[load]\nduration = \"100ms\"").expect("a good workload");
    assert_eq!(workload.load.warmup, Duration::from_millis(100));
    let error = refusal("name = \"n\"\n[load]\nduration = \"100ms\"\nwarmup = \"1s\"");
    assert_eq!(
        error,
        "w.toml:4:10: load.warmup = \"1s\": the warm-up is longer than the run; must be at most \
         load.duration, which is 100ms, unless cluster.retention_bytes is set"
    );
}

#[test]
fn a_warm_up_may_outlast_the_run_to_reach_a_retention_limit() {
    let text = "name = 'n'\ncluster.retention_bytes = '64MiB'\n\
                load = { duration = '3s', warmup = '10s' }";
    assert_eq!(read(text).expect("a good workload").load.warmup, Duration::from_secs(10));
}

#[test]
fn a_fault_on_a_role_that_no_node_can_have_is_refused() {
    for (kind, target, key) in [
        ("kill", "standby-controller", "controllers"),
        ("pause", "follower", "replication_factor"),
        ("cut", "leader -> follower", "replication_factor"),
    ] {
        let with = |count| {
            format!(
                "name = 'n'\ncluster = {{ min_isr = 1, {key} = {count} }}\n\
                 [[fault]]\nkind = '{kind}'\ntarget = '{target}'\nat = '0s'"
            )
        };
        assert!(refusal(&with(1)).ends_with(&format!("raise cluster.{key}")), "{target}");
        read(&with(3)).expect("some node has the role");
    }
}

#[test]
fn an_unknown_key_is_named_with_the_nearest_known_one() {
    let error = refusal("name = \"n\"\n[flush]\nmessage = 5");
    assert_eq!(error, "w.toml:3:1: flush.message: no such key; did you mean flush.messages?");
}

#[test]
fn a_default_that_clashes_says_it_is_one() {
    let error = refusal("name = \"n\"\n[cluster]\nbrokers = 1");
    assert_eq!(
        error,
        "w.toml:3:11: cluster.brokers = 1: cluster.replication_factor, by default 3, must be at \
         most cluster.brokers, which is 1"
    );
}

#[test]
fn a_byte_that_is_not_utf_8_has_a_place() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("w.toml");
    std::fs::write(&file, b"# \xc3\xb6\nname = \"\xff\"\n").expect("a writable folder");
    let error = Workload::from_file(&file).expect_err("not UTF-8").to_string();
    let expected = format!("{}:2:9: name: has a byte that is not UTF-8", file.display());
    assert!(error.starts_with(&expected), "{error}");
}

#[test]
fn a_workload_is_the_same_however_it_was_saved() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("w.toml");
    let read = |bytes: Vec<u8>| {
        std::fs::write(&file, bytes).expect("a writable folder");
        format!("{:?}", Workload::from_file(&file).expect("a valid workload"))
    };
    let text = "name = \"w\"\n[cluster]\nbrokers = 5\n";
    for saved in crate::config::files::saved_forms(text) {
        assert_eq!(read(saved), read(text.into()));
    }
}

#[test]
fn quick_keeps_every_cell() {
    let text = "name = \"n\"\n[matrix]\nacks = [1, \"all\"]\n[load]\nrepeats = 5";
    let workload = read(text).expect("a good workload");
    let quick = workload.clone().quick();
    assert_eq!(quick.cells(), workload.cells());
    assert_eq!(quick.load.repeats, 1);
    assert!(quick.load.warmup + quick.load.duration < Duration::from_secs(1));
}

#[test]
fn quick_leaves_four_shares_of_a_sweep() {
    let shares = |text: &str| -> Vec<u32> {
        let text = format!("name = \"n\"\n[matrix]\nrate = {text}");
        let quick = read(&text).expect("a good workload").quick();
        assert!(quick.load.saturation_probe < Duration::from_millis(500));
        let percent = |pacing: &Pacing| match pacing {
            Pacing::Share { percent, .. } => *percent,
            other => panic!("{other:?}"),
        };
        quick.matrix.pacings.iter().map(percent).collect()
    };
    assert_eq!(
        shares(r#"["10%", "25%", "50%", "70%", "80%", "90%", "100%", "110%"]"#),
        [10, 50, 80, 110]
    );
    assert_eq!(shares(r#"["10%", "50%", "110%"]"#), [10, 50, 110]);
}

#[test]
fn quick_sees_each_repeated_fault_three_times_and_a_single_one_to_its_end() {
    let fault = |rest: &str| {
        let kind = "[[fault]]\nkind = \"kill\"\ntarget = \"leader\"\nat = \"1s\"\n";
        format!("{kind}{rest}\n")
    };
    let repeated = |every: u32| fault(&format!("every = \"{every}s\"\nfor = \"500ms\""));
    let quick = |faults: String| {
        let text = format!("name = \"n\"\n[load]\nduration = \"60s\"\n{faults}");
        read(&text).expect("a good workload").quick().load.duration.as_secs()
    };
    assert_eq!(quick(repeated(2)), 7);
    assert_eq!(quick(repeated(2) + &repeated(3)), 10, "the longest");
    assert_eq!(quick(repeated(50)), 60, "no longer than in full");
    assert_eq!(quick(repeated(2) + &fault("")), 60, "a single one may need all of it");
}

#[test]
fn a_fault_on_group_members_repeats_no_more_often_than_one_on_nodes() {
    for target in ["leader", "group-member", "group-leader"] {
        let repeated = |every: &str| {
            read(&format!(
                "name = \"n\"\n[load]\nduration = \"101s\"\n[group]\nmembers = 2\n[[fault]]\n\
                 kind = \"kill\"\ntarget = \"{target}\"\nat = \"1s\"\nevery = \"{every}\"\n\
                 for = \"500us\"\n"
            ))
        };
        repeated("1ms").expect("100,000 repetitions");
        let said = repeated("999us").expect_err("too many repetitions").to_string();
        assert!(said.contains("fault.every = \"999us\": must be at least 1ms"), "{said}");
    }
}

#[test]
fn whatever_would_happen_after_the_load_is_refused() {
    let problem = |table: &str, keys: &str| {
        let keys = keys.replace(", ", "\n");
        let text =
            format!("name = 'n'\nload.duration = '9s'\ngroup.members = 3\n[[{table}]]\n{keys}");
        read(&text).err().map(|error| error.to_string())
    };
    let (fault, event) = ("fault", "group_event");
    for (table, keys, key) in [
        (fault, "kind = 'kill', target = 'leader', at = '9s'", "fault.at"),
        (fault, "kind = 'kill', target = 'group-member', at = '9s'", "fault.at"),
        (event, "kind = 'join', at = '9s'", "group_event.at"),
        (event, "kind = 'join', at = '1s', count = 3, every = '4s'", "group_event.every"),
        (event, "kind = 'rolling', at = '1s', every = '4s', for = '1s'", "group_event.every"),
        (event, "kind = 'rolling', at = '1s', every = '3s', for = '2s'", "group_event.for"),
        (event, "kind = 'bounce', at = '1s', for = '8s'", "group_event.for"),
    ] {
        let problem = problem(table, keys).expect(keys);
        assert!(problem.contains(key) && problem.contains("load.duration"), "{problem}");
    }
    for (table, keys) in [
        (fault, "kind = 'kill', target = 'group-member', at = '8s', every = '2s', for = '1s'"),
        (event, "kind = 'rolling', at = '1s', every = '3s', for = '1s'"),
        (event, "kind = 'pause', at = '1s', for = '1h'"),
    ] {
        assert_eq!(problem(table, keys), None);
    }
}

#[test]
fn the_controller_path_is_chosen_by_the_workload() {
    let plain = read("name = \"n\"").expect("a good workload").cluster;
    assert_eq!((plain.controllers, plain.election), (1, ElectionConfig::plain()));
    assert_eq!(plain.alter_partition(), AlterPartitionPolicy::default());
    let text = "name = \"n\"\n[cluster]\ncontrollers = 3\nalter_partition_single_flight = false\n\
                metadata_append_linger = \"25ms\"\n[election]\ncompat = \"kafka-4.2\"";
    let other = read(text).expect("a good workload").cluster;
    assert_eq!((other.controllers, other.election.elr_level), (3, 1));
    assert_eq!(other.metadata_append_linger, Duration::from_millis(25));
    let policy = AlterPartitionPolicy { single_flight: false, batched: true };
    assert_eq!(other.alter_partition(), policy);
    let error = refusal("name = \"n\"\n[cluster]\ncontrollers = 2");
    assert_eq!(error, "w.toml:3:15: cluster.controllers = 2: must be 1 or 3");
    let error = refusal("name = \"n\"\n[election]\nelr_level = 3");
    assert_eq!(error, "w.toml:3:13: election.elr_level = 3: must be 0 to 2");
}

#[test]
fn a_recovery_strategy_without_effect_is_noted() {
    let notes = |keys: &str| {
        read(&format!("name = 'n'\n{keys}"))
            .unwrap()
            .notes
            .iter()
            .map(Note::to_string)
            .collect::<String>()
    };
    let manual = "cluster.unclean_recovery = 'Manual'";
    assert_eq!(notes(manual), "");
    for (key, reason) in [
        ("election.elr_level = 1", "at ELR level 1"),
        ("election.compat = 'kafka-4.2'", "under compat kafka-4.2"),
        ("election.unclean_recovery_manager = false", "without the unclean recovery manager"),
    ] {
        assert_eq!(notes(key), "");
        let note = notes(&format!("{manual}\n{key}"));
        assert!(note.contains(&format!("Manual has no effect {reason}")), "{note}");
    }
}

fn with_keys(keys: &str) -> Result<Workload, String> {
    Workload::from_text(Path::new("w"), &format!("name = 'w'\n{keys}"))
        .map_err(|error| error.to_string())
}

#[test]
fn each_engine_has_a_cluster_of_its_own() {
    for other in ["acks = [1, 'all']", "policy = ['eager', 'coop-deferred']\n[group]"] {
        let workload =
            with_keys(&format!("[matrix]\nengine = ['epoll', 'uring', 'glommio']\n{other}"))
                .unwrap();
        let engines = |cells: &[crate::config::cells::Cell]| {
            cells.iter().map(|cell| cell.engine.name()).collect::<Vec<_>>()
        };
        let blocks: Vec<_> = workload.blocks().iter().map(|block| engines(&block.cells)).collect();
        assert_eq!(blocks, [["epoll"; 2], ["uring"; 2], ["glommio"; 2]]);
    }
    assert!(
        with_keys("matrix.engine = ['epoll', 'epoll']").unwrap_err().ends_with("is listed twice")
    );
}

#[test]
fn the_default_engine_can_be_named_and_a_flag_wins() {
    let mut workload = with_keys("").unwrap();
    assert!(!workload.names_engine);
    workload.set_engine(Engine::Uring);
    assert!(workload.names_engine);
    assert!(with_keys("cluster.engine = 'uring'").unwrap().names_engine);
    let mut workload = with_keys("cluster.engine = 'epoll'").unwrap();
    assert_eq!(workload.matrix.engines, [Engine::Epoll]);
    workload.set_engine(Engine::Uring);
    assert_eq!(workload.cells()[0].engine, Engine::Uring);
}
