//! Admin API sessions that ended before their expiry: one register per identity, so that a copied cookie stops working too.

use crate::record::{Record, records};
use crate::registers::{Register, Update};
use crate::{Catalog, CatalogError};
use ringfort_types::extensions::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

pub(crate) const PREFIX: &str = "sign-out/";
const SESSIONS_MAX: usize = 64;

/// A session's expiry, in milliseconds since 1970, and its random id.
type SessionId = (u64, [u8; 16]);

/// At `sign-out/<identity>`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct SignOutRecord {
    /// Sorted.
    sessions: Vec<SessionId>,
    /// Every session that expires by this time has ended. It covers those that no longer fit into the list.
    floor_ms: u64,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("catalog-sign-out", types: [SignOutRecord]);

records!(SignOutRecord);

impl SignOutRecord {
    fn contains(&self, session: SessionId) -> bool {
        session.0 <= self.floor_ms || self.sessions.contains(&session)
    }

    fn insert(&mut self, session: SessionId) {
        self.sessions.push(session);
        self.sessions.sort_unstable();
        if self.sessions.len() > SESSIONS_MAX {
            self.floor_ms = self.floor_ms.max(self.sessions.remove(0).0);
        }
    }
}

impl Catalog {
    /// Ends a session on every process.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn sign_out(&self, identity: &str, session: SessionId) -> Result<(), CatalogError> {
        let register = format!("{PREFIX}{identity}");
        let insert = |found: Option<SignOutRecord>| {
            let mut record = found.unwrap_or_default();
            record.insert(session);
            Ok(Update::Set(record, ()))
        };
        self.registers.update(&register, insert).await
    }

    /// Whether [`Catalog::sign_out`] has ended the session.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn is_signed_out(
        &self,
        identity: &str,
        session: SessionId,
    ) -> Result<bool, CatalogError> {
        let found: Register<SignOutRecord> =
            self.registers.read(&format!("{PREFIX}{identity}")).await?;
        Ok(found.record.is_some_and(|record| record.contains(session)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_revives_no_session() {
        let mut record = SignOutRecord::default();
        (1..200).for_each(|expiry| record.insert((expiry, [1; 16])));
        assert_eq!(record.sessions.len(), SESSIONS_MAX);
        assert!((1..200).all(|expiry| record.contains((expiry, [1; 16]))));
        assert!(!record.contains((199, [2; 16])));
    }
}
