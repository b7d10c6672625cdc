//! Row equality for DISTINCT, UNION, INTERSECT and EXCEPT.
//!
//! Equal values need not look the same (`1.5` and `1.50`), so rows are distinguished by the keys of
//! their values (`resolve::group_key_expr`), and the first of several equal ones is shown.

use common::error::Report;
use datafusion::common::Column;
use datafusion::functions_aggregate::first_last::first_value;
use datafusion::logical_expr::Expr;
use functions::collation::Derivation;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::SetOperator;

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation};
use crate::error::Result;
use crate::operators::unions::with_duplicates;

impl Compiler<'_> {
    /// Each of several equal rows once.
    pub(crate) fn distinct(&self, relation: Relation) -> Result<Relation> {
        let (compared, Relation { mut plan, columns }) = (self.row_keys(&relation)?, relation);
        if columns.is_empty() {
            plan.relation = plan.relation.first(1);
            return Ok(Relation { plan, columns });
        }
        let (mut keys, mut firsts) = (Vec::new(), Vec::new());
        for (Output { value, .. }, key) in columns.iter().zip(compared) {
            let mut name = value
                .expr
                .try_as_col()
                .cloned()
                .ok_or_else(|| Report::internal("an output is no column"))?;
            if value.expr != key {
                firsts.push((name, first_value(value.expr.clone(), Vec::new())));
                name = self.new_name("");
            }
            keys.push((name, key));
        }
        self.project(self.groups(plan, keys, firsts)?, columns)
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
                let first = match all {
                    true => left.plan,
                    false => {
                        let compared = self.row_keys(&left)?;
                        with_duplicates(left.plan, compared)?
                    }
                };
                let both = self.renamed(self.union(vec![first, right.plan])?, names)?;
                if all { Ok(both) } else { self.distinct(both) }
            }
            SetOperator::Intersect => self.matched(left, right, false, all),
            SetOperator::Except => self.matched(left, right, true, all),
        }
    }

    /// The rows of `left` that have, or have not, an equal one in `right`; with `all`, one for
    /// each.
    fn matched(
        &self,
        left: Relation,
        right: Relation,
        negated: bool,
        all: bool,
    ) -> Result<Relation> {
        let columns = left.columns.clone();
        let (left, right) = (self.with_a_column(left)?, self.with_a_column(right)?);
        let left = if all { left } else { self.distinct(left)? };
        let plan =
            self.with_partners(self.with_keys(left, all)?, self.with_keys(right, all)?, negated)?;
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
    ) -> Result<(Plan, Vec<Column>)> {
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
