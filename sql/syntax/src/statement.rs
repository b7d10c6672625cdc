//! Statements: [`Statement`], and the rule that chooses one by its first words. Each child module
//! has the tree and the rules of one family.
//!
//! | module | statements |
//! | --- | --- |
//! | `relation`, [`view`], [`user_type`], [`trigger`], [`statistics`] | CREATE and ALTER of these |
//! | [`rule`], [`event_trigger`] | as named |
//! | [`object`] | schemas; DROP and COMMENT of objects that a name identifies |
//! | [`role`], [`grant`], [`policy`] | roles, owners, privileges and row security |
//! | [`routine`], [`aggregate`], [`operator_and_cast`] | functions, procedures, CALL and DO |
//! | [`database`], [`extension`] (and text search), [`publication`], [`subscription`] | as named |
//! | [`session`], [`setting`], [`transaction`], [`cursor`], [`copy`], [`maintenance`] | utility statements |

pub mod aggregate;
pub mod copy;
pub mod cursor;
pub mod database;
pub mod event_trigger;
pub mod extension;
pub mod grant;
pub mod maintenance;
pub mod object;
pub mod operator_and_cast;

pub mod policy;
pub mod publication;
mod relation;
pub mod role;
pub mod routine;
pub mod rule;

pub mod session;
pub mod setting;
pub mod statistics;
pub mod subscription;

pub mod transaction;
pub mod trigger;
pub mod user_type;
pub mod view;

use std::sync::Arc;

use copy::Copy;
use cursor::CursorStatement;
use database::DatabaseStatement;
use extension::ExtensionStatement;
use maintenance::MaintenanceStatement;
use object::{Commented, CreateSchema, DropObjects};
use publication::PublicationStatement;
use role::RoleStatement;
use routine::RoutineStatement;
use session::{Discard, Lock};
use setting::SettingChange;
use statistics::StatisticsStatement;
use subscription::SubscriptionStatement;
use transaction::TransactionStatement;
use trigger::TriggerStatement;
use user_type::TypeStatement;
use view::CreateView;

use crate::ast::{Ident, ObjectName, Persistence, Query, TypeName};
use crate::clause::execute::Execute;
use crate::clause::object_kind::ObjectKind;
use crate::clause::options::CommandOption;
use crate::clause::sequence::SequenceOptions;
use crate::parser::{Parsed, Parser};
use crate::table::{self, AlterTable, CreateIndex, CreateTable, Truncate};

/// A statement.
#[derive(Clone, PartialEq, Debug)]
pub enum Statement {
    /// Nothing but whitespace and comments.
    Empty,
    /// A query, or INSERT, UPDATE, DELETE or MERGE.
    Query(Box<Query>),
    /// ANALYZE and VERBOSE are options too.
    Explain {
        options: Vec<CommandOption>,
        statement: Arc<Statement>,
    },
    Cursor(CursorStatement),
    Copy(Box<Copy>),
    Transaction(TransactionStatement),
    /// SET, or RESET.
    Set {
        is_local: bool,
        change: SettingChange,
    },
    /// The name in lower case, or `all`.
    Show(String),
    /// Without names: ALL.
    SetConstraints {
        names: Vec<ObjectName>,
        deferred: bool,
    },
    Prepare {
        name: String,
        types: Vec<TypeName>,
        query: Box<Query>,
    },
    Execute(Execute),
    /// `None`: ALL.
    Deallocate(Option<String>),
    Discard(Discard),
    Listen(String),
    /// `None`: `*`.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
    Lock(Lock),
    Maintenance(MaintenanceStatement),
    Database(DatabaseStatement),
    Routine(RoutineStatement),
    /// Also CREATE TABLE AS and SELECT INTO.
    CreateTable(Box<CreateTable>),
    CreateIndex(Box<CreateIndex>),
    CreateView(Box<CreateView>),
    CreateSequence {
        temporary: bool,
        if_not_exists: bool,
        name: ObjectName,
        options: SequenceOptions,
    },
    AlterSequence {
        if_exists: bool,
        name: ObjectName,
        options: SequenceOptions,
    },
    AlterTable(Box<AlterTable>),
    Refresh {
        name: ObjectName,
        with_data: bool,
    },
    Truncate(Truncate),
    CreateSchema(CreateSchema),
    RenameSchema {
        name: Ident,
        to: Ident,
    },
    Drop(DropObjects),
    Comment {
        object: Commented,
        text: Option<String>,
    },
    /// Of a type, a domain or a collation.
    Type(Box<TypeStatement>),
    Trigger(TriggerStatement),
    Rule(Box<rule::RuleStatement>),
    EventTrigger(Box<event_trigger::EventTriggerStatement>),
    /// Of roles, owners, privileges and policies.
    Role(Box<RoleStatement>),
    Statistics(Box<StatisticsStatement>),
    /// Of an extension, or of a text search configuration or dictionary.
    Extension(Box<ExtensionStatement>),
    Publication(Box<PublicationStatement>),
    Subscription(Box<SubscriptionStatement>),
    /// One of PostgreSQL's that Partita lacks, by its first words.
    Unsupported(String),
}

impl<T: Into<Query>> From<T> for Statement {
    fn from(query: T) -> Self {
        Self::Query(Box::new(query.into()))
    }
}

/// The word before the kind of an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Create,
    Alter,
    Drop,
    Comment,
}

/// Kinds of object that PostgreSQL has and Partita lacks.
const MISSING_OBJECTS: [&str; 17] = [
    "access method",
    "conversion",
    "default conversion",
    "foreign data wrapper",
    "foreign table",
    "language",
    "large object",
    "operator class",
    "operator family",
    "procedural language",
    "server",
    "tablespace",
    "text search parser",
    "text search template",
    "transform",
    "trusted",
    "user mapping for",
];

/// One statement.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<Statement> {
    let verbs = [("create", Verb::Create), ("alter", Verb::Alter), ("drop", Verb::Drop)];
    if let Some(verb) = parser.choice(&verbs) {
        return about_object(parser, verb);
    }
    Ok(match (parser.text(0), parser.text(1)) {
        ("comment", _) => {
            parser.expect("comment on")?;
            about_object(parser, Verb::Comment)?
        }
        ("begin" | "start" | "commit" | "end" | "rollback" | "abort", _)
        | ("savepoint" | "release", _) => Statement::Transaction(transaction::parse(parser)?),
        ("prepare", "transaction") if parser.is_string(2) => {
            Statement::Transaction(transaction::parse(parser)?)
        }
        ("set" | "reset" | "show", _) => setting::statement(parser)?,
        ("explain" | "prepare" | "execute" | "deallocate" | "discard", _)
        | ("listen" | "unlisten" | "notify" | "lock", _) => session::parse(parser)?,
        ("declare" | "fetch" | "move" | "close", _) => Statement::Cursor(cursor::parse(parser)?),
        ("copy", _) => Statement::Copy(Box::new(copy::parse(parser)?)),
        ("vacuum" | "analyze" | "analyse" | "cluster" | "reindex" | "checkpoint" | "load", _) => {
            Statement::Maintenance(maintenance::parse(parser)?)
        }
        ("call" | "do", _) => Statement::Routine(routine::run(parser)?),
        ("grant" | "revoke", _) => Statement::Role(Box::new(grant::parse(parser)?)),
        ("reassign", _) => Statement::Role(Box::new(role::reassign(parser)?)),
        ("truncate", _) => Statement::Truncate(table::truncate(parser)?),
        ("refresh", _) => view::refresh(parser)?,
        ("import", "foreign") => unsupported(parser, "IMPORT FOREIGN SCHEMA"),
        ("security", "label") => unsupported(parser, "SECURITY LABEL"),
        _ => relation::with_target(parser.query_or_dml()?),
    })
}

fn unsupported(parser: &mut Parser<'_>, words: &str) -> Statement {
    parser.skip_statement();
    Statement::Unsupported(words.to_uppercase())
}

impl Verb {
    const fn words(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Alter => "ALTER",
            Self::Drop => "DROP",
            Self::Comment => "COMMENT ON",
        }
    }
}

/// What follows CREATE, ALTER, DROP or COMMENT ON.
fn about_object(parser: &mut Parser<'_>, verb: Verb) -> Parsed<Statement> {
    let or_replace = verb == Verb::Create && parser.clause("or replace")?;
    let is_missing = |kind: &&str| parser.is(kind) && !parser.is("operator class .");
    if let Some(kind) = MISSING_OBJECTS
        .into_iter()
        .find(is_missing)
        .or_else(|| parser.is("user mapping if").then_some("user mapping"))
    {
        if verb == Verb::Alter && kind == "language" && parser.text(2) == "owner" {
            return role::language_owner(parser);
        }
        let kind = if kind == "trusted" { "language" } else { kind.trim_end_matches(" for") };
        return Ok(unsupported(parser, &format!("{} {kind}", verb.words())));
    }
    let is_trigger = parser.is("trigger") || verb == Verb::Create && parser.is("constraint");
    Ok(match (verb, parser.text(0)) {
        (_, "function" | "procedure" | "routine" | "aggregate") => {
            routine::parse(parser, verb, or_replace)?
        }
        (Verb::Create | Verb::Alter | Verb::Drop, _) if is_trigger => {
            Statement::Trigger(trigger::parse(parser, verb, or_replace)?)
        }
        (_, "rule") => Statement::Rule(Box::new(rule::parse(parser, verb, or_replace)?)),
        _ if or_replace => create_relation(parser, true)?,
        (_, "event") => Statement::EventTrigger(Box::new(event_trigger::parse(parser, verb)?)),
        (_, "operator" | "cast") => operator_and_cast::parse(parser, verb)?,
        (_, "database") => Statement::Database(database::parse(parser, verb)?),
        (_, "statistics") => Statement::Statistics(Box::new(statistics::parse(parser, verb)?)),
        (_, "extension" | "text") => {
            Statement::Extension(Box::new(extension::parse(parser, verb)?))
        }
        (_, "publication") => Statement::Publication(Box::new(publication::parse(parser, verb)?)),
        (Verb::Comment, "subscription") => unsupported(parser, "COMMENT ON SUBSCRIPTION"),
        (Verb::Comment, _) => object::comment(parser)?,
        (_, "subscription") => {
            Statement::Subscription(Box::new(subscription::parse(parser, verb)?))
        }
        (_, "role" | "user" | "group") | (Verb::Drop, "owned") => {
            Statement::Role(Box::new(role::parse(parser, verb)?))
        }
        (_, "policy") => {
            Statement::Role(Box::new(RoleStatement::Policy(policy::parse(parser, verb)?)))
        }
        (Verb::Drop, _) => Statement::Drop(object::drop(parser)?),
        (_, "schema") => object::schema(parser, verb)?,
        (_, "type" | "domain" | "collation") => user_type::parse(parser, verb)?,
        (Verb::Create, _) => create_relation(parser, false)?,
        (_, "default") => Statement::Role(Box::new(grant::default_privileges(parser)?)),
        (_, "system") => Statement::Maintenance(maintenance::alter_system(parser)?),
        _ => {
            let kind = parser.one_of(&ObjectKind::KEYWORDS)?;
            relation::alter(parser, kind)?
        }
    })
}

/// What follows CREATE, and OR REPLACE, for a relation.
fn create_relation(parser: &mut Parser<'_>, or_replace: bool) -> Parsed<Statement> {
    if !or_replace && matches!(parser.text(0), "index" | "unique") {
        return Ok(Statement::CreateIndex(Box::new(table::create_index(parser)?)));
    }
    let persistence = parser.persistence();
    Ok(match (parser.text(0), or_replace) {
        ("table", false) => Statement::CreateTable(Box::new(table::create(parser, persistence)?)),
        ("sequence", false) => {
            relation::create_sequence(parser, persistence == Persistence::Temporary)?
        }
        _ => Statement::CreateView(Box::new(view::create(parser, or_replace, persistence)?)),
    })
}
