//! Draws the faults and background jobs of a run, and when they happen.

use super::Simulation;
use crate::random::Random;
use crate::simulation::message::Process;
use crate::simulation::settings::Plan;
use crate::simulation::world::Event;

/// Whose clocks are set.
struct Struck {
    gateways: Vec<usize>,
    replicas: Vec<usize>,
}

impl Struck {
    /// One, most, or all, as a wrong server of time makes it.
    fn draw(random: &mut Random, gateways: usize, replicas: usize) -> Self {
        let majority = replicas / 2 + 1;
        let (gateways, replicas) = match random.below(5) {
            0 => (vec![random.index(gateways)], Vec::new()),
            1 => (Vec::new(), vec![random.index(replicas)]),
            2 => (vec![random.index(gateways)], vec![random.index(replicas)]),
            3 => (Vec::new(), (0..majority).collect()),
            _ => ((0..gateways).collect(), (0..replicas).collect()),
        };
        Self { gateways, replicas }
    }

    fn set(&self, offset_ms: i64) -> Event {
        Event::SetClocks {
            gateways: self.gateways.clone(),
            replicas: self.replicas.clone(),
            offset_ms,
        }
    }
}

/// Seconds to days, either way.
fn draw_far_offset_ms(random: &mut Random) -> i64 {
    let most_ms = random.pick(&[3_000, 60_000, 3_600_000, 5 * 86_400_000]);
    let far_ms = i64::try_from(random.between(most_ms / 3, most_ms)).unwrap_or(0);
    random.pick(&[far_ms, far_ms, -far_ms])
}

impl Simulation {
    pub(super) fn schedule_faults(&mut self) {
        let world = &mut self.world;
        let settings = world.settings.clone();
        let within = settings.faults_within_us;
        for _ in 0..settings.crashes {
            let (at, down) = (
                world.random.below(within),
                world.random.below(settings.outage_us),
            );
            let replica = world.random.index(self.replicas.len());
            world.after(at, Event::Crash { replica });
            world.after(at + down + 1, Event::Restart { replica });
        }
        for _ in 0..settings.gateway_crashes {
            let (at, down) = (
                world.random.below(within),
                world.random.below(settings.outage_us),
            );
            let gateway = world.random.index(self.gateways.len());
            world.after(at, Event::CrashGateway { gateway });
            world.after(at + down + 1, Event::RestartGateway { gateway });
        }
        for _ in 0..settings.cuts {
            let (at, down) = (
                world.random.below(within),
                world.random.below(settings.outage_us),
            );
            let gateway = self.gateways[world.random.index(self.gateways.len())].process();
            let replica = Process::Replica(world.random.index(self.replicas.len()));
            let replica = world.host(replica);
            let directions: &[(Process, Process)] = match world.random.below(3) {
                0 => &[(gateway, replica)],
                1 => &[(replica, gateway)],
                _ => &[(gateway, replica), (replica, gateway)],
            };
            for (from, to) in directions {
                world.after(
                    at,
                    Event::Cut {
                        from: *from,
                        to: *to,
                    },
                );
                world.after(
                    at + down + 1,
                    Event::Mend {
                        from: *from,
                        to: *to,
                    },
                );
            }
        }
        for _ in 0..settings.clock_faults {
            let (at, wrong) = (
                world.random.below(within),
                world.random.below(settings.outage_us),
            );
            let (gateways, replicas) = (self.gateways.len(), self.replicas.len());
            let struck = Struck::draw(&mut world.random, gateways, replicas);
            let offset_ms = draw_far_offset_ms(&mut world.random);
            world.after(at, struck.set(offset_ms));
            world.after(at + wrong + 1, struck.set(0));
        }
        for _ in 0..settings.collections {
            let at = world.random.below(within);
            world.after(at, Event::Collect);
        }
        for _ in 0..settings.gatherings {
            let at = world.random.below(within + settings.body_us);
            world.after(at, Event::Gather);
        }
        // The disks of a cluster compare what they hold by themselves.
        let pushes = if world.is_cluster() {
            0
        } else {
            settings.replays / 50
        };
        for _ in 0..pushes {
            let at = world.random.below(within);
            world.after(at, Event::Push);
        }
        if settings.plan != Plan::Stay {
            let at = world.random.below(within);
            world.after(at, Event::Move);
        }
    }
}
