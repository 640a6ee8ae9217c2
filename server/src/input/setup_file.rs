//! Reads a set-up file, with the variables, files and sealed secrets that it refers to.

use super::text;
use crate::failure::Failure;
use crate::secrets::{self, Lookup};
use ringfort_admin_api::setup::Remark;
use ringfort_kms::{KeyFile, SecretKey};
use ringfort_setup::Setup;
use ringfort_setup::file::{Doubts, SetupFile, Sources};
use std::path::{Path, PathBuf};

/// How many remarks a message lists.
const REMARKS_SHOWN_MAX: usize = 50;

/// A set-up that has no mistakes of its own, and where it came from.
pub struct LoadedSetup {
    path: PathBuf,
    file: SetupFile,
}

/// The keys that seal and open the secrets of set-up files. The last one seals.
///
/// # Errors
/// The file cannot be read, or holds no key.
pub fn read_keys(path: &Path) -> Result<Vec<SecretKey>, Failure> {
    let file = KeyFile::parse(&text::read("key", path)?)
        .map_err(|why| Failure::usage(format!("{}: {why}", path.display())))?;
    Ok(file.0.into_iter().map(|(_, key)| key).collect())
}

impl LoadedSetup {
    /// Reads and checks a file; `-` is the standard input. The files that it names are relative to its folder.
    ///
    /// # Errors
    /// What is wrong, with the lines.
    pub fn read(path: &Path, key_file: Option<&Path>, lookup: Lookup<'_>) -> Result<Self, Failure> {
        let is_piped = path == Path::new("-");
        let yaml = text::read(
            "set-up",
            if is_piped {
                "/dev/stdin".as_ref()
            } else {
                path
            },
        )?;
        Self::parse(path, &yaml, key_file, lookup)
    }

    /// Checks the text of the file at `path`.
    ///
    /// # Errors
    /// As [`LoadedSetup::read`].
    pub fn parse(
        path: &Path,
        yaml: &str,
        key_file: Option<&Path>,
        lookup: Lookup<'_>,
    ) -> Result<Self, Failure> {
        let sources = Surroundings {
            folder: path.parent().unwrap_or(path),
            keys: key_file.map(read_keys).transpose()?.unwrap_or_default(),
            lookup,
        };
        let file = SetupFile::parse(yaml, &sources).map_err(|error| {
            let mut why = harmless(&error.message);
            // The parser may notice a wrong character only in the next line.
            let mut near = yaml
                .lines()
                .zip(1_usize..)
                .filter(|(_, it)| (*it..=it + 1).contains(&error.line));
            if let Some((cause, line)) =
                near.find_map(|(it, line)| Some((text::pasting_mistake(it)?, line)))
            {
                why += &format!(". See line {line}: {cause}");
            }
            Failure::usage(format!("{}, line {}: {why}", path.display(), error.line))
        })?;
        let path = path.to_owned();
        let loaded = Self { path, file };
        match &ringfort_setup::check(loaded.setup())[..] {
            [] => Ok(loaded),
            mistakes => Err(Failure::usage(loaded.explain(mistakes))),
        }
    }

    /// The set-up.
    pub const fn setup(&self) -> &Setup {
        &self.file.setup
    }

    /// Where the file may not mean what it seems to.
    pub const fn doubts(&self) -> &Doubts {
        &self.file.doubts
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The remarks in the order of the file, each on a line that says where.
    pub fn explain(&self, remarks: &[Remark]) -> String {
        let shown = remarks.iter().take(REMARKS_SHOWN_MAX);
        let mut located = Vec::from_iter(shown.map(|it| (self.file.line_of(it), &it.message)));
        located.sort_by_key(|(line, _)| *line);
        let mut lines = Vec::from_iter(located.into_iter().map(|(line, message)| {
            let message = harmless(message);
            match line {
                Some(line) => format!("{}, line {line}: {message}", self.path.display()),
                None => message,
            }
        }));
        if remarks.len() > REMARKS_SHOWN_MAX {
            lines.push(format!("and {} more", remarks.len() - REMARKS_SHOWN_MAX));
        }
        lines.join("\n")
    }
}

/// A message that a terminal or a log may get. The names in a file can hold any character.
fn harmless(message: &str) -> String {
    message.replace(char::is_control, "\u{fffd}")
}

struct Surroundings<'a> {
    folder: &'a Path,
    keys: Vec<SecretKey>,
    lookup: Lookup<'a>,
}

impl Sources for Surroundings<'_> {
    fn variable(&self, name: &str) -> Result<String, String> {
        // The process's environment cannot be asked for other names.
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err("give the name of a variable".to_owned());
        }
        let value = secrets::variable(self.lookup, name).map_err(|it| it.message)?;
        value.ok_or_else(|| format!("the variable {name} is not set"))
    }

    fn file(&self, path: &str) -> Result<String, String> {
        let path = self.folder.join(path);
        let contents = text::read("named", &path).map_err(|it| it.message)?;
        match text::trim(&contents) {
            "" => Err(format!("the file {} is empty", path.display())),
            trimmed => {
                // A set-up file is applied at every start. Dropping the quotes would change secrets that are in use.
                if text::unquote(trimmed) != trimmed {
                    tracing::warn!(
                        "the quotes in {} are part of the value: remove them if they do not belong to it",
                        path.display()
                    );
                }
                Ok(trimmed.to_owned())
            }
        }
    }

    fn keys(&self) -> &[SecretKey] {
        &self.keys
    }
}
