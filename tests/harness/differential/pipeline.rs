//! Sends many statements at once and keeps everything that comes back.

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use super::statement::{Protocol, Statement};
use crate::client::{Address, Client, Report};

/// How many statements are in flight at a time: few enough to fit in a socket's buffer, so that
/// client and server cannot deadlock.
const BATCH: usize = 32;
const TEXT: i16 = 0;
const BINARY: i16 = 1;

/// A column of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub type_oid: u32,
    pub typmod: i32,
}

/// What a server answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The types of the parameters, where they were asked for.
    pub parameters: Option<Vec<u32>>,
    pub columns: Option<Vec<Column>>,
    pub rows: Vec<Vec<Option<Vec<u8>>>>,
    pub tag: String,
    pub error: Option<Report>,
    /// The connection ended, or the server took too long.
    pub lost: Option<String>,
}

/// Sends statements over one connection, whose settings are theirs, and gives the outcome of each.
/// The connection first runs `setup`.
pub fn run(address: &Address, setup: Option<&str>, statements: &[&Statement]) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(statements.len());
    while outcomes.len() < statements.len() {
        let rest = &statements[outcomes.len()..];
        let settings = rest[0].settings;
        let same = rest.iter().take_while(|statement| statement.settings == settings).count();
        // A server that is busy with what was given up has no answer to what is left.
        let Ok(mut client) = Client::connect(address) else {
            let lost = Outcome { lost: Some("no connection".to_owned()), ..Outcome::default() };
            outcomes.resize(statements.len(), lost);
            break;
        };
        if let Some(setup) = setup {
            client.execute(setup).unwrap();
        }
        for command in settings.commands() {
            client.execute(command).unwrap();
        }
        run_on(&mut client, &rest[..same], &mut outcomes);
    }
    outcomes
}

/// Ends early when the connection is lost.
fn run_on(client: &mut Client, statements: &[&Statement], outcomes: &mut Vec<Outcome>) {
    for batch in statements.chunks(BATCH) {
        let mut messages = BytesMut::new();
        for statement in batch {
            write(statement, &mut messages);
        }
        if let Err(error) = client.send(&messages) {
            outcomes.push(Outcome { lost: Some(error.to_string()), ..Outcome::default() });
            return;
        }
        for _ in batch {
            let outcome = read(client);
            let lost = outcome.lost.is_some();
            outcomes.push(outcome);
            if lost {
                return;
            }
        }
    }
}

fn write(statement: &Statement, out: &mut BytesMut) {
    if statement.protocol == Protocol::Simple {
        frontend::query(&statement.sql, out).unwrap();
        return;
    }
    let format = if statement.protocol == Protocol::Binary { BINARY } else { TEXT };
    frontend::parse("", &statement.sql, [], out).unwrap();
    frontend::describe(b'S', "", out).unwrap();
    let value = |value: &Option<String>, buffer: &mut BytesMut| {
        let Some(value) = value else { return Ok(IsNull::Yes) };
        buffer.extend_from_slice(value.as_bytes());
        Ok(IsNull::No)
    };
    frontend::bind("", "", [TEXT], &statement.parameters, value, [format], out)
        .unwrap_or_else(|_| panic!("a value that is too long"));
    frontend::execute("", 0, out).unwrap();
    frontend::sync(out);
}

/// Reads up to ReadyForQuery.
fn read(client: &mut Client) -> Outcome {
    let mut outcome = Outcome::default();
    loop {
        match client.message().and_then(|message| take(message, &mut outcome)) {
            Ok(true) => return outcome,
            Ok(false) => {}
            Err(error) => {
                outcome.lost = Some(error.to_string());
                return outcome;
            }
        }
    }
}

/// Takes a message; true for the last.
fn take(message: Message, outcome: &mut Outcome) -> std::io::Result<bool> {
    match message {
        Message::ParameterDescription(body) => {
            outcome.parameters = Some(body.parameters().collect()?)
        }
        Message::RowDescription(body) => {
            let column = |f: postgres_protocol::message::backend::Field<'_>| {
                Ok(Column {
                    name: f.name().to_owned(),
                    type_oid: f.type_oid(),
                    typmod: f.type_modifier(),
                })
            };
            outcome.columns = Some(body.fields().map(column).collect()?);
        }
        Message::DataRow(body) => {
            let row = body
                .ranges()
                .map(|range| Ok(range.map(|range| body.buffer()[range].to_vec())))
                .collect()?;
            outcome.rows.push(row);
        }
        Message::CommandComplete(body) => body.tag()?.clone_into(&mut outcome.tag),
        Message::ErrorResponse(body) => outcome.error = Some(Report::read(body.fields())?),
        Message::ReadyForQuery(_) => return Ok(true),
        _ => {}
    }
    Ok(false)
}
