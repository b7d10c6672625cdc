//! The text of a statement without its constants, for statistics and logs. It is only shown and
//! compared, never parsed.

/// A longer result is truncated, so that the cost does not grow with the statement.
const TEXT_BYTES_MAX: usize = 2 << 10;

/// Whether a statement's constants must stay out of logs. A subscription's URL names no password.
pub fn may_have_secret(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.contains("password") || text.contains("subscription") && text.contains("connection")
}

/// Replaces numbers and strings by the parameters that follow the statement's own. Comments go, and
/// each run of whitespace becomes one space.
pub fn without_constants(text: &str, mut parameters: usize) -> String {
    let (mut out, mut rest) =
        (String::new(), text.trim_ascii().trim_end_matches(';').trim_ascii_end());
    while !rest.is_empty() && out.len() < TEXT_BYTES_MAX {
        let (kind, length) = token(rest);
        match kind {
            Kind::Constant => {
                parameters += 1;
                out.push_str(&format!("${parameters}"));
            }
            Kind::Whitespace if out.is_empty() || out.ends_with(' ') => {}
            Kind::Whitespace => out.push(' '),
            Kind::Other => out.push_str(&rest[..length]),
        }
        rest = &rest[length..];
    }
    out.truncate(out.trim_ascii_end().floor_char_boundary(TEXT_BYTES_MAX));
    out
}

enum Kind {
    Constant,
    Whitespace,
    Other,
}

/// The first token, and its length.
fn token(text: &str) -> (Kind, usize) {
    let bytes = text.as_bytes();
    let run = |from: usize, belongs: &dyn Fn(u8) -> bool| {
        bytes[from..].iter().position(|byte| !belongs(*byte)).map_or(bytes.len(), |at| from + at)
    };
    let end_after = |from: usize, end: &str| {
        text[from..].find(end).map_or(text.len(), |at| from + at + end.len())
    };
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80;
    match bytes {
        [b'-', b'-', ..] => (Kind::Whitespace, end_after(2, "\n")),
        [b'/', b'*', ..] => (Kind::Whitespace, comment_end(bytes)),
        [b'"', ..] => (Kind::Other, end_after(1, "\"")),
        [b'\'', ..] => (Kind::Constant, string_end(bytes, 1, false)),
        [prefix @ (b'e' | b'E' | b'b' | b'B' | b'x' | b'X' | b'n' | b'N'), b'\'', ..] => {
            (Kind::Constant, string_end(bytes, 2, prefix.eq_ignore_ascii_case(&b'e')))
        }
        [b'$', b'0'..=b'9', ..] => (Kind::Other, run(1, &is_letter)),
        [b'$', ..] => match run(1, &is_letter) {
            end if bytes.get(end) == Some(&b'$') => {
                (Kind::Constant, end_after(end + 1, &text[..=end]))
            }
            end => (Kind::Other, end),
        },
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            match run(0, &|byte| byte.is_ascii_digit() || byte == b'.') {
                end if matches!(
                    bytes[end..],
                    [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..]
                ) =>
                {
                    (Kind::Constant, run(end + 2, &|byte| byte.is_ascii_digit()))
                }
                end => (Kind::Constant, end),
            }
        }
        [first, ..] if is_letter(*first) => {
            (Kind::Other, run(0, &|byte| is_letter(byte) || byte == b'$'))
        }
        [first, ..] if first.is_ascii_whitespace() => (Kind::Whitespace, 1),
        _ => (Kind::Other, 1),
    }
}

fn string_end(bytes: &[u8], mut at: usize, has_escapes: bool) -> usize {
    loop {
        at += match bytes[at..] {
            [] => return at,
            [b'\'', b'\'', ..] => 2,
            [b'\\', b'\\' | b'\'', ..] if has_escapes => 2,
            [b'\'', ..] => return at + 1,
            _ => 1,
        };
    }
}

/// Comments nest.
fn comment_end(bytes: &[u8]) -> usize {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 && at < bytes.len() {
        (at, depth) = match bytes[at..] {
            [b'/', b'*', ..] => (at + 2, depth + 1),
            [b'*', b'/', ..] => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_of_every_form_go_and_names_stay() {
        let text = "/* a /* b */ c */ SELECT t1.\"x 'y'\", 1.5e-3, .5, 'it''s', E'\\'é', $$a$b$$, \
                    $q$ $$ $q$, x'1f', e1 -- 'no\n  FROM t$1 WHERE é = $1;";
        assert_eq!(
            without_constants(text, 1),
            "SELECT t1.\"x 'y'\", $2, $3, $4, $5, $6, $7, $8, e1 FROM t$1 WHERE é = $1"
        );
        for unfinished in ["'a", "\"a", "$a$ b", "/* a", "$", "e'\\", "1e", "$é"] {
            assert!(without_constants(unfinished, 0).len() <= unfinished.len() + 1, "{unfinished}");
        }
        assert_eq!(without_constants(&"é".repeat(5_000), 0).len(), TEXT_BYTES_MAX);
    }
}
