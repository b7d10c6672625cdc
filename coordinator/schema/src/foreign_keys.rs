//! A table's foreign keys, compiled: the columns that they compare, the conversions between them,
//! and their error messages.

use std::borrow::Cow;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use bytes::Bytes;
use catalog::objects::{ForeignKey, Table};
use catalog::state::CatalogState;
use common::collations::{Collation, has_loose_field, of_names};
use common::datum::Datum;
use common::error::{Report, ShownKey, SqlError, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::collation_classes::class_of;
use functions::context::SessionSettings;
use functions::resolve::casts_implicitly;
use partition::key::{KeyColumn, KeySchema};
use syntax::ast::Expr;
use types::format_settings::FormatSettings;

use crate::target_table::position;

/// From a value of a referencing column to one of the referenced column's type.
pub enum Conversion {
    Same,
    /// One integer type to another: a value that does not fit equals nothing.
    Integers(Scalar),
    /// A cast that PostgreSQL finds by itself.
    Cast(RowExpression),
    /// A cast to a less precise type of the same family: a value that it changes equals nothing.
    Narrowing(RowExpression),
}

/// A foreign key, ready to be checked.
pub struct CompiledKey {
    pub definition: ForeignKey,
    pub child: Oid,
    child_schema: String,
    child_name: String,
    parent_name: String,
    /// For each of its columns, the position in the stored row and the name.
    pub child_columns: Columns,
    pub parent_columns: Columns,
    pub child_types: Vec<SqlType>,
    pub parent_types: Vec<SqlType>,
    /// The collations of the referenced columns that are nondeterministic; `C` for a composite
    /// type whose fields have such collations.
    pub collations: Vec<Option<Collation>>,
    pub conversions: Vec<Conversion>,
    /// From a referenced value to the referencing column's type, for ON UPDATE CASCADE.
    assigned: Vec<RowExpression>,
    /// Equal values of the referenced columns are equal bytes.
    canonical: KeySchema,
}

/// The foreign keys of a table and to it.
#[derive(Default)]
pub struct TableKeys {
    pub references: Vec<Arc<CompiledKey>>,
    pub referenced_by: Vec<Arc<CompiledKey>>,
}

/// Whether a column of one type may reference one of another: how, or `None`.
pub fn comparison(child: SqlType, parent: SqlType) -> Option<bool> {
    let is_integer = |ty: SqlType| {
        !ty.is_array && matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8)
    };
    let same = child.scalar == parent.scalar && child.is_array == parent.is_array;
    if same || (is_integer(child) && is_integer(parent)) {
        return Some(true);
    }
    (casts_implicitly(child, parent) || narrows(child, parent)).then_some(false)
}

/// Whether a referencing value is cast to the referenced column's type before they are compared.
pub fn is_cast(child: SqlType, parent: SqlType) -> bool {
    comparison(child, parent) == Some(false) && !narrows(child, parent)
}

/// Whether two types are compared with each other, though the first has values that the second
/// lacks.
fn narrows(child: SqlType, parent: SqlType) -> bool {
    use Scalar::{Date, Float4, Float8, Name, Text, Timestamp, Timestamptz};
    !child.is_array
        && !parent.is_array
        && matches!(
            (child.scalar, parent.scalar),
            (Float8, Float4)
                | (Timestamp | Timestamptz, Date)
                | (Timestamptz, Timestamp)
                | (Text, Name)
        )
}

impl CompiledKey {
    /// Compiles a foreign key of the table `child`.
    pub fn new(
        state: &CatalogState,
        child: &Table,
        definition: &ForeignKey,
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let gone = || Report::internal("a column or table of a foreign key has gone");
        let parent = state.table(definition.referenced).ok_or_else(gone)?;
        let (child_columns, child_types) =
            columns_of(child, &definition.columns).ok_or_else(gone)?;
        let (parent_columns, parent_types) =
            columns_of(&parent, &definition.referenced_columns).ok_or_else(gone)?;
        let cast = |from: SqlType, to: SqlType| -> Result<RowExpression, Report> {
            let bound = compiler::bind_expression(
                &Expr::column(["c"]),
                &[("c".to_owned(), from, None)],
                to,
                settings,
            )
            .map_err(|e| e.report())?;
            RowExpression::compile(&bound.expr, &[("t", &[from])], &[], to, settings)
        };
        let (mut conversions, mut assigned) = (Vec::new(), Vec::new());
        for ((from, to), (at, _)) in child_types.iter().zip(&parent_types).zip(&child_columns) {
            conversions.push(match comparison(*from, *to) {
                Some(true) if from.scalar == to.scalar => Conversion::Same,
                Some(true) => Conversion::Integers(to.scalar),
                _ if narrows(*from, *to) => Conversion::Narrowing(cast(*from, *to)?),
                _ => Conversion::Cast(cast(*from, *to)?),
            });
            // An assignment also applies the column's length or precision.
            assigned.push(cast(*to, child.columns[*at].ty)?);
        }
        let collations: Vec<_> = parent_columns
            .iter()
            .map(|(at, _)| {
                let column = &parent.columns[*at];
                let own = column.collation.filter(|of| !of.definition().compares_bytes());
                own.or_else(|| has_loose_field(column.ty).then(of_names))
            })
            .collect();
        let types = parent_types
            .iter()
            .zip(&collations)
            .map(|(ty, collation)| collation.map_or(*ty, |_| Scalar::Bytea.into()));
        let canonical = KeySchema {
            columns: types.map(KeyColumn::ascending).collect(),
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        Ok(Self {
            definition: definition.clone(),
            child: child.oid,
            child_schema: state.schema(child.schema).map(|s| s.name.clone()).unwrap_or_default(),
            child_name: child.name.clone(),
            parent_name: parent.name.clone(),
            child_columns,
            parent_columns,
            child_types,
            parent_types,
            collations,
            conversions,
            assigned,
            canonical,
        })
    }

    /// The referenced columns in the referenced table or a partition of it. That table must be of
    /// the state for which the key was compiled.
    pub fn referenced_in(&self, table: &Table) -> Result<Vec<i16>, Report> {
        attnums_in_partition(table, self.parent_columns.iter().map(|(_, name)| name))
    }

    /// The referencing values of a stored row.
    pub fn child_values(&self, stored: &[Datum]) -> Vec<Datum> {
        self.child_columns.iter().map(|(at, _)| stored[*at].clone()).collect()
    }

    /// The referenced values of a stored row.
    pub fn parent_values(&self, stored: &[Datum]) -> Vec<Datum> {
        self.parent_columns.iter().map(|(at, _)| stored[*at].clone()).collect()
    }

    /// Referencing values (none of them NULL) as values of the referenced columns; `None` when none
    /// can equal them.
    pub fn wanted(&self, values: &[Datum]) -> Result<Option<Vec<Datum>>, Report> {
        let mut wanted = Vec::with_capacity(values.len());
        for (at, (value, conversion)) in values.iter().zip(&self.conversions).enumerate() {
            wanted.push(match conversion {
                Conversion::Same => value.clone(),
                Conversion::Integers(to) => match as_integer(value, *to) {
                    Some(value) => value,
                    None => return Ok(None),
                },
                Conversion::Cast(cast) => cast.evaluate(&[std::slice::from_ref(value)], &[])?,
                Conversion::Narrowing(cast) => {
                    match cast.evaluate(&[std::slice::from_ref(value)], &[]) {
                        Ok(narrow) if self.as_child(at, &narrow)? == *value => narrow,
                        Err(error) if !error.sqlstate.as_str().starts_with("22") => {
                            return Err(error);
                        }
                        // It is rounded, or out of range.
                        _ => return Ok(None),
                    }
                }
            });
        }
        Ok(Some(wanted))
    }

    /// A value of one of the referenced columns as one of the column that references it.
    pub fn as_child(&self, column: usize, value: &Datum) -> Result<Datum, Report> {
        self.assigned[column].evaluate(&[std::slice::from_ref(value)], &[])
    }

    /// Values of the referenced columns as bytes that are equal when the values are.
    pub fn canonical(&self, values: &[Datum]) -> Result<Bytes, Report> {
        let mut values = Cow::Borrowed(values);
        for (at, collation) in self.collations.iter().enumerate().filter(|(_, of)| of.is_some()) {
            let class = class_of(values[at].clone(), self.parent_types[at], *collation);
            values.to_mut()[at] = class.map_err(|e| e.report())?;
        }
        self.canonical.comparable(&values).map(Bytes::from).map_err(|e| e.report())
    }

    /// What referencing values, none of them NULL, reference, as [`Self::canonical`] has it.
    pub fn canonical_of_child(&self, values: &[Datum]) -> Result<Option<Bytes>, Report> {
        self.wanted(values)?.map(|wanted| self.canonical(&wanted)).transpose()
    }

    /// Whether a stored row of the referencing table references those values.
    pub fn references(&self, stored: &[Datum], canonical: &Bytes) -> Result<bool, Report> {
        let values = self.child_values(stored);
        Ok(!values.iter().any(Datum::is_null)
            && self.canonical_of_child(&values)?.as_ref() == Some(canonical))
    }

    /// The violation of a row that references what is not there.
    pub fn not_present(&self, values: &[Datum], format: &FormatSettings) -> Report {
        let key = shown(&self.child_columns, &self.child_types, values, format);
        self.violation("insert or update", &self.child_name, None)
            .with_violation(Violation::NotPresent { key, parent: self.parent_name.clone() })
    }

    /// The violation of MATCH FULL.
    pub fn mixes_nulls(&self) -> Report {
        self.violation("insert or update", &self.child_name, None)
            .with_detail("MATCH FULL does not allow mixing of null and nonnull key values.")
    }

    /// The violation of a change of a row that is referenced.
    pub fn still_referenced(&self, values: &[Datum], format: &FormatSettings) -> Report {
        let key = shown(&self.parent_columns, &self.parent_types, values, format);
        self.violation("update or delete", &self.parent_name, Some(&self.child_name))
            .with_violation(Violation::StillReferenced { key, child: self.child_name.clone() })
    }

    /// 23503 for `verbs` (such as "insert or update") on `table`; `on` is the referencing table, if
    /// the message names it.
    pub fn violation(&self, verbs: &str, table: &str, on: Option<&str>) -> Report {
        let name = &self.definition.name;
        let on = on.map(|table| format!(" on table \"{table}\"")).unwrap_or_default();
        let message =
            format!("{verbs} on table \"{table}\" violates foreign key constraint \"{name}\"{on}");
        let mut report = Report::new(SqlState::FOREIGN_KEY_VIOLATION, message);
        report.schema = Some(self.child_schema.clone());
        report.table = Some(self.child_name.clone());
        report.constraint = Some(name.clone());
        report
    }
}

/// The attnums that a partition has for columns of its table, which it shares by name.
pub fn attnums_in_partition<'a>(
    partition: &Table,
    names: impl IntoIterator<Item = &'a String>,
) -> Result<Vec<i16>, Report> {
    let attnum = |name: &String| partition.column_named(name).map(|column| column.attnum);
    let attnums: Option<_> = names.into_iter().map(attnum).collect();
    attnums.ok_or_else(|| Report::internal("a partition lacks a column of its table"))
}

/// Positions in the stored row, with names.
type Columns = Vec<(usize, String)>;

fn columns_of(table: &Table, attnums: &[i16]) -> Option<(Columns, Vec<SqlType>)> {
    let found = attnums
        .iter()
        .map(|a| table.column(*a).map(|c| ((position(*a), c.name.clone()), c.ty.without_typmod())));
    Some(found.collect::<Option<Vec<_>>>()?.into_iter().unzip())
}

fn shown(
    columns: &[(usize, String)],
    types: &[SqlType],
    values: &[Datum],
    format: &FormatSettings,
) -> ShownKey {
    let columns = columns.iter().map(|(_, name)| name.clone()).collect();
    let text = |(value, ty): (&Datum, &SqlType)| match value {
        Datum::Null => "null".to_owned(),
        value => types::value::text_output::to_text(value, *ty, format),
    };
    let values: Vec<String> = values.iter().zip(types).map(text).collect();
    ShownKey { columns, values: values.join(", ") }
}

/// An integer as one of another type, if it fits.
pub fn as_integer(value: &Datum, to: Scalar) -> Option<Datum> {
    let wide = match value {
        Datum::Int2(value) => i64::from(*value),
        Datum::Int4(value) => i64::from(*value),
        Datum::Int8(value) => *value,
        _ => return None,
    };
    match to {
        Scalar::Int2 => i16::try_from(wide).ok().map(Datum::Int2),
        Scalar::Int4 => i32::try_from(wide).ok().map(Datum::Int4),
        _ => Some(Datum::Int8(wide)),
    }
}

impl TableKeys {
    /// Those of a table; `None` when it has none and nobody references it.
    pub fn new(
        state: &CatalogState,
        table: &Table,
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        let mut keys = Self::default();
        for definition in table.foreign_keys.iter().filter(|key| !key.not_enforced) {
            keys.references.push(Arc::new(CompiledKey::new(state, table, definition, settings)?));
        }
        // The rows of a partitioned table are in its partitions, which have copies of its foreign
        // keys.
        for (named, child) in state
            .referencing_rows_of(table)
            .into_iter()
            .filter(|(_, child)| !child.is_declaratively_partitioned())
        {
            for definition in
                child.foreign_keys.iter().filter(|key| key.referenced == named && !key.not_enforced)
            {
                let mut key = CompiledKey::new(state, child, definition, settings)?;
                let attnums = key.referenced_in(table)?;
                key.parent_columns
                    .iter_mut()
                    .zip(attnums)
                    .for_each(|((at, _), attnum)| *at = position(attnum));
                keys.referenced_by.push(Arc::new(key));
            }
        }
        keys.references.sort_by_key(|key| key.definition.oid);
        keys.referenced_by.sort_by_key(|key| key.definition.oid);
        Ok((!keys.references.is_empty() || !keys.referenced_by.is_empty()).then_some(keys))
    }

    /// Whether a constraint is concerned with the change of a stored row.
    pub fn concern(&self, old: Option<&[Datum]>, new: Option<&[Datum]>, moves: bool) -> bool {
        // Another form of an equal value counts: ON UPDATE CASCADE passes it on.
        let changed = |at: usize| match (old, new) {
            (Some(old), Some(new)) => !old[at].is_identical(&new[at]),
            _ => true,
        };
        // A row that moves is another one to whoever looks for it later.
        let concerns_child = new.is_some()
            && self
                .references
                .iter()
                .any(|key| moves || key.child_columns.iter().any(|(at, _)| changed(*at)));
        let concerns_parent = old.is_some()
            && self
                .referenced_by
                .iter()
                .any(|key| key.parent_columns.iter().any(|(at, _)| changed(*at)));
        concerns_child || concerns_parent
    }
}
