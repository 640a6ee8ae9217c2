//! What the reader does not know, or must leave out.

use super::fixture::{Fixture, assert_fails, body, current};
use crate::documents::parse_settings;
use std::io::ErrorKind::Unsupported;

#[test]
fn unknown_kinds_of_volume_are_refused_by_name() {
    for (old, new, words) in [
        ("xl-single", "fs", "the format fs"),
        ("\"3\"", "\"4\"", "xl-single/1/4"),
        ("]]", "],[]]", "several erasure sets"),
    ] {
        let single = Fixture::load("single");
        single.drives[0].rewrite(".minio.sys/format.json", old.as_bytes(), new.as_bytes());
        assert_fails(single.open([0]), Unsupported, words);
    }
}

#[test]
fn unknown_forms_of_a_version_are_refused_by_name() {
    let cases: [(&[u8], &[u8], &str); 9] = [
        (b"XL2 \x01\0\x03", b"XL2 \x01\0\x04", "format 1.4"),
        (b"\x02\x02\x01\xc4", b"\x02\x04\x01\xc4", "formats [2, 4]"),
        (b"\x01\x06\xc5", b"\x03\x06\xc5", "type 3"),
        (b"PartETags", b"NewerName", "field NewerName"),
        (b"CSumAlgo\x01", b"CSumAlgo\x02", "hash"),
        (b"\x01\x81\xa4null", b"\x02\x81\xa4null", "inline bodies"),
        (b"compress/s2", b"compress/s3", "compress/s3"),
        (b"DAREv2", b"DAREv3", "DAREv3"),
        (b"S3-Sealed-Key", b"S4-Sealed-Key", "SSE-C"),
    ];
    let fixture = Fixture::load("old");
    let volume = fixture.volume();
    let path = "sealed/small.txt/xl.meta";
    let original = fixture.drives[0].get(path);
    for (old, new, words) in cases {
        fixture.drives[0].put(path, &original);
        fixture.drives[0].rewrite(path, old, new);
        let versions = volume.history("sealed", "small.txt").versions;
        let unsealed = versions.and_then(|it| volume.unseal(&it[0]));
        assert_fails(unsealed, Unsupported, words);
    }
}

#[test]
fn a_tiered_body_is_refused_by_name() {
    let volume = Fixture::load("remote").volume();
    let version = current(&volume, "tiered", "kept");
    assert_fails(body(&volume, &version), Unsupported, "the tier COLD");
}

#[test]
fn a_deletion_that_waits_for_another_store_counts() {
    let remote = Fixture::load("remote");
    let markers = |bucket: &str, key: &str| {
        assert!(
            !remote.drives[0]
                .get(&crate::meta_path(bucket, key))
                .is_empty()
        );
        let versions = remote.volume().history(bucket, key).versions.unwrap();
        Vec::from_iter(versions.iter().map(|it| it.is_marker))
    };
    assert!(markers("tiered", "deleted").is_empty());
    assert!(markers("replicated", "deleted").is_empty());
    assert_eq!(markers("replicated", "marked"), [true, false]);
}

#[test]
fn a_setting_of_an_unknown_type_keeps_its_name() {
    let settings = parse_settings(b"\x01\0\x01\0\x82\xa3New\xc3\xa3Off\xc2").unwrap();
    assert_eq!(Vec::from_iter(settings.documents.keys()), ["New"]);
    assert_fails(parse_settings(b"\x01\0\x02\0\x80"), Unsupported, "format");
}
