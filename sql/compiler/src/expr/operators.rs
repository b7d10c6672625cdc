//! Operators, comparisons of rows, IN, ANY and ALL.

use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Expr, lit};
use functions::context::CastContext;
use functions::error::FunctionError;
use functions::evaluation::chains::conjunction;
use functions::resolve;
use functions::routines::{Callee, RoutineType};
use functions::typed_expr::TypedExpr;
use tree::{Compared, Comparison, Expr as Tree, Kind, Operator, RowOperator};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::Result;
use crate::expr::rows::constructor;

/// From this many constants on, IN is a list and no chain of comparisons.
const LIST_MIN: usize = 3;
/// More keys than these are not compiled one by one.
const KEYS_MAX: usize = 1_000;

impl Compiler<'_> {
    /// An operator with its one or two operands.
    pub(crate) fn operator(
        &self,
        operator: &Operator,
        mut operands: Vec<TypedExpr>,
    ) -> Result<TypedExpr> {
        let Some(oid) = operator.oid else {
            let first = operands.remove(0);
            return match operands.pop() {
                Some(second) => self.binary(&operator.symbol, first, second),
                None => Ok(resolve::unary_operator(&self.cx(), &operator.symbol, first)?),
            };
        };
        let found = self.settings.routines.operator(oid);
        match found.and_then(|it| Some((it.function.as_ref()?, &it.signature.parameters))) {
            Some((Callee::Routine(routine), _)) => Ok(self.applied(routine, operands, None)?.value),
            Some((Callee::BuiltIn(name), parameters)) => {
                let cast = operands.into_iter().zip(parameters).map(|(operand, it)| match it.ty {
                    RoutineType::Value(ty) => {
                        resolve::cast(&self.cx(), operand, ty, CastContext::Implicit)
                    }
                    RoutineType::Polymorphic(_) => Ok(operand),
                });
                self.call(name, cast.collect::<Result<_, _>>()?)
            }
            None => Err(Report::internal("an operator without its function").into()),
        }
    }

    /// A built-in operator between two values.
    pub(crate) fn binary(
        &self,
        symbol: &str,
        left: TypedExpr,
        right: TypedExpr,
    ) -> Result<TypedExpr> {
        let mut operands = self.with_searchable_tids(symbol, vec![left, right])?;
        Ok(resolve::binary_operator(&self.cx(), symbol, operands.remove(0), operands.remove(0))?)
    }

    /// The operands of AND or OR.
    pub(crate) fn logical(
        &self,
        operands: &[Tree],
        name: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let conditions = operands.iter().map(|operand| match operand.span.end() {
            // It is a part of IN or BETWEEN, whose value may be a set.
            0 => Ok(self.expression(operand, env)?.expr),
            _ => self.condition(operand, env, name),
        });
        let both = if name == "AND" { Expr::and } else { Expr::or };
        let all = balanced(conditions.collect::<Result<_>>()?, both);
        Ok(TypedExpr::new(all.unwrap_or_else(|| lit(true)), Scalar::Bool))
    }

    pub(crate) fn all<'t>(
        &self,
        trees: impl IntoIterator<Item = &'t Tree>,
        env: &Environment<'_>,
    ) -> Result<Vec<TypedExpr>> {
        let trees = trees.into_iter();
        let mut values = Vec::with_capacity(trees.size_hint().0);
        for tree in trees {
            values.push(self.expression(tree, env)?);
        }
        Ok(values)
    }

    /// A row compared with another, or with those of a query.
    pub(super) fn comparison(
        &self,
        Comparison { left, operator, right }: &Comparison,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let left = self.row_entries(left, env)?;
        match right {
            // Both `<` and `=` are asked of each entry but the last.
            Compared::Row(row)
                if !operator.user_defined.is_empty()
                    && left.len() > 1
                    && !matches!(&*operator.symbol, "=" | "<>") =>
            {
                let (width, entries) = (left.len(), [left, self.all(row, env)?].concat());
                self.over_operands(entries, env, |entries| {
                    self.compare_rows(&entries[..width], operator, &entries[width..])
                })
            }
            Compared::Row(row) => self.compare_rows(&left, operator, &self.all(row, env)?),
            Compared::Only(query) => {
                self.compare_rows(&left, operator, &self.row_subquery(query, env)?)
            }
            Compared::Any(query) => self.quantified(left, operator, query, false, env),
            Compared::All(query) => self.quantified(left, operator, query, true, env),
        }
    }

    /// `(a, b) < (c, d)`: column by column, the first difference decides.
    pub(crate) fn compare_rows(
        &self,
        left: &[TypedExpr],
        operator: &RowOperator,
        right: &[TypedExpr],
    ) -> Result<TypedExpr> {
        let compare = |op: &str, at: usize| {
            self.operator(&operator.at(at, op), vec![left[at].clone(), right[at].clone()])
        };
        let op = &*operator.symbol;
        let expr = match op {
            _ if left.len() == 1 => compare(op, 0)?.expr,
            "=" | "<>" => {
                let each = (0..left.len()).map(|at| Ok(compare("=", at)?.expr));
                let all =
                    conjunction(each.collect::<Result<Vec<_>>>()?).unwrap_or_else(|| lit(true));
                if op == "=" { all } else { Expr::Not(Box::new(all)) }
            }
            _ if let Some(order) = self.volatile_order(left, operator, right) => order,
            _ => {
                let strict = &op.replace('=', "");
                let last = left.len() - 1;
                let mut expr = compare(op, last)?.expr;
                for at in (0..last).rev() {
                    expr = compare(strict, at)?.expr.or(compare("=", at)?.expr.and(expr));
                }
                expr
            }
        };
        Ok(TypedExpr::new(expr, Scalar::Bool))
    }

    /// `<` and its relatives for rows with a volatile entry, which the general form would compute
    /// once for `<` and again for `=`.
    fn volatile_order(
        &self,
        left: &[TypedExpr],
        operator: &RowOperator,
        right: &[TypedExpr],
    ) -> Option<Expr> {
        if !left.iter().chain(right).any(|entry| self.is_volatile(&entry.expr)) {
            return None;
        }
        let [left, right] = self.rows_of_keys(left, operator, right)?;
        let rows = resolve::array_constructor(&self.cx(), vec![right]).ok()?;
        Some(resolve::any_all_rows(left.expr, &operator.symbol, rows.expr, false))
    }

    /// The sides of a built-in comparison as the rows that [`resolve::any_all_rows`] takes.
    pub(super) fn rows_of_keys(
        &self,
        left: &[TypedExpr],
        operator: &RowOperator,
        right: &[TypedExpr],
    ) -> Option<[TypedExpr; 2]> {
        if !operator.user_defined.is_empty() {
            return None;
        }
        let (mut own, mut theirs) = (Vec::new(), Vec::new());
        for (left, right) in left.iter().zip(right) {
            let operands = [left.clone(), right.clone()];
            let [left, right] = resolve::comparison_keys(&self.cx(), &operator.symbol, operands)?;
            own.push(left);
            theirs.push(right);
        }
        Some([constructor(own), constructor(theirs)])
    }

    pub(crate) fn is_distinct(
        &self,
        left: &Tree,
        right: &Tree,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let op = if negated { "IS NOT DISTINCT FROM" } else { "IS DISTINCT FROM" };
        if let (Kind::Row(left), Kind::Row(right)) = (&left.kind, &right.kind) {
            return self.distinct_entries(left, right, negated, env);
        }
        // Beside NULL no equality is needed.
        if let Some((value, _)) =
            [(left, right), (right, left)].into_iter().find(|(_, other)| other.is_null())
        {
            let value = resolve::leave_open(&self.cx(), self.expression(value, env)?)?.expr;
            return Ok(TypedExpr::new(
                if negated { value.is_null() } else { value.is_not_null() },
                Scalar::Bool,
            ));
        }
        let (left, right) = (self.expression(left, env)?, self.expression(right, env)?);
        Ok(resolve::binary_operator(&self.cx(), op, left, right)?)
    }

    /// The same for rows.
    fn distinct_entries(
        &self,
        left: &[Tree],
        right: &[Tree],
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (left, right) = (self.all(left, env)?, self.all(right, env)?);
        let mut differs = lit(false);
        for (left, right) in left.into_iter().zip(right) {
            differs = differs.or(resolve::binary_operator(
                &self.cx(),
                "IS DISTINCT FROM",
                left,
                right,
            )?
            .expr);
        }
        Ok(TypedExpr::new(
            if negated { Expr::Not(Box::new(differs)) } else { differs },
            Scalar::Bool,
        ))
    }

    pub(crate) fn in_list(
        &self,
        value: &Tree,
        list: &[Tree],
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let value = self.expression(value, env)?;
        if let Some(array) = long_list(value.ty, list) {
            return Ok(resolve::any_all(&self.cx(), value, "=", array, false)?);
        }
        let expr = self.value_in_list(value, self.all(list, env)?)?;
        Ok(TypedExpr::new(expr, Scalar::Bool))
    }

    fn value_in_list(&self, value: TypedExpr, items: Vec<TypedExpr>) -> Result<Expr> {
        let cx = self.cx();

        let are_tids = items.iter().chain([&value]).all(|item| functions::tid::is_tid(item.ty));
        if are_tids || value.expr.is_volatile() && !value.ty.is_array {
            return Ok(resolve::any_all(
                &cx,
                value,
                "=",
                resolve::array_constructor(&cx, items)?,
                false,
            )?
            .expr);
        }

        if let Some(array) = resolve::as_array(&cx, value.ty, &items)
            && resolve::check_equality(value.ty).is_ok()
        {
            return Ok(resolve::any_all(&cx, value, "=", array, false)?.expr);
        }
        let mut compared = Vec::with_capacity(items.len());
        let same_form = |ty: Scalar| {
            !matches!(
                ty,
                Scalar::Numeric
                    | Scalar::Bpchar
                    | Scalar::Citext
                    | Scalar::Interval
                    | Scalar::Float4
                    | Scalar::Float8
                    | Scalar::Jsonb
                    | Scalar::Json
            )
        };
        for item in &items {
            compared.push(self.binary("=", value.clone(), item.clone())?.expr);
        }
        // When all comparisons are plain ones with the same left side, they are a list.
        let plain: Option<Vec<(&Expr, &Expr)>> = compared
            .iter()
            .map(|e| match e {
                Expr::BinaryExpr(b) if b.op == datafusion::logical_expr::Operator::Eq => {
                    Some((b.left.as_ref(), b.right.as_ref()))
                }
                _ => None,
            })
            .collect();
        if let Some(plain) = plain
            && plain.len() >= LIST_MIN
            && same_form(value.ty.scalar)
            && plain
                .iter()
                .all(|(left, right)| *left == plain[0].0 && matches!(right, Expr::Literal(..)))
        {
            let list = plain.iter().map(|(_, right)| (*right).clone()).collect();
            return Ok(Expr::InList(InList::new(Box::new(plain[0].0.clone()), list, false)));
        }
        Ok(balanced(compared, Expr::or).unwrap_or_else(|| lit(false)))
    }

    /// `x op ANY (array)`, or ALL.
    pub(crate) fn any_all(
        &self,
        operator: &Operator,
        [value, array]: &[Tree; 2],
        all: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (value, array) = (self.expression(value, env)?, self.expression(array, env)?);
        if operator.oid.is_none() {
            match resolve::any_all(&self.cx(), value.clone(), &operator.symbol, array.clone(), all)
            {
                Err(FunctionError::Unsupported(_)) => {}
                direct => return Ok(direct?),
            }
        }
        self.over_operands(vec![value, array], env, |mut both| {
            self.over_elements(both.remove(0), operator, both.remove(0), all, env)
        })
    }

    pub(crate) fn cast_to(&self, value: TypedExpr, ty: SqlType) -> Result<TypedExpr> {
        Ok(resolve::cast(&self.cx(), value, ty, CastContext::Explicit)?)
    }
}

/// The array of a long list of keys of a type, without an expression for each of them.
fn long_list(ty: SqlType, items: &[Tree]) -> Option<TypedExpr> {
    use Scalar::{Int4, Int8, Text, Uuid};
    if items.len() <= KEYS_MAX || ty.is_array || !matches!(ty.scalar, Int4 | Int8 | Text | Uuid) {
        return None;
    }
    let key = |item: &Tree| match item.as_written().as_constant()? {
        _ if item.ty != ty => None,
        Datum::Int4(small) if ty.scalar == Int8 => Some(Datum::Int8((*small).into())),
        _ => item.as_constant().cloned(),
    };
    let keys = Datum::Array(items.iter().map(key).collect::<Option<_>>()?);
    Some(resolve::literal(&keys, SqlType::array_of(ty.scalar.into())))
}

/// A chain of ANDs or ORs as a balanced tree, so that long ones do not nest deeply.
fn balanced(mut exprs: Vec<Expr>, both: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    while exprs.len() > 1 {
        let mut halves = Vec::with_capacity(exprs.len().div_ceil(2));
        let mut pairs = exprs.into_iter();
        while let Some(first) = pairs.next() {
            halves.push(match pairs.next() {
                Some(second) => both(first, second),
                None => first,
            });
        }
        exprs = halves;
    }
    exprs.pop()
}
