//! The definitions that depend on the type of a field of a composite type or of a table's row.
//!
//! A definition keeps the values of a row constant without their types. After a change of the type
//! it would read the old bytes as the new type, as PostgreSQL does, so the change is refused.
//! So it is where a definition selects the field: stored rows and entries would not follow.

use catalog::definitions::Defined;
use common::composites::{RowDefinition, decode_record};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use tree::stored::decode;
use tree::{Expr, Kind, Node, SourceKind};

use crate::dependency::remaining_callers::tree_of;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{
    describe_policy, describe_relation, describe_rule, routine_signature,
};

/// A field that is about to get another type.
pub(crate) struct Retyped<'a> {
    /// The row types in which it changes.
    pub(crate) rows: &'a [Oid],
    pub(crate) field: &'a str,
    pub(crate) to: SqlType,
}

impl Retyped<'_> {
    /// 0A000 if a definition selects the field, or has a constant that would be misread afterwards.
    pub(crate) fn refuse_users(&self, context: &DdlContext) -> Result<(), Report> {
        if let Some(user) = first_user(context, &|stored| self.is_selected_by(stored, context)) {
            let message =
                format!("cannot alter type of column \"{}\" because {user} uses it", self.field);
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Drop the definition, and create it again afterwards."));
        }
        let spoils = &|stored: &Stored| self.spoils_definition(stored, context);
        let Some(user) = first_user(context, spoils) else { return Ok(()) };
        let message = format!(
            "cannot alter type of column \"{}\" because {user} has a row constant with a value \
             for it",
            self.field
        );
        Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("Drop the definition with the constant, and create it again afterwards."))
    }

    fn is_selected_by(&self, stored: &Stored, context: &DdlContext) -> bool {
        let is_it = |row: &RowDefinition, at: usize| {
            let field = row.attributes.get(at).filter(|_| self.rows.contains(&row.oid));
            field.is_some_and(|it| it.name == self.field && it.ty != self.to)
        };
        tree_of(stored, context).is_some_and(|tree| selects_field(&tree, is_it))
    }

    fn spoils_definition(&self, stored: &Stored, context: &DdlContext) -> bool {
        // The constants of a text are parsed each time.
        let Stored::Tree(definition) = stored else { return false };
        !definition.named.is_empty()
            && decode(definition, &context.settings.types).is_ok_and(|decoded| {
                Node::Expr(&decoded.tree)
                    .expressions()
                    .any(|part| part.as_constant().is_some_and(|it| self.spoils(it, part.ty)))
            })
    }

    /// Whether a value has the field in it, at any depth, in a form that the new type has not.
    fn spoils(&self, value: &Datum, ty: SqlType) -> bool {
        match (value, ty.scalar) {
            (Datum::Null, _) => false,
            (Datum::Array(all), _) if ty.is_array => {
                all.iter().any(|it| self.spoils(it, ty.element()))
            }
            (Datum::Bytea(bytes), Scalar::Row(row)) => {
                let (row, values) = (row.definition(), decode_record(bytes).unwrap_or_default());
                row.attributes.iter().zip(&values).any(|(field, (_, value))| {
                    !value.is_null()
                        && (self.changes(row.oid, &field.name, field.ty)
                            || self.spoils(value, field.ty))
                })
            }
            (_, Scalar::Range(kind) | Scalar::Multirange(kind)) => self.is_in(kind.element()),
            _ => false,
        }
    }

    /// Whether the values of a type can have the field in them.
    fn is_in(&self, ty: SqlType) -> bool {
        match ty.scalar {
            Scalar::Row(row) => row.definition().visible().any(|(_, field)| {
                self.changes(row.definition().oid, &field.name, field.ty) || self.is_in(field.ty)
            }),
            Scalar::Array(of) => self.is_in(of.definition().base),
            Scalar::Range(kind) | Scalar::Multirange(kind) => self.is_in(kind.element()),
            _ => false,
        }
    }

    /// Whether this is the field, and its values are none of the new type.
    fn changes(&self, row: Oid, field: &str, from: SqlType) -> bool {
        field == self.field && self.rows.contains(&row) && !has_same_form(from, self.to)
    }
}

/// An object with a definition that `uses` accepts, as messages name it.
fn first_user(context: &DdlContext, uses: &dyn Fn(&Stored) -> bool) -> Option<String> {
    let state = &context.state;
    if let Some(table) = state.tables().find(|it| it.definitions().any(uses)) {
        return Some(describe_relation(context, table.oid));
    }
    if let Some(view) = state.views().find(|it| it.definitions().any(uses)) {
        return Some(describe_relation(context, view.oid));
    }
    if let Some(index) = state.indexes().find(|it| it.definitions().any(uses)) {
        return Some(format!("index {}", index.name));
    }
    if let Some(ty) = state.all_user_types().find(|it| it.definitions().any(uses)) {
        return Some(format!("type {}", ty.value_type().plain_name()));
    }
    if let Some(policy) = state.policies().find(|it| it.definitions().any(uses)) {
        return Some(describe_policy(context, policy));
    }
    if let Some(rule) = state.rules().find(|it| it.definitions().any(uses)) {
        return Some(describe_rule(context, rule));
    }
    let routine = state.routines().find(|it| it.definitions().chain(&it.resolved).any(uses));
    routine.map(|it| format!("function {}", routine_signature(it)))
}

/// Whether a tree selects a field that `is_it` accepts, by its row type and position: from a value,
/// or as a column of a function in FROM.
pub(super) fn selects_field(tree: &Expr, is_it: impl Fn(&RowDefinition, usize) -> bool) -> bool {
    let is_field = |row: SqlType, at| row.row_definition().is_some_and(|row| is_it(row, at));
    let mut columns = Vec::new();
    for source in Node::Expr(tree).sources() {
        let SourceKind::Functions { calls, .. } = &source.kind else { continue };
        for row in calls.iter().flat_map(|call| &call.rows) {
            let fields = (row.first..).zip(&row.fields).filter(|(_, at)| is_field(row.ty, **at));
            columns.extend(fields.map(|(column, _)| source.item.reference(column)));
        }
    }
    Node::Expr(tree).expressions().any(|part| match &part.kind {
        Kind::Field(row, at) => is_field(row.ty, *at),
        Kind::Column(column) => columns.contains(column),
        _ => false,
    })
}

/// Whether the stored values of one type mean the same as values of another.
fn has_same_form(from: SqlType, to: SqlType) -> bool {
    from.is_array == to.is_array
        && match (from.scalar, to.scalar) {
            (Scalar::Cidr, Scalar::Inet)
            | (Scalar::Bit, Scalar::Varbit)
            | (Scalar::Varbit, Scalar::Bit)
            | (Scalar::Int4, Scalar::Oid)
            | (Scalar::Jsonb, Scalar::Json) => true,
            (Scalar::Json | Scalar::Jsonb, new) if new.category() == 'S' => true,
            (old, new) => old == new || old.category() == 'S' && new.category() == 'S',
        }
}
