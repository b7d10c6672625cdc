//! Names of objects and operators.

use common::ids::Oid;

use crate::position::Span;

/// An identifier, case-folded and truncated as PostgreSQL does it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ident {
    pub name: String,
    pub span: Span,
}

impl Ident {
    /// An identifier without a position.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), span: Span::NONE }
    }
}

/// A name with its qualifiers, the outermost first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObjectName(pub Vec<Ident>);

impl ObjectName {
    /// A name without a position.
    pub fn new<Part: Into<String>>(parts: impl IntoIterator<Item = Part>) -> Self {
        Self(parts.into_iter().map(Ident::new).collect())
    }

    /// The name by which built-in statements and stored definitions refer to a relation.
    pub fn of_oid(oid: Oid) -> Self {
        Self::new([oid.reference()])
    }

    /// Its parts.
    pub fn parts(&self) -> Vec<String> {
        self.0.iter().map(|part| part.name.clone()).collect()
    }

    /// The parts with dots between them and without quotes, as messages show a name.
    pub fn dotted(&self) -> String {
        self.parts().join(".")
    }

    /// The name without its qualifiers.
    pub fn last(&self) -> &str {
        self.0.last().map_or("", |part| &part.name)
    }

    /// The name, if it has no qualifier.
    pub fn single(&self) -> Option<&Ident> {
        if let [only] = self.0.as_slice() { Some(only) } else { None }
    }

    /// The span of its first part.
    pub fn span(&self) -> Span {
        self.0.first().map_or(Span::NONE, |part| part.span)
    }
}

impl From<Ident> for ObjectName {
    fn from(name: Ident) -> Self {
        Self(vec![name])
    }
}

/// A table, with or without the tables that inherit from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelationName {
    pub name: ObjectName,
    pub is_only: bool,
}

impl From<ObjectName> for RelationName {
    fn from(name: ObjectName) -> Self {
        Self { name, is_only: false }
    }
}

/// The name of an operator. `!=` is `<>`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OperatorName {
    pub schema: Option<String>,
    pub symbol: String,
    pub span: Span,
}

impl OperatorName {
    /// A symbol without a schema or a position.
    pub fn bare(symbol: impl Into<String>) -> Self {
        Self { schema: None, symbol: symbol.into(), span: Span::NONE }
    }

    /// Whether it is this symbol, without a schema.
    pub fn is(&self, symbol: &str) -> bool {
        self.schema.is_none() && self.symbol == symbol
    }

    /// As messages show it.
    pub fn dotted(&self) -> String {
        match &self.schema {
            Some(schema) => format!("{schema}.{}", self.symbol),
            None => self.symbol.clone(),
        }
    }
}
