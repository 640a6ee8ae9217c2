//! Bodies, attributes and documents, intact and damaged.

use super::fixture::{Fixture, assert_fails, body, current};
use crate::{Encryption, KmsKey};
use std::io::ErrorKind::{InvalidData, InvalidInput};
use std::io::Read as _;

const ALICE: &str = "config/iam/users/alice/identity.json";

#[test]
fn every_version_equals_minios_answer() {
    for name in ["single", "set", "old"] {
        let fixture = Fixture::load(name);
        fixture.check(&fixture.volume());
    }
}

#[test]
fn identities_and_settings_are_read() {
    for name in ["single", "set", "old"] {
        let volume = Fixture::load(name).volume();
        let text = |key: &str| String::from_utf8(volume.document(key).unwrap().unwrap()).unwrap();
        assert!(text(ALICE).contains("alice-secret"));
        assert!(text("config/iam/policies/long/policy.json").len() > 16 << 10);
        assert_eq!(volume.document("config/missing").unwrap(), None);

        let settings = volume.bucket_settings("locked").unwrap().unwrap();
        let names = Vec::from_iter(settings.documents.keys());
        assert_eq!(names, ["ObjectLockConfigXML", "VersioningConfigXML"]);
        assert!(settings.documents.values().all(|it| it.starts_with(b"<")));
        let age_ns = current(&volume, "locked", "key").modified_ns - settings.created_ns;
        assert!((0..60_000_000_000).contains(&age_ns));
    }
}

#[test]
fn checksums_are_decrypted() {
    for name in ["set", "old"] {
        let volume = Fixture::load(name).volume();
        let version = current(&volume, "sealed", "small");
        assert_eq!(version.encryption(), Some(Encryption::S3));
        let checksum = volume.unseal(&version).unwrap().checksum;
        assert_eq!(hex::encode(checksum), "083610a686");
    }
}

#[test]
fn a_header_keeps_its_bytes() {
    let single = Fixture::load("single");
    single.drives[0].rewrite("bodies/small/xl.meta", b"red", b"r\xe9d");
    let version = current(&single.volume(), "bodies", "small");
    assert_eq!(version.raw_metadata["x-amz-meta-colour"], b"r\xe9d");
}

#[test]
fn a_part_can_be_read_alone() {
    let volume = Fixture::load("set").volume();
    let version = current(&volume, "bodies", "parts.txt");
    let parts = Vec::from_iter(version.parts.iter().map(|it| (it.number, it.size)));
    assert_eq!(parts, [(2, 5 << 20), (7, 100)]);
    let last = std::io::read_to_string(volume.read(&version, 1..2).unwrap()).unwrap();
    assert_eq!(
        last.as_bytes(),
        &body(&volume, &version).unwrap()[5 << 20..]
    );
    assert_fails(volume.read(&version, 2..3), InvalidData, "no such part");
}

#[test]
fn rot_on_every_drive_is_repaired_block_by_block() {
    let set = Fixture::load("set");
    let file = &current(&set.volume(), "bodies", "large").files()[0];
    for (drive, offset) in set.drives.iter().zip([100, 100, 600_000, 600_000]) {
        drive.flip(file, offset);
    }
    set.check(&set.volume());
}

#[test]
fn a_rotten_block_ends_the_stream_for_good() {
    let single = Fixture::load("single");
    let volume = single.volume();
    let version = current(&volume, "bodies", "large");
    single.drives[0].flip(&version.files()[0], 1_500_000);
    let mut stream = volume.read(&version, ..).unwrap();
    let mut bytes = Vec::new();
    assert_fails(stream.read_to_end(&mut bytes), InvalidData, "part.1");
    assert_eq!(bytes.len(), 1 << 20);
    assert_fails(stream.read_to_end(&mut bytes), InvalidData, "earlier");
}

#[test]
fn a_file_that_ends_between_blocks_is_damaged() {
    let single = Fixture::load("single");
    let volume = single.volume();
    let version = current(&volume, "bodies", "large");
    let file = &version.files()[0];
    single.drives[0].put(file, &single.drives[0].get(file)[..32 + (1 << 20)]);
    assert_fails(body(&volume, &version), InvalidData, "cut short");
}

/// When a running MinIO deletes a version, the other inline shards move. Each still matches the hash in front of it.
#[test]
fn another_versions_inline_shard_is_not_taken() {
    let single = Fixture::load("single");
    let volume = single.volume();
    let versions = volume.history("history", "key").versions.unwrap();
    let [newest, second] = [0_usize, 3].map(|index| {
        assert_eq!(versions[index].size, 6);
        usize::try_from(versions[index].shards[&0].inline.as_ref().unwrap().offset).unwrap()
    });
    let mut file = single.drives[0].get("history/key/xl.meta");
    file.copy_within(second..second + 32 + 6, newest);
    single.drives[0].put("history/key/xl.meta", &file);
    assert_fails(body(&volume, &versions[0]), InvalidData, "has changed");
}

#[test]
fn a_missing_or_wrong_kms_key_is_named() {
    let wrong = KmsKey::parse(&format!("test:B{}=", "A".repeat(42))).unwrap();
    for (key, words) in [(None, "is not set"), (Some(wrong), "does not decrypt")] {
        let mut volume = Fixture::load("set").volume();
        volume.kms = key;
        let version = current(&volume, "sealed", "small");
        assert_fails(volume.unseal(&version), InvalidInput, words);
        assert_fails(volume.read(&version, ..), InvalidInput, words);
        assert_fails(volume.document(ALICE), InvalidInput, words);
    }
    for text in ["", "name", "name:AAAA", "name:?"] {
        assert_fails(KmsKey::parse(text), InvalidInput, "NAME:KEY");
    }
}

/// CopyObject leaves the context of an SSE-KMS object on its copy, however that is encrypted.
#[test]
fn an_inherited_context_is_ignored() {
    let volume = Fixture::load("set").volume();
    let name = "server-side-encryption-context";
    let context = &current(&volume, "sealed", "context").internal[name];
    for bucket in ["bodies", "sealed"] {
        let mut version = current(&volume, bucket, "small");
        version.internal.insert(name.to_owned(), context.clone());
        assert_eq!(body(&volume, &version).unwrap(), b"hello");
    }
}
