//! Session information functions: version, database, user, search path, types of values,
//! encodings.

use common::datum::Datum;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::version::PostgresVersion;
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::numeric::size_text;
use types::text::character_sets;
use types::value::stored_size;

use super::catalog_information::ask_catalog;
use crate::definition::{Args, Build, Definition, build, from_report, row, text};
use crate::error::FunctionError;
use crate::family::Family;
use crate::literals::literal;
use crate::typed_expr::TypedExpr;

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("version() text", |a| text(version(a.settings().version))).stable(),
        row("current_schema() name", current_schema).stable(),
        row("current_schemas(bool) name[]", current_schemas).stable(),
        row("pg_backend_pid() int4", |a| Ok(Datum::Int4(a.settings().backend_pid))).stable(),
        build("pg_collation_for(any) text", |_, args| match args.as_slice() {
            [only] => crate::collation::name_of(only),
            _ => Err(FunctionError::Internal("pg_collation_for has one argument".into())),
        }),
        row("pg_typeof(any) regtype", |a| Ok(Datum::Oid(a.ty(0).oid().0))).nullable().stable(),
        row("format_type(oid,int4) text", format_type).nullable().stable(),
        row("getdatabaseencoding() name", |_| text("UTF8")).stable(),
        row("pg_client_encoding() name", client_encoding).stable(),
        row("pg_encoding_to_char(int4) name", |a| text(character_sets::name(a.int4(0)?))).stable(),
        row("pg_char_to_encoding(name) int4", |a| {
            Ok(Datum::Int4(character_sets::number(a.text(0)?)))
        })
        .stable(),
        row("pg_encoding_max_length(int4) int4", |a| {
            Ok(character_sets::max_length(a.int4(0)?).map_or(Datum::Null, Datum::Int4))
        }),
        build("pg_column_size(any) int4", column_size),
        row(VALUE_SIZE, |a| {
            let size = stored_size::size(a.value(0), a.ty(0), a.bool(1)?)
                .and_then(|size| i32::try_from(size).ok());
            Ok(size.map_or(Datum::Null, Datum::Int4))
        })
        .hidden(),
        row("pg_size_pretty(int8) text", |a| text(size_text::pretty(a.int8(0)?))),
        row("pg_size_pretty(numeric) text", |a| text(size_text::pretty_numeric(a.numeric(0)?))),
        row("pg_size_bytes(text) int8", |a| size_text::bytes(a.text(0)?).map(Datum::Int8)),
        // No node replays another's log as a standby does.
        row("pg_is_in_recovery() bool", |_| Ok(Datum::Bool(false))).stable(),
        row("pg_is_wal_replay_paused() bool", not_in_recovery).stable(),
        row("pg_get_wal_replay_pause_state() text", not_in_recovery).stable(),
        row("pg_my_temp_schema() oid", my_temporary_schema).stable(),
        row("pg_is_other_temp_schema(oid) bool", is_other_temporary_schema).stable(),
        // The log goes to no file, and no transaction waits for a safe snapshot.
        row("pg_current_logfile() text", |_| Ok(Datum::Null)).stable(),
        row("pg_current_logfile(text) text", current_logfile).stable(),
        row("pg_safe_snapshot_blocking_pids(int4) int4[]", |_| Ok(Datum::Array(Vec::new().into())))
            .stable(),
        row("pg_jit_available() bool", |_| Ok(Datum::Bool(false))).stable(),
        row("pg_trigger_depth() int4", |a| Ok(Datum::Int4(a.settings().trigger_depth))).stable(),
        row("num_nulls(variadic any) int4", |a| count(a, true)).nullable(),
        row("num_nonnulls(variadic any) int4", |a| count(a, false)).nullable(),
    ];
    for name in ["current_user", "current_role", "user", "getpgusername"] {
        out.push(row(&format!("{name}() name"), |a| text(a.settings().user.as_ref())).stable());
    }
    out.push(row("session_user() name", |a| text(a.settings().session_user.as_ref())).stable());
    for name in ["current_database", "current_catalog"] {
        out.push(row(&format!("{name}() name"), |a| text(a.settings().database.as_ref())).stable());
    }
    for signature in [
        "inet_client_addr() inet",
        "inet_client_port() int4",
        "inet_server_addr() inet",
        "inet_server_port() int4",
    ] {
        out.push(row(signature, ask_catalog).stable());
    }
    out
}

fn current_logfile(args: &Args<'_>) -> Result<Datum, ValueError> {
    match args.text(0)? {
        "stderr" | "csvlog" | "jsonlog" => Ok(Datum::Null),
        other => Err(ValueError::Other {
            sqlstate: SqlState::INVALID_PARAMETER_VALUE,
            message: format!("log format \"{other}\" is not supported"),
            detail: None,
            hint: Some(
                "The supported log formats are \"stderr\", \"csvlog\", and \"jsonlog\".".to_owned(),
            ),
        }),
    }
}

/// Without a session there is no client whose encoding could differ from the server's.
fn client_encoding(args: &Args<'_>) -> Result<Datum, ValueError> {
    match args.catalog() {
        Some(catalog) => catalog
            .call("current_setting", &[Datum::Text("client_encoding".to_owned())])
            .map_err(from_report),
        None => text("UTF8"),
    }
}

/// `(value, whether it comes out of a table)`
const VALUE_SIZE: &str = "value_size(any,bool) int4";

fn column_size(_: &Build<'_>, mut args: Vec<TypedExpr>) -> crate::error::Result<TypedExpr> {
    let value = args.remove(0);
    let is_column =
        literal(&Datum::Bool(matches!(value.expr, Expr::Column(_))), Scalar::Bool.into());
    let call = FAMILY.call(
        VALUE_SIZE,
        vec![value.ty, Scalar::Bool.into()],
        Scalar::Int4.into(),
        vec![value.expr, is_column.expr],
    );
    Ok(TypedExpr::new(call, Scalar::Int4))
}

fn version(version: PostgresVersion) -> String {
    format!(
        "PostgreSQL {} on {}-{}, {}-bit",
        version.server_version(),
        std::env::consts::ARCH,
        std::env::consts::OS,
        usize::BITS
    )
}

/// What is known of an argument while binding: its collation, and that it has no type yet; `None`
/// where the call is an ordinary one.
pub(crate) fn known_of(name: &str, args: &[TypedExpr]) -> Option<crate::error::Result<TypedExpr>> {
    match args {
        [only] if name == "pg_collation_for" && only.is_unknown() => {
            Some(crate::collation::name_of(only))
        }
        [only]
            if name == "pg_typeof"
                && matches!(only.expr, Expr::Literal(..))
                && only.is_unknown() =>
        {
            Some(Ok(literal(&Datum::Oid(Scalar::Unknown.oid().0), Scalar::Regtype.into())))
        }
        _ => None,
    }
}

/// The schemas of the search path that exist.
fn search_path(args: &Args<'_>) -> Result<Vec<String>, ValueError> {
    let settings = args.settings();
    let catalog = args.catalog();
    let mut out = Vec::with_capacity(settings.search_path.len());
    for schema in settings.search_path.iter() {
        let schema =
            if schema == "$user" { settings.user.as_ref() } else { settings.schema_meant(schema) };
        let exists = match &catalog {
            Some(catalog) => {
                let quoted = format!("\"{}\"", schema.replace('"', "\"\""));
                catalog
                    .object_by_name(Scalar::Regnamespace, &quoted)
                    .map_err(from_report)?
                    .is_some()
            }
            None => true,
        };
        if exists {
            out.push(schema.to_owned());
        }
    }
    Ok(out)
}

fn current_schema(args: &Args<'_>) -> Result<Datum, ValueError> {
    Ok(search_path(args)?.into_iter().next().map_or(Datum::Null, Datum::Text))
}

fn current_schemas(args: &Args<'_>) -> Result<Datum, ValueError> {
    let mut schemas = search_path(args)?;
    if args.bool(0)? && !schemas.iter().any(|s| s == "pg_catalog") {
        schemas.insert(0, "pg_catalog".to_owned());
    }
    if args.bool(0)?
        && let Some(temporary) = &args.settings().temporary_schema
        && !schemas.iter().any(|s| **s == **temporary)
    {
        schemas.insert(0, temporary.as_ref().to_owned());
    }
    Ok(Datum::Array(schemas.into_iter().map(Datum::Text).collect()))
}

fn my_temporary_schema(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (Some(catalog), Some(schema)) = (args.catalog(), &args.settings().temporary_schema) else {
        return Ok(Datum::Oid(0));
    };
    let found = catalog.object_by_name(Scalar::Regnamespace, schema).map_err(from_report)?;
    Ok(Datum::Oid(found.unwrap_or(0)))
}

fn is_other_temporary_schema(args: &Args<'_>) -> Result<Datum, ValueError> {
    let name = args
        .catalog()
        .and_then(|catalog| catalog.object_name(Scalar::Regnamespace, args.oid(0).ok()?));
    Ok(Datum::Bool(name.is_some_and(|name| {
        name.strip_prefix("pg_temp_").is_some()
            && args.settings().temporary_schema.as_deref() != Some(name.as_str())
    })))
}

/// Whether a type has neither a name in the grammar nor modifiers of its own.
fn shows_any_modifier(scalar: Scalar) -> bool {
    use Scalar as S;
    !matches!(
        scalar,
        S::Bool
            | S::Int2
            | S::Int4
            | S::Int8
            | S::Float4
            | S::Float8
            | S::Numeric
            | S::Bpchar
            | S::Varchar
    ) && !matches!(
        scalar,
        S::Bit | S::Varbit | S::Time | S::Timetz | S::Timestamp | S::Timestamptz | S::Interval
    )
}

/// A type with its modifier; NULL for the modifier also means the type as it is declared, not as a
/// value of it is.
fn format_type(args: &Args<'_>) -> Result<Datum, ValueError> {
    if args.is_null(0) {
        return Ok(Datum::Null);
    }
    let oid = args.oid(0)?;
    if oid == 0 {
        return text("-");
    }
    let modifier = if args.is_null(1) { None } else { Some(args.int4(1)?) };
    // The name of an extension's type may need its schema.
    let is_own = |ty: &SqlType| {
        common::user_types::extensions::Extension::of_type(ty.scalar).is_none()
            || args.catalog().is_none()
    };
    if let Some(ty) = SqlType::from_oid(Oid(oid)).filter(is_own) {
        return text(match (ty.scalar, modifier) {
            (_, None) => ty.plain_name(),
            _ if ty.is_vector() => ty.plain_name(),
            (scalar, Some(modifier @ 0..)) if shows_any_modifier(scalar) => {
                format!(
                    "{}({modifier}){}",
                    ty.element().display_name(),
                    if ty.is_array { "[]" } else { "" }
                )
            }
            (_, modifier) => {
                SqlType { typmod: modifier.unwrap_or(-1).max(-1), ..ty }.display_name()
            }
        });
    }
    // Types of rows and others that values cannot have are the catalog's.
    match args.catalog() {
        Some(_) => match ask_catalog(args)? {
            Datum::Null => text("???"),
            Datum::Text(name)
                if let Some(dimensions @ 0..) = modifier
                    && SqlType::from_oid(Oid(oid)).is_some() =>
            {
                let (element, array) = name.split_at(name.trim_end_matches("[]").len());
                text(format!("{element}({dimensions}){array}"))
            }
            name => Ok(name),
        },
        None => text("???"),
    }
}

fn not_in_recovery(_: &Args<'_>) -> Result<Datum, ValueError> {
    Err(ValueError::Other {
        sqlstate: SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        message: "recovery is not in progress".to_owned(),
        detail: None,
        hint: Some("Recovery control functions can only be executed during recovery.".to_owned()),
    })
}

fn count(args: &Args<'_>, nulls: bool) -> Result<Datum, ValueError> {
    let found = args.values.iter().filter(|value| value.is_null() == nulls).count();
    i32::try_from(found).map(Datum::Int4).map_err(|_| ValueError::out_of_range("integer"))
}
