//! The names and values in SET, RESET and SHOW.

use schema::names::folded;
use sqlparser::ast::{Expr, Ident, ObjectName, Set, Value};
use types::text::quoting::quote_ident;

/// The name in SET or RESET, in lower case.
pub fn setting_name(name: &ObjectName) -> String {
    let parts: Vec<String> = name
        .0
        .iter()
        .map(|p| p.as_ident().map_or_else(|| p.to_string(), |i| i.value.to_ascii_lowercase()))
        .collect();
    parts.join(".")
}

/// The values of an assignment as one text; `None` for DEFAULT.
pub fn assigned_text(name: &str, values: &[Expr]) -> Option<String> {
    if let [Expr::Identifier(only)] = values
        && only.quote_style.is_none()
        && only.value.eq_ignore_ascii_case("default")
    {
        return None;
    }
    // A text is one name of the list, whatever is in it.
    let is_list = name == "search_path";
    let text = |value: &Expr| match value {
        Expr::Identifier(ident) if is_list => quote_ident(&folded(ident)),
        Expr::Value(_) if is_list => quote_ident(&value_text(value)),
        _ => value_text(value),
    };
    Some(values.iter().map(text).collect::<Vec<String>>().join(", "))
}

/// The setting that a SET assigns, and its value, `None` for the default; nothing for a SET of
/// something else.
pub fn assigned(set: &Set) -> Option<(String, Option<String>)> {
    match set {
        Set::SingleAssignment { variable, values, .. } => {
            let name = setting_name(variable);
            let text = assigned_text(&name, values);
            Some((name, text))
        }
        Set::SetTimeZone { value, .. } => {
            let text = value_text(value);
            let is_default =
                text.eq_ignore_ascii_case("local") || text.eq_ignore_ascii_case("default");
            Some(("timezone".to_owned(), (!is_default).then_some(text)))
        }
        Set::SetNames { charset_name, .. } => {
            Some(("client_encoding".to_owned(), Some(charset_name.value.clone())))
        }
        Set::SetNamesDefault {} => Some(("client_encoding".to_owned(), None)),
        _ => None,
    }
}

/// One value of SET as text, without its quotes.
pub fn value_text(value: &Expr) -> String {
    match value {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => text.clone(),
            other => other.to_string(),
        },
        Expr::Identifier(ident) => folded(ident),
        other => other.to_string(),
    }
}

/// The setting that the words after SHOW name.
pub fn shown_name(variable: &[Ident]) -> String {
    let words: Vec<String> = variable.iter().map(|i| i.value.to_ascii_lowercase()).collect();
    match words.join(" ").as_str() {
        "time zone" => "timezone".into(),
        "transaction isolation level" => "transaction_isolation".into(),
        "session authorization" => "session_authorization".into(),
        _ => words.join("."),
    }
}
