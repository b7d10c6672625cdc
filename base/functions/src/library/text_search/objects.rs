//! How a call gets its configuration or dictionary.
//!
//! Workers have no catalog available when they compute. So names are looked up when a statement is
//! bound, and a call that may need user-defined objects gets their definitions as a last argument
//! that nobody wrote.

use std::sync::Arc;

use common::datum::Datum;
use common::ids::Oid;
use common::msgpack;
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::user_types::extensions::Extension;
use common::user_types::text_search::SearchObject;
use types::error::ValueError;
use types::system::object_names;
use types::text::quoting::parse_ident;
use types::text_search::configurations::{self, Analyzer, ENGLISH, UNACCENT};

use crate::context::SessionSettings;
use crate::definition::{ArgType, Args, Build, Definition, build, row};
use crate::error::Result;
use crate::family::Family;
use crate::literals::{constant, literal};
use crate::typed_expr::TypedExpr;

/// The identity, but stable: its argument comes from a setting.
const CURRENT: &str = "default_configuration(regconfig) regconfig";

static FAMILY: Family = Family::new(definitions);

pub(super) fn definitions() -> Vec<Definition> {
    vec![
        row(CURRENT, |a| Ok(a.value(0).clone())).stable().hidden(),
        build("get_current_ts_config() regconfig", |build, _| current(build)).stable(),
    ]
}

/// All configurations and dictionaries of the database, with their schemas.
pub fn search_objects(settings: &SessionSettings) -> impl Iterator<Item = (&str, &SearchObject)> {
    let schema = |object: &SearchObject| {
        if object.oid == UNACCENT {
            settings.types.schema_of(Extension::Unaccent)
        } else {
            Some("pg_catalog")
        }
    };
    let built_in =
        configurations::built_in().iter().filter_map(move |object| Some((schema(object)?, object)));
    built_in.chain(settings.types.search_objects().map(|(schema, object)| (schema, &**object)))
}

/// The value of a `regconfig` or a `regdictionary` with this text.
pub fn search_object_named(
    settings: &SessionSettings,
    kind: Scalar,
    text: &str,
) -> Result<Oid, ValueError> {
    if let Ok(number) = text.parse() {
        return Ok(Oid(number));
    }
    if let Some(oid) = Oid::of_reference(text) {
        return Ok(oid);
    }
    let parts = parse_ident(text, true).unwrap_or_default();
    let is_named = |object: &SearchObject| {
        object.is_dictionary() == (kind == Scalar::Regdictionary)
            && parts.last() == Some(&object.name)
    };
    let named: Vec<_> = search_objects(settings).filter(|(_, object)| is_named(object)).collect();
    let within = |wanted: &str| named.iter().find(|(schema, _)| *schema == wanted);
    let found = match parts.as_slice() {
        [_] => settings
            .relation_schemas()
            .find_map(within)
            .or_else(|| named.iter().find(|(_, object)| object.oid == UNACCENT)),
        [.., schema, _] => within(schema),
        [] => None,
    };
    found.map(|(_, object)| object.oid).ok_or_else(|| object_names::undefined_object(text, kind))
}

/// The session's default configuration.
fn current(build: &Build<'_>) -> Result<TypedExpr> {
    let (settings, ty) = (build.resolver.settings().of_session(), Scalar::Regconfig.into());
    let oid = settings
        .search
        .configuration
        .as_ref()
        .map_or(Ok(ENGLISH), |name| search_object_named(settings, Scalar::Regconfig, name))?;
    Ok(TypedExpr::new(
        FAMILY.call(CURRENT, vec![ty], ty, vec![literal(&Datum::Oid(oid.0), ty).expr]),
        ty,
    ))
}

/// A call of the same function with the default configuration before its arguments.
pub(super) fn by_default(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    args.insert(0, current(build)?);
    build.resolver.call(build.name, args)
}

/// The same for a function that answers a set.
pub(super) fn set_by_default(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    args.insert(0, current(build)?);
    build.resolver.set_returning(build.name, args)
}

/// Appends the user-defined objects that a call may need: the one that a constant names, with its
/// dictionaries, or else all.
pub(crate) fn add_definitions(
    settings: &SessionSettings,
    definition: &Definition,
    args: &mut Vec<TypedExpr>,
) {
    let takes_object = matches!(definition.args.first(), Some(ArgType::Exact(ty))
        if matches!(ty.scalar, Scalar::Regconfig | Scalar::Regdictionary));
    let Some(first) = args.first().filter(|_| takes_object && definition.args.len() > 1) else {
        return;
    };
    let mut needed: Vec<&SearchObject> =
        settings.types.search_objects().map(|(_, object)| &**object).collect();
    if let Some(Datum::Oid(oid)) = constant(&first.expr, first.ty) {
        let dictionaries: Vec<Oid> = needed
            .iter()
            .filter(|object| object.oid.0 == oid)
            .flat_map(|object| object.dictionaries())
            .collect();
        needed.retain(|object| object.oid.0 == oid || dictionaries.contains(&object.oid));
    }
    // Without their names, so that an index still matches after a renaming.
    let needed: Vec<_> = needed
        .into_iter()
        .map(|object| SearchObject { schema: Oid(0), name: String::new(), ..object.clone() })
        .collect();
    if let Some(bytes) = rmp_serde::to_vec(&needed).ok().filter(|_| !needed.is_empty()) {
        args.push(literal(&Datum::Bytea(bytes.into()), Scalar::Bytea.into()));
    }
}

/// What [`add_definitions`] has appended.
pub(crate) fn user_defined(args: &Args<'_>) -> Result<Vec<SearchObject>, ValueError> {
    match args.call.arg_types.last() {
        Some(ty) if ty.scalar == Scalar::Bytea => msgpack::decode(args.bytes(args.len() - 1)?)
            .map_err(|_| {
                ValueError::new(
                    SqlState::DATA_CORRUPTED,
                    "a text search configuration is malformed",
                )
            }),
        _ => Ok(Vec::new()),
    }
}

/// That of the configuration that is the first argument.
pub(super) fn analyzer(args: &Args<'_>) -> Result<Arc<Analyzer>, ValueError> {
    Analyzer::of(Oid(args.oid(0)?), &user_defined(args)?)
}
