//! FROM: the names of its items, each item on a line, and joins below what they join.

use std::collections::HashSet;
use std::rc::Rc;

use binder::schema::ColumnInfo;
use tree::keywords::JoinKind;
use tree::{
    ColumnRef, FromCall, FromItem, Item, Join, JoinCondition, Kind, Merged, Rows, Sample, Source,
    SourceKind,
};
use types::text::quoting::quote_ident;

use crate::writer::{
    Level, Naming, Printer, QUERY_INDENT, Shown, clause, listed, only_if, parenthesized,
};

impl Printer<'_> {
    /// Gives the items of FROM names that none around them has. It returns `around` and these.
    pub(crate) fn name_items(&self, from: &[FromItem], around: &[String]) -> Vec<String> {
        let (mut taken, mut merged) = (around.to_vec(), Vec::new());
        from.iter().for_each(|item| add_merged(item, &mut merged));
        let compared: Vec<ColumnRef> =
            merged.iter().flat_map(|(_, all)| *all).flat_map(|it| it.sides).collect();
        let joined_by: Vec<String> =
            merged.iter().flat_map(|(item, _)| &item.columns).map(|it| it.name.clone()).collect();
        let sources =
            named_sources(from).into_iter().map(|source| (&*source.item, Some(&source.kind)));
        for (item, kind) in sources.chain(merged.iter().map(|(item, _)| (*item, None))) {
            let (mut name, mut columns): (_, Vec<_>) =
                (item.name.clone(), item.columns.iter().map(|it| it.name.clone()).collect());
            // What has been renamed since has its present name, but for the columns of USING,
            // which both sides must name alike.
            let info = if let Some(SourceKind::Relation(it, _)) = kind {
                self.catalog.relation_in_version(it.oid, it.version)
            } else {
                None
            };
            if let Some(info) = &info {
                if item.aliases.is_none() {
                    name.clone_from(&info.name);
                }
                for at in (item.aliases.unwrap_or(0)..columns.len())
                    .filter(|at| !compared.contains(&item.reference(*at)))
                {
                    let present =
                        info.columns.iter().find(|it| it.attnum == item.columns[at].number);
                    present.iter().for_each(|present| columns[at].clone_from(&present.name));
                }
            }
            if !name.is_empty() && taken.contains(&name) {
                name = numbered(&name, &taken);
            }
            let has_repeats = make_unique(&mut columns);
            let present = match (info, kind) {
                (Some(info), _) => {
                    let column = |it: &ColumnInfo| (item.position(it.attnum), it.name.clone());
                    Some(info.columns.iter().map(column).collect())
                }
                (_, Some(SourceKind::Joined(inner, Some(shown)))) => {
                    self.name_items(std::slice::from_ref(inner), around);
                    let position = |it: ColumnRef| shown.iter().position(|known| *known == it);
                    let all = self.present_columns(inner).into_iter();
                    Some(all.map(|(it, name)| (it.and_then(position), name)).collect())
                }
                _ => None,
            };
            let mut shown = Shown::of(item, name.clone(), &columns);
            match present {
                Some(present) => shown.list(present, &columns, &joined_by),
                None => shown.is_renamed = has_repeats || item.aliases > Some(0),
            }
            taken.push(name);
            self.items.borrow_mut().insert(item.id, Rc::new(shown));
        }
        taken
    }

    /// The columns that a join has now, in the order of `*`, under their names in the text. Those
    /// that were added after the query was stored have no reference.
    fn present_columns(&self, item: &FromItem) -> Vec<(Option<ColumnRef>, String)> {
        let of_item = |item: &Item| {
            let listed = self.shown(item.id).listed.clone().into_iter();
            listed.map(|(at, name)| (at.map(|at| item.reference(at)), name)).collect::<Vec<_>>()
        };
        let of_source = |source: &Source| match &source.kind {
            SourceKind::Joined(inner, None) => self.present_columns(inner),
            _ => of_item(&source.item),
        };
        let mut all = of_source(&item.first);
        for join in &item.joins {
            all.extend(of_source(&join.right));
            if let JoinCondition::Using(item, merged) = &join.condition {
                let is_merged = |it: ColumnRef| merged.iter().any(|pair| pair.sides.contains(&it));
                all.retain(|(it, _)| !it.is_some_and(is_merged));
                all.splice(..0, of_item(item));
            }
        }
        all
    }

    /// An item with its joins.
    pub(crate) fn joins(&self, item: &FromItem, level: Level<'_>) -> String {
        let mut text = self.source(&item.first, level);
        for Join { kind, right, condition } in &item.joins {
            let on = |condition| {
                (kind.keyword(), format!(" ON {}", parenthesized(!self.pretty, condition)))
            };
            let (words, condition) = match condition {
                JoinCondition::On(condition) => on(self.text(condition, level)),
                JoinCondition::Using(item, merged) if !merged.is_empty() => {
                    let Shown { name, columns, .. } = &*self.shown(item.id);
                    let alias = clause(" AS ", (!name.is_empty()).then(|| quote_ident(name)));
                    (kind.keyword(), format!(" USING ({}){alias}", columns.join(", ")))
                }
                _ if *kind == JoinKind::Inner => ("CROSS JOIN", String::new()),
                _ => on("true".to_owned()),
            };
            let is_join = matches!(right.kind, SourceKind::Joined(_, None));
            let right = parenthesized(is_join && self.pretty, self.source(right, level));
            text = parenthesized(
                !self.pretty,
                format!("{text}{}     {words} {right}{condition}", self.line(level.indent)),
            );
        }
        text
    }

    fn source(&self, Source { kind, item, is_lateral }: &Source, level: Level<'_>) -> String {
        let shown = self.shown(item.id);
        let (name, columns) =
            (quote_ident(&shown.name), listed(shown.listed.iter().map(|(_, it)| quote_ident(it))));
        // What follows a source that is called `own` by itself.
        let alias = |own: &str| match shown.is_renamed {
            _ if shown.name.is_empty() => String::new(),
            true => format!(" {name}({columns})"),
            false => {
                only_if(item.aliases.is_some() || shown.name != own, &format!(" {name}")).to_owned()
            }
        };
        match kind {
            SourceKind::Relation(relation, sample) => {
                let (schema, own) = self.catalog.relation_by_oid(relation.oid).unwrap_or_default();
                let name = match level.ctes.iter().any(|cte| cte.name == own) {
                    true => format!("{}.{}", quote_ident(&schema), quote_ident(&own)),
                    false => self.relation_name(&schema, &own),
                };
                let sample =
                    clause(" TABLESAMPLE ", sample.iter().map(|it| self.sample(it, level)));
                format!(
                    "{}{name}{}{sample}",
                    only_if(relation.rows == Rows::Only, "ONLY "),
                    alias(&own)
                )
            }
            SourceKind::Cte(id) => {
                let own = level.ctes.iter().find(|cte| cte.id == *id).map_or("", |cte| &cte.name);
                quote_ident(own) + &alias(own)
            }
            SourceKind::Given(own) => quote_ident(own) + &alias(own),
            SourceKind::ChangedRows => String::new(),
            SourceKind::Subquery(query) => {
                let text = self.query(
                    query,
                    Naming { names: &[], is_visible: true },
                    level.indented(QUERY_INDENT),
                );
                format!("{}({text}){}", only_if(*is_lateral, "LATERAL "), alias(""))
            }
            SourceKind::Joined(inner, None) => self.joins(inner, level),
            SourceKind::Joined(inner, Some(_)) => {
                let inside = named_sources(std::slice::from_ref(inner))
                    .into_iter()
                    .map(|it| self.shown(it.item.id).name.clone());
                let taken: Vec<String> = level.taken.iter().cloned().chain(inside).collect();
                parenthesized(self.pretty, self.joins(inner, Level { taken: &taken, ..level }))
                    + &alias("")
            }
            SourceKind::JsonTable { document, path, clauses } => {
                format!("{} {name}({columns})", self.json_table(document, path, clauses, level))
            }
            SourceKind::Functions { calls, with_ordinality } => {
                let (calls, definitions) = self.functions(calls, *with_ordinality, level);
                format!("{calls} {name}({})", definitions.unwrap_or(columns))
            }
        }
    }

    fn sample(&self, sample: &Sample, level: Level<'_>) -> String {
        let method = match (sample.is_counted, sample.is_by_blocks) {
            (true, _) => "system_rows",
            (false, true) => "system",
            (false, false) => "bernoulli",
        };
        let seed = clause(
            " REPEATABLE ",
            sample.seed.iter().map(|it| format!("({})", self.text(it, level))),
        );
        format!("{method} ({}){seed}", self.text(&sample.percent, level))
    }

    /// The functions of one source, and the column definition list that follows its name, if any.
    fn functions(
        &self,
        calls: &[FromCall],
        with_ordinality: bool,
        level: Level<'_>,
    ) -> (String, Option<String>) {
        let definitions = |it: &FromCall| {
            let each = it
                .definitions
                .iter()
                .map(|(name, ty)| format!("{} {}", quote_ident(name), self.type_name(*ty)));
            (!it.definitions.is_empty()).then(|| listed(each))
        };
        // In FROM, everything must look like a call.
        let call = |FromCall { call, .. }: &FromCall| {
            let operand = match &call.kind {
                Kind::Call(_) => return self.text(call, level),
                Kind::Cast(operand, _) => operand,
                _ => call,
            };
            format!("CAST({} AS {})", self.text(operand, level), self.type_name(call.ty))
        };
        let ordinality = only_if(with_ordinality, " WITH ORDINALITY");
        match calls {
            [only] if !with_ordinality || only.definitions.is_empty() => {
                (call(only) + ordinality, definitions(only))
            }
            all => {
                let each = all.iter().map(|it| {
                    call(it) + &clause(" AS ", definitions(it).map(|list| format!("({list})")))
                });
                (format!("ROWS FROM({}){ordinality}", listed(each)), None)
            }
        }
    }
}

impl Shown {
    /// Lists the `present` columns of the item's source, each with its position among the item's
    /// `columns`. One that the query does not know gets a name that makes no other ambiguous.
    fn list(
        &mut self,
        present: Vec<(Option<usize>, String)>,
        columns: &[String],
        joined_by: &[String],
    ) {
        let remaining = present.iter().filter_map(|(at, _)| Some(columns[(*at)?].clone()));
        let mut taken: Vec<String> = remaining.chain(joined_by.iter().cloned()).collect();
        self.listed.clear();
        for (at, own) in present {
            let name = match at {
                Some(at) => columns[at].clone(),
                None if taken.contains(&own) => numbered(&own, &taken),
                None => own.clone(),
            };
            taken.extend(at.is_none().then(|| name.clone()));
            self.is_renamed |= name != own;
            self.listed.push((at, name));
        }
    }
}

/// The sources that names can reach, from left to right.
pub(crate) fn named_sources(from: &[FromItem]) -> Vec<&Source> {
    let sources = from.iter().flat_map(FromItem::sources).flat_map(|source| match &source.kind {
        SourceKind::Joined(inner, None) => named_sources(std::slice::from_ref(inner)),
        _ => vec![source],
    });
    sources.collect()
}

/// Adds the USING clauses between those.
fn add_merged<'t>(item: &'t FromItem, all: &mut Vec<(&'t Item, &'t [Merged])>) {
    for source in item.sources() {
        if let SourceKind::Joined(inner, None) = &source.kind {
            add_merged(inner, all);
        }
    }
    for join in &item.joins {
        if let JoinCondition::Using(item, merged) = &join.condition {
            all.push((item, merged));
        }
    }
}

/// The name with the first number that makes it a new one.
fn numbered(name: &str, taken: &[String]) -> String {
    (1..=taken.len() + 1)
        .map(|number| format!("{name}_{number}"))
        .find(|new| !taken.contains(new))
        .unwrap_or_default()
}

/// Numbers the names that occur again; returns whether there were any.
fn make_unique(names: &mut [String]) -> bool {
    let mut seen = HashSet::with_capacity(names.len());
    for at in 0..names.len() {
        if !seen.insert(names[at].clone()) {
            names[at] = numbered(&names[at], names);
        }
    }
    seen.len() < names.len()
}
