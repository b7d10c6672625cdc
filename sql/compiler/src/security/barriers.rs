//! Placement of [security barriers](functions::evaluation::barrier) above a table's policies, and
//! above the conditions of a view with `security_barrier`.

use logical::relation::{Compound, Relation};

use crate::context::plan::Plan;

impl Plan {
    /// Protects the rows that it leaves out from whatever is put on top of it.
    pub(crate) fn behind_barrier(mut self) -> Self {
        add_barrier(&mut self.relation);
        self
    }
}

/// The barrier goes beneath the operators that hide no row, or that no condition passes. A
/// leakproof condition on a computed column would otherwise take the column's expression with it.
fn add_barrier(relation: &mut Relation) {
    match relation {
        Relation::Compute { input, .. }
        | Relation::Sort { input, .. }
        | Relation::Limit { input, .. } => return add_barrier(input),
        Relation::Union { branches, .. } => {
            return branches.iter_mut().for_each(|it| add_barrier(&mut it.relation));
        }
        // Conditions on the keys of groups and windows move beneath these.
        Relation::Aggregate { input, .. }
        | Relation::Window { input, .. }
        | Relation::Compound { operator: Compound::GroupingSets { input, .. }, .. } => {
            add_barrier(input)
        }
        _ => {}
    }
    *relation = Relation::Barrier { input: Box::new(relation.take()) };
}
