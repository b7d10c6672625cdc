//! Row equality for DISTINCT, UNION, INTERSECT and EXCEPT.
//!
//! Equal values need not look the same (`1.5` and `1.50`), so rows are distinguished by the keys of
//! their values (`resolve::group_key_expr`), and the first of several equal ones is shown.

use std::sync::Arc;

use datafusion::common::{Column, JoinType, NullEquality};
use datafusion::functions_aggregate::first_last::first_value;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, LogicalPlan, LogicalPlanBuilder, Projection, Union,
};
use functions::collation::Derivation;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::SetOperator;

use crate::context::Compiler;
use crate::context::relation::{Output, Relation, result_column};
use crate::error::Result;

impl Compiler<'_> {
    /// Each of several equal rows once.
    pub(crate) fn distinct(&self, relation: Relation) -> Result<Relation> {
        let keys = self.row_keys(&relation)?;
        if relation.columns.iter().zip(&keys).all(|(column, key)| column.value.expr == *key) {
            return Ok(Relation {
                plan: LogicalPlan::Distinct(Distinct::All(Arc::new(relation.plan))),
                ..relation
            });
        }
        let mut firsts = Vec::new();
        let outputs = relation.columns.into_iter().zip(&keys).map(|(column, key)| {
            let is_key = column.value.expr == *key;
            let shown = if is_key {
                key.clone()
            } else {
                first_value(column.value.expr.clone(), Vec::new())
            };
            let expr = Expr::Column(result_column(&shown));
            if !is_key {
                firsts.push(shown);
            }
            Output { value: TypedExpr { expr, ..column.value }, ..column }
        });
        let outputs = outputs.collect();
        let groups = Aggregate::try_new(Arc::new(relation.plan), keys, firsts)?;
        self.project(LogicalPlan::Aggregate(groups), outputs)
    }

    fn row_keys(&self, relation: &Relation) -> Result<Vec<Expr>> {
        let key =
            |column: &Output| Ok(resolve::group_key_expr(&self.cx(), column.value.clone())?.expr);
        relation.columns.iter().map(key).collect()
    }

    /// UNION, INTERSECT, EXCEPT.
    pub(crate) fn set_operation(
        &self,
        op: SetOperator,
        all: bool,
        left: Relation,
        right: Relation,
    ) -> Result<Relation> {
        let common = |(l, r): (&Output, &Output)| {
            resolve::common_type(&self.cx(), &[l.value.clone(), r.value.clone()], op.keyword())
        };
        let types: Vec<_> =
            left.columns.iter().zip(&right.columns).map(common).collect::<Result<_, _>>()?;
        let may_conflict = all && op == SetOperator::Union;
        let collations = left.columns.iter().zip(&right.columns);
        let collations = collations
            .map(|(l, r)| l.value.collation.in_one_column(r.value.collation, may_conflict));
        let collations: Vec<Derivation> = collations.collect::<Result<_, _>>()?;
        let mut left = self.cast_columns(left, &types)?;
        let mut right = self.cast_columns(right, &types)?;
        for side in [&mut left, &mut right] {
            side.columns
                .iter_mut()
                .zip(&collations)
                .for_each(|(column, collation)| column.value.collation = *collation);
        }
        let [left, right] =
            if may_conflict { [left, right] } else { self.with_comparable_tids([left, right])? };
        match op {
            SetOperator::Union => {
                let names = left.columns.clone();
                let both = self.renamed(union(left.plan, [right.plan], all)?, names)?;
                if all { Ok(both) } else { self.distinct(both) }
            }
            SetOperator::Intersect => self.matched(left, right, JoinType::LeftSemi, all),
            SetOperator::Except => self.matched(left, right, JoinType::LeftAnti, all),
        }
    }

    /// The rows of `left` that have, or have not, an equal one in `right`; with `all`, one for
    /// each.
    fn matched(
        &self,
        left: Relation,
        right: Relation,
        join: JoinType,
        all: bool,
    ) -> Result<Relation> {
        let columns = left.columns.clone();
        let (left, right) = (self.with_a_column(left)?, self.with_a_column(right)?);
        let left = if all { left } else { self.distinct(left)? };
        let (left, left_keys) = self.with_keys(left, all)?;
        let (right, right_keys) = self.with_keys(right, all)?;
        let plan = LogicalPlanBuilder::from(left)
            .join_detailed(
                right,
                join,
                (left_keys, right_keys),
                None,
                NullEquality::NullEqualsNull,
            )?
            .build()?;
        self.renamed(plan, columns)
    }

    /// Rows without columns are all equal: they get one that says so.
    fn with_a_column(&self, relation: Relation) -> Result<Relation> {
        if !relation.columns.is_empty() {
            return Ok(relation);
        }
        let value =
            TypedExpr::new(datafusion::logical_expr::lit(true), common::types::Scalar::Bool);
        self.only_column(relation.plan, value)
    }

    /// The rows with their keys after them; when `numbered`, the number among its equals belongs
    /// to a row's key.
    pub(crate) fn with_keys(
        &self,
        relation: Relation,
        numbered: bool,
    ) -> Result<(LogicalPlan, Vec<Column>)> {
        let keys = self.row_keys(&relation)?;
        let width = relation.columns.len();
        let relation = match numbered {
            true => {
                let number = self.row_number(keys.clone(), Vec::new())?;
                self.with_window(relation, number)?
            }
            false => relation,
        };
        let keys = self.row_keys(&relation)?;
        let mut outputs = relation.columns;
        outputs.truncate(width);
        outputs.extend(keys.into_iter().map(|key| Output {
            name: String::new(),
            value: TypedExpr::new(key, common::types::Scalar::Bytea),
            origin: None,
        }));
        let keyed = self.project(relation.plan, outputs)?;
        let columns =
            keyed.columns.into_iter().skip(width).filter_map(|column| match column.value.expr {
                Expr::Column(column) => Some(column),
                _ => None,
            });
        Ok((keyed.plan, columns.collect()))
    }
}

/// The branches' columns have the union's names, which have no qualifier: when DataFusion finds
/// that one branch is empty, it takes the other for the whole. A chain of unions becomes a single
/// one: thousands of them are as deep as two.
pub(crate) fn union(
    left: LogicalPlan,
    others: impl IntoIterator<Item = LogicalPlan>,
    all: bool,
) -> Result<LogicalPlan> {
    let (schema, mut branches, first) = match union_below(&left, all) {
        Some(union) => (Arc::clone(&union.schema), union.inputs.clone(), None),
        None => (Arc::clone(left.schema()), Vec::new(), Some(left)),
    };
    for branch in first.into_iter().chain(others) {
        let names = schema.fields().iter().map(|field| field.name());
        let renamed = branch
            .schema()
            .columns()
            .into_iter()
            .zip(names)
            .map(|(column, name)| Expr::Column(column).alias(name))
            .collect();
        branches.push(Arc::new(LogicalPlan::Projection(Projection::try_new(
            renamed,
            Arc::new(branch),
        )?)));
    }
    Ok(LogicalPlan::Union(Union::try_new_with_loose_types(branches)?))
}

/// The union whose rows a plan gives as they are; those of a UNION without ALL may be there twice.
fn union_below(plan: &LogicalPlan, all: bool) -> Option<&Union> {
    let mut plan = plan;
    loop {
        plan = match plan {
            LogicalPlan::Union(union) => return Some(union),
            LogicalPlan::Distinct(Distinct::All(input)) if !all => input,
            LogicalPlan::Projection(projection) => {
                let columns = projection.input.schema().columns();
                let is_same = |(expr, column): (&Expr, &Column)| match expr {
                    Expr::Alias(alias) => *alias.expr == Expr::Column(column.clone()),
                    other => *other == Expr::Column(column.clone()),
                };
                if projection.expr.len() != columns.len()
                    || !projection.expr.iter().zip(&columns).all(is_same)
                {
                    return None;
                }
                &projection.input
            }
            _ => return None,
        };
    }
}
