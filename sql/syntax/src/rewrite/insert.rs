//! Forms of INSERT that the parser does not know.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{Expr, Insert, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{is_keyword, significant};

/// Whether a query begins here, not the names of columns. VALUES may be one of these.
pub(crate) fn begins_query(tokens: &[TokenWithSpan]) -> bool {
    let mut next = significant(tokens).map(|(_, token)| &token.token);
    match (next.next(), next.next()) {
        (Some(Token::Word(word)), after) => match word.keyword {
            Keyword::SELECT | Keyword::WITH | Keyword::TABLE => true,
            Keyword::VALUES => after == Some(&Token::LParen),
            _ => false,
        },
        _ => false,
    }
}

/// Words for `OVERRIDING { SYSTEM | USER } VALUE` where the parser keeps a list of expressions.
const OVERRIDING_SYSTEM: &str = "\u{1}overriding system";
const OVERRIDING_USER: &str = "\u{1}overriding user";

/// The OVERRIDING clause.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Overriding {
    System,
    User,
}

impl Overriding {
    pub fn of(insert: &Insert) -> Result<Option<Self>, Report> {
        Self::read(insert.partitioned.as_deref())
    }

    /// The clause of an action of MERGE, which stands before the columns.
    pub fn of_action(columns: &[ObjectName]) -> Option<Self> {
        let first = columns.first()?.0.first()?.as_ident()?;
        match first.value.as_str() {
            OVERRIDING_SYSTEM => Some(Self::System),
            OVERRIDING_USER => Some(Self::User),
            _ => None,
        }
    }

    /// The clause, as the parser carries it.
    pub fn read(clause: Option<&[Expr]>) -> Result<Option<Self>, Report> {
        match clause {
            None => Ok(None),
            Some([Expr::Identifier(name)]) if name.value == OVERRIDING_SYSTEM => {
                Ok(Some(Self::System))
            }
            Some([Expr::Identifier(name)]) if name.value == OVERRIDING_USER => Ok(Some(Self::User)),
            Some(_) => {
                Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"partition\""))
            }
        }
    }
}

/// The one column of an INSERT that names none, where the parser would take the parenthesis around
/// a query for the beginning of a list of columns.
pub(crate) const NO_LIST: &str = "\u{1}no list";

/// Puts [`NO_LIST`] before the source of an INSERT that begins with a parenthesis.
pub(crate) fn parenthesised_source(tokens: &mut Vec<TokenWithSpan>) {
    let is_target = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) => !matches!(
            word.keyword,
            Keyword::VALUES | Keyword::SELECT | Keyword::WITH | Keyword::TABLE
        ),
        other => *other == Token::Period,
    };
    for insert in (0..tokens.len())
        .rev()
        .filter(|at| is_keyword(&tokens[*at], Keyword::INSERT))
        .collect::<Vec<_>>()
    {
        let mut after = significant(&tokens[insert + 1..])
            .map(|(position, token)| (insert + 1 + position, token));
        let into = after.next().filter(|(_, token)| is_keyword(token, Keyword::INTO));
        let Some((at, _)) = into.and_then(|_| after.find(|(_, token)| !is_target(token))) else {
            continue;
        };
        let is_parenthesis = |next: Option<(usize, &TokenWithSpan)>| {
            next.is_some_and(|(_, next)| next.token == Token::LParen)
        };
        drop(after);
        if is_parenthesis(Some((at, &tokens[at])))
            && (is_parenthesis(significant(&tokens[at + 1..]).next())
                || begins_query(&tokens[at + 1..]))
        {
            let span = tokens[at].span;
            let list = [Token::LParen, Token::make_word(NO_LIST, Some('"')), Token::RParen];
            tokens.splice(at..at, list.map(|token| TokenWithSpan { token, span }));
        }
    }
}

/// The columns that an INSERT names.
pub fn columns(insert: &Insert) -> &[ObjectName] {
    let is_none = |name: &ObjectName| {
        name.0.first().and_then(|part| part.as_ident()).is_some_and(|ident| ident.value == NO_LIST)
    };
    if insert.columns.first().is_some_and(is_none) { &[] } else { &insert.columns }
}

/// Puts the OVERRIDING clauses of INSERT into forms that the parser knows: in a statement a
/// PARTITION clause of one name, in an action of MERGE a column of that name before the others.
pub(crate) fn overriding(tokens: &mut Vec<TokenWithSpan>) {
    let word = |t: &TokenWithSpan| {
        if let Token::Word(w) = &t.token { w.value.to_ascii_uppercase() } else { String::new() }
    };
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    if !positions.iter().any(|at| is_keyword(&tokens[*at], Keyword::INSERT)) {
        return;
    }
    for at in (1..positions.len().saturating_sub(2)).rev() {
        let [first, which, last] = [0, 1, 2].map(|n| positions[at + n]);
        let is_it = word(&tokens[first]) == "OVERRIDING"
            && matches!(word(&tokens[which]).as_str(), "SYSTEM" | "USER")
            && word(&tokens[last]) == "VALUE";
        if !is_it {
            continue;
        }
        let name =
            if word(&tokens[which]) == "SYSTEM" { OVERRIDING_SYSTEM } else { OVERRIDING_USER };
        let span = tokens[first].span;
        let name = Token::make_word(name, Some('"'));
        match list_of_action(tokens, &positions[..at]) {
            Some(Some(open)) => {
                tokens.drain(first..=last);
                tokens.splice(
                    open + 1..open + 1,
                    [name, Token::Comma].map(|token| TokenWithSpan { token, span }),
                );
            }
            Some(None) => {
                tokens.splice(
                    first..=last,
                    [Token::LParen, name, Token::RParen].map(|token| TokenWithSpan { token, span }),
                );
            }
            None => {
                let mut clause =
                    vec![Token::make_keyword("PARTITION"), Token::LParen, name, Token::RParen];
                // After a table without columns or another name, the parser would take the clause
                // for a name.
                let before: Vec<&Token> =
                    positions[..at].iter().rev().take(2).map(|at| &tokens[*at].token).collect();
                if let [table @ Token::Word(_), other] = before[..]
                    && !matches!(other, Token::Word(word) if word.keyword == Keyword::AS)
                {
                    clause.splice(0..0, [Token::make_keyword("AS"), table.clone()]);
                }
                tokens.splice(
                    first..=last,
                    clause.into_iter().map(|token| TokenWithSpan { token, span }),
                );
            }
        }
    }
}

/// Whether an INSERT that names no table stands before a clause, and where its list of columns
/// opens.
fn list_of_action(tokens: &[TokenWithSpan], before: &[usize]) -> Option<Option<usize>> {
    let last = *before.last()?;
    if is_keyword(&tokens[last], Keyword::INSERT) {
        return Some(None);
    }
    (tokens[last].token == Token::RParen).then_some(())?;
    let open = before.iter().rposition(|at| tokens[*at].token == Token::LParen)?;
    let insert = *before.get(open.checked_sub(1)?)?;
    is_keyword(&tokens[insert], Keyword::INSERT).then_some(Some(before[open]))
}
