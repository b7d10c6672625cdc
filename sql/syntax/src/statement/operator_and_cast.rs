//! Statements about operators and casts: CREATE, ALTER, DROP and COMMENT ON.

use sqlparser::ast::{DataType, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::operator::{OperatorName, operator_name};
use crate::statement::routine::{RoutineName, required_string, routine_name};
use crate::tokens::accepts;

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
    pub left: Option<DataType>,
    pub right: Option<DataType>,
    pub function: Option<ObjectName>,
    pub commutator: Option<OperatorName>,
    pub negator: Option<OperatorName>,
    pub restrict: Option<ObjectName>,
    pub join: Option<ObjectName>,
    pub hashes: bool,
    pub merges: bool,
    /// Attributes that there are not.
    pub unknown: Vec<String>,
    /// An operand is said to be a set.
    pub takes_set: bool,
}

/// An operator with the types of its operands, `None` for NONE.
#[derive(Clone, PartialEq, Debug)]
pub struct OperatorSignature {
    pub name: OperatorName,
    /// One alone is a mistake that the statement reports.
    pub operands: Vec<Option<DataType>>,
}

/// What ALTER OPERATOR does.
#[derive(Clone, PartialEq, Debug)]
pub enum OperatorChange {
    SetSchema(Ident),
    /// There is one role.
    Owner,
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
    pub from: DataType,
    pub to: DataType,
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

type Parsed<T> = Result<T, ParserError>;

/// What follows CREATE OPERATOR.
pub(crate) fn create_operator(parser: &mut Parser<'_>) -> Parsed<OperatorStatement> {
    let mut create = CreateOperator {
        name: operator_name(parser)?,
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
        takes_set: false,
    };
    parser.expect_token(&Token::LParen)?;
    parser.parse_comma_separated(|parser| attribute(parser, &mut create))?;
    parser.expect_token(&Token::RParen)?;
    Ok(OperatorStatement::Create(Box::new(create)))
}

fn attribute(parser: &mut Parser<'_>, create: &mut CreateOperator) -> Parsed<()> {
    let name = parser.parse_identifier()?;
    let key = if name.quote_style.is_some() { name.value } else { name.value.to_ascii_lowercase() };
    let has_value = parser.consume_token(&Token::Eq);
    match (key.as_str(), has_value) {
        ("hashes", false) => create.hashes = true,
        ("merges", false) => create.merges = true,
        ("hashes", true) => create.hashes = flag(parser),
        ("merges", true) => create.merges = flag(parser),
        ("leftarg", true) => create.left = Some(operand(parser, &mut create.takes_set)?),
        ("rightarg", true) => create.right = Some(operand(parser, &mut create.takes_set)?),
        ("function" | "procedure", true) => {
            create.function = Some(parser.parse_object_name(false)?)
        }
        ("restrict", true) => create.restrict = Some(parser.parse_object_name(false)?),
        ("join", true) => create.join = Some(parser.parse_object_name(false)?),
        ("commutator", true) => create.commutator = Some(operator_value(parser)?),
        ("negator", true) => create.negator = Some(operator_value(parser)?),
        _ => {
            if has_value {
                parser.next_token();
            }
            create.unknown.push(key);
        }
    }
    Ok(())
}

fn flag(parser: &mut Parser<'_>) -> bool {
    !matches!(
        parser.next_token().token.to_string().to_lowercase().trim_matches('\''),
        "false" | "off" | "0"
    )
}

fn operand(parser: &mut Parser<'_>, takes_set: &mut bool) -> Parsed<DataType> {
    *takes_set |= accepts(parser, "setof");
    parser.parse_data_type()
}

fn operator_value(parser: &mut Parser<'_>) -> Parsed<OperatorName> {
    if !parser.parse_keyword(Keyword::OPERATOR) {
        return operator_name(parser);
    }
    parser.expect_token(&Token::LParen)?;
    let name = operator_name(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(name)
}

pub(crate) fn signature(parser: &mut Parser<'_>) -> Parsed<OperatorSignature> {
    let name = operator_name(parser)?;
    parser.expect_token(&Token::LParen)?;
    let operands =
        parser.parse_comma_separated(|parser| match parser.parse_keyword(Keyword::NONE) {
            true => Ok(None),
            false => parser.parse_data_type().map(Some),
        })?;
    parser.expect_token(&Token::RParen)?;
    Ok(OperatorSignature { name, operands })
}

/// What follows DROP OPERATOR.
pub(crate) fn drop_operators(parser: &mut Parser<'_>) -> Parsed<OperatorStatement> {
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let operators = parser.parse_comma_separated(signature)?;
    let cascade = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT])
        == Some(Keyword::CASCADE);
    Ok(OperatorStatement::Drop { if_exists, operators, cascade })
}

/// What follows ALTER OPERATOR.
pub(crate) fn alter_operator(parser: &mut Parser<'_>) -> Parsed<OperatorStatement> {
    let operator = signature(parser)?;
    let change = if accepts(parser, "owner") {
        parser.expect_keyword(Keyword::TO)?;
        parser.parse_identifier()?;
        OperatorChange::Owner
    } else {
        parser.expect_keyword(Keyword::SET)?;
        if parser.parse_keyword(Keyword::SCHEMA) {
            OperatorChange::SetSchema(parser.parse_identifier()?)
        } else {
            parser.expect_token(&Token::LParen)?;
            let attributes = parser.parse_comma_separated(changed_attribute)?;
            parser.expect_token(&Token::RParen)?;
            OperatorChange::Set(attributes)
        }
    };
    Ok(OperatorStatement::Alter { operator, change })
}

fn changed_attribute(parser: &mut Parser<'_>) -> Parsed<(String, Option<ObjectName>)> {
    let name = parser.parse_identifier()?.value.to_ascii_lowercase();
    if !parser.consume_token(&Token::Eq) || parser.parse_keyword(Keyword::NONE) {
        return Ok((name, None));
    }
    if let Token::Word(_) = parser.peek_token_ref().token {
        return Ok((name, Some(parser.parse_object_name(false)?)));
    }
    let value = parser.next_token().token.to_string();
    Ok((name, Some(ObjectName::from(vec![Ident::new(value)]))))
}

/// What follows COMMENT ON OPERATOR.
pub(crate) fn comment_on_operator(parser: &mut Parser<'_>) -> Parsed<OperatorStatement> {
    let operator = signature(parser)?;
    Ok(OperatorStatement::Comment { operator, text: comment(parser)? })
}

fn comment(parser: &mut Parser<'_>) -> Parsed<Option<String>> {
    parser.expect_keyword(Keyword::IS)?;
    if parser.parse_keyword(Keyword::NULL) { Ok(None) } else { required_string(parser).map(Some) }
}

fn cast_types(parser: &mut Parser<'_>) -> Parsed<CastTypes> {
    parser.expect_token(&Token::LParen)?;
    let from = parser.parse_data_type()?;
    parser.expect_keyword(Keyword::AS)?;
    let to = parser.parse_data_type()?;
    parser.expect_token(&Token::RParen)?;
    Ok(CastTypes { from, to })
}

/// What follows CREATE CAST.
pub(crate) fn create_cast(parser: &mut Parser<'_>) -> Parsed<CastStatement> {
    let types = cast_types(parser)?;
    let method = if parser.parse_keywords(&[Keyword::WITHOUT, Keyword::FUNCTION]) {
        CastMethodSyntax::WithoutFunction
    } else {
        parser.expect_keyword(Keyword::WITH)?;
        if accepts(parser, "inout") {
            CastMethodSyntax::InOut
        } else {
            parser.expect_keyword(Keyword::FUNCTION)?;
            CastMethodSyntax::Function(routine_name(parser)?)
        }
    };
    let mut context = CastContextSyntax::Explicit;
    if parser.parse_keyword(Keyword::AS) {
        let next = parser.peek_token();
        context = match (accepts(parser, "assignment"), accepts(parser, "implicit")) {
            (true, _) => CastContextSyntax::Assignment,
            (_, true) => CastContextSyntax::Implicit,
            _ => return parser.expected("ASSIGNMENT or IMPLICIT", next),
        };
    }
    Ok(CastStatement::Create { types, method, context })
}

/// What follows DROP CAST.
pub(crate) fn drop_cast(parser: &mut Parser<'_>) -> Parsed<CastStatement> {
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let types = cast_types(parser)?;
    // Nothing depends on a cast.
    let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
    Ok(CastStatement::Drop { types, if_exists })
}

/// What follows COMMENT ON CAST.
pub(crate) fn comment_on_cast(parser: &mut Parser<'_>) -> Parsed<CastStatement> {
    let types = cast_types(parser)?;
    Ok(CastStatement::Comment { types, text: comment(parser)? })
}
