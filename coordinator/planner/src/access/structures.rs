//! A table's own key and its indexes, in one form.

use std::sync::Arc;

use batch::errors::raise;
use batch::inverted::{SearchedColumn, is_inverted, searched_columns};
use batch::stored_expression;
use batch::vector_index::VectorIndex;
use catalog::objects::{Index, IndexScope, IndexState, RowComputation};
use catalog::state::CatalogState;
use common::ids::RelationId;
use common::types::{Scalar, SqlType};
use datafusion::common::tree_node::Transformed;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use functions::collation_classes::code_point_expr;
use functions::context::{SessionSettings, settings_of};
use functions::described_call;
use functions::rewrite::Rewrite;
use logical::relation::TableItem;
use logical::slots::{Slot, column, not_covered, slot_of, slots_in, substituted};
use partition::key::KeySchema;
use schema::sync_index::bind_computation;

use crate::access::nearest::NearestIndex;
use crate::access::sort_keys::Collated;
use crate::access::terms::{Term, Test};
use crate::expression::folded;

/// Keys in an order.
#[derive(Clone, Debug)]
pub(crate) struct Structure {
    /// `None`: the table itself.
    pub(crate) index: Option<Arc<Index>>,
    /// Whose partitions it lies in.
    pub(crate) partitioned_by: RelationId,
    /// An index that is not unique goes on with the table's key, unless a hash value stands before
    /// that.
    pub(crate) key: KeySchema,
    /// For each column of the key; `None` for one that statements cannot name.
    pub(crate) subjects: Vec<Option<Expr>>,
    /// The values whose sort keys are among the subjects.
    pub(crate) collated: Vec<Collated>,
    /// So many first columns have other values in each row, if any do.
    pub(crate) unique: Option<usize>,
    /// So many first columns choose the partition; `None` for a local index.
    pub(crate) routing: Option<usize>,
    /// It is a synchronous global index, and one group has all its entries and all the rows.
    pub(crate) is_beside_rows: bool,
    /// What holds for the rows of a partial index.
    pub(crate) predicate: Vec<Expr>,
    /// Of an inverted index, which is a structure for each of its columns: the column, its value
    /// and its type.
    pub(crate) searched: Option<(SearchedColumn, Expr, SqlType)>,
    /// The values of [`SearchedColumn::scope`].
    pub(crate) scope: Vec<Expr>,
}

/// The table, and then those of its indexes that can be read.
pub(crate) fn structures(
    item: &TableItem,
    catalog: &CatalogState,
    props: &ExecutionProps,
) -> Result<Vec<Arc<Structure>>> {
    let (table, partitioning) = (&item.table, &item.table.partitioning);
    let own = Arc::new(Structure {
        index: None,
        partitioned_by: table.storage,
        key: partitioning.key.clone(),
        subjects: partitioning.key_columns.iter().map(|attnum| item.column(*attnum)).collect(),
        collated: Vec::new(),
        unique: Some(partitioning.key_columns.len()),
        routing: Some(partitioning.columns.len()),
        is_beside_rows: false,
        predicate: Vec::new(),
        searched: None,
        scope: Vec::new(),
    });
    let mut all = vec![Arc::clone(&own)];
    for index in catalog.indexes_of(table).filter(|index| {
        index.state == IndexState::Ready
            && (index.has_entries() || is_inverted(index))
            && !index.has_other_collator()
    }) {
        let mut structure = match of_index(index, item, catalog, props) {
            // A child's index may be on a column that its parent lacks.
            Err(DataFusionError::NotImplemented(_)) => continue,
            structure => structure?,
        };
        if is_inverted(index) {
            let subjects = std::mem::take(&mut structure.subjects);
            all.extend(searched_columns(table, index).into_iter().filter_map(|column| {
                let scope = column.scope().map_while(|(at, _)| subjects[at].clone()).collect();
                let searched = Some((column, subjects[column.at].clone()?, column.ty));
                Some(Arc::new(Structure { searched, scope, ..structure.clone() }))
            }));
            continue;
        }
        if !index.unique && partitioning.key.hash_columns == 0 {
            structure.key.columns.extend(&partitioning.key.columns);
            structure.subjects.extend(own.subjects.iter().cloned());
        }
        all.push(Arc::new(structure));
    }
    Ok(all)
}

/// The table's vector indexes. Each orders the rows of some ranges of the table's `own` key, so its
/// structure is that one with the index's predicate.
pub(crate) fn vector_structures(
    item: &TableItem,
    own: &Structure,
    catalog: &CatalogState,
    props: &ExecutionProps,
) -> Vec<(Arc<Structure>, NearestIndex)> {
    let described = |index: &Arc<Index>| {
        let graphs =
            VectorIndex::of(&item.table, index).filter(|_| index.state == IndexState::Ready)?;
        let Structure { mut subjects, predicate, .. } =
            of_index(index, item, catalog, props).ok()?;
        let (subject, ty) = (subjects.pop()??, index.columns[0].ty(&item.table).without_typmod());
        let nearest = NearestIndex { index: Arc::clone(index), graphs, subject, ty };
        Some((Arc::new(Structure { predicate, ..own.clone() }), nearest))
    };
    catalog.indexes_of(&item.table).filter_map(described).collect()
}

/// An index with its own columns.
fn of_index(
    index: &Arc<Index>,
    item: &TableItem,
    catalog: &CatalogState,
    props: &ExecutionProps,
) -> Result<Structure> {
    let (partitioned_by, key, routing) = match &index.scope {
        IndexScope::Local => (item.table.storage, index.key.clone(), None),
        IndexScope::Global { partitioning, .. } => {
            (index.storage, partitioning.key.clone(), Some(partitioning.columns.len()))
        }
    };
    let (mut subjects, mut collated) = (Vec::with_capacity(index.columns.len()), Vec::new());
    for indexed in &index.columns {
        let value = match &indexed.expression {
            Some(expression) => {
                Some(as_subject(over_slots(expression, item, catalog, props)?, expression.ty, item))
            }
            None => item.column(indexed.attnum),
        };
        subjects.push(match (value, indexed.classes) {
            (Some(value), Some(collation)) => {
                collated.push(Collated { value, ty: indexed.ty(&item.table), collation });
                collated.last().map(Collated::key)
            }
            (value, _) => value,
        });
    }
    let predicate =
        index.predicate.as_ref().map(|predicate| over_slots(predicate, item, catalog, props));
    Ok(Structure {
        index: Some(Arc::clone(index)),
        partitioned_by,
        key,
        subjects,
        collated,
        unique: index.unique.then_some(index.columns.len()),
        routing,
        is_beside_rows: routing.is_some()
            && !index.is_asynchronous()
            && are_in_one_group(catalog, [index.storage, item.table.storage]),
        predicate: predicate.transpose()?.map(split_conjunction_owned).unwrap_or_default(),
        searched: None,
        scope: Vec::new(),
    })
}

/// The subject of an index's expression of type `ty`. A cast that changes no bytes leaves no trace,
/// so `s::citext` would pass for the text `s`, whose order and equality the index does not have.
/// Its subject is the key by which it is compared.
fn as_subject(value: Expr, ty: SqlType, item: &TableItem) -> Expr {
    let of_column = |slot: Slot| {
        Some(item.table.columns.get(*item.positions.get(slot.checked_sub(item.first)?)?)?.ty)
    };
    let own = slot_of(&value).and_then(of_column).or_else(|| Some(described_call(&value)?.result));
    let is_loose = !ty.is_array && matches!(ty.scalar, Scalar::Bpchar | Scalar::Citext);
    if is_loose && own.is_none_or(|own| own.scalar != ty.scalar) {
        code_point_expr(value, ty)
    } else {
        value
    }
}

fn are_in_one_group(catalog: &CatalogState, relations: [RelationId; 2]) -> bool {
    let [Some((one, _)), Some((other, _))] = relations.map(|it| catalog.routes(it)) else {
        return false;
    };
    let mut groups = one.partitions.iter().chain(&other.partitions).map(|it| it.group);
    groups.next().is_some_and(|first| groups.all(|group| group == first))
}

/// What an index computes, in the form that conditions have.
fn over_slots(
    computation: &RowComputation,
    item: &TableItem,
    catalog: &CatalogState,
    props: &ExecutionProps,
) -> Result<Expr> {
    let position = |part: &Expr| part.try_as_col()?.name.parse::<usize>().ok();
    let translate =
        |part: Expr| match (position(&part).map(|position| item.slot_at(position)), part) {
            (Some(Some(slot)), _) => Ok(column(slot)),
            (Some(None), _) => not_covered("an index on a hidden column"),
            (None, Expr::Alias(alias)) => Ok(*alias.expr),
            (None, other) => Ok(folded(other, props)),
        };
    let stored = match &props.config_options {
        _ if !computation.calls_routines => stored_expression::decode(&computation.code),
        Some(options) => {
            let types = Arc::clone(catalog.user_types());
            let settings = SessionSettings { types, ..settings_of(options).clone() };
            bind_computation(&item.table, computation, &settings).map(|bound| bound.expr)
        }
        None => return not_covered("a user-defined function without a session"),
    };
    Ok(stored.map_err(raise)?.rewrite_up(|part| translate(part).map(Transformed::yes))?.data)
}

/// The sort key by which a structure finds the `min` or `max` of a value, if one does. `is_folded`:
/// the aggregate is that of citext.
pub(crate) fn extreme_key(
    structures: &[Arc<Structure>],
    value: &Expr,
    is_folded: bool,
) -> Option<Expr> {
    let mut columns = structures.iter().flat_map(|of| of.subjects.iter().zip(&of.key.columns));
    let ty = columns.find(|(subject, _)| subject.as_ref() == Some(value))?.1.ty;
    let sorts_alike = match ty.scalar {
        _ if ty.is_array => false,
        scalar if is_folded => scalar == Scalar::Citext,
        scalar => scalar == Scalar::Numeric || is_lossless(ty),
    };
    sorts_alike.then(|| code_point_expr(value.clone(), ty))
}

/// Whether a key gives a value back as it was.
pub(crate) fn is_lossless(ty: SqlType) -> bool {
    use Scalar::{
        Bool, Bytea, Date, Enum, Int2, Int4, Int8, Oid, Text, Time, Timestamp, Timestamptz, Uuid,
        Varchar,
    };
    !ty.is_array
        && matches!(
            ty.scalar,
            Bool | Int2
                | Int4
                | Int8
                | Text
                | Varchar
                | Bytea
                | Uuid
                | Date
                | Time
                | Timestamp
                | Timestamptz
                | Oid
                | Enum(_)
        )
}

impl Structure {
    pub(crate) fn is_asynchronous(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_asynchronous())
    }

    pub(crate) fn is_global(&self) -> bool {
        self.index.is_some() && self.routing.is_some()
    }
}

/// Whether terms imply a part of a partial index's condition; if that depends on parameters, what
/// must hold of these.
pub(crate) fn implication(
    predicate: &Expr,
    terms: &[&Term],
    props: &ExecutionProps,
) -> Option<Vec<Expr>> {
    if let Expr::IsNotNull(operand) = predicate
        && terms.iter().any(|term| term.subject.expr == **operand && term.test != Test::IsNull)
    {
        return Some(Vec::new());
    }
    let known =
        terms.iter().filter(|term| term.test.values().iter().all(|value| !value.any_column_refs()));
    let settled = |guards: Vec<Expr>| {
        let simplified = |guard: Expr| {
            guard
                .rewrite_up(|part| Ok(Transformed::yes(folded(part, props))))
                .ok()
                .map(|done| done.data)
        };
        let mut guards: Vec<Expr> = guards.into_iter().map(simplified).collect::<Option<_>>()?;
        guards.retain(|guard| *guard != lit(true));
        guards.iter().all(|guard| guard.as_literal().is_none()).then_some(guards)
    };
    known
        .filter_map(|term| {
            settled(by_values(predicate, term).or_else(|| by_bound(predicate, term))?)
        })
        .min_by_key(Vec::len)
}

/// The condition for each value that its only column may have.
fn by_values(predicate: &Expr, term: &Term) -> Option<Vec<Expr>> {
    let (slot, Test::OneOf(values)) = (slot_of(&term.subject.expr)?, &term.test) else {
        return None;
    };
    if !term.subject.is_bare()
        || !is_lossless(term.subject.ty)
        || slots_in(predicate).into_iter().ne([slot])
    {
        return None;
    }
    values.iter().map(|value| substituted(predicate, &[(slot, value.clone())]).ok()).collect()
}

/// `a > 10` implies `a > 5`, because `10 >= 5`.
fn by_bound(predicate: &Expr, term: &Term) -> Option<Vec<Expr>> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let (Expr::BinaryExpr(BinaryExpr { left, op, right }), Test::Compare(known, value)) =
        (predicate, &term.test)
    else {
        return None;
    };
    let op = match (known, op) {
        _ if **left != term.subject.side || right.any_column_refs() => return None,
        (GtEq, Gt) | (LtEq, Lt) => *op,
        (Gt | GtEq, Gt | GtEq) => GtEq,
        (Lt | LtEq, Lt | LtEq) => LtEq,
        _ => return None,
    };
    Some(vec![binary_expr(value.clone(), op, Expr::clone(right))])
}
