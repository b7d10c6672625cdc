//! `CREATE VIEW … WITH CHECK OPTION`, which `sqlparser` does not read: it becomes the view's option
//! `check_option`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::tokens::is_keyword;

/// The view's option that says which rows may be written through it.
pub const CHECK_OPTION: &str = "check_option";

/// The option of a materialized view that is not to be filled.
pub const WITHOUT_DATA: &str = "\u{1}without_data";

/// Rewrites the tokens of a CREATE VIEW that has the clause.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    if significant_positions(tokens)
        .iter()
        .take(6)
        .any(|at| is_keyword(&tokens[*at], Keyword::VIEW))
    {
        give_values(tokens);
    }
    recursive(tokens);
    let significant = significant_positions(tokens);
    let is = |at: usize, keyword| {
        significant.get(at).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    let named = |at: usize, word: &str| {
        let token = significant.get(at).map(|at| &tokens[*at].token);
        matches!(token, Some(Token::Word(found))
            if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    };
    let end = significant.len();
    let creates = is(0, Keyword::CREATE) && (1..=4).any(|at| is(at, Keyword::VIEW));
    if creates
        && end > 6
        && is(end - 1, Keyword::DATA)
        && (1..=2).any(|at| is(at, Keyword::MATERIALIZED))
    {
        with_data(tokens, &significant);
        return;
    }
    if !creates || end < 8 || !(is(end - 2, Keyword::CHECK) && named(end - 1, "option")) {
        return;
    }
    let local = named(end - 3, "local");
    let with = if local || named(end - 3, "cascaded") { end - 4 } else { end - 3 };
    if !is(with, Keyword::WITH) {
        return;
    }
    let Some(begin) = significant.iter().position(|at| is_keyword(&tokens[*at], Keyword::AS))
    else {
        return;
    };
    let has_options = begin > 0
        && tokens[significant[begin - 1]].token == Token::RParen
        && (0..begin).any(|at| is(at, Keyword::WITH));
    tokens.truncate(significant[with]);
    let span = tokens[significant[begin]].span;
    let value = Token::SingleQuotedString(if local { "local" } else { "cascaded" }.to_owned());
    let option = [Token::make_word(CHECK_OPTION, None), Token::Eq, value];
    let space = || Token::Whitespace(Whitespace::Space);
    let (at, added): (usize, Vec<Token>) = if has_options {
        (significant[begin - 1], std::iter::once(Token::Comma).chain(option).collect())
    } else {
        let list = [Token::make_keyword("WITH"), space(), Token::LParen].into_iter().chain(option);
        (significant[begin], list.chain([Token::RParen, space()]).collect())
    };
    tokens.splice(at..at, added.into_iter().map(|token| TokenWithSpan { token, span }));
}

/// `CREATE RECURSIVE VIEW v (a) AS query` is `CREATE VIEW v (a) AS WITH RECURSIVE v (a) AS (query)
/// SELECT a FROM v`.
fn recursive(tokens: &mut Vec<TokenWithSpan>) {
    let positions = significant_positions(tokens);
    let Some(word) =
        positions.iter().take(5).position(|at| is_keyword(&tokens[*at], Keyword::RECURSIVE))
    else {
        return;
    };
    let open = positions.iter().position(|at| tokens[*at].token == Token::LParen);
    let begin = positions.iter().position(|at| is_keyword(&tokens[*at], Keyword::AS));
    let (Some(open), Some(begin)) = (open, begin) else { return };
    if !positions.get(word + 1).is_some_and(|at| is_keyword(&tokens[*at], Keyword::VIEW))
        || open > begin
    {
        return;
    }
    let span = tokens[positions[begin]].span;
    let (name, list) = (
        tokens[positions[open - 1]].token.clone(),
        tokens[positions[open]..positions[begin]].to_vec(),
    );
    let columns = list
        .iter()
        .map(|token| token.token.clone())
        .filter(|token| !matches!(token, Token::LParen | Token::RParen));
    let space = || Token::Whitespace(Whitespace::Space);
    let head = [
        space(),
        Token::make_keyword("WITH"),
        space(),
        Token::make_keyword("RECURSIVE"),
        space(),
        name.clone(),
    ];
    let head = head.into_iter().chain(list.iter().map(|token| token.token.clone()));
    let head: Vec<Token> =
        head.chain([space(), Token::make_keyword("AS"), space(), Token::LParen]).collect();
    let tail =
        [Token::RParen, space(), Token::make_keyword("SELECT"), space()].into_iter().chain(columns);
    let tail = tail.chain([space(), Token::make_keyword("FROM"), space(), name]);
    tokens.extend(tail.map(|token| TokenWithSpan { token, span }));
    let after = positions[begin] + 1;
    tokens.splice(after..after, head.into_iter().map(|token| TokenWithSpan { token, span }));
    tokens.remove(positions[word]);
}

fn significant_positions(tokens: &[TokenWithSpan]) -> Vec<usize> {
    (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect()
}

/// An option without a value is true: `sqlparser` wants to read one.
fn give_values(tokens: &mut Vec<TokenWithSpan>) {
    let positions = significant_positions(tokens);
    let keyword = |wanted| positions.iter().position(|at| is_keyword(&tokens[*at], wanted));
    let (Some(with), Some(end)) = (keyword(Keyword::WITH), keyword(Keyword::AS)) else { return };
    let token = |at: usize| positions.get(at).map(|at| &tokens[*at].token);
    if with > end || token(with + 1) != Some(&Token::LParen) {
        return;
    }
    let is_bare = |at: &usize| {
        matches!(token(*at), Some(Token::Word(_)))
            && matches!(token(at - 1), Some(Token::LParen | Token::Comma))
            && matches!(token(at + 1), Some(Token::RParen | Token::Comma))
    };
    let bare: Vec<usize> = (with + 2..end).filter(is_bare).map(|at| positions[at]).collect();
    for at in bare.into_iter().rev() {
        let span = tokens[at].span;
        let value =
            [Token::Eq, Token::make_keyword("true")].map(|token| TokenWithSpan { token, span });
        tokens.splice(at + 1..at + 1, value);
    }
}

/// Takes `WITH [NO] DATA` away from the end; without data there is an option in its place.
fn with_data(tokens: &mut Vec<TokenWithSpan>, significant: &[usize]) {
    let end = significant.len();
    let without = is_keyword(&tokens[significant[end - 2]], Keyword::NO);
    let with = if without { end - 3 } else { end - 2 };
    let begin = significant.iter().position(|at| is_keyword(&tokens[*at], Keyword::AS));
    let Some(begin) = begin.filter(|_| is_keyword(&tokens[significant[with]], Keyword::WITH))
    else {
        return;
    };
    tokens.truncate(significant[with]);
    if !without {
        return;
    }
    let span = tokens[significant[begin]].span;
    let option = [
        Token::make_word(WITHOUT_DATA, Some('"')),
        Token::Eq,
        Token::SingleQuotedString("true".to_owned()),
    ];
    let has_options = tokens[significant[begin - 1]].token == Token::RParen
        && significant[..begin].iter().any(|at| is_keyword(&tokens[*at], Keyword::WITH));
    let (at, added): (usize, Vec<Token>) = if has_options {
        (significant[begin - 1], std::iter::once(Token::Comma).chain(option).collect())
    } else {
        let space = || Token::Whitespace(Whitespace::Space);
        let list = [Token::make_keyword("WITH"), space(), Token::LParen].into_iter().chain(option);
        (significant[begin], list.chain([Token::RParen, space()]).collect())
    };
    tokens.splice(at..at, added.into_iter().map(|token| TokenWithSpan { token, span }));
}

#[cfg(test)]
mod tests {
    use crate::parse::{Syntax, parse_statements};

    fn parsed(text: &str) -> String {
        match &parse_statements(text).unwrap()[0].syntax {
            Syntax::Statement(tree) => tree.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_clause_becomes_an_option() {
        assert_eq!(
            parsed("create view v as select 1 as a with check option"),
            "CREATE VIEW v WITH (check_option = 'cascaded') AS SELECT 1 AS a"
        );
        assert_eq!(
            parsed(
                "create or replace view v (a) with (security_barrier) as select 1 with local \
                 check option"
            ),
            "CREATE OR REPLACE VIEW v (a) WITH (security_barrier = true, check_option = 'local') \
             AS SELECT 1"
        );
        assert_eq!(parsed("create view v as select 1 as a"), "CREATE VIEW v AS SELECT 1 AS a");
    }
}
