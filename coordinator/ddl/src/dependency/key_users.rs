//! The statements in views, rules and function bodies that rely on a key which is gone: by
//! ON CONFLICT ON CONSTRAINT, or by selecting other columns under a GROUP BY of the primary key.

use catalog::objects::{Table, ViewQuery};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use schema::schema_view::{SchemaView, query_info};
use tree::stored::encode_query;
use tree::{Arbiter, Body, Changer, Expr, ItemId, Kind, Node, Query};

use crate::definition::table_builder::sorted;
use crate::dependency::remaining_callers::{LostObject, tree_of};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::describe_relation;

/// Drops the users of the keys that the table `old` no longer has. ON CONFLICT keeps only the name
/// of its key, so a rename fails with 0A000.
pub(super) async fn follow(
    session: &mut SessionState,
    old: &Table,
    cascade: bool,
) -> Result<(), Report> {
    let Some(new) = session.state().table(old.oid) else { return Ok(()) };
    for key in &old.uniques {
        // A rewrite may give a key another oid.
        let equal = || {
            new.uniques
                .iter()
                .filter(|it| it.oid == key.oid || sorted(&it.columns) == sorted(&key.columns))
        };
        let lost_name = equal().all(|it| it.name != key.name);
        let lost_primary = key.is_primary && equal().all(|it| !it.is_primary);
        if !lost_name && !lost_primary {
            continue;
        }
        let (context, view) = (DdlContext::of(session), session.view());
        let is_used_by = &|stored: &Stored| {
            tree_of(stored, &context).is_some_and(|tree| {
                lost_name && names_key(&tree, old.oid, &key.name)
                    || lost_primary && groups_by_key(tree, old.oid, &view, &context)
            })
        };
        let name = format!("constraint {} on {}", key.name, describe_relation(&context, old.oid));
        let lost = LostObject { name, oid: Some(old.oid), is_used_by };
        let is_renamed = new.uniques.iter().any(|it| it.oid == key.oid);
        lost.drop_users(session, &context, cascade && !is_renamed).await.map_err(|error| {
            match is_renamed {
                true => Report::unsupported("renaming a key that a rule or a function body names"),
                false => error,
            }
        })?;
    }
    Ok(())
}

fn names_key(tree: &Expr, table: Oid, name: &str) -> bool {
    Node::Expr(tree).queries().any(|query| {
        let Body::Insert(insert) = &query.body else { return false };
        let arbiter = insert.on_conflict.as_ref().and_then(|it| it.arbiter.as_ref());
        insert.target.relation.oid == table
            && matches!(arbiter, Some(Arbiter::Constraint(named)) if named == name)
    })
}

/// Whether one of the outermost reading queries of a definition needs the primary key of a table.
fn groups_by_key(mut tree: Expr, table: Oid, view: &SchemaView, context: &DdlContext) -> bool {
    NullInputs.expr(&mut tree);
    let only_reads = |query: &Query| Node::Query(query).queries().all(|it| it.target().is_none());
    let enters = |node: Node<'_>| !matches!(node, Node::Query(query) if only_reads(query));
    Node::Expr(&tree).walk(enters).any(|node| {
        let Node::Query(query) = node else { return false };
        only_reads(query)
            && encode_query(query.clone()).is_ok_and(|definition| {
                let info = query_info(&ViewQuery { definition, uses: Vec::new() });
                compiler::needs_primary_key(&info, table, view, &context.settings)
            })
    })
}

/// Replaces the arguments of a routine and the rows of a rule, so that a query compiles alone.
struct NullInputs;

impl Changer for NullInputs {
    fn expr(&mut self, expr: &mut Expr) {
        let is_input = match expr.kind {
            Kind::Argument(_) => true,
            Kind::Column(column) => [ItemId::OLD, ItemId::NEW].contains(&column.item),
            _ => false,
        };
        if is_input {
            *expr = Expr::constant(Datum::Null, expr.ty);
        }
        expr.change_parts(self);
    }
}
