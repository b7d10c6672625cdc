//! What the definition of an `hnsw` or `ivfflat` index says of its graphs.

use catalog::objects::{Index, Table};
use vectors::distance::{Metric, Operands};
use vectors::graph::Shape;
use vectors::space::Space;

/// A storage parameter of one of these access methods.
pub struct Parameter {
    pub method: &'static str,
    pub name: &'static str,
    pub default: usize,
    pub least: usize,
    pub most: usize,
}

pub const PARAMETERS: [Parameter; 3] = [
    Parameter { method: "hnsw", name: "m", default: 16, least: 2, most: 100 },
    Parameter { method: "hnsw", name: "ef_construction", default: 64, least: 4, most: 1_000 },
    Parameter { method: "ivfflat", name: "lists", default: 100, least: 1, most: 32_768 },
];

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct VectorIndex {
    pub space: Space,
    pub shape: Shape,
    /// Only `ivfflat` has any.
    pub lists: Option<usize>,
}

impl VectorIndex {
    /// `None` for an index of another method, and for a definition that can have no graphs.
    pub fn of(table: &Table, index: &Index) -> Option<Self> {
        let column =
            index.columns.first().filter(|_| index.is_vector() && !index.calls_routines())?;
        let ty = Some(column.ty(table)).filter(|ty| !ty.is_array)?;
        let class = column.operator_class.as_deref();
        let metric = class.map_or(Some(Metric::Euclidean), Metric::of_class)?;
        let [m, ef_construction, lists] = PARAMETERS.map(|parameter| {
            let given = index.options.iter().find(|(name, _)| name == parameter.name);
            let value = given.and_then(|(_, value)| value.parse().ok());
            value.unwrap_or(parameter.default).clamp(parameter.least, parameter.most)
        });
        Some(Self {
            space: Space::new(metric, Operands::of(ty.scalar)?, ty.typmod.try_into().ok()?),
            shape: Shape { m, ef_construction },
            lists: (index.method.as_deref() == Some("ivfflat")).then_some(lists),
        })
    }
}
