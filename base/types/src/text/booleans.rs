//! The words for truth values.

use super::whitespace::trim;
use crate::error::ValueError;

/// `true`, `yes`, `on`, `1` and their opposites, also shortened as long as that is clear.
pub fn parse_bool(text: &str) -> Result<bool, ValueError> {
    let word = trim(text).to_ascii_lowercase();
    let is_prefix = |full: &str| !word.is_empty() && full.starts_with(&word);
    if is_prefix("true") || is_prefix("yes") || word == "on" || word == "1" {
        Ok(true)
    } else if is_prefix("false") || is_prefix("no") || word == "of" || word == "off" || word == "0"
    {
        Ok(false)
    } else {
        Err(ValueError::syntax("boolean", text))
    }
}
