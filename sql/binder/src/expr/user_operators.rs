//! Resolves operators among the user-defined and the built-in ones.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::error::FunctionError;
use functions::resolve;
use functions::resolve::routines::choose_operator;
use functions::routines::{Callee, Operator, RoutineType};
use functions::typed_expr::TypedExpr;
use syntax::ast::{ObjectName, OperatorName};

use crate::context::Binder;
use crate::error::Result;
use crate::expr::routines::GivenArguments;

impl Binder<'_> {
    /// `left op right`, of a bare symbol.
    pub(crate) fn operator(
        &self,
        symbol: &str,
        left: TypedExpr,
        right: TypedExpr,
    ) -> Result<TypedExpr> {
        self.named_operator(&OperatorName::bare(symbol), vec![left, right])
    }

    /// An operator with its one or two operands.
    pub(crate) fn named_operator(
        &self,
        name: &OperatorName,
        operands: Vec<TypedExpr>,
    ) -> Result<TypedExpr> {
        let schema = name.schema.as_deref().map(|schema| self.settings.schema_meant(schema));
        let symbol = &name.symbol;
        let with_own = schema.is_none_or(|schema| {
            schema == "pg_catalog"
                || super::call::is_of_extension_in(schema, symbol, &self.settings)
        });
        let made = self.settings.routines.operators(&self.settings.search_path, schema, symbol);
        let types: Vec<SqlType> = operands.iter().map(|operand| operand.ty).collect();
        match choose_operator(&self.cx(), &made, with_own, &types) {
            Ok(Some(operator)) => return self.made_operator(&operator, operands),
            Err(_) => return Err(FunctionError::AmbiguousOperator(shown(name, &types)).into()),
            Ok(None) => {}
        }
        if !with_own {
            if let Some(schema) = schema.filter(|schema| !self.view.schema_exists(schema)) {
                return Err(Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                )
                .into());
            }
            return Err(match types.len() {
                1 => FunctionError::UndefinedPrefixOperator(shown(name, &types)).into(),
                _ => FunctionError::UndefinedOperator(shown(name, &types)).into(),
            });
        }
        let operands = self.with_searchable_tids(symbol, operands)?;
        let mut operands = self.in_domains_of_call(operands, |types| {
            resolve::operator_signature(&self.cx(), symbol, types)
        })?;
        let last =
            operands.pop().ok_or_else(|| Report::internal("an operator without operands"))?;
        Ok(match operands.pop() {
            Some(left) => resolve::binary_operator(&self.cx(), &name.symbol, left, last)?,
            None => resolve::unary_operator(&self.cx(), &name.symbol, last)?,
        })
    }

    /// Whether the operator between values of these types is user-defined.
    pub(crate) fn is_made(&self, name: &OperatorName, left: SqlType, right: SqlType) -> bool {
        self.found_operator(name, left, right).is_some()
    }

    /// The user-defined operator that a name means between values of these types.
    pub(crate) fn found_operator(
        &self,
        name: &OperatorName,
        left: SqlType,
        right: SqlType,
    ) -> Option<Arc<Operator>> {
        let made = self.settings.routines.operators(
            &self.settings.search_path,
            name.schema.as_deref(),
            &name.symbol,
        );
        choose_operator(&self.cx(), &made, name.schema.is_none(), &[left, right]).ok().flatten()
    }

    fn made_operator(&self, operator: &Operator, operands: Vec<TypedExpr>) -> Result<TypedExpr> {
        match &operator.function {
            Some(Callee::Routine(routine)) => {
                let name = ObjectName::new([&routine.schema, &routine.name]);
                let call = self.routine_call(
                    std::slice::from_ref(routine),
                    &name,
                    &GivenArguments::positional(operands),
                    None,
                )?;
                Ok(call.ok_or_else(|| Report::internal("an operator without its function"))?.value)
            }
            None => {
                let types: Vec<SqlType> = operands.iter().map(|operand| operand.ty).collect();
                let message = format!(
                    "operator is only a shell: {}",
                    shown(&OperatorName::bare(&*operator.signature.name), &types)
                );
                Err(Report::new(SqlState::UNDEFINED_FUNCTION, message).into())
            }
            Some(Callee::BuiltIn(name)) => {
                let cx = self.cx();
                let cast = operands.into_iter().zip(&operator.signature.parameters).map(
                    |(operand, parameter)| match parameter.ty {
                        RoutineType::Value(ty) => resolve::cast(
                            &cx,
                            operand,
                            ty,
                            functions::context::CastContext::Implicit,
                        ),
                        RoutineType::Polymorphic(_) => Ok(operand),
                    },
                );
                Ok(resolve::call(&cx, name, cast.collect::<Result<_, _>>()?, false)?)
            }
        }
    }
}

/// An operator with the types of its operands, as messages name it.
fn shown(name: &OperatorName, types: &[SqlType]) -> String {
    let name = name.dotted();
    match types {
        [left, right] => format!("{} {name} {}", left.plain_name(), right.plain_name()),
        operands => {
            format!("{name} {}", operands.iter().map(|ty| ty.plain_name()).collect::<String>())
        }
    }
}
