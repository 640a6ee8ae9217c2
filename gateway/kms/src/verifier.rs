//! Checks that envelopes open with what their sources have now. No gateway's cache answers.

use crate::envelope::Envelope;
use crate::error::KmsError;
use crate::kms::Kms;
use crate::registry::KeyVersion;
use crate::secret_key::{Fingerprint, SecretKey};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use tokio::sync::Mutex;

/// Asks for each generation once, and remembers the answer. So it must not outlive one request, or one page of a job.
pub struct EnvelopeVerifier {
    kms: Kms,
    /// Locked during a load, so that concurrent checks share it.
    loaded: Mutex<BTreeMap<Fingerprint, Result<SecretKey, KmsError>>>,
}

impl Kms {
    /// A verifier that knows nothing yet.
    pub fn verifier(&self) -> EnvelopeVerifier {
        EnvelopeVerifier {
            kms: self.clone(),
            loaded: Mutex::default(),
        }
    }

    /// [`EnvelopeVerifier::verify`] for a single envelope.
    ///
    /// # Errors
    /// As [`Kms::open`].
    pub async fn verify(&self, encoded: &[u8]) -> Result<(), KmsError> {
        self.verifier().verify(encoded).await
    }
}

impl EnvelopeVerifier {
    /// Checks that a stored envelope opens. It passes if only a customer could tell, or if this process serves no S3 and lacks the
    /// settings for the key's source.
    ///
    /// # Errors
    /// As [`Kms::open`].
    #[boxed]
    pub async fn verify(&self, encoded: &[u8]) -> Result<(), KmsError> {
        let envelope = Envelope::decode(encoded)?;
        if envelope.key().is_some_and(|it| self.kms.must_reach(it)) {
            self.open(&envelope).await?;
        }
        Ok(())
    }

    /// Checks that this process can open an envelope, unless that needs a customer's key.
    ///
    /// # Errors
    /// As [`Kms::open`].
    #[boxed]
    pub async fn open(&self, envelope: &Envelope) -> Result<(), KmsError> {
        if let Some(key) = envelope.key() {
            envelope.open_managed(&self.material(key).await?)?;
        }
        Ok(())
    }

    async fn material(&self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        let mut loaded = self.loaded.lock().await;
        if let Some(known) = loaded.get(&key.fingerprint) {
            return known.clone();
        }
        let material = self.kms.sources.load(key).await;
        loaded.insert(key.fingerprint, material.clone());
        material
    }
}
