//! The conditions and actions of rules, and the changes in the bodies of routines.

use std::rc::Rc;
use std::sync::Arc;

use binder::rules::rows_of;
use binder::schema::{AccessKind, RelationInfo};
use tree::keywords::MergeMatch;
use tree::{
    Arbiter, Assignment, Body, Expr, FromItem, Insert, InsertedRows, ItemId, Kind, MergeAction,
    MergeClause, OnConflict, Query, Returning, Select, Source, SourceKind, Step, Target,
    TargetColumn,
};
use types::text::quoting::quote_ident;

use crate::writer::{
    Level, Naming, Printer, QUERY_INDENT, Shown, clause, finished, listed, parenthesized,
};

const OWN_NAMES: Naming<'_> = Naming { names: &[], is_visible: true };

impl Printer<'_> {
    /// An action of a relation's rule. Its text begins with a space.
    pub fn rule_action(self, action: &Query, relation: &RelationInfo) -> String {
        finished(&self.query(
            action,
            OWN_NAMES,
            Level { taken: &self.name_rows(relation), ..Level::default() },
        ))
    }

    /// Its condition, which is stored as a query.
    pub fn rule_condition(self, query: &Query, relation: &RelationInfo) -> Option<String> {
        let level = Level { taken: &self.name_rows(relation), ..Level::default() };
        Some(finished(&self.text(query.as_select()?.filter.as_ref()?, level)))
    }

    fn name_rows(&self, relation: &RelationInfo) -> Vec<String> {
        let rows = rows_of(AccessKind::Update);
        rows.iter().for_each(|(id, name)| self.name_row(*id, name, relation));
        rows.iter().map(|(_, name)| (*name).to_owned()).collect()
    }

    fn name_row(&self, id: ItemId, name: &str, relation: &RelationInfo) {
        let (columns, numbers) =
            relation.columns.iter().map(|it| (quote_ident(&it.name), it.attnum)).unzip();
        let shown = Shown { name: name.to_owned(), columns, numbers, ..Shown::default() };
        self.items.borrow_mut().insert(id, Rc::new(shown));
    }

    /// The body of a change.
    pub(crate) fn change(&self, query: &Query, around: Level<'_>) -> Option<String> {
        let (Target { relation, item }, list) = query.target().zip(query.returning())?;
        let info = &self.catalog.relation_of(relation.oid)?;
        let (others, filter) = match &query.body {
            Body::Update(it) => (&*it.from, it.filter.as_ref()),
            Body::Delete(it) => (&*it.using, it.filter.as_ref()),
            Body::Merge(it) => (&*it.source, None),
            _ => (&[][..], None),
        };
        let first = Source {
            kind: SourceKind::Relation(*relation, None),
            item: Arc::clone(item),
            is_lateral: false,
        };
        let own = [FromItem { first, joins: Vec::new() }];
        let level = Level {
            taken: &self.name_items(others, &self.name_items(&own, around.taken)),
            ..around
        };
        list.versions.iter().flatten().for_each(|it| self.name_row(it.id, &it.name, info));
        let (target, from) = (self.joins(&own[0], level), |words| {
            self.own_line(words, [self.sources(others, level)], level)
        });
        let text = match &query.body {
            Body::Insert(insert) => self.insert(insert, info, level),
            Body::Update(it) => format!(
                " UPDATE {target} SET {}{}",
                self.assignments(&it.assignments, info, level),
                from("   FROM ")
            ),
            Body::Delete(_) => format!(" DELETE FROM {target}{}", from("   USING ")),
            Body::Merge(it) => {
                let on = self.own_line("   ON ", [self.text(&it.on, level)], level);
                let mut text = format!(" MERGE INTO {target}{}{on}", from("   USING "));
                text.extend(it.clauses.iter().map(|when| self.merge_clause(when, info, level)));
                text
            }
            _ => return None,
        };
        Some(text + &self.filter(filter, level) + &self.returning(list, level))
    }

    fn merge_clause(&self, when: &MergeClause, info: &RelationInfo, level: Level<'_>) -> String {
        let rows = match when.when {
            MergeMatch::Matched => "MATCHED",
            MergeMatch::NotMatched => "NOT MATCHED",
            MergeMatch::NotMatchedBySource => "NOT MATCHED BY SOURCE",
        };
        let action = match &when.action {
            MergeAction::Nothing => "DO NOTHING".to_owned(),
            MergeAction::Delete => "DELETE".to_owned(),
            MergeAction::Update(all) => {
                format!("UPDATE SET {}", self.assignments(all, info, level))
            }
            MergeAction::Insert { values, .. } if values.is_empty() => {
                "INSERT DEFAULT VALUES".to_owned()
            }
            MergeAction::Insert { columns, overriding, values } => format!(
                "INSERT ({}){} VALUES ({})",
                self.assigned(columns, info, level),
                clause(" ", overriding.map(|it| it.to_string())),
                self.list(values, level)
            ),
        };
        let condition = clause(" AND ", when.condition.iter().map(|it| self.text(it, level)));
        self.own_line("   WHEN ", [format!("{rows}{condition} THEN {action}")], level)
    }

    fn filter(&self, condition: Option<&Expr>, level: Level<'_>) -> String {
        self.own_line("  WHERE ", condition.map(|it| self.text(it, level)), level)
    }

    fn insert(&self, insert: &Insert, info: &RelationInfo, level: Level<'_>) -> String {
        let (name, alias) =
            (self.relation_name(&info.schema, &info.name), &self.shown(insert.target.item.id).name);
        let mut text = format!(
            " INSERT INTO {name}{}",
            clause(" AS ", (*alias != info.name).then(|| quote_ident(alias)))
        );
        if !insert.columns.is_empty() {
            text += &format!(" ({})", self.assigned(&insert.columns, info, level));
        }
        text += &clause(" ", insert.overriding.map(|it| it.to_string()));
        let values = |rows: &[Vec<Expr>]| match insert.columns.is_empty() {
            true => " DEFAULT VALUES".to_owned(),
            false => self.own_line(
                "  VALUES ",
                rows.iter().map(|row| format!("({})", self.list(row, level))),
                level,
            ),
        };
        text += &match &insert.rows {
            InsertedRows::Values(rows) => values(rows),
            InsertedRows::Query(query) if let Some(row) = only_row(query) => values(&[row]),
            InsertedRows::Query(query) => format!(
                " {}",
                self.query(
                    query,
                    Naming { is_visible: false, ..OWN_NAMES },
                    level.indented(QUERY_INDENT)
                )
            ),
        };
        text.extend(
            insert.on_conflict.iter().map(|it| self.on_conflict(it, (&insert.target, info), level)),
        );
        text
    }

    fn on_conflict(
        &self,
        conflict: &OnConflict,
        (target, info): (&Target, &RelationInfo),
        level: Level<'_>,
    ) -> String {
        self.name_row(conflict.excluded.id, "excluded", info);
        let bare = Level { bare: Some(target.item.id), ..level };
        let element =
            |it: &Expr| parenthesized(!matches!(it.kind, Kind::Column(_)), self.text(it, bare));
        let arbiter = match &conflict.arbiter {
            None => String::new(),
            Some(Arbiter::Constraint(name)) => format!(" ON CONSTRAINT {}", quote_ident(name)),
            Some(Arbiter::Inferred { elements, predicate }) => format!(
                "({}){}",
                listed(elements.iter().map(element)),
                self.filter(predicate.as_deref(), bare)
            ),
        };
        let action = match &*conflict.assignments {
            [] => "NOTHING".to_owned(),
            all => format!("UPDATE SET {}", self.assignments(all, info, level)),
        };
        format!(" ON CONFLICT{arbiter} DO {action}{}", self.filter(conflict.filter.as_ref(), level))
    }

    fn assignments(&self, all: &[Assignment], info: &RelationInfo, level: Level<'_>) -> String {
        listed(all.iter().map(|assignment| match assignment {
            Assignment::Column(column, value) => format!(
                "{} = {}",
                self.assigned(std::slice::from_ref(column), info, level),
                self.text(value, level)
            ),
            Assignment::Row(columns, query) => format!(
                "({}) = {}",
                self.assigned(columns, info, level),
                self.subquery(query, level)
            ),
        }))
    }

    fn assigned(&self, targets: &[TargetColumn], info: &RelationInfo, level: Level<'_>) -> String {
        listed(targets.iter().filter_map(|target| {
            let column = info.columns.iter().find(|it| it.attnum == target.attnum)?;
            let (mut text, mut ty) = (quote_ident(&column.name), column.ty);
            for step in &target.steps {
                match step {
                    Step::Subscripts(all) => {
                        (text, ty) = (text + &self.brackets(all, level), ty.element())
                    }
                    Step::Field(at) => {
                        let field = ty.row_definition()?.attributes.get(*at)?;
                        (text, ty) = (format!("{text}.{}", quote_ident(&field.name)), field.ty);
                    }
                }
            }
            Some(text)
        }))
    }

    fn returning(&self, list: &Returning, level: Level<'_>) -> String {
        let alias = |(row, usual): (&Option<Arc<tree::Item>>, &str)| {
            let row = row.as_ref().filter(|row| row.name != usual)?;
            Some(format!("{} AS {}", usual.to_uppercase(), quote_ident(&row.name)))
        };
        let aliases = listed(list.versions.iter().zip(["old", "new"]).filter_map(alias));
        let words = if aliases.is_empty() {
            "  RETURNING".to_owned()
        } else {
            format!("  RETURNING WITH ({aliases})")
        };
        self.own_line(&words, [self.outputs(&list.outputs, OWN_NAMES, level)], level)
    }
}

/// The values of a query that reads nothing but the changed rows, as which VALUES is bound.
fn only_row(query: &Query) -> Option<Vec<Expr>> {
    let select = query.as_select().filter(|_| query.is_bare())?;
    let [FromItem { first: Source { kind: SourceKind::ChangedRows, .. }, .. }] = &*select.from
    else {
        return None;
    };
    let row: Vec<Expr> = select.outputs.iter().map(|it| it.value.clone()).collect();
    let has_clauses =
        Select { outputs: Vec::new(), from: Vec::new(), ..select.clone() } != Select::default();
    let has_aggregate =
        row.iter().flat_map(Expr::parts).any(|it| matches!(it.kind, Kind::Aggregate(_)));
    (!has_clauses && !has_aggregate).then_some(row)
}
