//! The extended protocol: Parse, Bind, Describe, Execute, Close. Errors let everything up to the
//! next Sync be passed over.

use std::sync::Arc;

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use common::user_types::UserTypes;
use executor::cursors::{Cursor, duplicate, statements};
use executor::prepared::Prepared;
use executor::session::prepared_statements::{PREPARED_MAX, PreparedStatement};
use executor::transcoder::Transcoder;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{CloseComplete, Parse, ParseComplete};
use schema::target_table::check_parameters;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::copy::CopyFile;
use types::error::ValueError;
use types::system::object_names;
use types::value::{binary, text_input};

use crate::utility;
use crate::wire::client::Client;
use crate::wire::frames::{Bind, Describe, Execute};
use crate::wire::guard::Failure;
use crate::wire::portal::{Formats, Portal, describe, describe_result};
use crate::wire::retry::Request;

/// Portals that a client may have open.
const PORTALS_MAX: usize = 1_000;
/// The oid of `unknown`: a parameter whose type the server shall find out, as 0.
const UNKNOWN: u32 = 705;
/// The kind byte of Sync.
pub(super) const SYNC: u8 = b'S';

impl Client {
    pub(super) fn parse(&mut self, parse: &Parse) -> Result<(), Report> {
        let name = parse.name.clone().unwrap_or_default();
        if !name.is_empty() && self.session.prepared.contains(&name) {
            return Err(Report::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        if self.session.prepared.count() >= PREPARED_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many prepared statements",
            ));
        }
        let statements = self
            .session
            .dispatcher
            .statements
            .get_or_parse(&self.session.settings.statement_text(&parse.query))?;
        let empty;
        let statement = match statements.as_ref() {
            [] => {
                empty = ParsedStatement::empty();
                &empty
            }
            [one] => one,
            _ => {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    "cannot insert multiple commands into a prepared statement",
                ));
            }
        };
        let types = Arc::clone(self.session.state().user_types());
        let declared = parse
            .type_oids
            .iter()
            .map(|oid| declared_type(*oid, &types))
            .collect::<Result<_, _>>()?;
        self.session.notices.extend(statement.notices.iter().cloned());
        let prepared = self.session.prepare(statement, declared)?;
        let created_micros = self.session.expression_settings().statement_micros;
        self.session
            .prepared
            .insert(name, PreparedStatement { prepared, created_micros, from_sql: false });
        self.put_notices();
        self.connection.put(&PgWireBackendMessage::ParseComplete(ParseComplete::new()));
        Ok(())
    }

    /// The cursor that a message means by a portal. None has an empty name.
    fn cursor(&self, name: &str) -> Option<Arc<Cursor>> {
        if name.is_empty() { None } else { self.session.cursors.get(name) }
    }

    fn statement(&self, name: &str) -> Result<Arc<Prepared>, Report> {
        self.session.prepared.get(name).ok_or_else(|| {
            let message = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                name => format!("prepared statement \"{name}\" does not exist"),
            };
            Report::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    pub(super) fn bind(&mut self, bind: &Bind<'_>) -> Result<(), Report> {
        let prepared = self.statement(bind.statement)?;
        self.session.refuse_in_failed_block(&prepared.statement)?;
        let portal = bind.portal;
        if !portal.is_empty()
            && (self.portals.contains_key(portal) || self.session.cursors.get(portal).is_some())
        {
            return Err(duplicate(portal));
        }
        if self.portals.len() >= PORTALS_MAX {
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many open portals"));
        }
        let violation = |message: String| Report::new(SqlState::PROTOCOL_VIOLATION, message);
        let formats = Formats::new(bind.parameter_formats)?;
        let (given, types) =
            (bind.parameter_count, self.session.current_types(&prepared.bound.parameters));
        if formats.len() > 1 && formats.len() != given {
            return Err(violation(format!(
                "bind message has {} parameter formats but {given} parameters",
                formats.len()
            )));
        }
        if given != types.len() {
            let name = bind.statement;
            let needed = types.len();
            return Err(violation(format!(
                "bind message supplies {given} parameters, but prepared statement \"{name}\" \
                 requires {needed}"
            )));
        }
        let result_formats = Formats::new(bind.result_formats)?;
        let columns = prepared.columns().len();
        if result_formats.len() > 1 && result_formats.len() != columns {
            return Err(violation(format!(
                "bind message has {} result formats but query has {columns} columns",
                result_formats.len()
            )));
        }
        let mut values = Vec::with_capacity(given);
        for (at, (bytes, ty)) in bind.parameters().zip(types.iter()).enumerate() {
            values.push(self.parameter(at, bytes, *ty, formats.is_binary(at))?);
        }
        check_parameters(&types, &values, || self.session.expression_settings())?;
        drop(types);

        let mut bound = Portal::new(prepared, values, result_formats);
        bound.level = self.session.transaction.savepoints();
        bound.search_path = Some(Arc::clone(self.session.settings.search_path()));
        self.portals.insert(portal, bound);
        self.connection.put_raw(b'2', |_| ());
        Ok(())
    }

    fn parameter(
        &self,
        at: usize,
        bytes: Option<&[u8]>,
        ty: SqlType,
        is_binary: bool,
    ) -> Result<Datum, Report> {
        let Some(bytes) = bytes else { return Ok(Datum::Null) };
        let parse = |bytes: &[u8]| {
            if is_binary {
                binary::parse(bytes, ty)
            } else {
                types::text::utf8::read_text(bytes).and_then(|text| self.text_parameter(text, ty))
            }
        };
        let value = match Transcoder::of(&self.session) {
            Some(transcoder) => {
                transcoder.decode(bytes, ty, is_binary).and_then(|bytes| parse(&bytes))
            }
            None => parse(bytes),
        };
        value.map_err(|error| {
            let mut report = error.report();
            report.context = Some(format!("unnamed portal parameter ${}", at + 1));
            report
        })
    }

    fn text_parameter(&self, text: &str, ty: SqlType) -> Result<Datum, ValueError> {
        let names = self.session.object_names(&[ty]);
        object_names::with(names, || text_input::parse(text, ty, &self.session.input_format()))
    }

    pub(super) fn describe(&mut self, Describe { kind, name }: Describe<'_>) -> Result<(), Report> {
        let statement;
        let (prepared, formats) = match kind {
            b'S' => {
                statement = self.statement(name)?;
                let types = statement.bound.parameters.iter().map(|ty| ty.oid().0).collect();
                self.connection.put(&PgWireBackendMessage::ParameterDescription(
                    ParameterDescription::new(types),
                ));
                (&statement, &Formats::default())
            }
            b'P' => {
                if let Some(cursor) = self.cursor(name) {
                    return describe(
                        &mut self.connection,
                        &cursor.columns,
                        &Formats::of_cursor(&cursor),
                    );
                }
                let portal = self.portals.get(name).ok_or_else(|| no_portal(name))?;
                (&portal.prepared, &portal.formats)
            }
            other => {
                return Err(Report::new(
                    SqlState::PROTOCOL_VIOLATION,
                    format!("invalid DESCRIBE message subtype {other}"),
                ));
            }
        };
        // A portal becomes a cursor only when its first FETCH runs.
        let of_portal = || {
            let fetched = self.portals.get(statements::fetched(prepared)?)?;
            Some(Arc::clone(fetched.prepared.columns()))
        };
        match utility::delegated_columns(&self.session, prepared).or_else(of_portal) {
            Some(columns) if !columns.is_empty() => {
                describe(&mut self.connection, &columns, formats)?
            }
            None if prepared.returns_rows() => {
                describe_result(&mut self.connection, prepared, formats)?
            }
            _ => self.connection.put_raw(b'n', |_| ()),
        }
        Ok(())
    }

    pub(super) async fn execute(
        &mut self,
        Execute { portal: name, max_rows }: Execute<'_>,
    ) -> Result<(), Failure> {
        if let Some(cursor) = self.cursor(name) {
            return Box::pin(self.run_cursor(&cursor, max_rows)).await;
        }
        match self.portals.get(name) {
            Some(portal) => self.session.refuse_in_failed_block(&portal.prepared.statement)?,
            None if self.failed_portal.as_deref() == Some(name) => {
                self.session.refuse_if_failed()?
            }
            None => {}
        }
        let mut portal = self.portals.remove(name).ok_or_else(|| no_portal(name))?;
        self.executes_copy = ignores_sync(&portal.prepared);
        let is_last = self.connection.next_is(SYNC) && !self.executes_copy;
        let request = Request::Extended { max_rows, is_last };
        let result = self.answer(&mut portal, request, None).await;
        self.executes_copy = false;
        if result.is_ok() {
            self.portals.insert(name, portal);
        } else if self.session.transaction.is_explicit() {
            self.failed_portal = Some(name.to_owned());
        }
        result
    }

    pub(super) fn close(&mut self, kind: u8, name: &str) -> Result<(), Report> {
        match kind {
            b'S' => _ = self.session.prepared.remove(name),
            b'P' => {
                self.portals.remove(name);
                self.session.cursors.close(name);
            }
            other => {
                return Err(Report::new(
                    SqlState::PROTOCOL_VIOLATION,
                    format!("invalid CLOSE message subtype {other}"),
                ));
            }
        }
        self.connection.put(&PgWireBackendMessage::CloseComplete(CloseComplete::new()));
        Ok(())
    }
}

/// COPY FROM STDIN ignores a Sync before the end of its data, so it commits at a later one.
fn ignores_sync(prepared: &Prepared) -> bool {
    matches!(
        &*prepared.statement.tree,
        Statement::Copy(copy) if copy.is_from && copy.file == CopyFile::Client
    )
}

fn no_portal(name: &str) -> Report {
    Report::new(SqlState::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}

/// A parameter's type as the client declared it; `None` leaves it to the statement.
fn declared_type(oid: u32, types: &UserTypes) -> Result<Option<SqlType>, Report> {
    if oid == 0 || oid == UNKNOWN {
        return Ok(None);
    }
    SqlType::from_oid(Oid(oid)).or_else(|| types.value_type(Oid(oid))).map(Some).ok_or_else(|| {
        Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("type with OID {oid} is not supported for a parameter"),
        )
    })
}
