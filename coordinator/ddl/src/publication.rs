//! CREATE, ALTER and DROP PUBLICATION.

mod tables;

use catalog::objects::roles::ObjectPrivileges;
use catalog::objects::streams::{Actions, Publication};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::settings::parse_bool;
use syntax::clause::role_name::RoleName;
use syntax::statement::extension::NamedOption;
use syntax::statement::publication::{Action, Object, PublicationStatement};

use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::comment;
use crate::permissions::privileges::{may_create_schemas, must_own};
use crate::role::roles::Work;

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &PublicationStatement,
) -> Result<StatementResult, Report> {
    let PublicationStatement { name, action, .. } = statement;
    match action {
        Action::Create { has_all_tables } => create(session, statement, *has_all_tables).await?,
        Action::Drop { if_exists, others } => {
            for name in std::iter::once(name).chain(others) {
                match owned(session, name) {
                    Err(error) if *if_exists && error.sqlstate == SqlState::UNDEFINED_OBJECT => {
                        let message = format!("{}, skipping", error.message);
                        session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
                    }
                    publication => drop(session, publication?.oid).await?,
                }
            }
        }
        _ => alter(session, owned(session, name)?, statement).await?,
    }
    Ok(StatementResult::Command(statement.tag().into()))
}

/// Drops a publication, with the entries of its tables.
pub(crate) async fn drop(session: &mut SessionState, publication: Oid) -> Result<(), Report> {
    tables::remove_all(session, publication).await?;
    propose_now(session, &[Change::DropPublication(publication)]).await
}

fn owned(session: &SessionState, name: &str) -> Result<Publication, Report> {
    let state = session.state();
    let found = state.publications().find(|it| it.name == name).ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"))
    })?;
    must_own(&state, session.role(), found.oid, "publication", name)?;
    Ok(Publication::clone(found))
}

fn require_free(state: &CatalogState, name: &str) -> Result<(), Report> {
    if state.publications().all(|it| it.name != name) {
        return Ok(());
    }
    Err(Report::new(SqlState::DUPLICATE_OBJECT, format!("publication \"{name}\" already exists")))
}

fn require_superuser(session: &SessionState, to: &str) -> Result<(), Report> {
    if session.state().is_superuser(session.role()) {
        return Ok(());
    }
    Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be superuser to {to}")))
}

fn has_schemas(objects: &[Object]) -> bool {
    objects.iter().any(|object| matches!(object, Object::Schema(_)))
}

async fn create(
    session: &mut SessionState,
    statement: &PublicationStatement,
    has_all_tables: bool,
) -> Result<(), Report> {
    let state = session.state();
    may_create_schemas(&state, session.role(), &session.settings)?;
    if has_all_tables {
        require_superuser(session, "create FOR ALL TABLES publication")?;
    }
    require_free(&state, &statement.name)?;
    let mut publication = Publication {
        oid: Ids::take(session, 1).await?.oid()?,
        database: state.own_database(),
        name: statement.name.clone(),
        has_all_tables,
        schemas: Vec::new(),
        actions: Actions { insert: true, update: true, delete: true, truncate: true },
        is_via_root: false,
        sends_generated: false,
    };
    set_options(&mut publication, &statement.options)?;
    if has_schemas(&statement.objects) {
        require_superuser(session, "create FOR TABLES IN SCHEMA publication")?;
    }
    propose_now(session, &[Change::PutPublication(publication.clone())]).await?;
    tables::add(session, &mut publication, &statement.objects).await?;
    store(session, publication).await
}

async fn alter(
    session: &mut SessionState,
    mut publication: Publication,
    PublicationStatement { name, action, objects, options }: &PublicationStatement,
) -> Result<(), Report> {
    if has_schemas(objects) && *action != Action::DropObjects {
        require_superuser(session, "add or set schemas")?;
    }
    if publication.has_all_tables && !objects.is_empty() {
        let what = if has_schemas(objects) { "Schemas" } else { "Tables" };
        let message = format!("publication \"{name}\" is defined as FOR ALL TABLES");
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(
            format!("{what} cannot be added to or dropped from FOR ALL TABLES publications."),
        ));
    }
    match action {
        Action::AddObjects => tables::add(session, &mut publication, objects).await?,
        Action::DropObjects => tables::remove(session, &mut publication, objects).await?,
        Action::SetObjects => {
            publication.schemas.clear();
            tables::remove_all(session, publication.oid).await?;
            tables::add(session, &mut publication, objects).await?;
        }
        Action::Rename(new) => {
            require_free(&session.state(), new)?;
            publication.name.clone_from(new);
        }
        Action::SetOwner(role) => return set_owner(session, &publication, role).await,
        Action::Comment(text) => {
            let change = comment::change(publication.oid, 0, text.as_deref());
            return propose_now(session, &[change]).await;
        }
        _ => set_options(&mut publication, options)?,
    }
    store(session, publication).await
}

async fn store(session: &SessionState, publication: Publication) -> Result<(), Report> {
    if publication.sends_generated {
        require_generated_columns(&session.state())?;
    }
    tables::check_entries(&session.state(), &publication)?;
    propose_now(session, &[Change::PutPublication(publication)]).await
}

/// Older nodes would leave generated columns out of the stream.
fn require_generated_columns(state: &CatalogState) -> Result<(), Report> {
    state.require_upgraded("a publication of generated columns")
}

async fn set_owner(
    session: &SessionState,
    publication: &Publication,
    role: &RoleName,
) -> Result<(), Report> {
    let (state, own) = (session.state(), session.role());
    let (owner, owner_name) = Work::of(session).role(role).map(|it| (it.oid, it.name.clone()))?;
    if !state.is_superuser(own) {
        let refused = |message| Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
        if !state.may_become(own, owner) {
            return Err(refused(format!("must be member of role \"{owner_name}\"")));
        }
        may_create_schemas(&state, owner, &session.settings)?;
        let is_whole = publication.has_all_tables || !publication.schemas.is_empty();
        if is_whole && !state.is_superuser(owner) {
            let name = &publication.name;
            return Err(refused(format!(
                "permission denied to change owner of publication \"{name}\""
            )));
        }
    }
    let owned = ObjectPrivileges::of_owner(publication.oid, owner);
    propose_now(session, &[RoleChange::PutPrivileges(owned).into()]).await
}

fn set_options(publication: &mut Publication, options: &[NamedOption]) -> Result<(), Report> {
    let refused = |message: String| Report::new(SqlState::SYNTAX_ERROR, message);
    for (at, (name, parts)) in options.iter().enumerate() {
        let value = parts.join(".");
        match name.as_str() {
            _ if options[..at].iter().any(|(earlier, _)| earlier == name) => {
                return Err(refused("conflicting or redundant options".to_owned()));
            }
            "publish" => {
                let mut actions = Actions::default();
                for word in value.split(',').filter(|_| !value.trim().is_empty()) {
                    *match word.trim().to_ascii_lowercase().as_str() {
                        "insert" => &mut actions.insert,
                        "update" => &mut actions.update,
                        "delete" => &mut actions.delete,
                        "truncate" => &mut actions.truncate,
                        other => {
                            let known = "unrecognized value for publication option \"publish\"";
                            return Err(refused(format!("{known}: \"{other}\"")));
                        }
                    } = true;
                }
                publication.actions = actions;
            }
            "publish_via_partition_root" => {
                let flag = if parts.is_empty() { Some(true) } else { parse_bool(&value) };
                publication.is_via_root =
                    flag.ok_or_else(|| refused(format!("{name} requires a Boolean value")))?;
            }
            "publish_generated_columns" => {
                publication.sends_generated = match value.to_ascii_lowercase().as_str() {
                    "none" => false,
                    "stored" => true,
                    _ => {
                        let message = format!(
                            "invalid value for publication parameter \"{name}\": \"{value}\""
                        );
                        let detail = "Valid values are \"none\" and \"stored\".";
                        return Err(refused(message).with_detail(detail));
                    }
                };
            }
            _ => return Err(refused(format!("unrecognized publication parameter: \"{name}\""))),
        }
    }
    Ok(())
}
