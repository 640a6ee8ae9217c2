//! A model of one erasure-coded chunk. Each disk follows the repair plan, while members stop answering, move, lose pieces and
//! are wiped.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use proptest::prelude::*;
use ringfort_ring::assign::first_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, NodeId};
use ringfort_ring::layout::{Layout, Member, Members};
use ringfort_ring::level::Level;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The first erasure-coded partition.
const PARTITION: PartitionId = PartitionId(1);
const SPARE_DISKS: u8 = 2;

/// Layouts with the erasure codes 2+1, 4+2 and 8+3, and one disk on each node.
static LAYOUTS: LazyLock<[Layout; 3]> = LazyLock::new(|| {
    [(2, 1), (4, 2), (8, 3)].map(|(k, m)| {
        let node = |n: u8| NodeSpec {
            id: NodeId::from_u128(n.into()),
            name: format!("n{n}"),
            address: format!("n{n}:1"),
            zone: String::new(),
            disks: vec![DiskSpec {
                id: DiskId::from_u128(n.into()),
                capacity_bytes: 1 << 30,
            }],
        };
        let nodes: Vec<_> = (1..=k + m + SPARE_DISKS).map(node).collect();
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 3,
            control: Topology::suggest_control(&nodes, 3),
            nodes,
        };
        let mut layout = first_layout(&topology, 1).unwrap();
        layout.level = Level::NEWEST;
        layout.with_first_code(Code::new(k, m).unwrap()).unwrap()
    })
});

/// Bit n stands for the disk with index n.
type DiskSet = u16;

struct Model {
    layout: Layout,
    chunk: PieceId,
    pieces: BTreeSet<(DiskId, Piece)>,
    ended: Vec<Replica>,
}

impl Model {
    /// Models the state after a write. `fragments` is a bit mask of the members that received their fragment, and `wholes` of
    /// those that received a whole copy of the chunk.
    fn new(code: usize, chunk: PieceId, fragments: u16, wholes: u16) -> Self {
        ringfort_ring::invariant::enable();
        let (layout, mut pieces) = (LAYOUTS[code].clone(), BTreeSet::new());
        for slot in layout.slots(PARTITION).unwrap().all() {
            if fragments >> slot.index & 1 == 1 && chunk.piece() == Piece::Whole {
                pieces.insert((slot.replica.disk, Piece::Fragment(slot.index)));
            }
            if wholes >> slot.index & 1 == 1 {
                pieces.insert((slot.replica.disk, chunk.piece()));
            }
        }
        Self {
            layout,
            chunk,
            pieces,
            ended: Vec::new(),
        }
    }

    fn slots(&self) -> Slots {
        self.layout.slots(PARTITION).unwrap()
    }

    fn on(&self, disk: DiskId) -> Vec<Piece> {
        self.pieces
            .iter()
            .filter(|it| it.0 == disk)
            .map(|it| it.1)
            .collect()
    }

    fn survey<'a>(&self, slots: &'a Slots, asker: DiskId, down: DiskSet) -> Survey<'a> {
        let members = slots
            .all()
            .map(|slot| slot.replica)
            .filter(|it| !self.ended.contains(it));
        let is_down = |it: &Replica| {
            it.disk != asker && down >> self.layout.disk(it.disk).unwrap().0 & 1 == 1
        };
        let (silent, up): (Vec<_>, Vec<_>) = members.partition(is_down);
        let held = up
            .into_iter()
            .flat_map(|it| self.on(it.disk).into_iter().map(move |piece| (it, piece)));
        Survey {
            slots,
            partition: PARTITION,
            chunk: self.chunk,
            held: held.collect(),
            silent,
        }
    }

    /// Makes pieces on the member `own` for as long as the plan asks for them, and returns the plan's final step.
    fn repair_chunk(&mut self, survey: &mut Survey<'_>, own: Replica) -> Step {
        while let Step::Make { piece, from } = survey.next_step(own) {
            let sources: BTreeSet<_> = from.iter().map(|(_, source)| *source).collect();
            assert!(
                sources.contains(&piece) || self.suffice(&sources),
                "{piece:?} from {from:?}"
            );
            self.pieces.insert((own.disk, piece));
            survey.held.push((own, piece));
        }
        survey.next_step(own)
    }

    /// Lets one disk act: a member repairs the chunk, and a former member hands over its pieces.
    fn work(&mut self, disk: usize, down: DiskSet) {
        let (slots, disk) = (
            self.slots(),
            self.layout.disks[disk % self.layout.disks.len()].id,
        );
        let mut survey = self.survey(&slots, disk, down);
        if let Some(own) = slots
            .all()
            .find(|it| it.replica.disk == disk && !self.ended.contains(&it.replica))
        {
            if self.repair_chunk(&mut survey, own.replica) == Step::Done && survey.is_complete() {
                self.pieces
                    .retain(|it| it.0 != disk || Some(it.1) == survey.piece_for(own));
            }
        } else if !slots.is_joint() && slots.index_of(disk).is_none() {
            for piece in self.on(disk) {
                for to in survey
                    .recipients(piece)
                    .into_iter()
                    .filter(|it| !self.ended.contains(it))
                {
                    self.pieces.insert((to.disk, piece));
                    survey.held.push((to, piece));
                }
                if survey.may_release(piece) {
                    self.pieces.remove(&(disk, piece));
                }
            }
        }
    }

    /// Replaces the member at `index` with a spare disk, and returns whether that disk could finish joining. If not, the old
    /// member stays.
    fn replace(&mut self, index: usize, down: DiskSet) -> bool {
        let old = self.layout.rows[1].wanted().to_vec();
        let (mut new, index) = (old.clone(), index % old.len());
        self.layout.version += 1;
        let mut free = (0..).filter(|disk| old.iter().all(|it| it.disk != *disk));
        new[index] = Member {
            disk: free.nth(usize::from(down & 1)).unwrap(),
            joined: Epoch(self.layout.version),
        };
        self.layout.rows[1].members = Members::Joint {
            old: old.clone(),
            new: new.clone(),
        };
        let slots = self.slots();
        let own = slots.wanted()[index].replica;
        let mut survey = self.survey(&slots, own.disk, down);
        let members = slots.all().map(|slot| slot.replica);
        let listed: Vec<_> = members
            .filter(|it| !survey.silent.contains(it) && !self.ended.contains(it))
            .collect();
        let has_taken = survey.held.is_empty() || self.repair_chunk(&mut survey, own) != Step::Wait;
        let has_synced = has_taken && has_heard_enough(&slots, &listed, &survey.silent);
        self.layout.rows[1].members = Members::Stable(if has_synced { new } else { old });
        has_synced
    }

    /// Runs all repairs, with every disk up.
    fn settle(&mut self) {
        for slot in self.slots().old() {
            assert!(!self.ended.contains(&slot.replica) || self.replace(slot.index.into(), 0));
        }
        for disk in 0..3 * self.layout.disks.len() {
            self.work(disk, 0);
        }
    }

    fn suffice(&self, pieces: &BTreeSet<Piece>) -> bool {
        pieces.contains(&self.chunk.piece())
            || pieces.len() >= self.layout.code_of(PARTITION).unwrap().k()
    }

    /// Whether the chunk stays readable after the loss of any one member. A fragment counts only if its assigned member holds it,
    /// because readers look nowhere else.
    fn survives_a_loss(&self) -> bool {
        let slots = self.slots();
        slots.all().all(|lost| {
            let others = slots.all().filter(|slot| *slot != lost);
            let sought = others.flat_map(|it| {
                [Piece::Fragment(it.index), self.chunk.piece()]
                    .map(|piece| (it.replica.disk, piece))
            });
            self.suffice(
                &sought
                    .filter(|it| self.pieces.contains(it))
                    .map(|it| it.1)
                    .collect(),
            )
        })
    }

    fn distinct(&self) -> BTreeSet<Piece> {
        self.pieces.iter().map(|it| it.1).collect()
    }
}

/// Generates bit masks in which about one bit in four is set.
fn few() -> impl Strategy<Value = u16> {
    any::<(u16, u16)>().prop_map(|(a, b)| a & b)
}

fn coded() -> PieceId {
    PieceId::new([1; 16], 0, Piece::Whole)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4 * ProptestConfig::default().cases))]

    #[test]
    fn repairs_never_weaken_a_chunk_and_end_with_exactly_its_pieces(
        code in 0..3_usize,
        (random, is_small) in any::<([u8; 16], bool)>(),
        (fragments, wholes) in (any::<u16>(), few()),
        events in prop::collection::vec((0..10, 0..1_000_usize, few()), 0..12),
    ) {
        let chunk = PieceId::new(random, 0, if is_small { Piece::Small } else { Piece::Whole });
        let mut model = Model::new(code, chunk, fragments, wholes);
        let written = model.distinct();
        for (kind, at, down) in events {
            let was_safe = model.survives_a_loss();
            match kind {
                0..4 => model.work(at, down),
                4..8 => _ = model.replace(at, down),
                // One member loses its pieces, through corruption or a wiped disk.
                _ if was_safe && model.ended.is_empty() => {
                    let slots = model.slots();
                    let victim = slots.old()[at % slots.old().len()].replica;
                    model.pieces.retain(|it| it.0 != victim.disk);
                    model.ended.extend((kind == 9).then_some(victim));
                    continue;
                }
                _ => {}
            }
            prop_assert!(model.survives_a_loss() || !was_safe, "{:?}", model.pieces);
        }
        model.settle();
        if model.suffice(&written) {
            let slots = model.slots();
            let count = if is_small { slots.code().m() + 1 } else { slots.code().width() };
            prop_assert_eq!(model.pieces.len(), count);
            prop_assert!(model.survives_a_loss() && model.survey(&slots, DiskId::from_u128(0), 0).is_complete());
        } else {
            prop_assert_eq!(model.distinct(), written);
        }
        for index in 0..3 {
            prop_assert!(model.replace(index, 0), "a move is blocked");
        }
    }
}

/// Returns the disks at the given positions in the partition's list of members.
fn disks(model: &Model, slots: &[usize]) -> DiskSet {
    slots
        .iter()
        .map(|at| 1_u16 << model.layout.rows[1].wanted()[*at].disk)
        .sum()
}

#[test]
fn a_join_waits_for_members_that_may_hold_what_it_needs() {
    // A new member cannot join while members 0 and 1 are both down. In the first case they hold the only two copies of the chunk.
    // In the second they hold two of its five fragments, and decoding needs four.
    for (fragments, wholes, moved) in [(0, 0b11, 0), (0b1_1111, 0, 5)] {
        let mut model = Model::new(1, coded(), fragments, wholes);
        assert!(!model.replace(moved, disks(&model, &[0, 1])));
        assert!(model.replace(moved, disks(&model, &[0])));
    }
    // Seven of eleven members are a majority, but decoding needs eight.
    let mut model = Model::new(2, coded(), 0, 0);
    assert!(!model.replace(0, disks(&model, &[1, 2, 3, 4])));
    assert!(model.replace(0, disks(&model, &[1, 2, 3])));
}

#[test]
fn a_former_member_keeps_its_fragment_until_the_members_can_do_without() {
    let mut model = Model::new(0, coded(), 0b111, 0);
    let former = usize::from(model.layout.rows[1].wanted()[0].disk);
    assert!(model.replace(0, 0));
    let slots = model.slots();
    model
        .pieces
        .retain(|it| slots.index_of(it.0).is_none_or(|index| index == 2));
    model.work(former, disks(&model, &[0]));
    model.settle();
    assert!(model.survives_a_loss());
}

#[test]
fn redundancy_counts_the_worst_losses() {
    for (fragments, wholes, expected) in [
        (0b11_1111, 0, 2),
        (0b1_1111, 0, 1),
        (0b1111, 0, 0),
        (0b11, 0b11, 1),
        (0b1111, 0b1, 0),
        (0b1111, 0b1_0000, 1),
    ] {
        let model = Model::new(1, coded(), fragments, wholes);
        assert_eq!(
            model
                .survey(&model.slots(), DiskId::from_u128(0), 0)
                .redundancy(),
            expected
        );
    }
}
