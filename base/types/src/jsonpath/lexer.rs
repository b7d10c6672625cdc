//! The words and signs of a path.

use common::sqlstate::SqlState;

use crate::error::ValueError;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// An operator or a bracket.
    Sign(&'static str),
    /// A bare word.
    Word(String),
    /// A string in quotes.
    Text(String),
    Number(String),
    /// `$name`
    Variable(String),
    /// What is no token: an error when the parser comes so far.
    Fault(ValueError),
    End,
}

/// The signs, longer ones before their beginnings.
const SIGNS: &[&str] = &[
    "**", "&&", "||", "==", "!=", "<>", "<=", ">=", "<", ">", "!", "(", ")", "[", "]", "{", "}",
    ".", ",", "*", "+", "-", "/", "%", "?", "@", "=",
];

/// What ends a bare word.
const SPECIAL: &str = "?%$.[]{}()|&!=<>@#,*:-+/\"";

/// 42601 at a token.
pub(super) fn syntax_error(near: &str) -> ValueError {
    error_at("syntax error", near)
}

fn error_at(what: &str, near: &str) -> ValueError {
    let location = if near.is_empty() { "end".to_owned() } else { format!("or near \"{near}\"") };
    ValueError::new(SqlState::SYNTAX_ERROR, format!("{what} at {location} of jsonpath input"))
}

/// All tokens, each with what an error at it shows; the last is [`Token::End`].
pub(super) fn tokens(text: &str) -> Vec<(Token, String)> {
    let (mut out, mut rest) = (Vec::new(), text.trim_ascii_start());
    while let Some(first) = rest.chars().next() {
        common::tasks::interrupt::tick();
        let found = match rest.strip_prefix("/*").map(|comment| comment.split_once("*/")) {
            Some(Some((_, after))) => {
                rest = after.trim_ascii_start();
                continue;
            }
            Some(None) => Err(error_at("unexpected end of comment", "")),
            None => token(rest, first),
        };
        let (token, length) = found.unwrap_or_else(|error| (Token::Fault(error), rest.len()));
        let (own, after) = rest.split_at(length);
        rest = after.trim_ascii_start();
        // PostgreSQL shows what it has read last: the whitespace after a word, the quote that ends
        // a string.
        let shown = match token {
            Token::Word(_) => &after[..after.len() - rest.len()],
            _ if own.ends_with('"') => "\"",
            _ => own,
        };
        out.push((token, shown.to_owned()));
    }
    out.push((Token::End, String::new()));
    out
}

fn token(rest: &str, first: char) -> Result<(Token, usize), ValueError> {
    if first == '"' {
        return string(rest).map(|(text, length)| (Token::Text(text), length));
    }
    if first == '$' {
        return Ok(match rest[1..].chars().next() {
            Some('"') => {
                let (name, length) = string(&rest[1..])?;
                (Token::Variable(name), length + 1)
            }
            Some(c) if is_word(c) => {
                let (name, length) = word(&rest[1..])?;
                (Token::Variable(name), length + 1)
            }
            _ => (Token::Sign("$"), 1),
        });
    }
    let number = number_length(rest);
    if number > 0 {
        // The longest reading counts, which may be that as a word.
        let junk = rest[number..]
            .chars()
            .next()
            .filter(|c| is_word(*c) && *c != '\\')
            .map(|c| number + c.len_utf8());
        match (junk, &rest.as_bytes()[number..]) {
            (None, _) => return Ok((Token::Number(rest[..number].to_owned()), number)),
            (_, [b'e' | b'E', b'+' | b'-', ..]) => {
                return Err(error_at("invalid numeric literal", &rest[..number + 2]));
            }
            (Some(end), _) if rest.find(|c| !is_word(c)).unwrap_or(rest.len()) <= end => {
                return Err(error_at("trailing junk after numeric literal", &rest[..end]));
            }
            _ => {}
        }
    }
    if let Some(sign) = SIGNS.iter().find(|sign| rest.starts_with(**sign)) {
        return Ok((Token::Sign(sign), sign.len()));
    }
    if is_word(first) {
        return word(rest).map(|(text, length)| (Token::Word(text), length));
    }
    Err(syntax_error(&first.to_string()))
}

fn is_word(c: char) -> bool {
    !c.is_ascii_whitespace() && !SPECIAL.contains(c)
}

/// Digits with a point and an exponent: `1`, `1.5`, `.5`, `1e3`.
fn number_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let digits = |from: usize| {
        bytes[from.min(bytes.len())..].iter().take_while(|b| b.is_ascii_digit()).count()
    };
    // No digit follows a zero that a number begins with.
    let whole = if text.starts_with('0') { 1 } else { digits(0) };
    let mut end = whole;
    if bytes.get(end) == Some(&b'.') {
        let fraction = digits(end + 1);
        if fraction > 0 || whole > 0 {
            end += 1 + fraction;
        }
    }
    if end == 0 {
        return 0;
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(end + 1 + sign);
        if exponent > 0 {
            end += 1 + sign + exponent;
        }
    }
    end
}

fn word(text: &str) -> Result<(String, usize), ValueError> {
    let mut out = String::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next().filter(|c| is_word(*c)) {
        if c == '\\' {
            at += escape(&text[at..], &mut out)?;
        } else {
            out.push(c);
            at += c.len_utf8();
        }
    }
    Ok((out, at))
}

fn string(text: &str) -> Result<(String, usize), ValueError> {
    let mut out = String::new();
    let mut at = 1;
    while let Some(c) = text[at..].chars().next() {
        match c {
            '"' => return Ok((out, at + 1)),
            '\\' => at += escape(&text[at..], &mut out)?,
            c => {
                out.push(c);
                at += c.len_utf8();
            }
        }
    }
    Err(ValueError::new(
        SqlState::SYNTAX_ERROR,
        "unexpected end of quoted string at end of jsonpath input",
    ))
}

/// Appends what an escape stands for; answers its length.
fn escape(text: &str, out: &mut String) -> Result<usize, ValueError> {
    let c =
        text[1..].chars().next().ok_or_else(|| error_at("unexpected end after backslash", "\\"))?;
    let refused = |sqlstate, message: &str, detail: &str| {
        Err(ValueError::Other {
            sqlstate,
            message: message.to_owned(),
            detail: Some(detail.to_owned()),
            hint: None,
        })
    };
    let unpaired = |detail| {
        refused(
            SqlState::INVALID_TEXT_REPRESENTATION,
            "invalid input syntax for type jsonpath",
            detail,
        )
    };
    let (mut code, mut length) = match c {
        'x' | 'u' => code_point(text)?,
        'b' => (8, 2),
        't' => (9, 2),
        'n' => (10, 2),
        'v' => (11, 2),
        'f' => (12, 2),
        'r' => (13, 2),
        other => (other.into(), 1 + other.len_utf8()),
    };
    if (0xd800..0xdc00).contains(&code) && text[length..].starts_with("\\u") {
        match code_point(&text[length..])? {
            (0xd800..0xdc00, _) => {
                return unpaired("Unicode high surrogate must not follow a high surrogate.");
            }
            (low @ 0xdc00..0xe000, more) => {
                (code, length) = (0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00), length + more)
            }
            _ => {}
        }
    }
    match code {
        0 => {
            return refused(
                SqlState::UNTRANSLATABLE_CHARACTER,
                "unsupported Unicode escape sequence",
                "\\u0000 cannot be converted to text.",
            );
        }
        0xd800..0xe000 => return unpaired("Unicode low surrogate must follow a high surrogate."),
        _ => out.push(char::from_u32(code).ok_or_else(|| {
            ValueError::new(SqlState::SYNTAX_ERROR, "invalid Unicode code point")
        })?),
    }
    Ok(length)
}

/// `\xNN`, `\uNNNN` or `\u{N…}`, and its length.
fn code_point(text: &str) -> Result<(u32, usize), ValueError> {
    let (start, digits, close, what) = match text.as_bytes() {
        [_, b'x', ..] => (2, 2..=2, "", "invalid hex character sequence"),
        [_, _, b'{', ..] => (3, 1..=6, "}", "invalid unicode sequence"),
        _ => (2, 4..=4, "", "invalid unicode sequence"),
    };
    let end =
        start + text[start..].bytes().take(*digits.end()).take_while(u8::is_ascii_hexdigit).count();
    let code = u32::from_str_radix(&text[start..end], 16)
        .ok()
        .filter(|_| digits.contains(&(end - start)) && text[end..].starts_with(close));
    code.map(|code| (code, end + close.len())).ok_or_else(|| error_at(what, &text[..end]))
}
