//! PL/pgSQL's tokens: enough of SQL's to find the end of a piece of it.

use common::error::Report;
use common::sqlstate::SqlState;

/// What a token is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// An identifier or keyword without quotes.
    Word,
    /// An identifier in quotes.
    Quoted,
    /// A string of any form.
    Text,
    Number,
    /// `$1`
    Parameter,
    /// An operator or a sign.
    Symbol,
    End,
}

/// A token by its position in the text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

const OPERATOR: &str = "~!@#^&|`?+-*/%<>=";

/// Splits a text into tokens; the last one is [`Kind::End`].
pub(crate) fn tokenize(text: &str) -> Result<Vec<Token>, Report> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        common::tasks::interrupt::tick();
        let rest = &text[at..];
        if first.is_whitespace() {
            at += first.len_utf8();
            continue;
        }
        if rest.starts_with("--") {
            at += rest.find('\n').unwrap_or(rest.len());
            continue;
        }
        if rest.starts_with("/*") {
            at += comment(rest).ok_or_else(|| unterminated(text, at, "/* comment"))?;
            continue;
        }
        let (kind, length) = token(text, at, first)?;
        tokens.push(Token { kind, start: at, end: at + length });
        at += length;
    }
    tokens.push(Token { kind: Kind::End, start: text.len(), end: text.len() });
    Ok(tokens)
}

fn token(text: &str, at: usize, first: char) -> Result<(Kind, usize), Report> {
    let rest = &text[at..];
    let prefixed =
        |prefix: char| first.eq_ignore_ascii_case(&prefix) && rest[1..].starts_with('\'');
    if prefixed('e') {
        let length = quoted(&rest[1..], '\'', true)
            .ok_or_else(|| unterminated(text, at, "quoted string"))?;
        return Ok((Kind::Text, length + 1));
    }
    if prefixed('b') || prefixed('x') || prefixed('n') {
        let length = quoted(&rest[1..], '\'', false)
            .ok_or_else(|| unterminated(text, at, "quoted string"))?;
        return Ok((Kind::Text, length + 1));
    }
    if first.is_alphabetic() || first == '_' {
        return Ok((Kind::Word, run(rest, |c| c.is_alphanumeric() || c == '_' || c == '$')));
    }
    match first {
        '\'' => quoted(rest, '\'', false)
            .map(|length| (Kind::Text, length))
            .ok_or_else(|| unterminated(text, at, "quoted string")),
        '"' => quoted(rest, '"', false)
            .map(|length| (Kind::Quoted, length))
            .ok_or_else(|| unterminated(text, at, "quoted identifier")),
        '0'..='9' => Ok((Kind::Number, number(rest))),
        '.' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => {
            Ok((Kind::Number, number(rest)))
        }
        '$' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => {
            Ok((Kind::Parameter, 1 + run(&rest[1..], |c| c.is_ascii_digit())))
        }
        '$' => match dollar(rest) {
            Some(Some(length)) => Ok((Kind::Text, length)),
            Some(None) => Err(unterminated(text, at, "dollar-quoted string")),
            None => Ok((Kind::Symbol, 1)),
        },
        ':' if rest.starts_with(":=") || rest.starts_with("::") => Ok((Kind::Symbol, 2)),
        '.' if rest.starts_with("..") => Ok((Kind::Symbol, 2)),
        c if OPERATOR.contains(c) => Ok((Kind::Symbol, operator(rest))),
        c => Ok((Kind::Symbol, c.len_utf8())),
    }
}

fn run(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    text.find(|c| !belongs(c)).unwrap_or(text.len())
}

/// The length of an operator: a comment ends it.
fn operator(text: &str) -> usize {
    let length = run(text, |c| OPERATOR.contains(c));
    let comment = ["--", "/*"].into_iter().filter_map(|begin| text[..length].find(begin)).min();
    comment.unwrap_or(length).max(1)
}

/// The length of a number: `1..2` is a range.
fn number(text: &str) -> usize {
    let mut length = run(text, |c| c.is_ascii_alphanumeric() || c == '_');
    if text[length..].starts_with('.') && !text[length..].starts_with("..") {
        length += 1 + run(&text[length + 1..], |c| c.is_ascii_alphanumeric() || c == '_');
    }
    let has_exponent = text[..length].ends_with(['e', 'E']) && !text.starts_with("0x");
    if has_exponent && text[length..].starts_with(['+', '-']) {
        length += 1 + run(&text[length + 1..], |c| c.is_ascii_digit());
    }
    length
}

/// The length of what stands in quotes, doubled ones inside; `None` when it does not end.
fn quoted(text: &str, quote: char, escapes: bool) -> Option<usize> {
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = characters.next() {
        if escapes && c == '\\' {
            characters.next();
        } else if c == quote && characters.next_if(|(_, next)| *next == quote).is_none() {
            return Some(at + 1);
        }
    }
    None
}

/// The length of a comment, others inside.
fn comment(text: &str) -> Option<usize> {
    let (mut depth, mut at) = (0_usize, 0);
    loop {
        let rest = &text[at..];
        if rest.starts_with("/*") {
            (depth, at) = (depth + 1, at + 2);
        } else if rest.starts_with("*/") {
            (depth, at) = (depth - 1, at + 2);
            if depth == 0 {
                return Some(at);
            }
        } else {
            at += rest.chars().next()?.len_utf8();
        }
    }
}

/// The length of a string in dollar signs: `None` when none begins here, `Some(None)` when it does
/// not end.
fn dollar(text: &str) -> Option<Option<usize>> {
    let tag = 1 + run(&text[1..], |c| c.is_alphanumeric() || c == '_');
    if !text[tag..].starts_with('$') {
        return None;
    }
    let delimiter = &text[..=tag];
    Some(text[delimiter.len()..].find(delimiter).map(|end| end + 2 * delimiter.len()))
}

/// What a string token says.
pub(crate) fn string_value(token: &str) -> String {
    if let Some(rest) = token.strip_prefix('$') {
        let tag = rest.find('$').map_or(0, |at| at + 2);
        return token[tag..token.len() - tag].to_owned();
    }
    let (escapes, quoted) = match token.strip_prefix(['e', 'E']) {
        Some(quoted) => (true, quoted),
        None => (false, token.trim_start_matches(|c: char| c.is_ascii_alphabetic())),
    };
    let inside = quoted[1..quoted.len() - 1].replace("''", "'");
    if escapes { unescaped(&inside) } else { inside }
}

fn unescaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(c) = characters.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match characters.next() {
            Some('n') => out.push('\n'),
            Some('t') => out.push('\t'),
            Some('r') => out.push('\r'),
            Some('b') => out.push('\u{8}'),
            Some('f') => out.push('\u{c}'),
            Some(other) => out.push(other),
            None => {}
        }
    }
    out
}

fn unterminated(text: &str, at: usize, what: &str) -> Report {
    let report = Report::new(
        SqlState::SYNTAX_ERROR,
        format!("unterminated {what} at or near \"{}\"", &text[at..]),
    );
    report.at(position(text, at))
}

/// The position of a byte in characters, from 1.
pub(crate) fn position(text: &str, at: usize) -> u32 {
    u32::try_from(text[..at].chars().count() + 1).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<&str> {
        tokenize(text).unwrap().iter().map(|token| &text[token.start..token.end]).collect()
    }

    #[test]
    fn texts_are_split() {
        assert_eq!(split("x:=1..10;"), ["x", ":=", "1", "..", "10", ";", ""]);
        assert_eq!(split("a<=b--c\n<<l>> 1.5e-3"), ["a", "<=", "b", "<<", "l", ">>", "1.5e-3", ""]);
        assert_eq!(
            split("'a''b' E'\\'' $x$ ' $x$ $1 /* /* */ */ \"Q\"\"\""),
            ["'a''b'", "E'\\''", "$x$ ' $x$", "$1", "\"Q\"\"\"", ""]
        );
        assert_eq!(split("r%type t.*"), ["r", "%", "type", "t", ".", "*", ""]);
        assert_eq!(tokenize("x 'abc").unwrap_err().position, Some(3));
    }
}
