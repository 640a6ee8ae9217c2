//! Paths without stray characters. A misread data folder means a new, empty store, so a path that is in use as written always
//! wins, and a new one that looks like a mistake is refused. A plain path is never looked up: its mount may hang.

use super::text::{has_stray_quote, items, unquote, unwrap_list};
use ringfort_control::file;
use std::path::Path;

/// The path that is meant.
pub fn one(written: &str, warnings: &mut Vec<String>) -> Result<String, String> {
    let meant = unquote(written);
    if wins(written, meant, warnings) {
        return Ok(written.to_owned());
    }
    check(meant).map(str::to_owned)
}

/// The paths that are meant, separated by commas.
pub fn list(written: &str, warnings: &mut Vec<String>) -> Result<String, String> {
    let inside = unwrap_list(written);
    // One folder can have a comma in its name.
    if wins(written, inside, warnings) {
        return Ok(written.to_owned());
    }
    let is_plain = |item: &str| !item.is_empty() && unquote(item) == item;
    if !inside.split(',').all(is_plain) && is_in_use(inside) {
        return Ok(inside.to_owned());
    }
    let mut paths = Vec::new();
    for (written, item) in written.split(',').zip(inside.split(',')) {
        if wins(written, unquote(item), warnings) {
            paths.push(written);
            continue;
        }
        for path in items(item) {
            paths.push(check(path)?);
        }
    }
    Ok(paths.join(","))
}

fn wins(written: &str, meant: &str, warnings: &mut Vec<String>) -> bool {
    let wins = written != meant && is_in_use(written);
    if wins {
        warnings.push(format!(
            "using {written:?} with its stray characters, because that path holds data. To use {meant:?}, stop the process and \
             move the data there"
        ));
    }
    wins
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
    fn a_path_that_holds_data_wins_with_a_warning() {
        let parent = tempfile::tempdir().unwrap();
        let at = |text: &str| text.replace('@', parent.path().to_str().unwrap());
        for folder in ["@/a/disk1", "@/a\r/disk1", "@/b /lock", "@/c, d/disk1"] {
            file::create_folder(Path::new(&at(folder))).unwrap();
        }
        for (written, meant, warned) in [
            ("@/a\r", "@/a\r", 1),
            ("@/a ", "@/a", 0),
            ("@/b ,@/a\r", "@/b,@/a\r", 1),
            ("@/c, d", "@/c, d", 0),
        ] {
            let mut warnings = Vec::new();
            assert_eq!(list(&at(written), &mut warnings), Ok(at(meant)));
            assert_eq!(warnings.len(), warned, "{written:?}");
        }
        assert_eq!(one(&at("@/a\r"), &mut Vec::new()), Ok(at("@/a\r")));
    }
}
