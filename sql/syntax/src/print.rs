//! Prints trees as SQL that parses to equal trees, with no more parentheses than precedence needs.
//!
//! This is the form in which definitions are stored. PostgreSQL's own way to show them, with
//! types and qualified names, is the printer's matter.

mod dml;
mod expressions;
mod json;
mod queries;
mod xml;

use std::fmt::{self, Display, Formatter};

use types::text::quoting::quote_ident;

use crate::ast::{Ident, ObjectName, OperatorName, RelationName, TypeName, TypedColumn};

/// Items with a separator between them.
struct Joined<'a, T>(&'a [T], &'static str);

impl<T: Display> Display for Joined<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, item) in self.0.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { self.1 })?;
            item.fmt(f)?;
        }
        Ok(())
    }
}

/// Items with commas between them.
fn list<T: Display>(items: &[T]) -> Joined<'_, T> {
    Joined(items, ", ")
}

/// Writes a list after its keywords, unless it is empty.
fn clause<T: Display>(f: &mut Formatter<'_>, keywords: &str, items: &[T]) -> fmt::Result {
    if items.is_empty() { Ok(()) } else { write!(f, "{keywords}{}", list(items)) }
}

/// Writes a list in parentheses, unless it is empty.
fn enclosed<T: Display>(f: &mut Formatter<'_>, items: &[T]) -> fmt::Result {
    if items.is_empty() { Ok(()) } else { write!(f, " ({})", list(items)) }
}

/// The text if a condition holds.
fn only_if(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}

impl Display for Ident {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&quote_ident(&self.name))
    }
}

impl Display for ObjectName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Joined(&self.0, ".").fmt(f)
    }
}

impl Display for RelationName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", only_if(self.is_only, "ONLY "), self.name)
    }
}

impl Display for OperatorName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "OPERATOR({}.{})", quote_ident(schema), self.symbol),
            None => f.write_str(&self.symbol),
        }
    }
}

impl TypeName {
    /// The standard's words for it, before and after the modifiers, where they mean the same.
    fn standard_words(&self) -> Option<(&'static str, &'static str)> {
        let name = self.built_in_name().filter(|_| self.name.0.len() == 2)?;
        let is_size = |modifier: &String| modifier.parse::<i32>().is_ok_and(|it| it >= 0);
        let are_allowed = name == "numeric" || self.modifiers.iter().all(is_size);
        let count = are_allowed.then_some(self.modifiers.len())?;
        Some(match (name, count) {
            ("int2", 0) => ("smallint", ""),
            ("int4", 0) => ("integer", ""),
            ("int8", 0) => ("bigint", ""),
            ("float4", 0) => ("real", ""),
            ("float8", 0) => ("double precision", ""),
            ("bool", 0) => ("boolean", ""),
            ("numeric", _) => ("numeric", ""),
            ("bpchar", 1) => ("character", ""),
            ("varchar", 0 | 1) => ("character varying", ""),
            ("bit", 1) => ("bit", ""),
            ("varbit", 0 | 1) => ("bit varying", ""),
            ("time", 0 | 1) => ("time", ""),
            ("timetz", 0 | 1) => ("time", " with time zone"),
            ("timestamp", 0 | 1) => ("timestamp", ""),
            ("timestamptz", 0 | 1) => ("timestamp", " with time zone"),
            ("interval", 0 | 1) => ("interval", ""),
            _ => return None,
        })
    }
}

impl Display for TypeName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(only_if(self.is_set, "SETOF "))?;
        let words = self.standard_words();
        match words {
            Some((before, _)) => f.write_str(before)?,
            None => self.name.fmt(f)?,
        }
        match self.fields {
            Some((first, last)) if first == last => write!(f, " {first}")?,
            Some((first, last)) => write!(f, " {first} to {last}")?,
            None => {}
        }
        let modifier = |text: &String| match text.parse::<i64>() {
            Ok(number) if number.to_string() == *text => text.clone(),
            _ => expressions::quoted(text),
        };
        if !self.modifiers.is_empty() {
            write!(f, "({})", self.modifiers.iter().map(modifier).collect::<Vec<_>>().join(","))?;
        }
        write!(f, "{}{}", words.map_or("", |(_, after)| after), only_if(self.is_array, "[]"))
    }
}

impl Display for TypedColumn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.ty)?;
        clause(f, " COLLATE ", self.collation.as_slice())
    }
}
