//! Disks of different sizes fill up while nodes die, join and drain. Every rebuild for which there is room must end.
//!
//! The conductor's decisions are `ring`'s own. `disks` models what the nodes do, `events` what happens to them, and `judge`
//! decides from the model alone whether there is room.

mod disks;
mod events;
mod judge;

use crate::random::Random;
use disks::Model;
use ringfort_ring::assign::{
    CopyReports, Limits, MoveProgress, Obstacles, advance_around, give_way, settle,
};
use ringfort_ring::change::{Change, LayoutChange, apply};
use ringfort_ring::control::check_successor;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::{Layout, NodeStanding};
use ringfort_ring::liveness::{Facts, Liveness, LivenessSettings, Verdict};
use ringfort_ring::space::Space;

const TICK_MS: u64 = 5_000;
/// How long clients write and things go wrong.
const EVENTFUL_MS: u64 = 400_000;
/// After this time, failure detection has judged the last event.
const JUDGED_FROM_MS: u64 = EVENTFUL_MS + 100_000;
const ENDS_BY_MS: u64 = 3 * 3_600_000;

/// What happened in a run that ended well.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// Versions in which moves gave way.
    pub given_way: u64,
    /// Members that are still to be replaced, because there is no room.
    pub waiting: usize,
    /// The last version of the layout.
    pub version: u64,
}

/// Runs one seed.
///
/// # Errors
/// The promise that was broken, in a sentence.
pub fn run(seed: u64) -> Result<Outcome, String> {
    ringfort_ring::invariant::enable();
    let mut random = Random::new(seed);
    let mut model = events::draw_cluster(&mut random);
    let mut conductor = Conductor::new(&mut random);
    let mut unfinished = String::new();
    while model.now_ms < ENDS_BY_MS {
        model.now_ms += TICK_MS;
        if model.now_ms < EVENTFUL_MS {
            events::happen(&mut model, &mut random);
        } else if model.now_ms == JUDGED_FROM_MS && random.chance(300) {
            events::add_room(&mut model, &mut random);
        }
        model.copy_and_delete();
        let is_idle = conductor.tick(&mut model)?;
        if model.now_ms > JUDGED_FROM_MS {
            match judge::check(&model, is_idle) {
                Ok(waiting) => {
                    return Ok(Outcome {
                        given_way: conductor.given_way,
                        waiting,
                        version: model.layout.version,
                    });
                }
                Err(why) => unfinished = why,
            }
        }
    }
    Err(unfinished)
}

/// Takes the steps of the real conductor, in its order.
struct Conductor {
    liveness: Liveness,
    progress: MoveProgress,
    joint_max: usize,
    given_way: u64,
}

impl Conductor {
    fn new(random: &mut Random) -> Self {
        Self {
            liveness: Liveness::new(LivenessSettings {
                out_after_ms: 30_000,
                in_min_percent: 0,
                ..LivenessSettings::default()
            }),
            progress: MoveProgress::default(),
            joint_max: random.pick(&[8, 32, 512]),
            given_way: 0,
        }
    }

    /// Returns whether there was nothing to do.
    fn tick(&mut self, model: &mut Model) -> Result<bool, String> {
        let version = model.layout.version;
        self.detect_failures(model);
        let layout = &model.layout;
        let is_copied = |partition: PartitionId| {
            let epoch = layout.rows[partition.0 as usize].epoch;
            let mut members = layout.syncing_members(partition).into_iter();
            members.all(|it| model.synced.contains(&(it.disk, partition, epoch)))
        };
        if let Some(next) = settle(layout, is_copied) {
            adopt(model, next)?;
        }
        let mut obstacles = Obstacles {
            space: Space::new(&model.layout, &model.reports()),
            overdue: self.liveness.overdue().clone(),
            ..Obstacles::default()
        };
        let copies = CopyReports {
            synced: &model.synced,
            counters: &model.counters(),
        };
        let (now_ms, layout) = (model.now_ms, &model.layout);
        obstacles.failed_moves = self.progress.observe(now_ms, layout, copies, &obstacles);
        let limits = Limits {
            joint_max: self.joint_max,
            balances: true,
            lost: &[],
            silent: &model.dead_nodes.keys().copied().collect::<Vec<_>>(),
        };
        if let Some(next) = give_way(layout, &limits, &obstacles) {
            self.given_way += 1;
            adopt(model, next)?;
        } else if let Some((next, _)) = advance_around(layout, &limits, &obstacles) {
            adopt(model, next)?;
        }
        Ok(model.layout.version == version)
    }

    fn detect_failures(&mut self, model: &mut Model) {
        let (now_ms, nodes) = (model.now_ms, &model.layout.nodes);
        for reporter in nodes.iter().filter(|it| !model.is_dead(it.id)) {
            for about in nodes.iter().filter(|it| it.id != reporter.id) {
                let since_ms = model.dead_nodes.get(&about.id).unwrap_or(&now_ms);
                self.liveness
                    .observe(now_ms, reporter.id, about.id, now_ms - since_ms);
            }
        }
        self.liveness.observe_absent(now_ms, &model.absent_disks());
        let facts = Facts {
            lost: &[],
            used_bytes: &model.used_bytes(),
        };
        let verdicts = self.liveness.tick(now_ms, &model.layout, &facts);
        let next = verdicts.into_iter().find_map(|verdict| {
            let change: LayoutChange = match verdict {
                Verdict::Out(node) => Change::SetStanding {
                    node,
                    standing: NodeStanding::Out,
                },
                Verdict::DiskOut(disk) => Change::DiskOut { disk },
                _ => return None,
            };
            apply(&model.layout, &change).ok()
        });
        if let Some(next) = next {
            model.layout = next;
        }
    }
}

/// Makes a step the current layout, if the control set would accept it.
fn adopt(model: &mut Model, next: Layout) -> Result<(), String> {
    let checked = next
        .check()
        .and_then(|()| check_successor(&model.layout, &next));
    checked.map_err(|why| format!("version {} is refused: {why}", next.version))?;
    judge::check_step(model, &next)?;
    model.layout = next;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Several members of a row had to leave, and only one had a working disk with room to go to.
    const REGRESSIONS: [u64; 4] = [861, 1_668, 2_476, 3_680];

    fn setting(name: &str, default: u64) -> u64 {
        let text = std::env::var(name).unwrap_or_default();
        text.parse().unwrap_or(default)
    }

    #[test]
    fn every_rebuild_for_which_there_is_room_ends() {
        let first = setting("RINGFORT_FIRST_SEED", 0);
        let (mut gave_way, mut waited) = (false, false);
        let seeds = first..first + setting("RINGFORT_SPACE_SEEDS", 120);
        for seed in seeds.chain(REGRESSIONS) {
            let outcome = run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            gave_way |= outcome.given_way > 0;
            waited |= outcome.waiting > 0;
        }
        assert!(gave_way && waited, "no disk was short of room");
        assert_eq!(run(first), run(first));
    }
}
