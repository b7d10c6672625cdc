//! Steps as messages of the extended protocol.
//!
//! A step that begins with a backslash lists its messages, and a Sync follows them. The name `-`
//! stands for the unnamed statement or portal.
//!
//! | in a step | sends |
//! | --- | --- |
//! | `\parse STATEMENT SQL` | Parse, which leaves the types of the parameters to the server |
//! | `\bind PORTAL STATEMENT [binary] <<< VALUE <<< …` | Bind; `binary` is the result's format |
//! | `\execute PORTAL [ROWS]` | Describe and Execute |
//! | `\copy <<< ROW <<< …` | CopyData and CopyDone |
//! | `\sync` | Sync |
//!
//! A value is written as a constant of SQL, whose cast is ignored. `x'00ff'` is a binary one.

use bytes::BytesMut;
use postgres_protocol::IsNull;
use postgres_protocol::message::frontend;

use crate::client::Answer;
use crate::partita_clauses::without_partita_clauses;

/// Separates a statement or a message from its rows or values, and those from each other.
pub(super) const SEPARATOR: &str = " <<< ";
/// Types with a lower oid have the same one on both servers.
const FIRST_USER_OID: u32 = 10_000;

/// Whether a step lists messages.
pub(super) fn are_listed(step: &str) -> bool {
    step.starts_with(r"\") && !super::script::COMMANDS.iter().any(|it| step.starts_with(it))
}

/// The messages that a step lists. PostgreSQL gets its statements without Partita's clauses.
pub(super) fn listed(step: &str, is_for_postgresql: bool) -> BytesMut {
    let mut messages = BytesMut::new();
    for text in step[1..].split(r" \") {
        let mut parts = text.split(SEPARATOR);
        let head = parts.next().unwrap();
        let values: Vec<&str> = parts.collect();
        let words: Vec<&str> = head.split(' ').map(|it| if it == "-" { "" } else { it }).collect();
        match words[..] {
            ["parse", name, ..] => {
                let sql = head.splitn(3, ' ').nth(2).unwrap_or_default();
                let sql = if is_for_postgresql { &without_partita_clauses(sql) } else { sql };
                frontend::parse(name, sql, [], &mut messages).unwrap();
            }
            ["bind", portal, statement] => bind(portal, statement, &values, 0, &mut messages),
            ["bind", portal, statement, "binary"] => {
                bind(portal, statement, &values, 1, &mut messages);
            }
            ["execute", portal] => execute(portal, 0, &mut messages),
            ["execute", portal, rows] => execute(portal, rows.parse().unwrap(), &mut messages),
            ["copy"] => copy(&values, &mut messages),
            ["sync"] => frontend::sync(&mut messages),
            _ => panic!("no message: {text}"),
        }
    }
    messages
}

/// The messages with which a driver sends one statement, and the rows of its COPY.
pub(super) fn of_statement(sql: &str, rows: Option<&str>) -> BytesMut {
    let mut messages = BytesMut::new();
    frontend::parse("", sql, [], &mut messages).unwrap();
    bind("", "", &[], 0, &mut messages);
    execute("", 0, &mut messages);
    if let Some(rows) = rows {
        frontend::sync(&mut messages);
        copy(&[rows.trim_end_matches('\n')], &mut messages);
    }
    messages
}

/// The answers to listed messages as one. Its tag has those of all, each after its columns.
pub(super) fn joined(answers: Vec<Answer>) -> Answer {
    let mut all = Answer::default();
    for Answer { columns, rows, tag } in answers {
        for column in columns.iter().flatten() {
            all.tag += &format!("{}:{} ", column.name, column.type_oid.min(FIRST_USER_OID));
        }
        all.tag += &format!("{tag} ");
        all.columns = all.columns.or(columns);
        all.rows.extend(rows);
    }
    all.tag.pop();
    all
}

fn bind(portal: &str, statement: &str, values: &[&str], format: i16, messages: &mut BytesMut) {
    let formats = values.iter().map(|value| i16::from(value.starts_with("x'")));
    let write = |value: &&str, buffer: &mut BytesMut| {
        let Some(bytes) = parameter(value) else { return Ok(IsNull::Yes) };
        buffer.extend_from_slice(&bytes);
        Ok(IsNull::No)
    };
    let bound = frontend::bind(portal, statement, formats, values, write, [format], messages);
    assert!(bound.is_ok(), "{values:?} do not fit a message");
}

fn execute(portal: &str, rows: i32, messages: &mut BytesMut) {
    frontend::describe(b'P', portal, messages).unwrap();
    frontend::execute(portal, rows, messages).unwrap();
}

fn copy(rows: &[&str], messages: &mut BytesMut) {
    let data = rows.join("\n") + "\n";
    frontend::CopyData::new(data.as_bytes()).unwrap().write(messages);
    frontend::copy_done(messages);
}

/// The bytes of a parameter that has the value of a constant; `None` is NULL.
fn parameter(constant: &str) -> Option<Vec<u8>> {
    let uncast = constant.split("::").next().unwrap();
    let inside = |start: &str, end: &str| uncast.strip_prefix(start)?.strip_suffix(end);
    if let Some(digits) = inside("x'", "'") {
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        return Some((0..digits.len()).step_by(2).map(byte).collect());
    }
    let array = inside("ARRAY[", "]").map(|elements| format!("{{{elements}}}"));
    let text = array.as_deref().or(inside("'", "'")).unwrap_or(uncast);
    (uncast != "NULL").then(|| text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_become_parameters() {
        let constants = ["1.0", "'(1,a)'::pair", "ARRAY[1, NULL]::numeric[]", "x'4142'", "'NULL'"];
        let texts = ["1.0", "(1,a)", "{1, NULL}", "AB", "NULL"];
        assert_eq!(constants.map(parameter), texts.map(|text| Some(text.into())));
        assert_eq!(parameter("NULL"), None);
    }
}
