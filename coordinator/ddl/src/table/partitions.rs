//! Declarative partitions: CREATE TABLE … PARTITION OF, ATTACH PARTITION, DETACH PARTITION.
//!
//! A partition is a table that inherits from the partitioned one, with a bound, and with keys and
//! indexes of its own after the model of those there. PARTITION BY HASH and RANGE without more make
//! a table that holds its rows itself, cut as Partita cuts tables, until it gets its first
//! partition.

use crate::definition::partition_triggers;
use crate::index::create_index;
use crate::lookup::new_names::{constraint_names, generated_name};
use crate::table::alter_foreign_key;
use schema::foreign_keys::same_key;
use std::sync::Arc;

use catalog::objects::declarative_partitions::{
    KeyPart, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd,
};
use catalog::objects::{ForeignKey, Table};
use catalog::state::changes::Change;
use common::collations::Collation;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::inner_queries::{has_row, rows_of};
use executor::session::SessionState;
use query::row_expression::RowExpression;
use schema::partition_routing::{Membership, ends, part_sql};
use sqlparser::ast::{Expr, ForValues, ObjectName, PartitionBoundValue};
use types::format_settings::FormatSettings;
use types::text::quoting::{quote_ident, quote_literal};

use crate::change::ids::Ids;
use crate::change::proposal::{redefine, with_next_epochs};
use crate::change::table_locks::locked;
use crate::definition::draft::{TableDraft, UniqueDraft};
use crate::definition::like;
use crate::definition::partition_key::{invalid_partitioning, refuse_keys, refuse_unique_index};
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::table::add_key::add_unique;
use crate::table::alter_table::has_rows;
use crate::table::inherits;

/// The partitioned table of a new partition, locked, with nothing in the way of its having one.
pub(super) async fn prepare(session: &mut SessionState, table: Oid) -> Result<Arc<Table>, Report> {
    let table = locked(session, table).await?;
    let Some(key) = &table.partition_key else {
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not partitioned", table.name),
        ));
    };
    if key.is_declaratively_partitioned {
        return Ok(table);
    }
    refuse_keys(&table, &PartitionKey { is_declaratively_partitioned: true, ..key.clone() })?;
    let around = DdlContext::of(session);
    for index in around.state.indexes_of(&table).filter(|index| index.unique) {
        refuse_unique_index(&table, &index.columns)?;
    }
    if around.state.children(table.oid).next().is_some() {
        return Err(Report::unsupported("a partition of a table that others inherit from"));
    }
    if has_rows(session, &around, &table).await? {
        let message = format!(
            "cannot give table \"{}\" a partition because it has rows of its own",
            table.name
        );
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(
                "A table that is declared with PARTITION BY holds its rows itself until it has \
                 its first partition.",
            )
            .with_hint(
                "Move the rows to another table, create the partitions, and insert the rows again.",
            ));
    }
    Ok(table)
}

/// 42809 for a partition that lives longer than its table, or not as long.
pub(super) fn refuse_persistence(
    around: &DdlContext,
    parent: &Table,
    is_temporary: bool,
    verb: &str,
) -> Result<(), Report> {
    let of_session =
        around.state.schema(parent.schema).is_some_and(|schema| schema.owner.is_some());
    let word = |is_temporary| if is_temporary { "temporary" } else { "permanent" };
    if of_session == is_temporary {
        return Ok(());
    }
    let (own, other) = (word(is_temporary), word(of_session));
    let message = format!(
        "cannot {verb} a {own} relation as partition of {other} relation \"{}\"",
        parent.name
    );
    Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// The changes of a partitioned table that gets another partition.
pub(super) fn divided(around: &DdlContext, table: &Table) -> Result<Vec<Change>, Report> {
    let Some(key) = table.partition_key.clone().filter(|key| !key.is_declaratively_partitioned)
    else {
        // Who has planned to write to the default partition plans again.
        let state = &around.state;
        let default = state
            .children(table.oid)
            .find(|other| other.partition_bound == Some(PartitionBound::Default));
        let members = default.into_iter().flat_map(|default| {
            std::iter::once(Arc::clone(default)).chain(state.descendants(default.oid))
        });
        return members
            .map(|member| with_next_epochs(state, &member).map(Change::PutPartitionMap))
            .collect();
    };
    let divided = Table {
        partition_key: Some(PartitionKey { is_declaratively_partitioned: true, ..key }),
        ..table.clone()
    };
    // As who has planned to write to the table itself.
    Ok(vec![
        Change::AlterTable(divided),
        Change::PutPartitionMap(with_next_epochs(&around.state, table)?),
    ])
}

/// The definition of a new partition: what the partitioned table has, and what is said beside.
pub(super) fn complete(
    own: TableDraft,
    name: &str,
    parent: &Arc<Table>,
    around: &DdlContext,
) -> Result<TableDraft, Report> {
    let mut draft = inherits::merge(own, name, std::slice::from_ref(parent), &mut Vec::new())?;
    like::take_indexes(&mut draft, parent, around);
    Ok(draft)
}

/// The foreign keys of the partitioned table, for a partition.
pub(super) fn foreign_keys(
    parent: &Table,
    partition: &Table,
    ids: &mut Ids,
) -> Result<Vec<ForeignKey>, Report> {
    let own = |attnums: &[i16]| -> Vec<i16> {
        let column = |attnum: &i16| {
            partition.column_named(&parent.column(*attnum)?.name).map(|column| column.attnum)
        };
        attnums.iter().filter_map(column).collect()
    };
    let copied = parent.foreign_keys.iter().map(|key| {
        Ok(ForeignKey {
            oid: ids.oid()?,
            columns: own(&key.columns),
            set_columns: own(&key.set_columns),
            ..key.clone()
        })
    });
    copied.collect()
}

/// What FOR VALUES says, once it is known to fit beside the other partitions.
pub(super) async fn bound(
    session: &mut SessionState,
    parent: &Table,
    name: &str,
    tree: Option<&ForValues>,
) -> Result<PartitionBound, Report> {
    let around = DdlContext::of(session);
    let bound = read(
        &around,
        parent,
        tree.ok_or_else(|| Report::new(SqlState::SYNTAX_ERROR, "syntax error at end of input"))?,
    )?;
    if let PartitionBound::Range { from, to } = &bound
        && bound.is_empty()
    {
        let detail = format!(
            "Specified lower bound {} is greater than or equal to upper bound {}.",
            ends(parent, from),
            ends(parent, to)
        );
        return Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("empty range bound specified for partition \"{name}\""),
        )
        .with_detail(detail));
    }
    refuse_modulus(&around, parent, &bound)?;
    let mut default = None;
    for other in around.state.children(parent.oid) {
        let Some(existing) = &other.partition_bound else { continue };
        if bound.overlaps(existing) {
            let message = match existing {
                PartitionBound::Default => format!(
                    "partition \"{name}\" conflicts with existing default partition \"{}\"",
                    other.name
                ),
                _ => format!("partition \"{name}\" would overlap partition \"{}\"", other.name),
            };
            return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        if *existing == PartitionBound::Default {
            default = Some(Arc::clone(other));
        }
    }
    if let Some(default) = default {
        // Others may have put rows there that are of the new partition.
        for member in std::iter::once(default.oid)
            .chain(around.state.descendants(default.oid).iter().map(|member| member.oid))
        {
            locked(session, member).await?;
        }
        let wanted = condition(parent, &bound).map(|condition| {
            format!("SELECT 1 FROM {} WHERE {condition} LIMIT 1", qualified(&around, &default))
        });
        if let Some(wanted) = wanted
            && has_row_now(session, &wanted).await?
        {
            let message = format!(
                "updated partition constraint for default partition \"{}\" would be violated by \
                 some row",
                default.name
            );
            return Err(Report::new(SqlState::CHECK_VIOLATION, message));
        }
    }
    Ok(bound)
}

/// Whether a query has a row in the newest state, whatever the transaction sees.
async fn has_row_now(session: &mut SessionState, text: &str) -> Result<bool, Report> {
    let snapshot = session.transaction.exchange_snapshot(None);
    let found = has_row(session, text).await;
    session.transaction.exchange_snapshot(snapshot);
    found
}

/// Hash partitions that are not multiples of each other would leave gaps.
fn refuse_modulus(
    around: &DdlContext,
    parent: &Table,
    bound: &PartitionBound,
) -> Result<(), Report> {
    let PartitionBound::Hash { modulus, .. } = bound else { return Ok(()) };
    for other in around.state.children(parent.oid).rev() {
        let Some(PartitionBound::Hash { modulus: existing, .. }) = &other.partition_bound else {
            continue;
        };
        if modulus.max(existing) % modulus.min(existing) == 0 {
            continue;
        }
        let how = if modulus > existing { "divisible by" } else { "a factor of" };
        let detail = format!(
            "The new modulus {modulus} is not {how} {existing}, the modulus of existing partition \
             \"{}\".",
            other.name
        );
        let message = "every hash partition modulus must be a factor of the next larger modulus";
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_detail(detail));
    }
    Ok(())
}

fn qualified(around: &DdlContext, table: &Table) -> String {
    let schema =
        around.state.schema(table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    format!("{}.{}", quote_ident(&schema), quote_ident(&table.name))
}

fn read(around: &DdlContext, parent: &Table, tree: &ForValues) -> Result<PartitionBound, Report> {
    let key = parent
        .partition_key
        .as_ref()
        .ok_or_else(|| Report::internal("the table is not partitioned"))?;
    let columns = key.parts(parent);
    // Bounds are compared by code points.
    let has_other_order = |collation: Collation| match key.strategy {
        PartitionStrategy::Range => collation.definition().locale.is_some(),
        _ => !collation.definition().is_deterministic,
    };
    if columns.iter().filter_map(|column| column.collation).any(has_other_order) {
        return Err(Report::unsupported("a partition of a key in this collation"));
    }
    let constant =
        |expr: &Expr, ty: SqlType| -> Result<Datum, Report> {
            let bound = binder::bind_expression(&expr.to_string(), &[], ty, &around.settings)
                .map_err(|e| Report {
                    message: e.report().message.replace("this expression", "partition bound"),
                    ..e.report()
                })?;
            RowExpression::compile(&bound.expr, &[], &[], ty, &around.settings)?.evaluate(&[], &[])
        };
    let end = |(value, column): (&PartitionBoundValue, &KeyPart<'_>)| match value {
        PartitionBoundValue::MinValue => Ok(RangeEnd::Min),
        PartitionBoundValue::MaxValue => Ok(RangeEnd::Max),
        PartitionBoundValue::Expr(expr) => match constant(expr, column.ty)? {
            Datum::Null => Err(invalid_partitioning("cannot specify NULL in range bound")),
            value => Ok(RangeEnd::Value(value)),
        },
    };
    match (key.strategy, tree) {
        (PartitionStrategy::Hash, ForValues::Default) => {
            Err(invalid_partitioning("a hash-partitioned table may not have a default partition"))
        }
        (_, ForValues::Default) => Ok(PartitionBound::Default),
        (PartitionStrategy::List, ForValues::In(values)) => Ok(PartitionBound::List(
            values.iter().map(|value| constant(value, columns[0].ty)).collect::<Result<_, _>>()?,
        )),
        (PartitionStrategy::Range, ForValues::From { from, to }) => {
            for (side, values) in [("FROM", from), ("TO", to)] {
                if values.len() != columns.len() {
                    return Err(invalid_partitioning(format!(
                        "{side} must specify exactly one value per partitioning column"
                    )));
                }
            }
            let ends = |values: &[PartitionBoundValue]| {
                values.iter().zip(&columns).map(end).collect::<Result<Vec<_>, _>>()
            };
            Ok(PartitionBound::Range { from: ends(from)?, to: ends(to)? })
        }
        (PartitionStrategy::Hash, ForValues::With { modulus, remainder }) => {
            if *modulus == 0 {
                return Err(invalid_partitioning(
                    "modulus for hash partition must be an integer value greater than zero",
                ));
            }
            if remainder >= modulus {
                return Err(invalid_partitioning(
                    "remainder for hash partition must be less than modulus",
                ));
            }
            Ok(PartitionBound::Hash { modulus: *modulus, remainder: *remainder })
        }
        (strategy, _) => Err(invalid_partitioning(format!(
            "invalid bound specification for a {} partition",
            strategy.keyword().to_lowercase()
        ))),
    }
}

/// SQL that is true for the rows within a bound and for no others; `None` where none can say it.
fn condition(parent: &Table, bound: &PartitionBound) -> Option<String> {
    let columns = parent.partition_key.as_ref()?.parts(parent);
    // It is read as a value of what it is compared with.
    let literal = |value: &Datum, ty: SqlType| {
        quote_literal(&types::value::text_output::to_text(value, ty, &FormatSettings::default()))
    };
    match bound {
        PartitionBound::List(values) => {
            let name = part_sql(columns.first()?);
            let one = |value: &Datum| match value {
                Datum::Null => format!("{name} IS NULL"),
                value => format!("{name} IS NOT DISTINCT FROM {}", literal(value, columns[0].ty)),
            };
            Some(format!("({})", values.iter().map(one).collect::<Vec<_>>().join(" OR ")))
        }
        PartitionBound::Range { from, to } => {
            // An end counts up to its first MINVALUE or MAXVALUE, which says whether the rows at
            // what is before are in.
            let side = |ends: &[RangeEnd], (at_min, at_value, at_max): (&str, &str, &str)| {
                let values: Vec<&Datum> = ends
                    .iter()
                    .map_while(
                        |end| if let RangeEnd::Value(value) = end { Some(value) } else { None },
                    )
                    .collect();
                let operator = match ends.get(values.len()) {
                    None | Some(RangeEnd::Value(_)) => at_value,
                    Some(RangeEnd::Min) => at_min,
                    Some(RangeEnd::Max) => at_max,
                };
                if values.is_empty() {
                    return "true".to_owned();
                }
                let names: Vec<String> = columns.iter().take(values.len()).map(part_sql).collect();
                let values: Vec<String> = values
                    .iter()
                    .zip(&columns)
                    .map(|(value, column)| literal(value, column.ty))
                    .collect();
                format!("({}) {operator} ({})", names.join(", "), values.join(", "))
            };
            let whole = columns.iter().map(|column| format!("{} IS NOT NULL", part_sql(column)));
            let sides = [side(from, (">=", ">=", ">")), side(to, ("<", "<", "<="))];
            Some(format!("({})", whole.chain(sides).collect::<Vec<_>>().join(" AND ")))
        }
        PartitionBound::Hash { .. } | PartitionBound::Default => None,
    }
}

/// ALTER TABLE … ATTACH PARTITION.
pub(super) async fn attach(
    session: &mut SessionState,
    parent: Oid,
    partition: &ObjectName,
    tree: Option<&ForValues>,
) -> Result<(), Report> {
    let parent = prepare(session, parent).await?;
    let around = DdlContext::of(session);
    let found = around.table(partition)?.ok_or_else(|| missing_relation(partition))?;
    let table = locked(session, found.oid).await?;
    refuse_unfit(&around, &parent, &table)?;
    let bound = bound(session, &parent, &table.name, tree).await?;
    if has_row_outside(session, &parent, &table, &bound).await? {
        let message =
            format!("partition constraint of relation \"{}\" is violated by some row", table.name);
        return Err(Report::new(SqlState::CHECK_VIOLATION, message));
    }
    for member in std::iter::once(Arc::clone(&table)).chain(around.state.descendants(table.oid)) {
        locked(session, member.oid).await?;
        add_missing(session, &parent, &member).await?;
    }
    redefine(session, table.oid, |table, around| {
        inherits::inherit(table, &parent)?;
        // A partition has nothing of its own.
        let columns = table.columns.iter_mut().map(|column| &mut column.inheritance);
        let inherited = columns
            .chain(table.checks.iter_mut().map(|check| &mut check.inheritance))
            .filter(|i| i.is_inherited());
        inherited.for_each(|inheritance| inheritance.is_inherited_only = true);
        table.partition_bound = Some(bound.clone());
        divided(around, &parent)
    })
    .await?;
    partition_triggers::spread(session, table.oid).await
}

/// Gives a table the keys, indexes and foreign keys of a partitioned table that it lacks.
async fn add_missing(
    session: &mut SessionState,
    parent: &Table,
    table: &Table,
) -> Result<(), Report> {
    for unique in parent.keys().filter(|unique| same_key(parent, &unique.name, table).is_none()) {
        let columns = unique
            .columns
            .iter()
            .filter_map(|attnum| parent.column(*attnum))
            .map(|column| column.name.clone())
            .collect();
        let draft = UniqueDraft {
            is_primary: unique.is_primary,
            columns,
            timing: parent.timing_of(unique),
            ..UniqueDraft::default()
        };
        add_unique(session, table.oid, draft).await?;
    }
    create_index::add_missing(session, parent, table.oid).await?;
    let mut ids = Ids::take(session, 1 + parent.foreign_keys.len()).await?;
    for mut key in foreign_keys(parent, table, &mut ids)?
        .into_iter()
        .filter(|key| same_key(parent, &key.name, table).is_none())
    {
        if constraint_names(table).any(|taken| *taken == key.name) {
            key.name = generated_name(&table.name, &key.name, "fkey");
        }
        alter_foreign_key::add_copy(session, table.oid, key).await?;
    }
    Ok(())
}

/// Whether a table has a row that does not belong into a partition with that bound, or into one
/// that the partitioned table is in.
async fn has_row_outside(
    session: &mut SessionState,
    parent: &Arc<Table>,
    table: &Table,
    bound: &PartitionBound,
) -> Result<bool, Report> {
    let around = DdlContext::of(session);
    let mut outside = vec!["false".to_owned()];
    let mut has_hash = false;
    let (mut whole, mut of_part) = (Arc::clone(parent), Some(bound.clone()));
    while let Some(bound) = of_part {
        match (&bound, condition(&whole, &bound)) {
            (_, Some(condition)) => outside.push(format!("NOT {condition}")),
            (PartitionBound::Default, None) => {
                outside.extend(
                    around
                        .state
                        .children(whole.oid)
                        .filter_map(|other| condition(&whole, other.partition_bound.as_ref()?)),
                );
            }
            (_, None) => has_hash = true,
        }
        let Some(next) = whole
            .parents
            .first()
            .filter(|_| whole.partition_bound.is_some())
            .and_then(|next| around.state.table(*next))
        else {
            break;
        };
        (of_part, whole) = (whole.partition_bound.clone(), next);
    }
    let name = qualified(&around, table);
    if has_row_now(session, &format!("SELECT 1 FROM {name} WHERE {} LIMIT 1", outside.join(" OR ")))
        .await?
    {
        return Ok(true);
    }
    if !has_hash {
        return Ok(false);
    }
    // No condition of SQL tells it.
    let attached =
        Table { parents: vec![parent.oid], partition_bound: Some(bound.clone()), ..table.clone() };
    let membership = Membership::new(&around.state, &attached);
    let types: Vec<SqlType> = table.visible_columns().map(|column| column.ty).collect();
    let snapshot = session.transaction.exchange_snapshot(None);
    let rows = rows_of(session, &format!("SELECT * FROM {name}"), &types).await;
    session.transaction.exchange_snapshot(snapshot);
    for row in rows? {
        if !membership.holds(&row)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn refuse_unfit(around: &DdlContext, parent: &Table, table: &Table) -> Result<(), Report> {
    let wrong = |message: String| Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
    if table.partition_bound.is_some() {
        return wrong(format!("\"{}\" is already a partition", table.name));
    }
    if !table.parents.is_empty() {
        return wrong("cannot attach inheritance child as partition".to_owned());
    }
    if !table.is_declaratively_partitioned() && around.state.children(table.oid).next().is_some() {
        return wrong("cannot attach inheritance parent as partition".to_owned());
    }
    if table.oid == parent.oid
        || around.state.descendants(table.oid).iter().any(|heir| heir.oid == parent.oid)
    {
        return Err(Report::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!(
                "\"{}\" is already a child of \"{}\".",
                parent.name, table.name
            )));
    }
    let is_temporary =
        around.state.schema(table.schema).is_some_and(|schema| schema.owner.is_some());
    refuse_persistence(around, parent, is_temporary, "attach")?;
    if let Some(column) =
        table.visible_columns().find(|column| parent.column_named(&column.name).is_none())
    {
        let message = format!(
            "table \"{}\" contains column \"{}\" not found in parent \"{}\"",
            table.name, column.name, parent.name
        );
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message)
            .with_detail("The new partition may contain only the columns present in parent."));
    }
    Ok(())
}

/// ALTER TABLE … DETACH PARTITION.
pub(super) async fn detach(
    session: &mut SessionState,
    parent: Oid,
    partition: &ObjectName,
    finalize: bool,
) -> Result<(), Report> {
    let parent = locked(session, parent).await?;
    let around = DdlContext::of(session);
    if !parent.is_declaratively_partitioned() {
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("table \"{}\" is not partitioned", parent.name),
        ));
    }
    let found = around.table(partition)?.ok_or_else(|| missing_relation(partition))?;
    let table = locked(session, found.oid).await?;
    if !table.parents.contains(&parent.oid) {
        let message = format!(
            "relation \"{}\" is not a partition of relation \"{}\"",
            table.name, parent.name
        );
        return Err(Report::new(SqlState::UNDEFINED_TABLE, message));
    }
    if finalize {
        // CONCURRENTLY leaves nothing to be done.
        let message = format!("cannot complete detaching partition \"{}\"", table.name);
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("There's no pending concurrent detach."));
    }
    redefine(session, table.oid, |table, around| {
        inherits::leave(table, &parent)?;
        table.partition_bound = None;
        // A snapshot from before has the partition's rows in the table
        // ([`query::access::table_tree`]).
        Ok(vec![Change::PutPartitionMap(with_next_epochs(&around.state, &parent)?)])
    })
    .await?;
    for (whole, child) in around.state.referencing_rows_of(&parent) {
        for key in
            child.foreign_keys.iter().filter(|key| key.referenced == whole && key.is_validated)
        {
            let is_violation = |report: &Report| report.sqlstate == SqlState::FOREIGN_KEY_VIOLATION;
            let message = format!(
                "removing partition \"{}\" violates foreign key constraint \"{}\"",
                table.name, key.name
            );
            let checked = alter_foreign_key::validate_rows(session, child.oid, key).await;
            checked.map_err(|report| {
                if is_violation(&report) { Report { message, ..report } } else { report }
            })?;
        }
    }
    partition_triggers::spread(session, table.oid).await
}
