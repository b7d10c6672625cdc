//! The default parser: splits a text into words, numbers, addresses, paths and markup.
//!
//! Each recognizer takes the rest of the text and answers the length of its match. A compound (a
//! hyphenated word, a URL) is followed by its parts.

use common::tasks::interrupt;
use common::unicode::{is_letter, is_letter_or_number};
use unicode_normalization::char::is_combining_mark;

/// The types of tokens, with PostgreSQL's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    AsciiWord = 1,
    Word,
    NumWord,
    Email,
    Url,
    Host,
    Scientific,
    Version,
    NumPart,
    Part,
    AsciiPart,
    Blank,
    Tag,
    Protocol,
    NumHyphenated,
    AsciiHyphenated,
    Hyphenated,
    UrlPath,
    File,
    Decimal,
    Signed,
    Unsigned,
    Entity,
}

/// Alias and description of each type, from number 1 on.
pub const TYPES: [(&str, &str); 23] = [
    ("asciiword", "Word, all ASCII"),
    ("word", "Word, all letters"),
    ("numword", "Word, letters and digits"),
    ("email", "Email address"),
    ("url", "URL"),
    ("host", "Host"),
    ("sfloat", "Scientific notation"),
    ("version", "Version number"),
    ("hword_numpart", "Hyphenated word part, letters and digits"),
    ("hword_part", "Hyphenated word part, all letters"),
    ("hword_asciipart", "Hyphenated word part, all ASCII"),
    ("blank", "Space symbols"),
    ("tag", "XML tag"),
    ("protocol", "Protocol head"),
    ("numhword", "Hyphenated word, letters and digits"),
    ("asciihword", "Hyphenated word, all ASCII"),
    ("hword", "Hyphenated word, all letters"),
    ("url_path", "URL path"),
    ("file", "File or path name"),
    ("float", "Decimal notation"),
    ("int", "Signed integer"),
    ("uint", "Unsigned integer"),
    ("entity", "XML entity"),
];

impl Kind {
    /// Whether the tokens that follow repeat its text.
    pub fn is_compound(self) -> bool {
        matches!(self, Self::Url | Self::NumHyphenated | Self::AsciiHyphenated | Self::Hyphenated)
    }
}

/// The tokens of a text.
pub fn tokens(text: &str) -> Vec<(Kind, &str)> {
    let (mut out, mut rest, mut is_script) = (Vec::new(), text, false);
    while !rest.is_empty() {
        interrupt::tick();
        let found = if is_script && !rest.starts_with('<') { None } else { recognize(rest) };
        let (kind, length) = found.unwrap_or_else(|| (Kind::Blank, blank(rest, is_script)));
        let token;
        (token, rest) = rest.split_at(length);
        out.push((kind, token));
        match kind {
            Kind::Tag => is_script = opens_script(token).unwrap_or(is_script),
            Kind::Url => {
                let (host, path) = token.split_at(token.find('/').unwrap_or(length));
                out.extend([(Kind::Host, host), (Kind::UrlPath, path)]);
            }
            _ if kind.is_compound() => {
                let parts = token.split('-').map(|part| {
                    (by_characters(part, [Kind::AsciiPart, Kind::Part, Kind::NumPart]), part)
                });
                out.extend(parts.flat_map(|part| [(Kind::Blank, "-"), part]).skip(1));
                // A number after the last part has no sign.
                if let Some(number) = rest.strip_prefix('-').filter(|after| digits(after) > 0) {
                    out.push((Kind::Blank, "-"));
                    rest = number;
                }
            }
            _ => {}
        }
    }
    out
}

type Found = Option<(Kind, usize)>;

fn recognize(text: &str) -> Found {
    let of = |kind, length: Option<usize>| length.map(|length| (kind, length));
    match text.chars().next()? {
        '<' => of(Kind::Tag, tag(text)),
        '&' => of(Kind::Entity, entity(text)),
        '/' => of(Kind::File, path(text, 0)),
        '~' | '.' => of(Kind::File, relative_path(text)),
        '-' | '+' => match number(&text[1..])? {
            (Kind::Version, _) => None,
            (kind, length) => {
                Some((if kind == Kind::Unsigned { Kind::Signed } else { kind }, length + 1))
            }
        },
        '0'..='9' => starting_with_digit(text),
        first if is_letter(first) => address(text).or_else(|| word(text)),
        _ => None,
    }
}

fn run(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    let length = text.find(|c| !belongs(c)).unwrap_or(text.len());
    interrupt::ticks(length);
    length
}

fn digits(text: &str) -> usize {
    run(text, |c| c.is_ascii_digit())
}

fn is_word_character(c: char) -> bool {
    is_letter(c) || c.is_ascii_digit() || !c.is_ascii() && is_combining_mark(c)
}

/// One of three kinds: for ASCII letters, for any letters, and for letters with digits.
fn by_characters(text: &str, [ascii, letters, mixed]: [Kind; 3]) -> Kind {
    match (text.bytes().any(|byte| byte.is_ascii_digit()), text.is_ascii()) {
        (true, _) => mixed,
        (false, true) => ascii,
        (false, false) => letters,
    }
}

fn blank(text: &str, is_script: bool) -> usize {
    let first = text.chars().next().map_or(0, char::len_utf8);
    let may_begin_token = |c: char| is_letter(c) || c.is_ascii_digit() || "-+&/".contains(c);
    first + run(&text[first..], |c| c != '<' && (is_script || !may_begin_token(c)))
}

fn starting_with_digit(text: &str) -> Found {
    let count = digits(text);
    if let Some(length) = exponent(&text[count..]) {
        return Some((Kind::Scientific, count + length));
    }
    address(text).or_else(|| match text[count..].chars().next() {
        Some(next) if is_word_character(next) => word(text),
        Some('/') => path(text, count).map(|length| (Kind::File, length)).or_else(|| number(text)),
        _ => number(text),
    })
}

fn number(text: &str) -> Found {
    let (mut length, mut groups) = (Some(digits(text)).filter(|count| *count > 0)?, 1);
    while let Some(count) = text[length..].strip_prefix('.').map(digits).filter(|count| *count > 0)
    {
        length += 1 + count;
        groups += 1;
    }
    Some(match (groups, exponent(&text[length..])) {
        (3.., _) => (Kind::Version, length),
        (_, Some(more)) => (Kind::Scientific, length + more),
        (2, None) => (Kind::Decimal, length),
        (_, None) => (Kind::Unsigned, length),
    })
}

fn exponent(text: &str) -> Option<usize> {
    let signed = text.strip_prefix(['e', 'E'])?;
    let unsigned = signed.strip_prefix(['+', '-']).unwrap_or(signed);
    Some(digits(unsigned))
        .filter(|count| *count > 0)
        .map(|count| text.len() - unsigned.len() + count)
}

/// A word, or what begins like one.
fn word(text: &str) -> Found {
    let length = run(text, is_word_character);
    let (kind, after) = (
        by_characters(&text[..length], [Kind::AsciiWord, Kind::Word, Kind::NumWord]),
        &text[length..],
    );
    let longer = match (kind, after.bytes().next()) {
        (_, Some(b'-')) => hyphenated(text, length),
        (Kind::AsciiWord, Some(b':')) if after.starts_with("://") => {
            Some((Kind::Protocol, length + 3))
        }
        (Kind::NumWord, Some(b'@')) => email(text, length),
        (Kind::AsciiWord | Kind::NumWord, Some(b'.' | b'/')) => {
            let name = length + extensions(after);
            path(text, name).or((name > length).then_some(name)).map(|length| (Kind::File, length))
        }
        _ => None,
    };
    longer.or(Some((kind, length)))
}

fn hyphenated(text: &str, first: usize) -> Found {
    let mut length = first;
    while let Some(part) =
        text[length..].strip_prefix('-').filter(|part| part[digits(part)..].starts_with(is_letter))
    {
        length += 1 + run(part, is_word_character);
    }
    (length > first).then(|| {
        (
            by_characters(
                &text[..length],
                [Kind::AsciiHyphenated, Kind::Hyphenated, Kind::NumHyphenated],
            ),
            length,
        )
    })
}

/// The length of a sequence of labels, and that of its longest beginning that ends with a top-level
/// domain.
fn labels(text: &str) -> (usize, Option<usize>) {
    let label = |text: &str| run(text, |c| c.is_ascii_alphanumeric());
    let (mut length, mut host) = (label(text), None);
    while let Some(count) = text[length..]
        .strip_prefix(['.', '-', '_'])
        .map(label)
        .filter(|count| *count > 0 && length > 0)
    {
        let part = &text.as_bytes()[length..=length + count];
        length += 1 + count;
        if part[0] == b'.' && count >= 2 && part[1..].iter().all(u8::is_ascii_alphabetic) {
            host = Some(length);
        }
    }
    (length, host)
}

fn with_port(text: &str, host: usize) -> usize {
    text[host..]
        .strip_prefix(':')
        .map(digits)
        .filter(|count| *count > 0)
        .map_or(host, |count| host + 1 + count)
}

/// A host, a URL or an email address.
fn address(text: &str) -> Found {
    let (length, host) = labels(text);
    email(text, length).filter(|_| length > 0).or_else(|| {
        let host = with_port(text, host?);
        let is_allowed = |c: char| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c);
        let path = text[host..].strip_prefix('/').map_or(0, |path| run(path, is_allowed));
        Some(if path > 0 { (Kind::Url, host + 1 + path) } else { (Kind::Host, host) })
    })
}

fn email(text: &str, mailbox: usize) -> Found {
    let domain = text[mailbox..].strip_prefix('@')?;
    let is_number = digits(domain) > 0 && exponent(&domain[digits(domain)..]).is_some();
    let (length, host) = labels(domain);
    let is_mailbox =
        domain[length..].strip_prefix('@').is_some_and(|next| labels(next).1.is_some());
    host.filter(|_| !is_number && !is_mailbox)
        .map(|host| (Kind::Email, mailbox + 1 + with_port(domain, host)))
}

/// A file's name up to its first dot.
fn stem(text: &str) -> usize {
    if text.starts_with('-') {
        0
    } else {
        run(text, |c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
    }
}

/// Any number of dots, each with a stem.
fn extensions(text: &str) -> usize {
    let mut length = 0;
    while let Some(count) = text[length..].strip_prefix('.').map(stem).filter(|count| *count > 0) {
        length += 1 + count;
    }
    length
}

/// The length of what comes between two slashes, and whether a path may end with it.
fn segment(text: &str) -> Option<(usize, bool)> {
    if let Some(after) = text.strip_prefix("..") {
        return after
            .chars()
            .next()
            .is_none_or(|next| next == '/' || next.is_whitespace())
            .then_some((2, true));
    }
    let mark = usize::from(text.starts_with(['.', '~']));
    match stem(&text[mark..]) {
        0 => (mark > 0).then_some((1, false)),
        count => Some((mark + count + extensions(&text[mark + count..]), true)),
    }
}

/// Where a path ends that goes on with a slash at `from`.
fn path(text: &str, from: usize) -> Option<usize> {
    let (mut at, mut end) = (from, None);
    while let Some((length, may_end)) = text[at..].strip_prefix('/').and_then(segment) {
        at += 1 + length;
        end = if may_end { Some(at) } else { end };
    }
    end
}

fn relative_path(text: &str) -> Option<usize> {
    let (length, may_end) = segment(text)?;
    let is_hidden_file = may_end && text.starts_with('.') && !text.starts_with("..");
    path(text, length).or(may_end.then_some(length)).filter(|_| !is_hidden_file)
}

fn markup_name(text: &str) -> Option<usize> {
    let begins = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == ':' || c == '_');
    begins.then(|| run(text, |c| is_letter_or_number(c) || ":_.-".contains(c)))
}

fn entity(text: &str) -> Option<usize> {
    let (head, count) = match text.as_bytes() {
        [_, b'#', b'x' | b'X', ..] => (3, run(&text[3..], |c| c.is_ascii_hexdigit())),
        [_, b'#', ..] => (2, digits(&text[2..])),
        _ => (1, markup_name(&text[1..])?),
    };
    (count > 0 && text[head + count..].starts_with(';')).then_some(head + count + 1)
}

fn tag(text: &str) -> Option<usize> {
    let name_end = match text.as_bytes() {
        [_, b'!', b'-', b'-', ..] => return text[4..].find("-->").map(|at| at + 7),
        [_, b'!', b'd' | b'D', ..] | [_, b'?', b'x', ..] => return attributes(text, 3),
        [_, b'/', first, ..] if first.is_ascii_alphabetic() => 2 + markup_name(&text[2..])?,
        _ => 1 + markup_name(&text[1..])?,
    };
    let after = &text[name_end..];
    attributes(text, name_end).filter(|_| {
        after.starts_with("/>") || after.starts_with(|c: char| c == '>' || c.is_whitespace())
    })
}

/// Where a tag ends whose attributes begin at `from`.
fn attributes(text: &str, from: usize) -> Option<usize> {
    let (mut characters, mut quote) = (text[from..].char_indices(), None);
    loop {
        interrupt::tick();
        match (characters.next()?, quote) {
            ((_, '\\'), Some(_)) => _ = characters.next(),
            ((_, c), Some(open)) => quote = quote.filter(|_| c != open),
            ((at, '>'), None) => return Some(from + at + 1),
            ((_, c @ ('\'' | '"')), None) => quote = Some(c),
            ((_, c), None)
                if c.is_ascii_alphanumeric() || c.is_whitespace() || "=-_#/:.&?%~".contains(c) => {}
            _ => return None,
        }
    }
}

/// Whether a tag opens or closes an element whose contents are no text; `None` for other tags.
fn opens_script(tag: &str) -> Option<bool> {
    let name = tag[1..].split(|c: char| c == '>' || c.is_whitespace()).next()?.to_ascii_lowercase();
    matches!(name.trim_start_matches('/'), "script" | "style").then(|| !name.starts_with('/'))
}
