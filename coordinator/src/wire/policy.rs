//! Which proof of identity a client must give: one of three simple policies, or rules in the syntax
//! of `pg_hba.conf`.
//!
//! The first rule that matches a connection decides; a connection that no rule matches is refused.
//! A rule that uses anything not implemented here does not parse, so that none means less than it
//! says.

use std::net::IpAddr;
use std::str::FromStr;

use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use ipnet::IpNet;

/// Who must prove what.
#[derive(Clone, Debug, Default)]
pub enum Policy {
    /// Clients on this machine are trusted; the others too until the first superuser has a
    /// password.
    #[default]
    Automatic,
    Trust,
    Password,
    Rules(Vec<Rule>),
}

/// A line of `pg_hba.conf`: `TYPE DATABASE USER [ADDRESS] METHOD [clientcert=…]`.
#[derive(Clone, Debug)]
pub struct Rule {
    transport: Transport,
    databases: Vec<Pattern>,
    users: Vec<Pattern>,
    /// `None`: any.
    network: Option<IpNet>,
    requirement: Requirement,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Local,
    Host,
    HostSsl,
    HostNoSsl,
}

/// An entry of a list of databases or users.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Pattern {
    All,
    Named(String),
    SameUser,
    SameRole,
    MemberOf(String),
    /// Connections for physical replication, of which there are none.
    Replication,
}

/// What a client must prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requirement {
    pub(super) method: Method,
    pub(super) certificate: Certificate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Trust,
    Reject,
    Scram,
    /// SCRAM, or MD5 for a role whose password is stored that way.
    Password,
}

/// What is required of a client's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certificate {
    Optional,
    Valid,
    /// Its common name is the role's name.
    OfUser,
}

/// A login that is asked for.
pub(super) struct Attempt<'a> {
    /// `None`: over a Unix socket.
    pub(super) address: Option<IpAddr>,
    pub(super) is_encrypted: bool,
    pub(super) user: &'a str,
    pub(super) database: &'a str,
}

impl Policy {
    /// Whether a rule asks for client certificates.
    pub fn needs_client_certificates(&self) -> bool {
        matches!(self, Self::Rules(rules)
            if rules.iter().any(|rule| rule.requirement.certificate != Certificate::Optional))
    }

    /// `None` when no rule matches.
    pub(super) fn requirement(
        &self,
        state: &CatalogState,
        attempt: &Attempt<'_>,
    ) -> Option<Requirement> {
        let method = match self {
            Self::Rules(rules) => {
                return rules
                    .iter()
                    .find(|rule| rule.matches(state, attempt))
                    .map(|rule| rule.requirement);
            }
            Self::Automatic
                if attempt.address.is_none_or(|address| address.is_loopback())
                    || !superuser_has_password(state) =>
            {
                Method::Trust
            }
            Self::Automatic | Self::Password => Method::Password,
            Self::Trust => Method::Trust,
        };
        Some(Requirement { method, certificate: Certificate::Optional })
    }
}

/// Whether the superuser that every cluster is created with has a password.
pub fn superuser_has_password(state: &CatalogState) -> bool {
    state.role(BOOTSTRAP).is_some_and(|role| role.password.is_some())
}

impl Rule {
    fn matches(&self, state: &CatalogState, attempt: &Attempt<'_>) -> bool {
        let by_transport = match self.transport {
            Transport::Local => attempt.address.is_none(),
            Transport::Host => attempt.address.is_some(),
            Transport::HostSsl => attempt.address.is_some() && attempt.is_encrypted,
            Transport::HostNoSsl => attempt.address.is_some() && !attempt.is_encrypted,
        };
        // A superuser is no member of a group for being a superuser.
        let is_member_of = |group: &str| {
            let roles = state.role_named(attempt.user).zip(state.role_named(group));
            roles.is_some_and(|(user, group)| {
                state.memberships(user.oid, false).contains(&group.oid)
            })
        };
        let is_listed = |patterns: &[Pattern], name: &str| {
            patterns.iter().any(|pattern| match pattern {
                Pattern::All => true,
                Pattern::Named(listed) => listed == name,
                Pattern::SameUser => name == attempt.user,
                Pattern::SameRole => is_member_of(name),
                Pattern::MemberOf(group) => is_member_of(group),
                Pattern::Replication => false,
            })
        };
        by_transport
            && self.network.is_none_or(|network| {
                attempt.address.is_some_and(|address| network.contains(&address))
            })
            && is_listed(&self.databases, attempt.database)
            && is_listed(&self.users, attempt.user)
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let mut fields = fields(line)?.into_iter();
        let mut next = |what: &str| fields.next().ok_or_else(|| format!("the {what} is missing"));
        let transport = match single(next("connection type")?)?.as_str() {
            "local" => Transport::Local,
            "host" => Transport::Host,
            "hostssl" => Transport::HostSsl,
            "hostnossl" => Transport::HostNoSsl,
            other => {
                return Err(format!(
                    "connection type \"{other}\" is not supported: use local, host, hostssl or \
                     hostnossl"
                ));
            }
        };
        let databases = next("database")?
            .into_iter()
            .map(|word| pattern(word, true))
            .collect::<Result<_, _>>()?;
        let users =
            next("user")?.into_iter().map(|word| pattern(word, false)).collect::<Result<_, _>>()?;
        let network = match transport {
            Transport::Local => None,
            _ => network(&single(next("address")?)?, || single(next("netmask")?))?,
        };
        let mut requirement = method(&single(next("method")?)?)?;
        for option in fields {
            requirement.certificate = match single(option)?.as_str() {
                "clientcert=verify-full" => Certificate::OfUser,
                "clientcert=verify-ca" if requirement.certificate == Certificate::Optional => {
                    Certificate::Valid
                }
                other => return Err(format!("option \"{other}\" is not supported here")),
            };
        }
        if requirement.certificate != Certificate::Optional && transport != Transport::HostSsl {
            return Err("only hostssl rules can ask for a client certificate".to_owned());
        }
        Ok(Self { transport, databases, users, network, requirement })
    }
}

/// An entry of a field. Quotes take its special meaning from a keyword.
#[derive(Default)]
struct Word {
    text: String,
    is_quoted: bool,
}

/// Whitespace separates fields and commas the entries of one; `#` begins a comment.
fn fields(line: &str) -> Result<Vec<Vec<Word>>, String> {
    let mut fields: Vec<Vec<Word>> = Vec::new();
    let mut rest = line.trim_start();
    let mut continues = false;
    while !rest.is_empty() && !rest.starts_with('#') {
        let (mut word, mut in_quotes) =
            (Word { is_quoted: rest.starts_with('"'), ..Word::default() }, false);
        while let Some(next) = rest
            .chars()
            .next()
            .filter(|next| in_quotes || !(next.is_whitespace() || matches!(next, ',' | '#')))
        {
            rest = &rest[next.len_utf8()..];
            match (next, rest.strip_prefix('"')) {
                ('"', Some(after)) if in_quotes => {
                    word.text.push('"');
                    rest = after;
                }
                ('"', _) => in_quotes = !in_quotes,
                _ => word.text.push(next),
            }
        }
        if in_quotes || word.text.is_empty() {
            return Err(if in_quotes {
                "a quote is not closed"
            } else {
                "a list has an empty entry"
            }
            .to_owned());
        }
        match fields.last_mut().filter(|_| continues) {
            Some(list) => list.push(word),
            None => fields.push(vec![word]),
        }
        continues = rest.starts_with(',');
        rest = rest[usize::from(continues)..].trim_start();
    }
    Ok(fields)
}

fn single(field: Vec<Word>) -> Result<String, String> {
    let texts: Vec<String> = field.into_iter().map(|word| word.text).collect();
    <[String; 1]>::try_from(texts)
        .map(|[only]| only)
        .map_err(|texts| format!("\"{}\" cannot be a list", texts.join(",")))
}

fn pattern(word: Word, is_database: bool) -> Result<Pattern, String> {
    Ok(match word.text.as_str() {
        _ if word.is_quoted => Pattern::Named(word.text),
        "all" => Pattern::All,
        "sameuser" if is_database => Pattern::SameUser,
        "samerole" | "samegroup" if is_database => Pattern::SameRole,
        "replication" if is_database => Pattern::Replication,
        text if text.starts_with(['@', '/']) => {
            return Err(format!("\"{text}\": files and regular expressions are not supported"));
        }
        text if text.starts_with('+') && !is_database => Pattern::MemberOf(text[1..].to_owned()),
        _ => Pattern::Named(word.text),
    })
}

/// `all`, `10.0.0.0/8`, or an address whose netmask is the next field.
fn network(
    address: &str,
    netmask: impl FnOnce() -> Result<String, String>,
) -> Result<Option<IpNet>, String> {
    let wrong = || format!("\"{address}\" is no address range such as 10.0.0.0/8, ::1/128 or all");
    match address.parse::<IpAddr>() {
        _ if address == "all" => Ok(None),
        Ok(base) => {
            let netmask = netmask()?
                .parse::<IpAddr>()
                .ok()
                .filter(|netmask| netmask.is_ipv4() == base.is_ipv4())
                .ok_or_else(wrong)?;
            IpNet::with_netmask(base, netmask).map(Some).map_err(|_| wrong())
        }
        Err(_) => address.parse().map(Some).map_err(|_| wrong()),
    }
}

fn method(name: &str) -> Result<Requirement, String> {
    let (method, certificate) = match name {
        "trust" => (Method::Trust, Certificate::Optional),
        "reject" => (Method::Reject, Certificate::Optional),
        "scram-sha-256" => (Method::Scram, Certificate::Optional),
        "md5" | "password" => (Method::Password, Certificate::Optional),
        "cert" => (Method::Trust, Certificate::OfUser),
        _ => {
            return Err(format!(
                "method \"{name}\" is not supported: use trust, reject, scram-sha-256, md5, \
                 password or cert"
            ));
        }
    };
    Ok(Requirement { method, certificate })
}
