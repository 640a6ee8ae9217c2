//! Tests of when a read needs no repair, and of the queue of rows to check again.

use super::*;
use ringfort_types::id::ObjectKey;

#[test]
fn a_read_whose_last_answer_is_there_needs_no_repair() {
    use ringfort_ring::id::{DiskId, Epoch};
    use ringfort_ring::quorum::QuorumRule;
    let replica = |n: u8| Replica {
        disk: DiskId([n; 16]),
        joined: Epoch(1),
    };
    let at = |ms| Ballot::last_at(ringfort_ring::hlc::Timestamp::from_ms(ms));
    let is_done_but_for = |late: Ballot, newcomers: Vec<Replica>| {
        let members = vec![replica(1), replica(2), replica(3)];
        let mut reader = Reader::new(QuorumRule::stable(members));
        reader.on_answer(replica(1), at(5));
        reader.on_answer(replica(2), at(5));
        let reply = ReadReply::Row {
            accepted: late,
            state: None,
        };
        let mut round = RepairRound {
            agreed: at(5),
            highest: Some(at(5)),
            unanswered: 1,
            reader,
            answers: Answers::of([(replica(3), Ok((reply, bytes::Bytes::new())))]),
        };
        round.is_done(&newcomers)
    };
    let is_done = |late| is_done_but_for(late, Vec::new());
    assert!(is_done(at(5)));
    assert!(!is_done(at(4)));
    assert!(!is_done(at(6)));
    assert!(is_done_but_for(at(4), vec![replica(3)]));
    assert!(!is_done_but_for(at(6), vec![replica(3)]));
}

#[test]
fn a_row_waits_once_and_not_for_ever() {
    let key = ObjectKey::parse("k").expect("a legal key");
    let row = RowKey::object(BucketId::SYSTEM, key);
    let waiting = RecheckQueue::default();
    assert!(waiting.begin(&row));
    assert!(!waiting.begin(&row));
    waiting.end(&row);
    assert!(waiting.begin(&row));
}
