//! Server-side encryption as clients see it, and what it leaves in a key's register.

use super::client::{Client, Request, as_root, element, elements, request, statement};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ringfort_s3::names::BucketName;
use ringfort_tests::clients::client::Answer;
use ringfort_tests::model::digest::md5_base64;
use ringfort_types::id::{ObjectKey, RowKey, UploadId};
use ringfort_types::manifest::{KeyState, PartState};
use serde_json::json;
use sha2::{Digest as _, Sha256};

const SSE: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const SHA256: &str = "x-amz-checksum-sha256";
const ARN: &str = "arn:aws:kms:us-east-1:111122223333:key/tenant";
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Plain,
    S3,
    Kms,
    Customer(u8),
}
use Kind::{Customer, Kms, Plain, S3};
const KINDS: [Kind; 4] = [Plain, S3, Kms, Customer(1)];

impl Kind {
    fn write(self, line: &str) -> Request {
        match self {
            S3 => request(line).header(SSE, "AES256"),
            Kms => request(line).header(SSE, "aws:kms").header(KEY_ID, ARN),
            Plain | Customer(_) => self.read(line),
        }
    }

    fn read(self, line: &str) -> Request {
        self.with_key(
            "x-amz",
            request(line).header("x-amz-checksum-mode", "ENABLED"),
        )
    }

    fn source(self, path: &str, copy: Request) -> Request {
        self.with_key("x-amz-copy-source", copy.header("x-amz-copy-source", path))
    }

    fn with_key(self, prefix: &str, request: Request) -> Request {
        let Customer(byte) = self else { return request };
        let name = |field| format!("{prefix}-server-side-encryption-customer-{field}");
        request
            .header(&name("algorithm"), "AES256")
            .header(&name("key"), &BASE64_STANDARD.encode([byte; 32]))
            .header(&name("key-md5"), &md5_base64(&[byte; 32]))
    }

    /// Sends a request that must succeed and report this kind.
    async fn confirmed(self, client: &Client, request: Request) -> Answer {
        let answer = client.must(request).await;
        let shown = [SSE, KEY_ID, "x-amz-server-side-encryption-customer-key-md5"]
            .map(|name| answer.header(name).unwrap_or_default());
        match self {
            Plain => assert_eq!(shown, [""; 3]),
            S3 => assert_eq!(shown, ["AES256", "", ""]),
            Kms => assert_eq!(shown, ["aws:kms", ARN, ""]),
            Customer(byte) => assert_eq!(shown, ["", "", &md5_base64(&[byte; 32])]),
        }
        answer
    }

    async fn assert_reads(self, client: &Client, path: &str, body: &str) -> Answer {
        let answer = self
            .confirmed(client, self.read(&format!("GET {path}")))
            .await;
        assert!(answer.body == body, "{self:?} {path}");
        answer
    }
}

fn with_bucket<F: Future<Output = ()>>(test: impl FnOnce(Client) -> F + Send + 'static) {
    as_root(async |root| {
        root.reconfigure(|config| config.allow_sse_c_over_http = true)
            .await;
        let name = "tenant".to_owned().try_into().unwrap();
        root.gateway()
            .catalog()
            .kms()
            .create(&name, None)
            .await
            .unwrap();
        root.must(request("PUT /bucket")).await;
        test(root).await;
    });
}

/// An inline body, and one in several chunks.
fn bodies() -> [String; 2] {
    [20, 900].map(|lines| (0..lines).map(|line| format!("secret {line}\n")).collect())
}

fn with_body(request: Request, body: &str) -> Request {
    request.header(SHA256, &sha256(body)).body(body)
}

fn sha256(body: &str) -> String {
    BASE64_STANDARD.encode(Sha256::digest(body))
}

fn rule(inner: &str) -> Request {
    request("PUT /bucket?encryption").body(&format!("<ServerSideEncryptionConfiguration><Rule>{inner}</Rule></ServerSideEncryptionConfiguration>"))
}

fn set_default(kind: Kind) -> Request {
    let inner = match kind {
        S3 => "<SSEAlgorithm>AES256</SSEAlgorithm>",
        Kms => {
            &format!("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{ARN}</KMSMasterKeyID>")
        }
        Plain | Customer(_) => return request("DELETE /bucket?encryption"),
    };
    rule(&format!(
        "<ApplyServerSideEncryptionByDefault>{inner}</ApplyServerSideEncryptionByDefault>"
    ))
}

fn parts_list(etag: &str, body: &str) -> String {
    let part = format!(
        "<PartNumber>1</PartNumber><ETag>{etag}</ETag><ChecksumSHA256>{}</ChecksumSHA256>",
        sha256(body)
    );
    format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>")
}

/// Searches the register of a key, or of its upload's first part, for the body and its digests.
async fn assert_stored_as(
    kind: Kind,
    client: &Client,
    key: &str,
    upload: Option<&str>,
    body: &str,
) {
    let (gateway, name) = (client.gateway(), BucketName::parse("bucket").unwrap());
    let bucket = gateway
        .catalog()
        .bucket_fresh(&name)
        .await
        .unwrap()
        .unwrap()
        .reference;
    let (coordinator, key) = (gateway.coordinator(), ObjectKey::parse(key).unwrap());
    let stored = if let Some(upload) = upload {
        let row = RowKey::part(bucket.id, key, UploadId::parse(upload).unwrap(), 1);
        let read = coordinator
            .read::<PartState>(bucket, &row, false)
            .await
            .unwrap();
        read.state.unwrap().encode().to_vec()
    } else {
        let read = coordinator
            .read::<KeyState>(bucket, &RowKey::object(bucket.id, key), true)
            .await
            .unwrap();
        [read.state.unwrap().encode(), read.body].concat()
    };
    let holds = |bytes: &[u8]| stored.windows(bytes.len()).any(|it| it == bytes);
    let md5 = BASE64_STANDARD.decode(md5_base64(body.as_bytes())).unwrap();
    assert!(kind == Plain || !holds(b"secret"), "{kind:?}");
    if matches!(kind, Kms | Customer(_)) {
        assert!(
            !holds(&md5) && !holds(hex::encode(&md5).as_bytes()),
            "{kind:?}"
        );
    }
    assert_eq!(
        holds(&Sha256::digest(body)),
        matches!(kind, Plain | S3),
        "{kind:?}"
    );
}

#[test]
fn older_versions_of_every_kind_are_read_and_copied_to_every_kind() {
    with_bucket(async |root| {
        root.must(request("PUT /bucket?versioning").body(VERSIONING))
            .await;
        let other = root.through(1);
        for body in &[&bodies()[..], &[String::new()]].concat() {
            for from in KINDS {
                let key = format!("{from:?}{}", body.len());
                let put = from
                    .confirmed(
                        &root,
                        with_body(from.write(&format!("PUT /bucket/{key}")), body),
                    )
                    .await;
                assert_eq!(put.header(SHA256).unwrap(), sha256(body));
                assert_stored_as(from, &root, &key, None, body).await;
                root.must(request(&format!("DELETE /bucket/{key}"))).await;
                let path = format!(
                    "/bucket/{key}?versionId={}",
                    put.header("x-amz-version-id").unwrap()
                );
                let tags =
                    "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
                root.must(request(&format!("PUT {path}&tagging")).body(tags))
                    .await;
                let read = from.assert_reads(&other, &path, body).await;
                assert_eq!(read.header("etag"), put.header("etag"));
                if let Some(rest) = body.get(17..) {
                    let range = from
                        .read(&format!("GET {path}"))
                        .header("range", "bytes=17-");
                    assert_eq!(other.must(range).await.body, rest);
                }
                for to in [Plain, S3, Kms, Customer(2)] {
                    let copy = from.source(&path, to.write("PUT /bucket/copy"));
                    // A copy of an encrypted object is never plaintext.
                    let to = if to == Plain && from != Plain { S3 } else { to };
                    to.confirmed(&other, copy).await;
                    let read = to.assert_reads(&root, "/bucket/copy", body).await;
                    assert_eq!(read.header(SHA256).unwrap(), sha256(body));
                }
            }
        }
    });
}

#[test]
fn a_customers_object_opens_only_with_its_key() {
    with_bucket(async |root| {
        root.must(Customer(1).write("PUT /bucket/k").body("x"))
            .await;
        for kind in [Plain, Customer(2)] {
            for refused in [
                kind.read("GET /bucket/k"),
                kind.read("GET /bucket/k").header("if-none-match", "*"),
                kind.with_key("x-amz", request("HEAD /bucket/k")),
                kind.read("GET /bucket/k?attributes")
                    .header("x-amz-object-attributes", "ETag"),
                kind.source("bucket/k", request("PUT /bucket/copy")),
            ] {
                assert_eq!(root.status(refused).await, 400);
            }
        }
        // A copy onto itself changes the key.
        root.must(Customer(1).source("bucket/k", S3.write("PUT /bucket/k")))
            .await;
        assert_eq!(root.status(Customer(1).read("GET /bucket/k")).await, 400);
        let block = "<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>";
        root.through(1).must(rule(block)).await;
        assert_eq!(root.status(Customer(1).write("PUT /bucket/k")).await, 403);
        root.must(set_default(Plain)).await;
        root.reconfigure(|config| config.allow_sse_c_over_http = false)
            .await;
        let claims_tls = Customer(1)
            .write("PUT /bucket/k")
            .header("x-forwarded-proto", "https");
        assert_eq!(root.status(claims_tls).await, 400);
        let unknown = request("PUT /bucket/k")
            .header(SSE, "aws:kms")
            .header(KEY_ID, "unknown");
        assert_eq!(root.send(unknown).await.code(), "KMS.NotFoundException");
        S3.assert_reads(&root, "/bucket/k", "x").await;
    });
}

#[test]
fn setting_one_half_of_the_encryption_keeps_the_other() {
    with_bucket(async |root| {
        let block = |kind| {
            rule(&format!(
                "<BlockedEncryptionTypes><EncryptionType>{kind}</EncryptionType></BlockedEncryptionTypes>"
            ))
        };
        root.must(set_default(Kms)).await;
        root.through(1).must(block("SSE-C")).await;
        Kms.confirmed(&root, Plain.write("PUT /bucket/k")).await;
        root.through(1).must(set_default(S3)).await;
        assert_eq!(root.status(Customer(1).write("PUT /bucket/k")).await, 403);
        root.must(block("NONE")).await;
        root.must(Customer(1).write("PUT /bucket/k")).await;
        S3.confirmed(&root, Plain.write("PUT /bucket/k")).await;
    });
}

#[test]
fn an_upload_keeps_the_encryption_that_it_began_with() {
    with_bucket(async |root| {
        let [_, body] = &bodies();
        root.must(
            Customer(3)
                .write("PUT /bucket/source")
                .body(&format!("..{body}")),
        )
        .await;
        for kind in KINDS {
            let (key, path) = (format!("{kind:?}"), format!("/bucket/{kind:?}"));
            let create = kind
                .write(&format!("POST {path}?uploads"))
                .header("x-amz-checksum-algorithm", "SHA256");
            let id = element(&kind.confirmed(&root, create).await, "UploadId");
            root.must(set_default(S3)).await;
            let upload = format!("{path}?uploadId={id}");
            let part = format!("PUT {upload}&partNumber=1");
            for other in [S3, Kms, Customer(2)].into_iter().filter(|it| *it != kind) {
                assert_eq!(root.status(with_body(other.write(&part), body)).await, 400);
            }
            let sent = kind
                .confirmed(&root, with_body(kind.read(&part), body))
                .await;
            assert_eq!(sent.header(SHA256).unwrap(), sha256(body));
            // The same bytes get the same ETag, so a late retry does not invalidate the client's list.
            let copy = Customer(3).source("bucket/source", kind.read(&part));
            let range = format!("bytes=2-{}", body.len() + 1);
            let copy = copy.header("x-amz-copy-source-range", &range);
            if kind == Plain {
                assert_eq!(root.status(copy).await, 400, "it would become plaintext");
            } else {
                kind.confirmed(&root, copy).await;
            }
            assert_stored_as(kind, &root, &key, Some(&id), body).await;
            kind.assert_reads(&root, &format!("{upload}&part&partNumber=1"), body)
                .await;
            let listed = root.must(kind.read(&format!("GET {upload}"))).await;
            assert_eq!(element(&listed, "ChecksumSHA256"), sha256(body));
            let composite = BASE64_STANDARD.encode(Sha256::digest(Sha256::digest(body))) + "-1";
            for _ in 0..2 {
                let complete = kind
                    .read(&format!("POST {upload}"))
                    .body(&parts_list(sent.header("etag").unwrap(), body));
                assert_eq!(
                    element(&kind.confirmed(&root, complete).await, "ChecksumSHA256"),
                    composite
                );
            }
            assert_stored_as(kind, &root, &key, None, body).await;
            assert_eq!(
                kind.assert_reads(&root, &path, body)
                    .await
                    .header(SHA256)
                    .unwrap(),
                composite
            );
            let first = kind
                .assert_reads(&root, &format!("{path}?partNumber=1"), body)
                .await;
            assert_eq!(first.header(SHA256).unwrap(), sha256(body));
        }
    });
}

/// The first gateway learns of each change only when it commits, after it has sealed the body.
#[test]
fn a_new_default_applies_at_a_gateway_that_has_cached_the_bucket() {
    with_bucket(async |root| {
        root.must(request("PUT /bucket/first")).await;
        for body in &bodies() {
            for kind in [Kms, S3, Plain] {
                root.through(1).must(set_default(kind)).await;
                let key = format!("{kind:?}{}", body.len());
                kind.confirmed(
                    &root,
                    with_body(request(&format!("PUT /bucket/{key}")), body),
                )
                .await;
                assert_stored_as(kind, &root, &key, None, body).await;
                kind.assert_reads(&root, &format!("/bucket/{key}"), body)
                    .await;
            }
        }
        root.reconfigure(|config| config.protections.set("default-encryption", "AES256"))
            .await;
        assert_eq!(
            element(
                &root.must(request("GET /bucket?encryption")).await,
                "SSEAlgorithm"
            ),
            "AES256"
        );
        S3.confirmed(&root, request("POST /bucket").field("key", "form"))
            .await;
        root.through(1).must(set_default(Kms)).await;
        Kms.confirmed(&root, request("POST /bucket/k?uploads"))
            .await;
        Plain.assert_reads(&root, "/bucket/first", "").await;
    });
}

#[test]
fn a_retry_is_recognised_although_its_data_key_differs() {
    with_bucket(async |root| {
        let [_, body] = &bodies();
        for kind in [Kms, Customer(1)] {
            let put = with_body(kind.write(&format!("PUT /bucket/{kind:?}")), body);
            let copy = kind.source(
                &format!("bucket/{kind:?}"),
                kind.write(&format!("PUT /bucket/{kind:?}-copy")),
            );
            for write in [put, copy] {
                let write = write
                    .header("amz-sdk-invocation-id", "id")
                    .header("if-none-match", "*");
                let first = kind.confirmed(&root, write.clone()).await;
                let again = kind.confirmed(&root.through(1), write).await;
                assert_eq!(again.body, first.body);
                assert_eq!(
                    ["etag", SHA256].map(|it| again.header(it)),
                    ["etag", SHA256].map(|it| first.header(it))
                );
            }
        }
    });
}

#[test]
fn a_policy_can_require_each_kind_for_a_whole_upload() {
    with_bucket(async |root| {
        let user = root.user("user").await;
        for (kind, key, value) in [
            (S3, SSE, "AES256"),
            (Kms, KEY_ID, ARN),
            (Kms, KEY_ID, "tenant"),
            (
                Customer(1),
                "x-amz-server-side-encryption-customer-algorithm",
                "AES256",
            ),
        ] {
            let unless = json!({"StringNotEquals": {format!("s3:{key}"): value}});
            root.set_policy(
                &user,
                &[
                    statement("Allow", "s3:*", None),
                    statement("Deny", "s3:PutObject", Some(unless)),
                ],
            )
            .await;
            for other in KINDS {
                let expected = if other == kind { 200 } else { 403 };
                assert_eq!(
                    user.status(other.write("PUT /bucket/k")).await,
                    expected,
                    "{kind:?} {other:?}"
                );
            }
            let id = element(
                &user.must(kind.write("POST /bucket/k?uploads")).await,
                "UploadId",
            );
            let part = user
                .must(with_body(
                    kind.read(&format!("PUT /bucket/k?uploadId={id}&partNumber=1")),
                    "x",
                ))
                .await;
            // Many clients send no key with this request.
            let complete = request(&format!("POST /bucket/k?uploadId={id}"))
                .body(&parts_list(part.header("etag").unwrap(), "x"));
            assert!(elements(&user.must(complete).await, "Code").is_empty());
            kind.assert_reads(&user, "/bucket/k", "x").await;
        }
    });
}

#[test]
fn a_public_bucket_does_not_publish_objects_under_a_kms_key() {
    with_bucket(async |root| {
        let public = json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}});
        root.must(request("PUT /bucket?policy").body(&public.to_string()))
            .await;
        for (kind, status) in [(S3, 200), (Kms, 400)] {
            root.must(kind.write("PUT /bucket/k").body("x")).await;
            assert_eq!(
                root.anonymous().status(request("GET /bucket/k")).await,
                status
            );
        }
        // After a takeover, the policy alone decides.
        root.reconfigure(|config| config.allow_anonymous_kms = true)
            .await;
        assert_eq!(root.anonymous().status(request("GET /bucket/k")).await, 200);
        root.must(request("DELETE /bucket?policy")).await;
        assert_eq!(root.anonymous().status(request("GET /bucket/k")).await, 403);
    });
}
