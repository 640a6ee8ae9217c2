//! Mutates MinIO's files. Each layer has a target of its own, because the checksum around it would stop most mutations.

use super::fixture::{Fixture, KMS_KEY, body, current, repair_checksum};
use crate::stream::read_vec;
use crate::{SYSTEM_BUCKET, Version, documents, encryption, kms, meta_path, shards};
use ringfort_fuzz::fuzz;
use std::collections::BTreeMap;
use std::io::{Cursor, Result};
use std::sync::Arc;

/// The first part, still compressed and encrypted.
fn stored(version: &Version) -> Vec<u8> {
    let part = version.parts[0];
    let mut stream = shards::read_part(Arc::new(version.clone()), part);
    read_vec(&mut stream, part.stored_size).unwrap()
}

#[test]
fn fuzz_format() {
    let single = Fixture::load("single");
    let path = ".minio.sys/format.json";
    fuzz("format.json", &[single.drives[0].get(path)], |input| {
        single.drives[0].put(path, input);
        single.open([0])?.buckets()
    });
}

#[test]
fn fuzz_xl_meta() {
    for (name, bucket, key) in [
        ("single", "history", "key"),
        ("old", "sealed", "small.txt"),
        ("old", "sealed", "part"),
        ("set", "sealed", "context"),
    ] {
        let fixture = Fixture::load(name);
        let volume = fixture.volume();
        let path = meta_path(bucket, key);
        fuzz(
            &path,
            &[fixture.drives[0].get(&path)],
            |input| -> Result<()> {
                let mut file = input.to_vec();
                repair_checksum(&mut file);
                fixture.drives[0].put(&path, &file);
                for version in volume.history(bucket, key).versions? {
                    assert!(version.files().iter().all(|it| !it.contains("..")));
                    assert_eq!(body(&volume, &version)?.len() as u64, version.size);
                    volume.unseal(&version)?;
                }
                Ok(())
            },
        );
    }
}

#[test]
fn fuzz_one_drive_of_four_changes_nothing() {
    let set = Fixture::load("set");
    let volume = set.volume();
    let path = "bodies/small/xl.meta";
    fuzz("one of four", &[set.drives[0].get(path)], |input| {
        set.drives[0].put(path, input);
        let version = current(&volume, "bodies", "small");
        assert_eq!(body(&volume, &version).unwrap(), b"hello");
        crate::xl_meta::parse(input)
    });
}

#[test]
fn fuzz_s2() {
    let volume = Fixture::load("set").volume();
    let version = current(&volume, "bodies", "small.txt");
    let plain = body(&volume, &version).unwrap();
    fuzz("S2", &[stored(&version)], |input| {
        let input = Box::new(Cursor::new(input.to_vec()));
        let mut stream = crate::body::decompress(input, version.size);
        read_vec(&mut stream, version.size).map(|it| assert_eq!(it, plain))
    });
}

#[test]
fn fuzz_dare() {
    let volume = Fixture::load("old").volume();
    for key in ["small", "packages"] {
        let version = current(&volume, "sealed", key);
        let plain = body(&volume, &version).unwrap();
        let key = encryption::object_key(&version, Some(&KMS_KEY));
        let key = key.unwrap().unwrap();
        fuzz("DARE", &[stored(&version)], |input| {
            encryption::decrypt_value(&key, input.to_vec()).map(|it| assert_eq!(it, plain))
        });
    }
}

#[test]
fn fuzz_wrapped_keys() {
    let examples = ["old", "set"].map(|name| {
        let version = current(&Fixture::load(name).volume(), "sealed", "small");
        kms::base64(&version.note("server-side-encryption-s3-kms-sealed-key")).unwrap()
    });
    fuzz("wrapped keys", &examples, |input| {
        kms::unwrap(Some(&KMS_KEY), input, "sealed/small", BTreeMap::new())
    });
}

#[test]
fn fuzz_documents() {
    let volume = Fixture::load("set").volume();
    let version = current(
        &volume,
        SYSTEM_BUCKET,
        "config/iam/users/alice/identity.json",
    );
    fuzz("encrypted documents", &[stored(&version)], |input| {
        volume.decrypt_document(&version.folder, input.to_vec())
    });
    let records = ["buckets/locked/.metadata.bin", "pool.bin"];
    let records = records.map(|key| volume.document(key).unwrap().unwrap());
    fuzz("records", &records, documents::parse_settings);
}
