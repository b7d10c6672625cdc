//! Window frames that DataFusion does not know, those with EXCLUDE and those that [`super::frames`]
//! finds: a window function that computes an aggregate, or takes a value, over the rows of each
//! row's frame that are left. Its name says which, for plans that travel.

use std::ops::Range;
use std::sync::Arc;

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::{filter, partition};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::function::{
    AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs,
};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, Expr, PartitionEvaluator, Signature, Volatility,
    WindowFunctionDefinition, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use types::error::ValueError;

use super::frames::{Shape, SoughtFrame};
use crate::error::{internal, raise};
use crate::literals::literal;

/// How the function's name begins.
const PREFIX: &str = "excluding_";
/// What it says of a frame that DataFusion finds.
const GIVEN: &str = "given";

/// What a frame leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Exclusion {
    /// Nothing: for functions that DataFusion does not know over plain frames either.
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

impl Exclusion {
    /// By the words after EXCLUDE.
    pub fn of(words: &str) -> Option<Self> {
        [Self::NoOthers, Self::CurrentRow, Self::Group, Self::Ties]
            .into_iter()
            .find(|exclusion| exclusion.words() == words)
    }

    fn words(self) -> &'static str {
        match self {
            Self::NoOthers => "no others",
            Self::CurrentRow => "current row",
            Self::Group => "group",
            Self::Ties => "ties",
        }
    }

    /// The parts of a frame that stay, for a row and its peers.
    fn rest(self, frame: &Range<usize>, row: usize, peers: &Range<usize>) -> Vec<Range<usize>> {
        let current = row..row + 1;
        let gone: &[Range<usize>] = match self {
            Self::NoOthers => &[],
            Self::CurrentRow => std::slice::from_ref(&current),
            Self::Group => std::slice::from_ref(peers),
            Self::Ties => &[peers.start..row, row + 1..peers.end],
        };
        let mut rest = Vec::with_capacity(gone.len() + 1);
        let mut at = frame.start;
        for range in gone {
            rest.push(at..range.start.clamp(at, frame.end));
            at = range.end.clamp(at, frame.end);
        }
        rest.push(at..frame.end);
        rest.retain(|range| !range.is_empty());
        rest
    }
}

/// An aggregate over what the frame leaves. The condition of FILTER becomes the last argument.
pub(crate) fn aggregate(
    exclusion: Exclusion,
    frame: Option<&SoughtFrame>,
    function: Arc<AggregateUDF>,
    mut args: Vec<Expr>,
    condition: Option<Expr>,
) -> (WindowFunctionDefinition, Vec<Expr>) {
    let filtered = condition.is_some();
    args.extend(condition);
    args.extend(frame.iter().flat_map(|frame| frame.columns.clone()));
    (
        definition(Excluding::new(
            exclusion,
            frame.map(|frame| frame.shape),
            Inner::Aggregate { function, filtered },
        )),
        args,
    )
}

/// `first_value`, `last_value` or `nth_value` over what the frame leaves; `nth_value` has the
/// number as its second argument.
pub(crate) fn value(
    exclusion: Exclusion,
    frame: Option<&SoughtFrame>,
    name: &str,
    mut args: Vec<Expr>,
) -> (WindowFunctionDefinition, Vec<Expr>) {
    let inner = if name == "last_value" { Inner::Last } else { Inner::Nth };
    if name == "first_value" {
        args.push(literal(&Datum::Int8(1), common::types::Scalar::Int8.into()).expr);
    }
    args.extend(frame.iter().flat_map(|frame| frame.columns.clone()));
    (definition(Excluding::new(exclusion, frame.map(|frame| frame.shape), inner)), args)
}

fn definition(function: Excluding) -> WindowFunctionDefinition {
    WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(function)))
}

/// The function of a name that [`Excluding`] made.
pub(crate) fn by_name(name: &str) -> Option<Arc<WindowUDF>> {
    let (exclusion, rest) = name.strip_prefix(PREFIX)?.split_once(':')?;
    let (frame, inner) = rest.split_once(':')?;
    let frame = if frame == GIVEN { None } else { Some(Shape::by_word(frame)?) };
    let inner = match inner {
        "last" => Inner::Last,
        "nth" => Inner::Nth,
        other => {
            let (filtered, name) = match other.strip_prefix("filtered:") {
                Some(name) => (true, name),
                None => (false, other.strip_prefix("all:")?),
            };
            let own = crate::aggregates::udf_by_name(name);
            let native = || crate::native::aggregate(name);
            Inner::Aggregate { function: own.or_else(native)?, filtered }
        }
    };
    Some(Arc::new(WindowUDF::new_from_impl(Excluding::new(
        Exclusion::of(exclusion)?,
        frame,
        inner,
    ))))
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Inner {
    Aggregate {
        function: Arc<AggregateUDF>,
        filtered: bool,
    },
    Last,
    /// The value of the row whose number the second argument gives.
    Nth,
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Excluding {
    name: String,
    exclusion: Exclusion,
    frame: Option<Shape>,
    inner: Inner,
    signature: Signature,
}

impl Excluding {
    fn new(exclusion: Exclusion, frame: Option<Shape>, inner: Inner) -> Self {
        let of = match &inner {
            Inner::Aggregate { function, filtered } => {
                format!("{}:{}", if *filtered { "filtered" } else { "all" }, function.name())
            }
            Inner::Last => "last".to_owned(),
            Inner::Nth => "nth".to_owned(),
        };
        let shape = frame.map_or_else(|| GIVEN.to_owned(), Shape::word);
        let name = format!("{PREFIX}{}:{shape}:{of}", exclusion.words());
        Self {
            name,
            exclusion,
            frame,
            inner,
            signature: Signature::user_defined(Volatility::Immutable),
        }
    }
}

impl WindowUDFImpl for Excluding {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        Ok(arg_types.to_vec())
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DataFusionResult<FieldRef> {
        let fields = args.input_fields();
        let ty = match &self.inner {
            Inner::Aggregate { function, filtered } => {
                let own = &fields[..fields.len()
                    - usize::from(*filtered)
                    - self.frame.map_or(0, Shape::columns)];
                function.return_field(own)?.data_type().clone()
            }
            Inner::Last | Inner::Nth => {
                fields.first().map_or(DataType::Null, |field| field.data_type().clone())
            }
        };
        Ok(Arc::new(Field::new(args.name(), ty, true)))
    }

    fn partition_evaluator(
        &self,
        args: PartitionEvaluatorArgs<'_>,
    ) -> DataFusionResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Evaluator {
            exclusion: self.exclusion,
            frame: self.frame,
            inner: self.inner.clone(),
            expressions: args.input_exprs().to_vec(),
            fields: args.input_fields().to_vec(),
            row: 0,
            peers: Vec::new(),
            last: 0..0,
            running: None,
        }))
    }
}

/// Evaluates the rows of one partition, one after the other.
#[derive(Debug)]
struct Evaluator {
    exclusion: Exclusion,
    frame: Option<Shape>,
    inner: Inner,
    expressions: Vec<Arc<dyn PhysicalExpr>>,
    fields: Vec<FieldRef>,
    /// The row whose turn it is.
    row: usize,
    /// The rows that the window's order does not distinguish, in order; found with the first row.
    peers: Vec<Range<usize>>,
    /// The frame of the row before.
    last: Range<usize>,
    /// An aggregate of the rows that it says.
    running: Option<(Box<dyn Accumulator>, Range<usize>)>,
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    /// `values` are the arguments, and after them what the window is ordered by.
    fn evaluate(
        &mut self,
        values: &[ArrayRef],
        range: &Range<usize>,
    ) -> DataFusionResult<ScalarValue> {
        interrupt::ticks(1 + range.len());
        let (arguments, order) = values
            .split_at_checked(self.expressions.len())
            .ok_or_else(|| internal("a window lacks its arguments"))?;
        let row = self.row;
        self.row += 1;
        let (arguments, limits) = arguments
            .split_at(arguments.len().saturating_sub(self.frame.map_or(0, Shape::columns)));
        let rows = arguments.iter().chain(limits).next().map_or(range.end.max(row + 1), Array::len);
        if row == 0 {
            self.peers = if order.is_empty() {
                std::iter::once(0..rows).collect()
            } else {
                partition(order)?.ranges()
            };
        }
        let group = self.peers.partition_point(|peers| peers.end <= row);
        if let Some(shape) = self.frame {
            self.last = shape.frame(limits, row, (&self.peers, group), &self.last)?;
        }
        let frame = if self.frame.is_some() { &self.last } else { range };
        let everything = 0..rows;
        let rest = self.exclusion.rest(frame, row, self.peers.get(group).unwrap_or(&everything));
        match &self.inner {
            Inner::Aggregate { function, filtered } => {
                let (function, filtered) = (Arc::clone(function), *filtered);
                self.aggregated(&function, filtered, arguments, &rest)
            }
            Inner::Last => self.taken(arguments, rest.into_iter().flatten().rev(), 1),
            Inner::Nth => {
                let number = arguments
                    .get(1)
                    .and_then(|n| n.as_primitive_opt::<Int64Type>())
                    .filter(|n| n.is_valid(row));
                let number = number.map(|n| n.value(row));
                if number.is_some_and(|n| n <= 0) {
                    return Err(raise(ValueError::new(
                        SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE,
                        super::NO_NUMBER,
                    )));
                }
                self.taken(
                    arguments,
                    rest.into_iter().flatten(),
                    number.and_then(|n| usize::try_from(n).ok()).unwrap_or(0),
                )
            }
        }
    }
}

impl Evaluator {
    fn aggregated(
        &mut self,
        function: &AggregateUDF,
        filtered: bool,
        arguments: &[ArrayRef],
        rest: &[Range<usize>],
    ) -> DataFusionResult<ScalarValue> {
        let own = self.fields.len() - usize::from(filtered) - self.frame.map_or(0, Shape::columns);
        let columns = |part: Range<usize>| {
            let slice = |array: &ArrayRef| array.slice(part.start, part.len());
            let columns: Vec<ArrayRef> = arguments[..own].iter().map(slice).collect();
            if !filtered {
                return Ok(columns);
            }
            let condition: BooleanArray = slice(&arguments[own])
                .as_boolean()
                .iter()
                .map(|holds| Some(holds == Some(true)))
                .collect();
            columns
                .iter()
                .map(|column| Ok(filter(column, &condition)?))
                .collect::<DataFusionResult<_>>()
        };
        let (first, others) =
            rest.split_first().map_or((0..0, rest), |(first, others)| (first.clone(), others));
        // The rows before are aggregated already, if none has left that the aggregate cannot give
        // back.
        let goes_on = |(running, rows): &mut (Box<dyn Accumulator>, Range<usize>)| {
            let keeps = rows.start == first.start
                || rows.start < first.start
                    && first.start <= rows.end
                    && running.supports_retract_batch();
            keeps && rows.end <= first.end
        };
        let (mut accumulator, done) = match self.running.take_if(goes_on) {
            Some(running) => running,
            None => (self.accumulator(function, own)?, first.start..first.start),
        };
        if done.start < first.start {
            accumulator.retract_batch(&columns(done.start..first.start)?)?;
        }
        if done.end < first.end {
            accumulator.update_batch(&columns(done.end..first.end)?)?;
        }
        for part in others {
            accumulator.update_batch(&columns(part.clone())?)?;
        }
        let value = accumulator.evaluate()?;
        self.running = others.is_empty().then_some((accumulator, first));
        Ok(value)
    }

    fn accumulator(
        &self,
        function: &AggregateUDF,
        own: usize,
    ) -> DataFusionResult<Box<dyn Accumulator>> {
        function.create_sliding_accumulator(AccumulatorArgs {
            return_field: function.return_field(&self.fields[..own])?,
            schema: &Schema::empty(),
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: function.name(),
            is_distinct: false,
            exprs: &self.expressions[..own],
            expr_fields: &self.fields[..own],
        })
    }

    /// The value of the `number`-th of the rows.
    fn taken(
        &self,
        arguments: &[ArrayRef],
        mut rows: impl Iterator<Item = usize>,
        number: usize,
    ) -> DataFusionResult<ScalarValue> {
        let value =
            arguments.first().ok_or_else(|| internal("a value function has an argument"))?;
        match number.checked_sub(1).and_then(|before| rows.nth(before)) {
            Some(row) => ScalarValue::try_from_array(value, row),
            None => ScalarValue::try_from(value.data_type()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_loses_what_is_excluded() {
        assert_eq!(Exclusion::CurrentRow.rest(&(0..5), 2, &(1..4)), [0..2, 3..5]);
        assert_eq!(Exclusion::Group.rest(&(0..5), 2, &(1..4)), [0..1, 4..5]);
        assert_eq!(Exclusion::Ties.rest(&(0..5), 2, &(1..4)), [0..1, 2..3, 4..5]);
        assert_eq!(Exclusion::Group.rest(&(2..3), 2, &(1..4)), Vec::<Range<usize>>::new());
        assert_eq!(
            Exclusion::CurrentRow.rest(&(3..5), 2, &(1..4)),
            std::iter::once(3..5).collect::<Vec<_>>()
        );
    }
}
