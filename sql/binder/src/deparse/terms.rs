//! Columns, casts, CASE, arrays, subqueries.

use common::types::{Scalar, SqlType};
use functions::resolve;
use syntax::ast::{Case, Expr as Tree, Kind, Literal, ObjectName, Pattern, Query, Step};
use types::text::quoting::quote_ident;

use super::operators::{symbol, texts};
use super::{BY_ITSELF, Form, Level, Naming, QueryContext, Writer, Written};
use crate::context::scope::ScopeTable;
use crate::error::{BindError, Result};
use crate::expr::type_name::{NamedType, named_type};

/// How much further the parts of a subquery, and those of CASE, begin.
pub(super) const QUERY_INDENT: usize = 8;
const CASE_INDENT: usize = 4;

impl Writer<'_, '_> {
    /// An expression. `indent`: where a line begins that it needs.
    pub(super) fn expression(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        self.by_rule(tree, level, indent).or_else(|error| match tree.kind {
            // Their parts are not all operands.
            Kind::Column(_) | Kind::Indirection(..) => Err(error),
            _ => self.verbatim(tree, level, indent),
        })
    }

    fn by_rule(&self, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        let bound = || self.binder.expression(tree, level.env);
        let subquery = |prefix: &str, query: &Query| {
            let text = format!("{prefix}{}", self.subquery(query, level, indent)?);
            Ok(Written { has_columns: true, ..Written::new(text, bound()?.ty, Form::Subquery) })
        };
        match &tree.kind {
            Kind::Star(name) => self.row_of(name, level, indent),
            Kind::Literal(Literal::Null) => Ok(self.open(None)),
            Kind::Literal(Literal::String(text)) => Ok(self.open(Some(text.clone()))),
            Kind::Literal(_) => self.bound_constant(&bound()?).ok_or_else(|| unwritten(tree)),
            Kind::SessionValue(..) => Ok(Written::new(tree.to_string(), bound()?.ty, Form::Plain)),
            Kind::Column(name) => self.column(name, level),
            Kind::Binary(left, operator, right) => {
                self.binary(left, operator, right, level, indent)
            }
            Kind::And(operands) => self.logical(Form::And, operands, level, indent),
            Kind::Or(operands) => self.logical(Form::Or, operands, level, indent),
            Kind::Not(operand) => Ok(self.not(self.decided(part(operand)?, Scalar::Bool.into())?)),
            Kind::Prefix(operator, operand) => self.unary(operator, operand, level, indent),
            Kind::Call(call) => self.function(call, tree, level, indent),
            Kind::Special(special, arguments) => {
                self.special_call(*special, arguments, level, indent)
            }
            Kind::Cast(value, ty) => {
                let named = named_type(ty, &self.binder.settings)?;
                match &value.kind {
                    Kind::Array(elements) if named.ty.is_array && !value.is_enclosed() => {
                        self.array(elements, Some(named.ty), level, indent)
                    }
                    _ => self.cast(part(value)?, &named),
                }
            }
            Kind::Case(case) => self.case(case, level, indent),
            Kind::Subquery(query) => subquery("", query),
            Kind::ArrayQuery(query) => subquery("ARRAY", query),
            Kind::Exists(query) => {
                let text = format!("(EXISTS {})", self.subquery(query, level, indent)?);
                Ok(Written::new(text, Scalar::Bool, Form::Subquery))
            }
            Kind::InQuery { value, query, negated } => {
                let found = self.quantified(value, "IN", query, level, indent)?;
                Ok(if *negated { self.not(found) } else { found })
            }
            Kind::Array(elements) => self.array(elements, None, level, indent),
            Kind::Row { entries, .. } => self.row_constructor(entries, level, indent),
            Kind::Indirection(root, steps) => self.access(root, steps, bound()?.ty, level, indent),
            Kind::Collate(value, collation) => {
                let value = self.settled(part(value)?)?;
                let text =
                    format!("{} COLLATE {}", self.operand(&value), self.collation_name(collation)?);
                Ok(self.enclosed(text, value.ty, Form::Operator).of([&value]))
            }
            _ => self.predicate(tree, level, indent),
        }
    }

    fn predicate(&self, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        match &tree.kind {
            Kind::Is { value, test, negated } => {
                let words = format!("IS {}{}", if *negated { "NOT " } else { "" }, test.keyword());
                Ok(self.test(&self.settled(part(value)?)?, &words))
            }
            Kind::IsDistinct { left, right, negated } => {
                self.is_distinct(left, right, *negated, level, indent)
            }
            Kind::InList { value, list, negated } => {
                self.in_list(value, list, *negated, level, indent)
            }
            Kind::Between { value, low, high, negated, is_symmetric } => {
                let between =
                    |low, high| self.between(part(value)?, part(low)?, part(high)?, *negated);
                let mut parts = vec![between(low, high)?];
                parts.extend(is_symmetric.then(|| between(high, low)).transpose()?);
                Ok(self.all_or_any(if *negated { Form::And } else { Form::Or }, parts))
            }
            Kind::Like { syntax, value, pattern, escape, negated } => {
                let (symbol, function) = match syntax {
                    Pattern::Like => ("~~", "like_escape"),
                    Pattern::ILike => ("~~*", "like_escape"),
                    Pattern::Similar => ("~", "similar_to_escape"),
                };
                let pattern = match (part(pattern)?, escape.as_deref().map(part).transpose()?) {
                    (pattern, None) if *syntax != Pattern::Similar => pattern,
                    (pattern, escape) => {
                        self.call(function, [pattern].into_iter().chain(escape).collect())?
                    }
                };
                self.operator(
                    &format!("{}{symbol}", if *negated { "!" } else { "" }),
                    part(value)?,
                    pattern,
                )
            }
            Kind::Quantified { left, operator, right, all } => {
                self.any_or_all(left, symbol(operator)?, right, *all, level, indent)
            }
            _ => Err(unwritten(tree)),
        }
    }

    fn any_or_all(
        &self,
        left: &Tree,
        symbol: &str,
        right: &Tree,
        all: bool,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        match (&right.kind, symbol) {
            (Kind::Subquery(query), "=") if !all => {
                self.quantified(left, "IN", query, level, indent)
            }
            (Kind::Subquery(query), _) => self.quantified(
                left,
                &format!("{symbol} {}", if all { "ALL" } else { "ANY" }),
                query,
                level,
                indent,
            ),
            _ => self.any_all(
                self.expression(left, level, indent)?,
                symbol,
                self.expression(right, level, indent)?,
                all,
            ),
        }
    }

    fn quantified(
        &self,
        left: &Tree,
        words: &str,
        query: &Query,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let left = self.entries(left, level, indent)?;
        let columns = self.binder.query(query, Some(level.env), level.env.ctes)?.columns;
        let symbol = words.split(' ').next().filter(|word| *word != "IN").unwrap_or("=");
        let mut taken = Vec::with_capacity(left.len());
        for (value, column) in left.into_iter().zip(&columns) {
            let signature = resolve::operator_signature(
                &self.binder.cx(),
                symbol,
                &[value.ty, column.value.ty],
            );
            taken.push(self.taken_as(value, signature.and_then(|signature| signature.args[0]))?);
        }
        let shown = if let [only] = taken.as_slice() {
            only.text.clone()
        } else {
            format!("({})", texts(&taken))
        };
        let text = format!("({shown} {words} {})", self.subquery(query, level, indent)?);
        Ok(Written { has_columns: true, ..Written::new(text, Scalar::Bool, Form::Subquery) })
    }

    /// `( SELECT …)`
    pub(super) fn subquery(
        &self,
        query: &Query,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let around =
            QueryContext { level: Some(level), ctes: level.env.ctes, taken: level.names() };
        let base = if level.env.clause == BY_ITSELF { indent } else { indent + QUERY_INDENT };
        Ok(format!(
            "({})",
            self.query(query, &around, &Naming { names: None, is_visible: false }, base)?
        ))
    }

    fn column(&self, name: &ObjectName, level: &Level<'_>) -> Result<Written> {
        let tree = &Kind::Column(name.clone()).into();
        let bound = self.binder.expression(tree, level.env)?;
        let (last, before) = name.0.split_last().ok_or_else(|| unwritten(tree))?;
        let (table, name) = (before.last().map(|it| it.name.clone()), last.name.clone());
        let schema = before.iter().rev().nth(1).map(|it| it.name.clone());
        let mut around = Some(level);
        while let Some(inside) = around {
            if let Some(text) = inside.column(schema.as_deref(), table.as_deref(), &name) {
                let text = if std::ptr::eq(inside, level) { level.shortened(text) } else { text };
                return Ok(Written {
                    has_columns: true,
                    ..Written::new(text, bound.ty, Form::Column)
                });
            }
            if table.is_none()
                && let Some(at) = inside.env.scope.tables.iter().position(|t| t.name == name)
            {
                return Ok(self.whole_row(inside, at, bound.ty));
            }
            around = inside.outer;
        }
        Err(unwritten(tree))
    }

    /// What an operator or a function makes of an argument.
    pub(super) fn taken_as(&self, value: Written, ty: Option<SqlType>) -> Result<Written> {
        let Some(ty) = ty.filter(|_| self.shows_casts) else { return Ok(value) };
        if value.open.is_some() {
            return self.decided(value, ty);
        }
        if value.entries.is_some() && ty.row_definition().is_some() {
            return self.row_as(value, ty, &self.type_name(ty));
        }
        let is_same =
            value.ty.without_typmod() == ty.without_typmod() || ty == Scalar::Record.into();
        Ok(if is_same {
            value
        } else {
            self.cast_text(&value, &self.type_name(ty.without_typmod()), ty)
        })
    }

    fn cast(&self, value: Written, named: &NamedType) -> Result<Written> {
        let name = match &named.domain {
            Some(domain) => {
                let name = self.type_name(domain.value_type());
                if named.of_elements { format!("{name}[]") } else { name }
            }
            None => self.type_name(named.ty),
        };
        if value.open.is_some() {
            let decided = self.typed(value, named.ty)?;
            return Ok(if named.domain.is_some() {
                self.cast_text(&decided, &name, named.ty)
            } else {
                decided
            });
        }
        if value.ty == named.ty
            && value.ty.alias == named.ty.alias
            && named.domain.is_none()
            && self.shows_casts
        {
            return Ok(value);
        }
        // A whole row is printed with a cast to its type, which for an anonymous one is `record`.
        if value.form == Form::WholeRow
            && named.ty.scalar == Scalar::Record
            && value.ty.row_definition().is_some_and(|row| row.is_anonymous())
        {
            return Ok(value);
        }
        if value.entries.is_some() && named.ty.row_definition().is_some() {
            return self.row_as(value, named.ty, &name);
        }
        Ok(self.cast_text(&value, &name, named.ty))
    }

    /// `ROW(…)::name`; that of an anonymous type needs no cast.
    fn row_as(&self, row: Written, ty: SqlType, name: &str) -> Result<Written> {
        let row = self.typed(row, ty)?;
        let is_anonymous = ty.row_definition().is_some_and(|row| row.is_anonymous());
        Ok(Written {
            text: if is_anonymous { row.text.clone() } else { format!("{}::{name}", row.text) },
            ty,
            entries: None,
            ..row
        })
    }

    fn cast_text(&self, value: &Written, name: &str, ty: SqlType) -> Written {
        let text = match self.pretty {
            true => {
                // The type and its modifier are two steps.
                let steps = ty.typmod >= 0
                    && value.ty.without_typmod() != ty.without_typmod()
                    && self.operand(value) != value.text;
                let operand = self.operand(value);
                if steps { format!("({operand})") } else { operand }
            }
            false => format!("({})", value.text),
        };
        let is_text =
            |ty: SqlType| matches!(ty.scalar, Scalar::Text | Scalar::Varchar) && ty.typmod < 0;
        let form = if is_text(value.ty.without_typmod()) && is_text(ty) || value.ty.is_array {
            Form::Plain
        } else {
            Form::Cast
        };
        Written::new(format!("{text}::{name}"), ty, form).of([value])
    }

    fn case(&self, case: &Case, level: &Level<'_>, indent: usize) -> Result<Written> {
        let inner = indent + CASE_INDENT;
        let (operand, conditions, otherwise) =
            (case.operand.as_ref(), &case.branches, case.otherwise.as_ref());
        let operand = operand.map(|tree| self.expression(tree, level, inner)).transpose()?;
        let results = conditions.iter().map(|(_, result)| result).chain(otherwise);
        let results =
            results.map(|tree| self.expression(tree, level, inner)).collect::<Result<Vec<_>>>()?;
        // PostgreSQL looks at ELSE first when it chooses the type.
        let last = results.last().filter(|_| otherwise.is_some()).map(|result| result.ty);
        let ty = self
            .common_type(last.into_iter().chain(results.iter().map(|result| result.ty)))
            .unwrap_or(Scalar::Text.into());
        let results = results
            .into_iter()
            .map(|result| self.taken_as(result, Some(ty)))
            .collect::<Result<Vec<_>>>()?;
        let (start, when_start) =
            (Self::line(indent + QUERY_INDENT), Self::line(inner + QUERY_INDENT));
        let mut text = format!("{start}CASE");
        let mut parts: Vec<Written> = operand.iter().cloned().collect();
        if let Some(operand) = &operand {
            text.push_str(&format!(" {}", operand.text));
        }
        for ((when, _), result) in conditions.iter().zip(&results) {
            let condition = self.expression(when, level, inner)?;
            let condition = match &operand {
                Some(operand) => {
                    let signature = resolve::operator_signature(
                        &self.binder.cx(),
                        "=",
                        &[operand.ty, condition.ty],
                    );
                    self.taken_as(condition, signature.and_then(|signature| signature.args[1]))?
                }
                None => self.decided(condition, Scalar::Bool.into())?,
            };
            text.push_str(&format!("{when_start}WHEN {} THEN {}", condition.text, result.text));
            parts.push(condition);
        }
        let otherwise = match otherwise.and(results.last()) {
            Some(result) => result.text.clone(),
            None => format!("NULL::{}", self.type_name(ty.without_typmod())),
        };
        text.push_str(&format!("{when_start}ELSE {otherwise}{start}END"));
        Ok(Written::new(text, ty, Form::Plain).of(parts.iter().chain(&results)))
    }

    /// `ARRAY[…]`; when it is cast, each element is.
    fn array(
        &self,
        elements: &[Tree],
        cast: Option<SqlType>,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let element = |tree: &Tree| match &tree.kind {
            Kind::Array(inner) => self.array(inner, cast, level, indent),
            _ => self.expression(tree, level, indent),
        };
        let written = elements.iter().map(element).collect::<Result<Vec<_>>>()?;
        let is_nested = written.iter().any(|element| element.ty.is_array);
        let common = match cast {
            Some(ty) => Some(if is_nested { ty } else { ty.element() }),
            None => self.common_type(written.iter().map(|element| element.ty)),
        };
        let ty = common.ok_or_else(|| super::operators::unknown("ARRAY"))?;
        let written = written
            .into_iter()
            .map(|element| self.taken_as(element, Some(ty)))
            .collect::<Result<Vec<_>>>()?;
        let array = cast.unwrap_or(if ty.is_array { ty } else { SqlType::array_of(ty) });
        let mut text = format!("ARRAY[{}]", texts(&written));
        if written.is_empty()
            || cast.is_some()
                && (!self.shows_casts || array.typmod >= 0 || array.is_domain_over_arrays())
        {
            text.push_str(&format!("::{}", self.type_name(array)));
        }
        Ok(Written::new(text, array, Form::Plain).of(&written))
    }

    /// `a[1]`, `t.a[1]`, `(t.c).f`.
    fn access(
        &self,
        root: &Tree,
        steps: &[Step],
        ty: SqlType,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let (value, steps) = match (root.as_name(), steps) {
            // `(t).column` of a FROM item.
            (Some(item), [Step::Field(column), rest @ ..])
                if self.binder.item_of(root, level.env)?.is_some() =>
            {
                (self.column(&ObjectName(vec![item.clone(), column.clone()]), level)?, rest)
            }
            _ => (self.expression(root, level, indent)?, steps),
        };
        let index = if value.ty == Scalar::Jsonb.into() { Scalar::Text } else { Scalar::Int4 };
        let bound = |tree: &Tree| {
            Ok(self.decided(self.expression(tree, level, indent)?, index.into())?.text)
        };
        let optional = |tree: &Option<Box<Tree>>| -> Result<String> {
            tree.as_deref().map_or(Ok(String::new()), bound)
        };
        let (mut text, mut is_column) = (value.text.clone(), value.form == Form::Column);
        for step in steps {
            let subscript = match step {
                Step::Star => continue,
                Step::Field(field) => {
                    text = format!("({text}).{field}");
                    continue;
                }
                Step::Index(index) => bound(index)?,
                Step::Slice(low, high) => format!("{}:{}", optional(low)?, optional(high)?),
            };
            text = if is_column {
                format!("{text}[{subscript}]")
            } else {
                format!("({text})[{subscript}]")
            };
            is_column = true;
        }
        let form = if steps.is_empty() { Form::Column } else { Form::Plain };
        Ok(Written::new(text, ty, form).of([&value]))
    }
}

impl Level<'_> {
    /// The column of a name as it is written; `None` when there is none in this query.
    fn column(&self, schema: Option<&str>, table: Option<&str>, name: &str) -> Option<String> {
        let scope = self.env.scope;
        if table.is_none()
            && let Some(merged) =
                scope.tables.iter().flat_map(|item| &item.joined).find(|column| column.name == name)
        {
            return Some(self.merged(merged));
        }
        let is_named = |t: &ScopeTable| {
            table.is_none_or(|table| t.name == table)
                && (schema.is_none() || t.schema.as_deref() == schema)
        };
        let mut tables = scope.tables.iter().enumerate().filter(|(_, t)| is_named(t));
        let own = tables.clone().find_map(|(at, t)| {
            let position = t
                .columns
                .iter()
                .position(|column| column.name == name && (table.is_some() || !column.merged))?;
            Some(self.at(at, position))
        });
        own.or_else(|| {
            let (at, _) =
                tables.find(|(_, t)| t.system.iter().any(|column| column.name == name))?;
            Some(format!("{}.{name}", quote_ident(&self.items[at].name)))
        })
    }

    /// A column of a join with USING: that of the side that it comes from, or one of the join's
    /// own.
    pub(super) fn merged(&self, merged: &crate::context::scope::ScopeColumn) -> String {
        let position = self.env.scope.tables.iter().enumerate().find_map(|(item, table)| {
            Some((
                item,
                table.columns.iter().position(|column| column.value.expr == merged.value.expr)?,
            ))
        });
        position
            .map_or_else(|| quote_ident(&merged.name), |(item, position)| self.at(item, position))
    }

    pub(super) fn at(&self, item: usize, position: usize) -> String {
        let item = &self.items[item];
        let column = item.columns.get(position).map_or("", String::as_str);
        if item.name.is_empty() {
            column.to_owned()
        } else {
            format!("{}.{column}", quote_ident(&item.name))
        }
    }

    /// One of its columns, as its own expressions write it.
    pub(super) fn shortened(&self, column: String) -> String {
        let table = self
            .items
            .first()
            .filter(|_| self.is_bare)
            .map(|item| format!("{}.", quote_ident(&item.name)));
        table.and_then(|table| column.strip_prefix(&table).map(str::to_owned)).unwrap_or(column)
    }

    /// The names of items here and around.
    pub(super) fn names(&self) -> Vec<String> {
        self.taken.iter().chain(self.items.iter().map(|item| &item.name)).cloned().collect()
    }
}

pub(super) fn unwritten(tree: &Tree) -> BindError {
    BindError::unsupported(format!("writing {tree}"))
}
