//! Calls of user-defined functions and procedures.

use std::rc::Rc;
use std::sync::Arc;

use common::collations::Collation;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{Case, Expr};
use functions::collation::{Derivation, common_collation};
use functions::context::CastContext;
use functions::resolve::routines::by_parameter;
use functions::resolve::{self, SetReturning};
use functions::routines::{self, Routine, RoutineType};
use functions::typed_expr::TypedExpr;
use syntax::ast;
use syntax::statement::Statement;
use tree::{Expr as Tree, UserFunction};

use crate::bound::{BoundCall, BoundStatement, OutputColumn};
use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::placeholders::{SET, placeholder};
use crate::context::scope::{Scope, ScopeTable};
use crate::error::{CompileError, Result};

/// A call of a user's function.
pub(crate) struct BoundRoutine {
    pub(crate) routine: Arc<Routine>,
    pub(crate) value: TypedExpr,
}

impl BoundRoutine {
    /// The call as a set, whose column takes a name.
    pub(crate) fn into_set(self) -> SetReturning {
        let name = self.routine.column.clone().unwrap_or_default();
        SetReturning {
            columns: vec![(name, self.value.ty)],
            expr: self.value,
            of_records: false,
            as_row: None,
        }
    }
}

impl Compiler<'_> {
    /// The routine of an oid.
    pub(crate) fn routine(&self, oid: Oid) -> Result<&Arc<Routine>> {
        self.settings.routines.by_oid(oid).ok_or_else(|| {
            CompileError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function with OID {oid} does not exist"),
            )
        })
    }

    /// A call with its arguments as they are written. `record` is the type that a column definition
    /// list gives to its result.
    pub(crate) fn routine_call(
        &self,
        function: &UserFunction,
        given: Vec<TypedExpr>,
        record: Option<SqlType>,
    ) -> Result<BoundRoutine> {
        let routine = self.routine(function.oid)?;
        let given =
            by_parameter(&self.cx(), routine, (&function.positions, function.spreads), given)?;
        let args = given
            .into_iter()
            .zip(&routine.parameters)
            .map(|(value, parameter)| value.map_or_else(|| self.default_argument(parameter), Ok));
        self.applied(routine, args.collect::<Result<_>>()?, record)
    }

    fn default_argument(&self, parameter: &routines::Parameter) -> Result<TypedExpr> {
        let ty = if let RoutineType::Value(ty) = parameter.ty { Some(ty) } else { None };
        let default = parameter.default.as_ref().ok_or_else(|| {
            CompileError::new(
                SqlState::UNDEFINED_FUNCTION,
                "a parameter has lost the default that a stored definition uses",
            )
        })?;
        let value = self.stored(default, ScopeTable::default(), ty, "DEFAULT expressions")?;
        Ok(ty.into_iter().try_fold(value, |value, ty| {
            resolve::cast(&self.cx(), value, ty, CastContext::Assignment)
        })?)
    }

    /// A call with a value for each parameter.
    pub(super) fn applied(
        &self,
        routine: &Arc<Routine>,
        mut args: Vec<TypedExpr>,
        record: Option<SqlType>,
    ) -> Result<BoundRoutine> {
        let routine = Arc::clone(routine);
        self.accesses.borrow_mut().call(routine.oid);
        if let Some(value) = self.inlined(&routine, &args)? {
            return Ok(BoundRoutine { routine, value });
        }
        if routine.is_constructor {
            let checked = args
                .into_iter()
                .zip(&routine.parameters)
                .map(|(arg, parameter)| self.as_domain(arg, parameter.domain));
            args = checked.collect::<Result<_>>()?;
        } else {
            self.calls_routines.set(true);
        }
        let row = record.filter(|_| routine.result == RoutineType::Value(Scalar::Record.into()));
        let value = resolve::routines::call(&self.cx(), &routine, args, row)?;
        Ok(BoundRoutine { routine, value })
    }

    /// The value of a call in an expression.
    pub(crate) fn routine_value(
        &self,
        call: BoundRoutine,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if !call.routine.returns_set {
            return Ok(call.value);
        }
        let collected = env
            .collected
            .filter(|_| env.sets_allowed)
            .ok_or_else(|| crate::context::placeholders::not_allowed(env.clause))?;
        let TypedExpr { ty, collation, .. } = call.value;
        let mut sets = collected.sets.borrow_mut();
        sets.push(call.into_set());
        Ok(TypedExpr::new(placeholder(SET, sets.len() - 1), ty).collated(collation))
    }

    /// CALL.
    pub(crate) fn procedure_call(&self, tree: &Tree) -> Result<BoundStatement> {
        let call = self
            .expression(tree, &Environment::new(&Scope::default(), None, None, "CALL arguments"))?;
        let attributes = call
            .ty
            .row_definition()
            .map(|row| row.visible().map(|(_, attribute)| attribute).collect::<Vec<_>>());
        let columns = attributes.unwrap_or_default().into_iter();
        let columns = columns
            .map(|attribute| OutputColumn {
                name: attribute.name.clone(),
                ty: attribute.ty,
                origin: None,
                collation: None,
                has_two_collations: false,
            })
            .collect();
        Ok(BoundStatement::Call(Box::new(BoundCall { call: call.expr, columns })))
    }

    /// The value as one of a domain, if there is one.
    pub(crate) fn as_domain(&self, value: TypedExpr, domain: Option<Oid>) -> Result<TypedExpr> {
        let Some((domain, of_elements)) =
            domain.and_then(|oid| self.settings.types.by_either_oid(oid))
        else {
            return Ok(value);
        };
        let ty =
            if of_elements { SqlType::array_of(domain.value_type()) } else { domain.value_type() };
        let value = resolve::cast(&self.cx(), value, ty, CastContext::Assignment)?;
        self.in_domain(value, ty)
    }

    /// The value of a body that is one expression.
    fn inlined_value(
        &self,
        routine: &Routine,
        body: &ast::Expr,
        result: SqlType,
    ) -> Result<TypedExpr> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, None, "a function's body");
        if let Some(query) = self.resolved_body(routine)
            && let Some([only]) = query.as_select().map(|select| select.outputs.as_slice())
        {
            return self.in_definition(|| self.expression(&only.value, &env));
        }
        let types: Vec<SqlType> = self.arguments.iter().map(|argument| argument.ty).collect();
        let tree =
            self.binder().in_function(routine, &types).standalone(body, &[], Some(result))?;
        self.expression(&tree, &env)
    }

    /// The only statement of a body in RETURN or BEGIN ATOMIC form.
    pub(crate) fn resolved_body(&self, routine: &Routine) -> Option<tree::Query> {
        let [only] = routine.sql.as_ref()?.resolved.as_slice() else { return None };
        self.binder().body_statement(only)
    }

    /// What a function in SQL computes, with the arguments in it, where it is nothing but an
    /// expression: then it may run anywhere.
    fn inlined(&self, routine: &Routine, args: &[TypedExpr]) -> Result<Option<TypedExpr>> {
        let RoutineType::Value(result) = &routine.result else { return Ok(None) };
        let Some(tree) = routine
            .sql
            .as_ref()
            .filter(|_| !routine.returns_set && !routine.is_procedure)
            .and_then(|body| only_expression(&body.text))
        else {
            return Ok(None);
        };
        if self.inlining.contains(&routine.oid)
            || super::standalone::is_shared_definition(&self.settings)
            || args
                .iter()
                .any(|arg| arg.expr.is_volatile() || functions::effects::has_subquery(&arg.expr))
        {
            return Ok(None);
        }
        let cx = self.cx();
        let mut arguments: Vec<TypedExpr> = Vec::with_capacity(args.len());
        for (parameter, arg) in routine.parameters.iter().zip(args) {
            let RoutineType::Value(ty) = &parameter.ty else { return Ok(None) };
            let value =
                resolve::cast(&cx, arg.clone(), ty.without_typmod(), CastContext::Implicit)?;
            let value = self.as_domain(value, parameter.domain)?;
            arguments.push(value);
        }
        let tests = arguments.iter().map(|value| value.expr.clone().is_null());
        let is_null = tests.filter(|_| routine.is_strict).reduce(Expr::or);
        // As in a call, the arguments have one collation together, and the result has it too.
        let collation = common_collation(&arguments)?;
        let implicit = of_arguments(routine, collation.collation());
        let arguments = arguments.into_iter().map(|it| in_collation(it, implicit)).collect();
        let mut inlining = self.inlining.clone();
        inlining.push(routine.oid);
        let inside = Compiler {
            inlining,
            arguments,
            slots: Rc::clone(&self.slots),
            ..Compiler::new(self.view, self.settings.of_session(), self.parameters, 0)
        };
        let bound = inside.inlined_value(routine, &tree, *result);
        // Errors in the body are reported when it runs.
        let Ok(value) = bound.and_then(|value| {
            Ok(resolve::cast(&cx, value, result.without_typmod(), CastContext::Assignment)?)
        }) else {
            return Ok(None);
        };
        let value = in_collation(self.as_domain(value, routine.result_domain)?, collation);
        // In a table's definition the declaration counts, not the body. In a job only a call can
        // change the role, which matters to any body that is not immutable.
        if ((routine.is_immutable && !self.view.has_relations()) || self.settings.runs_as_owner)
            && !routines::is_immutable(&value.expr, &self.settings.routines)
        {
            return Ok(None);
        }
        // It does what its body does.
        let used = inside.accesses.take();
        used.routines.iter().for_each(|routine| self.accesses.borrow_mut().call(*routine));
        self.accesses.borrow_mut().in_domains.add(&used.in_domains);
        self.calls_routines.set(self.calls_routines.get() || inside.calls_routines.get());
        let Some(is_null) = is_null else { return Ok(Some(value)) };
        null_if(is_null, value).map(Some)
    }
}

/// Returns the collation that the arguments of a call have inside its body. A body that was
/// resolved when it was created does not see that of the call.
pub(crate) fn of_arguments(routine: &Routine, of_call: Option<Collation>) -> Derivation {
    let is_text = routine.sql.as_ref().is_none_or(|it| it.resolved.is_empty());
    of_call.filter(|_| is_text).map_or(Derivation::Default, Derivation::Implicit)
}

/// A value with the collation of a call, or else with that of its type.
fn in_collation(value: TypedExpr, collation: Derivation) -> TypedExpr {
    TypedExpr { decimal: value.decimal, ..TypedExpr::new(value.expr, value.ty) }.collated(collation)
}

/// `value`, or NULL where `is_null` holds.
fn null_if(is_null: Expr, value: TypedExpr) -> Result<TypedExpr> {
    let null = datafusion::common::ScalarValue::try_from(&value.arrow())?;
    let case = Case {
        expr: None,
        when_then_expr: vec![(Box::new(is_null), Box::new(Expr::Literal(null, None)))],
        else_expr: Some(Box::new(value.expr)),
    };
    Ok(TypedExpr { expr: Expr::Case(case), ..value })
}

/// The expression of a text that is `SELECT` and an expression.
fn only_expression(text: &str) -> Option<ast::Expr> {
    let parsed = syntax::parse::parse_statements(text).ok()?;
    let [statement] = parsed.as_slice() else { return None };
    let Statement::Query(query) = statement.tree.as_ref() else { return None };
    let [output] = query.as_select()?.outputs.as_slice() else { return None };
    let is_alone = **query == ast::Select::of([output.clone()]).into();
    (is_alone && !output.value.is_star() && !ast::visit::has_query(&output.value))
        .then(|| output.value.clone())
}
