//! What a dump of one database lacks: roles, memberships, the database's own privileges, and
//! settings. **No role may do more at the target than at the source.** Where that cannot be
//! arranged, it is a problem of the check, or the privilege is withheld and named.

use std::collections::{BTreeMap, BTreeSet};

use types::text::quoting::{quote_ident, quote_literal};

use super::check::Findings;
use super::side::{OWN_DATABASE, Side};
use super::{Import, Result};

/// The attributes that give a role more rights. Each has a keyword with NO too.
const ATTRIBUTES: [(&str, &str); 7] = [
    ("SUPERUSER", "rolsuper"),
    ("INHERIT", "rolinherit"),
    ("CREATEROLE", "rolcreaterole"),
    ("CREATEDB", "rolcreatedb"),
    ("LOGIN", "rolcanlogin"),
    ("REPLICATION", "rolreplication"),
    ("BYPASSRLS", "rolbypassrls"),
];
/// Each group and member, with the options of all its grants together. Version 16 added two.
const MEMBERSHIPS: &str = "
    SELECT pg_get_userbyid(roleid), pg_get_userbyid(member), concat(
        'ADMIN ' || bool_or(admin_option),
        ', INHERIT ' || bool_or((to_jsonb(m) ->> 'inherit_option')::bool),
        ', SET ' || bool_or((to_jsonb(m) ->> 'set_option')::bool))
    FROM pg_auth_members m WHERE pg_get_userbyid(member) !~ '^pg_' GROUP BY roleid, member";
/// The role (empty for all), whether the setting is for all databases, its name, and its value in
/// SQL. A later row overrides an earlier one. The elements of a list are quoted one by one.
const SETTINGS: &str = r#"
    SELECT rolname, setdatabase = 0, name,
        CASE WHEN name IN ('search_path', 'temp_tablespaces') OR name LIKE '%\_preload\_libraries'
        THEN coalesce((
            SELECT string_agg(quote_literal(coalesce(replace(m[1], '""', '"'), m[2])),
                ', ' ORDER BY n)
            FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^,\s]+)', 'g') WITH ORDINALITY r (m, n)
        ), '''''')
        ELSE quote_literal(value) END
    FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) entry,
        split_part(entry, '=', 1) name, substr(entry, length(name) + 2) value
    WHERE setdatabase IN (0, {}) ORDER BY setdatabase <> 0"#;

/// The roles of one server by name, each with the keywords of its [`ATTRIBUTES`].
type Roles = BTreeMap<String, BTreeSet<&'static str>>;

/// The roles of both servers.
struct BothRoles {
    source: Roles,
    target: Roles,
    /// The source's roles that own something in the database, have privileges there, or take part
    /// in a membership.
    involved: BTreeSet<String>,
}

impl BothRoles {
    /// The attributes that a role has only at the target.
    fn surplus(&self, role: &str) -> Vec<&'static str> {
        match (self.source.get(role), self.target.get(role)) {
            (Some(theirs), Some(ours)) if !theirs.contains("SUPERUSER") => {
                ours.difference(theirs).copied().collect()
            }
            _ => Vec::new(),
        }
    }
}

async fn roles(side: &Side) -> Result<Roles> {
    let columns = ATTRIBUTES.map(|(_, column)| column).join(", ");
    let rows = side.rows::<8>(&format!("SELECT rolname, {columns} FROM pg_roles")).await?;
    let role = |[name, flags @ ..]: [String; 8]| {
        let held = ATTRIBUTES.iter().zip(flags).filter(|(_, flag)| flag == "t");
        (name, held.map(|((keyword, _), _)| *keyword).collect())
    };
    Ok(rows.into_iter().map(role).collect())
}

/// Whether a member inherits from a group, may act as it, and may grant it.
async fn abilities(side: &Side, member: &str, group: &str, set: &str) -> Result<Vec<bool>> {
    let [member, group] = [member, group].map(quote_literal);
    let tests = ["USAGE", set, "MEMBER WITH ADMIN OPTION"]
        .map(|mode| format!("pg_has_role({member}, {group}, '{mode}')"));
    let rows = side.rows::<3>(&format!("SELECT {}", tests.join(", "))).await?;
    Ok(rows.into_iter().flatten().map(|it| it == "t").collect())
}

impl Import {
    /// The statements that precede the schema. The role at the target is a superuser.
    pub(super) async fn roles_script(&self, found: &mut Findings) -> Result<String> {
        let involved = format!(
            "SELECT rolname FROM pg_roles WHERE oid IN (
                SELECT refobjid FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass
                    AND {OWN_DATABASE} IN (dbid, CASE WHEN dbid = 0 THEN objid END)
                UNION SELECT unnest(ARRAY[roleid, member]) FROM pg_auth_members)"
        );
        let both = BothRoles {
            source: roles(&self.source).await?,
            target: roles(&self.target).await?,
            involved: self.source.lines(&involved).await?.into_iter().collect(),
        };
        self.check_attributes(&both, found).await?;
        self.check_memberships(&both, found).await?;
        let database = self.target.value("SELECT quote_ident(current_database())").await?;
        Ok([
            self.creating_roles(&both, found).await?,
            self.granting_memberships(&both, found).await?,
            self.granting_database(&database).await?,
            self.storing_settings(&database, &both, found).await?,
        ]
        .concat())
    }

    /// A role that the target has already would pass its attributes to the objects and members that
    /// it gets.
    async fn check_attributes(&self, both: &BothRoles, found: &mut Findings) -> Result<()> {
        let importer = self.target.value("SELECT current_user").await?;
        for role in both.involved.iter().filter(|role| !role.starts_with("pg_")) {
            let surplus = both.surplus(role).join(", ");
            if surplus.is_empty() {
                continue;
            }
            let what =
                format!("the role {role} has {surplus} at the target, but not at the source");
            if *role == importer {
                found.warning(format!(
                    "Because it imports, {what}. Its views and SECURITY DEFINER functions will \
                     have those rights too."
                ));
            } else {
                found.problem(&what, "Make the two equal, or rename one of them.");
            }
        }
        Ok(())
    }

    /// A membership that the target has already would pass on the privileges that its group gets.
    async fn check_memberships(&self, both: &BothRoles, found: &mut Findings) -> Result<()> {
        let set = if self.source.version().await? >= 16 { "SET" } else { "MEMBER" };
        let present = "SELECT DISTINCT pg_get_userbyid(roleid), rolname
            FROM pg_auth_members JOIN pg_roles r ON r.oid = member
            WHERE NOT rolsuper AND rolname !~ '^pg_' ORDER BY 1, 2";
        for [group, member] in self.target.rows(present).await? {
            let is_predefined = group.starts_with("pg_");
            if !both.source.contains_key(&member) {
                if both.involved.contains(&group) && !is_predefined {
                    found.warning(format!(
                        "The role {member}, which only the target has, is a member of {group}."
                    ));
                }
                continue;
            }
            let matters = both.involved.contains(if is_predefined { &member } else { &group });
            if !matters {
                continue;
            }
            let ours = abilities(&self.target, &member, &group, "SET").await?;
            let theirs = match both.source.contains_key(&group) {
                true => abilities(&self.source, &member, &group, set).await?,
                false => vec![false; ours.len()],
            };
            if ours.iter().zip(theirs).any(|(ours, theirs)| *ours && !theirs) {
                found.problem(
                    &format!("{member} gets more from {group} at the target than at the source"),
                    "Make the two memberships equal, or rename one of the roles.",
                );
            }
        }
        Ok(())
    }

    async fn creating_roles(&self, both: &BothRoles, found: &mut Findings) -> Result<String> {
        let source = &self.source;
        let has_passwords =
            source.holds("SELECT has_table_privilege('pg_authid', 'SELECT')").await?;
        let sql = format!(
            "SELECT rolname, format('CONNECTION LIMIT %s PASSWORD %L%s', rolconnlimit,
                nullif(rolpassword, '********'), ' VALID UNTIL ' || quote_literal(rolvaliduntil))
            FROM {} WHERE rolname !~ '^pg_' ORDER BY oid",
            if has_passwords { "pg_authid" } else { "pg_roles" }
        );
        let is_limited = source.version().await? >= 16;
        let (mut script, mut withheld) = (String::new(), Vec::new());
        for [name, login] in source.rows(&sql).await? {
            if both.target.contains_key(&name) {
                continue;
            }
            let mut held = both.source.get(&name).cloned().unwrap_or_default();
            // Here, as in PostgreSQL 15, CREATEROLE lets a role make itself a member of any other.
            if is_limited && !held.contains("SUPERUSER") && held.remove("CREATEROLE") {
                withheld.push(name.clone());
            }
            let keywords = ATTRIBUTES
                .map(|(it, _)| if held.contains(it) { it.to_owned() } else { format!("NO{it}") });
            script +=
                &format!("CREATE ROLE {} {} {login};\n", quote_ident(&name), keywords.join(" "));
        }
        if !has_passwords && !script.is_empty() {
            found.warning("This role cannot read the passwords of roles; set them at the target.");
        }
        found.not_copied("CREATEROLE, which here allows joining any role", &withheld);
        Ok(script)
    }

    /// Memberships between two roles that the target has already stay as they are.
    async fn granting_memberships(&self, both: &BothRoles, found: &mut Findings) -> Result<String> {
        let (mut script, mut left_out) = (String::new(), Vec::new());
        let present =
            "SELECT pg_get_userbyid(roleid), pg_get_userbyid(member) FROM pg_auth_members";
        let present: BTreeSet<[String; 2]> = self.target.rows(present).await?.into_iter().collect();
        for [group, member, options] in self.source.rows(MEMBERSHIPS).await? {
            let [has_group, has_member] = [&group, &member].map(|it| both.target.contains_key(it));
            let is_missing = !has_group && group.starts_with("pg_");
            if present.contains(&[group.clone(), member.clone()]) {
                continue;
            }
            if (has_group && has_member) || is_missing || !both.surplus(&group).is_empty() {
                left_out.push(format!("{member} in {group}"));
            } else {
                let [group, member] = [&group, &member].map(|it| quote_ident(it));
                script += &format!("GRANT {group} TO {member} WITH {options};\n");
            }
        }
        found.not_copied("memberships", &left_out);
        Ok(script)
    }

    /// Gives the target's database the owner, the limit and the privileges of the source's.
    async fn granting_database(&self, database: &str) -> Result<String> {
        let grantee =
            "CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END";
        let own = "datname = current_database()";
        let sql = format!(
            "SELECT quote_ident(pg_get_userbyid(datdba)), datconnlimit FROM pg_database WHERE {own}"
        );
        let mut script = String::new();
        let granted =
            format!("SELECT DISTINCT {grantee} FROM pg_database, aclexplode(datacl) WHERE {own}");
        for grantee in self.target.lines(&granted).await? {
            script += &format!("REVOKE ALL ON DATABASE {database} FROM {grantee} CASCADE;\n");
        }
        for [owner, limit] in self.source.rows(&sql).await? {
            script += &format!(
                "ALTER DATABASE {database} OWNER TO {owner};
                ALTER DATABASE {database} CONNECTION LIMIT {limit};
                REVOKE ALL ON DATABASE {database} FROM PUBLIC, {owner};\n"
            );
        }
        let grants = format!(
            "SELECT privilege_type, {grantee}, CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END
            FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba))) WHERE {own}"
        );
        for [privilege, grantee, option] in self.source.rows(&grants).await? {
            script += &format!("GRANT {privilege} ON DATABASE {database} TO {grantee} {option};\n");
        }
        Ok(script)
    }

    /// A role that the target has already gets its settings only for this database.
    async fn storing_settings(
        &self,
        database: &str,
        both: &BothRoles,
        found: &mut Findings,
    ) -> Result<String> {
        let (mut script, mut left_out) = (String::new(), BTreeSet::new());
        let rows = self.source.rows(&SETTINGS.replace("{}", OWN_DATABASE)).await?;
        for [role, is_general, name, value] in rows {
            let set = format!("SET {} TO {value}", quote_ident(&name));
            // The role that the setting `role` names may not exist yet.
            if name != "role" && !self.accepts(&format!("ALTER DATABASE {database} {set}")).await? {
                left_out.insert(name);
                continue;
            }
            let subject = if role.is_empty() {
                format!("DATABASE {database}")
            } else if is_general == "t" && !both.target.contains_key(&role) {
                format!("ROLE {}", quote_ident(&role))
            } else {
                format!("ROLE {} IN DATABASE {database}", quote_ident(&role))
            };
            script += &format!("ALTER {subject} {set};\n");
        }
        found.not_copied("settings that the target refuses", &Vec::from_iter(left_out));
        Ok(script)
    }

    /// Tries a statement at the target, and rolls it back.
    async fn accepts(&self, sql: &str) -> Result<bool> {
        let tried = self.target.execute(&format!("BEGIN; {sql}")).await;
        self.target.execute("ROLLBACK").await?;
        Ok(tried.is_ok())
    }
}
