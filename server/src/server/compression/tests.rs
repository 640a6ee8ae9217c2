//! Which default MinIO's variables and stored settings state.

use super::*;
use Compression::{EncryptedToo, Off, On};

#[test]
fn a_variable_wins_over_the_stored_setting_and_nonsense_states_nothing() {
    let of = |text: &str| {
        let lines = text.split_whitespace().map(|it| format!("MINIO_{it}\n"));
        MinioVariables::of_lines(&String::from_iter(lines)).unwrap()
    };
    let both = "COMPRESSION_ENABLE=on COMPRESSION_ALLOW_ENCRYPTION=on";
    for (given, stored, is_new, expected) in [
        ("", "", true, None),
        ("COMPRESSION_ENABLE=on", "", false, Some(On)),
        ("COMPRESS=true", "", false, Some(On)),
        (
            "COMPRESS_ENABLE=on COMPRESS_ALLOW_ENCRYPTION=on",
            "",
            false,
            Some(EncryptedToo),
        ),
        ("COMPRESSION_ENABLE=off COMPRESS=on", both, true, Some(Off)),
        ("COMPRESSION_ALLOW_ENCRYPTION=on", "", true, None),
        ("COMPRESSION_ENABLE=onn", "", true, None),
        (
            "COMPRESSION_ENABLE=on COMPRESSION_ALLOW_ENCRYPTION=onn",
            "",
            true,
            Some(On),
        ),
        ("", both, true, Some(EncryptedToo)),
        ("", both, false, None),
        ("COMPRESSION_ALLOW_ENCRYPTION=off", both, true, Some(On)),
        ("COMPRESSION_ENABLE=on", both, false, Some(EncryptedToo)),
    ] {
        let found = take_default(&mut of(given), of(stored), is_new);
        assert_eq!(found, expected, "{given} over {stored}");
    }
}
