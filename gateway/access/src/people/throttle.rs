//! Bounds what strangers can learn, and cost, by trying passwords.
//!
//! Failures count per client address, so that nobody can lock a person out by failing under their name.

use super::SignInError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

/// Failures are forgotten after this long.
const WINDOW: Duration = Duration::from_secs(60);
/// How often one address may fail under one name, and under all names together.
pub(super) const FAILURES_PER_NAME: u32 = 10;
const FAILURES_PER_ADDRESS: u32 = 100;
/// No failure is answered sooner, so its duration does not tell whether the name exists.
const FAILURE_TAKES: Duration = Duration::from_millis(500);
/// How many passwords the directory checks at once.
const BINDS_MAX: usize = 16;
/// How many sign-ins may run or wait: a small share of all requests that a gateway handles at once.
const REQUESTS_MAX: usize = 128;

/// An address, and a name or `None` for all names.
type Client = (Option<IpAddr>, Option<String>);

pub(super) struct SignInThrottle {
    requests: Semaphore,
    binds: Semaphore,
    /// When the window began, and the failures in it. The two limits above bound how many there can be.
    failures: Mutex<(Instant, HashMap<Client, u32>)>,
}

impl Default for SignInThrottle {
    fn default() -> Self {
        Self {
            requests: Semaphore::new(REQUESTS_MAX),
            binds: Semaphore::new(BINDS_MAX),
            failures: Mutex::new((Instant::now(), HashMap::new())),
        }
    }
}

impl SignInThrottle {
    /// Awaits `attempt`, unless this client has failed too often. An attempt that returns `None` has failed.
    pub(super) async fn run<T>(
        &self,
        address: Option<IpAddr>,
        login: &str,
        attempt: impl Future<Output = Result<Option<T>, SignInError>>,
    ) -> Result<T, SignInError> {
        let address = address.map(network_of);
        let limits = [
            (
                (address, Some(login.trim().to_lowercase())),
                FAILURES_PER_NAME,
            ),
            ((address, None), FAILURES_PER_ADDRESS),
        ];
        let _request = self.requests.try_acquire().map_err(|_| SignInError::Busy)?;
        let bind = self.binds.acquire().await.map_err(|_| SignInError::Busy)?;
        // Asking only now counts the attempts that were ahead in the queue.
        if limits
            .iter()
            .any(|(client, max)| self.add(client, 0) >= *max)
        {
            return Err(SignInError::Throttled);
        }
        let began = Instant::now();
        if let Some(found) = attempt.await? {
            return Ok(found);
        }
        for (client, _) in &limits {
            self.add(client, 1);
        }
        drop(bind);
        sleep_until(began + FAILURE_TAKES).await;
        Err(SignInError::WrongCredentials)
    }

    /// Adds to a client's failures, and returns how many it has.
    fn add(&self, client: &Client, count: u32) -> u32 {
        let (began, failures) = &mut *self.failures.lock();
        if began.elapsed() >= WINDOW {
            (*began, *failures) = (Instant::now(), HashMap::new());
        }
        let total = failures.get(client).map_or(count, |known| known + count);
        if count > 0 {
            failures.insert(client.clone(), total);
        }
        total
    }
}

/// One IPv6 client has a whole /64.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
