//! Tests that a replica accepts a value that ends an object lock only once the lock has expired by the replica's own clock.

use super::*;

fn after_lock(version: Ballot, end_ms: u64) -> bytes::Bytes {
    let mut state = KeyState::decode(&state(version, 0)).unwrap();
    state.wait_until(START_MS + end_ms);
    state.encode()
}

impl Rig {
    async fn end_lock(&self, claim: Claim, end_ms: u64) -> AcceptReply {
        let request = AcceptRequest {
            to: self.to(),
            partition: PARTITION,
            key: row("k"),
            claim,
            state: after_lock(claim.ballot, end_ms),
        };
        self.replica.accept(request, Payload::new()).await.unwrap()
    }
}

fn is_locked(reply: &AcceptReply) -> bool {
    matches!(reply, AcceptReply::Refused(refusal) if refusal.reason == Reason::Locked)
}

/// Some writes are valid only after an object lock has expired. The replica must judge the expiry by its own clock, not by the
/// time in the write's ballot. The test checks this for a repair and for a new write.
#[tokio::test]
async fn nothing_that_ends_a_lock_is_accepted_before_its_time() {
    let rig = Rig::new().await;
    rig.accept("k", claim(ballot(1)), "locked").await;
    let of_operation = Claim {
        born: Some(Timestamp::from_ms(START_MS)),
        ..claim(ballot(400))
    };
    for early in [claim(ballot(300)), of_operation] {
        assert!(is_locked(&rig.end_lock(early, 200).await));
    }
    assert_eq!(rig.read("k", 0).await.1, "locked");
    rig.pass_ms(199);
    assert!(is_locked(&rig.end_lock(claim(ballot(300)), 200).await));
    rig.pass_ms(1);
    let accepted = rig.end_lock(claim(ballot(300)), 200).await;
    assert_eq!(accepted, AcceptReply::Accepted);
}

/// The replica accepts a write that is valid only because an object lock has expired. Then its clock is set back to before the
/// expiry. The replica must still acknowledge a repeat of that write, and a rewrite. But it must not let a later lock end.
#[tokio::test]
async fn what_ended_a_lock_in_time_is_acknowledged_again() {
    let rig = Rig::new().await;
    rig.pass_ms(200);
    let accepted = rig.end_lock(claim(ballot(200)), 200).await;
    assert_eq!(accepted, AcceptReply::Accepted);
    rig.clock.0.store(START_MS, Ordering::SeqCst);
    let again = rig.end_lock(claim(ballot(200)), 200).await;
    assert_eq!(again, AcceptReply::Accepted);
    let rewritten = rig.end_lock(claim(ballot(300)), 200).await;
    assert_eq!(rewritten, AcceptReply::Accepted);
    assert!(is_locked(&rig.end_lock(claim(ballot(400)), 201).await));
}
