//! The exhaustive walk: every fault and every pair of faults in small stores, each followed by `doctor`'s advice until the store is
//! healthy. The planner, the report, layout changes, recovery, the failure detector and the conductor are real. A model supplies the
//! nodes' reports; it has no single objects, storage classes, restores or lower feature levels.
//!
//! Faults count as alike if their nodes and disks have the same roles in the control set, in the move and in the first fault. Of those,
//! the walk takes the one that shares the most partitions with the first. An independent count checks five properties:
//!
//! 1. Every printed step is accepted, in order, and the moves that it starts can finish.
//! 2. No step makes a readable partition unreadable, except during a restart.
//! 3. A loss is advised only if repairs and new hardware cannot avoid it.
//! 4. Any failures within the margin leave reads and writes working.
//! 5. Given spare hardware, the advice reaches health without repeating a state.
//!
//! A share runs by default, and everything with `RINGFORT_LONG=1`. `RINGFORT_SHAPES="3x1,4+2 stable"` walks only the stores whose
//! names contain one of these texts.
#![allow(clippy::unwrap_used, reason = "test code")]

mod checks;
mod conductor;
mod evidence;
mod faults;
mod operator;
mod shapes;
mod truth;
mod world;

use checks::{Violation, require};
use faults::Fault;
use operator::Operator;
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_doctor::planner::plan;
use ringfort_ring::id::NodeId;
use shapes::Shape;
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use truth::Truth;
use world::World;

/// The stores that get pairs of faults by default. The others get single faults.
const DEFAULT_PAIRS: &str = "1x1 N=1,1x3 2+1 stable,3x1 2+1 stable,6x1 4+2 stable";
/// How often the operator may have to run `doctor` for two faults.
const LOOKS_MAX: usize = 16;
/// How many kinds of faults are shown for each kind of violation.
const EXAMPLES_MAX: usize = 8;

#[test]
fn advice_leads_from_any_two_faults_to_health() {
    let is_long = env::var("RINGFORT_LONG").is_ok_and(|it| it == "1");
    let chosen = env::var("RINGFORT_SHAPES").ok();
    let mut walk = Walk::default();
    let mut stores = 0;
    for shape in Shape::all() {
        let name = shape.to_string();
        let is_among = |names: &str| names.split(',').any(|it| name.contains(it));
        if chosen.as_deref().is_none_or(is_among)
            && let Some(world) = shape.build()
        {
            stores += 1;
            walk.store(
                &name,
                world,
                is_long || chosen.is_some() || is_among(DEFAULT_PAIRS),
            );
        }
    }

    println!(
        "{stores} stores, {} sequences of faults, {} states",
        walk.sequences,
        walk.visited.len()
    );
    for (violation, found) in &walk.failures {
        println!("\nProperty {violation} (in {} states)", found.count);
        for log in &found.examples {
            println!("  {}", log.join("\n      "));
        }
    }
    assert!(stores > 0, "RINGFORT_SHAPES names no store");
    assert!(walk.failures.is_empty(), "some properties do not hold");
}

#[derive(Default)]
struct Walk {
    sequences: usize,
    /// The states that have been checked, each with the node that gave the advice.
    visited: BTreeSet<(u64, NodeId)>,
    failures: BTreeMap<Violation, Failures>,
}

#[derive(Default)]
struct Failures {
    count: usize,
    /// The kinds of faults that have an example.
    kinds: BTreeSet<BTreeSet<String>>,
    /// Each is from the smallest store that fails with its kinds of faults.
    examples: Vec<Vec<String>>,
}

impl Walk {
    fn store(&mut self, name: &str, mut healthy: World, has_pairs: bool) {
        if let Err(violation) = checks::margin_is_exact(&healthy, healthy.layout.nodes[0].id) {
            self.record(violation, &[], vec![name.to_owned()]);
        }
        for is_slow in [false, true] {
            healthy.is_slow = is_slow;
            let mut once = Vec::new();
            for fault in Fault::distinct(&healthy, None) {
                if let Some(world) = fault.strike(&healthy) {
                    self.sequence(name, &[fault.describe(&healthy)], &world);
                    once.push((fault, world));
                }
            }
            for (first, world) in once.iter().filter(|_| has_pairs) {
                for second in Fault::distinct(world, Some(*first)) {
                    if let Some(twice) = second.strike(world) {
                        self.sequence(
                            name,
                            &[first.describe(world), second.describe(world)],
                            &twice,
                        );
                    }
                }
            }
        }
    }

    /// Takes the advice of one node for each number of broken links that a node has.
    fn sequence(&mut self, name: &str, faults: &[String], world: &World) {
        self.sequences += 1;
        let mut seen = BTreeSet::new();
        let broken_links = |node: NodeId| world.cuts.iter().filter(|it| it.0 == node).count();
        for at in world.living().filter(|it| seen.insert(broken_links(*it))) {
            let pace = if world.is_slow { "slowly" } else { "at once" };
            let mut log = vec![format!(
                "{name}: {} ({pace}, seen from {})",
                faults.join(", "),
                world.name(at)
            )];
            if let Err(violation) = self.heal(world.clone(), at, &mut log) {
                self.record(violation, faults, log);
            }
        }
    }

    fn record(&mut self, violation: Violation, faults: &[String], log: Vec<String>) {
        let found = self.failures.entry(violation).or_default();
        found.count += 1;
        let kinds: BTreeSet<_> = faults
            .iter()
            .filter_map(|it| it.split(' ').next())
            .map(str::to_owned)
            .collect();
        if found.examples.len() < EXAMPLES_MAX && !found.kinds.iter().any(|it| it.is_subset(&kinds))
        {
            found.kinds.insert(kinds);
            found.examples.push(log);
        }
    }

    /// Runs `doctor` and follows it, until the store is healthy or in a state from which an earlier walk has gone on.
    fn heal(
        &mut self,
        mut world: World,
        mut at: NodeId,
        log: &mut Vec<String>,
    ) -> Result<(), Violation> {
        let mut path = BTreeSet::new();
        for _ in 0..LOOKS_MAX {
            if world.cuts.is_empty() {
                at = world.living().next().unwrap();
            }
            let state = world.fingerprint();
            require(path.insert(state), "5: the advice repeats a state")?;
            if !self.visited.insert((state, at)) {
                return Ok(());
            }

            let truth = Truth::of(&world);
            let mut status = world.status(at, &truth);
            checks::margin_holds(&world, at, &truth, &status)?;
            status.steps = plan(&status);
            let report = ringfort_doctor::report(&status);
            if checks::ends_with_a_backup(&truth, &status.steps) {
                return Ok(());
            }
            if let Some(next) = obey(&world, at, &report, log)? {
                world = next;
                continue;
            }

            let is_at_rest =
                world.is_slow || !report.has_problems() && checks::have_moves_ended(&world);
            if is_at_rest {
                let problems = report.causes().filter(|it| it.is_problem);
                log.extend(problems.map(|it| format!("left: {} {:.300}", it.code, it.remedy)));
                require(!report.has_problems(), "5: no step helps")?;
                return checks::is_healthy(&world, &truth);
            }
            log.push("time passes".to_owned());
            world.is_slow = true;
            world.wait();
        }
        Err("5: the advice never ends")
    }
}

/// Tries the steps of every problem, because an operator may begin with any. Returns the result of the first that helps.
fn obey(
    world: &World,
    at: NodeId,
    report: &Diagnosis,
    log: &mut Vec<String>,
) -> Result<Option<World>, Violation> {
    let mut problems: Vec<&Finding> = Vec::new();
    for finding in report.findings.iter().filter(|it| it.is_problem) {
        if problems.iter().all(|it| it.steps != finding.steps) {
            problems.push(finding);
        }
    }

    let mut next = None;
    let mut taken = Vec::new();
    for problem in problems {
        let start = log.len();
        log.push(format!("doctor: {} {:.8}", problem.code, problem.about));
        checks::silence_proves_nothing(world, at, &problem.steps)?;
        let mut operator = Operator {
            world: world.clone(),
            at,
            log: &mut *log,
        };
        // Only the JSON shows the steps of a consequence. They must be safe, but the way to health cannot depend on them.
        if operator.follow(&problem.steps)? && next.is_none() && problem.caused_by.is_none() {
            next = Some(operator.world);
            taken = log.split_off(start);
        }
        log.truncate(start);
    }
    log.append(&mut taken);
    Ok(next)
}
