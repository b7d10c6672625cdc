//! Expressions that are bound outside a statement: defaults, checks, index expressions, trigger
//! conditions, arguments of EXECUTE.

use common::error::SqlError;
use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::context::{ParameterTypes, SessionSettings};
use functions::effects::has_subquery;
use functions::error::FunctionError;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::Expr as Tree;

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::scope::{NamedColumn, Scope, ScopeTable};
use crate::error::{BindError, Result};
use crate::expr::positions::at_beginning;

/// Binds one expression over named columns, which become `t.<i>`, and casts it to `ty` as an
/// assignment does: defaults, checks, partition bounds.
pub fn bind_expression(
    tree: &Tree,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_expression_in("this expression", tree, columns, ty, settings)
}

/// The same for the text of a stored expression.
pub fn bind_stored(
    text: &str,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_expression(&syntax::parse::parse_expression(text)?, columns, ty, settings)
}

/// The same, with the name that errors give the `clause`.
pub fn bind_expression_in(
    clause: &'static str,
    tree: &Tree,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, columns, settings, clause, |binder, bound| {
        Ok(resolve::assignment_cast(&binder.cx(), bound, ty, "?column?")?)
    })
}

/// Binds what EXECUTE gives for the parameter `$number`, which is of type `ty`.
pub fn bind_parameter_value(
    tree: &Tree,
    number: usize,
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, &[], settings, "EXECUTE parameters", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in EXECUTE parameter",
            ));
        }
        let (from, to) = (bound.ty.plain_name(), ty.plain_name());
        resolve::assignment_cast(&binder.cx(), bound, ty, "").map_err(|error| match error {
            FunctionError::TypeMismatch { .. } | FunctionError::Unassignable { .. } => {
                let message = format!(
                    "parameter ${number} of type {from} cannot be coerced to the expected type \
                     {to}"
                );
                FunctionError::TypeMismatch { message, hint: error.hint() }.into()
            }
            other => other.into(),
        })
    })
}

/// Binds the condition of a CHECK constraint.
pub fn bind_check(
    tree: &Tree,
    columns: &[NamedColumn],
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    let bound = bind_alone(tree, columns, settings, "check constraints", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in check constraint",
            ));
        }
        Ok(resolve::to_boolean(&binder.cx(), bound, "CHECK")?)
    })?;
    Ok(bound)
}

/// Binds the condition of a COPY … FROM.
pub fn bind_copy_condition(
    tree: &Tree,
    columns: &[NamedColumn],
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, columns, settings, "COPY FROM WHERE conditions", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in COPY FROM WHERE condition",
            ));
        }
        Ok(resolve::to_boolean(&binder.cx(), bound, "WHERE")?)
    })
}

/// A part of an index that is computed of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexPart {
    Expression,
    Predicate,
    /// An expression in the key of a declaratively partitioned table, which has the same rules.
    PartitionKey,
}

impl IndexPart {
    /// As messages name one.
    pub fn singular(self) -> &'static str {
        match self {
            Self::Expression => "index expression",
            Self::Predicate => "index predicate",
            Self::PartitionKey => "partition key expression",
        }
    }

    fn plural(self) -> &'static str {
        match self {
            Self::Expression => "index expressions",
            Self::Predicate => "index predicates",
            Self::PartitionKey => "partition key expressions",
        }
    }
}

/// Binds an expression or the condition of an index.
pub fn bind_index_part(
    tree: &Tree,
    columns: &[NamedColumn],
    part: IndexPart,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, columns, settings, part.plural(), |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot use subquery in {}", part.singular()),
            ));
        }
        match part {
            // A constant of no type is text.
            IndexPart::Expression | IndexPart::PartitionKey if bound.is_unknown() => {
                Ok(resolve::assignment_cast(
                    &binder.cx(),
                    bound,
                    common::types::Scalar::Text.into(),
                    "expr",
                )?)
            }
            IndexPart::Expression | IndexPart::PartitionKey => Ok(bound),
            IndexPart::Predicate => Ok(resolve::to_boolean(&binder.cx(), bound, "WHERE")?),
        }
    })
}

/// Binds the condition of a trigger, over the old and the new row.
pub fn bind_trigger_condition(
    tree: &Tree,
    columns: &[NamedColumn],
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    let parameters = ParameterTypes::default();
    let binder = Binder::new(&crate::schema::NoCatalog, settings, &parameters, 0);
    let of_row = |row| {
        Scope::of_row(row, columns)
            .tables
            .into_iter()
            .map(move |table| ScopeTable { name: String::from(row), ..table })
    };
    let tables = ["old", "new"].into_iter().flat_map(of_row).collect();
    let scope = Scope { tables };
    let bound = binder
        .expression(tree, &Environment::new(&scope, None, None, "trigger WHEN conditions"))?;
    Ok(resolve::to_boolean(&binder.cx(), bound, "WHEN")?)
}

fn bind_alone(
    tree: &Tree,
    columns: &[NamedColumn],
    settings: &SessionSettings,
    clause: &'static str,
    finish: impl FnOnce(&Binder<'_>, TypedExpr) -> Result<TypedExpr>,
) -> Result<TypedExpr> {
    let parameters = ParameterTypes::default();
    let binder = Binder::new(&crate::schema::NoCatalog, settings, &parameters, 0);
    let scope = Scope::of_row("t", columns);
    let bound = binder.expression(tree, &Environment::new(&scope, None, None, clause))?;
    finish(&binder, bound).map_err(|error| at_beginning(tree, error))
}
