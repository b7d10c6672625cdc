//! Roles: CREATE, ALTER and DROP ROLE, USER and GROUP; and who owns what: OWNER TO, REASSIGN OWNED,
//! DROP OWNED. What they may do is in [`crate::statement::grant`].

use common::sqlstate::SqlState;

use crate::ast::ObjectName;
use crate::clause::object_kind::ObjectKind;
use crate::clause::role_name::{RoleName, reserved, role_name};
use crate::parser::{Parsed, Parser, error_at, invalid};
use crate::statement::grant::{DefaultPrivilegesStatement, Grant, GrantRole};
use crate::statement::operator_and_cast::OperatorSignature;
use crate::statement::policy::PolicyStatement;
use crate::statement::routine::{RoutineName, RoutineWord};
use crate::statement::setting::{self, SettingChange};
use crate::statement::{Statement, Verb};

/// An option of CREATE and ALTER ROLE.
#[derive(Clone, PartialEq, Debug)]
pub enum RoleOption {
    Superuser(bool),
    Inherit(bool),
    CreateRole(bool),
    CreateDatabase(bool),
    Login(bool),
    Replication(bool),
    BypassRowSecurity(bool),
    ConnectionLimit(i32),
    /// `None`: PASSWORD NULL.
    Password(Option<String>),
    ValidUntil(String),
    /// The roles that it shall be in.
    InRoles(Vec<RoleName>),
    Members(Vec<RoleName>),
    Admins(Vec<RoleName>),
    /// Accepted, with a notice that it has no effect.
    SystemId,
}

/// An object that has an owner.
#[derive(Clone, PartialEq, Debug)]
pub enum OwnedObject {
    Relation { kind: ObjectKind, if_exists: bool, name: ObjectName },
    Schema(String),
    Routine(RoutineWord, RoutineName),
    Type { is_domain: bool, name: ObjectName },
    Collation(ObjectName),
    Operator(OperatorSignature),
    Language(String),
}

/// A statement about roles.
#[derive(Clone, PartialEq, Debug)]
pub enum RoleStatement {
    Create {
        name: String,
        options: Vec<RoleOption>,
    },
    Alter {
        role: RoleName,
        options: Vec<RoleOption>,
    },
    /// ALTER GROUP … ADD and DROP USER.
    AlterMembers {
        group: RoleName,
        adds: bool,
        members: Vec<RoleName>,
    },
    Rename {
        from: String,
        to: String,
    },
    /// Without a role: ALL.
    AlterSettings {
        role: Option<RoleName>,
        database: Option<String>,
        change: SettingChange,
    },
    Drop {
        if_exists: bool,
        roles: Vec<RoleName>,
    },
    GrantRole(GrantRole),
    Grant(Grant),
    DefaultPrivileges(DefaultPrivilegesStatement),
    ChangeOwner {
        object: OwnedObject,
        to: RoleName,
    },
    ReassignOwned {
        roles: Vec<RoleName>,
        to: RoleName,
    },
    DropOwned {
        roles: Vec<RoleName>,
        cascade: bool,
    },
    Policy(PolicyStatement),
}

/// What follows CREATE, ALTER or DROP for a role; and DROP OWNED.
pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<RoleStatement> {
    if parser.clause("owned by")? {
        return Ok(RoleStatement::DropOwned {
            roles: parser.list(role_name)?,
            cascade: parser.cascades(),
        });
    }
    let is_user = parser.label()?.name == "user";
    Ok(match verb {
        Verb::Create => {
            let (name, mut options) = (own_name(parser)?, options(parser, true)?);
            if is_user && !options.iter().any(|option| matches!(option, RoleOption::Login(_))) {
                options.push(RoleOption::Login(true));
            }
            RoleStatement::Create { name, options }
        }
        Verb::Drop => RoleStatement::Drop {
            if_exists: parser.take("if exists"),
            roles: parser.list(role_name)?,
        },
        _ => alter(parser)?,
    })
}

pub(super) fn reassign(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    parser.expect("reassign owned by")?;
    let roles = parser.list(role_name)?;
    parser.expect("to")?;
    Ok(RoleStatement::ReassignOwned { roles, to: role_name(parser)? })
}

/// OWNER TO, after the name of an object.
pub(super) fn change_owner(parser: &mut Parser<'_>, object: OwnedObject) -> Parsed<Statement> {
    parser.expect("owner to")?;
    Ok(Statement::Role(Box::new(RoleStatement::ChangeOwner { object, to: role_name(parser)? })))
}

/// What follows ALTER in ALTER LANGUAGE … OWNER TO.
pub(super) fn language_owner(parser: &mut Parser<'_>) -> Parsed<Statement> {
    parser.expect("language")?;
    let language = OwnedObject::Language(parser.plain_name()?);
    change_owner(parser, language)
}

/// The name of a role, for which no keyword may stand.
fn own_name(parser: &mut Parser<'_>) -> Parsed<String> {
    let (at, word) = (parser.span(), parser.text(0).to_ascii_uppercase());
    match role_name(parser)? {
        RoleName::Named(name) => Ok(name),
        RoleName::Public => Err(reserved("public", at)),
        RoleName::Current | RoleName::Session => {
            let message = format!("{word} cannot be used as a role name here");
            Err(error_at(SqlState::RESERVED_NAME, message, at))
        }
    }
}

fn alter(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    if parser.text(1) == "rename" {
        let from = own_name(parser)?;
        parser.expect("rename to")?;
        return Ok(RoleStatement::Rename { from, to: own_name(parser)? });
    }
    let role = (!parser.take("all")).then(|| role_name(parser)).transpose()?;
    let has_settings = matches!(parser.text(0), "in" | "set" | "reset");
    let Some(role) = role.clone().filter(|_| !has_settings) else {
        let database = parser.after("in database", Parser::plain_name)?;
        return Ok(RoleStatement::AlterSettings {
            role,
            database,
            change: setting::change(parser)?,
        });
    };
    Ok(match parser.choice(&[("add user", true), ("drop user", false)]) {
        Some(adds) => {
            RoleStatement::AlterMembers { group: role, adds, members: parser.list(role_name)? }
        }
        None => RoleStatement::Alter { role, options: options(parser, false)? },
    })
}

fn options(parser: &mut Parser<'_>, creates: bool) -> Parsed<Vec<RoleOption>> {
    parser.take("with");
    let mut options: Vec<RoleOption> = Vec::new();
    while !parser.is_at_end() {
        let (at, option) = (parser.span(), option(parser, creates)?);
        let kind = std::mem::discriminant(&option);
        if options.iter().any(|known| std::mem::discriminant(known) == kind) {
            return Err(invalid("conflicting or redundant options", at));
        }
        options.push(option);
    }
    Ok(options)
}

fn option(parser: &mut Parser<'_>, creates: bool) -> Parsed<RoleOption> {
    let at = parser.span();
    Ok(if parser.clause("connection limit")? {
        RoleOption::ConnectionLimit(parser.integer()?)
    } else if parser.take("password null") {
        RoleOption::Password(None)
    } else if parser.take("password") || parser.clause("encrypted password")? {
        RoleOption::Password(Some(parser.string()?))
    } else if parser.clause("unencrypted password")? {
        let message = "UNENCRYPTED PASSWORD is no longer supported";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, at)
            .with_hint("Remove UNENCRYPTED to store the password in encrypted form instead."));
    } else if parser.clause("valid until")? {
        RoleOption::ValidUntil(parser.string()?)
    } else if parser.take("user") || parser.take("role") {
        RoleOption::Members(parser.list(role_name)?)
    } else if creates && parser.take("sysid") {
        parser.unsigned().map(|_| RoleOption::SystemId)?
    } else if creates && parser.take("in") {
        parser.one_of(&[("role", ()), ("group", ())])?;
        RoleOption::InRoles(parser.list(role_name)?)
    } else if creates && parser.take("admin") {
        RoleOption::Admins(parser.list(role_name)?)
    } else {
        switch(parser)?
    })
}

/// An option that is on, or with NO before its name off.
fn switch(parser: &mut Parser<'_>) -> Parsed<RoleOption> {
    if matches!(parser.text(0), "sysid" | "admin") {
        return Err(parser.unexpected());
    }
    let word = parser.name()?;
    let negated = word.name.strip_prefix("no");
    let option = match negated.unwrap_or(&word.name) {
        "superuser" => RoleOption::Superuser,
        "inherit" => RoleOption::Inherit,
        "createrole" => RoleOption::CreateRole,
        "createdb" => RoleOption::CreateDatabase,
        "login" => RoleOption::Login,
        "replication" => RoleOption::Replication,
        "bypassrls" => RoleOption::BypassRowSecurity,
        _ => return Err(invalid(format!("unrecognized role option \"{}\"", word.name), word.span)),
    };
    Ok(option(negated.is_none()))
}
