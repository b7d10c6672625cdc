//! Our dialect: `sqlparser`'s PostgreSQL dialect, with its deviations from PostgreSQL put right.

use std::any::TypeId;

use sqlparser::ast::{
    BinaryOperator, CastKind, ColumnOption, DataType, Expr, Ident, KeyOrIndexDisplay,
    NullsDistinctOption, TrimWhereField, TypedString, UnaryOperator, UniqueConstraint,
};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use types::text::keywords;

use crate::operator;

/// The keyword before an array that stands for the last arguments of a call: the parser knows it as
/// a prefix of its expression.
pub const VARIADIC: &str = "VARIADIC";

/// How deep expressions and queries may nest.
const NESTING_MAX: usize = 120;

/// Runs a grammar rule on tokens. Every parser for SQL is created here.
pub(crate) fn with_parser<T>(
    tokens: Vec<TokenWithSpan>,
    rule: impl FnOnce(&mut Parser<'_>) -> T,
) -> T {
    let dialect = PartitaDialect::of(&tokens);
    rule(
        &mut Parser::new(&dialect)
            .with_recursion_limit(NESTING_MAX)
            .with_tokens_with_locations(tokens),
    )
}

/// PostgreSQL's syntax.
#[derive(Debug, Default)]
pub(crate) struct PartitaDialect {
    base: PostgreSqlDialect,
    /// Where parentheses open around a query that begins with a parenthesis of its own, as in
    /// `((SELECT 1) UNION SELECT 2)`: as an expression begins, the parser would take the inner one
    /// for all of it.
    query_parentheses: Vec<Location>,
    /// Where they open around values of which the first begins with a subquery.
    list_parentheses: Vec<Location>,
}

impl PartitaDialect {
    /// For these tokens.
    fn of(tokens: &[TokenWithSpan]) -> Self {
        let (mut query_parentheses, mut list_parentheses) = (Vec::new(), Vec::new());
        // Of each open parenthesis: where it is, whether another stands before it, and whether a
        // query begins in it.
        let mut open: Vec<(Location, bool, bool)> = Vec::new();
        let mut before = None;
        let mut closed = None;
        for token in tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))) {
            let keyword = if let Token::Word(word) = &token.token {
                word.keyword
            } else {
                Keyword::NoKeyword
            };
            let is_parenthesised = before == Some(&Token::LParen);
            if let (Some((_, true, true)), Some((around, ..))) = (closed.take(), open.last())
                && token.token != Token::RParen
                && keyword != Keyword::FOR
            {
                if continues_query(keyword) {
                    &mut query_parentheses
                } else {
                    &mut list_parentheses
                }
                .push(*around);
            }
            match token.token {
                Token::LParen => open.push((token.span.start, is_parenthesised, false)),
                Token::RParen => {
                    closed = open.pop();
                    // What begins with a query in parentheses begins with a query.
                    if let (Some((_, true, true)), Some(around)) = (closed, open.last_mut()) {
                        around.2 = true;
                    }
                }
                _ if is_parenthesised
                    && matches!(keyword, Keyword::SELECT | Keyword::VALUES | Keyword::WITH) =>
                {
                    if let Some(around) = open.last_mut() {
                        around.2 = true;
                    }
                }
                _ => {}
            }
            before = Some(&token.token);
        }
        Self { query_parentheses, list_parentheses, ..Self::default() }
    }
}

/// What may follow a query in parentheses to make a greater one.
fn continues_query(keyword: Keyword) -> bool {
    use Keyword::{EXCEPT, FETCH, INTERSECT, LIMIT, OFFSET, ORDER, UNION};
    matches!(keyword, UNION | INTERSECT | EXCEPT | ORDER | LIMIT | OFFSET | FETCH)
}

macro_rules! delegate {
    ($($name:ident($($arg:ident: $ty:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($arg: $ty),*) -> $result {
            self.base.$name($($arg),*)
        }
    )*};
}

impl Dialect for PartitaDialect {
    // The parser asks for the dialect's type where it has no method for a difference.
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn is_column_alias(&self, _: &Keyword, parser: &mut Parser<'_>) -> bool {
        keywords::class_of(&parser.get_current_token().to_string()).1
    }

    // SET is the clause of an UPDATE, the others are of an INSERT.
    fn is_table_alias(&self, keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        !matches!(keyword, Keyword::SET | Keyword::VALUES)
            && !keywords::is_reserved(&parser.get_current_token().to_string())
    }

    // Where a form that begins with one of these has a fault, the parser would try the word as a
    // name, and report another position.
    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        matches!(keyword, Keyword::CASE | Keyword::CAST | Keyword::ARRAY | Keyword::NOT)
            || self.base.is_reserved_for_identifier(keyword)
    }

    fn supports_select_wildcard_with_alias(&self) -> bool {
        true
    }

    // To be refused in PostgreSQL's words.
    fn supports_limit_comma(&self) -> bool {
        true
    }

    // FROM and a name after a WITH query: what [`crate::rewrite::search_cycle`] puts there.
    fn supports_from_first_insert(&self) -> bool {
        true
    }

    delegate! {
        identifier_quote_style(identifier: &str) -> Option<char>;
        is_delimited_identifier_start(ch: char) -> bool;
        is_identifier_start(ch: char) -> bool;
        is_identifier_part(ch: char) -> bool;
        is_custom_operator_part(ch: char) -> bool;
        supports_filter_during_aggregation() -> bool;
        supports_group_by_expr() -> bool;
        supports_alter_user_as_alter_role() -> bool;
        allow_extract_custom() -> bool;
        allow_extract_single_quotes() -> bool;
        supports_create_index_with_clause() -> bool;
        supports_explain_with_utility_options() -> bool;
        supports_listen_notify() -> bool;
        supports_exclude_constraint() -> bool;
        supports_bitwise_shift_operators() -> bool;
        supports_comment_on() -> bool;
        supports_load_extension() -> bool;
        supports_named_fn_args_with_colon_operator() -> bool;
        supports_named_fn_args_with_expr_name() -> bool;
        supports_empty_projections() -> bool;
        supports_nested_comments() -> bool;
        supports_string_escape_constant() -> bool;
        supports_array_typedef_with_brackets() -> bool;
        supports_geometric_types() -> bool;
        supports_order_by_using_operator() -> bool;
        supports_set_names() -> bool;
        supports_alter_column_type_using() -> bool;
        supports_left_associative_joins_without_parens() -> bool;
        supports_notnull_operator() -> bool;
        supports_comma_separated_trim() -> bool;
        supports_interval_options() -> bool;
        supports_insert_table_alias() -> bool;
        supports_create_table_like_parenthesized() -> bool;
        supports_aliased_function_args() -> bool;
    }

    // The colon in a subscript ends any expression before it.
    fn prec_value(&self, prec: Precedence) -> u8 {
        if matches!(prec, Precedence::Colon) { 0 } else { self.base.prec_value(prec) }
    }

    /// `EXPLAIN (query)`: the parser would read a list of options.
    fn parse_statement(
        &self,
        parser: &mut Parser<'_>,
    ) -> Option<Result<sqlparser::ast::Statement, ParserError>> {
        let begins_query = |token: &Token| match token {
            Token::Word(word) => {
                matches!(word.keyword, Keyword::SELECT | Keyword::WITH | Keyword::VALUES)
            }
            other => *other == Token::LParen,
        };
        if !parser.peek_keyword(Keyword::EXPLAIN)
            || parser.peek_nth_token_ref(1).token != Token::LParen
            || !begins_query(&parser.peek_nth_token_ref(2).token)
        {
            return None;
        }
        parser.advance_token();
        Some(parser.parse_query().map(|query| sqlparser::ast::Statement::Explain {
            describe_alias: sqlparser::ast::DescribeAlias::Explain,
            analyze: false,
            verbose: false,
            query_plan: false,
            estimate: false,
            statement: Box::new(sqlparser::ast::Statement::Query(query)),
            format: None,
            options: None,
        }))
    }

    fn parse_column_option(
        &self,
        parser: &mut Parser<'_>,
    ) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        let option =
            unique_option(parser).or_else(|| crate::sequence_options::identity_option(parser));
        Ok(option.map(|option| option.map(Some)))
    }

    // The parser knows COLLATE after the first part of an expression only.
    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        // Labels, which the parser would take for operators.
        if is_keyword(parser, 0, Keyword::MATCH)
            || is_keyword(parser, 0, Keyword::OPERATOR) && !operator::is_ahead(parser)
        {
            return Some(Ok(0));
        }
        if is_keyword(parser, 0, Keyword::COLLATE) {
            return Some(Ok(self.prec_value(Precedence::AtTz)));
        }
        if operator::is_ahead(parser) {
            return Some(Ok(self.prec_value(Precedence::PgOther)));
        }
        self.base.get_next_precedence(parser)
    }

    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        expr: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if parser.parse_keyword(Keyword::COLLATE) {
            let collated = |collation| Expr::Collate { expr: Box::new(expr.clone()), collation };
            return Some(parser.parse_object_name(false).map(collated));
        }
        // The parser would take a list that begins with a subquery for that subquery.
        let negated = is_keyword(parser, 0, Keyword::NOT);
        if is_keyword(parser, negated.into(), Keyword::IN)
            && self
                .list_parentheses
                .contains(&parser.peek_nth_token_ref(usize::from(negated) + 1).span.start)
        {
            while parser.next_token().token != Token::LParen {}
            let list = parser
                .parse_comma_separated(Parser::parse_expr)
                .and_then(|list| parser.expect_token(&Token::RParen).map(|_| list));
            return Some(list.map(|list| Expr::InList {
                expr: Box::new(expr.clone()),
                list,
                negated,
            }));
        }
        if let Some(between) = between_symmetric(parser, expr) {
            return Some(between);
        }
        if operator::is_ahead(parser) || operator::is_quantified_ahead(parser) {
            return Some(operator::infix(parser, expr, precedence));
        }
        // Comparisons are not associative, so `a < b < c` has no meaning.
        let is_comparison = |op: &BinaryOperator| {
            use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
            matches!(op, Lt | Gt | Eq | NotEq | LtEq | GtEq)
        };
        let rank = match expr {
            Expr::BinaryOp { op, .. } if is_comparison(op) => Precedence::Eq,
            Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => Precedence::Is,
            Expr::Like { any: false, .. }
            | Expr::ILike { any: false, .. }
            | Expr::SimilarTo { .. }
            | Expr::Between { .. } => Precedence::Like,
            _ => return None,
        };
        let chained = precedence == self.prec_value(rank);
        chained.then(|| parser.expected("end of expression", parser.peek_token()))
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        common::tasks::interrupt::ticks(32);
        // In PostgreSQL a sign binds closer than `^` and all other binary operators.
        let op = match &parser.peek_token_ref().token {
            Token::Minus => UnaryOperator::Minus,
            Token::Plus => UnaryOperator::Plus,
            Token::Word(word) if word.keyword == Keyword::TRIM && word.quote_style.is_none() => {
                return Some(trim(parser));
            }
            Token::Word(word)
                if is_column_name(word.keyword, &parser.peek_nth_token_ref(1).token) =>
            {
                return Some(parser.parse_identifier().map(Expr::Identifier));
            }
            Token::Word(word) if word.quote_style.is_none() && begins_nothing(word.keyword) => {
                return Some(parser.expected("an expression", parser.peek_token()));
            }
            Token::Word(word)
                if word.keyword == Keyword::INTERVAL && word.quote_style.is_none() =>
            {
                return interval_of_precision(parser);
            }
            Token::Word(word)
                if word.keyword == Keyword::VARIADIC && word.quote_style.is_none() =>
            {
                parser.next_token();
                let value = parser.parse_expr();
                return Some(value.map(|value| Expr::Prefixed {
                    prefix: Ident::new(VARIADIC),
                    value: Box::new(value),
                }));
            }
            Token::Word(word)
                if word.quote_style.is_some()
                    || word.keyword == Keyword::NoKeyword
                    || keywords::class_of(&word.value).0 == "U" && !operator::is_ahead(parser)
                    || parser.peek_nth_token_ref(1).token == Token::Period =>
            {
                return typed_literal(parser);
            }
            Token::LParen if is_item_star(parser) => {
                parser.next_token();
                let item = parser
                    .parse_identifier()
                    .and_then(|item| parser.expect_token(&Token::RParen).map(|_| item));
                return Some(item.map(Expr::Identifier));
            }
            Token::LParen
                if is_keyword(parser, 1, Keyword::VALUES)
                    || self.query_parentheses.contains(&parser.peek_token_ref().span.start) =>
            {
                parser.next_token();
                let query = parser
                    .parse_query()
                    .and_then(|query| parser.expect_token(&Token::RParen).map(|_| query));
                return Some(query.map(Expr::Subquery));
            }
            _ if operator::is_ahead(parser) => {
                return Some(operator::prefix(parser, self.prec_value(Precedence::PgOther)));
            }
            _ => return None,
        };
        parser.next_token();
        let operand = parser.parse_subexpr(self.prec_value(Precedence::Caret));
        Some(operand.map(|operand| operator::unary(op, operand)))
    }
}

fn is_keyword(parser: &Parser<'_>, n: usize, keyword: Keyword) -> bool {
    matches!(&parser.peek_nth_token_ref(n).token, Token::Word(word)
        if word.keyword == keyword && word.quote_style.is_none())
}

/// Reserved keywords with which no expression begins; the parser would take them for names. ON is a
/// setting's value, DEFAULT a column's.
fn begins_nothing(keyword: Keyword) -> bool {
    use Keyword as K;
    matches!(
        keyword,
        K::AND
            | K::AS
            | K::ASC
            | K::CHECK
            | K::COLLATE
            | K::COLUMN
            | K::CONSTRAINT
            | K::CREATE
            | K::DESC
            | K::DO
            | K::ELSE
            | K::END
            | K::EXCEPT
            | K::FETCH
            | K::FOR
            | K::FOREIGN
            | K::FROM
            | K::GRANT
            | K::GROUP
            | K::HAVING
            | K::IN
            | K::INTERSECT
            | K::INTO
            | K::LIMIT
            | K::OFFSET
            | K::OR
            | K::ORDER
            | K::PRIMARY
            | K::REFERENCES
            | K::RETURNING
            | K::THEN
            | K::TO
            | K::UNION
            | K::UNIQUE
            | K::USING
            | K::WHEN
            | K::WHERE
            | K::WINDOW
    )
}

/// Whether a word that begins a form of its own is a column's name before that token.
fn is_column_name(keyword: Keyword, next: &Token) -> bool {
    matches!(keyword, Keyword::INTERVAL | Keyword::EXISTS)
        && !matches!(
            next,
            Token::LParen
                | Token::SingleQuotedString(_)
                | Token::EscapedStringLiteral(_)
                | Token::DollarQuotedString(_)
        )
}

/// `interval(2) '1.234 s'`.
fn interval_of_precision(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let token = |n: usize| &parser.peek_nth_token_ref(n).token;
    let precision = match (token(1), token(2), token(3), token(4)) {
        (Token::LParen, Token::Number(digits, _), Token::RParen, Token::SingleQuotedString(_)) => {
            digits.parse().ok()
        }
        _ => return None,
    };
    for _ in 0..4 {
        parser.next_token();
    }
    let data_type = DataType::Interval { fields: None, precision };
    let value = parser.parse_value().map(|value| Box::new(Expr::Value(value)));
    Some(value.map(|expr| Expr::Cast { kind: CastKind::Cast, expr, data_type, format: None }))
}

/// `inet '10.0.0.1'`, `my_schema.my_type '…'`, `bpchar(3) '…'`: a name of a type and a string.
fn typed_literal(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let token = |n: usize| &parser.peek_nth_token_ref(n).token;
    let qualified = *token(1) == Token::Period && matches!(token(2), Token::Word(_));
    let (mut literal, mut modifiers) = (if qualified { 3 } else { 1 }, Vec::new());
    while let Token::Number(digits, _) = token(literal + 1)
        && modifiers.len() < 2
        && *token(literal) == if modifiers.is_empty() { Token::LParen } else { Token::Comma }
    {
        modifiers.push(digits.clone());
        literal += 2;
    }
    if !modifiers.is_empty() {
        literal += (*token(literal) == Token::RParen).then_some(1)?;
    }
    if !matches!(
        token(literal),
        Token::SingleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::DollarQuotedString(_)
    ) {
        return None;
    }
    let typed = parser.parse_object_name(false).and_then(|name| {
        while !modifiers.is_empty()
            && !matches!(parser.next_token().token, Token::RParen | Token::EOF)
        {}
        let value = parser.parse_value()?;
        Ok(Expr::TypedString(TypedString {
            data_type: DataType::Custom(name, modifiers),
            value,
            uses_odbc_syntax: false,
        }))
    });
    Some(typed)
}

/// `(t).*`, which is `t.*`.
fn is_item_star(parser: &Parser<'_>) -> bool {
    let token = |n: usize| &parser.peek_nth_token_ref(n).token;
    matches!(token(1), Token::Word(_))
        && *token(2) == Token::RParen
        && *token(3) == Token::Period
        && *token(4) == Token::Mul
}

/// `x BETWEEN SYMMETRIC a AND b` is `(x BETWEEN a AND b OR x BETWEEN b AND a)`; ASYMMETRIC says
/// nothing.
fn between_symmetric(parser: &mut Parser<'_>, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    let negated = is_keyword(parser, 0, Keyword::NOT);
    let between = usize::from(negated);
    let is_symmetric = is_keyword(parser, between + 1, Keyword::SYMMETRIC);
    let is_said = is_symmetric || is_keyword(parser, between + 1, Keyword::ASYMMETRIC);
    if !is_said || !is_keyword(parser, between, Keyword::BETWEEN) {
        return None;
    }
    for _ in 0..between + 2 {
        parser.next_token();
    }
    let parsed = match parser.parse_between(expr.clone(), false) {
        Ok(Expr::Between { expr, low, high, .. }) if is_symmetric => {
            let swapped = Expr::Between {
                expr: expr.clone(),
                negated: false,
                low: high.clone(),
                high: low.clone(),
            };
            let straight = Expr::Between { expr, negated: false, low, high };
            let either = Expr::BinaryOp {
                left: Box::new(straight),
                op: BinaryOperator::Or,
                right: Box::new(swapped),
            };
            Ok(Expr::Nested(Box::new(either)))
        }
        other => other,
    };
    Some(parsed.map(|expr| {
        if negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(expr) } } else { expr }
    }))
}

/// `TRIM([BOTH | LEADING | TRAILING] [[characters] FROM] text [, characters])`; the parser knows
/// some of these forms.
fn trim(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let trim_where = parser
        .parse_one_of_keywords(&[Keyword::BOTH, Keyword::LEADING, Keyword::TRAILING])
        .map(|side| match side {
            Keyword::LEADING => TrimWhereField::Leading,
            Keyword::TRAILING => TrimWhereField::Trailing,
            _ => TrimWhereField::Both,
        });
    let has_from = parser.parse_keyword(Keyword::FROM);
    let (mut expr, mut trim_what) = (Box::new(parser.parse_expr()?), None);
    if !has_from && parser.parse_keyword(Keyword::FROM) {
        trim_what = Some(std::mem::replace(&mut expr, Box::new(parser.parse_expr()?)));
    }
    let trim_characters = parser
        .consume_token(&Token::Comma)
        .then(|| parser.parse_comma_separated(Parser::parse_expr))
        .transpose()?;
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Trim { expr, trim_where, trim_what, trim_characters })
}

/// The uniqueness of a column that says what NULLs are; `None` for any other option.
fn unique_option(parser: &mut Parser<'_>) -> Option<Result<ColumnOption, ParserError>> {
    let nulls_distinct = if parser.parse_keywords(&[
        Keyword::UNIQUE,
        Keyword::NULLS,
        Keyword::NOT,
        Keyword::DISTINCT,
    ]) {
        NullsDistinctOption::NotDistinct
    } else if parser.parse_keywords(&[Keyword::UNIQUE, Keyword::NULLS, Keyword::DISTINCT]) {
        NullsDistinctOption::Distinct
    } else {
        return None;
    };
    Some(parser.parse_constraint_characteristics().map(|characteristics| {
        ColumnOption::Unique(UniqueConstraint {
            name: None,
            index_name: None,
            index_type_display: KeyOrIndexDisplay::None,
            index_type: None,
            columns: Vec::new(),
            include: Vec::new(),
            index_options: Vec::new(),
            characteristics,
            nulls_distinct,
        })
    }))
}
