//! Call calls: scalar functions, aggregates, window functions, set-returning functions, and
//! calls with a syntax of their own.

use std::sync::Arc;

use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::error::ErrorKind;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::{Extension, Extensions};
use datafusion::logical_expr::Expr;
use functions::context::SessionSettings;
use functions::error::FunctionError;
use functions::resolve;
use functions::routines::Routine;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Argument, Call, Expr as Tree, Ident, ObjectName, Special, XmlFunction};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::placeholders::{SET, placeholder};
use crate::error::{BindError, Result};
use crate::expr::routines::GivenArguments;

/// The name of a function, without `pg_catalog` or the schema of its extension. Those of the schema
/// `partita` keep it.
pub(crate) fn function_name(name: &ObjectName, settings: &SessionSettings) -> Result<String> {
    let mut parts = name.parts();
    if parts.len() == 3 && *parts[0] == *settings.database {
        parts.remove(0);
    }
    match (parts.len(), parts.pop()) {
        (1, Some(name)) => Ok(name),
        (2, Some(name)) if parts[0] == "pg_catalog" || parts[0] == "information_schema" => Ok(name),
        (2, Some(name)) if parts[0] == "partita" => Ok(format!("partita.{name}")),
        (2, Some(name)) if is_of_extension_in(&parts[0], &name, settings) => Ok(name),
        (_, name) => {
            let shown = parts.into_iter().chain(name).collect::<Vec<_>>().join(".");
            Err(BindError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {shown} does not exist"),
            )
            .with_kind(ErrorKind::UndefinedFunction { name: shown }))
        }
    }
}

/// Whether an extension in a schema has a function or an operator of that name.
pub(crate) fn is_of_extension_in(schema: &str, name: &str, settings: &SessionSettings) -> bool {
    resolve::registry::extensions_with(name)
        .any(|extension| settings.is_schema_of(schema, extension))
}

/// The extensions without which PostgreSQL has no function of that name. Partita has
/// `uuid_generate_v4` in every database.
pub fn extensions_needed(name: &str) -> impl Iterator<Item = Extension> {
    let is_needed = name == "uuid_generate_v4" || !is_built_in(name, Extensions::default());
    resolve::registry::extensions_with(name).filter(move |_| is_needed)
}

/// Whether the server has a function of that name, of any kind, or a form that is written as a
/// call.
fn is_built_in(name: &str, extensions: Extensions) -> bool {
    let is_type = || {
        common::types::SCALARS
            .iter()
            .any(|row| row.3 == name && extensions.has(Extension::of_type(row.0)))
    };
    resolve::function_exists(name, extensions)
        || resolve::is_aggregate(name)
        || resolve::is_window(name)
        || name == "grouping"
        || is_type()
}

impl Binder<'_> {
    /// `name(row)` is `(row).name` where there is no such function.
    fn field_by_call(&self, name: &str, row: &TypedExpr) -> Result<Option<TypedExpr>> {
        // Rows become texts by casts that are written as such.
        let is_cast = matches!(name, "text" | "varchar" | "name" | "bpchar");
        if !row.ty.scalar.is_row()
            || row.ty.is_array
            || resolve::function_exists(name, self.cx().extensions()) && !is_cast
        {
            return Ok(None);
        }
        match resolve::row_field(&self.with_fields_read(row.clone(), Some(name)), name) {
            None if is_cast => {
                Err(FunctionError::UndefinedFunction(format!("{name}({})", row.ty.plain_name()))
                    .into())
            }
            field => Ok(field),
        }
    }

    pub(crate) fn function(&self, function: &Call, env: &Environment<'_>) -> Result<TypedExpr> {
        if let Some(action) = self.merge_action(function, env) {
            return action;
        }
        let routines = self.routines(&function.name)?;
        if let Some(kind) = super::json::meant(function, !routines.is_empty()) {
            return self.json_call(kind, function, env);
        }
        let (aggregates, routines): (Vec<_>, Vec<_>) =
            routines.into_iter().partition(|routine| routine.is_aggregate);
        if let Some(value) = self.made_aggregate(&aggregates, &routines, function, env)? {
            return Ok(value);
        }
        let name = match routines.first() {
            Some(routine) => routine.name.clone(),
            None => match function_name(&function.name, &self.settings) {
                Ok(name) if is_built_in(&name, self.cx().extensions()) => name,
                _ => return self.call_of_no_function(function, env),
            },
        };
        if let Some(over) = &function.over {
            return self.window_function(&name, function, over, env);
        }
        if !function.within_group.is_empty() && super::hypothetical::is_hypothetical(&name) {
            return self.hypothetical(&name, function, env);
        }
        if name == "grouping" {
            return self.grouping_call(function, env);
        }
        if resolve::is_aggregate(&name) && !self.means_routine(&routines, &name, function, env)? {
            return self.aggregate(&name, function, env);
        }
        if super::hypothetical::is_hypothetical(&name)
            && !self.given_arguments(function, env)?.positional.is_empty()
        {
            return Err(BindError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("WITHIN GROUP is required for ordered-set aggregate {name}"),
            ));
        }
        if resolve::is_window(&name) {
            let message = format!("window function {name} requires an OVER clause");
            return Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        refuse_aggregate_clauses(&name, function)?;
        let given = self.given_arguments(function, env)?;
        if name == "coalesce"
            && given.positional.iter().any(|arg| crate::context::placeholders::has_set(&arg.expr))
        {
            return Err(super::sets_not_allowed("COALESCE"));
        }
        if routines.iter().any(|routine| routine.is_constructor)
            && matches!(given.positional.as_slice(), [only] if only.is_unknown())
            && !given.variadic
        {
            return self.call_of_no_function(function, env);
        }
        if !routines.is_empty()
            && let Some(call) = self.routine_call(&routines, &function.name, &given, None)?
        {
            return self.routine_value(call, env);
        }
        self.built_in_call(&name, function, given.arranged(&name)?, env)
    }

    /// A call that is no aggregate, no window function and no user's function, with its arguments
    /// in their places.
    fn built_in_call(
        &self,
        name: &str,
        function: &Call,
        (args, variadic): (Vec<TypedExpr>, bool),
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if resolve::is_set_returning(name, self.cx().extensions()) {
            return self.set_in_select(name, args, env);
        }
        if let ([row], false) = (args.as_slice(), variadic)
            && let Some(field) = self.field_by_call(name, row)?
        {
            return Ok(field);
        }
        let args = self.in_domains_of_call(self.with_searchable_tids(name, args)?, |types| {
            resolve::call_signature(&self.cx(), name, types, variadic)
        })?;
        let value = resolve::call(&self.cx(), name, args.clone(), variadic).map_err(|error| {
            self.mismatched_argument(name, function, &args).unwrap_or(error.into())
        })?;
        if matches!(name, "coalesce" | "greatest" | "least") {
            self.check_literals(&args, value.ty)?;
        }
        if name.ends_with("_populate_record") {
            self.in_domain(value.clone(), &value.ty.into(), false)
        } else {
            Ok(value)
        }
    }

    /// Whether a call under the name of an aggregate means a user's function.
    fn means_routine(
        &self,
        routines: &[Arc<Routine>],
        name: &str,
        function: &Call,
        env: &Environment<'_>,
    ) -> Result<bool> {
        let is_plain = !function.is_distinct
            && function.order_by.is_empty()
            && function.within_group.is_empty();
        if routines.is_empty() || !is_plain || function.is_star {
            return Ok(false);
        }
        if resolve::is_newer(name, function.arguments.len()) {
            return Ok(true);
        }
        let inside = env.inside("aggregate", false, false);
        let types = function.values().map(|tree| Ok(self.expression(tree, &inside)?.ty));
        Ok(resolve::aggregate_takes(&self.cx(), name, &types.collect::<Result<Vec<SqlType>>>()?)
            .is_none())
    }

    /// For functions that take values of one type: the error of the first argument that has
    /// another.
    fn mismatched_argument(
        &self,
        name: &str,
        function: &Call,
        args: &[TypedExpr],
    ) -> Option<BindError> {
        let what = match name {
            "coalesce" => "COALESCE",
            "greatest" => "GREATEST",
            "least" => "LEAST",
            _ => return None,
        };
        self.common_type(&function.values().collect::<Vec<_>>(), args, what).err()
    }

    /// A call under a name that no function has: a column of its argument, a cast to a
    /// user-defined type, or an error.
    fn call_of_no_function(&self, function: &Call, env: &Environment<'_>) -> Result<TypedExpr> {
        let parts = function.name.parts();
        self.check_schema(&parts)?;
        if let Some(name) = function_name(&function.name, &self.settings)
            .ok()
            .filter(|name| resolve::is_missing_function(name))
        {
            return Err(BindError::unsupported(format!("the function {name}")));
        }
        let given = self.given_arguments(function, env)?;
        if let ([only], [], None) =
            (given.positional.as_slice(), given.named.as_slice(), &function.over)
        {
            if let Some(field) = self.field_by_call(&parts.join("."), only)? {
                return Ok(field);
            }
            if let Ok(named) =
                super::type_name::named_type(&function.name.clone().into(), &self.settings)
                && (only.is_unknown()
                    || only.ty.scalar.category() == 'S'
                    || only.ty.without_typmod() == named.ty.without_typmod())
                && named.ty.row_definition().is_none()
            {
                return self.in_domain(
                    self.cast_to(only.clone(), named.ty)?,
                    &named,
                    only.is_unknown(),
                );
            }
        }
        Err(FunctionError::UndefinedFunction(given.shown(&parts)).into())
    }

    /// 3F000 for a name in a schema that is not there.
    pub(crate) fn check_schema(&self, name: &[String]) -> Result<()> {
        match name {
            [.., schema, _]
                if !matches!(schema.as_str(), "pg_catalog" | "information_schema")
                    && !self.view.schema_exists(self.settings.schema_meant(schema)) =>
            {
                Err(BindError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Arguments of a plain call.
    pub(crate) fn arguments(
        &self,
        name: &str,
        function: &Call,
        env: &Environment<'_>,
    ) -> Result<(Vec<TypedExpr>, bool)> {
        self.given_arguments(function, env)?.arranged(name)
    }

    /// Arguments as they are given.
    pub(crate) fn given_arguments(
        &self,
        function: &Call,
        env: &Environment<'_>,
    ) -> Result<GivenArguments> {
        let mut given = GivenArguments {
            variadic: function.is_variadic,
            ..GivenArguments::positional(Vec::new())
        };
        for Argument { name, value: tree } in &function.arguments {
            let value = self.expression(tree, env)?;
            let refused =
                |message: String, at| Err(BindError::new(SqlState::SYNTAX_ERROR, message).at(at));
            match name {
                Some(Ident { name, span })
                    if given.named.iter().any(|(known, _)| known == name) =>
                {
                    return refused(format!("argument name \"{name}\" used more than once"), *span);
                }
                Some(name) => given.named.push((name.name.clone(), value)),
                None if !given.named.is_empty() => {
                    return refused(
                        "positional argument cannot follow named argument".to_owned(),
                        tree.span,
                    );
                }
                // JDBC passes a parameter of type void in place of an OUT argument.
                None if value.ty.scalar == Scalar::Void
                    && matches!(value.expr, Expr::Placeholder(_))
                    && env.clause != "CALL arguments" => {}
                None => given.positional.push(value),
            }
        }
        Ok(given)
    }

    /// A set-returning function in the select list.
    fn set_in_select(
        &self,
        name: &str,
        args: Vec<TypedExpr>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collected = env
            .collected
            .filter(|_| env.sets_allowed)
            .ok_or_else(|| crate::context::placeholders::not_allowed(env.clause))?;
        let mut set = resolve::set_returning(&self.cx(), name, args)?;
        if set.of_records {
            set.as_row = Some(RowType::intern(RowDefinition::anonymous(set.columns.clone())));
        }
        let ty = match (set.as_row, set.columns.as_slice()) {
            (Some(row), _) => Scalar::Row(row).into(),
            (None, [(_, ty)]) => *ty,
            _ => {
                return Err(BindError::unsupported(format!(
                    "the set-returning function {name} in the select list"
                )));
            }
        };
        let mut sets = collected.sets.borrow_mut();
        let collation = set.expr.collation;
        // A call that stands in the list and in GROUP BY or ORDER BY is one call.
        let at = sets
            .iter()
            .position(|known| known.expr == set.expr && !set.expr.expr.is_volatile())
            .unwrap_or_else(|| {
                sets.push(set);
                sets.len() - 1
            });
        Ok(TypedExpr::new(placeholder(SET, at), ty).collated(collation))
    }

    /// EXTRACT, TRIM, AT TIME ZONE and their like.
    pub(crate) fn special_call(
        &self,
        special: Special,
        arguments: &[Tree],
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let mut args = self.all(arguments, env)?;
        if let (Special::IsNormalized, [_]) = (special, arguments) {
            args.push(resolve::literal(&Datum::Text("NFC".to_owned()), Scalar::Text.into()));
        }
        if let Special::Xml(XmlFunction::Element | XmlFunction::Forest) = special {
            let settled = args.into_iter().map(|it| resolve::settle_unknown(&self.cx(), it));
            args = settled.collect::<std::result::Result<_, _>>()?;
        }

        let args = self.in_domains_of_call(args, |types| {
            resolve::call_signature(&self.cx(), special.function(), types, false)
        })?;
        self.call_of_grammar(special.function(), args)
    }

    /// A call that has a syntax of its own: it means the server's function, and errors say so.
    pub(crate) fn call_of_grammar(&self, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        Ok(resolve::call(&self.cx(), name, args, false).map_err(|error| match error {
            FunctionError::UndefinedFunction(call) => {
                FunctionError::UndefinedFunction(format!("pg_catalog.{call}"))
            }
            FunctionError::AmbiguousFunction(call) => {
                FunctionError::AmbiguousFunction(format!("pg_catalog.{call}"))
            }
            other => other,
        })?)
    }
}

/// Refuses what only aggregates have in the call of another function.
pub(super) fn refuse_aggregate_clauses(name: &str, function: &Call) -> Result<()> {
    let star = format!("{name}(*)");
    let clauses = [
        (function.is_star, star.as_str()),
        (function.is_distinct, "DISTINCT"),
        (!function.within_group.is_empty(), "WITHIN GROUP"),
        (!function.order_by.is_empty(), "ORDER BY"),
        (function.filter.is_some(), "FILTER"),
    ];
    match clauses.iter().find(|(is_there, _)| *is_there) {
        Some((_, clause)) => {
            let message = format!("{clause} specified, but {name} is not an aggregate function");
            Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
        None => Ok(()),
    }
}
