//! Decides whether a folder lies on the wrong file system. Pure.

use super::mounts::FileSystem;
use super::record::FolderRecord;
use std::path::PathBuf;

/// What a folder holds.
pub(super) enum Content {
    /// No file of a store.
    Nothing,
    /// An operator's mark that a new disk has replaced the old one.
    NewDisk,
    /// Files of a store, with the id of the server's store or of the member if they include it.
    Store(Option<String>),
}

/// What is known about a folder.
pub(super) struct FolderFacts {
    pub(super) folder: PathBuf,
    /// The same without symbolic links.
    pub(super) resolved: PathBuf,
    pub(super) content: Content,
    /// `None` if the system lists no mounts.
    pub(super) file_system: Option<FileSystem>,
    /// A mount point of `/etc/fstab` at or above the folder, on which nothing is mounted.
    pub(super) unmounted: Option<PathBuf>,
    /// The files of its records, and their contents; `None` for a damaged one.
    pub(super) records: Vec<(PathBuf, Option<FolderRecord>)>,
}

/// Why a folder must not be used as it is, and what an operator removes to use it anyway.
pub(super) struct Absence {
    pub(super) why: String,
    /// The files of the records that object.
    pub(super) records: Vec<PathBuf>,
    /// The mount point whose line in `/etc/fstab` objects.
    pub(super) unmounted: Option<PathBuf>,
}

pub(super) fn judge(facts: &FolderFacts) -> Option<Absence> {
    let objections = facts.records.iter().filter_map(|(file, record)| {
        let why = objection(facts, record.as_ref())?;
        Some((file.clone(), why))
    });
    let (records, reasons): (Vec<_>, Vec<_>) = objections.unzip();
    // `/etc/fstab` alone never stops an existing store, which may always have run on the bare mount point.
    let is_empty = !matches!(facts.content, Content::Store(_));
    let unmounted = facts.unmounted.clone().filter(|_| is_empty);
    let by_fstab = unmounted.as_ref().map(|it| {
        let point = it.display();
        format!("belongs on {point}, which /etc/fstab lists, but which is not mounted")
    });
    let why = reasons.into_iter().next().or(by_fstab)?;
    Some(Absence {
        why: format!("{} {why}", facts.folder.display()),
        records,
        unmounted,
    })
}

/// What a record has against the folder, as the rest of a sentence that begins with the folder.
fn objection(facts: &FolderFacts, record: Option<&FolderRecord>) -> Option<String> {
    let now = facts.file_system.as_ref()?;
    let Some(record) = record else {
        let why = "holds no store, but an earlier start has left a record of one, which is damaged";
        return matches!(facts.content, Content::Nothing).then(|| why.to_owned());
    };
    let then = &record.file_system;
    match &facts.content {
        Content::NewDisk => None,
        Content::Nothing => (!then.is_same_as(now)).then(|| {
            format!("holds no store, but held one on another file system: it was on {then}, and is now on {now}")
        }),
        // A store that lay hidden below a mount point shows when the disk is missing. One that an operator has moved there keeps
        // its id, and has no line in `/etc/fstab`.
        Content::Store(owner) => {
            let was_covered = facts.resolved.starts_with(&then.mount_point)
                && !now.mount_point.starts_with(&then.mount_point);
            let is_another = owner.iter().zip(&record.owner).any(|(now, then)| now != then);
            (was_covered && (is_another || facts.unmounted.is_some())).then(|| {
                format!("holds other files than at the last start: the store was on {then}, which is not mounted")
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(mount_point: &str) -> FileSystem {
        FileSystem {
            mount_point: mount_point.into(),
            root: "/".into(),
            kind: "ext4".to_owned(),
            id: None,
        }
    }

    fn store(id: &str) -> Content {
        Content::Store(Some(id.to_owned()))
    }

    /// `/mnt/a/data`, which held the store `a` on the file system at `then`.
    fn facts(content: Content, then: Option<&str>, now: &str, is_in_fstab: bool) -> FolderFacts {
        let record = then.map(|it| FolderRecord {
            folder: "/mnt/a/data".into(),
            file_system: on(it),
            owner: Some("a".to_owned()),
        });
        FolderFacts {
            folder: "/mnt/a/data".into(),
            resolved: "/mnt/a/data".into(),
            content,
            file_system: Some(on(now)),
            unmounted: is_in_fstab.then(|| "/mnt/a".into()),
            records: Vec::from_iter(record.map(|it| ("record".into(), Some(it)))),
        }
    }

    fn is_refused(content: Content, then: Option<&str>, now: &str, is_in_fstab: bool) -> bool {
        judge(&facts(content, then, now, is_in_fstab)).is_some()
    }

    #[test]
    fn an_empty_folder_is_new_only_on_the_file_system_that_it_had() {
        assert!(!is_refused(Content::Nothing, None, "/", false));
        assert!(!is_refused(Content::Nothing, Some("/"), "/", false));
        assert!(is_refused(Content::Nothing, Some("/mnt/a"), "/", false));
        assert!(is_refused(Content::Nothing, Some("/"), "/mnt/a", false));
        assert!(is_refused(Content::Nothing, None, "/", true));
    }

    #[test]
    fn a_marked_disk_may_be_another_one_but_must_be_mounted() {
        assert!(!is_refused(Content::NewDisk, Some("/"), "/mnt/a", false));
        assert!(is_refused(Content::NewDisk, Some("/mnt/a"), "/", true));
    }

    #[test]
    fn a_store_starts_unless_a_missing_disk_has_uncovered_it() {
        assert!(is_refused(store("b"), Some("/mnt/a"), "/", false));
        assert!(is_refused(store("a"), Some("/mnt/a"), "/", true));
        // An upgrade, a move to the system disk, the return of the disk, and a link that leads to another store now.
        assert!(!is_refused(store("a"), None, "/", true));
        assert!(!is_refused(store("a"), Some("/mnt/a"), "/", false));
        assert!(!is_refused(store("b"), Some("/"), "/mnt/a", false));
        assert!(!is_refused(store("b"), Some("/mnt/b"), "/", false));
    }

    #[test]
    fn a_damaged_record_stops_only_a_new_store() {
        let is_refused = |content| {
            let mut facts = facts(content, None, "/", false);
            facts.records.push(("record".into(), None));
            judge(&facts).is_some()
        };
        assert!(is_refused(Content::Nothing) && !is_refused(store("a")));
    }
}
