//! Names of relations, and the items that relations are.

use std::sync::Arc;

use common::composites::{Attribute, RowDefinition, RowType, row_type_oids};
use common::error::ErrorKind;
use common::ids::{Oid, REFERENCE};
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::version::PostgresVersion;
use functions::context::{ParameterTypes, SessionSettings};
use syntax::ast::{self, ObjectName, RelationName};
use tree::{Column, Item, ItemId, RelationRef, Rows};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::schema::{CatalogView, RelationInfo, RelationKind, ViewUse};
use crate::scope::{Entry, aliased};

/// A relation that a name means.
pub(crate) struct Named {
    pub(crate) reference: RelationRef,
    pub(crate) info: Arc<RelationInfo>,
}

/// The relation that a name stands for: COPY names one without a query around it.
pub fn find_relation(
    name: &ObjectName,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Arc<RelationInfo>> {
    Ok(Binder::new(catalog, settings, &ParameterTypes::default())
        .relation(&name.clone().into())?
        .info)
}

impl Binder<'_> {
    /// The relation of a name, found through the search path.
    pub(crate) fn relation(&self, RelationName { name, is_only }: &RelationName) -> Result<Named> {
        let usual = if *is_only { Rows::Only } else { Rows::All };
        let (found, rows) =
            match name.single().filter(|_| self.is_own).and_then(|it| by_oid(&it.name, usual)) {
                Some((oid, rows)) => (self.catalog.relation_of(oid), rows),
                None => {
                    let hidden = name.single().and_then(|_| self.names?.filled_table());
                    let found = self.search(name, |schema, name| {
                        self.catalog.relation(schema, name).filter(|it| Some(it.oid) != hidden)
                    })?;
                    if let [.., schema, _] = name.0.as_slice() {
                        self.refuse_temporary_of_others(&name.parts())?;
                        self.refuse_barred(self.settings.schema_meant(&schema.name))
                            .map_err(|it| it.at(name.span()))?;
                    }
                    (found, usual)
                }
            };
        let info = found.ok_or_else(|| missing(&name.dotted()).at(name.span()))?;
        let (info, version) = self
            .later_version(&info)
            .map_or((info, PostgresVersion::V15), |later| (later, PostgresVersion::V18));
        Ok(Named { reference: RelationRef { oid: info.oid, rows, version }, info })
    }

    /// The relation or index whose name is the text of a `regclass`.
    pub(crate) fn relation_oid(&self, text: &str) -> Result<Oid> {
        let name = syntax::parse::parse_name(text)?;
        if name.0.len() > 3 {
            return Err(BindError::syntax(format!(
                "improper relation name (too many dotted names): {text}"
            )));
        }
        self.search(&name, |schema, name| self.catalog.relation_oid(schema, name))?
            .ok_or_else(|| missing(text))
    }

    /// Looks in the schemas that a name may be in.
    fn search<T>(
        &self,
        name: &ObjectName,
        find: impl Fn(&str, &str) -> Option<T>,
    ) -> Result<Option<T>> {
        let schema = match name.0.as_slice() {
            [only] => {
                return Ok(self.settings.relation_schemas().find_map(|it| find(it, &only.name)));
            }
            [schema, _] => schema,
            [database, schema, _] if *database.name == *self.settings.database => schema,
            _ => return Err(self.foreign_name(name, &name.parts())),
        };
        Ok(find(self.settings.schema_meant(&schema.name), name.last()))
    }

    /// What a stored query knows of a relation.
    fn used(&self, relation: Oid) -> Option<&ViewUse> {
        self.uses?.iter().find(|used| used.relation == relation)
    }

    /// A system relation with the columns of PostgreSQL 18, if the session sees that version. In a
    /// view it keeps those that it had for the view's creator.
    fn later_version(&self, info: &RelationInfo) -> Option<Arc<RelationInfo>> {
        let used = self.used(info.oid);
        if info.kind != RelationKind::SystemView
            || used.is_none() && self.settings.version == PostgresVersion::V15
        {
            return None;
        }
        let later = self.catalog.system_relation(&info.schema, &info.name, PostgresVersion::V18)?;
        let names = later.columns.iter().map(|column| &column.name);
        used.is_none_or(|used| used.columns.iter().map(|it| &it.1).eq(names)).then_some(later)
    }

    /// A relation in FROM. In a stored query it has the names and columns that it had when the
    /// query was made, without the columns that were dropped since.
    pub(crate) fn relation_in_from(
        &self,
        Named { reference, info }: Named,
        alias: Option<&ast::Alias>,
    ) -> Result<Entry> {
        let Some(used) = self.used(info.oid).filter(|_| reference.rows != Rows::Stored) else {
            return Ok(relation_entry(
                aliased(relation_item(self.new_id(), &info.name, &info), alias)?,
                info,
            ));
        };
        let present = |attnum| info.columns.iter().find(|column| column.attnum == attnum);
        let columns = used.columns.iter().filter_map(|(number, name)| {
            Some(Column { name: name.clone(), ty: present(*number)?.ty, number: *number })
        });
        let item = Item {
            id: self.new_id(),
            name: used.name.clone(),
            columns: columns.collect(),
            aliases: None,
        };
        let (mut alias, mut original) = (alias.cloned(), used.columns.iter());
        if let Some(alias) = &mut alias {
            alias
                .columns
                .retain(|_| original.next().is_none_or(|(attnum, _)| present(*attnum).is_some()));
        }
        Ok(relation_entry(aliased(item, alias.as_ref())?, info))
    }

    /// The type of a relation's rows.
    pub(crate) fn row_type(&self, info: &RelationInfo) -> RowType {
        self.settings
            .types
            .of_relation(info.oid)
            .and_then(|ty| ty.rows())
            .unwrap_or_else(|| system_row_type(info))
    }

    /// A name of too many parts, or of another database's relation.
    pub(crate) fn foreign_name(&self, name: &ObjectName, parts: &[String]) -> BindError {
        let shown = parts.join(".");
        let error = if parts.len() == 3 {
            let message = format!("cross-database references are not implemented: \"{shown}\"");
            BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        } else {
            BindError::new(
                SqlState::SYNTAX_ERROR,
                format!("improper qualified name (too many dotted names): {shown}"),
            )
        };
        error.at(name.span())
    }

    /// 0A000 for a relation in the schema of another session's temporary objects.
    pub(crate) fn refuse_temporary_of_others(&self, parts: &[String]) -> Result<()> {
        let is_foreign = |schema: &str| {
            schema.starts_with("pg_temp_")
                && self.settings.temporary_schema.as_deref() != Some(schema)
        };
        match parts {
            [.., schema, _] if is_foreign(schema) => Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot access temporary tables of other sessions",
            )),
            _ => Ok(()),
        }
    }

    /// 42501 for a schema that the current role may not look into, where a text of his names it;
    /// definitions may.
    pub(crate) fn refuse_barred(&self, schema: &str) -> Result<()> {
        if self.settings.barred_schemas.iter().any(|barred| barred == schema) {
            return Err(BindError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for schema {schema}"),
            )
            .with_kind(ErrorKind::SchemaDenied));
        }
        Ok(())
    }
}

/// An item with a relation's columns.
pub(crate) fn relation_item(id: ItemId, name: &str, info: &RelationInfo) -> Item {
    let columns = info.columns.iter().map(|it| Column {
        name: it.name.clone(),
        ty: it.ty,
        number: it.attnum,
    });
    Item { id, name: name.to_owned(), columns: columns.collect(), aliases: None }
}

pub(crate) fn relation_entry(item: Item, info: Arc<RelationInfo>) -> Entry {
    let has_system_columns = !matches!(info.kind, RelationKind::View | RelationKind::Sequence);
    Entry { relation: Some(info), has_system_columns, ..Entry::new(item) }
}

/// What one of the names means that only the server writes.
fn by_oid(name: &str, usual: Rows) -> Option<(Oid, Rows)> {
    let defined = || Some(Oid(name.strip_prefix(REFERENCE)?.strip_prefix('=')?.parse().ok()?));
    let found = [
        (Oid::of_reference(name), usual),
        (defined(), Rows::Defined),
        (crate::incremental::of_stored(name), Rows::Stored),
    ];
    found.into_iter().find_map(|(oid, rows)| Some((oid?, rows)))
}

fn missing(name: &str) -> BindError {
    BindError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}

/// The type of the rows of a relation of the system.
fn system_row_type(info: &RelationInfo) -> RowType {
    let (oid, array_oid) = row_type_oids(info.oid);
    let last = info.columns.iter().map(|column| column.attnum).max().unwrap_or(0);
    let attribute = |attnum: i16| match info.columns.iter().find(|column| column.attnum == attnum) {
        Some(column) => Attribute {
            name: column.name.clone(),
            ty: column.ty,
            domain: None,
            dropped: false,
            collation: column.collation,
        },
        None => Attribute {
            name: String::new(),
            ty: Scalar::Int4.into(),
            domain: None,
            dropped: true,
            collation: None,
        },
    };
    let display_name = types::text::quoting::quote_ident(&info.name);
    let in_path = matches!(info.schema.as_str(), "public" | "pg_catalog");
    let display_name = if in_path {
        display_name
    } else {
        format!("{}.{display_name}", types::text::quoting::quote_ident(&info.schema))
    };
    let attributes = (1..=last).map(attribute).collect();
    RowType::intern(RowDefinition {
        oid,
        array_oid,
        name: info.name.clone(),
        display_name,
        attributes,
    })
}
