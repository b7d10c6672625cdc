//! Function calls: scalar functions, aggregates, window functions, set-returning functions, and
//! calls with a syntax of their own.

use common::error::ErrorKind;
use common::user_types::extensions::{Extension, Extensions};
use functions::context::SessionSettings;
use std::sync::Arc;

use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::error::FunctionError;
use functions::resolve;
use functions::routines::Routine;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    BinaryOperator, DataType, DateTimeField, DuplicateTreatment, Expr as Tree, Function,
    FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause, FunctionArguments,
    ObjectName, TrimWhereField,
};
use syntax::dialect::VARIADIC;
use syntax::ident::ident_name;
use syntax::rewrite::ROW_VALUE;

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::placeholders::{SET, placeholder};
use crate::error::{BindError, Result};
use crate::expr::routines::GivenArguments;

/// What the keyword VARIADIC stands before.
fn variadic(arg: &FunctionArg) -> Option<&Tree> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::Prefixed { prefix, value }))
            if prefix.value == VARIADIC =>
        {
            Some(value)
        }
        _ => None,
    }
}

/// The name of a function, without `pg_catalog` or the schema of its extension. Those of the schema
/// `partita` keep it.
pub(crate) fn function_name(name: &ObjectName, settings: &SessionSettings) -> Result<String> {
    let mut parts = syntax::ident::name_parts(name)?;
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
        || matches!(name, "array" | "row" | "grouping" | ROW_VALUE)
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

    pub(crate) fn function(&self, function: &Function, env: &Environment<'_>) -> Result<TypedExpr> {
        let routines = self.routines(&function.name)?;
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
        if let FunctionArguments::Subquery(query) = &function.args {
            return match name.as_str() {
                "array" => self.array_subquery(query, env),
                _ => Err(BindError::unsupported(format!("a subquery as the arguments of {name}"))),
            };
        }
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
        if let (ROW_VALUE, FunctionArguments::List(list)) = (name.as_str(), &function.args) {
            return Ok(self.function_arguments(&list.args, env)?.swap_remove(0));
        }
        refuse_aggregate_clauses(&name, function)?;
        if let ("row", FunctionArguments::List(list)) = (name.as_str(), &function.args) {
            return Ok(super::rows::constructor(self.row_arguments(&list.args, env)?));
        }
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
        function: &Function,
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
        function: &Function,
        env: &Environment<'_>,
    ) -> Result<bool> {
        let FunctionArguments::List(list) = &function.args else { return Ok(false) };
        let is_plain = list.duplicate_treatment.is_none()
            && list.clauses.is_empty()
            && function.within_group.is_empty();
        let is_star =
            matches!(list.args.as_slice(), [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
        if routines.is_empty() || !is_plain || is_star {
            return Ok(false);
        }
        let types: Vec<SqlType> = self
            .function_arguments(&list.args, &env.inside("aggregate", false, false))?
            .iter()
            .map(|arg| arg.ty)
            .collect();
        Ok(resolve::aggregate_takes(&self.cx(), name, &types).is_none())
    }

    /// For functions that take values of one type: the error of the first argument that has
    /// another.
    fn mismatched_argument(
        &self,
        name: &str,
        function: &Function,
        args: &[TypedExpr],
    ) -> Option<BindError> {
        let what = match name {
            "coalesce" => "COALESCE",
            "greatest" => "GREATEST",
            "least" => "LEAST",
            _ => return None,
        };
        let FunctionArguments::List(list) = &function.args else { return None };
        let trees = list.args.iter().map(|arg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => Some(tree),
            _ => None,
        });
        self.common_type(&trees.collect::<Option<Vec<_>>>()?, args, what).err()
    }

    /// A call under a name that no function has: a column of its argument, a cast to a
    /// user-defined type, or an error.
    fn call_of_no_function(&self, function: &Function, env: &Environment<'_>) -> Result<TypedExpr> {
        let parts = syntax::ident::name_parts(&function.name)?;
        self.check_schema(&parts)?;
        if let Some(name) = function_name(&function.name, &self.settings)
            .ok()
            .filter(|name| resolve::is_missing_function(name))
        {
            return Err(BindError::unsupported(format!("the function {name}")));
        }
        let given = match &function.args {
            FunctionArguments::List(list)
                if list.args != [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] =>
            {
                self.given(&list.args, env)?
            }
            _ => GivenArguments::positional(Vec::new()),
        };
        if let ([only], [], None) =
            (given.positional.as_slice(), given.named.as_slice(), &function.over)
        {
            if let Some(field) = self.field_by_call(&parts.join("."), only)? {
                return Ok(field);
            }
            if let Ok(named) = super::type_name::named_type(
                &DataType::Custom(function.name.clone(), Vec::new()),
                &self.settings,
            ) && (only.is_unknown()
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
        function: &Function,
        env: &Environment<'_>,
    ) -> Result<(Vec<TypedExpr>, bool)> {
        self.given_arguments(function, env)?.arranged(name)
    }

    /// Arguments as they are given.
    pub(crate) fn given_arguments(
        &self,
        function: &Function,
        env: &Environment<'_>,
    ) -> Result<GivenArguments> {
        let FunctionArguments::List(list) = &function.args else {
            return Ok(GivenArguments::positional(Vec::new()));
        };
        if let Some(clause) = list.clauses.first() {
            return Err(BindError::unsupported(format!(
                "{clause} in the arguments of {}",
                function.name
            )));
        }
        if let (
            [value, FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::Identifier(form)))],
            "NORMALIZE",
        ) = (list.args.as_slice(), function.name.to_string().to_ascii_uppercase().as_str())
            && form.quote_style.is_none()
        {
            // The form is a keyword.
            let mut args = self.function_arguments(std::slice::from_ref(value), env)?;
            args.push(resolve::literal(&Datum::Text(form.value.clone()), Scalar::Text.into()));
            return Ok(GivenArguments::positional(args));
        }
        self.given(&list.args, env)
    }

    pub(crate) fn given(
        &self,
        args: &[FunctionArg],
        env: &Environment<'_>,
    ) -> Result<GivenArguments> {
        if let [
            before @ ..,
            FunctionArg::ExprNamed { name: Tree::Prefixed { prefix, value: name }, arg, operator },
        ] = args
            && prefix.value == VARIADIC
        {
            let last = FunctionArg::ExprNamed {
                name: Tree::clone(name),
                arg: arg.clone(),
                operator: operator.clone(),
            };
            return Ok(GivenArguments {
                variadic: true,
                ..self.given(&[before, &[last]].concat(), env)?
            });
        }
        let first_named = args.iter().position(is_named).unwrap_or(args.len());
        let (positional, named) = args.split_at(first_named);
        if let Some(array) = positional.last().and_then(variadic) {
            let mut args = self.function_arguments(&positional[..positional.len() - 1], env)?;
            args.push(self.expression(array, env)?);
            return Ok(GivenArguments { variadic: true, ..GivenArguments::positional(args) });
        }
        let mut positional = self.function_arguments(positional, env)?;
        // JDBC passes a parameter of type void in place of an OUT argument.
        positional.retain(|arg| {
            env.clause == "CALL arguments"
                || arg.ty.scalar != Scalar::Void
                || !matches!(arg.expr, Expr::Placeholder(_))
        });
        let named = self.named_arguments(named, env)?;
        Ok(GivenArguments { positional, named, variadic: false })
    }

    /// `name => value`, also written `name := value`, which the parser takes for an assignment.
    fn named_argument(
        &self,
        arg: &FunctionArg,
        env: &Environment<'_>,
    ) -> Result<(String, TypedExpr)> {
        let (name, tree) = match arg {
            FunctionArg::Named {
                name,
                arg: FunctionArgExpr::Expr(tree),
                operator: FunctionArgOperator::RightArrow,
            } => (name, tree),
            FunctionArg::ExprNamed {
                name: Tree::Identifier(name),
                arg: FunctionArgExpr::Expr(tree),
                operator: FunctionArgOperator::RightArrow,
            } => (name, tree),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::BinaryOp {
                left,
                op: BinaryOperator::Assignment,
                right,
            })) => match left.as_ref() {
                Tree::Identifier(name) => (name, right.as_ref()),
                _ => {
                    return Err(BindError::new(
                        SqlState::SYNTAX_ERROR,
                        "syntax error at or near \":=\"",
                    ));
                }
            },
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => {
                let error = BindError::new(
                    SqlState::SYNTAX_ERROR,
                    "positional argument cannot follow named argument",
                );
                return Err(self.at_beginning(tree, error));
            }
            other => {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("syntax error at or near \"{other}\""),
                ));
            }
        };
        Ok((ident_name(name), self.expression(tree, env)?))
    }

    /// The named arguments of a call, each once.
    fn named_arguments(
        &self,
        args: &[FunctionArg],
        env: &Environment<'_>,
    ) -> Result<Vec<(String, TypedExpr)>> {
        let mut named: Vec<(String, TypedExpr)> = Vec::with_capacity(args.len());
        for arg in args {
            let (name, value) = self.named_argument(arg, env)?;
            if named.iter().any(|(known, _)| *known == name) {
                let error = BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("argument name \"{name}\" used more than once"),
                );
                return Err(match arg {
                    FunctionArg::Named { name, .. }
                    | FunctionArg::ExprNamed { name: Tree::Identifier(name), .. } => {
                        self.error_at(name, error)
                    }
                    _ => error,
                });
            }
            named.push((name, value));
        }
        Ok(named)
    }

    pub(crate) fn function_arguments(
        &self,
        args: &[FunctionArg],
        env: &Environment<'_>,
    ) -> Result<Vec<TypedExpr>> {
        let bind = |arg: &FunctionArg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => self.expression(tree, env),
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                self.row_of_item(name, env)
            }
            FunctionArg::Unnamed(_) => {
                Err(BindError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"*\""))
            }
            FunctionArg::Named { .. } | FunctionArg::ExprNamed { .. } => {
                Err(BindError::unsupported("named argument notation"))
            }
        };
        args.iter().map(bind).collect()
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

    /// EXTRACT, POSITION, SUBSTRING, TRIM, OVERLAY, IS NORMALIZED.
    pub(crate) fn special_call(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let bind = |tree: &Tree| self.expression(tree, env);
        let (name, args) = match tree {
            Tree::Extract { field, expr, .. } => {
                let field = match field {
                    DateTimeField::Custom(name) => name.value.clone(),
                    field => field.to_string().to_lowercase(),
                };
                ("extract", vec![resolve::unknown_literal(field), bind(expr)?])
            }
            Tree::Position { expr, r#in } => ("position", vec![bind(r#in)?, bind(expr)?]),
            Tree::Substring { expr, substring_from, substring_for, .. } => {
                let mut args = vec![bind(expr)?];
                match (substring_from, substring_for) {
                    (Some(from), length) => {
                        args.push(bind(from)?);
                        args.extend(length.as_ref().map(|l| bind(l)).transpose()?);
                    }
                    (None, Some(length)) => {
                        args.push(resolve::literal(&Datum::Int4(1), Scalar::Int4.into()));
                        args.push(bind(length)?);
                    }
                    (None, None) => {}
                }
                ("substring", args)
            }
            Tree::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    Some(TrimWhereField::Both) | None => "btrim",
                };
                let mut args = vec![bind(expr)?];
                args.extend(trim_what.as_ref().map(|w| bind(w)).transpose()?);
                for characters in trim_characters.iter().flatten() {
                    args.push(bind(characters)?);
                }
                (name, args)
            }
            Tree::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let mut args = vec![bind(expr)?, bind(overlay_what)?, bind(overlay_from)?];
                args.extend(overlay_for.as_ref().map(|l| bind(l)).transpose()?);
                ("overlay", args)
            }
            Tree::IsNormalized { expr, form, negated } => {
                let form = form.map_or("NFC".to_owned(), |form| form.to_string());
                let args =
                    vec![bind(expr)?, resolve::literal(&Datum::Text(form), Scalar::Text.into())];
                let normalized = resolve::call(&self.cx(), "is_normalized", args, false)?;
                return Ok(if *negated {
                    TypedExpr::new(Expr::Not(Box::new(normalized.expr)), Scalar::Bool)
                } else {
                    normalized
                });
            }
            other => return Err(BindError::unsupported(format!("the expression {other}"))),
        };
        let call = match tree {
            Tree::Substring { special: true, .. } => {
                resolve::call(&self.cx(), name, args, false).map_err(BindError::from)
            }
            _ => self.call_of_grammar(name, args),
        };
        call.map_err(|error| self.at_beginning(tree, error))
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
fn refuse_aggregate_clauses(name: &str, function: &Function) -> Result<()> {
    let list = if let FunctionArguments::List(list) = &function.args { Some(list) } else { None };
    let is_distinct = list
        .is_some_and(|list| matches!(list.duplicate_treatment, Some(DuplicateTreatment::Distinct)));
    let is_ordered = list.is_some_and(|list| {
        list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::OrderBy(_)))
    });
    let star = format!("{name}(*)");
    let clauses = [
        (
            list.is_some_and(|list| list.args == [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]),
            star.as_str(),
        ),
        (is_distinct, "DISTINCT"),
        (!function.within_group.is_empty(), "WITHIN GROUP"),
        (is_ordered, "ORDER BY"),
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

/// Whether the argument has a name.
fn is_named(arg: &FunctionArg) -> bool {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::BinaryOp { op, .. })) => {
            *op == BinaryOperator::Assignment
        }
        FunctionArg::Unnamed(_) => false,
        FunctionArg::Named { .. } | FunctionArg::ExprNamed { .. } => true,
    }
}
