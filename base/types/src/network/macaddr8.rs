//! `macaddr8`: addresses of eight bytes, in which those of six are known by FF and FE in their
//! middle.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::whitespace::is_space;

/// Reads eight bytes, or six, in hexadecimal; one kind of separator may follow each.
pub fn parse(text: &str) -> Result<[u8; 8], ValueError> {
    let wrong = || ValueError::syntax("macaddr8", text);
    let mut rest = text.trim_matches(|c: char| c.is_ascii() && is_space(c as u8)).as_bytes();
    let (mut bytes, mut separator) = (Vec::with_capacity(8), None);
    while let Some((&[high, low], tail)) = rest.split_first_chunk::<2>() {
        let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|d| u8::try_from(d).ok());
        let (high, low) = digit(high).zip(digit(low)).ok_or_else(wrong)?;
        bytes.push(high << 4 | low);
        rest = tail;
        if let Some((&byte, tail)) = rest.split_first()
            && matches!(byte, b':' | b'-' | b'.')
        {
            if *separator.get_or_insert(byte) != byte || tail.is_empty() {
                return Err(wrong());
            }
            rest = tail;
        }
    }
    if !rest.is_empty() {
        return Err(wrong());
    }
    of_bytes(&bytes).ok_or_else(wrong)
}

fn of_bytes(bytes: &[u8]) -> Option<[u8; 8]> {
    match *bytes {
        [a, b, c, d, e, f] => Some([a, b, c, 0xff, 0xfe, d, e, f]),
        _ => bytes.try_into().ok(),
    }
}

/// Reads the wire form.
pub fn read_binary(bytes: &[u8]) -> Result<[u8; 8], ValueError> {
    of_bytes(bytes).ok_or_else(|| {
        ValueError::new(SqlState::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
    })
}

/// A `macaddr` as one.
pub fn of_macaddr(address: &[u8]) -> Vec<u8> {
    of_bytes(address).map(|bytes| bytes.to_vec()).unwrap_or_default()
}

/// One as a `macaddr`; 22003 when it is no address of six bytes.
pub fn to_macaddr(address: &[u8]) -> Result<Vec<u8>, ValueError> {
    match *address {
        [a, b, c, 0xff, 0xfe, d, e, f] => Ok(vec![a, b, c, d, e, f]),
        _ => Err(ValueError::Other {
            sqlstate: SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            message: "macaddr8 data out of range to convert to macaddr".to_owned(),
            detail: None,
            hint: Some(
                "Only addresses that have FF and FE as values in the 4th and 5th bytes from the \
                 left, for example xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be converted from \
                 macaddr8 to macaddr."
                    .to_owned(),
            ),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn six_bytes_get_two_in_their_middle() {
        assert_eq!(parse(" 08:00:2b:01:02:03 ").unwrap(), [8, 0, 0x2b, 0xff, 0xfe, 1, 2, 3]);
        assert_eq!(parse("08002b01.02030405").unwrap(), [8, 0, 0x2b, 1, 2, 3, 4, 5]);
        assert!(parse("08:00-2b:01:02:03").is_err());
        assert!(parse("08:00:2b:01:02").is_err());
        assert!(to_macaddr(&[1; 8]).is_err());
    }
}
