//! POSIX's basic and extended regular expressions, said as advanced ones.

/// Which of the two.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Flavor {
    /// Groups and bounds have backslashes; `|`, `+` and `?` mean themselves.
    Basic,
    /// As an advanced one, but that a backslash makes any character mean itself.
    Extended,
}

/// The advanced expression of the same meaning.
pub(crate) fn as_advanced(text: &str, flavor: Flavor) -> String {
    let is_basic = flavor == Flavor::Basic;
    let (mut out, mut rest, mut begins) = (String::new(), text, true);
    while let Some(first) = rest.chars().next() {
        let second = rest[first.len_utf8()..].chars().next();
        let length = match first {
            '[' => bracket_length(rest),
            '\\' => 1 + second.map_or(0, char::len_utf8),
            _ => first.len_utf8(),
        };
        let part;
        (part, rest) = rest.split_at(length);
        match (first, second) {
            ('[', _) => out.push_str(&part.replace('\\', r"\\")),
            ('\\', Some(sign @ ('(' | ')' | '{' | '}'))) if is_basic => out.push(sign),
            ('\\', Some('<')) if is_basic => out.push_str(r"\m"),
            ('\\', Some('>')) if is_basic => out.push_str(r"\M"),
            ('\\', Some('1'..='9')) if is_basic => out.push_str(&format!("(?:{part})")),
            ('\\', Some(letter)) if letter.is_alphanumeric() => out.push(letter),
            ('|' | '+' | '?' | '(' | ')' | '{' | '}', _) if is_basic => out.extend(['\\', first]),
            ('*', _) if is_basic && begins => out.push_str(r"\*"),
            ('^', _) if is_basic && !begins => out.push_str(r"\^"),
            ('$', _) if is_basic && !rest.is_empty() && !rest.starts_with(r"\)") => {
                out.push_str(r"\$")
            }
            _ => out.push_str(part),
        }
        begins = part == r"\(" || begins && part == "^";
    }
    out
}

/// Bytes of the bracket expression that a text begins with; all of it when that has no end.
fn bracket_length(text: &str) -> usize {
    let mut at = if text.starts_with("[^") { 2 } else { 1 };
    at += usize::from(text[at..].starts_with(']'));
    while let Some(next) = text[at..].chars().next() {
        let inner = [("[:", ":]"), ("[.", ".]"), ("[=", "=]")]
            .into_iter()
            .find_map(|(open, close)| text[at..].strip_prefix(open)?.find(close));
        at += inner.map_or(next.len_utf8(), |name| name + "[::]".len());
        if next == ']' {
            break;
        }
    }
    at
}
