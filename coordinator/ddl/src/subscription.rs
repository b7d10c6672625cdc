//! CREATE, ALTER and DROP SUBSCRIPTION. They change the catalog and the publisher's slots; a
//! coordinator that sees the definition does the rest.

mod options;
mod tables;

use std::sync::Arc;

use catalog::objects::Schema;
use catalog::objects::roles::{BOOTSTRAP, ObjectPrivileges};
use catalog::objects::subscriptions::{PROGRESS, PROGRESS_COLUMNS, Subscription};
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::sqlstate::SqlState;
use executor::inner_queries::{drop_table, run};
use executor::result::StatementResult;
use executor::session::{SessionState, definer};
use publisher::Publisher;
use syntax::ast::{Expr, ObjectName, Query};
use syntax::parse::parse_table;
use syntax::statement::subscription::{Action, SubscriptionStatement};

use self::options::{Options, SETTABLE};
use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::change::transaction::{end_alone, refuse_in_block};
use crate::role::roles::Work;

/// One statement at work.
struct Run<'a> {
    session: &'a mut SessionState,
    statement: &'a SubscriptionStatement,
    /// Whether the session has no other work, so that what cannot be undone may be done.
    stands_alone: bool,
}

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &SubscriptionStatement,
    stands_alone: bool,
) -> Result<StatementResult, Report> {
    let mut run = Run { session, statement, stands_alone };
    if let Action::Drop { .. } = statement.action
        && let Some(subscription) = run.existing()?
    {
        run.drop_slot(&subscription).await?;
    }
    let is_alone = run.session.open_block(true);
    let done =
        run.in_transaction().await.map(|()| StatementResult::Command(statement.tag().into()));
    end_alone(run.session, is_alone, done).await
}

impl Run<'_> {
    async fn in_transaction(&mut self) -> Result<(), Report> {
        self.session.begin_schema_changes().await?;
        let SubscriptionStatement { name, action, .. } = self.statement;
        if let Action::Create { connection, publications } = action {
            return self.create(connection, publications).await;
        }
        let message = format!("subscription \"{name}\" does not exist");
        match (self.existing()?, action) {
            (Some(subscription), Action::Drop { .. }) => self.drop(&subscription).await,
            (Some(subscription), _) => self.alter(Subscription::clone(&subscription)).await,
            (None, Action::Drop { if_exists: true }) => {
                self.notice(format!("{message}, skipping"));
                Ok(())
            }
            (None, _) => Err(Report::new(SqlState::UNDEFINED_OBJECT, message)),
        }
    }

    fn named(&self, name: &str) -> Option<Arc<Subscription>> {
        let state = self.session.state();
        let mut own = state.subscriptions().filter(|it| it.database == state.own_database());
        own.find(|it| it.name == name).cloned()
    }

    /// Only superusers own subscriptions.
    fn existing(&self) -> Result<Option<Arc<Subscription>>, Report> {
        let name = &self.statement.name;
        let found = self.named(name);
        if found.is_some() {
            self.require_superuser(format!("must be owner of subscription {name}"))?;
        }
        Ok(found)
    }

    fn require_superuser(&self, message: String) -> Result<(), Report> {
        let is_superuser = self.session.state().is_superuser(self.session.role());
        is_superuser
            .then_some(())
            .ok_or_else(|| Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    fn require_free(&self, name: &str) -> Result<(), Report> {
        let message = format!("subscription \"{name}\" already exists");
        self.named(name).map_or(Ok(()), |_| Err(Report::new(SqlState::DUPLICATE_OBJECT, message)))
    }

    fn require_alone(&self, command: &str) -> Result<(), Report> {
        if self.stands_alone { Ok(()) } else { refuse_in_block(self.session, command) }
    }

    fn notice(&mut self, message: String) {
        self.session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }

    async fn create(&mut self, connection: &str, publications: &[String]) -> Result<(), Report> {
        let (name, state) = (&self.statement.name, self.session.state());
        let own = ["connect", "create_slot", "enabled", "copy_data", "two_phase"];
        let options = Options::new(&self.statement.options, &[&own[..], &SETTABLE].concat())?;
        self.require_superuser("must be superuser to create subscriptions".to_owned())?;
        self.require_free(name)?;
        if options.flag("two_phase")? == Some(true) {
            return Err(Report::unsupported("a subscription with two_phase"));
        }
        let publisher = Publisher::new(connection, name)?;
        let mut subscription = Subscription {
            oid: Ids::take(self.session, 1).await?.oid()?,
            database: state.own_database(),
            name: name.clone(),
            connection: connection.to_owned(),
            publications: distinct(publications.to_vec())?,
            slot: Some(name.clone()),
            is_enabled: false,
            disables_on_error: false,
            skip: None,
            stop_at: None,
            is_binary: false,
            is_streaming: false,
            synchronous_commit: "off".to_owned(),
            tables: Vec::new(),
        };
        options.apply(&mut subscription)?;
        let offline = (options.flag("connect")? == Some(false)).then_some("connect = false");
        let idle = offline.or(subscription.slot.is_none().then_some("slot_name = NONE"));
        subscription.is_enabled = options.flag_unless("enabled", idle)?;
        let copies = options.flag_unless("copy_data", offline)?;
        let creates_slot = options.flag_unless("create_slot", idle)?;
        if creates_slot {
            self.require_alone("CREATE SUBSCRIPTION ... WITH (create_slot = true)")?;
        }
        if offline.is_none() {
            tables::refresh(self.session, &mut subscription, copies).await?;
        } else {
            let message = "tables were not subscribed, you will have to run ALTER SUBSCRIPTION ... \
                           REFRESH PUBLICATION to subscribe the tables";
            self.session.notices.push(Report::new(SqlState::WARNING, message));
        }
        self.store_new(&subscription).await?;
        if let Some(slot) = subscription.slot.filter(|_| creates_slot) {
            publisher.create_slot(&slot).await?;
            self.notice(format!("created replication slot \"{slot}\" on publisher"));
        }
        Ok(())
    }

    /// With its table of progress, which belongs to no role that could be dropped.
    async fn store_new(&mut self, subscription: &Subscription) -> Result<(), Report> {
        let (oid, name) = (Ids::take(self.session, 1).await?.oid()?, subscription.schema());
        let table = ObjectName::new([&name, PROGRESS]);
        let changes = [
            Change::CreateSchema(Schema {
                oid,
                name,
                owner: None,
                database: subscription.database,
            }),
            RoleChange::PutPrivileges(ObjectPrivileges::of_owner(oid, BOOTSTRAP)).into(),
            Change::PutSubscription(Box::new(subscription.clone())),
        ];
        propose_now(self.session, &changes).await?;
        let _acting = definer::act_as_owner(self.session, oid)?;
        let done = async {
            run(self.session, parse_table(table.clone(), PROGRESS_COLUMNS)?).await?;
            let first = Query::values([0, 0].map(Expr::number));
            run(self.session, first.inserted(table, Vec::new(), None).into()).await
        }
        .await;
        definer::leave(self.session);
        done
    }

    async fn alter(&mut self, mut subscription: Subscription) -> Result<(), Report> {
        let SubscriptionStatement { action, options: given, .. } = self.statement;
        match action {
            Action::SetConnection(connection) => {
                Publisher::new(connection, &subscription.name)?;
                subscription.connection = connection.clone();
            }
            Action::SetEnabled(true) if subscription.slot.is_none() => {
                return Err(not_ready("cannot enable subscription that does not have a slot name"));
            }
            Action::SetEnabled(is_enabled) => subscription.is_enabled = *is_enabled,
            Action::SetOptions => {
                Options::new(given, &SETTABLE)?.apply(&mut subscription)?;
                if subscription.is_enabled && subscription.slot.is_none() {
                    return Err(not_ready("cannot set slot_name = NONE for enabled subscription"));
                }
            }
            Action::Skip => {
                subscription.skip = Options::new(given, &["lsn"])?.position("lsn")?.flatten()
            }
            Action::Rename(name) => {
                self.require_free(name)?;
                subscription.name = name.clone();
            }
            Action::SetOwner(role) => {
                let role = Work::of(self.session).role(role)?.oid;
                if !self.session.state().is_superuser(role) {
                    let name = &subscription.name;
                    let message =
                        format!("permission denied to change owner of subscription \"{name}\"");
                    return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                        .with_hint("The owner of a subscription must be a superuser."));
                }
                let owned = ObjectPrivileges::of_owner(subscription.oid, role);
                return propose_now(self.session, &[RoleChange::PutPrivileges(owned).into()]).await;
            }
            _ => self.alter_publications(&mut subscription).await?,
        }
        propose_now(self.session, &[Change::PutSubscription(Box::new(subscription))]).await
    }

    async fn alter_publications(&mut self, subscription: &mut Subscription) -> Result<(), Report> {
        let SubscriptionStatement { name, action, options } = self.statement;
        let is_refresh = *action == Action::Refresh;
        let options = Options::new(options, &["refresh", "copy_data"][usize::from(is_refresh)..])?;
        let mut names = std::mem::take(&mut subscription.publications);
        let invalid = |message| Report::new(SqlState::INVALID_OBJECT_DEFINITION, message);
        match action {
            Action::SetPublications(new) => names.clone_from(new),
            Action::AddPublications(new) => names.extend_from_slice(new),
            Action::DropPublications(old) => {
                if let Some(other) = old.iter().find(|old| !names.contains(old)) {
                    return Err(invalid(format!(
                        "publication \"{other}\" is not in subscription \"{name}\""
                    )));
                }
                names.retain(|name| !old.contains(name));
            }
            _ => {}
        }
        if names.is_empty() {
            return Err(invalid("cannot drop all the publications from a subscription".to_owned()));
        }
        subscription.publications = distinct(names)?;
        if !options.flag_unless("refresh", None)? {
            return Ok(());
        }
        let command = if is_refresh {
            "ALTER SUBSCRIPTION ... REFRESH"
        } else {
            "ALTER SUBSCRIPTION with refresh"
        };
        if !subscription.is_enabled {
            return Err(not_ready(&format!("{command} is not allowed for disabled subscriptions")));
        }
        self.require_alone(command)?;
        tables::refresh(self.session, subscription, options.flag_unless("copy_data", None)?).await
    }

    /// The subscription is disabled first, so that it leaves the slot.
    async fn drop_slot(&mut self, subscription: &Subscription) -> Result<(), Report> {
        let Some(slot) = &subscription.slot else { return Ok(()) };
        self.require_alone("DROP SUBSCRIPTION")?;
        let hint = "To drop it without its slot, first DISABLE it and SET (slot_name = NONE).";
        let publisher = Publisher::new(&subscription.connection, &subscription.name)?;
        publisher.session().await.map_err(|error| error.with_hint(hint))?;
        let disabled = Subscription { is_enabled: false, ..subscription.clone() };
        propose_now(self.session, &[Change::PutSubscription(Box::new(disabled))]).await?;
        let existed = publisher.drop_slot(slot).await.map_err(|error| error.with_hint(hint))?;
        self.notice(match existed {
            true => format!("dropped replication slot \"{slot}\" on publisher"),
            false => format!("replication slot \"{slot}\" does not exist on publisher, skipping"),
        });
        Ok(())
    }

    async fn drop(&mut self, subscription: &Subscription) -> Result<(), Report> {
        let mut changes = vec![Change::DropSubscription(subscription.oid)];
        if let Some(schema) = self.session.state().schema_named(&subscription.schema()) {
            drop_table(self.session, ObjectName::new([&schema.name, PROGRESS])).await?;
            changes.push(Change::DropSchema(schema.oid));
        }
        propose_now(self.session, &changes).await
    }
}

fn distinct(names: Vec<String>) -> Result<Vec<String>, Report> {
    match names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
        Some((_, name)) => Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("publication name \"{name}\" used more than once"),
        )),
        None => Ok(names),
    }
}

fn not_ready(message: &str) -> Report {
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
