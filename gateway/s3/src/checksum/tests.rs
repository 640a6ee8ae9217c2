//! Tests of each checksum algorithm, and of combining the checksums of parts.

use super::*;
use crate::error::ErrorCode;
use proptest::prelude::*;

fn checksum(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> ChecksumValue {
    let mut hasher = Hasher::new(algorithm);
    hasher.update(bytes);
    hasher.finish()
}

/// Compares each algorithm's checksum of `123456789` with the published reference value.
#[test]
fn each_algorithm_gives_its_check_value() {
    for (algorithm, hex) in [
        (ChecksumAlgorithm::Crc32, "cbf43926"),
        (ChecksumAlgorithm::Crc32c, "e3069283"),
        (ChecksumAlgorithm::Crc64Nvme, "ae8b14860a799888"),
        (
            ChecksumAlgorithm::Sha1,
            "f7c3bc1d808e04732adf679965ccc34ca7ae3441",
        ),
        (
            ChecksumAlgorithm::Sha256,
            "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
        ),
        (
            ChecksumAlgorithm::Sha512,
            "d9e6762dd1c8eaf6d61b3c6192fc408d4d6d5f1176d0c29169bc24e71c3f274ad27fcd5811b313d681f7e55ec02d73d499c95455b6b5bb503acf574fba8ffe85",
        ),
        (ChecksumAlgorithm::Md5, "25f9e794323b453885f5181f1b624d0b"),
        (ChecksumAlgorithm::XxHash64, "8cb841db40e6ae83"),
        (ChecksumAlgorithm::XxHash3, "72dcb18b67a17dff"),
        (
            ChecksumAlgorithm::XxHash128,
            "33119477ede5dcd5e9716427681d5860",
        ),
    ] {
        let value = checksum(algorithm, b"123456789");
        assert_eq!(hex::encode(value.as_bytes()), hex);
        assert_eq!(
            ChecksumValue::parse(algorithm, &value.to_base64()),
            Some(value)
        );
    }
}

#[test]
fn values_of_the_wrong_form_are_refused() {
    for text in [
        "",
        "AAAA",
        "AAAAAA",
        "!!!!!!==",
        "AAAAAAA=",
        &"A".repeat(10_000),
    ] {
        assert_eq!(
            ChecksumValue::parse(ChecksumAlgorithm::Crc32, text),
            None,
            "{text}"
        );
    }
    assert!(ChecksumValue::parse(ChecksumAlgorithm::Crc32, "AAAAAA==").is_some());
}

#[test]
fn only_the_kinds_that_s3_has_are_combined() {
    for &algorithm in ChecksumAlgorithm::ALL {
        for checksum_type in [ChecksumType::Composite, ChecksumType::FullObject] {
            let combined = combine(algorithm, checksum_type, &[]);
            assert_eq!(combined.is_ok(), algorithm.supports(checksum_type));
        }
        assert!(algorithm.supports(algorithm.default_type()));
    }
    let part = PartChecksum {
        value: checksum(ChecksumAlgorithm::Crc32, b""),
        size: 0,
    };
    let mixed = combine(ChecksumAlgorithm::Crc32c, ChecksumType::Composite, &[part]);
    assert_eq!(mixed.unwrap_err().code, ErrorCode::InvalidRequest);
}

#[test]
fn a_composite_checksum_goes_over_raw_values() {
    let parts: Vec<_> = [&b"one"[..], b"two"]
        .iter()
        .map(|bytes| PartChecksum {
            value: checksum(ChecksumAlgorithm::Sha256, bytes),
            size: 3,
        })
        .collect();
    let combined = combine(ChecksumAlgorithm::Sha256, ChecksumType::Composite, &parts).unwrap();
    let raw = [parts[0].value.as_bytes(), parts[1].value.as_bytes()].concat();
    let expected = checksum(ChecksumAlgorithm::Sha256, &raw).to_base64();
    assert_eq!(combined.to_base64(), expected);
}

proptest! {
    #[test]
    fn a_full_object_checksum_is_that_of_all_bytes(parts in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..300), 0..6)) {
        for algorithm in [ChecksumAlgorithm::Crc32, ChecksumAlgorithm::Crc32c, ChecksumAlgorithm::Crc64Nvme] {
            let checksums: Vec<_> = parts
                .iter()
                .map(|p| PartChecksum { value: checksum(algorithm, p), size: p.len() as u64 })
                .collect();
            let combined = combine(algorithm, ChecksumType::FullObject, &checksums).unwrap();
            prop_assert_eq!(combined.to_base64(), checksum(algorithm, &parts.concat()).to_base64());
        }
    }

    #[test]
    fn updates_in_pieces_are_one_update(bytes in proptest::collection::vec(any::<u8>(), 0..500), cut in any::<proptest::sample::Index>()) {
        let cut = cut.index(bytes.len() + 1);
        for &algorithm in ChecksumAlgorithm::ALL {
            let mut hasher = Hasher::new(algorithm);
            hasher.update(&bytes[..cut]);
            hasher.update(&bytes[cut..]);
            prop_assert_eq!(hasher.finish(), checksum(algorithm, &bytes));
        }
    }
}
