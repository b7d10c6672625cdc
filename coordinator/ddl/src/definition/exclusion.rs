//! The definition of an EXCLUDE constraint: an index that says what is compared, the operators, and
//! the check of written rows.

use batch::inverted::is_inverted;
use catalog::objects::triggers::{Trigger, TriggerFiring};
use catalog::objects::{
    Enforcement, IndexColumn, IndexState, Maintenance, Table, TemporalKey, UniqueConstraint,
};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use partition::key::KeyColumn;
use syntax::ast::{Expr, Ident, OperatorName};
use syntax::table::constraint;

use crate::definition::draft::{Exclusion, UniqueDraft};
use crate::definition::index_builder::{IndexDraft, copied_index};
use crate::definition::inverted::with_tokens;
use crate::definition::table_builder::{NewTable, TableBuilder};
use crate::expression::index_expression::{self, index_column_name};

/// The operators whose operands can be swapped.
const COMMUTATIVE: [&str; 6] = ["=", "<>", "&&", "-|-", "~=", "%"];

impl TableBuilder<'_> {
    /// Adds the constraint to a table.
    pub(super) fn exclusion(
        &mut self,
        new: &mut NewTable,
        (draft, exclusion): (&UniqueDraft, &Exclusion),
        state: IndexState,
    ) -> Result<(), Report> {
        let table = &new.table;
        require_range(table, draft)?;
        let (mut index, operators) = match exclusion {
            Exclusion::Written(tree) => self.written_exclusion(table, tree)?,
            Exclusion::Like(from, index, operators) => {
                (copied_index(index, from, table, self)?, operators.clone())
            }
        };
        let shown: Vec<String> =
            index.columns.iter().filter_map(|column| index_column_name(table, column)).collect();
        let shown: Vec<&str> = shown.iter().map(String::as_str).collect();
        let (shown, suffix) = match draft.temporal {
            None => (shown.as_slice(), "excl"),
            Some(TemporalKey::Unique) => (shown.as_slice(), "key"),
            Some(TemporalKey::Primary) => (&[][..], "pkey"),
        };
        index.name = self.constraint_name(draft.name.clone(), shown, suffix);
        let (index, map) = self.index(table, index)?;
        let index = with_tokens(table, &index).unwrap_or(index);
        let index = catalog::objects::Index {
            state: if index.has_entries() || is_inverted(&index) {
                state
            } else {
                IndexState::Ready
            },
            ..index
        };
        if index.calls_routines() {
            return Err(Report::unsupported(
                "an EXCLUDE constraint that calls user-defined functions",
            ));
        }
        let (oid, name, enforced_by) =
            (self.ids.oid()?, index.name.clone(), Enforcement::Index(index.oid));
        let columns = index.columns.iter().map(|column| column.attnum).collect();
        new.table.uniques.push(UniqueConstraint {
            oid,
            name,
            is_primary: false,
            columns,
            enforced_by,
            operators,
            temporal: draft.temporal,
            include: Vec::new(),
        });
        new.table.triggers.push(Trigger {
            firing: TriggerFiring::Always,
            ..Trigger::of_key(oid, draft.timing.unwrap_or_default())
        });
        new.table.indexes.push(index.oid);
        new.indexes.push(index);
        new.maps.extend(map);
        Ok(())
    }

    fn written_exclusion<'d>(
        &self,
        table: &Table,
        tree: &constraint::Exclusion,
    ) -> Result<(IndexDraft<'d>, Vec<String>), Report> {
        let method = tree.method.clone().filter(|method| method != "btree");
        match method.as_deref() {
            None | Some("gist" | "spgist" | "hash") => {}
            Some(name @ ("gin" | "brin")) => {
                let message =
                    format!("access method \"{name}\" does not support exclusion constraints");
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            Some(name) => {
                return Err(Report::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("access method \"{name}\" does not exist"),
                ));
            }
        }
        let trees: Vec<_> = tree.elements.iter().map(|(element, _)| element.clone()).collect();
        let (columns, _) =
            index_expression::elements(&trees, table, self.settings, method.as_deref())?;
        let operators = tree
            .elements
            .iter()
            .zip(&columns)
            .map(|((_, operator), column)| self.operator(operator, table, column));
        let operators = operators.collect::<Result<Vec<_>, _>>()?;
        let included = |name: &Ident| {
            let missing = || {
                Report::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{}\" named in key does not exist", name.name.clone()),
                )
            };
            table.column_named(&name.name).map(|column| column.attnum).ok_or_else(missing)
        };
        let draft = IndexDraft {
            name: String::new(),
            include: tree.include.iter().map(included).collect::<Result<_, _>>()?,
            unique: false,
            local: true,
            maintenance: Maintenance::Sync,
            partitions: None,
            clause: None,
            state: IndexState::Ready,
            options: Vec::new(),
            predicate: tree
                .predicate
                .as_ref()
                .map(|tree| index_expression::predicate(tree, table, self.settings))
                .transpose()?,
            nulls_not_distinct: false,
            method,
            is_ordered: operators.first().is_some_and(|first| first == "=")
                && columns.iter().all(|c| KeyColumn::ascending(c.ty(table)).is_ordered()),
            columns,
        };
        Ok((draft, operators))
    }

    fn operator(
        &self,
        tree: &OperatorName,
        table: &Table,
        column: &IndexColumn,
    ) -> Result<String, Report> {
        let (symbol, ty) = (tree.symbol.as_str(), column.ty(table));
        let operand = [("c".to_owned(), ty, None)];
        compiler::bind_expression(
            &Expr::column(["c"]).binary(symbol, Expr::column(["c"])),
            &operand,
            Scalar::Bool.into(),
            self.settings,
        )?;
        if !COMMUTATIVE.contains(&symbol) {
            let name = ty.plain_name();
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("operator {symbol}({name},{name}) is not commutative"),
            )
            .with_detail("Only commutative operators can be used in exclusion constraints."));
        }
        Ok(symbol.to_owned())
    }
}

/// 42804 unless the column before WITHOUT OVERLAPS is a range or a multirange.
fn require_range(table: &Table, draft: &UniqueDraft) -> Result<(), Report> {
    let last = draft.temporal.and(draft.columns.last()).and_then(|name| table.column_named(name));
    match last.filter(|it| {
        it.ty.is_array || !matches!(it.ty.scalar, Scalar::Range(_) | Scalar::Multirange(_))
    }) {
        Some(column) => Err(Report::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "column \"{}\" in WITHOUT OVERLAPS is not a range or multirange type",
                column.name
            ),
        )),
        None => Ok(()),
    }
}
