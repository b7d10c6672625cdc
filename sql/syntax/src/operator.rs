//! Operators in expressions: any symbol that PostgreSQL takes, before or between operands, by
//! itself or as `OPERATOR(schema.symbol)`.

use sqlparser::ast::{BinaryOperator, Expr, Ident, UnaryOperator};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::ident::ident_name;

/// How a name with its schema begins and ends.
const NAMED: (&str, &str) = ("OPERATOR(", ")");

/// The name of an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OperatorName {
    pub schema: Option<String>,
    pub symbol: String,
}

impl OperatorName {
    /// A symbol by itself.
    pub fn bare(symbol: impl Into<String>) -> Self {
        Self { schema: None, symbol: symbol.into() }
    }

    /// The operator between two operands.
    pub fn of_binary(op: &BinaryOperator) -> Self {
        match op {
            BinaryOperator::NotEq => Self::bare("<>"),
            BinaryOperator::PGCustomBinaryOperator(parts) => Self::qualified(&parts.join(".")),
            other => Self::bare(other.to_string()),
        }
    }

    /// The operator before an expression; `None` where another word stands there.
    pub fn of_prefix(prefix: &Ident) -> Option<Self> {
        Some(Self::qualified(prefix.value.strip_prefix(NAMED.0)?.strip_suffix(NAMED.1)?))
    }

    /// The operator of an expression with one operand; `None` for other expressions.
    pub fn of_only_operand(expr: &Expr) -> Option<(Self, &Expr)> {
        match expr {
            Expr::UnaryOp { op: UnaryOperator::Not, .. } => None,
            Expr::UnaryOp { op, expr } => Some((Self::bare(op.to_string()), expr)),
            Expr::Prefixed { prefix, value } => Some((Self::of_prefix(prefix)?, value)),
            _ => None,
        }
    }

    fn qualified(text: &str) -> Self {
        let Some((schema, symbol)) = text.rsplit_once('.') else { return Self::bare(text) };
        let schema = match schema.strip_prefix('"').and_then(|quoted| quoted.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\"\"", "\""),
            None => schema.to_ascii_lowercase(),
        };
        Self { schema: Some(schema), symbol: symbol.to_owned() }
    }
}

impl std::fmt::Display for OperatorName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "{schema}.{}", self.symbol),
            None => f.write_str(&self.symbol),
        }
    }
}

/// Whether an operator comes next that has no rank of its own.
pub(crate) fn is_ahead(parser: &Parser<'_>) -> bool {
    has_no_rank(&parser.peek_token_ref().token) || is_named_ahead(parser)
}

/// Whether any operator comes next with ANY, SOME or ALL after it.
pub(crate) fn is_quantified_ahead(parser: &Parser<'_>) -> bool {
    let length = like_ahead(parser)
        .map(|(_, words)| words)
        .or(is_part(&parser.peek_token_ref().token).then_some(1));
    length.is_some_and(|length| {
        matches!(keyword_ahead(parser, length), Keyword::ANY | Keyword::SOME | Keyword::ALL)
    })
}

fn keyword_ahead(parser: &Parser<'_>, n: usize) -> Keyword {
    if let Token::Word(word) = &parser.peek_nth_token_ref(n).token {
        word.keyword
    } else {
        Keyword::NoKeyword
    }
}

/// The symbol of a LIKE or ILIKE that comes next, and how many words say it.
fn like_ahead(parser: &Parser<'_>) -> Option<(&'static str, usize)> {
    match (keyword_ahead(parser, 0), keyword_ahead(parser, 1)) {
        (Keyword::LIKE, _) => Some(("~~", 1)),
        (Keyword::ILIKE, _) => Some(("~~*", 1)),
        (Keyword::NOT, Keyword::LIKE) => Some(("!~~", 2)),
        (Keyword::NOT, Keyword::ILIKE) => Some(("!~~*", 2)),
        _ => None,
    }
}

fn is_named_ahead(parser: &Parser<'_>) -> bool {
    let is_word = matches!(&parser.peek_token_ref().token, Token::Word(w)
        if w.keyword == Keyword::OPERATOR && w.quote_style.is_none());
    is_word && parser.peek_nth_token_ref(1).token == Token::LParen
}

/// An operator and its right operand.
pub(crate) fn infix(
    parser: &mut Parser<'_>,
    left: &Expr,
    precedence: u8,
) -> Result<Expr, ParserError> {
    let op = if is_named_ahead(parser) {
        BinaryOperator::PGCustomBinaryOperator(named(parser)?)
    } else if let Some((symbol, words)) = like_ahead(parser) {
        (0..words).for_each(|_| parser.advance_token());
        BinaryOperator::Custom(symbol.to_owned())
    } else {
        match parser.next_token().token {
            Token::Eq => BinaryOperator::Eq,
            Token::Neq => BinaryOperator::NotEq,
            other => BinaryOperator::Custom(other.to_string()),
        }
    };
    let left = Box::new(left.clone());
    let quantifier = parser.parse_one_of_keywords(&[Keyword::ANY, Keyword::ALL, Keyword::SOME]);
    let Some(quantifier) = quantifier else {
        return Ok(Expr::BinaryOp { left, op, right: Box::new(parser.parse_subexpr(precedence)?) });
    };
    if parser.peek_token_ref().token != Token::LParen {
        return parser.expected("(", parser.peek_token());
    }
    let right = match parser.parse_prefix()? {
        Expr::Nested(array) => *array,
        query => query,
    };
    let (right, compare_op) = (Box::new(right), op);
    Ok(match quantifier {
        Keyword::ALL => Expr::AllOp { left, compare_op, right },
        other => Expr::AnyOp { left, compare_op, right, is_some: other == Keyword::SOME },
    })
}

/// An operator and its only operand.
pub(crate) fn prefix(parser: &mut Parser<'_>, precedence: u8) -> Result<Expr, ParserError> {
    let name = if is_named_ahead(parser) {
        named(parser)?.join(".")
    } else {
        parser.next_token().token.to_string()
    };
    let operand = parser.parse_subexpr(precedence)?;
    let known = match name.as_str() {
        "~" => UnaryOperator::BitwiseNot,
        "@" => UnaryOperator::PGAbs,
        "|/" => UnaryOperator::PGSquareRoot,
        "||/" => UnaryOperator::PGCubeRoot,
        _ => return Ok(prefixed(&[name], operand)),
    };
    Ok(unary(known, operand))
}

/// An operator before its operand, which is in parentheses if it begins with another: trees are
/// kept as text, where the two would be one, and `--` a comment.
pub(crate) fn unary(op: UnaryOperator, operand: Expr) -> Expr {
    let mut first = &operand;
    while let Expr::BinaryOp { left, .. } = first {
        first = left;
    }
    let operand = if matches!(first, Expr::UnaryOp { .. }) {
        Expr::Nested(Box::new(operand))
    } else {
        operand
    };
    Expr::UnaryOp { op, expr: Box::new(operand) }
}

/// An operator by its name, in parts, before its only operand.
pub fn prefixed(name: &[String], operand: Expr) -> Expr {
    Expr::Prefixed {
        prefix: Ident::new(format!("{}{}{}", NAMED.0, name.join("."), NAMED.1)),
        value: Box::new(operand),
    }
}

/// `OPERATOR(schema.symbol)`, in parts as they are written.
fn named(parser: &mut Parser<'_>) -> Result<Vec<String>, ParserError> {
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let mut parts = Vec::new();
    while !is_part(&parser.peek_token_ref().token) {
        parts.push(parser.parse_identifier()?.to_string());
        parser.expect_token(&Token::Period)?;
    }
    parts.push(parser.next_token().token.to_string());
    parser.expect_token(&Token::RParen)?;
    Ok(parts)
}

/// A name of an operator as statements about it write one.
pub(crate) fn operator_name(parser: &mut Parser<'_>) -> Result<OperatorName, ParserError> {
    let mut schema = None;
    while !is_part(&parser.peek_token_ref().token) {
        schema = Some(ident_name(&parser.parse_identifier()?));
        parser.expect_token(&Token::Period)?;
    }
    let next = parser.next_token();
    if next.token == Token::RArrow {
        return parser.expected("an operator", next);
    }
    Ok(OperatorName { schema, symbol: next.token.to_string() })
}

/// Characters beside which a sign may be the last.
pub(crate) const OWN: [char; 10] = ['~', '!', '@', '#', '%', '^', '&', '|', '`', '?'];

/// Whether a token is made of the characters of operators.
pub(crate) fn is_part(token: &Token) -> bool {
    use Token as T;
    !matches!(
        token,
        T::EOF
            | T::Word(_)
            | T::Number(..)
            | T::Whitespace(_)
            | T::Placeholder(_)
            | T::Comma
            | T::LParen
            | T::RParen
            | T::LBracket
            | T::RBracket
            | T::LBrace
            | T::RBrace
            | T::Period
            | T::Colon
            | T::DoubleColon
            | T::Assignment
            | T::SemiColon
            | T::Backslash
            | T::SingleQuotedString(_)
            | T::DoubleQuotedString(_)
            | T::TripleSingleQuotedString(_)
            | T::TripleDoubleQuotedString(_)
            | T::DollarQuotedString(_)
            | T::SingleQuotedByteStringLiteral(_)
            | T::DoubleQuotedByteStringLiteral(_)
            | T::TripleSingleQuotedByteStringLiteral(_)
            | T::TripleDoubleQuotedByteStringLiteral(_)
            | T::SingleQuotedRawStringLiteral(_)
            | T::DoubleQuotedRawStringLiteral(_)
            | T::TripleSingleQuotedRawStringLiteral(_)
            | T::TripleDoubleQuotedRawStringLiteral(_)
            | T::NationalStringLiteral(_)
            | T::QuoteDelimitedStringLiteral(_)
            | T::NationalQuoteDelimitedStringLiteral(_)
            | T::EscapedStringLiteral(_)
            | T::UnicodeStringLiteral(_)
            | T::HexStringLiteral(_)
    ) && !matches!(token, T::Char(c) if !OWN.contains(c))
}

/// Whether it is an operator without a rank of its own: that is between the arithmetic ones and
/// LIKE.
pub(crate) fn has_no_rank(token: &Token) -> bool {
    let has_rank = matches!(
        token,
        Token::Plus
            | Token::Minus
            | Token::Mul
            | Token::Div
            | Token::Mod
            | Token::Caret
            | Token::Eq
            | Token::Neq
            | Token::Lt
            | Token::LtEq
            | Token::Gt
            | Token::GtEq
            | Token::RArrow
    );
    !has_rank && is_part(token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_expression;

    fn shown(text: &str) -> String {
        parse_expression(text).unwrap().to_string()
    }

    #[test]
    fn any_symbol_is_an_operator() {
        assert_eq!(shown("a === b"), "a === b");
        assert_eq!(shown("@#@ 5"), "OPERATOR(@#@) 5");
        assert_eq!(shown("OPERATOR(@#@) 5"), "OPERATOR(@#@) 5");
        assert_eq!(shown("a OPERATOR(\"S\".!=-) b"), "a OPERATOR(\"S\".!=-) b");
        assert_eq!(shown("a @> ANY (b)"), "a @> ANY(b)");
    }

    #[test]
    fn their_rank_is_below_arithmetic_and_above_comparison() {
        let Expr::BinaryOp { op, .. } = parse_expression("a |&| b + 1 = c").unwrap() else {
            panic!("an operator")
        };
        assert_eq!(op, BinaryOperator::Eq);
        let Expr::BinaryOp { op, .. } = parse_expression("a ~ b || c").unwrap() else {
            panic!("an operator")
        };
        assert_eq!(op.to_string(), "||");
    }

    #[test]
    fn names_are_read_back() {
        let prefix = Ident::new("OPERATOR(\"A\"\"b\".!!)");
        assert_eq!(
            OperatorName::of_prefix(&prefix),
            Some(OperatorName { schema: Some("A\"b".into()), symbol: "!!".into() })
        );
    }
}
