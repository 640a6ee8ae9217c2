//! Ranges in folder names, as MinIO writes them: `/disk{1...4}`, `/disk{01...16}`.

use super::paths::is_in_use;
use std::path::{Path, PathBuf};

const FOLDERS_MAX: usize = 1_024;

/// The folders that a name stands for. One that holds data under its literal name stands for itself, as does an invalid range.
pub(crate) fn expand(folder: &Path) -> Vec<PathBuf> {
    let names = pattern(folder).and_then(names);
    names.map_or_else(
        || vec![folder.to_owned()],
        |names| names.into_iter().map(PathBuf::from).collect(),
    )
}

/// Refuses a folder that [`expand`] has left a range in. It would become one disk, with one replica.
pub(crate) fn check(folder: &Path) -> Result<(), String> {
    match pattern(folder) {
        None => Ok(()),
        Some(text) => Err(format!(
            "{text}: write a range with three dots, such as {{1...4}}, for at most {FOLDERS_MAX} folders"
        )),
    }
}

fn pattern(folder: &Path) -> Option<&str> {
    folder
        .to_str()
        .filter(|text| split(text).is_some() && !is_in_use(text))
}

/// The text before, in and after the first braces, if they look like a range.
fn split(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('{')?;
    let (range, after) = rest.split_once('}')?;
    (range.contains("..") || range.contains('…')).then_some((before, range, after))
}

fn names(text: &str) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    let mut rest = text;
    while let Some((before, range, after)) = split(rest) {
        let (first, last) = range.split_once("...")?;
        let width = if first.len() > 1 && first.starts_with('0') {
            last.len()
        } else {
            0
        };
        let numbers = first.parse::<u16>().ok()?..=last.parse().ok()?;
        if !(1..=FOLDERS_MAX).contains(&(names.len() * numbers.clone().count())) {
            return None;
        }
        names = names
            .iter()
            .flat_map(|name| {
                numbers
                    .clone()
                    .map(move |number| format!("{name}{before}{number:0width$}"))
            })
            .collect();
        rest = after;
    }
    Some(names.into_iter().map(|name| name + rest).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_multiply_and_keep_their_width() {
        assert_eq!(names("d{9...10}").unwrap(), ["d9", "d10"]);
        assert_eq!(
            names("{0...1}/{09...10}/x").unwrap(),
            ["0/09/x", "0/10/x", "1/09/x", "1/10/x"]
        );
        for wrong in [
            "d{1..4}",
            "d{1…4}",
            "d{4...1}",
            "d{1...}",
            "d{1...99}{1...99}",
            "d{1...99999999999}",
        ] {
            assert!(check(&expand(wrong.as_ref())[0]).is_err(), "{wrong}");
        }
        check("d{x}".as_ref()).unwrap();
    }

    #[test]
    fn a_store_with_the_literal_name_is_not_expanded() {
        let parent = tempfile::tempdir().unwrap();
        let literal = parent.path().join("d{1...4}");
        std::fs::create_dir(&literal).unwrap();
        assert_eq!(expand(&literal).len(), 4);
        std::fs::create_dir(literal.join("disk")).unwrap();
        check(&literal).unwrap();
        assert_eq!(expand(&literal), [literal]);
    }
}
