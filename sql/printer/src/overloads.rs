//! Arguments of overloaded functions and operators.
//!
//! A tree has no cast between a domain and its base type. Its text needs one where another overload
//! could take the call.

use common::types::SqlType;
use functions::resolve;
use functions::routines::{Routine, RoutineType};
use tree::{Expr, Function, Operator};

use crate::writer::{Level, Printer, Written};

impl Printer<'_> {
    /// Returns the declared type of a function's argument, if the function is overloaded.
    pub(crate) fn argument_type(&self, function: &Function, at: usize) -> Option<SqlType> {
        let Function::User(function) = function else { return None };
        let settings = self.settings;
        let routine = settings.routines.by_oid(function.oid)?;
        let has_other = |schema: Option<&str>| {
            let all = settings.routines.named(&settings.search_path, schema, &routine.name);
            all.iter().any(|it| it.oid != routine.oid)
        };
        let is_overloaded = has_other(Some(&routine.schema))
            || has_other(None)
            || resolve::function_exists(&routine.name, settings.types.extensions());
        let position = *function.positions.get(at).filter(|_| is_overloaded)?;
        let is_element = function.spreads && position + 1 == routine.parameters.len();
        declared_type(routine, position).map(|ty| if is_element { ty.element() } else { ty })
    }

    /// Returns the declared type of an operand, if the operator is overloaded in its schema.
    pub(crate) fn operand_type(&self, operator: &Operator, at: usize) -> Option<SqlType> {
        let routines = &self.settings.routines;
        let signature = &routines.operator(operator.oid?)?.signature;
        let namesakes = routines.operators(&[], Some(&signature.schema), &operator.symbol);
        declared_type(signature, at).filter(|_| namesakes.len() > 1)
    }

    /// Writes a value, with a cast if its domain is not that of the `declared` type.
    pub(crate) fn passed(
        &self,
        value: &Expr,
        declared: Option<SqlType>,
        level: Level<'_>,
    ) -> Written {
        match declared.filter(|ty| ty.scalar == value.ty.scalar && ty.alias != value.ty.alias) {
            Some(ty) => self.cast(value, ty, level),
            None => self.expression(value, level),
        }
    }
}

fn declared_type(routine: &Routine, at: usize) -> Option<SqlType> {
    match routine.parameters.get(at)?.ty {
        RoutineType::Value(ty) => Some(ty.without_typmod()),
        RoutineType::Polymorphic(_) => None,
    }
}
