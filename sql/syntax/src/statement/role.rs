//! Roles: CREATE, ALTER and DROP ROLE, USER and GROUP; and who owns what: OWNER TO, REASSIGN OWNED,
//! DROP OWNED. What they may do is in [`crate::statement::grant`].

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{Ident, ObjectName, SchemaName, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::refusal;
use crate::ident::ident_name;
use crate::statement::grant::{self, DefaultPrivilegesStatement, Grant, GrantRole};
use crate::statement::object::ObjectKind;
use crate::statement::operator_and_cast::{self, OperatorSignature};
use crate::statement::policy::{self, PolicyStatement};
use crate::statement::routine::{self, RoutineName, RoutineWord};
use crate::tokens::accepts;

/// A role as statements name it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoleName {
    Named(String),
    /// CURRENT_USER and CURRENT_ROLE.
    Current,
    Session,
    /// Everybody.
    Public,
}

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

/// What ALTER ROLE … SET and RESET do.
#[derive(Clone, PartialEq, Debug)]
pub enum SettingChange {
    /// The SET as a statement by itself.
    Set(Box<Statement>),
    FromCurrent(String),
    Reset(String),
    ResetAll,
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

type Parsed<T> = Result<T, ParserError>;

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let words: Vec<String> = tokens
        .iter()
        .filter(|t| !matches!(t.token, Token::Whitespace(_)))
        .map(|t| match &t.token {
            Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
            _ => String::new(),
        })
        .collect();
    let word = |at: usize| words.get(at).map_or("", String::as_str);
    match (word(0), word(1)) {
        _ if policy::begins(word(0), word(1)) => true,
        ("GRANT" | "REVOKE", _) | ("REASSIGN" | "DROP", "OWNED") => true,
        ("CREATE" | "ALTER" | "DROP", "ROLE" | "GROUP") => true,
        ("CREATE" | "ALTER" | "DROP", "USER") => word(2) != "MAPPING" || words.len() == 3,
        ("ALTER", "DEFAULT") => word(2) == "PRIVILEGES",
        ("ALTER", kind) => changes_owner(kind, &words),
        _ => false,
    }
}

/// Whether an ALTER of something ends with OWNER TO and a role. Relations have theirs in
/// [`crate::statement::alter_table`].
fn changes_owner(kind: &str, words: &[String]) -> bool {
    const KINDS: [&str; 8] =
        ["SCHEMA", "FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE", "TYPE", "DOMAIN", "COLLATION"];
    let is_operator =
        kind == "OPERATOR" && !words.get(2).is_some_and(|word| word == "CLASS" || word == "FAMILY");
    let is_kind = KINDS.contains(&kind) || kind == "LANGUAGE" || is_operator;
    let ends =
        words.len().checked_sub(3).is_some_and(|at| words[at] == "OWNER" && words[at + 1] == "TO");
    is_kind && ends
}

/// Parses it.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    let [first, second] =
        [0, 1].map(|at| parser.peek_nth_token_ref(at).token.to_string().to_ascii_uppercase());
    if policy::begins(&first, &second) {
        return policy::parse(parser).map(RoleStatement::Policy);
    }
    if parser.parse_keyword(Keyword::GRANT) {
        return grant::grant(parser, true);
    }
    if parser.parse_keyword(Keyword::REVOKE) {
        return grant::grant(parser, false);
    }
    if accepts(parser, "reassign") {
        owned_by(parser)?;
        let roles = parser.parse_comma_separated(role_name)?;
        parser.expect_keyword(Keyword::TO)?;
        return Ok(RoleStatement::ReassignOwned { roles, to: role_name(parser)? });
    }
    if parser.parse_keyword(Keyword::CREATE) {
        let is_user = role_word(parser)? == "USER";
        let name = new_role_name(parser)?;
        let _ = parser.parse_keyword(Keyword::WITH);
        let mut options = options(parser, true)?;
        if is_user && !options.iter().any(|option| matches!(option, RoleOption::Login(_))) {
            options.push(RoleOption::Login(true));
        }
        return Ok(RoleStatement::Create { name, options });
    }
    if parser.parse_keyword(Keyword::DROP) {
        if parser.peek_token_ref().token.to_string().eq_ignore_ascii_case("owned") {
            owned_by(parser)?;
            let roles = parser.parse_comma_separated(role_name)?;
            return Ok(RoleStatement::DropOwned { roles, cascade: grant::cascades(parser) });
        }
        role_word(parser)?;
        let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
        return Ok(RoleStatement::Drop {
            if_exists,
            roles: parser.parse_comma_separated(role_name)?,
        });
    }
    parser.expect_keyword(Keyword::ALTER)?;
    if parser.parse_keyword(Keyword::DEFAULT) {
        accepts(parser, "privileges");
        return grant::default_privileges(parser);
    }
    if is_role_word(parser) { alter_role(parser) } else { change_owner(parser) }
}

fn owned_by(parser: &mut Parser<'_>) -> Parsed<()> {
    let next = parser.peek_token();
    if !accepts(parser, "owned") {
        return parser.expected("OWNED", next);
    }
    parser.expect_keyword(Keyword::BY)?;
    Ok(())
}

fn is_role_word(parser: &Parser<'_>) -> bool {
    matches!(&parser.peek_token_ref().token, Token::Word(word)
        if matches!(word.value.to_ascii_uppercase().as_str(), "ROLE" | "USER" | "GROUP"))
}

/// ROLE, USER or GROUP.
fn role_word(parser: &mut Parser<'_>) -> Parsed<String> {
    let next = parser.peek_token();
    if !is_role_word(parser) {
        return parser.expected("ROLE, USER or GROUP", next);
    }
    Ok(parser.next_token().token.to_string().to_ascii_uppercase())
}

/// A role, be it named by a word.
pub(crate) fn role_name(parser: &mut Parser<'_>) -> Parsed<RoleName> {
    let token = parser.peek_token();
    let ident = parser.parse_identifier()?;
    if ident.quote_style.is_none() {
        match ident.value.to_ascii_uppercase().as_str() {
            "CURRENT_USER" | "CURRENT_ROLE" => return Ok(RoleName::Current),
            "SESSION_USER" => return Ok(RoleName::Session),
            word if is_reserved(word) => return parser.expected("a role", token),
            _ => {}
        }
    }
    match ident_name(&ident).as_str() {
        "public" => Ok(RoleName::Public),
        "none" => Err(reserved("none", &token)),
        name => Ok(RoleName::Named(name.to_owned())),
    }
}

/// Keywords that name no role unless they are quoted.
fn is_reserved(word: &str) -> bool {
    types::text::keywords::class_of(word).0 == "R"
}

/// Refuses CREATE SCHEMA … AUTHORIZATION with a keyword that names no role.
pub(crate) fn refuse_reserved_owner(statement: &Statement, source: &str) -> Result<(), Report> {
    let Statement::CreateSchema { schema_name, .. } = statement else { return Ok(()) };
    let (SchemaName::UnnamedAuthorization(user) | SchemaName::NamedAuthorization(_, user)) =
        schema_name
    else {
        return Ok(());
    };
    let is_special = ["current_user", "current_role", "session_user"]
        .contains(&user.value.to_ascii_lowercase().as_str());
    let report = if ident_name(user) == "none" {
        Report::new(SqlState::RESERVED_NAME, "role name \"none\" is reserved")
    } else if user.quote_style.is_none() && !is_special && is_reserved(&user.value) {
        Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{}\"", user.value))
    } else {
        return Ok(());
    };
    Err(match crate::position::position_of(user.span.start, source) {
        Some(position) => report.at(position),
        None => report,
    })
}

fn reserved(name: &str, token: &TokenWithSpan) -> ParserError {
    refusal(SqlState::RESERVED_NAME, &format!("role name \"{name}\" is reserved"), token)
}

/// A name that a role is to have.
fn new_role_name(parser: &mut Parser<'_>) -> Parsed<String> {
    let token = parser.peek_token();
    match role_name(parser)? {
        RoleName::Named(name) => Ok(name),
        RoleName::Public => Err(reserved("public", &token)),
        RoleName::Current | RoleName::Session => Err(no_own_name(&token)),
    }
}

/// A word that means a role, in place of a role's own name.
fn no_own_name(token: &TokenWithSpan) -> ParserError {
    let word = token.token.to_string().to_ascii_uppercase();
    refusal(SqlState::RESERVED_NAME, &format!("{word} cannot be used as a role name here"), token)
}

fn alter_role(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    role_word(parser)?;
    let is_all = parser.parse_keyword(Keyword::ALL);
    let token = parser.peek_token();
    let role = if is_all { None } else { Some(role_name(parser)?) };
    if role.is_some() && parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        let Some(RoleName::Named(from)) = &role else { return Err(no_own_name(&token)) };
        return Ok(RoleStatement::Rename { from: from.clone(), to: new_role_name(parser)? });
    }
    for (verb, adds) in [(Keyword::ADD, true), (Keyword::DROP, false)] {
        if let Some(group) = &role
            && parser.parse_keywords(&[verb, Keyword::USER])
        {
            return Ok(RoleStatement::AlterMembers {
                group: group.clone(),
                adds,
                members: parser.parse_comma_separated(role_name)?,
            });
        }
    }
    let in_database = parser.parse_keywords(&[Keyword::IN, Keyword::DATABASE]);
    let database = if in_database { Some(ident_name(&parser.parse_identifier()?)) } else { None };
    if let Some(change) = setting_change(parser)? {
        return Ok(RoleStatement::AlterSettings { role, database, change });
    }
    let Some(role) = role.filter(|_| database.is_none()) else {
        return parser.expected("SET or RESET", token);
    };
    let _ = parser.parse_keyword(Keyword::WITH);
    Ok(RoleStatement::Alter { role, options: options(parser, false)? })
}

fn setting_change(parser: &mut Parser<'_>) -> Parsed<Option<SettingChange>> {
    if parser.parse_keyword(Keyword::RESET) {
        if parser.parse_keyword(Keyword::ALL) {
            return Ok(Some(SettingChange::ResetAll));
        }
        return Ok(Some(SettingChange::Reset(setting_name(parser)?)));
    }
    if !parser.peek_keyword(Keyword::SET) {
        return Ok(None);
    }
    let from_current = parser.maybe_parse(|parser| {
        parser.expect_keyword(Keyword::SET)?;
        let name = setting_name(parser)?;
        parser.expect_keyword(Keyword::FROM)?;
        parser.expect_keyword(Keyword::CURRENT)?;
        Ok(name)
    })?;
    Ok(Some(match from_current {
        Some(name) => SettingChange::FromCurrent(name),
        None => SettingChange::Set(Box::new(parser.parse_statement()?)),
    }))
}

fn setting_name(parser: &mut Parser<'_>) -> Parsed<String> {
    let name = parser.parse_object_name(false)?;
    let parts: Vec<String> =
        name.0.iter().filter_map(|part| part.as_ident()).map(ident_name).collect();
    Ok(parts.join("."))
}

fn options(parser: &mut Parser<'_>, creates: bool) -> Parsed<Vec<RoleOption>> {
    let mut options: Vec<RoleOption> = Vec::new();
    loop {
        let token = parser.peek_token();
        if matches!(token.token, Token::EOF | Token::SemiColon) {
            return Ok(options);
        }
        let option = option(parser, creates)?;
        let same =
            |known: &RoleOption| std::mem::discriminant(known) == std::mem::discriminant(&option);
        if options.iter().any(same) {
            return Err(refusal(
                SqlState::SYNTAX_ERROR,
                "conflicting or redundant options",
                &token,
            ));
        }
        options.push(option);
    }
}

/// An option that is on or off.
type Switch = fn(bool) -> RoleOption;

fn option(parser: &mut Parser<'_>, creates: bool) -> Parsed<RoleOption> {
    let token = parser.next_token();
    let Token::Word(word) = &token.token else { return parser.expected("an option", token) };
    let word = word.value.to_ascii_uppercase();
    let names = |parser: &mut Parser<'_>| parser.parse_comma_separated(role_name);
    let switches: [(&str, Switch); 7] = [
        ("SUPERUSER", RoleOption::Superuser),
        ("INHERIT", RoleOption::Inherit),
        ("CREATEROLE", RoleOption::CreateRole),
        ("CREATEDB", RoleOption::CreateDatabase),
        ("LOGIN", RoleOption::Login),
        ("REPLICATION", RoleOption::Replication),
        ("BYPASSRLS", RoleOption::BypassRowSecurity),
    ];
    let switch =
        switches.into_iter().find(|(known, _)| word.strip_prefix("NO").unwrap_or(&word) == *known);
    if let Some((known, option)) = switch {
        return Ok(option(word == known));
    }
    Ok(match word.as_str() {
        "CONNECTION" if accepts(parser, "limit") => RoleOption::ConnectionLimit(number(parser)?),
        "ENCRYPTED" if accepts(parser, "password") => {
            RoleOption::Password(Some(routine::required_string(parser)?))
        }
        "UNENCRYPTED" => {
            return Err(refusal(
                SqlState::FEATURE_NOT_SUPPORTED,
                "UNENCRYPTED PASSWORD is no longer supported",
                &token,
            ));
        }
        "PASSWORD" if parser.parse_keyword(Keyword::NULL) => RoleOption::Password(None),
        "PASSWORD" => RoleOption::Password(Some(routine::required_string(parser)?)),
        "VALID" if accepts(parser, "until") => {
            RoleOption::ValidUntil(routine::required_string(parser)?)
        }
        "SYSID" if creates => {
            number(parser)?;
            RoleOption::SystemId
        }
        "IN" if creates && is_role_word(parser) => {
            role_word(parser)?;
            RoleOption::InRoles(names(parser)?)
        }
        "ROLE" | "USER" => RoleOption::Members(names(parser)?),
        "ADMIN" if creates => RoleOption::Admins(names(parser)?),
        "SYSID" | "IN" | "ADMIN" => return parser.expected("an option", token),
        _ => {
            let message = format!("unrecognized role option \"{}\"", word.to_ascii_lowercase());
            return Err(refusal(SqlState::SYNTAX_ERROR, &message, &token));
        }
    })
}

fn number(parser: &mut Parser<'_>) -> Parsed<i32> {
    let negative = parser.consume_token(&Token::Minus);
    let token = parser.next_token();
    let digits =
        if let Token::Number(digits, _) = &token.token { digits.parse::<i32>().ok() } else { None };
    match digits {
        Some(number) => Ok(if negative { -number } else { number }),
        None => parser.expected("a number", token),
    }
}

/// What follows ALTER, up to OWNER TO and the role.
fn change_owner(parser: &mut Parser<'_>) -> Parsed<RoleStatement> {
    let word = parser.next_token().token.to_string().to_ascii_uppercase();
    let name_of = |ident: &Ident| ident_name(ident);
    let object = match word.as_str() {
        "SCHEMA" => OwnedObject::Schema(name_of(&parser.parse_identifier()?)),
        "TYPE" | "DOMAIN" => OwnedObject::Type {
            is_domain: word == "DOMAIN",
            name: parser.parse_object_name(false)?,
        },
        "COLLATION" => OwnedObject::Collation(parser.parse_object_name(false)?),
        "OPERATOR" => OwnedObject::Operator(operator_and_cast::signature(parser)?),
        "LANGUAGE" => OwnedObject::Language(name_of(&parser.parse_identifier()?)),
        word => {
            let word = match word {
                "FUNCTION" => RoutineWord::Function,
                "PROCEDURE" => RoutineWord::Procedure,
                "AGGREGATE" => RoutineWord::Aggregate,
                _ => RoutineWord::Routine,
            };
            OwnedObject::Routine(word, routine::routine_name(parser)?)
        }
    };
    let next = parser.peek_token();
    if !accepts(parser, "owner") {
        return parser.expected("OWNER", next);
    }
    parser.expect_keyword(Keyword::TO)?;
    Ok(RoleStatement::ChangeOwner { object, to: role_name(parser)? })
}
