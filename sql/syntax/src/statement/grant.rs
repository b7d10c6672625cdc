//! GRANT and REVOKE, and ALTER DEFAULT PRIVILEGES.

use crate::ast::{Ident, ObjectName};
use crate::clause::role_name::{RoleName, role_name};
use crate::parser::{Parsed, Parser, invalid, once};
use crate::statement::role::RoleStatement;
use crate::statement::routine::{RoutineName, RoutineWord, routine_name};

/// A privilege as it is written.
#[derive(Clone, PartialEq, Debug)]
pub struct PrivilegeName {
    /// In lower case, as far as it is not quoted; `None`: ALL.
    pub name: Option<String>,
    pub columns: Vec<String>,
}

/// The kinds of objects that are named all at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ManyObjects {
    Tables,
    Sequences,
    Functions,
    Procedures,
    Routines,
    Types,
    Schemas,
}

/// What privileges are granted on.
#[derive(Clone, PartialEq, Debug)]
pub enum GrantTarget {
    Tables(Vec<ObjectName>),
    Sequences(Vec<ObjectName>),
    Databases(Vec<String>),
    Schemas(Vec<String>),
    Languages(Vec<String>),
    Routines(RoutineWord, Vec<RoutineName>),
    Types {
        are_domains: bool,
        names: Vec<ObjectName>,
    },
    AllIn(ManyObjects, Vec<String>),
    /// Something that there is not here, by its kind.
    Other(String),
}

/// GRANT and REVOKE of privileges.
#[derive(Clone, PartialEq, Debug)]
pub struct Grant {
    pub is_grant: bool,
    /// WITH GRANT OPTION, or GRANT OPTION FOR.
    pub option: bool,
    pub privileges: Vec<PrivilegeName>,
    pub target: GrantTarget,
    pub grantees: Vec<RoleName>,
    pub granted_by: Option<RoleName>,
    pub cascade: bool,
}

/// GRANT and REVOKE of roles.
#[derive(Clone, PartialEq, Debug)]
pub struct GrantRole {
    pub is_grant: bool,
    /// What WITH sets. `… OPTION FOR` switches one off.
    pub options: MemberOptions,
    pub roles: Vec<PrivilegeName>,
    pub members: Vec<RoleName>,
    pub granted_by: Option<RoleName>,
}

/// The options of a membership, as far as they are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemberOptions {
    pub admin: Option<bool>,
    pub inherit: Option<bool>,
    pub set: Option<bool>,
}

impl MemberOptions {
    fn named(&mut self, name: &Ident) -> Parsed<&mut Option<bool>> {
        match name.name.as_str() {
            "admin" => Ok(&mut self.admin),
            "inherit" => Ok(&mut self.inherit),
            "set" => Ok(&mut self.set),
            other => Err(invalid(format!("unrecognized role option \"{other}\""), name.span)),
        }
    }
}

/// ALTER DEFAULT PRIVILEGES.
#[derive(Clone, PartialEq, Debug)]
pub struct DefaultPrivilegesStatement {
    /// None: the current one.
    pub roles: Vec<RoleName>,
    pub schemas: Vec<String>,
    pub is_grant: bool,
    pub option: bool,
    pub privileges: Vec<PrivilegeName>,
    pub objects: ManyObjects,
    pub grantees: Vec<RoleName>,
    pub cascade: bool,
}

/// GRANT or REVOKE.
pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    let is_grant = parser.one_of(&[("grant", true), ("revoke", false)])?;
    let grant_option = !is_grant && parser.clause("grant option for")?;
    let mut options = MemberOptions::default();
    let admin_option = !is_grant && parser.text(1) == "option";
    if admin_option {
        *options.named(&parser.name()?)? = Some(false);
        parser.expect("option for")?;
    }
    let is_all = parser.is("all");
    let privileges = privileges(parser)?;
    if admin_option || !(is_all || grant_option || parser.is("on")) {
        let members = grantees(parser, is_grant)?;
        if is_grant {
            parser.list_after("with", |parser| {
                let name = parser.label()?;
                let value = parser.one_of(&[("option", true), ("true", true), ("false", false)])?;
                options.named(&name).map(|option| *option = Some(value))
            })?;
        }
        let granted_by = parser.after("granted by", role_name)?;
        _ = !is_grant && parser.cascades();
        let grant = GrantRole { is_grant, options, roles: privileges, members, granted_by };
        return Ok(RoleStatement::GrantRole(grant));
    }
    parser.expect("on")?;
    let (target, grantees) = (target(parser)?, grantees(parser, is_grant)?);
    let option = grant_option || is_grant && parser.clause("with grant option")?;
    let granted_by = parser.after("granted by", role_name)?;
    let cascade = !is_grant && parser.cascades();
    let grant = Grant { is_grant, option, privileges, target, grantees, granted_by, cascade };
    Ok(RoleStatement::Grant(grant))
}

fn grantees(parser: &mut Parser<'_>, is_grant: bool) -> Parsed<Vec<RoleName>> {
    parser.expect(if is_grant { "to" } else { "from" })?;
    parser.list(|parser| {
        parser.take("group");
        role_name(parser)
    })
}

fn privileges(parser: &mut Parser<'_>) -> Parsed<Vec<PrivilegeName>> {
    let columns = |parser: &mut Parser<'_>| parser.optional_list(Parser::plain_name);
    if parser.take("all") {
        parser.take("privileges");
        return Ok(vec![PrivilegeName { name: None, columns: columns(parser)? }]);
    }
    parser.list(|parser| {
        let keywords = ["select", "references", "create", "alter system"];
        let name = match parser.choice(&keywords.map(|words| (words, words))) {
            Some(words) => words.to_owned(),
            None => parser.plain_name()?,
        };
        Ok(PrivilegeName { name: Some(name), columns: columns(parser)? })
    })
}

fn target(parser: &mut Parser<'_>) -> Parsed<GrantTarget> {
    const KINDS: [&str; 15] = [
        "table",
        "function",
        "procedure",
        "routine",
        "sequence",
        "database",
        "schema",
        "language",
        "type",
        "domain",
        "large object",
        "foreign data wrapper",
        "foreign server",
        "tablespace",
        "parameter",
    ];
    let names = |parser: &mut Parser<'_>| parser.list(Parser::plain_name);
    let qualified = |parser: &mut Parser<'_>| parser.list(Parser::qualified_name);
    let routines = |parser: &mut Parser<'_>, word| {
        parser.list(routine_name).map(|names| GrantTarget::Routines(word, names))
    };
    if parser.take("all") {
        let objects = many(parser)?;
        parser.expect("in schema")?;
        return Ok(GrantTarget::AllIn(objects, names(parser)?));
    }
    // A table may have the name of a kind.
    let is_name = matches!(parser.text(1), "to" | "from" | "," | ".");
    let kind = if is_name { None } else { parser.choice(&KINDS.map(|kind| (kind, kind))) };
    Ok(match kind.unwrap_or("table") {
        "table" => GrantTarget::Tables(qualified(parser)?),
        "function" => routines(parser, RoutineWord::Function)?,
        "procedure" => routines(parser, RoutineWord::Procedure)?,
        "routine" => routines(parser, RoutineWord::Routine)?,
        "sequence" => GrantTarget::Sequences(qualified(parser)?),
        "database" => GrantTarget::Databases(names(parser)?),
        "schema" => GrantTarget::Schemas(names(parser)?),
        "language" => GrantTarget::Languages(names(parser)?),
        kind @ ("type" | "domain") => {
            GrantTarget::Types { are_domains: kind == "domain", names: qualified(parser)? }
        }
        "large object" => {
            parser.list(Parser::number).map(|_| GrantTarget::Other("large objects".to_owned()))?
        }
        kind => {
            qualified(parser)?;
            GrantTarget::Other(format!("{}s", kind.replace("foreign data", "foreign-data")))
        }
    })
}

fn many(parser: &mut Parser<'_>) -> Parsed<ManyObjects> {
    parser.one_of(&[
        ("tables", ManyObjects::Tables),
        ("sequences", ManyObjects::Sequences),
        ("functions", ManyObjects::Functions),
        ("procedures", ManyObjects::Procedures),
        ("routines", ManyObjects::Routines),
        ("types", ManyObjects::Types),
        ("schemas", ManyObjects::Schemas),
    ])
}

/// What follows ALTER in ALTER DEFAULT PRIVILEGES.
pub(super) fn default_privileges(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    parser.expect("default privileges")?;
    let (mut roles, mut schemas) = (None, None);
    while parser.is("for") || parser.is("in") {
        let at = parser.span();
        match parser.one_of(&[("for role", true), ("for user", true), ("in schema", false)])? {
            true => once(&mut roles, parser.list(role_name)?, at)?,
            false => once(&mut schemas, parser.list(Parser::plain_name)?, at)?,
        }
    }
    let is_grant = parser.one_of(&[("grant", true), ("revoke", false)])?;
    let for_option = !is_grant && parser.clause("grant option for")?;
    let privileges = privileges(parser)?;
    parser.expect("on")?;
    Ok(RoleStatement::DefaultPrivileges(DefaultPrivilegesStatement {
        roles: roles.unwrap_or_default(),
        schemas: schemas.unwrap_or_default(),
        is_grant,
        privileges,
        objects: many(parser)?,
        grantees: grantees(parser, is_grant)?,
        option: for_option || is_grant && parser.clause("with grant option")?,
        cascade: !is_grant && parser.cascades(),
    }))
}
