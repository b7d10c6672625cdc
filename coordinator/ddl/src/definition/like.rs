//! CREATE TABLE … (LIKE other …): copies the columns of another table, and whatever else the
//! options include.

use std::sync::Arc;

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::{
    Column, Enforcement, Generated, Index, Inheritance, Table, UniqueConstraint,
};
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use schema::privileges::{allowed, denied, relation_kind};
use syntax::clause::sequence::SequenceOptions;
use syntax::table::create::Like;

use crate::definition::draft::{CheckDraft, Exclusion, TableDraft, UniqueDraft};
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::sequence::OwnedSequence;

/// What is taken over beside names, types and NOT NULL.
#[derive(Clone, Copy, Default)]
struct Included {
    defaults: bool,
    constraints: bool,
    identity: bool,
    generated: bool,
    indexes: bool,
}

impl Included {
    fn of(options: &[(bool, &str)]) -> Self {
        let mut included = Self::default();
        for (including, what) in options {
            let on = *including;
            match *what {
                "defaults" => included.defaults = on,
                "constraints" => included.constraints = on,
                "identity" => included.identity = on,
                "generated" => included.generated = on,
                "indexes" => included.indexes = on,
                "all" => {
                    included = Self {
                        defaults: on,
                        constraints: on,
                        identity: on,
                        generated: on,
                        indexes: on,
                    }
                }
                _ => {}
            }
        }
        included
    }
}

/// Adds the other table's columns to a table.
pub(crate) fn expand(
    draft: &mut TableDraft,
    like: &Like,
    context: &DdlContext,
) -> Result<(), Report> {
    let other = context
        .table(&like.table)?
        .ok_or_else(|| like.table.span().locate(missing_relation(&like.table)))?;
    let included = Included::of(&like.options);
    if allowed(
        &context.state,
        context.settings.role,
        ObjectClass::Table,
        other.oid,
        Privileges::SELECT,
    )
    .is_empty()
    {
        return Err(denied(relation_kind(&context.state, other.oid), &other.name));
    }
    for column in other.visible_columns() {
        let copy = copied(draft, column, &other, included, context)?;
        if draft.columns.iter().any(|c| c.name == copy.name) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", copy.name),
            ));
        }
        draft.columns.push(copy);
    }
    if included.constraints {
        for check in &other.checks {
            draft.checks.push(CheckDraft::like(check, Inheritance::default()));
        }
    }
    if included.indexes {
        take_indexes(draft, &other, context);
    }
    Ok(())
}

/// Adds keys and indexes after the model of another table's.
pub(crate) fn take_indexes(draft: &mut TableDraft, other: &Arc<Table>, context: &DdlContext) {
    let of_constraint = |index: &Index| {
        other.uniques.iter().any(|u| u.enforced_by == Enforcement::Index(index.oid))
    };
    let indexes = context.state.indexes_of(other).filter(|index| !of_constraint(index));
    draft.indexes.extend(indexes.map(|index| (Arc::clone(other), Arc::clone(index))));
    draft.uniques.extend(other.uniques.iter().map(|key| copied_key(context, other, key)));
}

/// A key or an exclusion constraint that is the same as one of another table, but for its name and
/// the parameters of its index.
pub(crate) fn copied_key(
    context: &DdlContext,
    other: &Arc<Table>,
    key: &UniqueConstraint,
) -> UniqueDraft {
    let names = |attnums: &[i16]| {
        attnums.iter().filter_map(|attnum| Some(other.column(*attnum)?.name.clone())).collect()
    };
    let draft = UniqueDraft {
        is_primary: key.is_primary,
        columns: names(&key.columns),
        timing: other.timing_of(key),
        temporal: key.temporal,
        include: names(&key.include),
        ..UniqueDraft::default()
    };
    let Enforcement::Index(index) = key.enforced_by else { return draft };
    let Some(index) = context.state.index(index) else { return draft };
    UniqueDraft {
        nulls_not_distinct: index.nulls_not_distinct,
        include: names(&index.include),
        exclusion: key
            .is_exclusion()
            .then(|| Exclusion::Like(Arc::clone(other), index, key.operators.clone())),
        ..draft
    }
}

fn copied(
    draft: &mut TableDraft,
    column: &Column,
    other: &Table,
    included: Included,
    context: &DdlContext,
) -> Result<Column, Report> {
    let mut copy = Column {
        attnum: attnum(draft.columns.len())?,
        default: None,
        generated: None,
        is_virtual: false,
        missing: Datum::Null,
        inheritance: Inheritance::default(),
        ..column.clone()
    };
    match column.generated {
        Some(Generated::Stored) if included.generated => {
            (copy.generated, copy.is_virtual) = (column.generated, column.is_virtual);
            copy.default.clone_from(&column.default);
        }
        Some(generated) if generated.is_identity() && included.identity => {
            let owned = |s: &&Arc<catalog::objects::Sequence>| {
                s.owner.is_some_and(|o| o.attnum == column.attnum)
            };
            let options =
                context.state.sequences_of(other.oid).find(owned).map(|s| SequenceOptions {
                    increment: Some(s.increment),
                    min: Some(Some(s.min)),
                    max: Some(Some(s.max)),
                    start: Some(s.start),
                    cache: Some(s.cache),
                    cycle: Some(s.cycle),
                    ..SequenceOptions::default()
                });
            copy.generated = Some(generated);
            draft.sequences.push(OwnedSequence {
                column: column.name.clone(),
                ty: column.ty,
                options: options.unwrap_or_default(),
                is_identity: true,
            });
        }
        None if included.defaults => copy.default.clone_from(&column.default),
        Some(_) | None => {}
    }
    Ok(copy)
}
