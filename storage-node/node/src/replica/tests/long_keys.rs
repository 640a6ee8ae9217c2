//! Tests older versions of an object whose key has the maximum length. Their row keys include the version, and so exceed that
//! length.

use super::*;

#[tokio::test]
async fn a_version_of_the_longest_key_is_listed_and_outlives_a_crash() {
    let rig = Rig::new().await;
    let longest = ObjectKey::parse("k".repeat(ObjectKey::MAX_BYTES)).unwrap();
    let older = longest.row_of(ballot(1));
    for (key, at) in [(longest, 2), (older, 1)] {
        let request = AcceptRequest {
            to: rig.to(),
            partition: PARTITION,
            key: RowKey::object(BucketId([3; 16]), key),
            claim: claim(ballot(at)),
            state: state(ballot(at), 0),
        };
        let accepted = rig.replica.accept(request, Payload::new()).await;
        assert_eq!(accepted.unwrap(), AcceptReply::Accepted);
    }
    let rig = rig.crash().await;
    let mut request = list_request(&rig, "", None, 10);
    request.what = ListWhat::Versions;
    assert_eq!(names(&rig, request).await.0.len(), 2);
}
