//! The log filter names components, and the component `coordinator` consists of several crates.

const COORDINATOR_PARTS: [&str; 6] = ["schema", "txn", "executor", "ddl", "pg_catalog", "routines"];

/// openraft warns of each heartbeat that fails, and `cluster` logs what matters of that. A
/// directive of the user's comes later, and wins.
const QUIET: &str = "openraft=off,";

/// Extends a level for `coordinator` to its crates. Their directives come first, so that a level
/// given for one of them wins.
pub(crate) fn with_parts(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.strip_prefix("coordinator"));
    let levels = levels.filter(|level| level.is_empty() || level.starts_with('='));
    let parts: String =
        levels.flat_map(|level| COORDINATOR_PARTS.map(|part| format!("{part}{level},"))).collect();
    format!("{QUIET}{parts}{filter}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_for_the_coordinator_reaches_its_crates() {
        let expanded = "openraft=off,schema=debug,txn=debug,executor=debug,ddl=debug,\
                        pg_catalog=debug,routines=debug,warn,coordinator=debug";
        assert_eq!(with_parts("warn,coordinator=debug"), expanded);
        assert_eq!(
            with_parts("info,coordinator::wire=debug"),
            "openraft=off,info,coordinator::wire=debug"
        );
    }
}
