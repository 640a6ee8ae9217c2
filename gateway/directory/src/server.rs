//! Connections to the LDAP servers of one name: TLS, binds and searches. The caller limits the time.
//!
//! A connection carries one search at a time, because servers keep the state of paged results per connection. It is reused only after
//! a complete answer, so a cancelled search closes it.

use crate::DirectoryError::{self, Incomplete, Unavailable};
use crate::record::Record;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use ldap3::adapters::PagedResults;
use ldap3::asn1::{StructureTag, parse_tag};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, StdStream};
use parking_lot::Mutex;
use ringfort_dns::{LOOKUP_TIMEOUT, Resolver};
use ringfort_kms::SecretText;
use ringfort_tls::Trust;
use ringfort_wire::task::spawn_boxed;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A domain's name often stands for several servers. If one is silent for so long, the next is asked too.
const NEXT_AFTER: Duration = Duration::from_secs(3);
/// Shorter than the time after which firewalls forget an idle connection.
const REUSED_FOR: Duration = Duration::from_secs(60);
const IDLE_MAX: usize = 16;
const PAGE_ENTRIES: i32 = 500;
/// More than any question needs.
const ENTRIES_MAX: usize = 10_000;
pub(crate) const EVERY_ENTRY: &str = "(objectClass=*)";
/// Asks for entries without their attributes.
pub(crate) const NO_ATTRIBUTES: &[&str] = &["1.1"];
/// What is read of the root entry, which describes the server.
const ABOUT_SERVER: [&str; 5] = [
    "objectClass",
    "vendorName",
    "namingContexts",
    "supportedCapabilities",
    "supportedControl",
];
/// The StartTLS request (RFC 4511, section 4.14).
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";

// Result codes (RFC 4511, appendix A).
const SUCCESS: u32 = 0;
const LIMIT_EXCEEDED: [u32; 3] = [3, 4, 11];
const NEEDS_TLS: [u32; 2] = [8, 13];
const REFERRAL: u32 = 10;
const NO_SUCH_ENTRY: [u32; 2] = [32, 34];
const INVALID_CREDENTIALS: u32 = 49;
const BUSY: [u32; 2] = [51, 52];
/// How servers refuse an entry above those that they hold or show.
const REFUSED: [u32; 3] = [1, 50, 53];

/// How connections are protected.
#[derive(Clone)]
pub enum Tls {
    /// The server must show a certificate for its name.
    Verified(Trust),
    /// Any certificate will do.
    Unverified,
    /// Passwords travel in the clear.
    Off,
}

/// How to reach a server.
#[derive(Clone)]
pub struct ServerConfig {
    /// Its name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Whether TLS begins at once. Otherwise it begins with StartTLS, unless it is off.
    pub is_ldaps: bool,
    /// How connections are protected.
    pub tls: Tls,
    /// The DN and the password of the account that searches. Without one, searches are anonymous.
    pub account: Option<(String, SecretText)>,
}

pub(crate) struct Server {
    config: ServerConfig,
    /// Connections of Ringfort's own account, and when each was opened.
    idle: Mutex<Vec<(Ldap, Instant)>>,
    /// The address to begin with: the last one that has answered, or that was tried.
    preferred: Mutex<Option<SocketAddr>>,
    root: Mutex<Arc<Record>>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.config.is_ldaps {
            "ldaps"
        } else {
            "ldap"
        };
        write!(f, "{scheme}://{}:{}", self.config.host, self.config.port)
    }
}

impl Server {
    pub(crate) fn new(config: ServerConfig) -> Self {
        Self {
            config,
            idle: Mutex::default(),
            preferred: Mutex::default(),
            root: Mutex::default(),
        }
    }

    /// The entry that describes the server. It is empty before the first search, and if the server hides it.
    pub(crate) fn root(&self) -> Arc<Record> {
        Arc::clone(&self.root.lock())
    }

    /// Whether the server accepts a password. Only what holds for every DN is an error.
    pub(crate) async fn accepts(&self, dn: &str, password: &str) -> Result<bool, DirectoryError> {
        let bind = |mut ldap: Ldap| async move {
            let result = ldap.simple_bind(dn, password).await;
            result.map_err(|error| self.broken(&error))
        };
        let result = self.at_any_address(bind).await?;
        // The server's text is left out, because it could repeat the password.
        let code = result.rc;
        if NEEDS_TLS.contains(&code) {
            return Err(Unavailable(format!(
                "{self} takes passwords only over TLS: leave out --ldap-tls off"
            )));
        }
        if ![SUCCESS, INVALID_CREDENTIALS].contains(&code) && !NO_SUCH_ENTRY.contains(&code) {
            tracing::warn!(
                ?dn,
                code,
                "the directory refuses a sign-in: look up this LDAP result code"
            );
        }
        Ok(code == SUCCESS)
    }

    /// All entries that match, or `None` if this server has no entry `base`.
    pub(crate) async fn search(
        &self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&str],
    ) -> Result<Option<Vec<Record>>, DirectoryError> {
        let (records, result) = self.exchange(base, scope, filter, attributes).await?;
        Ok(self.has_base(base, &result)?.then_some(records))
    }

    /// Whether this server has the entry `dn`, and lets Ringfort search there.
    pub(crate) async fn shows(&self, dn: &str) -> Result<bool, DirectoryError> {
        let asked = self.exchange(dn, Scope::Base, EVERY_ENTRY, NO_ATTRIBUTES);
        let (records, result) = asked.await?;
        Ok(!REFUSED.contains(&result.rc) && self.has_base(dn, &result)? && !records.is_empty())
    }

    /// Runs one search on an idle connection, or on a new one if that is missing, broken or silent.
    async fn exchange(
        &self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&str],
    ) -> Result<(Vec<Record>, LdapResult), DirectoryError> {
        let search = |(mut ldap, opened): (Ldap, Instant)| async move {
            let found = self.search_on(&mut ldap, base, scope, filter, attributes);
            let (records, result) = found.await?;
            if BUSY.contains(&result.rc) {
                return Err(Unavailable(format!("{self} is too busy ({result})")));
            }
            let mut idle = self.idle.lock();
            if idle.len() < IDLE_MAX {
                idle.push((ldap, opened));
            }
            Ok((records, result))
        };
        let sign_in =
            |ldap| async move { search((self.sign_in(ldap).await?, Instant::now())).await };
        let on_idle = self.take_idle().map(|it| search(it).boxed());
        let on_new = self.at_any_address(sign_in).boxed();
        first_answer(on_idle.into_iter().chain([on_new]).collect()).await
    }

    /// Does `work` on a new connection to the first of the name's servers that answers.
    async fn at_any_address<T: Send, F: Future<Output = Result<T, DirectoryError>> + Send>(
        &self,
        work: impl Fn(Ldap) -> F + Sync,
    ) -> Result<T, DirectoryError> {
        let found = Resolver::system().resolve(&self.config.host, self.config.port, LOOKUP_TIMEOUT);
        let mut addresses = found.await.map_err(|error| self.unreachable(&error))?;
        let preferred = *self.preferred.lock();
        let first = addresses.iter().position(|it| Some(*it) == preferred);
        addresses.rotate_left(first.unwrap_or(0));
        let work = &work;
        let attempt = |address| async move {
            // If the question runs out of time, the next one goes on from here.
            *self.preferred.lock() = Some(address);
            let answer = work(self.connect(address).await?).await?;
            *self.preferred.lock() = Some(address);
            Ok(answer)
        };
        first_answer(Vec::from_iter(
            addresses.into_iter().map(|it| attempt(it).boxed()),
        ))
        .await
    }

    fn take_idle(&self) -> Option<(Ldap, Instant)> {
        let mut idle = self.idle.lock();
        idle.retain_mut(|(ldap, opened)| opened.elapsed() < REUSED_FOR && !ldap.is_closed());
        idle.pop()
    }

    async fn search_on(
        &self,
        ldap: &mut Ldap,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&str],
    ) -> Result<(Vec<Record>, LdapResult), DirectoryError> {
        let attributes = Vec::from_iter(attributes.iter().map(ToString::to_string));
        let stream = match scope {
            Scope::Base => ldap.streaming_search(base, scope, filter, attributes).await,
            _ => {
                let pages = PagedResults::new(PAGE_ENTRIES);
                ldap.streaming_search_with(pages, base, scope, filter, attributes)
                    .await
            }
        };
        let mut stream = stream.map_err(|error| self.broken(&error))?;
        let mut records = Vec::new();
        while let Some(entry) = stream.next().await.map_err(|error| self.broken(&error))? {
            // Active Directory refers to its other partitions in every search from a domain's root.
            if entry.is_ref() || entry.is_intermediate() {
                continue;
            }
            records.push(Record::decode(entry.0).ok_or_else(|| self.malformed())?);
            if records.len() > ENTRIES_MAX {
                return Err(Incomplete(format!(
                    "more than {ENTRIES_MAX} entries below {base} match: narrow the filter"
                )));
            }
        }
        Ok((records, stream.finish().await))
    }

    /// Judges the end of a search.
    fn has_base(&self, base: &str, result: &LdapResult) -> Result<bool, DirectoryError> {
        match result.rc {
            SUCCESS => Ok(true),
            code if code == REFERRAL || NO_SUCH_ENTRY.contains(&code) => Ok(false),
            code if LIMIT_EXCEEDED.contains(&code) => Err(Incomplete(format!(
                "{self} has cut a search below {base} short: raise its limits for --ldap-bind-dn, or narrow the filter ({result})"
            ))),
            _ => Err(Unavailable(format!(
                "{self} refuses a search below {base}: check that --ldap-bind-dn may read there ({result})"
            ))),
        }
    }

    /// Binds a new connection to Ringfort's own account.
    async fn sign_in(&self, mut ldap: Ldap) -> Result<Ldap, DirectoryError> {
        if let Some((dn, password)) = &self.config.account {
            let password = password.read("--ldap-bind-password-file").await;
            let password = password.map_err(|error| Unavailable(error.to_string()))?;
            let result = ldap.simple_bind(dn, &password).await;
            let code = result.map_err(|error| self.broken(&error))?.rc;
            if code != SUCCESS {
                let advice = match NEEDS_TLS.contains(&code) {
                    true => "leave out --ldap-tls off",
                    false => "check --ldap-bind-dn and --ldap-bind-password-file",
                };
                return Err(Unavailable(format!(
                    "{self} refuses the account {dn} with result code {code}: {advice}"
                )));
            }
        }
        let about = self.search_on(&mut ldap, "", Scope::Base, EVERY_ENTRY, &ABOUT_SERVER);
        // A server may hide this entry.
        if let Some(root) = about.await?.0.pop() {
            *self.root.lock() = Arc::new(root);
        }
        Ok(ldap)
    }

    async fn connect(&self, address: SocketAddr) -> Result<Ldap, DirectoryError> {
        let ServerConfig {
            host,
            is_ldaps,
            tls,
            ..
        } = &self.config;
        let mut stream = dial(address).await.map_err(|it| self.unreachable(&it))?;
        let settings = LdapConnSettings::new();
        let (scheme, settings) = match tls {
            Tls::Verified(trust) => (
                "ldaps",
                settings.set_config(Arc::new(trust.client_config())),
            ),
            Tls::Unverified => {
                ringfort_tls::install_default_provider();
                ("ldaps", settings.set_no_tls_verify(true))
            }
            Tls::Off => ("ldap", settings),
        };
        if scheme == "ldaps" && !is_ldaps {
            start_tls(&mut stream).await.map_err(|error| {
                Unavailable(format!("StartTLS fails at {self} ({error}): turn it on there, or give --ldap-url an ldaps:// URL"))
            })?;
        }
        let stream = stream.into_std().map_err(|it| self.broken(&it.into()))?;
        let settings = settings.set_std_stream(StdStream::Tcp(stream));
        let opened = LdapConnAsync::with_settings(settings, &format!("{scheme}://{host}")).await;
        let (connection, ldap) = opened.map_err(|error| {
            Unavailable(format!(
                "TLS with {self} fails ({error}): give its authority with --ldap-ca-file, and use a name from its certificate in --ldap-url"
            ))
        })?;
        // The task ends when `ldap` is dropped. If it fails or panics, so does the operation that waits for it.
        spawn_boxed(connection.drive());
        Ok(ldap)
    }

    fn unreachable(&self, why: &dyn fmt::Display) -> DirectoryError {
        Unavailable(format!(
            "cannot reach {self} ({why}): check the server and --ldap-url"
        ))
    }

    fn broken(&self, error: &LdapError) -> DirectoryError {
        Unavailable(format!(
            "the connection to {self} has broken ({error}): check the server, and the scheme and port of --ldap-url"
        ))
    }

    pub(crate) fn malformed(&self) -> DirectoryError {
        Unavailable(format!(
            "{self} has sent a malformed reply: check that --ldap-url names an LDAP server"
        ))
    }
}

/// Starts each attempt when the one before has failed or is late. A late one goes on, because the question may be slow everywhere.
pub(crate) async fn first_answer<T>(
    attempts: Vec<BoxFuture<'_, Result<T, DirectoryError>>>,
) -> Result<T, DirectoryError> {
    let (mut waiting, mut running) = (attempts.into_iter(), FuturesUnordered::new());
    let mut causes = Vec::new();
    loop {
        running.extend(waiting.next());
        match timeout(NEXT_AFTER, running.next()).await {
            Ok(Some(Err(Unavailable(why)))) => causes.push(why),
            Ok(Some(answer)) => return answer,
            Ok(None) => break,
            Err(_) => {}
        }
    }
    causes.dedup();
    Err(Unavailable(causes.join("; ")))
}

async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Asks the server to begin TLS. ldap3 could do that, but its parser recurses without a limit, so anybody on the network could end
/// this process with one reply.
async fn start_tls(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(START_TLS).await?;
    let mut reply = Vec::new();
    while reply.len() < 256 {
        reply.push(stream.read_u8().await?);
        if let Ok((_, message)) = parse_tag(&reply) {
            let part = |tag: StructureTag, at| tag.expect_constructed()?.into_iter().nth(at);
            let code = part(message, 1).and_then(|response| part(response, 0)?.expect_primitive());
            if code.is_some_and(|it| it == [0]) {
                return Ok(());
            }
            break;
        }
    }
    Err(io::Error::other("the server refuses it"))
}
