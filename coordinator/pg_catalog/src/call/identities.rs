//! `pg_identify_object` and `pg_get_object_address`: an object's names by its numbers, and back.

use catalog::objects::routines::{RoutineKind, RoutineType};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use schema::built_in::{self, definitions, lookup, objects, pg_type};
use schema::names;
use types::system::object_names::ObjectNames;
use types::text::quoting::quote_ident;

use super::Arguments;
use crate::context::SystemContext;
use crate::{definition_text, roles};

/// Kind, schema, name and identity.
pub(super) struct Identity {
    pub(super) kind: String,
    pub(super) schema: Option<String>,
    pub(super) name: Option<String>,
    pub(super) identity: String,
}

impl Identity {
    /// For an object that stands alone, or is identified by the object that it belongs to.
    fn bare(kind: &str, identity: String) -> Self {
        Self { kind: kind.to_owned(), schema: None, name: None, identity }
    }

    /// Of what has one name in the database.
    fn named(kind: &str, name: &str) -> Self {
        let name = quote_ident(name);
        Self { name: Some(name.clone()), ..Self::bare(kind, name) }
    }

    fn into_row(self) -> Datum {
        let text = |text: Option<String>| text.map_or(Datum::Null, Datum::Text);
        Datum::Array(
            [
                Datum::Text(self.kind),
                text(self.schema),
                text(self.name),
                Datum::Text(self.identity),
            ]
            .into_iter()
            .collect(),
        )
    }
}

/// Answers `pg_identify_object(class, object, number)`.
pub(super) fn identify(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let (class, object, number) = (Oid(args.oid(0)?), Oid(args.oid(1)?), args.int4(2)?);
    let unknown = || Report::internal(format!("unrecognized object class: {}", class.0));
    let class = definitions::by_oid(class).ok_or_else(unknown)?.name;
    Ok(identity(system, class, object, number).map_or_else(|| missing(class), Identity::into_row))
}

/// Answers `pg_identify_object_as_address(class, object, number)`: the identity, taken apart.
pub(super) fn identify_as_address(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Datum::Array(row) = identify(system, args)? else { return Ok(Datum::Null) };
    let [Datum::Text(kind), _, _, Datum::Text(identity)] = &row[..] else {
        return Ok(Datum::Array(row[..3].to_vec().into()));
    };
    let (names, arguments) = match (kind.as_str(), &outside_of_quotes(identity, " on ")[..]) {
        ("type", _) => (vec![identity.clone()], Vec::new()),
        ("domain constraint", [name, domain]) => (vec![domain.clone()], names::split(name)?),
        ("cast", _) => {
            let mut types = outside_of_quotes(identity.trim_matches(['(', ')']), " AS ");
            let target = types.pop();
            (types, target.into_iter().collect())
        }
        (_, [name, table]) => ([names::split(table)?, names::split(name)?].concat(), Vec::new()),
        _ => {
            match &outside_of_quotes(identity.trim_start_matches("for ").trim_end_matches(')'), "(")
                [..]
            {
                [function, types] => (names::split(function)?, outside_of_quotes(types, ",")),
                name => (names::split(&name.concat())?, Vec::new()),
            }
        }
    };
    let texts = |texts: Vec<String>| Datum::Array(texts.into_iter().map(Datum::Text).collect());
    Ok(Datum::Array(vec![Datum::Text(kind.clone()), texts(names), texts(arguments)].into()))
}

/// What stands between the separators that are in no quoted name.
fn outside_of_quotes(text: &str, separator: &str) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    for part in text.split_terminator(separator) {
        match parts.last_mut().filter(|last| last.matches('"').count() % 2 == 1) {
            Some(last) => last.extend([separator, part]),
            None => parts.push(part.to_owned()),
        }
    }
    parts
}

/// Of an object that is gone its kind is known.
fn missing(class: &str) -> Datum {
    let kind = if class == "pg_class" { "relation" } else { class.trim_start_matches("pg_") };
    Datum::Array(
        [Datum::Text(kind.to_owned()), Datum::Null, Datum::Null, Datum::Null].into_iter().collect(),
    )
}

pub(super) fn identity(
    system: &SystemContext,
    class: &str,
    oid: Oid,
    number: i32,
) -> Option<Identity> {
    let catalog = &system.catalog;
    match class {
        "pg_class" => relation(system, oid, number),
        "pg_type" => {
            let (schema, name) = type_names(system, oid)?;
            Some(Identity {
                schema: Some(schema),
                name: Some(name),
                ..Identity::bare("type", qualified_type(system, oid))
            })
        }
        "pg_namespace" => {
            objects::schema_name(catalog, oid).map(|name| Identity::named("schema", name))
        }
        "pg_authid" => roles::role_name(catalog, oid).map(|name| Identity::named("role", &name)),
        "pg_proc" => routine(system, oid),
        "pg_constraint" => constraint(system, oid),
        "pg_trigger" => definition_text::TriggerOwner::all(catalog).find_map(|owner| {
            let trigger = owner.triggers.iter().find(|trigger| trigger.oid == oid)?;
            Some(Identity::bare(
                "trigger",
                format!("{} on {}", quote_ident(&trigger.name), qualified(system, owner.oid)?),
            ))
        }),
        "pg_attrdef" => catalog.tables().find_map(|table| {
            let column = table
                .columns
                .iter()
                .find(|column| objects::default_oid(table.oid, column.attnum) == oid)?;
            Some(Identity::bare(
                "default value",
                format!("for {}.{}", qualified(system, table.oid)?, quote_ident(&column.name)),
            ))
        }),
        "pg_rewrite" if let Some(rule) = catalog.rules_mentioning(oid).find(|it| it.oid == oid) => {
            Some(Identity::bare(
                "rule",
                format!("{} on {}", quote_ident(&rule.name), qualified(system, rule.relation)?),
            ))
        }
        "pg_extension" => catalog
            .extensions()
            .find(|it| it.oid == oid)
            .map(|it| Identity::named("extension", it.extension.name())),
        "pg_rewrite" => catalog.views().find_map(|view| {
            (objects::rule_oid(view.oid) == oid).then_some(())?;
            Some(Identity::bare("rule", format!("\"_RETURN\" on {}", qualified(system, view.oid)?)))
        }),
        "pg_policy" => {
            let policy = catalog.policies().find(|policy| policy.oid == oid)?;
            Some(Identity::bare(
                "policy",
                format!("{} on {}", quote_ident(&policy.name), qualified(system, policy.table)?),
            ))
        }
        "pg_language" => {
            let name = match oid {
                lookup::SQL_LANGUAGE => "sql",
                lookup::PLPGSQL_LANGUAGE => "plpgsql",
                lookup::INTERNAL_LANGUAGE => "internal",
                _ => return None,
            };
            Some(Identity::named("language", name))
        }
        "pg_cast" => built_in::functions::cast_types(oid).map(|(from, to)| {
            let name = |ty: u32| qualified_type(system, Oid(ty));
            Identity::bare("cast", format!("({} AS {})", name(from), name(to)))
        }),
        _ => None,
    }
}

/// A relation's name with its schema.
fn qualified(system: &SystemContext, oid: Oid) -> Option<String> {
    let (name, schema) = objects::by_oid(&system.catalog, oid)?;
    Some(names::qualified(objects::schema_name(&system.catalog, schema)?, &name))
}

fn relation(system: &SystemContext, oid: Oid, number: i32) -> Option<Identity> {
    let listed = &objects::listed(&system.catalog, oid)?;
    let kind = listed.kind();
    let schema = objects::schema_name(&system.catalog, listed.schema())?;
    let whole = names::qualified(schema, listed.name());
    let (kind, identity) = match number {
        0 => (kind.to_owned(), whole),
        _ => {
            let columns = objects::columns(listed);
            let column = columns.iter().find(|column| i32::from(column.attnum) == number)?;
            (format!("{kind} column"), format!("{whole}.{}", quote_ident(column.name)))
        }
    };
    Some(Identity {
        kind,
        schema: Some(quote_ident(schema)),
        name: Some(quote_ident(listed.name())),
        identity,
    })
}

/// Schema and name of a type, quoted.
fn type_names(system: &SystemContext, oid: Oid) -> Option<(String, String)> {
    if let Some((ty, is_array)) = system.catalog.user_types().by_either_oid(oid) {
        let name = if is_array { format!("_{}", ty.name) } else { ty.name.clone() };
        return Some((
            quote_ident(objects::schema_name(&system.catalog, ty.schema)?),
            quote_ident(&name),
        ));
    }
    let name = match pg_type::by_oid(oid) {
        Some(ty) => ty.name.to_owned(),
        None => {
            let ty = SqlType::from_oid(oid)?;
            format!("{}{}", if ty.is_array { "_" } else { "" }, ty.scalar.internal_name())
        }
    };
    Some(("pg_catalog".to_owned(), quote_ident(&name)))
}

/// Whether SQL has words of its own for a type.
fn is_of_grammar(ty: Scalar) -> bool {
    matches!(ty, Scalar::Numeric | Scalar::Bit | Scalar::Interval)
        || SqlType::from(ty).plain_name() != ty.internal_name()
}

/// A type's name as SQL says it, with its schema unless the name is a part of the grammar.
fn qualified_type(system: &SystemContext, oid: Oid) -> String {
    let own =
        SqlType::from_oid(oid).filter(|_| system.catalog.user_types().by_either_oid(oid).is_none());
    let Some((schema, name)) = type_names(system, oid) else { return "???".to_owned() };
    match own {
        Some(ty) if is_of_grammar(ty.scalar) => ty.plain_name(),
        Some(ty) if ty.is_array => format!("pg_catalog.{}", ty.plain_name()),
        _ => {
            match name.strip_prefix('_').filter(|_| {
                system.catalog.user_types().by_either_oid(oid).is_some_and(|(_, is_array)| is_array)
            }) {
                Some(element) => format!("{schema}.{element}[]"),
                None => format!("{schema}.{name}"),
            }
        }
    }
}

fn routine(system: &SystemContext, oid: Oid) -> Option<Identity> {
    let shown = |schema: &str, name: &str, types: Vec<String>| {
        format!("{}({})", names::qualified(schema, name), types.join(","))
    };
    let (kind, schema, identity) = match system.catalog.routine(oid) {
        Some(routine) => {
            let schema = objects::schema_name(&system.catalog, routine.schema)?;
            let ty = |ty: &RoutineType| match ty {
                RoutineType::Value(ty) => qualified_type(system, ty.oid()),
                RoutineType::Pseudo(name) => format!("pg_catalog.{name}"),
            };
            let kind = match routine.kind {
                RoutineKind::Function => "function",
                RoutineKind::Procedure => "procedure",
                RoutineKind::Aggregate => "aggregate",
            };
            (
                kind,
                schema,
                shown(
                    schema,
                    &routine.name,
                    routine.inputs().map(|argument| ty(&argument.ty)).collect(),
                ),
            )
        }
        None => {
            let (name, types) = built_in::functions::signature(oid)?;
            let kind =
                if functions::resolve::is_aggregate(name) { "aggregate" } else { "function" };
            (
                kind,
                "pg_catalog",
                shown(
                    "pg_catalog",
                    name,
                    types.iter().map(|ty| qualified_type(system, Oid(*ty))).collect(),
                ),
            )
        }
    };
    Some(Identity { schema: Some(quote_ident(schema)), ..Identity::bare(kind, identity) })
}

fn constraint(system: &SystemContext, oid: Oid) -> Option<Identity> {
    let of = |kind: &str, schema: Oid, name: &str, owner: String| {
        let schema = objects::schema_name(&system.catalog, schema).map(quote_ident);
        Identity { schema, ..Identity::bare(kind, format!("{} on {owner}", quote_ident(name))) }
    };
    let of_table = system.catalog.tables().find_map(|table| {
        let checks = table.checks.iter().map(|check| (check.oid, &check.name));
        let uniques = table.uniques.iter().map(|unique| (unique.oid, &unique.name));
        let keys = table.foreign_keys.iter().map(|key| (key.oid, &key.name));
        let (_, name) = checks.chain(uniques).chain(keys).find(|(found, _)| *found == oid)?;
        Some(of("table constraint", table.schema, name, qualified(system, table.oid)?))
    });
    of_table.or_else(|| {
        system.catalog.all_user_types().find_map(|ty| {
            let check = ty.domain()?.checks.iter().find(|check| check.oid == oid)?;
            Some(of("domain constraint", ty.schema, &check.name, qualified_type(system, ty.oid)))
        })
    })
}

/// Answers `pg_get_object_address(kind, names, arguments)`: the catalog, the object, and the number
/// of a column.
pub(super) fn address(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let kind = args.text(0)?.to_lowercase();
    let (path, arguments) = (texts(args.value(1)), texts(args.value(2)));
    let exactly_one = || match path.as_slice() {
        [name] => Ok(name.clone()),
        _ => Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "name list length must be exactly 1",
        )),
    };

    let found = |class: Scalar, text: &str, what: &str, state: SqlState| {
        let missing =
            || Report::new(state, format!("{what} \"{}\" does not exist", path.join(".")));
        system.object_by_name(class, text)?.map(Oid).ok_or_else(missing)
    };
    let (class, object, number) = match kind.as_str() {
        "table" | "view" | "materialized view" | "index" | "sequence" => {
            let oid =
                found(Scalar::Regclass, &quoted(&path), "relation", SqlState::UNDEFINED_TABLE)?;
            if objects::listed(&system.catalog, oid).is_none_or(|listed| listed.kind() != kind) {
                let article = if kind == "index" { "an" } else { "a" };
                let name = path.last().cloned().unwrap_or_default();
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("\"{name}\" is not {article} {kind}"),
                ));
            }
            ("pg_class", oid, 0)
        }
        "table column" | "view column" | "materialized view column" => {
            let (table, attnum) = column_address(system, &path)?;
            ("pg_class", table, attnum)
        }
        "schema" => {
            let name = quote_ident(&exactly_one()?);
            let oid = found(Scalar::Regnamespace, &name, "schema", SqlState::INVALID_SCHEMA_NAME)?;
            ("pg_namespace", oid, 0)
        }
        "role" => {
            let name = quote_ident(&exactly_one()?);
            ("pg_authid", found(Scalar::Regrole, &name, "role", SqlState::UNDEFINED_OBJECT)?, 0)
        }
        "type" | "domain" => {
            let name = exactly_one()?;
            ("pg_type", found(Scalar::Regtype, &name, "type", SqlState::UNDEFINED_OBJECT)?, 0)
        }
        "function" | "procedure" | "aggregate" | "routine" => {
            ("pg_proc", routine_address(system, &kind, &path, &arguments)?, 0)
        }
        _ => {
            return Err(Report::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized object type \"{kind}\""),
            ));
        }
    };
    let class = definitions::named("pg_catalog", class).map_or(Oid(0), |relation| relation.oid);
    Ok(Datum::Array(
        [Datum::Oid(class.0), Datum::Oid(object.0), Datum::Int4(i32::from(number))]
            .into_iter()
            .collect(),
    ))
}

/// The relation and the number of the column that a path names.
fn column_address(system: &SystemContext, path: &[String]) -> Result<(Oid, i16), Report> {
    let (column, table) =
        path.split_last().ok_or_else(|| Report::internal("a column has a name"))?;
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{}\" does not exist", table.join(".")),
        )
    };
    let oid =
        system.object_by_name(Scalar::Regclass, &quoted(table))?.map(Oid).ok_or_else(missing)?;
    let listed = objects::listed(&system.catalog, oid);
    let columns = listed.as_ref().map(objects::columns).unwrap_or_default();
    let name = table.last().cloned().unwrap_or_default();
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{name}\" does not exist"),
        )
    };
    Ok((oid, columns.iter().find(|known| known.name == column).ok_or_else(missing)?.attnum))
}

fn routine_address(
    system: &SystemContext,
    kind: &str,
    path: &[String],
    arguments: &[String],
) -> Result<Oid, Report> {
    let text = format!("{}({})", quoted(path), arguments.join(","));
    let missing = || {
        let name = format!("{}({})", path.join("."), arguments.join(", "));
        Report::new(SqlState::UNDEFINED_FUNCTION, format!("{kind} {name} does not exist"))
    };
    system.object_by_name(Scalar::Regprocedure, &text)?.map(Oid).ok_or_else(missing)
}

fn quoted(path: &[String]) -> String {
    path.iter().map(|part| quote_ident(part)).collect::<Vec<_>>().join(".")
}

fn texts(value: &Datum) -> Vec<String> {
    let Datum::Array(values) = value else { return Vec::new() };
    values
        .iter()
        .filter_map(|value| if let Datum::Text(text) = value { Some(text.clone()) } else { None })
        .collect()
}
