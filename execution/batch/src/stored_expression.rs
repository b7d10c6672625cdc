//! What indexes compute of a row, and which rows they have, for nodes that cannot compile SQL.
//!
//! An expression is compiled when its index is built, over columns `t.<position in the stored
//! row>`. The catalog keeps that code beside the definition.

mod code;
mod legacy;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{Index, IndexScope, RowComputation, Table};
use common::collations::Collation;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, lit};
use functions::collation_classes::class_of;
use functions::context::SessionSettings;
use functions::resolve::registry;

pub use self::code::ROW;
use crate::errors::report;
use crate::row_expression::RowExpression;

/// An expression over a stored row as bytes; of one with user-defined functions, the columns alone
/// ([`RowComputation::calls_routines`]).
pub fn encode(expr: &Expr) -> Result<Bytes, Report> {
    if functions::routines::has_call(expr) {
        let mut columns: Vec<_> = expr.column_refs().into_iter().cloned().collect();
        columns.sort();
        return encode(
            &columns
                .into_iter()
                .fold(lit(true), |all, column| all.and(Expr::Column(column).is_null())),
        );
    }
    let mut unknown = None;
    expr.apply(|part| {
        if let Expr::ScalarFunction(call) = part
            && registry::scalar_udf(call.func.name()).is_none()
        {
            unknown = Some(call.func.name().to_owned());
        }
        Ok(TreeNodeRecursion::Continue)
    })
    .map_err(|e| report(&e))?;
    if let Some(name) = unknown {
        return Err(Report::unsupported(format!("an index that computes {name}")));
    }
    code::encode(expr).map_err(|e| Report::unsupported(format!("an index on {expr}: {e}")))
}

/// Reads what [`encode`] wrote.
pub fn decode(code: &[u8]) -> Result<Expr, Report> {
    let expr = match code {
        [RowComputation::CODE_MARK, steps @ ..] => code::decode(steps),
        old => legacy::decode(old),
    };
    expr.map_err(|e| Report::internal(format!("an index's expression cannot be read: {e}")))
}

/// The positions in the stored row that an expression reads.
pub fn positions(expr: &Expr) -> BTreeSet<usize> {
    expr.column_refs().into_iter().filter_map(|column| column.name.parse().ok()).collect()
}

/// Where an indexed value comes from.
#[derive(Clone)]
enum Source {
    Stored(usize),
    Computed { expression: Arc<RowExpression>, reads: Vec<usize> },
}

/// What an index takes from its table's rows, and of which rows.
#[derive(Clone)]
pub struct IndexedValues {
    sources: Vec<Source>,
    /// For each of them, if keys have classes of any.
    classes: Vec<(SqlType, Option<Collation>)>,
    predicate: Option<Source>,
    is_unique: bool,
    nulls_distinct: bool,
    /// Why it cannot enforce uniqueness.
    refusal: Option<Report>,
}

impl IndexedValues {
    /// Prepares it.
    pub fn new(table: &Table, index: &Index) -> Result<Self, Report> {
        Self::bound_by(table, index, |_| {
            Err(Report::unsupported("an index that calls user-defined functions in this place"))
        })
    }

    /// The same for those who can bind the expressions that call user-defined functions.
    pub fn bound_by(
        table: &Table,
        index: &Index,
        bind: impl Fn(&RowComputation) -> Result<RowExpression, Report>,
    ) -> Result<Self, Report> {
        let types = table.row_types();
        let computed = |computation: &RowComputation, ty: SqlType| -> Result<Source, Report> {
            let expr = decode(&computation.code)?;
            let expression = if computation.calls_routines {
                bind(computation)?
            } else {
                compiled(&expr, ty, &types)?
            };
            Ok(Source::Computed {
                expression: Arc::new(expression),
                reads: positions(&expr).into_iter().collect(),
            })
        };
        let sources = index.columns.iter().map(|column| match &column.expression {
            None => Ok(Source::Stored(usize::try_from(column.attnum - 1).unwrap_or(0))),
            Some(computation) => computed(computation, computation.ty),
        });
        let classes = index.columns.iter().filter(|_| index.has_classes());
        Ok(Self {
            sources: sources.collect::<Result<_, Report>>()?,
            predicate: index
                .predicate
                .as_ref()
                .map(|predicate| computed(predicate, Scalar::Bool.into()))
                .transpose()?,
            classes: classes.map(|column| (column.ty(table), column.classes)).collect(),
            is_unique: index.unique,
            nulls_distinct: !index.nulls_not_distinct,
            refusal: check_collator(index).err().filter(|_| index.unique),
        })
    }

    /// The positions in the stored row that are read.
    pub fn positions(&self) -> impl Iterator<Item = usize> {
        self.sources.iter().chain(&self.predicate).flat_map(|source| match source {
            Source::Stored(position) => std::slice::from_ref(position).iter().copied(),
            Source::Computed { reads, .. } => reads.iter().copied(),
        })
    }

    /// Whether the index has an entry of the stored row.
    pub fn covers(&self, stored: &[Datum]) -> Result<bool, Report> {
        match &self.predicate {
            None => Ok(true),
            Some(predicate) => Ok(predicate.value(stored)? == Datum::Bool(true)),
        }
    }

    /// The indexed values of a stored row, as keys have them.
    pub fn of(&self, stored: &[Datum]) -> Result<Vec<Datum>, Report> {
        if let Some(refusal) = &self.refusal {
            return Err(Report::clone(refusal));
        }
        let mut values = self.originals(stored)?;
        for (value, (ty, collation)) in values.iter_mut().zip(&self.classes) {
            *value = class_of(std::mem::replace(value, Datum::Null), *ty, *collation)
                .map_err(|e| e.report())?;
        }
        Ok(values)
    }

    /// The types of [`Self::kept`].
    pub fn kept_types(&self) -> impl Iterator<Item = SqlType> {
        self.classes.iter().filter(|_| self.is_unique).map(|(ty, _)| *ty)
    }

    /// What an entry's value ends with. The error for a duplicate names the indexed values, and
    /// classes cannot be decoded.
    pub fn kept(&self, stored: &[Datum]) -> Result<Vec<Datum>, Report> {
        if self.kept_types().next().is_some() { self.originals(stored) } else { Ok(Vec::new()) }
    }

    /// The indexed values of a stored row, as statements see them.
    pub fn originals(&self, stored: &[Datum]) -> Result<Vec<Datum>, Report> {
        self.sources.iter().map(|source| source.value(stored)).collect()
    }

    /// The positions of the columns, if each row has an entry whose values are just theirs.
    pub fn plain_columns(&self) -> Option<Vec<usize>> {
        let column =
            |source: &Source| if let Source::Stored(at) = source { Some(*at) } else { None };
        let is_plain =
            self.classes.is_empty() && self.predicate.is_none() && self.refusal.is_none();
        is_plain.then(|| self.sources.iter().map(column).collect())?
    }

    /// Whether it has all rows, and computes nothing of their one column.
    pub fn is_one_column(&self) -> bool {
        self.predicate.is_none() && matches!(self.sources[..], [Source::Stored(_)])
    }

    /// Whether no other row may have these values.
    pub fn are_unique(&self, values: &[Datum]) -> bool {
        self.is_unique && !(self.nulls_distinct && values.iter().any(Datum::is_null))
    }
}

impl fmt::Debug for IndexedValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IndexedValues")
            .field("places", &self.positions().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

impl Source {
    fn value(&self, stored: &[Datum]) -> Result<Datum, Report> {
        match self {
            Self::Stored(position) => Ok(stored[*position].clone()),
            Self::Computed { expression, .. } => expression.evaluate(&[stored], &[]),
        }
    }
}

/// A decoded expression, ready to run over stored rows of these types.
pub fn compiled(expr: &Expr, ty: SqlType, types: &[SqlType]) -> Result<RowExpression, Report> {
    // What is immutable depends on no setting.
    RowExpression::compile(expr, &[(ROW, types)], &[], ty, &SessionSettings::default())
}

/// Whether a row may have no entry in an index: an expression fails, or the key is too long.
pub fn may_refuse_rows(index: &Index) -> bool {
    index.computations().next().is_some()
        || index.key.columns.iter().any(|column| common::row::width_of(column.ty).is_none())
}

/// The key by which an index's entry with these values is looked up.
pub fn entry_key(table: &Table, index: &Index, values: &[Datum]) -> Result<Bytes, Report> {
    check_collator(index)?;
    let schema = match &index.scope {
        IndexScope::Local => &index.key,
        IndexScope::Global { partitioning, .. } => &partitioning.key,
    };
    let classes = values
        .iter()
        .zip(&index.columns)
        .map(|(value, column)| class_of(value.clone(), column.ty(table), column.classes));
    let classes: Vec<Datum> = classes.collect::<Result<_, _>>().map_err(|e| e.report())?;
    schema.probe(&classes).map(Bytes::from).map_err(|e| e.report())
}

/// A constraint would miss the entries that another collator has made.
fn check_collator(index: &Index) -> Result<(), Report> {
    if !index.has_other_collator() {
        return Ok(());
    }
    let message = format!("index \"{}\" was built with another collator version", index.name);
    Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Rebuild it with REINDEX."))
}
