//! The I/O engines of a workload. `Matrix::engines` holds their [`Engine::kind`]s, which do not
//! tell `uring` from `epoll`, and `LaterSettings::engines` holds the engines themselves in the same
//! order.

use super::Workload;
use crate::config::cells::Cell;
use crate::kafka::types::{Engine, EngineKind};

impl Workload {
    /// Returns the workload with all cells on `engine`, for `--engine`.
    pub fn on_engine(mut self, engine: EngineKind) -> Workload {
        self.set_engines(&[Engine::of(engine, None)]);
        self
    }

    pub(crate) fn set_engines(&mut self, engines: &[Engine]) {
        self.matrix.engines = engines.iter().map(|engine| engine.kind()).collect();
        self.cluster.set_engines(engines);
    }

    /// Returns whether the workload or a flag names the I/O engine. If not, each broker uses
    /// `uring`, or `epoll` where its host denies io_uring.
    pub(crate) fn names_engine(&self) -> bool {
        !self.cluster.later_settings().engines.is_empty()
            || self.matrix.engines != [EngineKind::Uring]
    }

    pub(crate) fn engines(&self) -> impl Iterator<Item = Engine> {
        let kinds = self.matrix.engines.iter().enumerate();
        kinds.map(|(position, kind)| self.cluster.engine_at(position, *kind))
    }

    pub(crate) fn engine_of(&self, cell: &Cell) -> Engine {
        let groups = self
            .group
            .as_ref()
            .map_or(1, |experiment| experiment.varied.groups(experiment.group).len());
        let (systems, engines) = (self.matrix.systems.len(), self.matrix.engines.len());
        // Count how many cells with consecutive indexes share an engine. Within one preset, only
        // the system (ackmark or Kafka) changes less often with the index than the engine does.
        let cells_each = groups * self.matrix.cell_count() / (systems * engines);
        self.cluster.engine_at(cell.index / cells_each % engines, cell.engine)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(keys: &str) -> Result<Workload, String> {
        Workload::from_text(Path::new("w"), &format!("name = 'w'\n{keys}"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_engine_has_a_cluster_of_its_own() {
        for other in ["acks = [1, 'all']", "policy = ['eager', 'coop-deferred']\n[group]"] {
            let workload =
                read(&format!("[matrix]\nengine = ['epoll', 'uring', 'glommio']\n{other}"))
                    .unwrap();
            let engines = |cells: &[Cell]| {
                cells.iter().map(|cell| workload.engine_of(cell).name()).collect::<Vec<_>>()
            };
            let blocks: Vec<_> =
                workload.blocks().iter().map(|block| engines(&block.cells)).collect();
            assert_eq!(blocks, [["epoll"; 2], ["uring"; 2], ["glommio"; 2]]);
        }
        assert!(
            read("matrix.engine = ['epoll', 'epoll']").unwrap_err().ends_with("is listed twice")
        );
    }

    #[test]
    fn the_default_engine_can_be_named_and_a_program_s_choice_wins() {
        assert!(!read("").unwrap().names_engine());
        assert!(read("").unwrap().on_engine(EngineKind::Uring).names_engine());
        assert!(read("cluster.engine = 'uring'").unwrap().names_engine());
        let mut workload = read("cluster.engine = 'epoll'").unwrap();
        assert!(workload.engines().eq([Engine::Epoll]));
        assert!(workload.clone().on_engine(EngineKind::Uring).engines().eq([Engine::Uring]));
        workload.matrix.engines = vec![EngineKind::Glommio];
        assert!(workload.engines().eq([Engine::Glommio]));
    }
}
