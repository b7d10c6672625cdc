//! Role membership: GRANT and REVOKE of roles.

use std::sync::Arc;

use catalog::objects::roles::{DATABASE_OWNER, Member, Role};
use catalog::state::changes::RoleChange;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use syntax::clause::role_name::RoleName;
use syntax::statement::grant::{GrantRole, MemberOptions};

use crate::role::roles::{Work, denied, missing};

pub(super) fn grant_roles(work: &mut Work<'_>, grant: &GrantRole) -> Result<(), Report> {
    // Missing members are reported first.
    grant.members.iter().try_for_each(|member| work.role(member).map(|_| ()))?;
    let grantor = grant
        .granted_by
        .as_ref()
        .map(|name| work.role(name))
        .transpose()?
        .map_or(work.user, |role| role.oid);
    for group in &grant.roles {
        let Some(name) = group.name.as_ref().filter(|_| group.columns.is_empty()) else {
            return Err(Report::new(
                SqlState::INVALID_GRANT_OPERATION,
                "column names cannot be included in GRANT/REVOKE ROLE",
            ));
        };
        let group = work.state.role_named(name).ok_or_else(|| missing(name))?.oid;
        change_members(
            work,
            group,
            &grant.members,
            &MemberChange { adds: grant.is_grant, options: grant.options, grantor },
        )?;
    }
    Ok(())
}

/// What happens to the members of a role.
pub(super) struct MemberChange {
    pub(super) adds: bool,
    /// They are set. With any of them, a REVOKE leaves the membership.
    pub(super) options: MemberOptions,
    pub(super) grantor: Oid,
}

pub(super) fn change_members(
    work: &mut Work<'_>,
    group: Oid,
    members: &[RoleName],
    change: &MemberChange,
) -> Result<(), Report> {
    let Some(role) = work.state.role(group).map(Arc::clone) else { return Ok(()) };
    let members: Vec<Arc<Role>> =
        members.iter().map(|member| work.role(member)).collect::<Result<_, _>>()?;
    if members.is_empty() {
        return Ok(());
    }
    if role.attributes.superuser {
        if !work.is_superuser {
            return Err(denied("must be superuser to alter superusers"));
        }
    } else if !work.may_create_roles() && !work.state.is_admin_of(change.grantor, group) {
        return Err(denied(format!("must have admin option on role \"{}\"", role.name)));
    }
    if change.adds && group == DATABASE_OWNER {
        return Err(Report::new(
            SqlState::INTERNAL_ERROR,
            format!("role \"{}\" cannot have explicit members", role.name),
        ));
    }
    if change.adds && change.grantor != work.user && !work.is_superuser {
        return Err(denied("must be superuser to set grantor"));
    }
    for member in members {
        if change.adds {
            add_member(work, group, &member, change)?
        } else {
            remove_member(work, group, &member, change)?
        }
    }
    Ok(())
}

fn add_member(
    work: &mut Work<'_>,
    group: Oid,
    member: &Role,
    change: &MemberChange,
) -> Result<(), Report> {
    let Some(role) = work.state.role(group).map(Arc::clone) else { return Ok(()) };
    if member.oid == DATABASE_OWNER {
        return Err(Report::new(
            SqlState::INTERNAL_ERROR,
            format!("role \"{}\" cannot be a member of any role", member.name),
        ));
    }
    if work.state.memberships(group, false).contains(&member.oid) {
        let message = format!("role \"{}\" is a member of role \"{}\"", role.name, member.name);
        return Err(Report::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    let mut role = Role::clone(&role);
    match role.members.iter_mut().find(|known| known.role == member.oid) {
        Some(known) if with_options(*known, change.options) == *known => {
            let message =
                format!("role \"{}\" is already a member of role \"{}\"", member.name, role.name);
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
            return Ok(());
        }
        Some(known) => {
            *known = with_options(Member { grantor: change.grantor, ..*known }, change.options)
        }
        None => {
            role.members.push(with_options(Member::new(member.oid, change.grantor), change.options))
        }
    }
    work.make(RoleChange::Put(role))
}

fn remove_member(
    work: &mut Work<'_>,
    group: Oid,
    member: &Role,
    change: &MemberChange,
) -> Result<(), Report> {
    let Some(role) = work.state.role(group) else { return Ok(()) };
    let mut role = Role::clone(role);
    let Some(at) = role.members.iter().position(|known| known.role == member.oid) else {
        let message = format!("role \"{}\" is not a member of role \"{}\"", member.name, role.name);
        work.notice(SqlState::WARNING, message);
        return Ok(());
    };
    if change.options != MemberOptions::default() {
        role.members[at] = with_options(role.members[at], change.options);
    } else {
        role.members.remove(at);
    }
    work.make(RoleChange::Put(role))
}

fn with_options(member: Member, options: MemberOptions) -> Member {
    Member {
        admin: options.admin.unwrap_or(member.admin),
        inherit: options.inherit.or(member.inherit),
        no_set: options.set.map_or(member.no_set, |may| !may),
        ..member
    }
}
