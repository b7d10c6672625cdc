//! All built-in definitions, by name and by key, and the DataFusion object for a unique name
//! (`udf_names`) in a serialised plan.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use common::types::SqlType;
use common::user_types::extensions::{Extension, Extensions};
use datafusion::logical_expr::{AggregateUDF, Expr, ScalarUDF, Volatility, WindowUDF};

use crate::collation::Derivation;
use crate::definition::{ArgType, Body, Definition};
use crate::set_returning::{PREFIX, row_type};
use crate::udf_names::{COLLATE, SPREAD, of_hex, read_type, read_types};
use crate::vectorised::VectorisedFunction;

struct Registry {
    by_name: HashMap<&'static str, Vec<&'static Definition>>,
    by_key: HashMap<&'static str, &'static Definition>,
}

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = Registry { by_name: HashMap::new(), by_key: HashMap::new() };
    for definition in all() {
        // Definitions live as long as the process: expressions refer to them.
        let definition: &'static Definition = Box::leak(Box::new(definition));
        if !definition.hidden {
            registry.by_name.entry(&definition.name).or_default().push(definition);
        }
        let before = registry.by_key.insert(&definition.key, definition);
        debug_assert!(before.is_none(), "two definitions of {}", definition.key);
    }
    registry
});

fn all() -> Vec<Definition> {
    let families = [
        crate::casts::kernel::definitions(),
        crate::operators::keys::definitions(),
        crate::collation::definitions(),
        crate::resolve::arrays::definitions(),
        crate::resolve::quantified::definitions(),
        crate::resolve::quantified_rows::definitions(),
        crate::resolve::conditional::definitions(),
        crate::resolve::row_counts::definitions(),
        crate::resolve::samples::definitions(),
        crate::aggregates::float_extremes::definitions(),
        crate::operators::comparison::definitions(),
        crate::operators::arithmetic::definitions(),
        crate::operators::decimals::definitions(),
        crate::library::definitions(),
        crate::set_returning::definitions(),
        crate::windows::definitions(),
    ];
    families.into_iter().flatten().collect()
}

/// The definitions that a name may mean, functions and operators alike.
pub(crate) fn named(name: &str, extensions: Extensions) -> Cow<'static, [&'static Definition]> {
    let all = REGISTRY.by_name.get(name).map_or(&[][..], Vec::as_slice);
    let is_visible = |definition: &&Definition| extensions.has(definition.extension);
    if all.iter().all(is_visible) {
        all.into()
    } else {
        all.iter().copied().filter(is_visible).collect()
    }
}

/// The extensions that have a function or an operator of that name.
pub fn extensions_with(name: &str) -> impl Iterator<Item = Extension> {
    let of_name = |name: &str| {
        REGISTRY
            .by_name
            .get(name)
            .into_iter()
            .flatten()
            .filter_map(|definition| definition.extension)
    };
    let others: &[Extension] = match name {
        "min" | "max" | "citext" => &[Extension::Citext],
        "avg" | "sum" => &[Extension::Vector],
        "gen_random_uuid" => &[Extension::Pgcrypto],
        "uuid_generate_v4" => &[Extension::UuidOssp],
        "pg_stat_statements_reset" => &[Extension::PgStatStatements],
        _ => &[],
    };
    of_name(name).chain(of_name(&format!("{PREFIX}{name}"))).chain(others.iter().copied())
}

/// A function of an extension, as the catalogs show it.
#[derive(Clone, Debug)]
pub struct ExtensionFunction {
    pub extension: Extension,
    pub name: &'static str,
    pub arguments: Vec<SqlType>,
    pub result: SqlType,
    pub returns_set: bool,
    pub is_strict: bool,
    pub volatility: Volatility,
}

/// The functions of all extensions, but for polymorphic ones, in the order of their signatures.
pub fn extension_functions() -> Vec<ExtensionFunction> {
    let mut visible: Vec<_> = REGISTRY
        .by_name
        .values()
        .flatten()
        .filter(|definition| !is_operator_symbol(&definition.name))
        .collect();
    visible.sort_by_key(|definition| &definition.key);
    let exact = |arg: &ArgType| if let ArgType::Exact(ty) = arg { Some(*ty) } else { None };
    let described = |definition: &&'static Definition| {
        let (of_set, result) = (definition.name.strip_prefix(PREFIX), exact(&definition.result)?);
        Some(ExtensionFunction {
            extension: definition
                .extension
                .or((definition.name == "uuid_generate_v4").then_some(Extension::UuidOssp))?,
            name: of_set.unwrap_or(&definition.name),
            arguments: definition.args.iter().map(exact).collect::<Option<_>>()?,
            result: of_set.map_or(result, |name| row_type(name, result)),
            returns_set: of_set.is_some(),
            is_strict: definition.strict,
            volatility: definition.volatility,
        })
    };
    visible.into_iter().filter_map(described).collect()
}

/// A definition by its key. The keys come from this crate.
fn by_key(key: &str) -> &'static Definition {
    REGISTRY.by_key.get(key).copied().unwrap_or_else(|| unreachable!("no definition of {key}"))
}

/// A call of a definition that only this crate's rules use.
pub(crate) fn call_hidden(
    key: &str,
    arg_types: Vec<SqlType>,
    result: SqlType,
    args: Vec<Expr>,
) -> Expr {
    call_collated(key, Derivation::Default, arg_types, result, args)
}

/// The same in a collation.
pub(crate) fn call_collated(
    key: &str,
    collation: Derivation,
    arg_types: Vec<SqlType>,
    result: SqlType,
    args: Vec<Expr>,
) -> Expr {
    VectorisedFunction::new(by_key(key), arg_types, result).collated(collation.collation()).of(args)
}

/// The scalar function of a unique name; `None` when it is none of this crate's.
pub fn scalar_udf(unique_name: &str) -> Option<Arc<ScalarUDF>> {
    let function = match unique_name.split_once(COLLATE) {
        Some((name, collation)) => vectorised(name)?.collated(Some(of_hex(collation)?)),
        None => vectorised(unique_name)?,
    };
    Some(Arc::new(function.into_udf()))
}

/// The name and the result's type of a function that [`crate::context::CatalogLookup::ask`]
/// answers.
pub fn asking_function(function: &ScalarUDF) -> Option<(&'static str, SqlType)> {
    match function.as_async().and_then(|_| REGISTRY.by_key.get(function.name()))? {
        Definition { name, body: Body::Ask, result: ArgType::Exact(result), .. } => {
            Some((name, *result))
        }
        _ => None,
    }
}

fn vectorised(unique_name: &str) -> Option<VectorisedFunction> {
    if let Some(definition) = REGISTRY.by_key.get(unique_name) {
        let exact = |arg: &ArgType| if let ArgType::Exact(ty) = arg { Some(*ty) } else { None };
        let args: Option<Vec<SqlType>> = definition.args.iter().map(exact).collect();
        return Some(VectorisedFunction::new(definition, args?, exact(&definition.result)?));
    }
    let (key, types) = unique_name.rsplit_once('#')?;
    let (args, result) = types.split_once('>')?;
    let definition = REGISTRY.by_key.get(key)?;
    if let Some(args) = args.strip_prefix(SPREAD) {
        return Some(
            VectorisedFunction::new(definition, read_types(args)?, read_type(result)?).spreading(),
        );
    }
    Some(VectorisedFunction::new(definition, read_types(args)?, read_type(result)?))
}

/// The aggregate of a unique name; `None` when it is none of this crate's.
pub fn aggregate_udf(unique_name: &str) -> Option<Arc<AggregateUDF>> {
    crate::aggregates::udf_by_name(unique_name)
}

/// The window function of a name; `None` when it is none of this crate's.
pub fn window_udf(name: &str) -> Option<Arc<WindowUDF>> {
    crate::windows::udf_by_name(name)
}

/// All functions whose unique name is fixed: those without polymorphic arguments.
pub fn scalar_functions() -> Vec<Arc<ScalarUDF>> {
    REGISTRY.by_key.keys().filter_map(|key| scalar_udf(key)).collect()
}

/// Whether a name is an operator's symbol.
pub(crate) fn is_operator_symbol(name: &str) -> bool {
    !name.starts_with(|c: char| c.is_alphabetic() || c == '_')
}
