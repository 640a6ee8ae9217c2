//! Who may write replicas, and with them choose the ids and dates of versions. And who may have them sent.

use super::client::{as_root, request, statement};
use ringfort_catalog::Role;
use ringfort_s3::replication::ReplicaOperation;
use ringfort_s3::xml::replication::read_replication;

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
        for &operation in ReplicaOperation::ALL {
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

/// Each rule is a status, a prefix and a destination.
fn rules(rules: &[(&str, &str, &str)]) -> String {
    let rules = rules.iter().zip(1..).map(|((status, prefix, bucket), priority)| {
        format!(
            "<Rule><Priority>{priority}</Priority><Status>{status}</Status><Filter><Prefix>{prefix}</Prefix></Filter>\
             <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
             <Destination><Bucket>arn:aws:s3:::{bucket}</Bucket></Destination></Rule>"
        )
    });
    let rules = String::from_iter(rules);
    format!(
        "<ReplicationConfiguration><Role>arn:aws:iam:::role/dr</Role>{rules}</ReplicationConfiguration>"
    )
}

#[test]
fn a_new_or_changed_rule_needs_the_right_to_its_destination() {
    as_root(async |root| {
        root.must(request("PUT /bucket").header("x-amz-bucket-object-lock-enabled", "true"))
            .await;
        let (old, gateway) = (("Enabled", "a/", "copy"), root.gateway());
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let stored = read_replication(rules(&[old]).as_bytes()).unwrap();
        gateway
            .catalog()
            .set_replication(&bucket, Some(&stored))
            .await
            .unwrap();

        let (owner, trusted) = (root.user("owner").await, root.user("trusted").await);
        let all = statement("Allow", "s3:*", None);
        let pass = serde_json::json!({"Effect": "Allow", "Action": "iam:PassRole", "Resource": "arn:aws:iam::*:role/remote/dr/copy"});
        root.set_policy(&owner, std::slice::from_ref(&all)).await;
        root.set_policy(&trusted, &[all, pass]).await;
        // There is no such remote, so whoever has the right gets 400.
        for (asked, statuses) in [
            (vec![old], [200, 200, 200]),
            (vec![("Enabled", "", "copy")], [403, 400, 400]),
            (vec![old, ("Enabled", "b/", "payroll")], [403, 403, 400]),
            (vec![("Disabled", "a/", "copy")], [200, 200, 200]),
            (vec![old], [403, 400, 400]),
        ] {
            let put = request("PUT /bucket?replication").body(&rules(&asked));
            for (client, status) in [&owner, &trusted, &root].into_iter().zip(statuses) {
                assert_eq!(client.status(put.clone()).await, status, "{asked:?}");
            }
        }
    });
}
