//! A plan as text, in PostgreSQL's words where these apply.
//!
//! A pipeline is shown as a tree whose root is its last step. The numbers are those of an attempt
//! that has run: EXPLAIN tries the plan, which costs little and has no effect, since nothing else
//! shows whether this plan would be the one that answers.

mod expressions;

use std::collections::BTreeSet;

use query::access::paths::{Route, RouteKind};
use query::explain::route_text;

use self::expressions::Writer;
use crate::expression::Expression;
use crate::run::{Execution, StageTrace};
use crate::slots::{Slot, SlotName};
use crate::steps::{Apply, ApplyKind, Path, Read, RowPlan, SortKey, Stage, Step, SystemRead};

/// An operator with its properties, and those below it.
struct Node {
    title: String,
    rows: Option<usize>,
    properties: Vec<(&'static str, String)>,
    children: Vec<Self>,
}

impl Node {
    fn new(title: impl Into<String>, children: impl IntoIterator<Item = Self>) -> Self {
        Self {
            title: title.into(),
            rows: None,
            properties: Vec::new(),
            children: children.into_iter().collect(),
        }
    }

    /// With one more property, unless that is empty.
    fn with(mut self, name: &'static str, value: String) -> Self {
        self.properties.extend((!value.is_empty()).then_some((name, value)));
        self
    }

    fn write(&self, indent: usize, is_trial: bool, lines: &mut Vec<String>) {
        let rows = match self.rows {
            Some(rows) if is_trial => format!(" (rows={rows})"),
            Some(rows) => format!(" (actual rows={rows})"),
            None => " (never executed)".to_owned(),
        };
        let arrow = if indent == 0 { "" } else { "->  " };
        lines.push(format!("{}{arrow}{}{rows}", " ".repeat(indent), self.title));
        let inner = indent + arrow.len() + 2;
        lines.extend(
            self.properties
                .iter()
                .map(|(name, value)| format!("{}{name}: {value}", " ".repeat(inner))),
        );
        self.children.iter().for_each(|child| child.write(inner, is_trial, lines));
    }
}

struct Explainer<'a> {
    trace: &'a [StageTrace],
    execution: &'a Execution<'a>,
    writer: Writer<'a>,
    routes: Vec<Route>,
}

/// The route, and then the operators.
pub(crate) fn lines(
    plan: &RowPlan,
    trace: &[StageTrace],
    execution: &Execution<'_>,
) -> Vec<String> {
    let writer = Writer {
        slots: &plan.slots,
        names_tables: plan.tables.len() + plan.system_reads > 1,
        zone: execution.zone,
    };
    let mut explainer = Explainer { trace, execution, writer, routes: Vec::new() };
    let root = explainer.tree(&plan.root.body);
    let widest = explainer
        .routes
        .iter()
        .filter(|route| route.read > 0)
        .max_by_key(|route| (route.kind, route.read));
    let mut lines =
        vec![widest.map_or_else(|| "Route: none (no table is read)".to_owned(), route_text)];
    root.write(0, execution.is_trial, &mut lines);
    lines
}

impl Explainer<'_> {
    fn tree(&mut self, stages: &[Stage]) -> Node {
        let mut below = None;
        for stage in stages {
            let mut node = self.node(stage, below);
            node.rows = self.trace[stage.number]
                .rows
                .or(node.rows.map(|_| 0).filter(|_| matches!(stage.step, Step::Filter(_))));
            below = Some(node);
        }
        below.unwrap_or_else(|| Node { rows: Some(1), ..Node::new("Result", None) })
    }

    fn list<'e>(&self, values: impl IntoIterator<Item = &'e Expression>) -> String {
        values
            .into_iter()
            .map(|value| self.writer.text(&value.source))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn order(&self, keys: &[SortKey]) -> String {
        let key = |key: &SortKey| {
            let direction = match (key.descending, key.nulls_first) {
                (false, false) => "",
                (false, true) => " NULLS FIRST",
                (true, true) => " DESC",
                (true, false) => " DESC NULLS LAST",
            };
            format!("{}{direction}", self.writer.text(&key.value.source))
        };
        keys.iter()
            .filter(|key| key.value.source.as_literal().is_none())
            .map(key)
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn node(&mut self, stage: &Stage, below: Option<Node>) -> Node {
        let leaf = match &stage.step {
            Step::Filter(condition) => {
                let mut node = below.unwrap_or_else(|| Node::new("Result", None));
                let text = self.writer.conjunct(&condition.source);
                match node.properties.iter_mut().find(|(name, _)| *name == "Filter") {
                    Some((_, before)) => *before = format!("{before} AND {text}"),
                    None => node.properties.push(("Filter", text)),
                }
                return node;
            }
            Step::Compute(_) => return below.unwrap_or_else(|| Node::new("Result", None)),
            Step::Apply(apply) => return self.apply(apply, below),
            Step::Aggregate { keys, .. } => {
                return Node::new("Aggregate", below)
                    .with("Group Key", self.list(keys.iter().map(|(_, key)| key)));
            }
            Step::Sort(keys) => return Node::new("Sort", below).with("Sort Key", self.order(keys)),
            Step::Number { keys, .. } => {
                return Node::new("WindowAgg", below).with("Sort Key", self.order(keys));
            }
            Step::Unnest { lists, .. } => {
                return Node::new("ProjectSet", below)
                    .with("Function Call", self.list(lists.iter().map(|(_, list)| list)));
            }
            Step::Limit(limit) => Node::new("Limit", [self.tree(&limit.body)]),
            Step::Union { branches, .. } => {
                Node::new("Append", branches.iter().map(|branch| self.tree(&branch.body)))
            }
            Step::Recursion(recursion) => Node::new(
                "Recursive Union",
                [self.tree(&recursion.start.body), self.tree(&recursion.step.body)],
            ),
            Step::Values { .. } => Node::new("Values Scan", None),
            Step::Given { .. } => Node::new("CTE Scan", None),
            Step::Read(read) => self.read(stage, read),
            Step::System(read) => self.system(read),
        };
        let rows = self.trace[stage.number].rows;
        match below {
            Some(below) => Node::new("Nested Loop", [below, Node { rows, ..leaf }]),
            None => leaf,
        }
    }

    fn apply(&mut self, apply: &Apply, below: Option<Node>) -> Node {
        let both = below.into_iter().chain([self.tree(&apply.body)]);
        match &apply.kind {
            ApplyKind::Inner => Node::new("Nested Loop", both),
            ApplyKind::Left => Node::new("Nested Loop Left Join", both),
            ApplyKind::Hash(keys) => {
                let equalities = keys.iter().map(|(outer, own)| {
                    self.writer.text(&outer.source.clone().eq(own.source.clone()))
                });
                Node::new("Hash Join", both)
                    .with("Hash Cond", equalities.collect::<Vec<_>>().join(" AND "))
            }
            ApplyKind::Exists(slot) | ApplyKind::Value(slot, _) => {
                Node::new("Subquery", both).with("Subplan Name", self.writer.subplan(*slot))
            }
        }
    }

    fn system(&self, read: &SystemRead) -> Node {
        let (name, kind) =
            (read.item.table.name, if read.probes.is_empty() { "Seq" } else { "Index" });
        let conditions: Vec<String> =
            read.conditions.iter().map(|condition| self.writer.conjunct(condition)).collect();
        Node::new(format!("{kind} Scan on {name}{}", self.alias(read.item.slots.start, name)), None)
            .with("Index Cond", conditions.join(" AND "))
    }

    /// What follows the name of a table that is read more than once.
    fn alias(&self, first: Slot, name: &str) -> String {
        match self.writer.slots.name(first) {
            SlotName::Column { table, .. } if table != name => format!(" {table}"),
            _ => String::new(),
        }
    }

    fn read(&mut self, stage: &Stage, read: &Read) -> Node {
        let traced = &self.trace[stage.number];
        let (conditions, none) = (
            read.conditions
                .iter()
                .map(|condition| self.writer.conjunct(condition))
                .collect::<Vec<_>>(),
            BTreeSet::new(),
        );
        let alias = self.alias(read.item.first, &read.table().name);
        let mut nodes = Vec::with_capacity(read.paths.len());
        for (at, path) in read.paths.iter().enumerate() {
            let (touched, structure) =
                (traced.partitions.get(at).unwrap_or(&none), &path.structure);
            let total = self
                .execution
                .reader
                .catalog
                .partition_map(structure.partitioned_by)
                .map_or(0, |map| map.partitions.len());
            let groups = touched.iter().map(|(group, _)| group).collect::<BTreeSet<_>>().len();
            let kind = match touched.len() {
                1 if is_routed(path) => RouteKind::Point,
                read if read < total => RouteKind::Range,
                _ => RouteKind::Scatter,
            };
            self.routes.push(Route {
                kind,
                read: touched.len(),
                total,
                groups,
                what: String::new(),
                why: String::new(),
            });
            let scope = structure
                .index
                .as_ref()
                .map(|_| if structure.is_global() { ", global index" } else { ", local index" });
            let partitions = format!("{} of {total}{}", touched.len(), scope.unwrap_or_default());
            nodes.push(
                Node { rows: traced.rows, ..Node::new(title(read, path) + &alias, None) }
                    .with("Partitions", partitions),
            );
        }
        let mut node =
            if nodes.len() == 1 { nodes.remove(0) } else { Node::new("Index Union", nodes) };
        if !conditions.is_empty() {
            node.properties.insert(0, ("Index Cond", conditions.join(" AND ")));
        }
        node
    }
}

/// Whether each lookup has one value for the columns that choose its partition.
fn is_routed(path: &Path) -> bool {
    let ([bounds], Some(columns)) = (path.alternatives.as_slice(), path.structure.routing) else {
        return false;
    };
    bounds.equal.len() >= columns
        && bounds.equal[..columns].iter().all(crate::access::terms::Test::is_single)
}

fn title(read: &Read, path: &Path) -> String {
    let (table, backward) = (read.table(), if read.order.reverse { " Backward" } else { "" });
    let only = if read.covered.is_some() { " Only" } else { "" };
    match &path.structure.index {
        Some(index) => format!("Index{only} Scan{backward} using {} on {}", index.name, table.name),
        None if read.order.columns == 0
            && path.alternatives.iter().all(|bounds| bounds.is_empty()) =>
        {
            format!("Seq Scan on {}", table.name)
        }
        None => format!(
            "Index Scan{backward} using {} on {}",
            table.primary_key().map_or("partition key", |key| &key.name),
            table.name
        ),
    }
}
