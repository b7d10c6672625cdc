//! Calls of user-defined functions and procedures.

use std::sync::Arc;

use common::definitions::Stored;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::error::FunctionError;
use functions::resolve;
use functions::resolve::routines::{Chosen, by_parameter, choose};
use functions::routines::{Routine, RoutineType};
use syntax::ast::{self, ObjectName};
use tree::{Call, Expr, Function, UserFunction};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::call::shown_call;
use crate::scope::{Environment, Scope};
use crate::typing::{of_type, types_of};

/// A routine, and the type of its result in one call.
type Found = (Arc<Routine>, SqlType);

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

    /// Makes a call one of the function among these that it means; `None`: it means a built-in one.
    pub(crate) fn user_function(
        &self,
        routines: &[Arc<Routine>],
        name: &ObjectName,
        call: &mut Call,
    ) -> Result<Option<Found>> {
        match self.routine_call(routines, name, call)? {
            Some((routine, _)) if routine.is_procedure => {
                let message = format!("{} is a procedure", signature_of(&routine));
                Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_hint("To call a procedure, use CALL.")
                    .into())
            }
            found => Ok(found),
        }
    }

    fn routine_call(
        &self,
        routines: &[Arc<Routine>],
        name: &ObjectName,
        call: &mut Call,
    ) -> Result<Option<Found>> {
        if routines.is_empty() {
            return Ok(None);
        }
        let (cx, types, parts) = (self.cx(), types_of(&call.arguments), name.parts());
        let names: Vec<&str> = call.names.iter().map(String::as_str).collect();
        let own = self.built_in_candidate(routines, &parts, &types);
        match choose(&cx, routines, own, &types, &names, call.is_variadic) {
            Chosen::Routine { routine, positions, spreads } => {
                let function = UserFunction { oid: routine.oid, positions, spreads };
                let ty = self.routine_result(&routine, &function, &mut call.arguments)?;
                call.function = Function::User(function);
                Ok(Some((routine, ty)))
            }
            Chosen::BuiltIn => Ok(None),
            Chosen::Nothing
                if own.is_some_and(|it| resolve::function_exists(it, cx.extensions())) =>
            {
                Ok(None)
            }
            Chosen::Nothing => Err(FunctionError::UndefinedFunction(shown_call(name, call)).into()),
            Chosen::Ambiguous => {
                Err(FunctionError::AmbiguousFunction(shown_call(name, call)).into())
            }
        }
    }

    /// Casts the arguments of those parameters that are not polymorphic.
    pub(super) fn pass<'v>(
        &self,
        routine: &Routine,
        function: &UserFunction,
        arguments: impl IntoIterator<Item = &'v mut Expr>,
    ) -> Result<()> {
        for (value, at) in arguments.into_iter().zip(&function.positions) {
            if let RoutineType::Value(ty) = routine.parameters[*at].ty {
                let is_element = function.spreads && at + 1 == routine.parameters.len();
                self.convert(value, if is_element { ty.element() } else { ty })?;
            }
        }
        Ok(())
    }

    /// The type of a routine's result. It casts the arguments.
    pub(super) fn routine_result(
        &self,
        routine: &Routine,
        function: &UserFunction,
        arguments: &mut [Expr],
    ) -> Result<SqlType> {
        self.pass(routine, function, &mut *arguments)?;
        let is_fixed = routine.parameters.iter().all(|it| matches!(it.ty, RoutineType::Value(_)));
        if let (RoutineType::Value(ty), true) = (&routine.result, is_fixed) {
            return Ok(ty.without_typmod());
        }
        let mut defaults = Vec::new();
        for (at, parameter) in routine.parameters.iter().enumerate() {
            match (&parameter.ty, &parameter.default) {
                _ if function.positions.contains(&at) => {}
                (RoutineType::Value(ty), _) => defaults.push(of_type(*ty)),
                (_, default) => defaults.push(of_type(self.default_type(default.as_ref())?)),
            }
        }
        let call = self.probe(arguments, |cx, given| {
            let values = by_parameter(cx, routine, (&function.positions, function.spreads), given)?;
            let mut defaults = defaults.iter().cloned();
            let values = values.into_iter().filter_map(|value| value.or_else(|| defaults.next()));
            resolve::routines::call(cx, routine, values.collect(), None)
        });
        Ok(call?.ty)
    }

    fn default_type(&self, default: Option<&Stored>) -> Result<SqlType> {
        let (Some(default), reader) = (default, self.settings.for_definition()) else {
            return Ok(Scalar::Unknown.into());
        };
        Ok(Binder::new(self.catalog, &reader, self.parameters)
            .standalone(&ast::Expr::stored(default), &[], None)?
            .ty)
    }

    /// The name of the built-in function that a call with these argument types may refer to.
    fn built_in_candidate<'n>(
        &self,
        routines: &[Arc<Routine>],
        parts: &'n [String],
        types: &[SqlType],
    ) -> Option<&'n str> {
        let own = match parts {
            [name] => Some(name.as_str()),
            [schema, name] if super::call::is_of_extension_in(schema, name, self.settings) => {
                Some(name.as_str())
            }
            _ => None,
        };
        // A function hides the built-in one with the same arguments where the search path has
        // pg_catalog after its schema.
        let before = self.settings.before_pg_catalog();
        let takes = |routine: &Arc<Routine>| {
            routine
                .parameters
                .iter()
                .map(|p| p.ty.clone())
                .eq(types.iter().map(|ty| RoutineType::Value(ty.without_typmod())))
        };
        // It does so anywhere in the path if it is declared for the arguments' domains.
        let takes_domains = |routine: &Arc<Routine>| {
            takes(routine)
                && routine.parameters.iter().zip(types).all(|(parameter, given)| {
                    matches!(parameter.ty, RoutineType::Value(own) if own.oid() == given.oid())
                })
        };
        let has_domain = types.iter().any(|ty| ty.alias_oid().is_some());
        own.filter(|_| !(has_domain && routines.iter().any(takes_domains))).filter(|name| {
            !resolve::is_newer(name, types.len())
                && !self.settings.routines.named(before, None, name).iter().any(takes)
        })
    }

    /// Binds what follows CALL.
    pub fn procedure(&self, written: &ast::Call) -> Result<Expr> {
        self.procedure_call(written).map_err(|error| error.at(written.name.span()))
    }

    fn procedure_call(&self, written: &ast::Call) -> Result<Expr> {
        let (name, mut call) =
            (&written.name, self.all_arguments(written, &Environment::root(&Scope::default()))?);
        if call.arguments.iter().any(Expr::has_query) {
            return Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in CALL argument",
            ));
        }
        let report = match self.routine_call(&self.routines(name)?, name, &mut call)? {
            Some((routine, ty)) if routine.is_procedure => return Ok(call.returning(ty)),
            Some((routine, _)) => {
                let message = format!("{} is not a procedure", signature_of(&routine));
                Report::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_hint("To call a function, use SELECT.")
            }
            None => {
                let message = format!("procedure {} does not exist", shown_call(name, &call));
                let hint = "No procedure matches the given name and argument types. You might \
                            need to add explicit type casts.";
                Report::new(SqlState::UNDEFINED_FUNCTION, message)
                    .with_kind(ErrorKind::UndefinedFunction { name: name.dotted() })
                    .with_hint(hint)
            }
        };
        Err(report.into())
    }
}

/// A routine as messages name it.
fn signature_of(routine: &Routine) -> String {
    let ty = |parameter: &functions::routines::Parameter| match &parameter.ty {
        RoutineType::Value(ty) => ty.plain_name(),
        RoutineType::Polymorphic(name) => name.clone(),
    };
    format!(
        "{}({})",
        routine.name,
        routine.parameters.iter().map(ty).collect::<Vec<_>>().join(", ")
    )
}
