//! The command line: one struct per subcommand, dispatch, and exit statuses.
//!
//! Errors go to standard error as one message without a backtrace; standard output is for results.

mod admin;
mod bench_controller;
mod bench_driver;
mod bench_floor;
mod bench_journal;
mod bench_request;
mod bench_shards;
mod bench_stream;
mod cluster;
mod commit;
mod compare;
mod completions;
mod connection;
mod directories;
mod drive;
mod examples;
mod exit;
mod fetch_kafka;
mod gate;
mod heartbeat;
mod help;
mod input;
mod isr_cost;
mod keep;
mod link_delay;
mod links;
mod live;
mod man;
mod member;
mod monitor;
mod node;
mod pack;
mod peer;
mod probe;
mod read_log;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod report;
mod run;
mod schema;
mod share;
mod signals;
mod simulate;
mod spacing;
mod stored;
mod survey;
mod sync_warnings;
mod torture;
mod trend;
mod waive;
mod workloads;

use std::any::TypeId;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use rustix::fs::FileType;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::exit::Failure;
use crate::config::files::expand_home;
pub use crate::kafka::types::commit::Head;
use crate::kafka::types::commit::version;

/// Measure the latency that Kafka's replication rules add to an acknowledged write: with the page
/// cache, fsync or O_DIRECT, from the min-ISR gate, and from waiting for the controller.
#[derive(Debug, Parser)]
#[command(name = "ackmark", version = version(), max_term_width = 100, after_help = AFTER_HELP)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The examples and the exit statuses at the end of the manual page. Each command's help repeats
/// its own examples from this text.
const AFTER_HELP: &str = "\
Run a benchmark:
  ackmark survey /mnt/nvme
  ackmark survey /mnt/nvme --dry-run
  ackmark survey /mnt/nvme --need max --p99 10ms
  ackmark isr-cost /mnt/nvme
  ackmark isr-cost /mnt/nvme --kafka-controller --outage 1s --budget 10m
  ackmark gate --against old/ackmark --max-regression 10%
  ackmark gate --history results/history --record RESULT
  ackmark run workload.toml --data /mnt/nvme
  ackmark run isr-gate --set durability=fsync --set rate=5k/s
  ackmark drive --bootstrap 127.0.0.1:9092 --need 50MB/s --p99 20ms --dry-run
  ackmark drive --bootstrap 127.0.0.1:9092 --need 50MB/s --p99 20ms
  ackmark drive --bootstrap 127.0.0.1:9092 --need max --up-to 200MB/s --p99 20ms
  ackmark drive --bootstrap 127.0.0.1:9092 --need 50MB/s --p99 20ms --topic loadtest
  ackmark drive workload.toml --bootstrap 127.0.0.1:9092

Start from a shipped workload:
  ackmark workloads
  ackmark workloads isr-gate > workload.toml

Measure a disk or a component:
  ackmark probe /mnt/nvme --with-fio
  ackmark bench-floor --data /mnt/nvme
  ackmark bench-controller --data /mnt/nvme

Analyse results:
  ackmark report RESULT --html report.html
  ackmark compare BASE NEW
  ackmark trend RESULT --html trend.html
  ackmark pack RESULT

Start a cluster or a node:
  ackmark cluster demo
  ackmark controller --config demo/controller-100.toml
  ackmark broker --config demo/broker-1.toml
  ackmark fetch-kafka
  ackmark peer --kafka target/kafka

Administer a cluster:
  ackmark topics --bootstrap localhost:9092 --create --topic orders --partitions 3
  ackmark elect-leaders --bootstrap localhost:9092 --election-type preferred --all-topic-partitions
  ackmark brokers --bootstrap localhost:9092 --config min.insync.replicas=2
  ackmark reassign-partitions --bootstrap localhost:9092 --topic orders --partition 0 --replicas 2,3
  ackmark features --bootstrap localhost:9092 describe
  ackmark groups --bootstrap localhost:9092 list
  ackmark quorum --bootstrap localhost:9092 --json

Test correctness under faults:
  ackmark simulate --seeds 100
  ackmark torture --minutes 5 --seed 1

Set up an editor or a shell:
  ackmark schema workload
  ackmark completions bash > ~/.local/share/bash-completion/completions/ackmark
  ackmark man | man -l -

Exit status: 0 done; 1 a target was missed, or a regression; 2 bad arguments, workload or directory;
3 invalid run (a node failed, records failed or nothing was measured); 4 different environment;
5 inconclusive (for `gate`, not compared, or inconclusive with --fail-on-inconclusive); 6 records
were lost, duplicated or reordered; 130 interrupted, with partial results.";

#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process parses one command")]
enum Command {
    Survey(survey::SurveyArguments),
    IsrCost(isr_cost::IsrCostArguments),
    Run(run::RunArguments),
    Drive(drive::DriveArguments),
    Workloads(workloads::WorkloadsArguments),
    Report(report::ReportArguments),
    Pack(pack::PackArguments),
    Compare(compare::CompareArguments),
    Gate(gate::GateArguments),
    Trend(trend::TrendArguments),
    Probe(probe::ProbeArguments),
    Controller(node::NodeArguments),
    Broker(node::BrokerArguments),
    #[command(hide = true)]
    Member(member::MemberArguments),
    #[command(hide = true)]
    Keep(keep::KeepArguments),
    #[command(hide = true)]
    Monitor(monitor::MonitorArguments),
    #[command(hide = true)]
    Links(links::LinksArguments),
    #[command(hide = true)]
    ReadLog(read_log::ReadLogArguments),
    #[command(hide = true)]
    BenchJournal(bench_journal::BenchJournalArguments),
    #[command(hide = true)]
    BenchRelay(bench_request::BenchRelayArguments),
    #[command(hide = true)]
    BenchShard(bench_request::BenchShardArguments),
    #[command(hide = true)]
    BenchShards(bench_shards::BenchShardsArguments),
    #[command(hide = true)]
    BenchStream(bench_stream::BenchStreamArguments),
    #[command(hide = true)]
    BenchDriver(bench_driver::BenchDriverArguments),
    BenchFloor(bench_floor::BenchFloorArguments),
    Cluster(cluster::ClusterArguments),
    Peer(peer::PeerArguments),
    FetchKafka(fetch_kafka::FetchKafkaArguments),
    Topics(admin::TopicsArguments),
    ElectLeaders(admin::ElectLeadersArguments),
    ReassignPartitions(admin::ReassignPartitionsArguments),
    Brokers(admin::BrokersArguments),
    Features(admin::FeaturesArguments),
    Groups(admin::GroupsArguments),
    Quorum(admin::QuorumArguments),
    BenchController(bench_controller::BenchControllerArguments),
    Schema(schema::SchemaArguments),
    Completions(completions::CompletionsArguments),
    Man(man::ManArguments),
    Simulate(simulate::SimulateArguments),
    Torture(torture::TortureArguments),
}

/// Raises the soft limit on open files to the hard limit, for this process and its children. The
/// soft limit is low only for the sake of select(2), which ackmark does not use.
fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    // The kernel allows any value up to the hard limit. If the call still fails, the old limit
    // stays in force.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Makes every path argument expand a leading `~/`, which a shell does not expand in `--out=~/x` or
/// in quotes.
fn expanding_home(command: clap::Command) -> clap::Command {
    command.mut_subcommands(expanding_home).mut_args(|argument| {
        if argument.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
            return argument;
        }
        argument.value_parser(PathBufValueParser::new().map(expand_home))
    })
}

fn command() -> clap::Command {
    Arguments::command().mut_subcommands(examples::add_to)
}

/// Parses the process's arguments, runs the subcommand, and returns the exit status for the
/// process.
pub fn main() -> ExitCode {
    raise_open_files();
    let command = help::grouped(expanding_home(command()));
    let words = spacing::join_split_values(&command, std::env::args_os());
    let matches = command.get_matches_from(words);
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let outcome = match arguments.command {
        Command::Survey(arguments) => survey::run(arguments),
        Command::IsrCost(arguments) => isr_cost::run(&arguments),
        Command::Run(arguments) => run::run(arguments),
        Command::Drive(arguments) => drive::run(arguments),
        Command::Workloads(arguments) => workloads::run(&arguments),
        Command::Report(arguments) => report::run(&arguments),
        Command::Pack(arguments) => pack::run(&arguments),
        Command::Compare(arguments) => compare::run(&arguments),
        Command::Gate(arguments) => gate::run(arguments),
        Command::Trend(arguments) => trend::run(&arguments),
        Command::Probe(arguments) => probe::run(&arguments),
        Command::Controller(arguments) => node::run_controller(&arguments),
        Command::Broker(arguments) => node::run_broker(&arguments),
        Command::Member(arguments) => member::run(&arguments),
        Command::Keep(arguments) => keep::run(&arguments),
        Command::Monitor(arguments) => monitor::run(&arguments),
        Command::Links(arguments) => links::run(&arguments),
        Command::ReadLog(arguments) => read_log::run(&arguments),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Peer(arguments) => peer::run(&arguments),
        Command::FetchKafka(arguments) => fetch_kafka::run(&arguments),
        Command::BenchFloor(arguments) => bench_floor::run(&arguments),
        Command::BenchDriver(arguments) => bench_driver::run(&arguments),
        Command::BenchJournal(arguments) => bench_journal::run(&arguments),
        Command::BenchRelay(arguments) => bench_request::run_relay(&arguments),
        Command::BenchShard(arguments) => bench_request::run_shard(&arguments),
        Command::BenchShards(arguments) => bench_shards::run(&arguments),
        Command::BenchStream(arguments) => bench_stream::run(&arguments),
        Command::Topics(arguments) => admin::run_topics(&arguments),
        Command::ElectLeaders(arguments) => admin::run_elect_leaders(&arguments),
        Command::ReassignPartitions(arguments) => admin::run_reassign_partitions(&arguments),
        Command::Brokers(arguments) => admin::run_brokers(&arguments),
        Command::Features(arguments) => admin::run_features(&arguments),
        Command::Groups(arguments) => admin::run_groups(&arguments),
        Command::Quorum(arguments) => admin::run_quorum(&arguments),
        Command::BenchController(arguments) => bench_controller::run(&arguments),
        Command::Schema(arguments) => schema::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Man(arguments) => man::run(&arguments),
        Command::Simulate(arguments) => simulate::run(&arguments),
        Command::Torture(arguments) => torture::run(&arguments),
    };
    match outcome {
        Ok(exit) => exit.into(),
        Err(Failure { exit, message }) => {
            say(&format!("ackmark: {message}"));
            exit.into()
        }
    }
}

/// Prints `text` as a line on standard error.
fn say(text: &str) {
    // If standard error cannot be written, there is nowhere to report that.
    let _ = writeln!(io::stderr(), "{text}");
    heartbeat::note_message();
}

/// Prints `text` on standard output. A closed pipe (`| head`) or a terminal that hung up is not an
/// error.
fn print(text: &str) -> Result<(), Failure> {
    match print_all(text) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe && !signals::is_hung_up() => {
            Err(Failure::invalid(format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints `text` on standard output and returns any error, including that of a closed pipe.
fn print_all(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}

/// Returns whether standard output goes anywhere but `/dev/null`. That also detects a closed
/// standard output, which the standard library replaces with `/dev/null` before `main`.
fn is_output_read() -> bool {
    let null = rustix::fs::stat("/dev/null").map(|null| null.st_rdev);
    rustix::fs::fstat(io::stdout()).is_ok_and(|out| {
        !FileType::from_raw_mode(out.st_mode).is_char_device() || null != Ok(out.st_rdev)
    })
}
