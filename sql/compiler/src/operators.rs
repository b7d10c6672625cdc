//! The operators of the [`logical`] form, each as a step from one [`Plan`] to the next. This file
//! has computed columns, filters, sorts and subqueries.
//!
//! | module | subject |
//! | --- | --- |
//! | `sources` | scans, given rows, VALUES, and the elements of lists |
//! | `joins` | inner, outer and lateral joins; INTERSECT and EXCEPT |
//! | `groups` | aggregation and windows |
//! | `repeated_arguments` | volatile arguments that an aggregate needs twice |
//! | `once` | rows and values that are computed once, however often they are used |
//! | `unions` | UNION ALL and recursion |

pub(crate) mod groups;
mod joins;
pub(crate) mod once;
pub(crate) mod repeated_arguments;
pub(crate) mod sources;
pub(crate) mod unions;

use datafusion::common::Column;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, SortExpr, lit};
use functions::effects::{has_part, has_subquery};
use functions::routines::as_call;
use functions::tid;
use functions::typed_expr::TypedExpr;
use logical::nested::{Nested, NestedKind, is_reference};
use logical::relation::{Block, Item, Relation};
use logical::slots::{SlotSet, column, slots_in};

use crate::context::Compiler;
use crate::context::plan::{Plan, PlanColumn};
use crate::error::Result;

/// Columns of columns may double an expression at each level. Once so many parts were copied, each
/// new column is computed where it is defined.
const COPIED_MAX: usize = 50_000;

impl Compiler<'_> {
    /// Whether an expression has effects, or may have another value each time. To DataFusion all
    /// user-defined functions do.
    pub(crate) fn is_volatile(&self, expr: &Expr) -> bool {
        has_part(expr, |part| match (Nested::of(part), as_call(part)) {
            (Some(nested), _) => nested.is_volatile(),
            (_, Some(call)) => {
                self.settings.routines.by_oid(call.invocation.oid).is_none_or(|it| {
                    it.is_volatile || !it.is_immutable && self.live_readers.get().is_some()
                })
            }
            _ => part.is_volatile_node(),
        })
    }

    pub(crate) fn has_effects(&self, relation: &Relation) -> bool {
        relation.exprs().any(|expr| self.is_volatile(expr))
    }

    /// New columns over a plan. Volatile ones are computed here, in their order with the functions
    /// and subqueries that could see their effects. All others are computed where they are used.
    pub(crate) fn computed(
        &self,
        plan: &mut Plan,
        named: Vec<(Column, Expr)>,
    ) -> Result<Vec<PlanColumn>> {
        let mut all = self.typed(plan, named)?;
        let has_order =
            self.live_readers.get().is_some() || all.iter().any(|it| self.is_volatile(&it.value));
        self.compute_here(&mut plan.relation, &mut all, has_order);
        Ok(all)
    }

    /// Computes the columns that must keep their order, or that may not be copied any more.
    fn compute_here(&self, rows: &mut Relation, all: &mut [PlanColumn], has_order: bool) {
        let is_fixed = |value: &Expr| {
            has_order && (value.is_volatile() || has_subquery(value))
                || self.copied.get() > COPIED_MAX
                    && !is_reference(value)
                    && value.as_literal().is_none()
        };
        let values = all.iter_mut().filter(|it| is_fixed(&it.value)).map(|it| self.own_slot(it));
        *rows = rows.take().computing(values.collect());
    }

    /// A plan with one more column.
    pub(crate) fn with_column(&self, mut plan: Plan, name: Column, value: Expr) -> Result<Plan> {
        let added = self.computed(&mut plan, vec![(name, value)])?;
        plan.columns.extend(added);
        Ok(plan)
    }

    /// The same under a new name, which it returns as a value.
    pub(crate) fn extend(&self, plan: Plan, value: TypedExpr) -> Result<(Plan, TypedExpr)> {
        let name = self.new_name("");
        Ok((
            self.with_column(plan, name.clone(), value.expr)?,
            TypedExpr { expr: Expr::Column(name), ..value },
        ))
    }

    /// The volatile columns of a subquery in FROM are computed whether or not they are read: a
    /// condition that always holds reads them.
    pub(crate) fn with_effects(&self, plan: Plan) -> Result<Plan> {
        let mut used: SlotSet = plan.columns.iter().flat_map(|it| slots_in(&it.value)).collect();
        let (mut relation, mut reads) = (&plan.relation, Vec::new());
        while let Relation::Compute { input, .. }
        | Relation::Sort { input, .. }
        | Relation::Limit { input, .. } = relation
        {
            if let Relation::Compute { values, .. } = relation {
                for (slot, value) in values {
                    match used.contains(slot) {
                        true if value.is_volatile() => {
                            reads.push(column(*slot).is_null().is_not_null())
                        }
                        true => used.extend(slots_in(value)),
                        false => {}
                    }
                }
            }
            relation = input;
        }
        reads.into_iter().try_fold(plan, |plan, read| self.filter(plan, read))
    }

    /// The rows for which a predicate holds.
    pub(crate) fn filter(&self, mut plan: Plan, predicate: Expr) -> Result<Plan> {
        let mut predicate = tid::with_implied_conditions(predicate);
        self.resolve(&mut plan, [&mut predicate])?;
        let conjuncts =
            split_conjunction_owned(predicate).into_iter().filter(|it| *it != lit(true));
        let (volatile, others): (Vec<_>, Vec<_>) = conjuncts
            .partition(|it| self.is_volatile(it) && !Nested::of(it).is_some_and(Nested::is_join));
        let mut block = open_block(plan.relation);
        block.conditions.extend(others);
        Ok(Plan {
            relation: volatile.into_iter().fold(Relation::Join(block), Relation::filter),
            ..plan
        })
    }

    /// A sort on a plan, unless there is nothing to sort by.
    pub(crate) fn sorted(&self, mut plan: Plan, mut keys: Vec<SortExpr>) -> Result<Plan> {
        if keys.is_empty() {
            return Ok(plan);
        }
        self.resolve(&mut plan, keys.iter_mut().map(|key| &mut key.expr))?;
        Ok(Plan { relation: Relation::Sort { input: Box::new(plan.relation), keys }, ..plan })
    }

    /// A plan as a subquery in an expression.
    pub(crate) fn nested(&self, plan: Plan, kind: NestedKind, argument: Option<Expr>) -> Expr {
        self.as_nested(plan, kind).into_expr(argument)
    }

    pub(crate) fn as_nested(&self, mut plan: Plan, kind: NestedKind) -> Nested {
        plan.columns.truncate(usize::from(kind != NestedKind::Exists));
        let (references, has_effects) =
            (std::mem::take(&mut plan.references), self.has_effects(&plan.relation));
        let id = references.is_empty().then(|| self.shared_id());
        Nested { kind, query: plan.into_query(), references, has_effects, id, is_per_row: false }
    }

    /// The first column of a plan's one row.
    pub(crate) fn scalar(&self, plan: Plan) -> Expr {
        let kind = NestedKind::Value(plan.columns[0].ty());
        self.nested(plan, kind, None)
    }

    pub(crate) fn has_row(&self, plan: Plan) -> Expr {
        self.nested(plan, NestedKind::Exists, None)
    }
}

/// A block to which more may be added. One that unnests stays whole: all that precedes the lists in
/// it is their input.
fn open_block(relation: Relation) -> Block {
    match &relation {
        Relation::Join(block) if matches!(block.items.last(), Some(Item::Unnest { .. })) => {
            Block { items: vec![Item::Derived(relation)], conditions: Vec::new() }
        }
        _ => relation.into_block(),
    }
}
