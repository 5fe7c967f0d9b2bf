//! `ackmark links`: how far a cluster's brokers are, for a run that is driven from elsewhere.

use std::net::SocketAddr;

use clap::Args;

use crate::harness::runner::links::from_here;

use super::exit::{Exit, Failure};

/// Measure the ways from this host to the brokers of a cluster on others
#[derive(Debug, Args)]
pub struct LinksArguments {
    /// Any broker of it
    #[arg(value_name = "IP:PORT")]
    bootstrap: SocketAddr,
}

/// `ackmark links`
pub fn run(arguments: &LinksArguments) -> Result<Exit, Failure> {
    let bootstrap = arguments.bootstrap;
    let untold =
        || Failure::invalid(format!("the brokers of {bootstrap} do not report their clocks"));
    let links = serde_json::json!(from_here(bootstrap).ok_or_else(untold)?);
    super::print(&format!("{links}\n"))?;
    Ok(Exit::Done)
}
