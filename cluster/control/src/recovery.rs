//! A node's part in giving up what is lost for good: which recovery it has accepted, and the accounts of past ones.
//!
//! Every remaining node accepts a recovery before it takes effect anywhere (docs/internals/design/layout.md). Promises: a node
//! durably accepts one recovery per era and refuses any other of that era. It refuses one that was made without knowing a
//! layout that is chosen here, even if it accepted the same one before the cluster moved on. So of two operators who share just
//! one survivor, at most one wins. Left out: who makes recoveries (see `recover`).

use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::layout_store::{LayoutStore, look_at_layout};
use ringfort_ring::control::place;
use ringfort_ring::id::Era;
use ringfort_ring::layout::Layout;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{RecoveryAccount, TakeRecoveryRequest};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE_NAME: &str = "recovery";
const FORMAT_VERSION: u8 = 2;
/// How many of the newest accounts are kept.
const ACCOUNTS_MAX: usize = 100;

/// A node's durable memory of recoveries.
pub struct RecoveryStore {
    path: PathBuf,
    layouts: Arc<LayoutStore>,
    state: Mutex<State>,
    /// A copy of the accounts in `state`, which is locked during writes.
    accounts: Mutex<Vec<RecoveryAccount>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    taken: Option<AcceptedRecovery>,
    accounts: Vec<RecoveryAccount>,
}

#[cfg(test)]
ringfort_pins::pin!("file-recovery", types: [State]);

/// An accepted recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedRecovery {
    /// The first layout of its era.
    pub layout: Layout,
    /// Era and version of the layout that it was made from: what was chosen after it is not in the recovery.
    pub base: (Era, u64),
}

impl RecoveryStore {
    /// Opens a node's memory; there is none before the first recovery. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors; a damaged file, because it may hold what must not be forgotten.
    pub fn open(folder: &Path, layouts: Arc<LayoutStore>) -> Result<Self, FileError> {
        let path = folder.join(FILE_NAME);
        let state = checksummed::read(&path, Secrecy::Plain, |bytes| decode(&path, bytes))?;
        let state = state.unwrap_or_default();
        Ok(Self {
            path,
            layouts,
            accounts: Mutex::new(state.accounts.clone()),
            state: Mutex::new(state),
        })
    }

    /// The recovery that was accepted and is not in effect here yet. May wait for a write to the disk.
    pub fn taken(&self) -> Option<AcceptedRecovery> {
        let taken = self.state.lock().taken.clone()?;
        let current = self.layouts.current();
        let is_over = current.is_some_and(|layout| layout.era >= taken.layout.era);
        (!is_over).then_some(taken)
    }

    /// Durably accepts a recovery. Returns whether it has yet to take effect here. Blocks on the disk.
    /// `accepted` is the era of what the control register has accepted here.
    ///
    /// # Errors
    /// The inner error says why it is refused.
    pub fn take(
        &self,
        request: &TakeRecoveryRequest,
        accepted: impl FnOnce() -> Option<Era>,
    ) -> Result<Result<bool, String>, FileError> {
        let mut state = self.state.lock();
        let current = self.layouts.current();
        if let Err(why) = judge(request, current.as_deref(), state.taken.as_ref()) {
            return Ok(Err(why));
        }
        let is_known = current.is_some_and(|current| *current == request.layout);
        if !is_known && accepted() >= Some(request.layout.era) {
            return Ok(Err(
                "this node has already accepted another recovery".to_owned()
            ));
        }
        let taken = state.taken.as_ref().map(|taken| &taken.layout);
        if !is_known && taken != Some(&request.layout) {
            let mut next = state.clone();
            next.taken = Some(AcceptedRecovery {
                layout: request.layout.clone(),
                base: request.base,
            });
            write(&self.path, &next)?;
            *state = next;
            tracing::warn!(
                era = request.layout.era.0,
                "accepted a recovery: this node will refuse any other for this era"
            );
        }
        Ok(Ok(!is_known))
    }

    /// Runs the control register's rule for an Accept, excluding [`Self::take`] meanwhile. `None` if it must not run, because
    /// this node has accepted a recovery other than this layout.
    pub fn accepting<T>(&self, layout: &Layout, rule: impl FnOnce() -> T) -> Option<T> {
        let state = self.state.lock();
        let current = self.layouts.current().map(|layout| layout.era);
        let taken = state.taken.as_ref().map(|taken| &taken.layout);
        let pending = taken.filter(|taken| Some(taken.era) > current);
        pending.is_none_or(|taken| taken == layout).then(rule)
    }

    /// Stores and logs the account of a recovery, once. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors.
    pub fn note(&self, account: &RecoveryAccount) -> Result<(), FileError> {
        let mut state = self.state.lock();
        if state.accounts.contains(account) {
            return Ok(());
        }
        let mut next = state.clone();
        next.accounts.push(account.clone());
        let over = next.accounts.len().saturating_sub(ACCOUNTS_MAX);
        next.accounts.drain(..over);
        write(&self.path, &next)?;
        self.accounts.lock().clone_from(&next.accounts);
        *state = next;
        tracing::warn!(
            era = account.era,
            version = account.version,
            "unsafe-recover: {}",
            account.what
        );
        Ok(())
    }

    /// The recoveries that this node has heard of, oldest first.
    pub fn accounts(&self) -> Vec<RecoveryAccount> {
        self.accounts.lock().clone()
    }
}

/// Makes a restored folder forget the recoveries that its layout has not seen. A trial, or another store, may have left them in
/// the place of the backup, and they would block the restore's own. Blocks.
pub(crate) fn forget_foreign(folder: &Path) -> Result<(), FileError> {
    let path = folder.join(FILE_NAME);
    let state = checksummed::look(&path, |bytes| decode(&path, bytes));
    let (Ok(Some(mut state)), Ok(Some(own))) = (state, look_at_layout(folder)) else {
        return Ok(());
    };
    let taken = state.taken.take();
    let is_own_store = taken.is_none_or(|it| it.layout.cluster == own.cluster);
    (state.accounts).retain(|it| is_own_store && it.era <= own.era.0);
    write(&path, &state)
}

fn write(path: &Path, state: &State) -> Result<(), FileError> {
    let body = postcard::to_vec(state).expect("the state is plain data");
    let framed = file::frame(Kind::Recovery, FORMAT_VERSION, &body);
    checksummed::write(path, &framed, Secrecy::Plain)
}

/// Whether a recovery may be taken by a node that knows `current` to be chosen and has taken `taken`.
fn judge(
    request: &TakeRecoveryRequest,
    current: Option<&Layout>,
    taken: Option<&AcceptedRecovery>,
) -> Result<(), String> {
    let layout = &request.layout;
    // If this node accepted it before, it knows which layout it was made from.
    let same = taken.filter(|taken| taken.layout == *layout);
    let base = same.map_or(request.base, |taken| taken.base.min(request.base));
    layout.check().map_err(|why| why.to_string())?;
    if layout.era == Era(0) {
        return Err("a recovery must begin a new era".to_owned());
    }
    if let Some(current) = current {
        if current.cluster != layout.cluster {
            return Err("the recovery belongs to another cluster".to_owned());
        }
        if current == layout {
            return Ok(());
        }
        if place(current) > base {
            return Err(format!(
                "this node knows a newer layout than the recovery was made from: version {} of era {}",
                current.version, current.era.0
            ));
        }
    }
    let taken = taken.map(|taken| &taken.layout);
    let Some(taken) = taken.filter(|taken| current.is_none_or(|known| known.era < taken.era))
    else {
        return Ok(());
    };
    if taken == layout {
        return Ok(());
    }
    if taken.era >= layout.era {
        return Err(format!(
            "this node has accepted another recovery of era {}: finish that one, or start a newer one with --abandon",
            taken.era.0
        ));
    }
    if !request.abandons {
        return Err(format!(
            "this node has accepted a recovery of era {} that is not in effect yet",
            taken.era.0
        ));
    }
    Ok(())
}

fn decode(path: &Path, bytes: &[u8]) -> Result<State, FileError> {
    file::decode(Kind::Recovery, &[FORMAT_VERSION], path, bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;
    use ringfort_ring::id::ClusterId;

    struct Case {
        folder: tempfile::TempDir,
        layouts: Arc<LayoutStore>,
    }

    impl Case {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let layouts = LayoutStore::open(folder.path(), ClusterId::from_u128(7)).unwrap();
            layouts.adopt(layout(7, 5, "a:1")).unwrap();
            Self {
                folder,
                layouts: Arc::new(layouts),
            }
        }

        fn open(&self) -> RecoveryStore {
            RecoveryStore::open(self.folder.path(), Arc::clone(&self.layouts)).unwrap()
        }
    }

    fn take(case: &Case, request: &TakeRecoveryRequest) -> Result<bool, String> {
        case.open().take(request, || None).unwrap()
    }

    fn recovery(era: u32, mark: &str) -> TakeRecoveryRequest {
        let mut layout = layout(7, u64::from(era) * 1_000_000_000, mark);
        layout.era = Era(era);
        TakeRecoveryRequest {
            layout,
            base: (Era(0), 5),
            abandons: false,
        }
    }

    #[test]
    fn one_recovery_of_an_era_is_taken_and_remembered() {
        let case = Case::new();
        let (first, other) = (recovery(1, "first:1"), recovery(1, "other:1"));
        assert_eq!(case.open().taken(), None);
        assert_eq!(take(&case, &first), Ok(true));
        // The same again, after a crash: it was begun, and can be finished.
        assert!(take(&case, &first).is_ok());
        let why = take(&case, &other).unwrap_err();
        assert!(why.contains("another recovery of era 1"), "{why}");
        let taken = AcceptedRecovery {
            layout: first.layout.clone(),
            base: first.base,
        };
        assert_eq!(case.open().taken(), Some(taken));
        // Nor through the control register, nor anything of the era that is to end.
        let accepts = |layout: &Layout| case.open().accepting(layout, || ()).is_some();
        assert!(accepts(&first.layout));
        assert!(!accepts(&other.layout));
        assert!(!accepts(&layout(7, 6, "a:1")));
        // In effect, it is no longer a promise but a layout.
        case.layouts.adopt(first.layout.clone()).unwrap();
        assert_eq!(case.open().taken(), None);
        assert!(accepts(&layout(7, 1_000_000_001, "a:1")));
        assert_eq!(take(&case, &first), Ok(false));
        assert!(take(&case, &other).is_err());
    }

    #[test]
    fn what_the_control_register_accepted_of_the_new_era_is_another_recovery() {
        let case = Case::new();
        let first = recovery(1, "first:1");
        let with_accepted = |era| case.open().take(&first, || Some(Era(era))).unwrap();
        assert!(with_accepted(1).is_err());
        assert!(with_accepted(0).is_ok());
    }

    #[test]
    fn a_newer_era_replaces_one_that_was_begun_only_when_that_is_said() {
        let case = Case::new();
        assert!(take(&case, &recovery(1, "first:1")).is_ok());
        let mut second = recovery(2, "second:1");
        assert!(take(&case, &second).is_err());
        second.abandons = true;
        assert!(take(&case, &second).is_ok());
        let mut late = recovery(1, "first:1");
        late.abandons = true;
        assert!(take(&case, &late).is_err());
    }

    #[test]
    fn a_recovery_made_without_knowing_a_chosen_layout_is_refused() {
        let case = Case::new();
        case.layouts.adopt(layout(7, 6, "a:1")).unwrap();
        let why = take(&case, &recovery(1, "b:1")).unwrap_err();
        assert!(why.contains("newer layout"), "{why}");
        let mut of_another = recovery(1, "b:1");
        of_another.layout.cluster = ClusterId::from_u128(8);
        of_another.base = (Era(0), 6);
        assert!(take(&case, &of_another).is_err());
    }

    /// The lost came back, the cluster went on, and weeks later somebody gives the same command: what was taken then knows
    /// nothing of what was decided since.
    #[test]
    fn what_was_taken_is_refused_once_the_cluster_has_gone_on_without_it() {
        let case = Case::new();
        let mut first = recovery(1, "first:1");
        assert!(take(&case, &first).is_ok());
        case.layouts.adopt(layout(7, 6, "a:1")).unwrap();
        for base in [(Era(0), 5), (Era(0), 6)] {
            first.base = base;
            let why = take(&case, &first).unwrap_err();
            assert!(why.contains("newer layout"), "{why}");
        }
        let mut second = recovery(2, "second:1");
        (second.base, second.abandons) = ((Era(0), 6), true);
        assert!(take(&case, &second).is_ok());
    }

    #[test]
    fn accounts_are_kept_once_each() {
        let case = Case::new();
        let account = RecoveryAccount {
            era: 1,
            version: 1_000_000_000,
            at_ms: 5,
            what: "n1 is given up".to_owned(),
        };
        case.open().note(&account).unwrap();
        case.open().note(&account).unwrap();
        assert_eq!(case.open().accounts(), [account]);
    }
}
