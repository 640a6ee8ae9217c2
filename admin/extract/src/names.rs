//! Turns keys into relative paths. Pure.
//!
//! No path leaves its folder, and no two keys share one. A `%` in a key is escaped, so every other use of it is ours: `%XX` is a
//! byte, `%` alone an empty name, and `%file`, `%v` and `%~` begin suffixes.

/// The folders that paths begin with.
pub(crate) const ROOTS: [&str; 3] = ["objects", "versions", "uncertain"];
/// The limit of most file systems.
const NAME_BYTES_MAX: usize = 255;
const HASH_DIGITS: usize = 32;

/// What a file holds.
#[derive(Clone, Copy)]
pub(crate) enum FileKind<'a> {
    /// The current version.
    Current,
    /// The same, if other keys need its name for their folder.
    CurrentBesideFolder,
    /// The older version with this id.
    Version(&'a str),
    /// The version with this id, which may have been replaced or deleted.
    Uncertain(&'a str),
}

pub(crate) fn path(bucket: &str, key: &str, kind: FileKind<'_>) -> String {
    let [objects, versions, uncertain] = ROOTS;
    let (root, suffix) = match kind {
        FileKind::Current => (objects, String::new()),
        FileKind::CurrentBesideFolder => (objects, "%file".to_owned()),
        FileKind::Version(id) => (versions, format!("%v{}", escape(id))),
        FileKind::Uncertain(id) => (uncertain, format!("%v{}", escape(id))),
    };
    let mut names: Vec<String> = [root, bucket]
        .into_iter()
        .chain(key.split('/'))
        .map(escape)
        .collect();
    if let Some(last) = names.last_mut() {
        last.push_str(&suffix);
    }
    Vec::from_iter(names.into_iter().map(shorten)).join("/")
}

fn escape(name: &str) -> String {
    if name.is_empty() {
        return "%".to_owned();
    }
    let is_dots = matches!(name, "." | "..");
    let mut escaped = String::with_capacity(name.len());
    for character in name.chars() {
        if is_dots || matches!(character, '%' | '/' | '\\') || character.is_ascii_control() {
            escaped += &format!("%{:02X}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

fn shorten(name: String) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    let hash = blake3::hash(name.as_bytes()).to_hex();
    let kept = name.floor_char_boundary(NAME_BYTES_MAX - HASH_DIGITS - "%~".len());
    format!("{}%~{}", &name[..kept], &hash[..HASH_DIGITS])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_file_system_would_misread_is_escaped() {
        for (key, expected) in [
            ("2026/ä b+c.jpg", "2026/ä b+c.jpg"),
            ("../../x", "%2E%2E/%2E%2E/x"),
            ("/a//./...", "%/a/%/%2E/..."),
            ("a/", "a/%"),
            ("%2E\n\\", "%252E%0A%5C"),
        ] {
            assert_eq!(
                path("b", key, FileKind::Current),
                format!("objects/b/{expected}")
            );
        }
        assert_eq!(
            path("..", "k", FileKind::Version("/../x")),
            "versions/%2E%2E/k%v%2F..%2Fx"
        );
    }

    #[test]
    fn long_names_fit_and_stay_distinct() {
        let [one, other] = ["1", "2"].map(|id| path("b", &"ä".repeat(500), FileKind::Version(id)));
        assert_ne!(one, other);
        assert!(one.split('/').all(|it| it.len() <= NAME_BYTES_MAX));
    }
}
