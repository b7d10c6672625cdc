//! Type names of SQL text.

use std::sync::Arc;

use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{SCALARS, Scalar, SqlType};
use common::user_types::UserType;
use functions::context::SessionSettings;
use sqlparser::ast::{ArrayElemTypeDef, DataType, ObjectName};
use syntax::built_in_types::{built_in, custom, unknown};

use crate::error::Result;

/// What a type name means: the type of its values, and the domain that it is.
#[derive(Clone, Debug)]
pub struct NamedType {
    pub ty: SqlType,
    pub domain: Option<Arc<UserType>>,
    /// The type is that of arrays, whose elements are of the domain.
    pub of_elements: bool,
}

impl NamedType {
    /// What a column of the type notes: the domain's oid, or that of its arrays.
    pub fn domain_oid(&self) -> Option<Oid> {
        self.domain.as_ref().map(|domain| if self.of_elements { domain.array_oid } else { domain.oid })
    }
}

impl From<SqlType> for NamedType {
    fn from(ty: SqlType) -> Self {
        Self { ty, domain: None, of_elements: false }
    }
}

/// The type that a type name means, among those that the server is born with and those that users made.
pub fn named_type(name: &DataType, settings: &SessionSettings) -> Result<NamedType> {
    match name {
        DataType::Custom(name, modifiers) if modifiers.is_empty() => {
            let parts = syntax::ident::name_parts(name)?;
            match found(&parts, settings) {
                Some((found, false)) => {
                    Ok(NamedType { ty: found.value_type(), domain: found.domain().map(|_| Arc::clone(found)), of_elements: false })
                }
                Some((element, true)) => array_of(NamedType {
                    ty: element.value_type(),
                    domain: element.domain().map(|_| Arc::clone(element)),
                    of_elements: false,
                }),
                None => Ok(custom(name, modifiers)?.into()),
            }
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::Qualified(element, _)) => {
            array_of(named_type(element, settings).map_err(|error| match error.report() {
                report if report.sqlstate == SqlState::UNDEFINED_OBJECT && !report.message.contains("[]") => {
                    Report { message: report.message.replace("\" does not", "[]\" does not"), ..report }.into()
                }
                _ => error,
            })?)
        }
        // What the parser knows as a type of another database, as `string` or `datetime`, may be one that a user made.
        other => built_in(other).map(NamedType::from).or_else(|error| {
            let word = other.to_string().to_ascii_lowercase();
            match found(std::slice::from_ref(&word), settings) {
                Some(_) => named_type(&DataType::Custom(sqlparser::ast::Ident::new(word).into(), Vec::new()), settings),
                None => Err(error.into()),
            }
        }),
    }
}

/// The type that a user made and a name means; whether it is that of its arrays. A reference in the place of the schema means its object.
fn found<'s>(name: &[String], settings: &'s SessionSettings) -> Option<(&'s Arc<UserType>, bool)> {
    match name {
        [single] if SCALARS.iter().any(|row| row.3 == single) => None,
        [single] => settings.types.found_or_array(&settings.search_path, single),
        [schema, single] => match Oid::of_reference(schema) {
            Some(oid) => settings.types.by_either_oid(oid),
            None => settings.types.found_or_array(std::slice::from_ref(schema), single),
        },
        _ => None,
    }
}

/// The oid of the type that a name means, if a user made it.
pub(crate) fn made_type(name: &ObjectName, settings: &SessionSettings) -> Option<Oid> {
    let (ty, is_array) = found(&syntax::ident::name_parts(name).ok()?, settings)?;
    Some(if is_array { ty.array_oid } else { ty.oid })
}

/// The type of arrays of a type; arrays of arrays have the type of arrays.
fn array_of(element: NamedType) -> Result<NamedType> {
    if matches!(element.ty.scalar, Scalar::Void | Scalar::Unknown) {
        return Err(unknown(&format!("{}[]", element.ty)).into());
    }
    let of_elements = element.domain.is_some();
    Ok(NamedType { ty: SqlType::array_of(element.ty), domain: element.domain, of_elements })
}

/// The type of the values that a type name means.
pub fn sql_type(name: &DataType, settings: &SessionSettings) -> Result<SqlType> {
    named_type(name, settings).map(|named| named.ty)
}
