//! Rows: a FROM item as one value, and the columns that `t.*` and `(row).*` stand for.

use common::types::{Scalar, SqlType};
use syntax::ast::{Expr as Tree, Kind, ObjectName, Step};
use types::text::quoting::quote_ident;

use super::operators::{texts, unknown};
use super::{Form, Level, Writer, Written};
use crate::error::Result;
use crate::expr::rows::fields;

/// Between a FROM item's name and the type of its row.
const WHOLE_ROW: &str = ".*::";

/// A column of a select list or a row, with its name.
pub(super) struct Output {
    pub(super) value: Written,
    pub(super) name: String,
}

impl Writer<'_, '_> {
    /// The row of a FROM item, or the value of a function there that returns one.
    pub(super) fn whole_row(&self, level: &Level<'_>, at: usize, ty: SqlType) -> Written {
        let written = match level.env.scope.tables[at].is_value {
            true => Written::new(level.at(at, 0), ty, Form::Column),
            false => Written::new(
                format!("{}{WHOLE_ROW}{}", quote_ident(&level.items[at].name), self.type_name(ty)),
                ty,
                Form::WholeRow,
            ),
        };
        Written { has_columns: true, ..written }
    }

    /// `t.*` as one value.
    pub(super) fn row_of(
        &self,
        name: &ObjectName,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let ty = self.binder.row_of_item(name, level.env)?.ty;
        match level.item_named(name)? {
            Some((inside, at)) => Ok(self.whole_row(inside, at, ty)),
            None => self.expression(&column_of(name)?, level, indent),
        }
    }

    /// The columns of `t.*`, where `t` is a FROM item or a column.
    pub(super) fn columns_of(
        &self,
        name: &ObjectName,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Vec<Output>> {
        let Some((inside, at)) = level.item_named(name)? else {
            return self.fields_of(&column_of(name)?, level, indent);
        };
        let columns = inside.env.scope.tables[at].columns.iter().enumerate();
        Ok(columns
            .map(|(position, column)| Output::column(inside.at(at, position), column))
            .collect())
    }

    /// The columns of `(row).*`.
    pub(super) fn fields_of(
        &self,
        row: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Vec<Output>> {
        let written = self.expression(row, level, indent)?;
        let field = |(name, value): (String, functions::typed_expr::TypedExpr)| {
            let text = format!("({}).{}", written.text, quote_ident(&name));
            Output { value: Written::new(text, value.ty, Form::Plain).of([&written]), name }
        };
        Ok(fields(&self.binder.expression(row, level.env)?)?.into_iter().map(field).collect())
    }

    /// The columns that an expression stands for; `None` when it has no `.*`.
    pub(super) fn expanded(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Option<Vec<Output>>> {
        match &tree.kind {
            Kind::Star(name) if name.0.is_empty() => Ok(Some(level.all_columns())),
            Kind::Star(name) => self.columns_of(name, level, indent).map(Some),
            Kind::Indirection(root, steps) if let [steps @ .., Step::Star] = steps.as_slice() => {
                let columns = match (root.as_name(), steps) {
                    (Some(name), []) if self.binder.item_of(root, level.env)?.is_some() => {
                        self.columns_of(&name.clone().into(), level, indent)
                    }
                    (_, []) => self.fields_of(root, level, indent),
                    _ => self.fields_of(
                        &Kind::Indirection(root.clone(), steps.to_vec()).into(),
                        level,
                        indent,
                    ),
                };
                columns.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The entries of a row or of VALUES.
    pub(super) fn spread(
        &self,
        trees: &[Tree],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Vec<Written>> {
        let mut entries = Vec::with_capacity(trees.len());
        for tree in trees {
            match self.expanded(tree, level, indent)? {
                Some(columns) => entries.extend(columns.into_iter().map(|column| column.value)),
                None => entries.push(self.expression(tree, level, indent)?),
            }
        }
        Ok(entries)
    }

    /// `ROW(…)`
    pub(super) fn row_constructor(
        &self,
        trees: &[Tree],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        self.row(self.spread(trees, level, indent)?, None)
    }

    /// `ROW(…)` whose constants have the types of a row type's columns, or are texts.
    pub(super) fn row(&self, entries: Vec<Written>, ty: Option<SqlType>) -> Result<Written> {
        let mut types = ty
            .and_then(SqlType::row_definition)
            .into_iter()
            .flat_map(|row| row.visible().map(|(_, column)| column.ty));
        let typed = entries
            .iter()
            .map(|entry| self.decided(entry.clone(), types.next().unwrap_or(Scalar::Text.into())));
        let text = format!("ROW({})", texts(&typed.collect::<Result<Vec<_>>>()?));
        let row = Written::new(text, Scalar::Record, Form::Plain).of(&entries);
        Ok(Written { entries: Some(entries), ..row })
    }
}

impl Output {
    pub(super) fn column(text: String, column: &crate::context::scope::ScopeColumn) -> Self {
        Self {
            value: Written {
                has_columns: true,
                ..Written::new(text, column.value.ty, Form::Column)
            },
            name: column.name.clone(),
        }
    }
}

impl Written {
    /// As the argument of a function, where a row needs no cast to stay one value.
    pub(super) fn as_argument(&self) -> String {
        match self.text.rsplit_once(WHOLE_ROW).filter(|_| self.form == Form::WholeRow) {
            Some((item, _)) => format!("{item}.*"),
            None => self.text.clone(),
        }
    }
}

impl<'e> Level<'e> {
    /// The columns of `*`.
    fn all_columns(&self) -> Vec<Output> {
        let mut outputs = Vec::new();
        for (at, table) in self.env.scope.tables.iter().enumerate() {
            outputs.extend(table.joined.iter().map(|it| Output::column(self.merged(it), it)));
            let own = table.columns.iter().enumerate().filter(|(_, column)| !column.merged);
            outputs.extend(
                own.map(|(position, it)| Output::column(self.shortened(self.at(at, position)), it)),
            );
        }
        outputs
    }

    /// The FROM item of a name, in this query or in one around it.
    fn item_named(&self, name: &ObjectName) -> Result<Option<(&Level<'e>, usize)>> {
        let mut parts = name.parts();
        let (table, schema) = (parts.pop().unwrap_or_default(), parts.pop());
        let is_it = |found: &crate::context::scope::ScopeTable| {
            found.name == table && (schema.is_none() || found.schema == schema)
        };
        let mut levels = std::iter::successors(Some(self), |level| level.outer);
        Ok(levels.find_map(|level| Some((level, level.env.scope.tables.iter().position(is_it)?))))
    }
}

/// Earlier releases stored `(c).*` of a column as `c.*`.
fn column_of(name: &ObjectName) -> Result<Tree> {
    match name.parts().as_slice() {
        [column] => Ok(Tree::column([column])),
        _ => Err(unknown(&name.to_string())),
    }
}
