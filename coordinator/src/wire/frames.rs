//! Bind, Describe and Execute, borrowed from their frames. They come with every execution, and
//! pgwire's forms of them allocate each name and value.

use crate::wire::connection::{ConnectionError, HEADER_BYTES};

/// The unread rest of a message.
#[derive(Clone, Copy)]
struct Body<'a>(&'a [u8]);

impl<'a> Body<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn count(&mut self) -> Option<usize> {
        self.array().map(|count| u16::from_be_bytes(count).into())
    }

    fn name(&mut self) -> Option<&'a str> {
        let name = self.0.split_off(..self.0.iter().position(|byte| *byte == 0)?)?;
        self.array::<1>()?;
        if name.is_empty() { Some("") } else { str::from_utf8(name).ok() }
    }

    fn codes(&mut self) -> Option<&'a [[u8; 2]]> {
        let count = self.count()?;
        Some(self.0.split_off(..2 * count)?.as_chunks().0)
    }

    /// `Some(None)` is NULL.
    fn value(&mut self) -> Option<Option<&'a [u8]>> {
        match usize::try_from(i32::from_be_bytes(self.array()?)) {
            Ok(length) => self.0.split_off(..length).map(Some),
            Err(_) => Some(None),
        }
    }
}

fn read<'a, T>(
    frame: &'a [u8],
    fields: impl FnOnce(&mut Body<'a>) -> Option<T>,
) -> Result<T, ConnectionError> {
    fields(&mut Body(&frame[HEADER_BYTES..])).ok_or_else(ConnectionError::malformed)
}

pub(super) struct Bind<'a> {
    pub(super) portal: &'a str,
    pub(super) statement: &'a str,
    pub(super) parameter_formats: &'a [[u8; 2]],
    pub(super) parameter_count: usize,
    parameters: Body<'a>,
    pub(super) result_formats: &'a [[u8; 2]],
}

impl<'a> Bind<'a> {
    pub(super) fn read(frame: &'a [u8]) -> Result<Self, ConnectionError> {
        read(frame, |body| {
            let (portal, statement, parameter_formats) =
                (body.name()?, body.name()?, body.codes()?);
            let (parameter_count, parameters) = (body.count()?, *body);
            (0..parameter_count).try_for_each(|_| body.value().map(drop))?;
            Some(Self {
                portal,
                statement,
                parameter_formats,
                parameter_count,
                parameters,
                result_formats: body.codes()?,
            })
        })
    }

    /// `None` is NULL.
    pub(super) fn parameters(&self) -> impl Iterator<Item = Option<&'a [u8]>> {
        let mut rest = self.parameters;
        (0..self.parameter_count).map_while(move |_| rest.value())
    }
}

pub(super) struct Describe<'a> {
    pub(super) kind: u8,
    pub(super) name: &'a str,
}

impl<'a> Describe<'a> {
    pub(super) fn read(frame: &'a [u8]) -> Result<Self, ConnectionError> {
        read(frame, |body| Some(Self { kind: body.array::<1>()?[0], name: body.name()? }))
    }
}

pub(super) struct Execute<'a> {
    pub(super) portal: &'a str,
    /// 0 stands for all.
    pub(super) max_rows: u64,
}

impl<'a> Execute<'a> {
    pub(super) fn read(frame: &'a [u8]) -> Result<Self, ConnectionError> {
        read(frame, |body| {
            let (portal, max_rows) = (body.name()?, i32::from_be_bytes(body.array()?));
            Some(Self { portal, max_rows: u64::try_from(max_rows).unwrap_or(0) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_is_read_whole_or_refused() {
        let frame = b"B....p\0s\0\0\x01\0\x01\0\x02\xff\xff\xff\xff\0\0\0\x02ab\0\x01\0\0";
        let bind = Bind::read(frame).unwrap();
        assert_eq!((bind.portal, bind.statement), ("p", "s"));
        assert_eq!((bind.parameter_formats, bind.result_formats), (&[[0, 1]][..], &[[0, 0]][..]));
        assert_eq!(bind.parameters().collect::<Vec<_>>(), [None, Some(&b"ab"[..])]);
        assert!((HEADER_BYTES..frame.len()).all(|length| Bind::read(&frame[..length]).is_err()));
    }
}
