//! `partita backup`: begins a backup or goes on with an interrupted one, copies its ranges, and
//! writes its manifest.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use catalog::backup::{Call, Image, Reply, Request, Revision, copied, state_of};
use catalog::state::CatalogState;
use common::ids::{RelationId, Timestamp};
use connector::Connector;
use futures::future::OptionFuture;
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use rpc::identity::ClusterId;
use rpc::maintenance_api::Versions;

use crate::chain::{Backups, show_moment};
use crate::cluster::Cluster;
use crate::error::{BackupError, Result};
use crate::files::{
    LATEST, Manifest, Moment, Piece, Plan, Rows, folder, manifest_file, piece_file, plan_file,
};
use crate::location::Location;
use crate::pace::Pace;

/// A piece ends once it has this size.
const PIECE_BYTES: usize = 2 << 20;
/// An interrupted backup can go on for at least this long. A running one renews its holds.
const HOLD_MIN: Duration = Duration::from_secs(3_600);
const RENEWAL: Duration = Duration::from_secs(300);

/// What is asked for.
#[derive(Debug)]
pub struct Options {
    pub is_incremental: bool,
    /// For how long an incremental backup can follow this one.
    pub hold: Duration,
}

struct Run<'a> {
    cluster: Cluster,
    location: &'a Location,
    pace: &'a Pace,
    options: &'a Options,
    number: u32,
    say: &'a (dyn Fn(String) + Sync),
}

/// Takes a backup. `say` gets the lines for the operator.
pub async fn run(
    connector: Connector,
    location: &Location,
    options: &Options,
    pace: &Pace,
    say: &(dyn Fn(String) + Sync),
) -> Result<()> {
    let cluster = Cluster::connect(connector, "partita backup", location, 0).await?;
    let mut backups = Backups::find(location).await?;
    backups.iter().for_each(|backups| backups.warn(say));
    let number = backups.as_ref().map_or(1, Backups::next);
    let run = Run { cluster, location, pace, options, number, say };
    let (owner, previous_hold) = run.predecessor(backups.as_ref()).await?.unzip();
    let plan = match run.interrupted().await? {
        Some(plan) => plan,
        None => run.begin(run.base(backups.as_mut()).await?, owner).await?,
    };
    let renewals = async {
        loop {
            tokio::time::sleep(RENEWAL).await;
            run.renew(&plan).await?;
        }
    };
    let manifest =
        tokio::select! { manifest = run.copy(&plan) => manifest, failed = renewals => failed }?;
    location.put(&manifest_file(number), &manifest).await?;
    run.keep(&manifest.moment.hold, options.hold).await?;
    if let Some(hold) = previous_hold {
        run.keep(&hold, Duration::ZERO).await?;
    }
    let kind = if manifest.after.is_some() { "incremental" } else { "full" };
    say(format!(
        "Backup {number} ({kind}, {:.1} MB) has the cluster as of {}.",
        manifest.bytes() as f64 / 1e6,
        show_moment(manifest.moment.micros)
    ));
    let mut backups = match backups {
        Some(backups) => backups,
        None => Backups::require(location).await?,
    };
    backups.manifests.insert(number, manifest);
    say(backups.covered());
    Ok(())
}

impl Run<'_> {
    /// Whether the hold was still there.
    async fn keep(&self, name: &str, time: Duration) -> Result<bool> {
        let call = Call::Keep { name: name.to_owned(), seconds: time.as_secs() };
        Ok(matches!(self.cluster.call(&Request::Catalog(call)).await?, Reply::Kept(true)))
    }

    /// Whether all holds that a plan needs were still there.
    async fn renew(&self, plan: &Plan) -> Result<bool> {
        for moment in plan.after.iter().chain([&plan.moment()]) {
            if !self.keep(&moment.hold, self.options.hold.max(HOLD_MIN)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn intact_plan(&self, number: u32) -> Result<Option<Plan>> {
        match self.location.find(&plan_file(number)).await {
            Err(error) if error.is_of_one_file() => Ok(None),
            found => found,
        }
    }

    /// The cluster and the hold of the last earlier backup whose manifest or plan can be read.
    async fn predecessor(&self, backups: Option<&Backups>) -> Result<Option<(ClusterId, String)>> {
        let Some(backups) = backups else { return Ok(None) };
        for &number in backups.numbers.iter().rev().filter(|number| **number < self.number) {
            if let Some(manifest) = backups.manifests.get(&number) {
                return Ok(Some((manifest.cluster, manifest.moment.hold.clone())));
            }
            if let Some(plan) = self.intact_plan(number).await? {
                return Ok(Some((plan.image.cluster, plan.moment().hold)));
            }
        }
        Ok(None)
    }

    /// The plan of the backup that an incremental one continues, unless its chain is broken.
    async fn base(&self, backups: Option<&mut Backups>) -> Result<Option<Plan>> {
        let Some(backups) = backups.filter(|_| self.options.is_incremental && self.number > 1)
        else {
            return Ok(None);
        };
        match backups.open_chain(self.number - 1).await {
            Err(error) if error.is_of_one_file() => {
                (self.say)(format!("Backup {} cannot be continued: {error}.", self.number - 1));
                Ok(None)
            }
            chain => Ok(chain?.pop().map(|backup| backup.plan)),
        }
    }

    /// The plan of an interrupted backup that can go on.
    async fn interrupted(&self) -> Result<Option<Plan>> {
        let Some(plan) = self.intact_plan(self.number).await? else { return Ok(None) };
        if self.renew(&plan).await? {
            self.location.put(LATEST, &self.number).await?;
            (self.say)(format!("Backup {} was interrupted, and goes on.", self.number));
            return Ok(Some(plan));
        }
        (self.say)(format!(
            "Backup {} was interrupted, and its hold has ended: it begins again.",
            self.number
        ));
        self.keep(&plan.image.hold.name, Duration::ZERO).await.map(|_| None)
    }

    /// `owner` is the cluster whose backups the location has.
    async fn begin(&self, previous: Option<Plan>, owner: Option<ClusterId>) -> Result<Plan> {
        let (name, location) = (uuid::Uuid::new_v4().to_string(), self.location.name().to_owned());
        let (after, seconds) = (
            previous.as_ref().map(|plan| plan.image.hold.name.clone()),
            self.options.hold.max(HOLD_MIN).as_secs(),
        );
        let begun = self
            .cluster
            .call(&Request::Catalog(Call::Begin { name: name.clone(), location, seconds, after }))
            .await?;
        let Reply::Begun { image, history } = begun else { return Err(BackupError::Answer) };
        if self.options.is_incremental && history.is_none() {
            let reason = if previous.is_some() {
                "The hold of the last backup has ended"
            } else {
                "There is no backup to continue"
            };
            (self.say)(format!("{reason}, so this one is full."));
        }
        let written = async {
            if owner.is_some_and(|owner| owner != image.cluster) {
                return Err(BackupError::OtherCluster(self.location.name().to_owned()));
            }
            let plan = plan(*image, previous.as_ref().zip(history))?;
            self.location.put(LATEST, &self.number).await?;
            for file in self.location.sizes(&folder(self.number)).await?.into_keys() {
                self.location.remove(&file).await?;
            }
            self.location.put(&plan_file(self.number), &plan).await?;
            self.renew(&plan).await.map(|_| plan)
        };
        match written.await {
            Err(error) => self.keep(&name, Duration::ZERO).await.and(Err(error)),
            plan => plan,
        }
    }

    async fn copy(&self, plan: &Plan) -> Result<Manifest> {
        let sizes = &self.location.sizes(&folder(self.number)).await?;
        self.pace.total.store(plan.ranges.len() as u64, Ordering::Relaxed);
        let copies = futures::stream::iter(plan.ranges.iter().enumerate()).map(|(at, range)| {
            self.copy_range(at, range, sizes).map_ok(move |copied| (at, copied))
        });
        let mut copied: Vec<(usize, _)> =
            copies.buffer_unordered(self.pace.jobs).try_collect().await?;
        copied.sort_unstable_by_key(|(at, _)| *at);
        let lost_before = copied.iter().filter_map(|(_, (_, lost))| *lost).max();
        let pieces = copied.into_iter().map(|(_, (pieces, _))| pieces).collect();
        Ok(Manifest {
            cluster: plan.image.cluster,
            moment: plan.moment(),
            after: plan.after.clone(),
            lost_before,
            pieces,
        })
    }

    /// The sizes of the intact pieces of an earlier run, and where the next one begins.
    async fn written(
        &self,
        at: usize,
        range: &Versions,
        sizes: &HashMap<String, u64>,
    ) -> Result<(Vec<u64>, Option<Bytes>)> {
        let (mut pieces, mut next) = (Vec::new(), Some(range.lo.clone()));
        let files = (0..).map(|piece| piece_file(self.number, at, piece));
        for file in files.take_while(|file| sizes.contains_key(file)) {
            match Rows::read(self.location, file, range).await {
                Ok(rows) if next.as_ref() == Some(&rows.lo) => {
                    pieces.push(rows.size);
                    next = rows.next;
                }
                Err(error) if !error.is_of_one_file() => return Err(error),
                _ => break,
            }
        }
        Ok((pieces, next))
    }

    /// Answers the sizes of its pieces, and the time of its drop if its rows are lost. A piece is
    /// written while the next one is read.
    async fn copy_range(
        &self,
        at: usize,
        range: &Versions,
        sizes: &HashMap<String, u64>,
    ) -> Result<(Vec<u64>, Option<Timestamp>)> {
        let (mut pieces, mut next) = self.written(at, range, sizes).await?;
        let (mut unwritten, mut lost): (Option<Piece>, _) = (None, None);
        while next.is_some() || unwritten.is_some() {
            let (file, last) = (piece_file(self.number, at, pieces.len()), unwritten.take());
            let writing = async {
                OptionFuture::from(last.as_ref().map(|piece| self.location.put(&file, piece)))
                    .await
                    .transpose()
            };
            let reading = async {
                OptionFuture::from(next.take().map(|lo| self.read_piece(range, lo)))
                    .await
                    .transpose()
            };
            let (size, read) = tokio::try_join!(writing, reading)?;
            pieces.extend(size);
            match read {
                Some(Ok(piece)) => {
                    (next, unwritten) =
                        (piece.next.clone(), Some(piece).filter(|piece| !piece.frame.is_empty()))
                }
                Some(Err(dropped)) => lost = Some(dropped),
                None => {}
            }
        }
        self.pace.advance(1);
        Ok((pieces, lost))
    }

    /// Only the last piece of a range can be empty. The inner error is as [`Reply::Lost`].
    async fn read_piece(
        &self,
        range: &Versions,
        lo: Bytes,
    ) -> Result<std::result::Result<Piece, Timestamp>> {
        let (mut frame, mut next) = (Vec::new(), Some(lo.clone()));
        while let Some(lo) = next.take_if(|_| frame.len() < PIECE_BYTES) {
            let exported =
                match self.cluster.call(&Request::Read(Versions { lo, ..range.clone() })).await? {
                    Reply::Rows(exported) => exported,
                    Reply::Lost(dropped) => return Ok(Err(dropped)),
                    _ => return Err(BackupError::Answer),
                };
            frame.extend_from_slice(&exported.frame);
            next = exported.next;
            self.pace.pay_for(exported.scanned, exported.has_clients).await;
        }
        Ok(Ok(Piece { at: range.to, lo, frame: frame.into(), next }))
    }
}

fn all_copied(state: &CatalogState) -> BTreeSet<RelationId> {
    state.tables().flat_map(|table| copied(state, table)).collect()
}

/// An incremental backup copies every key space that has existed since the `previous` one, and all
/// of those that that one lacks.
fn plan(image: Image, previous: Option<(&Plan, Vec<Revision>)>) -> Result<Plan> {
    let (state, to) = (state_of(&image.objects)?, image.hold.at);
    let (mut relations, mut known) = (all_copied(&state), BTreeSet::new());
    if let Some((previous, history)) = &previous {
        let mut then = state_of(&previous.image.objects)?;
        known = all_copied(&then);
        relations.extend(&known);
        for revision in history {
            then = revision.apply(&then)?;
            revision.tables(&then).for_each(|table| relations.extend(copied(&then, &table)));
        }
    }
    let (after, history): (Option<Moment>, _) =
        previous.map(|(plan, history)| (Some(plan.moment()), history)).unwrap_or_default();
    let (from, mut ranges) = (after.as_ref().map_or(to, |after| after.at), Vec::new());
    for relation in relations {
        let lowers = state.partition_map(relation).map_or_else(
            || vec![Bytes::new()],
            |map| map.partitions.iter().map(|partition| partition.lower.clone()).collect(),
        );
        let uppers = lowers.iter().skip(1).cloned().map(Some).chain([None]);
        ranges.extend(lowers.iter().cloned().zip(uppers).map(|(lo, hi)| Versions {
            relation,
            lo,
            hi,
            from,
            to,
            with_base: !known.contains(&relation),
        }));
    }
    Ok(Plan { image, after, history, ranges })
}
