//! What a change does with its target. That decides the privileges that it needs, on the target and
//! beneath each view, and whether the target's SELECT policies apply.

use std::collections::BTreeSet;

use tree::{
    Arbiter, Assignment, Delete, Expr, Insert, Item, Kind, Merge, MergeAction, Node, Returning,
    Step, Subscript, TargetColumn, Update,
};

use crate::accesses::AccessKind;

/// Columns of a relation, by attnum.
pub(crate) type Attnums = BTreeSet<i16>;

/// The uses of one relation.
#[derive(Default)]
pub(crate) struct TargetUses {
    /// The columns that the statement names in its expressions; `None` if it needs no SELECT.
    pub(crate) read: Option<Attnums>,
    /// Each kind of change, with the columns that it assigns.
    pub(crate) written: Vec<(AccessKind, Attnums)>,
    /// Whether the statement scans the relation's rows, as all but INSERT do.
    pub(crate) scans: bool,
}

impl TargetUses {
    pub(crate) fn of_insert(insert: &Insert) -> Self {
        let (mut uses, item) = (Self::default(), &*insert.target.item);
        uses.written.push((AccessKind::Insert, attnums(&insert.columns)));
        uses.returns(item, &insert.returning);
        let Some(conflict) = &insert.on_conflict else { return uses };
        if let Some(arbiter) = &conflict.arbiter {
            uses.read.get_or_insert_default();
            if let Arbiter::Inferred { elements, predicate } = arbiter {
                uses.reads(item, elements.iter().chain(predicate.as_deref()));
            }
        }
        if !conflict.assignments.is_empty() {
            uses.assigns(&[item, &*conflict.excluded], &conflict.assignments);
            uses.reads(item, &conflict.filter);
            uses.reads(&conflict.excluded, &conflict.filter);
        }
        uses
    }

    pub(crate) fn of_update(update: &Update) -> Self {
        let (mut uses, item) = (Self { scans: true, ..Self::default() }, &*update.target.item);
        uses.assigns(&[item], &update.assignments);
        uses.reads(item, &update.filter);
        uses.returns(item, &update.returning);
        uses
    }

    pub(crate) fn of_delete(delete: &Delete) -> Self {
        let (mut uses, item) = (Self { scans: true, ..Self::default() }, &*delete.target.item);
        uses.written.push((AccessKind::Delete, Attnums::new()));
        uses.reads(item, &delete.filter);
        uses.returns(item, &delete.returning);
        uses
    }

    pub(crate) fn of_merge(merge: &Merge) -> Self {
        let (mut uses, item) = (Self { scans: true, ..Self::default() }, &*merge.target.item);
        uses.reads(item, [&merge.on]);
        for clause in &merge.clauses {
            uses.reads(item, &clause.condition);
            match &clause.action {
                // Without this, a MERGE that does nothing would need no privilege.
                MergeAction::Nothing => _ = uses.read.get_or_insert_default(),
                MergeAction::Delete => uses.written.push((AccessKind::Delete, Attnums::new())),
                MergeAction::Update(assignments) => uses.assigns(&[item], assignments),
                MergeAction::Insert { columns, .. } => {
                    uses.written.push((AccessKind::Insert, attnums(columns)))
                }
            }
        }
        uses.returns(item, &merge.returning);
        uses
    }

    /// Those of a query that locks the rows of a view with so many columns.
    pub(crate) fn of_lock(columns: usize) -> Self {
        let read = Some((1..=i16::MAX).take(columns).collect());
        Self { read, written: vec![(AccessKind::Update, Attnums::new())], scans: true }
    }

    /// Whether the statement needs SELECT on the relation, so that its SELECT policies apply.
    pub(crate) fn selects(&self) -> bool {
        self.read.is_some()
    }

    fn assigns(&mut self, items: &[&Item], assignments: &[Assignment]) {
        let mut assigned = Attnums::new();
        for assignment in assignments {
            let (targets, value) = match assignment {
                Assignment::Column(target, value) => {
                    (std::slice::from_ref(target), Node::Expr(value))
                }
                Assignment::Row(targets, query) => (targets.as_slice(), Node::Query(query)),
            };
            assigned.extend(attnums(targets));
            let steps = targets.iter().flat_map(|target| &target.steps);
            let subscripts = steps.flat_map(|step| match step {
                Step::Subscripts(subscripts) => subscripts.as_slice(),
                Step::Field(_) => &[],
            });
            for node in subscripts.flat_map(Subscript::values).map(Node::Expr).chain([value]) {
                items.iter().for_each(|item| self.add_read(columns_named(item, node)));
            }
        }
        self.written.push((AccessKind::Update, assigned));
    }

    fn returns(&mut self, target: &Item, list: &Returning) {
        for item in list.versions.iter().flatten().map(|item| &**item).chain([target]) {
            self.reads(item, list.outputs.iter().map(|output| &output.value));
        }
    }

    fn reads<'t>(&mut self, item: &Item, values: impl IntoIterator<Item = &'t Expr>) {
        for value in values {
            self.add_read(columns_named(item, Node::Expr(value)));
        }
    }

    fn add_read(&mut self, columns: Attnums) {
        if !columns.is_empty() {
            self.read.get_or_insert_default().extend(columns);
        }
    }
}

/// The columns of an item that a tree names, also in its subqueries.
pub(crate) fn columns_named(item: &Item, tree: Node<'_>) -> Attnums {
    let mut named = Attnums::new();
    for part in tree.expressions() {
        match &part.kind {
            Kind::Column(column) if column.item == item.id => _ = named.insert(column.number),
            Kind::WholeRow(id) if *id == item.id => {
                named.extend(item.columns.iter().map(|column| column.number))
            }
            _ => {}
        }
    }
    named
}

fn attnums(targets: &[TargetColumn]) -> Attnums {
    targets.iter().map(|target| target.attnum).collect()
}
