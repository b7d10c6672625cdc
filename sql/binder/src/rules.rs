//! The conditions and actions of rules. Each is bound as a statement with the changed rows in its
//! FROM list, as `old` and `new`.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::definitions::Stored;
use common::ids::Oid;
use syntax::ast::visit::changing::{Node as _, Visitor, walk_query, walk_source};
use syntax::ast::{self, Alias, Ident, ObjectName};
use syntax::parse::parse_stored_query;
use tree::stored::Decoded;
use tree::{ItemId, Query};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::relations::relation_item;
use crate::schema::{AccessKind, CatalogView, RelationInfo, ViewUse};
use crate::scope::{Entry, Scope};

/// What the FROM list of an action calls the changed rows. No client can write this name.
const ROWS: &str = "\u{1}rule rows";
/// The same in a condition, where a column needs no `old` or `new` before it.
const OPEN_ROWS: &str = "\u{1}open rule rows";

/// A condition, written as `SELECT WHERE …`, or an action.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RulePart {
    Condition,
    Action,
}

/// The rows that a change has, with their names.
pub fn rows_of(change: AccessKind) -> &'static [(ItemId, &'static str)] {
    const BOTH: &[(ItemId, &str)] = &[(ItemId::OLD, "old"), (ItemId::NEW, "new")];
    match change {
        AccessKind::Insert => &BOTH[1..],
        AccessKind::Update => BOTH,
        AccessKind::Delete | AccessKind::Select => &BOTH[..1],
    }
}

impl<'a> Binder<'a> {
    /// A stored action or condition of a rule for a change of a relation.
    pub fn stored_action(
        self,
        (stored, uses): (&Stored, &'a [ViewUse]),
        relation: &Arc<RelationInfo>,
        change: AccessKind,
    ) -> Result<Decoded<Query>> {
        self.stored_query(stored, |binder, text| {
            let mut action = parse_stored_query(text)?;
            let _ = action.accept(&mut OldNames { uses, view: binder.catalog });
            binder.in_definition(uses).rule_part(action, RulePart::Action, relation, change)
        })
    }

    /// Binds a part of a rule for a change of a relation.
    pub fn rule_part(
        mut self,
        query: ast::Query,
        part: RulePart,
        relation: &Arc<RelationInfo>,
        change: AccessKind,
    ) -> Result<Query> {
        self.rule = Some((Arc::clone(relation), change));
        self.statement(&with_rows(query, if part == RulePart::Action { ROWS } else { OPEN_ROWS })?)
    }

    /// The changed rows, if a name in the FROM list of an action stands for them.
    pub(crate) fn changed_rows(&self, name: &ObjectName) -> Option<Scope> {
        let (info, change) =
            self.rule.as_ref().filter(|_| [ROWS, OPEN_ROWS].contains(&name.last()))?;
        let row = |(id, name): &(ItemId, &str)| Entry {
            relation: Some(Arc::clone(info)),
            ..Entry::new(relation_item(*id, name, info))
        };
        let entries: Vec<Entry> = rows_of(*change).iter().map(row).collect();
        let open = entries.iter().filter(|_| name.last() == OPEN_ROWS);
        Some(Scope { star: open.flat_map(Entry::star).collect(), entries })
    }
}

/// Gives each relation of a text that was renamed its old name as an alias.
struct OldNames<'a> {
    uses: &'a [ViewUse],
    view: &'a dyn CatalogView,
}

impl OldNames<'_> {
    fn of(&self, name: &ObjectName) -> Option<Ident> {
        let oid = Oid::of_reference(name.last())?;
        let used = self.uses.iter().find(|used| used.relation == oid)?;
        (self.view.relation_by_oid(oid)?.1 != used.name).then(|| Ident::new(&used.name))
    }
}

impl Visitor for OldNames<'_> {
    type Break = ();

    fn query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        if let Some(target) = query.target_mut().filter(|target| target.alias.is_none()) {
            target.alias = self.of(&target.relation.name);
        }
        walk_query(self, query)
    }

    fn source(&mut self, source: &mut ast::Source) -> ControlFlow<()> {
        if let (Some(name), None) = (source.relation(), &source.alias) {
            source.alias = self.of(name).map(|name| Alias { name, columns: Vec::new() });
        }
        walk_source(self, source)
    }
}

/// An action with the changed rows in its FROM list.
fn with_rows(mut action: ast::Query, name: &str) -> Result<ast::Query> {
    let rows = ast::FromItem::from(ast::Source::table(ObjectName::new([name])));
    match &mut action.body {
        ast::Body::Select(select) => select.from.insert(0, rows),
        ast::Body::Update(update) => update.from.insert(0, rows),
        ast::Body::Delete(delete) => delete.using.insert(0, rows),
        ast::Body::Insert(insert) => {
            let mut source =
                insert.source.take().map_or_else(|| ast::Select::default().into(), |it| *it);
            if let ast::Body::Values(values) = &source.body
                && let [row] = values.as_slice()
            {
                let mut is_given = row.iter().map(|value| value.kind != ast::Kind::Default);
                insert.columns.retain(|_| is_given.next().unwrap_or(true));
                let given = row.iter().filter(|value| value.kind != ast::Kind::Default).cloned();
                source.body = ast::Body::Select(Box::new(ast::Select::of(given)));
            }
            insert.source = Some(Box::new(with_rows(source, name)?));
        }
        ast::Body::Values(_) => {
            return Err(BindError::unsupported("a rule whose action has several rows of VALUES"));
        }
        ast::Body::SetOperation { .. } | ast::Body::Merge(_) => {
            return Err(BindError::unsupported("a rule whose action is a set operation"));
        }
    }
    Ok(action)
}
