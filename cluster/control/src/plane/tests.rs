//! Changes of the layout among nodes in one process, some of which are away.
#![allow(clippy::unwrap_used, reason = "test code")]

pub(crate) mod cluster;
mod disk_claims;

use self::cluster::{Cluster, id, layout};
use super::*;
use crate::change::apply_changes;
use crate::layout_store::tests::layout as one_node;
use ringfort_ring::change::{Change, LayoutChange};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{BootId, ClusterId, Epoch, Era};
use ringfort_ring::level::Level;
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::identity::Name;
use ringfort_wire::message::{ClaimAnswer, ClaimDisksRequest, DiskClaim, Request, Response, Role};
use ringfort_wire::release::Release;
use ringfort_wire::transport::{ConnectedMember, Lane, Peer, Service};

/// What a node answers beside the control register.
struct Nothing;

impl Service for Nothing {
    fn handle(
        &self,
        _: Peer,
        _: Request,
        _: Payload,
    ) -> BoxFuture<Result<(Response, Payload), NodeError>> {
        Box::pin(async { Err(NodeError::new(NodeErrorCode::UnknownRequest, "nothing")) })
    }
}

fn patient() -> ControlOptions {
    ControlOptions {
        deadline: Duration::from_secs(120),
        backoff_min: Duration::from_millis(2),
        backoff_max: Duration::from_millis(20),
        offer_again_after: Duration::from_millis(10),
        settle_every: Duration::from_millis(10),
        ..ControlOptions::default()
    }
}

impl Cluster {
    /// All know the first layout.
    pub(crate) fn new(count: u16, control: &[u16]) -> Self {
        Self::with(count, control, patient())
    }

    /// Where the deadline is short the clock must stand still: a disk may take longer for one sync.
    fn with(count: u16, control: &[u16], options: ControlOptions) -> Self {
        Self::start(&layout(1, count, control), options, |_| Arc::new(Nothing))
    }

    fn version(&self, number: u16) -> u64 {
        self.at(number).layouts.current().unwrap().version
    }

    /// What a proposer leaves that stops after some Accepts.
    fn leave_unsettled(&self, numbers: &[u16], layout: &Layout) {
        let ballot = Ballot {
            time: Timestamp(5),
            incarnation: Incarnation([9; 16]),
        };
        for number in numbers {
            let acceptor = &self.at(*number).acceptor;
            acceptor.accept(ballot, layout).unwrap().unwrap();
        }
    }
}

/// Gives the first node a name, once.
fn rename(name: &str) -> impl FnMut(&Layout) -> Result<Option<Layout>, String> + Send {
    let name = name.to_owned();
    move |layout| {
        let mut next = layout.clone();
        next.version += 1;
        next.nodes[0].name.clone_from(&name);
        Ok((layout.nodes[0].name != name).then_some(next))
    }
}

fn set_control(
    control: &[u16],
    is_ended: bool,
) -> impl FnMut(&Layout) -> Result<Option<Layout>, String> + Send {
    let control: Vec<u16> = control.iter().map(|node| node - 1).collect();
    move |layout| {
        let mut next = layout.clone();
        next.version += 1;
        if is_ended {
            next.control_before.clear();
        } else {
            next.control_before = std::mem::replace(&mut next.control, control.clone());
            next.control_epoch = Epoch(next.version);
        }
        Ok(Some(next))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_chosen_with_a_minority_lost_and_read_everywhere() {
    let cluster = Cluster::new(4, &[1, 2, 3]);
    cluster.silence(&[3]);
    let layout = cluster.plane(4).update(rename("x")).await.unwrap();
    assert_eq!((layout.version, &*layout.nodes[0].name), (2, "x"));
    assert_eq!(cluster.version(4), 2);
    // Nobody was told, and still whoever reads sees it.
    for number in [1, 2] {
        assert_eq!(cluster.plane(number).read().await.unwrap(), layout);
    }
    cluster.wake(3);
    cluster.silence(&[1]);
    let layout = cluster.plane(3).update(rename("y")).await.unwrap();
    assert_eq!(layout.version, 3);
    // Nothing to change, nothing changed.
    assert_eq!(cluster.plane(2).update(rename("y")).await.unwrap(), layout);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_nothing_is_decided_and_it_is_said() {
    let hasty = ControlOptions {
        deadline: Duration::from_millis(200),
        ..patient()
    };
    let cluster = Cluster::with(3, &[1, 2, 3], hasty);
    cluster.silence(&[2, 3]);
    let refusal = cluster.plane(1).update(rename("x")).await.unwrap_err();
    assert!(matches!(refusal, ControlError::NoQuorum(_)), "{refusal}");
    assert!(
        refusal.to_string().contains("not in this process"),
        "{refusal}"
    );
    assert!(matches!(
        cluster.plane(1).read().await,
        Err(ControlError::NoQuorum(_))
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_and_a_layout_that_may_not_follow_change_nothing() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    let refused = cluster
        .plane(1)
        .update(|_| Err::<Option<Layout>, _>("no such node"))
        .await;
    assert_eq!(refused.unwrap_err().to_string(), "no such node");
    let skipping = |layout: &Layout| {
        let mut next = layout.clone();
        next.version += 2;
        Ok::<_, String>(Some(next))
    };
    let refused = cluster.plane(1).update(skipping).await.unwrap_err();
    assert!(matches!(refused, ControlError::Invalid(_)), "{refused}");
    assert_eq!(cluster.plane(2).read().await.unwrap().version, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_at_the_same_time_each_take_place_once() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    let changes = (1..=3).flat_map(|number| (0..4).map(move |turn| (number, turn)));
    let changes = changes.map(|(number, turn)| {
        let plane = cluster.plane(number).clone();
        let mark = format!("+{number}.{turn}");
        tokio::spawn(async move {
            let add = |layout: &Layout| {
                let mut next = layout.clone();
                next.version += 1;
                next.nodes[0].zone.push_str(&mark);
                Ok::<_, String>((!layout.nodes[0].zone.contains(&mark)).then_some(next))
            };
            plane.update(add).await.unwrap();
        })
    });
    futures_util::future::join_all(changes.collect::<Vec<_>>()).await;
    let layout = cluster.plane(2).read().await.unwrap();
    assert_eq!(layout.version, 13);
    let mut marks: Vec<&str> = layout.nodes[0].zone.split('+').skip(1).collect();
    marks.sort_unstable();
    marks.dedup();
    assert_eq!(marks.len(), 12, "{marks:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_dead_proposer_left_survives_restarts_and_is_settled_first() {
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    let mut left = layout(2, 5, &[1, 2, 3]);
    left.nodes[0].name = "left".to_owned();
    cluster.leave_unsettled(&[1, 2], &left);
    for number in 1..=4 {
        cluster.restart(number);
    }
    cluster.silence(&[1]);
    let next = cluster.plane(4).update(rename("next")).await.unwrap();
    assert_eq!((next.version, next.nodes.len()), (3, 5));
    // A node that no chosen layout had named can be reached.
    assert!(cluster.introduced.lock().contains(&id(5)));
    // What only one had accepted and a majority did not show may be overwritten.
    let cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.leave_unsettled(&[1], &layout(2, 5, &[1, 2, 3]));
    cluster.silence(&[1]);
    let next = cluster.plane(2).update(rename("next")).await.unwrap();
    assert_eq!((next.version, next.nodes.len()), (2, 3));
    cluster.wake(1);
    assert_eq!(cluster.plane(1).read().await.unwrap(), next);
}

/// A clock stood a day ahead for a minute, and what was promised then is durable. The others outbid it, and their other
/// ballots stay where their clocks are: replicas would refuse them.
#[tokio::test(flavor = "multi_thread")]
async fn a_promise_from_a_clock_far_ahead_stops_nobody() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    let environment = &cluster.plane(2).inner.environment;
    let tomorrow_ms = environment.now_ms() + 24 * 3_600_000;
    let far = Ballot {
        time: Timestamp::from_ms(tomorrow_ms),
        incarnation: Incarnation([9; 16]),
    };
    let acceptor = &cluster.at(1).acceptor;
    assert!(acceptor.prepare(far, (Era(0), 1)).unwrap().is_ok());
    cluster.silence(&[3]);
    for name in ["x", "y"] {
        cluster.plane(2).update(rename(name)).await.unwrap();
    }
    assert!(environment.tick().ms() < tomorrow_ms);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_control_set_moves_and_who_slept_finds_it() {
    let cluster = Cluster::new(6, &[1, 2, 3]);
    let plane = cluster.plane(6);
    plane.update(set_control(&[3, 4, 5], false)).await.unwrap();
    let done = plane.update(set_control(&[], true)).await.unwrap();
    assert_eq!(done.control_epoch, Epoch(2));
    // The new set decides alone.
    cluster.silence(&[1, 2]);
    let changed = plane.update(rename("moved")).await.unwrap();
    assert_eq!(changed.version, 4);
    // Node 1 has slept since the first version: the members that it knows point it on.
    for number in [1, 2] {
        cluster.wake(number);
        assert_eq!(cluster.version(number), 1);
    }
    cluster.silence(&[3]);
    assert_eq!(cluster.plane(1).read().await.unwrap(), changed);
    assert_eq!(cluster.version(1), 4);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_control_set_needs_both_while_it_lasts() {
    let hasty = ControlOptions {
        deadline: Duration::from_millis(300),
        ..patient()
    };
    let cluster = Cluster::with(6, &[1, 2, 3], hasty);
    let plane = cluster.plane(6);
    plane.update(set_control(&[4, 5, 6], false)).await.unwrap();
    cluster.silence(&[1, 2]);
    assert!(plane.update(rename("x")).await.is_err());
    cluster.wake(2);
    cluster.silence(&[4, 5]);
    assert!(plane.update(rename("x")).await.is_err());
    cluster.wake(4);
    assert!(plane.update(set_control(&[], true)).await.is_ok());
}

/// Accepted by the old members, it could be neither chosen nor overwritten: no change and no restart of a disk ever again.
#[tokio::test(start_paused = true)]
async fn a_control_set_that_is_not_there_closes_nothing() {
    let hasty = ControlOptions {
        deadline: Duration::from_millis(300),
        ..patient()
    };
    let cluster = Cluster::with(6, &[1, 2, 3], hasty);
    cluster.silence(&[5, 6]);
    let plane = cluster.plane(1);
    let refused = plane.update(set_control(&[4, 5, 6], false)).await;
    assert!(
        matches!(refused, Err(ControlError::NoQuorum(_))),
        "{refused:?}"
    );
    let changed = plane.update(rename("x")).await.unwrap();
    assert_eq!(changed.control_ids().0, [id(1), id(2), id(3)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_are_told_and_whoever_was_away_is_told_when_it_is_back() {
    let cluster = Cluster::new(4, &[1, 2, 3]);
    let (stop, stops) = watch::channel(false);
    let running = tokio::spawn(cluster.plane(1).clone().run(stops));
    cluster.silence(&[4]);
    cluster.plane(1).update(rename("x")).await.unwrap();
    let reaches = async |number: u16, version: u64| {
        let mut shown = cluster.at(number).layouts.subscribe();
        let newer = |layout: &Option<Arc<Layout>>| {
            layout
                .as_ref()
                .is_some_and(|layout| layout.version >= version)
        };
        shown.wait_for(newer).await.unwrap();
    };
    reaches(2, 2).await;
    reaches(3, 2).await;
    assert_eq!(cluster.version(4), 1);
    assert!(cluster.plane(1).inner.push.owed().contains(&id(4)));
    cluster.plane(1).update(rename("y")).await.unwrap();
    reaches(3, 3).await;
    cluster.wake(4);
    reaches(4, 3).await;
    stop.send_replace(true);
    running.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_settles_is_settled_in_the_background() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.leave_unsettled(&[1, 2], &layout(2, 4, &[1, 2, 3]));
    let (stop, stops) = watch::channel(false);
    let running = tokio::spawn(cluster.plane(1).clone().run(stops));
    let mut shown = cluster.at(3).layouts.subscribe();
    let newer = |layout: &Option<Arc<Layout>>| layout.as_ref().is_some_and(|one| one.version == 2);
    shown.wait_for(newer).await.unwrap();
    stop.send_replace(true);
    running.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_chosen_layout_of_a_version_is_an_alarm() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    let mut other = layout(2, 3, &[1, 2, 3]);
    cluster.at(1).layouts.adopt(other.clone()).unwrap();
    other.nodes[0].name = "other".to_owned();
    cluster.leave_unsettled(&[2, 3], &other);
    cluster.silence(&[1]);
    assert_eq!(cluster.plane(2).read().await.unwrap().version, 2);
    cluster.wake(1);
    let offered = ringfort_wire::transport::call(
        cluster.transport.as_ref(),
        id(1),
        Lane::Metadata,
        ringfort_wire::message::OfferLayoutRequest { layout: other },
        Payload::new(),
        Duration::from_secs(60),
    );
    let refusal = offered.await.unwrap_err().to_string();
    assert!(
        refusal.contains("two different layouts of version 2"),
        "{refusal}"
    );
}

/// A node of the first release does not know the question, and a gateway of it says nothing in its hello.
#[tokio::test(flavor = "multi_thread")]
async fn the_feature_level_rises_only_where_every_process_can_do_it() {
    let cluster = Cluster::new(4, &[1, 2, 3]);
    let change = LayoutChange::Apply(vec![Change::SetLevel(Level::NEWEST)]);
    let change = postcard::to_vec(&change).unwrap();
    let raise = async || {
        let changed =
            apply_changes(cluster.plane(1).clone(), Arc::default())(change.clone().into()).await;
        changed.map_err(|why| why.to_string())
    };
    cluster.transport.insert(id(4), Arc::new(Nothing));
    let told = raise().await.unwrap_err();
    assert!(told.contains("n4 is an older release"), "{told}");
    cluster.silence(&[4]);
    let told = raise().await.unwrap_err();
    assert!(told.contains("n4 does not answer"), "{told}");
    cluster.wake(4);
    let gateway = |release| ConnectedMember {
        name: Name {
            id: id(9),
            role: Role::Gateway,
            cluster: ClusterId::from_u128(7),
        },
        address: "127.0.0.1".to_owned(),
        release,
    };
    let node = &cluster.at(2).service;
    node.note_connection(&gateway(Release::default()), true);
    let told = raise().await.unwrap_err();
    assert!(told.contains("gateway 00000000 at 127.0.0.1 is"), "{told}");
    node.note_connection(&gateway(Release::default()), false);
    let told = raise().await.unwrap_err();
    assert!(told.contains("was connected 0 s ago"), "{told}");
    assert_eq!(cluster.version(1), 1);
    node.note_connection(&gateway(Release::own()), true);
    assert_eq!(raise().await, Ok(2));
    let layout = cluster.plane(3).read().await.unwrap();
    assert_eq!(layout.level, Level::NEWEST);
}

/// Starts three nodes whose layout is at level 3.
fn old_cluster() -> (Cluster, Layout) {
    let old = Layout {
        level: Level(3),
        ..layout(1, 3, &[1, 2, 3])
    };
    let hasty = ControlOptions {
        deadline: Duration::from_millis(300),
        ..patient()
    };
    (Cluster::start(&old, hasty, |_| Arc::new(Nothing)), old)
}

#[tokio::test(start_paused = true)]
async fn an_old_store_is_raised_by_a_majority_unless_an_old_node_answers() {
    let (cluster, old) = old_cluster();
    let served = cluster.at(1).layouts.subscribe_served();
    let raise = || crate::raise::try_to_raise(cluster.plane(1), &old);

    cluster.transport.insert(id(3), Arc::new(Nothing));
    let told = raise().await.unwrap_err();
    assert!(
        told.contains("n3 is an older release") && told.contains("as a whole"),
        "{told}"
    );
    cluster.silence(&[2, 3]);
    let told = raise().await.unwrap_err();
    assert!(told.contains("unsafe-recover"), "{told}");
    assert_eq!(*served.borrow(), None);

    cluster.wake(2);
    for _ in 0..2 {
        raise().await.unwrap();
        let raised = served.borrow().clone().unwrap();
        assert_eq!((raised.level, raised.version), (Level::OLDEST, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_layout_takes_no_change_from_an_operator() {
    let (cluster, _) = old_cluster();
    let change = postcard::to_vec(&LayoutChange::Pause).unwrap();
    let changed = apply_changes(cluster.plane(1).clone(), Arc::default())(change.into()).await;
    assert!(changed.unwrap_err().to_string().contains("being raised"));
    assert_eq!(cluster.version(1), 1);
}
