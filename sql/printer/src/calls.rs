//! Functions, aggregates and windows.

use tree::{Aggregate, Call, Expr, Frame, FrameBound, Function, Kind, Over, SortItem, Window};
use types::text::quoting::quote_ident;

use crate::names::is_choice;
use crate::writer::{Form, Level, Printer, Written, clause, listed, only_if, parenthesized};

impl Printer<'_> {
    pub(crate) fn function(&self, call: &Call, level: Level<'_>) -> Written {
        self.call(call, ["", ""], level)
    }

    /// A call with what an aggregate has before and after its arguments.
    fn call(&self, call: &Call, [before, after]: [&str; 2], level: Level<'_>) -> Written {
        let (arguments, count) = (&call.arguments, call.arguments.len());
        let name = match &call.function {
            Function::BuiltIn(name) => self.built_in_name(name, count),
            Function::User(function) => self.routine_name(function.oid),
            Function::Keyword(name) => {
                return Form::Plain.of(name.to_ascii_uppercase()
                    + &parenthesized(count > 0, self.list(arguments, level)));
            }
            Function::Special(special) => return self.special(*special, arguments, level),
            Function::Json(function, clauses) => {
                return Form::Call.of(self.json_call(*function, arguments, after, clauses, level));
            }
        };
        let is_choice = call.built_in_name().is_some_and(is_choice);
        let argument = |(at, value): (usize, &Expr)| {
            let variadic = only_if(call.is_variadic && at + 1 == count, "VARIADIC ");
            let passed = || self.passed(value, self.argument_type(&call.function, at), level).text;
            match ((at + call.names.len()).checked_sub(count), &value.kind) {
                (Some(at), _) => {
                    format!("{variadic}{} => {}", quote_ident(&call.names[at]), passed())
                }
                // Here a row needs no cast to stay one value.
                (None, Kind::WholeRow(item)) if !is_choice => self.star(*item),
                (None, _) => format!("{variadic}{}", passed()),
            }
        };
        let text = format!(
            "{name}({before}{}{after})",
            listed(arguments.iter().enumerate().map(argument))
        );
        if is_choice { Form::Choice } else { Form::Call }.of(text)
    }

    pub(crate) fn aggregate(&self, it: &Aggregate, level: Level<'_>) -> Written {
        let order = clause(" ORDER BY ", it.order_by.iter().map(|key| self.sort_item(key, level)));
        let before = if it.is_star { "*" } else { only_if(it.is_distinct, "DISTINCT ") };
        let mut text =
            self.call(&it.call, [before, only_if(!it.is_within_group, &order)], level).text;
        if it.is_within_group {
            text += &format!(" WITHIN GROUP ({})", order.trim_start());
        }
        if let Some(filter) = &it.filter {
            text += &format!(" FILTER (WHERE {})", self.text(filter, level));
        }
        let over = it.over.as_ref().and_then(|over| match over {
            Over::Named(at) => Some(quote_ident(&level.select?.windows[*at].0)),
            Over::Window(window) => Some(self.window(window, level)),
        });
        Form::Call.of(text + &clause(" OVER ", over))
    }

    fn sort_item(&self, item: &SortItem, level: Level<'_>) -> String {
        self.key(&item.value, level) + &direction_of(item)
    }

    /// What rows are sorted or grouped by: a column as it is, anything else in parentheses.
    pub(crate) fn key(&self, value: &Expr, level: Level<'_>) -> String {
        // An output column would hide the name of an argument.
        if let Kind::Argument(at) = value.kind {
            return self.argument_number(at);
        }
        let Written { text, form } = self.expression(value, level);
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        match form {
            Form::Column => text,
            // A number by itself would be the position of an output column.
            _ if is_number || matches!(&*text, "true" | "false") => format!("{text}::{}", value.ty),
            _ => parenthesized(self.pretty || matches!(form, Form::Call | Form::Cast), text),
        }
    }

    /// A window in parentheses, without what it takes from another.
    pub(crate) fn window(&self, window: &Window, level: Level<'_>) -> String {
        let base = window.base.zip(level.select).map(|(at, select)| &select.windows[at]);
        let (keys, order) =
            base.map_or((0, 0), |(_, it)| (it.partition_by.len(), it.order_by.len()));
        let parts = [
            clause(" ", base.map(|(name, _)| quote_ident(name))),
            clause(
                " PARTITION BY ",
                window.partition_by[keys..].iter().map(|it| self.key(it, level)),
            ),
            clause(
                " ORDER BY ",
                window.order_by[order..].iter().map(|it| self.sort_item(it, level)),
            ),
            clause(" ", window.frame.iter().map(|frame| self.frame(frame, level))),
        ];
        format!("({})", parts.concat().trim_start())
    }

    fn frame(&self, Frame { units, start, end, exclusion }: &Frame, level: Level<'_>) -> String {
        let bound = |bound: &FrameBound| {
            let offset =
                bound.offset().map_or_else(|| "UNBOUNDED".to_owned(), |it| self.text(it, level));
            match bound {
                FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
                FrameBound::Preceding(_) => offset + " PRECEDING",
                FrameBound::Following(_) => offset + " FOLLOWING",
            }
        };
        let (between, exclusion) = (
            only_if(end.is_some(), "BETWEEN "),
            clause(" EXCLUDE ", exclusion.map(|it| it.to_string())),
        );
        format!(
            "{units} {between}{}{}{exclusion}",
            bound(start),
            clause(" AND ", end.iter().map(bound))
        )
    }
}

/// ` DESC NULLS LAST`: what is not the usual.
pub(crate) fn direction_of(item: &SortItem) -> String {
    let order = match (item.by_code_points, item.descending) {
        (false, descending) => only_if(descending, " DESC"),
        (true, false) => " USING ~<~",
        (true, true) => " USING ~>~",
    };
    let nulls = if item.nulls_first { " NULLS FIRST" } else { " NULLS LAST" };
    format!("{order}{}", only_if(item.by_code_points || item.nulls_first != item.descending, nulls))
}
