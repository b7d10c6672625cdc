//! The settings that choose among plans. None of them changes an answer, unless that comes from a
//! vector index.

use batch::context::JoinSettings;

/// `partita.executor`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Executor {
    /// Row plans for statements that touch few rows, DataFusion for the others.
    Auto,
    /// Row plans wherever there are any.
    Row,
    /// DataFusion alone.
    Batch,
}

/// How far vector indexes are searched.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VectorSearch {
    pub ef_search: usize,
    pub max_scan_tuples: usize,
    pub probes: usize,
}

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Planning {
    pub executor: Executor,
    /// A statement that binds a whole key may run without a plan.
    pub point_path: bool,
    pub index_scans: bool,
    pub index_only_scans: bool,
    pub hash_joins: bool,
    pub vectors: VectorSearch,
    reorders_joins: bool,
    large_rows: u64,
}

impl Planning {
    pub(super) const DEFAULT: Self = Self {
        executor: Executor::Auto,
        point_path: true,
        index_scans: true,
        index_only_scans: true,
        hash_joins: true,
        vectors: VectorSearch { ef_search: 40, max_scan_tuples: 20_000, probes: 1 },
        reorders_joins: true,
        large_rows: 20_000,
    };

    /// Those for the joins of the batch executor.
    pub fn joins(self) -> JoinSettings {
        JoinSettings {
            merges: !self.hash_joins,
            reorders: self.reorders_joins,
            large_rows: self.large_rows,
        }
    }

    /// Takes the value of a setting; answers whether it is one of these.
    pub(super) fn set(&mut self, name: &str, value: &str) -> bool {
        match (name, value) {
            ("partita.executor", "row") => self.executor = Executor::Row,
            ("partita.executor", "batch") => self.executor = Executor::Batch,
            ("partita.executor", _) => self.executor = Executor::Auto,
            ("partita.point_path", _) => self.point_path = value == "on",
            ("enable_indexscan", _) => self.index_scans = value == "on",
            ("enable_indexonlyscan", _) => self.index_only_scans = value == "on",
            ("enable_hashjoin", _) => self.hash_joins = value == "on",
            ("hnsw.ef_search", _) => self.vectors.ef_search = value.parse().unwrap_or(1),
            ("hnsw.max_scan_tuples", _) => {
                self.vectors.max_scan_tuples = value.parse().unwrap_or(1)
            }
            ("ivfflat.probes", _) => self.vectors.probes = value.parse().unwrap_or(1),
            ("join_collapse_limit", _) => self.reorders_joins = value != "1",
            ("partita.large_join_rows", _) => {
                self.large_rows = value.parse().unwrap_or(Self::DEFAULT.large_rows)
            }
            _ => return false,
        }
        true
    }
}
