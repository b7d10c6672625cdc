//! RAISE, ASSERT, GET DIAGNOSTICS.

use common::sqlstate::SqlState;

use super::{Parsed, Parser};
use crate::conditions;
use crate::tokens::{Kind, string_value};
use crate::tree::{Diagnostic, Fragment, Level, Raise, RaiseOption, Raised, StatementKind};

const LEVELS: [(&str, Level); 6] = [
    ("exception", Level::Exception),
    ("warning", Level::Warning),
    ("notice", Level::Notice),
    ("info", Level::Info),
    ("log", Level::Log),
    ("debug", Level::Debug),
];

const OPTIONS: [RaiseOption; 9] = [
    RaiseOption::Message,
    RaiseOption::Detail,
    RaiseOption::Hint,
    RaiseOption::Errcode,
    RaiseOption::Column,
    RaiseOption::Constraint,
    RaiseOption::Datatype,
    RaiseOption::Table,
    RaiseOption::Schema,
];

const CURRENT: [(&str, Diagnostic); 2] =
    [("row_count", Diagnostic::RowCount), ("pg_context", Diagnostic::Context)];

const STACKED: [(&str, Diagnostic); 10] = [
    ("returned_sqlstate", Diagnostic::ReturnedSqlstate),
    ("message_text", Diagnostic::MessageText),
    ("pg_exception_detail", Diagnostic::Detail),
    ("pg_exception_hint", Diagnostic::Hint),
    ("pg_exception_context", Diagnostic::ExceptionContext),
    ("column_name", Diagnostic::ColumnName),
    ("constraint_name", Diagnostic::ConstraintName),
    ("pg_datatype_name", Diagnostic::DatatypeName),
    ("table_name", Diagnostic::TableName),
    ("schema_name", Diagnostic::SchemaName),
];

impl Parser<'_> {
    pub(super) fn raise(&mut self) -> Parsed<StatementKind> {
        let named = LEVELS.iter().find(|(name, _)| self.next_is(name)).map(|(_, level)| *level);
        self.at += usize::from(named.is_some());
        let level = named.unwrap_or(Level::Exception);
        let token = self.peek();
        let mut what = Raised::Nothing;
        if token.kind == Kind::Text {
            self.at += 1;
            let format = string_value(self.text_of(token));
            let mut arguments = Vec::new();
            let mut end = usize::from(!self.next_is("using"));
            if self.accepts(",") {
                (arguments, end) = self.expressions_until(&["using", ";"])?;
            } else if !self.accepts("using") {
                self.expect(";")?;
            }
            check_placeholders(&format, arguments.len())?;
            let options = if end == 0 { self.raise_options()? } else { Vec::new() };
            return Ok(StatementKind::Raise(Raise {
                level,
                what: Raised::Message { format, arguments },
                options,
            }));
        }
        if !self.next_is(";") && !self.next_is("using") {
            let name = self.name()?;
            let code = if name == "sqlstate" {
                Some(self.sqlstate()?)
            } else {
                conditions::named(&name).next()
            };
            let unknown = || {
                let message = format!("unrecognized exception condition \"{name}\"");
                self.error(token, SqlState::UNDEFINED_OBJECT, message)
            };
            let code = code.ok_or_else(unknown)?;
            what =
                Raised::Condition(code, if name == "sqlstate" { code.to_string() } else { name });
        }
        let options = if self.accepts("using") { self.raise_options()? } else { Vec::new() };
        if options.is_empty() {
            self.expect(";")?;
        }
        Ok(StatementKind::Raise(Raise { level, what, options }))
    }

    fn raise_options(&mut self) -> Parsed<Vec<(RaiseOption, Fragment)>> {
        let mut options = Vec::new();
        loop {
            let option = OPTIONS.iter().find(|option| self.next_is(option.name()));
            let option =
                *option.ok_or_else(|| self.wrong("unrecognized RAISE statement option"))?;
            self.at += 1;
            if !self.accepts("=") && !self.accepts(":=") {
                return Err(self.wrong("syntax error, expected \"=\""));
            }
            let (value, end) = self.expression_until(&[",", ";"])?;
            options.push((option, value));
            if end == 1 {
                return Ok(options);
            }
        }
    }

    pub(super) fn assert(&mut self) -> Parsed<StatementKind> {
        let (condition, end) = self.expression_until(&[",", ";"])?;
        let message = if end == 0 { Some(self.expression_until(&[";"])?.0) } else { None };
        Ok(StatementKind::Assert { condition, message })
    }

    pub(super) fn diagnostics(&mut self) -> Parsed<StatementKind> {
        let is_stacked = self.accepts("stacked");
        if !is_stacked {
            self.accepts("current");
        }
        self.expect("diagnostics")?;
        let mut items = Vec::new();
        loop {
            let target = self.target(true)?;
            if !self.accepts("=") {
                self.expect(":=")?;
            }
            let token = self.peek();
            let known = |items: &[(&str, Diagnostic)]| {
                items.iter().find(|(name, _)| self.next_is(name)).map(|(_, item)| *item)
            };
            let item = match (known(&CURRENT), known(&STACKED), is_stacked) {
                (Some(item), _, false) | (_, Some(item), true) => item,
                (None, None, _) => return Err(self.wrong("unrecognized GET DIAGNOSTICS item")),
                _ => {
                    let kind = if is_stacked {
                        "GET STACKED DIAGNOSTICS"
                    } else {
                        "GET CURRENT DIAGNOSTICS"
                    };
                    let message = format!(
                        "diagnostics item {} is not allowed in {kind}",
                        self.text_of(token).to_uppercase()
                    );
                    return Err(self.error(token, SqlState::SYNTAX_ERROR, message));
                }
            };
            self.at += 1;
            items.push((target, item));
            if !self.accepts(",") {
                break;
            }
        }
        self.expect(";")?;
        Ok(StatementKind::Diagnostics { is_stacked, items })
    }
}

/// As many arguments as there are placeholders for them.
fn check_placeholders(format: &str, arguments: usize) -> Parsed<()> {
    let positions = format.replace("%%", "").matches('%').count();
    let what = match positions.cmp(&arguments) {
        std::cmp::Ordering::Equal => return Ok(()),
        std::cmp::Ordering::Less => "many",
        std::cmp::Ordering::Greater => "few",
    };
    Err(common::error::Report::new(
        SqlState::SYNTAX_ERROR,
        format!("too {what} parameters specified for RAISE"),
    ))
}
