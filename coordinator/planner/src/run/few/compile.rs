//! Whether a plan can run over single values, and its expressions in that form.
//!
//! A slot has only an Arrow type. It gets the SQL type of what fills it, and an expression compiles
//! only if it reads each slot as that type.

use std::sync::Arc;

use arrow::datatypes::{DataType, SchemaRef};
use common::datum::Datum;
use common::row::width_of;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable};
use functions::ExactTotal;
use functions::large_values::into_datum;
use logical::slots::{Slot, SlotSet, slots_in};

use super::comparison::Comparison;
use super::rows::FIRST_CELL;
use crate::expression::{Computed, Expression, Kind};
use crate::operand::Operand;
use crate::scalar::{ScalarForm, plain_type, reads_as};
use crate::steps::{Branch, Call, Read, RowPlan, Seeding, Stage, Step, may_probe};

/// No step is estimated to have more rows.
const ESTIMATED_ROWS_MAX: f64 = 300.0;
/// The same for a step that calls a column kernel for each row.
const KERNEL_ROWS_MAX: f64 = 8.0;
/// The cells of a row. Those from here on are the plan's invariants.
pub(super) const CELLS_MAX: usize = 128;
const STAGES_MAX: usize = 64;
/// The values of a list of rows.
const LISTED_MAX: usize = 64;

pub(super) enum Value {
    Cell(usize),
    Constant(Datum),
    Parameter(usize),
    Computed(ScalarForm),
}

impl Value {
    fn suits(&self, rows: f64) -> bool {
        rows <= KERNEL_ROWS_MAX || !matches!(self, Self::Computed(form) if form.calls_kernels())
    }
}

/// A stored column up to the last one that is wanted: its width, and its cell if it is wanted.
pub(super) type StoredColumn = (Option<u8>, Option<usize>);

/// What a stage needs besides its step.
#[derive(Default)]
pub(super) struct Compiled {
    /// Its expressions, in the order in which the step names them.
    pub(super) values: Vec<(Value, SqlType)>,
    /// Of a read: the first filters after it, as far as they need no decoded column.
    pub(super) comparisons: Vec<Comparison>,
    /// Of a read: the columns that the remaining filters need, and the others.
    pub(super) columns: [Vec<StoredColumn>; 2],
    /// Of a limit: whether its body runs over the first rows of its source.
    pub(super) probes: bool,
    /// Of an aggregation: for each call, whether it can be computed without columns.
    pub(super) totals: Vec<Option<ExactTotal>>,
}

pub(crate) struct FewPlan {
    /// The cells of a row.
    pub(super) width: usize,
    /// By slot.
    cells: Vec<Option<(usize, SqlType)>>,
    /// By number.
    pub(super) stages: Vec<Compiled>,
    pub(super) outputs: Vec<Value>,
    /// Parts of expressions that are the same for all rows, computed once for each execution.
    pub(super) invariants: Vec<ScalarForm>,
    pub(super) shape: (Vec<SqlType>, SchemaRef),
}

impl FewPlan {
    /// `None` for a plan that needs frames.
    pub(crate) fn compile(plan: &RowPlan, parameters: &[SqlType]) -> Option<Self> {
        let stages = std::iter::repeat_with(Compiled::default).take(plan.stages).collect();
        let cells = vec![None; plan.slots.count()];
        let mut compiler = Compiler {
            plan,
            parameters,
            cells,
            stages,
            width: FIRST_CELL,
            stages_left: STAGES_MAX,
            opaque: SlotSet::new(),
            invariants: Vec::new(),
        };
        compiler.pipeline(&plan.root.body, 1.0, false)?;
        let outputs = plan.root.outputs.iter().map(|output| compiler.value(output, None));
        let (outputs, types): (Vec<Value>, Vec<_>) = outputs.collect::<Option<_>>()?;
        let rows = plan.root.body.last().map_or(1.0, |stage| stage.rows);
        let fits = outputs.iter().all(|output| output.suits(rows))
            && types
                .iter()
                .zip(plan.schema.fields())
                .all(|(ty, field)| has_form(*ty, field.data_type()));
        let Compiler { width, cells, stages, invariants, .. } = compiler;
        let shape = (types, Arc::clone(&plan.schema));
        (fits && width <= CELLS_MAX).then_some(Self {
            width,
            cells,
            stages,
            outputs,
            invariants,
            shape,
        })
    }

    pub(super) fn typed_cell(&self, slot: Slot) -> (usize, SqlType) {
        self.cells[slot].expect("each slot that a step names was given a cell")
    }

    pub(super) fn cell(&self, slot: Slot) -> usize {
        self.typed_cell(slot).0
    }
}

/// A row's version, which is only passed on, is an `int8` here.
fn has_form(ty: SqlType, arrow: &DataType) -> bool {
    ty.arrow() == *arrow || (*arrow == DataType::UInt64 && ty == Scalar::Int8.into())
}

/// Whether [`Datum::sql_cmp`] orders its values as Arrow orders their column.
fn is_ordered(ty: SqlType) -> bool {
    reads_as(ty, Scalar::Bytea.into())
        && !matches!(ty.scalar, Scalar::Float4 | Scalar::Float8 | Scalar::Interval)
}

struct Compiler<'a> {
    plan: &'a RowPlan,
    parameters: &'a [SqlType],
    cells: Vec<Option<(usize, SqlType)>>,
    stages: Vec<Compiled>,
    width: usize,
    stages_left: usize,
    /// The results of aggregates that are bytes, until their first reader shows what they stand
    /// for.
    opaque: SlotSet,
    invariants: Vec<ScalarForm>,
}

impl Compiler<'_> {
    fn define(&mut self, slot: Slot, ty: SqlType) -> Option<usize> {
        let (cell, known) = *self.cells[slot].get_or_insert((self.width, ty));
        self.width = self.width.max(cell + 1);
        (has_form(ty, self.plan.slots.ty(slot)) && reads_as(known, ty)).then_some(cell)
    }

    fn slot(&mut self, slot: Slot) -> Option<(usize, SqlType)> {
        self.opaque.remove(&slot);
        self.cells[slot]
    }

    fn key(&mut self, slot: Slot) -> Option<SqlType> {
        self.slot(slot).map(|(_, ty)| ty).filter(|ty| is_ordered(*ty))
    }

    fn value(&mut self, whole: &Expression, expected: Option<SqlType>) -> Option<(Value, SqlType)> {
        let typed = |arrow: &DataType| {
            expected.filter(|ty| ty.arrow() == *arrow).or_else(|| plain_type(arrow))
        };
        let (value, ty) = match &whole.kind {
            Kind::Slot(slot) => self.slot(*slot).map(|(cell, ty)| (Value::Cell(cell), ty))?,
            Kind::Parameter(at) => (Value::Parameter(*at), *self.parameters.get(*at)?),
            Kind::Constant(value) => {
                let ty = typed(&value.data_type())?;
                (Value::Constant(into_datum(ColumnarValue::Scalar(value.clone()), ty).ok()?), ty)
            }
            // With no table to read, a large value is the whole cost, and would be computed twice.
            Kind::Computed(computed)
                if computed.may_widen
                    && self
                        .plan
                        .root
                        .body
                        .iter()
                        .all(|stage| matches!(stage.step, Step::Compute(_))) =>
            {
                return None;
            }
            Kind::Computed(_) => {
                let arrow = whole.source.get_type(&self.plan.slots).ok()?;
                let result = functions::described_call(&whole.source).map(|call| call.result);
                let types = [result, typed(&arrow), Some(Scalar::Numeric.into())];
                let mut types = types.into_iter().flatten().filter(|ty| ty.arrow() == arrow);
                types.find_map(|ty| Some((Value::Computed(self.computed(whole, ty)?), ty)))?
            }
        };
        expected.is_none_or(|expected| reads_as(ty, expected)).then_some((value, ty))
    }

    fn computed(&mut self, whole: &Expression, ty: SqlType) -> Option<ScalarForm> {
        let Kind::Computed(computed) = &whole.kind else { return None };
        let (form, read_as, hoisted) = [Scalar::Bytea, Scalar::Numeric]
            .map(SqlType::from)
            .into_iter()
            .find_map(|read_as| {
                let cell_of = |slot: Slot| {
                    let (cell, own) = self.cells[slot]
                        .filter(|(_, own)| own.arrow() == *self.plan.slots.ty(slot))?;
                    Some((cell, if self.opaque.contains(&slot) { read_as } else { own }))
                };
                let mut hoisted = Vec::new();
                let hoist = |part: &Expr| {
                    let (form, ty) =
                        (!whole.slots.is_empty()).then(|| self.invariant(part, computed))??;
                    hoisted.push(form);
                    Some((CELLS_MAX + self.invariants.len() + hoisted.len() - 1, ty))
                };
                let form = ScalarForm::compile(
                    (&whole.source, computed),
                    ty,
                    self.parameters,
                    cell_of,
                    hoist,
                )?;
                Some((form, read_as, hoisted))
            })?;
        self.invariants.extend(hoisted);
        for slot in whole.slots.iter().filter(|slot| self.opaque.remove(slot)) {
            self.cells[*slot].as_mut()?.1 = read_as;
        }
        Some(form)
    }

    /// Compiles a call that reads no row and gives a value of fixed size. It may run although no
    /// row needs it, so it must not build a large value on the way.
    fn invariant(&self, part: &Expr, whole: &Computed) -> Option<(ScalarForm, SqlType)> {
        let call = functions::described_call(part).filter(|_| !whole.may_widen)?;
        let ty = call.result;
        // A comparison needs to see that both of its sides are keys.
        let suits = width_of(ty).is_some()
            && !call.name.ends_with("_key")
            && slots_in(part).is_empty()
            && part.get_type(&self.plan.slots).is_ok_and(|arrow| arrow == ty.arrow());
        let compile =
            || ScalarForm::compile((part, whole), ty, self.parameters, |_| None, |_| None);
        Some((suits.then(compile)??, ty))
    }

    /// Compiles an expression that fills a slot.
    fn assign(&mut self, slot: Slot, value: &Expression, own: &mut Compiled) -> Option<()> {
        let (value, ty) = self.value(value, self.cells[slot].map(|(_, ty)| ty))?;
        own.values.push((value, ty));
        self.define(slot, ty).map(drop)
    }

    fn branch(
        &mut self,
        branch: &Branch,
        (slots, seeds): (&[Slot], f64),
        own: &mut Compiled,
    ) -> Option<()> {
        self.pipeline(&branch.body, seeds, false)
            .filter(|()| slots.len() == branch.outputs.len())?;
        slots
            .iter()
            .zip(&branch.outputs)
            .try_for_each(|(slot, value)| self.assign(*slot, value, own))
    }

    /// `seeds` is an estimate. A pipeline that `is_probed` reads only the first rows of its source.
    fn pipeline(&mut self, stages: &[Stage], seeds: f64, is_probed: bool) -> Option<()> {
        self.stages_left = self.stages_left.checked_sub(stages.len())?;
        let mut rows = seeds;
        for (at, stage) in stages.iter().enumerate() {
            let mut own = Compiled::default();
            match &stage.step {
                Step::Read(read) if read.nearest.is_some() => return None,
                Step::Read(read) => {
                    let is_bounded = is_probed
                        || !read.stops_early
                        || read.paths.iter().all(|path| path.is_by_key);
                    rows *= read.rows;
                    (is_bounded && rows <= ESTIMATED_ROWS_MAX)
                        .then(|| self.read(read, &stages[at + 1..], &mut own))??;
                }
                step => self.step(step, rows, &mut own)?,
            }
            own.values.iter().all(|(value, _)| value.suits(rows)).then_some(())?;
            self.stages[stage.number] = own;
            rows = if is_probed { rows.min(seeds * stage.rows) } else { seeds * stage.rows };
            (rows <= ESTIMATED_ROWS_MAX).then_some(())?;
        }
        Some(())
    }

    fn step(&mut self, step: &Step, rows: f64, own: &mut Compiled) -> Option<()> {
        match step {
            Step::Filter(condition) => own.values.push(self.value(condition, None)?),
            Step::Compute(values) => {
                values.iter().try_for_each(|(slot, value)| self.assign(*slot, value, own))?
            }
            Step::Apply(apply) => self.pipeline(&apply.body, rows, false)?,
            Step::Subquery(subquery) if !subquery.is_volatile => {
                if let Some(guard) = &subquery.guard {
                    own.values.push(self.value(guard, None)?);
                }
                self.pipeline(
                    &subquery.query.body,
                    if subquery.uses.is_empty() { 1.0 } else { rows },
                    false,
                )?;
                match subquery.query.outputs.first() {
                    Some(value) => self.assign(subquery.slot, value, own)?,
                    None => _ = self.define(subquery.slot, Scalar::Bool.into())?,
                }
            }
            Step::Hash(hash) if !hash.stops_early => {
                self.pipeline(&hash.rows.body, 1.0, false)?;
                for key in &hash.keys {
                    let inner = self.key(key.inner)?;
                    own.values.push(
                        self.value(&key.outer, Some(inner))
                            .filter(|(_, ty)| ty.arrow() == inner.arrow())?,
                    );
                }
                hash.gives.iter().try_for_each(|slot| self.cells[*slot].map(drop))?;
            }
            Step::Aggregate { keys, calls } => {
                keys.iter().try_for_each(|key| self.key(*key).map(drop))?;
                calls.iter().try_for_each(|call| self.aggregate(call, own))?;
            }
            Step::Sort { keys, .. } => {
                keys.iter().try_for_each(|key| self.key(key.slot).map(drop))?
            }
            Step::Values { rows, slots, .. } if rows.len() * slots.len() <= LISTED_MAX => {
                rows.iter()
                    .flat_map(|row| slots.iter().zip(row))
                    .try_for_each(|(slot, value)| self.assign(*slot, value, own))?;
            }
            Step::Limit(limit)
                if limit.condition.is_none()
                    && !limit.skip.iter().chain(&limit.fetch).any(Expression::is_volatile) =>
            {
                own.probes = limit.seeding != Seeding::Together
                    && limit.fetch.is_some()
                    && may_probe(&limit.body);
                self.pipeline(&limit.body, rows, own.probes)?;
            }
            Step::Append(append) if append.tree.is_none() && append.keys.is_empty() => {
                append
                    .branches
                    .iter()
                    .try_for_each(|branch| self.branch(branch, (&append.slots, rows), own))?;
            }
            Step::Recursion(both) if both.lists.is_none() && !both.is_distinct => {
                [&both.start, &both.step]
                    .into_iter()
                    .try_for_each(|branch| self.branch(branch, (&both.slots, rows), own))?;
            }
            _ => return None,
        }
        Some(())
    }

    fn aggregate(&mut self, call: &Call, own: &mut Compiled) -> Option<()> {
        for argument in &call.args {
            let arrow = argument.source.get_type(&self.plan.slots).ok()?;
            own.values.push(self.value(argument, None).filter(|(_, ty)| ty.arrow() == arrow)?);
        }
        let mut ty = plain_type(self.plan.slots.ty(call.slot)).filter(|_| call.filter.is_none())?;
        // Totals that are bytes are numerics or vectors. Whatever may be a vector needs frames.
        let name = call.function.fun().name().split('(').next();
        if ty.scalar == Scalar::Bytea && matches!(name, Some("sum" | "avg")) {
            if matches!(own.values.last()?.1.scalar, Scalar::Vector(_) | Scalar::Bytea) {
                return None;
            }
            ty = Scalar::Numeric.into();
        }
        let argument = own.values.last().filter(|_| !call.function.is_distinct());
        let total =
            |(_, argument): &(Value, SqlType)| ExactTotal::of(call.function.fun(), *argument, ty);
        own.totals.push(argument.and_then(total));
        self.opaque.extend(
            (ty.scalar == Scalar::Bytea && self.cells[call.slot].is_none()).then_some(call.slot),
        );
        self.define(call.slot, ty).map(drop)
    }

    fn read(&mut self, read: &Read, later: &[Stage], own: &mut Compiled) -> Option<()> {
        for path in &read.paths {
            (!path.structure.is_asynchronous() && path.structure.searched.is_none())
                .then_some(())?;
            for (value, ty) in path.operands.iter().filter_map(Operand::of_row) {
                own.values.push(self.value(value, Some(ty))?);
            }
        }
        let filters = later.iter().map_while(|stage| match &stage.step {
            Step::Filter(condition) => Some(condition),
            _ => None,
        });
        let compared = |it| Comparison::compile(read, it, &self.plan.slots, self.parameters);
        own.comparisons = filters.clone().map_while(compared).collect();
        let remaining = filters.skip(own.comparisons.len()).flat_map(|filter| &filter.slots);
        let (filtered, item): (SlotSet, _) = (remaining.copied().collect(), &read.item);
        for &slot in &read.gives {
            let hidden = [
                (item.key_slot(), Scalar::Bytea),
                (item.version_slot(), Scalar::Int8),
                (item.xmin_slot(), Scalar::Xid),
            ];
            if let Some((_, ty)) = hidden.into_iter().find(|(hidden, _)| *hidden == slot) {
                self.define(slot, ty.into())?;
                continue;
            }
            let position = *item.positions.get(slot - item.first)?;
            let cell = self.define(slot, read.row_types[position])?;
            if read.covered.is_some() {
                // A key does not keep a numeric's scale.
                (read.row_types[position].scalar != Scalar::Numeric).then_some(())?;
                continue;
            }
            let columns = &mut own.columns[usize::from(!filtered.contains(&slot))];
            columns.extend(
                read.row_types[..=position]
                    .iter()
                    .skip(columns.len())
                    .map(|ty| (width_of(*ty), None)),
            );
            columns[position].1 = Some(cell);
        }
        Some(())
    }
}
