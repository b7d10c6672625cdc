//! Statements about operators and casts: CREATE, ALTER, DROP and COMMENT ON.

use crate::ast::{Ident, ObjectName, OperatorName, TypeName};
use crate::clause::options::{Parameter, ParameterValue, parameters};
use crate::parser::{Parsed, Parser, invalid};
use crate::statement::role::{OwnedObject, change_owner};
use crate::statement::routine::{RoutineName, RoutineStatement, routine_name};
use crate::statement::{Statement, Verb};

/// A statement about operators.
#[derive(Clone, PartialEq, Debug)]
pub enum OperatorStatement {
    Create(Box<CreateOperator>),
    Drop { if_exists: bool, operators: Vec<OperatorSignature>, cascade: bool },
    Alter { operator: OperatorSignature, change: OperatorChange },
    Comment { operator: OperatorSignature, text: Option<String> },
}

/// CREATE OPERATOR.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateOperator {
    pub name: OperatorName,
    pub left: Option<TypeName>,
    pub right: Option<TypeName>,
    pub function: Option<ObjectName>,
    pub commutator: Option<OperatorName>,
    pub negator: Option<OperatorName>,
    pub restrict: Option<ObjectName>,
    pub join: Option<ObjectName>,
    pub hashes: bool,
    pub merges: bool,
    /// Attributes that there are not.
    pub unknown: Vec<String>,
}

/// An operator with the types of its operands, `None` for NONE.
#[derive(Clone, PartialEq, Debug)]
pub struct OperatorSignature {
    pub name: OperatorName,
    /// One alone is a mistake that the statement reports.
    pub operands: Vec<Option<TypeName>>,
}

/// What ALTER OPERATOR does.
#[derive(Clone, PartialEq, Debug)]
pub enum OperatorChange {
    SetSchema(Ident),
    /// Attributes with their new values, `None` for NONE.
    Set(Vec<(String, Option<ObjectName>)>),
}

/// A statement about casts.
#[derive(Clone, PartialEq, Debug)]
pub enum CastStatement {
    Create { types: CastTypes, method: CastMethodSyntax, context: CastContextSyntax },
    Drop { types: CastTypes, if_exists: bool },
    Comment { types: CastTypes, text: Option<String> },
}

/// `(source AS target)`.
#[derive(Clone, PartialEq, Debug)]
pub struct CastTypes {
    pub from: TypeName,
    pub to: TypeName,
}

/// How a cast is done.
#[derive(Clone, PartialEq, Debug)]
pub enum CastMethodSyntax {
    Function(RoutineName),
    WithoutFunction,
    InOut,
}

/// Where a cast may be applied without being written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CastContextSyntax {
    Explicit,
    Assignment,
    Implicit,
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<Statement> {
    if verb != Verb::Alter && parser.take("cast") {
        return Ok(Statement::Routine(RoutineStatement::Cast(Box::new(cast(parser, verb)?))));
    }
    parser.expect("operator")?;
    let statement = match verb {
        Verb::Create => OperatorStatement::Create(Box::new(create_operator(parser)?)),
        Verb::Drop => {
            let if_exists = parser.take("if exists");
            let operators = parser.list(signature)?;
            OperatorStatement::Drop { if_exists, operators, cascade: parser.cascades() }
        }
        Verb::Comment => OperatorStatement::Comment {
            operator: signature(parser)?,
            text: parser.comment_text()?,
        },
        Verb::Alter => {
            let operator = signature(parser)?;
            if !parser.take("set") {
                return change_owner(parser, OwnedObject::Operator(operator));
            }
            let change = match parser.after("schema", Parser::name)? {
                Some(schema) => OperatorChange::SetSchema(schema),
                None => OperatorChange::Set(parameters(parser)?.iter().map(changed).collect()),
            };
            OperatorStatement::Alter { operator, change }
        }
    };
    Ok(Statement::Routine(RoutineStatement::Operator(Box::new(statement))))
}

fn create_operator(parser: &mut Parser<'_>) -> Parsed<CreateOperator> {
    let mut create = CreateOperator {
        name: parser.qualified_operator()?,
        left: None,
        right: None,
        function: None,
        commutator: None,
        negator: None,
        restrict: None,
        join: None,
        hashes: false,
        merges: false,
        unknown: Vec::new(),
    };
    for attribute in parameters(parser)? {
        match attribute.name.as_str() {
            "hashes" => create.hashes = attribute.flag()?,
            "merges" => create.merges = attribute.flag()?,
            "leftarg" => create.left = Some(attribute.type_name()?),
            "rightarg" => create.right = Some(attribute.type_name()?),
            "function" | "procedure" => create.function = Some(attribute.object_name()?),
            "restrict" => create.restrict = Some(attribute.object_name()?),
            "join" => create.join = Some(attribute.object_name()?),
            "commutator" => create.commutator = Some(operator_value(&attribute)?),
            "negator" => create.negator = Some(operator_value(&attribute)?),
            _ => create.unknown.push(attribute.name),
        }
    }
    Ok(create)
}

fn operator_value(attribute: &Parameter) -> Parsed<OperatorName> {
    match &attribute.value {
        Some(ParameterValue::Operator(operator)) => Ok(operator.clone()),
        Some(_) => Ok(OperatorName::bare(attribute.text())),
        None => Err(invalid(format!("{} requires a parameter", attribute.name), attribute.span)),
    }
}

fn changed(attribute: &Parameter) -> (String, Option<ObjectName>) {
    let value = attribute.object_name().ok().filter(|name| name.dotted() != "none");
    (attribute.name.clone(), value)
}

fn signature(parser: &mut Parser<'_>) -> Parsed<OperatorSignature> {
    let name = parser.qualified_operator()?;
    let operands =
        parser.enclosed_list(|it| (!it.take("none")).then(|| it.type_name()).transpose())?;
    Ok(OperatorSignature { name, operands })
}

fn cast(parser: &mut Parser<'_>, verb: Verb) -> Parsed<CastStatement> {
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let types = parser.enclosed(|parser| {
        let from = parser.type_name()?;
        parser.expect("as")?;
        Ok(CastTypes { from, to: parser.type_name()? })
    })?;
    if verb == Verb::Comment {
        return Ok(CastStatement::Comment { types, text: parser.comment_text()? });
    }
    if verb == Verb::Drop {
        // Nothing is dropped with a cast.
        parser.cascades();
        return Ok(CastStatement::Drop { types, if_exists });
    }
    let method = if parser.clause("without function")? {
        CastMethodSyntax::WithoutFunction
    } else if parser.one_of(&[("with inout", true), ("with function", false)])? {
        CastMethodSyntax::InOut
    } else {
        CastMethodSyntax::Function(routine_name(parser)?)
    };
    let contexts =
        [("assignment", CastContextSyntax::Assignment), ("implicit", CastContextSyntax::Implicit)];
    let context = parser.after("as", |parser| parser.one_of(&contexts))?;
    Ok(CastStatement::Create {
        types,
        method,
        context: context.unwrap_or(CastContextSyntax::Explicit),
    })
}
