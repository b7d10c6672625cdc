//! Finds the tables of a subscription at its publisher.

use std::collections::HashMap;

use catalog::objects::subscriptions::{SubscribedTable, Subscription};
use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use publisher::{Publisher, missing_publications, published_tables};

use crate::change::ids::Ids;

/// Makes its tables those that are published now. The new ones are copied if it `copies`.
pub(super) async fn refresh(
    session: &mut SessionState,
    subscription: &mut Subscription,
    copies: bool,
) -> Result<(), Report> {
    let client = Publisher::new(&subscription.connection, &subscription.name)?.session().await?;
    for name in missing_publications(&client, &subscription.publications).await? {
        let message = format!("publication \"{name}\" does not exist on the publisher");
        session.notices.push(Report::new(SqlState::WARNING, message));
    }
    let published = published_tables(&client, &subscription.publications).await?;
    let (mut ids, state) = (Ids::take(session, published.len() + 1).await?, session.state());
    let known: HashMap<_, _> = subscription.tables.drain(..).map(|it| (it.table, it)).collect();
    for table in published {
        let name = format!("{}.{}", table.schema, table.name);
        let Some(oid) = state.relation_named(&table.schema, &table.name) else {
            return Err(Report::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{name}\" does not exist"),
            ));
        };
        if state.table(oid).is_none_or(|local| local.materialized.is_some()) {
            let message = format!("cannot use relation \"{name}\" as logical replication target");
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let new = SubscribedTable { table: oid, entry: copies.then(|| ids.next()).transpose()? };
        subscription.tables.push(known.get(&oid).copied().unwrap_or(new));
    }
    Ok(())
}
