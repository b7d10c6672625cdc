//! Optimizer rules. The operators are DataFusion's, but the semantics must be PostgreSQL's. A plan
//! arrives with its joins ordered, and without subqueries or volatile calls.
//!
//! - `rules` builds the rule lists; a new rule is added there.
//! - Where a rule of DataFusion would change a result, one of ours replaces it: `simplify` (NULL,
//!   volatile operands), `filter_placement`,  `projection_placement`. `sort_order`
//!   keeps the sorts that DataFusion would drop.
//! - Properties of columns that DataFusion would infer wrongly are hidden from it:
//!   `functional_dependencies`, `equivalences`.
//! - `disjunctions` hides the ORs that the filter pushdown must not rewrite.
//! - `barriers` keeps all but leakproof conditions from the rows that a policy or a view hides.
//! - `semi_join_reduction` removes rows that a join will discard before costly operators.
//! - `build_sides` chooses which input of a join is held in memory.
//! - Evaluating a batch at a time would compute operands for rows that AND, OR and CASE exclude.
//!   [`short_circuit`] guards those that may fail.
//!
//! The differential tests check these rules with randomly nested queries.

pub(crate) mod barriers;
pub(crate) mod build_sides;
mod disjunctions;
pub(crate) mod equivalences;
pub(crate) mod filter_placement;
pub(crate) mod functional_dependencies;
pub(crate) mod projection_placement;
pub(crate) mod rules;
mod semi_join_reduction;
pub mod short_circuit;
pub mod simplify;
pub(crate) mod sort_order;
