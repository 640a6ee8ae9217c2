//! Bodies with parts, checksums and encryption, from sources that are slow or fail.

use super::*;
use base64::Engine as _;
use ringfort_objects::swap::RewriteOutcome;
use ringfort_rewrite::{RewriteAction, RoomBudget, rewrite_version};
use ringfort_s3::encryption::{ManagedEncryption, SseAlgorithm};
use ringfort_tests::model::digest::Algorithm;
use ringfort_types::manifest::{ChecksumKind, StoredChecksum};

pub(super) const PARTS: [&[u8]; 3] = [&[1; 10_000], &[2; 7_000], &[3; 5]];

/// A CRC-32 as a header shows it.
pub(super) fn crc32(text: &str) -> StoredChecksum {
    let value = base64::prelude::BASE64_STANDARD
        .decode(text.split('-').next().unwrap())
        .unwrap();
    StoredChecksum {
        algorithm: ChecksumKind::Crc32,
        is_composite: text.contains('-'),
        value,
    }
}

#[test]
fn parts_checksums_and_encryption_arrive_and_outlast_a_rewrite() {
    on_store(async |store| {
        let (composite, whole) = (
            Algorithm::Crc32.of_parts(&PARTS) + "-3",
            Algorithm::Crc32.of(&PARTS.concat()),
        );
        let kms = ManagedEncryption {
            algorithm: SseAlgorithm::Kms,
            ..ManagedEncryption::default()
        };
        let cases = [
            ("plain", &whole, None),
            ("AES256", &composite, Some(ManagedEncryption::default())),
            ("aws:kms", &composite, Some(kms)),
        ];
        for (id, checksum, encryption) in cases.clone() {
            let object = ForeignObject {
                checksum: Some(crc32(checksum)),
                encryption,
                ..described(&PARTS)
            };
            store
                .append_parts(id, object, streamed(&PARTS, 0))
                .await
                .unwrap();
            let head = store.on_version(Method::HEAD, id).await;
            assert_eq!(
                head.header("x-amz-server-side-encryption")
                    .unwrap_or("plain"),
                id
            );
        }
        let (object, mode) = (
            store.objects.object(&System, &store.bucket, &store.key),
            [("x-amz-checksum-mode", "ENABLED")],
        );
        for (id, checksum, encryption) in cases.iter().chain(&cases) {
            let read = store
                .send(Method::GET, KEY, &[("versionId", id)], &mode, "")
                .await;
            assert_eq!(read.body, PARTS.concat());
            assert_eq!(read.etag().replace('"', ""), described(&PARTS).etag);
            assert_eq!(read.header("x-amz-checksum-crc32").unwrap(), *checksum);
            assert_eq!(read.header("last-modified"), Some(DATE));
            let part = store
                .send(
                    Method::GET,
                    KEY,
                    &[("versionId", id), ("partNumber", "2")],
                    &mode,
                    "",
                )
                .await;
            assert_eq!(part.body, PARTS[1]);
            if encryption.is_some() {
                assert_eq!(
                    part.header("x-amz-checksum-crc32").unwrap(),
                    Algorithm::Crc32.of(PARTS[1])
                );
                let room = RoomBudget::default();
                let rewritten = rewrite_version(
                    object,
                    &VersionId::parse(id).unwrap(),
                    None,
                    RewriteAction::Reencrypt,
                    &room,
                )
                .await;
                assert_ne!(rewritten.unwrap(), RewriteOutcome::Unchanged);
            }
        }
    });
}

#[test]
fn empty_objects_and_parts_arrive() {
    on_store(async |store| {
        let cases: [&[&[u8]]; 3] = [&[b""], &[b"", b""], &[b"", b"x", b""]];
        for parts in cases {
            let object = ForeignObject {
                encryption: Some(ManagedEncryption::default()),
                ..described(parts)
            };
            store
                .append_parts("null", object, streamed(parts, 0))
                .await
                .unwrap();
            assert_eq!(
                store.on_version(Method::GET, "null").await.body,
                parts.concat()
            );
        }
    });
}

#[test]
fn a_transfer_may_take_longer_than_orphans_live() {
    on_store(async |store| {
        let cases = [("parts", &PARTS[..]), ("small", &PARTS[..1])];
        for (id, parts) in cases {
            store
                .append_parts(id, described(parts), streamed(parts, 120))
                .await
                .unwrap();
        }
        pass_seconds(100).await;
        for (id, parts) in cases {
            assert_eq!(store.on_version(Method::GET, id).await.body, parts.concat());
        }
    });
}

#[test]
fn a_transfer_whose_hidden_upload_has_ended_is_not_committed() {
    on_store(async |store| {
        let row = ringfort_types::id::RowKey::object(store.bucket.reference.id, store.key.clone());
        let expire = async {
            pass_seconds(5).await;
            store
                .objects
                .coordinator()
                .expire_rewrites(store.bucket.reference, &row, 0)
                .await
                .unwrap();
        };
        let (appended, ()) = tokio::join!(
            store.append_parts("a", described(&PARTS), streamed(&PARTS, 10)),
            expire
        );
        appended.unwrap_err();
        assert!(store.ids().await.is_empty());
    });
}

#[test]
fn failed_and_cancelled_transfers_leave_nothing() {
    on_store(async |store| {
        let cut = streamed(&PARTS[..2], 0)
            .chain(stream::iter([Err("cut")]))
            .boxed();
        for (parts, why) in [
            (cut, "cut"),
            (streamed(&PARTS[..2], 0), "length"),
            (streamed(&[PARTS[0]; 3], 0), "length"),
            (streamed(&[PARTS[1], PARTS[0], PARTS[2]], 0), "ETag"),
        ] {
            let error = store
                .append_parts("a", described(&PARTS), parts)
                .await
                .unwrap_err();
            assert!(error.to_string().ends_with(why), "{error}");
        }
        let slow = store.append_parts("a", described(&PARTS), streamed(&PARTS, 100));
        tokio::time::timeout(Duration::from_secs(20), slow)
            .await
            .unwrap_err();
        pass_seconds(180).await;
        assert_eq!(store.stored(), (0, 0));
    });
}
