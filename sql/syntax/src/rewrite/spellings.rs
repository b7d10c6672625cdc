//! Alternative spellings: drops clauses that have no effect here, and replaces rare keywords with
//! the synonyms that the parser knows.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::significant;

/// Rewrites the tokens of one statement; 42704 for a tablespace that is not there.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) -> Result<(), Report> {
    session_commands(tokens);
    if creates_relation(tokens) {
        storage_clauses(tokens)?;
    }
    for at in (0..tokens.len()).rev() {
        if let Token::NationalStringLiteral(text) = &tokens[at].token {
            let typed = [
                Token::make_word("bpchar", None),
                crate::lexer::markers::string_token(text.clone()),
            ];
            Words::from(tokens, at).replace(0, 0, typed);
        }
        if let Token::Word(word) = &tokens[at].token
            && word.value.get(..3).is_some_and(|begins| begins.eq_ignore_ascii_case("xml"))
            && types::text::keywords::class_of(&word.value).0 == "C"
            && Words::from(tokens, at).token(1) == Some(&Token::LParen)
        {
            return Err(Report::unsupported("XML"));
        }
        if let Token::Word(word) = &tokens[at].token
            && word.quote_style.is_none()
            && let Some(rewrite) = rewrite_of(&word.value)
        {
            rewrite(&mut Words::from(tokens, at));
        }
    }
    Ok(())
}

type Rewrite = fn(&mut Words<'_>);

/// How what begins with a word is said otherwise.
fn rewrite_of(word: &str) -> Option<Rewrite> {
    const REWRITES: [(&str, Rewrite); 12] = [
        ("grouping", grouping_members),
        ("rollup", grouping_members),
        ("cube", grouping_members),
        ("national", national_characters),
        ("nchar", national_characters),
        ("collation", collation_for),
        ("treat", treat),
        ("substring", length_first),
        ("fetch", computed_fetch),
        ("for", read_only),
        ("group", all_groups),
        ("into", temporary_targets),
    ];
    REWRITES
        .iter()
        .find(|(begins, _)| word.eq_ignore_ascii_case(begins))
        .map(|(_, rewrite)| *rewrite)
}

/// The tokens from one on, without whitespace between them.
struct Words<'a> {
    tokens: &'a mut Vec<TokenWithSpan>,
    positions: Vec<usize>,
}

impl<'a> Words<'a> {
    /// The first few after a position.
    fn from(tokens: &'a mut Vec<TokenWithSpan>, at: usize) -> Self {
        const AHEAD: usize = 6;
        let positions =
            significant(&tokens[at..]).map(|(after, _)| at + after).take(AHEAD).collect();
        Self { tokens, positions }
    }

    fn token(&self, at: usize) -> Option<&Token> {
        self.positions.get(at).map(|position| &self.tokens[*position].token)
    }

    fn before(&self) -> Option<&Token> {
        self.tokens[..*self.positions.first()?]
            .iter()
            .map(|token| &token.token)
            .rfind(|token| !matches!(token, Token::Whitespace(_)))
    }

    fn is(&self, at: usize, word: &str) -> bool {
        is_word(self.token(at), word)
    }

    fn are(&self, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(at, word)| self.is(at, word))
    }

    /// Replaces a range of tokens with others.
    fn replace(&mut self, from: usize, to: usize, new: impl IntoIterator<Item = Token>) {
        let (from, to) = (self.positions[from], self.positions[to]);
        let span = self.tokens[from].span;
        self.tokens.splice(from..=to, new.into_iter().map(|token| TokenWithSpan { token, span }));
    }

    /// Where the parenthesis closes that opens at a position among the tokens.
    fn closing(&self, open: usize) -> Option<usize> {
        closing(self.tokens, open)
    }
}

fn is_word(token: Option<&Token>, word: &str) -> bool {
    matches!(token, Some(Token::Word(found))
        if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
}

fn closing(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    let mut depth = 0_usize;
    tokens.iter().enumerate().skip(open).find_map(|(at, token)| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        (depth == 0).then_some(at)
    })
}

fn keyword(word: &str) -> Token {
    Token::make_keyword(word)
}

/// `SET SCHEMA 's'`, `RESET TIME ZONE` and the like, by the names of the settings.
fn session_commands(tokens: &mut Vec<TokenWithSpan>) {
    let Some((first, _)) = significant(tokens).next() else { return };
    let mut words = Words::from(tokens, first);
    let is_scoped = words.is(1, "local") || words.is(1, "session");
    let name = 1 + usize::from(is_scoped);
    if words.is(0, "set")
        && words.is(name, "schema")
        && matches!(words.token(name + 1), Some(Token::SingleQuotedString(_)))
    {
        words.replace(name, name, [keyword("search_path"), keyword("TO")]);
    } else if words.is(0, "set") && words.is(name, "xml") && words.is(name + 1, "option") {
        words.replace(name, name + 1, [keyword("xmloption"), keyword("TO")]);
    } else if words.are(&["set", "names"]) && words.token(2).is_none() {
        words.replace(1, 1, [keyword("client_encoding"), keyword("TO"), keyword("DEFAULT")]);
    } else if words.are(&["set", "role"])
        && (words.is(2, "to") || words.token(2) == Some(&Token::Eq))
    {
        if words.is(3, "default") {
            words.replace(2, 3, [keyword("NONE")]);
        } else {
            words.replace(2, 2, []);
        }
    } else if words.are(&["reset", "time", "zone"]) {
        words.replace(1, 2, [keyword("timezone")]);
    } else if words.are(&["show", "session", "authorization"]) {
        words.replace(1, 2, [keyword("session_authorization")]);
    }
}

fn creates_relation(tokens: &[TokenWithSpan]) -> bool {
    // CREATE UNIQUE INDEX, CREATE LOCAL TEMPORARY TABLE, CREATE MATERIALIZED VIEW.
    let mut first = significant(tokens).take(4).map(|(_, token)| &token.token);
    is_word(first.next(), "create")
        && first.any(|token| {
            ["table", "index", "materialized"].iter().any(|kind| is_word(Some(token), kind))
        })
}

/// Where and how a relation is stored, as far as there is only one choice.
fn storage_clauses(tokens: &mut Vec<TokenWithSpan>) -> Result<(), Report> {
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    let token = |at: usize| positions.get(at).map(|position| &tokens[*position].token);
    let is = |at: usize, word: &str| is_word(token(at), word);
    let is_index = (1..4).any(|at| is(at, "index"));
    let mut left_out: Vec<(usize, usize)> = Vec::new();
    // Options of another table, as `toast.autovacuum_enabled`.
    let mut spaced: Vec<usize> = Vec::new();
    let (mut depth, mut has_options) = (0_usize, false);
    for at in 1..positions.len() {
        let begins_item =
            matches!(token(at - 1), Some(Token::LParen | Token::Comma | Token::Period));
        match token(at) {
            Some(Token::LParen) => {
                has_options = depth == 0 && is(at - 1, "with");
                depth += 1;
            }
            Some(Token::RParen) => depth = depth.saturating_sub(1),
            // A query follows, or a name.
            _ if depth == 0 && is(at, "as") => break,
            _ if begins_item && has_options && token(at + 1) == Some(&Token::Period) => {
                spaced.push(at)
            }
            _ if begins_item => {}
            _ if is(at, "tablespace") && matches!(token(at + 1), Some(Token::Word(_))) => {
                known_tablespace(token(at + 1))?;
                let of_key = is(at - 1, "index") && is(at.saturating_sub(2), "using");
                left_out.push((if of_key { at - 2 } else { at }, at + 1));
            }
            _ if depth == 0 && is(at, "without") && is(at + 1, "oids") => {
                left_out.push((at, at + 1))
            }
            _ if depth == 0 && !is_index && is(at, "using") && is(at + 1, "heap") => {
                left_out.push((at, at + 1))
            }
            _ if depth == 1
                && is(at, "compression")
                && (is(at + 1, "pglz") || is(at + 1, "default")) =>
            {
                left_out.push((at, at + 1))
            }
            _ if depth > 0 && is(at, "with") && token(at + 1) == Some(&Token::LParen) => {
                let end = positions.get(at + 1).and_then(|open| closing(tokens, *open));
                let end =
                    end.and_then(|end| positions.iter().position(|position| *position == end));
                left_out.extend(end.map(|end| (at, end)));
            }
            _ => {}
        }
    }
    let mut changes: Vec<(usize, usize, Option<Token>)> =
        left_out.iter().map(|(from, to)| (positions[*from], positions[*to], None)).collect();
    for at in spaced {
        if let (Some(Token::Word(space)), Some(Token::Word(name)), Some(end)) =
            (token(at), token(at + 2), positions.get(at + 2))
        {
            let whole =
                format!("{}.{}", space.value.to_ascii_lowercase(), name.value.to_ascii_lowercase());
            changes.push((positions[at], *end, Some(Token::make_word(&whole, Some('"')))));
        }
    }
    changes.sort_unstable_by_key(|(from, ..)| std::cmp::Reverse(*from));
    for (from, to, new) in changes {
        let span = tokens[from].span;
        tokens.splice(from..=to, new.into_iter().map(|token| TokenWithSpan { token, span }));
    }
    Ok(())
}

/// There are the tablespaces that every PostgreSQL has, and no others.
fn known_tablespace(name: Option<&Token>) -> Result<(), Report> {
    let Some(Token::Word(word)) = name else { return Ok(()) };
    let name = if word.quote_style.is_some() {
        word.value.clone()
    } else {
        word.value.to_ascii_lowercase()
    };
    match name.as_str() {
        "pg_default" => Ok(()),
        "pg_global" => Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "only shared relations can be placed in pg_global tablespace",
        )),
        _ => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("tablespace \"{name}\" does not exist"),
        )),
    }
}

/// `NATIONAL CHARACTER` is `CHARACTER`, and `NCHAR` too.
fn national_characters(words: &mut Words<'_>) {
    if words.is(0, "national")
        && (words.is(1, "character") || words.is(1, "char") || words.is(1, "varchar"))
    {
        words.replace(0, 0, []);
    } else if words.is(0, "nchar")
        && (words.is(1, "varying")
            || words.before() == Some(&Token::DoubleColon)
            || matches!(words.token(1), Some(Token::LParen | Token::SingleQuotedString(_))))
    {
        words.replace(0, 0, [keyword("CHARACTER")]);
    }
}

/// `COLLATION FOR (x)` is `pg_collation_for(x)`.
fn collation_for(words: &mut Words<'_>) {
    if words.is(1, "for") && words.token(2) == Some(&Token::LParen) {
        words.replace(0, 1, [Token::make_word("pg_collation_for", None)]);
    }
}

/// `TREAT(x AS t)` is a cast.
fn treat(words: &mut Words<'_>) {
    if words.token(1) == Some(&Token::LParen)
        && !["into", "table", "references"].iter().any(|word| is_word(words.before(), word))
    {
        words.replace(0, 0, [keyword("CAST")]);
    }
}

/// `substring(x FOR n FROM m)` says the same as with FROM first.
fn length_first(words: &mut Words<'_>) {
    let Some(open) =
        words.positions.get(1).copied().filter(|_| words.token(1) == Some(&Token::LParen))
    else {
        return;
    };
    let Some(close) = words.closing(open) else { return };
    let (mut depth, mut length, mut start) = (0_usize, None, None);
    for at in open + 1..close {
        let token = &words.tokens[at].token;
        match token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ if depth == 0 && length.is_none() && is_word(Some(token), "from") => return,
            _ if depth == 0 && is_word(Some(token), "for") => length = Some(at),
            _ if depth == 0 && is_word(Some(token), "from") => start = Some(at),
            _ => {}
        }
    }
    if let (Some(length), Some(start)) = (length, start) {
        words.tokens[length..close].rotate_left(start - length);
    }
}

/// `FETCH FIRST (n) ROWS ONLY` is `LIMIT (n)`.
fn computed_fetch(words: &mut Words<'_>) {
    // A number with a sign, or a variable.
    let length = if matches!(words.token(2), Some(Token::Plus | Token::Minus)) {
        2
    } else {
        usize::from(matches!(words.token(2), Some(Token::Word(_))))
    };
    if length > 0 && (words.is(2 + length, "row") || words.is(2 + length, "rows")) {
        let count: Vec<Token> = (2..2 + length).filter_map(|at| words.token(at).cloned()).collect();
        return words.replace(
            2,
            1 + length,
            [Token::LParen].into_iter().chain(count).chain([Token::RParen]),
        );
    }
    if !(words.is(1, "first") || words.is(1, "next")) || words.token(2) != Some(&Token::LParen) {
        return;
    }
    let Some(close) = words.closing(words.positions[2]) else { return };
    let after: Vec<usize> =
        significant(&words.tokens[close + 1..]).map(|(at, _)| close + 1 + at).take(2).collect();
    let [rows, only] = after.as_slice() else { return };
    let is = |at: usize, word: &str| is_word(Some(&words.tokens[at].token), word);
    if (is(*rows, "row") || is(*rows, "rows")) && is(*only, "only") {
        words.tokens.drain(*rows..=*only);
        words.replace(0, 1, [keyword("LIMIT")]);
    }
}

/// `FOR READ ONLY` says what is so without it.
fn read_only(words: &mut Words<'_>) {
    if words.are(&["for", "read", "only"]) {
        words.replace(0, 2, []);
    }
}

/// `GROUP BY ALL …` is the usual grouping.
fn all_groups(words: &mut Words<'_>) {
    if words.are(&["group", "by", "all"]) && words.token(3).is_some() {
        words.replace(2, 2, []);
    }
}

/// The members of GROUPING SETS within GROUPING SETS are the outer one's. A member that only begins
/// with a parenthesis, as `(a + b) * 2`, is put in parentheses.
fn grouping_members(words: &mut Words<'_>) {
    let open = if words.is(0, "grouping") { 2 } else { 1 };
    if words.token(open) != Some(&Token::LParen) || open == 2 && !words.is(1, "sets") {
        return;
    }
    let first = words.positions[open] + 1;
    let (mut members, mut start, mut depth) = (Vec::new(), first, 0_usize);
    for at in first..words.tokens.len() {
        match words.tokens[at].token {
            Token::Comma if depth == 0 => members.push((std::mem::replace(&mut start, at + 1), at)),
            Token::RParen if depth == 0 => {
                members.push((start, at));
                break;
            }
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    for (start, end) in members.into_iter().rev() {
        let Some(last) = significant(&words.tokens[start..end]).last().map(|(at, _)| start + at)
        else {
            continue;
        };
        let mut member = Words::from(words.tokens, start);
        if open == 2
            && member.are(&["grouping", "sets"])
            && member.token(2) == Some(&Token::LParen)
            && member.closing(member.positions[2]) == Some(last)
        {
            member.tokens.remove(last);
            member.replace(0, 2, []);
        } else if member.token(0) == Some(&Token::LParen)
            && (member.closing(member.positions[0]) != Some(last) || member.is(1, "select"))
        {
            member.tokens.insert(end, TokenWithSpan::wrap(Token::RParen));
            member.replace(0, 0, [Token::LParen, Token::LParen]);
        }
    }
}

/// `INTO TEMPORARY TABLE t` is `INTO TEMPORARY t`.
fn temporary_targets(words: &mut Words<'_>) {
    if ["temp", "temporary", "unlogged"].iter().any(|kind| words.is(1, kind))
        && words.is(2, "table")
    {
        words.replace(2, 2, []);
    }
}
