//! Type names of SQL text.

use std::sync::Arc;

use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use common::types::{SCALARS, Scalar, SqlType};
use common::user_types::UserType;
use common::user_types::extensions::Extension;
use functions::context::SessionSettings;
use syntax::ast::{ObjectName, TypeName};
use syntax::built_in_types::{built_in, modified, no_modifier, scalar_named, unknown};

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
        self.domain
            .as_ref()
            .map(|domain| if self.of_elements { domain.array_oid } else { domain.oid })
    }
}

impl From<SqlType> for NamedType {
    fn from(ty: SqlType) -> Self {
        Self { ty, domain: None, of_elements: false }
    }
}

/// The type that a type name means, among those that the server is born with and those that users
/// made.
pub fn named_type(name: &TypeName, settings: &SessionSettings) -> Result<NamedType> {
    let parts = name.name.parts();
    if parts.len() == 3 {
        if *parts[0] != *settings.database {
            let message =
                format!("cross-database references are not implemented: {}", parts.join("."));
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).into());
        }
        let local = ObjectName(name.name.0[1..].to_vec());
        return named_type(&TypeName { name: local, ..name.clone() }, settings);
    }
    let defined = |(ty, is_array): (&Arc<UserType>, bool)| {
        let domain = ty.domain().map(|_| Arc::clone(ty));
        let named = NamedType { ty: ty.value_type(), domain, of_elements: false };
        if is_array { array_of(named) } else { Ok(named) }
    };
    let other = || of_extension(&parts, settings).or_else(|| of_information_schema(&parts));
    let named = match found(&parts, settings)
        .map(defined)
        .or_else(|| other().map(|ty| Ok(ty.into())))
    {
        Some(Ok(NamedType { ty, domain: None, .. })) if let Scalar::Vector(kind) = ty.scalar => {
            SqlType { is_array: ty.is_array, ..modified(ty.scalar, kind.name(), name)? }.into()
        }
        Some(_) if !name.modifiers.is_empty() => return Err(no_modifier(&parts.join(".")).into()),
        Some(named) => named?,
        None => built_in(name)?.into(),
    };
    if name.is_array { array_of(named) } else { Ok(named) }
}

/// The user-defined type that a name means; whether it is that of its arrays. A reference in the
/// place of the schema means its object.
fn found<'s>(name: &[String], settings: &'s SessionSettings) -> Option<(&'s Arc<UserType>, bool)> {
    match name {
        // Schemas of releases without `xml` may have a substitute of that name.
        [single] if scalar_named(single).is_some_and(|it| it != Scalar::Xml) => None,
        [single] => {
            let schemas: Vec<String> = settings.relation_schemas().map(str::to_owned).collect();
            settings.types.found_or_array(&schemas, single)
        }
        [schema, single] => match Oid::of_reference(schema) {
            Some(oid) => settings.types.by_either_oid(oid),
            None => {
                settings.types.found_or_array(&[settings.schema_meant(schema).to_owned()], single)
            }
        },
        [database, _, _] if **database == *settings.database => found(&name[1..], settings),
        _ => None,
    }
}

/// For `anyarray` and `anyelement`, a cast to which changes nothing: whether it is `anyarray`.
pub(crate) fn polymorphic(name: &TypeName) -> Option<bool> {
    let name = name.built_in_name()?;
    matches!(name, "anyarray" | "anyelement").then(|| name == "anyarray")
}

/// The domains of the information schema: name, oid, base type and its modifier. The oid of a
/// domain's arrays is the one before its own. Values have the base type.
pub const STANDARD_DOMAINS: [(&str, Oid, Scalar, i32); 5] = [
    ("cardinal_number", Oid(13_221), Scalar::Int4, -1),
    ("character_data", Oid(13_224), Scalar::Varchar, -1),
    ("sql_identifier", Oid(13_226), Scalar::Name, -1),
    ("time_stamp", Oid(13_232), Scalar::Timestamptz, 2),
    ("yes_or_no", Oid(13_234), Scalar::Varchar, 7),
];

fn of_information_schema(name: &[String]) -> Option<SqlType> {
    let [schema, name] = name else { return None };
    let (.., scalar, typmod) = STANDARD_DOMAINS
        .into_iter()
        .find(|domain| schema == "information_schema" && domain.0 == name)?;
    Some(SqlType::with_typmod(scalar, typmod))
}

/// The type of a created extension that a name means. A bare name finds it whatever the search path
/// is.
fn of_extension(name: &[String], settings: &SessionSettings) -> Option<SqlType> {
    let (last, schema) = name.split_last()?;
    let scalar = SCALARS.iter().find(|row| row.3 == last.strip_prefix('_').unwrap_or(last))?.0;
    let extension = Extension::of_type(scalar)?;
    let is_there = schema.last().map_or_else(
        || settings.types.schema_of(extension).is_some(),
        |schema| settings.is_schema_of(schema, extension),
    );
    is_there.then(|| SqlType { is_array: last.starts_with('_'), ..scalar.into() })
}

/// A type as a built-in statement names it.
pub fn name_of(ty: SqlType) -> Result<TypeName, Report> {
    match ty.oid() {
        made if made >= FIRST_USER_OID => Ok(ObjectName::new([&*made.reference(), "made"]).into()),
        _ => syntax::parse::parse_type(&ty.to_string()),
    }
}

/// The type of arrays of a type; arrays of arrays have the type of arrays.
fn array_of(element: NamedType) -> Result<NamedType> {
    if matches!(element.ty.scalar, Scalar::Void | Scalar::Unknown) {
        return Err(unknown(&format!("{}[]", element.ty)).into());
    }
    if element.ty.is_vector() && element.domain.is_none() {
        return Err(Report::unsupported(format!("the type {}[]", element.ty)).into());
    }
    let of_elements = element.domain.is_some();
    Ok(NamedType { ty: SqlType::array_of(element.ty), domain: element.domain, of_elements })
}

/// The type of the values that a type name means.
pub fn sql_type(name: &TypeName, settings: &SessionSettings) -> Result<SqlType> {
    named_type(name, settings).map(|named| named.ty)
}
