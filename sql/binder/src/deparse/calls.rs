//! Calls: functions, aggregates, windows, and what SQL writes in words.

use std::sync::Arc;

use common::types::{Scalar, SqlType};
use functions::resolve;
use functions::routines::{Routine, RoutineType};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, DuplicateTreatment, Expr as Tree, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments, ObjectName,
    OrderByExpr, Value, WindowFrameUnits, WindowSpec, WindowType,
};
use syntax::dialect::VARIADIC;
use syntax::ident::{ident_name, is_bare_function};
use syntax::rewrite::{EXCLUSION, ROW_VALUE};
use types::text::quoting::quote_ident;

use super::operators::{texts, unknown};
use super::terms::unwritten;
use super::{Form, Level, Writer, Written};
use crate::context::sort_keys::direction;
use crate::error::Result;
use crate::expr::call::{extensions_needed, function_name};
use crate::expr::literal::string;
use crate::expr::operators::spread_row;
use crate::expr::unnested;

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
        function: &Function,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        if let FunctionArguments::Subquery(query) = &function.args {
            let ty = self.binder.expression(tree, level.env)?.ty;
            return Ok(Written {
                has_columns: true,
                ..Written::new(
                    format!("ARRAY{}", self.subquery(query, level, indent)?),
                    ty,
                    Form::Subquery,
                )
            });
        }
        if let Some(entries) = spread_row(tree) {
            return self.row_constructor(&entries, level, indent);
        }
        let no_arguments = FunctionArgumentList {
            duplicate_treatment: None,
            args: Vec::new(),
            clauses: Vec::new(),
        };
        let list =
            if let FunctionArguments::List(list) = &function.args { list } else { &no_arguments };
        if let Some(call) = self.users_call(function, list, level, indent)? {
            return Ok(call);
        }
        if let Some(aggregate) = self.users_aggregate(&function.name)? {
            return self.aggregate_call(&aggregate, function, list, tree, level, indent);
        }
        let name = function_name(&function.name, self.settings)?;
        if matches!(function.args, FunctionArguments::None) && is_bare_function(&name) {
            let ty = self.binder.expression(tree, level.env)?.ty;
            return Ok(Written::new(name.to_ascii_uppercase(), ty, Form::Plain));
        }
        if let (
            [value, FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::Identifier(form)))],
            "normalize",
        ) = (&list.args[..], name.as_str())
            && form.quote_style.is_none()
            && function.name.0.len() == 1
        {
            let value =
                self.taken_as(self.argument(value, level, indent)?.1, Some(Scalar::Text.into()))?;
            return Ok(Written::new(
                format!("NORMALIZE({}, {})", value.text, form.value.to_uppercase()),
                Scalar::Text,
                Form::Call,
            )
            .of([&value]));
        }
        self.built_in_call(&name, function, list, tree, level, indent)
    }

    /// A call of a user-defined aggregate.
    fn aggregate_call(
        &self,
        aggregate: &Routine,
        function: &Function,
        list: &FunctionArgumentList,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let given = self.given(list, level, indent)?;
        let ty = self.binder.expression(tree, level.env)?.ty;
        let call = format!(
            "{}({})",
            self.routine_name(aggregate),
            self.inside_call(&given, list, level, indent)?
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
        function: &Function,
        list: &FunctionArgumentList,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let mut given = self.given(list, level, indent)?;
        if name == ROW_VALUE {
            return given.values.pop().ok_or_else(|| unwritten(tree));
        }
        if let Some(written) = self.conditional(name, &given.values)? {
            return Ok(written);
        }
        let within = function
            .within_group
            .iter()
            .map(|item| self.expression(&item.expr, level, indent))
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
            "normalize" | "current_timestamp" | "current_time" | "localtime" | "localtimestamp"
                if function.name.0.len() == 1 =>
            {
                name.to_ascii_uppercase()
            }
            _ if name.starts_with("partita.") => name.to_owned(),
            _ if name.starts_with("_pg_") => format!("information_schema.{name}"),
            _ => self.extension_name(extensions_needed(name), quote_ident(name)),
        };
        let text = format!(
            "{shown}({}){}",
            self.inside_call(&given, list, level, indent)?,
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
        call: &Function,
        level: &Level<'_>,
    ) -> Result<(Vec<Written>, SqlType)> {
        let type_of = |call: Function| {
            self.binder.expression(&Tree::Function(call), level.env).ok().map(|bound| bound.ty)
        };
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
        list: &FunctionArgumentList,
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
        if is_star(list) {
            text.push('*');
        }
        if matches!(list.duplicate_treatment, Some(DuplicateTreatment::Distinct)) {
            text.insert_str(0, "DISTINCT ");
        }
        for clause in &list.clauses {
            if let FunctionArgumentClause::OrderBy(items) = clause {
                text.push_str(&format!(" ORDER BY {}", self.order(items, level, indent)?));
            }
        }
        Ok(text)
    }

    /// WITHIN GROUP, FILTER and OVER.
    fn after_call(&self, function: &Function, level: &Level<'_>, indent: usize) -> Result<String> {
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
            Some(WindowType::NamedWindow(name)) => {
                text.push_str(&format!(" OVER {}", quote_ident(&ident_name(name))))
            }
            Some(WindowType::WindowSpec(spec)) => {
                text.push_str(&format!(" OVER ({})", self.window(spec, level, indent)?))
            }
            None => {}
        }
        Ok(text)
    }

    fn given(
        &self,
        list: &FunctionArgumentList,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Given> {
        let args = if is_star(list) { &[][..] } else { &list.args[..] };
        let (names, values) =
            args.iter().map(|arg| self.argument(arg, level, indent)).collect::<Result<_>>()?;
        let variadic = args.last().is_some_and(|last| match last {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree))
            | FunctionArg::ExprNamed { name: tree, .. } => is_variadic(tree),
            _ => false,
        });
        Ok(Given { values, names, variadic })
    }

    /// An argument, with its name if it is given by name.
    fn argument(
        &self,
        arg: &FunctionArg,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<(Option<String>, Written)> {
        let name_of = |tree: &Tree| {
            if let Tree::Identifier(name) = without_variadic(tree) {
                Some(ident_name(name))
            } else {
                None
            }
        };
        let (name, tree) = match arg {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                return Ok((None, self.row_of(name, level, indent)?));
            }
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::BinaryOp {
                left,
                op: BinaryOperator::Assignment,
                right,
            })) => (name_of(left), right.as_ref()),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => (None, without_variadic(tree)),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(tree), .. } => {
                (Some(ident_name(name)), tree)
            }
            FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(tree), .. } => {
                (name_of(name), tree)
            }
            other => return Err(unknown(&other.to_string())),
        };
        Ok((name, self.expression(tree, level, indent)?))
    }

    /// The user-defined aggregate that a definition names.
    fn users_aggregate(&self, name: &ObjectName) -> Result<Option<Arc<Routine>>> {
        Ok(self.binder.routines(name)?.into_iter().find(|routine| routine.is_aggregate))
    }

    /// A call of a user-defined function.
    fn users_call(
        &self,
        function: &Function,
        list: &FunctionArgumentList,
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
        let mut given = self.given(list, level, indent)?;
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
            self.inside_call(&given, list, level, indent)?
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
        items: &[OrderByExpr],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let item = |item: &OrderByExpr| {
            let value = self.settled(self.expression(&item.expr, level, indent)?)?;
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

    pub(super) fn window(
        &self,
        spec: &WindowSpec,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let mut parts = Vec::new();
        let named = spec.window_name.as_ref().map(|name| name.value.clone());
        let (exclusion, base) = match named
            .as_deref()
            .and_then(|name| name.strip_prefix(EXCLUSION)?.split_once(EXCLUSION))
        {
            Some((words, base)) => {
                (Some(words.to_uppercase()), Some(base.to_owned()).filter(|base| !base.is_empty()))
            }
            None => (None, spec.window_name.as_ref().map(ident_name)),
        };
        parts.extend(base.map(|name| quote_ident(&name)));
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
        if let Some(frame) = &spec.window_frame {
            let exclusion = exclusion.map(|words| format!(" EXCLUDE {words}")).unwrap_or_default();
            let between = if frame.end_bound.is_some() { "BETWEEN " } else { "" };
            let ty = self.distance_type(spec, level, indent)?;
            let end = frame
                .end_bound
                .as_ref()
                .map(|end| self.bound(end, ty, level, indent))
                .transpose()?;
            let end = end.map(|end| format!(" AND {end}")).unwrap_or_default();
            parts.push(format!(
                "{} {between}{}{end}{exclusion}",
                frame.units,
                self.bound(&frame.start_bound, ty, level, indent)?
            ));
        }
        Ok(parts.join(" "))
    }

    /// What a constant without a type is read as in the frame of a window; unknown where the order
    /// is another window's.
    fn distance_type(
        &self,
        spec: &WindowSpec,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<SqlType> {
        if spec.window_frame.as_ref().is_some_and(|frame| frame.units != WindowFrameUnits::Range) {
            return Ok(Scalar::Int8.into());
        }
        let Some(first) = spec.order_by.first() else { return Ok(Scalar::Unknown.into()) };
        let ordered = self.expression(&first.expr, level, indent)?.ty.scalar;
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
        bound: &sqlparser::ast::WindowFrameBound,
        ty: SqlType,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        use sqlparser::ast::WindowFrameBound as Bound;
        let offset = |tree: &Tree| {
            Ok::<_, crate::error::BindError>(
                self.decided(self.expression(tree, level, indent)?, ty)?.text,
            )
        };
        Ok(match bound {
            Bound::CurrentRow => "CURRENT ROW".to_owned(),
            Bound::Preceding(None) => "UNBOUNDED PRECEDING".to_owned(),
            Bound::Following(None) => "UNBOUNDED FOLLOWING".to_owned(),
            Bound::Preceding(Some(tree)) => format!("{} PRECEDING", offset(tree)?),
            Bound::Following(Some(tree)) => format!("{} FOLLOWING", offset(tree)?),
        })
    }
}

fn is_star(list: &FunctionArgumentList) -> bool {
    matches!(list.args.as_slice(), [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)])
}

fn is_variadic(tree: &Tree) -> bool {
    matches!(tree, Tree::Prefixed { prefix, .. } if prefix.value == VARIADIC)
}

fn without_variadic(tree: &Tree) -> &Tree {
    match tree {
        Tree::Prefixed { value, .. } if is_variadic(tree) => value,
        other => other,
    }
}

/// The call with each argument that is a string or NULL cast to text.
fn with_text_constants(call: &Function) -> Function {
    let mut call = call.clone();
    let FunctionArguments::List(list) = &mut call.args else { return call };
    for arg in &mut list.args {
        let (FunctionArg::Unnamed(given)
        | FunctionArg::Named { arg: given, .. }
        | FunctionArg::ExprNamed { arg: given, .. }) = arg;
        if let FunctionArgExpr::Expr(tree) = given
            && matches!(unnested(tree), Tree::Value(value)
                if value.value == Value::Null || string(&value.value).is_some())
        {
            *tree = Tree::Cast {
                kind: CastKind::DoubleColon,
                expr: Box::new(tree.clone()),
                data_type: DataType::Text,
                format: None,
            };
        }
    }
    call
}

/// ` DESC NULLS LAST`: what is not the usual.
pub(super) fn direction_words(item: &OrderByExpr) -> Result<&'static str> {
    Ok(match direction(item)? {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    })
}
