//! The reads of [shared queries](logical::shared). Each such query is normalized once, by itself.
//!
//! A reader may get a copy instead, which its conditions can enter. That is done only where nobody
//! can tell: the copies give the same rows, and nothing in the statement fails for everyday values.
//! The planner then compares the cost of both forms.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::error::Result;
use datafusion::logical_expr::{Expr, lit};
use functions::effects::{fails_readily, needs_guard};
use logical::nested::{Nested, NestedKind};
use logical::relation::{Compound, Query, Relation, with_stack};
use logical::shared::SharedQuery;
use logical::slots::{Slot, columns};

use super::Normalizer;

/// So many readers get copies at most. Copies of queries that read each other would multiply.
const COPIES_MAX: usize = 32;

/// The readers that have got copies.
#[derive(Default)]
pub(super) struct Inlining {
    copies_left: usize,
    /// By the reader's first slot. The compiler may have put one reader in several places.
    copies: HashMap<Slot, Relation>,
    /// The slots of the copies that stand for those of the readers.
    replacements: HashMap<Slot, Expr>,
}

impl Inlining {
    pub(super) fn replacement(&self, slot: Slot) -> Option<&Expr> {
        self.replacements.get(&slot)
    }
}

impl Normalizer<'_> {
    /// Looks at the whole query before it is normalized.
    pub(super) fn prepare_sharing(&mut self, query: &Query, inlines: bool) {
        let mut has_fences = false;
        for relation in query.relations() {
            has_fences |=
                matches!(relation, Relation::Shared { .. } | Relation::Limit { fetch: None, .. });
            self.symbols.has_limits |= matches!(relation, Relation::Limit { fetch: Some(_), .. });
        }
        self.symbols.needs_fences = has_fences
            && (query.has_part(fails_readily) || query.relations().any(has_guarded_condition));
        if inlines && !self.symbols.needs_fences {
            self.inlining.copies_left = COPIES_MAX;
        }
    }

    pub(super) fn shared(&mut self, rows: Arc<SharedQuery>, slots: Vec<Slot>) -> Result<Relation> {
        if let Some(copy) = self.inlining.copies.get(&slots[0]) {
            return Ok(copy.clone());
        }
        if rows.may_inline && self.inlining.copies_left > 0 {
            return self.copy_for(&rows.query, &slots);
        }
        if !self.symbols.shared.contains_key(&rows.id) {
            let mut query = with_stack(|| rows.query.clone());
            let outside = std::mem::replace(&mut self.is_optional, false);
            self.query(&mut query)?;
            self.is_optional = outside;
            let spans_plans = rows.spans_plans || self.is_repeated;
            self.symbols.shared.insert(rows.id, SharedQuery { query, spans_plans, ..*rows });
        }
        let outputs = self.symbols.shared[&rows.id].query.outputs.clone();
        self.name(slots.iter().copied().zip(outputs));
        Ok(Relation::Shared { rows, slots })
    }

    /// A normalized copy of a query, whose outputs replace the slots of a reader from now on.
    fn copy_for(&mut self, query: &Query, slots: &[Slot]) -> Result<Relation> {
        self.inlining.copies_left -= 1;
        self.symbols.has_inlined = true;
        let mut copy = with_stack(|| query.clone());
        copy.renumber(&mut self.symbols.slots)?;
        self.query(&mut copy)?;
        let Query { relation, mut outputs } = copy;
        let types: Vec<_> = slots.iter().map(|slot| self.symbols.slots.ty(*slot).clone()).collect();
        // An outer join above the reader relies on all its values being slots.
        let relation = relation.optional(outputs.iter_mut().zip(types), &mut self.symbols.slots);
        self.inlining.replacements.extend(slots.iter().copied().zip(outputs));
        self.inlining.copies.insert(slots[0], relation.clone());
        Ok(relation)
    }

    /// In a plan that runs for each written row, an uncorrelated subquery becomes a shared query.
    /// The rows of IN are still looked up, if they are known to be the same each time.
    pub(super) fn shared_subquery(&mut self, nested: &Nested) -> Result<Option<Query>> {
        let Some(id) = nested.id.filter(|_| self.is_repeated) else { return Ok(None) };
        let mut query = with_stack(|| nested.query.clone());
        let width = query.outputs.len();
        match nested.kind {
            NestedKind::In { .. } if query.is_deterministic(&self.symbols.slots) => {
                return Ok(None);
            }
            NestedKind::In { .. } => {}
            // A second row is an error.
            NestedKind::Value(_) => query.relation = query.relation.first(2),
            NestedKind::Exists => {
                query = Query { relation: query.relation.first(1), outputs: vec![lit(true)] }
            }
        }
        let slots = query.outputs.iter().map(|output| self.slot_of_value(output));
        let slots = slots.collect::<Result<Vec<_>>>()?;
        let rows =
            SharedQuery { id, query, may_inline: false, is_sorted: false, spans_plans: true };
        let outputs = columns(&slots[..width]);
        Ok(Some(Query { relation: self.shared(Arc::new(rows), slots)?, outputs }))
    }
}

/// Whether an operator has a condition that must not meet rows which others have excluded.
fn has_guarded_condition(operator: &Relation) -> bool {
    match operator {
        Relation::Join(block) => block.conditions.iter().any(needs_guard),
        Relation::Filter { condition, .. } => needs_guard(condition),
        Relation::Compound { operator: Compound::FullJoin { conditions, .. }, .. } => {
            conditions.iter().any(needs_guard)
        }
        _ => false,
    }
}
