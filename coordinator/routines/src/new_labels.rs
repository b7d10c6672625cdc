//! A variable outlives a rollback, so it must not keep a label of an enum that this takes back.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::stack::guarded;
use common::types::{Scalar, SqlType};
use types::value::record_text;

use crate::interpreter::Interpreter;
use crate::slots::Slot;

impl Interpreter<'_> {
    /// 55P04 for a value with a label that an exception handler of this call may take back.
    #[inline]
    pub(super) fn refuse_new_labels(&self, value: &Datum, ty: SqlType) -> Result<(), Report> {
        match self.session.new_labels.get(self.earlier_labels..) {
            Some(labels @ [_, ..]) if self.subtransactions > 0 => refuse(labels, value, ty),
            _ => Ok(()),
        }
    }

    /// Before ROLLBACK: 55P04 if a variable has a label that the transaction has added, or a loop
    /// may have one, here or in a caller.
    pub(super) fn refuse_kept_labels(&self) -> Result<(), Report> {
        let labels = &self.session.new_labels;
        if labels.is_empty() {
            return Ok(());
        }
        if let Some(obstacle) =
            self.session.calls.callers.lock().iter().find_map(|it| it.obstacle.clone())
        {
            return Err(obstacle);
        }
        if !self.loops.is_empty() {
            let message = "cannot roll back a new enum value inside a loop over a query";
            return Err(Report::new(SqlState::UNSAFE_NEW_ENUM_VALUE_USAGE, message));
        }
        self.slots.iter().try_for_each(|slot| match slot {
            Slot::Value(ty, value) => refuse(labels, value, *ty),
            Slot::Row(Some(shape), Some(values)) => (shape.definition().visible().zip(values))
                .try_for_each(|((_, column), value)| refuse(labels, value, column.ty)),
            Slot::Row(..) => Ok(()),
        })
    }
}

fn refuse(labels: &[Oid], value: &Datum, ty: SqlType) -> Result<(), Report> {
    match (value, ty.scalar) {
        (Datum::Array(elements), _) => elements.iter().try_for_each(|it| refuse(labels, it, ty)),
        (Datum::Bytea(row), scalar) if scalar.is_row() => {
            let columns = record_text::columns(row).map_err(|error| error.report())?;
            columns.iter().try_for_each(|(ty, value)| guarded(|| refuse(labels, value, *ty)))
        }
        (Datum::Int8(value), Scalar::Enum(of)) => {
            let definition = of.definition();
            let new = definition.label(*value).filter(|label| labels.contains(&label.oid));
            let Some(label) = new else { return Ok(()) };
            let message = format!(
                "unsafe use of new value \"{}\" of enum type {}",
                label.name, definition.display_name
            );
            Err(Report::new(SqlState::UNSAFE_NEW_ENUM_VALUE_USAGE, message)
                .with_hint("New enum values must be committed before they can be used."))
        }
        _ => Ok(()),
    }
}
