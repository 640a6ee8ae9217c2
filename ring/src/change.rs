//! Changes to the layout's nodes, disks and settings, requested by an operator or by the node that drives repairs.
//!
//! A change only states the goal, such as a disk's new weight. [`crate::assign::advance()`] then moves the partitions. Applying a
//! change yields the next layout version, or an error that tells the operator what to do. Changes are sent in postcard encoding,
//! so only append variants: never reorder or remove them.

use crate::assign::{self, Obstacles};
use crate::class::{self, ClassName, ClassRule};
use crate::code::Code;
use crate::id::{DiskId, Epoch, Era, NodeId};
use crate::layout::{DiskEntry, DiskStanding, Layout, LayoutError, NodeEntry, NodeStanding};
use crate::level::Level;
use crate::pool::{self, ChunkHome};
use crate::readmit;
use alloc::format;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A change to the layout.
///
/// [`Change::Apply`] groups several changes. This type forbids an `Apply` inside another `Apply`, so that input from the network
/// cannot nest deeply.
pub type LayoutChange = Change<Change<Never>>;

/// A change to the layout. `Inner` is the type of the changes that [`Change::Apply`] groups. See [`LayoutChange`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change<Inner> {
    /// Sets a disk's weight. Disks get partitions in proportion to their weights, so 0 drains the disk.
    SetWeight {
        /// Which disk.
        disk: DiskId,
        /// The disk's weight.
        bytes: u64,
    },
    /// All of a node's disks, or one disk, get weight 0: their partitions move away.
    Drain(Drained),
    /// A node moves to another failure domain.
    SetZone {
        /// Which node.
        node: NodeId,
        /// The node's new zone.
        zone: alloc::string::String,
    },
    /// Marks a node as in service, in maintenance or out.
    SetStanding {
        /// Which node.
        node: NodeId,
        /// The node's new standing.
        standing: NodeStanding,
    },
    /// Gives up a disk that is lost or can no longer be trusted. This is refused if the other disks could not continue without it.
    DiskOut {
        /// Which disk.
        disk: DiskId,
    },
    /// Removes a node that holds no partitions.
    RemoveNode {
        /// Which node.
        node: NodeId,
    },
    /// Removes a disk that holds no partitions.
    RemoveDisk {
        /// Which disk.
        disk: DiskId,
    },
    /// Sets the number of replicas of a partition: 1, 3 or 5.
    SetReplicas(u8),
    /// Pauses rebalancing, so that only repairs start new moves.
    Pause,
    /// Resumes rebalancing.
    Resume,
    /// Reverts all moves except repairs, puts back the weights from before their last change, and pauses balancing.
    Abort,
    /// Starts to replace the control set, the nodes that vote on layout changes. The old set stays in `Layout::control_before`,
    /// and keeps voting, until a majority of the new set has caught up.
    SetControl {
        /// 1, 3 or 5 nodes.
        nodes: Vec<NodeId>,
    },
    /// Applies several changes in order. If one fails, none takes effect.
    Apply(Vec<Inner>),
    /// Raises the feature level. The caller must check that every process supports the new level.
    SetLevel(Level),
    /// Defines or changes where a storage class keeps its replicas.
    SetClass {
        /// Which class.
        name: ClassName,
        /// The class's replicas and zones.
        rule: ClassRule,
    },
    /// Revokes the certificate of a gateway, or of a node that has been removed from the layout.
    Revoke(NodeId),
    /// The erasure code for a storage class's new chunks.
    SetCode {
        /// Which class; `None` for `STANDARD`.
        class: Option<ClassName>,
        /// The new code, or `None` to go back to replicas.
        code: Option<Code>,
        /// The zones that may hold the fragments. An empty list allows all zones.
        zones: Vec<alloc::string::String>,
    },
    /// Brings a disk that is out back in. The caller must have the disk checked first (see [`readmit`]).
    DiskIn {
        /// Which disk.
        disk: DiskId,
    },
    /// Ends the deletion hold of this era. The caller must have shown the operator what is due.
    ReleaseDeletions(Era),
}

/// What is drained.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Drained {
    /// A node, with all its disks.
    Node(NodeId),
    /// One disk.
    Disk(DiskId),
}

/// An uninhabited type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Never {}

/// The error from [`apply`] if a change is already in place. Never change this text: other software releases recognise the error
/// by it.
pub const UNCHANGED: &str = "the layout is so already: nothing was changed";

/// The error for a change that this release cannot decode.
pub const UNSUPPORTED: &str = "this release does not support this change";

/// Whether the error text `refusal` means that the refusing process does not know this kind of change. A process that runs a
/// newer release might accept the change.
pub fn is_for_newer_releases(refusal: &str) -> bool {
    refusal == UNSUPPORTED
}

/// A change that can be applied to a layout.
trait Step {
    fn apply_to(&self, layout: &mut Layout, obstacles: &Obstacles) -> Result<(), LayoutError>;

    /// Whether the change must be refused if it leaves too few disks for the replicas. This is false for changes that only record
    /// what has already happened, such as the loss of a disk.
    fn needs_room(&self) -> bool;

    /// Whether the change puts back the previous weights.
    fn aborts(&self) -> bool;

    /// The highest feature level that the change asks for.
    fn level(&self) -> Option<Level>;
}

/// The feature level that a change asks for, if any: every process must support it.
pub fn level_of(change: &LayoutChange) -> Option<Level> {
    change.level()
}

/// Whether a change asks to bring a disk back in.
pub fn brings_disks_in(change: &LayoutChange) -> bool {
    match change {
        Change::Apply(changes) => changes.iter().any(|it| matches!(it, Change::DiskIn { .. })),
        change => matches!(change, Change::DiskIn { .. }),
    }
}

/// Returns the next version of `layout`, with `change` applied.
///
/// # Errors
/// A message for the operator if the change names something unknown, leaves too few disks, changes nothing, or makes the layout
/// invalid.
pub fn apply(layout: &Layout, change: &LayoutChange) -> Result<Layout, LayoutError> {
    apply_around(layout, change, &Obstacles::default())
}

/// Like [`apply`], but an abort also keeps the moves that rebuild the overdue disks in `obstacles`.
///
/// # Errors
/// As [`apply`].
pub fn apply_around(
    layout: &Layout,
    change: &LayoutChange,
    obstacles: &Obstacles,
) -> Result<Layout, LayoutError> {
    let mut next = layout.clone();
    change.apply_to(&mut next, obstacles)?;
    // Some steps (removals) bump the version themselves. Undo that: this function bumps it once.
    next.version = layout.version;
    if next == *layout {
        return Err(UNCHANGED.into());
    }
    if change.needs_room() {
        check_room(layout, &next)?;
        check_drains(layout, &next, change)?;
    }

    // Save the previous weights, so that an abort can restore them. An abort itself saves nothing. Otherwise it would save the
    // rejected weights, and a second abort would bring them back.
    if !change.aborts() && changes_weights(layout, &next) {
        for disk in &mut next.disks {
            let before = layout
                .disk(disk.id)
                .map(|(_, before)| before.capacity_bytes);
            disk.capacity_before_bytes = before.unwrap_or(disk.capacity_bytes);
        }
    }

    next.version = layout.version.saturating_add(1);
    next.check()?;
    next.assert_epochs_follow(layout);
    Ok(next)
}

fn changes_weights(before: &Layout, after: &Layout) -> bool {
    after.disks.iter().any(|disk| {
        let was = before.disk(disk.id).map(|(_, was)| was.capacity_bytes);
        was.is_some_and(|was| was != disk.capacity_bytes)
    })
}

/// Refuses a change that leaves too few disks with a weight for a partition's replicas or fragments. A shortage that already
/// existed in `before` is allowed, as long as it gets no worse.
fn check_room(before: &Layout, after: &Layout) -> Result<(), LayoutError> {
    let mut sections_before = before.sections().take_while(|it| it.coding.is_none());
    for section in after.sections().take_while(|it| it.coding.is_none()) {
        let tables = &section.layout;
        let needed = usize::from(tables.replicas);
        let left = tables.weighted_disks();
        let is_no_worse = sections_before.next().is_some_and(|was| {
            left >= was.layout.weighted_disks() && tables.replicas <= was.layout.replicas
        });
        if left < needed && !is_no_worse {
            return Err(match section.home {
                ChunkHome::Class(name) => class::no_room(name, tables),
                ChunkHome::Standard | ChunkHome::Pool(_) => no_room(needed, left),
            });
        }
    }
    pool::check_room(before, after)
}

/// Refuses to drain a disk that is out if its partitions cannot leave it. Such a drain would only erase the weight that a
/// replacement inherits.
fn check_drains(before: &Layout, after: &Layout, change: &LayoutChange) -> Result<(), LayoutError> {
    let mut as_if_in = None;
    for (at, disk) in before.disks.iter().enumerate() {
        let id = disk.id;
        let is_drained = match change {
            Change::Apply(changes) => changes.iter().any(|it| drains(it, before, id)),
            change => drains(change, before, id),
        };
        if !is_drained || !before.is_disk_out(disk) || !after.has_partitions(id) {
            continue;
        }
        let stays_out = after.disk(id).is_some_and(|(_, it)| after.is_disk_out(it));
        if stays_out && !after.can_lose(id) {
            return Err(format!(
                "disk {id} cannot be drained: it is out, and too few other disks hold its partitions"
            )
            .into());
        }
        let layout = as_if_in.get_or_insert_with(|| before.clone());
        layout.disks[at].standing = DiskStanding::In;
        layout.nodes[usize::from(disk.node)].standing = NodeStanding::In;
    }
    as_if_in.map_or(Ok(()), |layout| check_room(&layout, after))
}

fn drains<Inner>(change: &Change<Inner>, layout: &Layout, id: DiskId) -> bool {
    match change {
        Change::SetWeight { disk, bytes: 0 } | Change::Drain(Drained::Disk(disk)) => *disk == id,
        Change::Drain(Drained::Node(node)) => layout.node_of(id).is_some_and(|it| it.id == *node),
        _ => false,
    }
}

fn no_room(needed: usize, left: usize) -> LayoutError {
    format!(
        "{needed} replicas need {needed} disks with a weight, but only {left} would be left: give other disks a weight \
         first, or choose fewer replicas"
    )
    .into()
}

impl Step for Never {
    fn apply_to(&self, _: &mut Layout, _: &Obstacles) -> Result<(), LayoutError> {
        match *self {}
    }

    fn needs_room(&self) -> bool {
        match *self {}
    }

    fn aborts(&self) -> bool {
        match *self {}
    }

    fn level(&self) -> Option<Level> {
        match *self {}
    }
}

impl<Inner: Step> Step for Change<Inner> {
    fn apply_to(&self, layout: &mut Layout, obstacles: &Obstacles) -> Result<(), LayoutError> {
        match self {
            Self::SetWeight { disk, bytes } => set_weight(layout, *disk, *bytes)?,
            Self::Drain(Drained::Disk(disk)) => disk_mut(layout, *disk)?.capacity_bytes = 0,
            Self::Drain(Drained::Node(node)) => drain_node(layout, *node)?,
            Self::SetZone { node, zone } => set_zone(node_mut(layout, *node)?, zone)?,
            Self::SetStanding { node, standing } => {
                node_mut(layout, *node)?.standing = *standing;
            }
            Self::DiskOut { disk } => put_out(layout, *disk)?,
            Self::DiskIn { disk } => readmit::bring_in(disk_mut(layout, *disk)?)?,
            Self::RemoveNode { node } => *layout = assign::remove_node(layout, *node)?,
            Self::RemoveDisk { disk } => *layout = assign::remove_disk(layout, *disk)?,
            Self::SetReplicas(replicas) => set_replicas(layout, *replicas)?,
            Self::Pause => layout.is_balancing_paused = true,
            Self::Resume => layout.is_balancing_paused = false,
            Self::Abort => *layout = assign::abort(layout, obstacles),
            Self::SetControl { nodes } => set_control(layout, nodes)?,
            Self::SetLevel(level) => set_level(layout, *level)?,
            Self::SetClass { name, rule } => class::define(layout, *name, rule)?,
            Self::SetCode { class, code, zones } => pool::set_code(layout, *class, *code, zones)?,
            Self::ReleaseDeletions(era) => {
                layout.check_release(*era)?;
                layout.deletions_held_since_ms = None;
            }
            Self::Revoke(id) => {
                layout.revoked.insert(*id);
            }
            Self::Apply(changes) => {
                // Some changes increment the version. Reset it after each one, so that the whole group produces a single new
                // version, and all epochs that it sets are equal.
                let version = layout.version;
                for change in changes {
                    change.apply_to(layout, obstacles)?;
                    layout.version = version;
                }
            }
        }
        Ok(())
    }

    fn needs_room(&self) -> bool {
        match self {
            Self::SetWeight { .. }
            | Self::Drain(_)
            | Self::SetZone { .. }
            | Self::RemoveNode { .. }
            | Self::RemoveDisk { .. }
            | Self::SetReplicas(_)
            | Self::SetControl { .. }
            | Self::SetClass { .. }
            | Self::SetCode { .. }
            | Self::Abort => true,
            Self::SetStanding { .. }
            | Self::DiskOut { .. }
            | Self::DiskIn { .. }
            | Self::Pause
            | Self::Resume
            | Self::Revoke(_)
            | Self::ReleaseDeletions(_)
            | Self::SetLevel(_) => false,
            Self::Apply(changes) => changes.iter().any(Step::needs_room),
        }
    }

    fn aborts(&self) -> bool {
        match self {
            Self::Abort => true,
            Self::Apply(changes) => changes.iter().any(Step::aborts),
            _ => false,
        }
    }

    fn level(&self) -> Option<Level> {
        match self {
            Self::SetLevel(level) => Some(*level),
            Self::Apply(changes) => changes.iter().filter_map(Step::level).max(),
            _ => None,
        }
    }
}

fn node_mut(layout: &mut Layout, id: NodeId) -> Result<&mut NodeEntry, LayoutError> {
    let mut nodes = layout.nodes.iter_mut();
    nodes
        .find(|node| node.id == id)
        .ok_or_else(|| format!("no node has the id {id}").into())
}

fn disk_mut(layout: &mut Layout, id: DiskId) -> Result<&mut DiskEntry, LayoutError> {
    let mut disks = layout.disks.iter_mut();
    disks
        .find(|disk| disk.id == id)
        .ok_or_else(|| format!("no disk has the id {id}").into())
}

fn set_weight(layout: &mut Layout, disk: DiskId, bytes: u64) -> Result<(), LayoutError> {
    let disk = disk_mut(layout, disk)?;
    if bytes > 0 && disk.standing == DiskStanding::Out {
        return Err(readmit::why_unusable(disk));
    }
    disk.capacity_bytes = bytes;
    let node = disk.node;
    // Clear the weights of this node's disks that are marked out. A replacement disk would normally inherit such a weight. That
    // must not happen once an operator has set a weight on this node by hand.
    let is_out_on_node =
        |other: &&mut DiskEntry| other.node == node && other.standing == DiskStanding::Out;
    for out in layout.disks.iter_mut().filter(is_out_on_node) {
        out.capacity_bytes = 0;
        out.capacity_before_bytes = 0;
    }
    Ok(())
}

/// Marks a disk out, unless that leaves a partition with too few members in service. Such a partition could neither move nor be
/// repaired, even if all its disks still worked.
fn put_out(layout: &mut Layout, disk: DiskId) -> Result<(), LayoutError> {
    let is_in = disk_mut(layout, disk)?.standing == DiskStanding::In;
    if is_in && !layout.can_lose(disk) {
        return Err(format!(
            "too few others hold the partitions of disk {disk}: without it, they could never be moved or repaired again"
        )
        .into());
    }
    disk_mut(layout, disk)?.standing = DiskStanding::Out;
    Ok(())
}

fn drain_node(layout: &mut Layout, node: NodeId) -> Result<(), LayoutError> {
    let Some((index, _)) = layout.node(node) else {
        return Err(format!("no node has the id {node}").into());
    };
    for disk in &mut layout.disks {
        if usize::from(disk.node) == index {
            disk.capacity_bytes = 0;
        }
    }
    Ok(())
}

fn set_zone(node: &mut NodeEntry, zone: &str) -> Result<(), LayoutError> {
    if zone.is_empty() || zone.len() > 64 || zone.chars().any(char::is_control) {
        return Err("the name of a zone must have 1 to 64 bytes".into());
    }
    node.zone = zone.into();
    Ok(())
}

fn set_replicas(layout: &mut Layout, replicas: u8) -> Result<(), LayoutError> {
    if !matches!(replicas, 1 | 3 | 5) {
        return Err("the number of replicas must be 1, 3 or 5".into());
    }
    layout.replicas = replicas;
    Ok(())
}

fn set_level(layout: &mut Layout, level: Level) -> Result<(), LayoutError> {
    if level < layout.level {
        return Err(format!(
            "the feature level cannot be lowered from {} to {level}: stored data would become unreadable",
            layout.level
        )
        .into());
    }
    if level > Level::NEWEST {
        return Err(format!(
            "this release supports feature levels up to {}: level {level} needs a newer release",
            Level::NEWEST
        )
        .into());
    }
    layout.level = level;
    Ok(())
}

fn set_control(layout: &mut Layout, nodes: &[NodeId]) -> Result<(), LayoutError> {
    let mut ids = nodes.to_vec();
    ids.sort_unstable();
    ids.dedup();
    if ids.len() != nodes.len() || !matches!(ids.len(), 1 | 3 | 5) {
        return Err("the control set must be 1, 3 or 5 distinct nodes".into());
    }
    for id in &ids {
        match layout.node(*id) {
            None => return Err(format!("no node has the id {id}").into()),
            Some((_, node)) if node.standing == NodeStanding::Out => {
                return Err(
                    format!("{} is out and cannot be in the control set", node.name).into(),
                );
            }
            Some(_) => {}
        }
    }

    let control = assign::control_of(&ids, &layout.nodes);
    let is_same = control.iter().all(|at| layout.control.contains(at));
    if is_same && control.len() == layout.control.len() {
        return Ok(());
    }
    if !layout.control_before.is_empty() {
        return Err("the control set is already being changed: wait until that is done".into());
    }
    layout.control_before = core::mem::replace(&mut layout.control, control);
    layout.control_epoch = Epoch(layout.version.saturating_add(1));
    Ok(())
}

#[cfg(test)]
mod tests;
