//! ALTER SYSTEM, for the settings of the whole cluster.

use catalog::objects::{Group, placements};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use executor::session::set_statement::{assigned_text, setting_name};
use schema::settings::cluster;
use sqlparser::ast::{Reset, Set, Statement};

use crate::change::transaction::refuse_in_block;

/// How often a change is proposed while others get ahead of it.
const ATTEMPTS_MAX: u32 = 10;

/// Runs ALTER SYSTEM with this SET or RESET. The new value holds at once.
pub(crate) async fn alter(session: &SessionState, change: &Statement) -> Result<(), Report> {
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
        let before = state.cluster_settings();
        let settings = cluster::changed(before.clone(), &name, value.as_deref())?;
        // An earlier release would drop these without a word.
        if (settings.group_size_kb, settings.timestamps)
            != (before.group_size_kb, before.timestamps)
        {
            state.require_protocol(Group::CREATION_PROTOCOL, &name)?;
        }
        if settings.max_clock_offset_ms != before.max_clock_offset_ms {
            state.require_protocol(placements::FIRST_PROTOCOL, &name)?;
        }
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
fn assignment(change: &Statement) -> Result<(String, Option<String>), Report> {
    match change {
        Statement::Set(Set::SingleAssignment { variable, values, .. }) => {
            let name = setting_name(variable);
            if values.len() > 1 {
                return Err(Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("SET {name} takes only one argument"),
                ));
            }
            let value = assigned_text(&name, values);
            Ok((name, value))
        }
        Statement::Reset(reset) if let Reset::ConfigurationParameter(name) = &reset.reset => {
            Ok((setting_name(name), None))
        }
        other => Err(Report::unsupported(format!("ALTER SYSTEM {other}"))),
    }
}
