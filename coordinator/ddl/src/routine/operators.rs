//! CREATE, ALTER, DROP and COMMENT ON OPERATOR.
//!
//! An operator may name another as its commutator or negator before that is there: then it is made
//! as a shell, without a function.

use catalog::objects::operators::{Operator, OperatorFunction};
use catalog::objects::routines::RoutineType;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use executor::session::SessionState;
use schema::built_in::functions::estimator;
use syntax::ast::{ObjectName, OperatorName, TypeName};
use syntax::statement::operator_and_cast::{CreateOperator, OperatorChange, OperatorStatement};

use crate::change::ids::Ids;
use crate::comment;
use crate::dependency::routine_dependents::{CalledObject, Removals, drop_operator_changes};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::operator_signature;
use crate::lookup::signatures::{find_operator, operator_schema, routine_type};
use crate::lookup::support_functions::{called_name, function_of_types, may_call};

/// Ids that a new operator may need: its own, and those of two shells.
const IDS: usize = 3;

/// What a statement changes.
pub(super) async fn changes(
    session: &mut SessionState,
    context: &DdlContext,
    statement: &OperatorStatement,
) -> Result<Vec<Change>, Report> {
    match statement {
        OperatorStatement::Create(create) => {
            for name in &create.unknown {
                session.notices.push(Report::new(
                    SqlState::WARNING,
                    format!("operator attribute \"{name}\" not recognized"),
                ));
            }
            let ids = Ids::take(session, IDS).await?;
            created(context, create, ids)
        }
        OperatorStatement::Drop { if_exists, operators, cascade } => {
            let mut changes = Vec::new();
            for wanted in operators {
                match find_operator(context, wanted) {
                    Ok(operator) => {
                        let called = called(context, &operator);
                        let mut gone = Removals::default();
                        gone.add_callers(context, &called, None)?;
                        changes.extend(gone.decided(session, &called.described, *cascade)?);
                        changes.extend(drop_operator_changes(context, &operator));
                    }
                    Err(error) if *if_exists && is_missing(&error) => {
                        let missing = match error.sqlstate {
                            SqlState::UNDEFINED_FUNCTION => {
                                format!("operator {} does not exist", wanted.name)
                            }
                            _ => error.message.clone(),
                        };
                        session.notices.push(Report::new(
                            SqlState::SUCCESSFUL_COMPLETION,
                            format!("{missing}, skipping"),
                        ));
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(changes)
        }
        OperatorStatement::Alter { operator, change } => {
            let found = find_operator(context, operator)?;
            altered(context, &found, change)
        }
        OperatorStatement::Comment { operator, text } => {
            Ok(vec![comment::change(find_operator(context, operator)?.oid, 0, text.as_deref())])
        }
    }
}

/// An operator as what calls it knows it.
pub(super) fn called(context: &DdlContext, operator: &Operator) -> CalledObject {
    let described = format!("operator {}", operator_signature(context, operator));
    CalledObject { oid: operator.oid, described }
}

fn is_missing(error: &Report) -> bool {
    matches!(
        error.sqlstate,
        SqlState::UNDEFINED_FUNCTION | SqlState::UNDEFINED_OBJECT | SqlState::INVALID_SCHEMA_NAME
    )
}

fn wrong(message: &str) -> Report {
    Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

fn created(
    context: &DdlContext,
    create: &CreateOperator,
    mut ids: Ids,
) -> Result<Vec<Change>, Report> {
    let mut operator = definition(context, create)?;
    let known = context.state.operators().find(|known| known.is_same(&operator));
    if known.is_some_and(|known| known.function.is_some()) {
        return Err(Report::new(
            SqlState::DUPLICATE_FUNCTION,
            format!("operator {} already exists", create.name),
        ));
    }
    operator.oid = match known {
        // A shell that gets its function, and keeps those that speak of it.
        Some(shell) => {
            (operator.commutator, operator.negator) = (shell.commutator, shell.negator);
            shell.oid
        }
        None => ids.oid()?,
    };
    let mut changes = Vec::new();
    if let Some(name) = &create.commutator {
        let swapped = Operator {
            left: Some(operator.right.clone()),
            right: operator.left.clone().unwrap_or(operator.right.clone()),
            ..operator.clone()
        };
        let other = partner(context, name, &operator, swapped, &mut ids)?;
        operator.commutator = Some(other.oid);
        if other.oid != operator.oid && other.commutator.is_none() {
            changes.push(Change::PutOperator(Operator { commutator: Some(operator.oid), ..other }));
        }
    }
    if let Some(name) = &create.negator {
        let other = partner(context, name, &operator, operator.clone(), &mut ids)?;
        if other.oid == operator.oid {
            return Err(wrong("operator cannot be its own negator or sort operator"));
        }
        operator.negator = Some(other.oid);
        if other.negator.is_none() {
            changes.push(Change::PutOperator(Operator { negator: Some(operator.oid), ..other }));
        }
    }
    changes.insert(0, Change::PutOperator(operator));
    Ok(changes)
}

/// The operator of that name with the operands of `like`; a shell of it, if there is none.
fn partner(
    context: &DdlContext,
    name: &OperatorName,
    own: &Operator,
    like: Operator,
    ids: &mut Ids,
) -> Result<Operator, Report> {
    let wanted =
        Operator { name: name.symbol.clone(), schema: operator_schema(context, name)?, ..like };
    if wanted.is_same(own) {
        return Ok(own.clone());
    }
    if let Some(known) = context.state.operators().find(|known| known.is_same(&wanted)) {
        return Ok(Operator::clone(known));
    }
    let shell = Operator {
        oid: ids.oid()?,
        function: None,
        commutator: None,
        negator: None,
        hashes: false,
        merges: false,
        ..wanted
    };
    Ok(Operator { restrict: None, join: None, ..shell })
}

/// What CREATE says, without oid and partners.
fn definition(context: &DdlContext, create: &CreateOperator) -> Result<Operator, Report> {
    let schema = operator_schema(context, &create.name)?;
    if create.left.iter().chain(&create.right).any(|ty| ty.is_set) {
        return Err(wrong("SETOF type not allowed for operator argument"));
    }
    let function =
        create.function.as_ref().ok_or_else(|| wrong("operator function must be specified"))?;
    let operand =
        |ty: &Option<TypeName>| ty.as_ref().map(|ty| routine_type(context, ty)).transpose();
    let left = operand(&create.left)?;
    let right = match (operand(&create.right)?, &left) {
        (Some(right), _) => right,
        (None, None) => return Err(wrong("operator argument types must be specified")),
        (None, Some(_)) => {
            return Err(wrong("operator right argument type must be specified")
                .with_detail("Postfix operators are not supported."));
        }
    };
    let types: Vec<RoutineType> = left.iter().chain([&right]).cloned().collect();
    let found = function_of_types(context, function, &types)?;
    may_call(context, found.oid, function)?;
    let estimated = |name: &Option<ObjectName>, types: &'static str| {
        let find =
            |name| estimator(&called_name(name)).ok_or_else(|| missing_estimator(name, types));
        name.as_ref().map(find).transpose()
    };
    let restrict = estimated(&create.restrict, RESTRICT)?;
    let join = estimated(&create.join, JOIN)?;
    let checks = [
        (left.is_none() && join.is_some(), "only binary operators can have join selectivity"),
        (left.is_none() && create.merges, "only binary operators can merge join"),
        (left.is_none() && create.hashes, "only binary operators can hash"),
    ];
    let is_boolean = found.result == RoutineType::Value(Scalar::Bool.into());
    let of_boolean = [
        (!is_boolean && create.negator.is_some(), "only boolean operators can have negators"),
        (
            !is_boolean && restrict.is_some(),
            "only boolean operators can have restriction selectivity",
        ),
        (!is_boolean && join.is_some(), "only boolean operators can have join selectivity"),
        (!is_boolean && create.merges, "only boolean operators can merge join"),
        (!is_boolean && create.hashes, "only boolean operators can hash"),
        (
            left.is_none() && create.commutator.is_some(),
            "only binary operators can have commutators",
        ),
    ];
    if let Some((_, message)) = of_boolean[5..]
        .iter()
        .chain(&checks)
        .chain(&of_boolean[..5])
        .find(|(is_wrong, _)| *is_wrong)
    {
        return Err(wrong(message));
    }
    Ok(Operator {
        oid: Oid(0),
        schema,
        name: if create.name.symbol == "!=" { "<>".to_owned() } else { create.name.symbol.clone() },
        left,
        right,
        function: Some(OperatorFunction { oid: found.oid, result: found.result }),
        commutator: None,
        negator: None,
        hashes: create.hashes,
        merges: create.merges,
        restrict,
        join,
    })
}

const RESTRICT: &str = "internal, oid, internal, integer";

const JOIN: &str = "internal, oid, internal, smallint, internal";

fn missing_estimator(name: &ObjectName, types: &str) -> Report {
    Report::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({types}) does not exist"))
}

fn altered(
    context: &DdlContext,
    operator: &Operator,
    change: &OperatorChange,
) -> Result<Vec<Change>, Report> {
    let mut new = operator.clone();
    match change {
        OperatorChange::SetSchema(schema) => {
            let name = schema.name.clone();
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{name}\" does not exist"),
                )
            };
            new.schema = context.state.schema_named(&name).ok_or_else(missing)?.oid;
            if context.state.operators().any(|known| known.oid != new.oid && known.is_same(&new)) {
                let message = format!(
                    "operator {} already exists in schema \"{name}\"",
                    operator_signature(context, &new)
                );
                return Err(Report::new(SqlState::DUPLICATE_FUNCTION, message));
            }
        }
        OperatorChange::Set(attributes) => {
            for (attribute, value) in attributes {
                let (slot, types) = match attribute.as_str() {
                    "restrict" => (&mut new.restrict, RESTRICT),
                    "join" => (&mut new.join, JOIN),
                    "leftarg" | "rightarg" | "function" | "procedure" | "commutator"
                    | "negator" | "hashes" | "merges" => {
                        let message =
                            format!("operator attribute \"{attribute}\" cannot be changed");
                        return Err(Report::new(SqlState::SYNTAX_ERROR, message));
                    }
                    other => {
                        let message = format!("operator attribute \"{other}\" not recognized");
                        return Err(Report::new(SqlState::SYNTAX_ERROR, message));
                    }
                };
                let find = |name| {
                    estimator(&called_name(name)).ok_or_else(|| missing_estimator(name, types))
                };
                *slot = value.as_ref().map(find).transpose()?;
            }
        }
    }
    Ok(vec![Change::PutOperator(new)])
}
