//! Prints INSERT, UPDATE, DELETE and MERGE.

use std::fmt::{self, Display, Formatter};

use super::expressions::{nulls, quoted};
use super::{clause, enclosed, list};
use crate::ast::{
    Arbiter, Assignment, Delete, Ident, IndexElement, Insert, Merge, MergeAction, MergeClause,
    MergeMatch, OnConflict, Returning, Target, TargetColumn, Update,
};

impl Display for Target {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.relation.fmt(f)?;
        clause(f, " AS ", self.alias.as_slice())
    }
}

impl Display for TargetColumn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)?;
        self.steps.iter().try_for_each(|step| step.fmt(f))
    }
}

impl Display for Assignment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column(column, value) => write!(f, "{column} = {value}"),
            Self::Row(columns, value) => write!(f, "({}) = {value}", list(columns)),
        }
    }
}

impl Display for Insert {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "INSERT INTO {}", self.target)?;
        enclosed(f, &self.columns)?;
        clause(f, " ", self.overriding.as_slice())?;
        match &self.source {
            Some(source) => write!(f, " {source}")?,
            None => f.write_str(" DEFAULT VALUES")?,
        }
        clause(f, " ", self.on_conflict.as_slice())?;
        write!(f, "{}", self.returning)
    }
}

impl Display for OnConflict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("ON CONFLICT")?;
        match &self.arbiter {
            Some(Arbiter::Constraint(name)) => write!(f, " ON CONSTRAINT {name}")?,
            Some(Arbiter::Inferred { elements, predicate, .. }) => {
                enclosed(f, elements)?;
                clause(f, " WHERE ", predicate.as_slice())?;
            }
            None => {}
        }
        if self.assignments.is_empty() {
            return f.write_str(" DO NOTHING");
        }
        clause(f, " DO UPDATE SET ", &self.assignments)?;
        clause(f, " WHERE ", self.filter.as_slice())
    }
}

impl Display for IndexElement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.value.as_name() {
            Some(column) => column.fmt(f)?,
            None => write!(f, "({})", self.value)?,
        }
        clause(f, " COLLATE ", self.collation.as_slice())?;
        clause(f, " ", self.class.as_slice())?;
        let parameter = |(name, value): &(String, Option<String>)| match value {
            Some(value) => format!("{} = {}", Ident::new(name), quoted(value)),
            None => Ident::new(name).to_string(),
        };
        enclosed(f, &self.class_parameters.iter().map(parameter).collect::<Vec<_>>())?;
        f.write_str(self.is_descending.map_or("", |it| if it { " DESC" } else { " ASC" }))?;
        nulls(f, self.nulls_first)
    }
}

impl Display for Update {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "UPDATE {} SET {}", self.target, list(&self.assignments))?;
        clause(f, " FROM ", &self.from)?;
        clause(f, " WHERE ", self.filter.as_slice())?;
        write!(f, "{}", self.returning)
    }
}

impl Display for Delete {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DELETE FROM {}", self.target)?;
        clause(f, " USING ", &self.using)?;
        clause(f, " WHERE ", self.filter.as_slice())?;
        write!(f, "{}", self.returning)
    }
}

impl Display for Merge {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "MERGE INTO {} USING {} ON {}", self.target, self.source, self.on)?;
        self.clauses.iter().try_for_each(|clause| write!(f, " {clause}"))?;
        write!(f, "{}", self.returning)
    }
}

impl Display for MergeClause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self.when {
            MergeMatch::Matched => "WHEN MATCHED",
            MergeMatch::NotMatched => "WHEN NOT MATCHED",
            MergeMatch::NotMatchedBySource => "WHEN NOT MATCHED BY SOURCE",
        })?;
        clause(f, " AND ", self.condition.as_slice())?;
        match &self.action {
            MergeAction::Nothing => f.write_str(" THEN DO NOTHING"),
            MergeAction::Delete => f.write_str(" THEN DELETE"),
            MergeAction::Update(assignments) => clause(f, " THEN UPDATE SET ", assignments),
            MergeAction::Insert { values, .. } if values.is_empty() => {
                f.write_str(" THEN INSERT DEFAULT VALUES")
            }
            MergeAction::Insert { columns, overriding, values } => {
                f.write_str(" THEN INSERT")?;
                enclosed(f, columns)?;
                clause(f, " ", overriding.as_slice())?;
                write!(f, " VALUES ({})", list(values))
            }
        }
    }
}

impl Display for Returning {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let aliases = [("OLD", &self.old), ("NEW", &self.new)].into_iter();
        let aliases: Vec<_> = aliases
            .filter_map(|(row, name)| Some(format!("{row} AS {}", name.as_ref()?)))
            .collect();
        match aliases.is_empty() {
            true => clause(f, " RETURNING ", &self.outputs),
            false => {
                clause(f, &format!(" RETURNING WITH ({}) ", aliases.join(", ")), &self.outputs)
            }
        }
    }
}
