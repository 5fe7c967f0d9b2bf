//! Prints the plan of a survey, a verdict or a search for `--dry-run`, which writes nothing.

use super::disks::LocalDisks;
use super::machine::Result;
use super::plan::{Plan, REPLICAS};
use super::real::RealMachine;
use super::request::{Request, SurveyError};
use super::start::Start;
use super::summary::number;
use crate::analysis::report::document::{self, Block};
use crate::config::workload::Workload;
use crate::harness::machine::cpu::placement::Placement;
use crate::harness::machine::cpu::topology::Core;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::scratch::{ScratchError, require_writable};

/// What one kind of study adds to the preview.
pub(crate) struct Preview {
    /// Further sizes, each with its name.
    pub(crate) sizes: Vec<(&'static str, String)>,
    pub(crate) measurements: Vec<String>,
    /// The sentences on the time, the bytes and the space that the study takes.
    pub(crate) cost: String,
}

pub(crate) fn require_directories(request: &Request) -> Result<()> {
    let missing = request.directories.iter().find(|directory| !directory.is_dir());
    missing.map_or(Ok(()), |directory| Err(SurveyError::NoDirectory(directory.clone())))
}

/// Returns this machine without creating anything, if the directories of `request` are writable.
pub(crate) fn writable_machine(request: &Request) -> Result<RealMachine> {
    for directory in &request.directories {
        require_writable(directory)
            .map_err(|source| ScratchError { directory: directory.clone(), source })?;
    }
    Ok(RealMachine::unopened(request))
}

impl Preview {
    /// Formats the preview of a study whose first workload is `workload`.
    pub(crate) fn text(
        self,
        start: &Start<'_>,
        workload: &Workload,
        (facts, disks): (&HostFacts, &LocalDisks<'_>),
    ) -> String {
        let (Start { host, record, .. }, topology) = (start, &facts.topology);
        let free_gigabytes = number(host.free_bytes as f64 / 1e9);
        let sizes = [
            ("usable cores", format!("{} ({} CPUs)", host.cores, host.cpus)),
            ("drives", format!("{} ({free_gigabytes} GB free)", record.devices)),
            ("shards per broker", record.plan.shards.to_string()),
            ("load generator threads", record.plan.driver_threads.to_string()),
            ("partitions", record.partitions().to_string()),
        ];
        let sizes = sizes.into_iter().chain(self.sizes).map(|(name, text)| (name.to_owned(), text));
        let is_pinned = workload.cluster.pin;
        let warnings = record.notes.iter().cloned().chain(topology.warnings(is_pinned));
        let warnings = warnings.chain(disks.numa_warning(workload, &topology.cores));
        let blocks = [
            Block::section("Sizes", vec![Block::Labelled(sizes.collect())]),
            Block::section("Disks", vec![Block::List(disks.assignments(workload))]),
            Block::section("CPUs", vec![roles(&record.plan, is_pinned, &topology.cores)]),
            Block::section("Measurements", vec![Block::List(self.measurements)]),
            Block::paragraph(self.cost),
            Block::Warnings(warnings.map(|warning| warning.text).collect()),
        ];
        document::text(&blocks, document::WIDTH)
    }
}

fn roles(plan: &Plan, is_pinned: bool, cores: &[Core]) -> Block {
    if !is_pinned {
        return Block::paragraph(
            "Not pinned: brokers, controller and load generator share all CPUs.",
        );
    }
    let shards = plan.shards.into();
    let placement = Placement::plan(cores, REPLICAS as usize, shards, plan.driver_threads.into());
    Block::Labelled(placement.roles(cores, shards))
}
