//! Converts the policy of a form upload to strict JSON. S3 documents three additions to JSON in policies: trailing commas, and
//! the escapes `\$` and `\v`.

/// Rewrites S3's additions to JSON (trailing commas, `\$` and `\v`) as strict JSON. Other syntax errors are left for the JSON
/// parser to report.
pub(super) fn to_strict_json(policy: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(policy.len());
    let mut bytes = policy.iter().copied();
    let mut is_in_string = false;

    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if is_in_string => {
                match bytes.next() {
                    Some(b'$') => json.push(b'$'),
                    Some(b'v') => json.extend(br"\u000b"),
                    other => json.extend([byte].into_iter().chain(other)),
                }
                continue;
            }
            b'"' => is_in_string = !is_in_string,
            b']' | b'}' if !is_in_string => {
                if let Some(before) = json.trim_ascii_end().strip_suffix(b",") {
                    json.truncate(before.len());
                }
            }
            _ => {}
        }
        json.push(byte);
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_extensions_are_rewritten() {
        for (policy, json) in [
            ("{\"a\": [1, 2,\r\n ], }", r#"{"a": [1, 2]}"#),
            (r#"["\$a\v"]"#, r#"["$a\u000b"]"#),
            (r#"["\\$", "\",]", "\\v"]"#, r#"["\\$", "\",]", "\\v"]"#),
            ("[1,,]", "[1,]"),
            (r#""\"#, r#""\"#),
        ] {
            assert_eq!(
                to_strict_json(policy.as_bytes()),
                json.as_bytes(),
                "{policy}"
            );
        }
    }
}
