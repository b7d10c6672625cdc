//! The relations of a catalog state as PostgreSQL would list them.
//!
//! A table's own key is an index to PostgreSQL and none here: it is listed as one, under the name
//! and the oid of its constraint.

use catalog::objects::{
    Column, Enforcement, Generated, Index, IndexColumn, IndexState, Sequence, Table,
    UniqueConstraint, View,
};
use catalog::state::CatalogState;
use common::collations::Collation;
use common::composites::{relation_of_row_type, row_type_oids};
use common::definitions::Stored;
use common::ids::{Oid, RelationId};
use common::types::{Scalar, SqlType};
use common::user_types::UserType;

use super::definitions::{self, SystemRelation};
use crate::counterparts::Counterparts;
use crate::storage_parameters::shown;

/// A table's own key is a constraint and an index with one oid. The constraint's comment is stored
/// as that of this column.
pub const KEY_CONSTRAINT: i16 = -1;

/// An index, or a table's own key.
#[derive(Clone)]
pub struct ListedIndex<'a> {
    pub oid: Oid,
    pub name: &'a str,
    pub schema: Oid,
    pub table: &'a Table,
    pub columns: Vec<IndexColumn>,
    pub include: &'a [i16],
    pub unique: bool,
    pub ready: bool,
    pub constraint: Option<&'a UniqueConstraint>,
    /// Its own key space; none for a table's key.
    pub storage: Option<RelationId>,
    /// None for a table's key.
    pub index: Option<&'a Index>,
}

impl ListedIndex<'_> {
    /// Whether it enforces the primary key.
    pub fn is_primary(&self) -> bool {
        self.constraint.is_some_and(|c| c.is_primary)
    }

    /// Name and type of each column: the indexed, then the included ones.
    pub fn named_columns(&self) -> impl Iterator<Item = (String, SqlType)> + '_ {
        let of_table =
            |attnum: i16| self.table.column(attnum).map(|column| (column.name.clone(), column.ty));
        let indexed = self.columns.iter().filter_map(move |column| match &column.expression {
            Some(expression) => Some((expression.name.clone(), expression.ty)),
            None => of_table(column.attnum),
        });
        indexed.chain(self.include.iter().filter_map(move |attnum| of_table(*attnum)))
    }

    /// Its storage parameters.
    pub fn parameters(&self, state: &CatalogState) -> Vec<(String, String)> {
        self.index.map(|index| shown::of_index(state, self.table, index)).unwrap_or_default()
    }

    /// Whether NULLs are equal in it.
    pub fn nulls_not_distinct(&self) -> bool {
        self.index.is_some_and(|index| index.nulls_not_distinct)
    }

    /// The access method, as it was named.
    pub fn method(&self) -> &str {
        self.index.and_then(|index| index.method.as_deref()).unwrap_or("btree")
    }

    /// The attnums of all columns: the indexed, then the included ones.
    pub fn attnums(&self) -> impl Iterator<Item = i16> + '_ {
        self.columns.iter().map(|c| c.attnum).chain(self.include.iter().copied())
    }
}

/// A row of pg_class.
pub enum Listed<'a> {
    Table(&'a Table),
    Index(ListedIndex<'a>),
    Sequence(&'a Sequence),
    View(&'a View),
    /// A type of rows, with the oid that it has here.
    Composite(&'a UserType, Oid),
    System(&'static SystemRelation),
}

impl Listed<'_> {
    /// What messages call it.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Table(table) if table.materialized.is_some() => "materialized view",
            Self::Index(_) => "index",
            Self::Sequence(_) => "sequence",
            Self::Composite(..) => "composite type",
            listed if listed.is_view() => "view",
            _ => "table",
        }
    }

    /// Whether it is a view, user-defined or built-in.
    pub fn is_view(&self) -> bool {
        match self {
            Self::View(_) => true,
            Self::System(relation) => relation.is_view,
            Self::Table(_) | Self::Index(_) | Self::Sequence(_) | Self::Composite(..) => false,
        }
    }

    /// Its oid in `pg_class`.
    pub fn oid(&self) -> Oid {
        match self {
            Self::Table(table) => table.oid,
            Self::Index(index) => index.oid,
            Self::Sequence(sequence) => sequence.oid,
            Self::View(view) => view.oid,
            Self::Composite(_, oid) => *oid,
            Self::System(relation) => relation.oid,
        }
    }

    /// Its name, without the schema.
    pub fn name(&self) -> &str {
        match self {
            Self::Table(table) => &table.name,
            Self::Index(index) => index.name,
            Self::Sequence(sequence) => &sequence.name,
            Self::View(view) => &view.name,
            Self::Composite(ty, _) => &ty.name,
            Self::System(relation) => relation.name,
        }
    }

    /// The oid of its schema.
    pub fn schema(&self) -> Oid {
        match self {
            Self::Table(table) => table.schema,
            Self::Index(index) => index.schema,
            Self::Sequence(sequence) => sequence.schema,
            Self::View(view) => view.schema,
            Self::Composite(ty, _) => ty.schema,
            Self::System(relation) => relation.schema.oid,
        }
    }
}

/// All relations: the system's, the tables with their indexes.
pub fn all(state: &CatalogState) -> Vec<Listed<'_>> {
    let mut listed: Vec<Listed<'_>> = definitions::all().iter().map(Listed::System).collect();
    for table in state.tables() {
        listed.push(Listed::Table(table));
        listed.extend(indexes_of(state, table).map(Listed::Index));
    }
    listed.extend(state.views().map(|v| Listed::View(v)));
    listed.extend(state.sequences().map(|s| Listed::Sequence(s)));
    let composites = state.all_user_types().filter(|ty| ty.rows().is_some());
    listed.extend(composites.map(|ty| Listed::Composite(ty, row_type_oids(ty.oid).0)));
    listed
}

/// A table's indexes, its own key first.
pub fn indexes_of<'a>(
    state: &'a CatalogState,
    table: &'a Table,
) -> impl Iterator<Item = ListedIndex<'a>> {
    let key = keys_of(table);
    key.chain(state.indexes_of(table).map(|index| listed_index(table, index)))
}

/// The index of the partitioned table that one of a partition belongs to.
pub fn whole_of(state: &CatalogState, index: &ListedIndex<'_>) -> Option<Oid> {
    let pairs = Counterparts::with_parent(state, index.table)?;
    let listed = |key: &UniqueConstraint| match key.enforced_by {
        Enforcement::TableKey => key.oid,
        Enforcement::Index(index) => index,
    };
    let keys = pairs.keys().into_iter().map(|(model, own)| (listed(model), own.map(listed)));
    let others = pairs.indexes().into_iter().map(|(model, own)| (model.oid, own.map(|it| it.oid)));
    let (whole, _) = keys.chain(others).find(|(_, own)| *own == Some(index.oid))?;
    Some(whole)
}

/// All indexes.
pub fn indexes(state: &CatalogState) -> impl Iterator<Item = ListedIndex<'_>> {
    state.tables().flat_map(|table| indexes_of(state, table))
}

/// A table's own key, by oid.
pub fn key(state: &CatalogState, oid: Oid) -> Option<ListedIndex<'_>> {
    state.tables_mentioning(oid).flat_map(|table| keys_of(table)).find(|key| key.oid == oid)
}

/// One of [`all`] by its oid.
pub fn listed(state: &CatalogState, oid: Oid) -> Option<Listed<'_>> {
    let index = || {
        state
            .index_ref(oid)
            .and_then(|index| Some(listed_index(state.table_ref(index.table)?, index)))
    };
    let composite = || {
        relation_of_row_type(oid)
            .and_then(|ty| state.user_type(ty))
            .filter(|ty| ty.rows().is_some())
    };
    (state.table_ref(oid).map(Listed::Table))
        .or_else(|| index().map(Listed::Index))
        .or_else(|| state.view_ref(oid).map(Listed::View))
        .or_else(|| state.sequence_ref(oid).map(Listed::Sequence))
        .or_else(|| composite().map(|ty| Listed::Composite(ty, oid)))
        .or_else(|| definitions::by_oid(oid).map(Listed::System))
        .or_else(|| key(state, oid).map(Listed::Index))
}

/// The name and schema of a relation.
pub fn by_oid(state: &CatalogState, oid: Oid) -> Option<(String, Oid)> {
    listed(state, oid).map(|listed| (listed.name().to_owned(), listed.schema()))
}

/// The relations of a name, in all schemas.
pub fn named(state: &CatalogState, name: &str) -> Vec<Oid> {
    let mut oids: Vec<Oid> = definitions::SCHEMAS
        .iter()
        .filter_map(|schema| Some(definitions::named(schema.name, name)?.oid))
        .collect();
    for schema in state.schemas() {
        let keys = state.tables_with_constraint(schema.oid, name).flat_map(|table| keys_of(table));
        oids.extend(
            state
                .relation_named(&schema.name, name)
                .into_iter()
                .chain(keys.filter(|key| key.name == name).map(|key| key.oid)),
        );
    }
    oids.extend(
        state
            .all_user_types()
            .filter(|ty| ty.name == name && ty.rows().is_some())
            .map(|ty| row_type_oids(ty.oid).0),
    );
    oids
}

/// The name of a schema, the system's included.
pub fn schema_name(state: &CatalogState, oid: Oid) -> Option<&str> {
    let system = definitions::SCHEMAS.iter().find(|s| s.oid == oid).map(|s| s.name);
    system.or_else(|| state.schema(oid).map(|s| s.name.as_str()))
}

/// The oid of a schema, the system's included.
pub fn schema_oid(state: &CatalogState, name: &str) -> Option<Oid> {
    let system = definitions::SCHEMAS.iter().find(|s| s.name == name).map(|s| s.oid);
    system.or_else(|| state.schema_named(name).map(|s| s.oid))
}

/// The oid of a default's entry in pg_attrdef: none is stored, so it is derived from the column's
/// position, above all oids that the catalog gives.
pub fn default_oid(relation: Oid, attnum: i16) -> Oid {
    let position = relation.0.wrapping_mul(1_600).wrapping_add(u32::from(attnum.unsigned_abs()));
    Oid(position | 1 << 31)
}

/// The relation that such an oid was derived from.
pub fn relation_of_default(oid: Oid) -> Oid {
    Oid((oid.0 & !(1 << 31)).saturating_sub(1) / 1_600)
}

/// The oid of the rule that a view is, likewise.
pub fn rule_oid(view: Oid) -> Oid {
    default_oid(view, 0)
}

/// A column of a relation: number, name, type.
pub struct ListedColumn<'a> {
    pub attnum: i16,
    pub name: &'a str,
    pub ty: SqlType,
    pub not_null: bool,
    pub default: Option<&'a Stored>,
    pub generated: Option<Generated>,
    pub collation: Option<Collation>,
}

/// The columns of every sequence.
pub const SEQUENCE_COLUMNS: &[(&str, Scalar)] =
    &[("last_value", Scalar::Int8), ("log_cnt", Scalar::Int8), ("is_called", Scalar::Bool)];

/// The columns of a table or a system relation that a `*` shows; none of an index.
pub fn columns<'a>(listed: &'a Listed<'_>) -> Vec<ListedColumn<'a>> {
    match listed {
        Listed::Table(table) => {
            let column = |c: &'a Column| ListedColumn {
                attnum: c.attnum,
                name: &c.name,
                ty: c.ty,
                not_null: c.not_null,
                // An identity column has no default to PostgreSQL.
                default: c
                    .default
                    .as_ref()
                    .filter(|_| !c.generated.is_some_and(Generated::is_identity)),
                generated: c.generated,
                collation: c.collation,
            };
            table.visible_columns().map(column).collect()
        }
        Listed::System(relation) => {
            let columns = relation.columns.iter().zip(1..);
            columns
                .map(|(c, attnum)| ListedColumn {
                    attnum,
                    name: c.name,
                    ty: c.ty,
                    not_null: c.not_null,
                    default: None,
                    generated: None,
                    collation: None,
                })
                .collect()
        }
        Listed::View(view) => {
            let columns = view.columns.iter().zip(1..);
            columns
                .map(|((name, ty), attnum): (_, i16)| ListedColumn {
                    attnum,
                    name,
                    ty: *ty,
                    not_null: false,
                    default: view.default_of(usize::from(attnum.unsigned_abs()) - 1),
                    generated: None,
                    collation: None,
                })
                .collect()
        }
        Listed::Sequence(_) => {
            let columns = SEQUENCE_COLUMNS.iter().zip(1..);
            let column = |(name, ty): &(&'static str, Scalar), attnum| ListedColumn {
                attnum,
                name,
                ty: (*ty).into(),
                not_null: true,
                default: None,
                generated: None,
                collation: None,
            };
            columns.map(|(c, attnum)| column(c, attnum)).collect()
        }
        Listed::Index(_) | Listed::Composite(..) => Vec::new(),
    }
}

/// The unique constraints that a table's own key enforces, as the indexes that PostgreSQL would
/// have for them.
pub fn keys_of(table: &Table) -> impl Iterator<Item = ListedIndex<'_>> {
    table.uniques.iter().filter(|unique| unique.enforced_by == Enforcement::TableKey).map(
        |unique| ListedIndex {
            oid: unique.oid,
            name: &unique.name,
            schema: table.schema,
            table,
            columns: unique.columns.iter().map(|attnum| IndexColumn::plain(*attnum)).collect(),
            include: &unique.include,
            unique: true,
            ready: true,
            constraint: Some(unique),
            storage: None,
            index: None,
        },
    )
}

fn listed_index<'a>(table: &'a Table, index: &'a Index) -> ListedIndex<'a> {
    ListedIndex {
        oid: index.oid,
        name: &index.name,
        schema: index.schema,
        table,
        columns: index.columns.clone(),
        include: &index.include,
        unique: index.unique
            || table.keys().any(|u| u.enforced_by == Enforcement::Index(index.oid)),
        ready: index.state == IndexState::Ready,
        constraint: table.uniques.iter().find(|u| u.enforced_by == Enforcement::Index(index.oid)),
        storage: Some(index.storage),
        index: Some(index),
    }
}
