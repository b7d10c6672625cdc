//! Variables of the program that a statement stands in ([`syntax::variables`]), and arguments of an
//! inlined function.

use common::error::Report;
use common::sqlstate::SqlState;
use functions::collation::Derivation;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::variables::Preference;

use crate::context::Binder;
use crate::error::Result;

impl Binder<'_> {
    /// What a name means that may be a variable, where it is this column or none.
    pub(crate) fn or_variable(
        &self,
        column: Option<TypedExpr>,
        parts: &[String],
    ) -> Result<Option<TypedExpr>> {
        // Views and policies see no variables.
        let Some(names) = self.names.filter(|_| self.views.borrow().is_empty()) else {
            return Ok(column.or_else(|| self.argument_named(parts)));
        };
        if column.is_some() && names.preference() == Preference::Column {
            return Ok(column);
        }
        let variable = match names.find(parts) {
            // A row without such a column is not what is meant.
            Err(_) if column.is_some() => None,
            found => found?,
        };
        let Some(variable) = variable else { return Ok(column) };
        if column.is_some() && names.preference() == Preference::Neither {
            let message = format!("column reference \"{}\" is ambiguous", parts.join("."));
            return Err(Report::new(SqlState::AMBIGUOUS_COLUMN, message)
                .with_detail("It could refer to either a PL/pgSQL variable or a table column.")
                .into());
        }
        self.parameters.note(variable.parameter, Some(variable.ty));
        let collation = variable.collation.map_or(Derivation::Default, Derivation::Implicit);
        Ok(Some(resolve::parameter(&self.cx(), variable.parameter).collated(collation)))
    }

    /// `$1`, `name` or `function.name`, or a field of it. Views and policies see no arguments.
    fn argument_named(&self, parts: &[String]) -> Option<TypedExpr> {
        let (routine, values) =
            self.arguments.as_ref().filter(|_| self.views.borrow().is_empty())?;
        let find = |parts: &[String]| {
            let (name, fields) = parts.split_first()?;
            let numbered = || name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1);
            let named = routine.parameters.iter().position(|it| it.name.as_ref() == Some(name));
            let value = values.get(named.or_else(numbered)?)?;
            match fields {
                [] => Some(value.clone()),
                [field] => resolve::row_field(value, field),
                _ => None,
            }
        };
        let qualified = parts.split_first().filter(|(first, _)| **first == routine.name);
        qualified.and_then(|(_, rest)| find(rest)).or_else(|| find(parts))
    }
}
