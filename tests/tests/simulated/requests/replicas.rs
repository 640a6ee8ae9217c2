//! Who may write replicas, and with them choose the ids and dates of versions.

use super::client::{as_root, request, statement};
use ringfort_catalog::Role;
use ringfort_s3::replication::ReplicaOperation;

#[test]
fn a_writer_cannot_write_replicas() {
    as_root(async |root| {
        root.must(request("PUT /bucket")).await;
        let (writer, user) = (
            root.with_key("root", Role::ReadWrite).await,
            root.user("user").await,
        );
        let stranger = root.with_key("other", Role::Admin).await;
        let open = serde_json::json!({"Statement": {
            "Effect": "Allow", "Principal": "*", "Action": ["s3:Put*", "s3:Delete*"], "Resource": "arn:aws:s3:::bucket/*",
        }});
        root.must(request("PUT /bucket?policy").body(&open.to_string()))
            .await;
        let replicator = root.user("replicator").await;
        let actions = ["s3:Replicate*", "s3:DeleteObjectVersion"];
        root.set_policy(&replicator, &actions.map(|it| statement("Allow", it, None)))
            .await;
        for operation in ReplicaOperation::ALL {
            let call = request("POST /bucket/key").parameter("ringfort-replica", operation.name());
            for client in [&writer, &user, &stranger, &root.anonymous()] {
                assert_eq!(client.status(call.clone()).await, 403, "{operation:?}");
            }
            // These get as far as the message, which is missing.
            for client in [&root, &replicator] {
                assert_eq!(client.status(call.clone()).await, 400, "{operation:?}");
            }
        }
    });
}
