//! Resolves the objects that GRANT and REVOKE name.

use catalog::objects::privileges::ObjectClass;
use catalog::objects::routines::RoutineKind;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::{functions, lookup};
use schema::names::split_name;
use schema::privileges::routine_kind;
use syntax::ast::ObjectName;
use syntax::statement::grant::{GrantTarget, ManyObjects};
use syntax::statement::routine::RoutineWord;

use crate::lookup::context::DdlContext;
use crate::lookup::relations::{key_constraint, missing_relation};
use crate::lookup::signatures::{find_routine, routine_type};
use crate::lookup::type_names::missing_type;
use crate::role::roles::Work;

/// An object whose list changes.
pub(super) struct Target {
    pub(super) oid: Oid,
    pub(super) class: ObjectClass,
    pub(super) kind: &'static str,
    pub(super) name: String,
}

pub(super) fn word_of(word: RoutineWord) -> &'static str {
    match word {
        RoutineWord::Function => "function",
        RoutineWord::Procedure => "procedure",
        RoutineWord::Aggregate => "aggregate",
        RoutineWord::Routine => "routine",
    }
}

pub(super) fn targets(work: &Work<'_>, target: &GrantTarget) -> Result<Vec<Target>, Report> {
    let context = work.context();
    match target {
        GrantTarget::Tables(names) => names.iter().map(|name| relation(&context, name)).collect(),
        GrantTarget::Sequences(names) => {
            let sequence = |name: &ObjectName| {
                let found = relation(&context, name)?;
                let wrong = || {
                    Report::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("\"{}\" is not a sequence", found.name),
                    )
                };
                if found.class == ObjectClass::Sequence { Ok(found) } else { Err(wrong()) }
            };
            names.iter().map(sequence).collect()
        }
        GrantTarget::Schemas(names) => names.iter().map(|name| schema(&context, name)).collect(),
        GrantTarget::Databases(names) => {
            names.iter().map(|name| database(&context, name)).collect()
        }
        GrantTarget::Languages(names) => names.iter().map(|name| language(name)).collect(),
        GrantTarget::Types { are_domains, names } => {
            names.iter().map(|name| ty(&context, name, *are_domains)).collect()
        }
        GrantTarget::Routines(word, names) => {
            let find = |name| match (find_routine(&context, *word, name), word) {
                // Aggregates are functions here.
                (Err(wrong), RoutineWord::Function) => {
                    find_routine(&context, RoutineWord::Aggregate, name).map_err(|_| wrong)
                }
                (found, _) => found,
            };
            let routine = |name| match find(name) {
                Ok(routine) => Ok(of_routine(&routine)),
                Err(missing) => built_in(&context, name).ok_or(missing),
            };
            names.iter().map(routine).collect()
        }
        GrantTarget::AllIn(objects, schemas) => {
            let mut all = Vec::new();
            for name in schemas {
                let schema = schema(&context, name)?.oid;
                all.extend(in_schema(&context, *objects, schema));
            }
            Ok(all)
        }
        GrantTarget::Other(what) => Err(Report::unsupported(format!("GRANT on {what}"))),
    }
}

fn relation(context: &DdlContext, name: &ObjectName) -> Result<Target, Report> {
    let bare = split_name(name)?.1;
    if context.index(name)?.is_some() || key_constraint(context, name)?.is_some() {
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is an index")));
    }
    let found = context.named(name, |state, schema, name| {
        state.relation_named(schema, name).or_else(|| lookup::oid_of(state, schema, name))
    })?;
    let oid = found.ok_or_else(|| missing_relation(name))?;
    let class = if context.state.sequence(oid).is_some() {
        ObjectClass::Sequence
    } else {
        ObjectClass::Table
    };
    Ok(Target { oid, class, kind: kind_word(class), name: bare })
}

/// Views are called tables here.
fn kind_word(class: ObjectClass) -> &'static str {
    if class == ObjectClass::Sequence { "sequence" } else { "table" }
}

pub(super) fn schema(context: &DdlContext, name: &str) -> Result<Target, Report> {
    let missing =
        || Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
    let oid = lookup::schema_named(&context.state, name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Schema, kind: "schema", name: name.to_owned() })
}

fn database(context: &DdlContext, name: &str) -> Result<Target, Report> {
    let missing = || {
        Report::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
    };
    let oid = lookup::database_named(&context.state, name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Database, kind: "database", name: name.to_owned() })
}

fn language(name: &str) -> Result<Target, Report> {
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist"));
    if matches!(name, "c" | "internal") {
        let detail = "GRANT and REVOKE are not allowed on untrusted languages, because only \
                      superusers can use untrusted languages.";
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("language \"{name}\" is not trusted"),
        )
        .with_detail(detail));
    }
    let oid = lookup::language_named(name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Language, kind: "language", name: name.to_owned() })
}

fn ty(context: &DdlContext, name: &ObjectName, is_domain: bool) -> Result<Target, Report> {
    let plain = name.dotted();
    let target = |oid| Target { oid, class: ObjectClass::Type, kind: "type", name: plain.clone() };
    let is_array = plain
        .strip_prefix('_')
        .is_some_and(|element| context.state.all_user_types().any(|ty| *ty.name == *element));
    match context.user_type(name)? {
        None if is_array => Err(Report::new(
            SqlState::INVALID_GRANT_OPERATION,
            "cannot set privileges of array types",
        )
        .with_hint("Set the privileges of the element type instead.")),
        Some(ty) if is_domain && ty.domain().is_none() => {
            Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{plain}\" is not a domain")))
        }
        Some(ty) => Ok(target(ty.oid)),
        None => lookup::own_type_named(&plain).map(target).ok_or_else(|| missing_type(name)),
    }
}

fn of_routine(routine: &catalog::objects::routines::Routine) -> Target {
    Target {
        oid: routine.oid,
        class: ObjectClass::Routine,
        kind: routine_kind(routine),
        name: routine.name.clone(),
    }
}

/// A built-in function.
fn built_in(
    context: &DdlContext,
    wanted: &syntax::statement::routine::RoutineName,
) -> Option<Target> {
    let name = split_name(&wanted.name).ok()?.1;
    let oid = match &wanted.arguments {
        None => functions::any_function_named(&name),
        Some(arguments) => {
            let types = arguments.iter().map(|argument| {
                match routine_type(context, &argument.ty).ok()? {
                    catalog::objects::routines::RoutineType::Value(ty) => Some(ty.oid().0),
                    catalog::objects::routines::RoutineType::Pseudo(_) => None,
                }
            });
            functions::built_in_function(&name, &types.collect::<Option<Vec<u32>>>()?)
                .map(|found| found.oid)
        }
    }?;
    Some(Target { oid, class: ObjectClass::Routine, kind: "function", name })
}

fn in_schema(context: &DdlContext, objects: ManyObjects, schema: Oid) -> Vec<Target> {
    let state = &context.state;
    let target = |oid, class, name: &str| Target {
        oid,
        class,
        kind: kind_word(class),
        name: name.to_owned(),
    };
    let of_kind = |kinds: &'static [RoutineKind]| {
        state
            .routines()
            .filter(move |routine| routine.schema == schema && kinds.contains(&routine.kind))
            .map(|routine| of_routine(routine))
    };
    match objects {
        ManyObjects::Tables => {
            let tables = state
                .tables()
                .filter(|table| table.schema == schema)
                .map(|table| target(table.oid, ObjectClass::Table, &table.name));
            let views = state
                .views()
                .filter(|view| view.schema == schema)
                .map(|view| target(view.oid, ObjectClass::Table, &view.name));
            tables.chain(views).collect()
        }
        ManyObjects::Sequences => {
            let sequences = state.sequences().filter(|sequence| sequence.schema == schema);
            sequences
                .map(|sequence| target(sequence.oid, ObjectClass::Sequence, &sequence.name))
                .collect()
        }
        ManyObjects::Functions => {
            of_kind(&[RoutineKind::Function, RoutineKind::Aggregate]).collect()
        }
        ManyObjects::Procedures => of_kind(&[RoutineKind::Procedure]).collect(),
        ManyObjects::Routines => {
            of_kind(&[RoutineKind::Function, RoutineKind::Aggregate, RoutineKind::Procedure])
                .collect()
        }
        ManyObjects::Types | ManyObjects::Schemas => Vec::new(),
    }
}
