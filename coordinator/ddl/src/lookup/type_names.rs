//! Finding user-defined types, and checking the names of new ones.

use std::sync::Arc;

use catalog::objects::Schema;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::types::SCALARS;
use common::user_types::extensions::Extension;
use common::user_types::{UserType, UserTypeKind};
use schema::names::split_name;
use syntax::ast::ObjectName;

use crate::lookup::context::DdlContext;

impl DdlContext {
    /// A type that a user made.
    pub(crate) fn user_type(&self, name: &ObjectName) -> Result<Option<Arc<UserType>>, Report> {
        self.refuse_other_database(name)?;
        let (schema, name) = split_name(name)?;
        let types = self.state.user_types();
        Ok(match schema {
            Some(schema) => types.named(self.settings.schema_meant(&schema), &name),
            None => {
                let schemas: Vec<String> =
                    self.settings.relation_schemas().map(str::to_owned).collect();
                types.visible(&schemas, &name)
            }
        }
        .cloned())
    }

    pub(crate) fn existing_type(&self, name: &ObjectName) -> Result<Arc<UserType>, Report> {
        self.user_type(name)?.ok_or_else(|| missing_type(name))
    }

    /// Schema and name of a new type.
    pub(crate) fn new_type_name(&self, name: &ObjectName) -> Result<(Arc<Schema>, String), Report> {
        let (schema, name) = self.new_name(name, false)?;
        self.refuse_taken_type(&schema, &name)?;
        Ok((schema, name))
    }

    /// 42710 for the name of a type that is there.
    pub(crate) fn refuse_taken_type(&self, schema: &Schema, name: &str) -> Result<(), Report> {
        let is_taken = self.state.user_types().named(&schema.name, name).is_some()
            || self.state.relation_named(&schema.name, name).is_some()
            || SCALARS
                .iter()
                .filter(|row| row.3 == name)
                .filter_map(|row| Extension::of_type(row.0))
                .any(|extension| self.settings.types.schema_of(extension) == Some(&schema.name));
        if !is_taken {
            return Ok(());
        }
        Err(Report::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")))
    }

    /// A relation's row type is its relation's business.
    pub(crate) fn refuse_row_type(&self, ty: &UserType) -> Result<(), Report> {
        if self.state.user_type(ty.oid).is_some() {
            return Ok(());
        }
        Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is a table's row type", ty.name))
            .with_hint("Use ALTER TABLE instead."))
    }
}

pub(crate) fn missing_type(name: &ObjectName) -> Report {
    Report::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", name.dotted()))
        .with_kind(ErrorKind::UndefinedType)
}

/// The type of multiranges over a type of ranges that a user made.
pub(crate) fn multirange_of(context: &DdlContext, ty: &UserType) -> Option<Arc<UserType>> {
    let UserTypeKind::Range(of) = ty.kind else { return None };
    context.state.user_type(of.definition().multirange.oid).cloned()
}

/// The type of ranges that a type of multiranges is over.
pub(crate) fn range_of(context: &DdlContext, ty: &UserType) -> Option<Arc<UserType>> {
    let UserTypeKind::Multirange(of) = ty.kind else { return None };
    context.state.user_type(of.definition().range.oid).cloned()
}
