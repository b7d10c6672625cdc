//! Identity columns in ALTER TABLE, and generated ones that become plain.

use binder::expr::type_name;
use catalog::objects::{Generated, SequenceOwner};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use syntax::clause::sequence::SequenceOptions;
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::redefine;
use crate::definition::draft::identity_kind;
use crate::definition::table_builder::TableBuilder;
use crate::lookup::columns::column_index;
use crate::lookup::new_names::refuse_taken_name;
use crate::sequence::{self, OwnedSequence};
use crate::table::drop_column::drop_defaults_using;

/// ADD GENERATED … AS IDENTITY: the column's values are a sequence's from now on.
pub(super) async fn add(
    session: &mut SessionState,
    table: Oid,
    name: &str,
    is_always: bool,
    options: &SequenceOptions,
) -> Result<(), Report> {
    let mut ids = Ids::take(session, 1).await?;
    redefine(session, table, |table, context| {
        let at = column_index(table, name)?;
        let column = &mut table.columns[at];
        let unfit = |what: &str| {
            let message = format!("column \"{name}\" of relation \"{}\" {what}", table.name);
            Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
        };
        if !column.not_null {
            return unfit("must be declared NOT NULL before identity can be added");
        }
        if column.generated.is_some_and(Generated::is_identity) {
            return unfit("is already an identity column");
        }
        if column.default.is_some() {
            return unfit("already has a default value");
        }
        column.generated = Some(identity_kind(column.ty, is_always)?);
        let owned = OwnedSequence {
            column: name.to_owned(),
            ty: column.ty,
            options: options.clone(),
            is_identity: true,
        };
        let before = table.clone();
        let sequence =
            TableBuilder::of(context, &before, &mut ids).owned_sequence(table, &owned)?;
        refuse_taken_name(context, sequence.schema, &sequence.name)?;
        Ok(vec![Change::PutSequence(sequence)])
    })
    .await
}

/// ALTER COLUMN … SET GENERATED, SET with an option of its sequence, RESTART.
pub(super) async fn alter(
    session: &mut SessionState,
    table: Oid,
    name: &str,
    is_always: Option<bool>,
    options: &SequenceOptions,
) -> Result<(), Report> {
    if options.owned_by.is_some() || options.ty.is_some() {
        let option = if options.ty.is_some() { "as" } else { "owned_by" };
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("sequence option \"{option}\" not supported here"),
        ));
    }
    let mut sequence = None;
    redefine(session, table, |table, context| {
        let at = column_index(table, name)?;
        let column = &mut table.columns[at];
        if !column.generated.is_some_and(Generated::is_identity) {
            let message = format!(
                "column \"{name}\" of relation \"{}\" is not an identity column",
                table.name
            );
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if let Some(is_always) = is_always {
            column.generated = Some(identity_kind(column.ty, is_always)?);
        }
        let attnum = column.attnum;
        sequence = sequence_of(&context.state, table.oid, attnum);
        Ok(Vec::new())
    })
    .await?;
    if let Some(sequence) = sequence.filter(|_| *options != SequenceOptions::default()) {
        sequence::alter_by_oid(session, sequence, options).await?;
    }
    Ok(())
}

/// Gives the sequence of an identity column the column's new type, and the limits of that type.
pub(super) async fn follow_type(
    session: &mut SessionState,
    table: Oid,
    attnum: i16,
    ty: SqlType,
) -> Result<(), Report> {
    // A domain is no type for a sequence, whatever its base.
    identity_kind(if ty.alias.is_some() { Scalar::Unknown.into() } else { ty }, false)?;
    let Some(sequence) = sequence_of(&session.state(), table, attnum) else { return Ok(()) };
    let ty = Some(Box::new(type_name::name_of(ty.scalar.into())?));
    let options = SequenceOptions { ty, ..SequenceOptions::default() };
    Box::pin(sequence::alter_by_oid(session, sequence, &options)).await
}

/// The sequence of an identity column.
fn sequence_of(state: &CatalogState, table: Oid, attnum: i16) -> Option<Oid> {
    let is_its = |owner: SequenceOwner| owner.is_identity && owner.attnum == attnum;
    state.sequences_of(table).find(|it| it.owner.is_some_and(is_its)).map(|it| it.oid)
}

/// DROP IDENTITY, and DROP EXPRESSION: the values that are there stay.
pub(super) async fn drop_generated(
    session: &mut SessionState,
    table: Oid,
    column: &str,
    if_exists: bool,
    identity: bool,
) -> Result<(), Report> {
    let (mut notice, mut dropped) = (None, None);
    redefine(session, table, |table, context| {
        let at = column_index(table, column)?;
        let is_it = table.columns[at].generated.is_some_and(|g| g.is_identity() == identity);
        if !is_it {
            let what = if identity { "an identity column" } else { "a stored generated column" };
            let message =
                format!("column \"{column}\" of relation \"{}\" is not {what}", table.name);
            if if_exists {
                notice = Some(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{message}, skipping"),
                ));
                return Ok(Vec::new());
            }
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        (table.columns[at].generated, table.columns[at].is_virtual) = (None, false);
        table.columns[at].default = None;
        let owned = sequence_of(&context.state, table.oid, table.columns[at].attnum);
        dropped = owned.and_then(|oid| context.state.sequence(oid));
        Ok(owned.into_iter().map(Change::DropSequence).collect())
    })
    .await?;
    session.notices.extend(notice);
    let Some(sequence) = dropped else { return Ok(()) };
    let what = format!("sequence {}", quote_ident(&sequence.name));
    drop_defaults_using(session, &sequence, &what, false).await
}
