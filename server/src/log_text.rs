//! Keeps users' texts inside their entries of the log. The line breaks in errors and names would
//! otherwise begin lines that pass for the server's own. As in PostgreSQL, a line that begins with
//! a tab continues an entry.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::{self, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the message and the fields of an entry with their control characters escaped.
pub(crate) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

/// Does the same for the messages of panics, which may quote the value that has caused them.
pub(crate) fn escape_panics() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !panic.payload_as_str().is_some_and(|message| message.chars().any(is_escaped)) {
            return usual(panic);
        }
        let mut line = Escaping(String::new());
        // Writing to a string cannot fail.
        let _ = write!(line, "{panic}");
        eprintln!("a thread {}", line.0);
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            eprintln!("{backtrace}");
        }
    }));
}

struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for (at, line) in text.split("\n\t").enumerate() {
            self.0.write_str(if at == 0 { "" } else { "\n\t" })?;
            line.chars().try_for_each(|c| match is_escaped(c) {
                true => write!(self.0, "{}", c.escape_default()),
                false => self.0.write_char(c),
            })?;
        }
        Ok(())
    }
}

/// Some viewers also break lines at Unicode's separators of lines and paragraphs.
fn is_escaped(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')
}
