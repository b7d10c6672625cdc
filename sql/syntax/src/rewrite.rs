//! Token rewrites: syntax that `sqlparser` lacks is replaced by tokens that it accepts.
//!
//! Where no equivalent SQL exists, a rewrite inserts a *marker*: a name or string that begins with
//! U+0001. Clients cannot write one ([`crate::lexer::markers`]). Markers stay in the tree, where
//! the binder recognises them, and in the text of stored definitions, so their spelling is a
//! storage format.
//!
//! This file has the small rewrites. Each child module has those for one clause or statement, and
//! the functions that read its markers from a tree.

pub(crate) mod atomic_bodies;
pub(crate) mod conflict_target;
pub mod create_table;
pub mod create_view;
pub mod current_of;
pub mod domain;
pub(crate) mod fetch;
pub mod foreign_key;
pub mod from_items;
pub mod inheritance;
pub mod insert;
pub mod row_lock;
pub(crate) mod search_cycle;
pub(crate) mod spellings;
pub(crate) mod subscript_targets;
mod table_command;
pub mod table_sample;
mod window_frame;

use std::ops::Range;

use common::error::Report;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::lexer::markers;
use crate::tokens::{is_keyword, significant};

/// The first stage, for all tokens of any text: synonyms and storable strings.
pub(crate) fn everywhere(tokens: &mut Vec<TokenWithSpan>) -> Result<(), Report> {
    markers::make_printable(tokens);
    spellings::normalise(tokens)
}

/// The second stage, for a whole statement. The order matters: a later rewrite sees the output of
/// the earlier ones.
pub(crate) fn statement(tokens: &mut Vec<TokenWithSpan>, source: &str) {
    row_lock::normalise(tokens);
    insert::parenthesised_source(tokens);
    subscript_targets::normalise(tokens, source);
    domain::normalise(tokens);
    inheritance::normalise(tokens);
    role_settings(tokens);
    concurrent_drops(tokens);
    executed_tables(tokens);
    table_command::normalise(tokens);
    empty_lists(tokens);
    merge_actions(tokens);
    from_items::normalise(tokens);
    using_aliases(tokens);
    distinct_groups(tokens);
    parameter_columns(tokens);
    row_stars(tokens);
    row_values(tokens);
    is_null_words(tokens);
    window_frame::exclusions(tokens);
    similar_substrings(tokens);
    value_stars(tokens);
    window_frame::distances(tokens);
    nameless_definitions(tokens);
    insert::overriding(tokens);
    conflict_target::normalise(tokens);
    fetch::normalise(tokens);
    create_view::normalise(tokens);
    create_table::normalise(tokens);
    foreign_key::normalise(tokens);
    search_cycle::normalise(tokens);
    current_of::normalise(tokens);
}

/// The second stage, for ascending ranges of tokens that are expressions or lists of them. Each is
/// rewritten as the statement `SELECT (…)`.
///
/// The other tokens stay as they are. The rewrites would misread those of some statements:
/// `FOR UPDATE` in CREATE POLICY is no locking clause.
pub(crate) fn expressions(
    tokens: &mut Vec<TokenWithSpan>,
    ranges: impl IntoIterator<Item = Range<usize>, IntoIter: DoubleEndedIterator>,
    source: &str,
) {
    for range in ranges.into_iter().rev() {
        let head = [Token::make_keyword("SELECT"), Token::LParen].map(TokenWithSpan::wrap);
        let skipped = head.len();
        let mut query: Vec<_> =
            head.into_iter().chain(tokens[range.clone()].iter().cloned()).collect();
        query.push(TokenWithSpan::wrap(Token::RParen));
        statement(&mut query, source);
        query.pop();
        tokens.splice(range, query.into_iter().skip(skipped));
    }
}

/// `SET ROLE TO name`, as any setting is set, and SET LOCAL SESSION AUTHORIZATION.
fn role_settings(tokens: &mut Vec<TokenWithSpan>) {
    let positions: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let is = |position: usize, keyword| {
        positions.get(position).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    if !is(0, Keyword::SET) {
        return;
    }
    let role = if is(1, Keyword::SESSION) || is(1, Keyword::LOCAL) { 2 } else { 1 };
    let is_equal = positions.get(role + 1).is_some_and(|at| tokens[*at].token == Token::Eq);
    if is(role, Keyword::ROLE)
        && (is_equal || is(role + 1, Keyword::TO))
        && positions.len() > role + 2
    {
        tokens.remove(positions[role + 1]);
    } else if is(1, Keyword::LOCAL) && is(2, Keyword::SESSION) && is(3, Keyword::AUTHORIZATION) {
        tokens.remove(positions[2]);
    }
}

/// Before the name of a prepared statement that CREATE TABLE … AS executes.
pub const EXECUTED: &str = "\u{1}execute ";

/// `CREATE TABLE … AS EXECUTE name(…)`: a query of a function whose name says it.
fn executed_tables(tokens: &mut Vec<TokenWithSpan>) {
    let positions: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let is = |position: usize, keyword| {
        positions.get(position).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    let makes_table = is(0, Keyword::CREATE) && (1..4).any(|position| is(position, Keyword::TABLE));
    let found = (1..positions.len())
        .find(|position| is(position - 1, Keyword::AS) && is(*position, Keyword::EXECUTE));
    let (true, Some(position)) = (makes_table, found) else { return };
    let (Some(execute), Some(name)) =
        (positions.get(position).copied(), positions.get(position + 1).copied())
    else {
        return;
    };
    let Token::Word(word) = &tokens[name].token else { return };
    let folded = if word.quote_style.is_some() {
        word.value.clone()
    } else {
        word.value.to_ascii_lowercase()
    };
    let has_arguments =
        positions.get(position + 2).is_some_and(|at| tokens[*at].token == Token::LParen);
    let span = tokens[name].span;
    let at = |token| TokenWithSpan { token, span };
    let mut new = vec![
        at(Token::make_keyword("SELECT")),
        at(Token::Mul),
        at(Token::make_keyword("FROM")),
        at(Token::make_word(&format!("{EXECUTED}{folded}"), Some('"'))),
    ];
    if !has_arguments {
        new.extend([at(Token::LParen), at(Token::RParen)]);
    }
    tokens.splice(execute..=name, new);
}

/// DROP INDEX does not keep others from the table: CONCURRENTLY says nothing new.
fn concurrent_drops(tokens: &mut Vec<TokenWithSpan>) {
    let mut words =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)));
    let [Some(drop), Some(index), Some(at)] = [words.next(), words.next(), words.next()] else {
        return;
    };
    let is_it =
        is_keyword(&tokens[drop], Keyword::DROP) && is_keyword(&tokens[index], Keyword::INDEX);
    if is_it && is_keyword(&tokens[at], Keyword::CONCURRENTLY) {
        tokens.remove(at);
    }
}

/// `FROM f(…) AS (a integer, …)`: the parser wants a name before the columns, which is the
/// function's.
fn nameless_definitions(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let mut names = Vec::new();
    for window in significant.windows(5) {
        let [before, word, open, column, ty] = [0, 1, 2, 3, 4].map(|at| &tokens[window[at]]);
        let is_definition = before.token == Token::RParen
            && is_keyword(word, Keyword::AS)
            && open.token == Token::LParen
            && matches!(&column.token, Token::Word(name) if !is_query_word(name.keyword))
            && matches!(ty.token, Token::Word(_));
        if !is_definition {
            continue;
        }
        // Back to what the parenthesis closes.
        let mut depth = 0_usize;
        let opened = significant.iter().rev().skip_while(|at| **at > window[0]).position(|at| {
            match tokens[*at].token {
                Token::RParen => depth += 1,
                Token::LParen => depth -= 1,
                _ => {}
            }
            depth == 0
        });
        let first = significant.iter().position(|at| *at == window[0]).unwrap_or(0);
        let name = opened
            .and_then(|back| first.checked_sub(back + 1))
            .map(|at| tokens[significant[at]].clone());
        names.extend(
            name.filter(|name| matches!(name.token, Token::Word(_))).map(|name| (window[2], name)),
        );
    }
    for (at, name) in names.into_iter().rev() {
        tokens.insert(at, name);
    }
}

fn is_query_word(keyword: Keyword) -> bool {
    use Keyword as K;
    matches!(
        keyword,
        K::SELECT | K::WITH | K::VALUES | K::TABLE | K::INSERT | K::UPDATE | K::DELETE | K::MERGE
    )
}

/// `VALUES (a, r.*)`, which the parser does not take, is said as `VALUES (a, (r).*)` is.
fn value_stars(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let (mut depth, mut values_at) = (0_usize, None);
    let mut stars = Vec::new();
    for (position, at) in significant.iter().enumerate() {
        match &tokens[*at].token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Word(word) if word.keyword == Keyword::VALUES => values_at = Some(depth),
            Token::Word(_) if values_at == Some(depth) => values_at = None,
            Token::Mul if position >= 3 && values_at.is_some_and(|values| depth == values + 1) => {
                let [before, name, point] =
                    [3, 2, 1].map(|back| &tokens[significant[position - back]].token);
                if matches!(
                    (before, name, point),
                    (Token::LParen | Token::Comma, Token::Word(_), Token::Period)
                ) {
                    stars.push((significant[position - 2], *at));
                }
            }
            _ => {}
        }
    }
    for (name, star) in stars.into_iter().rev() {
        let span = tokens[name].span;
        let row = [
            Token::LParen,
            tokens[name].token.clone(),
            Token::RParen,
            Token::Period,
            Token::make_word(ROW_STAR, Some('"')),
        ];
        tokens.splice(name..=star, row.map(|token| TokenWithSpan { token, span }));
    }
}

/// `substring(a SIMILAR b ESCAPE c)` is `substring(a FROM b FOR c)`.
fn similar_substrings(tokens: &mut [TokenWithSpan]) {
    let mut depth = 0;
    // For each `SIMILAR` that waits for its `ESCAPE`, how deep it stands.
    let mut open: Vec<usize> = Vec::new();
    for at in 0..tokens.len() {
        match tokens[at].token {
            Token::LParen => depth += 1,
            Token::RParen => {
                open.retain(|begun| *begun != depth);
                depth = depth.saturating_sub(1);
            }
            _ => {}
        }
        let next =
            tokens[at + 1..].iter().find(|token| !matches!(token.token, Token::Whitespace(_)));
        if is_keyword(&tokens[at], Keyword::SIMILAR)
            && !next.is_some_and(|next| is_keyword(next, Keyword::TO))
        {
            tokens[at].token = Token::make_keyword("FROM");
            open.push(depth);
        } else if is_keyword(&tokens[at], Keyword::ESCAPE) && open.last() == Some(&depth) {
            tokens[at].token = Token::make_keyword("FOR");
            open.pop();
        }
    }
}

/// The column of a select list that has none.
pub const NO_COLUMN: &str = "\u{1}none";

/// A SELECT without a list is given [`NO_COLUMN`]; the parser knows it before FROM alone.
fn empty_lists(tokens: &mut Vec<TokenWithSpan>) {
    let ends = |token: &Token| match token {
        Token::RParen => true,
        Token::Word(word) if word.quote_style.is_none() => matches!(
            word.keyword,
            Keyword::WHERE
                | Keyword::GROUP
                | Keyword::HAVING
                | Keyword::WINDOW
                | Keyword::ORDER
                | Keyword::LIMIT
                | Keyword::OFFSET
                | Keyword::FETCH
                | Keyword::FOR
                | Keyword::UNION
                | Keyword::INTERSECT
                | Keyword::EXCEPT
        ),
        _ => false,
    };
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for (position, &at) in positions.iter().enumerate().rev() {
        let is = |back: usize, keyword| {
            position
                .checked_sub(back)
                .is_some_and(|position| is_keyword(&tokens[positions[position]], keyword))
        };
        let begins_list = is(0, Keyword::SELECT) || is(0, Keyword::ALL) && is(1, Keyword::SELECT);
        if begins_list && positions.get(position + 1).is_none_or(|next| ends(&tokens[*next].token))
        {
            let span = tokens[at].span;
            let column = [
                Token::Whitespace(Whitespace::Space),
                Token::make_word(NO_COLUMN, Some('"')),
                Token::Whitespace(Whitespace::Space),
            ];
            tokens.splice(at + 1..at + 1, column.map(|token| TokenWithSpan { token, span }));
        }
    }
}

/// In a MERGE, `INSERT DEFAULT VALUES` is said as `INSERT VALUES (DEFAULT)`, which the parser
/// knows: values that are not given are defaults too.
fn merge_actions(tokens: &mut Vec<TokenWithSpan>) {
    const WORDS: [Keyword; 4] = [Keyword::THEN, Keyword::INSERT, Keyword::DEFAULT, Keyword::VALUES];
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for positions in significant.windows(WORDS.len()).rev() {
        if positions.iter().zip(WORDS).all(|(position, word)| is_keyword(&tokens[*position], word))
        {
            let span = tokens[positions[2]].span;
            let values = [
                Token::make_keyword("VALUES"),
                Token::LParen,
                Token::make_keyword("DEFAULT"),
                Token::RParen,
            ];
            tokens.splice(
                positions[2]..=positions[3],
                values.map(|token| TokenWithSpan { token, span }),
            );
        }
    }
}

/// Before the alias of the columns of a JOIN … USING.
pub const USING_ALIAS: char = '\u{1}';

/// `USING (a, b) AS j` is said as one more column of the list, `\u{1}j`.
fn using_aliases(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for start in (0..significant.len()).rev() {
        if !is_keyword(&tokens[significant[start]], Keyword::USING) {
            continue;
        }
        let token = |n: usize| significant.get(start + n).map(|at| &tokens[*at]);
        let mut n = 2;
        while token(n).is_some_and(|t| matches!(t.token, Token::Word(_)))
            && token(n + 1).is_some_and(|t| t.token == Token::Comma)
        {
            n += 2;
        }
        let is_list = token(1).is_some_and(|t| t.token == Token::LParen)
            && token(n).is_some_and(|t| matches!(t.token, Token::Word(_)));
        let is_named = token(n + 1).is_some_and(|t| t.token == Token::RParen)
            && token(n + 2).is_some_and(|t| is_keyword(t, Keyword::AS));
        let Some(TokenWithSpan { token: Token::Word(alias), span }) = token(n + 3) else {
            continue;
        };
        if !is_list || !is_named {
            continue;
        }
        let name = if alias.quote_style.is_some() {
            alias.value.clone()
        } else {
            alias.value.to_ascii_lowercase()
        };
        let column = Token::make_word(&format!("{USING_ALIAS}{name}"), Some('"'));
        let span = *span;
        let more = [Token::Comma, column, Token::RParen].map(|token| TokenWithSpan { token, span });
        tokens.splice(significant[start + n + 1]..=significant[start + n + 3], more);
    }
}

/// `$1.name` is said as `($1).name`.
fn parameter_columns(tokens: &mut Vec<TokenWithSpan>) {
    for at in (1..tokens.len()).rev() {
        if let (Token::Placeholder(_), Token::Period) = (&tokens[at - 1].token, &tokens[at].token) {
            let span = tokens[at - 1].span;
            let parameter = [Token::LParen, tokens[at - 1].token.clone(), Token::RParen];
            tokens.splice(at - 1..at, parameter.map(|token| TokenWithSpan { token, span }));
        }
    }
}

/// The column that stands for all columns of a row.
pub const ROW_STAR: &str = "\u{1}*";

/// `(…).*` is said as the column [`ROW_STAR`] of the row; `(t).*` is known as it is.
fn row_stars(tokens: &mut [TokenWithSpan]) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for start in 0..significant.len().saturating_sub(2) {
        let token = |n: usize| &tokens[significant[n]].token;
        if *token(start + 1) != Token::Period || *token(start + 2) != Token::Mul {
            continue;
        }
        // Back over the names of columns.
        let root = (0..=start)
            .rev()
            .step_by(2)
            .find(|at| *at == 0 || *token(at - 1) != Token::Period)
            .unwrap_or(0);
        if !matches!(token(root), Token::RParen | Token::RBracket) {
            continue;
        }
        let names_item = start >= 2
            && *token(start - 2) == Token::LParen
            && matches!(token(start - 1), Token::Word(_));
        let is_call = start >= 3
            && matches!(token(start - 3), Token::Word(word) if word.keyword == Keyword::NoKeyword);
        if !names_item || is_call || *token(start) == Token::RBracket {
            tokens[significant[start + 2]].token = Token::make_word(ROW_STAR, Some('"'));
        }
    }
}

/// The function whose value is its argument, a row.
pub const ROW_VALUE: &str = "\u{1}row value";

/// `t.*` as an operand is the row as one value: it is said as an argument of [`ROW_VALUE`].
fn row_values(tokens: &mut Vec<TokenWithSpan>) {
    use Keyword::{AND, BETWEEN, CASE, ELSE, HAVING, IN, IS, NOT, ON, OR, THEN, WHEN, WHERE};
    let is_operator = |token: &Token| {
        use Token as T;
        matches!(
            token,
            T::Eq
                | T::Neq
                | T::Lt
                | T::Gt
                | T::LtEq
                | T::GtEq
                | T::Plus
                | T::Minus
                | T::StringConcat
                | T::CustomBinaryOperator(_)
        )
    };
    let is_one_of = |token: &Token, keywords: &[Keyword]| {
        matches!(token, Token::Word(w)
            if w.quote_style.is_none() && keywords.contains(&w.keyword))
    };
    let significant: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for start in (1..significant.len().saturating_sub(2)).rev() {
        let [name, point, star] = [0, 1, 2].map(|n| significant[start + n]);
        if !matches!(
            (&tokens[name].token, &tokens[point].token, &tokens[star].token),
            (Token::Word(_), Token::Period, Token::Mul)
        ) {
            continue;
        }
        let before = &tokens[significant[start - 1]].token;
        let is_after = is_operator(before)
            || is_one_of(before, &[AND, OR, NOT, WHERE, ON, HAVING, CASE, WHEN, THEN, ELSE]);
        let goes_on = significant.get(start + 3).is_some_and(|at| {
            let next = &tokens[*at].token;
            is_operator(next)
                || *next == Token::DoubleColon
                || is_one_of(next, &[IS, IN, NOT, AND, OR, BETWEEN])
        });
        if is_after || goes_on {
            let span = tokens[name].span;
            tokens.insert(star + 1, TokenWithSpan { token: Token::RParen, span });
            let call = [Token::make_word(ROW_VALUE, Some('"')), Token::LParen]
                .map(|token| TokenWithSpan { token, span });
            tokens.splice(name..name, call);
        }
    }
}

/// `x ISNULL` is said as `x IS NULL`. The word names nothing unless it is quoted, is called, or
/// follows AS or a dot.
fn is_null_words(tokens: &mut Vec<TokenWithSpan>) {
    for at in (0..tokens.len()).rev() {
        let is_word = matches!(&tokens[at].token, Token::Word(word)
            if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("isnull"));
        let before =
            tokens[..at].iter().rfind(|token| !matches!(token.token, Token::Whitespace(_)));
        let ends_value = before.is_some_and(|token| match &token.token {
            Token::Word(word) => word.keyword != Keyword::AS,
            Token::RParen
            | Token::RBracket
            | Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::Placeholder(_) => true,
            _ => false,
        });
        let is_call = significant(&tokens[at + 1..])
            .next()
            .is_some_and(|(_, next)| next.token == Token::LParen);
        if is_word && ends_value && !is_call {
            let span = tokens[at].span;
            let words = [
                Token::make_keyword("IS"),
                Token::Whitespace(Whitespace::Space),
                Token::make_keyword("NULL"),
            ];
            tokens.splice(at..=at, words.map(|token| TokenWithSpan { token, span }));
        }
    }
}

/// The first item of a GROUP BY DISTINCT.
pub const DISTINCT_GROUPS: &str = "\u{1}distinct";

/// `GROUP BY DISTINCT …` is said as one more item, [`DISTINCT_GROUPS`].
fn distinct_groups(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for positions in significant.windows(3).rev() {
        if positions
            .iter()
            .zip([Keyword::GROUP, Keyword::BY, Keyword::DISTINCT])
            .all(|(at, word)| is_keyword(&tokens[*at], word))
        {
            let span = tokens[positions[2]].span;
            let item = [Token::SingleQuotedString(DISTINCT_GROUPS.to_owned()), Token::Comma];
            tokens.splice(
                positions[2]..=positions[2],
                item.map(|token| TokenWithSpan { token, span }),
            );
        }
    }
}

/// Begins the name of a window that says what the frame leaves out; after the same character may
/// follow the name of another window.
pub const EXCLUSION: char = '\u{1}';
