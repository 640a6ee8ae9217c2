//! Keys against fake nodes, records and Vault, with a paused clock.

#![allow(clippy::unwrap_used, reason = "test code")]

mod built_in;
mod checks;
mod external;
mod fakes;
mod transit_keys;

use crate::*;
use fakes::Cluster;
use ringfort_types::id::BucketId;

const BUCKET: BucketId = BucketId([3; 16]);
const DATA_KEY: [u8; 32] = [7; 32];

fn name(text: &str) -> KeyName {
    KeyName::parse(text).unwrap()
}

async fn wrap(kms: &Kms, key: &str) -> Result<Envelope, KmsError> {
    let (key, context) = (name(key), Some("context".to_owned()));
    kms.wrap(&DATA_KEY, &Encryption::Kms { key, context }, BUCKET)
        .await
}

async fn open(kms: &Kms, envelope: &Envelope) -> Result<(), KmsError> {
    let key = kms
        .open(&Envelope::decode(&envelope.encode())?, None)
        .await?;
    assert_eq!(key.as_bytes(), &DATA_KEY);
    Ok(())
}

fn is_missing<T>(result: &Result<T, KmsError>) -> bool {
    matches!(result, Err(KmsError::KeyMissing(_)))
}

#[tokio::test(start_paused = true)]
async fn an_envelope_with_any_change_does_not_open() {
    let kms = Cluster::new().gateway();
    let bytes = wrap(&kms, "master").await.unwrap().encode();
    assert_ne!(wrap(&kms, "master").await.unwrap().encode(), bytes);
    for at in 0..bytes.len() {
        assert!(Envelope::decode(&bytes[..at]).is_err());
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        if let Ok(envelope) = Envelope::decode(&changed) {
            assert!(kms.open(&envelope, None).await.is_err(), "byte {at}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_customers_key_opens_their_envelope() {
    let kms = Cluster::new().gateway();
    let (key, other) = (SecretKey::new([1; 32]), SecretKey::new([2; 32]));
    let how = Encryption::Customer(key.clone());
    let envelope = kms.wrap(&DATA_KEY, &how, BUCKET).await.unwrap();
    assert_eq!(
        kms.open(&envelope, Some(&key)).await,
        Ok(SecretKey::new(DATA_KEY))
    );
    assert_eq!(
        kms.open(&envelope, Some(&other)).await,
        Err(KmsError::WrongCustomerKey)
    );
    assert_eq!(
        kms.open(&envelope, None).await,
        Err(KmsError::CustomerKeyRequired)
    );
    assert_eq!(kms.rewrap(&envelope, BUCKET).await, Ok(None));
    let managed = wrap(&kms, "master").await.unwrap();
    assert_eq!(
        kms.open(&managed, Some(&key)).await,
        Err(KmsError::CustomerKeyNotApplicable)
    );
}

#[tokio::test(start_paused = true)]
async fn a_credential_opens_only_for_its_owner() {
    let kms = Cluster::new().gateway();
    let sealed = kms.seal_secret("key/a", b"secret").await.unwrap();
    assert_eq!(*kms.open_secret("key/a", &sealed).await.unwrap(), b"secret");
    assert!(kms.open_secret("key/b", &sealed).await.is_err());
}

/// Pins the format. These bytes come from Python's `cryptography`.
#[test]
fn a_stored_envelope_stays_readable() {
    let bytes = hex::decode(
        "01066d6173746572012c15c6a9b4ea541168a6f5264b6a4f2300030303030303030303030303030303030505050505050505050505\
         050505050512ec922a8025e6454a177965b874b2cdcd6436b4c15ac26e5c7828b1a5dca519646b98f5681dd52d35ebde05f134110c",
    );
    let (envelope, master) = (
        Envelope::decode(&bytes.unwrap()).unwrap(),
        SecretKey::new([1; 32]),
    );
    assert_eq!(envelope.key().unwrap().fingerprint, master.fingerprint());
    assert_eq!(envelope.open(&master), Some(SecretKey::new(DATA_KEY)));
}
