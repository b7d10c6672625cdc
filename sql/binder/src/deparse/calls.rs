//! Calls: functions, aggregates, windows, and what SQL writes in words.

use std::sync::Arc;

use common::types::{Scalar, SqlType};
use functions::resolve;
use functions::routines::{Routine, RoutineType};
use syntax::ast::{
    Argument, Call, Expr as Tree, FrameBound, FrameUnits, Ident, ObjectName, Over, SortItem,
    TypeName, Window,
};
use types::text::quoting::quote_ident;

use super::operators::{texts, unknown};
use super::{Form, Level, Writer, Written};
use crate::context::sort_keys::direction;
use crate::error::Result;
use crate::expr::call::{extensions_needed, function_name};
use crate::expr::json;

/// The arguments of a call.
struct Given {
    values: Vec<Written>,
    /// For each value: the parameter's name, if it is given by name.
    names: Vec<Option<String>>,
    /// VARIADIC stands before the last one.
    variadic: bool,
}

impl Writer<'_, '_> {
    /// A call of a built-in function.
    pub(super) fn call(&self, name: &str, args: Vec<Written>) -> Result<Written> {
        let (args, result) = self.arguments(name, args, false)?;
        Ok(Written::new(format!("{}({})", quote_ident(name), texts(&args)), result, Form::Call)
            .of(&args))
    }

    /// The arguments, cast to what the function takes, and the type of its result.
    pub(super) fn arguments(
        &self,
        name: &str,
        args: Vec<Written>,
        variadic: bool,
    ) -> Result<(Vec<Written>, SqlType)> {
        let types: Vec<SqlType> = args.iter().map(|arg| arg.ty).collect();
        let signature = resolve::call_signature(&self.binder.cx(), name, &types, variadic)
            .ok_or_else(|| unknown(name))?;
        let args = args
            .into_iter()
            .zip(signature.args)
            .map(|(arg, ty)| self.taken_as(arg, ty))
            .collect::<Result<_>>()?;
        Ok((args, signature.result))
    }

    pub(super) fn function(
        &self,
        function: &Call,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        if json::meant(function, !self.binder.routines(&function.name)?.is_empty()).is_some() {
            return self.verbatim(tree, level, indent);
        }
        if let Some(call) = self.users_call(function, level, indent)? {
            return Ok(call);
        }
        if let Some(aggregate) = self.users_aggregate(&function.name)? {
            return self.aggregate_call(&aggregate, function, tree, level, indent);
        }
        let name = function_name(&function.name, self.settings)?;
        self.built_in_call(&name, function, level, indent)
    }

    /// A call of a user-defined aggregate.
    fn aggregate_call(
        &self,
        aggregate: &Routine,
        function: &Call,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let given = self.given(function, level, indent)?;
        let ty = self.binder.expression(tree, level.env)?.ty;
        let call = format!(
            "{}({})",
            self.routine_name(aggregate),
            self.inside_call(&given, function, level, indent)?
        );
        Ok(Written {
            has_columns: true,
            ..Written::new(call + &self.after_call(function, level, indent)?, ty, Form::Call)
        })
    }

    /// A call of a built-in function or aggregate in the ordinary call syntax.
    fn built_in_call(
        &self,
        name: &str,
        function: &Call,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let mut given = self.given(function, level, indent)?;

        if let Some(written) = self.conditional(name, &given.values)? {
            return Ok(written);
        }
        let within = function
            .within_group
            .iter()
            .map(|item| self.expression(&item.value, level, indent))
            .collect::<Result<Vec<_>>>()?;
        let direct = given.values.len();
        let all: Vec<Written> =
            std::mem::take(&mut given.values).into_iter().chain(within).collect();
        let known = self
            .arguments(name, all.clone(), given.variadic)
            .ok()
            .filter(|_| given.names.iter().all(Option::is_none));
        let (mut args, result) = match known {
            Some(known) => known,
            None => self.without_signature(name, all, function, level)?,
        };
        let ordered = args.split_off(direct.min(args.len()));
        given.values = args;
        let shown = match name {
            "grouping" => "GROUPING".to_owned(),

            _ if resolve::is_newer(name, direct)
                && !self
                    .settings
                    .routines
                    .named(&self.settings.search_path, None, name)
                    .is_empty() =>
            {
                format!("pg_catalog.{name}")
            }
            _ if name.starts_with("partita.") => name.to_owned(),
            _ if name.starts_with("_pg_") => format!("information_schema.{name}"),
            _ => self.extension_name(extensions_needed(name), quote_ident(name)),
        };
        let text = format!(
            "{shown}({}){}",
            self.inside_call(&given, function, level, indent)?,
            self.after_call(function, level, indent)?
        );
        let has_columns = function.over.is_some() || resolve::is_aggregate(name);
        Ok(Written { has_columns, ..Written::new(text, result, Form::Call) }
            .of(given.values.iter().chain(&ordered)))
    }

    /// The arguments and the result type of a window function, a set-returning function, or one
    /// that looks at the types of all its arguments. A constant without a type is written as text
    /// if the call stays the same with that.
    fn without_signature(
        &self,
        name: &str,
        args: Vec<Written>,
        call: &Call,
        level: &Level<'_>,
    ) -> Result<(Vec<Written>, SqlType)> {
        let type_of =
            |call: Call| self.binder.expression(&call.into(), level.env).ok().map(|bound| bound.ty);
        let result = type_of(call.clone());
        let open = match name {
            "json_to_record" | "json_to_recordset" => Some(Scalar::Json),
            "jsonb_to_record" | "jsonb_to_recordset" => Some(Scalar::Jsonb),
            _ if args.iter().all(|arg| arg.open.is_none()) => None,
            _ => (result.is_some() && type_of(with_text_constants(call)) == result)
                .then_some(Scalar::Text),
        };
        let args = args.into_iter().map(|arg| {
            self.taken_as(arg.clone(), open.filter(|_| arg.open.is_some()).map(SqlType::from))
        });
        // What returns records stands in FROM alone.
        Ok((args.collect::<Result<_>>()?, result.unwrap_or(Scalar::Record.into())))
    }

    /// What stands in a call's parentheses.
    fn inside_call(
        &self,
        given: &Given,
        function: &Call,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let argument = |(at, (value, name)): (usize, (&Written, &Option<String>))| {
            let variadic =
                if given.variadic && at + 1 == given.values.len() { "VARIADIC " } else { "" };
            match name {
                Some(name) => format!("{variadic}{} => {}", quote_ident(name), value.text),
                None => format!("{variadic}{}", value.as_argument()),
            }
        };
        let mut text = given
            .values
            .iter()
            .zip(&given.names)
            .enumerate()
            .map(argument)
            .collect::<Vec<_>>()
            .join(", ");
        if function.is_star {
            text.push('*');
        }
        if function.is_distinct {
            text.insert_str(0, "DISTINCT ");
        }
        if !function.order_by.is_empty() {
            text.push_str(&format!(" ORDER BY {}", self.order(&function.order_by, level, indent)?));
        }
        Ok(text)
    }

    /// WITHIN GROUP, FILTER and OVER.
    fn after_call(&self, function: &Call, level: &Level<'_>, indent: usize) -> Result<String> {
        let mut text = String::new();
        if !function.within_group.is_empty() {
            text.push_str(&format!(
                " WITHIN GROUP (ORDER BY {})",
                self.order(&function.within_group, level, indent)?
            ));
        }
        if let Some(filter) = &function.filter {
            text.push_str(&format!(
                " FILTER (WHERE {})",
                self.expression(filter, level, indent)?.text
            ));
        }
        match &function.over {
            Some(Over::Named(name)) => text.push_str(&format!(" OVER {}", quote_ident(&name.name))),
            Some(Over::Window(spec)) => {
                text.push_str(&format!(" OVER ({})", self.window(spec, level, indent)?))
            }
            None => {}
        }
        Ok(text)
    }

    fn given(&self, function: &Call, level: &Level<'_>, indent: usize) -> Result<Given> {
        let values = function.values().map(|tree| self.expression(tree, level, indent));
        let names = function.arguments.iter().map(|it| Some(it.name.as_ref()?.name.clone()));
        Ok(Given {
            values: values.collect::<Result<_>>()?,
            names: names.collect(),
            variadic: function.is_variadic,
        })
    }

    /// The user-defined aggregate that a definition names.
    fn users_aggregate(&self, name: &ObjectName) -> Result<Option<Arc<Routine>>> {
        Ok(self.binder.routines(name)?.into_iter().find(|routine| routine.is_aggregate))
    }

    /// A call of a user-defined function.
    fn users_call(
        &self,
        function: &Call,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Option<Written>> {
        let routines = self.binder.routines(&function.name)?;
        if routines.is_empty() || routines.iter().any(|routine| routine.is_aggregate) {
            return Ok(None);
        }
        let given = self.binder.given_arguments(function, level.env)?;
        let Some(call) = self.binder.routine_call(&routines, &function.name, &given, None)? else {
            return Ok(None);
        };
        let mut given = self.given(function, level, indent)?;
        let (parameters, variadic) = (&call.routine.parameters, given.variadic);
        for (at, (value, name)) in given.values.iter_mut().zip(&given.names).enumerate() {
            let position = if name.is_some() {
                parameters.iter().position(|parameter| parameter.name == *name)
            } else {
                Some(at)
            };
            let is_spread = call.routine.is_variadic && !variadic && at + 1 >= parameters.len();
            let parameter = if is_spread {
                parameters.last()
            } else {
                position.and_then(|position| parameters.get(position))
            };
            let ty = match parameter.map(|parameter| &parameter.ty) {
                Some(RoutineType::Value(ty)) => Some(if is_spread { ty.element() } else { *ty }),
                // Its type follows from the other arguments.
                _ => None,
            };
            *value = self.taken_as(value.clone(), ty)?;
        }
        let text = format!(
            "{}({})",
            self.routine_name(&call.routine),
            self.inside_call(&given, function, level, indent)?
        );
        Ok(Some(Written::new(text, call.value.ty, Form::Call).of(&given.values)))
    }

    /// The name of a user-defined function, with its schema where the bare name means another
    /// one or none.
    fn routine_name(&self, routine: &Routine) -> String {
        let by_name = self.settings.routines.named(&self.settings.search_path, None, &routine.name);
        let name = quote_ident(&routine.name);
        let is_found = by_name.iter().any(|found| found.oid == routine.oid);
        if is_found { name } else { format!("{}.{name}", quote_ident(&routine.schema)) }
    }

    /// COALESCE and its relatives, whose arguments have one type.
    fn conditional(&self, name: &str, args: &[Written]) -> Result<Option<Written>> {
        let shown = match name {
            "coalesce" => "COALESCE",
            "greatest" => "GREATEST",
            "least" => "LEAST",
            "nullif" => "NULLIF",
            _ => return Ok(None),
        };
        let (targets, ty) = if let ("nullif", [left, right]) = (name, args) {
            let signature =
                resolve::operator_signature(&self.binder.cx(), "=", &[left.ty, right.ty])
                    .ok_or_else(|| unknown("="))?;
            (signature.args, left.ty)
        } else {
            let ty =
                self.common_type(args.iter().map(|arg| arg.ty)).ok_or_else(|| unknown(name))?;
            (vec![Some(ty); args.len()], ty)
        };
        let args = args
            .iter()
            .cloned()
            .zip(targets)
            .map(|(arg, ty)| self.taken_as(arg, ty))
            .collect::<Result<Vec<_>>>()?;
        Ok(Some(Written::new(format!("{shown}({})", texts(&args)), ty, Form::Choice).of(&args)))
    }

    /// Items of an ORDER BY in a call or a window.
    pub(super) fn order(
        &self,
        items: &[SortItem],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let item = |item: &SortItem| {
            let value = self.settled(self.expression(&item.value, level, indent)?)?;
            Ok(format!("{}{}", self.key(&value), direction_words(item)?))
        };
        Ok(items.iter().map(item).collect::<Result<Vec<_>>>()?.join(", "))
    }

    /// What rows are sorted or grouped by: a column as it is, anything else in parentheses.
    pub(super) fn key(&self, value: &Written) -> String {
        // A number by itself would be the position of an output column.
        let is_bare_constant = value.text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
            || matches!(&*value.text, "true" | "false");
        if is_bare_constant || value.open.is_some() {
            let ty = if value.open.is_some() { Scalar::Text.into() } else { value.ty };
            return format!("{}::{ty}", value.text);
        }
        let is_enclosed = !self.pretty && !matches!(value.form, Form::Call | Form::Cast);
        if value.form == Form::Column || is_enclosed {
            value.text.clone()
        } else {
            format!("({})", value.text)
        }
    }

    pub(super) fn window(&self, spec: &Window, level: &Level<'_>, indent: usize) -> Result<String> {
        let mut parts: Vec<String> = spec.base.iter().map(Ident::to_string).collect();
        if !spec.partition_by.is_empty() {
            let key =
                |tree: &Tree| Ok(self.key(&self.settled(self.expression(tree, level, indent)?)?));
            parts.push(format!(
                "PARTITION BY {}",
                spec.partition_by.iter().map(key).collect::<Result<Vec<_>>>()?.join(", ")
            ));
        }
        if !spec.order_by.is_empty() {
            parts.push(format!("ORDER BY {}", self.order(&spec.order_by, level, indent)?));
        }
        if let Some(frame) = &spec.frame {
            let exclusion =
                frame.exclusion.map(|words| format!(" EXCLUDE {words}")).unwrap_or_default();
            let between = if frame.end.is_some() { "BETWEEN " } else { "" };
            let ty = self.distance_type(spec, level, indent)?;
            let end =
                frame.end.as_ref().map(|end| self.bound(end, ty, level, indent)).transpose()?;
            let end = end.map(|end| format!(" AND {end}")).unwrap_or_default();
            parts.push(format!(
                "{} {between}{}{end}{exclusion}",
                frame.units,
                self.bound(&frame.start, ty, level, indent)?
            ));
        }
        Ok(parts.join(" "))
    }

    /// What a constant without a type is read as in the frame of a window; unknown where the order
    /// is another window's.
    fn distance_type(&self, spec: &Window, level: &Level<'_>, indent: usize) -> Result<SqlType> {
        if spec.frame.as_ref().is_some_and(|frame| frame.units != FrameUnits::Range) {
            return Ok(Scalar::Int8.into());
        }
        let Some(first) = spec.order_by.first() else { return Ok(Scalar::Unknown.into()) };
        let ordered = self.expression(&first.value, level, indent)?.ty.scalar;
        Ok(match ordered {
            Scalar::Date
            | Scalar::Time
            | Scalar::Timetz
            | Scalar::Timestamp
            | Scalar::Timestamptz => Scalar::Interval,
            Scalar::Float4 => Scalar::Float8,
            other => other,
        }
        .into())
    }

    fn bound(
        &self,
        bound: &FrameBound,
        ty: SqlType,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let offset = |tree: &Tree| {
            Ok::<_, crate::error::BindError>(
                self.decided(self.expression(tree, level, indent)?, ty)?.text,
            )
        };
        Ok(match bound {
            FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
            FrameBound::Preceding(None) => "UNBOUNDED PRECEDING".to_owned(),
            FrameBound::Following(None) => "UNBOUNDED FOLLOWING".to_owned(),
            FrameBound::Preceding(Some(tree)) => format!("{} PRECEDING", offset(tree)?),
            FrameBound::Following(Some(tree)) => format!("{} FOLLOWING", offset(tree)?),
        })
    }
}

/// The call with each argument that is a string or NULL cast to text.
fn with_text_constants(call: &Call) -> Call {
    let mut call = call.clone();
    for Argument { value, .. } in &mut call.arguments {
        if value.is_null() || value.as_string().is_some() {
            *value = value.clone().cast(TypeName::built_in("text"));
        }
    }
    call
}

/// ` DESC NULLS LAST`: what is not the usual.
pub(super) fn direction_words(item: &SortItem) -> Result<&'static str> {
    Ok(match direction(item)? {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    })
}
