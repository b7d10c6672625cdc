//! Names of tables that say whether those which inherit from them are meant: `ONLY t` and `t *`.
//!
//! The parser knows these in few places. Elsewhere `ONLY a.t` becomes the name `"␁only".a.t`, and
//! the star, which says what a bare name says, goes. ALTER TABLE reads ONLY for itself
//! ([`crate::statement::alter_table`]).

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ONLY;
use crate::tokens::{is_keyword, parenthesized};

/// The keywords that precede a table's name, outside lists of tables.
const BEFORE_TABLE_NAME: [Keyword; 4] =
    [Keyword::JOIN, Keyword::UPDATE, Keyword::INTO, Keyword::TABLE];

/// Puts ONLY into the names, and takes the stars away.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let has_any =
        tokens.iter().any(|token| is_keyword(token, Keyword::ONLY) || token.token == Token::Mul);
    if !has_any {
        return;
    }
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let first = significant.first().map(|at| &tokens[*at]);
    // The parser reads ONLY in these, but not in their subqueries.
    let is_known = first.is_some_and(|first| {
        [Keyword::ALTER, Keyword::TRUNCATE, Keyword::LOCK]
            .iter()
            .any(|word| is_keyword(first, *word))
    });
    let mut edits: Vec<(usize, Edit)> = Vec::new();
    for at in names(tokens, &significant) {
        let mut name = at;
        if is_keyword(&tokens[significant[at]], Keyword::ONLY) {
            name += 1;
            // ONLY (t) is the same.
            let parenthesised =
                significant.get(name).is_some_and(|at| tokens[*at].token == Token::LParen);
            if parenthesised
                && let Some(close) =
                    significant[name..].iter().find(|at| tokens[**at].token == Token::RParen)
            {
                edits.extend([(significant[name], Edit::Remove), (*close, Edit::Remove)]);
                name += 1;
            }
            if !is_known
                || parenthesized(tokens).iter().any(|inside| inside.contains(&significant[at]))
            {
                edits.push((significant[at], Edit::Only));
            }
        }
        if let Some(star) = star_after(tokens, &significant, name) {
            edits.push((star, Edit::Remove));
        }
    }
    edits.sort_by_key(|(at, _)| *at);
    for (at, edit) in edits.into_iter().rev() {
        let after =
            tokens[at + 1..].iter().find(|token| !matches!(token.token, Token::Whitespace(_)));
        let span = after.map_or(tokens[at].span, |token| token.span);
        let new = match edit {
            Edit::Remove => Vec::new(),
            Edit::Only => vec![Token::make_word(ONLY, Some('"')), Token::Period],
        };
        // Whitespace between the parts of a name does not belong to it.
        let end = if matches!(edit, Edit::Only) {
            at + 1
                + tokens[at + 1..]
                    .iter()
                    .take_while(|t| matches!(t.token, Token::Whitespace(_)))
                    .count()
        } else {
            at + 1
        };
        tokens.splice(at..end, new.into_iter().map(|token| TokenWithSpan { token, span }));
    }
}

#[derive(Clone, Copy)]
enum Edit {
    Remove,
    /// ONLY becomes a part of the name.
    Only,
}

/// What is known of an open parenthesis, or of the statement around all of them.
#[derive(Clone, Copy, Default)]
struct Level {
    /// A statement stands in it, or tables that are joined: FROM is none of a function's arguments.
    is_query: bool,
    /// Its list of tables is being read.
    in_list: bool,
    /// It is a DELETE or MERGE, whose USING names tables. Elsewhere an expression follows, a
    /// method, or columns.
    has_using: bool,
}

/// What begins a query in parentheses.
const QUERIES: [Keyword; 8] = [
    Keyword::SELECT,
    Keyword::WITH,
    Keyword::VALUES,
    Keyword::INSERT,
    Keyword::UPDATE,
    Keyword::DELETE,
    Keyword::MERGE,
    Keyword::TABLE,
];

/// What ends a list of tables.
const LIST_TERMINATORS: [Keyword; 16] = [
    Keyword::WHERE,
    Keyword::SELECT,
    Keyword::VALUES,
    Keyword::SET,
    Keyword::GROUP,
    Keyword::HAVING,
    Keyword::WINDOW,
    Keyword::UNION,
    Keyword::INTERSECT,
    Keyword::EXCEPT,
    Keyword::ORDER,
    Keyword::LIMIT,
    Keyword::OFFSET,
    Keyword::FETCH,
    Keyword::FOR,
    Keyword::RETURNING,
];

/// The positions (among the significant tokens) at which a table is named, be it with ONLY before
/// it.
fn names(tokens: &[TokenWithSpan], significant: &[usize]) -> Vec<usize> {
    let mut found = Vec::new();
    let whole = Level { is_query: true, ..Level::default() };
    let mut open = vec![whole];
    for (position, at) in significant.iter().enumerate() {
        let level = open.last().copied().unwrap_or(whole);
        match &tokens[*at].token {
            Token::LParen => {
                let inner = opened(tokens, significant, position, level);
                found.extend(inner.in_list.then_some(position + 1));
                open.push(inner);
            }
            Token::RParen => {
                open.pop();
            }
            Token::Comma if level.in_list => found.push(position + 1),
            Token::Word(_) => {
                let (level, names_table) = read_word(tokens, significant, position, level);
                found.extend(names_table.then_some(position + 1));
                if let Some(last) = open.last_mut() {
                    *last = level;
                }
            }
            _ => {}
        }
    }
    found.retain(|position| *position < significant.len());
    found
}

/// What stands in the parenthesis that opens at a position.
fn opened(
    tokens: &[TokenWithSpan],
    significant: &[usize],
    position: usize,
    around: Level,
) -> Level {
    let next = significant.get(position + 1).map(|at| &tokens[*at]);
    if next.is_some_and(|next| QUERIES.iter().any(|word| is_keyword(next, *word))) {
        return Level { is_query: true, ..Level::default() };
    }
    // Parentheses around joined tables; after a word they hold arguments or columns.
    let before = position.checked_sub(1).map(|before| &tokens[significant[before]]);
    let joins = before.is_some_and(|before| {
        matches!(before.token, Token::Comma | Token::LParen)
            || [Keyword::FROM, Keyword::JOIN].iter().any(|word| is_keyword(before, *word))
            || around.has_using && is_keyword(before, Keyword::USING)
    });
    let is_list = around.in_list && joins;
    Level { is_query: is_list, in_list: is_list, has_using: false }
}

/// Updates the enclosing parenthesis' state for a word; returns whether a table name follows.
fn read_word(
    tokens: &[TokenWithSpan],
    significant: &[usize],
    position: usize,
    level: Level,
) -> (Level, bool) {
    let is_at = |position: usize, keyword| {
        significant.get(position).is_some_and(|at| is_keyword(&tokens[*at], keyword))
    };
    let is = |keyword| is_at(position, keyword);
    let is_query = level.is_query || is(Keyword::SELECT);
    if !is_query {
        return (level, false);
    }
    let changes = is(Keyword::DELETE) && is_at(position + 1, Keyword::FROM)
        || is(Keyword::MERGE) && is_at(position + 1, Keyword::INTO);
    let has_using = level.has_using || changes;
    // IS DISTINCT FROM compares.
    let is_from = is(Keyword::FROM)
        && !position.checked_sub(1).is_some_and(|before| is_at(before, Keyword::DISTINCT));
    let is_first = position == 0 && (is(Keyword::TRUNCATE) || is(Keyword::LOCK));
    let begins_list = is_from || is_first || is(Keyword::USING) && has_using;
    let after_only = (is(Keyword::ON) || is(Keyword::EXISTS)) && is_at(position + 1, Keyword::ONLY);
    let names_table = begins_list || after_only || BEFORE_TABLE_NAME.into_iter().any(is);
    let in_list = begins_list || level.in_list && !LIST_TERMINATORS.into_iter().any(is);
    (Level { is_query, in_list, has_using }, names_table)
}

/// The star after the name that begins at a position.
fn star_after(tokens: &[TokenWithSpan], significant: &[usize], name: usize) -> Option<usize> {
    let token = |position: usize| significant.get(position).map(|at| &tokens[*at].token);
    let mut at = name;
    matches!(token(at), Some(Token::Word(_))).then_some(())?;
    while token(at + 1) == Some(&Token::Period) && matches!(token(at + 2), Some(Token::Word(_))) {
        at += 2;
    }
    (token(at + 1) == Some(&Token::Mul)).then(|| significant[at + 1])
}

#[cfg(test)]
mod tests {
    use crate::parse::{Syntax, parse_statements};

    fn check(text: &str, expected: &str) {
        let parsed = parse_statements(text).unwrap();
        let Syntax::Statement(statement) = &parsed[0].syntax else { panic!("a statement") };
        assert_eq!(statement.to_string().replace('\u{1}', ""), expected);
    }

    #[test]
    fn only_is_a_part_of_the_name_and_the_star_goes() {
        check(
            "select a * b from only t, u*, only (v) where c * d > 1",
            "SELECT a * b FROM \"only\".t, u, \"only\".v WHERE c * d > 1",
        );
        check(
            "select extract(year from d) * 2, (select 1 from s.t*) from t * join only u on x * y \
             = 2",
            "SELECT EXTRACT(YEAR FROM d) * 2, (SELECT 1 FROM s.t) FROM t JOIN \"only\".u ON x * y \
             = 2",
        );
        check("update only t set a = a * 2", "UPDATE \"only\".t SET a = a * 2");
        check(
            "delete from t * using only u where true",
            "DELETE FROM t USING \"only\".u WHERE true",
        );
        check("truncate only t, u*", "TRUNCATE ONLY t, u");
        check("create index on only t (a)", "CREATE INDEX ON \"only\".t(a)");
    }

    #[test]
    fn products_keep_their_stars() {
        let same = |text: &str| check(text, text);
        same("SELECT a IS DISTINCT FROM b * -1 FROM t WHERE a IS NOT DISTINCT FROM b * 2");
        same("SELECT * FROM t, (VALUES (x), (x * -2)) AS v WHERE a = 1 UNION VALUES (a), (a * 2)");
        same("SELECT lock, a * b FROM t");
        check(
            "select substring((a) from b * 2) from t *",
            "SELECT SUBSTRING((a) FROM b * 2) FROM t",
        );
        check("(select 1) union select 2 from t *", "(SELECT 1) UNION SELECT 2 FROM t");
    }
}
