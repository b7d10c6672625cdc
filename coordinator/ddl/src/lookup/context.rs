//! The catalog state and session settings in which a statement resolves names.

use std::sync::Arc;

use catalog::objects::{Schema, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use functions::context::{SessionSettings, TEMPORARY_SCHEMA};
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::ObjectName;

use crate::lookup::relations::missing_relation;

/// What working out a change looks at.
pub(crate) struct DdlContext {
    pub(crate) state: Arc<CatalogState>,
    pub(crate) settings: SessionSettings,
}

impl DdlContext {
    pub(crate) fn of(session: &SessionState) -> Self {
        Self { state: session.state(), settings: session.expression_settings() }
    }

    /// Schema and name of something new. What is `temporary`, or named as such, goes to the
    /// session's own schema, which is there.
    pub(crate) fn new_name(
        &self,
        name: &ObjectName,
        temporary: bool,
    ) -> Result<(Arc<Schema>, String), Report> {
        self.refuse_other_database(name)?;
        let (schema, name) = split_name(name)?;
        let schema_name = match schema {
            Some(schema) => self.settings.schema_meant(&schema).to_owned(),
            None if temporary => self.settings.schema_meant(TEMPORARY_SCHEMA).to_owned(),
            None => {
                let mut path = self
                    .settings
                    .search_path
                    .iter()
                    .map(|schema| self.settings.schema_meant(schema));
                path.find(|schema| self.state.schema_named(schema).is_some())
                    .ok_or_else(|| {
                        Report::new(
                            SqlState::INVALID_SCHEMA_NAME,
                            "no schema has been selected to create in",
                        )
                    })?
                    .to_owned()
            }
        };
        let schema = self.state.schema_named(&schema_name).ok_or_else(|| {
            Report::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{schema_name}\" does not exist"),
            )
        })?;
        check_temporary_schema(schema, temporary, &self.settings)?;
        Ok((Arc::clone(schema), name))
    }

    /// What `find` finds for a name, in its schema or in those that bare names are looked up in.
    pub(crate) fn named<T>(
        &self,
        name: &ObjectName,
        find: impl Fn(&CatalogState, &str, &str) -> Option<T>,
    ) -> Result<Option<T>, Report> {
        self.refuse_other_database(name)?;
        let (schema, name) = split_name(name)?;
        Ok(match schema {
            Some(schema) => find(&self.state, self.settings.schema_meant(&schema), &name),
            None => {
                self.settings.relation_schemas().find_map(|schema| find(&self.state, schema, &name))
            }
        })
    }

    /// 0A000 for a name that begins with another database's.
    pub(crate) fn refuse_other_database(&self, name: &ObjectName) -> Result<(), Report> {
        match name.0.as_slice() {
            [database, _, _] if *database.name != *self.settings.database => {
                let shown = name.dotted();
                let message = format!("cross-database references are not implemented: \"{shown}\"");
                Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }

    /// The oid of an existing table, index, sequence or view, by its bare name.
    pub(crate) fn bare_relation(&self, name: &str) -> Option<Oid> {
        self.settings.relation_schemas().find_map(|schema| self.state.relation_named(schema, name))
    }

    /// The error for a relation that does not exist: its schema may be missing, too.
    pub(crate) fn missing(&self, name: &ObjectName) -> Report {
        let is_missing = |schema: &String| {
            let schema = self.settings.schema_meant(schema);
            self.state.schema_named(schema).is_none() && !lookup::schema_exists(schema)
        };
        match split_name(name).ok().and_then(|(schema, _)| schema).filter(is_missing) {
            Some(schema) => Report::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{schema}\" does not exist"),
            ),
            None => missing_relation(name),
        }
    }

    /// An existing table.
    pub(crate) fn table(&self, name: &ObjectName) -> Result<Option<Arc<Table>>, Report> {
        self.named(name, CatalogState::table_named)
    }

    /// An existing view.
    pub(crate) fn view(
        &self,
        name: &ObjectName,
    ) -> Result<Option<Arc<catalog::objects::View>>, Report> {
        self.named(name, CatalogState::view_named)
    }

    /// An existing sequence.
    pub(crate) fn sequence(
        &self,
        name: &ObjectName,
    ) -> Result<Option<Arc<catalog::objects::Sequence>>, Report> {
        self.named(name, CatalogState::sequence_named)
    }

    /// An existing index.
    pub(crate) fn index(
        &self,
        name: &ObjectName,
    ) -> Result<Option<Arc<catalog::objects::Index>>, Report> {
        self.named(name, CatalogState::index_named)
    }
}

/// 42P16 for a temporary object elsewhere than in the session's own schema, or for anything in
/// another session's.
fn check_temporary_schema(
    schema: &Schema,
    temporary: bool,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let refused = |message: &str| Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
    match &schema.owner {
        None if temporary => refused("cannot create temporary relation in non-temporary schema"),
        Some(_) if settings.temporary_schema.as_deref() != Some(&schema.name) => {
            refused("cannot create relations in temporary schemas of other sessions")
        }
        _ => Ok(()),
    }
}
