//! A client proves who it is, as the [`Policy`] demands.
//!
//! Invariant: a client that lacks the password learns nothing about the role. An unknown role, one
//! without a password and an expired password go through the same exchange as a wrong password, and
//! get the same error after the same delay; only the log has the reason. The exception is a role
//! with an MD5 password, which gets an MD5 challenge.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::BytesMut;
use catalog::objects::roles::{BOOTSTRAP, Role};
use catalog::state::changes::RoleChange;
use common::error::Report;
use common::sqlstate::SqlState;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::startup::Authentication;
use schema::passwords::{self, ScramVerifier};
use txn::coordinator::Coordinator;

use crate::wire::connection::{Connection, ConnectionError};
use crate::wire::policy::{Attempt, Certificate, Method, Policy};
use crate::wire::scram::{self, Exchange};
use crate::wire::throttle::Throttle;
use crate::wire::tls::{Handshake, Tls};

/// How long a login waits for the newest roles before it goes by those that this coordinator knows.
const NEWEST_ROLES_WAIT: Duration = Duration::from_millis(500);
/// How often the first password is proposed while others change the catalog, and the pause in
/// between.
const PROPOSALS_MAX: u32 = 50;
const PROPOSAL_PAUSE: Duration = Duration::from_millis(200);

/// What decides who gets in. The policy and the certificates can be replaced while clients are
/// served; sessions are not affected.
pub struct Access {
    pub policy: ArcSwap<Policy>,
    pub tls: ArcSwapOption<Tls>,
    throttle: Throttle,
}

impl Access {
    /// Without `tls`, requests for encryption are declined.
    pub fn new(policy: Policy, tls: Option<Tls>) -> Self {
        let (policy, tls) = (ArcSwap::from_pointee(policy), ArcSwapOption::from_pointee(tls));
        Self { policy, tls, throttle: Throttle::default() }
    }

    /// Returns the role that the client has proved to be, and whether a password was its proof.
    pub(super) async fn authenticate(
        &self,
        coordinator: &Coordinator,
        connection: &mut Connection,
        attempt: &Attempt<'_>,
        handshake: Option<&Handshake>,
    ) -> Result<(Arc<Role>, bool), ConnectionError> {
        learn_newest_roles(coordinator).await;
        let state = coordinator.cache.current();
        let requirement = match self.policy.load().requirement(&state, attempt) {
            Some(requirement) if requirement.method != Method::Reject => requirement,
            rule => return Err(refused_by_rules(attempt, rule.is_some()).into()),
        };
        let role = state.role_named(attempt.user).map(Arc::clone);
        drop(state);
        if let Err(report) = check_certificate(requirement.certificate, attempt.user, handshake) {
            self.throttle.wait(attempt.address, attempt.user, false).await;
            return Err(report.into());
        }
        if requirement.method != Method::Trust {
            let verifier = usable_verifier(
                role.as_deref(),
                requirement.method,
                coordinator.clock.unix_micros(),
            );
            // Only nodes know the cluster's id, and it is the same at all of them and after every
            // restart, as a real salt is.
            let mock =
                ScramVerifier::mock(&coordinator.cache.cluster().0.to_be_bytes(), attempt.user);
            let end_point = handshake.and_then(|handshake| handshake.end_point.as_deref());
            self.check_password(connection, attempt, verifier, mock, end_point).await?;
        }
        let missing = || {
            Report::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                format!("role \"{}\" does not exist", attempt.user),
            )
        };
        Ok((role.ok_or_else(missing)?, requirement.method != Method::Trust))
    }

    /// `verifier` is the role's, or the reason why no password can be right; then the exchange uses
    /// `mock`.
    async fn check_password(
        &self,
        connection: &mut Connection,
        attempt: &Attempt<'_>,
        verifier: Result<&str, &'static str>,
        mock: ScramVerifier,
        end_point: Option<&[u8]>,
    ) -> Result<(), ConnectionError> {
        let (is_proven, last_message) = match verifier {
            Ok(verifier) if passwords::is_md5(verifier) => {
                let salt = rand::random::<[u8; 4]>();
                let response = ask(connection, Authentication::MD5Password(salt.to_vec())).await?;
                (passwords::is_md5_response(verifier, salt, &response), None)
            }
            _ => {
                let last_message = exchange(
                    connection,
                    verifier.ok().and_then(ScramVerifier::parse).unwrap_or(mock),
                    end_point,
                )
                .await?;
                (last_message.is_some() && verifier.is_ok(), last_message)
            }
        };
        if !is_proven {
            // Before the delay, which the connection may not outlast.
            let reason = verifier.err().unwrap_or("the password is wrong");
            tracing::warn!(
                client = connection.client_name(),
                user = attempt.user,
                reason,
                "password authentication failed"
            );
        }
        self.throttle.wait(attempt.address, attempt.user, is_proven).await;
        if !is_proven {
            return Err(Report::new(
                SqlState::INVALID_PASSWORD,
                format!("password authentication failed for user \"{}\"", attempt.user),
            )
            .into());
        }
        if let Some(message) = last_message {
            connection.put(&PgWireBackendMessage::Authentication(Authentication::SASLFinal(
                message.into(),
            )));
        }
        Ok(())
    }
}

fn refused_by_rules(attempt: &Attempt<'_>, has_rule: bool) -> Report {
    let host = attempt.address.map_or_else(|| "[local]".to_owned(), |address| address.to_string());
    let what = if has_rule { "pg_hba.conf rejects connection" } else { "no pg_hba.conf entry" };
    let encryption = if attempt.is_encrypted { "SSL encryption" } else { "no encryption" };
    let message = format!(
        "{what} for host \"{host}\", user \"{}\", database \"{}\", {encryption}",
        attempt.user, attempt.database
    );
    Report::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

fn check_certificate(
    required: Certificate,
    user: &str,
    handshake: Option<&Handshake>,
) -> Result<(), Report> {
    let message = match (required, handshake.filter(|handshake| handshake.has_client_certificate)) {
        (Certificate::Optional, _) | (Certificate::Valid, Some(_)) => return Ok(()),
        (Certificate::OfUser, Some(handshake))
            if handshake.common_name.as_deref() == Some(user) =>
        {
            return Ok(());
        }
        (Certificate::OfUser, Some(_)) => {
            format!("certificate authentication failed for user \"{user}\"")
        }
        (_, None) => "connection requires a valid client certificate".to_owned(),
    };
    Err(Report::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message))
}

/// The verifier that a password is checked against, or why there is none.
fn usable_verifier(
    role: Option<&Role>,
    method: Method,
    now_micros: i64,
) -> Result<&str, &'static str> {
    let role = role.ok_or("the role does not exist")?;
    match role.password.as_deref() {
        None => Err("the role has no password"),
        Some(_) if role.valid_until.is_some_and(|until| until < now_micros) => {
            Err("the password has expired")
        }
        Some(verifier) if method == Method::Scram && passwords::is_md5(verifier) => {
            Err("the rule demands SCRAM, and the password is MD5")
        }
        Some(verifier) => Ok(verifier),
    }
}

async fn ask(
    connection: &mut Connection,
    request: Authentication,
) -> Result<BytesMut, ConnectionError> {
    connection.put(&PgWireBackendMessage::Authentication(request));
    connection.flush().await?;
    connection.receive_password().await
}

/// Runs SCRAM up to the server's last message, which it returns if the client has proved the
/// password.
async fn exchange(
    connection: &mut Connection,
    verifier: ScramVerifier,
    end_point: Option<&[u8]>,
) -> Result<Option<String>, ConnectionError> {
    let initial = ask(connection, Authentication::SASL(scram::mechanisms(end_point))).await?;
    let malformed = || ConnectionError::violation("invalid SASL initial response");
    let (mechanism, rest) = initial.split_at(memchr::memchr(0, &initial).ok_or_else(malformed)?);
    let (length, first) = rest[1..].split_first_chunk().ok_or_else(malformed)?;
    let exchange = match i32::from_be_bytes(*length) {
        // The client sends its first message in answer to an empty challenge.
        -1 => Exchange::start(
            verifier,
            mechanism,
            &ask(connection, Authentication::SASLContinue("".into())).await?,
            end_point,
        )?,
        length if usize::try_from(length) == Ok(first.len()) => {
            Exchange::start(verifier, mechanism, first, end_point)?
        }
        _ => return Err(malformed()),
    };
    let last =
        ask(connection, Authentication::SASLContinue(exchange.challenge().to_owned().into()))
            .await?;
    Ok(exchange.finish(&last)?)
}

/// Gives the first superuser this password unless it has one. Returns whether this is its password
/// now.
pub async fn set_first_password(coordinator: &Coordinator, password: &str) -> Result<bool, Report> {
    let mut proposals = 0;
    loop {
        let state = coordinator.state();
        let role = state
            .role(BOOTSTRAP)
            .ok_or_else(|| Report::internal("the first superuser is missing"))?;
        if let Some(verifier) = &role.password {
            return Ok(
                verifier == password || passwords::is_verifier_of(verifier, password, &role.name)
            );
        }
        let empty = || Report::new(SqlState::INVALID_PARAMETER_VALUE, "the password is empty");
        let password = Some(passwords::verifier(password, &role.name, false).ok_or_else(empty)?);
        proposals += 1;
        match coordinator
            .propose(
                state.version(),
                &[RoleChange::Put(Role { password, ..Role::clone(role) }).into()],
            )
            .await
        {
            Ok(_) => return Ok(true),
            Err(report) if proposals == PROPOSALS_MAX => return Err(report),
            Err(_) => tokio::time::sleep(PROPOSAL_PAUSE).await,
        }
    }
}

/// A password that was changed, or a privilege that was revoked, through another coordinator holds
/// for the very next login.
async fn learn_newest_roles(coordinator: &Coordinator) {
    // One that shares the catalog's process is the only one, and waits for its own changes.
    if coordinator.options.address.is_empty() {
        return;
    }
    if !matches!(tokio::time::timeout(NEWEST_ROLES_WAIT, coordinator.catch_up()).await, Ok(Ok(())))
    {
        tracing::debug!(
            "the catalog does not answer: a login goes by the roles as they were last known"
        );
    }
}
