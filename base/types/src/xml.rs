//! The type `xml`: well-formed content, kept as its text.
//!
//! The parser loads no external entity, and limits nesting and the expansion of entities.

mod xpath;

use std::fmt::Write;

use common::machine::headroom::Reserved;
use common::sqlstate::SqlState;
use common::tasks::interrupt::{self, Interrupted};
use uppsala::{Document, Parser, XmlError};
pub use xpath::{XPath, XPathResult};

use crate::error::ValueError;
use crate::size;

/// The deepest nesting of elements, as in libxml2.
const DEPTH_MAX: u32 = 256;
/// The library has no interruption points, so it works on a longer text [`interrupt::detached`].
const SHORT_BYTES_MAX: usize = 16 << 10;
/// What an element, a text or an attribute takes in the library's tree, about.
const NODE_BYTES: usize = 300;

/// The pseudo-attributes of `<?xml … ?>` that a value keeps.
#[derive(Clone, Copy, Default)]
struct Declaration<'a> {
    version: Option<&'a str>,
    standalone: Option<&'a str>,
}

impl<'a> Declaration<'a> {
    /// The declaration at the start of a text, and what follows it. One that is malformed is left
    /// to the parser.
    fn split(text: &'a str) -> (Option<Self>, &'a str) {
        let inside =
            text.strip_prefix("<?xml").filter(|rest| rest.starts_with(char::is_whitespace));
        let Some((inside, rest)) = inside.and_then(|inside| inside.split_once("?>")) else {
            return (None, text);
        };
        let value = |name: &str| {
            let quoted = inside.split_once(name)?.1.trim_start().strip_prefix('=')?.trim_start();
            let quote = quoted.chars().next().filter(|first| matches!(first, '"' | '\''))?;
            Some(quoted[1..].split_once(quote)?.0)
        };
        let found = Self { version: value("version"), standalone: value("standalone") };
        let is_valid = found.version.is_some()
            && !inside.contains('<')
            && matches!(found.standalone, None | Some("yes" | "no"));
        if is_valid { (Some(found), rest) } else { (None, text) }
    }

    /// The content after this declaration, which is left out if it has only defaults.
    fn before(self, content: &str) -> String {
        match (self.version.unwrap_or("1.0"), self.standalone) {
            ("1.0", None) => content.to_owned(),
            (version, None) => format!("<?xml version=\"{version}\"?>{content}"),
            (version, Some(it)) => {
                format!("<?xml version=\"{version}\" standalone=\"{it}\"?>{content}")
            }
        }
    }
}

fn read(text: &str) -> Result<Document<'_>, XmlError> {
    Parser::new().with_max_depth(DEPTH_MAX).parse(text)
}

/// A document need not declare its prefixes to be a value.
fn check(text: &str) -> Result<(), XmlError> {
    fn check_here(text: &str) -> Result<(), XmlError> {
        let _reserved = size::granted(reserve_tree(text));
        Parser::with_namespace_aware(false).with_max_depth(DEPTH_MAX).parse(text).map(drop)
    }
    if text.len() <= SHORT_BYTES_MAX {
        return check_here(text);
    }
    let text = text.to_owned();
    interrupt::detached(move || check_here(&text))
}

fn reserve_tree(text: &str) -> Result<Reserved, Interrupted> {
    size::reserve_memory(memchr::memchr2_iter(b'<', b'=', text.as_bytes()).count() * NODE_BYTES)
}

/// Refuses content that a function has built if it is too deep to be read again.
pub fn check_nesting(content: &str) -> Result<(), ValueError> {
    const UNPARSED: [(&str, &str); 3] = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")];
    // A level takes at least `<a></a>`.
    if content.len() < 7 * (DEPTH_MAX as usize - 1) {
        return Ok(());
    }
    let (mut depth, mut rest) = (0_u32, content);
    while let Some((_, tag)) = rest.split_once('<') {
        interrupt::tick();
        if let Some((_, end)) = UNPARSED.iter().find(|(start, _)| tag.starts_with(start)) {
            rest = tag.split_once(end).map_or("", |(_, after)| after);
            continue;
        }
        // The value of an attribute may contain `>`.
        let mut quote = None;
        let is_end = |character: char| {
            match (quote, character) {
                (None, '"' | '\'') => quote = Some(character),
                (Some(open), _) if open == character => quote = None,
                _ => {}
            }
            quote.is_none() && character == '>'
        };
        let Some((inside, after)) = tag.split_once(is_end) else { break };
        rest = after;
        if inside.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if depth + 1 >= DEPTH_MAX {
            // Content is read inside one more element.
            return Err(Interrupted::TooDeep.into());
        } else if !inside.starts_with('!') && !inside.ends_with('/') {
            depth += 1;
        }
    }
    Ok(())
}

/// Content may have any number of elements, and text between them.
fn check_content(content: &str) -> Result<(), XmlError> {
    let as_content = check(&format!("<content>{content}</content>"));
    // Only a document can have a document type.
    as_content
        .or_else(|error| if content.contains("<!DOCTYPE") { check(content) } else { Err(error) })
}

fn invalid(sqlstate: SqlState, message: &str, cause: &XmlError) -> ValueError {
    ValueError::Other {
        sqlstate,
        message: message.to_owned(),
        detail: Some(cause.to_string()),
        hint: None,
    }
}

/// Reads content, or with `as_document` a document. The encoding that it declares is dropped.
pub fn parse(text: &str, as_document: bool) -> Result<String, ValueError> {
    let (declaration, content) = Declaration::split(text);
    match as_document {
        true => check(content).map_err(|cause| {
            invalid(SqlState::INVALID_XML_DOCUMENT, "invalid XML document", &cause)
        })?,
        false => check_content(content).map_err(|cause| {
            invalid(SqlState::INVALID_XML_CONTENT, "invalid XML content", &cause)
        })?,
    }
    Ok(match declaration {
        Some(Declaration { version: Some("1.0"), standalone: None }) => {
            content.strip_prefix('\n').unwrap_or(content).to_owned()
        }
        Some(declaration) => declaration.before(content),
        None => text.to_owned(),
    })
}

/// `IS DOCUMENT`.
pub fn is_document(value: &str) -> bool {
    check(Declaration::split(value).1).is_ok()
}

/// `XMLCONCAT`. The result declares what all values agree on.
pub fn concatenate<'a>(values: impl IntoIterator<Item = &'a str>) -> String {
    let (mut common, mut all) = (None::<Declaration<'a>>, String::new());
    for value in values {
        let (own, content) = Declaration::split(value);
        let own = own.unwrap_or_default();
        common = Some(common.map_or(own, |so_far| Declaration {
            version: own.version.filter(|_| own.version == so_far.version),
            standalone: own.standalone.min(so_far.standalone),
        }));
        all.push_str(content);
    }
    common.unwrap_or_default().before(&all)
}

/// Whether a value begins with `<?xml … ?>`.
pub fn has_declaration(value: &str) -> bool {
    Declaration::split(value).0.is_some()
}

/// `XMLROOT`. `standalone` is `yes`, `no`, `no value`, or empty to keep the value's own.
pub fn with_root(
    value: &str,
    version: Option<&str>,
    standalone: &str,
) -> Result<String, ValueError> {
    let (own, content) = Declaration::split(value);
    if version.is_some_and(|it| it.contains(['"', '<', '>', '?'])) {
        return Err(ValueError::new(
            SqlState::INVALID_XML_CONTENT,
            "invalid XML content: invalid XML declaration",
        ));
    }
    let standalone = match standalone {
        "" => own.and_then(|own| own.standalone),
        "no value" => None,
        given => Some(given),
    };
    Ok(Declaration { version, standalone }.before(content))
}

/// Appends a text as character data, or as the value of an attribute.
pub fn escape(text: &str, in_attribute: bool, out: &mut String) {
    for character in text.chars() {
        size::check_written(out.len());
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' if in_attribute => out.push_str("&quot;"),
            '\n' | '\t' | '\r' if in_attribute => _ = write!(out, "&#{};", u32::from(character)),
            '\r' => out.push_str("&#x0d;"),
            other => out.push(other),
        }
    }
}

/// The XML name for an SQL identifier: what a name cannot have becomes `_xHHHH_`. `is_derived`
/// from a column, it also has no colon and does not begin with `xml`.
pub fn name_of(identifier: &str, is_derived: bool) -> String {
    let mut name = String::new();
    for (at, character) in identifier.char_indices() {
        let rest = &identifier[at..];
        let is_kept = match character {
            ':' => at > 0 && !is_derived,
            '_' => !rest.starts_with("_x"),
            _ if at == 0
                && is_derived
                && rest.get(..3).is_some_and(|it| it.eq_ignore_ascii_case("xml")) =>
            {
                false
            }
            '-' | '.' | '0'..='9' => at > 0,
            letter => letter.is_alphabetic(),
        };
        match is_kept {
            true => name.push(character),
            false => _ = write!(name, "_x{:04X}_", u32::from(character)),
        }
    }
    name
}

/// The inverse of [`name_of`].
pub fn identifier_of(name: &str) -> String {
    let mut parts = name.split("_x");
    let mut identifier = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (digits, rest) = part.split_once('_').unwrap_or((part, ""));
        identifier.extend(u32::from_str_radix(digits, 16).ok().and_then(char::from_u32));
        identifier.push_str(rest);
    }
    identifier
}

/// `xmlcomment`.
pub fn comment(text: &str) -> Result<String, ValueError> {
    if text.contains("--") || text.ends_with('-') {
        return Err(ValueError::new(SqlState::INVALID_XML_COMMENT, "invalid XML comment"));
    }
    Ok(format!("<!--{text}-->"))
}

/// `XMLPI`.
pub fn instruction(target: &str, data: Option<&str>) -> Result<String, ValueError> {
    let refuse = |sqlstate, detail: String| {
        Err(ValueError::Other {
            sqlstate,
            message: "invalid XML processing instruction".to_owned(),
            detail: Some(detail),
            hint: None,
        })
    };
    match data {
        _ if target.eq_ignore_ascii_case("xml") => refuse(
            SqlState::SYNTAX_ERROR,
            format!("XML processing instruction target name cannot be \"{target}\"."),
        ),
        Some(data) if data.contains("?>") => refuse(
            SqlState::INVALID_XML_PROCESSING_INSTRUCTION,
            "XML processing instruction cannot contain \"?>\".".to_owned(),
        ),
        Some(data) => Ok(format!("<?{target} {}?>", data.trim_start_matches(' '))),
        None => Ok(format!("<?{target}?>")),
    }
}
