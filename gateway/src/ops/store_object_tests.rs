//! Receipts of writes, and which writes are refused before their body is read.

use super::*;

#[test]
fn what_was_told_is_told_again() {
    let receipt = WriteReceipt {
        etag: "e".to_owned(),
        modified_ms: 9,
        checksums: Vec::new(),
        part_count: 2,
    };
    assert_eq!(WriteReceipt::decode(&receipt.encode()).unwrap(), receipt);
    assert!(WriteReceipt::decode(&[]).is_err());
    assert!(WriteReceipt::decode(&[2, 0]).is_err());
}

#[test]
fn only_a_first_try_that_waits_is_refused_early_and_never_for_its_own_success() {
    let map = |lines: &[(&'static str, &str)]| -> HeaderMap {
        lines
            .iter()
            .map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap()))
            .collect()
    };
    let waits = ("expect", "100-Continue");
    let id = (INVOCATION_ID, "i");
    assert!(may_refuse_early(&map(&[waits])));
    assert!(!may_refuse_early(&map(&[])));
    assert!(!may_refuse_early(&map(&[waits, id])));
    assert!(may_refuse_early(&map(&[
        waits,
        id,
        ("amz-sdk-request", "attempt=1; max=3")
    ])));
    for later in ["attempt=2; max=3", "max=3", "ttl=1; attempt=10"] {
        assert!(!may_refuse_early(&map(&[
            waits,
            id,
            ("amz-sdk-request", later)
        ])));
    }
    let half_an_hour_ms = 30 * 60 * 1000;
    assert!(is_from_another_call(&map(&[]), 5, 5));
    assert!(!is_from_another_call(&map(&[id]), 0, half_an_hour_ms));
    assert!(!is_from_another_call(&map(&[id]), 9, 0));
    assert!(is_from_another_call(
        &map(&[id]),
        0,
        half_an_hour_ms + 60_001
    ));
}
