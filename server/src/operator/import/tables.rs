//! The relations of users, and the tables whose rows are copied, published and compared.
//!
//! The two servers hash differently, so a row may be in another hash partition at each. Therefore
//! **a table with hash partitions counts as one table**, and its partitions do not count.

use std::collections::BTreeMap;

use super::side::Side;
use super::{Result, refused};

/// The relations of users, as `c` with the quoted `name`.
pub(super) const RELATIONS: &str = "(
    SELECT c.oid, c.relkind, c.relpersistence, c.relreplident, c.relowner, c.relispopulated,
        c.relacl, c.relforcerowsecurity, format('%I.%I', n.nspname, c.relname) AS name
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname !~ '^pg_'
        AND n.nspname NOT IN ('information_schema', 'partita', 'partita_import')
        AND c.oid NOT IN (SELECT objid FROM pg_depend
            WHERE deptype = 'e' AND classid = 'pg_class'::regclass)) c";
/// Whether `c` has hash partitions.
pub(super) const IS_HASHED: &str =
    "c.oid IN (SELECT partrelid FROM pg_partitioned_table WHERE partstrat = 'h')";
/// The tables with hash partitions above `c`, as `above`. A condition may follow.
pub(super) const HASHED_ANCESTORS: &str = "FROM pg_partition_ancestors(c.oid) a
    JOIN pg_partitioned_table ON partrelid = a.relid JOIN pg_class above ON above.oid = a.relid
    WHERE partstrat = 'h' AND a.relid <> c.oid";

/// By quoted name.
pub(super) type Tables = BTreeMap<String, Table>;

#[derive(Default)]
pub(super) struct Table {
    pub(super) columns: Vec<Column>,
    /// Whether its rows are in hash partitions.
    pub(super) is_hashed: bool,
}

pub(super) struct Column {
    /// Quoted.
    pub(super) name: String,
    ty: String,
    pub(super) is_key: bool,
    pub(super) is_generated: bool,
}

impl Table {
    /// How a statement names its rows, given its name.
    pub(super) fn rows_of(&self, name: &str) -> String {
        if self.is_hashed { name.to_owned() } else { format!("ONLY {name}") }
    }

    fn types(&self) -> BTreeMap<&str, &str> {
        self.columns.iter().map(|it| (it.name.as_str(), it.ty.as_str())).collect()
    }
}

/// The index that is the replica identity of the table `alias`. A condition may follow.
pub(super) fn identity_index(alias: &str) -> String {
    format!(
        "pg_index WHERE indrelid = {alias}.oid AND indimmediate AND indisvalid
        AND ({alias}.relreplident = 'd' AND indisprimary
            OR {alias}.relreplident = 'i' AND indisreplident)"
    )
}

/// Whether a publication would make the updates and deletes of `c` fail, for want of an identity.
pub(super) fn lacks_identity() -> String {
    let index = identity_index("c");
    format!("relkind = 'r' AND relreplident <> 'f' AND NOT EXISTS (SELECT FROM {index})")
}

impl Side {
    /// The names of the relations that meet a condition on [`RELATIONS`], the oldest first.
    pub(super) async fn relations(&self, condition: &str) -> Result<Vec<String>> {
        self.lines(&format!("SELECT name FROM {RELATIONS} WHERE {condition} ORDER BY c.oid")).await
    }

    /// The tables that have rows at this server, which is the source, if the target has the same
    /// tables with the same columns.
    pub(super) async fn same_tables(&self, target: &Self) -> Result<Tables> {
        let (mut own, others) = (self.all_tables().await?, target.all_tables().await?);
        let names = own.keys().chain(others.keys().filter(|name| !own.contains_key(*name)));
        let differing: Vec<&str> = names
            .filter(|name| own.get(*name).map(Table::types) != others.get(*name).map(Table::types))
            .map(String::as_str)
            .collect();
        if !differing.is_empty() {
            let tables = differing.join(", ");
            return Err(refused(format!(
                "these tables are missing on one side, or have other columns: {tables}"
            )));
        }
        let with_rows = format!(
            "SELECT name, relkind = 'p' FROM {RELATIONS}
            WHERE (relkind = 'r' OR {IS_HASHED}) AND NOT EXISTS (SELECT {HASHED_ANCESTORS})"
        );
        let take = |[name, is_hashed]: [String; 2]| {
            let table = Table { is_hashed: is_hashed == "t", ..own.remove(&name)? };
            Some((name, table))
        };
        Ok(self.rows(&with_rows).await?.into_iter().filter_map(take).collect())
    }

    /// Creates a publication of these tables. `options` is empty, or begins with a comma.
    pub(super) async fn publish(&self, name: &str, tables: &Tables, options: &str) -> Result<()> {
        let names: Vec<String> = tables.keys().map(|table| format!("ONLY {table}")).collect();
        let list = if names.is_empty() {
            String::new()
        } else {
            format!("FOR TABLE {}", names.join(", "))
        };
        self.change_schema(&format!(
            "CREATE PUBLICATION {name} {list} WITH (publish_via_partition_root = true{options})"
        ))
        .await
    }

    async fn all_tables(&self) -> Result<Tables> {
        let sql = format!(
            "SELECT name, quote_ident(attname), format_type(atttypid, atttypmod),
                attnum = ANY (conkey), attgenerated <> ''
            FROM {RELATIONS}
                LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                LEFT JOIN pg_constraint ON conrelid = c.oid AND contype = 'p'
            WHERE relkind IN ('r', 'p') ORDER BY c.oid, attnum"
        );
        let mut tables = Tables::new();
        for [table, name, ty, key, generated] in self.rows(&sql).await? {
            let column = Column { name, ty, is_key: key == "t", is_generated: generated == "t" };
            let columns = &mut tables.entry(table).or_default().columns;
            columns.extend(Some(column).filter(|column| !column.name.is_empty()));
        }
        Ok(tables)
    }
}
