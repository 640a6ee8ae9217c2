//! One gateway has cached a plain bucket, and another changes or replaces it. The first answers as if it knew.

#![allow(clippy::unwrap_used, reason = "test code")]

use http::{Method, StatusCode};
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::on_cluster;
use std::time::Duration;

const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

/// A method with a path below the bucket, a query, a header and a body. `ID` stands for an older version of `k`.
#[rustfmt::skip]
const CASES: [[&str; 4]; 10] = [
    ["PUT /k", "", "x-amz-object-lock-legal-hold=ON", "body"],
    ["POST /k", "uploads=", "x-amz-object-lock-legal-hold=ON", ""],
    ["PUT /k", "legal-hold=", "", "<LegalHold><Status>ON</Status></LegalHold>"],
    ["PUT /k", "", "x-amz-copy-source=BUCKET/k?versionId=ID", ""],
    ["GET ", "versions=&key-marker=k&version-id-marker=ID", "", ""],
    ["DELETE /k", "versionId=ID", "", ""],
    ["DELETE /k", "versionId=ID", "x-amz-bypass-governance-retention=true", ""],
    ["DELETE /k", "versionId=ID", "if-match=*", ""],
    ["POST ", "delete=", "", "<Delete><Object><Key>k</Key><VersionId>ID</VersionId></Object></Delete>"],
    ["POST ", "delete=", "", "<Delete><Object><Key>k</Key><VersionId>ID</VersionId><ETag>*</ETag></Object></Delete>"],
];

fn pairs(text: &str) -> Vec<(&str, &str)> {
    text.split('&')
        .filter_map(|pair| pair.split_once('='))
        .collect()
}

/// The answer's status and version id.
async fn send(
    client: &mut Client,
    gateway: usize,
    (bucket, id): (&str, &str),
    case: [&str; 4],
) -> (StatusCode, String) {
    let [line, query, headers, body] =
        case.map(|text| text.replace("BUCKET", bucket).replace("ID", id));
    let (method, key) = line.split_once(' ').unwrap();
    let headers = format!("{headers}&content-md5={}", md5_base64(body.as_bytes()));
    let request = Request {
        method: method.parse::<Method>().unwrap(),
        path: &format!("/{bucket}{key}"),
        query: &pairs(&query),
        headers: &pairs(&headers),
        body: body.into(),
    };
    let answer = client.ask(gateway, request).await.answer.unwrap();
    let version = answer.header("x-amz-version-id").unwrap_or_default();
    (answer.status(), version.to_owned())
}

#[test]
fn no_request_is_answered_from_a_stale_bucket() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        let client = &mut Client::new(&clients, Duration::from_secs(60));
        for (number, case) in CASES.into_iter().enumerate() {
            let bucket = &format!("bucket{number}");
            create_bucket(&clients, bucket).await.unwrap();
            send(client, 0, (bucket, ""), ["HEAD ", "", "", ""]).await;
            for (query, document) in [("versioning=", VERSIONING), ("object-lock=", LOCK)] {
                let (status, _) =
                    send(client, 1, (bucket, ""), ["PUT ", query, "", document]).await;
                assert_eq!(status, StatusCode::OK);
            }
            let (_, id) = send(client, 1, (bucket, ""), ["PUT /k", "", "", "old"]).await;
            send(client, 1, (bucket, ""), ["PUT /k", "", "", "new"]).await;
            let (status, _) = send(client, 0, (bucket, &id), case).await;
            assert!(status.is_success(), "{case:?}: {status}");
            let (status, _) =
                send(client, 1, (bucket, &id), ["GET /k", "versionId=ID", "", ""]).await;
            let deletes = case[0] == "DELETE /k" || case[1] == "delete=";
            assert_eq!(status == StatusCode::NOT_FOUND, deletes, "{case:?}");
        }
    });
}

/// Sends a request that deletes `k`, once after the bucket was replaced, and once while it is replaced.
fn delete_in_replaced_bucket(case: [String; 4], when_interrupted: StatusCode) {
    on_cluster(1, async move |cluster| {
        let ask = async |gateway, case: [&str; 4]| {
            let client = &mut Client::new(&cluster.clients(1), Duration::from_secs(60));
            send(client, gateway, ("bucket", ""), case).await.0
        };
        let must = async |lines: &[&str]| {
            for line in lines {
                assert!(ask(1, [line, "", "", ""]).await.is_success(), "{line}");
            }
        };
        let has_key = async || ask(1, ["HEAD /k", "", "", ""]).await != StatusCode::NOT_FOUND;
        let delete = async || ask(0, case.each_ref().map(String::as_str)).await;

        must(&["PUT "]).await;
        ask(0, ["HEAD ", "", "", ""]).await;
        must(&["DELETE ", "PUT ", "PUT /k"]).await;
        assert!(delete().await.is_success());
        assert!(!has_key().await);

        must(&["PUT /k"]).await;
        let (network, deleter) = (&cluster.world.network, cluster.gateways.0[0].lock().id());
        // A forced delete lists again after it has deleted the key.
        network.delay("List", Duration::from_millis(400));
        let replace = async {
            while has_key().await {}
            for machine in &cluster.machines {
                network.cut(deleter, machine.lock().id);
            }
            must(&["DELETE ", "PUT ", "PUT /k"]).await;
            network.mend();
        };
        let (status, ()) = futures_util::future::join(delete(), replace).await;
        must(&["HEAD /k", "DELETE /k", "DELETE "]).await;
        assert_eq!(status, when_interrupted);
        assert_eq!(delete().await, StatusCode::NOT_FOUND);
    });
}

#[test]
fn a_batch_starts_over_in_a_new_bucket_only_if_it_has_deleted_nothing() {
    // The entries of one key run in turn.
    let entries = "<Object><Key>k</Key></Object>".repeat(100);
    let case = [
        "POST ",
        "delete=",
        "",
        &format!("<Delete>{entries}</Delete>"),
    ];
    delete_in_replaced_bucket(case.map(str::to_owned), StatusCode::OK);
}

#[test]
fn a_forced_delete_empties_only_one_bucket() {
    let case = ["DELETE /k", "", "x-minio-force-delete=true", ""];
    delete_in_replaced_bucket(case.map(str::to_owned), StatusCode::NOT_FOUND);
}
