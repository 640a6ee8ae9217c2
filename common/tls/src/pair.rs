//! A certificate, the chain above it and its private key.

use crate::pem::{self, Unfit};
use crate::provider;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{Error, InconsistentKeys, SignatureScheme};
use rustls_pki_types::CertificateDer;
use std::net::IpAddr;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Version;

/// When operators are warned that a certificate ends.
const ENDS_SOON_S: u64 = 14 * 24 * 3600;

/// What a server shows, and proves to have.
#[derive(derive_more::Debug)]
#[debug("Pair({names:?}, {addresses:?})")]
pub struct Pair {
    pub(crate) key: Arc<CertifiedKey>,
    names: Vec<String>,
    addresses: Vec<IpAddr>,
    not_before_s: u64,
    not_after_s: u64,
}

/// Whether clients accept a certificate today.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// Not yet.
    NotBegun,
    /// Yes.
    Good,
    /// Yes, for another two weeks at most.
    EndsSoon,
    /// No longer.
    Over,
}

/// Which of the two files cannot be used, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejected {
    /// That of the certificates.
    Certificates(Unfit),
    /// That of the private key.
    Key(Unfit),
}

/// How well a certificate fits the name that a client asked for; the least is the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    Exact,
    Wildcard,
    None,
}

impl Pair {
    /// Reads the key's certificate and those above it, in whatever order they are.
    ///
    /// # Errors
    /// One of the two cannot be used, or they do not belong together.
    pub fn read(certificates: &[u8], key: &[u8]) -> Result<Self, Rejected> {
        let mut chain = pem::certificates(certificates).map_err(Rejected::Certificates)?;
        let key = pem::private_key(key).map_err(Rejected::Key)?;
        let loaded = provider().key_provider.load_private_key(key);
        let key = loaded.map_err(|error| Rejected::Key(Unfit::Key(error.to_string())))?;
        let places = candidates(&chain, key.as_ref()).map_err(Rejected::Certificates)?;
        for place in places {
            // The server's own comes first.
            chain[..=place].rotate_right(1);
            let pair = CertifiedKey::new(chain.clone(), Arc::clone(&key));
            match pair.keys_match() {
                Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => {
                    return Self::of(pair).map_err(Rejected::Certificates);
                }
                Err(Error::InconsistentKeys(_)) => chain[..=place].rotate_left(1),
                Err(error) => {
                    return Err(Rejected::Certificates(Unfit::Damaged(error.to_string())));
                }
            }
        }
        Err(Rejected::Key(Unfit::OtherKey))
    }

    fn of(key: CertifiedKey) -> Result<Self, Unfit> {
        let damaged = |error: String| Unfit::Damaged(error);
        let own = key.cert.first().ok_or(Unfit::NoCertificate)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(own).map_err(|e| damaged(e.to_string()))?;
        let (mut names, mut addresses) = (Vec::new(), Vec::new());
        let subject = parsed.subject_alternative_name();
        for name in subject
            .map_err(|error| damaged(error.to_string()))?
            .into_iter()
            .flat_map(|extension| &extension.value.general_names)
        {
            match name {
                GeneralName::DNSName(name) => names.push(name.to_ascii_lowercase()),
                GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
                _ => {}
            }
        }
        let validity = parsed.validity();
        let seconds = |time: i64| u64::try_from(time).unwrap_or(0);
        let (not_before_s, not_after_s) = (
            seconds(validity.not_before.timestamp()),
            seconds(validity.not_after.timestamp()),
        );
        Ok(Self {
            names,
            addresses,
            not_before_s,
            not_after_s,
            key: Arc::new(key),
        })
    }

    /// The names of hosts that it is for, in lower case; some may begin with `*.`.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The addresses that it is for.
    pub fn addresses(&self) -> &[IpAddr] {
        &self.addresses
    }

    /// Its last second, since 1970.
    pub fn not_after_s(&self) -> u64 {
        self.not_after_s
    }

    /// Whether clients accept it.
    pub fn lifetime(&self, now_s: u64) -> Lifetime {
        match self.not_after_s.checked_sub(now_s) {
            _ if now_s < self.not_before_s => Lifetime::NotBegun,
            None => Lifetime::Over,
            Some(left) if left < ENDS_SOON_S => Lifetime::EndsSoon,
            Some(_) => Lifetime::Good,
        }
    }

    /// How well it fits the name, which is in lower case.
    pub(crate) fn fit(&self, wanted: &str) -> Fit {
        let above = wanted.split_once('.').map(|(_, above)| above);
        let fits = |name: &String| match name.strip_prefix("*.") {
            _ if name == wanted => Fit::Exact,
            Some(domain) if above == Some(domain) => Fit::Wildcard,
            _ => Fit::None,
        };
        self.names.iter().map(fits).min().unwrap_or(Fit::None)
    }

    /// Whether a client that knows these algorithms can check it.
    pub(crate) fn is_known_to(&self, schemes: &[SignatureScheme]) -> bool {
        self.key.key.choose_scheme(schemes).is_some()
    }
}

/// The places of the certificates that can be the server's own. An authority above it may have version 1; none may be damaged.
fn candidates(chain: &[CertificateDer<'_>], key: &dyn SigningKey) -> Result<Vec<usize>, Unfit> {
    let mut places = Vec::new();
    for (place, certificate) in chain.iter().enumerate() {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| {
            Unfit::Damaged(format!(
                "certificate {} is incomplete or altered: copy it again",
                place + 1
            ))
        })?;
        if parsed.version() != X509Version::V1 {
            places.push(place);
        } else if key
            .public_key()
            .is_some_and(|own| *own == *parsed.public_key().raw)
        {
            return Err(Unfit::Version1);
        }
    }
    Ok(places)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
