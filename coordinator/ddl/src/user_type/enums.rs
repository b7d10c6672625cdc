//! CREATE TYPE … AS ENUM, and adding and renaming labels.

use catalog::state::changes::Change;
use common::enums::{EnumDefinition, EnumLabel, EnumType, LABEL_DISTANCE};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::{UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use syntax::ast::ObjectName;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::context::DdlContext;
use crate::user_type::type_statements::display_name;

/// The most bytes of a label.
const LABEL_BYTES_MAX: usize = 63;

pub(super) async fn create_enum(
    session: &mut SessionState,
    name: &ObjectName,
    labels: &[String],
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_type_name(name)?;
        let mut ids = Ids::take(session, labels.len() + 2).await?;
        let (oid, array_oid) = (ids.oid()?, ids.oid()?);
        let mut made: Vec<EnumLabel> = Vec::with_capacity(labels.len());
        for (label, at) in labels.iter().zip(1..) {
            let name = label_name(label)?;
            if made.iter().any(|other| other.name == name) {
                let message =
                    "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
                let detail =
                    format!("Key (enumtypid, enumlabel)=({}, {name}) already exists.", oid.0);
                return Err(Report::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail));
            }
            made.push(EnumLabel { oid: ids.oid()?, value: at * LABEL_DISTANCE, name });
        }
        let definition = EnumDefinition {
            oid,
            array_oid,
            name: name.clone(),
            display_name: display_name(&schema, &name),
            labels: made,
        };
        let kind = UserTypeKind::Enum(EnumType::intern(definition));
        let change =
            Change::CreateType(UserType { oid, array_oid, schema: schema.oid, name, kind });
        if propose(session, context.state.version(), &[change]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

pub(super) fn enum_of(ty: &UserType, name: &ObjectName) -> Result<EnumDefinition, Report> {
    match ty.kind {
        UserTypeKind::Enum(ty) => Ok(ty.definition().clone()),
        _ => Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("{} is not an enum", name.dotted()),
        )),
    }
}

/// Inserts a label at its position; `false` if it already exists and that is allowed.
pub(super) fn add_label(
    session: &mut SessionState,
    definition: &mut EnumDefinition,
    (label, if_not_exists): (&str, bool),
    neighbour: Option<&(bool, String)>,
    oid: Oid,
) -> Result<bool, Report> {
    let name = label_name(label)?;
    if definition.label_named(&name).is_some() {
        let report = label_exists(&name);
        if !if_not_exists {
            return Err(report);
        }
        session.notices.push(report.with(|report| {
            report.message = format!("{}, skipping", report.message);
            report.sqlstate = SqlState::DUPLICATE_OBJECT;
        }));
        return Ok(false);
    }
    let at = match neighbour {
        None => definition.labels.len(),
        Some((is_before, other)) => {
            let at = definition.labels.iter().position(|it| it.name == *other);
            at.ok_or_else(|| unknown_label(other))? + usize::from(!is_before)
        }
    };
    let before = at.checked_sub(1).and_then(|at| definition.labels.get(at)).map(|l| l.value);
    let following = definition.labels.get(at).map(|l| l.value);
    let value = match (before, following) {
        (None, None) => LABEL_DISTANCE,
        (Some(before), None) => before + LABEL_DISTANCE,
        (None, Some(following)) => following - LABEL_DISTANCE,
        (Some(before), Some(following)) => before + (following - before) / 2,
    };
    if before == Some(value) {
        return Err(Report::unsupported(
            "a label where so many have been put between two others already",
        ));
    }
    definition.labels.insert(at, EnumLabel { oid, value, name });
    session.new_labels.push(oid);
    Ok(true)
}

pub(super) fn rename_label(
    definition: &mut EnumDefinition,
    from: &str,
    to: String,
) -> Result<(), Report> {
    if definition.label_named(from).is_none() {
        return Err(unknown_label(from));
    }
    if definition.label_named(&to).is_some() {
        return Err(label_exists(&to));
    }
    if let Some(label) = definition.labels.iter_mut().find(|l| l.name == from) {
        label.name = to;
    }
    Ok(())
}

pub(super) fn label_name(label: &str) -> Result<String, Report> {
    if label.len() > LABEL_BYTES_MAX {
        return Err(Report::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
            .with_detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")));
    }
    Ok(label.to_owned())
}

fn unknown_label(name: &str) -> Report {
    Report::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("\"{name}\" is not an existing enum label"),
    )
}

fn label_exists(name: &str) -> Report {
    Report::new(SqlState::DUPLICATE_OBJECT, format!("enum label \"{name}\" already exists"))
}
