//! The backups of a location, and those that lead to a moment: a full one, and the incremental ones
//! after it. A damaged file takes out only the backups that need it.

use std::collections::BTreeMap;

use catalog::oracle::physical_micros;
use chrono::{DateTime, Local, NaiveDateTime};
use futures::{Stream, StreamExt};

use crate::error::{BackupError, Result};
use crate::files::{LATEST, Manifest, Plan, Rows, folder, manifest_file, piece_file, plan_file};
use crate::location::Location;

/// Manifests that are read at once.
const READS_MAX: usize = 16;

/// Microseconds since 1970 UTC of a time as PostgreSQL or RFC 3339 writes it. Without an offset it
/// is one of this machine's time zone, unless that has it twice or not at all.
pub fn parse_moment(text: &str) -> std::result::Result<i64, String> {
    let plain = text.trim().replace(" UTC", "Z").replacen('T', " ", 1);
    let parsed = ["%F %T%.f%#z", "%F %T%.f %#z", "%F %R%#z"]
        .into_iter()
        .find_map(|format| DateTime::parse_from_str(&plain, format).ok());
    let local = || {
        let mut formats = ["%F %T%.f", "%F %R"].into_iter();
        let time = formats.find_map(|format| NaiveDateTime::parse_from_str(&plain, format).ok())?;
        Some(time.and_local_timezone(Local).single()?.timestamp_micros())
    };
    parsed.map(|time| time.timestamp_micros()).or_else(local).ok_or_else(|| {
        "expected a time with its offset, as in \"2031-05-04 17:30:00+02\"".to_owned()
    })
}

/// As [`parse_moment`] reads it.
pub(crate) fn show_moment(micros: i64) -> String {
    DateTime::from_timestamp_micros(micros)
        .map_or_else(|| micros.to_string(), |time| time.format("%F %T%.6f+00").to_string())
}

/// What a location has.
pub(crate) struct Backups {
    pub(crate) location: Location,
    /// The last that was begun.
    pub(crate) latest: u32,
    /// Those that are complete.
    pub(crate) manifests: BTreeMap<u32, Manifest>,
    /// All that have a folder.
    pub(crate) numbers: Vec<u32>,
    /// Those that were completed and cannot be used, with the reason. `manifests` lacks them.
    pub(crate) damaged: BTreeMap<u32, String>,
    /// What is wrong with the file `LATEST`. The last folder then stands in for it.
    pub(crate) latest_fault: Option<String>,
}

/// A complete backup.
pub(crate) struct Backup {
    pub(crate) number: u32,
    pub(crate) manifest: Manifest,
    pub(crate) plan: Plan,
}

impl Backups {
    /// `None` for a location without any.
    pub(crate) async fn find(location: &Location) -> Result<Option<Self>> {
        let number = |name: &String| name.parse().ok().filter(|number| folder(*number) == *name);
        let mut numbers: Vec<u32> = location.folders().await?.iter().filter_map(number).collect();
        numbers.sort_unstable();
        let last = numbers.last().copied().unwrap_or(1);
        let (latest, fault) = match location.get::<u32>(LATEST).await {
            Ok((latest, _)) if latest >= last => (latest, None),
            Ok(_) => (last, Some(location.damaged(LATEST, "it is an old copy"))),
            Err(BackupError::Missing(_)) if numbers.is_empty() => return Ok(None),
            Err(error) if error.is_of_one_file() => (last, Some(error)),
            Err(error) => return Err(error),
        };
        let read = |number: u32| async move {
            (number, location.find::<Manifest>(&manifest_file(number)).await)
        };
        let mut found = futures::stream::iter(numbers.clone()).map(read).buffered(READS_MAX);
        let mut backups = Self {
            location: location.clone(),
            latest,
            manifests: BTreeMap::new(),
            numbers,
            damaged: BTreeMap::new(),
            latest_fault: fault.map(|fault| fault.to_string()),
        };
        while let Some((number, read)) = found.next().await {
            match read {
                Ok(manifest) => backups.manifests.extend(manifest.map(|found| (number, found))),
                Err(error) if error.is_of_one_file() => backups.exclude(number, &error),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(backups))
    }

    /// Notes that a backup cannot be used.
    pub(crate) fn exclude(&mut self, number: u32, fault: &BackupError) {
        self.manifests.remove(&number);
        self.damaged.insert(number, fault.to_string());
    }

    /// What is known to be wrong.
    pub(crate) fn faults(&self) -> impl Iterator<Item = &String> {
        self.latest_fault.iter().chain(self.damaged.values())
    }

    pub(crate) fn warn(&self, say: &dyn Fn(String)) {
        self.faults().for_each(|fault| say(format!("Warning: {fault}.")));
    }

    /// The number to write to: that of an interrupted backup, or a new one.
    pub(crate) fn next(&self) -> u32 {
        let was_completed =
            self.manifests.contains_key(&self.latest) || self.damaged.contains_key(&self.latest);
        self.latest.saturating_add(was_completed.into())
    }

    pub(crate) async fn require(location: &Location) -> Result<Self> {
        Self::find(location).await?.ok_or_else(|| BackupError::Missing(location.name_of(LATEST)))
    }

    /// The first moment of a backup that can be restored.
    fn first_micros(manifest: &Manifest) -> i64 {
        let after = manifest.after.as_ref().unwrap_or(&manifest.moment).micros;
        manifest
            .lost_before
            .map_or(after, |lost| physical_micros(lost) + 1)
            .clamp(after.min(manifest.moment.micros), manifest.moment.micros)
    }

    /// A sentence.
    pub(crate) fn covered(&self) -> String {
        let mut spans: Vec<(i64, i64)> = Vec::new();
        for manifest in self
            .manifests
            .iter()
            .filter(|(number, _)| self.chain(**number).is_ok())
            .map(|(_, manifest)| manifest)
        {
            match (spans.last_mut(), Self::first_micros(manifest)) {
                (Some((_, end)), first) if *end == first => *end = manifest.moment.micros,
                (_, first) => spans.push((first, manifest.moment.micros)),
            }
        }
        let show = |(first, last)| {
            if first == last {
                show_moment(last)
            } else {
                format!("{} to {}", show_moment(first), show_moment(last))
            }
        };
        let spans: Vec<String> = spans.into_iter().map(show).collect();
        if spans.is_empty() {
            "No moment can be restored.".to_owned()
        } else {
            format!("These moments can be restored: {}.", spans.join("; "))
        }
    }

    pub(crate) fn manifest(&self, number: u32) -> Result<&Manifest> {
        let file = || self.location.name_of(&manifest_file(number));
        self.manifests.get(&number).ok_or_else(|| match self.damaged.get(&number) {
            Some(fault) => BackupError::KnownFault(fault.clone()),
            None if number == self.latest => BackupError::Incomplete(file()),
            None => BackupError::Missing(file()),
        })
    }

    /// The backup that has a moment; without one, the last.
    pub(crate) fn covering(&self, micros: Option<i64>) -> Result<u32> {
        let Some(micros) = micros else { return Ok(self.latest) };
        // After a clock was set back, the span of an earlier one may have a backup's own moment.
        let own = self.manifests.iter().find(|(_, manifest)| manifest.moment.micros == micros);
        let found = own.or_else(|| {
            self.manifests.iter().find(|(_, manifest)| {
                (Self::first_micros(manifest)..=manifest.moment.micros).contains(&micros)
            })
        });
        found.map(|(number, _)| *number).ok_or_else(|| BackupError::NotCovered {
            moment: show_moment(micros),
            covered: self.covered(),
        })
    }

    /// The backups that a complete one needs, itself last.
    pub(crate) fn chain(&self, last: u32) -> Result<std::ops::RangeInclusive<u32>> {
        let mut first = last;
        while let Some(after) = &self.manifest(first)?.after {
            first = first.saturating_sub(1);
            if self.manifest(first)?.moment != *after {
                return Err(self.location.damaged(
                    &manifest_file(first),
                    "it is not the backup that the next one continues",
                ));
            }
        }
        Ok(first..=last)
    }

    /// Opens all of [`Self::chain`], and excludes one that turns out to be damaged.
    pub(crate) async fn open_chain(&mut self, last: u32) -> Result<Vec<Backup>> {
        let mut chain = Vec::new();
        for number in self.chain(last)? {
            let opened = self.open(number).await;
            chain.push(opened.inspect_err(|error| self.exclude(number, error))?);
        }
        Ok(chain)
    }

    /// Reads a backup's plan, and makes sure that its other files are there.
    pub(crate) async fn open(&self, number: u32) -> Result<Backup> {
        let (manifest, location) = (self.manifest(number)?.clone(), &self.location);
        let (plan, _): (Plan, _) = location.get(&plan_file(number)).await?;
        if plan.moment() != manifest.moment || plan.ranges.len() != manifest.pieces.len() {
            return Err(location
                .damaged(&plan_file(number), "it does not belong to the manifest beside it"));
        }
        let sizes = location.sizes(&folder(number)).await?;
        for (range, pieces) in manifest.pieces.iter().enumerate() {
            for (file, size) in pieces
                .iter()
                .enumerate()
                .map(|(piece, size)| (piece_file(number, range, piece), size))
            {
                match sizes.get(&file) {
                    None => return Err(BackupError::Missing(location.name_of(&file))),
                    Some(found) if found != size => {
                        return Err(location
                            .damaged(&file, format!("it has {found} bytes instead of {size}")));
                    }
                    Some(_) => {}
                }
            }
        }
        Ok(Backup { number, manifest, plan })
    }
}

impl Backup {
    /// The pieces of some ranges in order, of which so many are read at once.
    pub(crate) fn rows<'a>(
        &'a self,
        location: &'a Location,
        ranges: impl Iterator<Item = usize> + 'a,
        at_once: usize,
    ) -> impl Stream<Item = Result<Rows>> + 'a {
        let pieces = ranges.flat_map(|range| {
            (0..self.manifest.pieces[range].len()).map(move |piece| (range, piece))
        });
        let read = move |(range, piece): (usize, usize)| async move {
            let (file, position, wanted) = (
                piece_file(self.number, range, piece),
                location.clone(),
                self.plan.ranges[range].clone(),
            );
            let (name, first) = (file.clone(), (piece == 0).then(|| wanted.lo.clone()));
            // In a task, so that it goes on while the caller does something else.
            let rows = common::tasks::spawn("read_backup", async move {
                Rows::read(&position, file, &wanted).await
            })
            .await;
            Ok((rows.map_err(|error| location.damaged(&name, error.to_string()))??, first))
        };
        let mut expected = None;
        futures::stream::iter(pieces).map(read).buffered(at_once).map(move |read: Result<_>| {
            let (rows, first) = read?;
            expected = first.or(expected.take());
            rows.follow(location, &mut expected).map(|()| rows)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_local_without_an_offset() {
        let micros = 1_935_675_000_250_000;
        for text in [
            "2031-05-04 15:30:00.25+00",
            "2031-05-04T15:30:00.250Z",
            "2031-05-04 21:00:00.25+05:30",
            "2031-05-04 15:30:00.25 UTC",
        ] {
            assert_eq!(parse_moment(text), Ok(micros), "{text}");
        }
        assert_eq!(parse_moment(&show_moment(micros + 1)), Ok(micros + 1));
        let local = DateTime::from_timestamp_micros(micros).unwrap().with_timezone(&Local);
        assert_eq!(parse_moment(&local.format("%F %R").to_string()), Ok(micros - 250_000));
        assert!(parse_moment("2031-05-04").is_err() && parse_moment("yesterday").is_err());
    }
}
