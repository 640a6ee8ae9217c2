//! What the routes of tiers refuse before they reach another store.

use super::*;
use ringfort_catalog::Sharing;
use ringfort_s3::names::BucketName;

#[tokio::test(start_paused = true)]
async fn tiered_objects_are_loaded_only_into_their_owners_bucket() {
    let process = Process::new(&OneNode::default());
    let (name, sharing) = (
        BucketName::parse("photos").unwrap(),
        Sharing::new(Default::default(), "stranger"),
    );
    let created = process
        .catalog
        .create_bucket(&name, "stranger", &Default::default(), None, &sharing)
        .await;
    created.unwrap();
    let bearer = format!("Bearer {TOKEN}");
    for (owner, status) in [("root", 400), ("stranger", 200)] {
        let request = json!({ "bucket": "photos", "owner": owner, "keys": [] });
        let reply = process
            .send(
                "POST backup/restore-tiered",
                &[("authorization", &bearer)],
                &request,
            )
            .await;
        assert_eq!(reply.status, status, "{}", reply.body);
    }
}
