//! HTTP routes, and the checks that refuse a request.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use connector::error::cause;
use serde::Deserialize;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::sessions::{Login, Sessions};
use crate::{MetricsFormat, Node, Peer, queries};

const BODY_BYTES_MAX: usize = 16 << 10;
const REQUEST_TIME: Duration = Duration::from_secs(45);
const PAGE: [(&str, &str, &str); 4] = [
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/console.css", "text/css; charset=utf-8", include_str!("../page/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("../page/console.js")),
    ("/drawing.js", "text/javascript; charset=utf-8", include_str!("../page/drawing.js")),
];
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src \
         data:; form-action 'none'; frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// What all requests share.
pub(crate) struct Console {
    pub(crate) node: Arc<dyn Node>,
    pub(crate) hosts: Vec<String>,
    pub(crate) sessions: Sessions,
}

type Shared = State<Arc<Console>>;
type Refusal = (StatusCode, String);

pub(crate) fn router(console: Arc<Console>) -> Router {
    let page = PAGE.into_iter().fold(Router::new(), |router, (path, kind, text)| {
        router.route(path, get(([(header::CONTENT_TYPE, kind)], text)))
    });
    page.route("/metrics", get(metrics))
        .route("/api/login", post(login))
        .route("/api/logout", post(logout))
        .route("/api/query", post(query))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(Arc::clone(&console), guard))
        // Probes come under any name and without TLS, and learn nothing else.
        .route("/health", get("ok\n"))
        .route("/ready", get(ready))
        .with_state(console)
}

async fn guard(
    State(console): Shared,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match refusal(&console, peer, request.headers()) {
        Some(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
        None => tokio::time::timeout(REQUEST_TIME, next.run(request))
            .await
            .unwrap_or_else(|_| StatusCode::REQUEST_TIMEOUT.into_response()),
    };
    response
        .headers_mut()
        .extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// A page of another site can make a browser send requests here, also under a name of its own that
/// it resolves to this address.
fn refusal(console: &Console, peer: Peer, headers: &HeaderMap) -> Option<&'static str> {
    if !peer.is_encrypted && console.node.tls().is_some() {
        Some("This node has a certificate: use https.\n")
    } else if !is_own_host(text(headers, "host"), &console.hosts) {
        Some("This node is not known under that name; --http-hosts lists its names.\n")
    } else if headers.contains_key(header::ORIGIN) && !is_own_origin(headers, peer, &console.hosts)
    {
        Some("Requests from other origins are refused.\n")
    } else {
        None
    }
}

/// Empty if the header is missing.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Whether the request comes from the console's own page. A proxy may have ended TLS, and may have
/// changed `Host`. A page of another origin cannot set the headers that are read in its place.
fn is_own_origin(headers: &HeaderMap, peer: Peer, hosts: &[String]) -> bool {
    let (authority, default_port) = match text(headers, "origin").split_once("://") {
        Some(("https", authority)) => (authority, ":443"),
        Some(("http", authority)) if !peer.is_encrypted => (authority, ":80"),
        _ => return false,
    };
    let is_in = |name: &str| {
        let first = text(headers, name).split(',').next().unwrap_or_default().trim();
        let [left, right] = [first, authority].map(|host| host.trim_end_matches(default_port));
        left.eq_ignore_ascii_case(right)
    };
    is_own_host(authority, hosts)
        && (is_in("host")
            || is_in("x-forwarded-host")
            || text(headers, "sec-fetch-site") == "same-origin")
}

fn is_own_host(authority: &str, hosts: &[String]) -> bool {
    let host = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(authority, |(host, _)| host);
    let is_address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
    is_address
        || hosts
            .iter()
            .map(String::as_str)
            .chain(["localhost"])
            .any(|own| !own.is_empty() && own.eq_ignore_ascii_case(host))
}

async fn metrics(State(console): Shared, headers: HeaderMap) -> impl IntoResponse {
    let (format, kind) = if text(&headers, "accept").contains("application/openmetrics-text") {
        (MetricsFormat::OpenMetrics, "application/openmetrics-text; version=1.0.0; charset=utf-8")
    } else {
        (MetricsFormat::Prometheus, "text/plain; version=0.0.4; charset=utf-8")
    };
    ([(header::CONTENT_TYPE, kind)], console.node.metrics(format).await)
}

async fn ready(State(console): Shared) -> Result<&'static str, Refusal> {
    console
        .node
        .readiness()
        .await
        .map(|()| "ready\n")
        .map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason + "\n"))
}

async fn login(
    State(console): Shared,
    Extension(peer): Extension<Peer>,
    Json(login): Json<Login>,
) -> Result<String, Refusal> {
    if let Some(reason) = console.node.login_refusal(peer) {
        return Err((StatusCode::FORBIDDEN, reason.to_owned()));
    }
    let mut reason = String::new();
    for password in connector::passwords::forms(&login.password) {
        let stream = console
            .node
            .connect(peer)
            .await
            .map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason))?;
        let error = match console.sessions.open(stream, &login, &password).await {
            Ok(token) => return Ok(token),
            Err(error) => error,
        };
        reason = cause(&error);
        if error.code() != Some(&SqlState::INVALID_PASSWORD) {
            break;
        }
    }
    Err((StatusCode::UNAUTHORIZED, reason))
}

fn token(headers: &HeaderMap) -> &str {
    text(headers, "authorization").strip_prefix("Bearer ").unwrap_or_default()
}

async fn logout(State(console): Shared, headers: HeaderMap) {
    console.sessions.close(token(&headers));
}

#[derive(Deserialize)]
struct Query {
    name: String,
    /// The number of a relation or of a plan.
    #[serde(default)]
    of: i64,
}

/// Answers the rows as a JSON array.
async fn query(
    State(console): Shared,
    headers: HeaderMap,
    Json(query): Json<Query>,
) -> Result<impl IntoResponse, Refusal> {
    let client = console
        .sessions
        .client(token(&headers))
        .ok_or((StatusCode::UNAUTHORIZED, "The session has ended.".to_owned()))?;
    let sql = queries::named(&query.name)
        .ok_or((StatusCode::NOT_FOUND, "There is no such query.".to_owned()))?;
    let rows = client
        .query_typed(&sql, &[(&query.of, Type::INT8)])
        .await
        .map_err(|error| (StatusCode::BAD_REQUEST, cause(&error)))?;
    let json = rows
        .first()
        .and_then(|row| row.try_get::<_, String>(0).ok())
        .unwrap_or_else(|| "[]".to_owned());
    Ok(([(header::CONTENT_TYPE, "application/json")], json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_listed_names_are_own_hosts() {
        let hosts = ["db.example.org".to_owned(), String::new()];
        for own in ["localhost:8080", "127.0.0.1", "[::1]:80", "[::1]", "DB.example.org:443"] {
            assert!(is_own_host(own, &hosts), "{own}");
        }
        for other in [
            "",
            "example.org",
            "localhost.example.org:80",
            "127.0.0.1.example.org",
            "db.example.org.example.net",
            "localhost:80@example.net",
        ] {
            assert!(!is_own_host(other, &hosts), "{other}");
        }
    }
}
