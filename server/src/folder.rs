//! What the data folder of a process holds besides its disks: its identity, its settings, its first keys.
//!
//! ```text
//! lock                held while a process uses the folder
//! identity.json       the process's id
//! settings.json       the settings of the first start
//! protections.json    the settings that a start keeps if it leaves them out, such as TLS
//! membership.json     cluster and seeds; exists once the process is a member
//! layout              the newest layout known
//! control             what a node has promised and accepted for the next layouts
//! tls/                the certificate of --tls-self-signed, and ca.crt for clients
//! admin-endpoint.json where the last start served the admin API
//! admin-token         0600, on the process that made the cluster, unless it had --no-secret-files
//! admin-token.history 0600: the hashes of the admin tokens that starts have seen
//! root-key.json       0600, likewise: the first access key, kept before it is proposed
//! root-key.made       exists once the first access key is in the catalog, so a deleted key stays deleted
//! root-key.former     0600: the hashes of its rotated secrets, which the environment cannot bring back
//! drop-leading-slash  exists until that choice of `cluster init` is in the catalog
//! ```

pub mod admin_endpoint;
pub mod admin_token;
pub(crate) mod copies;
mod exposed;
pub(crate) mod first_key;
pub(crate) mod first_secret;
pub mod leading_slash;
pub(crate) mod probe;

use crate::failure::Failure;
use crate::secrets::GivenKeys;
use ringfort_admin_api::figures::quoted;
use ringfort_control::file::{self, FileError, FolderLock, Secrecy};
use ringfort_os::owner::chown_advice;
use ringfort_wire::environment::Environment;
use rustix::fs::Access;
use rustix::io::Errno;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Makes the folder if need be, takes it for this process, and repairs its files from their copies.
pub fn open(path: &Path) -> Result<FolderLock, Failure> {
    let refusal = |error| with_remedy(path, error);
    file::create_folder(path).map_err(refusal)?;
    let lock = file::lock_folder(path).map_err(refusal)?;
    exposed::warn(path);
    lock.inspect(|_| copies::mend(path)).ok_or_else(|| {
        Failure::usage(format!(
            "{} is in use by another process: stop it, or choose another --data folder",
            path.display()
        ))
    })
}

/// Says what to `chown`, if that is why a file of the folder cannot be used.
pub(crate) fn with_remedy(folder: &Path, error: FileError) -> Failure {
    match &error {
        FileError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            Failure::failed(format!("{error}. {}", chown_advice(folder)))
        }
        _ => Failure::start(error),
    }
}

/// Refuses a folder that this user can neither write to nor create. Other faults are left to the store, which may do without it.
pub(crate) fn check_permitted(folder: &Path) -> Result<(), Failure> {
    let is_denied = |folder: &Path| {
        let wanted = Access::WRITE_OK | Access::EXEC_OK;
        let mut answers = folder.ancestors().map(|it| rustix::fs::access(it, wanted));
        answers.find(|it| *it != Err(Errno::NOENT)) == Some(Err(Errno::ACCESS))
    };
    match probe::one(folder, is_denied) {
        Some(true) => Err(Failure::failed(format!(
            "cannot write to {}: Permission denied. {}",
            folder.display(),
            chown_advice(folder)
        ))),
        _ => Ok(()),
    }
}

/// Adds what to `chown` to a failed start, if root has left a file in `folder` that this user cannot read. `sudo cp` does that.
pub(crate) fn explain_files_of_root(folder: &Path, mut failure: Failure) -> Failure {
    let explain = |folder: &Path| Some((unreadable_file_of_root(folder, 2)?, chown_advice(folder)));
    if let Some((path, advice)) = probe::one(folder, explain).flatten()
        && !failure.message.contains(&advice)
    {
        failure.message = format!("{failure}\n{} belongs to root. {advice}", path.display());
    }
    failure
}

/// Searches `folder`, and `depth` levels of subfolders.
fn unreadable_file_of_root(folder: &Path, depth: u8) -> Option<PathBuf> {
    let names = file::names_in(folder).ok()??;
    let mut names = names.iter().filter(|name| *name != "lost+found");
    names.find_map(|name| {
        let path = folder.join(name);
        let found = path.symlink_metadata().ok()?;
        if found.uid() == 0 && rustix::fs::access(&path, Access::READ_OK) == Err(Errno::ACCESS) {
            return Some(path);
        }
        let below = depth.checked_sub(1).filter(|_| found.is_dir())?;
        unreadable_file_of_root(&path, below)
    })
}

/// Whether a folder holds a process's own files, a copy of them, or a disk.
pub(crate) fn has_store(folder: &Path) -> bool {
    let files = [
        "server.json",
        "store/server.json",
        "membership.json",
        "anchor",
        "disk1/anchor",
    ];
    // MinIO's buckets may have such names, but they are folders.
    files.iter().any(|it| folder.join(it).is_file())
}

/// Whether this is a folder with nothing in it but placeholders, such as `.gitkeep`.
pub(crate) fn is_empty(folder: &Path) -> bool {
    has_only(folder, is_placeholder)
}

/// Like [`is_empty`], but it may also have what `mkfs` and the `mkdir` of a bucket leave.
pub(crate) fn holds_no_data(folder: &Path) -> bool {
    has_only(folder, |entry| is_placeholder(entry) || is_empty(entry))
}

/// Says that a new store does not serve the files that its folder already has.
pub(crate) fn warn_of_other_files(folder: &Path) {
    // Creating the store reports a folder that cannot be read.
    let names = file::names_in(folder).ok().flatten().unwrap_or_default();
    let names = names
        .iter()
        .filter(|it| *it != "lock" && *it != "lost+found");
    if let Some(other) = names
        .map(|it| folder.join(it))
        .find(|it| !is_placeholder(it) && !is_empty(it))
    {
        tracing::warn!(
            "the new store is empty: it does not serve the other files in its folder, such as {}. Upload plain files with `rclone \
             copy`, or copy from a running store with `ringfort import`",
            other.display()
        );
    }
}

fn has_only(folder: &Path, is_allowed: fn(&Path) -> bool) -> bool {
    folder.symlink_metadata().is_ok_and(|it| it.is_dir())
        && matches!(file::names_in(folder), Ok(Some(names)) if names.iter().all(|it| is_allowed(&folder.join(it))))
}

fn is_placeholder(entry: &Path) -> bool {
    let name = entry.file_name().unwrap_or_default().as_encoded_bytes();
    let found = entry.symlink_metadata();
    name.starts_with(b".")
        && found.is_ok_and(|it| it.is_file() && (it.len() == 0 || name == b".gitignore"))
}

/// The length of a JSON file's last line, without its line break.
const CHECKSUM_LEN: usize = 32;

/// The last line of a JSON file: the CRC32C of all before it, lowest bit first, with a space for 0 and a tab for 1. It is white
/// space so that older releases, which reject unknown keys, and any JSON parser can read the file.
fn checksum_line(content: &[u8]) -> Vec<u8> {
    let checksum = crc32c::crc32c(content);
    let letter = |bit: usize| match (checksum >> bit) & 1 {
        0 => b' ',
        _ => b'\t',
    };
    (0..CHECKSUM_LEN).map(letter).chain(*b"\n").collect()
}

/// Whether a file has a checksum that does not match. Old files have none.
fn has_wrong_checksum(bytes: &[u8]) -> bool {
    let Some(content_len) = bytes.len().checked_sub(CHECKSUM_LEN + 1) else {
        return false;
    };
    let (content, line) = bytes.split_at(content_len);
    let is_checksum = line[..CHECKSUM_LEN]
        .iter()
        .all(|it| matches!(it, b' ' | b'\t'));
    is_checksum && checksum_line(content) != line
}

/// What to do about a damaged file. Never "empty the folder": it may contain a disk.
const REMEDY: &str = "restore a copy of the file. A server with several folders may have one in `store/` of the others";

/// Reads a JSON file of the folder; `None` if it is missing.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    let refusal = |error| with_remedy(path.parent().unwrap_or(path), error);
    let Some(bytes) = copies::read(path).map_err(refusal)? else {
        return Ok(None);
    };
    if has_wrong_checksum(&bytes) {
        return Err(Failure::usage(format!(
            "{} is damaged (its checksum does not match): {REMEDY}. If you edited it on purpose, delete its last line, which \
             looks empty and holds the checksum",
            path.display()
        )));
    }
    serde_json::from_slice(&bytes).map(Some).map_err(|error| {
        Failure::usage(format!("{} is damaged ({error}): {REMEDY}", path.display()))
    })
}

/// Writes a JSON file of the folder, durably.
pub(crate) fn write_json<T: Serialize>(
    path: &Path,
    value: &T,
    secrecy: Secrecy,
) -> Result<(), Failure> {
    let mut bytes = serde_json::to_vec_pretty(value).map_err(Failure::failed)?;
    bytes.push(b'\n');
    let line = checksum_line(&bytes);
    bytes.extend(line);
    file::write_durably(path, &bytes, secrecy).map_err(Failure::failed)
}

/// The first access key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKey {
    /// Its public half.
    pub access_key: String,
    /// Its secret half.
    pub secret_key: String,
    /// Whether it came from the environment. Old files lack this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_given: bool,
}

#[cfg(test)]
ringfort_pins::pin_json!(RootKey);

/// Where the first access key is.
pub fn root_key_path(folder: &Path) -> PathBuf {
    folder.join("root-key.json")
}

/// What the machine is called, if that can be the name of a host.
pub(crate) fn host_name() -> Option<String> {
    let bytes = file::read(Path::new("/proc/sys/kernel/hostname")).ok()??;
    let name = String::from_utf8(bytes).ok()?.trim().to_ascii_lowercase();
    let is_of_a_name = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c);
    (!name.is_empty() && name.chars().all(is_of_a_name)).then_some(name)
}

/// Where the admin token is.
pub fn admin_token_path(folder: &Path) -> PathBuf {
    folder.join("admin-token")
}

/// The files that hand the first secrets to the operator. Nothing seals them.
pub fn secret_files(folder: &Path) -> [PathBuf; 2] {
    [root_key_path(folder), admin_token_path(folder)]
}

/// Stores the folder's first access key, durably: the given one, or a drawn one.
pub fn create_root_key(
    folder: &Path,
    given: Option<GivenKeys>,
    environment: &Environment,
) -> Result<RootKey, Failure> {
    let key = match given {
        Some(given) => RootKey {
            access_key: given.access_key,
            secret_key: given.secret_key,
            is_given: true,
        },
        None => draw_key(environment),
    };
    write_json(&root_key_path(folder), &key, Secrecy::Secret)?;
    Ok(key)
}

/// The folder's first access key, if it has one.
pub fn root_key(folder: &Path) -> Result<Option<RootKey>, Failure> {
    let key: Option<RootKey> = match read_json(&root_key_path(folder)) {
        Err(failure) if first_key::is_made(folder)? => {
            tracing::warn!(%failure, "going on without this file, because the store already has its first access key");
            None
        }
        read => read?,
    };
    match key {
        Some(key) if key.access_key.is_empty() || key.secret_key.is_empty() => {
            Err(Failure::usage(format!(
                "{} contains an empty key: restore a copy of the file",
                root_key_path(folder).display()
            )))
        }
        key => Ok(key),
    }
}

const UPPER: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const LOWER: &[u8] = b"abcdefghijklmnopqrstuvwxyz234567";
const DRAWN_PREFIX: &str = "RF";
const DRAWN_LETTERS: usize = 18;
const SECRET_LETTERS: usize = 40;

/// A key drawn at random: 20 and 40 characters, as AWS's are; 200 bits of secret, without a character that a shell
/// or an option parser would take for its own.
pub fn draw_key(environment: &Environment) -> RootKey {
    RootKey {
        access_key: format!("{DRAWN_PREFIX}{}", draw(environment, UPPER, DRAWN_LETTERS)),
        secret_key: draw(environment, LOWER, SECRET_LETTERS),
        is_given: false,
    }
}

/// Whether [`draw_key`] made a key; one from outside is never printed. For a key in an old file, only its form tells.
pub fn is_drawn(key: &RootKey) -> bool {
    let is_of = |text: &str, length, alphabet: &[u8]| {
        text.len() == length && text.bytes().all(|letter| alphabet.contains(&letter))
    };
    let rest = key.access_key.strip_prefix(DRAWN_PREFIX);
    !key.is_given
        && rest.is_some_and(|rest| is_of(rest, DRAWN_LETTERS, UPPER))
        && is_of(&key.secret_key, SECRET_LETTERS, LOWER)
}

/// A new admin token: 256 bits.
pub fn draw_token(environment: &Environment) -> String {
    let mut bytes = [0; 32];
    environment.fill(&mut bytes);
    hex::encode(bytes)
}

/// Both alphabets have a power of two of letters, so that a byte's remainder is fair.
fn draw(environment: &Environment, alphabet: &[u8], length: usize) -> String {
    let mut bytes = vec![0; length];
    environment.fill(&mut bytes);
    bytes
        .iter()
        .map(|byte| char::from(alphabet[usize::from(*byte) % alphabet.len()]))
        .collect()
}

/// The folder's admin token, made at its first start.
pub(crate) fn admin_token(folder: &Path, environment: &Environment) -> Result<String, Failure> {
    let path = admin_token_path(folder);
    if !matches!(file::read(&path), Ok(None)) {
        return crate::secrets::read_line(&path).map_err(|failure| Failure {
            message: format!(
                "{failure}. `ringfort cluster admin-token --data {}` replaces the token",
                quoted(&folder.to_string_lossy())
            ),
            ..failure
        });
    }
    let token = draw_token(environment);
    write_admin_token(folder, &token)?;
    Ok(token)
}

/// Keeps an admin token, for the commands that are given the folder.
pub fn write_admin_token(folder: &Path, token: &str) -> Result<(), Failure> {
    let line = format!("{token}\n");
    file::write_durably(&admin_token_path(folder), line.as_bytes(), Secrecy::Secret)
        .map_err(Failure::failed)
}

/// Whether a bad sector or a failed disk can cause this error.
pub(crate) fn is_medium_error(error: &file::FileError) -> bool {
    matches!(error, file::FileError::Io { source, .. } if ringfort_os::may_be_medium_error(source))
}

/// Whether the disk fails to read the files in which a command finds a process and its token.
pub(crate) fn is_on_failed_disk(folder: &Path) -> bool {
    let paths = [admin_token_path(folder), remembered_path(folder)];
    (paths.iter()).any(|path| file::read(path).is_err_and(|error| is_medium_error(&error)))
}

/// The folder's remembered settings.
pub(crate) fn remembered_path(data: &Path) -> PathBuf {
    data.join("settings.json")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use crate::member::{self, Membership};
    use crate::node::NodeArgs;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::message::Role;

    /// Flips each bit of a file in turn: `read` must return what it did before, or refuse and leave the file alone.
    fn flip_each_bit<T: PartialEq>(path: &Path, read: impl Fn() -> Result<T, Failure>) {
        let right = read().unwrap();
        let whole = std::fs::read(path).unwrap();
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(path, &bytes).unwrap();
            match read() {
                Ok(value) => assert!(value == right, "bit {bit} of {}", path.display()),
                Err(refusal) => {
                    let names_it = refusal.message.contains(path.to_str().unwrap());
                    assert!(
                        names_it && refusal.message.contains("restore a copy"),
                        "{refusal}"
                    );
                    assert!(!refusal.message.contains("empty folder"), "{refusal}");
                }
            }
            assert_eq!(std::fs::read(path).unwrap(), bytes);
        }
    }

    #[test]
    fn a_damaged_admin_token_names_the_command_that_replaces_it() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(admin_token_path(folder.path()), b"ab\xe3d").unwrap();
        let refusal = admin_token(folder.path(), &Environment::os()).unwrap_err();
        assert!(refusal.message.contains("cluster admin-token"), "{refusal}");
    }

    #[test]
    fn no_flipped_bit_gives_a_process_another_identity_or_setting() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let environment = Environment::os();
        flip_each_bit(&data.join("identity.json"), || {
            member::own_id(data, &environment)
        });

        let path = data.join("settings.json");
        let settings = NodeArgs {
            name: Some("n1".to_owned()),
            disk: vec![PathBuf::from("/srv/disk1")],
            ..NodeArgs::default()
        };
        write_json(&path, &settings, Secrecy::Plain).unwrap();
        flip_each_bit(&path, || read_json::<NodeArgs>(&path));

        let seeds = vec!["n1:9010".to_owned()];
        let membership = Membership::new(ClusterId::from_u128(7), Role::Node, seeds, [1; 32]);
        membership.save(data).unwrap();
        flip_each_bit(&data.join("membership.json"), || {
            member::load(data, Role::Node)
        });

        write_json(
            &root_key_path(data),
            &draw_key(&environment),
            Secrecy::Secret,
        )
        .unwrap();
        flip_each_bit(&root_key_path(data), || root_key(data));
    }

    #[test]
    fn releases_with_and_without_checksums_read_each_others_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = root_key_path(folder.path());
        let key = draw_key(&Environment::os());
        write_json(&path, &key, Secrecy::Secret).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        assert!(serde_json::from_slice::<RootKey>(&bytes).unwrap() == key);
        let mut older = serde_json::to_vec_pretty(&key).unwrap();
        older.push(b'\n');
        std::fs::write(&path, older).unwrap();
        assert!(root_key(folder.path()).unwrap() == Some(key));
    }

    #[test]
    fn keys_and_tokens_are_drawn_once_and_kept_to_their_owner() {
        let folder = tempfile::tempdir().unwrap();
        let environment = Environment::os();
        let token = admin_token(folder.path(), &environment).unwrap();
        assert_eq!(token.len(), 64);
        assert_eq!(admin_token(folder.path(), &environment).unwrap(), token);
        assert!(!file::is_readable_by_others(&admin_token_path(folder.path())).unwrap());
        let key = draw_key(&environment);
        assert_eq!((key.access_key.len(), key.secret_key.len()), (20, 40));
        assert!(key != draw_key(&environment));
    }

    #[test]
    fn an_empty_token_file_is_a_refusal_and_not_a_new_token() {
        let folder = tempfile::tempdir().unwrap();
        file::write_durably(&admin_token_path(folder.path()), b"\n", Secrecy::Secret).unwrap();
        let refusal = admin_token(folder.path(), &Environment::os()).unwrap_err();
        assert!(refusal.message.contains("is empty"), "{refusal}");
    }

    #[test]
    fn a_folder_in_use_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let _lock = open(folder.path()).unwrap();
        assert!(open(folder.path()).unwrap_err().message.contains("in use"));
    }
}
