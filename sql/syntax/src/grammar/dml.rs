//! INSERT, UPDATE, DELETE and MERGE.

use sqlparser::tokenizer::Token;

use crate::ast::{
    Arbiter, Assignment, Body, Delete, Expr, IndexElement, Insert, Kind, Merge, MergeAction,
    MergeClause, MergeMatch, OnConflict, Overriding, Returning, Target, TargetColumn, Update,
};
use crate::parser::{Parsed, Parser, invalid};

impl Parser<'_> {
    /// One of these statements, if one comes next.
    pub(crate) fn dml(&mut self) -> Parsed<Option<Body>> {
        Ok(Some(match self.text(0) {
            "insert" => Body::Insert(Box::new(self.insert()?)),
            "update" => Body::Update(Box::new(self.update()?)),
            "delete" => Body::Delete(Box::new(self.delete()?)),
            "merge" => Body::Merge(Box::new(self.merge()?)),
            _ => return Ok(None),
        }))
    }

    fn insert(&mut self) -> Parsed<Insert> {
        self.expect("insert into")?;
        let relation = self.qualified_name()?.into();
        let target = Target { relation, alias: self.after("as", Self::name)? };
        let (mut columns, mut overriding, mut source) = (Vec::new(), None, None);
        if !self.clause("default values")? {
            if self.is("(") && self.text(1) != "(" && !self.begins_query(1) {
                columns = self.enclosed_list(Self::target_column)?;
            }
            overriding = self.overriding()?;
            source = Some(Box::new(self.query()?));
        }
        let on_conflict = self.is("on").then(|| self.on_conflict()).transpose()?;
        let returning = self.returning()?;
        Ok(Insert { target, columns, overriding, source, on_conflict, returning })
    }

    fn overriding(&mut self) -> Parsed<Option<Overriding>> {
        self.after("overriding", |parser| {
            parser.one_of(&[("system value", Overriding::System), ("user value", Overriding::User)])
        })
    }

    fn on_conflict(&mut self) -> Parsed<OnConflict> {
        let span = self.span();
        self.expect("on conflict")?;
        let arbiter = if self.is("(") {
            let (span, elements) = (self.span(), self.enclosed_list(Self::index_element)?);
            let predicate = self.after("where", Self::expression)?.map(Box::new);
            Some(Arbiter::Inferred { elements, predicate, span })
        } else {
            self.after("on constraint", Self::name)?.map(Arbiter::Constraint)
        };
        let (mut assignments, mut filter) = (Vec::new(), None);
        if self.one_of(&[("do nothing", false), ("do update set", true)])? {
            assignments = self.list(Self::assignment)?;
            filter = self.after("where", Self::expression)?;
        }
        Ok(OnConflict { arbiter, assignments, filter, span })
    }

    /// A column, a call, or any expression in parentheses.
    pub(crate) fn key_expression(&mut self) -> Parsed<Expr> {
        if self.is("(") {
            self.enclosed(Self::expression)
        } else if self.is_call() {
            self.plain_call()
        } else {
            self.column()
        }
    }

    /// An element of an index.
    pub(crate) fn index_element(&mut self) -> Parsed<IndexElement> {
        let value = self.key_expression()?;
        let collation = self.after("collate", Self::qualified_name)?;
        let has_class = self.is_name(0) && !self.is("nulls first") && !self.is("nulls last");
        let class = has_class.then(|| self.qualified_name()).transpose()?;
        let class_parameters =
            if has_class { self.optional_list(Self::class_parameter)? } else { Vec::new() };
        let is_descending = self.choice(&[("asc", false), ("desc", true)]);
        let nulls_first = self.nulls_first();
        Ok(IndexElement { value, collation, class, class_parameters, is_descending, nulls_first })
    }

    fn class_parameter(&mut self) -> Parsed<(String, Option<String>)> {
        let name = self.label()?.name;
        let value = self.after("=", |parser| match parser.token(0) {
            Token::Word(_) => parser.label().map(|word| word.name),
            Token::SingleQuotedString(_) => parser.string(),
            _ => parser.number(),
        })?;
        Ok((name, value))
    }

    fn update(&mut self) -> Parsed<Update> {
        self.expect("update")?;
        let target = self.target()?;
        self.expect("set")?;
        let assignments = self.list(Self::assignment)?;
        let from = self.list_after("from", Self::joined_sources)?;
        let filter = self.row_filter()?;
        Ok(Update { target, assignments, from, filter, returning: self.returning()? })
    }

    fn delete(&mut self) -> Parsed<Delete> {
        self.expect("delete from")?;
        let (target, using) = (self.target()?, self.list_after("using", Self::joined_sources)?);
        Ok(Delete { target, using, filter: self.row_filter()?, returning: self.returning()? })
    }

    fn merge(&mut self) -> Parsed<Merge> {
        self.expect("merge into")?;
        let target = self.target()?;
        self.expect("using")?;
        let source = self.joined_sources()?;
        self.expect("on")?;
        let on = self.expression()?;
        let mut clauses = vec![self.merge_clause()?];
        while self.is("when") {
            clauses.push(self.merge_clause()?);
        }
        Ok(Merge { target, source, on, clauses, returning: self.returning()? })
    }

    fn merge_clause(&mut self) -> Parsed<MergeClause> {
        let when = self.one_of(&[
            ("when matched", MergeMatch::Matched),
            ("when not matched by source", MergeMatch::NotMatchedBySource),
            ("when not matched by target", MergeMatch::NotMatched),
            ("when not matched", MergeMatch::NotMatched),
        ])?;
        let condition = self.after("and", Self::expression)?;
        self.expect("then")?;
        let action = if self.clause("do nothing")? {
            MergeAction::Nothing
        } else if when == MergeMatch::NotMatched {
            self.merge_insert()?
        } else if self.take("delete") {
            MergeAction::Delete
        } else {
            self.expect("update set")?;
            MergeAction::Update(self.list(Self::assignment)?)
        };
        Ok(MergeClause { when, condition, action })
    }

    fn merge_insert(&mut self) -> Parsed<MergeAction> {
        self.expect("insert")?;
        let (mut columns, mut overriding, mut values) = (Vec::new(), None, Vec::new());
        if !self.clause("default values")? {
            columns = self.optional_list(Self::target_column)?;
            overriding = self.overriding()?;
            self.expect("values")?;
            values = self.enclosed_list(Self::expression)?;
        }
        Ok(MergeAction::Insert { columns, overriding, values })
    }

    fn target(&mut self) -> Parsed<Target> {
        let relation = self.relation_name()?;
        let has_alias = self.take("as") || self.is_name(0) && !self.is("set");
        Ok(Target { relation, alias: has_alias.then(|| self.name()).transpose()? })
    }

    fn target_column(&mut self) -> Parsed<TargetColumn> {
        Ok(TargetColumn { name: self.name()?, steps: self.steps()? })
    }

    fn assignment(&mut self) -> Parsed<Assignment> {
        let mut columns = self.optional_list(Self::target_column)?;
        let single = columns.is_empty().then(|| self.target_column()).transpose()?;
        self.expect("=")?;
        let value = self.expression()?;
        Ok(match single {
            Some(column) => Assignment::Column(column, value),
            None => Assignment::Row(std::mem::take(&mut columns), value),
        })
    }

    /// WHERE, which may name a cursor.
    fn row_filter(&mut self) -> Parsed<Option<Expr>> {
        self.after("where", |parser| {
            let start = parser.span();
            if !parser.take("current of") {
                return parser.expression();
            }
            let cursor = parser.name()?;
            Ok(parser.node(start, Kind::CurrentOf(cursor)))
        })
    }

    fn returning(&mut self) -> Parsed<Returning> {
        let mut clause = Returning::default();
        if !self.take("returning") {
            return Ok(clause);
        }
        let alias = |parser: &mut Self| {
            let (at, row) =
                (parser.span(), parser.one_of(&[("old as", "OLD"), ("new as", "NEW")])?);
            let name = if row == "OLD" { &mut clause.old } else { &mut clause.new };
            match name.replace(parser.name()?) {
                Some(_) => Err(invalid(format!("{row} cannot be specified multiple times"), at)),
                None => Ok(()),
            }
        };
        self.after("with", |parser| parser.enclosed_list(alias))?;
        Ok(Returning { outputs: self.list(Self::output)?, ..clause })
    }
}
