//! Where the systems of a run are.

use std::path::Path;

use crate::config::cells::Block;
use crate::system::external::External;
use crate::system::hosts::Hosts;

use super::subject::LaunchOptions;

/// See the module.
#[derive(Clone, Copy)]
pub(super) enum Deployment<'a> {
    /// Started in the run's folder, or from there on hosts.
    Managed { launch: &'a LaunchOptions, folder: &'a Path, hosts: Option<&'a Hosts> },
    /// A running cluster that the run neither starts nor stops.
    External(&'a External),
}

impl<'a> Deployment<'a> {
    /// The blocks of a round: cells of one that is started here share its fate, elsewhere each has
    /// its own.
    pub(super) fn blocks(&self, blocks: Vec<Block>) -> Vec<Block> {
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

    /// Holds the data of nodes on this machine.
    pub(super) fn data_dir(&self) -> Option<&Path> {
        match self {
            Deployment::Managed { launch, hosts: None, .. } => Some(&launch.data_dir),
            Deployment::Managed { .. } | Deployment::External(_) => None,
        }
    }

    /// The machines that nodes were started on, if not this one.
    pub(super) fn hosts(&self) -> Option<&'a Hosts> {
        match self {
            Deployment::Managed { hosts, .. } => *hosts,
            Deployment::External(_) => None,
        }
    }
}
