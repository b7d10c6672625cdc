//! Time limits that end a stalled request to a store, and leave a slow one to finish.
//!
//! The store's client has one limit for a whole request, so a large file would never pass a slow
//! link. Here a download may pause for [`STALL`] at any point. The progress of an upload is hidden
//! in the buffers of the system, which itself ends a connection whose bytes are not taken
//! (`TCP_USER_TIMEOUT`, set by the client on Linux). So its limit only has to catch a store that
//! takes all bytes and does not answer.

use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};

/// For how long a store may be silent.
const STALL: Duration = Duration::from_secs(30);
/// An upload is given one more second for each so many bytes.
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 16 << 10;

/// Makes clients with these limits, unless the user has set `AWS_TIMEOUT`.
#[derive(Debug)]
pub(crate) struct StallConnector;

#[derive(Debug)]
struct Limited(HttpClient);

impl HttpConnector for StallConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let limit = |options: &ClientOptions| options.get_config_value(&ClientConfigKey::Timeout);
        if limit(options) != limit(&ClientOptions::default()) {
            return client(options.clone());
        }
        let unlimited = client(options.clone().with_timeout_disabled())?;
        Ok(HttpClient::new(Limited(unlimited)))
    }
}

#[async_trait]
impl HttpService for Limited {
    /// Reads the whole answer, as every caller would.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let limit = STALL + upload_time(request.body().content_length());
        let (head, body) = within(limit, self.0.execute(request)).await?.into_parts();
        let (mut parts, mut bytes) = (body.bytes_stream(), Vec::new());
        while let Some(part) = within(STALL, parts.try_next()).await? {
            bytes.extend_from_slice(&part);
        }
        Ok(HttpResponse::from_parts(head, bytes.into()))
    }
}

fn client(mut options: ClientOptions) -> object_store::Result<HttpClient> {
    // The HTTP client needs a default provider. An error says that the process already has one.
    _ = connector::crypto_provider().install_default();
    // The client refuses an empty set of system certificates, even for a store without TLS.
    if rustls_native_certs::load_native_certs().certs.is_empty() {
        options = options.with_no_system_certificates(true);
    }
    ReqwestConnector::default().connect(&options)
}

/// The longest time that an upload of so many bytes may take.
pub(crate) fn upload_time(bytes: usize) -> Duration {
    Duration::from_secs((bytes / UPLOAD_BYTES_PER_SECOND_MIN) as u64)
}

async fn within<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, HttpError>>,
) -> Result<T, HttpError> {
    let done = tokio::time::timeout(limit, step).await;
    done.map_err(|elapsed| HttpError::new(HttpErrorKind::Timeout, elapsed))?
}
