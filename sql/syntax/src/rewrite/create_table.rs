//! Forms of CREATE TABLE that `sqlparser` does not read: they are put into ones that it knows.
//!
//! - `CREATE TABLE t (a, b) AS …`: the columns get a type that is never read.
//! - `… AS query WITH NO DATA`: the query gets parentheses where `unnest` would take the WITH for
//!   its own.
//! - `CREATE TABLE t (LIKE u INCLUDING ALL, …)`: a column of the name [`LIKE_COLUMN`], whose type
//!   is the table's name and whose modifiers are the options.
//! - `CREATE TABLE t OF c (a WITH OPTIONS …, …)`: a column of the name [`TYPE_COLUMN`] and of the
//!   type; the others get a type that is never read.
//! - `SELECT … INTO t FROM …`: CREATE TABLE t AS SELECT ….
//! - `UNIQUE NULLS NOT DISTINCT` after a column.
//! - NOT VALID after a constraint.

use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{DataType, Expr, ObjectName, SelectInto, SetExpr, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::is_keyword;

/// Stands for a LIKE clause among the columns: no column has this name.
pub const LIKE_COLUMN: &str = "\u{1}like";

/// Stands for the columns of a composite type.
pub const TYPE_COLUMN: &str = "\u{1}of";

/// A LIKE clause.
#[derive(Clone, PartialEq, Debug)]
pub struct Like {
    pub table: ObjectName,
    /// `(INCLUDING, what)` in order, in lower case.
    pub options: Vec<(bool, String)>,
}

/// The LIKE clause that a column's type stands for.
pub fn like_of(ty: &DataType) -> Option<Like> {
    let DataType::Custom(table, modifiers) = ty else { return None };
    let option = |text: &String| {
        let text = text.trim_matches('\'').to_lowercase();
        let (how, what) = text.split_once(' ')?;
        Some((how == "including", what.to_owned()))
    };
    Some(Like { table: table.clone(), options: modifiers.iter().filter_map(option).collect() })
}

/// Rewrites the tokens of a CREATE TABLE; leaves those of any other statement.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let is = |at: usize, keyword| {
        significant.get(at).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    let creates = is(0, Keyword::CREATE) && (1..=3).any(|at| is(at, Keyword::TABLE));
    if !creates {
        return;
    }
    let mut depth = 0;
    let is_outer_as = |at: &usize| {
        depth += i32::from(tokens[*at].token == Token::LParen)
            - i32::from(tokens[*at].token == Token::RParen);
        depth == 0 && is_keyword(&tokens[*at], Keyword::AS)
    };
    if let Some(word) = significant.iter().position(is_outer_as) {
        return with_query(tokens, &significant, word);
    }
    // Before anything that may have a column of this name; after PARTITION it names a table, and
    // after these words it is one's name.
    let ends = |at: &usize| tokens[*at].token == Token::LParen;
    let no_type = |of: usize| {
        [Keyword::PARTITION, Keyword::TABLE, Keyword::EXISTS]
            .iter()
            .any(|word| is(of.saturating_sub(1), *word))
    };
    let head = significant.iter().take(TYPE_WITHIN).take_while(|at| !ends(at)).enumerate();
    let of = head
        .filter(|(position, at)| is_keyword(&tokens[**at], Keyword::OF) && !no_type(*position))
        .map(|(position, _)| position)
        .next();
    if let Some(of) = of {
        return typed(tokens, significant[of]);
    }
    without_not_valid(tokens, &significant);
    if let Some(open) = columns_of_partition(tokens, &significant) {
        let mut out = tokens[..=open].to_vec();
        let rest: Vec<TokenWithSpan> = tokens[open + 1..]
            .iter()
            .filter(|t| !matches!(t.token, Token::Whitespace(_)))
            .cloned()
            .collect();
        column_options(&mut out, rest);
        *tokens = out;
        return;
    }
    like_clauses(tokens);
}

/// CREATE TABLE … AS, which is the `word`-th of the significant tokens.
fn with_query(tokens: &mut Vec<TokenWithSpan>, significant: &[usize], word: usize) {
    let (head, query) = significant.split_at(word);
    let is = |at: &usize, keyword| is_keyword(&tokens[*at], keyword);
    let mut added: Vec<(usize, Token)> = Vec::new();
    // The columns' names stand right after the table's; other parentheses are those of clauses.
    let is_clause = |words: &[usize]| {
        is(&words[1], Keyword::WITH)
            || is(&words[0], Keyword::PARTITION) && is(&words[1], Keyword::BY)
    };
    let open = head
        .iter()
        .position(|at| tokens[*at].token == Token::LParen)
        .filter(|open| !head[..*open].windows(2).any(is_clause));
    let list = open
        .into_iter()
        .flat_map(|open| &head[open + 1..])
        .take_while(|at| tokens[**at].token != Token::RParen);
    added.extend(
        list.filter(|at| matches!(tokens[**at].token, Token::Word(_)))
            .map(|at| (at + 1, Token::make_keyword("TEXT"))),
    );
    if query.last().is_some_and(|at| is(at, Keyword::DATA))
        && query.iter().any(|at| is(at, Keyword::UNNEST))
        && let Some(with) = query.iter().rev().take(3).find(|at| is(at, Keyword::WITH))
    {
        added.extend([(query[0] + 1, Token::LParen), (*with, Token::RParen)]);
    }
    for (at, token) in added.into_iter().rev() {
        tokens.insert(at, TokenWithSpan { token, span: tokens[at - 1].span });
    }
}

/// NOT VALID after a constraint of a new table means nothing: there are no rows. It becomes
/// whitespace.
fn without_not_valid(tokens: &mut [TokenWithSpan], significant: &[usize]) {
    let mut depth = 0_usize;
    for (position, at) in significant.iter().enumerate() {
        match tokens[*at].token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        let next = significant.get(position + 1).copied();
        let is_valid = |token: &TokenWithSpan| {
            matches!(&token.token, Token::Word(w)
                if w.value.eq_ignore_ascii_case("valid"))
        };
        if let Some(next) = next.filter(|next| {
            depth == 1 && is_keyword(&tokens[*at], Keyword::NOT) && is_valid(&tokens[*next])
        }) {
            for at in [*at, next] {
                tokens[at].token = Token::Whitespace(sqlparser::tokenizer::Whitespace::Space);
            }
        }
    }
}

/// The most tokens before OF: `CREATE LOCAL TEMPORARY TABLE IF NOT EXISTS a.b.c`.
const TYPE_WITHIN: usize = 14;

/// `OF c (a WITH OPTIONS PRIMARY KEY)` → `("of" c, a text PRIMARY KEY)`
fn typed(tokens: &mut Vec<TokenWithSpan>, of: usize) {
    let span = tokens[of].span;
    let add = |out: &mut Vec<TokenWithSpan>, token: Token| out.push(TokenWithSpan { token, span });
    let mut out = tokens[..of].to_vec();
    add(&mut out, Token::LParen);
    add(&mut out, Token::make_word(TYPE_COLUMN, Some('"')));
    let mut rest = tokens[of + 1..]
        .iter()
        .filter(|t| !matches!(t.token, Token::Whitespace(_)))
        .cloned()
        .peekable();
    // The type's name.
    out.extend(rest.next());
    while rest.peek().is_some_and(|next| next.token == Token::Period) {
        out.extend(rest.next());
        out.extend(rest.next());
    }
    if rest.next_if(|next| next.token == Token::LParen).is_none() {
        add(&mut out, Token::RParen);
        out.extend(rest);
        *tokens = out;
        return;
    }
    add(&mut out, Token::Comma);
    column_options(&mut out, rest.collect());
    *tokens = out;
}

/// The parenthesis after `PARTITION OF t`, where there is one: columns follow, without their types.
fn columns_of_partition(tokens: &[TokenWithSpan], significant: &[usize]) -> Option<usize> {
    let is = |at: usize, keyword| {
        significant.get(at).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    let of = (1..TYPE_WITHIN.min(significant.len()))
        .find(|at| is(*at, Keyword::OF) && is(at - 1, Keyword::PARTITION))?;
    let mut at = of + 2;
    while significant.get(at).is_some_and(|at| tokens[*at].token == Token::Period) {
        at += 2;
    }
    significant.get(at).copied().filter(|at| tokens[*at].token == Token::LParen)
}

/// What follows in the parentheses: names of columns get a type, so that the parser takes their
/// options.
fn column_options(out: &mut Vec<TokenWithSpan>, rest: Vec<TokenWithSpan>) {
    let mut rest = rest.into_iter().peekable();
    let (mut depth, mut begins) = (1_usize, true);
    let constraints = [
        Keyword::CONSTRAINT,
        Keyword::UNIQUE,
        Keyword::PRIMARY,
        Keyword::CHECK,
        Keyword::FOREIGN,
        Keyword::EXCLUDE,
    ];
    while let Some(token) = rest.next() {
        let is_name = begins && !constraints.iter().any(|keyword| is_keyword(&token, *keyword));
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        begins = token.token == Token::Comma && depth == 1;
        let span = token.span;
        out.push(token);
        if is_name {
            out.push(TokenWithSpan { token: Token::make_keyword("TEXT"), span });
            if rest.next_if(|next| is_keyword(next, Keyword::WITH)).is_some() {
                rest.next();
            }
        }
    }
}

fn like_clauses(tokens: &mut Vec<TokenWithSpan>) {
    let mut depth = 0_usize;
    let mut at = 0;
    let mut begins = false;
    while at < tokens.len() {
        match &tokens[at].token {
            Token::Whitespace(_) => {
                at += 1;
                continue;
            }
            Token::LParen => {
                depth += 1;
                begins = depth == 1;
            }
            Token::RParen => {
                depth = depth.saturating_sub(1);
                begins = false;
            }
            Token::Comma => begins = depth == 1,
            _ if begins && is_keyword(&tokens[at], Keyword::LIKE) => {
                one_like(tokens, at);
                begins = false;
            }
            _ => begins = false,
        }
        at += 1;
    }
}

/// `LIKE a.b INCLUDING x EXCLUDING y` → `"like" a.b('including x', 'excluding y')`
fn one_like(tokens: &mut Vec<TokenWithSpan>, at: usize) {
    let span = tokens[at].span;
    tokens[at].token = Token::make_word(LIKE_COLUMN, Some('"'));
    let word = |t: &Token| {
        if let Token::Word(w) = t { w.value.to_ascii_lowercase() } else { String::new() }
    };
    let mut end = at + 1;
    let mut options: Vec<Token> = Vec::new();
    let mut first = None;
    while end < tokens.len() && !matches!(tokens[end].token, Token::Comma | Token::RParen) {
        let how = word(&tokens[end].token);
        if matches!(how.as_str(), "including" | "excluding") {
            first.get_or_insert(end);
            let what = tokens[end + 1..]
                .iter()
                .find(|t| !matches!(t.token, Token::Whitespace(_)))
                .map(|t| word(&t.token));
            if !options.is_empty() {
                options.push(Token::Comma);
            }
            options.push(Token::SingleQuotedString(format!("{how} {}", what.unwrap_or_default())));
        }
        end += 1;
    }
    if let Some(first) = first {
        let list = std::iter::once(Token::LParen).chain(options).chain([Token::RParen]);
        tokens.splice(first..end, list.map(|token| TokenWithSpan { token, span }));
    }
}

/// INTO stands in the first of the queries that a set operation puts together.
fn first_into(query: &mut SetExpr) -> Option<&mut Option<SelectInto>> {
    match query {
        SetExpr::Select(select) => Some(&mut select.into),
        SetExpr::SetOperation { left, .. } => first_into(left),
        _ => None,
    }
}

/// `SELECT … INTO t` as the CREATE TABLE that it is.
pub(crate) fn into_table(statement: Statement) -> Statement {
    let Statement::Query(mut query) = statement else { return statement };
    let Some(into) = first_into(&mut query.body).and_then(Option::take) else {
        return Statement::Query(query);
    };
    let name = match into.targets.as_slice() {
        [Expr::Identifier(name)] => ObjectName::from(vec![name.clone()]),
        [Expr::CompoundIdentifier(parts)] => ObjectName::from(parts.clone()),
        _ => {
            // Binding reports the error.
            if let Some(position) = first_into(&mut query.body) {
                *position = Some(into);
            }
            return Statement::Query(query);
        }
    };
    CreateTableBuilder::new(name)
        .temporary(into.temporary)
        .unlogged(into.unlogged)
        .query(Some(query))
        .build()
        .into()
}
