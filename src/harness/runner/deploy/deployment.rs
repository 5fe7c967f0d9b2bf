//! Where the clusters of a run are deployed.

use std::path::Path;

use crate::config::cells::Block;
use crate::harness::deployment::external::External;
use crate::harness::deployment::hosts::Hosts;

use crate::harness::runner::plan::subject::LaunchOptions;

#[derive(Clone, Copy)]
pub(crate) enum Deployment<'a> {
    /// Clusters that the run starts itself, locally or on remote hosts.
    Managed { launch: &'a LaunchOptions, folder: &'a Path, hosts: Option<&'a Hosts> },
    /// A running cluster that the run neither starts nor stops.
    External(&'a External),
}

impl<'a> Deployment<'a> {
    /// Returns the blocks (groups of cells that share a cluster) to run. On an external cluster,
    /// `blocks` are split into one for each cell, so that one failed cell does not fail the others.
    pub(crate) fn blocks(&self, blocks: Vec<Block>) -> Vec<Block> {
        match self {
            Deployment::Managed { .. } => blocks,
            Deployment::External(_) => {
                let alone = |block: Block| {
                    let cells = block.cells.clone().into_iter();
                    cells.map(move |cell| Block { cells: vec![cell], ..block.clone() })
                };
                blocks.into_iter().flat_map(alone).collect()
            }
        }
    }

    /// The nodes' data directory, if they run on this machine.
    pub(crate) fn data_dir(&self) -> Option<&Path> {
        match self {
            Deployment::Managed { launch, hosts: None, .. } => Some(&launch.data_dir),
            Deployment::Managed { .. } | Deployment::External(_) => None,
        }
    }

    /// Returns the remote hosts on which the run starts its nodes, if there are any.
    pub(crate) fn hosts(&self) -> Option<&'a Hosts> {
        match self {
            Deployment::Managed { hosts, .. } => *hosts,
            Deployment::External(_) => None,
        }
    }
}
