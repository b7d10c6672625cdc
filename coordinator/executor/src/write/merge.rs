//! What MERGE does with the rows of its plan ([`BoundMerge`]).

use arrow::array::RecordBatch;
use batch::memory::Spool;
use common::columns;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundMerge, MergeAction, ROW_IDENTITY, RowCheckKind};
use rpc::worker_api::LockMode;
use schema::target_tree::TargetTree;

use crate::read::local_rows::PlanInputs;
use crate::read::parts::Part;
use crate::session::SessionState;
use crate::write::found_rows::{
    AssignedKeys, FoundRows, HeldRow, RowToChange, SpooledRows, selected,
};
use crate::write::insert::{KeyMaker, add_row};
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::touched::Touched;
use crate::write::unsent::Unsent;
use crate::write::update_delete::{remove, write_changed};

/// What MERGE does to a matched row, in the words of an error.
const ACTION: &str = "updated or deleted";

/// A MERGE at work.
struct Merge<'a> {
    targets: &'a TargetTree,
    /// The types of the visible columns, and of what RETURNING is given beside them.
    visible: &'a [SqlType],
    from: &'a [SqlType],
    keys: AssignedKeys<'a>,
    checks: RowChecks<'a>,
    returned: Returned<'a>,
    key_maker: KeyMaker,
    /// Whether user-defined code can observe the order of the rows. Otherwise the new rows come
    /// last, when the keys that the statement frees are free.
    keeps_order: bool,
}

/// Rows of the plan that are locked and written together.
struct MergeRows<'a> {
    /// The rows to update or delete, each with its action, its new visible columns, and what
    /// RETURNING is given beside them.
    matched: FoundRows<'a>,
    /// The rows to insert, each with what RETURNING is given beside it, and their number.
    new: Spool,
    inserted: usize,
    /// How many rows to insert the plan gave before a matched row, and for how many in a row.
    inserted_before: Vec<(usize, usize)>,
}

/// A row that was changed: its table, and its visible columns before and after.
type Merged = (Oid, [Option<Vec<Datum>>; 2]);

/// Runs the plan, and changes the rows.
pub(crate) async fn carry_out(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    bound: &BoundMerge,
    targets: &TargetTree,
    (unsent, touched): (&mut Unsent, &mut Touched),
) -> Result<Outcome, Report> {
    let (prepared, visible) = (given.prepared, targets.root().visible_types());
    let from = bound.returning.as_ref().map_or(&[][..], |list| &list.from_types);
    let compile = |list| {
        Returning::compile_here(list, &visible, &prepared.bound.parameters, session, &prepared.view)
    };
    let returning = bound.returning.as_ref().map(compile).transpose()?;
    let mut source = given.source(session, &bound.source, None, true).await?;
    let mut merge = Merge {
        targets,
        visible: &visible,
        from,
        keys: AssignedKeys::new(targets, &visible, &bound.assigned),
        checks: RowChecks::new(session, &visible, &bound.checks, given)?,
        returned: Returned::new(returning.as_ref(), given),
        key_maker: KeyMaker::default(),
        keeps_order: prepared.bound.calls_routines
            || targets.members().iter().any(|member| !member.target.table.triggers.is_empty()),
    };
    let mut is_done = false;
    while !is_done {
        let mut rows = MergeRows {
            matched: FoundRows::new(
                targets,
                [&[Scalar::Int4.into()], visible.as_slice(), from].concat(),
            ),
            new: Spool::default(),
            inserted: 0,
            inserted_before: Vec::new(),
        };
        is_done = true;
        while is_done && let Some(part) = source.next(session).await? {
            merge.sort_out(&part.into_batch()?, &mut rows, touched)?;
            is_done = !source.is_paced();
        }
        merge.write(session, rows, unsent).await?;
    }
    merge.returned.finish(session).await
}

impl Merge<'_> {
    /// Adds rows of the plan to the matched ones or to the new ones.
    fn sort_out(
        &self,
        batch: &RecordBatch,
        rows: &mut MergeRows<'_>,
        touched: &mut Touched,
    ) -> Result<(), Report> {
        let action_at = ROW_IDENTITY + self.visible.len();
        let actions = actions(batch, action_at)?;
        rows.matched.add(Part::Batch(batch.clone()), action_at, |part, row, table, key| {
            let mode = match actions[row] {
                MergeAction::Nothing | MergeAction::Insert => return Ok(None),
                MergeAction::Delete => LockMode::ForUpdate,
                MergeAction::Update => self.keys.lock_mode(part, row, table, action_at + 1)?,
            };
            if touched.insert(table, key)? { Ok(Some(mode)) } else { Err(second_time()) }
        })?;
        for action in &actions {
            match action {
                MergeAction::Insert => rows.inserted += 1,
                MergeAction::Update | MergeAction::Delete => {
                    let before = if self.keeps_order { rows.inserted } else { 0 };
                    match rows.inserted_before.last_mut() {
                        Some((last, count)) if *last == before => *count += 1,
                        _ => rows.inserted_before.push((before, 1)),
                    }
                }
                MergeAction::Nothing => {}
            }
        }
        if !actions.contains(&MergeAction::Insert) {
            return Ok(());
        }
        let is_inserted = actions.iter().map(|action| *action == MergeAction::Insert).collect();
        let width = self.visible.len() + self.from.len();
        rows.new.push(selected(batch, is_inserted, action_at + 1..action_at + 1 + width)?)
    }

    /// Locks the matched rows, and writes all.
    async fn write(
        &mut self,
        session: &mut SessionState,
        rows: MergeRows<'_>,
        unsent: &mut Unsent,
    ) -> Result<(), Report> {
        let (targets, width) = (self.targets, self.visible.len());
        let mut locked = rows.matched.lock(session, unsent, ACTION).await?;
        let mut new = SpooledRows::new(rows.new, [self.visible, self.from].concat());
        let repeated = |(before, count): (usize, usize)| std::iter::repeat_n(before, count);
        let mut due = rows.inserted_before.into_iter().flat_map(repeated).peekable();
        let mut inserted = 0;
        loop {
            let next =
                if due.peek().is_none_or(|due| inserted < *due) { new.next_row()? } else { None };
            let (changed, mut given) = if let Some(mut row) = next {
                let (given, checks) =
                    (row.split_off(width), (&self.checks, &RowCheckKind::Inserted));
                inserted += 1;
                let added =
                    add_row(session, targets, checks, &mut self.key_maker, row, unsent).await?;
                (added.map(|added| (added.table, [None, Some(added.row)])), given)
            } else if due.next().is_some() {
                let Some(mut row) = locked.next_row()? else { continue };
                let given = row.values.split_off(1 + width);
                (change(session, targets, &self.checks, row, unsent).await?, given)
            } else {
                return Ok(());
            };
            if let Some((oid, [old, new])) = changed {
                // After the action's name comes the row's table, which is known only now.
                if let (Some(table), Some(Scalar::Oid)) =
                    (given.last_mut(), self.from.last().map(|ty| ty.scalar))
                {
                    *table = Datum::Oid(oid.0);
                }
                self.returned.add(session, [old.as_deref(), new.as_deref()], &given).await?;
            }
            unsent.send_if_large(session).await?;
        }
    }
}

/// Adds the change of a locked row; `None`: a trigger has left it as it is.
async fn change(
    session: &mut SessionState,
    targets: &TargetTree,
    checks: &RowChecks<'_>,
    mut row: RowToChange,
    unsent: &Unsent,
) -> Result<Option<Merged>, Report> {
    let member = targets.member(row.table)?;
    let stored = member.target.decode(&row.old)?;
    let old = HeldRow { key: row.key, stored: &stored, mode: row.mode, action: ACTION };
    let new = row.values.split_off(1);
    let shown = Some(member.shown(member.target.visible_of(&stored)));
    if action_of(&row.values[0])? == MergeAction::Update {
        let added = write_changed(session, targets, member, checks, (old, new), unsent).await?;
        return Ok(added.map(|added| (added.table, [shown, Some(added.row)])));
    }
    Ok(remove(session, &member.target, &old, unsent).await?.then_some((row.table, [shown, None])))
}

fn second_time() -> Report {
    Report::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .with_hint("Ensure that not more than one source row matches any one target row.")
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
