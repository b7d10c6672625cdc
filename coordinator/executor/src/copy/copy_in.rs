//! COPY … FROM STDIN: chunks of data become rows of a table.

use std::path::PathBuf;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use catalog::objects::View;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::accesses::{AccessKind, Accesses};
use functions::context::{CatalogLookup, SessionSettings};
use functions::domains::Guard;
use functions::evaluation::call_order::RowCalls;
use functions::routines::has_call;
use futures::future::BoxFuture;
use rpc::coordinator_api::RunningCopy;
use schema::privileges::{check_expression, refused_in_tables};
use schema::target_table::{TargetTable, check_domain, guard};
use syntax::ast;
use syntax::statement::copy::{Copy, CopyRows};
use types::copy::CopyOptions;
use types::copy::{CopyFormat, CopyReader, CopyRow};
use types::format_settings::FormatSettings;
use types::system::object_names::{self, ObjectNames};

use crate::copy::decoder::{RowDecoder, Source, context_of_field, context_of_line, shown};
use crate::copy::files;
use crate::copy::options::{CopyShape, copy_options, skipped_rows};
use crate::copy::progress::Progress;
use crate::copy::read_ahead::{FieldParser, ReadAhead};
use crate::copy::serial_batch::{SerialBatch, WaitingRow};
use crate::copy::skipped_rows::SkippedRows;
use crate::copy::target::CopyTable;
use crate::execute::attempt::snapshot_for_functions;
use crate::execute::end_statement;
use crate::locks::lock_table;
use crate::routine_calls::expression::Expression;
use crate::routine_calls::with_calls;
use crate::session::SessionState;
use crate::session::definer::{AsOwner, check_job};
use crate::transaction_control::end_implicit;
use crate::transcoder::Transcoder;
use crate::triggers::{Event, Written, fire_for_statement, instead_of, of_table, of_view};
use crate::write::insert::RowWriter;
use crate::write::row_checks::RowChecks;

/// How often a name is followed to another table after a wait for the lock.
const ATTEMPTS_MAX: usize = 100;

/// A COPY that takes data.
pub struct CopyIn {
    /// The file of the server that has the data; otherwise the client sends them.
    pub file: Option<PathBuf>,
    pub progress: Progress,
    relation: Oid,
    reader: CopyReader,
    ahead: ReadAhead,
    loader: Loader,
    /// Whether it runs in a block of its own.
    ends_block: bool,
    /// The table, if it has triggers.
    written: Vec<Written>,
    has_begun: bool,
}

/// Takes the rows of the data in their order.
struct Loader {
    rows: RowDecoder,
    /// Whether a default calls user-defined functions.
    has_calls: bool,
    /// The rows that the condition has left out.
    excluded: u64,
    batch: SerialBatch,
    skipped: Option<SkippedRows>,
    writer: Writer,
}

/// The lookup for the object names in the data, if it may have any.
type Names = Option<Arc<dyn ObjectNames>>;

/// What takes the decoded rows.
enum Writer {
    Table(Box<RowWriter>),
    /// The trigger of a view, with the domains of its columns, and how many rows it has taken.
    View(Arc<View>, Vec<Option<Guard>>, u64),
}

impl Writer {
    async fn add(&mut self, session: &mut SessionState, visible: Vec<Datum>) -> Result<(), Report> {
        match self {
            Self::Table(writer) => {
                writer.add(session, &RowChecks::default(), visible).await.map(|_| ())
            }
            Self::View(view, domains, count) => {
                let check = |_: &FormatSettings| {
                    domains.iter().zip(&visible).try_for_each(|(domain, value)| {
                        domain.as_ref().map_or(Ok(()), |domain| check_domain(domain, value))
                    })
                };
                Box::pin(with_calls(session, check)).await?;
                let taken =
                    Box::pin(instead_of(session, view, Event::Insert, None, Some(visible))).await?;
                *count += u64::from(taken.is_some());
                Ok(())
            }
        }
    }

    fn count(&self) -> u64 {
        match self {
            Self::Table(writer) => writer.count,
            Self::View(.., count) => *count,
        }
    }

    async fn finish(self, session: &mut SessionState) -> Result<u64, Report> {
        match self {
            Self::Table(writer) => writer.finish(session).await,
            Self::View(.., count) => Ok(count),
        }
    }
}

/// Checks the statement and makes ready for the data. The data cannot be read twice, so the table
/// is locked before its definition is read.
pub async fn begin(session: &mut SessionState, copy: &Copy) -> Result<CopyIn, Report> {
    let CopyRows::Table { name, columns } = &copy.rows else {
        return Err(Report::new(SqlState::SYNTAX_ERROR, "COPY query must not be used with FROM"));
    };
    let file = files::named(session, &copy.file, true)?;

    let mut locked = CopyTable::find(session, name, columns, true)?.relation.oid;
    let ends_block = session.open_block(true);
    for _ in 0..ATTEMPTS_MAX {
        lock_table::lock_for_writing(session, locked).await?;
        let table = CopyTable::find(session, name, columns, true)?;
        if std::mem::replace(&mut locked, table.relation.oid) == locked {
            let copy = compile(&mut *AsOwner::in_job(session, locked)?, copy, table)?;
            copy.progress.update(|shown| shown.has_file = file.is_some());
            return Ok(CopyIn { file, ends_block, ..copy });
        }
    }
    Err(lock_table::outdated())
}

fn compile(session: &mut SessionState, copy: &Copy, table: CopyTable) -> Result<CopyIn, Report> {
    let settings = session.expression_settings();
    let lookup: Arc<dyn CatalogLookup> = session.catalog_lookup(&session.view());
    let fields = fields(&table);
    let mut options = options_of(session, copy, &table, &fields)?;
    let (format, skipped) = (options.format, skipped_rows(&copy.options)?);
    let condition = copy
        .condition
        .as_ref()
        .map(|wanted| condition(wanted, &table, &settings, Arc::clone(&lookup)))
        .transpose()?;
    // A header that is looked at comes as a row.
    let (header_is_due, null) = (options.header_must_match, options.null.clone());
    options.header &= !header_is_due;
    let defaults = match options.default {
        Some(_) => defaults_of_fields(&table, &settings, &lookup)?,
        None => Vec::new(),
    };
    check_functions(session, copy, &table, !defaults.is_empty(), &settings)?;
    let reader = CopyReader::new(options, fields.len());
    session.statement.row_events.clear();
    session.statement.found_keys.clear();
    let (target, mut writer, written) = writer(session, &table, &settings)?;
    // A condition reads the defaults, and a trigger or a function may ask for `currval`.
    let may_wait = condition.is_none()
        && matches!(&writer, Writer::Table(writer) if !writer.runs_code)
        && target.as_ref().is_some_and(|target| target.table.triggers.is_empty());
    let (sources, batch) = sources(&table, &settings, &lookup, may_wait)?;
    let has_calls = calls_routines(&sources);
    if let Writer::Table(writer) = &mut writer {
        writer.runs_code |= has_calls;
    }
    if has_calls && condition.is_some() {
        return Err(Report::unsupported(
            "COPY with WHERE and a user-defined function as a default",
        ));
    }
    let types = fields.iter().map(|(_, ty)| *ty).collect();
    let parser = Arc::new(FieldParser { format, types, transcoder: Transcoder::of(session) });
    let ahead = ReadAhead::new(&parser, matches!(&writer, Writer::Table(it) if !it.runs_code));
    let rows = RowDecoder {
        name: table.relation.name.clone(),
        _snapshot: None,
        target,
        format,
        sources,
        fields,
        defaults,
        condition,
        header_is_due,
        null,
        parser,
    };
    let running = RunningCopy { table: table.relation.oid, is_from: true, ..Default::default() };
    Ok(CopyIn {
        file: None,
        progress: Progress::begin(session, running),
        relation: table.relation.oid,
        reader,
        ahead,
        loader: Loader { rows, has_calls, excluded: 0, batch, skipped, writer },
        ends_block: false,
        written,
        has_begun: false,
    })
}

fn options_of(
    session: &SessionState,
    copy: &Copy,
    table: &CopyTable,
    fields: &[(String, SqlType)],
) -> Result<CopyOptions, Report> {
    let names: Vec<&str> = fields.iter().map(|(name, _)| name.as_str()).collect();
    let all_columns: Vec<&str> =
        table.relation.columns.iter().map(|column| column.name.as_str()).collect();
    let shape = CopyShape {
        relation: &table.relation.name,
        columns: &names,
        all_columns: &all_columns,
        is_from: true,
        client_encoding: session.settings.client_encoding(),
    };
    copy_options(&copy.options, &shape)
}

/// 42501 for a function that the rows would pass through and the role may not execute.
fn check_functions(
    session: &SessionState,
    copy: &Copy,
    table: &CopyTable,
    has_all_defaults: bool,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let (state, columns) = (session.state(), &table.relation.columns);
    if let Some(wanted) = &copy.condition {
        let named: Vec<_> =
            columns.iter().map(|it| (it.name.clone(), it.ty, it.collation)).collect();
        check_expression(&state, wanted, &named, Scalar::Bool.into(), settings)?;
    }
    for (at, column) in columns.iter().enumerate() {
        if let Some(default) = &column.default
            && (has_all_defaults || !table.columns.contains(&at))
        {
            let tree = ast::Expr::stored(default);
            check_expression(&state, &tree, &[], column.ty, &settings.for_definition())?;
        }
    }
    let mut accesses = Accesses::default();
    accesses.of(table.relation.oid, None, AccessKind::Insert);
    check_job(session, &accesses)?;
    refused_in_tables(&state, session.role(), &accesses).map_or(Ok(()), Err)
}

/// The table, what takes the rows, and what has statement triggers.
type Destination = (Option<Arc<TargetTable>>, Writer, Vec<Written>);

fn writer(
    session: &mut SessionState,
    table: &CopyTable,
    settings: &SessionSettings,
) -> Result<Destination, Report> {
    let view = session.view();
    if let Some(view) = view.state().view(table.relation.oid) {
        let written = of_view(session, &view, Event::Insert);
        let domains = view.columns.iter().map(|(_, ty)| guard(*ty, ty.alias_oid(), settings));
        let domains = domains.collect::<Result<_, _>>()?;
        return Ok((None, Writer::View(view, domains, 0), written));
    }
    let targets = view.target_tree(table.relation.oid, settings)?;
    let target = Arc::clone(targets.root());
    let written = of_table(&target, Event::Insert);
    let writer = Box::new(RowWriter::new(session, targets));
    Ok((Some(target), Writer::Table(writer), written))
}

/// The source of each visible column: a field of the data, or its default. If rows `may_wait`,
/// the batch takes the volatile defaults of a table that uses a sequence.
fn sources(
    table: &CopyTable,
    settings: &SessionSettings,
    lookup: &Arc<dyn CatalogLookup>,
    may_wait: bool,
) -> Result<(Vec<Source>, SerialBatch), Report> {
    let mut volatile = Vec::new();
    let reader = settings.for_definition();
    let mut sources = Vec::with_capacity(table.relation.columns.len());
    for (visible, column) in table.relation.columns.iter().enumerate() {
        sources.push(match (table.columns.iter().position(|at| *at == visible), &column.default) {
            (Some(field), _) => Source::Field(field),
            (None, None) => Source::Default(None),
            (None, Some(stored)) => {
                let bound = compiler::bind_stored(stored, &[], column.ty, &reader)
                    .map_err(|e| e.report())?;
                if has_call(&bound.expr)
                    && let Some(called) = Expression::new(&bound.expr, column.ty, &[], settings)?
                {
                    sources.push(Source::Called(Box::new(called)));
                    continue;
                }
                if bound.expr.is_volatile() {
                    volatile.push((visible, bound.expr.clone()));
                }
                Source::Default(Some(RowExpression::compile_here(
                    &bound.expr,
                    &[],
                    &[],
                    column.ty,
                    settings,
                    Arc::clone(lookup),
                )?))
            }
        });
    }
    let mut batch = SerialBatch::default();
    let calls = RowCalls::of(volatile.iter().map(|(_, expr)| expr));
    if may_wait && !calls_routines(&sources) && calls.use_sequence() && !calls.interleave() {
        for (at, _) in volatile {
            if let Source::Default(default) = &mut sources[at] {
                batch.defaults.extend(default.take().map(|default| (at, default)));
            }
        }
    }
    Ok((sources, batch))
}

/// The default of each field's column.
fn defaults_of_fields(
    table: &CopyTable,
    settings: &SessionSettings,
    lookup: &Arc<dyn CatalogLookup>,
) -> Result<Vec<Option<RowExpression>>, Report> {
    let no_fields = CopyTable { relation: Arc::clone(&table.relation), columns: Vec::new() };
    let (mut all, _) = sources(&no_fields, settings, lookup, false)?;
    let default = |at: &usize| match std::mem::replace(&mut all[*at], Source::Default(None)) {
        Source::Default(default) => Ok(default),
        _ => Err(Report::unsupported("COPY with DEFAULT and a user-defined function as a default")),
    };
    table.columns.iter().map(default).collect()
}

fn calls_routines(sources: &[Source]) -> bool {
    sources.iter().any(|source| matches!(source, Source::Called(_)))
}

/// The name and type of the column of each field of the data.
fn fields(table: &CopyTable) -> Vec<(String, SqlType)> {
    table
        .columns
        .iter()
        .map(|at| (table.relation.columns[*at].name.clone(), table.relation.columns[*at].ty))
        .collect()
}

/// The condition of WHERE over visible rows.
fn condition(
    wanted: &ast::Expr,
    table: &CopyTable,
    settings: &SessionSettings,
    lookup: Arc<dyn CatalogLookup>,
) -> Result<RowExpression, Report> {
    let columns: Vec<_> = table
        .relation
        .columns
        .iter()
        .map(|column| (column.name.clone(), column.ty, column.collation))
        .collect();
    let types: Vec<SqlType> = columns.iter().map(|(_, ty, _)| *ty).collect();
    let bound = compiler::bind_copy_condition(wanted, &columns, settings)?;
    RowExpression::compile_here(
        &bound.expr,
        &[("t", &types)],
        &[],
        Scalar::Bool.into(),
        settings,
        lookup,
    )
}

impl CopyIn {
    /// The format of the data.
    pub fn format(&self) -> CopyFormat {
        self.loader.rows.format
    }

    /// Columns in the data.
    pub fn columns(&self) -> usize {
        self.loader.rows.fields.len()
    }

    /// Takes the next piece of the data.
    pub fn push<'a>(
        &'a mut self,
        session: &'a mut SessionState,
        chunk: &'a [u8],
    ) -> BoxFuture<'a, Result<(), Report>> {
        Box::pin(async move {
            let session = &mut *AsOwner::in_job(session, self.relation)?;
            self.progress.update(|shown| shown.bytes += chunk.len() as u64);
            self.reader.push(chunk);
            self.take_rows(session, false)
                .await
                .map_err(|error| self.loader.rows.redacted(session, error))
        })
    }

    /// The end of the data: returns how many rows there were.
    pub fn finish(mut self, session: &mut SessionState) -> BoxFuture<'_, Result<u64, Report>> {
        Box::pin(async move {
            let mut acting = AsOwner::in_job(session, self.relation)?;
            let taken = self.take_rows(&mut acting, true).await;
            let written = async {
                taken?;
                acting.notices.extend(self.loader.skipped.as_ref().and_then(SkippedRows::total));
                let count = self.loader.writer.finish(&mut acting).await?;
                end_statement(&mut acting, &self.written).await.map(|()| count)
            };
            let mut finished: Result<u64, Report> = written.await;
            drop(acting);
            if self.ends_block && finished.is_ok() {
                finished = end_implicit(session, true).await.and(finished);
            }
            finished.map_err(|error| self.loader.rows.redacted(session, error))
        })
    }

    async fn take_rows(&mut self, session: &mut SessionState, at_end: bool) -> Result<(), Report> {
        let decoded = self.decode_rows(session, at_end).await;
        // The error of an earlier line comes first.
        if at_end || decoded.is_err() {
            Box::pin(self.loader.write_batch(session)).await?;
        }
        self.progress.update(|shown| {
            (shown.rows, shown.rows_excluded) = (self.loader.writer.count(), self.loader.excluded);
            shown.rows_skipped = self.loader.skipped.as_ref().map_or(0, |skipped| skipped.count);
        });
        decoded
    }

    async fn before_first_row(&mut self, session: &mut SessionState) -> Result<(), Report> {
        let runs_code = matches!(&self.loader.writer, Writer::Table(writer) if writer.runs_code);
        if runs_code || !self.written.is_empty() {
            self.loader.rows._snapshot = Some(snapshot_for_functions(session).await?);
        }
        fire_for_statement(session, &self.written, true).await
    }

    async fn decode_rows(
        &mut self,
        session: &mut SessionState,
        at_end: bool,
    ) -> Result<(), Report> {
        if !std::mem::replace(&mut self.has_begun, true) {
            Box::pin(self.before_first_row(session)).await?;
        }
        let Self { reader, ahead, loader, .. } = self;
        let names = session.object_names(&loader.rows.parser.types);
        loop {
            let first = reader.line() + 1;
            let row = match if at_end { reader.finish() } else { reader.next_row() } {
                Ok(Some(row)) => row,
                Ok(None) => return loader.add_parsed(session, ahead, at_end, &names).await,
                Err(error) => {
                    loader.add_parsed(session, ahead, true, &names).await?;
                    let failed = reader.failed_line();
                    let shown =
                        (!failed.is_empty()).then(|| context_of_line(failed, loader.rows.format));
                    return Err(loader.rows.with_line(error.report(), first, shown));
                }
            };
            let is_taken = ahead.offer(&row, first, || session.input_format());
            if ahead.is_due(!is_taken) {
                Box::pin(loader.add_parsed(session, ahead, !is_taken, &names)).await?;
            }
            if !is_taken {
                loader.add(session, (&row, first), &mut [], &names).await?;
            }
        }
    }
}

impl Loader {
    /// Adds `all` rows that were read ahead, or those that are due.
    async fn add_parsed(
        &mut self,
        session: &mut SessionState,
        ahead: &mut ReadAhead,
        all: bool,
        names: &Names,
    ) -> Result<(), Report> {
        while let Some(mut piece) = ahead.next_piece(all, || session.input_format()).await? {
            for (row, parsed) in piece.rows() {
                self.add(session, (&row.0, row.1), parsed, names).await?;
            }
        }
        Ok(())
    }

    /// Adds a row of the data, which begins in the line `first`.
    async fn add(
        &mut self,
        session: &mut SessionState,
        (row, first): (&CopyRow<'_>, u64),
        parsed: &mut [Option<Datum>],
        names: &Names,
    ) -> Result<(), Report> {
        let (format, last, is_header) =
            (self.rows.format, row.last_line(), self.rows.header_is_due);
        let take = || self.rows.take(row, parsed, &session.input_format());
        let mut visible = match object_names::with(names.clone(), take) {
            Ok(None) => {
                self.excluded += u64::from(!is_header);
                return Ok(());
            }
            Ok(Some(visible)) => visible,
            Err(fault) => {
                let (mut report, field) = *fault;
                if let (Some(skipped), Some(at)) = (&mut self.skipped, field)
                    && SkippedRows::covers(&report)
                {
                    let (column, value) = (&self.rows.fields[at].0, row.bytes(at).map(shown));
                    match skipped.add(first, column, value, &mut session.notices) {
                        Ok(()) => return Ok(()),
                        Err(too_many) => report = too_many,
                    }
                }
                let context = match field {
                    Some(at) => context_of_field(&self.rows.fields[at].0, row.bytes(at), format),
                    None => context_of_line(row.line(), format),
                };
                return Err(self.rows.with_line(report, last, Some(context)));
            }
        };
        if self.has_calls
            && let Err(report) = self.rows.call_defaults(session, &mut visible).await
        {
            return Err(self.rows.with_line(report, first, None));
        }
        if !self.batch.defaults.is_empty() {
            let (bytes, line) = (row.line().len(), SerialBatch::excerpt(row.line()));
            self.batch.push(WaitingRow { visible, line_number: last, line }, bytes);
            if self.batch.is_full() {
                Box::pin(self.write_batch(session)).await?;
            }
        } else if let Err(report) = self.writer.add(session, visible).await {
            return Err(self.rows.with_line(
                report,
                last,
                Some(context_of_line(row.line(), format)),
            ));
        }
        Ok(())
    }

    async fn write_batch(&mut self, session: &mut SessionState) -> Result<(), Report> {
        for WaitingRow { visible, line_number, line } in self.batch.complete()? {
            if let Err(report) = self.writer.add(session, visible).await {
                let shown = context_of_line(&line, self.rows.format);
                return Err(self.rows.with_line(report, line_number, Some(shown)));
            }
        }
        Ok(())
    }
}
