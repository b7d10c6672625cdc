//! The options of COPY: from the statement's list to [`CopyOptions`].

use common::error::Report;
use common::sqlstate::SqlState;
use syntax::statement::copy::{CopyOption, CopyValue, refused};
use types::copy::{CopyFormat, CopyOptions};
use types::text::encodings::Charset;

use crate::copy::skipped_rows::{SkippedRows, Verbosity};

fn wrong(message: impl Into<String>) -> Report {
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn invalid(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A COPY whose options are read.
pub(super) struct CopyShape<'a> {
    pub relation: &'a str,
    /// The names of the columns that are copied.
    pub columns: &'a [&'a str],
    /// The names of all columns of the relation.
    pub all_columns: &'a [&'a str],
    pub is_from: bool,
    /// The encoding of the data unless an option names one.
    pub client_encoding: Charset,
}

/// Reads the options of a statement.
pub(crate) fn copy_options(
    options: &[CopyOption],
    shape: &CopyShape<'_>,
) -> Result<CopyOptions, Report> {
    for (at, option) in options.iter().enumerate() {
        if options[..at].iter().any(|before| before.name == option.name) {
            return Err(refused(
                option,
                SqlState::SYNTAX_ERROR,
                "conflicting or redundant options",
            ));
        }
    }
    let mut read =
        CopyOptions { encoding: shape.client_encoding, ..CopyOptions::new(format(options)?) };
    let mut escape = None;
    for option in options {
        match option.name.as_str() {
            "format" => {}
            "on_error" | "reject_limit" | "log_verbosity" if shape.is_from => {}
            "on_error" => {
                let message = "COPY ON_ERROR cannot be used with COPY TO";
                return Err(refused(option, SqlState::INVALID_PARAMETER_VALUE, message));
            }
            "freeze" => drop(boolean(option)?),
            "header" => header(option, &mut read, shape.is_from)?,
            "delimiter" => read.delimiter = byte(option, read.format)?,
            "null" => {
                not_in_binary(option, read.format)?;
                text(option)?.clone_into(&mut read.null);
            }
            "default" if shape.is_from => {
                not_in_binary(option, read.format)?;
                read.default = Some(text(option)?.to_owned());
            }
            "default" => return Err(wrong("COPY DEFAULT cannot be used with COPY TO")),

            "quote" => read.quote = csv_byte(option, read.format)?,
            "escape" => escape = Some(csv_byte(option, read.format)?),
            "force_quote" => read.force_quote = chosen(option, read.format, shape)?,
            "force_not_null" => read.force_not_null = chosen(option, read.format, shape)?,
            "force_null" => read.force_null = chosen(option, read.format, shape)?,
            "encoding" => read.encoding = encoding(option)?,
            other => {
                return Err(refused(
                    option,
                    SqlState::SYNTAX_ERROR,
                    format!("option \"{other}\" not recognized"),
                ));
            }
        }
    }
    // A quote that is changed is its own escape, unless that is given.
    read.escape = escape.unwrap_or(read.quote);
    check(&read)?;
    Ok(read)
}

/// What counts the skipped rows of a COPY FROM with `ON_ERROR ignore`.
pub(super) fn skipped_rows(options: &[CopyOption]) -> Result<Option<SkippedRows>, Report> {
    let ignores = choice(options, "on_error", &[("stop", false), ("ignore", true)])? == Some(true);
    let verbosities = [
        ("silent", Verbosity::Silent),
        ("default", Verbosity::Total),
        ("verbose", Verbosity::Rows),
    ];
    let verbosity = choice(options, "log_verbosity", &verbosities)?.unwrap_or_default();
    let limit = options.iter().find(|option| option.name == "reject_limit").map(|option| {
        let given = text(option)?;
        let limit = given.parse().ok().filter(|limit| *limit > 0);
        limit.ok_or_else(|| invalid(format!("REJECT_LIMIT ({given}) must be greater than zero")))
    });
    let limit = limit.transpose()?;
    if limit.is_some() && !ignores {
        return Err(invalid("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE"));
    }
    if ignores && format(options)? == CopyFormat::Binary {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            "only ON_ERROR STOP is allowed in BINARY mode",
        ));
    }
    Ok(ignores.then(|| SkippedRows::new(limit, verbosity)))
}

/// The meaning of an option's word, if the option is given.
fn choice<T: Copy>(
    options: &[CopyOption],
    name: &str,
    words: &[(&str, T)],
) -> Result<Option<T>, Report> {
    let Some(option) = options.iter().find(|option| option.name == name) else { return Ok(None) };
    let given = text(option)?;
    let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(given));
    found.map(|(_, meaning)| Some(*meaning)).ok_or_else(|| {
        let message = format!("COPY {} \"{given}\" not recognized", name.to_uppercase());
        refused(option, SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

fn format(options: &[CopyOption]) -> Result<CopyFormat, Report> {
    let Some(option) = options.iter().find(|option| option.name == "format") else {
        return Ok(CopyFormat::Text);
    };
    match text(option)?.to_ascii_lowercase().as_str() {
        "text" => Ok(CopyFormat::Text),
        "csv" => Ok(CopyFormat::Csv),
        "binary" => Ok(CopyFormat::Binary),
        other => Err(refused(
            option,
            SqlState::INVALID_PARAMETER_VALUE,
            format!("COPY format \"{other}\" not recognized"),
        )),
    }
}

fn text(option: &CopyOption) -> Result<&str, Report> {
    match &option.value {
        CopyValue::Text(text) => Ok(text),
        _ => Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("{} requires a parameter", option.name),
        )),
    }
}

fn boolean(option: &CopyOption) -> Result<bool, Report> {
    let text = match &option.value {
        CopyValue::None => return Ok(true),
        CopyValue::Text(text) => text.to_ascii_lowercase(),
        _ => String::new(),
    };
    match text.as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("{} requires a Boolean value", option.name),
        )),
    }
}

fn header(option: &CopyOption, read: &mut CopyOptions, is_from: bool) -> Result<(), Report> {
    if matches!(&option.value, CopyValue::Text(text) if text.eq_ignore_ascii_case("match")) {
        if !is_from {
            return Err(wrong("cannot use \"match\" with HEADER in COPY TO"));
        }
        (read.header, read.header_must_match) = (true, true);
        return Ok(());
    }
    read.header = boolean(option).map_err(|report| {
        report.with(|report| {
            report.message = format!("{} requires a Boolean value or \"match\"", option.name)
        })
    })?;
    Ok(())
}

fn not_in_binary(option: &CopyOption, format: CopyFormat) -> Result<(), Report> {
    if format == CopyFormat::Binary {
        let message = format!("cannot specify {} in BINARY mode", option.name.to_ascii_uppercase());
        return Err(Report::new(SqlState::SYNTAX_ERROR, message));
    }
    Ok(())
}

fn byte(option: &CopyOption, format: CopyFormat) -> Result<u8, Report> {
    not_in_binary(option, format)?;
    match text(option)?.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err(wrong(format!("COPY {} must be a single one-byte character", option.name))),
    }
}

fn csv_only(option: &CopyOption, format: CopyFormat) -> Result<(), Report> {
    if format == CopyFormat::Csv {
        return Ok(());
    }
    Err(wrong(format!("COPY {} available only in CSV mode", option.name.replace('_', " "))))
}

fn csv_byte(option: &CopyOption, format: CopyFormat) -> Result<u8, Report> {
    csv_only(option, format)?;
    byte(option, format)
}

fn encoding(option: &CopyOption) -> Result<Charset, Report> {
    let unknown = || {
        refused(
            option,
            SqlState::INVALID_PARAMETER_VALUE,
            "argument to option \"encoding\" must be a valid encoding name",
        )
    };
    Ok(Charset::named(text(option)?).ok_or_else(unknown)??)
}

/// For each copied column whether an option names it.
fn chosen(
    option: &CopyOption,
    format: CopyFormat,
    shape: &CopyShape<'_>,
) -> Result<Vec<bool>, Report> {
    let names = match &option.value {
        CopyValue::Columns(names) => Some(names),
        CopyValue::AllColumns if option.name == "force_quote" => None,
        _ => {
            let message =
                format!("argument to option \"{}\" must be a list of column names", option.name);
            return Err(refused(option, SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    csv_only(option, format)?;
    if shape.is_from == (option.name == "force_quote") {
        let direction = if shape.is_from { "TO" } else { "FROM" };
        return Err(wrong(format!(
            "COPY {} only available using COPY {direction}",
            option.name.replace('_', " ")
        )));
    }
    let Some(names) = names else { return Ok(vec![true; shape.columns.len()]) };
    let mut chosen = vec![false; shape.columns.len()];
    for name in names {
        let Some(at) = shape.columns.iter().position(|column| column == name) else {
            let (sqlstate, message) = match shape.all_columns.contains(&name.as_str()) {
                true => {
                    let option = option.name.to_ascii_uppercase();
                    (
                        SqlState::INVALID_COLUMN_REFERENCE,
                        format!("{option} column \"{name}\" not referenced by COPY"),
                    )
                }
                false if shape.relation.is_empty() => {
                    (SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
                }
                false => (
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" of relation \"{}\" does not exist", shape.relation),
                ),
            };
            return Err(Report::new(sqlstate, message));
        };
        chosen[at] = true;
    }
    Ok(chosen)
}

fn check(options: &CopyOptions) -> Result<(), Report> {
    if options.format == CopyFormat::Binary {
        return if options.header {
            Err(wrong("cannot specify HEADER in BINARY mode"))
        } else {
            Ok(())
        };
    }
    let line_end = |c: u8| matches!(c, b'\n' | b'\r');
    if line_end(options.delimiter) {
        return Err(invalid("COPY delimiter cannot be newline or carriage return"));
    }
    if options.null.bytes().any(line_end) {
        return Err(invalid("COPY null representation cannot use newline or carriage return"));
    }
    let is_taken = options.delimiter.is_ascii_lowercase()
        || options.delimiter.is_ascii_digit()
        || matches!(options.delimiter, b'\\' | b'.');
    if options.format == CopyFormat::Text && is_taken {
        return Err(invalid(format!(
            "COPY delimiter cannot be \"{}\"",
            char::from(options.delimiter)
        )));
    }
    if options.format == CopyFormat::Csv && options.delimiter == options.quote {
        return Err(invalid("COPY delimiter and quote must be different"));
    }
    if options.null.as_bytes().contains(&options.delimiter) {
        return Err(wrong("COPY delimiter must not appear in the NULL specification"));
    }
    if options.format == CopyFormat::Csv && options.null.as_bytes().contains(&options.quote) {
        return Err(wrong("CSV quote character must not appear in the NULL specification"));
    }
    match options.default.as_deref().map(str::as_bytes) {
        Some(marker) if marker.iter().copied().any(line_end) => {
            Err(invalid("COPY default representation cannot use newline or carriage return"))
        }
        Some(marker) if marker.contains(&options.delimiter) => {
            Err(wrong("COPY delimiter character must not appear in the DEFAULT specification"))
        }
        Some(marker) if options.format == CopyFormat::Csv && marker.contains(&options.quote) => {
            Err(wrong("CSV quote character must not appear in the DEFAULT specification"))
        }
        Some(marker) if marker == options.null.as_bytes() => {
            Err(wrong("NULL specification and DEFAULT specification cannot be the same"))
        }
        _ => Ok(()),
    }
}
