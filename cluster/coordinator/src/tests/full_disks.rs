//! Tests of full disks: which writes fail for certain, and which repairs such disks still get.

use super::*;
use crate::chunks::OutgoingChunk;

#[tokio::test]
async fn full_disks_refuse_a_new_value_definitely_before_any_accept_and_take_a_delete() {
    let rig = Rig::new();
    rig.put("k", "one").await.unwrap();
    rig.set_full([true, true, false]);
    rig.cluster.script(|_, request| {
        assert!(!is_accept(request), "an Accept has left");
        None
    });
    assert_eq!(rig.put("k", "two").await.unwrap_err(), WriteError::Full);
    rig.cluster.script(|_, _| None);
    assert!(matches!(
        rig.delete("k").await,
        Ok(Proposed::Written { .. })
    ));
    rig.set_full([true, false, false]);
    assert!(matches!(
        rig.put("k", "three").await,
        Ok(Proposed::Written { .. })
    ));
}

#[tokio::test]
async fn an_accept_that_every_full_disk_has_refused_is_definitely_not_written() {
    let rig = Rig::new();
    rig.cluster
        .script(|_, request| is_accept(request).then(|| Err(full())));
    assert_eq!(rig.put("k", "one").await.unwrap_err(), WriteError::Full);
    // One replica may have accepted the write, but its answer is lost.
    rig.cluster.script(|node, request| {
        let lost = if node == 2 {
            CallError::TimedOut
        } else {
            full()
        };
        is_accept(request).then_some(Err(lost))
    });
    let perhaps = rig.put("k", "two").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
    // One replica accepts the write, and its answer arrives.
    rig.cluster
        .script(|node, request| (node != 2 && is_accept(request)).then(|| Err(full())));
    let perhaps = rig.put("k", "three").await;
    assert!(matches!(perhaps, Err(WriteError::OutcomeUnknown(_))));
}

/// Repairs must not keep sending large rows to a full disk. Once the disk has refused a row with a body, later repairs of that
/// row report `NoRoom` without sending it. The disk still gets small rows, such as tombstones.
#[tokio::test]
async fn a_full_disk_that_is_behind_is_asked_once_and_gets_what_is_small() {
    let rig = Rig::new();
    rig.put("live", "body").await.unwrap();
    rig.put("dead", "body").await.unwrap();
    rig.delete("dead").await.unwrap();
    let has = |name: &str| rig.cluster.nodes.lock()[2].rows.contains_key(&row(name));
    until(|| has("live") && has("dead")).await;
    rig.cluster.nodes.lock()[2].rows.clear();
    let (offered, bodies) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let counts = (offered.clone(), bodies.clone());
    rig.cluster.script(move |node, request| match request {
        Request::Accept(accept) if node == 2 && accept.key == row("live") => {
            counts.0.fetch_add(1, Ordering::SeqCst);
            Some(Err(full()))
        }
        Request::Read(read) if read.wants_body => {
            counts.1.fetch_add(1, Ordering::SeqCst);
            None
        }
        _ => None,
    });
    for _ in 0..3 {
        let mended = rig.coordinator.repair_row(BUCKET, &row("live")).await;
        assert_eq!(mended, Ok(RepairOutcome::NoRoom));
    }
    let count = |of: &AtomicU32| of.load(Ordering::SeqCst);
    assert_eq!((count(&offered), count(&bodies)), (1, 1));
    let mended = rig.coordinator.repair_row(BUCKET, &row("dead")).await;
    assert_eq!(mended, Ok(RepairOutcome::Whole));
    let slot_of = |name: &str| rig.cluster.nodes.lock()[2].rows[&row(name)].state.len();
    assert!(slot_of("dead") > 0 && slot_of("live") == 0);
}

#[tokio::test(start_paused = true)]
async fn two_full_disks_refuse_a_chunk_while_the_third_is_down() {
    for down in 0..3 {
        let rig = Rig::new();
        rig.cluster.script(move |node, _| match node == down {
            true => Some(Err(CallError::Unreachable("it is down".to_owned()))),
            false => Some(Err(full())),
        });
        let (owner, data) = (owner(), Bytes::from_static(b"body"));
        let stored = rig.coordinator.store_chunk(
            OutgoingChunk::new(chunk(9, b"body"), data, false),
            &owner,
            std::future::pending(),
        );
        assert_eq!(stored.await, Err(WriteError::Full));
    }
}
