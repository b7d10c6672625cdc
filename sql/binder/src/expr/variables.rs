//! Parameters, variables of the program that a statement stands in ([`syntax::variables`]), and
//! arguments of an inlined function.

use common::sqlstate::SqlState;
use common::types::Scalar;
use syntax::ast::Ident;
use syntax::variables::{Names, Preference};
use tree::{Expr, Kind};

use crate::context::Binder;
use crate::error::{BindError, Result};

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = 65_535;

impl Binder<'_> {
    /// `$number`.
    pub(crate) fn parameter(&self, number: usize) -> Result<Expr> {
        let found = if self.names.is_some_and(Names::has_parameters) || self.arguments.is_some() {
            self.or_variable(None, &[Ident::new(format!("${number}"))])?
        } else {
            (1..=PARAMETERS_MAX).contains(&number).then(|| {
                let ty = self.parameters.note(number, None).unwrap_or(Scalar::Unknown.into());
                Expr::new(Kind::Parameter(number, None), ty)
            })
        };
        found.ok_or_else(|| {
            BindError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${number}"),
            )
        })
    }

    /// `CURRENT OF name`, where the name is a cursor's, or that of a variable which holds one.
    pub(super) fn current_of(&self, name: &str) -> Expr {
        let held = self.names.and_then(|names| names.cursor(name));
        Expr::boolean(Kind::CurrentOf(held.unwrap_or_else(|| name.to_owned())))
    }

    /// What a name means that may be a variable, where it is this column or none.
    pub(crate) fn or_variable(&self, column: Option<Expr>, name: &[Ident]) -> Result<Option<Expr>> {
        let Some(names) = self.names.filter(|_| self.uses.is_none()) else {
            return Ok(column.or_else(|| self.argument(name)));
        };
        if column.is_some() && names.preference() == Preference::Column {
            return Ok(column);
        }
        let parts: Vec<String> = name.iter().map(|part| part.name.clone()).collect();
        let variable = match names.find(&parts) {
            // A row without such a column is not what is meant.
            Err(_) if column.is_some() => None,
            found => found?,
        };
        let Some(variable) = variable else { return Ok(column) };
        if column.is_some() && names.preference() == Preference::Neither {
            let message = format!("column reference \"{}\" is ambiguous", parts.join("."));
            return Err(BindError::new(SqlState::AMBIGUOUS_COLUMN, message)
                .with_detail("It could refer to either a PL/pgSQL variable or a table column."));
        }
        let ty = self.parameters.note(variable.parameter, Some(variable.ty)).unwrap_or(variable.ty);
        Ok(Some(Expr::new(Kind::Parameter(variable.parameter, variable.collation), ty)))
    }

    /// `$1`, `name` or `function.name`, or a field of it.
    fn argument(&self, parts: &[Ident]) -> Option<Expr> {
        let (routine, types) = self.arguments?;
        let find = |parts: &[Ident]| {
            let (Ident { name, .. }, fields) = parts.split_first()?;
            let numbered = || {
                let earlier = name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
                (0..routine.parameters.len())
                    .filter(|at| routine.parameters[*at].is_input)
                    .nth(earlier)
            };
            let named = routine
                .parameters
                .iter()
                .position(|it| it.is_input && it.name.as_ref() == Some(name));
            let at = named.or_else(numbered)?;
            let mut value = Expr::new(Kind::Argument(at), *types.get(at)?);
            match fields {
                [] => Some(value),
                [field] => self.field(&mut value, &field.name),
                _ => None,
            }
        };
        let qualified = parts.split_first().filter(|(first, _)| first.name == routine.name);
        qualified.and_then(|(_, rest)| find(rest)).or_else(|| find(parts))
    }
}
