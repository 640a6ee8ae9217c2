//! Tests of failure detection: a table of scenarios, and a property test of the limits on marking nodes out.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::assign::first_layout;
use crate::id::ClusterId;
use crate::topology::{DiskSpec, NodeSpec, Topology};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;

fn layout(words: &[(String, String)], replicas: u8) -> Layout {
    let nodes: Vec<NodeSpec> = words
        .iter()
        .enumerate()
        .map(|(index, (name, zone))| {
            let number = u128::try_from(index).unwrap() + 1;
            NodeSpec {
                id: NodeId::from_u128(number),
                name: name.clone(),
                address: "127.0.0.1:1".to_string(),
                zone: zone.clone(),
                disks: vec![DiskSpec {
                    id: DiskId::from_u128(number),
                    capacity_bytes: 1_000,
                }],
            }
        })
        .collect();
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas,
        control: vec![NodeId::from_u128(1)],
        nodes,
    };
    first_layout(&topology, 64).unwrap()
}

/// A simulated cluster, driven by the commands in `testdata/liveness.txt`.
struct World {
    layout: Layout,
    liveness: Liveness,
    now_ms: u64,
    silent: BTreeSet<NodeId>,
    cut: BTreeSet<(NodeId, NodeId)>,
    /// For each pair of nodes, when one last heard from the other.
    heard_ms: BTreeMap<(NodeId, NodeId), u64>,
    lost: Vec<DiskId>,
    sync_ms: BTreeMap<DiskId, u64>,
    used: BTreeMap<DiskId, u64>,
}

impl World {
    fn new(words: &str) -> Self {
        let words: Vec<(String, String)> = words
            .split_whitespace()
            .map(|word| {
                let (name, zone) = word.split_once(':').unwrap();
                (name.to_string(), zone.to_string())
            })
            .collect();
        let replicas = if words.len() < 3 { 1 } else { 3 };
        Self {
            layout: layout(&words, replicas),
            liveness: Liveness::new(LivenessSettings::default()),
            now_ms: 0,
            silent: BTreeSet::new(),
            cut: BTreeSet::new(),
            heard_ms: BTreeMap::new(),
            lost: Vec::new(),
            sync_ms: BTreeMap::new(),
            used: BTreeMap::new(),
        }
    }

    fn index(&self, name: &str) -> usize {
        let mut nodes = self.layout.nodes.iter();
        nodes.position(|node| node.name == name).unwrap()
    }

    fn id(&self, name: &str) -> NodeId {
        self.layout.nodes[self.index(name)].id
    }

    fn disk(&self, name: &str) -> DiskId {
        self.layout.disks[self.index(name)].id
    }

    fn ids(&self) -> Vec<NodeId> {
        self.layout.nodes.iter().map(|node| node.id).collect()
    }

    /// Simulates one second, in which every running node hears the nodes that it can reach, and reports.
    fn second(&mut self, is_watched: bool) -> Vec<Verdict> {
        self.now_ms += 1_000;
        let ids = self.ids();
        for reporter in &ids {
            for about in ids.iter().filter(|about| *about != reporter) {
                let pair = (*reporter, *about);
                let hears = !self.silent.contains(about) && !self.cut.contains(&pair);
                let heard = self.heard_ms.entry(pair).or_insert(0);
                if hears {
                    *heard = self.now_ms;
                }
                if is_watched && !self.silent.contains(reporter) {
                    let silent_ms = self.now_ms - *heard;
                    let now_ms = self.now_ms;
                    self.liveness.observe(now_ms, *reporter, *about, silent_ms);
                }
            }
        }
        if !is_watched {
            return Vec::new();
        }
        for (disk, median_ms) in &self.sync_ms {
            self.liveness.observe_sync(self.now_ms, *disk, *median_ms);
        }
        let used: Vec<(DiskId, u64)> = self.used.iter().map(|(id, used)| (*id, *used)).collect();
        let facts = Facts {
            lost: &self.lost,
            used_bytes: &used,
        };
        self.liveness.tick(self.now_ms, &self.layout, &facts)
    }

    fn set(&mut self, node: NodeId, standing: NodeStanding) {
        let (index, _) = self.layout.node(node).unwrap();
        self.layout.nodes[index].standing = standing;
        self.layout.version += 1;
    }

    fn carry_out(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Out(node) => self.set(node, NodeStanding::Out),
            Verdict::BackIn(node) => self.set(node, NodeStanding::In),
            Verdict::DiskOut(disk) => {
                let (index, _) = self.layout.disk(disk).unwrap();
                self.layout.disks[index].standing = DiskStanding::Out;
                self.layout.version += 1;
            }
            _ => {}
        }
    }

    fn say(&self, verdict: Verdict) -> String {
        let node = |id: NodeId| self.layout.node(id).unwrap().1.name.clone();
        let disk = |id: DiskId| {
            let (index, _) = self.layout.disk(id).unwrap();
            self.layout.nodes[index].name.clone()
        };
        match verdict {
            Verdict::Suspect(id) => format!("suspect {}", node(id)),
            Verdict::Down(id) => format!("down {}", node(id)),
            Verdict::Returning(id) => format!("returning {}", node(id)),
            Verdict::Up(id) => format!("up {}", node(id)),
            Verdict::Out(id) => format!("out {}", node(id)),
            Verdict::BackIn(id) => format!("in {}", node(id)),
            Verdict::DiskOut(id) => format!("disk-out {}", disk(id)),
            Verdict::Slow(id) => format!("slow {}", disk(id)),
            Verdict::Quick(id) => format!("quick {}", disk(id)),
            Verdict::Held(id, brake) => {
                let why = match brake {
                    Brake::OnlyCopy => "only-copy",
                    Brake::OtherZone => "other-zone",
                    Brake::TooManyOut => "too-many",
                    Brake::TooFewPlaces => "few-places",
                    Brake::TooFewBytes => "few-bytes",
                };
                format!("held {} {why}", node(id))
            }
        }
    }

    fn line(&mut self, verb: &str, rest: &str) -> Option<Vec<String>> {
        let names: Vec<&str> = rest.split_whitespace().collect();
        match verb {
            "silent" => self
                .silent
                .extend(names.iter().map(|n| self.id(n)).collect::<Vec<_>>()),
            "back" => {
                for name in names {
                    let id = self.id(name);
                    self.silent.remove(&id);
                }
            }
            "cut" => {
                self.cut.insert((self.id(names[0]), self.id(names[1])));
            }
            "join" => {
                self.cut.remove(&(self.id(names[0]), self.id(names[1])));
            }
            "maintenance" => self.set(self.id(names[0]), NodeStanding::Maintenance),
            "in" => self.set(self.id(names[0]), NodeStanding::In),
            "out" => self.set(self.id(names[0]), NodeStanding::Out),
            "lost" => self.lost.push(self.disk(names[0])),
            "sync" => {
                self.sync_ms
                    .insert(self.disk(names[0]), names[1].parse().unwrap());
            }
            "used" => {
                self.used
                    .insert(self.disk(names[0]), names[1].parse().unwrap());
            }
            "pause" => {
                for _ in 0..names[0].parse().unwrap() {
                    self.second(false);
                }
            }
            "run" => {
                let mut said = Vec::new();
                for _ in 0..names[0].parse().unwrap() {
                    for verdict in self.second(true) {
                        said.push(self.say(verdict));
                        self.carry_out(verdict);
                    }
                }
                return Some(said);
            }
            other => panic!("what is {other}?"),
        }
        None
    }
}

#[test]
fn histories_go_as_the_table_says() {
    let mut world = World::new("a:x b:x c:x");
    let (mut case, mut wrong) = ("", Vec::new());
    for line in include_str!("../testdata/liveness.txt").lines() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (verb, rest) = line.split_once(' ').unwrap();
        match verb {
            "case" => case = rest,
            "nodes" => world = World::new(rest),
            _ => {
                let (words, expected) = rest.split_once("->").unwrap_or((rest, ""));
                if let Some(said) = world.line(verb, words) {
                    let said = said.join(", ");
                    if said != expected.trim() {
                        wrong.push(format!("{case}: {line}\n    {said}"));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Only a limited number of nodes may be marked out. An `Out` verdict that has not been applied yet must count against that
/// limit, until the layout's version changes. Otherwise a delay could let a second node be marked out.
#[test]
fn an_out_on_its_way_counts() {
    let mut world = World::new("a:x b:x c:x d:x e:x f:x");
    let e = world.id("e");
    world.silent.insert(e);
    let outs = |said: Vec<Verdict>| -> Vec<Verdict> {
        let is_out = |verdict: &Verdict| matches!(verdict, Verdict::Out(_));
        said.into_iter().filter(is_out).collect()
    };
    let mut seen = Vec::new();
    while seen.is_empty() {
        seen = outs(world.second(true));
        if world.now_ms == 60_000 {
            let d = world.id("d");
            world.silent.insert(d);
        }
    }
    assert_eq!(seen, [Verdict::Out(e)]);
    // Leave the `Out` verdict for node e unapplied. Soon node d has been down for long enough too. Although d sorts before e, d
    // must get no verdict while e's verdict is pending.
    for _ in 0..100 {
        assert_eq!(outs(world.second(true)), [Verdict::Out(e)]);
    }
    // Node d must wait even if e comes back, because a proposal to mark e out may be under way.
    world.silent.remove(&e);
    for _ in 0..100 {
        assert_eq!(outs(world.second(true)), []);
    }
    // Once the layout has a new version without e marked out, the verdict for e can no longer be applied. So now d is marked out.
    world.layout.version += 1;
    assert_eq!(outs(world.second(true)), [Verdict::Out(world.id("d"))]);
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(32))]
    /// The limits on marking nodes out hold for any reports, and for any delay in applying verdicts.
    #[test]
    fn no_history_outs_more_than_the_brakes_allow(
        zones in proptest::collection::vec(0_u8..4, 3..10),
        steps in proptest::collection::vec(
            (0_usize..10, 0_usize..10, proptest::bool::ANY, 1_u64..300, proptest::bool::ANY), 1..40),
    ) {
        let words: Vec<String> = zones.iter().enumerate()
            .map(|(index, zone)| format!("n{index}:z{zone}")).collect();
        let mut world = World::new(&words.join(" "));
        let ids = world.ids();
        for (a, b, is_cut, seconds, carries_out) in steps {
            let (a, b) = (ids[a % ids.len()], ids[b % ids.len()]);
            if a == b {
                if is_cut { world.silent.insert(a); } else { world.silent.remove(&a); }
            } else if is_cut { world.cut.insert((a, b)); } else { world.cut.remove(&(a, b)); }
            // Verdicts are applied at the end of a step, and only to the layout version that they were given for.
            let mut pending: Vec<(u64, Verdict)> = Vec::new();
            for second in 0..seconds {
                let version = world.layout.version;
                for verdict in world.second(true) {
                    if let Verdict::Out(_) | Verdict::BackIn(_) = verdict {
                        pending.push((version, verdict));
                    }
                }
                if carries_out && second % 7 == 0 {
                    for (version, verdict) in core::mem::take(&mut pending) {
                        // One new version may apply several verdicts, from one tick or from several.
                        let is_current = version == world.layout.version;
                        if is_current { carry_out_within(&mut world, verdict); }
                    }
                    world.layout.version += 1;
                }
            }
            for (version, verdict) in pending {
                if version == world.layout.version { carry_out_within(&mut world, verdict); }
            }
            world.layout.version += 1;
            assert_brakes(&world.layout)?;
        }
    }
}

/// Applies a verdict without raising the layout's version.
fn carry_out_within(world: &mut World, verdict: Verdict) {
    let version = world.layout.version;
    world.carry_out(verdict);
    world.layout.version = version;
}

fn assert_brakes(layout: &Layout) -> Result<(), proptest::test_runner::TestCaseError> {
    let out = |node: &&crate::layout::NodeEntry| node.standing == NodeStanding::Out;
    let outs: Vec<_> = layout.nodes.iter().filter(out).collect();
    let zones: BTreeSet<_> = outs.iter().map(|node| &node.zone).collect();
    proptest::prop_assert!(zones.len() <= 1, "{zones:?}");
    let left = layout.nodes.len() - outs.len();
    proptest::prop_assert!(left * 4 >= layout.nodes.len() * 3);
    proptest::prop_assert!(left >= 3);
    let of = |nodes: Vec<&crate::layout::NodeEntry>| -> usize {
        nodes
            .iter()
            .map(|node| &node.zone)
            .collect::<BTreeSet<_>>()
            .len()
            .min(3)
    };
    let before = of(layout.nodes.iter().collect());
    let after = of(layout.nodes.iter().filter(|node| !out(node)).collect());
    proptest::prop_assert!(outs.is_empty() || after == before);
    Ok(())
}

#[test]
fn a_node_is_down_since_it_was_last_heard() {
    let mut world = World::new("a:x b:y c:z");
    for _ in 0..5 {
        world.second(true);
    }
    let heard_ms = world.now_ms;
    let gone = world.id("c");
    world.silent.insert(gone);
    while world.liveness.node(gone).unwrap().health != Health::Down {
        world.second(true);
    }
    assert!(world.now_ms >= heard_ms + world.liveness.settings.down_after_ms);
    assert_eq!(world.liveness.node(gone).unwrap().since_ms, heard_ms);
}

#[test]
fn what_would_hold_a_node_is_known_before_it_is_to_be_out() {
    let mut world = World::new("a:x b:y c:z");
    world.second(true);
    let gone = world.id("c");
    world.silent.insert(gone);
    while world.liveness.node(gone).unwrap().health != Health::Down {
        assert_eq!(world.liveness.node(gone).unwrap().held, None);
        world.second(true);
    }
    let state = world.liveness.node(gone).unwrap();
    assert!(state.due_ms.unwrap() > world.now_ms);
    assert_eq!(state.held, Some(Brake::TooFewPlaces));
}

#[test]
fn a_node_that_has_just_joined_was_not_missed_before() {
    let mut world = World::new("a:x b:y c:z d:x");
    let joins = world.layout.nodes[3].clone();
    let whole = world.layout.clone();
    // No node hears from the last node before it joins.
    world.layout.nodes.pop();
    world.layout.disks.pop();
    for _ in 0..60 {
        world.second(true);
    }
    world.layout = whole;
    world.layout.version += 1;
    let others = ["a", "b", "c"].map(|name| world.id(name));
    for reporter in others {
        world.heard_ms.insert((reporter, joins.id), 0);
        world
            .liveness
            .observe(world.now_ms, reporter, joins.id, 60_000);
    }
    let verdicts = world
        .liveness
        .tick(world.now_ms, &world.layout, &Facts::default());
    assert_eq!(verdicts, []);
    for _ in 0..5 {
        assert_eq!(world.second(true), []);
    }
    assert_eq!(world.liveness.node(joins.id).unwrap().health, Health::Up);
}
