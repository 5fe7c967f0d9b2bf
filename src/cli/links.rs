//! `ackmark links`: measures the network links from this host to a cluster's brokers, for a run
//! that is controlled from another host.

use std::net::SocketAddr;

use clap::Args;

use crate::harness::runner::links::from_here;

use super::exit::{Exit, Failure};

/// Measure the network links from this host to each broker of a cluster, and print them as JSON
#[derive(Debug, Args)]
pub struct LinksArguments {
    /// Address of any broker of the cluster
    #[arg(value_name = "IP:PORT")]
    bootstrap: SocketAddr,
}

/// Runs `ackmark links`.
pub fn run(arguments: &LinksArguments) -> Result<Exit, Failure> {
    let bootstrap = arguments.bootstrap;
    let untold =
        || Failure::invalid(format!("the brokers of {bootstrap} do not report their clocks"));
    let links = serde_json::json!(from_here(bootstrap).ok_or_else(untold)?);
    super::print(&format!("{links}\n"))?;
    Ok(Exit::Done)
}
