//! The two forms of a connection string:
//!
//! ```text
//! host=a,b port=5432 password='it\'s'
//! postgresql://user:password@a:5432,[::1]/database?sslmode=require
//! ```

use percent_encoding::percent_decode_str;

use crate::error::{Result, invalid};

/// Keys and values in their order.
pub(crate) fn parse(text: &str) -> Result<Vec<(String, String)>> {
    let url = ["postgresql://", "postgres://"].into_iter().find_map(|s| text.strip_prefix(s));
    url.map_or_else(|| parse_pairs(text), parse_url)
}

fn parse_pairs(text: &str) -> Result<Vec<(String, String)>> {
    let (mut pairs, mut rest) = (Vec::new(), text.trim_ascii_start());
    while !rest.is_empty() {
        let is_word =
            |key: &str| key.trim_ascii_end().chars().all(|c| c.is_alphanumeric() || c == '_');
        let (key, after) = rest
            .split_once('=')
            .filter(|(key, _)| is_word(key))
            .ok_or_else(|| invalid("expected a postgresql:// URL, or pairs such as port=5432"))?;
        let (value, after) = take_value(after.trim_ascii_start())?;
        pairs.push((key.trim_ascii_end().to_owned(), value));
        rest = after.trim_ascii_start();
    }
    Ok(pairs)
}

/// The value at the start of `text`, and what follows it.
fn take_value(text: &str) -> Result<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let (mut chars, mut value) = (quoted.unwrap_or(text).chars(), String::new());
    loop {
        match (chars.next(), quoted.is_some()) {
            (Some('\\'), _) => value.extend(chars.next()),
            (Some('\''), true) | (None, false) => break,
            (Some(c), false) if c.is_ascii_whitespace() => break,
            (Some(c), _) => value.push(c),
            (None, true) => return Err(invalid("a quoted value is not closed")),
        }
    }
    Ok((value, chars.as_str()))
}

/// `text` is what follows the scheme.
fn parse_url(text: &str) -> Result<Vec<(String, String)>> {
    let (credentials, rest) =
        text.split_once('@').filter(|(before, _)| !before.contains('/')).unwrap_or(("", text));
    let (user, password) = split(credentials, ':');
    let (rest, query) = split(rest, '?');
    let (authority, database) = split(rest, '/');
    if authority.contains('@') {
        return Err(invalid("write \"@\" as %40 within the parts of a URL"));
    }
    let (hosts, ports): (Vec<&str>, Vec<&str>) =
        authority.split(',').map(host_and_port).collect::<Result<_>>()?;
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let mut pairs = vec![
        ("user", user),
        ("password", password),
        ("host", hosts.as_str()),
        ("port", ports.as_str()),
        ("dbname", database),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    for pair in query.split_terminator('&') {
        pairs.push(match pair.split_once('=') {
            Some(("ssl", "true")) => ("sslmode", "require"),
            Some(pair) => pair,
            None => return Err(invalid("a parameter of the URL has no \"=\"")),
        });
    }
    pairs.into_iter().map(|(key, value)| Ok((decode(key)?, decode(value)?))).collect()
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

fn host_and_port(text: &str) -> Result<(&str, &str)> {
    let Some(inner) = text.strip_prefix('[') else { return Ok(split(text, ':')) };
    inner
        .split_once("]:")
        .or_else(|| Some((inner.strip_suffix(']')?, "")))
        .filter(|(host, _)| !host.is_empty())
        .ok_or_else(|| invalid("an IPv6 host is written as [::1] or [::1]:5432"))
}

fn decode(text: &str) -> Result<String> {
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if !decoded.contains('\0') => Ok(decoded.into_owned()),
        _ => Err(invalid("the URL has a percent-encoded part that is not text")),
    }
}
