//! Calls of user-defined functions and procedures.

use std::sync::Arc;

use common::composites::{RowDefinition, RowType};
use common::error::{ErrorKind, Report};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{Case, Expr};
use functions::context::CastContext;
use functions::resolve::routines::Chosen;
use functions::resolve::{self, SetReturning};
use functions::routines::{self, Routine, RoutineType};
use functions::typed_expr::TypedExpr;
use syntax::ast::{Call, Expr as Tree, Ident, Kind, ObjectName, Select, TypedColumn, visit};
use syntax::statement::Statement;

use crate::bound::{BoundCall, BoundStatement, OutputColumn};
use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::placeholders::{SET, placeholder};
use crate::context::scope::{Scope, ScopeColumn, ScopeTable};
use crate::error::{BindError, Result};
use crate::expr::type_name::NamedType;

/// The arguments of a call.
pub(crate) struct GivenArguments {
    pub(crate) positional: Vec<TypedExpr>,
    pub(crate) named: Vec<(String, TypedExpr)>,
    /// The keyword VARIADIC stands before the last one.
    pub(crate) variadic: bool,
}

impl GivenArguments {
    pub(crate) fn positional(positional: Vec<TypedExpr>) -> Self {
        Self { positional, named: Vec::new(), variadic: false }
    }

    /// The call of a function of that name, as messages show it.
    pub(crate) fn shown(&self, name: &[String]) -> String {
        let positional = self.positional.iter().map(|arg| arg.ty.plain_name());
        let named =
            self.named.iter().map(|(name, arg)| format!("{name} => {}", arg.ty.plain_name()));
        format!("{}({})", name.join("."), positional.chain(named).collect::<Vec<_>>().join(", "))
    }

    /// In the order of the parameters of a built-in function; whether the keyword
    /// VARIADIC was there.
    pub(crate) fn arranged(self, name: &str) -> Result<(Vec<TypedExpr>, bool)> {
        if self.named.is_empty() {
            return Ok((self.positional, self.variadic));
        }
        Ok((resolve::arrange_named_arguments(name, self.positional, self.named)?, false))
    }
}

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

impl Binder<'_> {
    /// The user-defined functions under a name.
    pub(crate) fn routines(&self, name: &ObjectName) -> Result<Vec<Arc<Routine>>> {
        let parts = name.parts();
        if let [.., schema, _] = parts.as_slice() {
            self.refuse_barred(self.settings.schema_meant(schema))?;
        }
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [schema, name] => (Some(self.settings.schema_meant(schema)), name),
            [database, schema, name] if **database == *self.settings.database => {
                (Some(self.settings.schema_meant(schema)), name)
            }
            [_, _, _] => {
                let message =
                    format!("cross-database references are not implemented: {}", parts.join("."));
                return Err(
                    BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(name.span())
                );
            }
            _ => return Ok(Vec::new()),
        };
        Ok(self.settings.routines.named(&self.settings.search_path, schema, name))
    }

    /// The call, if it means one of these functions; `None`: a built-in function.
    pub(crate) fn routine_call(
        &self,
        routines: &[Arc<Routine>],
        name: &ObjectName,
        given: &GivenArguments,
        record: Option<SqlType>,
    ) -> Result<Option<BoundRoutine>> {
        let types: Vec<SqlType> = given
            .positional
            .iter()
            .chain(given.named.iter().map(|(_, value)| value))
            .map(|arg| arg.ty)
            .collect();
        let names: Vec<&str> = given.named.iter().map(|(name, _)| name.as_str()).collect();
        let parts = name.parts();
        let own = self.built_in_candidate(&parts, &types);
        let shown = || format!("function {}", given.shown(&parts));
        let (routine, positions, spreads) = match resolve::routines::choose(
            &self.cx(),
            routines,
            own,
            &types,
            &names,
            given.variadic,
        ) {
            Chosen::Routine { routine, positions, spreads } => (routine, positions, spreads),
            Chosen::BuiltIn => return Ok(None),
            Chosen::Nothing
                if own
                    .is_some_and(|name| resolve::function_exists(name, self.cx().extensions())) =>
            {
                return Ok(None);
            }
            Chosen::Nothing => {
                let hint = "No function matches the given name and argument types. You might need \
                            to add explicit type casts.";
                return Err(Report::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("{} does not exist", shown()),
                )
                .with_kind(ErrorKind::UndefinedFunction { name: parts.join(".") })
                .with_hint(hint)
                .into());
            }
            Chosen::Ambiguous => {
                let hint = "Could not choose a best candidate function. You might need to add \
                            explicit type casts.";
                return Err(Report::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    format!("{} is not unique", shown()),
                )
                .with_hint(hint)
                .into());
            }
        };
        self.accesses.borrow_mut().call(routine.oid);
        let mut args = self.routine_arguments(&routine, given, positions, spreads)?;
        if let Some(value) = self.inlined(&routine, &args)? {
            return Ok(Some(BoundRoutine { routine, value }));
        }
        if routine.is_constructor {
            args = args
                .into_iter()
                .zip(&routine.parameters)
                .map(|(arg, parameter)| self.as_domain(arg, parameter.domain))
                .collect::<Result<_>>()?;
        } else {
            self.calls_routines.set(true);
        }
        let row = record.filter(|_| routine.result == RoutineType::Value(Scalar::Record.into()));
        let value = resolve::routines::call(&self.cx(), &routine, args, row)?;
        Ok(Some(BoundRoutine { routine, value }))
    }

    /// One value for each parameter: the given argument, the array of variadic arguments, or the
    /// default. `positions` has the parameter's index for each given argument.
    fn routine_arguments(
        &self,
        routine: &Routine,
        given: &GivenArguments,
        positions: Vec<usize>,
        spreads: bool,
    ) -> Result<Vec<TypedExpr>> {
        let mut taken: Vec<Vec<TypedExpr>> = vec![Vec::new(); routine.parameters.len()];
        for (value, position) in
            given.positional.iter().chain(given.named.iter().map(|(_, value)| value)).zip(positions)
        {
            taken[position].push(value.clone());
        }
        let mut args = Vec::with_capacity(taken.len());
        for (at, (parameter, mut values)) in routine.parameters.iter().zip(taken).enumerate() {
            let is_rest = spreads && at + 1 == routine.parameters.len();
            args.push(match (&parameter.default, values.len()) {
                (_, 1..) if is_rest => resolve::array_constructor(&self.cx(), values)?,
                (Some(default), 0) => {
                    let tree = syntax::parse::parse_expression(default)?;
                    let scope = Scope::default();
                    let env = Environment::new(&scope, None, None, "DEFAULT expressions");
                    self.in_definition(|| match (self.expression(&tree, &env)?, &parameter.ty) {
                        (value, RoutineType::Value(ty)) => {
                            Ok(resolve::cast(&self.cx(), value, *ty, CastContext::Assignment)?)
                        }
                        (value, RoutineType::Polymorphic(_)) => Ok::<_, BindError>(value),
                    })?
                }
                _ => values.pop().ok_or_else(|| Report::internal("an argument is missing"))?,
            });
        }
        Ok(args)
    }

    /// The name of the built-in function that a call with these argument types may refer to.
    fn built_in_candidate<'n>(&self, parts: &'n [String], types: &[SqlType]) -> Option<&'n str> {
        let own = match parts {
            [name] => Some(name.as_str()),
            [schema, name] if super::call::is_of_extension_in(schema, name, &self.settings) => {
                Some(name.as_str())
            }
            _ => None,
        };
        // A function hides the built-in one with the same arguments where the search path has
        // pg_catalog after its schema.
        let path = &self.settings.search_path;
        let before = &path[..path.iter().position(|schema| schema == "pg_catalog").unwrap_or(0)];
        let takes = |routine: &Arc<Routine>| {
            routine
                .parameters
                .iter()
                .map(|p| p.ty.clone())
                .eq(types.iter().map(|ty| RoutineType::Value(ty.without_typmod())))
        };
        own.filter(|name| {
            !resolve::is_newer(name, types.len())
                && !self.settings.routines.named(before, None, name).iter().any(takes)
        })
    }

    /// `(row).name`: a column, or else what the function of that name makes of the row.
    pub(crate) fn field_or_call(
        &self,
        row: TypedExpr,
        name: &Ident,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let field = name.name.clone();
        match super::rows::field(&self.with_fields_read(row.clone(), Some(&field)), &field) {
            Ok(value) => Ok(value),
            Err(error) => self.function_of_row(row, name, env)?.ok_or(error),
        }
    }

    /// `t.name` where the table has no such column: what the function of that name makes of its
    /// row.
    pub(crate) fn computed_column(
        &self,
        table: &str,
        name: &Ident,
        env: &Environment<'_>,
    ) -> Result<Option<TypedExpr>> {
        match self.whole_row(table, env)? {
            Some(row) => self.function_of_row(row, name, env),
            None => Ok(None),
        }
    }

    fn function_of_row(
        &self,
        row: TypedExpr,
        name: &Ident,
        env: &Environment<'_>,
    ) -> Result<Option<TypedExpr>> {
        let (function, name) = (name.name.clone(), ObjectName::from(name.clone()));
        let routines = self.routines(&name)?;
        if let Ok(Some(call)) = self.routine_call(
            &routines,
            &name,
            &GivenArguments::positional(vec![row.clone()]),
            None,
        ) {
            return self.routine_value(call, env).map(Some);
        }
        // Rows become texts by casts that are written as such.
        let is_cast =
            row.ty.scalar.is_row() && common::types::SCALARS.iter().any(|ty| ty.3 == function);
        Ok(resolve::call(&self.cx(), &function, vec![row], false).ok().filter(|_| !is_cast))
    }

    /// The value of a call in an expression.
    pub(crate) fn routine_value(
        &self,
        call: BoundRoutine,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if call.routine.is_procedure {
            let message = format!("{} is a procedure", signature_of(&call.routine));
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("To call a procedure, use CALL.")
                .into());
        }
        if !call.routine.returns_set {
            return Ok(call.value);
        }
        let collected = env
            .collected
            .filter(|_| env.sets_allowed)
            .ok_or_else(|| crate::context::placeholders::not_allowed(env.clause))?;
        let ty = call.value.ty;
        let mut sets = collected.sets.borrow_mut();
        sets.push(call.into_set());
        Ok(TypedExpr::new(placeholder(SET, sets.len() - 1), ty))
    }

    /// CALL.
    pub(crate) fn procedure_call(&self, function: &Call) -> Result<BoundStatement> {
        self.procedure(function).map_err(|error| error.at(function.name.span()))
    }

    fn procedure(&self, function: &Call) -> Result<BoundStatement> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, None, "CALL arguments");
        let given = self.given_arguments(function, &env)?;
        if given.positional.iter().any(|arg| functions::effects::has_subquery(&arg.expr)) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in CALL argument",
            ));
        }
        let routines = self.routines(&function.name)?;
        let call = if routines.is_empty() {
            None
        } else {
            self.routine_call(&routines, &function.name, &given, None)?
        };
        let Some(call) = call else {
            let types: Vec<String> =
                given.positional.iter().map(|arg| arg.ty.plain_name()).collect();
            let name = function.name.parts().join(".");
            let message = format!("procedure {name}({}) does not exist", types.join(", "));
            let hint = "No procedure matches the given name and argument types. You might need to \
                        add explicit type casts.";
            return Err(Report::new(SqlState::UNDEFINED_FUNCTION, message)
                .with_kind(ErrorKind::UndefinedFunction { name })
                .with_hint(hint)
                .into());
        };
        if !call.routine.is_procedure {
            let message = format!("{} is not a procedure", signature_of(&call.routine));
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("To call a function, use SELECT.")
                .into());
        }
        let attributes = call
            .value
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
            })
            .collect();
        Ok(BoundStatement::Call(Box::new(BoundCall { call: call.value.expr, columns })))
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
        self.in_domain(
            value,
            &NamedType { ty, domain: Some(Arc::clone(domain)), of_elements },
            false,
        )
    }

    /// What a function in SQL computes, with the arguments in it, where it is nothing but an
    /// expression: then it may run anywhere.
    fn inlined(&self, routine: &Routine, args: &[TypedExpr]) -> Result<Option<TypedExpr>> {
        let RoutineType::Value(result) = &routine.result else { return Ok(None) };
        let Some(tree) = routine
            .sql
            .as_deref()
            .filter(|_| !routine.returns_set && !routine.is_procedure)
            .and_then(only_expression)
        else {
            return Ok(None);
        };
        if self.inlining.contains(&routine.oid)
            || args
                .iter()
                .any(|arg| arg.expr.is_volatile() || functions::effects::has_subquery(&arg.expr))
        {
            return Ok(None);
        }
        let cx = self.cx();
        let mut columns = Vec::with_capacity(2 * args.len());
        let mut is_null: Option<Expr> = None;
        for (at, (parameter, arg)) in routine.parameters.iter().zip(args).enumerate() {
            let RoutineType::Value(ty) = &parameter.ty else { return Ok(None) };
            let value =
                resolve::cast(&cx, arg.clone(), ty.without_typmod(), CastContext::Implicit)?;
            let value = self.as_domain(value, parameter.domain)?;
            if routine.is_strict {
                let test = value.expr.clone().is_null();
                is_null =
                    Some(is_null.map_or_else(|| test.clone(), |before| before.or(test.clone())));
            }
            let names = parameter.name.iter().cloned().chain([format!("${}", at + 1)]);
            columns.extend(names.map(|name| ScopeColumn {
                name,
                arrow: value.arrow(),
                value: value.clone(),
                origin: None,
                merged: false,
            }));
        }
        let table = ScopeTable { name: routine.name.clone(), columns, ..ScopeTable::default() };
        let scope = Scope { tables: vec![table] };
        let mut inlining = self.inlining.clone();
        inlining.push(routine.oid);
        let inside = Binder {
            inlining,
            ..Binder::new(self.view, self.settings.of_session(), self.parameters, 0)
        };
        let bound =
            inside.expression(&tree, &Environment::new(&scope, None, None, "a function's body"));
        // Errors in the body are reported when it runs.
        let Ok(value) = bound.and_then(|value| {
            Ok(resolve::cast(&cx, value, result.without_typmod(), CastContext::Assignment)?)
        }) else {
            return Ok(None);
        };
        let value = self.as_domain(value, routine.result_domain)?;
        // In a table's definition the declaration counts, not the body.
        if routine.is_immutable
            && !self.view.has_relations()
            && !routines::is_immutable(&value.expr, &self.settings.routines)
        {
            return Ok(None);
        }
        // It does what its body does.
        inside
            .accesses
            .take()
            .routines
            .into_iter()
            .for_each(|routine| self.accesses.borrow_mut().call(routine));
        self.calls_routines.set(self.calls_routines.get() || inside.calls_routines.get());
        let Some(is_null) = is_null else { return Ok(Some(value)) };
        null_if(is_null, value).map(Some)
    }
}

/// The types of a column definition list after a call: `AS t (a int, b text)`.
pub(crate) fn defined_row(
    definitions: &[TypedColumn],
    settings: &functions::context::SessionSettings,
) -> Result<Option<SqlType>> {
    let column = |it: &TypedColumn| {
        Ok((it.name.name.clone(), super::type_name::sql_type(&it.ty, settings)?))
    };
    let columns = definitions.iter().map(column).collect::<Result<Vec<_>>>()?;
    Ok((!columns.is_empty())
        .then(|| Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into()))
}

/// A routine as messages name it.
fn signature_of(routine: &Routine) -> String {
    let ty = |parameter: &routines::Parameter| match &parameter.ty {
        RoutineType::Value(ty) => ty.plain_name(),
        RoutineType::Polymorphic(name) => name.clone(),
    };
    format!(
        "{}({})",
        routine.name,
        routine.parameters.iter().map(ty).collect::<Vec<_>>().join(", ")
    )
}

/// The expression of a text that is `SELECT` and an expression; its `$n` are names.
fn only_expression(text: &str) -> Option<Tree> {
    let parsed = syntax::parse::parse_statements(text).ok()?;
    let [statement] = parsed.as_slice() else { return None };
    let Statement::Query(query) = statement.tree.as_ref() else { return None };
    let [output] = query.as_select()?.outputs.as_slice() else { return None };
    if **query != Select::of([output.clone()]).into()
        || output.value.is_star()
        || visit::has_query(&output.value)
    {
        return None;
    }
    let mut tree = output.value.clone();
    visit::change(&mut tree, |part| {
        if let Kind::Parameter(number) = part.kind {
            *part = Tree::column([format!("${number}")]);
        }
    });
    Some(tree)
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
