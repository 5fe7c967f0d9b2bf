//! Public paths of earlier releases that have since moved or been replaced.

use std::path::{Path, PathBuf};

use super::run::RunError;
use super::subject::LaunchOptions;
use crate::config::workload::Workload;
pub use crate::harness::components::{controller as bench_controller, floor as bench_floor};

/// Child processes.
#[deprecated(note = "use `system::child`")]
pub mod child {
    pub use crate::harness::deployment::child::{
        Child, ChildError, Launch, free_addresses, stop_all,
    };
}

/// The former name of `scenario::member_hosts`.
pub mod crew {
    #[doc(hidden)]
    pub use crate::harness::runner::member_hosts::MemberHostError as CrewError;
}

/// The cluster of a run.
#[deprecated(note = "use `system::embedded`")]
pub mod cluster {
    pub use crate::harness::deployment::embedded::{Cluster, ClusterError, Plan};
}

/// The cluster of `ackmark cluster`.
#[deprecated(note = "use `system::kept`")]
pub mod local_cluster {
    pub use crate::harness::deployment::kept::{LocalCluster, LocalClusterError, Node, Plan};
}

/// Load against an existing cluster.
#[deprecated(note = "use `scenario::run::run` with `Subject::External`")]
pub mod drive {
    use std::net::SocketAddr;
    use std::sync::atomic::AtomicBool;

    use crate::analysis::results::schema::RunResult;
    use crate::config::workload::Workload;
    use crate::harness::runner::progress::Progress;
    pub use crate::harness::runner::run::RunError as DriveError;
    use crate::harness::runner::run::Settings;
    use crate::harness::runner::subject::{Subject, check_external};
    use crate::load::client::access::Access;

    /// Runs `workload` against `bootstrap` until it ends or `stop` is set.
    ///
    /// # Errors
    /// [`DriveError`] if no cell could be measured.
    pub fn run(
        workload: &Workload,
        bootstrap: SocketAddr,
        run_id: &str,
        stop: &AtomicBool,
        progress: &mut Progress,
    ) -> Result<RunResult, DriveError> {
        check_external(workload, &bootstrap.to_string())?;
        let subject = Subject::External(bootstrap, Access::default());
        let settings = Settings { workload: workload.clone(), subject, run_id: run_id.to_owned() };
        crate::harness::runner::run::run(&settings, stop, progress)
    }
}

/// Checks that `workload` can run in `data_dir`.
///
/// # Errors
/// [`RunError::Unfit`], which names what is missing.
#[deprecated(note = "`scenario::run::run` makes these checks")]
pub fn preflight(workload: &Workload, data_dir: &Path) -> Result<(), RunError> {
    let launch = LaunchOptions {
        data_dir: data_dir.to_owned(),
        executable: PathBuf::new(),
        floors: false,
        metrics: None,
        kafka: None,
        hosts: None,
    };
    Ok(launch.check(workload)?)
}
