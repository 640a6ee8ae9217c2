//! Compares what the product says and does with the independent count.

use crate::truth::{Disks, Partitions, Truth, survives};
use crate::world::World;
use ringfort_admin_api::capacity::FaultTolerance;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_doctor::margin::member_states;
use ringfort_ring::capacity;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Member, Row};
use std::collections::BTreeSet;

/// The number of a property, and how it is broken.
pub(crate) type Violation = &'static str;

pub(crate) fn require(holds: bool, otherwise: Violation) -> Result<(), Violation> {
    holds.then_some(()).ok_or(otherwise)
}

/// The status counts exactly the partitions that work, and every gateway survives every failure within its margins.
pub(crate) fn margin_holds(
    world: &World,
    at: NodeId,
    truth: &Truth,
    status: &ClusterStatus,
) -> Result<(), Violation> {
    let mut readable: Partitions = 0;
    let mut writable: Partitions = 0;
    for (id, access) in capacity::partitions(&world.layout, member_states(status, &world.layout)) {
        readable |= u64::from(access.is_readable()) << id.0;
        writable |= u64::from(access.is_writable()) << id.0;
    }
    let seen = truth.seen_from(at);
    require(
        readable == truth.readable(seen),
        "4: the readable partitions are miscounted",
    )?;
    require(
        writable == truth.writable(seen),
        "4: the writable partitions are miscounted",
    )?;
    let can_fail = status.capacity.weakest();
    require(
        (can_fail.partitions_unavailable == 0) == (readable == truth.all()),
        "4: the status misjudges an outage",
    )?;

    let cut = world.cuts.iter().map(|it| it.0);
    let views: BTreeSet<Disks> = cut.map(|it| truth.seen_from(it)).chain([seen]).collect();
    let holds = |margin: FaultTolerance, works: &dyn Fn(Disks) -> bool| {
        let mut kinds = truth.domains.iter().zip(figures(margin));
        kinds.all(|(domains, count)| {
            count == 0 || views.iter().all(|up| survives(*up, domains, count, works))
        })
    };
    require(
        holds(can_fail, &|up| truth.writable(up) == truth.all()),
        "4: a failure within the margin stops requests",
    )?;
    let coded = truth.coded();
    let mut bodies = status.capacity.bodies.iter().filter(|it| it.code.is_some());
    require(
        bodies.all(|it| holds(it.can_fail, &|up| truth.readable(up) & coded == coded)),
        "4: a failure within a code's margin makes bodies unreadable",
    )
}

/// A store without faults claims all the margin that it has. Otherwise a margin of 0 would pass every check.
pub(crate) fn margin_is_exact(world: &World, at: NodeId) -> Result<(), Violation> {
    let truth = Truth::of(world);
    let claimed = figures(world.status(at, &truth).capacity.weakest());
    let works = |up: Disks| truth.writable(up) == truth.all();
    let mut kinds = truth.domains.iter().zip(claimed);
    require(
        kinds.all(|(domains, count)| !survives(truth.living(), domains, count + 1, &works)),
        "4: a healthy store understates its margin",
    )
}

fn figures(margin: FaultTolerance) -> [u64; 3] {
    [margin.disks, margin.nodes, margin.zones]
}

/// Not even a fallback gives up a node that another node is known to hear.
pub(crate) fn silence_proves_nothing(
    world: &World,
    at: NodeId,
    steps: &[Step],
) -> Result<(), Violation> {
    let recoveries = steps.iter().filter(|it| it.action == StepAction::Recover);
    let mut words = recoveries
        .flat_map(|it| &it.command)
        .flat_map(|it| it.split(' '));
    let is_heard = |node: NodeId| {
        world
            .nodes()
            .any(|it| world.reaches(at, it) && world.reaches(it, node))
    };
    require(
        !words.any(|word| {
            world
                .layout
                .nodes
                .iter()
                .any(|it| it.name == word && is_heard(it.id))
        }),
        "3: a broken link leads to a recovery",
    )
}

/// Compares the states before and after a step. Any restart lies between the two.
pub(crate) fn nothing_is_lost(before: &World, after: &World, at: NodeId) -> Result<(), Violation> {
    let [before, after] = [before, after].map(Truth::of);
    let served = |truth: &Truth| truth.served(truth.seen_from(at));
    require(
        served(&before) & !served(&after) == 0,
        "2: a step makes a partition unreadable",
    )?;
    require(
        before.savable() & !after.savable() == 0,
        "2: a step drops data that could be saved",
    )
}

/// Whether nothing moves, and no partition is left on a disk that is drained or out.
pub(crate) fn have_moves_ended(world: &World) -> bool {
    let layout = &world.layout;
    let stays = |it: &Member| layout.weight_bytes(&layout.disks[usize::from(it.disk)]) > 0;
    !layout.rows.iter().any(Row::is_joint) && layout.rows.iter().flat_map(Row::deciders).all(stays)
}

/// Whether nothing is left of the store, neither a disk nor the control set, and the advice is to restore a backup.
pub(crate) fn ends_with_a_backup(truth: &Truth, steps: &[Step]) -> bool {
    steps.iter().any(|it| it.action == StepAction::Restore)
        && truth.living() == 0
        && !truth.has_control()
}

/// Checks a store in which `doctor` finds no problem, and the conductor has nothing to do.
pub(crate) fn is_healthy(world: &World, truth: &Truth) -> Result<(), Violation> {
    let views: BTreeSet<Disks> = world.living().map(|it| truth.seen_from(it)).collect();
    for up in views {
        require(
            truth.whole(up) & truth.writable(up) == truth.all(),
            "5: the advice ends while a gateway misses members",
        )?;
        require(
            truth.served(up) == truth.savable(),
            "5: the advice ends without the data that could be saved",
        )?;
    }
    require(
        have_moves_ended(world),
        "5: the advice ends with a move that cannot finish",
    )?;
    let control = world.layout.control_ids().0;
    require(
        !control.iter().any(|it| world.dead.contains(it)),
        "5: the advice ends with a dead node in the control set",
    )
}
