//! Subqueries in expressions.
//!
//! EXISTS and IN stay as they are in filters where NULL counts as FALSE ([`Truth`]), and become
//! joins; elsewhere both are said by counting.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, case, lit, when};
use functions::resolve::{self, AggregateCall};
use functions::tid;
use functions::typed_expr::TypedExpr;
use logical::nested::NestedKind;
use tree::{Operator, Query, RowOperator};

use crate::context::Compiler;
use crate::context::environment::{Environment, Truth};
use crate::context::placeholders::has_set;
use crate::context::plan::Plan;
use crate::context::relation::Relation;
use crate::error::{CompileError, Result};
use crate::operators::once::Sharing;

/// The rows that decide a quantified comparison: those of which the operator says this.
#[derive(Clone, Copy)]
struct DecidingRows<'a> {
    op: &'a RowOperator,
    truth: bool,
}

impl Compiler<'_> {
    /// Compiles a subquery that stands in `env`.
    pub(super) fn subquery(&self, query: &Query, env: &Environment<'_>) -> Result<Relation> {
        self.query(query, Some(env), env.ctes)
    }

    fn one_column(relation: &Relation) -> Result<TypedExpr> {
        match relation.columns.as_slice() {
            [column] => Ok(column.value.clone()),
            _ => Err(CompileError::new(
                SqlState::SYNTAX_ERROR,
                "subquery must return only one column",
            )),
        }
    }

    /// `(SELECT …)` as a value.
    pub(crate) fn scalar_subquery(
        &self,
        query: &Query,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let relation = self.subquery(query, env)?;
        let value = Self::one_column(&relation)?;
        Ok(TypedExpr { expr: self.scalar(relation.plan), ..value })
    }

    /// The columns of a subquery's one row.
    pub(crate) fn row_subquery(
        &self,
        query: &Query,
        env: &Environment<'_>,
    ) -> Result<Vec<TypedExpr>> {
        let rows = self.as_rows(self.subquery(query, env)?)?;
        let row = TypedExpr { expr: self.scalar(rows.plan.clone()), ..Self::one_column(&rows)? };
        Ok(super::rows::fields(&row)?.into_iter().map(|(_, value)| value).collect())
    }

    /// `EXISTS (SELECT …)`.
    pub(crate) fn exists(
        &self,
        query: &Query,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        Ok(self.existence(self.subquery(query, env)?.plan, negated))
    }

    fn existence(&self, plan: Plan, negated: bool) -> TypedExpr {
        let found = self.has_row(plan);
        TypedExpr::new(if negated { !found } else { found }, Scalar::Bool)
    }

    /// `x IN (SELECT …)`, also of a row.
    pub(crate) fn in_subquery(
        &self,
        left: Vec<TypedExpr>,
        op: &RowOperator,
        query: &Query,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let relation = self.subquery(query, env)?;
        let is_join = match env.truth.get() {
            Truth::Value => false,
            Truth::Positive => !negated,
            // Only this form knows NULLs without looking at each pair of rows, and only without
            // correlation.
            Truth::Conjunct => !negated || !relation.plan.is_correlated(),
        };
        if let ([value], [column]) = (left.as_slice(), relation.columns.as_slice())
            && tid::is_tid(value.ty)
            && tid::is_tid(column.value.ty)
        {
            let value = value.clone();
            if is_join
                && tid::is_of_row(&value.expr)
                && self.is_ctid(&column.value.expr, &relation.plan)
            {
                let within =
                    self.nested(relation.plan, NestedKind::In { negated }, Some(value.expr));
                return Ok(TypedExpr::new(within, Scalar::Bool));
            }
            // As EXISTS, these would run the query for each row.
            if negated || relation.plan.is_volatile() {
                let (op, array) = (if negated { "<>" } else { "=" }, self.array_of_rows(relation)?);
                return Ok(resolve::any_all(&self.cx(), value, op, array, negated)?);
            }
        }
        if let ([value], true) = (left.as_slice(), is_join)
            && !value.expr.is_volatile()
            && !self.is_volatile(&value.expr)
            && op.user_defined.is_empty()
            && let Expr::BinaryExpr(equal) =
                self.binary("=", value.clone(), Self::one_column(&relation)?)?.expr
            && equal.op == datafusion::logical_expr::Operator::Eq
        {
            // Both sides in the form in which they are compared.
            let keys =
                self.only_column(relation.plan, TypedExpr::new(*equal.right, Scalar::Bytea))?;
            let expr = self.nested(keys.plan, NestedKind::In { negated }, Some(*equal.left));
            return Ok(TypedExpr::new(expr, Scalar::Bool));
        }
        self.any(left, DecidingRows { op, truth: true }, relation, negated, env)
    }

    /// `x op ANY (SELECT …)` and `x op ALL (SELECT …)`.
    pub(crate) fn quantified(
        &self,
        left: Vec<TypedExpr>,
        op: &RowOperator,
        query: &Query,
        all: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if op.symbol == "=" && !all || op.symbol == "<>" && all && op.user_defined.is_empty() {
            let equal = RowOperator { symbol: "=".to_owned(), ..op.clone() };
            return self.in_subquery(left, &equal, query, all, env);
        }
        let relation = self.subquery(query, env)?;
        // For all rows: for none is it false, or might it be.
        self.any(left, DecidingRows { op, truth: !all }, relation, all, env)
    }

    /// `x op ANY (array)` and ALL with an operator that no function of arrays knows: over the
    /// elements as the rows of a query.
    pub(crate) fn over_elements(
        &self,
        left: TypedExpr,
        operator: &Operator,
        array: TypedExpr,
        all: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let user_defined = operator.oid.iter().map(|_| (0, operator.clone())).collect();
        let op = &RowOperator { symbol: operator.symbol.clone(), user_defined };
        let elements = self.elements_of(self.as_outer(array.clone(), env)?)?;
        let found = self.any(
            vec![left],
            DecidingRows { op, truth: !all },
            elements,
            all,
            &env.inside(env.clause, true, true),
        )?;
        Ok(TypedExpr::new(when(array.expr.is_not_null(), found.expr).end()?, Scalar::Bool))
    }

    /// TRUE when a row is the sought one, NULL when one might be, FALSE otherwise; or the opposite.
    fn any(
        &self,
        left: Vec<TypedExpr>,
        sought: DecidingRows<'_>,
        mut relation: Relation,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if left.iter().any(|value| has_set(&value.expr)) {
            return Err(CompileError::new(
                SqlState::DATATYPE_MISMATCH,
                "row comparison operator must not return a set",
            ));
        }
        let found = self.in_array(&left, sought, &relation, env);
        if let Some(found) = found.or_else(|| self.in_rows(&left, sought, &relation)) {
            return Ok(TypedExpr::new(
                if negated == sought.truth { !found } else { found },
                Scalar::Bool,
            ));
        }
        // The left side of each outer row must meet the same rows.
        let has_effects = self.has_effects(&relation.plan.relation);
        if has_effects {
            relation.plan = match relation.plan.is_correlated() {
                true => self.materialized(relation.plan),
                false => self.shared(relation.plan, Sharing::default())?,
            };
        }
        let inner = left
            .iter()
            .map(|value| self.as_outer(value.clone(), env))
            .collect::<Result<Vec<_>>>()?;
        let columns: Vec<TypedExpr> =
            relation.columns.iter().map(|column| column.value.clone()).collect();
        let holds = self.compare_rows(&inner, sought.op, &columns)?.expr;
        let holds = self.with_full_tids(holds, &[&relation.plan]);
        let matches = if sought.truth { holds } else { !holds };
        if env.truth.get() != Truth::Value {
            // Where NULL counts as FALSE, existence says it all.
            return Ok(self.existence(
                self.filter(relation.plan, if negated { matches.is_not_false() } else { matches })?,
                negated,
            ));
        }
        if has_effects {
            return self.any_in_one_pass(relation.plan, matches, negated);
        }
        let found = match self.found_by_bounds(&left, sought, &relation)? {
            Some(found) => found,
            None => self.has_row(self.filter(relation.plan.clone(), matches.clone())?),
        };
        let open = self.open(&left, relation, matches)?;
        let answer = when(found, lit(!negated))
            .when(open, lit(ScalarValue::Boolean(None)))
            .otherwise(lit(negated))?;
        Ok(TypedExpr::new(answer, Scalar::Bool))
    }

    /// [`Self::any`] for rows that may be read only once. It ranks the answer for each row, and
    /// takes the best.
    fn any_in_one_pass(&self, plan: Plan, matches: Expr, negated: bool) -> Result<TypedExpr> {
        let (no, unknown, yes) = (lit(0_i32), lit(1_i32), lit(2_i32));
        let rank = case(matches)
            .when(lit(true), yes.clone())
            .when(lit(false), no)
            .otherwise(unknown.clone())?;
        let best = AggregateCall::plain("max", vec![TypedExpr::new(rank, Scalar::Int4)]);
        let best = self.aggregated(plan, resolve::aggregate(&self.cx(), best)?)?;
        let answer = case(best.expr)
            .when(yes, lit(!negated))
            .when(unknown, lit(ScalarValue::Boolean(None)))
            .otherwise(lit(negated))?;
        Ok(TypedExpr::new(answer, Scalar::Bool))
    }

    /// `x op ANY (ARRAY(…))` or ALL, for an `x` that has to stay where it is written: a volatile
    /// one, or what may be a key of the groups. It also serves a query that may be read only once.
    fn in_array(
        &self,
        left: &[TypedExpr],
        sought: DecidingRows<'_>,
        relation: &Relation,
        env: &Environment<'_>,
    ) -> Option<Expr> {
        let [value] = left else { return None };
        let is_of_groups =
            env.aggregates_allowed && env.collected.is_some_and(|collected| collected.has_groups);
        let stays = value.expr.is_volatile()
            || self.is_volatile(&value.expr)
            || is_of_groups && !matches!(value.expr, Expr::Column(_))
            || env.truth.get() == Truth::Value
                && !tid::is_tid(value.ty)
                && self.has_effects(&relation.plan.relation);
        if !stays || value.ty.is_array || !sought.op.user_defined.is_empty() {
            return None;
        }
        let array = self.array_of_rows(relation.clone()).ok()?;
        Some(
            resolve::any_all(&self.cx(), value.clone(), &sought.op.symbol, array, !sought.truth)
                .ok()?
                .expr,
        )
    }

    /// The same for a volatile left side that is a row or an array.
    fn in_rows(
        &self,
        left: &[TypedExpr],
        sought: DecidingRows<'_>,
        relation: &Relation,
    ) -> Option<Expr> {
        let is_volatile = left.iter().any(|value| self.is_volatile(&value.expr));
        if !is_volatile {
            return None;
        }
        let columns: Vec<_> = relation.columns.iter().map(|it| it.value.clone()).collect();
        let [own, theirs] = self.rows_of_keys(left, sought.op, &columns)?;
        let rows = self.only_column(relation.plan.clone(), theirs).ok()?;
        let rows = self.array_of_rows(rows).ok()?.expr;
        Some(resolve::any_all_rows(own.expr, &sought.op.symbol, rows, !sought.truth))
    }

    /// Whether the operator gives NULL for a row. A comparison of one value does so for NULLs
    /// alone, and then no pair of rows need be looked at.
    fn open(&self, left: &[TypedExpr], relation: Relation, matches: Expr) -> Result<Expr> {
        let ([value], [column], false) =
            (left, relation.columns.as_slice(), relation.plan.is_correlated())
        else {
            return Ok(self.has_row(self.filter(relation.plan, matches.is_null())?));
        };
        let nulls =
            self.has_row(self.filter(relation.plan.clone(), column.value.expr.clone().is_null())?);
        let value =
            resolve::settle_unknown(&self.cx(), resolve::refreshed(&self.cx(), value.clone()))?;
        Ok(nulls.or(value.expr.is_null().and(self.has_row(relation.plan))))
    }

    /// `x < ANY (…)` is `x < max(…)`; the like for the other orders. Only where the bound is the
    /// same for all rows.
    fn found_by_bounds(
        &self,
        left: &[TypedExpr],
        sought: DecidingRows<'_>,
        relation: &Relation,
    ) -> Result<Option<Expr>> {
        let bound = match (&*sought.op.symbol, sought.truth) {
            _ if !sought.op.user_defined.is_empty() => return Ok(None),
            ("<" | "<=", true) | (">" | ">=", false) => "max",
            (">" | ">=", true) | ("<" | "<=", false) => "min",
            _ => return Ok(None),
        };
        let ([value], [column], true) =
            (left, relation.columns.as_slice(), !relation.plan.is_correlated())
        else {
            return Ok(None);
        };
        if value.collation != column.value.collation || !keeps_order(column.value.ty, value.ty) {
            return Ok(None);
        }
        let Ok(bound) =
            resolve::aggregate(&self.cx(), AggregateCall::plain(bound, vec![column.value.clone()]))
        else {
            return Ok(None);
        };
        // The aggregate of another type, such as that of text for `"char"`, has another order.
        let own = column.value.ty.scalar;
        if bound.ty.scalar != own && own != Scalar::Varchar {
            return Ok(None);
        }
        let bound = self.aggregated(relation.plan.clone(), bound)?;
        let holds = self.binary(&sought.op.symbol, value.clone(), bound)?.expr;
        Ok(Some(if sought.truth { holds.is_true() } else { holds.is_false() }))
    }

    /// One aggregate over a plan as a value.
    pub(super) fn aggregated(&self, plan: Plan, aggregate: TypedExpr) -> Result<TypedExpr> {
        let list = std::cell::RefCell::default();
        let expr = super::aggregates::take_aggregates(aggregate.expr.clone(), &list)?;
        let groups =
            self.groups(plan, Vec::new(), super::aggregates::named_aggregates(list.into_inner()))?;
        let relation = self.only_column(groups, TypedExpr { expr, ..aggregate })?;
        let value = Self::one_column(&relation)?;
        Ok(TypedExpr { expr: self.scalar(relation.plan), ..value })
    }

    /// `ARRAY(SELECT …)`.
    pub(crate) fn array_subquery(&self, query: &Query, env: &Environment<'_>) -> Result<TypedExpr> {
        let relation = self.subquery(query, env)?;
        let element = Self::one_column(&relation)?.ty;

        let mut array = self.array_of_rows(relation)?;
        array.ty.typmod = element.typmod.max(-1);
        Ok(array)
    }

    /// The values of a query's one column.
    pub(crate) fn array_of_rows(&self, relation: Relation) -> Result<TypedExpr> {
        let (plan, list) = self.over_rows("array_agg", relation)?;
        let empty = resolve::literal(&Datum::Array(common::array::Array::default()), list.ty);
        self.aggregated(plan, self.call("coalesce", vec![list, empty])?)
    }

    /// An aggregate of a query's one column in the query's order, and the rows that it reads.
    pub(super) fn over_rows(&self, name: &str, relation: Relation) -> Result<(Plan, TypedExpr)> {
        let value = Self::one_column(&relation)?;
        let mut plan = relation.plan;
        let order_by = self.number_at_sort(&mut plan.relation)?.into_iter().collect();
        Ok((
            plan,
            resolve::aggregate(
                &self.cx(),
                AggregateCall { order_by, ..AggregateCall::plain(name, vec![value]) },
            )?,
        ))
    }
}

/// Whether the values of a column keep their order when they are compared with one of another type.
/// Local times do not beside a `timestamptz`: one in a daylight saving gap passes later ones.
fn keeps_order(column: SqlType, other: SqlType) -> bool {
    use Scalar::{Date, Float4, Float8, Int2, Int4, Int8, Numeric};
    use Scalar::{Text, Timestamp, Timestamptz, Unknown, Varchar};
    match (column.scalar, other.scalar) {
        (column, other) if column == other => true,
        (_, Unknown)
        | (Text | Varchar, Text | Varchar)
        | (Date | Timestamp | Timestamptz, Date | Timestamp)
        | (
            Int2 | Int4 | Int8 | Numeric | Float4 | Float8,
            Int2 | Int4 | Int8 | Numeric | Float4 | Float8,
        ) => true,
        _ => false,
    }
}
