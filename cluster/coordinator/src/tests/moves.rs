//! Tests of writes that are in flight when their partition moves to other disks.
//!
//! A new disk knows nothing about ballots up to a limit, its *floor*, and refuses them. In these tests, the ballot of the write's
//! first attempt is among the refused ones.

use super::*;

/// Writes a new key while simulating a move of its partition. The write's first Accept is lost. All nodes except `stayer` then
/// act like newly joined replicas, which refuse every ballot up to that Accept's.
async fn put_across_a_move(
    rig: &Rig,
    stayer: Option<usize>,
) -> Result<Proposed<KeyState, ()>, WriteError> {
    let (nodes, first) = (rig.cluster.nodes.clone(), std::sync::OnceLock::new());
    rig.cluster.script(move |node, request| {
        let Request::Accept(accept) = request else {
            return None;
        };
        let ballot = accept.claim.ballot;
        if ballot != *first.get_or_init(|| ballot) {
            return None;
        }
        if stayer != Some(node) {
            nodes.lock()[node].floor = ballot;
        }
        Some(gone())
    });
    rig.put("k", "one").await
}

#[tokio::test(start_paused = true)]
async fn the_member_that_stayed_lets_a_write_repeat_even_if_it_answers_last() {
    for stayer in 0..3 {
        for full in [[false; 3], [true, false, false]] {
            let rig = Rig::new();
            rig.set_full(full);
            let written = put_across_a_move(&rig, Some(stayer)).await;
            assert!(
                matches!(written, Ok(Proposed::Written { .. })),
                "{stayer} {full:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_below_the_floors_of_all_members_stays_in_doubt() {
    let unknown = put_across_a_move(&Rig::new(), None).await;
    assert!(matches!(unknown, Err(WriteError::OutcomeUnknown(_))));
}
