//! Transactions that lock and write nothing. If a rival has changed the locked row meanwhile, the
//! lock was lost, and COMMIT must fail.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join;

use super::user::{SPLIT, User};

const ROUNDS: u32 = 3;
const PAUSE_MS_MAX: u64 = 2_000;
const HOLD_MS_MAX: u64 = 12_000;

pub(super) fn tables() -> [String; 2] {
    [
        format!("create table held (id int primary key, n int) {SPLIT}"),
        "insert into held values (1, 0), (11, 0), (21, 0)".to_owned(),
    ]
}

/// Runs the rounds, and ends the seed at a violation.
pub(super) async fn run(user: &User) {
    for _ in 0..ROUNDS {
        user.think(PAUSE_MS_MAX).await;
        let id = user.random().pick(&[1, 11, 21]);
        let lock = match user.random().below(3) {
            0 => "lock table held in share mode".to_owned(),
            1 => format!("select n from held where id = {id} for share"),
            _ => format!("select n from held where id = {id} for update"),
        };
        let connection = user.connect().await;
        if !user.run_all(&connection, &["begin", &lock]).await {
            continue;
        }
        let is_changed = AtomicBool::new(false);
        let rival = async {
            let update = format!("update held set n = n + 1 where id = {id}");
            // The first attempt may wait at the leader that loses the lock.
            for _ in 0..3 {
                if user.run_alone(&update).await.is("UPDATE 1") {
                    return is_changed.store(true, Ordering::Relaxed);
                }
                user.think(PAUSE_MS_MAX).await;
            }
        };
        let holder = async {
            user.think(HOLD_MS_MAX).await;
            let is_lost = is_changed.load(Ordering::Relaxed);
            if user.run(&connection, "commit").await.is("COMMIT") && is_lost {
                user.0
                    .nodes
                    .violate(format!("a transaction has committed without its lock: {lock}"));
            }
        };
        join(rival, holder).await;
    }
}
