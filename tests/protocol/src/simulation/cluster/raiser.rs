//! Changes the rules by which requests are judged, as a gateway does that removes a bucket: a majority of the partition has to
//! hold the next generation (docs/internals/design/buckets.md).

use crate::simulation::message::{Answered, Caller, Process, Reply, Request};
use crate::simulation::world::World;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::quorum::Replica as Identity;

/// A change that has no majority yet.
struct Open {
    key: usize,
    generation: Generation,
    epoch: Epoch,
    call: u64,
    holding: Vec<Identity>,
}

#[derive(Default)]
pub(super) struct Raiser {
    open: Option<Open>,
}

impl Raiser {
    /// Begins the next change, or asks again for the one under way.
    pub(super) fn go_on(&mut self, world: &mut World) {
        let mut open = self.open.take().unwrap_or_else(|| {
            let key = world.random.index(world.settings.keys);
            Open {
                key,
                generation: world.rules.begin(key),
                epoch: Epoch(0),
                call: 0,
                holding: Vec::new(),
            }
        });
        let (key, generation) = (open.key, open.generation);
        let partition = world.partition_of(key);
        let epoch = world.newest_epoch(partition);
        if open.epoch != epoch {
            // Only answers of one epoch count together.
            open.epoch = epoch;
            open.holding.clear();
        }
        open.call = world.fresh_call();
        let caller = Caller {
            process: Process::Raiser,
            call: open.call,
        };
        for member in world.row(partition, epoch).rule().members() {
            let request = Request::Raise {
                key,
                epoch,
                generation,
            };
            world.ask(caller, member, request);
        }
        self.open = Some(open);
    }

    pub(super) fn on_answer(&mut self, world: &mut World, call: u64, answered: &Answered) {
        let Some(open) = self.open.as_mut().filter(|open| open.call == call) else {
            return;
        };
        if !matches!(answered.reply, Reply::Done) || open.holding.contains(&answered.from) {
            return;
        }
        open.holding.push(answered.from);
        let partition = world.partition_of(open.key);
        let rule = world.row(partition, open.epoch).rule();
        if rule.holds(|member| open.holding.contains(&member)) {
            let now_us = world.now_us;
            world.rules.on_raised(open.key, now_us, open.generation);
            self.open = None;
        }
    }
}
