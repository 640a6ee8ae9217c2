//! In the container image, a process that starts as root takes over its empty folders, and starts again as an ordinary user.
//!
//! Promises: nothing happens without `RINGFORT_RUN_AS`; a store keeps its user, even if that is root; only an empty folder of root
//! changes its owner, never anything in it, and never through a link.

use crate::failure::Failure;
use crate::folder::{self, admin_endpoint, probe};
use crate::input::text;
use crate::missing::state_folder;
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Gid, Uid, geteuid};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

const VARIABLE: &str = "RINGFORT_RUN_AS";
/// Files that tell whose a store is, the most recently written first.
const MARKERS: [&str; 3] = [admin_endpoint::FILE, "lock", "anchor"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct User {
    uid: u32,
    gid: u32,
}

/// Whether this is the container image.
pub(crate) fn is_set() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Whether [`start_in`] may replace this process.
pub fn is_pending() -> bool {
    is_set() && geteuid().is_root()
}

/// For a process that keeps its data in `folders`. Returns only if it goes on as the same user. The new one gets `changes` to its
/// environment; `None` removes a variable. A new store gets a user who can read MinIO's `drives` and the `files`.
pub fn start_in(
    folders: &[PathBuf],
    drives: &[PathBuf],
    files: &[PathBuf],
    changes: &[(String, Option<String>)],
) -> Result<(), Failure> {
    let Some(default) = wanted_user()? else {
        return Ok(());
    };
    let of_store = probe::each(folders, user_of_store);
    let of_store = of_store.into_iter().flatten().flatten().next();
    // A host's user keeps the folder that it has mounted, and can delete it afterwards.
    let of_folder = || {
        let owners = probe::each(folders, |folder| Some(owner(&folder.metadata().ok()?)));
        owners
            .into_iter()
            .flatten()
            .flatten()
            .find(|it| it.uid != 0)
    };
    let of_minio = || user_of_minio(drives.first()?);
    let user = of_store
        .or_else(of_minio)
        .or_else(of_folder)
        .unwrap_or(default);
    if user.uid == 0 {
        tracing::warn!(
            "staying root, because the store's files belong to root: to change that, stop it, and run `chown -R {}:{}` on its volumes",
            default.uid,
            default.gid
        );
        return Ok(());
    }
    if let Err(error) = try_user(user) {
        return stay_root(user, of_store.is_some(), &error);
    }
    if let Some(closed) = files.iter().find_map(|it| closed_to(user, it)) {
        let (uid, closed) = (user.uid, closed.display());
        if of_store.is_none() {
            tracing::warn!(
                "staying root, because user {uid} cannot read {closed}: the store will belong to root"
            );
            return Ok(());
        }
        // An access control list may still let the user in.
        tracing::warn!(
            "user {uid} owns the store, but may not be able to read {closed}: run `chown {uid} {closed}`"
        );
    }
    // A store deals with its hung and its missing disks itself.
    let answers = probe::each(folders, Path::exists);
    for (folder, exists) in folders.iter().zip(answers) {
        if exists.is_none() || exists == Some(false) && of_store.is_some() {
            continue;
        }
        match take_over(folder, user) {
            Ok(()) => {}
            Err(error) if of_store.is_none() => return stay_root(user, false, &error),
            Err(error) => {
                tracing::warn!(folder = %folder.display(), %error, "cannot take over the folder")
            }
        }
    }
    // The user keeps root's HOME. If it cannot write its records there, it says so itself.
    if let Some(Err(error)) = state_folder(folders).map(|it| take_over(&it, user)) {
        tracing::debug!(%error, "cannot take over the state folder");
    }
    tracing::info!(
        "dropping root: user {} must be able to read the files that settings name",
        user.uid
    );
    Err(become_user(user, changes))
}

/// For a command, which must leave no file of root in the store of `folder`. Returns only if it goes on as the same user.
pub fn act_in(folder: &Path) -> Result<(), Failure> {
    let user = wanted_user()?.and_then(|_| probe::one(folder, user_of_store)?);
    match user.filter(|user| user.uid != 0) {
        Some(user) => Err(become_user(user, &[])),
        None => Ok(()),
    }
}

/// `None` unless this process is root, and is told to become another user.
fn wanted_user() -> Result<Option<User>, Failure> {
    let written = std::env::var_os(VARIABLE).filter(|_| geteuid().is_root());
    written.map_or(Ok(None), |written| parse_user(&written.to_string_lossy()))
}

fn parse_user(written: &str) -> Result<Option<User>, Failure> {
    let written = text::unquote(written);
    let (uid, gid) = written.split_once(':').unwrap_or((written, written));
    let id = |text: &str| text.parse().ok().filter(|id| *id != u32::MAX);
    match (id(uid), id(gid)) {
        _ if ["", "root", "0"].contains(&uid) => Ok(None),
        (Some(uid), Some(gid)) => Ok(Some(User { uid, gid })),
        _ => Err(Failure::usage(format!(
            "{VARIABLE} is `{written}`: give numbers, such as 10001:10001, or root"
        ))),
    }
}

fn user_of_store(folder: &Path) -> Option<User> {
    let user_of = |name: &&str| match folder.join(name).symlink_metadata() {
        Ok(found) => found.is_file().then(|| owner(&found)),
        // Root without capabilities cannot look into another user's store.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Some(owner(&folder.metadata().ok()?))
        }
        Err(_) => None,
    };
    MARKERS.iter().find_map(user_of)
}

/// The owner of MinIO's files, unless that is root, and everybody may read them.
fn user_of_minio(drive: &Path) -> Option<User> {
    let format = drive.join(".minio.sys/format.json");
    let mut levels = format.ancestors().take(3).flat_map(Path::metadata);
    levels.find_map(|it| (it.uid() != 0 || it.mode() & 0o004 == 0).then(|| owner(&it)))
}

/// The part of a path whose mode keeps the user from reading it: the file, or a folder above it.
fn closed_to(user: User, path: &Path) -> Option<PathBuf> {
    let lacks = |path: &Path, right: u32| {
        path.metadata().is_ok_and(|it| {
            let shift = match owner(&it) {
                User { uid, .. } if uid == user.uid => 6,
                User { gid, .. } if gid == user.gid => 3,
                _ => 0,
            };
            (it.mode() >> shift) & right == 0
        })
    };
    // The process reports a file that does not exist.
    let real = path.canonicalize().ok()?;
    let mut above = path.ancestors().skip(1).chain(real.ancestors().skip(1));
    let closed = above.find(|it| lacks(it, 0o1)).map(Path::to_owned);
    closed.or_else(|| lacks(&real, 0o4).then(|| real.clone()))
}

fn owner(found: &std::fs::Metadata) -> User {
    User {
        uid: found.uid(),
        gid: found.gid(),
    }
}

/// Creates the folder if need be, and gives it to the user if it is root's and empty. Each step holds its folder open, so nobody can
/// swap it for a link meanwhile.
fn take_over(folder: &Path, user: User) -> io::Result<()> {
    let path = std::path::absolute(folder)?;
    if path == Path::new("/tmp") || path.components().any(|it| it == Component::ParentDir) {
        return Ok(());
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut open = rustix::fs::openat(CWD, "/", flags, Mode::empty())?;
    for name in path.iter().skip(1) {
        let mut next = rustix::fs::openat(&open, name, flags, Mode::empty());
        if matches!(next, Err(Errno::NOENT)) {
            rustix::fs::mkdirat(&open, name, Mode::from_raw_mode(0o755))?;
            rustix::fs::fsync(&open)?;
            next = rustix::fs::openat(&open, name, flags, Mode::empty());
        }
        open = match next {
            Err(Errno::LOOP | Errno::NOTDIR) => return Ok(()),
            next => next?,
        };
    }
    let (held, named) = (rustix::fs::fstat(&open)?, rustix::fs::lstat(&path)?);
    let is_same = (held.st_dev, held.st_ino) == (named.st_dev, named.st_ino);
    if is_same && held.st_uid == 0 && folder::holds_no_data(&path) {
        let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
        rustix::fs::fchown(&open, Some(uid), Some(gid))?;
    }
    Ok(())
}

/// A container may lack the capabilities for that, or have no other user mapped.
fn try_user(user: User) -> io::Result<()> {
    let mut trial = own_program(user)?;
    trial
        .arg("--version")
        .stdout(Stdio::null())
        .status()
        .map(drop)
}

/// A new store may be root's. An existing one must not get files that its user cannot read.
fn stay_root(user: User, has_store: bool, error: &io::Error) -> Result<(), Failure> {
    let User { uid, gid } = user;
    if has_store {
        return Err(Failure::failed(format!(
            "cannot become user {uid}, who owns the store ({error}): start the container with --user {uid}:{gid}"
        )));
    }
    tracing::warn!(%error, "staying root, because user {uid} cannot take over");
    Ok(())
}

/// Replaces this process, so that it keeps its id and gets the container's signals. Returns why that failed.
fn become_user(user: User, changes: &[(String, Option<String>)]) -> Failure {
    let replace = |mut command: Command| {
        let mut words = std::env::args_os();
        command.arg0(words.next().unwrap_or_default()).args(words);
        for (name, value) in changes {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        crate::output::flush_briefly();
        command.exec()
    };
    let error = own_program(user).map_or_else(|error| error, replace);
    let User { uid, gid } = user;
    Failure::failed(format!(
        "cannot become user {uid} ({error}): start the container with --user {uid}:{gid}"
    ))
}

/// The standard library also drops root's further groups.
fn own_program(user: User) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.uid(user.uid).gid(user.gid);
    Ok(command)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_given_by_number() {
        let user = |uid, gid| Ok(Some(User { uid, gid }));
        assert_eq!(parse_user("10001:0"), user(10001, 0));
        assert_eq!(parse_user("'7'"), user(7, 7));
        for root in ["root", "0:0", ""] {
            assert_eq!(parse_user(root), Ok(None));
        }
        for wrong in ["ringfort", "1:", "-1", "4294967295"] {
            assert!(parse_user(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_file_is_closed_by_its_own_mode_or_by_a_folder_above_it() {
        use std::os::unix::fs::PermissionsExt as _;
        let top = tempfile::tempdir_in("/tmp").unwrap();
        let folder = top.path().canonicalize().unwrap();
        let key = folder.join("private.key");
        std::fs::write(&key, "").unwrap();
        let mine = owner(&key.metadata().unwrap());
        let other = User {
            uid: mine.uid + 1,
            gid: mine.gid + 1,
        };
        for (of_folder, of_key, user, expected) in [
            (0o755, 0o644, other, None),
            (0o755, 0o600, other, Some(&key)),
            (0o700, 0o644, other, Some(&folder)),
            (
                0o755,
                0o640,
                User {
                    gid: mine.gid,
                    ..other
                },
                None,
            ),
            (0o700, 0o600, mine, None),
        ] {
            for (path, mode) in [(&folder, of_folder), (&key, of_key)] {
                std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
            }
            assert_eq!(closed_to(user, &key).as_ref(), expected);
        }
    }

    #[test]
    fn only_an_empty_folder_is_taken_over_and_never_through_a_link() {
        if !geteuid().is_root() {
            return;
        }
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().canonicalize().unwrap().join(name);
        for folder in ["empty/bucket", "foreign/bucket", "outside/below"] {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        std::fs::write(at("empty/.gitkeep"), "").unwrap();
        std::fs::write(at("foreign/bucket/file"), "theirs").unwrap();
        std::os::unix::fs::symlink(at("outside"), at("link")).unwrap();
        for folder in ["empty", "new/disk", "foreign", "link", "link/below"] {
            take_over(&at(folder), User { uid: 7, gid: 7 }).unwrap();
        }
        let uid = |name: &str| at(name).metadata().unwrap().uid();
        assert_eq!(["empty", "new/disk"].map(uid), [7; 2]);
        let kept = ["empty/bucket", "new", "foreign", "outside", "outside/below"];
        assert_eq!(kept.map(uid), [0; 5]);
    }
}
