//! The columns and constraints of a table as written. [`super::table_builder`] turns them into
//! catalog objects.

use crate::expression::stored_expression::unqualified_text;
use std::sync::Arc;

use binder::expr::type_name::{NamedType, named_type};
use catalog::objects::triggers::ConstraintTiming;
use catalog::objects::{Column, Generated, Index, Inheritance, Table};
use common::datum::Datum;
use common::error::{ErrorKind, Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use schema::names::folded;
use schema::storage_parameters::Parameter;
use sqlparser::ast::{
    CheckConstraint, ColumnDef, ColumnOption, ColumnOptionDef, ConstraintCharacteristics, DataType,
    ExcludeConstraint, Expr, GeneratedAs, IndexColumn as IndexColumnTree, IndexOption,
    NullsDistinctOption, TableConstraint,
};
use syntax::sequence_options::{SequenceOptions, of_parser_options};

use crate::definition::foreign_key::{ForeignDraft, deferral};
use crate::expression::defaults::column_default;
use crate::lookup::collation_names::column_collation;
use crate::lookup::columns::{attnum, folded_names};
use crate::lookup::context::DdlContext;
use crate::sequence::OwnedSequence;

/// PostgreSQL's limit.
const COLUMNS_MAX: usize = 1_600;

/// A key or uniqueness constraint as written.
#[derive(Clone, Debug, Default)]
pub(crate) struct UniqueDraft {
    pub(crate) name: Option<String>,
    pub(crate) is_primary: bool,
    pub(crate) columns: Vec<String>,
    pub(crate) nulls_not_distinct: bool,
    /// Of a deferrable one: when it is looked at.
    pub(crate) timing: Option<ConstraintTiming>,
    /// The columns of INCLUDE.
    pub(crate) include: Vec<String>,
    /// The storage parameters of its index.
    pub(crate) parameters: Vec<Parameter>,
    pub(crate) exclusion: Option<Exclusion>,
}

/// What an EXCLUDE constraint compares.
#[derive(Clone, Debug)]
pub(crate) enum Exclusion {
    Written(Box<ExcludeConstraint>),
    /// As a constraint of another table: that table, the index, the operators.
    Like(Arc<Table>, Arc<Index>, Vec<String>),
}

/// The parameters of a key, which `syntax::statement::alter_table` stores as index options.
fn key_parameters(options: &[IndexOption]) -> Vec<Parameter> {
    let parameter = |option: &IndexOption| match option {
        IndexOption::Comment(text) => {
            text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        }
        IndexOption::Using(_) => None,
    };
    options.iter().filter_map(parameter).collect()
}

/// When a deferrable constraint is looked at; `None` for one that always holds.
fn timing(tree: Option<&ConstraintCharacteristics>) -> Result<Option<ConstraintTiming>, Report> {
    let (is_deferrable, initially_deferred) = deferral(tree)?;
    Ok(is_deferrable.then_some(ConstraintTiming { is_deferrable, initially_deferred }))
}

/// A CHECK constraint as written, or as a parent has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckDraft {
    pub(crate) name: Option<String>,
    /// SQL text.
    pub(crate) expression: String,
    pub(crate) no_inherit: bool,
    pub(crate) not_valid: bool,
    pub(crate) inheritance: Inheritance,
}

impl CheckDraft {
    fn of(tree: &CheckConstraint, name: Option<String>) -> Self {
        let name = name.or_else(|| tree.name.as_ref().map(folded));
        Self {
            name,
            expression: tree.expr.to_string(),
            no_inherit: tree.no_inherit,
            ..Self::default()
        }
    }
}

/// A table as written.
#[derive(Debug, Default)]
pub(crate) struct TableDraft {
    pub(crate) columns: Vec<Column>,
    pub(crate) uniques: Vec<UniqueDraft>,
    pub(crate) checks: Vec<CheckDraft>,
    pub(crate) sequences: Vec<OwnedSequence>,
    pub(crate) foreign_keys: Vec<ForeignDraft>,
    /// Columns that are declared to be NULL.
    pub(crate) nulls: Vec<String>,
    /// Indexes of other tables that it is to have too, with their tables.
    pub(crate) indexes: Vec<(Arc<Table>, Arc<Index>)>,
    /// The type of CREATE TABLE … OF.
    pub(crate) of_type: Option<Oid>,
}

impl TableDraft {
    /// Adds a column with its own constraints.
    pub(crate) fn add_column(
        &mut self,
        tree: &ColumnDef,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        let name = folded(&tree.name);
        if self.columns.iter().any(|c| c.name == name && !c.dropped) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            )
            .with_kind(ErrorKind::DuplicateColumn));
        }
        refuse_system_name(&name)?;
        if self.columns.len() >= COLUMNS_MAX {
            return Err(Report::new(
                SqlState::TOO_MANY_COLUMNS,
                format!("tables can have at most {COLUMNS_MAX} columns"),
            ));
        }
        let serial = serial_type(&tree.data_type);
        let named = match serial {
            Some(ty) => NamedType::from(ty),
            None => named_type(&tree.data_type, &context.settings).map_err(|e| e.report())?,
        };
        let ty = named.ty;
        refuse_pseudo_type(&name, ty)?;
        let mut column = Column {
            attnum: attnum(self.columns.len())?,
            name: name.clone(),
            ty,
            not_null: serial.is_some(),
            default: None,
            missing: Datum::Null,
            dropped: false,
            hidden: false,
            domain: named.domain_oid(),
            generated: None,
            collation: ty.domain_collation(),
            inheritance: Inheritance::default(),
        };
        if serial.is_some() {
            self.sequences.push(OwnedSequence {
                column: name.clone(),
                ty,
                options: SequenceOptions::default(),
                is_identity: false,
            });
        }
        for option in &tree.options {
            self.column_option(&mut column, option, table, context)?;
        }
        if serial.is_some() && (column.default.is_some() || column.generated.is_some()) {
            let message = format!(
                "multiple default values specified for column \"{name}\" of table \"{table}\""
            );
            return Err(Report::new(SqlState::SYNTAX_ERROR, message).with_kind(
                ErrorKind::ConflictingValueSources { column: name, are_defaults: true },
            ));
        }
        self.columns.push(column);
        Ok(())
    }

    pub(crate) fn column_option(
        &mut self,
        column: &mut Column,
        tree: &ColumnOptionDef,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        let constraint = tree.name.as_ref().map(folded);
        let name = column.name.clone();
        match &tree.option {
            ColumnOption::Null if column.not_null => return Err(conflicting_null(&name, table)),
            ColumnOption::Null => self.nulls.push(name),
            ColumnOption::NotNull if self.nulls.contains(&name) => {
                return Err(conflicting_null(&name, table));
            }
            ColumnOption::NotNull => column.not_null = true,
            ColumnOption::Default(expr) => {
                refuse_second(column, ValueSource::Default, table)?;
                column.default = column_default(expr, column, context)?;
            }
            ColumnOption::PrimaryKey(key) => {
                let timing = timing(key.characteristics.as_ref())?;
                let columns = vec![name];
                self.uniques.push(UniqueDraft {
                    name: constraint,
                    is_primary: true,
                    columns,
                    timing,
                    ..UniqueDraft::default()
                });
            }
            ColumnOption::Unique(unique) => {
                let nulls_not_distinct = unique.nulls_distinct == NullsDistinctOption::NotDistinct;
                let (columns, timing) = (vec![name], timing(unique.characteristics.as_ref())?);
                self.uniques.push(UniqueDraft {
                    name: constraint,
                    columns,
                    nulls_not_distinct,
                    timing,
                    ..UniqueDraft::default()
                });
            }
            ColumnOption::Check(check) => self.checks.push(CheckDraft::of(check, constraint)),
            ColumnOption::Collation(name) => {
                column.collation = column_collation(name, column.ty, &context.settings)?
            }
            ColumnOption::ForeignKey(key) => {
                self.foreign_keys.push(ForeignDraft::of(key, constraint, Some(&name))?)
            }
            ColumnOption::Generated { generation_expr: Some(expr), .. } => {
                refuse_second(column, ValueSource::Generated, table)?;
                column.generated = Some(Generated::Stored);
                // Bound when all columns are known.
                column.default = Some(unqualified_text(&expr.to_string(), table)?);
            }
            ColumnOption::Generated { generated_as, sequence_options, .. } => {
                refuse_second(column, ValueSource::Identity, table)?;
                column.generated = Some(identity_kind(column.ty, *generated_as)?);
                let options = of_parser_options(sequence_options.as_deref().unwrap_or_default());
                column.not_null = true;
                self.sequences.push(OwnedSequence {
                    column: name,
                    ty: column.ty,
                    options,
                    is_identity: true,
                });
            }
            other => return Err(Report::unsupported(format!("the column option {other}"))),
        }
        Ok(())
    }

    /// Adds a table constraint.
    pub(crate) fn add_constraint(&mut self, tree: &TableConstraint) -> Result<(), Report> {
        match tree {
            TableConstraint::PrimaryKey(key) => {
                let columns = plain_columns(&key.columns)?;
                self.uniques.push(UniqueDraft {
                    name: key.name.as_ref().map(folded),
                    is_primary: true,
                    columns,
                    nulls_not_distinct: false,
                    timing: timing(key.characteristics.as_ref())?,
                    include: folded_names(&key.include),
                    parameters: key_parameters(&key.index_options),
                    exclusion: None,
                });
            }
            TableConstraint::Unique(unique) => {
                let columns = plain_columns(&unique.columns)?;
                let nulls_not_distinct = unique.nulls_distinct == NullsDistinctOption::NotDistinct;
                let name = unique.name.as_ref().map(folded);
                let timing = timing(unique.characteristics.as_ref())?;
                let (include, parameters) =
                    (folded_names(&unique.include), key_parameters(&unique.index_options));
                self.uniques.push(UniqueDraft {
                    name,
                    is_primary: false,
                    columns,
                    nulls_not_distinct,
                    timing,
                    include,
                    parameters,
                    exclusion: None,
                });
            }
            TableConstraint::Check(check) => self.checks.push(CheckDraft::of(check, None)),
            TableConstraint::ForeignKey(key) => {
                self.foreign_keys.push(ForeignDraft::of(key, None, None)?)
            }
            TableConstraint::Exclude(tree) => self.uniques.push(UniqueDraft {
                name: tree.name.as_ref().map(folded),
                timing: timing(tree.characteristics.as_ref())?,
                include: folded_names(&tree.include),
                exclusion: Some(Exclusion::Written(Box::new(tree.clone()))),
                ..UniqueDraft::default()
            }),
            other => return Err(Report::unsupported(format!("the constraint {other}"))),
        }
        Ok(())
    }

    /// How many ids its parts need at most.
    pub(crate) fn ids_needed(&self, partitions: usize) -> usize {
        8 + self.checks.len()
            + self.foreign_keys.len()
            + self.sequences.len()
            + (self.uniques.len() + self.indexes.len()) * (4 + partitions)
            + partitions
    }
}

fn conflicting_null(column: &str, table: &str) -> Report {
    let message = format!(
        "conflicting NULL/NOT NULL declarations for column \"{column}\" of table \"{table}\""
    );
    Report::new(SqlState::SYNTAX_ERROR, message)
        .with_kind(ErrorKind::ConflictingNullability { column: column.to_owned() })
}

/// 42701 for the name of a column that every table has.
fn refuse_system_name(name: &str) -> Result<(), Report> {
    if matches!(name, "ctid" | "xmin" | "cmin" | "xmax" | "cmax" | "tableoid") {
        return Err(Report::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column name \"{name}\" conflicts with a system column name"),
        ));
    }
    Ok(())
}

/// 42P16 for a column of a type that no value can be kept as.
pub(crate) fn refuse_pseudo_type(column: &str, ty: SqlType) -> Result<(), Report> {
    if ty.scalar.category() == 'P' || ty.scalar == Scalar::Unknown {
        return Err(Report::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("column \"{column}\" has pseudo-type {}", ty.plain_name()),
        ));
    }
    Ok(())
}

/// The type of a serial column.
fn serial_type(ty: &DataType) -> Option<SqlType> {
    let scalar = match ty.to_string().to_lowercase().as_str() {
        "serial" | "serial4" => Scalar::Int4,
        "bigserial" | "serial8" => Scalar::Int8,
        "smallserial" | "serial2" => Scalar::Int2,
        _ => return None,
    };
    Some(scalar.into())
}

/// What gives a column its value; there may be one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueSource {
    Default,
    Identity,
    Generated,
}

fn refuse_second(column: &Column, new: ValueSource, table: &str) -> Result<(), Report> {
    let old = match column.generated {
        Some(Generated::Stored) => ValueSource::Generated,
        Some(_) => ValueSource::Identity,
        None if column.default.is_some() => ValueSource::Default,
        None => return Ok(()),
    };
    let what = match (old, new) {
        (ValueSource::Default, ValueSource::Default) => "multiple default values specified",
        (ValueSource::Identity, ValueSource::Identity) => "multiple identity specifications",
        (ValueSource::Generated, ValueSource::Generated) => "multiple generation clauses specified",
        (
            ValueSource::Default | ValueSource::Identity,
            ValueSource::Default | ValueSource::Identity,
        ) => "both default and identity specified",
        (
            ValueSource::Default | ValueSource::Generated,
            ValueSource::Default | ValueSource::Generated,
        ) => "both default and generation expression specified",
        _ => "both identity and generation expression specified",
    };
    let report = Report::new(
        SqlState::SYNTAX_ERROR,
        format!("{what} for column \"{}\" of table \"{table}\"", column.name),
    );
    let are_defaults = matches!((old, new), (ValueSource::Default, ValueSource::Default));
    Err(report.with_kind(ErrorKind::ConflictingValueSources {
        column: column.name.clone(),
        are_defaults,
    }))
}

/// The names of an index column list without expressions.
fn plain_columns(columns: &[IndexColumnTree]) -> Result<Vec<String>, Report> {
    columns
        .iter()
        .map(|c| match &c.column.expr {
            Expr::Identifier(ident) => Ok(folded(ident)),
            other => Err(Report::unsupported(format!("the key expression {other}"))),
        })
        .collect()
}

/// How an identity column of a type is generated.
pub(crate) fn identity_kind(ty: SqlType, generated_as: GeneratedAs) -> Result<Generated, Report> {
    if ty.is_array || !matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8) {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(match generated_as {
        GeneratedAs::Always => Generated::IdentityAlways,
        GeneratedAs::ByDefault | GeneratedAs::ExpStored => Generated::IdentityByDefault,
    })
}
