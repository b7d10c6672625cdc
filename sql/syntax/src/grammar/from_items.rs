//! The items of FROM.

use crate::ast::{
    Alias, FromCall, FromItem, Join, JoinCondition, JoinKind, RelationName, Sample, Source,
    SourceKind,
};
use crate::parser::{Level, Parsed, Parser, invalid};

impl Parser<'_> {
    /// `t`, `t *`, `ONLY t` or `ONLY (t)`.
    pub(crate) fn relation_name(&mut self) -> Parsed<RelationName> {
        let is_only = self.take("only");
        let name = match is_only && self.is("(") {
            true => self.enclosed(Self::qualified_name)?,
            false => self.qualified_name()?,
        };
        _ = !is_only && self.take("*");
        Ok(RelationName { name, is_only })
    }

    /// An item of FROM.
    pub(crate) fn joined_sources(&mut self) -> Parsed<FromItem> {
        let first = self.source()?;
        let mut joins = Vec::new();
        while let Some(join) = self.join()? {
            joins.push(join);
        }
        Ok(FromItem { first, joins })
    }

    fn join(&mut self) -> Parsed<Option<Join>> {
        if self.clause("cross join")? {
            let right = self.source()?;
            return Ok(Some(Join {
                kind: JoinKind::Inner,
                right,
                condition: JoinCondition::Cross,
            }));
        }
        let is_natural = self.take("natural");
        let outer = self.choice(&[
            ("left", JoinKind::Left),
            ("right", JoinKind::Right),
            ("full", JoinKind::Full),
        ]);
        if outer.is_some() {
            self.take("outer");
        } else if !self.take("inner") && !is_natural && !self.is("join") {
            return Ok(None);
        }
        self.expect("join")?;
        let kind = outer.unwrap_or(JoinKind::Inner);
        if is_natural {
            return Ok(Some(Join {
                kind,
                right: self.source()?,
                condition: JoinCondition::Natural,
            }));
        }
        // In `a JOIN b JOIN c ON x ON y`, the second join is the right side of the first.
        let start = self.span();
        let right = match self.nested(Level::Expression, Self::joined_sources)? {
            item if item.joins.is_empty() => item.first,
            item => Source { span: self.since(start), ..SourceKind::Joined(Box::new(item)).into() },
        };
        let condition = match self.one_of(&[("on", true), ("using", false)])? {
            true => JoinCondition::On(self.expression()?),
            false => {
                JoinCondition::Using(self.enclosed_list(Self::name)?, self.after("as", Self::name)?)
            }
        };
        Ok(Some(Join { kind, right, condition }))
    }

    fn source(&mut self) -> Parsed<Source> {
        let start = self.span();
        let is_lateral = self.take("lateral");
        let (kind, alias) = if self.is("(") {
            let kind = match is_lateral {
                true => SourceKind::Subquery(Box::new(self.subquery()?)),
                false => self.nested(Level::Operator, |it| it.enclosed(Self::query_or_join))?,
            };
            (kind, self.alias()?)
        } else if is_lateral
            || self.is("rows from")
            || self.is_call()
            || self.is_function_name(0) && !self.is_name(0)
        {
            self.functions()?
        } else {
            let (relation, alias) = (self.relation_name()?, self.alias()?);
            (SourceKind::Relation(relation, self.after("tablesample", Self::sample)?), alias)
        };
        Ok(Source { kind, alias, is_lateral, span: self.since(start) })
    }

    /// What stands in parentheses. A subquery there without an alias may begin a greater query.
    fn query_or_join(&mut self) -> Parsed<SourceKind> {
        if self.begins_query(0) {
            return Ok(SourceKind::Subquery(Box::new(self.query()?)));
        }
        let item = self.joined_sources()?;
        if !item.joins.is_empty() {
            return Ok(SourceKind::Joined(Box::new(item)));
        }
        match item.first {
            Source {
                kind: SourceKind::Subquery(query), alias: None, is_lateral: false, ..
            } => Ok(SourceKind::Subquery(Box::new(self.query_from(*query)?))),
            Source { kind: joined @ SourceKind::Joined(_), alias: None, .. } => Ok(joined),
            _ => Err(self.unexpected()),
        }
    }

    fn alias(&mut self) -> Parsed<Option<Alias>> {
        if !self.take("as") && !self.is_name(0) {
            return Ok(None);
        }
        Ok(Some(Alias { name: self.name()?, columns: self.optional_list(Self::name)? }))
    }

    fn sample(&mut self) -> Parsed<Box<Sample>> {
        let (method, arguments) = (self.function_name()?, self.enclosed_list(Self::expression)?);
        let seed = self.after("repeatable", |parser| parser.enclosed(Self::expression))?;
        Ok(Box::new(Sample { method, arguments, seed }))
    }

    /// A function or ROWS FROM, with its alias and its column definition list.
    fn functions(&mut self) -> Parsed<(SourceKind, Option<Alias>)> {
        let is_rows_from = self.take("rows from");
        let mut calls = match is_rows_from {
            true => self.enclosed_list(|parser| {
                let call = parser.plain_call()?;
                let columns = parser.after("as", |it| it.enclosed_list(Self::typed_column))?;
                Ok(FromCall { call, columns: columns.unwrap_or_default() })
            })?,
            false => vec![FromCall { call: self.plain_call()?, columns: Vec::new() }],
        };
        let with_ordinality = self.take("with ordinality");
        let has_keyword = self.take("as");
        let has_name = if has_keyword { !self.is("(") } else { self.is_name(0) };
        let name = has_name.then(|| self.name()).transpose()?;
        let has_list = (has_keyword || has_name) && self.is("(");
        let mut columns = Vec::new();
        if has_list && has_name && matches!(self.text(2), "," | ")") {
            columns = self.enclosed_list(Self::name)?;
        } else if has_list {
            let defined = self.enclosed_list(Self::typed_column)?;
            let refused = |message: &str, hint: Option<&str>| {
                let report = invalid(message, defined[0].name.span);
                Err(report.with(|report| report.hint = hint.map(str::to_owned)))
            };
            match calls.as_mut_slice() {
                [only] if !only.columns.is_empty() => {
                    let message =
                        "multiple column definition lists are not allowed for the same function";
                    return refused(message, None);
                }
                [_] if with_ordinality => {
                    return refused(
                        "WITH ORDINALITY cannot be used with a column definition list",
                        Some("Put the column definition list inside ROWS FROM()."),
                    );
                }
                [only] => only.columns = defined,
                _ => {
                    return refused(
                        "ROWS FROM() with multiple functions cannot have a column definition list",
                        Some(
                            "Put a separate column definition list for each function inside ROWS \
                             FROM().",
                        ),
                    );
                }
            }
        }
        let alias = name.map(|name| Alias { name, columns });
        Ok((SourceKind::Functions { calls, is_rows_from, with_ordinality }, alias))
    }
}
