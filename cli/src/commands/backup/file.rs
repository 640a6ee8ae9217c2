//! The metadata backup file; only this module reads and writes it. The page on stored formats describes it.
//!
//! The file is written atomically, and only its owner can read it, because it holds secrets. A reader takes
//! nothing for granted, and accepts a file only if its last section matches everything before it.

#![allow(
    clippy::disallowed_methods,
    reason = "the one file that reads and writes backups, which are an operator's and no server's"
)]

use crate::failure::Failure;
use ringfort_kms::SecretKey;
use ringfort_wire::environment::Environment;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::{BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const MAGIC: [u8; 8] = *b"RFBACKUP";
const VERSION: u8 = 1;
/// The format in which the body of each section is sealed.
const VERSION_SEALED: u8 = 2;
const HEADER_BYTES: usize = 16;
const HEAD_BYTES: usize = 12;
/// More than any section needs: a layout takes 3 MiB at most, a page of objects some hundred KiB.
const BODY_MAX_BYTES: u32 = 64 << 20;

/// A part of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    /// Of which cluster, and when.
    About(BackupHeader),
    /// The layout, as postcard.
    Layout(Vec<u8>),
    /// A register of the system bucket.
    Register(Register),
    /// The bucket that the objects behind it are of.
    Bucket(BucketHead),
    /// Some of its objects.
    Objects(Vec<Object>),
}

/// Of which cluster, and when it was begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupHeader {
    pub(crate) cluster_id: String,
    pub(crate) release: String,
    pub(crate) begun_ms: u64,
    pub(crate) era: u32,
    pub(crate) layout_version: u64,
}

/// A register's name, the ballot that wrote its value (16 digits of time, a dash, the proposer), and the value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Register {
    pub(crate) name: String,
    pub(crate) ballot: String,
    pub(crate) record: Vec<u8>,
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BucketHead {
    pub(crate) name: String,
    pub(crate) id: String,
}

/// A key, the ballot at which its value is chosen, and the value (KeyState).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Object {
    pub(crate) key: String,
    pub(crate) ballot: String,
    pub(crate) state: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct End {
    sections: u64,
    objects: u64,
    /// BLAKE3 of every byte before this section.
    blake3: [u8; 32],
}

#[cfg(test)]
ringfort_pins::pin!(
    "backup-sections",
    types: [BackupHeader, Register, BucketHead, Vec<Object>, End],
);

const ABOUT: u8 = 1;
const LAYOUT: u8 = 2;
const REGISTER: u8 = 3;
const BUCKET: u8 = 4;
const OBJECTS: u8 = 5;
const END: u8 = 255;

/// Writes a file, section by section.
pub(crate) struct BackupWriter {
    path: PathBuf,
    fresh: PathBuf,
    file: BufWriter<File>,
    hasher: blake3::Hasher,
    key: Option<SecretKey>,
    sections: u64,
    objects: u64,
}

impl BackupWriter {
    /// Begins a file. It is not there before [`Self::finish`].
    pub(crate) fn begin(path: &Path, key: Option<SecretKey>) -> Result<Self, Failure> {
        require_free(path)?;
        // Use a random temporary name: a fixed one could be an operator's file, or belong to another running backup.
        let mut fresh = path.as_os_str().to_owned();
        let suffix = Environment::os().random_below(1 << 32);
        fresh.push(format!(".{suffix:08x}.new"));
        let fresh = PathBuf::from(fresh);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&fresh)
            .map_err(|error| cannot("create", &fresh, &error))?;
        let mut writer = Self {
            path: path.to_owned(),
            fresh,
            file: BufWriter::new(file),
            hasher: blake3::Hasher::new(),
            key,
            sections: 0,
            objects: 0,
        };
        let mut header = [0; HEADER_BYTES];
        header[..MAGIC.len()].copy_from_slice(&MAGIC);
        header[MAGIC.len()] = if writer.key.is_some() {
            VERSION_SEALED
        } else {
            VERSION
        };
        writer.put(&header)?;
        Ok(writer)
    }

    /// Appends a section.
    pub(crate) fn section(&mut self, section: &Section) -> Result<(), Failure> {
        let (kind, body) = match section {
            Section::About(about) => (ABOUT, encode(about)),
            Section::Layout(layout) => (LAYOUT, layout.clone()),
            Section::Register(register) => (REGISTER, encode(register)),
            Section::Bucket(bucket) => (BUCKET, encode(bucket)),
            Section::Objects(objects) => {
                self.objects += objects.len() as u64;
                (OBJECTS, encode(objects))
            }
        };
        self.sections += 1;
        self.put_section(kind, &body)
    }

    /// Ends the file and makes it durable; how many objects it names.
    pub(crate) fn finish(mut self) -> Result<u64, Failure> {
        let end = End {
            sections: self.sections,
            objects: self.objects,
            blake3: *self.hasher.finalize().as_bytes(),
        };
        self.put_section(END, &encode(&end))?;
        let failed = |error: std::io::Error| cannot("write", &self.fresh, &error);
        self.file.flush().map_err(failed)?;
        self.file.get_ref().sync_all().map_err(failed)?;
        require_free(&self.path)?;
        fs::rename(&self.fresh, &self.path).map_err(failed)?;
        let folder = match self.path.parent() {
            Some(folder) if folder != Path::new("") => folder,
            _ => Path::new("."),
        };
        File::open(folder)
            .and_then(|folder| folder.sync_all())
            .map_err(|error| cannot("sync", folder, &error))?;
        Ok(self.objects)
    }

    fn put_section(&mut self, kind: u8, body: &[u8]) -> Result<(), Failure> {
        let seal =
            |key: &SecretKey| key.seal(&context(&self.hasher, kind), body, &Environment::os());
        let sealed = self.key.as_ref().map(seal);
        let body = sealed.as_deref().unwrap_or(body);
        let length = u32::try_from(body.len())
            .ok()
            .filter(|length| *length <= BODY_MAX_BYTES)
            .ok_or_else(|| Failure::failed("a section of the backup is too long"))?;
        let mut head = [0; HEAD_BYTES];
        head[0] = kind;
        head[4..8].copy_from_slice(&length.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&head[..8]), body);
        head[8..].copy_from_slice(&crc.to_le_bytes());
        self.put(&head)?;
        self.put(body)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.hasher.update(bytes);
        let written = self.file.write_all(bytes);
        written.map_err(|error| cannot("write", &self.fresh, &error))
    }
}

impl Drop for BackupWriter {
    /// Removes an unfinished file, which holds secrets.
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.fresh)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            errln!("{}", cannot("remove", &self.fresh, &error).message);
        }
    }
}

fn require_free(path: &Path) -> Result<(), Failure> {
    match path.symlink_metadata() {
        Ok(_) => Err(Failure::usage(format!(
            "{} already exists: choose another name, or move the file away",
            path.display()
        ))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(cannot("create", path, &error)),
    }
}

/// Reads a whole backup file, and passes each section to `each`. The caller may trust the sections only if this returns `Ok`.
pub(crate) fn read(
    path: &Path,
    key: Option<&SecretKey>,
    mut each: impl FnMut(Section) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let file = File::open(path).map_err(|error| cannot("open", path, &error))?;
    read_from(BufReader::new(file), key, &mut each)
        .map_err(|why| Failure::failed(format!("{}: {why}", path.display())))
}

fn read_from(
    mut file: impl Read,
    key: Option<&SecretKey>,
    each: &mut impl FnMut(Section) -> Result<(), Failure>,
) -> Result<(), String> {
    let mut hasher = blake3::Hasher::new();
    let mut header = [0; HEADER_BYTES];
    exactly(&mut file, &mut header)?;
    if header[..MAGIC.len()] != MAGIC {
        return Err("this is not a metadata backup".to_owned());
    }
    check_version(header[MAGIC.len()], key.is_some())?;
    hasher.update(&header);
    let (mut sections, mut objects) = (0, 0);
    loop {
        let mut head = [0; HEAD_BYTES];
        exactly(&mut file, &mut head)?;
        let [kind, _, _, _, a, b, c, d, crc @ ..] = head;
        let length = u32::from_le_bytes([a, b, c, d]);
        if length > BODY_MAX_BYTES {
            return Err(format!(
                "the file is damaged: section {sections} is too long"
            ));
        }
        let mut body = Vec::new();
        let taken = (&mut file).take(u64::from(length)).read_to_end(&mut body);
        taken.map_err(|error| error.to_string())?;
        if body.len() as u64 != u64::from(length) {
            return Err("the file is truncated".to_owned());
        }
        let found = crc32c::crc32c_append(crc32c::crc32c(&head[..8]), &body);
        if found != u32::from_le_bytes(crc) {
            return Err(format!(
                "the file is damaged: the checksum of section {sections} does not match"
            ));
        }
        let (sum, context) = (*hasher.finalize().as_bytes(), context(&hasher, kind));
        hasher.update(&head);
        hasher.update(&body);
        if let Some(key) = key {
            let opened = key.open(&context, &body);
            body = opened
                .ok_or("the backup is sealed with another key, or was altered")?
                .to_vec();
        }
        if kind == END {
            let end: End = decode(&body)?;
            if (end.sections, end.objects, end.blake3) != (sections, objects, sum) {
                return Err("the file is damaged: its end does not match its contents".to_owned());
            }
            return Ok(());
        }
        sections += 1;
        let section = match kind {
            ABOUT => Section::About(decode(&body)?),
            LAYOUT => Section::Layout(body),
            REGISTER => Section::Register(decode(&body)?),
            BUCKET => Section::Bucket(decode(&body)?),
            OBJECTS => {
                let page: Vec<Object> = decode(&body)?;
                objects += page.len() as u64;
                Section::Objects(page)
            }
            other => {
                return Err(format!(
                    "this release does not support kind {other} of section {sections}"
                ));
            }
        };
        each(section).map_err(|failure| failure.message)?;
    }
}

fn check_version(version: u8, has_key: bool) -> Result<(), String> {
    match (version, has_key) {
        (VERSION, false) | (VERSION_SEALED, true) => Ok(()),
        // The operator expects a sealed backup, and an attacker could have swapped it for an unsealed one.
        (VERSION, true) => {
            Err("the backup is not sealed: if you trust it, leave out --key-file".to_owned())
        }
        (VERSION_SEALED, false) => {
            Err("the backup is sealed: give its key with --key-file".to_owned())
        }
        _ => Err(format!(
            "this release does not support format version {version}"
        )),
    }
}

/// Ties a sealed section to its kind and to every byte before it.
fn context(before: &blake3::Hasher, kind: u8) -> Vec<u8> {
    [&before.finalize().as_bytes()[..], &[kind]].concat()
}

fn exactly(file: &mut impl Read, bytes: &mut [u8]) -> Result<(), String> {
    file.read_exact(bytes).map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => "the file is truncated".to_owned(),
        _ => error.to_string(),
    })
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("serialising plain data to a vector does not fail")
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes(bytes).map_err(|error| format!("malformed: {error:?}"))
}

fn cannot(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot {what} {}: {error}", path.display()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn sections() -> Vec<Section> {
        let object = |number: u8| Object {
            key: format!("k{number}"),
            ballot: "b".to_owned(),
            state: vec![number; 300],
        };
        vec![
            Section::About(BackupHeader {
                cluster_id: "c".to_owned(),
                release: "1".to_owned(),
                begun_ms: 7,
                era: 1,
                layout_version: 9,
            }),
            Section::Layout(vec![1, 2, 3]),
            Section::Register(Register {
                name: "bucket/b".to_owned(),
                ballot: "b".to_owned(),
                record: vec![4],
            }),
            Section::Bucket(BucketHead {
                name: "b".to_owned(),
                id: "i".to_owned(),
            }),
            Section::Objects((0..3).map(object).collect()),
        ]
    }

    fn written(path: &Path, key: Option<SecretKey>) -> Vec<u8> {
        let mut writer = BackupWriter::begin(path, key).unwrap();
        for section in sections() {
            writer.section(&section).unwrap();
        }
        assert!(!path.exists());
        assert_eq!(writer.finish().unwrap(), 3);
        fs::read(path).unwrap()
    }

    fn read_back(bytes: &[u8]) -> Result<Vec<Section>, String> {
        read_with(bytes, None)
    }

    fn read_with(bytes: &[u8], key: Option<&SecretKey>) -> Result<Vec<Section>, String> {
        let mut found = Vec::new();
        read_from(bytes, key, &mut |section| {
            found.push(section);
            Ok(())
        })?;
        Ok(found)
    }

    #[test]
    fn a_backup_reads_back_and_is_its_owners_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        let bytes = written(&path, None);
        assert_eq!(read_back(&bytes).unwrap(), sections());
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(BackupWriter::begin(&path, None).is_err());
    }

    #[test]
    fn a_backup_replaces_and_removes_no_other_file() {
        let folder = tempfile::tempdir().unwrap();
        let [path, beside] = ["backup", "backup.new"].map(|name| folder.path().join(name));
        let earlier = written(&beside, None);
        let rival = BackupWriter::begin(&path, None).unwrap();
        let first = written(&path, None);
        assert!(rival.finish().is_err());
        assert_eq!(fs::read(&path).unwrap(), first);
        assert_eq!(fs::read(&beside).unwrap(), earlier);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_sealed_backup_opens_only_whole_and_with_its_key() {
        let (folder, key) = (tempfile::tempdir().unwrap(), SecretKey::new([1; 32]));
        let [one, other] =
            ["one", "other"].map(|name| written(&folder.path().join(name), Some(key.clone())));
        assert_eq!(read_with(&one, Some(&key)).unwrap(), sections());
        assert!(!one.windows(8).any(|window| window == b"bucket/b"));
        assert!(read_back(&one).unwrap_err().contains("--key-file"));
        assert!(read_with(&one, Some(&SecretKey::new([2; 32]))).is_err());
        assert!(read_with(&written(&folder.path().join("plain"), None), Some(&key)).is_err());
        for at in 0..one.len() {
            let spliced = [&one[..at], &other[at..]].concat();
            assert_eq!(
                read_with(&spliced, Some(&key)).is_ok(),
                spliced == one || spliced == other
            );
        }
    }

    #[test]
    fn a_cut_or_bent_file_is_never_taken_for_whole() {
        let folder = tempfile::tempdir().unwrap();
        let bytes = written(&folder.path().join("backup"), None);
        for length in 0..bytes.len() {
            assert!(read_back(&bytes[..length]).is_err(), "cut at {length}");
        }
        for at in 0..bytes.len() {
            // The last checksum also covers the reserved zero bytes in the header and in the heads of sections.
            let mut bent = bytes.clone();
            bent[at] ^= 1;
            assert!(read_back(&bent).is_err(), "byte {at}");
        }
        // The removal of a whole section must be noticed, although no section's own checksum shows it.
        let second = HEADER_BYTES
            + HEAD_BYTES
            + encode(&match sections().remove(0) {
                Section::About(about) => about,
                other => panic!("{other:?}"),
            })
            .len();
        let mut without = bytes.clone();
        without.drain(second..second + HEAD_BYTES + 3);
        assert!(
            read_back(&without)
                .unwrap_err()
                .contains("its end does not match")
        );
    }
}
