//! Five nodes in one process, three of which decide; some of them are lost, and operators give them up.
//! The clock stands still while a node works: no disk is too slow for a deadline.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use super::*;
use crate::plane::ControlOptions;
use crate::plane::tests::cluster::{self, Cluster, id};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Incarnation};
use ringfort_ring::layout::{DiskEntry, Member, Members, Row};
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    ControlAcceptReply, ControlAcceptRequest, Request, Response, SurveyRecoveryReply,
};
use ringfort_wire::transport::{BoxFuture, Peer, Service};
use std::convert::Infallible;

const NODES: u16 = 5;

fn disk(number: u16) -> DiskId {
    DiskId::from_u128(100 + u128::from(number))
}

/// Nodes 1 to 5 with a disk each, of which 1 to 3 decide; partitions on 1, 2, 3 and on 3, 4, 5.
fn layout(version: u64) -> Layout {
    let row = |disks: [u16; 3]| Row {
        epoch: Epoch(1),
        members: Members::Stable(
            disks
                .iter()
                .map(|disk| Member {
                    disk: disk - 1,
                    joined: Epoch(1),
                })
                .collect(),
        ),
    };
    Layout {
        replicas: 3,
        disks: (1..=NODES)
            .map(|node| DiskEntry::new(disk(node), node - 1, 1 << 30))
            .collect(),
        rows: vec![row([1, 2, 3]), row([3, 4, 5])],
        ..cluster::layout(version, NODES, &[1, 2, 3])
    }
}

/// The node behind the door.
struct Behind(u16);

impl Service for Behind {
    fn handle(
        &self,
        _: Peer,
        request: Request,
        _: Payload,
    ) -> BoxFuture<Result<(Response, Payload), NodeError>> {
        let (node, serving) = (id(self.0), vec![disk(self.0)]);
        Box::pin(async move {
            let response = match request {
                Request::SurveyRecovery(_) => Response::SurveyRecovery(SurveyRecoveryReply {
                    node,
                    layout: None,
                    taken: None,
                    serving,
                }),
                // Nobody has lost state; who does not say is asked no further.
                Request::SyncStatus(_) | Request::NodeHealth(_) | Request::ListProcesses(_) => {
                    return Err(NodeError::new(NodeErrorCode::Unavailable, "not now"));
                }
                other => panic!("{}", other.name()),
            };
            Ok((response, Payload::new()))
        })
    }
}

fn five_nodes() -> Cluster {
    let options = ControlOptions {
        deadline: Duration::from_secs(1),
        ..ControlOptions::default()
    };
    Cluster::start(&layout(1), options, |number| Arc::new(Behind(number)))
}

impl Cluster {
    /// The node's part in the control register rots, in both its copies, and it starts anew.
    fn forget_promises(&mut self, number: u16) {
        for copy in ["control", "control.new"] {
            let path = self.at(number).folder.path().join(copy);
            std::fs::write(path, b"rot").unwrap();
        }
        self.restart(number);
    }

    async fn give_up(
        &self,
        at: u16,
        lost: &[u16],
        abandons: bool,
    ) -> Result<AppliedRecovery, String> {
        let wanted = RecoveryOptions {
            nodes: lost.iter().map(|node| id(*node)).collect(),
            abandons,
            ..RecoveryOptions::default()
        };
        self.at(at).recoverer.carry_out(&wanted).await
    }

    fn place_at(&self, number: u16) -> (u32, u64) {
        let layout = self.at(number).layouts.current().unwrap();
        (layout.era.0, layout.version)
    }
}

const FIRST: (u32, u64) = (1, 1_000_000_000);

#[tokio::test(start_paused = true)]
async fn without_a_control_majority_all_who_are_left_take_it_and_a_new_set_decides() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let before = cluster.plane(4).read().await;
    assert!(before.is_err());
    let done = cluster.give_up(4, &[1, 2], false).await.unwrap();
    assert_eq!(done.told, [id(3), id(4), id(5)]);
    for node in [3, 4, 5] {
        assert_eq!(cluster.place_at(node), FIRST);
    }
    let layout = cluster.at(3).layouts.current().unwrap();
    let (control, _) = layout.control_ids();
    assert_eq!(control, [id(3), id(4), id(5)]);
    let pausing = cluster.plane(5).update(|layout| {
        let mut next = layout.clone();
        next.version += 1;
        next.is_balancing_paused = true;
        Ok::<_, Infallible>(Some(next))
    });
    assert_eq!(pausing.await.unwrap().version, FIRST.1 + 1);
    // Once more is nothing more.
    let again = cluster.give_up(3, &[1, 2], false).await.unwrap();
    assert_eq!((again.account.era, again.account.version), (1, FIRST.1 + 1));
}

#[tokio::test(start_paused = true)]
async fn with_a_control_majority_it_is_a_change_like_any_other() {
    let cluster = five_nodes();
    cluster.silence(&[4, 5]);
    // A node that is left and away for a moment does not hold it up.
    cluster.silence(&[2]);
    let done = cluster.give_up(1, &[4, 5], false).await.unwrap();
    assert_eq!(done.untold, [id(2)]);
    assert_eq!(cluster.place_at(3), FIRST);
    let layout = cluster.at(3).layouts.current().unwrap();
    assert_eq!(layout.control_ids().0, [id(1), id(2), id(3)]);
    // The row of 3, 4 and 5 goes on with 3 alone.
    let alone = Members::Stable(vec![Member {
        disk: 2,
        joined: Epoch(1),
    }]);
    assert_eq!(layout.rows[1].members, alone);
    assert_eq!(layout.rows[0], crate::recover::tests::layout(1).rows[0]);
}

#[tokio::test(start_paused = true)]
async fn what_answers_is_not_given_up_and_what_is_silent_holds_it_up() {
    let cluster = five_nodes();
    let why = cluster.give_up(1, &[4], false).await.unwrap_err();
    assert!(why.contains("n4 answers"), "{why}");
    let serving = RecoveryOptions {
        disks: BTreeSet::from([disk(4)]),
        ..RecoveryOptions::default()
    };
    let why = cluster
        .at(1)
        .recoverer
        .carry_out(&serving)
        .await
        .unwrap_err();
    assert!(why.contains("works, so it is not lost"), "{why}");
    cluster.silence(&[1, 2, 5]);
    let why = cluster.give_up(3, &[1, 2], false).await.unwrap_err();
    assert!(why.contains("n5 does not answer"), "{why}");
    assert_eq!(cluster.place_at(3), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_just_started_is_not_taken_for_lost() {
    let cluster = five_nodes();
    cluster.silence(&[4]);
    let redial = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.wake(4);
    };
    let (done, ()) = tokio::join!(cluster.give_up(1, &[4], false), redial);
    assert!(done.unwrap_err().contains("n4 answers"));
}

/// Some have taken it when the node that carries it out stops. Nothing is in effect; the same command finishes it, at
/// another node and after restarts, with the same outcome.
#[tokio::test(start_paused = true)]
async fn what_was_begun_is_finished_by_the_same_command() {
    let mut cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let request = take(&cluster, &[1, 2]).await;
    for node in [3, 5] {
        assert_eq!(send(&cluster, node, &request).await, Ok(()));
    }
    for node in [3, 5] {
        cluster.restart(node);
        assert_eq!(cluster.place_at(node), (0, 1));
    }
    // The old control register is over where it was taken, and nobody else's recovery of this era comes through.
    let why = cluster.give_up(4, &[1, 2, 5], false).await.unwrap_err();
    assert!(
        why.contains("n5 answers") && why.contains("another recovery"),
        "{why}"
    );
    cluster.give_up(4, &[1, 2], false).await.unwrap();
    for node in [3, 4, 5] {
        assert_eq!(*cluster.at(node).layouts.current().unwrap(), request.layout);
    }
}

/// The lost come back before it is in effect, and the cluster goes on; weeks later they are lost for real, and the operator
/// gives the same command. What was begun then knows nothing of what was decided since.
#[tokio::test(start_paused = true)]
async fn what_was_begun_is_not_finished_once_the_cluster_has_gone_on() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let request = take(&cluster, &[1, 2]).await;
    assert_eq!(send(&cluster, 3, &request).await, Ok(()));
    cluster.wake(1);
    cluster.wake(2);
    let moving = cluster.plane(1).update(|layout| {
        let mut next = layout.clone();
        next.version += 1;
        next.nodes[4].zone = "attic".to_owned();
        Ok::<_, Infallible>(Some(next))
    });
    let moved = moving.await.unwrap();
    cluster.at(3).layouts.adopt(Layout::clone(&moved)).unwrap();
    cluster.silence(&[1, 2]);
    let why = cluster.give_up(4, &[1, 2], false).await.unwrap_err();
    assert!(why.contains("continued since"), "{why}");
    assert_eq!(cluster.place_at(3), (0, 2));
    let done = cluster.give_up(4, &[1, 2], true).await.unwrap();
    assert_eq!(done.account.era, 2);
    let layout = cluster.at(3).layouts.current().unwrap();
    assert_eq!(layout.nodes[4].zone, "attic");
}

/// Two operators see different nodes. Whoever is second meets what the first has begun.
#[tokio::test(start_paused = true)]
async fn of_two_operators_with_different_choices_one_wins() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let first = take(&cluster, &[1, 2]).await;
    let mut second = first.clone();
    second.layout.control = vec![3, 4, 2];
    assert_eq!(send(&cluster, 3, &first).await, Ok(()));
    assert_eq!(send(&cluster, 4, &second).await, Ok(()));
    // Neither can be taken by all any more.
    assert!(send(&cluster, 4, &first).await.is_err());
    assert!(send(&cluster, 3, &second).await.is_err());
    let why = cluster.give_up(5, &[1, 2], false).await.unwrap_err();
    assert!(why.contains("was started"), "{why}");
    // A newer era may pass: each of the two lacks somebody who will never take it.
    let done = cluster.give_up(5, &[1, 2], true).await.unwrap();
    assert_eq!((done.account.era, done.account.version), (2, 2_000_000_000));
    assert!(send(&cluster, 5, &first).await.is_err());
}

/// The control set is there again, and somebody has taken what was begun without it: he has no part in the control register
/// any more, so a newer era takes all who are left.
#[tokio::test(start_paused = true)]
async fn what_was_begun_without_a_control_set_is_replaced_when_it_is_back() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let first = take(&cluster, &[1, 2]).await;
    assert_eq!(send(&cluster, 3, &first).await, Ok(()));
    cluster.wake(1);
    cluster.wake(2);
    cluster.silence(&[5]);
    let why = cluster.give_up(1, &[5], false).await.unwrap_err();
    assert!(why.contains("--abandon"), "{why}");
    let done = cluster.give_up(1, &[5], true).await.unwrap();
    assert_eq!(done.account.era, 2);
    for node in [1, 2, 3, 4] {
        assert_eq!(cluster.place_at(node), (2, 2_000_000_000));
    }
    assert!(cluster.plane(2).read().await.is_ok());
}

/// The one who has not been heard may be the one at whom it is in effect.
#[tokio::test(start_paused = true)]
async fn what_may_be_in_effect_elsewhere_is_not_abandoned() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let first = take(&cluster, &[1, 2]).await;
    for node in [3, 4, 5] {
        assert_eq!(send(&cluster, node, &first).await, Ok(()));
    }
    cluster.at(5).layouts.adopt(first.layout.clone()).unwrap();
    cluster.silence(&[5]);
    let why = cluster.give_up(3, &[1, 2, 5], true).await.unwrap_err();
    assert!(why.contains("may already be in effect"), "{why}");
    cluster.wake(5);
    let done = cluster.give_up(3, &[1, 2], false).await.unwrap();
    assert_eq!(done.account.era, 1);
    assert_eq!(*cluster.at(3).layouts.current().unwrap(), first.layout);
}

#[tokio::test(start_paused = true)]
async fn a_newer_layout_that_somebody_left_knows_is_what_it_starts_from() {
    let cluster = five_nodes();
    cluster.silence(&[1, 2]);
    let mut newer = layout(2);
    newer.nodes[4].zone = "attic".to_owned();
    cluster.at(5).layouts.adopt(newer).unwrap();
    cluster.give_up(3, &[1, 2], false).await.unwrap();
    let layout = cluster.at(4).layouts.current().unwrap();
    assert_eq!(
        (layout.era, layout.nodes[4].zone.as_str()),
        (Era(1), "attic")
    );
}

/// It answers, and the log alone would say that it has no vote: with the next loss nobody decides any more.
#[tokio::test(start_paused = true)]
async fn a_member_that_has_lost_its_promises_is_no_part_of_a_majority() {
    let mut cluster = five_nodes();
    cluster.forget_promises(2);
    cluster.silence(&[1]);
    let plane = cluster.plane(3);
    assert!(plane.read().await.is_err());
    let done = cluster.give_up(3, &[1], false).await.unwrap();
    assert_eq!(done.account.era, 1);
    // In the new era it has a vote again: what it lost binds nobody there.
    let layout = cluster.at(3).layouts.current().unwrap();
    assert_eq!(layout.control_ids().0, [id(2), id(3), id(4)]);
    cluster.silence(&[4]);
    assert!(cluster.plane(3).read().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_control_set_that_cannot_decide_is_freed_without_giving_anything_up() {
    let mut cluster = five_nodes();
    let why = cluster.give_up(3, &[], false).await.unwrap_err();
    assert!(why.contains("nothing is to be given up"), "{why}");
    assert!(!why.contains("--give-up"), "{why}");
    cluster.forget_promises(1);
    cluster.forget_promises(2);
    assert!(cluster.plane(3).read().await.is_err());
    let done = cluster.give_up(3, &[], false).await.unwrap();
    assert_eq!(done.told.len(), usize::from(NODES));
    let layout = cluster.at(1).layouts.current().unwrap();
    assert_eq!(layout.rows, super::tests::layout(1).rows);
    assert!(cluster.plane(1).read().await.is_ok());
}

/// One of two has accepted a recovery through the control register when the other one dies. The next recovery must not be
/// of the same era: whoever accepted the first refuses another one.
#[tokio::test(start_paused = true)]
async fn a_recovery_that_was_accepted_and_not_chosen_does_not_stop_the_next() {
    let cluster = five_nodes();
    cluster.silence(&[3]);
    let wanted = RecoveryOptions {
        nodes: [id(3)].into(),
        ..RecoveryOptions::default()
    };
    let outlook = cluster.at(1).recoverer.look(&wanted).await.unwrap();
    assert!(outlook.is_by_control);
    let accept = ControlAcceptRequest {
        ballot: Ballot {
            time: Timestamp(5),
            incarnation: Incarnation([9; 16]),
        },
        layout: outlook.recovery.layout,
    };
    let accepted = cluster.at(1).recoverer.ask(id(1), accept).await;
    assert_eq!(accepted.unwrap(), ControlAcceptReply::Accepted);
    cluster.silence(&[2]);
    let done = cluster.give_up(1, &[2, 3], false).await.unwrap();
    assert_eq!(done.account.era, 2);
    assert!(cluster.plane(1).read().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_out_are_taken_back_if_they_serve_and_named_if_not() {
    let cluster = five_nodes();
    let marking = cluster.plane(1).update(|layout| {
        let mut next = layout.clone();
        next.version += 1;
        next.disks[1].standing = DiskStanding::Out;
        next.disks[3].standing = DiskStanding::Out;
        Ok::<_, Infallible>(Some(next))
    });
    marking.await.unwrap();
    cluster.silence(&[2, 5]);
    let what = cluster.give_up(1, &[5], false).await.unwrap().account.what;
    let wanted = format!(
        "2 kept a majority; disks given up: n2/{}, n5/{}; disks taken back in: n4/{}",
        disk(2),
        disk(5),
        disk(4)
    );
    assert!(what.ends_with(&wanted), "{what}");
}

/// What giving these up would have everybody take.
async fn take(cluster: &Cluster, lost: &[u16]) -> TakeRecoveryRequest {
    let wanted = RecoveryOptions {
        nodes: lost.iter().map(|node| id(*node)).collect(),
        ..RecoveryOptions::default()
    };
    let outlook = cluster.at(3).recoverer.look(&wanted).await.unwrap();
    TakeRecoveryRequest {
        layout: outlook.recovery.layout,
        base: place(&outlook.base),
        abandons: false,
    }
}

async fn send(cluster: &Cluster, to: u16, request: &TakeRecoveryRequest) -> Result<(), String> {
    let answer = cluster.at(3).recoverer.ask(id(to), request.clone()).await;
    match answer.unwrap() {
        TakeRecoveryReply::Taken => Ok(()),
        TakeRecoveryReply::Refused(why) => Err(why),
    }
}

async fn mark_out(cluster: &Cluster, number: usize) {
    let marking = cluster.plane(1).update(|layout| {
        let mut next = layout.clone();
        next.version += 1;
        next.disks[number - 1].standing = DiskStanding::Out;
        Ok::<_, Infallible>(Some(next))
    });
    marking.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_merely_out_is_not_given_up_yet() {
    let cluster = five_nodes();
    cluster.silence(&[2, 5]);
    cluster.give_up(1, &[5], false).await.unwrap();
    mark_out(&cluster, 2).await;
    let wanted = RecoveryOptions {
        disks: [disk(2)].into(),
        ..RecoveryOptions::default()
    };
    let recoverer = &cluster.at(1).recoverer;
    assert!(!recoverer.look(&wanted).await.unwrap().is_done);
    let done = cluster.give_up(1, &[2], false).await.unwrap();
    assert_eq!(done.account.era, 2);
    assert!(recoverer.look(&wanted).await.unwrap().is_done);
}

#[tokio::test(start_paused = true)]
async fn a_recovery_stops_if_a_newer_layout_would_lose_more() {
    let cluster = five_nodes();
    cluster.silence(&[4, 5]);
    let wanted = RecoveryOptions {
        nodes: [id(5)].into(),
        ..RecoveryOptions::default()
    };
    let recoverer = &cluster.at(1).recoverer;
    let preview = recoverer.look(&wanted).await.unwrap();
    mark_out(&cluster, 4).await;
    let why = recoverer.decide(&preview, &wanted).await.unwrap_err();
    assert!(why.contains("more may be lost"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_recovery_stops_if_the_loss_has_grown_since_its_preview() {
    let cluster = five_nodes();
    cluster.silence(&[5]);
    let mut wanted = RecoveryOptions {
        nodes: [id(5)].into(),
        ..RecoveryOptions::default()
    };
    let recoverer = &cluster.at(1).recoverer;
    let preview = recoverer.look(&wanted).await.unwrap();
    assert_eq!(preview.after.readable, 2);
    wanted.preview = Some(preview.preview_id().to_string());

    cluster.silence(&[4]);
    let why = recoverer.carry_out(&wanted).await.unwrap_err();
    assert!(why.contains("unreadable instead of 0"), "{why}");
    cluster.wake(4);
    // Every partition keeps its majority, but the recovery would give up this disk too.
    cluster.silence(&[2]);
    mark_out(&cluster, 2).await;
    let why = recoverer.carry_out(&wanted).await.unwrap_err();
    assert!(why.contains("given up now"), "{why}");
    assert_eq!(cluster.place_at(1).0, 0);

    cluster.wake(2);
    for _ in 0..2 {
        assert_eq!(recoverer.carry_out(&wanted).await.unwrap().account.era, 1);
    }
}
