//! From conditions to tests of one *subject*: a column, or an expression that an index computes.
//!
//! The compiler compares values in one type, and through keys where Arrow's order is not SQL's. A
//! subject is found within such wrappers as keep its order; the other side stays in the form in
//! which it is compared, and is fitted to the subject's type when it has a value
//! ([`super::values`]).

use arrow::datatypes::DataType;
use batch::inverted::Search;
use common::ids::Oid;
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use functions::described_call;
use logical::relation::TableItem;
use logical::slots::{SlotSet, slot_of};
use types::regexp::literals::fixed_start;

use crate::access::ctids;
use crate::access::searches::of_operator;
use crate::symbols::Symbols;

/// An AND of ORs that has more combinations says less than it could.
const COMBINATIONS_MAX: usize = 64;

/// What is asked of a subject, with values of some form.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Test<V> {
    OneOf(Vec<V>),
    /// It is an element of an array.
    AnyOf(V),
    /// It is the key in a `ctid` of this table, or in one of an array.
    Ctid(Oid, V),
    IsNull,
    IsNotNull,
    /// `<`, `<=`, `>` or `>=`.
    Compare(Operator, V),
    /// A comparison of a local time with an instant.
    InZone(Operator, V),
    Like(V),
    StartsWith(V),
    /// A search, which an inverted index may serve.
    Has(Search, V),
}

impl<V> Test<V> {
    pub(crate) fn values(&self) -> &[V] {
        match self {
            Self::OneOf(values) => values,
            Self::AnyOf(value)
            | Self::Ctid(_, value)
            | Self::Compare(_, value)
            | Self::InZone(_, value)
            | Self::Like(value)
            | Self::StartsWith(value)
            | Self::Has(_, value) => std::slice::from_ref(value),
            Self::IsNull | Self::IsNotNull => &[],
        }
    }

    pub(crate) fn try_map<W, E>(
        &self,
        mut map: impl FnMut(&V) -> Result<W, E>,
    ) -> Result<Test<W>, E> {
        Ok(match self {
            Self::OneOf(values) => Test::OneOf(values.iter().map(map).collect::<Result<_, _>>()?),
            Self::AnyOf(value) => Test::AnyOf(map(value)?),
            Self::Ctid(table, value) => Test::Ctid(*table, map(value)?),
            Self::IsNull => Test::IsNull,
            Self::IsNotNull => Test::IsNotNull,
            Self::Compare(op, value) => Test::Compare(*op, map(value)?),
            Self::InZone(op, value) => Test::InZone(*op, map(value)?),
            Self::Like(value) => Test::Like(map(value)?),
            Self::StartsWith(value) => Test::StartsWith(map(value)?),
            Self::Has(search, value) => Test::Has(*search, map(value)?),
        })
    }

    /// What it asks of an inverted index.
    pub(crate) fn search(&self) -> Option<Search> {
        match self {
            Self::Has(search, _) => Some(*search),
            Self::Like(_) => Some(Search::Pattern),
            Self::OneOf(_) | Self::AnyOf(_) => Some(Search::Equals),
            _ => None,
        }
    }

    /// Whether it names the values that the subject may have.
    pub(crate) fn is_equality(&self) -> bool {
        matches!(self, Self::OneOf(_) | Self::AnyOf(_) | Self::Ctid(..) | Self::IsNull)
    }

    /// Whether it leaves the subject one value.
    pub(crate) fn is_single(&self) -> bool {
        matches!(self, Self::IsNull) || matches!(self, Self::OneOf(values) if values.len() == 1)
    }
}

/// A test of a subject.
#[derive(Clone, Debug)]
pub(crate) struct Term {
    pub(crate) subject: Subject,
    pub(crate) test: Test<Expr>,
    /// The type that its values are read as.
    pub(crate) value_type: SqlType,
    pub(crate) needs: SlotSet,
    /// The index of the condition that it comes from.
    pub(crate) condition: usize,
    /// It says all that the condition does.
    pub(crate) is_exact: bool,
}

impl Term {
    /// Whether it limits keys that are in the order of the subject.
    pub(crate) fn bounds_keys(&self) -> bool {
        match &self.test {
            Test::Has(Search::Regexp { ignores_case: false }, pattern) => {
                let known = pattern.as_literal().and_then(|value| value.try_as_str().flatten());
                self.subject.is_text() && known.is_none_or(|known| !fixed_start(known).is_empty())
            }
            test => !matches!(test, Test::Has(..)),
        }
    }
}

/// A subject as it was found.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) expr: Expr,
    pub(crate) ty: SqlType,
    /// The expression with its wrappers.
    pub(crate) side: Expr,
    /// The outermost first.
    wrappers: Vec<Wrapper>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrapper {
    /// To a wider integer, or a decimal.
    Widened,
    Double,
    NumericKey,
    NumericBytes,
    DecimalWidened,
    FloatKey,
    BpcharKey,
    Folded,
    Midnight,
    InZone,
}

impl Wrapper {
    fn of(expr: &Expr) -> Option<(Self, &Expr)> {
        if let Expr::Cast(cast) = expr {
            return match cast.field.data_type() {
                DataType::Int32
                | DataType::Int64
                | DataType::Decimal128(..)
                | DataType::Decimal256(..) => Some((Self::Widened, &cast.expr)),
                DataType::Float64 => Some((Self::Double, &cast.expr)),
                _ => None,
            };
        }
        let call = described_call(expr)?;
        let wrapper = match call.name {
            "numeric_key" => Self::NumericKey,
            "numeric_bytes" => Self::NumericBytes,
            "decimal_widen" => Self::DecimalWidened,
            "float_key" => Self::FloatKey,
            "bpchar_key" => Self::BpcharKey,
            "citext_key" => Self::Folded,
            "midnight" => Self::Midnight,
            "midnight_in_zone" => Self::InZone,
            "assign_by_settings" | "cast_by_settings"
                if call.result == Scalar::Timestamptz.into() =>
            {
                Self::InZone
            }
            _ => return None,
        };
        Some((wrapper, call.args.first()?))
    }

    /// Whether it keeps the order of a subject of this type.
    fn allows(self, ty: SqlType) -> bool {
        let is_integer = matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8);
        let fits = match self {
            Self::Widened => is_integer,
            Self::Double => is_integer || ty.scalar == Scalar::Float4,
            Self::NumericKey | Self::NumericBytes | Self::DecimalWidened => {
                is_integer || ty.scalar == Scalar::Numeric
            }
            Self::FloatKey => is_integer || matches!(ty.scalar, Scalar::Float4 | Scalar::Float8),
            Self::BpcharKey => ty.scalar == Scalar::Bpchar,
            Self::Folded => ty.scalar == Scalar::Citext,
            Self::Midnight => ty.scalar == Scalar::Date,
            Self::InZone => matches!(ty.scalar, Scalar::Date | Scalar::Timestamp),
        };
        fits && !ty.is_array
    }
}

impl Subject {
    pub(crate) fn bare(expr: Expr, ty: SqlType) -> Self {
        Self { side: expr.clone(), expr, ty, wrappers: Vec::new() }
    }

    pub(crate) fn is_bare(&self) -> bool {
        self.wrappers.is_empty()
    }

    fn is_text(&self) -> bool {
        matches!(self.ty.scalar, Scalar::Text | Scalar::Varchar | Scalar::Name)
    }

    /// Whether equal values of the wrapped expression are equal keys.
    fn compares_as_key(&self) -> bool {
        let has_own_order = matches!(
            self.ty.scalar,
            Scalar::Json | Scalar::Jsonb | Scalar::Interval | Scalar::Array(_) | Scalar::Vector(_)
        );
        !self.ty.is_array
            && !has_own_order
            && !self.ty.scalar.is_row()
            && self.ty.scalar.range_kind().is_none_or(RangeKind::is_own_key)
    }

    /// Its trailing spaces count, and keys leave them out.
    fn is_padded(&self) -> bool {
        self.ty.scalar == Scalar::Bpchar && self.is_bare()
    }

    /// Whether the wrapped expression sorts as the subject's keys do, and has no more ties.
    pub(crate) fn sorts_as_key(&self) -> bool {
        self.compares_as_key()
            && !self.is_padded()
            && !self
                .wrappers
                .iter()
                .any(|wrapper| matches!(wrapper, Wrapper::InZone | Wrapper::Double))
    }

    fn value_type(&self) -> SqlType {
        match self.wrappers.first() {
            Some(Wrapper::NumericKey) => Scalar::Bytea.into(),
            Some(Wrapper::NumericBytes) => Scalar::Numeric.into(),
            _ => self.ty.without_typmod(),
        }
    }
}

/// Finds the subjects of one table.
pub(crate) struct Subjects<'a> {
    pub(crate) item: &'a TableItem,
    /// What its indexes compute.
    pub(crate) computed: Vec<(Expr, SqlType)>,
    pub(crate) symbols: &'a Symbols,
}

impl Subjects<'_> {
    fn type_of(&self, expr: &Expr) -> Option<SqlType> {
        match slot_of(expr) {
            Some(slot) => Some(
                self.item
                    .table
                    .columns
                    .get(*self.item.positions.get(slot.checked_sub(self.item.first)?)?)?
                    .ty,
            ),
            None => self.computed.iter().find(|(computed, _)| computed == expr).map(|(_, ty)| *ty),
        }
    }

    pub(crate) fn subject(&self, side: &Expr) -> Option<Subject> {
        let (mut wrappers, mut inner) = (Vec::new(), side);
        let ty = loop {
            if let Some(ty) = self.type_of(inner) {
                break ty;
            }
            let wrapper;
            (wrapper, inner) = Wrapper::of(inner)?;
            wrappers.push(wrapper);
        };
        wrappers.iter().all(|wrapper| wrapper.allows(ty)).then(|| Subject {
            expr: inner.clone(),
            ty,
            side: side.clone(),
            wrappers,
        })
    }

    /// Lists of terms, of which one holds wherever the condition does.
    pub(crate) fn alternatives(&self, condition: &Expr, position: usize) -> Vec<Vec<Term>> {
        let all = |op| {
            split_binary(condition, op)
                .into_iter()
                .map(|operand| self.alternatives(operand, position))
        };
        let mut alternatives = match condition {
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
                match as_list(all(Operator::Or).flatten().collect()) {
                    Ok(list) => return vec![vec![list]],
                    Err(alternatives) => alternatives,
                }
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => {
                all(Operator::And).fold(vec![Vec::new()], |so_far, more| {
                    if so_far.len() * more.len() > COMBINATIONS_MAX {
                        return so_far;
                    }
                    so_far
                        .iter()
                        .flat_map(|first: &Vec<Term>| {
                            more.iter().map(|second| [first.as_slice(), second].concat())
                        })
                        .collect()
                })
            }
            _ => return vec![self.term(condition, position).into_iter().collect()],
        };
        alternatives.iter_mut().flatten().for_each(|term| term.is_exact = false);
        alternatives
    }

    fn term(&self, condition: &Expr, position: usize) -> Option<Term> {
        if let Some(term) = ctids::term(self, condition, position) {
            return Some(term);
        }
        let (subject, test) = self.test(condition).or_else(|| self.truth(condition, true))?;
        if !subject.compares_as_key()
            && !matches!(test, Test::IsNull | Test::IsNotNull | Test::Has(..))
        {
            return None;
        }
        let array_type =
            described_call(condition).filter(|_| matches!(test, Test::AnyOf(_) | Test::Has(..)));
        let array_type = array_type.and_then(|call| {
            call.arg_types.get(call.args.iter().position(|arg| test.values().contains(arg))?)
        });
        Some(Term {
            value_type: match test {
                Test::Has(Search::SortKey, _) => Scalar::Bytea.into(),
                _ => array_type.copied().unwrap_or_else(|| subject.value_type()),
            },
            needs: test.values().iter().flat_map(|value| self.symbols.needs(value)).collect(),
            condition: position,
            is_exact: !matches!(
                test,
                Test::InZone(..) | Test::Like(_) | Test::StartsWith(_) | Test::Has(..)
            ) && !subject.is_padded(),
            subject,
            test,
        })
    }

    fn truth(&self, expr: &Expr, truth: bool) -> Option<(Subject, Test<Expr>)> {
        let subject = self.subject(expr).filter(|subject| subject.ty.scalar == Scalar::Bool)?;
        Some((subject, Test::OneOf(vec![lit(truth)])))
    }

    fn test(&self, condition: &Expr) -> Option<(Subject, Test<Expr>)> {
        let unzoned = |expr| {
            self.subject(expr).filter(|subject| !subject.wrappers.contains(&Wrapper::InZone))
        };
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => self
                .comparison(left, *op, right)
                .or_else(|| self.comparison(right, op.swap()?, left)),
            Expr::InList(list) if !list.negated => {
                Some((unzoned(&list.expr)?, Test::OneOf(list.list.clone())))
            }
            Expr::IsNull(operand) => Some((self.subject(operand)?, Test::IsNull)),
            Expr::IsNotNull(operand) => Some((self.subject(operand)?, Test::IsNotNull)),
            Expr::IsTrue(operand) => self.truth(operand, true),
            Expr::IsFalse(operand) | Expr::Not(operand) => self.truth(operand, false),
            Expr::Like(like)
                if !like.negated && !like.case_insensitive && like.escape_char.is_none() =>
            {
                self.like(&like.expr, &like.pattern)
            }
            _ => {
                let call = described_call(condition).filter(|call| {
                    call.collation.is_none_or(|by| by.definition().is_deterministic)
                })?;
                let ([operand, value, more @ ..], [ty, other, ..]) = (call.args, call.arg_types)
                else {
                    return None;
                };
                let compares_alike = |subject: &Subject| {
                    [Scalar::Bpchar, Scalar::Citext]
                        .into_iter()
                        .all(|loose| (subject.ty.scalar == loose) == (ty.scalar == loose))
                };
                let has = |search, whole, part: &Expr| {
                    Some((
                        self.subject(whole).filter(Subject::is_bare)?,
                        Test::Has(search, part.clone()),
                    ))
                };
                let is_positive = |threshold: &Expr| match threshold.as_literal() {
                    Some(ScalarValue::Float64(Some(value))) => *value > 0.0,
                    _ => false,
                };
                match call.name {
                    "trigrams_reach" if more.first().is_some_and(is_positive) => {
                        has(Search::Similar, operand, value)
                            .or_else(|| has(Search::Similar, value, operand))
                    }
                    _ if !more.is_empty() => None,
                    "any =" => {
                        Some((unzoned(operand).filter(compares_alike)?, Test::AnyOf(value.clone())))
                    }
                    "~~" | "like_rows" => self.like(operand, value),
                    "starts_with" | "^@" => {
                        Some((self.text(operand)?, Test::StartsWith(value.clone())))
                    }
                    symbol => of_operator(symbol, true, *ty, *other)
                        .and_then(|search| has(search, operand, value))
                        .or_else(|| has(of_operator(symbol, false, *other, *ty)?, value, operand)),
                }
            }
        }
    }

    fn text(&self, expr: &Expr) -> Option<Subject> {
        self.subject(expr).filter(Subject::is_text)
    }

    /// ILIKE is LIKE in lower case, as trigrams are.
    fn like(&self, operand: &Expr, pattern: &Expr) -> Option<(Subject, Test<Expr>)> {
        let lowered = || {
            described_call(operand)
                .filter(|call| call.name == "lower" && call.collation.is_none())?
                .args
                .first()
        };
        let in_any_case =
            || Some((self.text(lowered()?)?, Test::Has(Search::Pattern, pattern.clone())));
        self.text(operand)
            .map(|subject| (subject, Test::Like(pattern.clone())))
            .or_else(in_any_case)
    }

    fn comparison(&self, side: &Expr, op: Operator, value: &Expr) -> Option<(Subject, Test<Expr>)> {
        let Some(subject) = self.subject(side) else {
            let key = described_call(side).filter(|call| {
                op == Operator::Eq && call.name == "value_key" && call.collation.is_none()
            })?;
            let subject = self.subject(key.args.first()?).filter(Subject::is_bare)?;
            return Some((subject, Test::Has(Search::SortKey, value.clone())));
        };
        let test = match op {
            Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq
                if subject.wrappers.contains(&Wrapper::InZone) =>
            {
                Test::InZone(op, value.clone())
            }
            Operator::Eq => Test::OneOf(vec![value.clone()]),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq
                if !subject.is_padded() =>
            {
                Test::Compare(op, value.clone())
            }
            _ => return None,
        };
        Some((subject, test))
    }
}

/// `a = 1 OR a = 2` as one term, if the alternatives are of that kind.
fn as_list(alternatives: Vec<Vec<Term>>) -> Result<Term, Vec<Vec<Term>>> {
    let Some(first) = alternatives.first().and_then(|terms| terms.first()) else {
        return Err(alternatives);
    };
    let is_alike = |term: &Term| {
        term.subject.expr == first.subject.expr && term.value_type == first.value_type
    };
    let is_list = |terms: &[Term]| match terms {
        [term] => is_alike(term) && matches!(term.test, Test::OneOf(_)),
        _ => false,
    };
    if !alternatives.iter().all(|terms| is_list(terms)) {
        return Err(alternatives);
    }
    let terms = || alternatives.iter().flatten();
    // Its values may be of several types.
    let wrapped = terms().find(|term| !term.subject.is_bare()).unwrap_or(first);
    Ok(Term {
        test: Test::OneOf(terms().flat_map(|term| term.test.values()).cloned().collect()),
        needs: terms().flat_map(|term| &term.needs).copied().collect(),
        is_exact: terms().all(|term| term.is_exact),
        ..wrapped.clone()
    })
}
