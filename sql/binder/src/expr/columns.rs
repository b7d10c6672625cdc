//! Columns, whole rows, `*`, fields and subscripts.

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve;
use syntax::ast::{self, Ident, ObjectName};
use tree::{Call, Expr, Function, Kind, Output, Subscript};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::schema::ViewUse;
use crate::scope::{Entry, Environment, Visible, missing_from};
use crate::typing::{of_type, record_of, stand_in};

impl Binder<'_> {
    /// What a name means in an expression.
    pub(crate) fn column(&self, parts: &[Ident], env: &Environment<'_>) -> Result<Expr> {
        let dotted = || ObjectName(parts.to_vec()).dotted();
        let (schema, table, column) = match parts {
            [only] => return self.bare_name(only, env),
            [table, column] => (None, table, column),
            [database, _, _, _] if *database.name != *self.settings.database => {
                let message =
                    format!("cross-database references are not implemented: {}", dotted());
                return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            [schema, table, column] | [_, schema, table, column] => {
                (Some(&*schema.name), table, column)
            }
            _ => return Err(too_many_parts(&dotted())),
        };
        let entry = env.entry(schema, &table.name)?;
        let found = entry.map_or(Ok(None), |entry| entry.column(&column.name))?;
        if let Some(value) = self.or_variable(found, parts)? {
            return Ok(value);
        }
        let entry = entry.ok_or_else(|| self.missing_item(&table.name, env))?;
        self.function_of_row(self.whole_row(entry), column)?
            .ok_or_else(|| self.missing_column(Some(&table.name), &column.name, env))
    }

    fn bare_name(&self, ident: &Ident, env: &Environment<'_>) -> Result<Expr> {
        let name = &ident.name;
        if let Some(value) = self.or_variable(env.column(name)?, std::slice::from_ref(ident))? {
            return Ok(value);
        }
        // It is no keyword to the parser, so that it stays usable as a name.
        if name == "system_user" {
            return Ok(
                Call::new(Function::Keyword("system_user"), Vec::new()).returning(Scalar::Text)
            );
        }
        let row = env.entry(None, name)?.map(|entry| self.whole_row(entry));
        row.ok_or_else(|| self.missing_column(None, name, env))
    }

    /// The row of an item, or the value of a function that returns one.
    fn whole_row(&self, entry: &Entry) -> Expr {
        if entry.is_value {
            return entry.item.value(0);
        }
        let ty =
            match entry.row_type.or_else(|| entry.relation.as_ref().map(|it| self.row_type(it))) {
                Some(row) => Scalar::Row(row).into(),
                None => record_of(entry.star().map(|it| (it.name().to_owned(), it.value().ty))),
            };
        Expr::new(Kind::WholeRow(entry.item.id), ty)
    }

    /// `t.*` as one value.
    pub(super) fn starred_row(&self, name: &ObjectName, env: &Environment<'_>) -> Result<Expr> {
        match env.entry(None, name.last())? {
            Some(entry) => Ok(self.whole_row(entry)),
            None => self.starred_value(name, env)?.ok_or_else(|| missing_from(name.last())),
        }
    }

    /// What stands before `.*` if it is no item: a column, for which earlier releases stored
    /// `(c).*` as `c.*`, or a variable.
    fn starred_value(&self, name: &ObjectName, env: &Environment<'_>) -> Result<Option<Expr>> {
        self.or_variable(name.single().map_or(Ok(None), |only| env.column(&only.name))?, &name.0)
    }

    /// The values of a list, in which `t.*` stands for several.
    pub(crate) fn entries(&self, list: &[ast::Expr], env: &Environment<'_>) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(list.len());
        for expr in list {
            match self.expanded(expr, env)? {
                Some(columns) => values.extend(columns.into_iter().map(|column| column.value)),
                None => values.push(self.expression(expr, env)?),
            }
        }
        Ok(values)
    }

    /// The columns that `*`, `t.*` or `(row).*` stands for; `None` for any other expression.
    pub(crate) fn expanded(
        &self,
        expr: &ast::Expr,
        env: &Environment<'_>,
    ) -> Result<Option<Vec<Output>>> {
        let columns = match &expr.kind {
            ast::Kind::Star(name) => self.star(name, env),
            ast::Kind::Indirection(root, steps) if expr.is_star() => {
                match item_name(root, env)?.filter(|_| steps.len() == 1) {
                    Some(name) => self.star(&name.clone().into(), env),
                    None => self.access(root, steps, env).and_then(|row| self.all_fields(&row)),
                }
            }
            _ => return Ok(None),
        };
        let mut columns = columns.map_err(|error| error.at(expr.span))?;
        columns.iter_mut().for_each(|it| (it.value.span, it.value.focus) = (expr.span, expr.span));
        Ok(Some(columns))
    }

    fn star(&self, name: &ObjectName, env: &Environment<'_>) -> Result<Vec<Output>> {
        let output = |it: &Visible| Output { name: it.name().to_owned(), value: it.value() };
        let (schema, table) = match name.0.as_slice() {
            [] if env.scope.entries.is_empty() => {
                return Err(BindError::syntax("SELECT * with no tables specified is not valid"));
            }
            [] => return Ok(env.scope.star.iter().map(output).collect()),
            [_, _, _, _, ..] => return Err(too_many_parts(&format!("{}.*", name.dotted()))),
            [qualifiers @ .., table] => (qualifiers.last().map(|it| &*it.name), &table.name),
        };
        let is_column = schema.is_none()
            && env.scope.entry(None, table)?.is_none()
            && env.scope.column(table)?.is_some();
        match env.entry(schema, table)?.filter(|_| !is_column) {
            Some(entry) => Ok(entry.star().map(|column| output(&column)).collect()),
            None => self.all_fields(
                &self.starred_value(name, env)?.ok_or_else(|| self.missing_item(table, env))?,
            ),
        }
    }

    /// The fields of a row type, with their positions. In a stored query, a relation's row has
    /// those that it had when the query was made.
    fn fields(&self, ty: SqlType) -> Option<Vec<(&str, usize, SqlType)>> {
        let row = ty.row_definition()?;
        let is_its = |used: &&ViewUse| {
            self.settings.types.of_relation(used.relation).is_some_and(|it| it.oid == row.oid)
        };
        let Some(used) = self.uses.into_iter().flatten().find(is_its) else {
            return Some(row.visible().map(|(at, field)| (&*field.name, at, field.ty)).collect());
        };
        let fields = used.columns.iter().filter_map(|(attnum, name)| {
            let at = usize::try_from(attnum - 1).ok()?;
            Some((&**name, at, row.attributes.get(at).filter(|field| !field.dropped)?.ty))
        });
        Some(fields.collect())
    }

    /// `(row).name`. It takes the row if there is such a field.
    pub(super) fn field(&self, row: &mut Expr, name: &str) -> Option<Expr> {
        let (_, at, ty) = self.fields(row.ty)?.into_iter().find(|field| field.0 == name)?;
        Some(Expr::new(Kind::Field(Box::new(row.take()), at), ty))
    }

    /// `(row).*`.
    fn all_fields(&self, row: &Expr) -> Result<Vec<Output>> {
        let fields = self.fields(row.ty).ok_or_else(|| {
            let message = match row.ty.scalar {
                Scalar::Record => "record type has not been registered".to_owned(),
                _ => format!("type {} is not composite", row.ty.plain_name()),
            };
            BindError::new(SqlState::WRONG_OBJECT_TYPE, message)
        })?;
        let output = |(name, at, ty): (&str, _, SqlType)| {
            let value = Expr::new(Kind::Field(Box::new(self.repeated(row)?), at), ty);
            Ok(Output { name: name.to_owned(), value })
        };
        fields.into_iter().map(output).collect()
    }

    /// `a[1]`, `(t.c).f`. With `.*` at its end, it is the row as one value.
    pub(super) fn access(
        &self,
        root: &ast::Expr,
        steps: &[ast::Step],
        env: &Environment<'_>,
    ) -> Result<Expr> {
        // `(t).column` of an item is `t.column`.
        let (mut value, steps) = match (item_name(root, env)?, steps) {
            (Some(item), [ast::Step::Field(column), rest @ ..]) => {
                (self.column(&[item.clone(), column.clone()], env)?, rest)
            }
            _ => (self.expression(root, env)?, steps),
        };
        for run in runs_of(steps) {
            value = match run {
                [ast::Step::Star] => value,
                [ast::Step::Field(name)] => match (value.ty, self.field(&mut value, &name.name)) {
                    (_, Some(field)) => field,
                    (ty, None) => self
                        .function_of_row(value, name)?
                        .ok_or_else(|| no_field(ty, &name.name))?,
                },
                _ => {
                    let (subscripts, ty) = self.subscripts(value.ty, run, env)?;
                    Expr::new(Kind::Subscripts(Box::new(value), subscripts), ty)
                }
            };
        }
        Ok(value)
    }

    /// The subscripts of a value of a type, and the type of what they select.
    pub(crate) fn subscripts(
        &self,
        of: SqlType,
        steps: &[ast::Step],
        env: &Environment<'_>,
    ) -> Result<(Vec<Subscript>, SqlType)> {
        let has_keys = !of.is_array && matches!(of.scalar, Scalar::Jsonb | Scalar::Hstore);
        let index = |expr: &ast::Expr| {
            let mut value = self.expression(expr, env)?;
            self.decide(&mut value, if has_keys { Scalar::Text } else { Scalar::Int4 }.into())
                .map(|()| value)
        };
        let mut subscripts = Vec::with_capacity(steps.len());
        for step in steps {
            subscripts.push(match step {
                ast::Step::Index(at) => Subscript::Index(index(at)?),
                ast::Step::Slice(low, high) => {
                    let [low, high] = [low, high].map(|it| it.as_deref().map(index).transpose());
                    Subscript::Slice(low?, high?)
                }
                ast::Step::Field(_) | ast::Step::Star => continue,
            });
        }
        let ty = resolve::subscript(&self.cx(), of_type(of), subscript_stand_ins(&subscripts))?.ty;
        Ok((subscripts, ty))
    }
}

pub(crate) fn subscript_stand_ins(subscripts: &[Subscript]) -> Vec<resolve::Subscript> {
    let one = |subscript: &Subscript| match subscript {
        Subscript::Index(at) => resolve::Subscript::Index(stand_in(at)),
        Subscript::Slice(low, high) => {
            resolve::Subscript::Slice(low.as_ref().map(stand_in), high.as_ref().map(stand_in))
        }
    };
    subscripts.iter().map(one).collect()
}

/// Each field by itself, and adjacent subscripts together.
pub(crate) fn runs_of(steps: &[ast::Step]) -> impl Iterator<Item = &[ast::Step]> {
    let is_subscript =
        |step: &ast::Step| matches!(step, ast::Step::Index(_) | ast::Step::Slice(..));
    steps.chunk_by(move |one, next| is_subscript(one) && is_subscript(next))
}

/// The name, if it is that of an item of this query and of no column.
fn item_name<'t>(expr: &'t ast::Expr, env: &Environment<'_>) -> Result<Option<&'t Ident>> {
    match expr.as_name().filter(|it| env.scope.column(&it.name).ok().flatten().is_none()) {
        Some(ident) => Ok(env.scope.entry(None, &ident.name)?.map(|_| ident)),
        None => Ok(None),
    }
}

fn too_many_parts(name: &str) -> BindError {
    BindError::syntax(format!("improper qualified name (too many dotted names): {name}"))
}

fn no_field(ty: SqlType, name: &str) -> BindError {
    let shown = ty.plain_name();
    let message = match ty.row_definition() {
        Some(row) if !row.is_anonymous() => {
            format!("column \"{name}\" not found in data type {shown}")
        }
        None if ty != Scalar::Record.into() => {
            let message = format!(
                "column notation .{name} applied to type {shown}, which is not a composite type"
            );
            return BindError::new(SqlState::WRONG_OBJECT_TYPE, message);
        }
        _ => format!("could not identify column \"{name}\" in record data type"),
    };
    BindError::new(SqlState::UNDEFINED_COLUMN, message)
}
