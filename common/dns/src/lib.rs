//! Name look-ups that survive a slow or silent name server.
//!
//! Each connection asks the system again, so a new address is followed at once. If the answer is late, the last good one is used.
//! The system's look-up blocks and cannot be cancelled. So each name has at most one in progress, on a thread of its own, and its
//! answer is kept even if nobody waits for it any more. Left out: remembering addresses across restarts.

mod record;
#[cfg(test)]
mod tests;

use parking_lot::Mutex;
use record::Record;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The usual wait for a name without a known address. The C library turns to the second name server after 5 s.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);
/// Beyond this, the name that was used longest ago is forgotten.
const NAMES_MAX: usize = 4_096;

/// Why a name has no address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the DNS look-up of {host} failed: {cause}")]
pub struct DnsError {
    host: String,
    cause: String,
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Looks names up, and remembers their addresses.
pub struct Resolver {
    lookup: Arc<Lookup>,
    names: Mutex<BTreeMap<String, watch::Sender<Record>>>,
}

impl Resolver {
    /// The machine's resolver. A process has one, so that addresses outlive the clients that have learned them.
    pub fn system() -> &'static Self {
        static SYSTEM: LazyLock<Resolver> = LazyLock::new(|| {
            Resolver::new(Arc::new(|host| Ok((host, 0).to_socket_addrs()?.collect())))
        });
        &SYSTEM
    }

    fn new(lookup: Arc<Lookup>) -> Self {
        Self {
            lookup,
            names: Mutex::default(),
        }
    }

    /// At least one address for a name or an IP address. IPv6 may be in brackets.
    ///
    /// # Errors
    /// If none is known within `timeout`. Also if the name has been deleted, since a stranger may have its address by now.
    pub async fn resolve(
        &self,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> Result<Vec<SocketAddr>, DnsError> {
        let record = self.refresh(host, timeout).await;
        if record.is_deleted() {
            return Err(record.error(host));
        }
        record.addresses(host, port)
    }

    /// Like [`Self::resolve`], for a peer that has to prove who it is. So even a deleted name keeps its address.
    ///
    /// # Errors
    /// If no address is known within `timeout`.
    pub async fn resolve_peer(
        &self,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> Result<Vec<SocketAddr>, DnsError> {
        self.refresh(host, timeout).await.addresses(host, port)
    }

    /// Whether there is an address to fall back on.
    pub fn knows(&self, host: &str) -> bool {
        self.holds(host, Record::has_address)
    }

    /// Whether the latest look-up has succeeded without delay, so that a library can be left to make its own.
    pub fn is_prompt(&self, host: &str) -> bool {
        self.holds(host, |record| record.is_prompt(Instant::now()))
    }

    fn holds(&self, host: &str, test: impl Fn(&Record) -> bool) -> bool {
        let host = without_brackets(host);
        host.parse::<IpAddr>().is_ok()
            || (self.names.lock().get(host)).is_some_and(|record| test(&record.borrow()))
    }

    /// Starts or joins a look-up, and waits for as long as that is worthwhile.
    async fn refresh(&self, host: &str, timeout: Duration) -> Record {
        let host = without_brackets(host);
        if let Ok(ip) = host.parse() {
            return Record::of_ip(ip);
        }
        let (record, now) = (self.record(host), Instant::now());
        let mut answers = record.subscribe();
        let (mut is_due, mut deadline) = (false, None);
        // Only an answer counts as a change.
        record.send_if_modified(|record| {
            is_due = record.begin(now);
            deadline = record.deadline(now, timeout);
            false
        });
        if is_due {
            self.spawn_lookup(host, &record);
        }
        if let Some(deadline) = deadline {
            // Either way, the record says what is known.
            let _ = timeout_at(deadline, answers.changed()).await;
        }
        record.borrow().clone()
    }

    fn record(&self, host: &str) -> watch::Sender<Record> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            let idle = names.values().filter_map(|it| it.borrow().idle_since());
            if let Some(oldest) = idle.min() {
                names.retain(|_, it| it.borrow().idle_since() != Some(oldest));
            }
        }
        names.entry(host.to_owned()).or_default().clone()
    }

    fn spawn_lookup(&self, host: &str, record: &watch::Sender<Record>) {
        let (lookup, name, shared) = (Arc::clone(&self.lookup), host.to_owned(), record.clone());
        let runtime = tokio::runtime::Handle::current();
        let thread = std::thread::Builder::new().name("dns".to_owned());
        let spawned = thread.spawn(move || {
            let _same_clock = runtime.enter();
            finish(&name, &shared, lookup(&name));
        });
        if let Err(error) = spawned {
            finish(host, record, Err(error));
        }
    }
}

fn finish(host: &str, record: &watch::Sender<Record>, answer: io::Result<Vec<SocketAddr>>) {
    let mut warning = None;
    record.send_modify(|record| warning = record.finish(Instant::now(), answer));
    if let Some(warning) = warning {
        tracing::warn!(host, "{warning}");
    }
}

fn without_brackets(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}
