//! Secrets from outside: a variable, a file that a variable names, or a flag; an empty value prevents the start.
//!
//! Left out: flags for the secret key, which every user of the machine could read in the list of processes.

use crate::failure::Failure;
use crate::input::{paths, text};
use std::path::Path;

/// The environment, handed in so that tests need not change the process's own.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The process's environment.
pub fn environment(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Keys as given from outside.
#[derive(Clone, PartialEq, Eq)]
pub struct GivenKeys {
    /// The public half.
    pub access_key: String,
    /// The secret half.
    pub secret_key: String,
}

/// The root key as the environment gives it, if it does. The variables of AWS's tools never count: they hold a key for another service.
pub fn root_keys(lookup: Lookup<'_>) -> Result<Option<GivenKeys>, Failure> {
    let (access, secret) = ("RINGFORT_ACCESS_KEY", "RINGFORT_SECRET_KEY");
    match (variable(lookup, access)?, variable(lookup, secret)?) {
        (Some(access_key), Some(secret_key)) => {
            check_access_key(access, &access_key)?;
            check_secret_key(secret, &secret_key)?;
            Ok(Some(GivenKeys {
                access_key,
                secret_key,
            }))
        }
        (None, None) => Ok(None),
        (Some(_), None) => Err(Failure::usage(format!(
            "{access} is set, but {secret} is not: set both, or neither"
        ))),
        (None, Some(_)) => Err(Failure::usage(format!(
            "{secret} is set, but {access} is not: set both, or neither"
        ))),
    }
}

/// A variable, or the content of the file that `<name>_FILE` names.
pub fn variable(lookup: Lookup<'_>, name: &str) -> Result<Option<String>, Failure> {
    let from_file = format!("{name}_FILE");
    let is_filled = |value: &String| !text::unquote(value).is_empty();
    let path = lookup(&from_file).filter(is_filled);
    let value = match (
        lookup(name).filter(|value| path.is_none() || is_filled(value)),
        path,
    ) {
        (Some(_), Some(_)) => {
            return Err(Failure::usage(format!(
                "both {name} and {from_file} are set: set one of them"
            )));
        }
        (Some(value), None) => value,
        (None, Some(path)) => {
            let path = paths::one(&path);
            let path = path.map_err(|why| Failure::usage(format!("{from_file}: {why}")))?;
            return read_secret(Path::new(path)).map(Some);
        }
        (None, None) => return Ok(None),
    };
    let value = text::unquote(&value);
    if value.is_empty() {
        return Err(Failure::usage(format!(
            "{name} is set but empty: give it a value, or unset it"
        )));
    }
    warn_of_comment(name, value);
    Ok(Some(value.to_owned()))
}

/// A secret from a file, whether a flag or a variable names it. Quotes around it are dropped.
pub fn read_secret(path: &Path) -> Result<String, Failure> {
    Ok(read_spellings(path)?.swap_remove(0))
}

/// As [`read_secret`], but without warnings: for a file that is read for each use.
pub(crate) fn read_secret_quietly(path: &Path) -> Result<String, Failure> {
    Ok(text::unquote(&read_line(path)?).to_owned())
}

/// The secret in a file and then, if it is in quotes, the spelling with them, which an old store may have taken.
pub(crate) fn read_spellings(path: &Path) -> Result<Vec<String>, Failure> {
    let line = read_line(path)?;
    let secret = text::unquote(&line).to_owned();
    let origin = path.display().to_string();
    if secret.is_empty() {
        return Err(is_empty(path));
    }
    warn_of_comment(&origin, &secret);
    if secret == line {
        return Ok(vec![secret]);
    }
    tracing::warn!(
        "ignoring the quotes around the secret in {origin}: if they belong to it, put quotes of the other kind around them"
    );
    Ok(vec![secret, line])
}

/// A secret may contain any character, so this cannot be refused.
pub(crate) fn warn_of_comment(origin: &str, secret: &str) {
    if let Some(warning) = text::comment_warning(origin, secret) {
        tracing::warn!("{warning}");
    }
}

/// The only line of a secret's file, without white space around it, for a caller that has its own rule for quotes.
pub fn read_line(path: &Path) -> Result<String, Failure> {
    let text = text::read("secret", path)?;
    let text = text::trim(&text);
    if text.contains('\n') {
        return Err(Failure::usage(format!(
            "the secret file {} has several lines: keep only the secret, on one line",
            path.display()
        )));
    }
    if text.is_empty() {
        return Err(is_empty(path));
    }
    Ok(text.to_owned())
}

fn is_empty(path: &Path) -> Failure {
    Failure::usage(format!(
        "the secret file {} is empty: put the secret into it",
        path.display()
    ))
}

fn check_access_key(name: &str, key: &str) -> Result<(), Failure> {
    ringfort_catalog::check_key_id(key).map_err(|why| Failure::usage(format!("{name}: {why}")))
}

fn check_secret_key(name: &str, key: &str) -> Result<(), Failure> {
    if (8..=128).contains(&key.len()) && key.bytes().all(|c| c.is_ascii_graphic()) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{name}: a secret key must have 8 to 128 printable ASCII characters without spaces"
    )))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_control::file;
    use std::collections::BTreeMap;

    fn keys(set: &[(&str, &str)]) -> Result<Option<GivenKeys>, Failure> {
        let set: BTreeMap<String, String> = set
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        root_keys(&|name| set.get(name).cloned())
    }

    fn why(set: &[(&str, &str)]) -> String {
        match keys(set) {
            Err(failure) => failure.message,
            Ok(_) => panic!("{set:?} was taken"),
        }
    }

    #[test]
    fn the_variables_of_aws_give_no_key() {
        let aws = [
            ("AWS_ACCESS_KEY_ID", "AKIDAWS"),
            ("AWS_SECRET_ACCESS_KEY", "secretaws"),
        ];
        let ours = [
            ("RINGFORT_ACCESS_KEY", "'AKIDOURS'\r"),
            ("RINGFORT_SECRET_KEY", "secretours"),
        ];
        assert!(keys(&aws).unwrap().is_none());
        assert_eq!(
            keys(&[aws, ours].concat()).unwrap().unwrap().access_key,
            "AKIDOURS"
        );
        assert!(keys(&[]).unwrap().is_none());
    }

    #[test]
    fn an_empty_half_or_odd_secret_is_a_refusal_that_names_it() {
        assert!(
            why(&[("RINGFORT_SECRET_KEY", "")]).contains("RINGFORT_SECRET_KEY is set but empty")
        );
        assert!(why(&[("RINGFORT_ACCESS_KEY", "abcd")]).contains("RINGFORT_SECRET_KEY is not"));
        assert!(why(&[("RINGFORT_SECRET_KEY", "abcd")]).contains("RINGFORT_ACCESS_KEY is not"));
        let with = |access, secret| {
            why(&[
                ("RINGFORT_ACCESS_KEY", access),
                ("RINGFORT_SECRET_KEY", secret),
            ])
        };
        assert!(with("a/b", "longenough").contains("access key"));
        assert!(with("abc", "short").contains("secret key"));
        assert!(with("abc", "with a space").contains("secret key"));
        let both = [
            ("RINGFORT_ACCESS_KEY", "abc"),
            ("RINGFORT_ACCESS_KEY_FILE", "/x"),
        ];
        assert!(why(&both).contains("both"));
        assert!(why(&[("RINGFORT_ACCESS_KEY_FILE", "/nowhere/x")]).contains("does not exist"));
    }

    #[test]
    fn a_secret_is_the_same_from_a_flag_and_from_a_variable() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        for (written, meant) in [
            ("plain\n", Some("plain")),
            ("\"as jq prints it\"\n", Some("as jq prints it")),
            ("'\"kept\"'", Some("\"kept\"")),
            ("\"half", Some("\"half")),
            ("a # b", Some("a # b")),
            ("\"\"", None),
        ] {
            file::write_durably(&path, written.as_bytes(), file::Secrecy::Secret).unwrap();
            let last = read_spellings(&path).ok().and_then(|mut all| all.pop());
            assert_eq!(last.as_deref(), meant.and(Some(written.trim())));
            assert_eq!(read_secret(&path).ok().as_deref(), meant);
            for (name, value) in [("S", written), ("S_FILE", path.to_str().unwrap())] {
                let lookup = |asked: &str| (asked == name).then(|| value.to_owned());
                assert_eq!(variable(&lookup, "S").ok().flatten().as_deref(), meant);
            }
        }
    }

    #[test]
    fn a_secret_file_is_read_without_its_line_end_and_must_not_be_empty() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        file::write_durably(&path, b"\xef\xbb\xbfhidden123\r\n", file::Secrecy::Secret).unwrap();
        assert_eq!(read_secret(&path).unwrap(), "hidden123");
        file::write_durably(&path, b" \n", file::Secrecy::Secret).unwrap();
        assert!(read_secret(&path).unwrap_err().message.contains("is empty"));
    }
}
