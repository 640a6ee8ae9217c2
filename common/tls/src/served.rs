//! The certificates of a server. Each can be replaced while the server runs; connections that are open keep theirs.

use crate::pair::{Fit, Pair};
use crate::{Acceptor, Trust, Unfit};
use parking_lot::RwLock;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// The certificates of a server: which one depends on the name they ask for.
#[derive(Debug)]
pub struct Served {
    pairs: RwLock<Vec<Arc<Pair>>>,
}

impl Served {
    /// The first is for clients that name no host, or one that none of them is for.
    pub fn new(pairs: Vec<Pair>) -> Arc<Self> {
        let pairs = pairs.into_iter().map(Arc::new).collect();
        Arc::new(Self {
            pairs: RwLock::new(pairs),
        })
    }

    /// What it shows today.
    pub fn pairs(&self) -> Vec<Arc<Pair>> {
        self.pairs.read().clone()
    }

    /// Shows another one in this place from the next handshake on.
    pub fn replace(&self, place: usize, pair: Pair) {
        if let Some(held) = self.pairs.write().get_mut(place) {
            *held = Arc::new(pair);
        }
    }

    /// For listeners.
    ///
    /// # Errors
    /// If the system gives no randomness.
    pub fn acceptor(self: &Arc<Self>) -> Result<Acceptor, rustls::Error> {
        Acceptor::new(Arc::clone(self))
    }

    /// Trusts these very certificates, for a server that calls itself.
    ///
    /// # Errors
    /// If none can be trusted.
    pub fn trust(&self) -> Result<Trust, Unfit> {
        let pairs = self.pairs().into_iter();
        Trust::of(pairs.flat_map(|it| it.key.cert.clone()).collect(), true)
    }

    fn choose(&self, host: Option<&str>, can_check: impl Fn(&Pair) -> bool) -> Option<Arc<Pair>> {
        let host = host.map(str::to_ascii_lowercase);
        let fit = |pair: &Pair| host.as_ref().map_or(Fit::None, |host| pair.fit(host));
        let pairs = self.pairs.read();
        // A host may have one for old clients (RSA) and one for others.
        let best = pairs
            .iter()
            .min_by_key(|pair| (fit(pair), !can_check(pair)));
        best.cloned()
    }
}

impl ResolvesServerCert for Served {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        let chosen = self.choose(hello.server_name(), |pair| pair.is_known_to(schemes));
        chosen.map(|pair| Arc::clone(&pair.key))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::self_signed::self_signed;

    fn pair(names: &[&str]) -> Pair {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let made = self_signed(&names, 1_700_000_000).unwrap();
        Pair::read(made.certificate.as_bytes(), made.key.as_bytes()).unwrap()
    }

    #[test]
    fn a_client_gets_the_certificate_of_the_host_that_it_names() {
        let served = Served::new(vec![
            pair(&["first.test"]),
            pair(&["*.S3.test", "s3.test"]),
            pair(&["own.s3.test"]),
        ]);
        let name = |host| {
            let chosen = served.choose(host, |_| true).unwrap();
            chosen.names()[0].clone()
        };
        assert_eq!(name(Some("First.test")), "first.test");
        assert_eq!(name(Some("s3.test")), "*.s3.test");
        assert_eq!(name(Some("Bucket.s3.test")), "*.s3.test");
        // The exact name counts more, and a star stands for one label.
        assert_eq!(name(Some("own.s3.test")), "own.s3.test");
        assert_eq!(name(Some("a.b.s3.test")), "first.test");
        assert_eq!(name(Some("other.test")), "first.test");
        assert_eq!(name(None), "first.test");
        served.replace(0, pair(&["new.test"]));
        assert_eq!(name(None), "new.test");
    }

    #[test]
    fn of_two_for_one_host_a_client_gets_the_one_that_it_can_check() {
        let served = Served::new(vec![pair(&["a.test"]), pair(&["a.test", "second.test"])]);
        let second = served.choose(Some("a.test"), |pair| pair.names().len() == 2);
        assert_eq!(second.unwrap().names().len(), 2);
        // If it knows neither algorithm, rustls says so.
        assert!(served.choose(Some("a.test"), |_| false).is_some());
    }
}
