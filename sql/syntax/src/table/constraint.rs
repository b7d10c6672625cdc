//! Constraints of tables, columns and domains.

use common::sqlstate::SqlState;

use crate::ast::{Expr, Ident, IndexElement, ObjectName, OperatorName};
use crate::clause::options::{Parameter, with_parameters};
use crate::clause::sequence::{self, SequenceOptions};
use crate::grammar::operators::Context;
use crate::parser::{Parsed, Parser, error_at, invalid};
use crate::position::Span;
use crate::table::create::{ColumnDefinition, tablespace};

/// A constraint. A key that is written in a column has that column in its list.
#[derive(Clone, PartialEq, Debug)]
pub struct Constraint {
    pub name: Option<Ident>,
    pub kind: ConstraintKind,
    pub attributes: Attributes,
    pub span: Span,
}

/// The kinds of constraint. The first five are written in columns only, and the sixth never.
#[derive(Clone, PartialEq, Debug)]
pub enum ConstraintKind {
    Null,
    NotNull,
    Default(Expr),
    Identity { is_always: bool, options: SequenceOptions },
    Generated { value: Expr, is_virtual: bool },
    ColumnNotNull(Ident),
    Check(Expr),
    Key(Key),
    ForeignKey(ForeignKey),
    Exclusion(Exclusion),
}

/// What may follow a constraint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Attributes {
    pub timing: Timing,
    /// Whether anything is written of it.
    pub has_timing: bool,
    pub is_not_valid: bool,
    pub is_no_inherit: bool,
    /// ENFORCED or NOT ENFORCED, if one is written.
    pub is_enforced: Option<bool>,
}

/// When a constraint is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Timing {
    pub is_deferrable: bool,
    pub is_deferred: bool,
}

/// PRIMARY KEY or UNIQUE.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Key {
    pub is_primary: bool,
    pub columns: Vec<Ident>,
    pub include: Vec<Ident>,
    pub nulls_not_distinct: bool,
    /// WITHOUT OVERLAPS follows the last column.
    pub without_overlaps: bool,
    pub options: Vec<Parameter>,
    /// USING INDEX, instead of all of the above.
    pub index: Option<Ident>,
}

/// FOREIGN KEY or REFERENCES.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForeignKey {
    pub columns: Vec<Ident>,
    pub table: ObjectName,
    /// None: the primary key.
    pub referenced: Vec<Ident>,
    pub is_match_full: bool,
    /// PERIOD precedes the last column.
    pub has_period: bool,
    pub on_update: ReferentialAction,
    pub on_delete: ReferentialAction,
    /// The columns that ON DELETE SET NULL or SET DEFAULT names.
    pub set_columns: Vec<Ident>,
}

/// What happens to the rows that reference one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReferentialAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// EXCLUDE.
#[derive(Clone, PartialEq, Debug)]
pub struct Exclusion {
    pub method: Option<String>,
    pub elements: Vec<(IndexElement, OperatorName)>,
    pub include: Vec<Ident>,
    pub options: Vec<Parameter>,
    pub predicate: Option<Expr>,
}

pub(super) fn begins_table_constraint(parser: &Parser<'_>) -> bool {
    matches!(
        (parser.text(0), parser.text(1)),
        ("constraint" | "check" | "unique" | "primary" | "foreign", _)
            | ("exclude", "(" | "using")
            | ("not", "null")
    )
}

pub(crate) fn table_constraint(parser: &mut Parser<'_>) -> Parsed<Constraint> {
    let (span, name) = (parser.span(), parser.after("constraint", Parser::name)?);

    let kinds = ["check", "unique", "primary key", "foreign key", "exclude", "not null"];
    let words = parser.one_of(&kinds.map(|kind| (kind, kind)))?;
    let kind = match words {
        "check" => ConstraintKind::Check(parser.enclosed(Parser::expression)?),
        "foreign key" => {
            let columns = columns_with_period(parser)?;
            parser.expect("references")?;
            ConstraintKind::ForeignKey(references(parser, columns)?)
        }
        "not null" => ConstraintKind::ColumnNotNull(parser.name()?),
        "exclude" => ConstraintKind::Exclusion(exclusion(parser)?),
        _ => ConstraintKind::Key(key(parser, words == "primary key", None)?),
    };
    Ok(Constraint { name, kind, attributes: attributes(parser, &words.to_uppercase())?, span })
}

/// The attributes of a constraint of a kind, in any order.
pub(crate) fn attributes(parser: &mut Parser<'_>, kind: &str) -> Parsed<Attributes> {
    let (mut attributes, mut said) = (Attributes::default(), SaidTiming::default());
    loop {
        if enforcement(parser, &mut attributes.is_enforced)? {
            continue;
        } else if parser.take("not valid") {
            attributes.is_not_valid = true;
        } else if parser.clause("no inherit")? {
            attributes.is_no_inherit = true;
        } else if !said.read(parser, false)? {
            break;
        }
    }
    attributes.timing = said.timing();
    attributes.has_timing = said.is_deferrable.or(said.is_deferred).is_some();
    let is_of_row = matches!(kind, "CHECK" | "NOT NULL");
    let may_be_unenforced = matches!(kind, "CHECK" | "FOREIGN KEY" | "ALTER CONSTRAINT");
    let refused = [
        (attributes.timing.is_deferrable && is_of_row, "DEFERRABLE"),
        (attributes.is_not_valid && !is_of_row && kind != "FOREIGN KEY", "NOT VALID"),
        (attributes.is_no_inherit && kind != "CHECK", "NO INHERIT"),
        (attributes.is_enforced == Some(true) && !may_be_unenforced, "ENFORCED"),
        (attributes.is_enforced == Some(false) && !may_be_unenforced, "NOT ENFORCED"),
    ];
    match refused.into_iter().find(|(is_refused, _)| *is_refused) {
        Some((_, what)) => {
            let message = format!("{kind} constraints cannot be marked {what}");
            Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, Span::NONE))
        }
        None => Ok(attributes),
    }
}

/// Reads ENFORCED or NOT ENFORCED, if one comes next.
fn enforcement(parser: &mut Parser<'_>, said: &mut Option<bool>) -> Parsed<bool> {
    let at = parser.span();
    let Some(value) = parser.choice(&[("enforced", true), ("not enforced", false)]) else {
        return Ok(false);
    };
    match said.replace(value) {
        Some(before) if before != value => Err(invalid("conflicting constraint properties", at)),
        _ => Ok(true),
    }
}

/// What has been said of a constraint's timing.
#[derive(Default)]
struct SaidTiming {
    is_deferrable: Option<bool>,
    is_deferred: Option<bool>,
}

impl SaidTiming {
    fn is_next(parser: &Parser<'_>) -> bool {
        parser.is("deferrable") || parser.is("not deferrable") || parser.is("initially")
    }

    /// Reads one more clause, if there is one. In a column, none may be repeated.
    fn read(&mut self, parser: &mut Parser<'_>, in_column: bool) -> Parsed<bool> {
        if !Self::is_next(parser) && (in_column || !parser.is("not")) {
            return Ok(false);
        }
        let at = parser.span();
        let (is_initially, value) = parser.one_of(&[
            ("deferrable", (false, true)),
            ("not deferrable", (false, false)),
            ("initially deferred", (true, true)),
            ("initially immediate", (true, false)),
        ])?;
        let (option, both) = match is_initially {
            true => (&mut self.is_deferred, "INITIALLY IMMEDIATE/DEFERRED"),
            false => (&mut self.is_deferrable, "DEFERRABLE/NOT DEFERRABLE"),
        };
        match option.replace(value) {
            Some(_) if in_column => {
                Err(invalid(format!("multiple {both} clauses not allowed"), at))
            }
            _ if (self.is_deferrable, self.is_deferred) == (Some(false), Some(true)) => {
                Err(invalid("constraint declared INITIALLY DEFERRED must be DEFERRABLE", at))
            }
            Some(before) if before != value => {
                Err(invalid("conflicting constraint properties", at))
            }
            _ => Ok(true),
        }
    }

    fn timing(&self) -> Timing {
        let is_deferred = self.is_deferred == Some(true);
        Timing { is_deferrable: is_deferred || self.is_deferrable == Some(true), is_deferred }
    }
}

/// The constraints and the collation of a column, in any order.
pub(super) fn column_constraints(
    parser: &mut Parser<'_>,
    column: &mut ColumnDefinition,
) -> Parsed<()> {
    loop {
        let span = parser.span();
        if let Some(mut collation) = parser.after("collate", Parser::qualified_name)? {
            // Errors point at the keyword.
            collation.0[0].span = span;
            if column.collation.replace(collation).is_some() {
                return Err(invalid("multiple COLLATE clauses not allowed", span));
            }
            continue;
        }
        if SaidTiming::is_next(parser) || parser.is("enforced") || parser.is("not enforced") {
            let words = if matches!(parser.text(0), "deferrable" | "enforced") { 1 } else { 2 };
            let words: Vec<&str> = (0..words).map(|ahead| parser.text(ahead)).collect();
            return Err(invalid(
                format!("misplaced {} clause", words.join(" ").to_uppercase()),
                span,
            ));
        }
        let name = parser.after("constraint", Parser::name)?;
        let Some(kind) = column_constraint(parser, &column.name)? else {
            return if name.is_some() { Err(parser.unexpected()) } else { Ok(()) };
        };
        let is_check = matches!(kind, ConstraintKind::Check(_));
        let is_no_inherit = is_check && parser.clause("no inherit")?;
        let (mut said, mut is_enforced) = (SaidTiming::default(), None);
        let may_be_unenforced = is_check || matches!(kind, ConstraintKind::ForeignKey(_));
        let may_defer = matches!(kind, ConstraintKind::Key(_) | ConstraintKind::ForeignKey(_));
        while may_defer && said.read(parser, true)?
            || may_be_unenforced && enforcement(parser, &mut is_enforced)?
        {}
        // A new column has no rows that could be left unchecked.
        _ = (is_check || may_defer) && parser.take("not valid");
        let attributes = Attributes {
            timing: said.timing(),
            is_no_inherit,
            is_enforced,
            ..Attributes::default()
        };
        column.constraints.push(Constraint { name, kind, attributes, span });
    }
}

fn column_constraint(parser: &mut Parser<'_>, column: &Ident) -> Parsed<Option<ConstraintKind>> {
    Ok(Some(if parser.clause("not null")? {
        ConstraintKind::NotNull
    } else if parser.take("null") {
        ConstraintKind::Null
    } else if parser.take("default") {
        ConstraintKind::Default(parser.expression_in(Context::Default)?)
    } else if parser.take("check") {
        ConstraintKind::Check(parser.enclosed(Parser::expression)?)
    } else if parser.take("unique") {
        ConstraintKind::Key(key(parser, false, Some(column))?)
    } else if parser.clause("primary key")? {
        ConstraintKind::Key(key(parser, true, Some(column))?)
    } else if parser.take("references") {
        ConstraintKind::ForeignKey(references(parser, (vec![column.clone()], false))?)
    } else if parser.take("generated") {
        generated(parser)?
    } else {
        return Ok(None);
    }))
}

/// ALWAYS (`true`) or BY DEFAULT.
pub(super) fn generated_when(parser: &mut Parser<'_>) -> Parsed<bool> {
    parser.one_of(&[("always", true), ("by default", false)])
}

/// What follows GENERATED.
fn generated(parser: &mut Parser<'_>) -> Parsed<ConstraintKind> {
    let (when, is_always) = (parser.span(), generated_when(parser)?);
    parser.expect("as")?;
    if parser.is("identity") {
        return Ok(ConstraintKind::Identity { is_always, options: identity(parser)? });
    }
    let value = parser.enclosed(Parser::expression)?;
    let is_virtual = parser.take("virtual") || !parser.take("stored");
    if !is_always {
        return Err(invalid("for a generated column, GENERATED ALWAYS must be specified", when));
    }
    Ok(ConstraintKind::Generated { value, is_virtual })
}

/// `IDENTITY [(options)]`.
pub(super) fn identity(parser: &mut Parser<'_>) -> Parsed<SequenceOptions> {
    parser.expect("identity")?;
    if parser.is("(") { parser.enclosed(sequence::options) } else { Ok(SequenceOptions::default()) }
}

/// `[NULLS [NOT] DISTINCT]`.
pub(super) fn nulls_not_distinct(parser: &mut Parser<'_>) -> Parsed<bool> {
    let said =
        parser.after("nulls", |it| it.one_of(&[("distinct", false), ("not distinct", true)]))?;
    Ok(said == Some(true))
}

/// What follows PRIMARY KEY or UNIQUE, for a table or in a column.
fn key(parser: &mut Parser<'_>, is_primary: bool, column: Option<&Ident>) -> Parsed<Key> {
    let mut key = Key { is_primary, ..Key::default() };
    if column.is_none() && parser.clause("using index")? {
        return Ok(Key { index: Some(parser.name()?), ..key });
    }
    key.nulls_not_distinct = !is_primary && nulls_not_distinct(parser)?;
    key.columns = match column {
        Some(column) => vec![column.clone()],
        None => parser.enclosed(|parser| {
            let columns = parser.list(Parser::name)?;
            key.without_overlaps = parser.clause("without overlaps")?;
            Ok(columns)
        })?,
    };
    (key.include, key.options) = index_parameters(parser)?;
    Ok(key)
}

/// INCLUDE, WITH and USING INDEX TABLESPACE.
fn index_parameters(parser: &mut Parser<'_>) -> Parsed<(Vec<Ident>, Vec<Parameter>)> {
    let include = parser.after("include", |parser| parser.enclosed_list(Parser::name))?;
    let options = with_parameters(parser)?;
    parser.after("using index tablespace", tablespace)?;
    Ok((include.unwrap_or_default(), options))
}

fn exclusion(parser: &mut Parser<'_>) -> Parsed<Exclusion> {
    let method = parser.after("using", Parser::plain_name)?;
    let elements = parser.enclosed_list(|parser| {
        let element = parser.index_element()?;
        parser.expect("with")?;
        let is_named = parser.is("operator (");
        Ok((element, if is_named { parser.operator()? } else { parser.qualified_operator()? }))
    })?;
    let (include, options) = index_parameters(parser)?;
    let predicate = parser.after("where", |parser| parser.enclosed(Parser::expression))?;
    Ok(Exclusion { method, elements, include, options, predicate })
}

/// The columns of one side of a foreign key, and whether PERIOD precedes the last.
fn columns_with_period(parser: &mut Parser<'_>) -> Parsed<(Vec<Ident>, bool)> {
    parser.enclosed(|parser| {
        let mut columns = vec![parser.name()?];
        while parser.take(",") {
            let has_period = parser.is_name(1) && parser.take("period");
            columns.push(parser.name()?);
            if has_period {
                return Ok((columns, true));
            }
        }
        Ok((columns, false))
    })
}

/// What follows REFERENCES.
fn references(
    parser: &mut Parser<'_>,
    (columns, has_period): (Vec<Ident>, bool),
) -> Parsed<ForeignKey> {
    let table = parser.qualified_name()?;
    let (referenced, refers_to_period) =
        if parser.is("(") { columns_with_period(parser)? } else { (Vec::new(), has_period) };
    if has_period != refers_to_period {
        let message = match has_period {
            true => "foreign key uses PERIOD on the referencing table but not the referenced table",
            false => {
                "foreign key uses PERIOD on the referenced table but not the referencing table"
            }
        };
        return Err(error_at(SqlState::INVALID_FOREIGN_KEY, message, Span::NONE));
    }
    if parser.is("match partial") {
        let message = "MATCH PARTIAL not yet implemented";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, parser.span()));
    }
    let is_match_full =
        parser.after("match", |it| it.one_of(&[("full", true), ("simple", false)]))?;
    let (mut on_update, mut on_delete, mut set_columns) = (None, None, Vec::new());
    while on_update.is_none() || on_delete.is_none() {
        let at = parser.span();
        if !parser.take("on") {
            break;
        }
        if on_delete.is_none() && parser.take("delete") {
            let (action, columns) = referential_action(parser)?;
            (on_delete, set_columns) = (Some(action), columns);
            continue;
        }
        if on_update.is_some() || !parser.take("update") {
            return Err(parser.unexpected());
        }
        let (action, columns) = referential_action(parser)?;
        if !columns.is_empty() {
            let words =
                if action == ReferentialAction::SetNull { "SET NULL" } else { "SET DEFAULT" };
            let message =
                format!("a column list with {words} is only supported for ON DELETE actions");
            return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, at));
        }
        on_update = Some(action);
    }
    Ok(ForeignKey {
        columns,
        table,
        referenced,
        is_match_full: is_match_full == Some(true),
        has_period,
        on_update: on_update.unwrap_or(ReferentialAction::NoAction),
        on_delete: on_delete.unwrap_or(ReferentialAction::NoAction),
        set_columns,
    })
}

fn referential_action(parser: &mut Parser<'_>) -> Parsed<(ReferentialAction, Vec<Ident>)> {
    let sets = parser.is("set");
    let action = parser.one_of(&[
        ("no action", ReferentialAction::NoAction),
        ("restrict", ReferentialAction::Restrict),
        ("cascade", ReferentialAction::Cascade),
        ("set null", ReferentialAction::SetNull),
        ("set default", ReferentialAction::SetDefault),
    ])?;
    Ok((action, if sets { parser.optional_list(Parser::name)? } else { Vec::new() }))
}
