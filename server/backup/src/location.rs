//! A folder, or a prefix in an S3-compatible store, whose files have checksums.
//!
//! | bytes of a file | content |
//! | --- | --- |
//! | 8 | `PARTITAB` |
//! | 4 | the format, big-endian |
//! | rest | MessagePack with named fields |
//! | 8 | XXH3 of all bytes before, big-endian; its seed is the hash of the file's name, so that no file passes for another |

use std::collections::HashMap;
use std::error::Error;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::aws::AmazonS3Builder;
use object_store::client::HttpError;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use url::Url;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::error::{BackupError, Result};
use crate::stalls::{StallConnector, upload_time};

const MAGIC: &[u8; 8] = b"PARTITAB";
const FORMAT: u32 = 1;
/// For how long a request to a store is repeated.
const RETRY_TIME: Duration = Duration::from_secs(60);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Where backups are.
#[derive(Clone, Debug)]
pub struct Location {
    name: Arc<str>,
    store: Arc<dyn ObjectStore>,
    /// Its files are written here, because the store does not sync them.
    folder: Option<PathBuf>,
}

impl Location {
    /// A path, a `file://` URL, or `s3://BUCKET/PREFIX` with the `AWS_` variables of the
    /// environment. With `creates`, a missing folder is made.
    pub fn open(text: &str, creates: bool) -> Result<Self> {
        let refused = |cause: &dyn std::fmt::Display| BackupError::Location {
            location: text.to_owned(),
            cause: cause.to_string(),
        };
        let url = text
            .contains("://")
            .then(|| Url::parse(text))
            .transpose()
            .map_err(|error| refused(&error))?;
        let folder = match url {
            Some(url)
                if !url.username().is_empty()
                    || url.password().is_some()
                    || url.query().is_some() =>
            {
                let cause = "credentials and options go into the environment, as in \
                             AWS_ACCESS_KEY_ID"
                    .to_owned();
                return Err(BackupError::Location {
                    location: format!("{}://", url.scheme()),
                    cause,
                });
            }
            Some(url) if url.scheme() == "s3" => {
                let (bucket, prefix) = (
                    url.host_str().unwrap_or_default(),
                    Path::from_url_path(url.path()).map_err(|error| refused(&error))?,
                );
                let store = AmazonS3Builder::from_env()
                    .with_bucket_name(bucket)
                    .with_retry(retry_config())
                    .with_http_connector(StallConnector)
                    .build()
                    .map_err(|error| refused(&error))?;
                let name = format!("s3://{bucket}/{prefix}").trim_end_matches('/').into();
                return Ok(Self {
                    name,
                    store: Arc::new(PrefixStore::new(store, prefix)),
                    folder: None,
                });
            }
            Some(url) if url.scheme() == "file" => {
                url.to_file_path().map_err(|()| refused(&"it names no folder of this machine"))?
            }
            Some(_) => return Err(refused(&"a location is a folder, or s3://BUCKET/PREFIX")),
            None => PathBuf::from(text),
        };
        let created = if creates { std::fs::create_dir_all(&folder) } else { Ok(()) };
        let folder =
            created.and_then(|()| folder.canonicalize()).map_err(|error| refused(&error))?;
        let store = LocalFileSystem::new_with_prefix(&folder).map_err(|error| refused(&error))?;
        Ok(Self {
            name: folder.to_string_lossy().into(),
            store: Arc::new(store),
            folder: Some(folder),
        })
    }

    /// As messages name it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The same for one of its files.
    pub(crate) fn name_of(&self, file: &str) -> String {
        format!("{}/{file}", self.name)
    }

    pub(crate) fn damaged(&self, file: &str, what: impl Into<String>) -> BackupError {
        BackupError::Damaged { file: self.name_of(file), what: what.into() }
    }

    fn failed(
        &self,
        action: &'static str,
        file: &str,
        cause: impl std::fmt::Display,
    ) -> BackupError {
        BackupError::Store {
            action,
            file: self.name_of(file),
            cause: cause.to_string().replace('\n', " "),
        }
    }

    /// Writes a file durably. Answers its size.
    pub(crate) async fn put(&self, file: &str, value: &impl Serialize) -> Result<u64> {
        let (head, body) =
            ([MAGIC.as_slice(), &FORMAT.to_be_bytes()].concat(), catalog::backup::encode(value));
        let sum = checksum(file, &[&head, &body]).to_vec();
        let payload = PutPayload::from_iter([head.into(), body, sum.into()]);
        let size = payload.content_length() as u64;
        if let Some(folder) = self.folder.clone() {
            let name = file.to_owned();
            let written =
                common::tasks::blocking(move || write_durably(&folder, &name, &payload)).await;
            written
                .map_err(io::Error::other)
                .flatten()
                .map_err(|error| self.failed("write", file, error))?;
        } else {
            let path = Path::from(file);
            let time = RETRY_TIME + upload_time(payload.content_length());
            retried_for(time, || self.store.put(&path, payload.clone()))
                .await
                .map_err(|error| self.failed("write", file, error))?;
        }
        Ok(size)
    }

    /// Reads a file that [`Self::put`] has written, with its size.
    pub(crate) async fn get<T: DeserializeOwned>(&self, file: &str) -> Result<(T, u64)> {
        let path = &Path::from(file);
        let bytes = match retried(|| async move { self.store.get(path).await?.bytes().await }).await
        {
            Err(object_store::Error::NotFound { .. }) => {
                return Err(BackupError::Missing(self.name_of(file)));
            }
            Err(error)
                if self.folder.is_some()
                    || matches!(error, object_store::Error::PermissionDenied { .. }) =>
            {
                let cause = error.to_string().replace('\n', " ");
                return Err(BackupError::Unreadable { file: self.name_of(file), cause });
            }
            read => read.map_err(|error| self.failed("read", file, error))?,
        };
        let intact =
            bytes.split_last_chunk().filter(|(rest, sum)| checksum(file, &[rest]) == **sum);
        let parts = intact.and_then(|(rest, _)| rest.strip_prefix(MAGIC)?.split_first_chunk());
        let (format, body) =
            parts.ok_or_else(|| self.damaged(file, "its checksum does not match"))?;
        match u32::from_be_bytes(*format) {
            FORMAT => Ok((
                catalog::backup::decode(body)
                    .map_err(|error| self.damaged(file, error.to_string()))?,
                bytes.len() as u64,
            )),
            other => Err(self.failed(
                "read",
                file,
                format_args!(
                    "it has format {other}, and this release reads formats up to {FORMAT}"
                ),
            )),
        }
    }

    /// The same for a file that may be missing.
    pub(crate) async fn find<T: DeserializeOwned>(&self, file: &str) -> Result<Option<T>> {
        match self.get(file).await {
            Err(BackupError::Missing(_)) => Ok(None),
            read => read.map(|(value, _)| Some(value)),
        }
    }

    /// The names of the folders at its top.
    pub(crate) async fn folders(&self) -> Result<Vec<String>> {
        let listed = retried(|| self.store.list_with_delimiter(None))
            .await
            .map_err(|error| self.failed("list", "", error))?;
        Ok(listed.common_prefixes.iter().map(Path::to_string).collect())
    }

    /// The files in a folder, with their sizes.
    pub(crate) async fn sizes(&self, folder: &str) -> Result<HashMap<String, u64>> {
        let path = Path::from(folder);
        let list = || {
            self.store
                .list(Some(&path))
                .map_ok(|file| (file.location.to_string(), file.size))
                .try_collect::<HashMap<_, _>>()
        };
        retried(list).await.map_err(|error| self.failed("list", folder, error))
    }

    pub(crate) async fn remove(&self, file: &str) -> Result<()> {
        let path = Path::from(file);
        match retried(|| self.store.delete(&path)).await {
            // The answer to an earlier attempt may have been lost.
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed("remove", file, error)),
        }
    }
}

/// Time is the limit: the count allows for the shortest pauses.
fn retry_config() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: RETRY_PAUSE_MAX, ..BackoffConfig::default() };
    let max_retries = RETRY_TIME.div_duration_f64(backoff.init_backoff) as usize;
    RetryConfig { backoff, max_retries, retry_timeout: RETRY_TIME }
}

/// Repeats a request after the broken connections that the store's client gives up on, such as one
/// in the middle of a listing. All our requests are idempotent.
async fn retried<T, F>(request: impl Fn() -> F) -> object_store::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    retried_for(RETRY_TIME, request).await
}

/// The same for another time than the usual one.
async fn retried_for<T, F>(time: Duration, request: impl Fn() -> F) -> object_store::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    let deadline = Instant::now() + time;
    loop {
        match request().await {
            Err(error) if is_of_transport(&error) && Instant::now() < deadline => {}
            done => return done,
        }
        tokio::time::sleep(RETRY_PAUSE_MAX).await;
    }
}

fn is_of_transport(error: &(dyn Error + 'static)) -> bool {
    error.is::<HttpError>() || error.source().is_some_and(is_of_transport)
}

/// The content is synced before the file gets its name, so a power failure leaves the old file or
/// the new one.
fn write_durably(folder: &std::path::Path, file: &str, payload: &PutPayload) -> io::Result<()> {
    // The store's listings leave out names that end like this.
    let (path, staged) = (folder.join(file), folder.join(format!("{file}#0")));
    std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
    _ = std::fs::remove_file(&staged);
    let mut out = File::create_new(&staged)?;
    payload.iter().try_for_each(|part| out.write_all(part))?;
    out.sync_all()?;
    std::fs::rename(&staged, &path)?;
    let mut parents = path.ancestors().skip(1).take(file.split('/').count());
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

fn checksum(file: &str, parts: &[&[u8]]) -> [u8; 8] {
    let mut hasher = Xxh3::with_seed(xxh3_64(file.as_bytes()));
    parts.iter().for_each(|part| hasher.update(part));
    hasher.digest().to_be_bytes()
}
