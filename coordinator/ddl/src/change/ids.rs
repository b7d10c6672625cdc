//! Allocation of ids for new objects.

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;

/// Ids for new objects, taken from the catalog in one go.
pub(crate) struct Ids {
    next: u64,
    end: u64,
}

impl Ids {
    pub(crate) async fn take(session: &SessionState, count: usize) -> Result<Self, Report> {
        let count = u32::try_from(count).map_err(|_| {
            Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many objects at once")
        })?;
        let next = session.coordinator.catalog.allocate_ids(count).await?;
        Ok(Self { next, end: next + u64::from(count) })
    }

    pub(crate) fn next(&mut self) -> Result<u64, Report> {
        if self.next >= self.end {
            return Err(Report::internal("more ids are needed than were taken"));
        }
        self.next += 1;
        Ok(self.next - 1)
    }

    pub(crate) fn oid(&mut self) -> Result<Oid, Report> {
        let id =
            u32::try_from(self.next()?).map_err(|_| Report::internal("object ids are used up"))?;
        Ok(Oid(id))
    }

    pub(crate) fn relation(&mut self) -> Result<common::ids::RelationId, Report> {
        Ok(common::ids::RelationId(self.oid()?.0))
    }

    /// The first of `count` consecutive ids.
    pub(crate) fn run(&mut self, count: usize) -> Result<u64, Report> {
        let first = self.next;
        for _ in 0..count {
            self.next()?;
        }
        Ok(first)
    }
}
