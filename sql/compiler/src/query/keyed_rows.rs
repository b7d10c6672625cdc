//! Finds the keys that give rows the order in which PostgreSQL would pass them on.

use datafusion::logical_expr::{Expr, ExprSchemable, SortExpr};
use functions::effects::{has_subquery, waits};
use functions::routines::has_call;
use logical::nested::references;
use logical::relation::{Block, Item, Relation, with_stack};
use logical::slots::{SlotSet, slot_of};

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::error::Result;
use crate::given_rows::locking_number;

/// Rows with the keys that they are to be sorted by.
pub(super) struct Keyed {
    pub(super) relation: Relation,
    pub(super) keys: Vec<SortExpr>,
    /// They come from a LIMIT, or are all in memory.
    is_bounded: bool,
    /// A join or a subquery has come after the sort.
    pub(super) is_shuffled: bool,
}

impl Keyed {
    pub(super) fn sorted(self) -> Relation {
        Relation::Sort { input: Box::new(self.relation), keys: self.keys }
    }
}

impl Compiler<'_> {
    /// `None` if the plan's rows have no order.
    pub(super) fn keyed_plan(&self, plan: &Plan) -> Result<Option<Keyed>> {
        let has_subqueries = || plan.columns.iter().any(|column| has_subquery(&column.value));
        Ok(self
            .keyed(&plan.relation, false)?
            .map(|rows| Keyed { is_shuffled: rows.is_shuffled || has_subqueries(), ..rows }))
    }

    /// `keeps_sort`: an operator above depends on the sort.
    fn keyed(&self, relation: &Relation, keeps_sort: bool) -> Result<Option<Keyed>> {
        let (input, needs_sort) = match relation {
            Relation::Sort { input, keys } => {
                return Ok((!keys.iter().any(|key| self.is_volatile(&key.expr))).then(|| Keyed {
                    relation: Relation::clone(if keeps_sort { relation } else { input }),
                    keys: keys.clone(),
                    is_bounded: false,
                    is_shuffled: false,
                }));
            }
            _ if self.arrives_in_order(relation)? => {
                let rows = Keyed {
                    relation: relation.clone(),
                    keys: Vec::new(),
                    is_bounded: true,
                    is_shuffled: false,
                };
                return self.keyed_by_number(rows).map(Some);
            }
            Relation::Join(block) => return self.keyed_block(block, keeps_sort),
            Relation::Compute { input, .. } | Relation::Barrier { input } => (input, false),
            Relation::Limit { input, .. } | Relation::Window { input, .. } => (input, true),
            _ => return Ok(None),
        };
        let Some(mut rows) = with_stack(|| self.keyed(input, keeps_sort || needs_sort))? else {
            return Ok(None);
        };
        let input = Box::new(rows.relation.take());
        rows.relation = match relation {
            // Beneath a sort, volatile values would be computed for rows that a LIMIT leaves out.
            Relation::Compute { values, .. }
                if rows.is_bounded || !values.iter().any(|(_, value)| has_effects(value)) =>
            {
                rows.is_shuffled |= values.iter().any(|(_, value)| has_subquery(value));
                input.computing(values.clone())
            }
            Relation::Barrier { .. } => Relation::Barrier { input },
            Relation::Limit { skip, fetch, .. } => {
                rows.is_bounded = true;
                Relation::Limit { input, skip: skip.clone(), fetch: fetch.clone() }
            }
            Relation::Window { partition, order, calls, .. }
                if keeps_order(partition, order, &rows.keys) =>
            {
                Relation::Window {
                    input,
                    partition: partition.clone(),
                    order: order.clone(),
                    calls: calls.clone(),
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(rows))
    }

    /// Whether rows have an order without having keys: those of a sorted locking or shared query or
    /// of a user-defined function, and the sets of a sorted page.
    fn arrives_in_order(&self, relation: &Relation) -> Result<bool> {
        if let Relation::Shared { rows, .. } = relation {
            return Ok(rows.is_sorted);
        }
        if let Relation::Given { name, .. } = relation {
            let query = locking_number(name)
                .and_then(|number| Some(self.locking.borrow().get(number)?.plan.clone()));
            return query
                .map_or(Ok(false), |it| Ok(self.keyed(&it.query().relation, true)?.is_some()));
        }
        let Relation::Join(block) = relation else { return Ok(false) };
        let [Item::Derived(input), Item::Unnest { lists, .. }] = block.items.as_slice() else {
            return Ok(false);
        };
        if input.is_unit() || matches!(input, Relation::Compute { input, .. } if input.is_unit()) {
            return Ok(relation.exprs().any(has_call));
        }
        Ok(!lists.iter().any(|(_, list)| has_subquery(list))
            && with_stack(|| self.keyed(input, true))?
                .is_some_and(|rows| rows.is_bounded && !rows.is_shuffled))
    }

    /// A join has the order of its first item that has one, and within that the order of lateral
    /// subqueries.
    fn keyed_block(&self, block: &Block, keeps_sort: bool) -> Result<Option<Keyed>> {
        let is_join = block.items.len() > 1;
        if is_join && keeps_sort || matches!(block.items.last(), Some(Item::Unnest { .. })) {
            return Ok(None);
        }
        for (at, item) in block.items.iter().enumerate() {
            let Item::Derived(input) = item else { continue };
            let Some(mut rows) = with_stack(|| self.keyed(input, keeps_sort))? else { continue };
            if is_lateral(input, &block.items[..at]) {
                continue;
            }
            // The rows that each one is joined with stay together, also where keys are equal.
            if is_join && rows.is_bounded && !rows.is_shuffled {
                rows = self.keyed_by_number(rows)?;
            }
            let mut items = block.items[..at].to_vec();
            items.push(Item::Derived(rows.relation.take()));
            for mut later in block.items[at + 1..].iter().cloned() {
                let Some(keys) = self.lateral_keys(&mut later, &items)? else { return Ok(None) };
                rows.keys.extend(keys);
                items.push(later);
            }
            rows.is_shuffled |= is_join || block.conditions.iter().any(has_subquery);
            rows.relation = Relation::Join(Block { items, conditions: block.conditions.clone() });
            return Ok(Some(rows));
        }
        Ok(None)
    }

    /// The keys that an item adds to those of the items `before` it; `None` if no sort may follow.
    fn lateral_keys(&self, item: &mut Item, before: &[Item]) -> Result<Option<Vec<SortExpr>>> {
        let input = match item {
            Item::Derived(input) => input,
            Item::Left(side) => {
                match if let Relation::Compute { input, .. } = side { &mut **input } else { side } {
                    Relation::Filter { input, condition } if !self.is_volatile(condition) => input,
                    _ => return Ok(None),
                }
            }
            _ => return Ok(Some(Vec::new())),
        };
        if !is_lateral(input, before) {
            return Ok(Some(Vec::new()));
        }
        // A sort would lose the order of each set.
        let Some(mut rows) = self.keyed(input, false)? else {
            return Ok((!ends_with_set(input)).then(Vec::new));
        };
        *input = rows.relation;
        if let Item::Left(side) = item {
            let mut slots = self.slots.borrow_mut();
            let types = rows
                .keys
                .iter()
                .map(|key| key.expr.get_type(&*slots))
                .collect::<Result<Vec<_>, _>>()?;
            *side = side
                .take()
                .optional(rows.keys.iter_mut().map(|key| &mut key.expr).zip(types), &mut slots);
        }
        Ok(Some(rows.keys))
    }

    /// Adds each row's number as the last key.
    fn keyed_by_number(&self, mut rows: Keyed) -> Result<Keyed> {
        let number = self.number_rows(&mut rows.relation, &rows.keys)?;
        rows.keys.push(number.sort(true, false));
        Ok(rows)
    }
}

fn has_effects(expr: &Expr) -> bool {
    expr.is_volatile() || waits(expr)
}

/// Whether a window can take its rows in the order of these keys.
pub(super) fn keeps_order(partition: &[Expr], order: &[SortExpr], keys: &[SortExpr]) -> bool {
    keys.split_at_checked(partition.len()).is_some_and(|(first, rest)| {
        first.iter().map(|key| &key.expr).eq(partition) && rest.starts_with(order)
    })
}

fn is_lateral(relation: &Relation, before: &[Item]) -> bool {
    let made: SlotSet = before.iter().flat_map(Item::made).collect();
    !made.is_empty()
        && relation
            .exprs()
            .flat_map(references)
            .filter_map(slot_of)
            .any(|slot| made.contains(&slot))
}

fn ends_with_set(relation: &Relation) -> bool {
    match relation {
        Relation::Compute { input, .. }
        | Relation::Filter { input, .. }
        | Relation::Limit { input, .. } => ends_with_set(input),
        Relation::Join(block) => match block.items.as_slice() {
            [Item::Derived(input)] => ends_with_set(input),
            items => matches!(items.last(), Some(Item::Unnest { .. })),
        },
        other => matches!(other, Relation::Values { .. }),
    }
}
