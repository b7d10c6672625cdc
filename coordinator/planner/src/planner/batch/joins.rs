//! A block as joins: its inputs, what their conditions keep, and the operators in the best order.

use std::collections::BTreeMap;
use std::sync::Arc;

use batch::distributed::layout::Layout;
use datafusion::common::{JoinConstraint, JoinType, NullEquality};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::utils::can_hash;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Join, LogicalPlan, Operator};
use functions::effects::{fails_readily, has_part};
use logical::relation::{Block, Item};
use logical::slots::{Slot, SlotSet, slot_of};

use super::builder::{Builder, Size, Subtree, UNKNOWN_SHARE, rows_only};
use super::decorrelation::Dependent;
use super::order::{Graph, Inputs, Tree};
use crate::cost;
use crate::symbols::Usage;

/// A sample seldom has two rows of one parent if children are stored together. So a join follows a
/// foreign key unless the keys seem this many times more than the smaller table's rows.
const CHILDREN_MAX: f64 = 10.0;
/// An anti join keeps at least this share.
const UNMATCHED_MIN: f64 = 0.1;

enum Input<'b> {
    Inner(Subtree),
    Dependent(Dependent),
    Unnest { lists: &'b [(Slot, Expr)], keeps_empty: bool, needs: SlotSet },
}

impl Input<'_> {
    fn rows(&self) -> Option<&Subtree> {
        match self {
            Self::Inner(rows) | Self::Dependent(Dependent { rows, .. }) => Some(rows),
            Self::Unnest { .. } => None,
        }
    }

    /// Whether the operators above its join see any of these slots in it.
    fn gives(&self, slots: &SlotSet) -> bool {
        match self {
            Self::Unnest { lists, .. } => lists.iter().any(|(slot, _)| slots.contains(slot)),
            Self::Dependent(join) if join.kind != JoinType::Left => false,
            _ => self.rows().is_some_and(|rows| !rows.slots.is_disjoint(slots)),
        }
    }
}

fn inputs_of(slots: &SlotSet, inputs: &[Input<'_>]) -> Inputs {
    (0..inputs.len()).filter(|at| inputs[*at].gives(slots)).map(|at| 1 << at).sum()
}

/// The size of the largest of some inputs.
fn size_of(set: Inputs, inputs: &[Input<'_>]) -> Size {
    let named = (0..inputs.len()).filter(|at| set >> at & 1 == 1);
    let sizes = named.filter_map(|at| Some(inputs[at].rows()?.size));
    sizes.max_by(|one, other| one.unfiltered.total_cmp(&other.unfiltered)).unwrap_or(Size::of(1.0))
}

/// The sides of an equality, and whether NULLs are equal in it.
fn equality(condition: &Expr) -> Option<([&Expr; 2], bool)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    matches!(op, Operator::Eq | Operator::IsNotDistinctFrom)
        .then(|| ([left.as_ref(), right.as_ref()], *op != Operator::Eq))
}

impl Builder<'_, '_> {
    /// With `rest`, the conditions that only the row executor can evaluate are left there.
    pub(super) fn block(
        &mut self,
        block: &Block,
        mut rest: Option<&mut Vec<Expr>>,
    ) -> Result<Subtree> {
        let (mut conditions, mut subqueries) = (Vec::new(), Vec::<Dependent>::new());
        for condition in block.predicates().filter(|one| !block.is_beneath_barrier(one)) {
            match (self.decorrelated(condition), &mut rest) {
                (Err(DataFusionError::NotImplemented(_)), Some(rest)) => {
                    rest.push(condition.clone())
                }
                (decorrelated, _) => {
                    let (mut joins, left) = decorrelated?;
                    joins.retain(|new| {
                        new.kind != JoinType::Left
                            || subqueries
                                .iter()
                                .all(|old| old.rows.slots.is_disjoint(&new.rows.slots))
                    });
                    subqueries.extend(joins);
                    conditions.extend(left);
                }
            }
        }
        let mut inputs = Vec::new();
        for item in &block.items {
            inputs.extend(self.input(item, &mut conditions)?);
        }
        if !inputs.iter().any(|input| matches!(input, Input::Inner(_))) {
            inputs.insert(0, Input::Inner(Subtree::unit()));
        }
        subqueries.retain(|join| {
            join.kind != JoinType::Left || !inputs.iter().any(|input| input.gives(&join.rows.slots))
        });
        inputs.extend(subqueries.into_iter().map(Input::Dependent));
        if inputs.len() > Inputs::BITS as usize {
            return rows_only();
        }
        let order = self.graph(&inputs, &conditions).best(self.planner.options.reorders_joins);
        let joined = self.joined(&*order.map_or_else(rows_only, Ok)?, &inputs, &mut conditions)?;
        self.filter(joined, &conditions, 1.0)
    }

    /// Takes the conditions that need only these slots.
    fn take_due(&self, conditions: &mut Vec<Expr>, slots: &SlotSet) -> Vec<Expr> {
        conditions.extract_if(.., |condition| self.needs(condition).is_subset(slots)).collect()
    }

    fn input<'b>(
        &mut self,
        item: &'b Item,
        conditions: &mut Vec<Expr>,
    ) -> Result<Option<Input<'b>>> {
        let rows = match item {
            Item::Semi { .. } => return Ok(None),
            Item::System(_) => return rows_only(),
            Item::Table(table) => {
                let own = self.take_due(conditions, &table.slots().collect());
                self.table(table, &own, conditions)?
            }
            Item::Derived(relation) | Item::Left(relation)
                if let Some(join) = self.correlated_aggregate(relation)? =>
            {
                return Ok(Some(Input::Dependent(join)));
            }
            Item::Left(relation) => {
                return Ok(Some(Input::Dependent(self.dependent(relation, JoinType::Left)?)));
            }
            Item::Derived(relation) => self.relation(relation)?,
            Item::Unnest { lists, keeps_empty, .. } => {
                let needs = &Usage::of_item(self.planner.symbols, item).needs() - self.outer;
                if !needs.is_empty() {
                    return Ok(Some(Input::Unnest { lists, keeps_empty: *keeps_empty, needs }));
                }
                let size = Size::of(self.planner.elements(lists));
                Subtree { size, ..self.unnest(Subtree::unit(), lists, *keeps_empty)? }
            }
        };
        let own = self.take_due(conditions, &rows.slots);
        self.filter(rows, &own, UNKNOWN_SHARE).map(|rows| Some(Input::Inner(rows)))
    }

    fn graph(&self, inputs: &[Input<'_>], conditions: &[Expr]) -> Graph {
        let (mut graph, named) =
            (Graph::default(), |expr: &Expr| inputs_of(&self.needs(expr), inputs));
        for (at, input) in inputs.iter().enumerate() {
            let (rows, needs, factor) = match input {
                Input::Inner(rows) => (rows.size.rows, None, rows.size.rows),
                Input::Unnest { lists, needs, .. } => {
                    (1.0, Some(inputs_of(needs, inputs)), self.planner.elements(lists))
                }
                Input::Dependent(join) => {
                    let needs =
                        join.conditions.iter().fold(0, |all, one| all | named(one)) & !(1 << at);
                    let keys: Vec<_> = join
                        .conditions
                        .iter()
                        .filter_map(|one| self.key(one, &join.rows.slots))
                        .collect();
                    if !keys.is_empty() {
                        self.connect(&mut graph, [needs, 1 << at], &keys, inputs);
                    }
                    (
                        join.rows.size.rows,
                        Some(needs),
                        self.factor(join, &keys, size_of(needs, inputs)),
                    )
                }
            };
            graph.inputs.push((rows, needs));
            graph.factors.push((1 << at, factor));
        }
        let mut keys: BTreeMap<[Inputs; 2], Vec<[&Expr; 2]>> = BTreeMap::new();
        for condition in conditions {
            let sides = equality(condition).map(|(mut sides, _)| {
                sides.sort_by_key(|side| named(side));
                (sides.map(named), sides)
            });
            match sides.filter(|([one, other], _)| *one != 0 && one & other == 0) {
                Some((sets, sides)) => keys.entry(sets).or_default().push(sides),
                None => graph.factors.push((named(condition), UNKNOWN_SHARE)),
            }
        }
        for (sets, keys) in keys {
            let share = self.share_of_pairs(&keys, sets.map(|set| size_of(set, inputs)));
            graph.factors.push((sets[0] | sets[1], share));
            self.connect(&mut graph, sets, &keys, inputs);
        }
        graph
    }

    fn connect(
        &self,
        graph: &mut Graph,
        sets: [Inputs; 2],
        keys: &[[&Expr; 2]],
        inputs: &[Input<'_>],
    ) {
        graph.edges.push(sets);
        let home = |set: Inputs| {
            let only = Some(set).filter(|set| set.is_power_of_two())?.ilog2() as usize;
            inputs[only].rows()?.home.as_ref()
        };
        let [Some(one), Some(other)] = sets.map(home) else { return };
        let is_key = |(own, theirs): (&i16, &i16)| {
            let pair = one.column(*own).zip(other.column(*theirs));
            pair.is_some_and(|(own, theirs)| keys.contains(&[&own, &theirs]))
        };
        if one.table.partitioning.columns.iter().zip(&other.table.partitioning.columns).all(is_key)
            && Layout::are_alike(self.planner.estimator.catalog, [&one.table, &other.table])
        {
            graph.colocated.push(sets[0] | sets[1]);
        }
    }

    /// The sides of an equality between other rows and those with the slots `right`, in this order.
    fn key<'e>(&self, condition: &'e Expr, right: &SlotSet) -> Option<[&'e Expr; 2]> {
        let ([one, other], _) = equality(condition)?;
        [[one, other], [other, one]].into_iter().find(|sides| {
            let [outer, own] = sides.map(|side| self.needs(side));
            !outer.is_empty()
                && !own.is_empty()
                && outer.is_disjoint(right)
                && own.is_subset(right)
                && sides[0].get_type(self.planner.slots.as_ref()).is_ok_and(|ty| can_hash(&ty))
        })
    }

    /// The share of all pairs of rows that have equal keys.
    fn share_of_pairs(&self, keys: &[[&Expr; 2]], sizes: [Size; 2]) -> f64 {
        let of_side = |side: usize| self.distinct(keys.iter().map(|key| key[side]), sizes[side]);
        let values = of_side(0).max(of_side(1));
        let parents = sizes[0].unfiltered.min(sizes[1].unfiltered).max(1.0);
        1.0 / if (parents..=parents * CHILDREN_MAX).contains(&values) { parents } else { values }
    }

    /// The rows of a join for each one of its left side.
    fn factor(&self, join: &Dependent, keys: &[[&Expr; 2]], left: Size) -> f64 {
        let (own, share) = (join.rows.size, self.share_of_pairs(keys, [left, join.rows.size]));
        let values = self.distinct(keys.iter().map(|key| key[1]), own);
        let matched = (own.rows.min(values) * share).min(1.0);
        match join.kind {
            JoinType::LeftSemi => matched,
            JoinType::LeftAnti => (1.0 - matched).max(UNMATCHED_MIN),
            _ => (own.rows * share).max(1.0),
        }
    }

    fn joined(
        &mut self,
        tree: &Tree,
        inputs: &[Input<'_>],
        conditions: &mut Vec<Expr>,
    ) -> Result<Subtree> {
        let leaf =
            |tree: &Tree| tree.sides.is_none().then(|| &inputs[tree.inputs.ilog2() as usize]);
        let Some([left, right]) = &tree.sides else {
            return leaf(tree).and_then(Input::rows).cloned().map_or_else(rows_only, Ok);
        };
        let left = self.joined(left, inputs, conditions)?;
        let mut joined = match leaf(right) {
            Some(Input::Dependent(join)) => self.join_dependent(&left, join)?,
            Some(Input::Unnest { lists, keeps_empty, .. }) => {
                self.unnest(left, lists, *keeps_empty)?
            }
            _ => {
                let right = self.joined(right, inputs, conditions)?;
                let due = self.take_due(conditions, &(&left.slots | &right.slots));
                self.join(&left, &right, JoinType::Inner, &due)?
            }
        };
        joined.cost += cost::batch_join([0.0; 2], tree.rows, true);
        joined.size = Size { rows: tree.rows, unfiltered: joined.size.unfiltered.max(tree.rows) };
        let due = self.take_due(conditions, &joined.slots);
        self.filter(joined, &due, 1.0)
    }

    pub(super) fn join_dependent(&mut self, left: &Subtree, join: &Dependent) -> Result<Subtree> {
        let joined = self.join(left, &join.rows, join.kind, &join.conditions)?;
        self.extend(Subtree { size: left.size, ..joined }, &join.afterwards)
    }

    /// One side of a join with a column for each of its keys, and these.
    fn with_keys<'e>(
        &mut self,
        side: &Subtree,
        keys: impl Iterator<Item = &'e Expr>,
    ) -> Result<(Subtree, Vec<Expr>)> {
        let (mut computed, mut columns) = (Vec::new(), Vec::new());
        for key in keys {
            let own = slot_of(key).filter(|slot| side.slots.contains(slot));
            let slot = own.map_or_else(|| self.planner.new_slot(key), Ok)?;
            computed.extend(own.is_none().then(|| (slot, key.clone())));
            columns.push(Expr::Column(self.column(slot)));
        }
        Ok((self.extend(side.clone(), &computed)?, columns))
    }

    /// Its cost lacks that of the rows that it makes, and its size is that of the larger side.
    pub(super) fn join(
        &mut self,
        left: &Subtree,
        right: &Subtree,
        kind: JoinType,
        conditions: &[Expr],
    ) -> Result<Subtree> {
        // NULLs are equal in all of a join's keys or in none. A key that may fail would be computed
        // for rows that the others exclude.
        let rank = |condition: &Expr| {
            self.key(condition, &right.slots)?;
            Some((equality(condition)?.1, has_part(condition, fails_readily)))
        };
        let best = conditions.iter().filter_map(rank).min();
        let (keyed, others): (Vec<Expr>, Vec<Expr>) =
            conditions.iter().cloned().partition(|one| best.is_some() && rank(one) == best);
        let keys: Vec<_> = keyed.iter().filter_map(|one| self.key(one, &right.slots)).collect();
        let (left, outer) = self.with_keys(left, keys.iter().map(|key| key[0]))?;
        let (right, own) = self.with_keys(right, keys.iter().map(|key| key[1]))?;
        let (on, both) = (outer.into_iter().zip(own).collect(), &left.slots | &right.slots);
        let nulls = match best {
            Some((true, _)) => NullEquality::NullEqualsNull,
            _ => NullEquality::NullEqualsNothing,
        };
        let (filter, [one, other]) =
            (self.conjunction(&others, &both)?, [&left, &right].map(|side| Arc::clone(&side.plan)));
        let join = Join::try_new(one, other, on, filter, kind, JoinConstraint::On, nulls, false)?;
        let is_semi = matches!(kind, JoinType::LeftSemi | JoinType::LeftAnti);
        let own = cost::batch_join([left.size.rows, right.size.rows], 0.0, best.is_some());
        let size = Size {
            rows: left.size.rows.max(right.size.rows),
            unfiltered: left.size.unfiltered.max(right.size.unfiltered),
        };
        let slots = if is_semi { left.slots } else { both };
        Ok(Subtree::new(LogicalPlan::Join(join), slots, size, left.cost + right.cost + own))
    }
}
