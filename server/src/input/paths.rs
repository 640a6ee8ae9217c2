//! Paths as people write them. A misread data folder means a new, empty store, so a doubtful path is refused.
//!
//! A path loses only the white space and quotes around it, which env files leave there. The disk never decides which path is meant.
//! A plain path is never looked up: its mount may hang.

use super::text::{has_stray_quote, items, trim, unquote, unwrap_list};
use ringfort_control::file;
use std::path::Path;

/// One path, which may be empty.
pub fn one(written: &str) -> Result<&str, String> {
    let path = check(unquote(written))?;
    if path != written {
        check_unused(written)?;
    }
    Ok(path)
}

/// The paths between commas or line breaks, separated by commas.
pub fn list(written: &str) -> Result<String, String> {
    let inside = unwrap_list(written);
    let paths = items(inside).map(check).collect::<Result<Vec<_>, _>>()?;
    let joined = paths.join(",");

    // The whole text counts too, because one folder can have a comma in its name.
    for spelling in written.split(',').chain([inside, trim(written), written]) {
        if spelling != joined && !paths.contains(&spelling) {
            check_unused(spelling)?;
        }
    }
    Ok(joined)
}

/// Data under the spelling with stray characters would be left behind.
fn check_unused(written: &str) -> Result<(), String> {
    if written.is_empty() || !is_in_use(written) {
        return Ok(());
    }
    Err(format!(
        "{written:?} holds data, but its name has stray characters: rename it, and give the new name"
    ))
}

/// Whether the path holds data.
pub fn is_in_use(path: &str) -> bool {
    let path = Path::new(path);
    match file::names_in(path) {
        // A start that was refused leaves only its lock.
        Ok(names) => names.is_some_and(|names| names.iter().any(|name| name != "lock")),
        // A file, or a folder of another user.
        Err(_) => path.exists(),
    }
}

fn check(path: &str) -> Result<&str, String> {
    let has = |parts: &[&str]| parts.iter().any(|part| path.contains(part));
    let mistake = if has(&[" #", "\t#"]) {
        "contains a comment: put that on a line of its own"
    } else if has(&[" /", " ./", ",/", ",./", ";", ":/"]) {
        "looks like several paths: where several are allowed, separate them with commas, or write [\"/a\", \"/b\"] in a settings file"
    } else if has_stray_quote(path) {
        "has an unmatched quote: remove it"
    } else if path.starts_with('$') || path.starts_with("~/") || has(&["${", "/$"]) {
        "has a `~` or a variable, which works only in a shell: write the full path"
    } else if path.contains(char::is_control) {
        "contains a control character: remove it"
    } else {
        return Ok(path);
    };
    if Path::new(path).exists() {
        return Ok(path);
    }
    Err(format!("{path:?} does not exist and {mistake}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stray_characters_are_dropped_unless_that_would_leave_data_behind() {
        let parent = tempfile::tempdir().unwrap();
        let at = |text: &str| text.replace('@', parent.path().to_str().unwrap());
        for folder in ["@/a/disk1", "@/a\r/disk1", "@/b /lock", "@/c, d/disk1"] {
            file::create_folder(Path::new(&at(folder))).unwrap();
        }

        assert_eq!(one(&at("@/a\r\n")), Ok(at("@/a").as_str()));
        assert_eq!(list(&at("@/b , @/a\n")), Ok(at("@/b,@/a")));

        assert!(one(&at("@/a\r")).unwrap_err().contains("holds data"));
        for written in ["@/a\r", "@/b,@/a\r", "@/a\r,@/b", "@/c, d", "@/c, d\r"] {
            let refusal = list(&at(written)).unwrap_err();
            assert!(refusal.contains("holds data"), "{written:?}: {refusal}");
        }
    }

    #[test]
    fn quotes_and_brackets_are_dropped() {
        for written in ["\"/a\"", "'/a'\r", "“/a”"] {
            assert_eq!(one(written), Ok("/a"));
        }
        for written in ["\"a,b\"", "a,'b'", "[a,b]", "[\"a\", \"b\"]"] {
            assert_eq!(list(written).unwrap(), "a,b");
        }
        assert_eq!(one("\"\"\r"), Ok(""));
    }
}
