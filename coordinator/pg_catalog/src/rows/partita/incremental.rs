//! The incremental materialized views, and how far their maintenance is.

use catalog::objects::privileges::Members;
use catalog::oracle::physical_micros;
use common::datum::Datum;
use futures::FutureExt;
use futures::future::BoxFuture;
use views::Status;

use crate::rows::{NULL, Reading, Row, oid, text};

pub(super) fn incremental_views(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (all, mut rows): (Vec<_>, _) =
            (reading.catalog.incremental_views().map(|it| it.oid).collect(), Vec::new());
        let (state, role) = (reading.catalog, reading.system.settings.role);
        for view in all {
            // An error may show values of the view's tables.
            let is_owner = state.has_privileges_of(role, state.owner(view));
            let (word, at, error) = match views::status(coordinator, view).await {
                Status::Unpopulated => ("unpopulated", NULL, NULL),
                Status::Building => ("building", NULL, NULL),
                Status::Following(at) => ("following", Datum::Timestamp(physical_micros(at)), NULL),
                Status::Failing(error) => {
                    ("failing", NULL, if is_owner { text(error) } else { NULL })
                }
            };
            rows.push(vec![oid(view), text(word), at, error]);
        }
        rows
    }
    .boxed()
}
