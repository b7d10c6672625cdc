//! The escapes in `U&'…'` and `U&"…"`.

use common::error::Report;
use common::sqlstate::SqlState;

/// The text, or an error with the number of characters that precede it.
pub(super) fn decoded(text: &str, escape: char) -> Result<String, (Report, u32)> {
    let position = |rest: &str| {
        u32::try_from(text[..text.len() - rest.len()].chars().count()).unwrap_or(u32::MAX)
    };
    let refused =
        |what: &str, rest: &str| (Report::new(SqlState::SYNTAX_ERROR, what), position(rest));
    let pair = |rest: &str| refused("invalid Unicode surrogate pair", rest);
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    let mut high: Option<u32> = None;
    while let Some(c) = rest.chars().next() {
        let begun = rest;
        rest = &rest[c.len_utf8()..];
        if c != escape || rest.starts_with(escape) {
            if high.is_some() {
                return Err(pair(begun));
            }
            out.push(c);
            rest = if c == escape { &rest[escape.len_utf8()..] } else { rest };
            continue;
        }
        let (digits, length) =
            if let Some(tail) = rest.strip_prefix('+') { (tail, 6) } else { (rest, 4) };
        let hex = digits.get(..length).filter(|hex| hex.bytes().all(|b| b.is_ascii_hexdigit()));
        let Some(code) = hex.and_then(|hex| u32::from_str_radix(hex, 16).ok()) else {
            let (report, at) = refused("invalid Unicode escape", begun);
            let hint = "Unicode escapes must be \\XXXX or \\+XXXXXX.";
            return Err((report.with_hint(hint), at));
        };
        rest = &digits[length..];
        let code = match (high.take(), code) {
            (None, 0xd800..0xdc00) => {
                high = Some(code);
                continue;
            }
            (Some(first), 0xdc00..0xe000) => 0x10000 + ((first - 0xd800) << 10) + (code - 0xdc00),
            (Some(_), _) | (None, 0xdc00..0xe000) => return Err(pair(begun)),
            (None, code) => code,
        };
        match char::from_u32(code) {
            Some('\0') | None => return Err(refused("invalid Unicode escape value", begun)),
            Some(c) => out.push(c),
        }
    }
    if high.is_some() { Err(pair("")) } else { Ok(out) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded() {
        assert_eq!(decoded("d\\0061t\\+000061\\\\", '\\').unwrap(), "data\\");
        assert_eq!(decoded("!D83D!DE00", '!').unwrap(), "😀");
        assert_eq!(decoded("!D83Dx", '!').unwrap_err().1, 5);
        assert_eq!(decoded("ab!00", '!').unwrap_err().1, 2);
    }
}
