//! A plan as text, in PostgreSQL's words where these apply.
//!
//! A pipeline is shown as a tree whose root is its last step. Its rows are those of an execution,
//! in all, or else estimates for one run of the pipeline.

pub(crate) mod costs;
mod expressions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use batch::access::paths::{Route, RouteKind};
use batch::describe::{Operator, route_text, unknown_value};
use common::ids::RelationId;
use datafusion::common::ScalarValue;
use logical::slots::{Slot, SlotName, column};

use self::expressions::Writer;
use crate::expression::Expression;
use crate::run::{Execution, StageTrace, Stop, bound_plan, known_partitions};
use crate::steps::{HashJoin, Limit, Path, Read, RowPlan, SortKey, Stage, Step, SystemRead};

/// Whether it is a list that is too long to be shown, such as a column of a long VALUES list.
fn is_long_constant(list: &Expression) -> bool {
    const SHOWN_MAX: i32 = 100;
    matches!(list.as_constant(), Some(ScalarValue::List(list)) if list.value_length(0) > SHOWN_MAX)
}

/// An operator with its properties, and those below it.
struct Node {
    title: String,
    rows: Option<usize>,
    properties: Vec<(&'static str, String)>,
    children: Vec<Self>,
    /// It is an operator of the batch executor, not all of which count their rows.
    is_batch: bool,
    compute: Option<Duration>,
}

impl Node {
    fn new(title: impl Into<String>, children: impl IntoIterator<Item = Self>) -> Self {
        Self {
            title: title.into(),
            rows: None,
            properties: Vec::new(),
            is_batch: false,
            compute: None,
            children: children.into_iter().collect(),
        }
    }

    /// With one more property, unless that is empty.
    fn with(mut self, name: &'static str, value: String) -> Self {
        self.properties.extend((!value.is_empty()).then_some((name, value)));
        self
    }

    fn write(&self, indent: usize, is_estimated: bool, lines: &mut Vec<String>) {
        let rows = match self.rows {
            Some(rows) if is_estimated => format!(" (rows={rows})"),
            Some(rows) if let Some(time) = self.compute => {
                format!(" (actual rows={rows} compute={:.3} ms)", time.as_secs_f64() * 1e3)
            }
            Some(rows) => format!(" (actual rows={rows})"),
            None if is_estimated || self.is_batch => String::new(),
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
        self.children.iter().for_each(|child| child.write(inner, is_estimated, lines));
    }
}

struct Explainer<'a> {
    trace: &'a [StageTrace],
    execution: &'a Execution<'a>,
    writer: Writer<'a>,
    routes: Vec<Route>,
    plan: &'a RowPlan,
    /// The shared queries that were shown, by their first stages.
    shown: BTreeSet<usize>,
    /// For estimates: the operators of each subtree, by the number of its stage.
    subtrees: Option<BTreeMap<usize, Operator>>,
}

/// The route, and then the operators with the rows of an execution.
pub(crate) fn analysis(
    plan: &RowPlan,
    trace: &[StageTrace],
    execution: &Execution<'_>,
) -> Vec<String> {
    lines(plan, trace, execution, None)
}

/// The same with estimated rows. Nothing is read.
pub(crate) async fn estimates(
    plan: &RowPlan,
    execution: &Execution<'_>,
) -> Result<Vec<String>, Stop> {
    let (mut reads, mut subtrees, writer) = (Vec::new(), BTreeMap::new(), writer(plan, execution));
    plan.for_each_stage(|stage| {
        if let Step::Batch(read) = &stage.step {
            reads.push((stage.number, read))
        }
    });
    for (number, read) in reads {
        let unknown =
            |slot: &Slot| unknown_value(&writer.text(&column(*slot)), plan.slots.ty(*slot));
        let subtree = bound_plan(read, read.uses.iter().map(unknown).collect(), execution)?;
        let batches = execution.batches.ok_or(Stop::NeedsContext)?;
        subtrees.insert(number, batches.planner().describe(&subtree, batches.context()).await?);
    }
    Ok(lines(plan, &known_partitions(plan, execution), execution, Some(subtrees)))
}

fn writer<'a>(plan: &'a RowPlan, execution: &Execution<'_>) -> Writer<'a> {
    let mut reads = 0;
    plan.for_each_stage(|stage| {
        reads += usize::from(matches!(stage.step, Step::Read(_) | Step::System(_) | Step::Batch(_)))
    });

    Writer {
        slots: &plan.slots,
        names_tables: reads > 1,
        zone: execution.arguments.zone,
        written: Default::default(),
    }
}

fn lines(
    plan: &RowPlan,
    trace: &[StageTrace],
    execution: &Execution<'_>,
    subtrees: Option<BTreeMap<usize, Operator>>,
) -> Vec<String> {
    let (writer, routes, shown) = (writer(plan, execution), Vec::new(), BTreeSet::new());
    let mut explainer = Explainer { trace, execution, writer, routes, shown, plan, subtrees };
    let root = explainer.tree(&plan.root.body);
    let widest = explainer
        .routes
        .iter()
        .filter(|route| route.read > 0)
        .max_by_key(|route| (route.kind, route.read));
    let mut lines =
        vec![widest.map_or_else(|| "Route: none (no table is read)".to_owned(), route_text)];
    root.write(0, explainer.subtrees.is_some(), &mut lines);
    lines
}

impl Explainer<'_> {
    fn rows(&self, stage: &Stage) -> Option<usize> {
        match self.subtrees {
            Some(_) => (!self.plan.has_barriers).then(|| stage.rows.round().max(1.0) as usize),
            None => self.trace[stage.number].rows,
        }
    }

    fn tree(&mut self, stages: &[Stage]) -> Node {
        if stages.first().is_some_and(|first| !self.shown.insert(first.number)) {
            return Node {
                rows: stages.last().and_then(|last| self.rows(last)),
                ..Node::new("CTE Scan", None)
            };
        }
        let mut below: Option<Node> = None;
        for stage in stages {
            let has_run = below.as_ref().is_some_and(|below| below.rows.is_some());
            let node = self.node(stage, below);
            let own = node.rows.filter(|_| node.is_batch);
            below = Some(Node { rows: own.or(self.rows(stage)).or(has_run.then_some(0)), ..node });
        }
        below.unwrap_or_else(|| Node { rows: Some(1), ..Node::new("Result", None) })
    }

    fn slots(&self, slots: &[Slot]) -> String {
        slots.iter().map(|slot| self.writer.text(&column(*slot))).collect::<Vec<_>>().join(", ")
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
            format!("{}{direction}", self.slots(&[key.slot]))
        };
        keys.iter().map(key).collect::<Vec<_>>().join(", ")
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
            Step::Compute(_) | Step::Call(_) | Step::OneByOne => {
                return below.unwrap_or_else(|| Node::new("Result", None));
            }
            Step::Apply(apply) => {
                let title = if apply.is_left { "Nested Loop Left Join" } else { "Nested Loop" };
                return Node::new(title, below.into_iter().chain([self.tree(&apply.body)]));
            }
            Step::Subquery(subquery) => {
                let both = below.into_iter().chain([self.tree(&subquery.query.body)]);
                return Node::new("Subquery", both)
                    .with("Subplan Name", self.writer.subplan(subquery.name));
            }
            Step::Hash(hash) if !hash.keys.is_empty() => return self.hash_join(hash, below),
            Step::Hash(hash) => Node::new("Materialize", [self.tree(&hash.rows.body)]),
            Step::Aggregate { keys, .. } => {
                return Node::new("Aggregate", below).with("Group Key", self.slots(keys));
            }
            Step::Sort { keys, presorted } => {
                return Node::new(if *presorted > 0 { "Incremental Sort" } else { "Sort" }, below)
                    .with("Sort Key", self.order(keys))
                    .with("Presorted Key", self.order(&keys[..*presorted]));
            }
            Step::Window(_) => return Node::new("WindowAgg", below),
            Step::Unnest { lists, .. } if lists.iter().all(|(_, list)| is_long_constant(list)) => {
                Node::new("Values Scan", None)
            }
            Step::Unnest { lists, .. } => {
                return Node::new("ProjectSet", below)
                    .with("Function Call", self.list(lists.iter().map(|(_, list)| list)));
            }
            Step::Limit(limit) => self.limit(limit),
            Step::Append(append) => {
                let title = if append.keys.is_empty() { "Append" } else { "Merge Append" };
                Node::new(title, append.branches.iter().map(|branch| self.tree(&branch.body)))
                    .with("Sort Key", self.order(&append.keys))
            }
            Step::Batch(_) => self.batch(stage),
            Step::Recursion(recursion) => Node::new(
                "Recursive Union",
                [self.tree(&recursion.start.body), self.tree(&recursion.step.body)],
            ),
            Step::Values { .. } => Node::new("Values Scan", None),
            Step::Shared(scan) => Node::new("Materialize", [self.tree(&scan.rows.body)]),
            Step::Given { .. } => Node::new("CTE Scan", None),
            Step::Read(read) => self.read(stage, read),
            Step::System(read) => self.system(read),
        };
        let rows = self.rows(stage);
        match below {
            Some(below) => Node::new("Nested Loop", [below, Node { rows, ..leaf }]),
            None => leaf,
        }
    }

    /// An exact plan is shown only if it has run.
    fn limit(&mut self, limit: &Limit) -> Node {
        let has_run = |stage: &Stage| self.trace[stage.number].rows.is_some();
        let exact = limit.exact.as_ref().filter(|exact| exact.iter().any(has_run));
        let body = self.tree(&limit.body);
        let exact = exact.map(|exact| Node::new("Exact Search", [self.tree(exact)]));
        Node::new("Limit", [body].into_iter().chain(exact))
            .with("Run Condition", self.list(&limit.condition))
    }

    fn hash_join(&mut self, hash: &HashJoin, below: Option<Node>) -> Node {
        let both = below.into_iter().chain([self.tree(&hash.rows.body)]);
        let equalities = hash
            .keys
            .iter()
            .map(|key| self.writer.text(&key.outer.source.clone().eq(column(key.inner))));
        Node::new("Hash Join", both).with("Hash Cond", equalities.collect::<Vec<_>>().join(" AND "))
    }

    fn batch(&mut self, stage: &Stage) -> Node {
        let root = match &mut self.subtrees {
            Some(all) => all.remove(&stage.number),
            None => self.trace[stage.number].operators.as_ref().map(Operator::measured),
        };
        match root.map(|root| self.operator(root)) {
            Some(root)
                if std::ptr::eq(std::slice::from_ref(stage), self.plan.root.body.as_slice()) =>
            {
                root
            }
            root => Node::new("Batch Plan", root),
        }
    }

    fn operator(&mut self, operator: Operator) -> Node {
        self.routes.extend(operator.routes);
        let rows = operator.rows.filter(|_| self.subtrees.is_none() || !self.plan.has_barriers);
        let children = operator.inputs.into_iter().map(|input| self.operator(input));
        Node {
            rows,
            is_batch: true,
            compute: operator.compute,
            ..Node::new(operator.title, children)
        }
    }

    /// The route to all partitions of a relation.
    fn scatter(&self, relation: RelationId) -> Route {
        let map = self.execution.reader.catalog.partition_map(relation);
        let partitions = || map.iter().flat_map(|map| &map.partitions);
        let (total, groups) = (
            partitions().count(),
            partitions().map(|one| one.group).collect::<BTreeSet<_>>().len(),
        );
        Route {
            kind: RouteKind::Scatter,
            read: total,
            total,
            groups,
            what: String::new(),
            why: String::new(),
        }
    }

    /// The partitions that a path has read. Where only an execution knows them: those of a lookup.
    fn route(&self, stage: &Stage, at: usize, path: &Path) -> Route {
        let all = self.scatter(path.structure.partitioned_by);
        let is_known = self.subtrees.is_none() || !path.is_correlated;
        let (read, groups) = match self.trace[stage.number].partitions.get(at).filter(|_| is_known)
        {
            Some(touched) => (
                touched.len(),
                touched.iter().map(|(group, _)| group).collect::<BTreeSet<_>>().len(),
            ),
            None if self.subtrees.is_none() => (0, 0),
            None if is_routed(path) => (1, 1),
            None => (all.read, all.groups),
        };
        let kind = match read {
            1 if is_routed(path) => RouteKind::Point,
            read if read < all.total => RouteKind::Range,
            _ => RouteKind::Scatter,
        };
        Route { kind, read, groups, ..all }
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
        let conditions: Vec<String> =
            read.conditions.iter().map(|condition| self.writer.conjunct(condition)).collect();
        let alias = self.alias(read.item.first, &read.table().name);
        let mut nodes = Vec::with_capacity(read.paths.len());
        for (at, path) in read.paths.iter().enumerate() {
            let (route, structure) = (self.route(stage, at, path), &path.structure);
            let scope = structure
                .index
                .as_ref()
                .map(|_| if structure.is_global() { ", global index" } else { ", local index" });
            let partitions =
                format!("{} of {}{}", route.read, route.total, scope.unwrap_or_default());
            self.routes.push(route);
            nodes.push(
                Node { rows: self.rows(stage), ..Node::new(title(read, path) + &alias, None) }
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
    match read.nearest.as_ref().map(|it| &it.by.index).or(path.structure.index.as_ref()) {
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
