//! The items, columns, WITH queries and windows that a name may mean.

use std::sync::Arc;

use common::composites::RowType;
use common::error::Report;
use common::ids::attnum_of_reference;
use common::sqlstate::SqlState;
use syntax::ast;
use tree::{ColumnRef, Expr, Item, Kind, Window};

use crate::error::{BindError, Result, Unresolved};
use crate::schema::{RelationInfo, SYSTEM_COLUMNS};

/// An item that qualified names reach.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) item: Arc<Item>,
    /// The relation whose rows it has.
    pub(crate) relation: Option<Arc<RelationInfo>>,
    pub(crate) has_system_columns: bool,
    /// Bare names do not find its system columns.
    pub(crate) needs_name: bool,
    /// How many of its last columns `*` leaves out.
    pub(crate) hidden: usize,
    /// The type of its rows, if that has a name and is no relation's.
    pub(crate) row_type: Option<RowType>,
    /// It is a function of one column, which its name then means.
    pub(crate) is_value: bool,
}

/// The column at a position of an item.
#[derive(Clone)]
pub(crate) struct Visible(pub(crate) Arc<Item>, pub(crate) usize);

/// The items of one FROM clause.
#[derive(Clone, Default)]
pub(crate) struct Scope {
    pub(crate) entries: Vec<Entry>,
    /// What `*` stands for, and bare names find.
    pub(crate) star: Vec<Visible>,
}

/// A WITH query that is in scope.
#[derive(Clone)]
pub(crate) struct KnownCte {
    pub(crate) item: Arc<Item>,
    /// See [`Entry::hidden`].
    pub(crate) hidden: usize,
    /// It is a change without RETURNING.
    pub(crate) is_silent: bool,
}

/// One level of names, inside of others.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'e> {
    pub(crate) scope: &'e Scope,
    pub(crate) ctes: &'e [KnownCte],
    pub(crate) windows: &'e [(String, Window)],
    outer: Option<&'e Environment<'e>>,
}

/// Where a query stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// It may change rows, and so may its WITH queries.
    Statement,
    /// In the WITH clause of a statement: it may change rows.
    Part,
    Subquery,
    /// In a set operation or an INSERT, which decides the types that its columns leave open.
    Operand,
}

impl Entry {
    pub(crate) fn new(item: impl Into<Arc<Item>>) -> Self {
        Self {
            item: item.into(),
            relation: None,
            has_system_columns: false,
            needs_name: false,
            hidden: 0,
            row_type: None,
            is_value: false,
        }
    }

    /// The schema that may qualify its name.
    fn schema(&self) -> Option<&str> {
        self.relation.as_ref().filter(|_| self.item.aliases.is_none()).map(|it| &*it.schema)
    }

    /// What `item.*` stands for.
    pub(crate) fn star(&self) -> impl Iterator<Item = Visible> {
        (0..self.item.columns.len() - self.hidden).map(|at| Visible(Arc::clone(&self.item), at))
    }

    pub(crate) fn column(&self, name: &str) -> Result<Option<Expr>> {
        let found = (0..self.item.columns.len()).filter(|at| self.item.columns[*at].name == name);
        Ok(only(found, name)?.map(|at| self.item.value(at)).or_else(|| self.unlisted(name)))
    }

    /// A column that `*` leaves out, or one that a built-in statement names by its attnum.
    fn unlisted(&self, name: &str) -> Option<Expr> {
        let Item { id, columns, .. } = &*self.item;
        if let Some(attnum) = attnum_of_reference(name).filter(|_| self.relation.is_some()) {
            return columns.iter().position(|it| it.number == attnum).map(|at| self.item.value(at));
        }
        if let Some(at) =
            (columns.len() - self.hidden..columns.len()).find(|at| columns[*at].name == name)
        {
            return Some(self.item.value(at));
        }
        let (_, ty, number) =
            SYSTEM_COLUMNS.into_iter().find(|it| self.has_system_columns && it.0 == name)?;
        Some(Expr::new(Kind::Column(ColumnRef { item: *id, number }), ty))
    }
}

impl Visible {
    pub(crate) fn name(&self) -> &str {
        &self.0.columns[self.1].name
    }

    pub(crate) fn reference(&self) -> ColumnRef {
        self.0.reference(self.1)
    }

    pub(crate) fn value(&self) -> Expr {
        self.0.value(self.1)
    }
}

impl From<Entry> for Scope {
    fn from(entry: Entry) -> Self {
        Self { star: entry.star().collect(), entries: vec![entry] }
    }
}

impl Scope {
    /// An item whose columns only qualified names reach.
    pub(crate) fn qualified(entry: Entry) -> Self {
        Self { entries: vec![Entry { has_system_columns: false, ..entry }], star: Vec::new() }
    }

    /// The column of a bare name, but no system column.
    pub(crate) fn listed(&self, name: &str) -> Result<Option<&Visible>> {
        common::tasks::interrupt::ticks(self.star.len());
        only(self.star.iter().filter(|column| column.name() == name), name)
    }

    /// The column of a bare name.
    pub(crate) fn column(&self, name: &str) -> Result<Option<Expr>> {
        match self.listed(name)? {
            Some(column) => Ok(Some(column.value())),
            None => {
                let open = self.entries.iter().filter(|entry| !entry.needs_name);
                only(open.filter_map(|entry| entry.unlisted(name)), name)
            }
        }
    }

    /// The item of a name.
    pub(crate) fn entry(&self, schema: Option<&str>, name: &str) -> Result<Option<&Entry>> {
        let mut found = self.entries.iter().filter(|it| {
            it.item.name == name && !name.is_empty() && (schema.is_none() || it.schema() == schema)
        });
        let (first, None) = (found.next(), found.next()) else {
            let message = format!("table reference \"{name}\" is ambiguous");
            return Err(BindError::new(SqlState::AMBIGUOUS_ALIAS, message));
        };
        Ok(first)
    }

    /// Puts the items of another scope after these; the same name twice is 42712.
    pub(crate) fn append(&mut self, other: Self) -> Result<()> {
        for new in other.entries.iter().filter(|new| !new.item.name.is_empty()) {
            common::tasks::interrupt::ticks(self.entries.len());
            // Tables of two schemas may have one name.
            let is_same = |known: &Entry| {
                known.item.name == new.item.name
                    && known.schema().zip(new.schema()).is_none_or(|(one, other)| one == other)
            };
            if self.entries.iter().any(is_same) {
                let message = format!("table name \"{}\" specified more than once", new.item.name);
                return Err(BindError::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        self.entries.extend(other.entries);
        self.star.extend(other.star);
        Ok(())
    }
}

impl<'e> Environment<'e> {
    pub(crate) fn root(scope: &'e Scope) -> Self {
        Self { scope, ctes: &[], windows: &[], outer: None }
    }

    /// A level inside of this one.
    pub(crate) fn with(&'e self, scope: &'e Scope) -> Self {
        Self { outer: Some(self), ..Self::root(scope) }
    }

    /// A level with only these WITH queries.
    pub(crate) fn with_ctes(&'e self, ctes: &'e [KnownCte]) -> Self {
        static EMPTY: Scope = Scope { entries: Vec::new(), star: Vec::new() };
        Self { ctes, ..self.with(&EMPTY) }
    }

    /// The same level with named windows.
    pub(crate) fn with_windows(self, windows: &'e [(String, Window)]) -> Self {
        Self { windows, ..self }
    }

    /// This level and those around it, the nearest first.
    pub(crate) fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |level| level.outer)
    }

    /// The nearest column of a bare name.
    pub(crate) fn column(&self, name: &str) -> Result<Option<Expr>> {
        self.levels().find_map(|level| level.scope.column(name).transpose()).transpose()
    }

    /// The nearest item of a name.
    pub(crate) fn entry(&self, schema: Option<&str>, name: &str) -> Result<Option<&Entry>> {
        self.levels().find_map(|level| level.scope.entry(schema, name).transpose()).transpose()
    }

    pub(crate) fn cte(&self, name: &str) -> Option<&KnownCte> {
        self.levels().flat_map(|level| level.ctes).find(|cte| cte.item.name == name)
    }
}

/// 42702 if a column's name has several meanings.
fn only<T>(mut found: impl Iterator<Item = T>, name: &str) -> Result<Option<T>> {
    let (first, None) = (found.next(), found.next()) else {
        let message = format!("column reference \"{name}\" is ambiguous");
        return Err(BindError::new(SqlState::AMBIGUOUS_COLUMN, message));
    };
    Ok(first)
}

/// The item under an alias, if there is one.
pub(crate) fn aliased(item: Item, alias: Option<&ast::Alias>) -> Result<Item> {
    match alias {
        Some(alias) => renamed(item, alias, "table"),
        None => Ok(item),
    }
}

/// The same for what messages call `kind`.
pub(crate) fn renamed(mut item: Item, alias: &ast::Alias, kind: &str) -> Result<Item> {
    let (name, available, given) = (&alias.name.name, item.columns.len(), alias.columns.len());
    if given > available {
        let message = format!(
            "{kind} \"{name}\" has {available} columns available but {given} columns specified"
        );
        return Err(BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    item.columns.iter_mut().zip(&alias.columns).for_each(|(it, new)| it.name.clone_from(&new.name));
    Ok(Item { name: name.clone(), aliases: Some(given), ..item })
}

pub(crate) fn missing_from(table: &str) -> BindError {
    let message = format!("missing FROM-clause entry for table \"{table}\"");
    BindError::Unresolved(
        Report::new(SqlState::UNDEFINED_TABLE, message),
        Unresolved::Item(table.to_owned()),
    )
}
