//! RAISE and ASSERT.

use common::datum::Datum;
use common::error::{Report, Routine, Severity};
use common::sqlstate::SqlState;
use common::types::Scalar;
use plpgsql::conditions;
use plpgsql::tree::{Fragment, Level, Raise, RaiseOption, Raised};
use schema::settings;
use types::size;
use types::system::object_names;
use types::value::text_output;

use crate::interpreter::Interpreter;

/// Notices that wait for the end of a statement.
const NOTICES_MAX: usize = 100_000;
/// A longer message needs room for the copies that are made of it on its way to the client.
const LONG_MESSAGE_BYTES: usize = 1 << 20;
const MESSAGE_COPIES: usize = 8;

impl Interpreter<'_> {
    pub(super) async fn raise(&mut self, raise: &Raise) -> Result<(), Report> {
        if matches!(raise.what, Raised::Nothing) && raise.options.is_empty() {
            self.is_located = self.handled.last().is_some();
            return Err(self.handled.last().cloned().unwrap_or_else(|| {
                let message =
                    "RAISE without parameters cannot be used outside an exception handler";
                Report::new(SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER, message)
            }));
        }
        // What the condition is called is the message if there is no other.
        let (mut code, mut message, mut name) = match &raise.what {
            Raised::Nothing => (None, None, None),
            Raised::Message { format, arguments } => {
                (None, Some(self.formatted(format, arguments).await?), None)
            }
            Raised::Condition(code, name) => (Some(*code), None, Some(name.clone())),
        };
        let mut report = Report::new(SqlState::RAISE_EXCEPTION, "")
            .with(|fields| fields.routine = Some(Routine::Raise));
        let mut seen = Vec::new();
        for (option, value) in &raise.options {
            let given_before = match option {
                RaiseOption::Message => message.is_some(),
                RaiseOption::Errcode => code.is_some(),
                _ => false,
            };
            if given_before || seen.contains(option) {
                let text = format!("RAISE option already specified: {}", option.name());
                return Err(Report::new(SqlState::SYNTAX_ERROR, text));
            }
            seen.push(*option);
            let Datum::Text(text) = self.value(value, Scalar::Text.into()).await? else {
                return Err(Report::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                ));
            };
            match option {
                RaiseOption::Errcode => {
                    let unknown = || {
                        Report::new(
                            SqlState::UNDEFINED_OBJECT,
                            format!("unrecognized exception condition \"{text}\""),
                        )
                    };
                    code = Some(conditions::code(&text).ok_or_else(unknown)?);
                    name = Some(text);
                }
                RaiseOption::Message => message = Some(text),
                RaiseOption::Detail => report.detail = Some(text),
                RaiseOption::Hint => report.hint = Some(text),
                RaiseOption::Column => report.column = Some(text),
                RaiseOption::Constraint => report.constraint = Some(text),
                RaiseOption::Datatype => report.data_type = Some(text),
                RaiseOption::Table => report.table = Some(text),
                RaiseOption::Schema => report.schema = Some(text),
            }
        }
        let severity = severity_of(raise.level);
        let usual = match severity {
            None => SqlState::RAISE_EXCEPTION,
            Some(Severity::Warning) => SqlState::WARNING,
            Some(_) => SqlState::SUCCESSFUL_COMPLETION,
        };
        report.sqlstate = code.unwrap_or(usual);
        report.message = message.or(name).unwrap_or_else(|| report.sqlstate.to_string());
        if severity.is_none() {
            return Err(report);
        }
        self.send_notice(report, severity)
    }

    /// Queues a message of RAISE below the level EXCEPTION for the client.
    fn send_notice(&mut self, report: Report, severity: Option<Severity>) -> Result<(), Report> {
        if self.session.notices.len() >= NOTICES_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many messages in one statement",
            ));
        }
        self.session.notices.push(report.with(|report| {
            report.severity = severity;
            report.context = Some(self.context_line(&format!("line {} at RAISE", self.line)));
        }));
        Ok(())
    }

    /// The format with each `%` replaced by an argument.
    async fn formatted(&mut self, format: &str, arguments: &[Fragment]) -> Result<String, Report> {
        let mut out = String::with_capacity(format.len());
        let mut arguments = arguments.iter();
        let mut characters = format.chars().peekable();
        while let Some(c) = characters.next() {
            if c != '%' {
                out.push(c);
            } else if characters.next_if_eq(&'%').is_some() {
                out.push('%');
            } else if let Some(argument) = arguments.next() {
                match self.evaluate(argument, None).await? {
                    (Datum::Null, _) => out.push_str("<NULL>"),
                    (value, ty) => {
                        let text = object_names::with(self.session.object_names(&[ty]), || {
                            text_output::to_text(&value, ty, self.session.settings.format())
                        });
                        let length = out.len() + text.len();
                        if length > LONG_MESSAGE_BYTES {
                            drop(size::reserve_memory(length.saturating_mul(MESSAGE_COPIES))?);
                        }
                        drop(size::reserve_more(out.len(), text.len())?);
                        out.push_str(&text);
                    }
                }
            }
        }
        Ok(out)
    }

    pub(super) async fn assert(
        &mut self,
        condition: &Fragment,
        message: Option<&Fragment>,
    ) -> Result<(), Report> {
        let is_off = |value: String| settings::parse_bool(&value) == Some(false);
        if self.session.settings.show("plpgsql.check_asserts").is_ok_and(is_off) {
            return Ok(());
        }
        if self.holds(condition).await? {
            return Ok(());
        }
        let evaluated = match message {
            Some(message) => self.value(message, Scalar::Text.into()).await?,
            None => Datum::Null,
        };
        let text =
            if let Datum::Text(text) = evaluated { text } else { "assertion failed".to_owned() };
        Err(Report::new(SqlState::ASSERT_FAILURE, text))
    }
}

/// The severity of the notice that a level sends; `None` for the level that raises an error.
fn severity_of(level: Level) -> Option<Severity> {
    match level {
        Level::Exception => None,
        Level::Warning => Some(Severity::Warning),
        Level::Notice => Some(Severity::Notice),
        Level::Info => Some(Severity::Info),
        Level::Log => Some(Severity::Log),
        Level::Debug => Some(Severity::Debug),
    }
}
