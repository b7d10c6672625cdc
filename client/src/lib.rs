//! A partition-aware client: it sends a statement to the node that leads the partition of its key,
//! which saves a hop between nodes.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = "host=127.0.0.1 port=5431 user=postgres".parse()?;
//! let mut router = partita_client::Router::connect(config, tokio_postgres::NoTls).await?;
//! let client = router.client("cars", &["7"]).await?;
//! let row = client.query_one("SELECT color FROM cars WHERE id = $1", &[&7_i64]).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Any node answers any statement. So a map that is out of date, or a node that cannot be reached,
//! costs a hop and never an error.

mod node;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::error::SqlError;
use common::msgpack;
use partition::bounds::Bounds;
use partition::routing_map::RoutingMap;
use tokio::time::Instant;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Socket};
use types::format_settings::FormatSettings;
use types::value::text_input;

/// A node that could not be reached is left alone for this long.
const AVOIDED: Duration = Duration::from_secs(5);

/// Why there is no client.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No node can be reached, or the server has refused the table's map.
    #[error(transparent)]
    Postgres(#[from] tokio_postgres::Error),
    #[error("the routing map cannot be read: {0}")]
    Map(#[from] msgpack::DecodeError),
    #[error("invalid partition key: {0}")]
    Key(String),
}

/// One connection to each node that it has needed, and the maps of the tables that it was asked
/// for. Use one for each task.
pub struct Router<T> {
    config: Config,
    tls: T,
    /// To one of the hosts of `config`. Maps are fetched there.
    seed: Client,
    nodes: HashMap<String, Result<Client, Instant>>,
    maps: HashMap<String, (RoutingMap, Bounds)>,
    /// A node has reported that partitions or leaders have changed.
    is_stale: Arc<AtomicBool>,
}

impl<T> Router<T>
where
    T: MakeTlsConnect<Socket> + Clone,
    T::Stream: Send + 'static,
    <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
{
    /// Connects to one of the hosts of `config`. The other nodes are reached with the same user,
    /// password, database and options.
    pub async fn connect(mut config: Config, tls: T) -> Result<Self, Error> {
        config.options(format!(
            "{} -c partita.report_routes=on",
            config.get_options().unwrap_or_default()
        ));
        let is_stale = Arc::default();
        let seed = node::connect(&config, tls.clone(), &is_stale).await?;
        Ok(Self { config, tls, seed, nodes: HashMap::new(), maps: HashMap::new(), is_stale })
    }

    /// The connection to the leader of a key, which is the text of each partition column. Further
    /// columns of the primary key may follow.
    pub async fn client(&mut self, table: &str, key: &[&str]) -> Result<&mut Client, Error> {
        let Some(address) = self.address(table, key).await? else { return self.any().await };
        let must_connect = self.nodes.get(&address).is_none_or(|node| {
            node.as_ref().map_or_else(|at| at.elapsed() >= AVOIDED, Client::is_closed)
        });
        if must_connect {
            let node = node::connect(
                &node::config_of(&self.config, &address),
                self.tls.clone(),
                &self.is_stale,
            )
            .await;
            self.is_stale.fetch_or(node.is_err(), Ordering::Relaxed);
            self.nodes.insert(address.clone(), node.map_err(|_| Instant::now()));
        }
        self.any().await?;
        Ok(self
            .nodes
            .get_mut(&address)
            .and_then(|node| node.as_mut().ok())
            .unwrap_or(&mut self.seed))
    }

    /// A connection to any node, for statements without a key.
    pub async fn any(&mut self) -> Result<&mut Client, Error> {
        if self.seed.is_closed() {
            let open = self
                .nodes
                .extract_if(|_, node| node.as_ref().is_ok_and(|client| !client.is_closed()))
                .find_map(|(_, node)| node.ok());
            self.seed = match open {
                Some(client) => client,
                None => node::connect(&self.config, self.tls.clone(), &self.is_stale).await?,
            };
        }
        Ok(&mut self.seed)
    }

    /// Where the leader of a key serves clients, as far as is known.
    pub async fn address(&mut self, table: &str, key: &[&str]) -> Result<Option<String>, Error> {
        if self.is_stale.swap(false, Ordering::Relaxed) {
            // A map has no addresses if the role may not see its split points.
            self.maps.retain(|_, (map, _)| map.addresses.is_empty());
        }
        if !self.maps.contains_key(table) {
            let row = self
                .any()
                .await?
                .query_one("SELECT partita.routing_map($1::text::regclass)", &[&table])
                .await?;
            let map: RoutingMap = msgpack::decode(row.try_get(0)?)?;
            let bounds = Bounds::new(map.lowers.clone());
            self.maps.insert(table.to_owned(), (map, bounds));
        }
        let (map, bounds) = &self.maps[table];
        if key.is_empty() {
            return Err(Error::Key("it has no value".to_owned()));
        }
        // The table may have another key by now. Then the values say nothing, but the statement can
        // still run.
        let format = FormatSettings::default();
        let values = key
            .iter()
            .zip(&map.key.columns)
            .map(|(text, column)| text_input::parse(text, column.ty, &format).ok());
        let values =
            values.collect::<Option<Vec<_>>>().filter(|values| values.len() >= map.columns);
        let key = values
            .map(|values| map.key.key(&values))
            .transpose()
            .map_err(|error| Error::Key(error.report().into_fields().message))?;
        Ok(key.and_then(|key| map.addresses.get(bounds.route(&key))?.clone()))
    }
}
