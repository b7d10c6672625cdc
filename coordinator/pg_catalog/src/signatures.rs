//! Functions and operators with the types of what they take: the texts of `regprocedure`, `regoper`
//! and `regoperator`.

use catalog::objects::routines::RoutineType;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use schema::built_in::functions::{self, Operator};
use schema::built_in::objects;
use schema::built_in::pg_type::type_oid;
use schema::names;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;

/// The operand that a prefix operator does not have.
const NO_OPERAND: &str = "none";

/// `name(type, …)`: the name and the types' oids, 0 for `NONE`.
fn parts<'t>(system: &SystemContext, text: &'t str) -> Result<(&'t str, Vec<u32>), Report> {
    let malformed = |what: &str| {
        Report::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("expected a {what} parenthesis"))
    };
    let (name, list) = text.split_once('(').ok_or_else(|| malformed("left"))?;
    let list = list.trim_end().strip_suffix(')').ok_or_else(|| malformed("right"))?;
    let mut types = Vec::new();
    let (mut depth, mut start) = (0_usize, 0);
    for (at, c) in list.char_indices().chain([(list.len(), ',')]) {
        match c {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                let word = list[start..at].trim();
                start = at + 1;
                if !word.is_empty() {
                    types.push(if word.eq_ignore_ascii_case(NO_OPERAND) {
                        0
                    } else {
                        system.type_by_words(word)?.0
                    });
                }
            }
            _ => {}
        }
    }
    Ok((name.trim(), types))
}

/// The function that `name(type, …)` means.
pub(super) fn function(system: &SystemContext, text: &str) -> Result<Option<Oid>, Report> {
    let (name, types) = parts(system, text)?;
    match functions::by_signature(&names::split(name)?, &types) {
        Some(oid) => Ok(Some(oid)),
        None => Ok(system
            .routines_named(name)?
            .into_iter()
            .find(|routine| routine.input_oids() == types)
            .map(|routine| routine.oid)),
    }
}

/// A function as `regprocedure` prints it.
pub(super) fn function_text(system: &SystemContext, oid: Oid) -> Option<String> {
    let Some(routine) = system.catalog.routine(oid) else {
        return functions::object_text(Scalar::Regprocedure, oid);
    };
    Some(format!("{}({})", system.routine_name(routine)?, routine.input_names().join(",")))
}

/// The symbol of an operator's name, if its schema is the server's.
fn symbol(text: &str) -> Option<&str> {
    match text.trim().rsplit_once('.') {
        Some((schema, symbol)) if schema.trim().eq_ignore_ascii_case("pg_catalog") => Some(symbol),
        Some(_) => None,
        None => Some(text.trim()),
    }
}

/// The user-defined operators that a name may mean, in the order of the search path.
fn made_operators(system: &SystemContext, text: &str) -> Result<Vec<Oid>, Report> {
    let (schema, name) = match text.trim().rsplit_once('.') {
        Some((schema, name)) => (names::split(schema)?.pop(), name),
        None => (None, text.trim()),
    };
    let settings = &system.settings;
    let made = settings.routines.operators(&settings.search_path, schema.as_deref(), name);
    Ok(made.iter().map(|it| it.signature.oid).collect())
}

/// The only operator of a name; 42725 when there are several.
pub(super) fn operator(system: &SystemContext, text: &str) -> Result<Option<Oid>, Report> {
    let own = functions::operators().filter(|operator| Some(operator.symbol) == symbol(text));
    let mut found = own.map(|it| it.oid).chain(made_operators(system, text)?);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(Report::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("more than one operator named {text}"),
        )),
        (first, _) => Ok(first),
    }
}

/// The operator that `symbol(type,type)` means.
pub(super) fn operator_of_types(system: &SystemContext, text: &str) -> Result<Option<Oid>, Report> {
    let (name, types) = parts(system, text)?;
    let operands = match types.as_slice() {
        [left, right] => (*left, *right),
        [_] => {
            let report = Report::new(SqlState::UNDEFINED_PARAMETER, "missing argument");
            return Err(
                report.with_hint("Use NONE to denote the missing argument of a unary operator.")
            );
        }
        _ => {
            let report = Report::new(SqlState::TOO_MANY_ARGUMENTS, "too many arguments");
            return Err(report.with_hint("Provide two argument types for operator."));
        }
    };
    let is_it = |operator: &Operator| {
        Some(operator.symbol) == symbol(name) && (operator.left, operator.right) == operands
    };
    let has_operands = |oid: &Oid| {
        system.catalog.operator(*oid).is_some_and(|made| {
            let left = made.left.as_ref().map_or(0, |ty| type_oid(ty).0);
            (left, type_oid(&made.right).0) == operands
        })
    };
    let made = made_operators(system, name)?.into_iter().find(has_operands);
    Ok(functions::operators().find(is_it).map(|operator| operator.oid).or(made))
}

/// An operator as `regoper` prints it, or with its types as `regoperator` does.
pub(super) fn operator_text(system: &SystemContext, oid: Oid, with_types: bool) -> Option<String> {
    if let Some(made) = system.catalog.operators().find(|operator| operator.oid == oid) {
        return made_operator_text(system, made, with_types);
    }
    let operator = functions::operators().find(|operator| operator.oid == oid)?;
    let kind = if with_types { Scalar::Regoperator } else { Scalar::Regoper };
    functions::object_text(kind, oid).or_else(|| Some(format!("pg_catalog.{}", operator.symbol)))
}

fn made_operator_text(
    system: &SystemContext,
    operator: &catalog::objects::operators::Operator,
    with_types: bool,
) -> Option<String> {
    let left = operator.left.as_ref().map(type_oid);
    let is_hidden =
        functions::is_built_in_operator(&operator.name, left, type_oid(&operator.right));
    let name = match system.is_in_search_path(operator.schema) && !is_hidden {
        true => operator.name.clone(),
        false => format!(
            "{}.{}",
            quote_ident(objects::schema_name(&system.catalog, operator.schema)?),
            operator.name
        ),
    };
    let left = operator.left.as_ref().map_or_else(|| NO_OPERAND.to_uppercase(), RoutineType::name);
    Some(if with_types { format!("{name}({left},{})", operator.right.name()) } else { name })
}

impl SystemContext {
    /// The functions that users made under a name, in the schema that it says or those of the
    /// search path.
    pub(super) fn routines_named(
        &self,
        text: &str,
    ) -> Result<Vec<&catalog::objects::routines::Routine>, Report> {
        let parts = names::split(text)?;
        let Some((name, schema)) = parts.split_last() else { return Ok(Vec::new()) };
        let is_there = |in_schema: Oid| match schema.last() {
            Some(schema) => {
                self.catalog.schema_named(schema).is_some_and(|found| found.oid == in_schema)
            }
            None => self.is_in_search_path(in_schema),
        };
        Ok(self
            .catalog
            .routines()
            .filter(|routine| routine.name == *name && is_there(routine.schema))
            .map(|routine| &**routine)
            .collect())
    }

    /// A function's name, with its schema unless a bare name finds it.
    pub(super) fn routine_name(
        &self,
        routine: &catalog::objects::routines::Routine,
    ) -> Option<String> {
        if self.is_in_search_path(routine.schema) {
            return Some(quote_ident(&routine.name));
        }
        Some(names::qualified(objects::schema_name(&self.catalog, routine.schema)?, &routine.name))
    }

    /// The type that words of SQL mean, as `double precision`.
    fn type_by_words(&self, text: &str) -> Result<Oid, Report> {
        self.type_by_name(text)?.ok_or_else(|| {
            Report::new(SqlState::UNDEFINED_OBJECT, format!("type \"{text}\" does not exist"))
        })
    }
}
