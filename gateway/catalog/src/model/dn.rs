//! Compares distinguished names (DNs, RFC 4514), which directories and people spell in different ways. Pure.

/// Returns the same text for every spelling of a DN, or `None` if it is no DN. Case, the spaces around values, and the choice of
/// escapes do not count.
pub fn dn_key(dn: &str) -> Option<String> {
    let mut key = String::new();
    for (attribute, value, separator) in dn_parts(dn)? {
        key.push_str(&attribute.to_ascii_lowercase());
        key.push('=');
        for character in value.to_lowercase().chars() {
            if matches!(character, ',' | '+' | '\\') {
                key.push('\\');
            }
            key.push(character);
        }
        key.extend(separator);
    }
    Some(key)
}

/// The value that names the entry itself: `ann` in `uid=ann,dc=example`.
pub fn dn_name(dn: &str) -> Option<String> {
    dn_parts(dn)?.into_iter().next().map(|(_, value, _)| value)
}

/// Each attribute, with its unescaped value and the separator that follows it.
fn dn_parts(dn: &str) -> Option<Vec<(&str, String, Option<char>)>> {
    let (mut parts, mut rest) = (Vec::new(), dn);
    loop {
        let (attribute, after) = rest.split_once('=')?;
        let attribute = attribute.trim();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        if attribute.is_empty() || !attribute.bytes().all(is_allowed) {
            return None;
        }
        let (value, end) = read_value(after.as_bytes())?;
        let separator = after[end..].chars().next();
        parts.push((attribute, value.trim_matches(' ').to_owned(), separator));
        match separator {
            Some(_) => rest = &after[end + 1..],
            None => return Some(parts),
        }
    }
}

/// Unescapes a value. Also returns where it ends: at a separator, or at the end of the text.
fn read_value(text: &[u8]) -> Option<(String, usize)> {
    let (mut value, mut at) = (Vec::new(), 0);
    while let Some(&byte) = text.get(at).filter(|it| !b",+".contains(it)) {
        let (byte, length) = match (byte, text.get(at + 1..at + 3).map(hex::decode)) {
            (b'\\', Some(Ok(decoded))) => (decoded[0], 3),
            (b'\\', _) => (*text.get(at + 1)?, 2),
            _ => (byte, 1),
        };
        value.push(byte);
        at += length;
    }
    Some((String::from_utf8(value).ok()?, at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_name_are_equal_and_other_names_are_not() {
        let key = dn_key(r"cn=Müller\, Jo,dc=example");
        assert!(key.is_some());
        for same in [
            r"CN = MÜLLER\2C jo , DC=Example",
            r"cn=M\C3\BCller\2c Jo,dc=example",
        ] {
            assert_eq!(dn_key(same), key, "{same}");
        }
        assert_ne!(dn_key(r"cn=a\,dc=b"), dn_key("cn=a,dc=b"));
        assert_ne!(dn_key(r"cn=a\\,dc=b"), dn_key(r"cn=a\,dc=b"));
        assert_ne!(dn_key("cn=a+dc=b"), dn_key("cn=a,dc=b"));
        assert_eq!(
            dn_name(r"cn=Müller\, Jo,dc=b").as_deref(),
            Some("Müller, Jo")
        );
        for wrong in ["", "staff", "=a", "cn=a,", "cn=a\\", "cn=a,b", r"cn=\ff"] {
            assert_eq!(dn_key(wrong), None, "{wrong}");
        }
    }
}
