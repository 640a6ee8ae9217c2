//! Who has used a join token: one register per token, so it works only once, whichever node is asked.

use super::Catalog;
use super::error::CatalogError;
use super::record::JoinRecord;
use super::registers::{Register, Update};
use ringfort_wire::task::boxed;

const PREFIX: &str = "join/";

impl Catalog {
    /// Claims a token (by the SHA-256 of its secret) for a joiner (by its id and the SHA-256 of its public key). Returns whether
    /// the token belongs to that joiner. The same joiner may claim it again, because its answer may have been lost.
    ///
    /// # Errors
    /// If the register could not be read or written. The token may or may not have been claimed, and the same joiner may try
    /// again.
    #[boxed]
    pub async fn claim_join_token(
        &self,
        token: [u8; 32],
        id: [u8; 16],
        key_digest: [u8; 32],
    ) -> Result<bool, CatalogError> {
        let register = format!("{PREFIX}{}", hex::encode(token));
        let claim = |found: Option<JoinRecord>| {
            if let Some(record) = found {
                return Ok(Update::Keep(
                    record.id == id && record.key_digest == key_digest,
                ));
            }
            let record = JoinRecord {
                id,
                key_digest,
                used_ms: self.coordinator.environment().now_ms(),
                extensions: Default::default(),
            };
            Ok(Update::Set(record, true))
        };
        self.registers.update(&register, claim).await
    }

    /// Whether a token was claimed for exactly that joiner. Claims nothing.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn is_join_token_of(
        &self,
        token: [u8; 32],
        id: [u8; 16],
        key_digest: [u8; 32],
    ) -> Result<bool, CatalogError> {
        let register = format!("{PREFIX}{}", hex::encode(token));
        let found: Register<JoinRecord> = self.registers.read(&register).await?;
        let is_of = |record: JoinRecord| record.id == id && record.key_digest == key_digest;
        Ok(found.record.is_some_and(is_of))
    }
}
