//! Tests of which control node is asked to change the layout, and of how long requests wait for a new layout.

use super::*;

/// A control node whose disk is full must not block the layout change that would drain it.
#[tokio::test]
async fn a_change_of_the_layout_is_led_by_a_node_that_can_keep_it() {
    let (cluster, coordinator, known) = FakeCluster::new(CoordinatorOptions::default());
    let mut layout = crate::fake::layout();
    layout.control = vec![0, 1, 2];
    known.send_replace(Some(Arc::new(layout)));
    for (second, changed) in [
        (ChangeLayoutReply::Changed { version: 9 }, Ok(9)),
        (ChangeLayoutReply::Refused(UNCHANGED.to_owned()), Ok(1)),
        (
            ChangeLayoutReply::Refused("no".to_owned()),
            Err("no; the change may already have been made".to_owned()),
        ),
    ] {
        cluster.script(move |node, _| {
            Some(match node {
                0 => Err(NodeError::new(NodeErrorCode::Io, "no space left").into()),
                _ => Ok((Response::ChangeLayout(second.clone()), Bytes::new())),
            })
        });
        assert_eq!(coordinator.change_layout(Bytes::new()).await, changed);
    }
}

/// During an upgrade, control nodes that cannot parse a change are skipped, whatever their order.
#[tokio::test]
async fn a_change_of_the_layout_is_judged_by_a_node_that_can_read_it() {
    let (cluster, coordinator, known) = FakeCluster::new(CoordinatorOptions::default());
    let mut layout = crate::fake::layout();
    layout.control = vec![0, 1, 2];
    known.send_replace(Some(Arc::new(layout)));
    let refusal = |why: &str| ChangeLayoutReply::Refused(why.to_owned());
    for (newest, changed) in [
        (ChangeLayoutReply::Changed { version: 9 }, Ok(9)),
        (refusal("no"), Err("no".to_owned())),
    ] {
        cluster.script(move |node, _| {
            let reply = match node {
                0 | 1 => refusal("this release does not support this change"),
                _ => newest.clone(),
            };
            Some(Ok((Response::ChangeLayout(reply), Bytes::new())))
        });
        assert_eq!(coordinator.change_layout(Bytes::new()).await, changed);
    }
}

/// The replicas of a moving partition refuse requests until they have stored the new layout. A gateway that got the layout before
/// them must retry soon, instead of waiting half a second for an even newer one.
#[tokio::test(start_paused = true)]
async fn the_wait_for_a_newer_layout_grows_with_the_age_of_the_known_one() {
    let (_cluster, coordinator, _known) = FakeCluster::new(CoordinatorOptions::default());
    let view = coordinator.view().unwrap();
    let mut waits_ms = Vec::new();
    for _ in 0..10 {
        let began = tokio::time::Instant::now();
        coordinator.await_newer_layout(&view).await;
        waits_ms.push(began.elapsed().as_millis());
    }
    assert!(waits_ms[0] < 10 && waits_ms.is_sorted(), "{waits_ms:?}");
    assert_eq!(waits_ms[9] / 100, 5);
}
