//! Names that a statement may use besides those of the catalog: the variables of the program that
//! it stands in.

use std::fmt::Debug;
use std::sync::Arc;

use common::composites::RowType;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;

/// What a name stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NamedValue {
    /// The parameter of the statement that has the value, from 1.
    pub parameter: usize,
    pub ty: SqlType,
    pub collation: Option<common::collations::Collation>,
}

/// What a name means that is both a variable and a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Preference {
    Neither,
    Variable,
    Column,
}

/// What given rows of a program are called in plans.
pub fn rows_of(name: &str) -> String {
    format!("\u{1}{name}")
}

/// The names of a program. They number the parameters that they become as they are asked for; a
/// number once given stays.
pub trait Names: Debug + Send + Sync {
    /// What a name of one or several parts stands for; `$1` is a name too.
    fn find(&self, parts: &[String]) -> Result<Option<NamedValue>, Report>;
    /// The rows of a name that stands in FROM, if the program has some: the trigger's OLD TABLE and
    /// NEW TABLE. A plan reads them as the compiler's `GivenRows`, named by [`rows_of`].
    fn rows(&self, name: &str) -> Option<RowType>;
    /// The name of the cursor that a variable holds, if the name after CURRENT OF is a variable's.
    fn cursor(&self, _: &str) -> Option<String> {
        None
    }
    /// What wins over what.
    fn preference(&self) -> Preference;
    /// Whether `$1` is one of its names. Otherwise it is a parameter of the statement, as usual.
    fn has_parameters(&self) -> bool {
        true
    }
    /// Whether the statement is made of a stored definition, which no setting has a say in.
    fn is_definition(&self) -> bool {
        false
    }
    /// The table of CREATE TABLE AS, if the statement fills it. That needs no privilege, and a name
    /// without a schema means what it meant before the table existed.
    fn filled_table(&self) -> Option<Oid> {
        None
    }
}

/// The names of the statement that fills the table of CREATE TABLE AS.
#[derive(Debug)]
pub struct Filling {
    pub table: Oid,
    /// Those of the program that it stands in.
    pub own: Option<Arc<dyn Names>>,
}

impl Names for Filling {
    fn find(&self, parts: &[String]) -> Result<Option<NamedValue>, Report> {
        self.own.as_ref().map_or(Ok(None), |own| own.find(parts))
    }

    fn rows(&self, name: &str) -> Option<RowType> {
        self.own.as_ref()?.rows(name)
    }

    fn cursor(&self, name: &str) -> Option<String> {
        self.own.as_ref()?.cursor(name)
    }

    fn preference(&self) -> Preference {
        self.own.as_ref().map_or(Preference::Column, |own| own.preference())
    }

    fn has_parameters(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.has_parameters())
    }

    fn is_definition(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.is_definition())
    }

    fn filled_table(&self) -> Option<Oid> {
        Some(self.table)
    }
}

/// The names of a built-in statement that is made of a stored definition: no variables, and the
/// types of the rows that it is given.
#[derive(Debug, Default)]
pub struct OfDefinition(pub Vec<(String, RowType)>);

impl Names for OfDefinition {
    fn find(&self, _: &[String]) -> Result<Option<NamedValue>, Report> {
        Ok(None)
    }

    fn rows(&self, name: &str) -> Option<RowType> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, row)| *row)
    }

    fn preference(&self) -> Preference {
        Preference::Column
    }

    fn has_parameters(&self) -> bool {
        false
    }

    fn is_definition(&self) -> bool {
        true
    }
}
