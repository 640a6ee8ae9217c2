//! A node's part in the control register: what it has promised and accepted, made durable before it answers.
//!
//! Every node keeps one, even outside the control set: a change of the set asks the new members before they are members, and a
//! node that has left answers those who still count it. Left out: who proposes (see `plane`).
//!
//! A node that has lost its file must not answer as if it had promised nothing: a majority that it was part of would have
//! forgotten. The file is created at the first start, before any layout can name the node, so a member of the control set
//! without one has lost it. It then abstains until a layout has replaced it.

use crate::arrival::Arrival;
use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::layout_store::LayoutStore;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control::{Acceptor, Promise, Refusal};
use ringfort_ring::id::{Era, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::ControlStandingReply;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE_NAME: &str = "control";
const FORMAT_VERSION: u8 = 2;
/// The file with the old and the new address of a node that has accepted a recovery at the new one.
const CONFIRMED_MOVE: &str = "moved";

/// A node's durable acceptor.
#[derive(derive_more::Debug)]
#[debug("ControlAcceptor {{ path: {path:?}, .. }}")]
pub struct ControlAcceptor {
    path: PathBuf,
    node: NodeId,
    layouts: Arc<LayoutStore>,
    state: Mutex<State>,
    arrival: Mutex<Option<Arrival>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    acceptor: Acceptor,
    /// Whether an earlier state is gone.
    is_lost: bool,
}

#[cfg(test)]
ringfort_pins::pin!("file-control", types: [State]);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum AcceptorError {
    /// This node must not answer as an acceptor.
    #[error(
        "this node has lost its `control` file and no longer takes part in decisions about the layout: replace it in the \
         control set"
    )]
    Lost,
    /// It may be a clone.
    #[error("this node has a new address, and votes there only with --moved-from")]
    Moved,
    /// The layout belongs to another cluster, or breaks a rule.
    #[error("{0}")]
    Foreign(String),
    /// The state cannot be written.
    #[error(transparent)]
    File(#[from] FileError),
}

impl ControlAcceptor {
    /// Opens or creates a node's acceptor. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors. A damaged file counts as lost.
    pub fn open(folder: &Path, node: NodeId, layouts: Arc<LayoutStore>) -> Result<Self, FileError> {
        let path = folder.join(FILE_NAME);
        let kept = match checksummed::read(&path, Secrecy::Plain, |bytes| decode(&path, bytes)) {
            Ok(kept) => kept,
            Err(FileError::Damaged { why, .. }) => {
                tracing::error!(path = %path.display(), %why, "the `control` file is damaged");
                Some(State {
                    is_lost: true,
                    ..State::default()
                })
            }
            Err(error) => return Err(error),
        };
        let is_new = kept.is_none();
        let state = kept.unwrap_or_else(|| State {
            // The first layout is decided without this register.
            is_lost: layouts
                .current()
                .is_some_and(|layout| layout.version > 1 && is_control(&layout, node)),
            ..State::default()
        });
        if state.is_lost {
            tracing::error!(
                %node,
                "this node has lost its `control` file and no longer takes part in decisions about the layout: replace it \
                 in the control set with `ringfort layout apply --control`; if it is the only node of the control set, run \
                 `ringfort unsafe-recover`. After `ringfort cluster restore`, this is expected: follow that command instead"
            );
        }
        if is_new {
            write(&path, &state)?;
        }
        Ok(Self {
            path,
            node,
            layouts,
            state: Mutex::new(state),
            arrival: Mutex::default(),
        })
    }

    /// Makes it abstain while the layout has its node at another address, unless a recovery has confirmed that move. Blocks.
    ///
    /// # Errors
    /// I/O errors.
    pub fn set_arrival(&self, arrival: Arrival) -> Result<(), FileError> {
        let path = self.path.with_file_name(CONFIRMED_MOVE);
        let stored = file::read(&path)?;
        let is_confirmed =
            stored.is_some() && stored == self.describe_move(&arrival).map(String::into_bytes);
        if stored.is_some() && !is_confirmed {
            file::remove(&path)?;
        }
        *self.arrival.lock() = (!is_confirmed).then_some(arrival);
        Ok(())
    }

    /// The node's address in the layout and its present one, if they differ.
    fn describe_move(&self, arrival: &Arrival) -> Option<String> {
        let layout = self.layouts.current()?;
        let (_, own) = layout.node(self.node)?;
        (own.address != arrival.address).then(|| format!("{} {}\n", own.address, arrival.address))
    }

    /// Records in a folder that its node's promises are lost. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors.
    pub fn mark_lost(folder: &Path) -> Result<(), FileError> {
        let state = State {
            is_lost: true,
            ..State::default()
        };
        write(&folder.join(FILE_NAME), &state)
    }

    /// Lets the node of a folder vote as if it had promised nothing. Only for the sole node of a cluster, with the newest layout
    /// that was ever visible: no other process can have relied on its promises. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors.
    pub fn reset(folder: &Path) -> Result<(), FileError> {
        write(&folder.join(FILE_NAME), &State::default())
    }

    /// Whether something was accepted here that is newer than the layout known to be chosen: a proposer may have stopped
    /// half-way, and it should be settled. Returns `false` instead of waiting for the state, which is locked during writes.
    pub fn has_unsettled(&self) -> bool {
        let chosen = self.layouts.current();
        let state = self.state.try_lock();
        state.is_some_and(|state| state.acceptor.is_ahead_of(chosen.as_deref()))
    }

    /// The node that it belongs to.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// This node's standing in the control register, ignoring recoveries.
    pub fn standing(&self) -> ControlStandingReply {
        let chosen = self.layouts.current();
        let state = self.state.lock();
        let is_open = state.acceptor.is_ahead_of(chosen.as_deref());
        let open = state.acceptor.value().filter(|_| is_open);
        let awaited = open.map(|open| {
            let (control, before) = open.control_ids();
            [control, before]
        });
        let mut awaited: Vec<_> = awaited.into_iter().flatten().collect();
        awaited.retain(|set| !set.is_empty());
        let is_member = chosen.is_none_or(|chosen| is_control(&chosen, self.node));
        ControlStandingReply {
            // Once out of the control set, it is not bound by what it forgot.
            is_lost: state.is_lost && is_member,
            accepted: state.acceptor.value().map(|layout| layout.era),
            awaited,
            taken: None,
        }
    }

    /// Notes that this node has accepted a recovery that is not in effect here yet, so what it lost no longer binds it. Until
    /// the recovery is in effect nothing is decided with this node; later layouts follow from that recovery alone, and this
    /// node has accepted none of them. Durable; blocks on the disk.
    ///
    /// # Errors
    /// I/O errors.
    pub fn begin_anew(&self) -> Result<(), FileError> {
        let mut state = self.state.lock();
        if state.is_lost {
            // The operator has chosen this copy, wherever it runs. A restart may come before the layout has its new address.
            let mut arrival = self.arrival.lock();
            if let Some(moved) = arrival.as_ref().and_then(|it| self.describe_move(it)) {
                let path = self.path.with_file_name(CONFIRMED_MOVE);
                file::write_durably(&path, moved.as_bytes(), Secrecy::Plain)?;
            }
            write(&self.path, &State::default())?;
            *state = State::default();
            *arrival = None;
        }
        Ok(())
    }

    /// The era of what was accepted here last.
    pub fn accepted_era(&self) -> Option<Era> {
        self.state.lock().acceptor.value().map(|layout| layout.era)
    }

    /// Answers a Prepare; a promise is durable. Blocks on the disk.
    ///
    /// # Errors
    /// If it can neither promise nor refuse.
    pub fn prepare(
        &self,
        ballot: Ballot,
        known: (Era, u64),
    ) -> Result<Result<Promise, Refusal>, AcceptorError> {
        self.answer(|acceptor, chosen| acceptor.prepare(ballot, known, chosen))
    }

    /// Answers an Accept; a yes is durable. Blocks on the disk.
    ///
    /// # Errors
    /// If it can neither accept nor refuse.
    pub fn accept(
        &self,
        ballot: Ballot,
        layout: &Layout,
    ) -> Result<Result<(), Refusal>, AcceptorError> {
        if layout.cluster != self.layouts.cluster() {
            return Err(AcceptorError::Foreign(
                "the layout belongs to another cluster".to_owned(),
            ));
        }
        layout
            .check()
            .map_err(|why| AcceptorError::Foreign(why.to_string()))?;
        self.answer(|acceptor, chosen| acceptor.accept(ballot, layout, chosen))
    }

    fn answer<T>(
        &self,
        rule: impl FnOnce(&mut Acceptor, Option<&Layout>) -> Result<T, Refusal>,
    ) -> Result<Result<T, Refusal>, AcceptorError> {
        // Held over the write, so that nothing is answered from a state that is not durable yet.
        let mut state = self.state.lock();
        let chosen = self.layouts.current();
        if let (Some(arrival), Some(chosen)) = (&*self.arrival.lock(), &chosen)
            && !arrival.may_vote(chosen)
        {
            return Err(AcceptorError::Moved);
        }
        let mut next = state.clone();
        // Once out of the control set, it is not bound by what it forgot: a caller that still counts it is shown the layout
        // that removed it.
        if next.is_lost
            && chosen
                .as_ref()
                .is_some_and(|chosen| !is_control(chosen, self.node))
        {
            next = State::default();
        }
        let answer = rule(&mut next.acceptor, chosen.as_deref());
        if next.is_lost {
            return match answer {
                Err(refusal) if refusal.newer.is_some() => Ok(Err(refusal)),
                _ => Err(AcceptorError::Lost),
            };
        }
        if next != *state {
            // A sole node's only proposer ends with its process, and acts on a layout only once that is stored. So this file is
            // not needed, and a server with several disks can decide while the first one is away.
            let is_sole = |layout: &Layout| layout.nodes.len() == 1;
            let is_private =
                chosen.as_deref().is_some_and(is_sole) && next.acceptor.value().is_none_or(is_sole);
            if !(is_private && self.layouts.is_mirrored()) {
                write(&self.path, &next)?;
            }
            *state = next;
        }
        Ok(answer)
    }
}

fn is_control(layout: &Layout, node: NodeId) -> bool {
    let (control, before) = layout.control_ids();
    control.contains(&node) || before.contains(&node)
}

fn write(path: &Path, state: &State) -> Result<(), FileError> {
    let body = postcard::to_vec(state).expect("the state is plain data");
    let framed = file::frame(Kind::Control, FORMAT_VERSION, &body);
    checksummed::write(path, &framed, Secrecy::Plain)
}

fn decode(path: &Path, bytes: &[u8]) -> Result<State, FileError> {
    file::decode(Kind::Control, &[FORMAT_VERSION], path, bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::{ClusterId, Incarnation};

    const OWN: NodeId = NodeId::from_u128(1);

    fn at(time: u64) -> Ballot {
        Ballot {
            time: Timestamp(time),
            incarnation: Incarnation([1; 16]),
        }
    }

    struct Case {
        folder: tempfile::TempDir,
        layouts: Arc<LayoutStore>,
    }

    impl Case {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let cluster = ClusterId::from_u128(7);
            let layouts = Arc::new(LayoutStore::open(folder.path(), cluster).unwrap());
            Self { folder, layouts }
        }

        fn open(&self) -> ControlAcceptor {
            ControlAcceptor::open(self.folder.path(), OWN, Arc::clone(&self.layouts)).unwrap()
        }

        fn path(&self) -> PathBuf {
            self.folder.path().join(FILE_NAME)
        }
    }

    #[test]
    fn what_was_promised_and_accepted_survives_a_restart() {
        let case = Case::new();
        let known = (Era(0), 0);
        assert!(case.open().prepare(at(5), known).unwrap().is_ok());
        assert!(case.open().prepare(at(4), known).unwrap().is_err());
        let next = layout(7, 1, "a:1");
        assert!(case.open().accept(at(6), &next).unwrap().is_ok());
        let acceptor = case.open();
        assert!(acceptor.has_unsettled());
        let promise = acceptor.prepare(at(7), known).unwrap().unwrap();
        assert_eq!(
            (promise.accepted, promise.newer),
            (at(6), Some(next.clone()))
        );
        case.layouts.adopt(next).unwrap();
        assert!(!acceptor.has_unsettled());
        assert!(matches!(
            acceptor.accept(at(9), &layout(8, 2, "a:1")),
            Err(AcceptorError::Foreign(_))
        ));
    }

    #[test]
    fn a_recovery_confirms_one_new_address_until_the_layout_has_it() {
        let case = Case::new();
        let mut layout = crate::restored::tests::three_nodes();
        case.layouts.adopt(layout.clone()).unwrap();
        let start_at = |address: &str| {
            let acceptor = case.open();
            let arrival = Arrival {
                node: OWN,
                address: address.to_owned(),
                moved_from: None,
            };
            acceptor.set_arrival(arrival).unwrap();
            acceptor
        };
        let abstains = |address| {
            matches!(
                start_at(address).prepare(at(5), (Era(0), 0)),
                Err(AcceptorError::Moved)
            )
        };

        ControlAcceptor::mark_lost(case.folder.path()).unwrap();
        assert!(abstains("new:1"));
        start_at("new:1").begin_anew().unwrap();
        assert!(!abstains("new:1"));

        layout.version += 1;
        layout.nodes[0].address = "later:1".to_owned();
        case.layouts.adopt(layout).unwrap();
        assert!(abstains("new:1"));
    }

    /// An acceptor that answered with an empty memory would let a second layout of a version be chosen.
    #[test]
    fn a_member_that_lost_its_file_stands_aside_until_it_is_replaced() {
        let case = Case::new();
        drop(case.open());
        case.layouts.adopt(layout(7, 2, "a:1")).unwrap();
        assert!(case.open().prepare(at(5), (Era(0), 2)).unwrap().is_ok());
        std::fs::remove_file(case.path()).unwrap();
        for _ in 0..2 {
            let lost = case.open();
            let answer = lost.prepare(at(6), (Era(0), 2));
            assert!(matches!(answer, Err(AcceptorError::Lost)), "{answer:?}");
            // What it knows to be chosen it still says.
            let behind = lost.prepare(at(6), (Era(0), 1)).unwrap().unwrap_err();
            assert_eq!(behind.newer.unwrap().version, 2);
        }
        let mut without = layout(7, 3, "a:1");
        without.nodes[0].id = NodeId::from_u128(9);
        case.layouts.adopt(without).unwrap();
        assert!(case.open().prepare(at(6), (Era(0), 3)).unwrap().is_ok());
        assert!(case.open().prepare(at(5), (Era(0), 3)).unwrap().is_err());
    }

    /// A lost file alone does not say so where the first layout still counts.
    #[test]
    fn a_member_whose_promises_are_marked_lost_stands_aside() {
        let case = Case::new();
        case.layouts.adopt(layout(7, 1, "a:1")).unwrap();
        ControlAcceptor::mark_lost(case.folder.path()).unwrap();
        let answer = case.open().prepare(at(5), (Era(0), 1));
        assert!(matches!(answer, Err(AcceptorError::Lost)), "{answer:?}");
    }

    #[test]
    fn a_damaged_file_is_a_lost_one_and_a_first_start_is_none() {
        let case = Case::new();
        case.layouts.adopt(layout(7, 1, "a:1")).unwrap();
        assert!(case.open().prepare(at(5), (Era(0), 1)).unwrap().is_ok());
        let mut bytes = std::fs::read(case.path()).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        std::fs::write(case.path(), &bytes).unwrap();
        // The second copy remembers.
        let answer = case.open().prepare(at(4), (Era(0), 1));
        assert!(answer.unwrap().is_err());
        std::fs::write(case.path(), &bytes).unwrap();
        std::fs::write(case.folder.path().join("control.new"), &bytes).unwrap();
        let answer = case.open().prepare(at(6), (Era(0), 1));
        assert!(matches!(answer, Err(AcceptorError::Lost)));
    }
}
