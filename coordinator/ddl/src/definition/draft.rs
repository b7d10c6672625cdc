//! The columns and constraints of a table as written. [`super::table_builder`] turns them into
//! catalog objects.

use std::sync::Arc;

use binder::expr::type_name::{NamedType, named_type};
use catalog::objects::triggers::ConstraintTiming;
use catalog::objects::{Check, Column, Generated, Index, Inheritance, Table, TemporalKey};
use common::error::{ErrorKind, Report};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use common::version::PostgresVersion;
use schema::storage_parameters::{OF_INDEXES, Parameter};
use syntax::ast::{Expr, Ident, IndexElement, OperatorName, TypeName};
use syntax::clause::sequence::SequenceOptions;
use syntax::position::Span;
use syntax::table::constraint;
use syntax::table::constraint::{Attributes, Constraint, ConstraintKind, Key, Timing};
use syntax::table::create::ColumnDefinition;

use crate::definition::foreign_key::ForeignDraft;
use crate::definition::storage_parameters::written_parameters;
use crate::expression::defaults::column_default;
use crate::expression::stored_expression::unqualified;
use crate::lookup::collation_names::column_collation;
use crate::lookup::columns::{attnum, check_column_count, folded_names};
use crate::lookup::context::DdlContext;
use crate::sequence::OwnedSequence;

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
    /// Of one with WITHOUT OVERLAPS, which is an exclusion constraint.
    pub(crate) temporal: Option<TemporalKey>,
    /// Whether the statement has it in its text, and does not copy it from another table.
    pub(crate) is_written: bool,
    pub(crate) span: Span,
}

/// What an EXCLUDE constraint compares.
#[derive(Clone, Debug)]
pub(crate) enum Exclusion {
    Written(Box<constraint::Exclusion>),
    /// As a constraint of another table: that table, the index, the operators.
    Like(Arc<Table>, Arc<Index>, Vec<String>),
}

impl UniqueDraft {
    /// Whether it is written as the PRIMARY KEY.
    pub(crate) fn is_declared_primary(&self) -> bool {
        self.is_primary || self.temporal == Some(TemporalKey::Primary)
    }

    /// Whether it is a UNIQUE that adds nothing to another written key. One that places its index
    /// asks for an index of its own.
    fn repeats(&self, other: &Self) -> bool {
        let is_plain = |key: &Self| key.is_written && key.exclusion.is_none();
        is_plain(self)
            && is_plain(other)
            && !self.is_primary
            && !self.parameters.iter().any(|(name, _)| OF_INDEXES.contains(&name.as_str()))
            && (&self.columns, &self.include) == (&other.columns, &other.include)
            && (self.nulls_not_distinct, self.timing) == (other.nulls_not_distinct, other.timing)
    }
}

/// When a deferrable constraint is looked at; `None` for one that always holds.
pub(crate) fn timing(Timing { is_deferrable, is_deferred }: Timing) -> Option<ConstraintTiming> {
    is_deferrable.then_some(ConstraintTiming { is_deferrable, initially_deferred: is_deferred })
}

/// A CHECK constraint as written, or as a parent has it.
#[derive(Clone, Debug)]
pub(crate) struct CheckDraft {
    pub(crate) name: Option<String>,
    pub(crate) expression: Expr,
    pub(crate) no_inherit: bool,
    pub(crate) not_valid: bool,
    pub(crate) inheritance: Inheritance,
    pub(crate) not_enforced: bool,
    pub(crate) is_not_null: bool,
}

impl CheckDraft {
    /// One of the table's own, with its attributes.
    pub(crate) fn new(name: Option<String>, expression: Expr, attributes: Attributes) -> Self {
        Self {
            name,
            expression,
            no_inherit: attributes.is_no_inherit,
            not_valid: false,
            inheritance: Inheritance::default(),
            not_enforced: attributes.is_enforced == Some(false),
            is_not_null: false,
        }
    }

    /// A valid constraint like one that another table has.
    pub(crate) fn like(check: &Check, inheritance: Inheritance) -> Self {
        let (name, expression) = (Some(check.name.clone()), Expr::stored(&check.expression));
        let Check { no_inherit, not_enforced, is_not_null, .. } = *check;
        Self {
            name,
            expression,
            no_inherit,
            not_valid: is_not_null,
            inheritance,
            not_enforced,
            is_not_null,
        }
    }
}

/// A table as written.
#[derive(Debug, Default)]
pub(crate) struct TableDraft {
    /// The generation expressions as they are written, by their columns.
    pub(crate) generated: Vec<(String, Expr)>,
    pub(crate) columns: Vec<Column>,
    pub(crate) uniques: Vec<UniqueDraft>,
    pub(crate) checks: Vec<CheckDraft>,
    pub(crate) sequences: Vec<OwnedSequence>,
    pub(crate) foreign_keys: Vec<ForeignDraft>,
    /// Columns that are declared to be NULL.
    pub(crate) nulls: Vec<String>,
    /// NOT NULL as a constraint of the table: the column, which may be inherited, and the name.
    pub(crate) not_nulls: Vec<(String, Option<String>)>,
    /// Indexes of other tables that it is to have too, with their tables.
    pub(crate) indexes: Vec<(Arc<Table>, Arc<Index>)>,
    /// The type of CREATE TABLE … OF.
    pub(crate) of_type: Option<Oid>,
}

impl TableDraft {
    /// Adds a column with its own constraints.
    pub(crate) fn add_column(
        &mut self,
        tree: &ColumnDefinition,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        let name = tree.name.name.clone();
        if self.columns.iter().any(|c| c.name == name && !c.dropped) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            )
            .with_kind(ErrorKind::DuplicateColumn));
        }
        refuse_system_name(&name)?;
        check_column_count(self.columns.iter().filter(|column| !column.hidden).count() + 1)?;
        let written = tree.ty.as_ref().ok_or_else(|| Report::internal("a column has no type"))?;
        let serial = serial_type(written);
        let named = match serial {
            Some(ty) => NamedType::from(ty),
            None => named_type(written, &context.settings)
                .map_err(|error| written.span.locate(error))?,
        };
        let ty = named.ty;
        refuse_pseudo_type(&name, ty)?;
        let mut column = Column {
            not_null: serial.is_some(),
            domain: named.domain_oid(),
            collation: ty.domain_collation(),
            ..Column::new(attnum(self.columns.len())?, &name, ty)
        };
        if serial.is_some() {
            self.sequences.push(OwnedSequence {
                column: name.clone(),
                ty,
                options: SequenceOptions::default(),
                is_identity: false,
            });
        }
        self.column_options(&mut column, tree, table, context)?;
        if serial.is_some() && (column.default.is_some() || column.generated.is_some()) {
            let message = format!(
                "multiple default values specified for column \"{name}\" of table \"{table}\""
            );
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        }
        self.columns.push(column);
        Ok(())
    }

    /// Applies the collation and the constraints of a column.
    pub(crate) fn column_options(
        &mut self,
        column: &mut Column,
        tree: &ColumnDefinition,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        if let Some(name) = &tree.collation {
            column.collation = column_collation(name, column.ty, &context.settings)
                .map_err(|error| name.span().locate(error))?;
        }
        tree.constraints
            .iter()
            .try_for_each(|it| self.column_constraint(column, it, table, context))
    }

    fn column_constraint(
        &mut self,
        column: &mut Column,
        tree: &Constraint,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        let (name, here) = (column.name.clone(), |error: Report| tree.span.locate(error));
        match &tree.kind {
            ConstraintKind::Null if column.not_null => {
                return Err(here(conflicting_null(&name, table)));
            }
            ConstraintKind::Null => self.nulls.push(name),
            ConstraintKind::NotNull if self.nulls.contains(&name) => {
                return Err(here(conflicting_null(&name, table)));
            }
            ConstraintKind::NotNull => {
                // PostgreSQL 15 discards the name.
                let given =
                    tree.name.as_ref().filter(|_| context.settings.version == PostgresVersion::V18);
                column.not_null = true;
                self.not_nulls.extend(given.map(|given| (name, Some(given.name.clone()))));
            }
            ConstraintKind::Default(expr) => {
                refuse_second(column, ValueSource::Default, table).map_err(here)?;
                column.default = column_default(expr, column, context)?;
            }
            ConstraintKind::Generated { value: expr, is_virtual } => {
                refuse_second(column, ValueSource::Generated, table).map_err(here)?;
                (column.generated, column.is_virtual) = (Some(Generated::Stored), *is_virtual);
                // Bound when all columns are known.
                self.generated.push((name, unqualified(expr, table)));
            }
            ConstraintKind::Identity { is_always, options } => {
                refuse_second(column, ValueSource::Identity, table).map_err(here)?;
                column.generated = Some(identity_kind(column.ty, *is_always)?);
                column.not_null = true;
                self.sequences.push(OwnedSequence {
                    column: name,
                    ty: column.ty,
                    options: options.clone(),
                    is_identity: true,
                });
            }
            _ => self.constrain(tree, Some(&name))?,
        }
        Ok(())
    }

    /// Removes each UNIQUE that repeats the primary key or an earlier UNIQUE. The key that stays
    /// takes its name, if it has none.
    pub(crate) fn merge_repeated_keys(&mut self) {
        let primary = self.uniques.iter().position(|key| key.is_primary && key.is_written);
        let mut kept: Vec<usize> = primary.into_iter().collect();
        let mut is_kept = vec![true; self.uniques.len()];
        for at in (0..self.uniques.len()).filter(|at| Some(*at) != primary) {
            interrupt::ticks(kept.len());
            match kept.iter().find(|first| self.uniques[at].repeats(&self.uniques[**first])) {
                Some(&first) => {
                    let name = self.uniques[at].name.take();
                    self.uniques[first].name = self.uniques[first].name.take().or(name);
                    is_kept[at] = false;
                }
                None => kept.push(at),
            }
        }
        let mut is_kept = is_kept.into_iter();
        self.uniques.retain(|_| is_kept.next() == Some(true));
    }

    /// Adds a table constraint.
    pub(crate) fn add_constraint(&mut self, tree: &Constraint) -> Result<(), Report> {
        self.constrain(tree, None)
    }

    /// Adds a constraint of the table, which may be written at a column.
    fn constrain(&mut self, tree: &Constraint, column: Option<&str>) -> Result<(), Report> {
        let (name, attributes) =
            (tree.name.as_ref().map(|name| name.name.clone()), tree.attributes);
        let columns = |listed: &[Ident]| {
            column.map_or_else(|| folded_names(listed), |name| vec![name.to_owned()])
        };
        let unique = UniqueDraft {
            name: name.clone(),
            timing: timing(attributes.timing),
            is_written: true,
            span: tree.span,
            ..UniqueDraft::default()
        };
        match &tree.kind {
            ConstraintKind::Key(Key { index: Some(_), .. }) => {
                let message = "cannot use an existing index in CREATE TABLE";
                return Err(tree
                    .span
                    .locate(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)));
            }
            ConstraintKind::ColumnNotNull(column) => {
                self.not_nulls.push((column.name.clone(), name))
            }
            ConstraintKind::Key(key) if key.without_overlaps => {
                self.uniques.push(temporal(key, unique)?)
            }
            ConstraintKind::Key(key) => self.uniques.push(UniqueDraft {
                is_primary: key.is_primary,
                columns: columns(&key.columns),
                nulls_not_distinct: key.nulls_not_distinct,
                include: folded_names(&key.include),
                parameters: written_parameters(&key.options),
                ..unique
            }),
            ConstraintKind::Exclusion(exclusion) => self.uniques.push(UniqueDraft {
                include: folded_names(&exclusion.include),
                exclusion: Some(Exclusion::Written(Box::new(exclusion.clone()))),
                ..unique
            }),
            ConstraintKind::Check(expression) => {
                self.checks.push(CheckDraft::new(name, expression.clone(), attributes))
            }
            ConstraintKind::ForeignKey(key) => self.foreign_keys.push(ForeignDraft::of(
                key,
                name,
                columns(&key.columns),
                attributes,
            )),
            _ => return Err(Report::internal("a constraint of a column has no column")),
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

/// A key with WITHOUT OVERLAPS: equal values in the other columns exclude overlapping ranges.
fn temporal(key: &Key, draft: UniqueDraft) -> Result<UniqueDraft, Report> {
    if key.columns.len() < 2 {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            "constraint using WITHOUT OVERLAPS needs at least two columns",
        ));
    }
    let element = |(at, name): (usize, &Ident)| {
        let value = Expr::column([&name.name]);
        let element = IndexElement {
            value,
            collation: None,
            class: None,
            class_parameters: Vec::new(),
            is_descending: None,
            nulls_first: None,
        };
        (element, OperatorName::bare(if at + 1 < key.columns.len() { "=" } else { "&&" }))
    };
    let exclusion = constraint::Exclusion {
        method: Some("gist".to_owned()),
        elements: key.columns.iter().enumerate().map(element).collect(),
        include: key.include.clone(),
        options: Vec::new(),
        predicate: None,
    };
    Ok(UniqueDraft {
        columns: folded_names(&key.columns),
        exclusion: Some(Exclusion::Written(Box::new(exclusion))),
        temporal: Some(if key.is_primary { TemporalKey::Primary } else { TemporalKey::Unique }),
        ..draft
    })
}

fn conflicting_null(column: &str, table: &str) -> Report {
    let message = format!(
        "conflicting NULL/NOT NULL declarations for column \"{column}\" of table \"{table}\""
    );
    Report::new(SqlState::SYNTAX_ERROR, message)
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
    // The columns of a system relation differ between versions, and stored rows would not follow.
    let relation = common::composites::relation_of_row_type(ty.scalar.oid());
    if ty.scalar.is_row() && relation.is_some_and(|it| it < common::ids::FIRST_USER_OID) {
        return Err(Report::unsupported("a column with the row type of a system relation"));
    }
    Ok(())
}

/// The type of a serial column.
pub(crate) fn serial_type(ty: &TypeName) -> Option<SqlType> {
    let scalar = match ty.built_in_name().filter(|_| !ty.is_array && ty.modifiers.is_empty())? {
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
    Err(report)
}

/// How an identity column of a type is generated.
pub(crate) fn identity_kind(ty: SqlType, is_always: bool) -> Result<Generated, Report> {
    if ty.is_array || !matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8) {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(if is_always { Generated::IdentityAlways } else { Generated::IdentityByDefault })
}
