//! A copy has its source's data key only if both protect it in the same way.

use super::*;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ringfort_kms::KeyName;
use ringfort_s3::encryption::{ManagedEncryption, SseAlgorithm};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Plain,
    S3,
    Kms(&'static str),
    Customer(u8),
}

impl Kind {
    /// Only SSE-C has headers for reading; `prefix` begins their names.
    fn headers(self, prefix: &str, is_write: bool) -> Vec<(String, String)> {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        match self {
            Self::S3 if is_write => vec![pair(SSE, "AES256")],
            Self::Kms(key) if is_write => {
                vec![
                    pair(SSE, "aws:kms"),
                    pair(&format!("{SSE}-aws-kms-key-id"), key),
                ]
            }
            Self::Customer(byte) => {
                let name = |field| format!("{prefix}-server-side-encryption-customer-{field}");
                vec![
                    (name("algorithm"), "AES256".to_owned()),
                    (name("key"), BASE64_STANDARD.encode([byte; 32])),
                    (name("key-md5"), digest::md5_base64(&[byte; 32])),
                ]
            }
            _ => Vec::new(),
        }
    }
}

fn borrowed(headers: &[(String, String)]) -> Vec<(&str, &str)> {
    let pairs = headers.iter();
    pairs.map(|(name, value)| (&**name, &**value)).collect()
}

#[test]
fn a_copy_links_only_with_the_same_encryption_and_key() {
    use Kind::{Customer, Kms, Plain};
    let kinds = [
        Plain,
        Kind::S3,
        Kms("a"),
        Kms("b"),
        Customer(1),
        Customer(2),
    ];
    on_store(async move |store| {
        let gateway = store.gateway();
        let kms = gateway.catalog().kms();
        for name in ["a", "b"] {
            let name = name.to_owned().try_into().unwrap();
            kms.create(&name, None).await.unwrap();
        }
        for from in [Plain, Kind::S3, Kms("a"), Customer(1)] {
            let written = from.headers("x-amz", true);
            store.put(SOURCE, &borrowed(&written), 3_000).await;
            for to in kinds {
                let headers = [
                    to.headers("x-amz", true),
                    from.headers("x-amz-copy-source", false),
                ]
                .concat();
                let (_, traffic) = store.copy(&borrowed(&headers)).await;
                let read = to.headers("x-amz", false);
                store.assert_reads(COPY, &borrowed(&read), 3_000).await;
                // A copy that names no encryption gets SSE-S3 if its source has any.
                let is_encrypted = store.head(COPY).await.body.envelope().is_some();
                assert_eq!(is_encrypted, (from, to) != (Plain, Plain));
                if from == to || (from, to) == (Kind::S3, Plain) {
                    assert_eq!(traffic, Traffic::only_links(1), "{from:?}");
                    let (source, copy) = (store.head(SOURCE).await, store.head(COPY).await);
                    assert!(from == Plain || source.body.key() != copy.body.key());
                } else {
                    assert_eq!(traffic.links, 0, "{from:?} to {to:?}");
                }
            }
        }
        store.put(SOURCE, S3, 3_000).await;
        kms.rotate(&KeyName::master(), None, false).await.unwrap();
        assert_eq!(store.copy(S3).await.1.links, 0);
    });
}

#[test]
fn a_copy_starts_over_if_its_bucket_begins_to_encrypt() {
    const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
        <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    on_store(async |store| {
        store.put(SOURCE, &[], BYTES).await;
        let network = &store.cluster.world.network;
        network.delay("LinkChunk", Duration::from_secs(2));
        let change = async {
            sleep(Duration::from_millis(200)).await;
            store.configure(1, "/two", "encryption", ENCRYPTION).await;
        };
        let ((_, traffic), ()) = tokio::join!(Box::pin(store.copy(&[])), Box::pin(change));
        assert_eq!((traffic.links, traffic.stores), (3 * 4, 3 * 4));
        assert!(store.head(COPY).await.body.envelope().is_some());
        store.assert_reads(COPY, &[], BYTES).await;
    });
}

#[test]
fn a_rewrite_leaves_no_digests_that_a_copy_would_misuse() {
    on_store(async |store| {
        let (gateway, (bucket, key)) = (store.gateway(), store.locate(SOURCE).await);
        let object = gateway.objects().object(&System, &bucket, &key);
        let encrypt = async |algorithm| {
            let version = object.find(None, true).await.unwrap();
            let encryption = ManagedEncryption {
                algorithm,
                ..ManagedEncryption::default()
            };
            let staged = object.stage_body(version, encryption).await.unwrap();
            object.swap_in(staged).await.unwrap();
        };
        store.upload(SOURCE, &[], 8_000).await;
        assert!(store.head(SOURCE).await.part_digests(1).is_some());
        encrypt(SseAlgorithm::Kms).await;
        assert_eq!(store.head(SOURCE).await.part_digests(1), None);

        // It keeps its opaque ETag.
        store.put(SOURCE, KMS, BYTES).await;
        encrypt(SseAlgorithm::default()).await;
        let (etag, traffic) = store.copy(S3).await;
        assert_eq!((etag, traffic.stores), (digest::etag(&content(BYTES)), 0));
    });
}
