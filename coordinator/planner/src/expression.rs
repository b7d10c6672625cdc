//! Expressions that are compiled once and computed over columns.
//!
//! Parameters, and the settings and clock of the statement, are given to a [`Direct`] expression,
//! and put into a copy of any other.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use batch::direct::{Direct, Inputs, needs_session};
use batch::memory::batch_sizes::fixed_width;
use batch::optimizer::short_circuit;
use batch::optimizer::simplify::computed;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility};
use datafusion::physical_expr::expressions::{self, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, create_physical_expr};
use functions::domains::checks_by_routines;
use functions::effects::has_part;
use functions::rewrite::Rewrite;
use functions::routines::as_call;
use logical::slots::{Slot, Slots, parameter_of, slot_of, slots_in};

use crate::scalar::ScalarForm;

/// An expression over slots and parameters.
#[derive(Debug)]
pub(crate) struct Expression {
    pub(crate) source: Expr,
    pub(crate) slots: Vec<Slot>,
    pub(crate) kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Slot(Slot),
    Constant(ScalarValue),
    Parameter(usize),
    Computed(Box<Computed>),
}

#[derive(Debug)]
pub(crate) struct Computed {
    /// Over the slots, followed by the parameters.
    physical: Arc<dyn PhysicalExpr>,
    direct: Option<Direct>,
    /// Of the slots.
    schema: SchemaRef,
    pub(crate) parameters: Vec<usize>,
    pub(crate) config: Option<Arc<ConfigOptions>>,
    /// As an [`Operand`](crate::operand::Operand) without slots, from its first evaluation on.
    pub(crate) as_operand: OnceLock<Option<ScalarForm>>,
    pub(crate) reads_session: bool,
    /// How many of its calls are volatile.
    pub(crate) volatile_calls: usize,
    pub(crate) may_widen: bool,
}

impl Expression {
    pub(crate) fn value(expr: &Expr, slots: &Slots, props: &ExecutionProps) -> Result<Self> {
        Self::compile(expr, short_circuit::guarded, slots, props)
    }

    /// One whose NULL counts as FALSE.
    pub(crate) fn condition(expr: &Expr, slots: &Slots, props: &ExecutionProps) -> Result<Self> {
        Self::compile(expr, short_circuit::condition, slots, props)
    }

    fn compile(
        expr: &Expr,
        guard: fn(Expr) -> Result<Expr>,
        all: &Slots,
        props: &ExecutionProps,
    ) -> Result<Self> {
        let slots: Vec<Slot> = slots_in(expr).into_iter().collect();
        let kind = match (slot_of(expr), parameter_of(expr), expr.as_literal()) {
            (Some(slot), ..) => Kind::Slot(slot),
            (_, Some(at), _) => Kind::Parameter(at),
            (.., Some(value)) => Kind::Constant(value.clone()),
            _ => Kind::Computed(Box::new(Computed::new(guard(expr.clone())?, &slots, all, props)?)),
        };
        Ok(Self { source: expr.clone(), slots, kind })
    }

    pub(crate) fn volatile_calls(&self) -> usize {
        if let Kind::Computed(computed) = &self.kind { computed.volatile_calls } else { 0 }
    }

    pub(crate) fn is_volatile(&self) -> bool {
        self.volatile_calls() > 0
    }

    pub(crate) fn may_widen(&self) -> bool {
        matches!(&self.kind, Kind::Computed(computed) if computed.may_widen)
    }

    pub(crate) fn as_constant(&self) -> Option<&ScalarValue> {
        if let Kind::Constant(value) = &self.kind { Some(value) } else { None }
    }
}

impl Computed {
    fn new(expr: Expr, slots: &[Slot], all: &Slots, props: &ExecutionProps) -> Result<Self> {
        let field = |name: String, ty: &_| Arc::new(Field::new(name, Clone::clone(ty), true));
        let mut fields: Vec<FieldRef> =
            slots.iter().map(|slot| field(slot.to_string(), all.ty(*slot))).collect();
        let schema = Arc::new(Schema::new(fields.clone()));
        let (reads_session, may_widen, mut volatile_calls) =
            (reads_session(&expr), may_widen(&expr), 0);
        expr.apply(|part| {
            volatile_calls += usize::from(part.is_volatile_node());
            Ok(TreeNodeRecursion::Continue)
        })?;
        let mut parameters = Vec::new();
        let as_column = |part: Expr| {
            let (Expr::Placeholder(placeholder), Some(at)) = (&part, parameter_of(&part)) else {
                return Ok(Transformed::no(part));
            };
            if let Some(typed) = placeholder.field.as_ref().filter(|_| !parameters.contains(&at)) {
                parameters.push(at);
                fields.push(field(placeholder.id.clone(), typed.data_type()));
            }
            Ok(Transformed::yes(Expr::Column(Column::new_unqualified(&placeholder.id))))
        };
        let expr = expr.rewrite_up(as_column)?.data;
        let columns = DFSchema::from_unqualified_fields(fields.into(), HashMap::new())?;
        let physical =
            create_physical_expr(&expr, &columns, props, &PhysicalPlanningContext::default())?;
        let direct = Direct::of(physical.as_ref(), columns.inner(), props);
        Ok(Self {
            physical,
            direct,
            schema,
            parameters,
            reads_session,
            config: props.config_options.clone(),
            as_operand: OnceLock::new(),
            volatile_calls,
            may_widen,
        })
    }

    /// Its value for some rows of the columns of its slots.
    pub(crate) fn evaluate(
        &self,
        columns: &[ArrayRef],
        rows: Range<usize>,
        mut parameter: impl FnMut(usize) -> Result<ScalarValue>,
        session: Option<&Arc<ConfigOptions>>,
    ) -> Result<ColumnarValue> {
        let part = |column: &ArrayRef| {
            if column.len() == rows.len() {
                Arc::clone(column)
            } else {
                column.slice(rows.start, rows.len())
            }
        };
        let Some(direct) =
            self.direct.as_ref().filter(|_| session.is_some() || !self.reads_session)
        else {
            let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
            let batch = RecordBatch::try_new_with_options(
                Arc::clone(&self.schema),
                columns.iter().map(part).collect(),
                &options,
            )?;
            return self.bound(parameter, session)?.evaluate(&batch);
        };
        let mut value = |at: usize| match columns.get(at) {
            Some(column) => Ok(ColumnarValue::Array(part(column))),
            None => parameter(self.parameters[at - columns.len()]).map(ColumnarValue::Scalar),
        };
        direct.evaluate(&mut Inputs { rows: rows.len(), session, value: &mut value })
    }

    /// The expression for one execution.
    fn bound(
        &self,
        mut parameter: impl FnMut(usize) -> Result<ScalarValue>,
        session: Option<&Arc<ConfigOptions>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        if self.parameters.is_empty() && !self.reads_session {
            return Ok(Arc::clone(&self.physical));
        }
        let bind = |part: Arc<dyn PhysicalExpr>| -> Result<Transformed<Arc<dyn PhysicalExpr>>> {
            let position = part
                .downcast_ref::<expressions::Column>()
                .and_then(|column| column.index().checked_sub(self.schema.fields().len()));
            if let Some(position) = position {
                return Ok(Transformed::yes(Arc::new(Literal::new(parameter(
                    self.parameters[position],
                )?))));
            }
            let Some(call) =
                part.downcast_ref::<ScalarFunctionExpr>().filter(|call| needs_session(call.fun()))
            else {
                return Ok(Transformed::no(part));
            };
            let session = session.ok_or_else(|| {
                DataFusionError::Internal("a row plan reads a session that it was not given".into())
            })?;
            let (function, result) =
                (Arc::new(call.fun().clone()), call.return_field(&self.schema)?);
            Ok(Transformed::yes(Arc::new(ScalarFunctionExpr::new(
                call.name(),
                function,
                call.args().to_vec(),
                result,
                Arc::clone(session),
            ))))
        };
        Ok(Arc::clone(&self.physical).rewrite_up(bind)?.data)
    }
}

/// Whether a part is a call that needs a step of its own.
pub(crate) fn is_awaited(part: &Expr) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    call.func.as_async().is_some()
        || as_call(part).is_some()
        || functions::described_call(part).is_none() && checks_by_routines(part)
}

pub(crate) fn has_awaited_call(expr: &Expr) -> bool {
    has_part(expr, is_awaited)
}

/// Whether an expression reads the clock, the settings or the catalog.
pub(crate) fn reads_session(expr: &Expr) -> bool {
    has_part(expr, |part| match part {
        Expr::ScalarFunction(call) => needs_session(&call.func),
        _ => false,
    })
}

/// Whether an expression may compute values of any size.
pub(crate) fn may_widen(expr: &Expr) -> bool {
    has_part(expr, |part| match functions::any_call(part) {
        // A cast makes little more of a value than it was.
        Some(call)
            if matches!(call.name, "cast" | "assign" | "numeric_bytes")
                || call.name.ends_with("_key") =>
        {
            false
        }
        Some(call) => {
            fixed_width(&call.result.arrow()).is_none() || call.name.starts_with("set_of_")
        }
        None => false,
    })
}

/// The `x` of `WHEN hold(x) THEN held()`, by which COALESCE computes an operand only once.
pub(crate) fn held_value(when: &Expr) -> Option<&Expr> {
    let call = functions::described_call(when).filter(|call| call.name == "hold")?;
    call.args.first()
}

/// Whether a part is an immutable operation on constants.
pub(crate) fn is_foldable(part: &Expr) -> bool {
    let computes = match part {
        Expr::ScalarFunction(call) => call.func.signature().volatility == Volatility::Immutable,
        Expr::BinaryExpr(_)
        | Expr::Like(_)
        | Expr::Not(_)
        | Expr::Cast(_)
        | Expr::InList(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_) => true,
        _ => false,
    };
    let step = |operand: &Expr| {
        Ok(if operand.as_literal().is_some() {
            TreeNodeRecursion::Continue
        } else {
            TreeNodeRecursion::Stop
        })
    };
    computes && matches!(part.apply_children(step), Ok(TreeNodeRecursion::Continue))
}

/// Such a part as its value, unless it fails; any other expression as it is.
pub(crate) fn folded(part: Expr, props: &ExecutionProps) -> Expr {
    is_foldable(&part).then(|| computed(&part, props).ok()).flatten().unwrap_or(part)
}
