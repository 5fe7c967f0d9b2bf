//! `ackmark member`: runs one member of a consumer group in its own process. `ackmark run` starts
//! this command.

use std::fs::File;
use std::path::PathBuf;

use clap::Args;
use crossbeam::channel::unbounded;

use crate::cluster::node;
use crate::config::member_file::MemberConfig;
use crate::config::workload::Offers;
use crate::load::driver::group::run::{self, Order};
use crate::load::driver::group::spec::GroupSpec;
use crate::runtime::engine::Waker;
use crate::runtime::measure::threads;

use super::exit::{Exit, Failure};
use super::link_delay::LinkDelays;
use super::signals;

/// Run one member of a consumer group until SIGTERM, then leave the group cleanly
#[derive(Debug, Args)]
pub struct MemberArguments {
    /// The member's configuration file, in TOML
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Shut down cleanly when standard input closes
    #[arg(long)]
    stop_with_stdin: bool,
    /// Rebalance protocols that the member offers, to emulate a rolling upgrade: eager, policy (the
    /// one that group.policy sets) or both
    #[arg(long, value_name = "WHICH", default_value = "policy", value_parser = Offers::parse)]
    offers: Offers,
    #[command(flatten)]
    link_delays: LinkDelays,
}

/// Runs `ackmark member`.
pub fn run(arguments: &MemberArguments) -> Result<Exit, Failure> {
    let config =
        MemberConfig::from_file(&arguments.config).map_err(|error| Failure::usage(&error))?;
    let unusable = |error: std::io::Error| {
        Failure::invalid(format!("cannot write to {}: {error}", config.notes.display()))
    };
    let notes = File::create(&config.notes).map_err(unusable)?;
    let (orders, ordered) = unbounded();
    let (wakers, woken) = unbounded::<Waker>();
    let stopped = signals::stopped()?;
    let no_thread = |error: std::io::Error| Failure::invalid(error.to_string());
    node::watch_input(arguments.stop_with_stdin, drop).map_err(no_thread)?;
    // The send cannot fail, because the receiver is still in scope.
    let _ = orders.send(Order::Join(config.number));
    let finish = move || {
        if let (Ok(waker), Ok(())) = (woken.recv(), stopped.recv()) {
            let _ = orders.send(Order::Finish);
            waker.wake();
        }
    };
    threads::start("orders", finish).map_err(no_thread)?;
    let spec = GroupSpec {
        id: config.group_id,
        topic: config.topic,
        partitions: config.partitions,
        group: config.group,
    };
    let _links = arguments.link_delays.install();
    run::run_alone(config.bootstrap, spec, notes, ordered, wakers, arguments.offers)
        .map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}
