//! Objects by name and names by oid: the input and output of `regclass`, `regtype` and the other
//! object identifier types.

use ::functions::resolve::{search_object_named, search_objects};
use common::collations::{built_in, built_in_named, unqualified};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use schema::built_in::definitions::PG_CATALOG;
use schema::built_in::{functions, objects, pg_type};
use schema::names;
use types::system::object_names::ObjectNames;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;
use crate::{roles, signatures};

impl ObjectNames for SystemContext {
    fn object_by_name(&self, kind: Scalar, name: &str) -> Result<Option<u32>, Report> {
        let single = || match <[String; 1]>::try_from(names::split(name)?) {
            Ok([only]) => Ok(only),
            Err(_) => Err(Report::new(SqlState::INVALID_NAME, "invalid name syntax")),
        };
        let found = match kind {
            Scalar::Regclass => self.relation_by_name(name)?,
            Scalar::Regnamespace => objects::schema_oid(&self.catalog, &single()?),
            Scalar::Regrole => self.catalog.role_named(&single()?).map(|role| role.oid),
            Scalar::Regproc => match functions::by_name(name)? {
                Some(oid) => Some(oid),
                None => self.routine_by_name(name)?,
            },
            Scalar::Regprocedure => signatures::function(self, name)?,
            Scalar::Regoper => signatures::operator(self, name)?,
            Scalar::Regoperator => signatures::operator_of_types(self, name)?,
            Scalar::Regtype => self.type_by_name(name)?,
            Scalar::Regcollation => self.collation_by_name(name)?,
            Scalar::Regconfig | Scalar::Regdictionary => {
                search_object_named(&self.settings, kind, name).ok()
            }
            _ => None,
        };
        Ok(found.map(|oid| oid.0))
    }

    fn object_name(&self, kind: Scalar, oid: u32) -> Option<String> {
        let oid = Oid(oid);
        match kind {
            Scalar::Regclass => self.relation_name(oid),
            Scalar::Regnamespace => objects::schema_name(&self.catalog, oid).map(quote_ident),
            Scalar::Regrole => roles::role_name(&self.catalog, oid).map(|name| quote_ident(&name)),
            Scalar::Regtype => self.user_type_name(oid).or_else(|| pg_type::sql_name(oid)),
            Scalar::Regproc => match self.catalog.routine(oid) {
                Some(routine) => self.routine_name(routine),
                None => functions::name(oid).map(str::to_owned),
            },
            Scalar::Regprocedure => signatures::function_text(self, oid),
            Scalar::Regoper => signatures::operator_text(self, oid, false),
            Scalar::Regoperator => signatures::operator_text(self, oid, true),
            Scalar::Regcollation => self.collation_name(oid),
            Scalar::Regconfig | Scalar::Regdictionary => {
                let (schema, object) =
                    search_objects(&self.settings).find(|(_, object)| object.oid == oid)?;
                Some(self.shown_in(schema, &object.name))
            }
            _ => None,
        }
    }
}

impl SystemContext {
    fn collation_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        let types = self.catalog.user_types();
        let found = match names::split(text)?.as_slice() {
            [name] => unqualified(
                name,
                self.settings
                    .search_path
                    .iter()
                    .find_map(|schema| types.collation(self.settings.schema_meant(schema), name)),
            ),
            [schema, name] if schema == "pg_catalog" => built_in_named(name),
            [schema, name] => types.collation(self.settings.schema_meant(schema), name),
            _ => None,
        };
        Ok(found.map(|collation| collation.definition().oid))
    }

    fn collation_name(&self, oid: Oid) -> Option<String> {
        let all = built_in().iter().copied().chain(self.catalog.user_types().collations());
        let found =
            all.map(|collation| collation.definition()).find(|collation| collation.oid == oid)?;
        if found.schema == PG_CATALOG || self.is_in_search_path(found.schema) {
            return Some(quote_ident(&found.name));
        }
        Some(names::qualified(objects::schema_name(&self.catalog, found.schema)?, &found.name))
    }

    /// The only function that a user made under a name; 42725 when there are several.
    fn routine_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        match self.routines_named(text)?.as_slice() {
            [] => Ok(None),
            [only] => Ok(Some(only.oid)),
            _ => Err(Report::new(
                SqlState::AMBIGUOUS_FUNCTION,
                format!("more than one function named \"{text}\""),
            )),
        }
    }
}
