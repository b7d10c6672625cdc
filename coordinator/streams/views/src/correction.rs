//! Runs the statements of a [`Plan`], and gathers their rows.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use catalog::objects::Table;
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use executor::execute::execute_inside;
use executor::prepared::Prepared;
use executor::read::local_rows::source_of;
use executor::result::{RowReader, StatementResult};
use executor::session::SessionState;
use logical::GivenRows;
use syntax::variables::rows_of;
use txn::snapshots::Snapshot;

use crate::definition::Shape;
use crate::groups::Groups;
use crate::plan::{Plan, SUMMARIES, Term, changes_name, with_weight};
use crate::rows::Correction;
use crate::sources::Sources;
use crate::store::Access;
use crate::weighted::Weighted;

/// A session with given rows and a snapshot, until this is dropped.
pub struct Scoped<'a> {
    session: &'a mut SessionState,
    given: Option<HashMap<String, GivenRows>>,
    snapshot: Option<Option<Arc<Snapshot>>>,
}

impl<'a> Scoped<'a> {
    pub fn new(session: &'a mut SessionState) -> Self {
        Self { session, given: None, snapshot: None }
    }

    /// The session must be in a block.
    pub(crate) fn read_at(&mut self, snapshot: Arc<Snapshot>) {
        let before = self.session.transaction.exchange_snapshot(Some(snapshot));
        self.snapshot.get_or_insert(before);
    }

    pub(crate) fn give(
        &mut self,
        name: &str,
        types: &[SqlType],
        rows: &[Vec<Datum>],
    ) -> Result<(), Report> {
        let sources = &mut self.session.transition_tables.sources;
        self.given.get_or_insert_with(|| sources.clone());
        sources.insert(rows_of(name), source_of(types, rows)?);
        Ok(())
    }

    fn give_weighted(&mut self, name: &str, rows: &Weighted) -> Result<(), Report> {
        self.give(name, &with_weight(&rows.types), &rows.values()?)
    }
}

impl Deref for Scoped<'_> {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        self.session
    }
}

impl DerefMut for Scoped<'_> {
    fn deref_mut(&mut self) -> &mut SessionState {
        self.session
    }
}

impl Drop for Scoped<'_> {
    fn drop(&mut self) {
        if let Some(given) = self.given.take() {
            self.session.transition_tables.sources = given;
        }
        if let Some(snapshot) = self.snapshot.take() {
            self.session.transaction.exchange_snapshot(snapshot);
        }
    }
}

/// The rows of a statement, each with its weight.
pub(crate) struct Results {
    rows: RowReader,
}

impl Results {
    async fn of(session: &mut SessionState, prepared: &Arc<Prepared>) -> Result<Self, Report> {
        let StatementResult::Rows { columns, rows, .. } = execute_inside(session, prepared).await?
        else {
            return Err(Report::internal("a query has no rows"));
        };

        Ok(Self { rows: RowReader::new(rows, &columns)? })
    }

    async fn next(&mut self) -> Result<Option<(i64, Vec<Datum>)>, Report> {
        let mut values = self.rows.next().await?.into_iter().flatten();
        let Some(Datum::Int8(weight)) = values.next() else { return Ok(None) };
        Ok(Some((weight, values.collect())))
    }
}

/// Terms of a view's change, added up.
pub(crate) struct Sum<'a> {
    sources: &'a Sources,
    plan: &'a Plan,
    groups: Option<Groups<'a>>,
    rows: Weighted,
}

impl<'a> Sum<'a> {
    pub(crate) fn new(sources: &'a Sources, plan: &'a Plan) -> Self {
        let rows = Weighted::new(sources.view.visible_columns().map(|column| column.ty).collect());
        Self { sources, plan, groups: plan.layout.as_ref().map(Groups::new), rows }
    }

    /// Begins the query's whole result at a snapshot.
    pub(crate) async fn begin_whole(
        &mut self,
        session: &mut SessionState,
        snapshot: &Arc<Snapshot>,
    ) -> Result<Results, Report> {
        if let Some(groups) =
            self.groups.as_mut().filter(|_| self.plan.layout.as_ref().is_some_and(|it| it.is_total))
        {
            groups.add(&[], (0, 0), &[])?;
        }
        let mut session = Scoped::new(session);
        session.read_at(Arc::clone(snapshot));
        let prepared = self.plan.term(&mut session, self.sources, 0)?;
        Results::of(&mut session, &prepared).await
    }

    /// Adds the change that leads to the tables at a snapshot. `false` if it takes more memory than
    /// `bytes_max`.
    pub(crate) async fn add_changes(
        &mut self,
        (session, snapshot): (&mut SessionState, &Arc<Snapshot>),
        changes: &[Weighted],
        bytes_max: usize,
    ) -> Result<bool, Report> {
        let mut session = Scoped::new(session);
        session.read_at(Arc::clone(snapshot));
        for (source, rows) in changes.iter().enumerate().filter(|(_, it)| !it.rows.is_empty()) {
            session.give_weighted(&changes_name(source), rows)?;
        }
        let inputs = self.plan.definition.inputs.iter().enumerate();
        let changed: Term =
            inputs.map(|(at, it)| Term::from(!changes[*it].rows.is_empty()) << at).sum();
        for term in (1..=changed).filter(|term| term & changed == *term) {
            let prepared = self.plan.term(&mut session, self.sources, term)?;
            if !self.add(&mut Results::of(&mut session, &prepared).await?, bytes_max).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds rows to their end, or until it takes more memory than `bytes_max`. Answers the former.
    pub(crate) async fn add(
        &mut self,
        results: &mut Results,
        bytes_max: usize,
    ) -> Result<bool, Report> {
        while let Some((weight, row)) = results.next().await? {
            match (&mut self.groups, &self.plan.definition.shape, &self.plan.layout) {
                (Some(groups), Shape::Groups(_), Some(layout)) => {
                    match row.split_at(layout.keys.len()) {
                        (keys, [Datum::Int8(rows), parts @ ..]) => {
                            groups.add(keys, (*rows, weight), parts)?
                        }
                        _ => return Err(Report::internal("a count is no number")),
                    }
                }
                (Some(groups), ..) => groups.add(&row, (1, weight), &[])?,
                (None, ..) => self.rows.add(&row, weight)?,
            }
            if self.groups.as_ref().map_or(self.rows.bytes(), Groups::bytes) > bytes_max {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Takes what was added, and applies it to the state as the session sees it. The ids of added
    /// rows count from 0, unless they are `to_write`.
    pub(crate) async fn correction(
        &mut self,
        session: &mut SessionState,
        store: &Table,
        to_write: bool,
    ) -> Result<Correction, Report> {
        let (mut correction, mut rows) = (Correction::default(), self.rows.take());
        if let Some(groups) = &mut self.groups {
            let summaries =
                groups.apply((&Access::of(session), store), &mut correction.entries).await?;
            match &self.plan.outputs {
                Some(outputs) if !summaries.rows.is_empty() => {
                    let mut session = Scoped::new(session);
                    session.give_weighted(SUMMARIES, &summaries)?;
                    let mut results = Results::of(&mut session, outputs).await?;
                    while let Some((weight, row)) = results.next().await? {
                        rows.add(&row, weight)?;
                    }
                }
                Some(_) => {}
                None => rows = summaries,
            }
        }
        let added = u32::try_from(rows.rows.values().filter(|weight| **weight > 0).sum::<i64>());
        let first_id =
            match added.map_err(|_| Report::internal("a view gets too many rows at once"))? {
                added @ 1.. if to_write => {
                    session.coordinator.take_ids(added).await?.start.cast_signed()
                }
                _ => 0,
            };
        correction.add_rows((&Access::of(session), store), &rows, first_id).await?;
        Ok(correction)
    }
}
