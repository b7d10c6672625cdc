//! What MERGE does with the rows of its plan ([`BoundMerge`](compiler::bound::BoundMerge)).

use arrow::array::RecordBatch;
use bytes::Bytes;
use common::columns;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use compiler::bound::{MergeAction, ROW_IDENTITY};
use futures::StreamExt;
use logical::LogicalQuery;
use query::memory::Spool;
use schema::target_tree::TargetTree;

use crate::read::local_rows::PlanInputs;
use crate::read::parts::Part;
use crate::session::SessionState;
use crate::triggers::before_row::delete_row;
use crate::write::found_rows::{FoundRows, RowToChange, SpooledRows, selected};
use crate::write::row_checks::RowChecks;
use crate::write::unsent::Unsent;
use crate::write::update_delete::{add_removal, write_changed};

/// What there is to do.
pub(crate) struct Merge {
    /// The rows to update or delete, each with its action, its new visible columns, and what
    /// RETURNING is given beside them.
    pub matched: FoundRows,
    /// The rows to insert, each with what RETURNING is given beside it.
    pub new: SpooledRows,
    /// For each matched row, how many rows to insert the plan gave before it.
    pub inserted_before: Vec<usize>,
}

/// A row that was changed: its table, and its visible columns before and after.
pub(crate) type Merged = (Oid, [Option<Vec<Datum>>; 2]);

impl Merge {
    /// Runs the plan. `touch` is called with each row of the target that is to be changed.
    pub(crate) async fn find(
        session: &mut SessionState,
        given: &PlanInputs<'_>,
        (visible, from): (&[SqlType], &[SqlType]),
        source: &LogicalQuery,
        mut touch: impl FnMut(Oid, &Bytes) -> Result<(), Report>,
    ) -> Result<Self, Report> {
        let action_at = ROW_IDENTITY + visible.len();
        let values = [visible, from].concat();
        let mut matched = FoundRows::new([&[Scalar::Int4.into()], values.as_slice()].concat());
        let (mut new, mut inserted, mut inserted_before) = (Spool::default(), 0, Vec::new());
        let mut batches = given.batches(session, source).await?;
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            let actions = actions(&batch, action_at)?;
            matched.add(
                Part::Batch(batch.clone()),
                action_at,
                |_, row, table, key| match actions[row] {
                    MergeAction::Nothing | MergeAction::Insert => Ok(false),
                    _ => touch(table, key).map(|()| true),
                },
            )?;
            for action in &actions {
                match action {
                    MergeAction::Insert => inserted += 1,
                    MergeAction::Update | MergeAction::Delete => inserted_before.push(inserted),
                    MergeAction::Nothing => {}
                }
            }
            if actions.contains(&MergeAction::Insert) {
                let is_inserted =
                    actions.iter().map(|action| *action == MergeAction::Insert).collect();
                new.push(selected(
                    &batch,
                    is_inserted,
                    action_at + 1..action_at + 1 + values.len(),
                )?)?;
            }
        }
        Ok(Self { matched, new: SpooledRows::new(new, values), inserted_before })
    }

    /// Adds the change of a locked row, and returns its table and the row before and after;
    /// `None`: a trigger has left it as it is.
    pub(crate) async fn add(
        session: &mut SessionState,
        targets: &TargetTree,
        checks: &RowChecks<'_>,
        mut row: RowToChange,
        unsent: &mut Unsent,
    ) -> Result<Option<Merged>, Report> {
        let member = targets.member(row.table)?;
        let old = member.target.decode(&row.old)?;
        let new = row.values.split_off(1);
        let shown = Some(member.shown(member.target.visible_of(&old)));
        if action_of(&row.values[0])? == MergeAction::Update {
            let added =
                write_changed(session, targets, member, checks, (row.key, &old, new), unsent)
                    .await?;
            return Ok(added.map(|added| (added.table, [shown, Some(added.row)])));
        }
        if !delete_row(session, &member.target, (&row.key, &old), unsent).await? {
            return Ok(None);
        }
        add_removal(&member.target, session, &row.key, &old, &mut unsent.writes).await?;
        Ok(Some((row.table, [shown, None])))
    }
}

fn actions(batch: &RecordBatch, column: usize) -> Result<Vec<MergeAction>, Report> {
    let action = |row| {
        action_of(
            &columns::cell(batch.column(column), row, Scalar::Int4.into())
                .map_err(|e| e.report())?,
        )
    };
    (0..batch.num_rows()).map(action).collect()
}

pub(super) fn action_of(value: &Datum) -> Result<MergeAction, Report> {
    match value {
        Datum::Int4(number) => Ok(MergeAction::of(*number)),
        _ => Err(Report::internal("the plan of a MERGE gives no action")),
    }
}
