//! The texts of `regclass` and its relatives, which only the catalog knows.
//!
//! Such a value may be deep in a row or an array that some function writes or reads. So whoever has
//! the catalog lends it for that time ([`with`]). Without it, objects other than built-in ones
//! types are written and read as numbers.

use std::cell::RefCell;
use std::sync::Arc;

use common::error::Report;
use common::error::ReportFields;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{SCALARS, Scalar, SqlType};
use common::user_types::extensions::Extension;
use common::user_types::text_search::SearchObject;

use crate::error::ValueError;
use crate::numeric::input::parse_oid;
use crate::text::whitespace::trim;
use crate::text_search::configurations;

/// What is asked of the catalog. `kind` is the type of the value.
pub trait ObjectNames: Send + Sync {
    /// The object that a text names; `Ok(None)` when there is none.
    fn object_by_name(&self, kind: Scalar, name: &str) -> Result<Option<u32>, Report>;
    /// How a value prints; `None` when there is no such object.
    fn object_name(&self, kind: Scalar, oid: u32) -> Option<String>;
}

thread_local! {
    static LENT: RefCell<Option<Arc<dyn ObjectNames>>> = const { RefCell::new(None) };
}

/// Does something with these names in scope, if there are any.
#[inline]
pub fn with<T>(names: Option<Arc<dyn ObjectNames>>, work: impl FnOnce() -> T) -> T {
    struct Before(Option<Arc<dyn ObjectNames>>);
    impl Drop for Before {
        fn drop(&mut self) {
            LENT.set(self.0.take());
        }
    }
    let _before = names.map(|names| Before(LENT.replace(Some(names))));
    work()
}

/// Whether the text of a type's values may have names of objects in it.
pub fn are_in(ty: SqlType) -> bool {
    match ty.scalar {
        common::object_name!() | Scalar::Record => true,
        Scalar::Row(of) => of.definition().visible().any(|(_, column)| are_in(column.ty)),
        Scalar::Range(kind) | Scalar::Multirange(kind) => are_in(kind.element()),
        Scalar::Array(of) => are_in(of.definition().base),
        _ => false,
    }
}

pub(crate) fn text(oid: u32, kind: Scalar) -> String {
    match (oid, kind) {
        (0, Scalar::Regoper | Scalar::Regoperator) => "0".to_owned(),
        (0, _) => "-".to_owned(),
        (_, Scalar::Regtype)
            if let Some(ty) = SqlType::from_oid(Oid(oid))
                .filter(|ty| Extension::of_type(ty.scalar).is_none()) =>
        {
            ty.plain_name()
        }
        _ => {
            let lent =
                LENT.with_borrow(Clone::clone).and_then(|names| names.object_name(kind, oid));
            let of_search = || {
                search_objects(kind)
                    .find(|object| object.oid.0 == oid)
                    .map(|object| object.name.clone())
            };
            let of_extension = || {
                SqlType::from_oid(Oid(oid))
                    .filter(|_| kind == Scalar::Regtype)
                    .map(SqlType::plain_name)
            };
            lent.or_else(of_search).or_else(of_extension).unwrap_or_else(|| oid.to_string())
        }
    }
}

/// The built-in text search objects that values of a type can name.
pub fn search_objects(kind: Scalar) -> impl Iterator<Item = &'static SearchObject> {
    let all = if matches!(kind, Scalar::Regconfig | Scalar::Regdictionary) {
        configurations::built_in()
    } else {
        &[]
    };
    all.iter().filter(move |object| object.is_dictionary() == (kind == Scalar::Regdictionary))
}

/// The oid of an object by its name, or by its number; 0A000 when that takes the catalog, and it is
/// not in scope.
pub(crate) fn parse(text: &str, kind: Scalar) -> Result<u32, ValueError> {
    if text == "-" {
        return Ok(0);
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_oid(text);
    }
    if let Some(ty) = type_by_name(text).filter(|_| kind == Scalar::Regtype) {
        return Ok(ty.oid().0);
    }
    let bare = text.strip_prefix("pg_catalog.").unwrap_or(text);
    if let Some(object) = search_objects(kind).find(|object| {
        object.name.eq_ignore_ascii_case(bare) && object.oid != configurations::UNACCENT
    }) {
        return Ok(object.oid.0);
    }
    let names = LENT
        .with_borrow(Clone::clone)
        .ok_or_else(|| Report::unsupported(format!("looking up \"{text}\" in this place")));
    let found = names.and_then(|names| names.object_by_name(kind, text));
    let found = found.map_err(|report| {
        let ReportFields { sqlstate, message, detail, hint, .. } = report.into_fields();
        ValueError::Other { sqlstate, message, detail, hint }
    })?;
    found.ok_or_else(|| undefined_object(text, kind))
}

/// The error for a name that no object has.
pub fn undefined_object(text: &str, kind: Scalar) -> ValueError {
    // A name without a schema is shown as it was understood.
    let plain = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        .filter(|name| !name.contains('"'))
        .unwrap_or(text);
    let text = if matches!(kind, Scalar::Regnamespace | Scalar::Regrole) { plain } else { text };
    match kind {
        Scalar::Regclass => ValueError::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{text}\" does not exist"),
        ),
        Scalar::Regoper | Scalar::Regoperator => ValueError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("operator does not exist: {text}"),
        ),
        Scalar::Regproc | Scalar::Regprocedure => ValueError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function \"{text}\" does not exist"),
        ),
        Scalar::Regnamespace => ValueError::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{text}\" does not exist"),
        ),
        Scalar::Regrole => {
            ValueError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{text}\" does not exist"))
        }
        Scalar::Regconfig => ValueError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("text search configuration \"{plain}\" does not exist"),
        ),
        Scalar::Regdictionary => ValueError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("text search dictionary \"{plain}\" does not exist"),
        ),
        Scalar::Regcollation => ValueError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("collation \"{text}\" for encoding \"UTF8\" does not exist"),
        ),
        _ => ValueError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{text}\" does not exist")),
    }
}

/// The type that a plain name (either pg_type's or SQL's, with `[]` for the array) stands for,
/// without a modifier.
pub fn type_by_name(name: &str) -> Option<SqlType> {
    let name = trim(name).to_ascii_lowercase();
    let (name, is_qualified) =
        name.strip_prefix("pg_catalog.").map_or((name.as_str(), false), |name| (name, true));
    let (base, is_array) = match name.strip_suffix("[]") {
        Some(base) => (trim(base), true),
        None => (name, false),
    };
    // A modifier says nothing about which type it is.
    let plain =
        match base.split_once('(').and_then(|(before, rest)| Some((before, rest.split_once(')')?)))
        {
            Some((before, (_, behind))) => format!("{}{behind}", before.trim_end()),
            None => base.to_owned(),
        };
    let base = match plain.as_str() {
        "int" => "integer",
        "decimal" => "numeric",
        "float" => "double precision",
        "char" if !is_qualified => "character",
        other => other,
    };
    let row = SCALARS
        .iter()
        .find(|row| row.4 == base)
        .or_else(|| SCALARS.iter().find(|row| row.3 == base))?;
    Some(SqlType { is_array, ..row.0.into() }).filter(|ty| Extension::of_type(ty.scalar).is_none())
}
