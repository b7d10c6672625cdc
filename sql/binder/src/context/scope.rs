//! Scopes: the names that a query's expressions may use.

use common::composites::RowType;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::Alias;

use crate::context::system_columns;
use crate::error::{BindError, Result, Unresolved};
use crate::schema::{ROW_KEY, ROW_VERSION, RelationInfo, RelationKind, TABLE_OID};

/// What a column is called that its relation got after the view that reads it was created: only the
/// whole row has it.
pub(crate) const ADDED_LATER: &str = "\u{1}added later";

/// A column that a name may mean.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub(crate) name: String,
    pub(crate) value: TypedExpr,
    /// What carries it in the plan.
    pub(crate) arrow: DataType,
    pub(crate) origin: Option<(Oid, i16)>,
    /// JOIN … USING merged it into another: only its qualified name is left.
    pub(crate) merged: bool,
}

/// A FROM item.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScopeTable {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
    pub(crate) columns: Vec<ScopeColumn>,
    /// Columns that USING made in the joins that begin with this item: they stand before its own in
    /// a `*`.
    pub(crate) joined: Vec<ScopeColumn>,
    /// System columns: in no `*`, and hidden by a column of the name.
    pub(crate) system: Vec<ScopeColumn>,
    /// Columns of the plan that those are computed of, as `tableoid` is, and the columns of a view
    /// that is changed through.
    pub(crate) beneath: Vec<(Column, DataType)>,
    /// Indexes of the primary key's columns, for grouping by it.
    pub(crate) primary_key: Vec<usize>,
    /// For a table: where its row is in the plan.
    pub(crate) row: Option<ScopeRow>,
    /// A function that answers one value a row: the item's name means that value.
    pub(crate) is_value: bool,
    /// The type of the item's rows, if it has a name.
    pub(crate) row_type: Option<RowType>,
    /// The item stands on the side of an outer join that may be missing.
    pub(crate) optional: bool,
}

impl ScopeTable {
    fn all_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.joined.iter().chain(&self.columns).chain(&self.system)
    }

    /// The columns of the item's whole row.
    pub(crate) fn row_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.columns.iter().chain(self.system.iter().filter(|column| column.name == ADDED_LATER))
    }

    /// Whether a column of a plan is one of the item's.
    pub(crate) fn has_column(&self, column: &Column) -> bool {
        self.all_columns().any(|own| own.value.expr.try_as_col() == Some(column))
            || self.beneath.iter().any(|(own, _)| own == column)
    }

    /// The column of a name after the item's; `None` when there is none, 42702 when there are
    /// several.
    pub(crate) fn column(&self, name: &str) -> Result<Option<&ScopeColumn>> {
        let mut found = self.columns.iter().filter(|c| c.name == name);
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(ambiguous(name)),
            (None, None) => Ok(self.system.iter().find(|c| c.name == name)),
            (first, None) => Ok(first),
        }
    }
}

fn ambiguous(name: &str) -> BindError {
    BindError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
}

/// All FROM items of one query, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) tables: Vec<ScopeTable>,
}

impl Scope {
    /// The columns of one row, as `<qualifier>.<i>`, without a table name in SQL.
    pub(crate) fn of_row(qualifier: &str, columns: &[NamedColumn]) -> Self {
        let columns = columns.iter().enumerate().map(|(at, (name, ty, collation))| ScopeColumn {
            name: name.clone(),
            value: TypedExpr::new(
                Expr::Column(Column::new(Some(TableReference::bare(qualifier)), at.to_string())),
                *ty,
            )
            .collated(
                collation.map_or_else(Default::default, functions::collation::Derivation::Implicit),
            ),
            arrow: ty.arrow(),
            origin: None,
            merged: false,
        });
        Self { tables: vec![ScopeTable { columns: columns.collect(), ..ScopeTable::default() }] }
    }

    /// The column of a bare name; `None` when there is none, 42702 when there are several.
    pub(crate) fn column(&self, name: &str) -> Result<Option<&ScopeColumn>> {
        let mut found = self.star().filter(|c| c.name == name).peekable();
        let mut system = self.tables.iter().flat_map(|t| &t.system).filter(|c| c.name == name);
        let (first, second) = if found.peek().is_some() {
            (found.next(), found.next())
        } else {
            (system.next(), system.next())
        };
        if second.is_some() { Err(ambiguous(name)) } else { Ok(first) }
    }

    /// The FROM item of a name.
    pub(crate) fn table(&self, schema: Option<&str>, name: &str) -> Result<Option<&ScopeTable>> {
        let matches = |t: &&ScopeTable| {
            t.name == name
                && !t.name.is_empty()
                && (schema.is_none() || t.schema.as_deref() == schema)
        };
        let mut found = self.tables.iter().filter(matches);
        let first = found.next();
        if found.next().is_some() {
            return Err(BindError::new(
                SqlState::AMBIGUOUS_ALIAS,
                format!("table reference \"{name}\" is ambiguous"),
            ));
        }
        Ok(first)
    }

    /// All columns, also those that only a qualified name reaches.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.tables.iter().flat_map(ScopeTable::all_columns)
    }

    /// What an unqualified `*` stands for.
    pub(crate) fn star(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.tables.iter().flat_map(|t| t.joined.iter().chain(&t.columns)).filter(|c| !c.merged)
    }

    /// Puts the items of another scope after these; the same name twice is 42712.
    pub(crate) fn append(&mut self, other: Self) -> Result<()> {
        for table in &other.tables {
            // Tables of two schemas may have one name.
            let is_other = |t: &ScopeTable| {
                t.schema.is_some() && table.schema.is_some() && t.schema != table.schema
            };
            let same = |t: &ScopeTable| !t.name.is_empty() && t.name == table.name && !is_other(t);
            if self.tables.iter().any(same) {
                let message = format!("table name \"{}\" specified more than once", table.name);
                return Err(BindError::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        self.tables.extend(other.tables);
        Ok(())
    }
}

pub(crate) fn missing_from(table: &str) -> BindError {
    let message = format!("missing FROM-clause entry for table \"{table}\"");
    BindError::Unresolved(
        Report::new(SqlState::UNDEFINED_TABLE, message),
        Unresolved::Item(table.to_owned()),
    )
}

/// A plan and the names that it gives.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) plan: LogicalPlan,
    pub(crate) scope: Scope,
}

pub(crate) fn rename_scope(table: &mut ScopeTable, alias: &Alias) -> Result<()> {
    if alias.columns.len() > table.columns.len() {
        return Err(too_many_aliases(alias, table.columns.len()));
    }
    for (column, new) in table.columns.iter_mut().zip(&alias.columns) {
        column.name.clone_from(&new.name);
    }
    Ok(())
}

fn too_many_aliases(alias: &Alias, available: usize) -> BindError {
    let message = format!(
        "table \"{}\" has {available} columns available but {} columns specified",
        alias.name.name.clone(),
        alias.columns.len()
    );
    BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
}

/// Where a table's row is in a plan, for a FROM item that is a table.
#[derive(Clone, Debug)]
pub(crate) struct ScopeRow {
    pub(crate) reference: TableReference,
    pub(crate) relation: Oid,
    /// Whether rows of tables that inherit from it may be among them.
    pub(crate) has_descendants: bool,
}

impl ScopeRow {
    /// Key, version and table of the row.
    pub(crate) fn identity(&self) -> RowIdentity {
        let hidden = |name: &str, ty: Scalar| {
            TypedExpr::new(Expr::Column(Column::new(Some(self.reference.clone()), name)), ty)
        };
        let table = match self.has_descendants {
            true => hidden(TABLE_OID, Scalar::Oid),
            false => resolve::literal(&Datum::Oid(self.relation.0), Scalar::Oid.into()),
        };
        [hidden(ROW_KEY, Scalar::Bytea), hidden(ROW_VERSION, Scalar::Int8), table]
    }
}

/// The row's identity: key, version, and the oid of its table, which may be one that
/// inherits from the target.
pub(crate) type RowIdentity = [TypedExpr; 3];

/// The columns of a table as `<qualifier>.<i>`, under a name of SQL.
pub(crate) fn row_scope(qualifier: &str, name: &str, info: &RelationInfo) -> Scope {
    let columns: Vec<_> =
        info.columns.iter().map(|c| (c.name.clone(), c.ty, c.collation)).collect();
    let mut scope = Scope::of_row(qualifier, &columns);
    for table in &mut scope.tables {
        name.clone_into(&mut table.name);
        table.schema = Some(info.schema.clone());
        for ((column, of), position) in table.columns.iter_mut().zip(&info.columns).zip(1..) {
            // The shape of a view that is changed through has the numbers of the table's columns.
            column.origin = Some((
                info.oid,
                if info.kind == RelationKind::View { position } else { of.attnum },
            ));
        }
        if info.kind == RelationKind::Table {
            table.system.extend([
                system_columns::constant(TABLE_OID, info.oid.0),
                system_columns::constant(system_columns::XMAX, 0),
            ]);
        }
    }
    scope
}

/// Whether outer joins distinguish a missing row from a row of NULLs. That takes a column, and few
/// statements look: these are bound a second time.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum MissingRows {
    #[default]
    Unmarked,
    Wanted,
    Marked,
}

/// A column that an expression by itself may name: its name, its type, and its collation if that is
/// not the database's.
pub type NamedColumn = (String, SqlType, Option<common::collations::Collation>);
