//! Parses the fields of a large COPY on other threads, while its session writes the earlier rows.
//!
//! Those threads only do what the session would do with the same result. They stop at a field that
//! they cannot parse, and once the values are large. The rest is left to the session, which so
//! reports each error in the order of the data.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::datum::Datum;
use common::error::Report;
use common::numeric::Numeric;
use common::tasks::interrupt;
use common::types::SqlType;
use tokio::task::JoinHandle;
use types::copy::{CopyFormat, CopyRow, StoredRows};
use types::error::ValueError;
use types::format_settings::FormatSettings;
use types::size::content_bytes;
use types::system::object_names;
use types::value::{binary, text_input};

use crate::transcoder::Transcoder;

/// A thread gets about so many bytes of the data at a time, and no longer row. Reading ahead begins
/// after as many.
const PIECE_BYTES: usize = 128 << 10;
/// A short field can stand for a large value, as with `char(n)`.
const PARSED_BYTES_MAX: usize = 4 * PIECE_BYTES;
/// The session cannot write the rows of more threads.
const PIECES_MAX: usize = 8;

/// Reads the values of fields.
pub(super) struct FieldParser {
    pub(super) format: CopyFormat,
    pub(super) types: Vec<SqlType>,
    /// For the texts in binary data.
    pub(super) transcoder: Option<Transcoder>,
}

/// The rows that have been read, and that the session has not taken yet.
pub(super) struct ReadAhead {
    parser: Arc<FieldParser>,
    /// How many more bytes the session takes by itself; `None` if it takes all.
    bytes_before: Option<usize>,
    /// So many pieces are parsed while the session writes another. With only one for each core, the
    /// cores would idle whenever the session is late.
    pieces: usize,
    filling: Piece,
    parsing: VecDeque<JoinHandle<Piece>>,
    /// Interrupts the threads.
    is_dropped: Arc<AtomicBool>,
}

/// Neighbouring rows.
#[derive(Default)]
pub(super) struct Piece {
    rows: StoredRows,
    /// The line in which each begins.
    lines: Vec<u64>,
    /// Each row's fields, as far as they are parsed.
    values: Vec<Option<Datum>>,
}

impl FieldParser {
    #[inline]
    pub(super) fn value(
        &self,
        row: &CopyRow<'_>,
        field: usize,
        settings: &FormatSettings,
    ) -> Result<Datum, ValueError> {
        let ty = self.types[field];
        if self.format == CopyFormat::Binary {
            return row.bytes(field).map_or(Ok(Datum::Null), |bytes| match &self.transcoder {
                Some(transcoder) => binary::parse(&transcoder.decode(bytes, ty, true)?, ty),
                None => binary::parse(bytes, ty),
            });
        }
        row.text(field)?.map_or(Ok(Datum::Null), |text| text_input::parse(text, ty, settings))
    }

    /// Only the session can look up the names of objects.
    fn parse(&self, piece: &mut Piece, settings: &FormatSettings) {
        let has_names: Vec<_> = self.types.iter().map(|ty| object_names::are_in(*ty)).collect();
        piece.values.reserve(piece.lines.len() * self.types.len());
        let mut bytes = 0;
        for row in piece.rows.iter_texts() {
            for (field, has_names) in has_names.iter().enumerate() {
                interrupt::tick();
                let value = (!has_names).then(|| self.value(&row, field, settings));
                let Ok(value) = value.transpose() else { return };
                bytes += value.as_ref().map_or(0, owned_bytes);
                piece.values.push(value);
                if bytes > PARSED_BYTES_MAX {
                    return;
                }
            }
        }
    }
}

/// [`content_bytes`], with the digits of long numbers.
fn owned_bytes(value: &Datum) -> usize {
    match value {
        Datum::Numeric(Numeric::Finite(it)) => it.as_bigint_and_scale().0.bits() as usize / 8,
        Datum::Array(elements) => elements.iter().map(owned_bytes).sum(),
        other => content_bytes(other),
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
    }
}

impl ReadAhead {
    /// It `is_safe` unless user-defined code runs between the rows, which may change a setting.
    pub(super) fn new(parser: &Arc<FieldParser>, is_safe: bool) -> Self {
        let threads = common::tasks::threads();
        let is_useful = is_safe && !parser.types.is_empty() && threads > 1;
        Self {
            parser: Arc::clone(parser),
            bytes_before: is_useful.then_some(PIECE_BYTES),
            pieces: (2 * threads).min(PIECES_MAX),
            filling: Piece::default(),
            parsing: VecDeque::new(),
            is_dropped: Arc::default(),
        }
    }

    /// Takes a row that begins in this line, or returns false. Then the caller must take all
    /// earlier rows before that one.
    #[inline]
    pub(super) fn offer(
        &mut self,
        row: &CopyRow<'_>,
        line: u64,
        settings: impl FnOnce() -> FormatSettings,
    ) -> bool {
        let bytes = row.line().len() + 1;
        let Some(before) = &mut self.bytes_before else { return false };
        *before = before.saturating_sub(bytes);
        if *before > 0 || bytes > PIECE_BYTES {
            return false;
        }
        self.filling.rows.push(row);
        self.filling.lines.push(line);
        let fields = self.filling.lines.len() * self.parser.types.len();
        if self.filling.rows.bytes().max(fields * size_of::<Datum>() / 2) >= PIECE_BYTES {
            self.start(settings());
        }
        true
    }

    /// Whether [`Self::next_piece`] has one.
    #[inline]
    pub(super) fn is_due(&self, all: bool) -> bool {
        match all {
            true => !self.parsing.is_empty() || !self.filling.lines.is_empty(),
            false => self.parsing.len() > self.pieces,
        }
    }

    /// The first piece, if `all` are wanted or enough others are being parsed.
    pub(super) async fn next_piece(
        &mut self,
        all: bool,
        settings: impl FnOnce() -> FormatSettings,
    ) -> Result<Option<Piece>, Report> {
        if all && !self.filling.lines.is_empty() {
            self.start(settings());
        }
        let is_due = self.is_due(all);
        let Some(first) = self.parsing.pop_front_if(|_| is_due) else { return Ok(None) };
        first.await.map(Some).map_err(|error| Report::internal(error.to_string()))
    }

    fn start(&mut self, settings: FormatSettings) {
        let (parser, mut piece) = (Arc::clone(&self.parser), std::mem::take(&mut self.filling));
        let signal = Arc::clone(&self.is_dropped);
        self.parsing.push_back(common::tasks::spawn_blocking(move || {
            // The session meets the same limits, and reports them.
            let _interrupted = interrupt::run(signal, || parser.parse(&mut piece, &settings));
            piece.values.resize(piece.lines.len() * parser.types.len(), None);
            piece
        }));
    }
}

impl Piece {
    /// Each row with its first line, and with its parsed fields.
    pub(super) fn rows(
        &mut self,
    ) -> impl Iterator<Item = ((CopyRow<'_>, u64), &mut [Option<Datum>])> {
        let fields = self.values.len() / self.lines.len();
        self.rows.iter().zip(self.lines.iter().copied()).zip(self.values.chunks_mut(fields))
    }
}
