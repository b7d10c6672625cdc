//! The checks of `hnsw` and `ivfflat` indexes, with pgvector's limits.

use batch::vector_index::{PARAMETERS, VectorIndex};
use catalog::objects::{Index, Table};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::user_types::extensions::Extensions;
use common::vectors::VectorKind;
use schema::built_in::operator_classes;

fn invalid(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(crate) fn is_parameter(name: &str) -> bool {
    PARAMETERS.iter().any(|parameter| parameter.name == name)
}

/// Checks the parameters of these methods in an index of any method.
pub(crate) fn check_parameters(index: &Index) -> Result<(), Report> {
    for (name, value) in &index.options {
        let Some(known) = PARAMETERS.iter().find(|known| known.name == name) else { continue };
        if index.method.as_deref() != Some(known.method) {
            return Err(invalid(format!("unrecognized parameter \"{name}\"")));
        }
        let number: i32 = value.parse().map_err(|_| {
            invalid(format!("invalid value for integer option \"{name}\": {value}"))
        })?;
        let (least, most) = (known.least, known.most);
        if !usize::try_from(number).is_ok_and(|number| (least..=most).contains(&number)) {
            return Err(invalid(format!("value {value} out of bounds for option \"{name}\""))
                .with_detail(format!("Valid values are between \"{least}\" and \"{most}\".")));
        }
    }
    Ok(())
}

/// Checks a new index of any method.
pub(crate) fn check(table: &Table, index: &Index) -> Result<(), Report> {
    check_parameters(index)?;
    if VectorIndex::of(table, index).is_some_and(|it| it.shape.ef_construction < 2 * it.shape.m) {
        return Err(invalid("ef_construction must be greater than or equal to 2 * m"));
    }
    check_column(table, index)
}

/// Checks that a vector index can have its column, also after a change of its type.
pub(crate) fn check_column(table: &Table, index: &Index) -> Result<(), Report> {
    let (true, Some(method), [column]) = (index.is_vector(), &index.method, &index.columns[..])
    else {
        return Ok(());
    };
    if index.calls_routines() {
        return Err(Report::unsupported(format!("an {method} index with user-defined functions")));
    }
    let class = column.operator_class.as_deref();
    operator_classes::check(method, class, column.ty(table), Extensions::ALL)?;
    let VectorIndex { space, .. } =
        VectorIndex::of(table, index).ok_or_else(|| invalid("column does not have dimensions"))?;
    let most = match column.ty(table).scalar {
        Scalar::Vector(VectorKind::Single) => 2_000,
        Scalar::Vector(VectorKind::Half) => 4_000,
        Scalar::Bit => 64_000,
        _ => usize::MAX,
    };
    if space.dimensions > most {
        let message = format!("column cannot have more than {most} dimensions for {method} index");
        return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
