//! Prints the clauses of the SQL/JSON functions.

use std::fmt::{self, Display, Formatter};

use super::expressions::quoted;
use super::{clause, list, only_if};
use crate::ast::{JsonBehavior, JsonClauses, JsonColumn, JsonResult, JsonWrapper};

impl Display for JsonClauses {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        clause(f, "", self.query.as_slice())?;
        f.write_str(
            self.skips_null
                .map_or("", |skips| if skips { " ABSENT ON NULL" } else { " NULL ON NULL" }),
        )?;
        f.write_str(only_if(self.has_unique_keys, " WITH UNIQUE KEYS"))?;
        clause(f, " AS ", self.path_name.as_slice())?;
        let passing: Vec<String> =
            self.passing.iter().map(|(value, name)| format!("{value} AS {name}")).collect();
        clause(f, " PASSING ", &passing)?;
        if !self.columns.is_empty() {
            write!(f, " COLUMNS ({})", list(&self.columns))?;
        }
        clause(f, " RETURNING ", self.result.ty.as_slice())?;
        f.write_str(only_if(self.result.is_formatted, " FORMAT JSON"))?;
        after_type(f, &self.result)
    }
}

fn after_type(f: &mut Formatter<'_>, result: &JsonResult) -> fmt::Result {
    f.write_str(result.wrapper.map_or("", JsonWrapper::clause))?;
    f.write_str(
        result.omits_quotes.map_or("", |omits| if omits { " OMIT QUOTES" } else { " KEEP QUOTES" }),
    )?;
    for (behavior, event) in [(&result.on_empty, "EMPTY"), (&result.on_error, "ERROR")] {
        match behavior {
            Some(JsonBehavior::Fixed(words)) => write!(f, " {} ON {event}", words.to_uppercase())?,
            Some(JsonBehavior::Default(value)) => write!(f, " DEFAULT {value} ON {event}")?,
            None => {}
        }
    }
    Ok(())
}

impl Display for JsonColumn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ordinality(name) => write!(f, "{name} FOR ORDINALITY"),
            Self::Value { name, is_exists, path, result } => {
                name.fmt(f)?;
                clause(f, " ", result.ty.as_slice())?;
                write!(
                    f,
                    "{}{}",
                    only_if(*is_exists, " EXISTS"),
                    only_if(result.is_formatted, " FORMAT JSON")
                )?;
                clause(f, " PATH ", path.as_deref().map(quoted).as_slice())?;
                after_type(f, result)
            }
            Self::Nested { path, name, columns } => {
                write!(f, "NESTED PATH {}", quoted(path))?;
                clause(f, " AS ", name.as_slice())?;
                write!(f, " COLUMNS ({})", list(columns))
            }
        }
    }
}
