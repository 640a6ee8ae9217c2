//! Walks a bucket in the order of its keys, and lists each folder once.
//!
//! That is not the order of the folders: `a-b` comes after `a`, but before `a/b`. So a sorted set holds the steps that are still to
//! come, and a folder is listed only when its turn has come. Memory grows with the widest folders, not with the bucket.

use crate::error::{at, damaged};
use crate::history::FINAL_SLASH;
use crate::{DirEntry, History, Volume};
use std::collections::BTreeSet;
use std::io::{Error, ErrorKind};

/// Yields keys in strictly ascending order, and goes on after an error.
///
/// A stray file appears as a key with an error. So does a folder that some drive cannot list, with a final slash.
#[derive(Debug)]
pub struct Walk {
    volume: Volume,
    bucket: String,
    prefix: String,
    /// The marker, and then the last key that was yielded.
    after: Option<String>,
    steps: BTreeSet<(String, Step)>,
}

/// Of several steps with the same key, only the first that finds something is yielded.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    ListFolder,
    ReadKey,
    ReportStray,
}

impl Volume {
    /// The keys that begin with `prefix` and follow `after`. Keep the walk between pages: a new one lists the folders again.
    pub fn walk(&self, bucket: &str, prefix: &str, after: Option<&str>) -> Walk {
        Walk {
            volume: self.clone(),
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            after: after.map(str::to_owned),
            steps: BTreeSet::from([(String::new(), Step::ListFolder)]),
        }
    }

    /// The rest of a bucket's walk that has reached `after`. That walk has reported the unreadable folders around this key already.
    pub fn resume(
        &self,
        bucket: &str,
        after: Option<&str>,
    ) -> impl Iterator<Item = History> + use<> {
        self.walk(bucket, "", after)
            .filter(|it| !it.key.ends_with('\0'))
    }
}

impl Iterator for Walk {
    type Item = History;

    fn next(&mut self) -> Option<History> {
        loop {
            let (key, step) = self.steps.pop_first()?;
            if step == Step::ReadKey && !key.ends_with('/') {
                self.steps.insert((format!("{key}/"), Step::ListFolder));
            }
            let found = match step {
                Step::ListFolder => self.list(key),
                _ if Some(&key) <= self.after.as_ref() || !key.starts_with(&self.prefix) => None,
                Step::ReadKey => Some(self.volume.history(&self.bucket, &key)).filter(|it| {
                    it.leftovers > 0 || !it.versions.as_ref().is_ok_and(Vec::is_empty)
                }),
                Step::ReportStray => Some(failed(key, damaged(STRAY))),
            };
            if let Some(history) = found {
                self.after = Some(history.key.clone());
                return Some(history);
            }
        }
    }
}

/// A file manager writes these when somebody looks at a folder. An object of such a name is a folder, and is read as usual.
const FILE_MANAGER_FILES: [&str; 4] = [".DS_Store", "._.DS_Store", "Thumbs.db", "desktop.ini"];
const STRAY: &str = "it is a plain file, or in a format that MinIO no longer writes";

impl Walk {
    /// Adds the steps for a folder's entries. Returns a failure to report.
    fn list(&mut self, folder: String) -> Option<History> {
        let marker = self.after.clone().filter(|after| *after >= folder);
        let is_passed = marker.as_ref().is_some_and(|it| !it.starts_with(&folder));
        if is_passed || !(folder.starts_with(&self.prefix) || self.prefix.starts_with(&folder)) {
            return None;
        }
        let path = format!("{}/{folder}", self.bucket);
        let mut failure = None;
        for drive in self.volume.drives.clone().values() {
            match drive.list(path.trim_end_matches('/')) {
                Ok(entries) => entries.iter().for_each(|entry| self.add(&folder, entry)),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => failure = Some(at(format!("{drive:?}/{path}"), error)),
            }
        }
        // If the marker lies within the folder, the failure takes the very next key, which no file can have.
        let key = marker.map_or(folder, |it| format!("{}\0", it.trim_end_matches('\0')));
        Some(failed(key, failure?)).filter(|it| Some(&it.key) > self.after.as_ref())
    }

    fn add(&mut self, folder: &str, entry: &DirEntry) {
        let key = [folder, &entry.name].concat();
        // Nothing at or below this name follows the marker.
        let is_passed = |after: &String| key < *after && !after.starts_with(&key);
        if self.after.as_ref().is_some_and(is_passed) {
            return;
        }
        if !entry.is_folder {
            let is_minios = !folder.is_empty() && belongs_to_a_key(&entry.name);
            if !is_minios && !FILE_MANAGER_FILES.contains(&entry.name.as_str()) {
                self.steps.insert((key, Step::ReportStray));
            }
        } else if let Some(stem) = key.strip_suffix(FINAL_SLASH) {
            self.steps.insert((format!("{stem}/"), Step::ReadKey));
            self.steps.insert((format!("{key}/"), Step::ListFolder));
        } else {
            self.steps.insert((key, Step::ReadKey));
        }
    }
}

fn belongs_to_a_key(file: &str) -> bool {
    let part = file.trim_end_matches(".meta").strip_prefix("part.");
    matches!(file, "xl.meta" | "xl.meta.bkp") || part.is_some_and(|it| it.parse::<u32>().is_ok())
}

fn failed(key: String, error: Error) -> History {
    History {
        key,
        versions: Err(error),
        leftovers: 0,
    }
}
