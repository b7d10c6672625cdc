//! A backup of the accounts, through the calls that `partita backup` makes. Its balances add up,
//! and its hold gives the same rows again after all faults.

use bytes::Bytes;
use catalog::backup::{Call, Reply, Request, state_of};
use common::datum::Datum;
use common::ids::{RelationId, Timestamp};
use common::row::decode_row;
use common::types::Scalar;
use rpc::maintenance_api::Versions;
use storage::{Record, decode_body};

use super::user::User;
use crate::workload::{BALANCE, KEYS};

const START_MS_MAX: u64 = 15_000;
/// Longer than any seed.
const HOLD_SECONDS: u64 = 3_600;

/// A hold that was acknowledged.
pub(super) struct Backup {
    accounts: RelationId,
    at: Timestamp,
    /// What was read during the faults, if that succeeded.
    balances: Option<Vec<i32>>,
}

/// Takes a backup at some moment of every second seed.
pub(super) async fn take(user: &User) -> Option<Backup> {
    if user.random().permille(500) {
        return None;
    }
    user.think(START_MS_MAX).await;
    let (name, location) = ("simulated".to_owned(), String::new());
    let begin = Call::Begin { name, location, seconds: HOLD_SECONDS, after: None };
    let Ok(Reply::Begun { image, .. }) = ask(user, Request::Catalog(begin)).await else {
        return None;
    };
    let state = state_of(&image.objects).ok();
    let table = state.iter().flat_map(|it| it.tables()).find(|table| table.name == "accounts");
    let Some(accounts) = table.map(|table| table.storage) else {
        user.0.nodes.violate("the backup lacks the table of accounts".to_owned());
        return None;
    };
    let backup = Backup { accounts, at: image.hold.at, balances: None };
    user.think(START_MS_MAX).await;
    let balances = backup.read(user).await.ok();
    Some(Backup { balances, ..backup })
}

impl Backup {
    pub(super) async fn check(&self, user: &User) -> Result<(), String> {
        let again = self.read(user).await?;
        let sum: i64 = again.iter().copied().map(i64::from).sum();
        if again.len() != KEYS.len() || sum != BALANCE * KEYS.len() as i64 {
            return Err(format!("the backup has the balances {again:?}"));
        }
        match &self.balances {
            Some(first) if *first != again => {
                Err(format!("the backup had the balances {first:?}, and then {again:?}"))
            }
            _ => Ok(()),
        }
    }

    async fn read(&self, user: &User) -> Result<Vec<i32>, String> {
        let (mut balances, mut next) = (Vec::new(), Some(Bytes::new()));
        while let Some(lo) = next {
            let (relation, from, to) = (self.accounts, self.at, self.at);
            let wanted = Versions { relation, lo, hi: None, from, to, with_base: true };
            let Reply::Rows(rows) = ask(user, Request::Read(wanted)).await? else {
                return Err("the backup gets no rows".to_owned());
            };
            for (_, record) in decode_body(&rows.frame).ok_or("the backup cannot be decoded")? {
                let Record::Write { changes, .. } = record else { continue };
                balances.extend(changes.iter().filter_map(|it| balance(it.value.as_ref()?)));
            }
            next = rows.next;
        }
        Ok(balances)
    }
}

fn balance(row: &[u8]) -> Option<i32> {
    match decode_row(&[Scalar::Int4.into(), Scalar::Int4.into()], &[], row).ok()?.pop()? {
        Datum::Int4(balance) => Some(balance),
        _ => None,
    }
}

/// Makes a request at some coordinator.
async fn ask(user: &User, request: Request) -> Result<Reply, String> {
    user.at_coordinator(|it| async move { it.backup_request(&request).await }).await
}
