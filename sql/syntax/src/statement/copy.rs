//! Parses the options and the condition of COPY, and removes them from the statement's tokens.
//!
//! PostgreSQL has two lists of options, `(FORMAT csv, HEADER)` and the older `CSV HEADER`; both
//! become the same here. What options mean is for whoever carries the COPY out.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::position::{OffsetMap, position_of};
use crate::tokens::{Cursor, is_keyword, significant};

/// The end of a COPY.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopyClauses {
    pub options: Vec<CopyOption>,
    pub condition: Option<CopyCondition>,
}

/// The condition of WHERE.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyCondition {
    pub text: String,
    /// Where it begins in the statement's text.
    pub position: u32,
    /// Where the word WHERE stands.
    pub clause_position: u32,
}

/// An option as it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyOption {
    /// In lower case, by the name that it has in the list in parentheses.
    pub name: String,
    pub value: CopyValue,
    pub position: Option<u32>,
}

/// The value of an option.
#[derive(Clone, Debug, PartialEq)]
pub enum CopyValue {
    None,
    Text(String),
    Columns(Vec<String>),
    /// `*`
    AllColumns,
}

/// Takes the end of a statement that is a COPY.
pub(crate) fn take(
    tokens: &mut Vec<TokenWithSpan>,
    source: &str,
) -> Result<Option<CopyClauses>, Report> {
    let Some(start) = end_of_target(tokens) else { return Ok(None) };
    let mut cursor = Cursor { tokens, at: start, source };
    let mut clauses = CopyClauses::default();
    if cursor.take_word("USING") {
        cursor.word("DELIMITERS")?;
        clauses.options.push(old_option(&mut cursor, "delimiter")?);
    }
    cursor.take_word("WITH");
    if cursor.peek().is_some_and(|t| t.token == Token::LParen) {
        clauses.options = listed(&mut cursor)?;
    } else {
        while !cursor.peek_is("WHERE") && cursor.peek().is_some() {
            clauses.options.push(any_old_option(&mut cursor)?);
        }
    }
    if cursor.peek_is("WHERE") {
        clauses.condition = Some(condition(&mut cursor)?);
    } else if cursor.peek().is_some() {
        cursor.next()?;
        return Err(cursor.error_before());
    }
    tokens.truncate(start);
    Ok(Some(clauses))
}

/// After `COPY … FROM STDIN`.
fn end_of_target(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0usize;
    let mut all = significant(tokens);
    all.next().filter(|(_, first)| is_keyword(first, Keyword::COPY))?;
    while let Some((_, token)) = all.next() {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ if depth == 0
                && (is_keyword(token, Keyword::FROM) || is_keyword(token, Keyword::TO)) =>
            {
                let (at, target) = all.next()?;
                let last = if is_keyword(target, Keyword::PROGRAM) { all.next()?.0 } else { at };
                return Some(last + 1);
            }
            _ => {}
        }
    }
    None
}

/// All that is left.
fn condition(cursor: &mut Cursor<'_>) -> Result<CopyCondition, Report> {
    let clause_position = cursor.position().unwrap_or(1);
    cursor.word("WHERE")?;
    let first = cursor.next()?.span.start;
    let end = significant(cursor.tokens).last().map_or(first, |(_, token)| token.span.end);
    let mut positions = OffsetMap::new(cursor.source);
    let (from, to) = (positions.offset(first), positions.offset(end));
    cursor.at = cursor.tokens.len();
    let text = cursor.source.get(from..to).unwrap_or_default().to_owned();
    Ok(CopyCondition {
        text,
        position: position_of(first, cursor.source).unwrap_or(1),
        clause_position,
    })
}

/// `(FORMAT csv, HEADER)`
fn listed(cursor: &mut Cursor<'_>) -> Result<Vec<CopyOption>, Report> {
    cursor.next()?;
    let mut options = Vec::new();
    loop {
        let position = cursor.position();
        let name = cursor.next_word()?.to_ascii_lowercase();
        let value = match cursor.peek().map(|t| &t.token) {
            Some(Token::Comma | Token::RParen) | None => CopyValue::None,
            Some(Token::Mul) => {
                cursor.next()?;
                CopyValue::AllColumns
            }
            Some(Token::LParen) => {
                cursor.next()?;
                let columns = columns(cursor)?;
                if cursor.next()?.token != Token::RParen {
                    return Err(cursor.error_before());
                }
                CopyValue::Columns(columns)
            }
            Some(_) => CopyValue::Text(text(cursor)?),
        };
        options.push(CopyOption { name, value, position });
        match cursor.next()?.token {
            Token::Comma => {}
            Token::RParen => return Ok(options),
            _ => return Err(cursor.error_before()),
        }
    }
}

/// An option of the older list.
fn any_old_option(cursor: &mut Cursor<'_>) -> Result<CopyOption, Report> {
    let position = cursor.position();
    let format = |name: &str| CopyOption {
        name: "format".into(),
        value: CopyValue::Text(name.into()),
        position,
    };
    let flag = |name: &str| CopyOption { name: name.into(), value: CopyValue::None, position };
    match cursor.next_word()?.as_str() {
        "BINARY" => Ok(format("binary")),
        "CSV" => Ok(format("csv")),
        "FREEZE" => Ok(flag("freeze")),
        "HEADER" => Ok(flag("header")),
        name @ ("DELIMITER" | "NULL" | "QUOTE" | "ESCAPE" | "ENCODING") => {
            old_option(cursor, &name.to_ascii_lowercase())
        }
        "FORCE" => {
            let name = match cursor.next_word()?.as_str() {
                "QUOTE" => "force_quote",
                "NULL" => "force_null",
                "NOT" => {
                    cursor.word("NULL")?;
                    "force_not_null"
                }
                _ => return Err(cursor.error_before()),
            };
            let is_all =
                name == "force_quote" && cursor.peek().is_some_and(|t| t.token == Token::Mul);
            let value = if is_all {
                cursor.next().map(|_| CopyValue::AllColumns)
            } else {
                columns(cursor).map(CopyValue::Columns)
            };
            Ok(CopyOption { name: name.into(), value: value?, position })
        }
        _ => Err(cursor.error_before()),
    }
}

/// `DELIMITER AS ','`, after its name.
fn old_option(cursor: &mut Cursor<'_>, name: &str) -> Result<CopyOption, Report> {
    let position = cursor.position();
    cursor.take_word("AS");
    match &cursor.next()?.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
            Ok(CopyOption { name: name.to_owned(), value: CopyValue::Text(text.clone()), position })
        }
        _ => Err(cursor.error_before()),
    }
}

fn text(cursor: &mut Cursor<'_>) -> Result<String, Report> {
    let sign = match cursor.peek().map(|t| &t.token) {
        Some(Token::Minus) => "-",
        Some(Token::Plus) => "+",
        _ => "",
    };
    if !sign.is_empty() {
        cursor.next()?;
    }
    match &cursor.next()?.token {
        Token::Number(digits, _) => Ok(format!("{sign}{digits}")),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) if sign.is_empty() => {
            Ok(text.clone())
        }
        Token::Word(word) if sign.is_empty() => Ok(word.value.clone()),
        _ => Err(cursor.error_before()),
    }
}

/// Names with commas between them.
fn columns(cursor: &mut Cursor<'_>) -> Result<Vec<String>, Report> {
    let mut columns = Vec::new();
    loop {
        match &cursor.next()?.token {
            Token::Word(word) if word.quote_style.is_some() => columns.push(word.value.clone()),
            Token::Word(word) => columns.push(word.value.to_ascii_lowercase()),
            _ => return Err(cursor.error_before()),
        }
        if cursor.peek().is_none_or(|t| t.token != Token::Comma) {
            return Ok(columns);
        }
        cursor.next()?;
    }
}

/// The error of an option that is refused, where it stands.
pub fn refused(option: &CopyOption, sqlstate: SqlState, message: impl Into<String>) -> Report {
    Report::new(sqlstate, message).with(|fields| fields.position = option.position)
}

#[cfg(test)]
mod tests {
    use super::{CopyCondition, CopyValue};
    use crate::parse::parse_statements;

    fn options(text: &str) -> Vec<(String, CopyValue)> {
        let clauses = parse_statements(text).unwrap().remove(0).copy.unwrap();
        clauses.options.iter().map(|option| (option.name.clone(), option.value.clone())).collect()
    }

    #[test]
    fn both_lists_say_the_same() {
        let new = options(
            "copy t from stdin with (format csv, header, quote '|', null 'x', force_not_null (a, \
             \"B\"))",
        );
        assert_eq!(
            new,
            options("copy t from stdin csv header quote as '|' null 'x' force not null a, \"B\"")
        );
        assert_eq!(options("copy (select 1 from t) to stdout (format csv)").len(), 1);
        assert_eq!(
            options("copy t to program 'cat' with csv force quote *")[1].1,
            CopyValue::AllColumns
        );
        assert_eq!(options("copy t to stdout"), []);
    }

    #[test]
    fn a_condition_is_text() {
        let text = "copy t (a) from stdin with (format csv) where a > 5 and b = 'x y'; select 1";
        let clauses = parse_statements(text).unwrap().remove(0).copy.unwrap();
        let condition = CopyCondition {
            text: "a > 5 and b = 'x y'".to_owned(),
            position: 47,
            clause_position: 41,
        };
        assert_eq!(clauses.condition, Some(condition));
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (text, near) in [
            ("foo", "foo"),
            ("with ()", ")"),
            ("csv quote x", "x"),
            ("with (format csv) bar", "bar"),
        ] {
            let report = parse_statements(&format!("copy t to stdout {text}")).unwrap_err();
            assert_eq!(report.message, format!("syntax error at or near \"{near}\""));
        }
    }
}
