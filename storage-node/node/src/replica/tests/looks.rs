//! Tests that a row which was looked up before its key was locked is checked again under the lock.

use super::*;

/// A row may change after it was looked up, and `row_now` must never return the stale value. While the change is in memory,
/// `row_now` returns the new row. After a checkpoint, the change is only in the index file, so `row_now` asks for a new lookup.
#[tokio::test]
async fn a_row_that_was_found_is_not_taken_for_a_newer_one() {
    let rig = Rig::new().await;
    let engine = rig.replica.engine();
    let now = |found: &FoundRow| match engine.row_now(found) {
        RowLookup::Is(row) => Some(row.map(|row| row.ballot)),
        RowLookup::Unknown => None,
    };
    let nothing = engine.find_row(&row("k")).unwrap();
    assert_eq!(now(&nothing), Some(None));
    rig.accept("k", claim(ballot(1)), "one").await;
    assert_eq!(now(&nothing), Some(Some(ballot(1))));
    rig.replica.checkpoint().await.unwrap();
    assert_eq!(now(&nothing), None);
    let first = engine.find_row(&row("k")).unwrap();
    assert_eq!(now(&first), Some(Some(ballot(1))));
    rig.accept("k", claim(ballot(2)), "two").await;
    assert_eq!(now(&first), Some(Some(ballot(2))));
    rig.replica.checkpoint().await.unwrap();
    assert_eq!(now(&first), None);
}
