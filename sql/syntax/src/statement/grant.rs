//! GRANT and REVOKE, and ALTER DEFAULT PRIVILEGES.

use common::sqlstate::SqlState;
use sqlparser::ast::ObjectName;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::errors::refusal;
use crate::ident::ident_name;
use crate::statement::role::{RoleName, RoleStatement, role_name};
use crate::statement::routine::{RoutineName, RoutineWord, routine_name};
use crate::tokens::accepts;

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
    /// WITH ADMIN OPTION, or ADMIN OPTION FOR.
    pub option: bool,
    pub roles: Vec<PrivilegeName>,
    pub members: Vec<RoleName>,
    pub granted_by: Option<RoleName>,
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

type Parsed<T> = Result<T, ParserError>;

/// Takes CASCADE or RESTRICT, if it is there; whether it is CASCADE.
pub(crate) fn cascades(parser: &mut Parser<'_>) -> bool {
    parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]) == Some(Keyword::CASCADE)
}

/// What follows GRANT or REVOKE.
pub(crate) fn grant(parser: &mut Parser<'_>, is_grant: bool) -> Parsed<RoleStatement> {
    let grant_option =
        !is_grant && parser.parse_keywords(&[Keyword::GRANT, Keyword::OPTION, Keyword::FOR]);
    let admin_option =
        !is_grant && parser.parse_keywords(&[Keyword::ADMIN, Keyword::OPTION, Keyword::FOR]);
    let privileges = privileges(parser)?;
    if admin_option || !parser.parse_keyword(Keyword::ON) {
        let members = grantees(parser, is_grant)?;
        let option = admin_option
            || is_grant && parser.parse_keywords(&[Keyword::WITH, Keyword::ADMIN, Keyword::OPTION]);
        let granted_by = granted_by(parser)?;
        let _ = !is_grant && cascades(parser);
        return Ok(RoleStatement::GrantRole(GrantRole {
            is_grant,
            option,
            roles: privileges,
            members,
            granted_by,
        }));
    }
    let target = target(parser)?;
    let grantees = grantees(parser, is_grant)?;
    let option = grant_option
        || is_grant && parser.parse_keywords(&[Keyword::WITH, Keyword::GRANT, Keyword::OPTION]);
    let granted_by = granted_by(parser)?;
    let cascade = !is_grant && cascades(parser);
    Ok(RoleStatement::Grant(Grant {
        is_grant,
        option,
        privileges,
        target,
        grantees,
        granted_by,
        cascade,
    }))
}

fn granted_by(parser: &mut Parser<'_>) -> Parsed<Option<RoleName>> {
    if !accepts(parser, "granted") {
        return Ok(None);
    }
    parser.expect_keyword(Keyword::BY)?;
    role_name(parser).map(Some)
}

fn grantees(parser: &mut Parser<'_>, is_grant: bool) -> Parsed<Vec<RoleName>> {
    parser.expect_keyword(if is_grant { Keyword::TO } else { Keyword::FROM })?;
    parser.parse_comma_separated(|parser| {
        // GROUP before a name is an older form; a role may have that name.
        if !matches!(parser.peek_nth_token_ref(1).token, Token::Comma | Token::EOF) {
            let _ = parser.parse_keyword(Keyword::GROUP);
        }
        role_name(parser)
    })
}

fn privileges(parser: &mut Parser<'_>) -> Parsed<Vec<PrivilegeName>> {
    if parser.parse_keyword(Keyword::ALL) {
        let _ = accepts(parser, "privileges");
        return Ok(vec![PrivilegeName { name: None, columns: columns(parser)? }]);
    }
    parser.parse_comma_separated(|parser| {
        let mut name = ident_name(&parser.parse_identifier()?);
        if name == "alter" && accepts(parser, "system") {
            name = "alter system".to_owned();
        }
        Ok(PrivilegeName { name: Some(name), columns: columns(parser)? })
    })
}

fn columns(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(Vec::new());
    }
    let columns = parser.parse_comma_separated(|parser| {
        parser.parse_identifier().map(|ident| ident_name(&ident))
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(columns)
}

fn names(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    parser.parse_comma_separated(|parser| parser.parse_identifier().map(|ident| ident_name(&ident)))
}

fn relations(parser: &mut Parser<'_>) -> Parsed<Vec<ObjectName>> {
    parser.parse_comma_separated(|parser| parser.parse_object_name(false))
}

/// Whether a word is there with a name after it: a table may be called as kinds of objects are.
fn kind(parser: &mut Parser<'_>, word: &str) -> bool {
    matches!(parser.peek_nth_token_ref(1).token, Token::Word(_) | Token::Number(..))
        && accepts(parser, word)
}

fn target(parser: &mut Parser<'_>) -> Parsed<GrantTarget> {
    if parser.peek_keyword(Keyword::ALL) {
        parser.next_token();
        let objects = many(parser)?;
        parser.expect_keywords(&[Keyword::IN, Keyword::SCHEMA])?;
        return Ok(GrantTarget::AllIn(objects, names(parser)?));
    }
    if parser.peek_keyword(Keyword::TABLE) {
        parser.next_token();
        return relations(parser).map(GrantTarget::Tables);
    }
    for (word, routines) in [
        ("function", RoutineWord::Function),
        ("procedure", RoutineWord::Procedure),
        ("routine", RoutineWord::Routine),
    ] {
        if kind(parser, word) {
            return Ok(GrantTarget::Routines(
                routines,
                parser.parse_comma_separated(routine_name)?,
            ));
        }
    }
    if kind(parser, "sequence") {
        return relations(parser).map(GrantTarget::Sequences);
    }
    if kind(parser, "database") {
        return names(parser).map(GrantTarget::Databases);
    }
    if kind(parser, "schema") {
        return names(parser).map(GrantTarget::Schemas);
    }
    if kind(parser, "language") {
        return names(parser).map(GrantTarget::Languages);
    }
    for (word, are_domains) in [("type", false), ("domain", true)] {
        if kind(parser, word) {
            return Ok(GrantTarget::Types { are_domains, names: relations(parser)? });
        }
    }
    for (words, what) in [
        (&["large", "object"][..], "large objects"),
        (&["foreign", "data", "wrapper"], "foreign-data wrappers"),
        (&["foreign", "server"], "foreign servers"),
        (&["tablespace"], "tablespaces"),
        (&["parameter"], "parameters"),
    ] {
        if kind(parser, words[0]) {
            words[1..].iter().for_each(|word| {
                accepts(parser, word);
            });
            parser.parse_comma_separated(|parser| {
                let next = parser.next_token();
                if parser.consume_token(&Token::Period) {
                    parser.next_token()
                } else {
                    next
                };
                Ok(())
            })?;
            return Ok(GrantTarget::Other(what.to_owned()));
        }
    }
    relations(parser).map(GrantTarget::Tables)
}

fn many(parser: &mut Parser<'_>) -> Parsed<ManyObjects> {
    let next = parser.next_token();
    Ok(match next.token.to_string().to_ascii_uppercase().as_str() {
        "TABLES" => ManyObjects::Tables,
        "SEQUENCES" => ManyObjects::Sequences,
        "FUNCTIONS" => ManyObjects::Functions,
        "PROCEDURES" => ManyObjects::Procedures,
        "ROUTINES" => ManyObjects::Routines,
        "TYPES" => ManyObjects::Types,
        "SCHEMAS" => ManyObjects::Schemas,
        _ => return parser.expected("a kind of objects", next),
    })
}

/// What follows ALTER DEFAULT PRIVILEGES.
pub(crate) fn default_privileges(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    let (mut roles, mut schemas) = (Vec::new(), Vec::new());
    loop {
        let next = parser.peek_token();
        let once = |is_said: bool| match is_said {
            true => Err(refusal(SqlState::SYNTAX_ERROR, "conflicting or redundant options", &next)),
            false => Ok(()),
        };
        if parser.parse_keyword(Keyword::FOR) {
            once(!roles.is_empty())?;
            if !(accepts(parser, "role") || accepts(parser, "user")) {
                let next = parser.peek_token();
                return parser.expected("ROLE or USER", next);
            }
            roles = parser.parse_comma_separated(role_name)?;
        } else if parser.parse_keywords(&[Keyword::IN, Keyword::SCHEMA]) {
            once(!schemas.is_empty())?;
            schemas = names(parser)?;
        } else {
            break;
        }
    }
    let is_grant =
        parser.expect_one_of_keywords(&[Keyword::GRANT, Keyword::REVOKE])? == Keyword::GRANT;
    let for_option =
        !is_grant && parser.parse_keywords(&[Keyword::GRANT, Keyword::OPTION, Keyword::FOR]);
    let privileges = privileges(parser)?;
    parser.expect_keyword(Keyword::ON)?;
    let objects = many(parser)?;
    let grantees = grantees(parser, is_grant)?;
    let option = for_option
        || is_grant && parser.parse_keywords(&[Keyword::WITH, Keyword::GRANT, Keyword::OPTION]);
    let cascade = !is_grant && cascades(parser);
    Ok(RoleStatement::DefaultPrivileges(DefaultPrivilegesStatement {
        roles,
        schemas,
        is_grant,
        option,
        privileges,
        objects,
        grantees,
        cascade,
    }))
}
