//! The limit on the height of trees.
//!
//! Some walks over a tree have no guard on the stack, so the parser limits the height of what it
//! builds. A definition is printed with more casts and clauses than were written, and its dump must
//! parse. So a tree is stored only if an upper bound of its printed height is within the limit too.

use common::error::Report;
use common::tasks::interrupt::Interrupted;

use crate::keywords::SetOperator;
use crate::{Body, Expr, Kind, Node, SetOperation, SourceKind};

/// What a level counts, by the stack that binding and planning need for it.
#[derive(Clone, Copy)]
pub enum Level {
    /// Parentheses that only group, which a dump has around each operator.
    Parentheses = 0,
    SetOperation = 2,
    /// One more operator of a chain such as `a + b + c`, or one more join in parentheses.
    Operator = 10,
    /// An expression inside another.
    Expression = 50,
    Query = 120,
}

/// The greatest sum of the levels above a node.
pub const HEIGHT_MAX: usize = 30_000;
/// What the statement around a definition counts, at most.
const STATEMENT_HEIGHT: usize = 500;

const OPERATOR: usize = Level::Operator as usize;
const EXPRESSION: usize = Level::Expression as usize;
const QUERY: usize = Level::Query as usize;

/// 54001.
pub fn too_high() -> Report {
    Report::from(Interrupted::TooDeep)
        .with_hint("The expressions or queries of the statement are nested too deeply.")
}

/// Refuses a definition whose printed form might be too high to be parsed.
pub(crate) fn check_printed(root: &Expr) -> Result<(), Report> {
    let mut pending = vec![(Node::Expr(root), STATEMENT_HEIGHT)];
    while let Some((node, above)) = pending.pop() {
        if above > HEIGHT_MAX {
            return Err(too_high());
        }
        let children = node.children();
        let (first, others) = printed_levels(node, &children);
        let levels = std::iter::once(first).chain(std::iter::repeat(others));
        pending.extend(children.into_iter().zip(levels.map(|level| above + level)));
    }
    Ok(())
}

/// What the parser counts, at most, from a printed node to its first child and to its others.
fn printed_levels(node: Node<'_>, children: &[Node<'_>]) -> (usize, usize) {
    let sources = children.iter().filter(|child| matches!(child, Node::Source(_))).count();
    let level = match node {
        Node::Expr(expr) => match &expr.kind {
            Kind::Operator(_, operands) if operands.len() == 1 => EXPRESSION,
            Kind::Operator(..)
            | Kind::And(_)
            | Kind::Or(_)
            | Kind::Cast(..)
            | Kind::Collate(..)
            | Kind::Field(..)
            | Kind::Is { .. } => return (OPERATOR, OPERATOR + EXPRESSION),
            Kind::Subscripts(_, all) => {
                return (all.len() * OPERATOR, all.len() * OPERATOR + EXPRESSION);
            }
            Kind::Call(_) | Kind::Case(_) | Kind::Row(_) | Kind::Not(_) => OPERATOR + EXPRESSION,
            _ => 2 * (OPERATOR + EXPRESSION),
        },
        Node::Query(query) => match &query.body {
            // A query of an operand counts for the whole.
            Body::SetOperations { others, .. } if query.is_bare() => of_set_operations(others),
            Body::SetOperations { others, .. } => QUERY + EXPRESSION + of_set_operations(others),
            _ => QUERY + EXPRESSION + sources * OPERATOR,
        },
        Node::Source(source) => match source.kind {
            SourceKind::Subquery(_) => OPERATOR,
            SourceKind::Joined(..) => {
                let parentheses = sources.saturating_sub(1) * OPERATOR;
                return (parentheses, parentheses + EXPRESSION);
            }
            _ => 2 * EXPRESSION,
        },
    };
    (level, level)
}

/// Each run of equal operations is printed in parentheses of its own.
fn of_set_operations(all: &[SetOperation]) -> usize {
    let level = |operation: &SetOperation| match operation.operator {
        SetOperator::Union => Level::SetOperation as usize,
        _ => OPERATOR,
    };
    let runs = all.chunk_by(|one, next| (one.operator, one.all) == (next.operator, next.all));
    all.iter().map(level).sum::<usize>() + runs.count() * OPERATOR
}
