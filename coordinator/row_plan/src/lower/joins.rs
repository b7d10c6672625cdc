//! Joins. A full join is a left join and the unmatched rows of its right side. INTERSECT and EXCEPT
//! are semi and anti joins in which NULLs are equal.

use datafusion::common::{JoinType, NullEquality, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Operator, binary_expr, lit};

use super::Lowering;
use crate::relation::{Compound, Item, Query, Relation, Symbols, Usage};
use crate::slots::{columns, not_covered, slot_of};

impl Lowering<'_> {
    pub(super) fn join(&mut self, join: &Join) -> Result<Query> {
        let (kept, other) = match join.join_type {
            JoinType::LeftSemi | JoinType::LeftAnti if join.filter.is_none() => {
                return self.matching(join);
            }
            JoinType::Full if join.on.is_empty() => return self.full_join(join),
            JoinType::Inner | JoinType::Left if join.on.is_empty() => (&join.left, &join.right),
            JoinType::Right if join.on.is_empty() => (&join.right, &join.left),
            _ => return not_covered("this kind of join"),
        };
        let Query { relation, outputs } = self.query(kept)?;
        let (second, outputs) =
            self.within(kept.schema(), outputs, |this| match join.join_type {
                JoinType::Inner => this.query(other),
                _ => this.repeatable(other),
            })?;
        let mut block = relation.into_block();
        if join.join_type != JoinType::Inner {
            return self.outer_join(
                join,
                Query { relation: Relation::Join(block), outputs },
                second,
            );
        }
        let more = second.relation.into_block();
        block.items.extend(more.items);
        block.conditions.extend(more.conditions);
        self.on(join, Relation::Join(block), [outputs, second.outputs].concat())
    }

    /// The rows for which the join's condition holds, if its columns have these values.
    fn on(&mut self, join: &Join, relation: Relation, values: Vec<Expr>) -> Result<Query> {
        let condition = join.filter.clone().unwrap_or_else(|| lit(true));
        let (relation, outputs) =
            self.within(&join.schema, values, |this| this.filtered(relation, &condition))?;
        Ok(Query { relation, outputs })
    }

    fn outer_join(&mut self, join: &Join, kept: Query, mut other: Query) -> Result<Query> {
        let is_right = join.join_type == JoinType::Right;
        let side_by_side = |other: &[Expr]| match is_right {
            true => [other, &kept.outputs].concat(),
            false => [&kept.outputs, other].concat(),
        };
        let matching = self.on(join, other.relation, side_by_side(&other.outputs))?.relation;
        // All that the optional side gives must be NULL where it has no row.
        let made = Usage::of_relation(&self.symbols, &matching).made;
        let is_computed =
            |_: &Symbols, output: &Expr| slot_of(output).is_none_or(|slot| !made.contains(&slot));
        let schema = if is_right { join.left.schema() } else { join.right.schema() };
        let mut block = kept.relation.into_block();
        block.items.push(Item::Left(self.computed(
            matching,
            &mut other.outputs,
            schema,
            is_computed,
        )));
        Ok(Query { relation: Relation::Join(block), outputs: side_by_side(&other.outputs) })
    }

    fn full_join(&mut self, join: &Join) -> Result<Query> {
        let (left, mut right) = (self.read_twice(&join.left)?, self.read_twice(&join.right)?);
        let slots = self.slots_of(&join.schema);
        let (conditions, _) =
            self.within(&join.schema, columns(&slots), |this| this.exprs(&join.filter))?;
        let conditions: Vec<Expr> =
            conditions.into_iter().flat_map(split_conjunction_owned).collect();
        let sides = Box::new([left.clone(), right.clone()]);
        let (matched, partners) = if conditions.iter().any(|one| self.symbols.is_volatile(one)) {
            self.matched_once(join, left, &mut right)?
        } else {
            let values = [left.outputs.as_slice(), &right.outputs].concat();
            (
                self.outer_join(join, left.clone(), right.clone())?,
                self.on(join, left.relation, values)?.relation,
            )
        };
        let mut unmatched = right.relation.into_block();
        unmatched.conditions.push(!self.exists(partners));
        let nulls = join
            .left
            .schema()
            .fields()
            .iter()
            .map(|field| ScalarValue::try_from(field.data_type()).map(lit));
        let outputs = nulls.chain(right.outputs.into_iter().map(Ok)).collect::<Result<_>>()?;
        let branches = vec![matched, Query { relation: Relation::Join(unmatched), outputs }];
        Ok(Query::union(branches, slots, Some(Compound::FullJoin { sides, conditions })))
    }

    /// The left join of a full join whose condition is volatile, and the partners of a
    /// right row in it. The right rows are numbered for that.
    fn matched_once(
        &mut self,
        join: &Join,
        left: Query,
        right: &mut Query,
    ) -> Result<(Query, Relation)> {
        let number = self.slot_of_value(&lit(0_u64))?;
        let relation = Relation::Window {
            input: Box::new(right.relation.clone()),
            partition: Vec::new(),
            order: Vec::new(),
            calls: vec![(number, WindowFunction::new(row_number_udwf(), Vec::new()))],
        };
        *right = self.materialized(Query {
            relation,
            outputs: [columns(&[number]), right.outputs.clone()].concat(),
        })?;
        let number = right.outputs.remove(0);
        let mut matched = self.outer_join(join, left, right.clone())?;
        matched.outputs.insert(0, number.clone());
        let mut matched = self.materialized(matched)?;
        let mut partners = matched.relation.clone().into_block();
        partners.conditions.push(matched.outputs.remove(0).eq(number));
        Ok((matched, Relation::Join(partners)))
    }

    /// Tables are read again, so that their indexes can serve. Anything else is computed once.
    fn read_twice(&mut self, plan: &LogicalPlan) -> Result<Query> {
        let query = self.query(plan)?;
        match &query.relation {
            Relation::Join(block)
                if block.items.iter().all(|item| matches!(item, Item::Table(_))) =>
            {
                Ok(query)
            }
            _ => self.materialized(query),
        }
    }

    fn matching(&mut self, join: &Join) -> Result<Query> {
        let (left, right) = (self.query(&join.left)?, self.query(&join.right)?);
        let (own, outputs) = self.within(join.left.schema(), left.outputs, |this| {
            this.exprs(join.on.iter().map(|(own, _)| own))
        })?;
        let (theirs, _) = self.within(join.right.schema(), right.outputs, |this| {
            this.exprs(join.on.iter().map(|(_, theirs)| theirs))
        })?;
        let right = self.materialized(Query { relation: right.relation, outputs: theirs })?;
        let op = match join.null_equality {
            NullEquality::NullEqualsNull => Operator::IsNotDistinctFrom,
            NullEquality::NullEqualsNothing => Operator::Eq,
        };
        let mut partners = right.relation.into_block();
        partners.conditions.extend(
            own.into_iter().zip(right.outputs).map(|(own, theirs)| binary_expr(own, op, theirs)),
        );
        let (found, mut block) =
            (self.exists(Relation::Join(partners)), left.relation.into_block());
        block.conditions.push(if join.join_type == JoinType::LeftAnti { !found } else { found });
        Ok(Query { relation: Relation::Join(block), outputs })
    }
}
