//! The `MINIO_` variables. Whoever uses one takes it, and the rest get a warning.

use crate::failure::Failure;
use crate::input::text::{self, boolean};
use crate::secrets::{self, GivenKeys};
use ringfort_catalog::{check_key_id, check_key_secret};
use ringfort_minio::settings::{Class, classify};
use std::collections::BTreeMap;
use std::path::Path;

const PREFIX: &str = "MINIO_";
/// The variables of encryption and its keys: skipping one could leave data unprotected.
const KMS_PREFIX: &str = "MINIO_KMS";
const KMS_KEY: &str = "MINIO_KMS_SECRET_KEY";
const COMMENT_MARKS: [&str; 3] = ["#", ";", "//"];
/// MinIO looks for relative `_FILE` paths where Docker mounts secrets.
const DOCKER_SECRETS: &str = "/run/secrets";
const ROOT_KEYS: [(&str, &str); 2] = [
    ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"),
    ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"),
];

/// The variables that have a value, and that nobody has taken yet.
#[derive(Clone, Default, derive_more::From)]
pub(crate) struct MinioVariables(BTreeMap<String, String>);

impl MinioVariables {
    pub(crate) fn of_process() -> Self {
        let mut variables = Self(BTreeMap::new());
        for (name, value) in std::env::vars_os() {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            variables.set(&name, &value);
            // As in MinIO, only its own env file loses the quotes around a password. Clients get them from the same variable.
            if (ROOT_KEYS.iter().any(|(_, password)| *password == name)
                || name.ends_with("_BIND_PASSWORD"))
                && let Some(password) = variables.0.get_mut(&*name)
            {
                text::trim(&value).clone_into(password);
            }
        }
        variables
    }

    fn set(&mut self, name: &str, value: &str) {
        let name = text::trim(name);
        let value = text::unquote(value);
        if name.starts_with(PREFIX) && !value.is_empty() {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Adds the lines of `MINIO_CONFIG_ENV_FILE`. As in MinIO, they win.
    pub(crate) fn read_env_file(&mut self) -> Result<(), Failure> {
        if self.is_image_default("MINIO_CONFIG_ENV_FILE", "config.env") {
            return Ok(());
        }
        let Some(path) = self.take("MINIO_CONFIG_ENV_FILE") else {
            return Ok(());
        };
        let lines = text::read("environment", Path::new(&path))?;
        self.add_lines(&lines)
            .map_err(|why| Failure::usage(format!("MINIO_CONFIG_ENV_FILE {path}: {why}")))
    }

    /// As in MinIO, only a whole line can be a comment. No message quotes a line, which may hold a secret.
    fn add_lines(&mut self, lines: &str) -> Result<(), String> {
        for (line, number) in lines.lines().zip(1_usize..) {
            let line = text::trim(line);
            if line.is_empty() || COMMENT_MARKS.iter().any(|mark| line.starts_with(*mark)) {
                continue;
            }
            let line = text::trim(line.strip_prefix("export").unwrap_or(line));
            let is_name = |name: &str| {
                let mut bytes = text::trim(name).bytes();
                bytes.all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
            };
            match line.split_once('=').filter(|(name, _)| is_name(name)) {
                Some((name, _)) if name.starts_with("RINGFORT_") => tracing::warn!(
                    "ignoring {name} in MINIO_CONFIG_ENV_FILE, which sets only MinIO's variables: put it into the environment"
                ),
                Some((name, value)) => self.set(name, value),
                None if line.contains(KMS_PREFIX) => {
                    return Err(format!(
                        "line {number}: write NAME=VALUE, or begin the line with #"
                    ));
                }
                None => tracing::warn!(
                    "ignoring line {number} of MINIO_CONFIG_ENV_FILE, which is not NAME=VALUE"
                ),
            }
        }
        Ok(())
    }

    /// Whether some name begins with this.
    pub(crate) fn has(&self, beginning: &str) -> bool {
        self.0.keys().any(|name| name.starts_with(beginning))
    }

    /// The rest of each name that begins with this.
    pub(crate) fn suffixes(&self, beginning: &str) -> Vec<String> {
        let rests = self.0.keys().filter_map(|it| it.strip_prefix(beginning));
        rests.map(str::to_owned).collect()
    }

    /// The value of a variable, which stays unused.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// A switch. MinIO takes an unknown value for off, without a word: that is right only for "off" with a comment.
    pub(crate) fn take_switch(&mut self, name: &str) -> Result<bool, Failure> {
        match self.take(name).as_deref().map(boolean) {
            Some("true") => Ok(true),
            None => Ok(false),
            Some(other) if matches!(boolean(before_comment(other)), "false" | "") => Ok(false),
            Some(other) => Err(Failure::usage(format!(
                "{name} is `{other}`: write on or off, and put a comment on a line of its own"
            ))),
        }
    }

    /// The variables in these lines of an env file.
    #[cfg(test)]
    pub(crate) fn of_lines(lines: &str) -> Result<Self, String> {
        let mut variables = Self(BTreeMap::new());
        variables.add_lines(lines).map(|()| variables)
    }

    /// The items of a list.
    pub(crate) fn take_list(&mut self, name: &str) -> Vec<String> {
        let list = self.take(name).unwrap_or_default();
        let items = list.split(|c: char| c.is_whitespace() || ",;".contains(c));
        items
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// The key of MinIO's root user.
    pub(crate) fn take_root_key(&mut self) -> Result<Option<GivenKeys>, Failure> {
        for (user, password) in ROOT_KEYS {
            match (self.take_secret(user)?, self.take_secret(password)?) {
                (None, None) => {}
                (Some(access_key), Some(secret_key)) => {
                    check_key_id(&access_key)
                        .map_err(|why| Failure::usage(format!("{user}: {why}")))?;
                    check_key_secret(&secret_key)
                        .map_err(|why| Failure::usage(format!("{password}: {why}")))?;
                    secrets::warn_of_comment(password, &secret_key);
                    return Ok(Some(GivenKeys {
                        access_key,
                        secret_key,
                    }));
                }
                _ => {
                    return Err(Failure::usage(format!(
                        "set both {user} and {password}, or neither"
                    )));
                }
            }
        }
        Ok(None)
    }

    /// MinIO's one encryption key, as `NAME:KEY`.
    pub(crate) fn take_kms_key(&mut self) -> Result<Option<String>, Failure> {
        if self.is_image_default("MINIO_KMS_SECRET_KEY_FILE", "kms_master_key") {
            return Ok(self.take(KMS_KEY));
        }
        self.take_secret(KMS_KEY)
    }

    /// MinIO's image names files that need not exist. A container that is recreated with another image may keep those variables.
    fn is_image_default(&self, name: &str, file: &str) -> bool {
        let is_missing =
            |folder: &str| matches!(Path::new(folder).join(file).try_exists(), Ok(false));
        self.0.get(name).is_some_and(|it| it == file)
            && is_missing(".")
            && is_missing(DOCKER_SECRETS)
    }

    /// The changes to the environment that give MinIO's keys to a process that may not be able to read their files.
    pub(crate) fn key_without_files(&self) -> Vec<(String, Option<String>)> {
        let mut changes = Vec::new();
        let of_root = ROOT_KEYS.into_iter().flat_map(<[&str; 2]>::from);
        for name in of_root.chain([KMS_KEY]) {
            let from_file = format!("{name}_FILE");
            // If the file cannot be read, that process says so.
            if self.0.contains_key(&from_file)
                && let Ok(secret @ Some(_)) = self.clone().take_secret(name)
            {
                changes.extend([(name.to_owned(), secret), (from_file, None)]);
            }
        }
        changes
    }

    /// As in MinIO, the file of `NAME_FILE` wins if it exists.
    fn take_secret(&mut self, name: &str) -> Result<Option<String>, Failure> {
        let from_file = format!("{name}_FILE");
        let Some(written) = self.0.get(&from_file) else {
            return Ok(self.take(name));
        };
        let mounted = Path::new(DOCKER_SECRETS).join(written);
        let path = if mounted.exists() {
            mounted
        } else {
            written.into()
        };
        if !path.exists() && self.0.contains_key(name) {
            return Ok(self.take(name));
        }
        self.take(&from_file);
        let secret = secrets::read_line(&path)?;
        if text::unquote(&secret) != secret {
            tracing::warn!(
                "as in MinIO, the quotes in the file of {from_file} are part of the value: clients must include them"
            );
        }
        Ok(Some(secret))
    }

    /// The variables that are left, each with its class, and what its loss means or what to use instead.
    pub(crate) fn classified(&self) -> impl Iterator<Item = (&str, Class, &'static str)> {
        self.0.iter().map(|(name, value)| {
            let (class, text) = match boolean(value) {
                "true" => classify(name, "on"),
                "false" => classify(name, "off"),
                other => classify(name, other),
            };
            (name.as_str(), class, text)
        })
    }

    /// Names the variables that are left, but never their values.
    pub(crate) fn warn_of_unused(&self) {
        for (name, _, text) in self.classified() {
            let colon = if text.is_empty() { "" } else { ": " };
            tracing::warn!("ignoring {name}, which has no effect here{colon}{text}");
        }
    }
}

fn before_comment(value: &str) -> &str {
    let starts = COMMENT_MARKS.iter().filter_map(|mark| value.find(*mark));
    text::unquote(starts.min().map_or(value, |at| &value[..at]))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_control::file;

    fn of_file(lines: &str) -> Result<MinioVariables, String> {
        MinioVariables::of_lines(lines)
    }

    #[test]
    fn a_switch_is_understood_or_refused() {
        for (lines, expected) in [
            ("MINIO_A=on", Some(true)),
            ("# MINIO_A=off\n\nexport\tMINIO_A = \"Enabled\"", Some(true)),
            ("set -a\nMINIO_A=off", Some(false)),
            ("", Some(false)),
            ("MINIO_A=on # all buckets", None),
            ("MINIO_A=\"on", None),
            ("MINIO_A=onn", None),
            ("MINIO_A=off # later", Some(false)),
            ("MINIO_A=\"off\" ; later", Some(false)),
            ("MINIO_A= // later", Some(false)),
        ] {
            let variables = of_file(lines).ok();
            let found = variables.and_then(|mut it| it.take_switch("MINIO_A").ok());
            assert_eq!(found, expected, "{lines}");
        }
    }

    #[test]
    fn a_malformed_line_is_refused_only_if_it_is_about_encryption() {
        for (line, is_refused) in [
            (";MINIO_KMS_AUTO_ENCRYPTION=on", false),
            ("// MINIO_KMS_AUTO_ENCRYPTION=on", false),
            ("declare -x MINIO_BROWSER=\"off\"", false),
            ("export MINIO_ROOT_USER", false),
            ("MINIO_KMS_AUTO_ENCRYPTION: on", true),
            ("- MINIO_KMS_SECRET_KEY=name:key", true),
        ] {
            let has_any = of_file(line).ok().map(|it| it.has(PREFIX));
            assert_eq!(has_any, (!is_refused).then_some(false), "{line}");
        }
    }

    #[test]
    fn a_password_keeps_what_minio_keeps() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("password");
        file::write_durably(&path, b"\"in a file\"\n", file::Secrecy::Secret).unwrap();
        for (line, expected) in [
            ("='long enough'".to_owned(), "long enough"),
            ("=long # enough".to_owned(), "long # enough"),
            (format!("_FILE={}", path.display()), "\"in a file\""),
        ] {
            let lines = format!("MINIO_ROOT_USER=admin\nMINIO_ROOT_PASSWORD{line}");
            let keys = of_file(&lines).unwrap().take_root_key().unwrap();
            assert_eq!(keys.unwrap().secret_key, expected);
        }
    }
}
