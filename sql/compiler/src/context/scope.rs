//! Scopes: where the columns of a query's items are in its plan.

use binder::schema::{ROW_KEY, ROW_VERSION, RelationInfo, RelationKind, SYSTEM_COLUMNS, TABLE_OID};
use common::datum::Datum;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Item, ItemId};

use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::system_columns;
use crate::error::{CompileError, Result};

/// A column of an item.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub(crate) name: String,
    pub(crate) value: TypedExpr,
    /// What carries it in the plan.
    pub(crate) arrow: DataType,
    pub(crate) origin: Option<(Oid, i16)>,
}

/// A FROM item.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScopeTable {
    pub(crate) id: ItemId,
    pub(crate) name: String,
    pub(crate) columns: Vec<ScopeColumn>,
    /// Those of a relation's columns. Without them, columns are numbered in order.
    pub(crate) attnums: Vec<i16>,

    pub(crate) system: Vec<ScopeColumn>,
    /// Columns of the plan that those are computed of, as `tableoid` is, and the columns of a view
    /// that is changed through.
    pub(crate) beneath: Vec<(Column, DataType)>,
    /// Indexes of the primary key's columns, for grouping by it.
    pub(crate) primary_key: Vec<usize>,
    /// For a table: where its row is in the plan.
    pub(crate) row: Option<ScopeRow>,
    /// For a view or a join with an alias: the rows inside of it that a locking clause locks.
    pub(crate) inner_rows: Option<Vec<InnerRow>>,

    /// The item stands on the side of an outer join that may be missing.
    pub(crate) optional: bool,
    /// The item is a join, whose row has NULL fields where it is missing, and is not NULL itself.
    pub(crate) is_join: bool,
}

impl ScopeTable {
    /// An item with these columns.
    pub(crate) fn of(item: &Item, columns: Vec<ScopeColumn>) -> Self {
        Self { columns, ..Self::default() }.called(item)
    }

    /// The same rows as an item of a tree, whose names errors then use.
    pub(crate) fn called(mut self, item: &Item) -> Self {
        self.id = item.id;
        self.name.clone_from(&item.name);
        // An item of a stored query may have lost or gained columns.
        if self.attnums.is_empty()
            && item.columns.iter().zip(1..=i16::MAX).any(|(it, usual)| it.number != usual)
        {
            self.attnums = item.columns.iter().map(|it| it.number).collect();
        }
        for named in &item.columns {
            if let Some(column) =
                self.position(named.number).and_then(|at| self.columns.get_mut(at))
            {
                column.name.clone_from(&named.name);
            }
        }
        self
    }

    fn position(&self, number: i16) -> Option<usize> {
        let usual = usize::try_from(number - 1).ok()?;
        if self.attnums.is_empty() || self.attnums.get(usual) == Some(&number) {
            return Some(usual);
        }
        self.attnums.iter().position(|attnum| *attnum == number)
    }

    /// The column of a number.
    pub(crate) fn column(&self, number: i16) -> Result<&ScopeColumn> {
        match SYSTEM_COLUMNS.iter().find(|system| system.2 == number) {
            Some((name, ..)) => self.system_column(name).ok_or_else(|| {
                CompileError::unsupported(format!("the system column {name} in this place"))
            }),
            None => {
                self.position(number).and_then(|at| self.columns.get(at)).ok_or_else(dropped_column)
            }
        }
    }

    pub(crate) fn system_column(&self, name: &str) -> Option<&ScopeColumn> {
        self.system.iter().find(|column| column.name == name)
    }

    /// The rows of tables that a locking clause on this item locks.
    pub(crate) fn rows_to_lock(&self) -> Vec<InnerRow> {
        let own = self.row.iter().map(|row| {
            // Rows of a view are its table's, and want the privilege to change the view.
            let origin = self.columns.first().and_then(|column| column.origin);
            InnerRow {
                relation: row.relation,
                identity: row.identity(),
                changed: Some(origin.map_or(row.relation, |(relation, _)| relation)),
                is_optional: false,
            }
        });
        let all = own.chain(self.inner_rows.iter().flatten().cloned());
        all.map(|row| InnerRow { is_optional: row.is_optional || self.optional, ..row }).collect()
    }

    fn all_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.columns.iter().chain(&self.system)
    }

    /// Whether a column of a plan is one of the item's.
    pub(crate) fn has_column(&self, column: &Column) -> bool {
        self.all_columns().any(|own| own.value.expr.try_as_col() == Some(column))
            || self.beneath.iter().any(|(own, _)| own == column)
    }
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
        });
        Self { tables: vec![ScopeTable { columns: columns.collect(), ..ScopeTable::default() }] }
    }

    /// The item of an id.
    pub(crate) fn table(&self, id: ItemId) -> Option<&ScopeTable> {
        self.tables.iter().find(|table| table.id == id)
    }

    /// All columns, with the system columns.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.tables.iter().flat_map(ScopeTable::all_columns)
    }
}

/// A plan and the names that it gives.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) plan: Plan,
    pub(crate) scope: Scope,
}

/// The rows of a change as its rules see them. Unlike its own plan, they have every joined row, and
/// are those that the policies show, whether or not these let the change write them.
pub(crate) struct RuleRows {
    pub(crate) plan: Plan,
    /// The values of `old`, and then those of `new`, over that plan. The plan of an INSERT has the
    /// columns of `new` itself.
    pub(crate) outputs: Option<Vec<Output>>,
    /// The rows of FROM and WHERE, if these do not name the target. An action that names neither
    /// `old` nor `new` runs for them.
    pub(crate) without_target: Option<Plan>,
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

/// The row of a table inside of another FROM item.
#[derive(Clone, Debug)]
pub(crate) struct InnerRow {
    pub(crate) relation: Oid,
    pub(crate) identity: RowIdentity,
    /// The relation that the role must be allowed to change, unless that has been noted.
    pub(crate) changed: Option<Oid>,
    /// An outer join inside of the item may leave it out.
    pub(crate) is_optional: bool,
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
        table.attnums = attnums(info);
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
/// statements look: these are compiled a second time.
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

/// [`ScopeTable::attnums`] of a relation. The shape of a view has the numbers of its table.
pub(crate) fn attnums(info: &RelationInfo) -> Vec<i16> {
    info.columns.iter().filter(|_| info.kind != RelationKind::View).map(|it| it.attnum).collect()
}

/// [`row_scope`] as an item.
pub(crate) fn row_table(qualifier: &str, item: &Item, info: &RelationInfo) -> ScopeTable {
    row_scope(qualifier, "", info).tables.remove(0).called(item)
}

impl From<ScopeTable> for Scope {
    fn from(table: ScopeTable) -> Self {
        Self { tables: vec![table] }
    }
}

/// An earlier release let a field of a composite type be dropped while a view used it.
pub(crate) fn dropped_column() -> CompileError {
    CompileError::new(
        SqlState::UNDEFINED_COLUMN,
        "a column that a stored definition uses has been dropped",
    )
}
