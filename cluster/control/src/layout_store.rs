//! The layout that a process knows: durable in its folder before anything in the process sees it.
//!
//! Promises: the visible layout never goes back, even across a crash; the same version with different content, or another
//! cluster's layout, is refused and reported. Callers must pass only chosen layouts. Left out: who decides a layout (see
//! `authority` for the first, `plane` for the others).

use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::file_threads::FileThreads;
use crate::mirror::{Mirror, MirrorFolder};
use ringfort_ring::id::ClusterId;
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_wire::locks::Mutex;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

const FILE_NAME: &str = "layout";
const FORMAT_VERSION: u8 = 3;
/// The format version above feature level 0. The body is the same, but the first release then reports that the file is from a
/// newer release, and not that N is wrong.
const FORMAT_VERSION_WITH_LEVEL: u8 = 4;

/// A folder's layout.
#[derive(Debug)]
pub struct LayoutStore {
    path: PathBuf,
    cluster: ClusterId,
    shown: watch::Sender<Option<Arc<Layout>>>,
    /// As `shown`, but without layouts that need a raise.
    served: watch::Sender<Option<Arc<Layout>>>,
    /// Held while a newer layout is written, so that two cannot overtake each other.
    writing: Mutex<()>,
    mirror: OnceLock<Mirror>,
    /// For async callers of [`LayoutStore::adopt`].
    pub(crate) threads: FileThreads,
}

/// Why a layout was refused.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// It belongs to another cluster.
    #[error(
        "the layout belongs to cluster {found}, but this folder belongs to cluster {own}: check the addresses that this \
         process was given"
    )]
    OtherCluster {
        /// The layout's cluster.
        found: ClusterId,
        /// This folder's cluster.
        own: ClusterId,
    },
    /// Two layouts of one version: somebody has decided twice.
    #[error(
        "two different layouts of version {version} exist, because a folder was restored from an old copy or two \
         authorities are running: stop changing the layout, and compare `ringfort status --verbose` of all nodes"
    )]
    Fork {
        /// The version.
        version: u64,
    },
    /// It is older than what is known.
    #[error("the layout is older (version {found}) than the one known here (version {known})")]
    Older {
        /// Its version.
        found: u64,
        /// The version known here.
        known: u64,
    },
    /// It breaks a rule of layouts.
    #[error("the layout is not valid: {0}")]
    Invalid(ringfort_ring::layout::LayoutError),
    /// It could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The layout of a folder that another process may be using; `None`: it has none. Writes nothing. Blocks.
///
/// # Errors
/// A damaged file.
pub fn look_at_layout(folder: &Path) -> Result<Option<Layout>, FileError> {
    let path = folder.join(FILE_NAME);
    checksummed::look(&path, |bytes| decode(&path, bytes))
}

impl LayoutStore {
    /// Opens a folder's layout, if it has one.
    ///
    /// # Errors
    /// A damaged file; another cluster's layout.
    pub fn open(folder: &Path, cluster: ClusterId) -> Result<Self, LayoutError> {
        let path = folder.join(FILE_NAME);
        let known = checksummed::read(&path, Secrecy::Plain, |bytes| decode(&path, bytes))?;
        if let Some(layout) = &known {
            check(layout, cluster)?;
        }
        let known = known.map(Arc::new);
        Ok(Self {
            path,
            cluster,
            served: watch::Sender::new(known.clone().filter(|it| !it.needs_raise())),
            shown: watch::Sender::new(known),
            writing: Mutex::new(()),
            mirror: OnceLock::new(),
            threads: FileThreads::default(),
        })
    }

    /// Stores all further layouts through a mirror that began with the current one.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn mirror_with(&self, mirror: Mirror) {
        assert!(self.mirror.set(mirror).is_ok(), "a process has one mirror");
    }

    pub(crate) fn mirror_folders(&self) -> Option<Vec<MirrorFolder>> {
        self.mirror
            .get()
            .map(|mirror| mirror.mirror_folders.clone())
    }

    pub(crate) fn is_mirrored(&self) -> bool {
        self.mirror.get().is_some()
    }

    /// The cluster whose layouts it takes.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The layout known now.
    pub fn current(&self) -> Option<Arc<Layout>> {
        self.shown.borrow().clone()
    }

    /// The layout known now, and every newer one.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<Layout>>> {
        self.shown.subscribe()
    }

    /// As [`LayoutStore::subscribe`], but shows no layout until an older store has been [raised](crate::raise). Whatever reads or
    /// writes objects must use this.
    pub fn subscribe_served(&self) -> watch::Receiver<Option<Arc<Layout>>> {
        self.served.subscribe()
    }

    /// Adopts a newer layout: durable first, then visible. Returns whether it was new. Blocks on the disk.
    ///
    /// # Errors
    /// Another cluster's, an older one, one that breaks the rules, an equal version with other content.
    pub fn adopt(&self, layout: Layout) -> Result<bool, LayoutError> {
        check(&layout, self.cluster)?;
        let _writing = self.writing.lock();
        if let Some(known) = self.current() {
            let order = (layout.era, layout.version).cmp(&(known.era, known.version));
            if order.is_lt() {
                return Err(LayoutError::Older {
                    found: layout.version,
                    known: known.version,
                });
            }
            if order.is_eq() {
                return if *known == layout {
                    Ok(false)
                } else {
                    Err(LayoutError::Fork {
                        version: layout.version,
                    })
                };
            }
        }
        match self.mirror.get() {
            Some(mirror) => mirror.write(&layout)?,
            None => checksummed::write(&self.path, &encode(&layout), Secrecy::Plain)?,
        }
        let layout = Arc::new(layout);
        self.shown.send_replace(Some(Arc::clone(&layout)));
        if layout.needs_raise() {
            tracing::warn!(level = %layout.level, "the cluster's feature level is too low for this release: upgrade all of its nodes");
        } else {
            self.served.send_replace(Some(layout));
        }
        Ok(true)
    }
}

/// Replaces the layout of a folder. Blocks.
pub(crate) fn write(folder: &Path, layout: &Layout) -> Result<(), FileError> {
    checksummed::write(&folder.join(FILE_NAME), &encode(layout), Secrecy::Plain)
}

fn check(layout: &Layout, own: ClusterId) -> Result<(), LayoutError> {
    if layout.cluster != own {
        return Err(LayoutError::OtherCluster {
            found: layout.cluster,
            own,
        });
    }
    layout.check().map_err(LayoutError::Invalid)
}

fn encode(layout: &Layout) -> Vec<u8> {
    let body = postcard::to_vec(layout).expect("a layout is plain data");
    let version = match layout.level {
        Level::FIRST => FORMAT_VERSION,
        _ => FORMAT_VERSION_WITH_LEVEL,
    };
    file::frame(Kind::Layout, version, &body)
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Layout, FileError> {
    let versions = [FORMAT_VERSION, FORMAT_VERSION_WITH_LEVEL];
    file::decode(Kind::Layout, &versions, path, bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
pub(crate) mod tests {
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch, Era, NodeId};
    use ringfort_ring::layout::{DiskEntry, Member, Members, NodeEntry, Row};

    pub(crate) fn layout(cluster: u128, version: u64, address: &str) -> Layout {
        Layout {
            version,
            nodes: vec![NodeEntry::new(
                NodeId::from_u128(1),
                "n1".into(),
                address.into(),
                String::new(),
            )],
            disks: vec![DiskEntry::new(DiskId::from_u128(1), 0, 1)],
            rows: vec![Row {
                epoch: Epoch(1),
                members: Members::Stable(vec![Member {
                    disk: 0,
                    joined: Epoch(1),
                }]),
            }],
            ..Layout::new(ClusterId::from_u128(cluster), 1)
        }
    }

    fn open(folder: &Path) -> LayoutStore {
        LayoutStore::open(folder, ClusterId::from_u128(7)).unwrap()
    }

    #[test]
    fn a_layout_is_shown_when_it_is_durable_and_survives_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let store = open(folder.path());
        let mut shown = store.subscribe();
        assert!(shown.borrow_and_update().is_none());
        assert!(store.adopt(layout(7, 1, "a:1")).unwrap());
        assert!(shown.has_changed().unwrap());
        assert!(!store.adopt(layout(7, 1, "a:1")).unwrap());
        drop(store);
        assert_eq!(
            look_at_layout(folder.path()).unwrap(),
            Some(layout(7, 1, "a:1"))
        );
        assert_eq!(
            open(folder.path()).current().unwrap().nodes[0].address,
            "a:1"
        );
    }

    #[test]
    fn a_format_that_no_release_wrote_is_refused() {
        let body = postcard::to_vec(&layout(7, 3, "a:1")).unwrap();
        for version in [1, 2, FORMAT_VERSION_WITH_LEVEL + 1] {
            let framed = file::frame(Kind::Layout, version, &body);
            let error = decode(Path::new(FILE_NAME), &framed).unwrap_err();
            assert!(error.to_string().contains("format version"), "{error}");
        }
    }

    /// The bytes at level 0 are the first release's; above it reads neither the file nor what is in it.
    #[test]
    fn the_file_says_whether_the_first_release_may_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let store = open(folder.path());
        let format = || std::fs::read(folder.path().join("layout")).unwrap()[5];
        let first = Layout {
            level: Level::FIRST,
            ..layout(7, 1, "a:1")
        };
        store.adopt(first).unwrap();
        assert_eq!(format(), 3);
        let raised = Layout {
            level: Level::NEWEST,
            ..layout(7, 2, "a:1")
        };
        store.adopt(raised.clone()).unwrap();
        assert_eq!(format(), 4);
        assert_eq!(*open(folder.path()).current().unwrap(), raised);
    }

    #[test]
    fn a_fork_an_older_and_a_foreign_layout_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let store = open(folder.path());
        store.adopt(layout(7, 2, "a:1")).unwrap();
        let refusal = |layout| store.adopt(layout).unwrap_err();
        assert!(matches!(
            refusal(layout(7, 2, "b:1")),
            LayoutError::Fork { version: 2 }
        ));
        assert!(matches!(
            refusal(layout(7, 1, "a:1")),
            LayoutError::Older { found: 1, known: 2 }
        ));
        assert!(matches!(
            refusal(layout(8, 3, "a:1")),
            LayoutError::OtherCluster { .. }
        ));
        let mut empty = layout(7, 3, "a:1");
        empty.rows.clear();
        assert!(matches!(refusal(empty), LayoutError::Invalid(_)));
        assert_eq!(store.current().unwrap().version, 2);
        // A new era begins below the versions of the old one.
        let mut recovered = layout(7, 1, "c:1");
        recovered.era = Era(1);
        assert!(store.adopt(recovered).unwrap());
    }

    #[test]
    fn a_crash_at_any_byte_of_a_write_leaves_the_old_layout() {
        let folder = tempfile::tempdir().unwrap();
        open(folder.path()).adopt(layout(7, 1, "a:1")).unwrap();
        let next = encode(&layout(7, 2, "b:1"));
        for written in 0..=next.len() {
            std::fs::write(folder.path().join("layout.new"), &next[..written]).unwrap();
            assert_eq!(open(folder.path()).current().unwrap().version, 1);
        }
        assert!(open(folder.path()).adopt(layout(7, 2, "b:1")).unwrap());
    }

    #[test]
    fn a_damaged_file_is_told_and_never_taken_for_no_layout() {
        let folder = tempfile::tempdir().unwrap();
        open(folder.path()).adopt(layout(7, 1, "a:1")).unwrap();
        let good = std::fs::read(folder.path().join("layout")).unwrap();
        for cut in 0..good.len() {
            for copy in ["layout", "layout.new"] {
                std::fs::write(folder.path().join(copy), &good[..cut]).unwrap();
            }
            let told = LayoutStore::open(folder.path(), ClusterId::from_u128(7)).unwrap_err();
            assert!(told.to_string().contains("damaged"), "{told}");
        }
    }
}
