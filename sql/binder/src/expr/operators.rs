//! Operators of every kind: arithmetic, comparison (also of rows), LIKE, IN, BETWEEN, ANY and ALL.

use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Expr, lit};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Expr as Tree, Kind, OperatorName, Pattern};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};

/// From this many constants on, IN is a list and no chain of comparisons.
const LIST_MIN: usize = 3;

impl Binder<'_> {
    pub(crate) fn binary(
        &self,
        left: &Tree,
        name: &OperatorName,
        right: &Tree,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        match (left.as_row(), &right.kind) {
            (Some(left), Kind::Row { entries, .. }) => {
                return self.row_comparison(left, &name.symbol, entries, env);
            }
            (Some(left), Kind::Subquery(query)) => {
                let left = self.entries(left, env)?;
                let right = self.row_subquery(query, left.len(), env)?;
                return self.compare_rows(&left, &name.symbol, &right);
            }
            _ => {}
        }
        if self.settings.null_equals && name.is("=") {
            match (left.is_null(), right.is_null()) {
                (true, _) => return self.is_null(right, false, env),
                (false, true) => return self.is_null(left, false, env),
                (false, false) => {}
            }
        }
        self.named_operator(name, vec![self.expression(left, env)?, self.expression(right, env)?])
    }

    /// The operands of AND or OR.
    pub(crate) fn logical(
        &self,
        operands: &[Tree],
        name: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let conditions = operands.iter().map(|operand| self.condition(operand, env, name));
        let both = if name == "AND" { Expr::and } else { Expr::or };
        let all = balanced(conditions.collect::<Result<_>>()?, both);
        Ok(TypedExpr::new(all.unwrap_or_else(|| lit(true)), Scalar::Bool))
    }

    pub(crate) fn all(&self, trees: &[Tree], env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let mut values = Vec::with_capacity(trees.len());
        for tree in trees {
            values.push(self.expression(tree, env)?);
        }
        Ok(values)
    }

    /// The values in a row expression, in which `t.*` stands for the columns of a FROM item.
    pub(crate) fn entries(&self, trees: &[Tree], env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let mut entries = Vec::with_capacity(trees.len());
        for tree in trees {
            match self.expanded(tree, env)? {
                Some(columns) => entries.extend(columns.into_iter().map(|column| column.value)),
                None => entries.push(self.expression(tree, env)?),
            }
        }
        Ok(entries)
    }

    /// `(a, b) < (c, d)`: column by column, the first difference decides.
    fn row_comparison(
        &self,
        left: &[Tree],
        op: &str,
        right: &[Tree],
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (left, right) = (self.entries(left, env)?, self.entries(right, env)?);
        if left.len() != right.len() {
            return Err(BindError::new(
                SqlState::SYNTAX_ERROR,
                "unequal number of entries in row expressions",
            ));
        }
        self.compare_rows(&left, op, &right)
    }

    pub(crate) fn compare_rows(
        &self,
        left: &[TypedExpr],
        op: &str,
        right: &[TypedExpr],
    ) -> Result<TypedExpr> {
        if left.is_empty() {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot compare rows of zero length",
            ));
        }
        let compare = |op: &str, at: usize| {
            let compared = self.operator(op, left[at].clone(), right[at].clone())?;
            if compared.ty != Scalar::Bool.into() {
                let message = format!(
                    "row comparison operator must yield type boolean, not type {}",
                    compared.ty.plain_name()
                );
                return Err(BindError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            Ok(compared)
        };
        let expr = match op {
            _ if left.len() == 1 => compare(op, 0)?.expr,
            "=" | "<>" => {
                let mut all = compare("=", 0)?.expr;
                for at in 1..left.len() {
                    all = all.and(compare("=", at)?.expr);
                }
                if op == "=" { all } else { Expr::Not(Box::new(all)) }
            }
            "<" | "<=" | ">" | ">=" | "~<~" | "~<=~" | "~>~" | "~>=~" => {
                let strict = &op.replace('=', "");
                let last = left.len() - 1;
                let mut expr = compare(op, last)?.expr;
                for at in (0..last).rev() {
                    expr = compare(strict, at)?.expr.or(compare("=", at)?.expr.and(expr));
                }
                expr
            }
            _ => {
                compare(op, 0)?;
                let message =
                    format!("could not determine interpretation of row comparison operator {op}");
                let report = common::error::Report::new(SqlState::FEATURE_NOT_SUPPORTED, message);
                return Err(report
                    .with_hint(
                        "Row comparison operators must be associated with btree operator families.",
                    )
                    .into());
            }
        };
        Ok(TypedExpr::new(expr, Scalar::Bool))
    }

    pub(crate) fn is_distinct(
        &self,
        left: &Tree,
        right: &Tree,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let op = if negated { "IS NOT DISTINCT FROM" } else { "IS DISTINCT FROM" };
        if let (Some(left), Some(right)) = (left.as_row(), right.as_row()) {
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
        let (left, right) = (self.entries(left, env)?, self.entries(right, env)?);
        if left.len() != right.len() {
            return Err(BindError::new(
                SqlState::SYNTAX_ERROR,
                "unequal number of entries in row expressions",
            ));
        }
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

    pub(crate) fn between(
        &self,
        value: &Tree,
        low: &Tree,
        high: &Tree,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if value.as_row().is_some() {
            let within = self
                .binary(value, &OperatorName::bare(">="), low, env)?
                .expr
                .and(self.binary(value, &OperatorName::bare("<="), high, env)?.expr);
            return Ok(TypedExpr::new(if negated { !within } else { within }, Scalar::Bool));
        }
        let cx = self.cx();
        let value = self.expression(value, env)?;
        let (low, high) = (self.expression(low, env)?, self.expression(high, env)?);
        let above = self.operator(if negated { "<" } else { ">=" }, value.clone(), low)?.expr;
        let (value, high) = (resolve::refreshed(&cx, value), resolve::refreshed(&cx, high));
        let below = self.operator(if negated { ">" } else { "<=" }, value, high)?.expr;
        let expr = if negated { above.or(below) } else { above.and(below) };
        Ok(TypedExpr::new(expr, Scalar::Bool))
    }

    pub(crate) fn in_list(
        &self,
        value: &Tree,
        list: &[Tree],
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let expr = match value.as_row() {
            Some(_) => {
                let equal = list
                    .iter()
                    .map(|item| Ok(self.binary(value, &OperatorName::bare("="), item, env)?.expr));
                balanced(equal.collect::<Result<_>>()?, Expr::or).unwrap_or_else(|| lit(false))
            }
            None => {
                let value = self.expression(value, env)?;
                let items = self.all(list, env)?;
                self.value_in_list(value, items)?
            }
        };
        let expr = if negated { Expr::Not(Box::new(expr)) } else { expr };
        Ok(TypedExpr::new(expr, Scalar::Bool))
    }

    fn value_in_list(&self, value: TypedExpr, items: Vec<TypedExpr>) -> Result<Expr> {
        let cx = self.cx();
        let (value, items) = self.decided_items(value, items)?;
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
        let is_user_defined =
            |run: &[TypedExpr]| self.is_made(&OperatorName::bare("="), value.ty, run[0].ty);
        if let Some(array) = resolve::as_array(&cx, value.ty, &items)
            && !items.chunk_by(|one, next| one.ty == next.ty).any(is_user_defined)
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
            compared.push(self.operator("=", value.clone(), item.clone())?.expr);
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

    /// Both sides of IN, what is open of the type that all have in common, if they have one.
    fn decided_items(
        &self,
        value: TypedExpr,
        items: Vec<TypedExpr>,
    ) -> Result<(TypedExpr, Vec<TypedExpr>)> {
        let cx = self.cx();
        let runs = items.chunk_by(|one, next| one.ty == next.ty && one.ty.alias == next.ty.alias);
        let all: Vec<TypedExpr> =
            std::iter::once(&value).chain(runs.map(|run| &run[0])).cloned().collect();
        let constants = items.iter().filter(|item| !item.expr.any_column_refs()).take(2).count();
        let common = resolve::common_type(&cx, &all, "IN")
            .ok()
            .filter(|_| constants > 1 && !all.iter().all(TypedExpr::is_unknown));
        let decided = |item: TypedExpr| match common {
            // Other numbers meet a real as doubles, and a character(n) may make one of a text, but
            // not in a list.
            Some(ty)
                if item.is_unknown()
                    || (ty.scalar == Scalar::Float4 || ty.scalar.category() == 'S')
                        && !item.expr.any_column_refs() =>
            {
                resolve::cast(&cx, item, ty.without_typmod(), CastContext::Implicit)
            }
            _ => Ok(item),
        };
        let items = items.into_iter().map(decided).collect::<Result<_, _>>()?;
        Ok((decided(resolve::refreshed(&cx, value))?, items))
    }

    /// LIKE, ILIKE and SIMILAR TO, which are operators.
    pub(crate) fn like(
        &self,
        (syntax, negated): (Pattern, bool),
        value: &Tree,
        pattern: &Tree,
        escape: Option<&Tree>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (value, mut pattern) = (self.expression(value, env)?, self.expression(pattern, env)?);
        let escape = escape.map(|escape| self.expression(escape, env)).transpose()?;
        let (symbol, function) = match syntax {
            Pattern::Like => ("~~", "like_escape"),
            Pattern::ILike => ("~~*", "like_escape"),
            Pattern::Similar => ("~", "similar_to_escape"),
        };
        if escape.is_some() || syntax == Pattern::Similar {
            pattern =
                self.call_of_grammar(function, [pattern].into_iter().chain(escape).collect())?;
        }
        self.operator(&format!("{}{symbol}", if negated { "!" } else { "" }), value, pattern)
    }

    /// `x op ANY (array or query)`, `x op ALL (…)`.
    pub(crate) fn any_all(
        &self,
        left: &Tree,
        name: &OperatorName,
        right: &Tree,
        all: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if let Kind::Subquery(query) = &right.kind {
            let left = self.row_entries(left, env)?;
            return self.quantified(left, &name.symbol, query, all, env);
        }
        let value = self.expression(left, env)?;
        let array = self.expression(right, env)?;
        if !self.is_made(name, value.ty, array.ty.element()) {
            match resolve::any_all(&self.cx(), value.clone(), &name.symbol, array.clone(), all) {
                Err(functions::error::FunctionError::Unsupported(_)) => {}
                direct => return Ok(direct?),
            }
        }
        self.over_elements(value, &name.symbol, array, all, env)
    }

    pub(crate) fn cast_to(
        &self,
        value: TypedExpr,
        ty: common::types::SqlType,
    ) -> Result<TypedExpr> {
        if let Some(oid) = self.constant_object(&value, ty)? {
            return Ok(oid);
        }
        Ok(resolve::cast(&self.cx(), value, ty, CastContext::Explicit)?)
    }

    /// `'orders'::regclass` of a constant is known while binding.
    fn constant_object(
        &self,
        value: &TypedExpr,
        ty: common::types::SqlType,
    ) -> Result<Option<TypedExpr>> {
        if ty.scalar != Scalar::Regclass
            || ty.is_array
            || !matches!(value.ty.scalar, Scalar::Unknown | Scalar::Text)
        {
            return Ok(None);
        }
        let Some(common::datum::Datum::Text(text)) = resolve::constant(&value.expr, value.ty)
        else {
            return Ok(None);
        };
        if text.parse::<u32>().is_ok() || text == "-" {
            return Ok(None);
        }
        let name = syntax::parse::parse_name(&text)?;
        let parts = name.parts();
        let found = match parts.as_slice() {
            [relation] => self
                .settings
                .relation_schemas()
                .find_map(|schema| self.view.relation_oid(schema, relation)),
            [schema, relation] => {
                self.view.relation_oid(self.settings.schema_meant(schema), relation)
            }
            [database, schema, relation] if **database == *self.settings.database => {
                self.view.relation_oid(self.settings.schema_meant(schema), relation)
            }
            [_, _, _] => return Err(self.foreign_name(&name, &parts)),
            _ => {
                let message = format!("improper relation name (too many dotted names): {text}");
                return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
            }
        };
        match found {
            Some(oid) => Ok(Some(resolve::literal(&common::datum::Datum::Oid(oid.0), ty))),
            None => Err(BindError::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{text}\" does not exist"),
            )),
        }
    }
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
