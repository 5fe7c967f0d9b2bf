//! `ackmark quorum`: shows the members of the metadata quorum and how far each lags behind the
//! leader.

use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;

use super::{AdminError, ClusterArguments, table};
use crate::cli::exit::{Exit, Failure};
use crate::load::client::quorum::{Member, Quorum};

/// Show the metadata quorum's voters and their lag; --bootstrap may be any broker or controller
#[derive(Debug, Args)]
pub struct QuorumArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
}

/// Runs `ackmark quorum`.
pub fn run(arguments: &QuorumArguments) -> Result<Exit, Failure> {
    let text = answer(arguments)?;
    crate::cli::print(&text)?;
    Ok(Exit::Done)
}

fn answer(arguments: &QuorumArguments) -> Result<String, AdminError> {
    let quorum = arguments.cluster.connect()?.quorum()?;
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX);
    Ok(arguments.cluster.render(&quorum, |quorum| render(quorum, now_ms)))
}

fn render(quorum: &Quorum, now_ms: i64) -> String {
    const HEADER: [&str; 6] = ["node", "address", "role", "log end", "lag", "last fetch"];
    let or_none = |value: Option<String>| value.unwrap_or_else(|| table::NONE.to_owned());
    let row = |member: &Member, role: &str| {
        let ago = |at: i64| format!("{} ms ago", (now_ms - at).max(0));
        let fetched = member.last_fetch_timestamp_ms.filter(|_| role != "leader").map(ago);
        vec![
            member.id.to_string(),
            or_none(member.address.clone()),
            role.to_owned(),
            or_none(member.log_end_offset.map(|end| end.to_string())),
            or_none(member.lag.map(|lag| lag.to_string())),
            or_none(fetched),
        ]
    };
    let voters = quorum
        .voters
        .iter()
        .map(|voter| row(voter, if voter.id == quorum.leader { "leader" } else { "follower" }));
    let observers = quorum.observers.iter().map(|observer| row(observer, "observer"));
    let Quorum { leader, leader_epoch, high_watermark, log_end_offset, max_follower_lag, .. } =
        quorum;
    format!(
        "leader {leader} in epoch {leader_epoch}; log end {log_end_offset}, committed \
         {high_watermark}, largest lag of a voter {max_follower_lag}\n{}",
        table::render(&HEADER, voters.chain(observers))
    )
}

#[cfg(test)]
mod tests;
