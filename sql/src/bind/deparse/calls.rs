//! Calls: functions, aggregates, windows, and what SQL writes in words.

use common::types::{Scalar, SqlType};
use functions::resolve;
use functions::routines::{Routine, RoutineType};
use sqlparser::ast::{
    DateTimeField, DuplicateTreatment, Expr as Tree, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList,
    FunctionArguments, OrderByExpr, TrimWhereField, WindowSpec, WindowType,
};
use types::quoting::quote_ident;

use super::operators::{texts, unknown};
use super::terms::unwritten;
use super::{Form, Level, Writer, Written};
use crate::bind::call::function_name;
use crate::bind::expression::is_bare_function;
use crate::bind::query::direction;
use crate::bind::scope::folded;
use crate::dialect::VARIADIC;
use crate::error::Result;
use crate::rewrites::EXCLUSION;

impl Writer<'_, '_> {
    /// A call of one of the server's own functions.
    pub(super) fn call(&self, name: &str, args: Vec<Written>) -> Result<Written> {
        let (args, result) = self.arguments(name, args, false)?;
        Ok(Written::new(format!("{}({})", quote_ident(name), texts(&args)), result, Form::Call).of(&args))
    }

    /// The arguments, cast to what the function takes, and the type of its result.
    fn arguments(&self, name: &str, args: Vec<Written>, variadic: bool) -> Result<(Vec<Written>, SqlType)> {
        let types: Vec<SqlType> = args.iter().map(|arg| arg.ty).collect();
        let signature = resolve::call_signature(&self.binder.cx(), name, &types, variadic).ok_or_else(|| unknown(name))?;
        let args = args.into_iter().zip(signature.args).map(|(arg, ty)| self.taken_as(arg, ty)).collect::<Result<_>>()?;
        Ok((args, signature.result))
    }

    pub(super) fn function(&self, function: &Function, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        if let FunctionArguments::Subquery(query) = &function.args {
            let ty = self.binder.expression(tree, level.env)?.ty;
            return Ok(Written {
                has_columns: true,
                ..Written::new(format!("ARRAY{}", self.subquery(query, level, indent)?), ty, Form::Subquery)
            });
        }
        let no_arguments = FunctionArgumentList { duplicate_treatment: None, args: Vec::new(), clauses: Vec::new() };
        let list = if let FunctionArguments::List(list) = &function.args { list } else { &no_arguments };
        if let Some(call) = self.users_call(function, list, level, indent)? {
            return Ok(call);
        }
        let name = function_name(&function.name)?;
        if matches!(function.args, FunctionArguments::None) && is_bare_function(&name) {
            let ty = self.binder.expression(tree, level.env)?.ty;
            return Ok(Written::new(name.to_ascii_uppercase(), ty, Form::Plain));
        }
        let is_star = matches!(list.args.as_slice(), [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
        let (args, variadic) = if is_star { (Vec::new(), false) } else { self.given(list, level, indent)? };
        if let Some(written) = self.conditional(&name, &args)? {
            return Ok(written);
        }
        let within = function.within_group.iter().map(|item| self.expression(&item.expr, level, indent)).collect::<Result<Vec<_>>>()?;
        let direct = args.len();
        let all: Vec<Written> = args.into_iter().chain(within).collect();
        let (mut args, result) = match self.arguments(&name, all.clone(), variadic) {
            Ok(known) => known,
            // Windows, sets, and what looks at the types of all its arguments.
            Err(_) => {
                let open = match name.as_str() {
                    "json_to_record" | "json_to_recordset" => Scalar::Json,
                    "jsonb_to_record" | "jsonb_to_recordset" => Scalar::Jsonb,
                    _ => Scalar::Text,
                };
                let args = all.into_iter().map(|arg| self.decided(arg, open.into())).collect::<Result<_>>()?;
                // What gives records stands in FROM alone.
                (args, self.binder.expression(tree, level.env).map_or(Scalar::Record.into(), |bound| bound.ty))
            }
        };
        let ordered = args.split_off(direct.min(args.len()));
        let mut text = if is_star { "*".to_owned() } else { texts(&args) };
        if variadic && let Some(last) = args.last() {
            text.insert_str(text.len() - last.text.len(), "VARIADIC ");
        }
        if matches!(list.duplicate_treatment, Some(DuplicateTreatment::Distinct)) {
            text.insert_str(0, "DISTINCT ");
        }
        for clause in &list.clauses {
            if let FunctionArgumentClause::OrderBy(items) = clause {
                text.push_str(&format!(" ORDER BY {}", self.order(items, level, indent)?));
            }
        }
        let mut text = match name.as_str() {
            "grouping" => format!("GROUPING({text})"),
            "normalize" | "current_timestamp" | "current_time" | "localtime" | "localtimestamp" if function.name.0.len() == 1 => {
                format!("{}({text})", name.to_ascii_uppercase())
            }
            _ => format!("{}({text})", quote_ident(&name)),
        };
        if !function.within_group.is_empty() {
            text.push_str(&format!(" WITHIN GROUP (ORDER BY {})", self.order(&function.within_group, level, indent)?));
        }
        if let Some(filter) = &function.filter {
            text.push_str(&format!(" FILTER (WHERE {})", self.expression(filter, level, indent)?.text));
        }
        match &function.over {
            Some(WindowType::NamedWindow(name)) => text.push_str(&format!(" OVER {}", quote_ident(&folded(name)))),
            Some(WindowType::WindowSpec(spec)) => text.push_str(&format!(" OVER ({})", self.window(spec, level, indent)?)),
            None => {}
        }
        let has_columns = function.over.is_some() || resolve::is_aggregate(&name);
        Ok(Written { has_columns, ..Written::new(text, result, Form::Call) }.of(args.iter().chain(&ordered)))
    }

    /// The arguments as they are given; whether the last one has VARIADIC before it.
    fn given(&self, list: &FunctionArgumentList, level: &Level<'_>, indent: usize) -> Result<(Vec<Written>, bool)> {
        let mut variadic = false;
        let mut args = Vec::with_capacity(list.args.len());
        for arg in &list.args {
            let tree = match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::Prefixed { prefix, value })) if prefix.value == VARIADIC => {
                    variadic = true;
                    value
                }
                FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => tree,
                other => return Err(unknown(&other.to_string())),
            };
            args.push(self.expression(tree, level, indent)?);
        }
        Ok((args, variadic))
    }

    /// A call of a function that a user made.
    fn users_call(&self, function: &Function, list: &FunctionArgumentList, level: &Level<'_>, indent: usize) -> Result<Option<Written>> {
        let routines = self.binder.routines(&function.name)?;
        if routines.is_empty() || routines.iter().any(|routine| routine.is_aggregate) {
            return Ok(None);
        }
        let given = self.binder.given_arguments(function, level.env)?;
        let Some(call) = self.binder.routine_call(&routines, &function.name, &given, None)? else { return Ok(None) };
        let (args, _) = self.given(list, level, indent)?;
        let mut taken = Vec::with_capacity(args.len());
        for (at, arg) in args.into_iter().enumerate() {
            let ty = match call.routine.parameters.get(at).map(|parameter| &parameter.ty) {
                Some(RoutineType::Value(ty)) if !call.routine.is_variadic => Some(*ty),
                _ => None,
            };
            taken.push(match ty {
                Some(_) => self.taken_as(arg, ty)?,
                None => self.settled(arg)?,
            });
        }
        let name = self.routine_name(&call.routine);
        Ok(Some(Written::new(format!("{name}({})", texts(&taken)), call.value.ty, Form::Call).of(&taken)))
    }

    /// The name of a function that a user made, with its schema where the bare name means another one or none.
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
            "row" => {
                let entries = args.iter().map(|arg| self.settled(arg.clone())).collect::<Result<Vec<_>>>()?;
                return Ok(Some(Written::new(format!("ROW({})", texts(&entries)), Scalar::Record, Form::Plain).of(&entries)));
            }
            _ => return Ok(None),
        };
        let (targets, ty) = if let ("nullif", [left, right]) = (name, args) {
            let signature = resolve::operator_signature(&self.binder.cx(), "=", &[left.ty, right.ty]).ok_or_else(|| unknown("="))?;
            (signature.args, left.ty)
        } else {
            let ty = self.common_type(args.iter().map(|arg| arg.ty)).ok_or_else(|| unknown(name))?;
            (vec![Some(ty); args.len()], ty)
        };
        let args = args.iter().cloned().zip(targets).map(|(arg, ty)| self.taken_as(arg, ty)).collect::<Result<Vec<_>>>()?;
        Ok(Some(Written::new(format!("{shown}({})", texts(&args)), ty, Form::Choice).of(&args)))
    }

    /// Items of an ORDER BY in a call or a window.
    pub(super) fn order(&self, items: &[OrderByExpr], level: &Level<'_>, indent: usize) -> Result<String> {
        let item = |item: &OrderByExpr| {
            let value = self.settled(self.expression(&item.expr, level, indent)?)?;
            Ok(format!("{}{}", self.key(&value), direction_words(item)?))
        };
        Ok(items.iter().map(item).collect::<Result<Vec<_>>>()?.join(", "))
    }

    /// What rows are sorted or grouped by: a column as it is, anything else in parentheses.
    pub(super) fn key(&self, value: &Written) -> String {
        let is_enclosed = !self.pretty && !matches!(value.form, Form::Call | Form::Cast);
        if value.form == Form::Column || is_enclosed { value.text.clone() } else { format!("({})", value.text) }
    }

    pub(super) fn window(&self, spec: &WindowSpec, level: &Level<'_>, indent: usize) -> Result<String> {
        let mut parts = Vec::new();
        let named = spec.window_name.as_ref().map(|name| name.value.clone());
        let (exclusion, base) = match named.as_deref().and_then(|name| name.strip_prefix(EXCLUSION)?.split_once(EXCLUSION)) {
            Some((words, base)) => (Some(words.to_uppercase()), Some(base.to_owned()).filter(|base| !base.is_empty())),
            None => (None, spec.window_name.as_ref().map(folded)),
        };
        parts.extend(base.map(|name| quote_ident(&name)));
        if !spec.partition_by.is_empty() {
            let key = |tree: &Tree| Ok(self.key(&self.settled(self.expression(tree, level, indent)?)?));
            parts.push(format!("PARTITION BY {}", spec.partition_by.iter().map(key).collect::<Result<Vec<_>>>()?.join(", ")));
        }
        if !spec.order_by.is_empty() {
            parts.push(format!("ORDER BY {}", self.order(&spec.order_by, level, indent)?));
        }
        if let Some(frame) = &spec.window_frame {
            let exclusion = exclusion.map(|words| format!(" EXCLUDE {words}")).unwrap_or_default();
            let between = if frame.end_bound.is_some() { "BETWEEN " } else { "" };
            let end = frame.end_bound.as_ref().map(|end| self.bound(end, level, indent)).transpose()?;
            let end = end.map(|end| format!(" AND {end}")).unwrap_or_default();
            parts.push(format!("{} {between}{}{end}{exclusion}", frame.units, self.bound(&frame.start_bound, level, indent)?));
        }
        Ok(parts.join(" "))
    }

    fn bound(&self, bound: &sqlparser::ast::WindowFrameBound, level: &Level<'_>, indent: usize) -> Result<String> {
        use sqlparser::ast::WindowFrameBound as Bound;
        let offset = |tree: &Tree| Ok::<_, crate::error::BindError>(self.settled(self.expression(tree, level, indent)?)?.text);
        Ok(match bound {
            Bound::CurrentRow => "CURRENT ROW".to_owned(),
            Bound::Preceding(None) => "UNBOUNDED PRECEDING".to_owned(),
            Bound::Following(None) => "UNBOUNDED FOLLOWING".to_owned(),
            Bound::Preceding(Some(tree)) => format!("{} PRECEDING", offset(tree)?),
            Bound::Following(Some(tree)) => format!("{} FOLLOWING", offset(tree)?),
        })
    }

    /// EXTRACT, POSITION, SUBSTRING, TRIM, OVERLAY, AT TIME ZONE, …
    pub(super) fn special_call(&self, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        let (name, given): (&str, Vec<&Tree>) = match tree {
            Tree::Extract { expr, .. } => ("extract", vec![expr]),
            Tree::Position { expr, r#in } => ("position", vec![r#in, expr]),
            Tree::Substring { expr, substring_from, substring_for, .. } => {
                let args = std::iter::once(expr).chain(substring_from).chain(substring_for).map(AsRef::as_ref).collect();
                ("substring", args)
            }
            Tree::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    Some(TrimWhereField::Both) | None => "btrim",
                };
                let characters = trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                (name, std::iter::once(expr.as_ref()).chain(characters).collect())
            }
            Tree::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let args = [expr, overlay_what, overlay_from].into_iter().chain(overlay_for).map(AsRef::as_ref).collect();
                ("overlay", args)
            }
            Tree::AtTimeZone { timestamp, time_zone } => ("timezone", vec![time_zone, timestamp]),
            Tree::IsNormalized { expr, .. } => ("is_normalized", vec![expr]),
            other => return Err(unwritten(other)),
        };
        let mut given = given.into_iter().map(part).collect::<Result<Vec<_>>>()?;
        match tree {
            Tree::Extract { .. } => given.insert(0, Written::new("", Scalar::Text, Form::Plain)),
            Tree::IsNormalized { .. } => given.push(Written::new("", Scalar::Text, Form::Plain)),
            _ => {}
        }
        let (args, result) = self.arguments(name, given, false)?;
        let text = |at: usize| args[at].text.as_str();
        let text = match tree {
            Tree::Extract { field, .. } => {
                let field = match field {
                    DateTimeField::Custom(name) => name.value.clone(),
                    field => field.to_string().to_lowercase(),
                };
                format!("EXTRACT({field} FROM {})", text(1))
            }
            Tree::Position { .. } => format!("POSITION(({}) IN ({}))", text(1), text(0)),
            // A pattern is an argument like others.
            Tree::Substring { special: false, .. } if args.get(1).is_some_and(|from| from.ty != Scalar::Text.into()) => {
                let length = args.get(2).map(|length| format!(" FOR {}", length.text)).unwrap_or_default();
                format!("SUBSTRING({} FROM {}{length})", text(0), text(1))
            }
            Tree::Trim { trim_what, trim_where, .. } => {
                let side = trim_where.map_or("BOTH".to_owned(), |side| side.to_string());
                let what = if trim_what.is_some() { format!(" {}", text(1)) } else { String::new() };
                format!("TRIM({side}{what} FROM {})", text(0))
            }
            Tree::Overlay { .. } => {
                let length = args.get(3).map(|length| format!(" FOR {}", length.text)).unwrap_or_default();
                format!("OVERLAY({} PLACING {} FROM {}{length})", text(0), text(1), text(2))
            }
            Tree::AtTimeZone { .. } => format!("({} AT TIME ZONE {})", self.operand(&args[1]), self.operand(&args[0])),
            Tree::IsNormalized { form, .. } => {
                let form = form.map(|form| format!("{form} ")).unwrap_or_default();
                format!("({} IS {form}NORMALIZED)", text(0))
            }
            _ => format!("{}({})", quote_ident(name), texts(&args)),
        };
        Ok(Written::new(text, result, Form::Call).of(&args))
    }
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
