//! The net effect of changes of one table: keys to delete, and then rows to insert. An updated row
//! is in both. Two statements thus replace one for each change, and a row that changes often is
//! written once. Of a table whose changes are streamed on, only insertions are gathered.

use std::collections::HashMap;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use publisher::pgoutput::{Change, Row, Value};
use syntax::ast;
use syntax::ast::{Body, Delete, Expr, Ident, Query, Select, Source};
use types::copy::{CopyFormat, CopyOptions, CopyWriter};

use super::local::Local;
use super::target::{Mapped, Target};

/// Changes that are not written yet.
#[derive(Default)]
pub(super) struct Pending {
    deleted: Vec<Vec<Value>>,
    rows: Vec<Option<Row>>,
    /// Where the row with each key is, if the table has a unique one.
    by_key: HashMap<Vec<Value>, usize>,
}

impl Pending {
    /// Takes a change, or gives back one that needs a statement of its own.
    pub(super) fn add(&mut self, target: &Target, change: Change) -> Option<Change> {
        let is_keyed =
            target.is_unique && target.key.iter().all(|at| is_plain(target.columns[*at].ty));
        let row = match change {
            Change::Insert(row) if !target.written().is_empty() => row,
            other if target.is_streamed => return Some(other),
            Change::Delete(row) if is_keyed => {
                self.delete(target.key_of(&row));
                return None;
            }
            Change::Update { old, mut new } if is_keyed && target.is_complete => {
                let key = target.key_of(old.as_ref().unwrap_or(&new));
                if new.contains(&Value::Unchanged) && !self.by_key.contains_key(&key) {
                    return Some(Change::Update { old, new });
                }
                for (value, earlier) in new.iter_mut().zip(self.delete(key).into_iter().flatten()) {
                    if *value == Value::Unchanged {
                        *value = earlier;
                    }
                }
                new
            }
            other => return Some(other),
        };
        if is_keyed {
            self.by_key.insert(target.key_of(&row), self.rows.len());
        }
        self.rows.push(Some(row));
        None
    }

    /// Returns the row if it is pending.
    fn delete(&mut self, key: Vec<Value>) -> Option<Row> {
        let pending = self.by_key.remove(&key).and_then(|at| self.rows[at].take());
        if pending.is_none() {
            self.deleted.push(key);
        }
        pending
    }

    /// Whether a change that was given back can be applied before these. It cannot if it takes a
    /// unique value that one of them frees; that fails, and is then applied in order.
    pub(super) fn may_overtake(&self, target: &Target, change: &Change) -> bool {
        let Change::Update { old: None, new } = change else { return false };
        target.is_unique
            && !target.is_streamed
            && !self.by_key.is_empty()
            && !self.by_key.contains_key(&target.key_of(new))
    }

    pub(super) async fn write(&mut self, target: &Target, local: &mut Local) -> Result<(), Report> {
        let Self { deleted, rows, .. } = std::mem::take(self);
        if !deleted.is_empty() {
            delete(&deleted, target, local).await?;
        }
        let (mut writer, mut data) =
            (CopyWriter::new(CopyOptions::new(CopyFormat::Text)), Vec::new());
        for row in rows.iter().flatten() {
            let values = target.written().iter().map(|column| &row[column.at]);
            if values.clone().any(|value| *value == Value::Unchanged) {
                return Err(Report::internal("the publisher has left out a value of a new row"));
            }
            writer.row(values.map(field), &mut data);
        }
        if !data.is_empty() {
            let names: Vec<String> = target.written().iter().map(|it| it.name.clone()).collect();
            let mut copy = local.begin_copy(&target.only.name, &names).await?;
            local.push(&mut copy, &data).await?;
            local.end_copy(copy).await?;
        }
        Ok(())
    }
}

/// Whether `unnest` gives an array's elements of this type back as they are.
fn is_plain(ty: SqlType) -> bool {
    !ty.is_array && !ty.scalar.is_row()
}

async fn delete(keys: &[Vec<Value>], target: &Target, local: &mut Local) -> Result<(), Report> {
    let columns: Vec<&Mapped> = target.key.iter().map(|at| &target.columns[*at]).collect();
    let names = target.key.iter().map(|at| &target.columns[*at].name);
    let query = match (&target.key[..], names.zip(1..)) {
        ([column], _) => {
            let is_listed =
                Expr::column([&target.columns[*column].name]).is_among(Expr::parameter(1));
            Query::delete(target.only.clone(), Some(is_listed))
        }
        (_, names) => {
            let lists = names
                .clone()
                .map(|(name, n)| Expr::call("unnest", [Expr::parameter(n)]).named(name));
            let equal = names
                .map(|(name, _)| Expr::column(["t", name]).binary("=", Expr::column(["u", name])));
            let delete = Delete {
                target: ast::Target { relation: target.only.clone(), alias: Some(Ident::new("t")) },
                using: vec![Source::query(Select::of(lists)).named("u").into()],
                filter: Some(Expr::all(equal)),
                returning: Default::default(),
            };
            Body::Delete(Box::new(delete)).into()
        }
    };
    let declared = columns.iter().map(|it| Some(SqlType::array_of(it.compared_as())));
    let prepared = local.prepare(query, declared.collect())?;
    let array = |(at, column): (usize, &&Mapped)| {
        keys.iter()
            .map(|key| local.datum(&key[at], column.ty))
            .collect::<Result<_, _>>()
            .map(Datum::Array)
    };
    let arrays = columns.iter().enumerate().map(array).collect::<Result<_, _>>()?;
    if local.execute(&prepared, arrays).await? == keys.len() as u64 {
        return Ok(());
    }
    // An update of a missing row must not insert it.
    Err(Report::new(
        SqlState::NO_DATA_FOUND,
        format!("a changed row is missing from {}", target.name),
    ))
}

fn field(value: &Value) -> Option<&[u8]> {
    if let Value::Text(text) = value { Some(text) } else { None }
}
