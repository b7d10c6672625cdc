//! Entry points for fuzzers. Each takes any bytes, and panics only on a bug.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};

use crate::error::Result;
use crate::{
    Access, Chores, ColumnBounds, Decoded, Fate, File, FileId, FileOptions, FileWriter, KeyPart,
    KeyParts, KeySpan, MergePolicy, PageCache, Projection, Retention, Runs, Shape, Stamp, Version,
    Width,
};

const ID: FileId = FileId(7);
const WIDTHS: [Width; 4] = [Width::Fixed(4), Width::Varying, Width::Decimal, Width::Fixed(16)];
/// A reader stops after so many versions, since a few wrong bytes can claim very many.
const VERSIONS_MAX: usize = 2_000;

/// Stores the pieces between the bytes 0xfe as values, which must all come back.
pub fn values(bytes: &[u8]) {
    let values: Vec<&[u8]> = bytes.split(|byte| *byte == 0xfe).collect();
    let mut writer = writer();
    for (key, value) in (0_u32..).zip(&values) {
        let stamp = Stamp::default();
        writer.push(&Version { key: &key.to_be_bytes(), stamp, value: Some(value) });
    }
    let runs =
        Runs::default().with_flush(Vec::from_iter(open(writer).expect("the file is intact")));
    let mut cursor = runs.cursor(KeySpan::ALL, false, Access::Random).expect("the file is intact");
    for value in values {
        assert!(cursor.step().is_ok_and(|has_version| has_version));
        assert_eq!(cursor.version().ok().and_then(|version| version.value), Some(value));
    }
}

/// Reads the bytes as a shape, as the description of a file, and as runs of one file.
pub fn manifest(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(shape) = Shape::parse(&bytes) {
        assert_eq!(Shape::parse(&shape.encode().into()).ok(), Some(shape));
    }
    if let Ok(file) = File::described(ID, &bytes, Bytes::new(), &PageCache::new(0)) {
        assert!(file.verify().is_err());
    }
    let mut writer = writer();
    writer.push(&Version { key: b"key", stamp: Stamp::default(), value: None });
    let file = open(writer).expect("the file is intact");
    if let Ok(runs) = Runs::parse(&bytes, |_| file.clone()) {
        drop(runs.find(b"key", Timestamp::MAX, |_| true, |_| ()));
    }
}

/// Reads a file whose pages have valid checksums and wrong contents. Each four bytes of the input
/// are one change: the number of a page, an offset in it, and the byte that is put there.
pub fn pages(bytes: &[u8]) {
    let changes = bytes.as_chunks::<4>().0.to_vec();
    let mut writer = writer();
    let mut page = 0_u8;
    writer.sections.tamper = Some(Box::new(move |contents| {
        for [_, low, high, byte] in changes.iter().filter(|change| change[0] % 32 == page % 32) {
            let offset = usize::from(u16::from_le_bytes([*low, *high])) % contents.len();
            contents[offset] = *byte;
        }
        page = page.wrapping_add(1);
    }));
    for number in 0..200_u8 {
        let text = format!("the text of row {} ", number % 150).repeat(6);
        let nulls = if number % 7 == 0 { 0b1000 } else { 0 };
        let header = [1, 4, 0, nulls, number % 5, 0, number % 5, 0, text.len() as u8];
        let row = [&header, text.as_bytes(), &[2, number, 1], &[number; 16]].concat();
        let tag = (number % 9 == 0).then_some(TransactionId(3));
        let stamp = Stamp { written: Timestamp(1_000 - u64::from(number)), tag };
        let value = (number % 11 != 0).then_some(&*row);
        writer.push(&Version { key: &[number / 2; 16], stamp, value });
    }
    // Any error is right, and so is any row.
    if let Ok(Some(file)) = open(writer) {
        drop(read(&file));
    }
}

fn writer() -> FileWriter {
    let key = KeyParts { skipped: 1, parts: vec![KeyPart::Fixed(2), KeyPart::Rest] };
    let table = FileOptions::new(Shape { widths: WIDTHS.to_vec(), key, is_index: false }, 1 << 20);
    FileWriter::new(ID, &FileOptions { block_bytes: 2 << 10, group_bytes: 3 << 10, ..table })
}

fn open(writer: FileWriter) -> Result<Option<Arc<File>>> {
    let bytes = writer.finish().map(|pieces| Bytes::from(pieces.concat()));
    bytes.map(|it| File::open(ID, it.len() as u64, it, &PageCache::new(1 << 20))).transpose()
}

fn clean(runs: &Runs) -> Result<()> {
    let retention = Retention { oldest: Timestamp(900), fate: &|_, at| Fate::Committed(at) };
    let chores = Chores { intents: true, columns: true };
    let Some(merge) = runs.next_cleanup(&MergePolicy::default(), retention, chores) else {
        return Ok(());
    };
    let mut rewrite = merge.rewrite();
    let mut files = Vec::new();
    while let mut writer = writer()
        && rewrite.fill(&mut writer, retention)?
    {
        files.extend(open(writer)?);
    }
    assert!(runs.with_merge(rewrite, files).is_some());
    Ok(())
}

/// Reads in every way. An error ends only the way in which it has come.
fn read(file: &Arc<File>) -> Result<()> {
    drop(file.verify());
    let runs = Runs::default().with_flush(vec![Arc::clone(file)]);
    for key in (0..100).step_by(9) {
        drop(runs.find(&[key; 16], Timestamp::MAX, |stamp| stamp.tag.is_none(), |_| ()));
    }
    drop(read_columns(&runs));
    drop(runs.sample(KeySpan { lo: &[20], hi: Some(&[60]) }, (10, false), |_| true));
    drop(runs.next_within(&[20], &WIDTHS, &[ColumnBounds { column: 0, numbers: 0..=9 }]));
    let narrowed = runs.without(KeySpan { lo: &[20], hi: Some(&[30]) });
    drop(clean(&narrowed.with_flush(vec![Arc::clone(file)])));
    for (reverse, access) in [(false, Access::Sequential), (true, Access::Random)] {
        let mut cursor = runs.cursor(KeySpan::ALL, reverse, access)?;
        for _ in 0..VERSIONS_MAX {
            if !cursor.step()? {
                break;
            }
            cursor.version()?;
        }
    }
    Ok(())
}

fn read_columns(runs: &Runs) -> Result<()> {
    let projection = Projection { columns: WIDTHS.iter().map(|width| (*width, true)).collect() };
    let mut cursor = runs.cursor(KeySpan::ALL, false, Access::Once)?.projected(&projection);
    for _ in 0..VERSIONS_MAX {
        if !cursor.step()? {
            break;
        }
        let Some(plain) = cursor.plain_rows(|_, rows| rows)? else { continue };
        for column in (0..WIDTHS.len()).filter_map(|column| plain.column(column)) {
            let (decoded, read_key) =
                (&mut Decoded::default(), |row, key: &mut _| plain.read_key(row, key));
            column.decode_numbers(plain.rows.clone(), decoded);
            column.decode_cells(plain.rows.clone(), read_key, decoded);
            for row in plain.rows.clone() {
                column.append(row, || [0; 16], &mut Vec::new());
            }
        }
    }
    Ok(())
}
