//! Decides what a call means, and binds those of built-in functions.

use common::error::ErrorKind;
use common::sqlstate::SqlState;
use common::types::{SCALARS, Scalar, SqlType};
use common::user_types::extensions::{Extension, Extensions};
use functions::context::SessionSettings;
use functions::error::FunctionError;
use functions::resolve::{self, SetReturning};
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, Ident, ObjectName};
use tree::keywords::{Special, XmlFunction};
use tree::{Call, CastKind, Expr, Function, ItemId, Kind};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::json::{json_type, meant};
use crate::expr::type_name::sql_type;
use crate::scope::Environment;
use crate::typing::{record_of, stand_in, types_of};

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
    resolve::function_exists(name, extensions)
        || resolve::is_aggregate(name)
        || resolve::is_window(name)
        || name == "grouping"
        || type_named(name, extensions).is_some()
}

fn type_named(name: &str, extensions: Extensions) -> Option<Scalar> {
    let found =
        SCALARS.iter().find(|row| row.3 == name && extensions.has(Extension::of_type(row.0)));
    found.map(|row| row.0)
}

/// Whether a name means a hypothetical-set aggregate when WITHIN GROUP follows.
pub fn is_hypothetical(name: &str) -> bool {
    matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
}

/// The values of a built-in function's arguments, in the order of its parameters. The last ones
/// have `names`.
pub fn arranged(
    function: &str,
    names: &[String],
    mut values: Vec<TypedExpr>,
) -> Result<Vec<TypedExpr>, FunctionError> {
    if names.is_empty() {
        return Ok(values);
    }
    let named = names.iter().cloned().zip(values.split_off(values.len() - names.len()));
    resolve::arrange_named_arguments(function, values, named.collect())
}

/// A call as messages show it.
pub(super) fn shown_call(name: &ObjectName, call: &Call) -> String {
    let unnamed = std::iter::repeat_n(String::new(), call.arguments.len() - call.names.len());
    let names = unnamed.chain(call.names.iter().map(|name| format!("{name} => ")));
    let list: Vec<_> =
        names.zip(&call.arguments).map(|(name, it)| name + &it.ty.plain_name()).collect();
    format!("{}({})", name.dotted(), list.join(", "))
}

impl Binder<'_> {
    pub(super) fn function(&self, written: &ast::Call, env: &Environment<'_>) -> Result<Expr> {
        if let Some(action) = merge_action(written, env) {
            return Ok(action);
        }
        let routines = self.routines(&written.name)?;
        if let Some(function) = meant(written, !routines.is_empty()) {
            return self.json_call(function, written, env);
        }
        let (aggregates, routines): (Vec<_>, Vec<_>) =
            routines.into_iter().partition(|it| it.is_aggregate);
        let mut call = self.arguments(written, env)?;
        let mut order =
            self.sort_items(written.order_by.iter().chain(&written.within_group), env)?;
        if let Some(ty) =
            self.user_aggregate((&aggregates, &routines), written, &mut call, &mut order)?
        {
            return self.with_clauses(written, call, order, ty, env);
        }
        let name = match (routines.first(), function_name(&written.name, self.settings)) {
            (Some(routine), _) => routine.name.clone(),
            (None, Ok(name)) if is_built_in(&name, self.cx().extensions()) => name,
            _ => return self.call_of_no_function(written, call),
        };
        call.function = Function::BuiltIn(name.clone());
        if name == "grouping" {
            return Ok(Expr::new(Kind::Grouping(call.arguments), Scalar::Int4));
        }
        if written.over.is_some()
            || resolve::is_window(&name)
            || resolve::is_aggregate(&name)
                && (routines.is_empty() || !self.means_routine(&name, written, &call))
        {
            let ty = self.aggregate_type(&name, written, &mut call, &mut order)?;
            return self.with_clauses(written, call, order, ty, env);
        }
        refuse_aggregate_clauses(&name, written)?;
        let is_open = matches!(&*call.arguments, [only] if only.is_unknown()) && !call.is_variadic;
        if is_open && routines.iter().any(|routine| routine.is_constructor) {
            return self.call_of_no_function(written, call);
        }
        match self.user_function(&routines, &written.name, &mut call)? {
            Some((_, ty)) => Ok(call.returning(ty)),
            None => self.built_in_call(&name, call),
        }
    }

    /// Whether a call under the name of a built-in aggregate means a user's function.
    fn means_routine(&self, name: &str, written: &ast::Call, call: &Call) -> bool {
        refuse_aggregate_clauses(name, written).is_ok()
            && (resolve::is_newer(name, call.arguments.len())
                || function_name(&written.name, self.settings).is_err()
                || self.is_hidden(name, &types_of(&call.arguments))
                || resolve::aggregate_takes(&self.cx(), name, &types_of(&call.arguments)).is_none())
    }

    /// A call with its arguments as they are given, and its function by the name that is written.
    pub(crate) fn arguments(&self, written: &ast::Call, env: &Environment<'_>) -> Result<Call> {
        let mut call = self.all_arguments(written, env)?;
        // JDBC passes a parameter of type void in place of an OUT argument.
        let is_void =
            |it: &mut Expr| it.ty.scalar == Scalar::Void && matches!(it.kind, Kind::Parameter(..));
        call.arguments
            .extract_if(..call.arguments.len() - call.names.len(), is_void)
            .for_each(drop);
        Ok(call)
    }

    pub(super) fn all_arguments(&self, written: &ast::Call, env: &Environment<'_>) -> Result<Call> {
        let (arguments, mut names) = (self.all(written.values(), env)?, Vec::new());
        for ast::Argument { name, value } in &written.arguments {
            match name {
                Some(Ident { name, span }) if names.contains(name) => {
                    let message = format!("argument name \"{name}\" used more than once");
                    return Err(BindError::syntax(message).at(*span));
                }
                Some(name) => names.push(name.name.clone()),
                None if names.is_empty() => {}
                None => {
                    let message = "positional argument cannot follow named argument";
                    return Err(BindError::syntax(message).at(value.span));
                }
            }
        }
        let function = Function::BuiltIn(written.name.last().to_owned());
        Ok(Call { function, arguments, names, is_variadic: written.is_variadic })
    }

    /// A call of a built-in function that is no aggregate.
    pub(crate) fn built_in_call(&self, name: &str, mut call: Call) -> Result<Expr> {
        let extensions = self.cx().extensions();
        if resolve::is_set_returning(name, extensions) {
            let ty = element_type(&self.built_in_set(name, &mut call)?);
            return Ok(call.returning(ty));
        }
        if let ([row], false) = (&mut *call.arguments, call.is_variadic)
            && let Some(field) = self.field_by_call(name, row)?
        {
            return Ok(field);
        }
        let Call { arguments, names, is_variadic, .. } = &mut call;
        let ty = match (name, arguments.len(), *is_variadic || !names.is_empty()) {
            ("coalesce" | "greatest" | "least", 1.., false) => {
                self.unify(arguments, &name.to_ascii_uppercase())?
            }
            ("nullif", 2, false) if self.has_user_equality(arguments) => {
                return self.user_null_if(std::mem::take(arguments));
            }
            ("nullif", 2, false) => {
                self.built_in_operator("=", arguments)?;
                self.probe(arguments, |cx, it| resolve::call(cx, name, it, false))?.ty
            }
            (_, 1, false) if let Some(scalar) = type_named(name, extensions) => {
                let ty = resolve::call(&self.cx(), name, vec![stand_in(&arguments[0])], false)?.ty;
                if arguments[0].as_constant().is_some() && arguments[0].is_unknown() {
                    return self.cast(arguments[0].take(), scalar.into(), CastKind::Explicit);
                }
                ty
            }
            _ => self.by_signature(name, &mut call)?,
        };
        Ok(call.returning(ty))
    }

    /// The type of a function's result. It casts the arguments.
    fn by_signature(
        &self,
        name: &str,
        Call { arguments, names, is_variadic, .. }: &mut Call,
    ) -> Result<SqlType> {
        let signature =
            resolve::call_signature(&self.cx(), name, &types_of(arguments), *is_variadic);
        if let Some(signature) = signature.filter(|_| names.is_empty()) {
            self.convert_all(arguments, &signature)?;
            // The columns of a record may follow from the arguments.
            if !signature.result.scalar.is_row() {
                return Ok(signature.result);
            }
        }
        let is_variadic = *is_variadic && names.is_empty();
        Ok(self
            .probe(arguments, |cx, it| {
                resolve::call(cx, name, arranged(name, names, it)?, is_variadic)
            })?
            .ty)
    }

    /// The columns of a built-in set-returning function.
    pub(crate) fn built_in_set(
        &self,
        name: &str,
        Call { arguments, names, .. }: &mut Call,
    ) -> Result<SetReturning> {
        self.probe(arguments, |cx, it| resolve::set_returning(cx, name, arranged(name, names, it)?))
    }

    /// `name(row)` is `(row).name` where there is no such function.
    fn field_by_call(&self, name: &str, row: &mut Expr) -> Result<Option<Expr>> {
        // Rows become texts by casts that are written as such.
        let (ty, is_cast) = (row.ty, matches!(name, "text" | "varchar" | "name" | "bpchar"));
        if !ty.scalar.is_row()
            || ty.is_array
            || resolve::function_exists(name, self.cx().extensions()) && !is_cast
        {
            return Ok(None);
        }
        match self.field(row, name) {
            None if is_cast => {
                Err(FunctionError::UndefinedFunction(format!("{name}({})", ty.plain_name())).into())
            }
            field => Ok(field),
        }
    }

    /// `row.name` where the row has no such field: the function of that name, if one takes it.
    pub(super) fn function_of_row(&self, row: Expr, ident: &Ident) -> Result<Option<Expr>> {
        let (name, written) = (&ident.name, ObjectName::from(ident.clone()));
        let is_cast = row.ty.scalar.is_row() && type_named(name, Extensions::ALL).is_some();
        let mut call = Call::new(Function::BuiltIn(name.clone()), vec![row]);
        let ty = match self.user_function(&self.routines(&written)?, &written, &mut call) {
            Ok(Some((_, ty))) => Some(ty),
            _ if is_cast || resolve::is_aggregate(name) => None,
            _ => self.by_signature(name, &mut call).ok(),
        };
        Ok(ty.map(|ty| call.returning(ty)))
    }

    /// A call under a name that no function has: a field of its argument, a cast to a user-defined
    /// type, or an error.
    fn call_of_no_function(&self, written: &ast::Call, mut call: Call) -> Result<Expr> {
        self.check_schema(&written.name.parts())?;
        if let Ok(name) = function_name(&written.name, self.settings)
            && resolve::is_missing_function(&name)
        {
            return Err(BindError::unsupported(format!("the function {name}")));
        }
        if let ([only], [], None) = (&mut *call.arguments, &*call.names, &written.over) {
            if let Some(field) = self.field_by_call(&written.name.dotted(), only)? {
                return Ok(field);
            }
            if let Ok(ty) = sql_type(&written.name.clone().into(), self.settings)
                && (only.is_unknown()
                    || only.ty.scalar.category() == 'S'
                    || only.ty.without_typmod() == ty.without_typmod())
                && ty.row_definition().is_none()
            {
                return self.cast_to(only.take(), ty);
            }
        }
        Err(FunctionError::UndefinedFunction(shown_call(&written.name, &call)).into())
    }

    /// 3F000 for a name in a schema that is not there.
    pub(crate) fn check_schema(&self, name: &[String]) -> Result<()> {
        match name {
            [.., schema, _]
                if !matches!(schema.as_str(), "pg_catalog" | "information_schema")
                    && !self.catalog.schema_exists(self.settings.schema_meant(schema)) =>
            {
                Err(BindError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// EXTRACT, TRIM, AT TIME ZONE and their like.
    pub(super) fn special(&self, special: Special, arguments: Vec<Expr>) -> Result<Expr> {
        let mut call = Call::new(Function::Special(special), arguments);
        let is_defaulted = special == Special::IsNormalized && call.arguments.len() == 1;
        if is_defaulted
            || matches!(
                special,
                Special::IsJson
                    | Special::FormatJson
                    | Special::Xml(XmlFunction::Element | XmlFunction::Forest)
            )
        {
            call.arguments.iter_mut().try_for_each(|value| self.settle(value))?;
        }
        let ty = match special {
            Special::FormatJson => json_type(types_of(&call.arguments)),
            _ if special == Special::IsJson || is_defaulted => Scalar::Bool,
            _ => return self.call_of_grammar(special.function(), call),
        };
        Ok(call.returning(ty))
    }

    /// A call that has a syntax of its own: it means the server's function, and errors say so.
    pub(super) fn call_of_grammar(&self, name: &str, mut call: Call) -> Result<Expr> {
        use FunctionError::{AmbiguousFunction, UndefinedFunction};
        let mut ty = self.by_signature(name, &mut call);
        if let Err(BindError::Function(UndefinedFunction(shown) | AmbiguousFunction(shown))) =
            &mut ty
        {
            shown.insert_str(0, "pg_catalog.");
        }
        Ok(call.returning(ty?))
    }
}

/// The type of one row of a set, as one value.
pub(crate) fn element_type(set: &SetReturning) -> SqlType {
    match (&*set.columns, set.of_records) {
        ([(_, ty)], false) => *ty,
        (columns, _) => record_of(columns.to_vec()),
    }
}

/// The value of a call, if it is `merge_action()` in the RETURNING list of a MERGE.
fn merge_action(call: &ast::Call, env: &Environment<'_>) -> Option<Expr> {
    if call.name.last() != "merge_action" || !call.arguments.is_empty() {
        return None;
    }
    let mut entries = env.levels().flat_map(|level| &level.scope.entries);
    entries.find(|entry| entry.item.id == ItemId::MERGE_ACTION).map(|entry| entry.item.value(0))
}

/// Refuses what only aggregates have in the call of another function.
pub(super) fn refuse_aggregate_clauses(name: &str, function: &ast::Call) -> Result<()> {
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
