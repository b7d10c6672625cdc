//! Expressions that are bound outside a statement: defaults, checks, index expressions, trigger
//! conditions, arguments of EXECUTE.

use std::sync::Arc;

use binder::row_item;
use common::definitions::Stored;
use common::error::SqlError;
use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::context::{ParameterTypes, SessionSettings};
use functions::effects::has_subquery;
use functions::error::FunctionError;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast;
use tree::{Item, ItemId};

use crate::accesses::Calls;
use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::scope::{NamedColumn, Scope, ScopeTable};
use crate::error::{CompileError, Result};
use crate::expr::positions::at_beginning;

/// Binds one expression over named columns, which become `t.<i>`, and casts it to `ty` as an
/// assignment does: defaults, checks, partition bounds.
pub fn bind_expression(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_expression_in("this expression", tree, columns, ty, settings)
}

/// The same for the check of a generation expression, which must be immutable.
pub fn bind_generation(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    let parameters = ParameterTypes::default();
    let compiler = for_immutable(settings, &parameters);
    bind_with(&compiler, tree, columns, Some(ty), "this expression", |compiler, bound| {
        Ok(resolve::assignment_cast(&compiler.cx(), bound, ty, "?column?")?)
    })
}

/// The settings for a stored definition whose compiled form all sessions share. No function is
/// inlined there: its body has the search path and the formats of each caller, its caller needs
/// EXECUTE, and a job may have to change its role for it.
pub fn for_shared_definition(settings: &SessionSettings) -> SessionSettings {
    let session = settings.of_session();
    // The mark is a second level of `around`, which no other settings have.
    let marked = SessionSettings { around: Some(Arc::new(session.clone())), ..session.clone() };
    SessionSettings { around: Some(Arc::new(marked)), ..settings.for_definition() }
}

/// Whether the settings are from [`for_shared_definition`].
pub(super) fn is_shared_definition(settings: &SessionSettings) -> bool {
    settings.of_session().around.is_some()
}

/// Binds a stored expression as [`bind_expression`] does.
pub fn bind_stored(
    stored: &Stored,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_expression(&ast::Expr::stored(stored), columns, ty, settings)
}

/// The same, with the name that errors give the `clause`.
pub fn bind_expression_in(
    clause: &'static str,
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, columns, Some(ty), settings, clause, |compiler, bound| {
        Ok(resolve::assignment_cast(&compiler.cx(), bound, ty, "?column?")?)
    })
}

/// The functions that [`bind_expression`] would call or inline.
pub fn expression_calls(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<Calls> {
    let mut calls = Calls::default();
    bind_alone(tree, columns, Some(ty), settings, "this expression", |compiler, bound| {
        calls = Calls::of(&bound.expr, compiler.accesses.take());
        Ok(bound)
    })?;
    Ok(calls)
}

/// Binds what EXECUTE gives for the parameter `$number`, which is of type `ty`.
pub fn bind_parameter_value(
    tree: &ast::Expr,
    number: usize,
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<(TypedExpr, Calls)> {
    let mut calls = Calls::default();
    let value =
        bind_alone(tree, &[], Some(ty), settings, "EXECUTE parameters", |compiler, bound| {
            calls = Calls::of(&bound.expr, compiler.accesses.take());
            if has_subquery(&bound.expr) {
                return Err(CompileError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot use subquery in EXECUTE parameter",
                ));
            }
            let (from, to) = (bound.ty.plain_name(), ty.plain_name());
            resolve::assignment_cast(&compiler.cx(), bound, ty, "").map_err(|error| match error {
                FunctionError::TypeMismatch { .. } | FunctionError::Unassignable { .. } => {
                    let message = format!(
                        "parameter ${number} of type {from} cannot be coerced to the expected type \
                     {to}"
                    );
                    FunctionError::TypeMismatch { message, hint: error.hint() }.into()
                }
                other => other.into(),
            })
        })?;
    Ok((value, calls))
}

/// Binds the condition of a CHECK constraint.
pub fn bind_check(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_check_noting(tree, columns, settings, &mut Calls::default())
}

/// The same, and adds its functions to `calls`.
pub(super) fn bind_check_noting(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    settings: &SessionSettings,
    calls: &mut Calls,
) -> Result<TypedExpr> {
    let bound =
        bind_alone(tree, columns, None, settings, "check constraints", |compiler, bound| {
            if has_subquery(&bound.expr) {
                return Err(CompileError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot use subquery in check constraint",
                ));
            }
            calls.add(&Calls::of(&bound.expr, compiler.accesses.take()));
            Ok(resolve::to_boolean(&compiler.cx(), bound, "CHECK")?)
        })?;
    Ok(bound)
}

/// Binds the condition of a COPY … FROM.
pub fn bind_copy_condition(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    bind_alone(tree, columns, None, settings, "COPY FROM WHERE conditions", |compiler, bound| {
        if has_subquery(&bound.expr) {
            return Err(CompileError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in COPY FROM WHERE condition",
            ));
        }
        Ok(resolve::to_boolean(&compiler.cx(), bound, "WHERE")?)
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
    tree: &ast::Expr,
    columns: &[NamedColumn],
    part: IndexPart,
    settings: &SessionSettings,
) -> Result<TypedExpr> {
    let parameters = ParameterTypes::default();
    let compiler = for_immutable(settings, &parameters);
    bind_with(&compiler, tree, columns, None, part.plural(), |compiler, bound| {
        if has_subquery(&bound.expr) {
            return Err(CompileError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot use subquery in {}", part.singular()),
            ));
        }
        match part {
            // A constant of no type is text.
            IndexPart::Expression | IndexPart::PartitionKey if bound.is_unknown() => {
                Ok(resolve::assignment_cast(
                    &compiler.cx(),
                    bound,
                    common::types::Scalar::Text.into(),
                    "expr",
                )?)
            }
            IndexPart::Expression | IndexPart::PartitionKey => Ok(bound),
            IndexPart::Predicate => Ok(resolve::to_boolean(&compiler.cx(), bound, "WHERE")?),
        }
    })
}

fn bind_alone(
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: Option<SqlType>,
    settings: &SessionSettings,
    clause: &'static str,
    finish: impl FnOnce(&Compiler<'_>, TypedExpr) -> Result<TypedExpr>,
) -> Result<TypedExpr> {
    let parameters = ParameterTypes::default();
    let compiler = Compiler::new(&binder::schema::NoCatalog, settings, &parameters, 0);
    bind_with(&compiler, tree, columns, ty, clause, finish)
}

fn for_immutable<'a>(
    settings: &'a SessionSettings,
    parameters: &'a ParameterTypes,
) -> Compiler<'a> {
    let compiler = Compiler::new(&binder::schema::NoCatalog, settings, parameters, 0);
    Compiler { wants_immutable: true, ..compiler }
}

fn bind_with(
    compiler: &Compiler<'_>,
    tree: &ast::Expr,
    columns: &[NamedColumn],
    ty: Option<SqlType>,
    clause: &'static str,
    finish: impl FnOnce(&Compiler<'_>, TypedExpr) -> Result<TypedExpr>,
) -> Result<TypedExpr> {
    let tree = &compiler.binder().standalone(tree, &one_row_of(columns), ty)?;
    let mut scope = Scope::of_row("t", columns);
    scope.tables[0].id = ItemId::ROW;
    let bound = compiler.expression(tree, &Environment::new(&scope, None, None, clause))?;
    finish(compiler, bound).map_err(|error| at_beginning(tree, error))
}

/// What the binder sees of the columns of an expression that stands in no statement.
pub fn one_row_of(columns: &[NamedColumn]) -> [Arc<Item>; 1] {
    [item_of(ItemId::ROW, "", columns)]
}

/// The same for the condition of a trigger.
pub fn trigger_rows(columns: &[NamedColumn]) -> [Arc<Item>; 2] {
    [item_of(ItemId::OLD, "old", columns), item_of(ItemId::NEW, "new", columns)]
}

fn item_of(id: ItemId, name: &str, columns: &[NamedColumn]) -> Arc<Item> {
    Arc::new(row_item(id, name, columns.iter().map(|(name, ty, _)| (name, *ty))))
}

impl Compiler<'_> {
    /// A stored expression over a row. It is of type `ty` if it has none of its own.
    pub(crate) fn stored(
        &self,
        stored: &Stored,
        row: ScopeTable,
        ty: Option<SqlType>,
        clause: &'static str,
    ) -> Result<TypedExpr> {
        let item =
            row_item(ItemId::ROW, &row.name, row.columns.iter().map(|it| (&it.name, it.value.ty)));
        let scope = ScopeTable { id: item.id, attnums: Vec::new(), ..row }.into();
        self.in_definition(|| {
            let tree = self.binder().in_definition(&[]).standalone(
                &ast::Expr::stored(stored),
                &[item.into()],
                ty,
            )?;
            self.expression(&tree, &Environment::new(&scope, None, None, clause))
        })
    }
}
