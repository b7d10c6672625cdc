//! Queries: each clause on a line of its own, the columns below each other.

use std::rc::Rc;

use common::datum::Datum;
use common::tasks::stack;
use common::types::Scalar;
use common::version::PostgresVersion;
use tree::keywords::LockPolicy;
use tree::{
    Body, Cte, Cycle, Expr, FromItem, GroupItem, Item, Kind, Output, Query, Search, Select,
    SetOperation, Source, SourceKind, Window, With,
};
use types::text::quoting::quote_ident;

use crate::calls::direction_of;
use crate::from_items::named_sources;
use crate::names::quoted;
use crate::writer::{
    Form, LINE, Level, Naming, Printer, QUERY_INDENT, Shown, Written, clause, listed, only_if,
    parenthesized,
};

impl Printer<'_> {
    /// A query. Its text begins with a space.
    pub(crate) fn query(&self, query: &Query, naming: Naming<'_>, around: Level<'_>) -> String {
        let select = query.as_select();
        let from = select.map_or(&[][..], |select| &select.from);
        let own = query.with.iter().flat_map(|with| &with.queries).map(|cte| &*cte.item);
        let (taken, ctes): (_, Vec<_>) =
            (self.name_items(from, around.taken), around.ctes.iter().copied().chain(own).collect());
        // So PostgreSQL 18 writes the outermost query over one table.
        let is_bare =
            self.settings.version == PostgresVersion::V18 && around.indent == 0 && taken.len() == 1;
        let bare = from.first().filter(|_| is_bare).map(|only| only.first.item.id);
        let level = Level { indent: around.indent, taken: &taken, ctes: &ctes, select, bare };
        let mut text = query.with.as_ref().map(|with| self.with(with, level)).unwrap_or_default();
        text += &match &query.body {
            Body::Select(select) => self.select(select, naming, level),
            Body::Values(item, rows) => self.values(item, rows, level),
            Body::SetOperations { first, others, .. } => {
                self.set_operations(first, others, naming, level)
            }
            Body::Insert(_) | Body::Update(_) | Body::Delete(_) | Body::Merge(_) => {
                self.change(query, level).unwrap_or_default()
            }
        };
        let order = query
            .order_by
            .iter()
            .map(|it| self.query_key(&it.value, naming, level) + &direction_of(it));
        text += &self.own_line("  ORDER BY ", order, level);
        text + &self.limits(query, level) + &self.locks(query, from, level)
    }

    /// A [`clause`] on a line of its own.
    pub(crate) fn own_line(
        &self,
        words: &str,
        parts: impl IntoIterator<Item = String>,
        level: Level<'_>,
    ) -> String {
        clause(&(self.line(level.indent) + words), parts)
    }

    fn with(&self, with: &With, level: Level<'_>) -> String {
        let inner = level.indented(QUERY_INDENT);
        let cte = |cte: &Cte| {
            let named = &cte.item.columns[..cte.item.aliases.unwrap_or(0)];
            let columns = parenthesized(
                !named.is_empty(),
                listed(named.iter().map(|it| quote_ident(&it.name))),
            );
            let materialized = cte
                .is_materialized
                .map_or("", |is| if is { "MATERIALIZED " } else { "NOT MATERIALIZED " });
            let body = self.query(&cte.query, Naming { names: &[], is_visible: true }, inner);
            let (name, line, clauses) =
                (quote_ident(&cte.item.name), self.line(inner.indent), self.search_and_cycle(cte));
            format!("{name}{columns} AS {materialized}({line}{body}{line}){clauses}")
        };
        format!(
            " WITH {}{}{}",
            only_if(with.is_recursive, "RECURSIVE "),
            listed(with.queries.iter().map(cte)),
            self.line(level.indent)
        )
    }

    fn search_and_cycle(&self, cte: &Cte) -> String {
        let (name, count) =
            (|at: usize| quote_ident(&cte.item.columns[at].name), cte.item.columns.len());
        let (names, mut text) =
            (|all: &[usize]| listed(all.iter().copied().map(name)), String::new());
        if let Some(Search { is_depth_first, columns }) = &cte.search {
            let (order, sequence) = (
                if *is_depth_first { "DEPTH" } else { "BREADTH" },
                name(count - cte.added_columns()),
            );
            text += &format!(" SEARCH {order} FIRST BY {} SET {sequence}", names(columns));
        }
        if let Some(Cycle { columns, found, otherwise }) = cte.cycle.as_deref() {
            let marks = format!(" TO {} DEFAULT {}", self.mark(found), self.mark(otherwise));
            let marks = only_if(marks != " TO true DEFAULT false", &marks);
            text += &format!(
                " CYCLE {} SET {}{marks} USING {}",
                names(columns),
                name(count - 2),
                name(count - 1)
            );
        }
        text
    }

    /// A value of CYCLE's mark. The grammar takes constants there, and no casts.
    fn mark(&self, value: &Expr) -> String {
        let constant = value.parts().last().unwrap_or(value);
        match (constant.as_constant().unwrap_or(&Datum::Null), value.as_written().ty) {
            (Datum::Null, _) => "NULL".to_owned(),
            (plain @ (Datum::Bool(_) | Datum::Int4(0..)), ty) => self.constant(plain, ty).text,
            (Datum::Text(text), ty) if ty == Scalar::Text.into() => quoted(text),
            (other, ty) => format!(
                "{} {}",
                self.type_name(ty),
                quoted(&self.constant_text(other, constant.ty))
            ),
        }
    }

    /// What stands left of another kind of operation is set in, and so is a chain on the right.
    fn set_operations(
        &self,
        first: &Query,
        others: &[SetOperation],
        naming: Naming<'_>,
        level: Level<'_>,
    ) -> String {
        let kind = |it: &SetOperation| (it.operator, it.all);
        let last_kind = |side: &Query| match &side.body {
            Body::SetOperations { others, .. } if side.is_bare() => others.last().map(kind),
            _ => None,
        };
        let side = |side: &Query, naming, level| {
            parenthesized(!side.is_bare(), self.query(side, naming, level))
        };
        let Some(run) = others.chunk_by(|one, next| kind(one) == kind(next)).next_back() else {
            return side(first, naming, level);
        };
        let (before, inner, line) = (
            &others[..others.len() - run.len()],
            level.indented(QUERY_INDENT),
            self.line(level.indent),
        );
        let set_in = |text: String| format!("({}{text}{line})", self.line(inner.indent));
        let mut text = match !before.is_empty()
            || last_kind(first).is_some_and(|own| own != kind(&run[0]))
        {
            true => {
                set_in(stack::guarded(|| self.set_operations(first, before, naming, inner))) + " "
            }
            false => side(first, naming, level) + &line,
        };
        let hidden = Naming { is_visible: false, ..naming };
        for (at, SetOperation { operator, all, right }) in run.iter().enumerate() {
            text.extend([only_if(at > 0, &line), operator.keyword(), only_if(*all, " ALL")]);
            match last_kind(right) {
                Some(_) => text.extend([" ", &set_in(side(right, hidden, inner))]),
                None => text.extend([&*line, &side(right, hidden, level)]),
            }
        }
        text
    }

    fn values(&self, item: &Item, rows: &[Vec<Expr>], level: Level<'_>) -> String {
        let shown = Shown::of(item, item.name.clone(), item.columns.iter().map(|it| &it.name));
        self.items.borrow_mut().insert(item.id, Rc::new(shown));
        let row = |row: &Vec<Expr>| {
            format!("({})", row.iter().map(|it| self.text(it, level)).collect::<Vec<_>>().join(","))
        };
        clause(" VALUES ", rows.iter().map(row))
    }

    fn select(&self, select: &Select, naming: Naming<'_>, level: Level<'_>) -> String {
        let mut text = " SELECT".to_owned();
        if let Some(on) = &select.distinct {
            let keys = clause(" ON (", on.iter().map(|key| self.query_key(key, naming, level)));
            text.extend([" DISTINCT", &keys, only_if(!on.is_empty(), ")")]);
        }
        text += &self.outputs(&select.outputs, naming, level);
        let group_by =
            if select.has_distinct_groups { "  GROUP BY DISTINCT " } else { "  GROUP BY " };
        let window = |(name, it): &(String, Window)| {
            format!("{} AS {}", quote_ident(name), self.window(it, level))
        };
        text.extend([
            self.own_line("   FROM ", [self.sources(&select.from, level)], level),
            self.own_line("  WHERE ", select.filter.iter().map(|it| self.text(it, level)), level),
            self.own_line(group_by, select.group_by.iter().map(|it| self.group(it, level)), level),
            self.own_line(" HAVING ", select.having.iter().map(|it| self.text(it, level)), level),
            self.own_line("  WINDOW ", select.windows.iter().map(window), level),
        ]);
        text
    }

    /// A select list, after a space.
    pub(crate) fn outputs(
        &self,
        outputs: &[Output],
        naming: Naming<'_>,
        level: Level<'_>,
    ) -> String {
        let mut text = String::new();
        let next = format!(",{}", self.line(level.indent + 4));
        for (at, output) in outputs.iter().enumerate() {
            let column = self.output(
                &output.value,
                naming.names.get(at).unwrap_or(&output.name),
                naming.is_visible,
                level,
            );
            text.extend([
                if at == 0 {
                    " "
                } else if column.starts_with(LINE) {
                    ","
                } else {
                    &next
                },
                &column,
            ]);
        }
        text
    }

    /// A FROM list. The rows of a rule are not written.
    pub(crate) fn sources(&self, from: &[FromItem], level: Level<'_>) -> String {
        let written = from.iter().filter(|item| item.first.kind != SourceKind::ChangedRows);
        let items: Vec<_> =
            written.map(|item| self.joins(item, Level { bare: None, ..level })).collect();
        items.join(&format!(",{}", self.line(level.indent + 4)))
    }

    /// A column, with its name unless it has that by itself.
    fn output(&self, value: &Expr, name: &str, is_visible: bool, level: Level<'_>) -> String {
        let (text, shown) = (self.text(value, level), quote_ident(name));
        let has_it = match value.kind {
            Kind::Column(it) => self.shown(it.item).column(it.number) == shown,
            _ => !is_visible && name == "?column?",
        };
        if has_it { text } else { format!("{text} AS {shown}") }
    }

    /// A key of ORDER BY or DISTINCT ON, where a bare name would mean an output column.
    fn query_key(&self, value: &Expr, naming: Naming<'_>, level: Level<'_>) -> String {
        let key = self.key(value, level);
        let mut outputs = level.select.into_iter().flat_map(|select| &select.outputs).enumerate();
        let is_hidden = outputs.any(|(at, it)| {
            quote_ident(naming.names.get(at).unwrap_or(&it.name)) == key
                && self.text(&it.value, level) != key
        });
        if !is_hidden {
            return key;
        }
        let qualified = self.key(value, Level { bare: None, ..level });
        match value.kind {
            // A merged column of a full join has no table.
            Kind::Output(at) if qualified == key => (at + 1).to_string(),
            _ => qualified,
        }
    }

    fn group(&self, item: &GroupItem, level: Level<'_>) -> String {
        let keys = |keys: &[Expr], is_enclosed| {
            parenthesized(is_enclosed, listed(keys.iter().map(|it| self.key(it, level))))
        };
        let lists =
            |lists: &[Vec<Expr>]| listed(lists.iter().map(|list| keys(list, list.len() != 1)));
        let set = |set: &GroupItem| {
            if let GroupItem::Keys(list) = set { keys(list, true) } else { self.group(set, level) }
        };
        match item {
            GroupItem::Keys(list) => keys(list, list.is_empty()),
            GroupItem::Rollup(all) => format!("ROLLUP({})", lists(all)),
            GroupItem::Cube(all) => format!("CUBE({})", lists(all)),
            GroupItem::Sets(sets) => format!("GROUPING SETS ({})", listed(sets.iter().map(set))),
        }
    }

    fn limits(&self, query: &Query, level: Level<'_>) -> String {
        let count = |value: &Expr| {
            let Written { text, form } = self.expression(value, level);
            parenthesized(self.pretty && form == Form::Subquery, text)
        };
        let limit = query.limit.as_deref().map(|limit| match query.with_ties {
            true => format!("FETCH FIRST ({}) ROWS WITH TIES", count(limit)),
            false if limit.is_null() => "LIMIT ALL".to_owned(),
            false => format!("LIMIT {}", count(limit)),
        });
        self.own_line(" OFFSET ", query.offset.as_deref().map(count), level)
            + &self.own_line(" ", limit, level)
    }

    /// FOR UPDATE and its relatives, each with its tables.
    fn locks(&self, query: &Query, from: &[FromItem], level: Level<'_>) -> String {
        let (sources, line, mut text) =
            (named_sources(from), self.line(level.indent), String::new());
        // OF cannot name functions, joins and WITH queries.
        let is_table =
            |it: &&Source| matches!(it.kind, SourceKind::Relation(..)) && it.item.aliases.is_none();
        for lock in &query.locks {
            let policy = match lock.policy {
                LockPolicy::NoWait => " NOWAIT",
                LockPolicy::SkipLocked => " SKIP LOCKED",
                LockPolicy::Wait => "",
            };
            let mut write =
                |of: &str| text.extend([&line, " FOR ", lock.strength.clause(), of, policy]);
            if lock.tables.is_empty() && (sources.is_empty() || !sources.iter().all(is_table)) {
                write("");
                continue;
            }
            for id in sources.iter().map(|source| source.item.id).filter(|id| lock.covers(*id)) {
                write(&format!(" OF {}", quote_ident(&self.shown(id).name)));
            }
        }
        text
    }
}
