//! Probes of a system relation, derived from conditions: the values that its oids and names may
//! have.
//!
//! A probe finds at least the rows for which its condition holds, and the condition is asked again
//! of these.

use std::borrow::Cow;

use arrow::datatypes::DataType;
use batch::system::SystemRows;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use functions::described_call;
use logical::relation::SystemItem;
use logical::slots::{SlotSet, slot_of};

use crate::symbols::Symbols;

/// The elements that an array is taken to have.
const ARRAY_ELEMENTS: f64 = 5.0;

/// A column is equal to a value, or to an element of it if that is an array.
#[derive(Clone, Debug)]
pub(crate) struct Equality<V> {
    pub(crate) column: usize,
    pub(crate) value: V,
    pub(crate) ty: SqlType,
}

/// Equalities, of which one holds wherever a condition does.
#[derive(Debug)]
pub(crate) struct Probe<'a> {
    pub(crate) condition: &'a Expr,
    pub(crate) equalities: Vec<Equality<&'a Expr>>,
}

/// A probe whose values may not be computable yet.
struct Candidate<'a> {
    condition: &'a Expr,
    equalities: Vec<Equality<Cow<'a, Expr>>>,
    needs: SlotSet,
    rows: f64,
}

/// The probes of one relation.
pub(crate) struct Probes<'a> {
    item: &'a SystemItem,
    symbols: &'a Symbols,
    all: Vec<Candidate<'a>>,
}

impl<'a> Probes<'a> {
    pub(crate) fn new(item: &'a SystemItem, conditions: &[&'a Expr], symbols: &'a Symbols) -> Self {
        let mut probes = Self { item, symbols, all: Vec::new() };
        for condition in conditions {
            let Some(equalities) = probes.equalities(condition) else { continue };
            let needs: SlotSet =
                equalities.iter().flat_map(|equality| symbols.needs(&equality.value)).collect();
            probes.all.push(Candidate {
                condition,
                rows: probes.rows(&equalities),
                needs,
                equalities,
            });
        }
        probes
    }

    /// Those whose values can be computed.
    pub(crate) fn usable(&self, available: &SlotSet) -> impl Iterator<Item = Probe<'_>> {
        self.candidates(available).map(|candidate| {
            let equalities = candidate.equalities.iter().map(|equality| Equality {
                column: equality.column,
                value: &*equality.value,
                ty: equality.ty,
            });
            Probe { condition: candidate.condition, equalities: equalities.collect() }
        })
    }

    fn candidates(&self, available: &SlotSet) -> impl Iterator<Item = &Candidate<'a>> {
        self.all.iter().filter(|probe| probe.needs.is_subset(available))
    }

    /// About how many rows are found, and whether these depend on other rows.
    pub(crate) fn guess(&self, available: &SlotSet) -> (f64, bool) {
        let rows = self
            .candidates(available)
            .map(|probe| probe.rows)
            .fold(self.item.table.source.guess(None), f64::min);
        (rows, self.candidates(available).any(|probe| !probe.needs.is_empty()))
    }

    fn rows(&self, equalities: &[Equality<Cow<'a, Expr>>]) -> f64 {
        let values = |equality: &Equality<Cow<'a, Expr>>| {
            if equality.ty.is_array { ARRAY_ELEMENTS } else { 1.0 }
        };
        equalities
            .iter()
            .map(|equality| values(equality) * self.item.table.source.guess(Some(equality.column)))
            .sum()
    }

    fn equalities(&self, condition: &'a Expr) -> Option<Vec<Equality<Cow<'a, Expr>>>> {
        let operands =
            |op| split_binary(condition, op).into_iter().map(|operand| self.equalities(operand));
        match condition {
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
                Some(operands(Operator::Or).collect::<Option<Vec<_>>>()?.concat())
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => operands(Operator::And)
                .flatten()
                .min_by(|left, right| self.rows(left).total_cmp(&self.rows(right))),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => self
                .equality(left, Cow::Borrowed(&**right))
                .or_else(|| self.equality(right, Cow::Borrowed(&**left)))
                .map(|equality| vec![equality]),
            Expr::InList(list) if !list.negated => list
                .list
                .iter()
                .map(|value| self.equality(&list.expr, Cow::Borrowed(value)))
                .collect(),
            _ => {
                if let Some((operand, name)) = matched_name(condition) {
                    return Some(vec![self.equality(operand, Cow::Owned(lit(name)))?]);
                }
                let call = described_call(condition)
                    .filter(|call| call.name == "any =" && call.collation.is_none())?;
                let ([operand, array], [_, ty]) = (call.args, call.arg_types) else { return None };
                let is_plain = |ty: Scalar| {
                    matches!(ty, Scalar::Text | Scalar::Varchar | Scalar::Name | Scalar::Char)
                };
                let fits = ty.is_array
                    && (is_plain(ty.scalar)
                        || SqlType::from(ty.scalar).arrow() == DataType::UInt32);
                self.equality(operand, Cow::Borrowed(array))
                    .filter(|_| fits)
                    .map(|equality| vec![Equality { ty: *ty, ..equality }])
            }
        }
    }

    /// An oid is compared with a number as a `bigint`.
    fn equality(&self, side: &Expr, value: Cow<'a, Expr>) -> Option<Equality<Cow<'a, Expr>>> {
        let bare = match side {
            Expr::Cast(cast) if *cast.field.data_type() == DataType::Int64 => &cast.expr,
            other => other,
        };
        let slot = slot_of(bare).filter(|slot| self.item.slots.contains(slot))?;
        let ty = self.symbols.slots.ty(slot);
        let is_usable = SystemRows::is_searchable(ty)
            && (*ty == DataType::UInt32 || slot_of(side).is_some())
            && self.symbols.needs(&value).range(self.item.slots.clone()).next().is_none();
        let scalar = if *ty == DataType::UInt32 { Scalar::Oid } else { Scalar::Text };
        is_usable.then(|| Equality {
            column: slot - self.item.slots.start,
            value,
            ty: scalar.into(),
        })
    }
}

/// The operand and the name of `operand ~ '^(name)$'`, which is how psql asks for one object.
fn matched_name(condition: &Expr) -> Option<(&Expr, &str)> {
    let call = described_call(condition).filter(|call| call.name == "~")?;
    let ([operand, pattern], [ty, _]) = (call.args, call.arg_types) else { return None };
    let whole = pattern.as_literal()?.try_as_str()??.strip_prefix('^')?.strip_suffix('$')?;
    let name = whole.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(whole);
    let is_plain = name.chars().all(|c| c.is_alphanumeric() || "_- ".contains(c));
    (is_plain && matches!(ty.scalar, Scalar::Text | Scalar::Name)).then_some((operand, name))
}
