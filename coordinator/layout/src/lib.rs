//! Proposes partition keys for the tables of a database, from its foreign keys, its sizes and a
//! sample of its transactions. Pure: no IO, no clock.
//!
//! | module | contents |
//! | --- | --- |
//! | `model` | the tables, their indexes and the transactions, with the accesses that foreign keys add |
//! | `classes` | columns that hold the same values: each class is a possible key for its tables |
//! | `shape` | what a choice makes of a table: where its rows and index entries would be |
//! | `replay` | the work that a transaction makes for each group under such shapes |
//! | `search` | the choices under which that work is least and most even |
//! | `proposal` | the steps of the plan, with their reasons |
//!
//! A sample has the hashes that partitions are chosen by. So a replay finds the very group that a
//! value would be in, and a key with few values or a dominant one loses by its own numbers.

mod classes;
mod model;
mod proposal;
mod replay;
mod search;
mod shape;

use std::collections::{BTreeMap, BTreeSet};

use catalog::objects::layouts::{Forecast, Reach};
use catalog::rebalance::planning::Draft;
use catalog::state::CatalogState;
use common::ids::{GroupId, Oid};
use telemetry::sample::Sample;

use crate::model::Model;
use crate::search::Search;

/// No layout is proposed from fewer sampled transactions, or for a smaller gain.
pub const TRANSACTIONS_MIN: usize = 50;
const GAIN_MIN: f64 = 1.1;

/// What is known of a database besides its schema.
#[derive(Debug, Default)]
pub struct Evidence {
    pub samples: Vec<Sample>,
    /// Of each table's rows.
    pub bytes: BTreeMap<Oid, u64>,
    /// Columns with one value in most of a large table's rows, by table and attnum.
    pub dominated: BTreeSet<(Oid, i16)>,
}

/// The plan for the database that `state` is of. Without steps, its reason says why.
pub fn propose(state: &CatalogState, evidence: Evidence) -> Draft {
    let name = state.database(state.own_database()).map_or("", |database| &database.name);
    let nothing = |why: String| {
        Draft::of_layout(format!("no layout for database {name}: {why}"), Vec::new(), None)
    };
    if state.open_homes().len() < 2 {
        return nothing("the cluster has one worker to spread tables over".to_owned());
    }
    let model = Model::new(state, evidence);
    let transactions = model.transactions.len();
    if transactions < TRANSACTIONS_MIN {
        return nothing(format!(
            "there is too little evidence: {transactions} sampled transactions, and \
             {TRANSACTIONS_MIN} are needed"
        ));
    }
    let classes = classes::find(state, &model);
    let mut present = Search::at_present(&model, &classes);
    let mut best = search::best(&present);
    let (gain, steps) = (present.cost() / best.cost(), proposal::steps(state, &best));
    if gain < GAIN_MIN || steps.is_empty() {
        return nothing(format!(
            "there is no gain: no other layout would be a tenth faster for the {transactions} \
             sampled transactions"
        ));
    }
    let forecast = Forecast {
        database: state.own_database(),
        transactions: transactions as u64,
        gain,
        before: present.reach(),
        after: best.reach(),
    };
    let reason = format!(
        "lay out {} table(s) of database {name}: {:.0} % of transactions will touch one group, for \
         an expected gain of {gain:.1} times",
        steps.len(),
        100.0 * forecast.after.single_group
    );
    Draft::of_layout(reason, steps, Some(forecast))
}

/// What these transactions have really touched; `None` if they are too few.
pub fn measured(state: &CatalogState, samples: &[Sample]) -> Option<Reach> {
    let touched = samples.iter().filter(|sample| !sample.groups.is_empty()).map(|sample| {
        let homes = sample.groups.iter().map(|id| state.home_of(GroupId(*id)).unwrap_or_default());
        (f64::from(sample.weight), homes.collect())
    });
    (samples.len() >= TRANSACTIONS_MIN).then(|| replay::reach(touched))
}
