//! The format of compiled expressions: [`RowComputation::CODE_MARK`], and their steps in postfix
//! order as MessagePack. Variants may be added, and nothing may be renamed.
//!
//! Functions are their unique names, which say how values are represented. So the entries of an
//! index stay what they are when a later release compiles its definition differently.

use arrow::array::RecordBatch;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use catalog::objects::RowComputation;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue, internal_datafusion_err, not_impl_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Case, Expr, Like, Operator, binary_expr, cast, lit, try_cast};
use functions::resolve::registry;
use serde::{Deserialize, Serialize};

/// The qualifier of the row's columns.
pub const ROW: &str = "t";

const OPERATORS: [(&str, Operator); 21] = [
    ("=", Operator::Eq),
    ("<>", Operator::NotEq),
    ("<", Operator::Lt),
    ("<=", Operator::LtEq),
    (">", Operator::Gt),
    (">=", Operator::GtEq),
    ("distinct", Operator::IsDistinctFrom),
    ("not distinct", Operator::IsNotDistinctFrom),
    ("and", Operator::And),
    ("or", Operator::Or),
    ("+", Operator::Plus),
    ("-", Operator::Minus),
    ("*", Operator::Multiply),
    ("/", Operator::Divide),
    ("%", Operator::Modulo),
    ("||", Operator::StringConcat),
    ("&", Operator::BitwiseAnd),
    ("|", Operator::BitwiseOr),
    ("#", Operator::BitwiseXor),
    ("<<", Operator::BitwiseShiftLeft),
    (">>", Operator::BitwiseShiftRight),
];

/// An operation. It comes with the number of its operands.
#[derive(Serialize, Deserialize)]
enum Step {
    Column(usize),
    Constant(Value),
    Function(String),
    Operator(String),
    Not,
    Negative,
    IsNull {
        negated: bool,
    },
    /// `None` is UNKNOWN.
    Is {
        truth: Option<bool>,
        negated: bool,
    },
    In {
        negated: bool,
    },
    Between {
        negated: bool,
    },
    Like {
        negated: bool,
        escape: Option<char>,
        ignores_case: bool,
    },
    /// The operand, each condition with its result, and ELSE.
    Case {
        has_operand: bool,
    },
    /// To the type of the value.
    Cast(Value),
    CastOrNull(Value),
}

#[derive(Serialize, Deserialize)]
enum Value {
    Bool(Option<bool>),
    Int32(Option<i32>),
    Int64(Option<i64>),
    Text(Option<String>),
    /// An Arrow IPC stream of one row and one column.
    Arrow(Bytes),
}

pub(super) fn encode(expr: &Expr) -> Result<Bytes> {
    let (mut steps, mut code) = (Vec::new(), vec![RowComputation::CODE_MARK]);
    add_steps(expr, &mut steps)?;
    rmp_serde::encode::write_named(&mut code, &steps)
        .map_err(|e| internal_datafusion_err!("{e}"))?;
    Ok(code.into())
}

/// Reads what follows the mark.
pub(super) fn decode(code: &[u8]) -> Result<Expr> {
    let steps: Vec<(Step, usize)> =
        common::msgpack::decode(code).map_err(|e| internal_datafusion_err!("{e}"))?;
    let mut stack = Vec::new();
    for (step, count) in steps {
        let operands = stack.split_off(stack.len().saturating_sub(count));
        stack.push(step.applied(operands.into_iter())?);
    }
    stack.pop().ok_or_else(|| internal_datafusion_err!("no steps"))
}

fn add_steps(expr: &Expr, steps: &mut Vec<(Step, usize)>) -> Result<()> {
    let mut count = 0;
    expr.apply_children(|operand| {
        count += 1;
        add_steps(operand, steps).map(|()| TreeNodeRecursion::Continue)
    })?;
    if !matches!(expr, Expr::Alias(_)) {
        steps.push((Step::of(expr)?, count));
    }
    Ok(())
}

impl Step {
    fn of(expr: &Expr) -> Result<Self> {
        let is = |truth, negated| Self::Is { truth, negated };
        Ok(match expr {
            Expr::Column(column) if let Ok(position) = column.name.parse() => {
                Self::Column(position)
            }
            Expr::Literal(value, _) => Self::Constant(Value::of(value.clone())?),
            Expr::ScalarFunction(call) => Self::Function(call.func.name().to_owned()),
            Expr::BinaryExpr(it)
                if let Some((name, _)) = OPERATORS.iter().find(|known| known.1 == it.op) =>
            {
                Self::Operator((*name).to_owned())
            }
            Expr::Not(_) => Self::Not,
            Expr::Negative(_) => Self::Negative,
            Expr::IsNull(_) => Self::IsNull { negated: false },
            Expr::IsNotNull(_) => Self::IsNull { negated: true },
            Expr::IsTrue(_) => is(Some(true), false),
            Expr::IsNotTrue(_) => is(Some(true), true),
            Expr::IsFalse(_) => is(Some(false), false),
            Expr::IsNotFalse(_) => is(Some(false), true),
            Expr::IsUnknown(_) => is(None, false),
            Expr::IsNotUnknown(_) => is(None, true),
            Expr::InList(it) => Self::In { negated: it.negated },
            Expr::Between(it) => Self::Between { negated: it.negated },
            Expr::Like(it) => Self::Like {
                negated: it.negated,
                escape: it.escape_char,
                ignores_case: it.case_insensitive,
            },
            Expr::Case(it) => Self::Case { has_operand: it.expr.is_some() },
            Expr::Cast(it) => Self::Cast(Value::of(it.field.data_type().try_into()?)?),
            Expr::TryCast(it) => Self::CastOrNull(Value::of(it.field.data_type().try_into()?)?),
            other => return not_impl_err!("{}", other.variant_name()),
        })
    }

    fn applied(self, mut operands: std::vec::IntoIter<Expr>) -> Result<Expr> {
        let unknown = |name: &str| internal_datafusion_err!("unknown function {name}");
        let count = operands.len();
        let mut next =
            || operands.next().ok_or_else(|| internal_datafusion_err!("too few operands"));
        Ok(match self {
            Self::Column(position) => Expr::Column(Column::new(Some(ROW), position.to_string())),
            Self::Constant(value) => lit(value.scalar()?),
            Self::Function(name) => {
                let function = registry::scalar_udf(&name).ok_or_else(|| unknown(&name))?;
                Expr::ScalarFunction(ScalarFunction::new_udf(function, operands.collect()))
            }
            Self::Operator(name) => {
                let (_, op) =
                    OPERATORS.iter().find(|it| it.0 == name).ok_or_else(|| unknown(&name))?;
                binary_expr(next()?, *op, next()?)
            }
            Self::Not => Expr::Not(next()?.into()),
            Self::Negative => Expr::Negative(next()?.into()),
            Self::IsNull { negated: false } => next()?.is_null(),
            Self::IsNull { negated: true } => next()?.is_not_null(),
            Self::Is { truth: Some(true), negated: false } => next()?.is_true(),
            Self::Is { truth: Some(true), negated: true } => next()?.is_not_true(),
            Self::Is { truth: Some(false), negated: false } => next()?.is_false(),
            Self::Is { truth: Some(false), negated: true } => next()?.is_not_false(),
            Self::Is { truth: None, negated: false } => next()?.is_unknown(),
            Self::Is { truth: None, negated: true } => next()?.is_not_unknown(),
            Self::In { negated } => next()?.in_list(operands.collect(), negated),
            Self::Between { negated: false } => next()?.between(next()?, next()?),
            Self::Between { negated: true } => next()?.not_between(next()?, next()?),
            Self::Like { negated, escape, ignores_case } => {
                Expr::Like(Like::new(negated, next()?.into(), next()?.into(), escape, ignores_case))
            }
            Self::Case { has_operand } => {
                let operand = has_operand.then(&mut next).transpose()?.map(Box::new);
                let branches = (0..(count - usize::from(has_operand)) / 2)
                    .map(|_| Ok((next()?.into(), next()?.into())));
                let branches = branches.collect::<Result<_>>()?;
                Expr::Case(Case::new(operand, branches, operands.next().map(Box::new)))
            }
            Self::Cast(model) => cast(next()?, model.scalar()?.data_type()),
            Self::CastOrNull(model) => try_cast(next()?, model.scalar()?.data_type()),
        })
    }
}

impl Value {
    fn of(value: ScalarValue) -> Result<Self> {
        Ok(match value {
            ScalarValue::Boolean(it) => Self::Bool(it),
            ScalarValue::Int32(it) => Self::Int32(it),
            ScalarValue::Int64(it) => Self::Int64(it),
            ScalarValue::Utf8(it) => Self::Text(it),
            other => {
                let batch =
                    RecordBatch::try_from_iter_with_nullable([("", other.to_array()?, true)])?;
                let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
                writer.write(&batch)?;
                Self::Arrow(writer.into_inner()?.into())
            }
        })
    }

    fn scalar(self) -> Result<ScalarValue> {
        Ok(match self {
            Self::Bool(it) => ScalarValue::Boolean(it),
            Self::Int32(it) => ScalarValue::Int32(it),
            Self::Int64(it) => ScalarValue::Int64(it),
            Self::Text(it) => ScalarValue::Utf8(it),
            Self::Arrow(stream) => {
                let batch = StreamReader::try_new(&stream[..], None)?.next().transpose()?;
                let batch = batch.filter(|it| (it.num_rows(), it.num_columns()) == (1, 1));
                ScalarValue::try_from_array(
                    batch.ok_or_else(|| internal_datafusion_err!("no value"))?.column(0),
                    0,
                )?
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::DataType;
    use datafusion::logical_expr::{case, when};

    use super::*;

    #[test]
    fn every_step_is_read_as_it_was_written() {
        let [a, b] = [0, 7].map(|at| move || Expr::Column(Column::new(Some(ROW), at.to_string())));
        let list = ScalarValue::new_list_nullable(
            &[1_i16.into(), ScalarValue::Int16(None)],
            &DataType::Int16,
        );
        let constants = vec![
            lit(true),
            lit(1),
            lit(2_i64),
            lit("é"),
            lit(f64::NAN),
            lit(ScalarValue::Null),
            lit(ScalarValue::List(list)),
        ];
        let mut all = vec![
            a().in_list(constants, true),
            (-a()).between(b(), lit(1)).not_between(lit(2), !b()),
            a().is_null().is_not_null().is_true().is_not_true(),
            a().is_false().is_not_false().is_unknown().is_not_unknown(),
            try_cast(cast(a().not_ilike(b()), DataType::Decimal128(9, 2)), DataType::Int64),
            case(a()).when(b(), lit(1)).end().unwrap(),
            when(a(), lit(1)).when(b(), lit(2)).otherwise(lit(3)).unwrap(),
        ];
        all.extend(OPERATORS.map(|(_, op)| binary_expr(a(), op, b())));
        for expr in all {
            let code = encode(&expr).unwrap();
            assert_eq!(decode(&code[1..]).unwrap(), expr);
            assert!(decode(&code[1..code.len() - 1]).is_err());
        }
    }
}
