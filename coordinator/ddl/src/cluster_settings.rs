//! ALTER SYSTEM, for the settings of the whole cluster.

use catalog::state::changes::Change;
use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::settings::cluster;
use syntax::statement::setting::SettingChange;

use crate::change::transaction::refuse_in_block;

/// How often a change is proposed while others get ahead of it.
const ATTEMPTS_MAX: u32 = 10;

/// Runs ALTER SYSTEM with this SET or RESET. The new value holds at once.
pub(crate) async fn alter(session: &SessionState, change: &SettingChange) -> Result<(), Report> {
    let (name, value) = assignment(change)?;
    refuse_in_block(session, "ALTER SYSTEM")?;
    if !session.is_superuser() {
        return Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set parameter \"{name}\""),
        ));
    }
    let coordinator = &session.coordinator;
    let mut attempts = 1..ATTEMPTS_MAX;
    loop {
        // All settings are stored together, and another coordinator may just have changed one.
        coordinator.catch_up().await?;
        let state = coordinator.cache.current();
        let settings = cluster::changed(state.cluster_settings(), &name, value.as_deref())?;
        // It depends on no schema, so no version is too old for it.
        match coordinator
            .propose(CatalogVersion(u64::MAX), &[Change::PutClusterSettings(settings)])
            .await
        {
            Err(error)
                if error.sqlstate == SqlState::SERIALIZATION_FAILURE
                    && attempts.next().is_some() => {}
            proposed => return proposed.map(drop),
        }
    }
}

/// The setting and its value; `None` for the default.
fn assignment(change: &SettingChange) -> Result<(String, Option<String>), Report> {
    if let SettingChange::Set { name, values } = change
        && values.len() > 1
    {
        let message = format!("SET {name} takes only one argument");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let (name, value) =
        change.assigned().ok_or_else(|| Report::unsupported("ALTER SYSTEM RESET ALL"))?;
    Ok((name.to_owned(), value))
}
