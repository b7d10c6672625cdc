//! The options of sequences, and of columns that have one.

use sqlparser::ast::{
    ColumnOption, DataType, Expr, GeneratedAs, ObjectName, SequenceOptions as ParserOptions,
    UnaryOperator, Value,
};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::tokens::accepts;

type Parsed<T> = Result<T, ParserError>;

/// Options of a sequence, as written; those that were left out are `None`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SequenceOptions {
    pub ty: Option<DataType>,
    pub increment: Option<i64>,
    /// `Some(None)`: NO MINVALUE.
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    /// `Some(None)`: where it started.
    pub restart: Option<Option<i64>>,
    pub cache: Option<i64>,
    pub cycle: Option<bool>,
    /// `Some(None)`: NONE.
    pub owned_by: Option<Option<ObjectName>>,
    /// The name of an identity column's sequence.
    pub name: Option<ObjectName>,
}

/// Options in any order, as far as they go.
pub(crate) fn options(parser: &mut Parser<'_>) -> Parsed<SequenceOptions> {
    let mut options = SequenceOptions::default();
    loop {
        let next = parser.peek_token();
        if !option(parser, &mut options)? {
            return Ok(options);
        }
        if parser.peek_token() == next && next.token == Token::EOF {
            return Ok(options);
        }
    }
}

/// `false` when what follows is no option.
pub(crate) fn option(parser: &mut Parser<'_>, options: &mut SequenceOptions) -> Parsed<bool> {
    let once = |given: bool| match given {
        true => Err(ParserError::ParserError("conflicting or redundant options".to_owned())),
        false => Ok(()),
    };
    if parser.parse_keyword(Keyword::AS) {
        once(options.ty.is_some())?;
        options.ty = Some(parser.parse_data_type()?);
    } else if accepts(parser, "INCREMENT") {
        once(options.increment.is_some())?;
        let _ = parser.parse_keyword(Keyword::BY);
        options.increment = Some(number(parser)?);
    } else if accepts(parser, "MINVALUE") {
        once(options.min.is_some())?;
        options.min = Some(Some(number(parser)?));
    } else if accepts(parser, "MAXVALUE") {
        once(options.max.is_some())?;
        options.max = Some(Some(number(parser)?));
    } else if parser.parse_keyword(Keyword::NO) {
        if accepts(parser, "MINVALUE") {
            options.min = Some(None);
        } else if accepts(parser, "MAXVALUE") {
            options.max = Some(None);
        } else if accepts(parser, "CYCLE") {
            options.cycle = Some(false);
        } else {
            let next = parser.peek_token();
            return parser.expected("MINVALUE, MAXVALUE or CYCLE", next);
        }
    } else if parser.parse_keyword(Keyword::START) {
        once(options.start.is_some())?;
        let _ = parser.parse_keyword(Keyword::WITH);
        options.start = Some(number(parser)?);
    } else if accepts(parser, "RESTART") {
        once(options.restart.is_some())?;
        let with = parser.parse_keyword(Keyword::WITH);
        let given = with
            || matches!(
                parser.peek_token_ref().token,
                Token::Number(..) | Token::Minus | Token::Plus
            );
        options.restart = Some(if given { Some(number(parser)?) } else { None });
    } else if accepts(parser, "CACHE") {
        once(options.cache.is_some())?;
        options.cache = Some(number(parser)?);
    } else if accepts(parser, "CYCLE") {
        once(options.cycle.is_some())?;
        options.cycle = Some(true);
    } else if accepts(parser, "OWNED") {
        once(options.owned_by.is_some())?;
        parser.expect_keyword(Keyword::BY)?;
        options.owned_by = Some(if parser.parse_keyword(Keyword::NONE) {
            None
        } else {
            Some(parser.parse_object_name(false)?)
        });
    } else if parser.parse_keyword(Keyword::SEQUENCE) {
        if !accepts(parser, "NAME") {
            let next = parser.peek_token();
            return parser.expected("NAME", next);
        }
        options.name = Some(parser.parse_object_name(false)?);
    } else {
        return Ok(false);
    }
    Ok(true)
}

pub(crate) fn number(parser: &mut Parser<'_>) -> Parsed<i64> {
    let negative = parser.consume_token(&Token::Minus);
    if !negative {
        let _ = parser.consume_token(&Token::Plus);
    }
    let token = parser.next_token();
    let Token::Number(digits, _) = &token.token else { return parser.expected("a number", token) };
    let signed = if negative { format!("-{digits}") } else { digits.clone() };
    match signed.parse() {
        Ok(number) => Ok(number),
        Err(_) => parser.expected("a bigint", token),
    }
}

/// `GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY`; `None` for anything else.
pub(crate) fn identity(parser: &mut Parser<'_>) -> Option<GeneratedAs> {
    let always = [Keyword::GENERATED, Keyword::ALWAYS, Keyword::AS, Keyword::IDENTITY];
    let by_default =
        [Keyword::GENERATED, Keyword::BY, Keyword::DEFAULT, Keyword::AS, Keyword::IDENTITY];
    if parser.parse_keywords(&always) {
        Some(GeneratedAs::Always)
    } else {
        parser.parse_keywords(&by_default).then_some(GeneratedAs::ByDefault)
    }
}

/// `GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY [ ( options ) ]`, as a column option; `None` for
/// anything else.
pub(crate) fn identity_option(parser: &mut Parser<'_>) -> Option<Parsed<ColumnOption>> {
    let generated_as = identity(parser)?;
    Some(options_in_parentheses(parser).map(|options| ColumnOption::Generated {
        generated_as,
        sequence_options: Some(to_parser_options(&options)),
        generation_expr: None,
        generation_expr_mode: None,
        generated_keyword: true,
    }))
}

pub(crate) fn options_in_parentheses(parser: &mut Parser<'_>) -> Parsed<SequenceOptions> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(SequenceOptions::default());
    }
    let options = options(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

fn to_parser_options(options: &SequenceOptions) -> Vec<ParserOptions> {
    let number = |n: i64| {
        let digits = Expr::value(Value::Number(n.unsigned_abs().to_string(), false));
        if n < 0 {
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(digits) }
        } else {
            digits
        }
    };
    let mut out = Vec::new();
    out.extend(options.increment.map(|n| ParserOptions::IncrementBy(number(n), true)));
    out.extend(options.min.map(|n| ParserOptions::MinValue(n.map(number))));
    out.extend(options.max.map(|n| ParserOptions::MaxValue(n.map(number))));
    out.extend(options.start.map(|n| ParserOptions::StartWith(number(n), true)));
    out.extend(options.cache.map(|n| ParserOptions::Cache(number(n))));
    // The parser's flag says NO.
    out.extend(options.cycle.map(|cycle| ParserOptions::Cycle(!cycle)));
    out
}

/// The options of an identity column, as the parser keeps them.
pub fn of_parser_options(options: &[ParserOptions]) -> SequenceOptions {
    let number = |expr: &Expr| expr.to_string().replace(' ', "").parse::<i64>().ok();
    let mut out = SequenceOptions::default();
    for option in options {
        match option {
            ParserOptions::IncrementBy(n, _) => out.increment = number(n),
            ParserOptions::MinValue(n) => out.min = Some(n.as_ref().and_then(number)),
            ParserOptions::MaxValue(n) => out.max = Some(n.as_ref().and_then(number)),
            ParserOptions::StartWith(n, _) => out.start = number(n),
            ParserOptions::Cache(n) => out.cache = number(n),
            ParserOptions::Cycle(no) => out.cycle = Some(!no),
        }
    }
    out
}
