//! Names of types.

use crate::ast::{Ident, ObjectName};
use crate::position::Span;

/// A type as it is written. The standard's types have their names in `pg_catalog`: `integer` is
/// `pg_catalog.int4`, and `char` is `pg_catalog.bpchar(1)`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TypeName {
    pub name: ObjectName,
    /// The numbers, strings or words in parentheses.
    pub modifiers: Vec<String>,
    /// The first and the last field of an interval, which may be the same, in lower case.
    pub fields: Option<(&'static str, &'static str)>,
    /// Sizes and the number of dimensions are no part of a type.
    pub is_array: bool,
    /// SETOF.
    pub is_set: bool,
    pub span: Span,
}

impl TypeName {
    /// The type of this name in `pg_catalog`.
    pub fn built_in(name: &str) -> Self {
        ObjectName::new(["pg_catalog", name]).into()
    }

    /// The name, if it may be that of a built-in type.
    pub fn built_in_name(&self) -> Option<&str> {
        match self.name.0.as_slice() {
            [name] => Some(&name.name),
            [schema, name] if schema.name == "pg_catalog" => Some(&name.name),
            _ => None,
        }
    }

    /// As messages show it.
    pub fn dotted(&self) -> String {
        format!("{}{}", self.name.dotted(), if self.is_array { "[]" } else { "" })
    }
}

impl From<ObjectName> for TypeName {
    fn from(name: ObjectName) -> Self {
        let span = name.span();
        Self { name, modifiers: Vec::new(), fields: None, is_array: false, is_set: false, span }
    }
}

/// A column of a composite type, or of a function's result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TypedColumn {
    pub name: Ident,
    pub ty: TypeName,
    pub collation: Option<ObjectName>,
}
