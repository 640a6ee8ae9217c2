//! A valid request for every operation. The match is exhaustive, so a new operation does not compile without one.

use super::client::{Client, Request, element, request};
use ringfort_s3::configuration::{Configuration, SettingScope};
use ringfort_s3::operation::Operation::{self, *};
use ringfort_s3::query::Query;
use ringfort_s3::settings::Setting;
use ringfort_s3::switched_off::SwitchedOff;

/// The entity tag of the body `x`, which every object and part here has.
pub(super) const ETAG: &str = "9dd4e461268c8034f5c8564e155c67a6";

/// Every operation that can succeed without another store.
pub(super) fn operations() -> Vec<Operation> {
    let mut all = Operation::served().collect::<Vec<_>>();
    all.retain(|it| *it != RestoreObject);
    for setting in Configuration::all() {
        let is_readable = setting
            .absent(&Query::default(), SwitchedOff::default())
            .is_ok();
        all.extend(is_readable.then_some(GetConfiguration(setting)));
        all.extend(setting.put.map(|_| PutConfiguration(setting)));
        let is_deletable = setting.delete.is_some() && setting.delete_refusal.is_none();
        all.extend(is_deletable.then_some(DeleteConfiguration(setting)));
    }
    all
}

/// Creates the object that the copies read.
pub(super) async fn create_source(root: &Client) {
    root.must(request("PUT /source")).await;
    root.must(request("PUT /source/a b").body("x")).await;
}

/// Creates what the operation needs in a new bucket, and returns its request.
pub(super) async fn prepare(root: &Client, operation: Operation, bucket: &str) -> Request {
    if operation != CreateBucket {
        let create =
            example(CreateBucket, bucket, "").header("x-amz-object-ownership", "ObjectWriter");
        root.must(create.header("x-amz-bucket-object-lock-enabled", "true"))
            .await;
    }
    let mut upload = String::new();
    for earlier in prerequisites(operation) {
        let answer = root.must(example(*earlier, bucket, &upload)).await;
        if *earlier == CreateMultipartUpload {
            upload = element(&answer, "UploadId");
        }
    }
    example(operation, bucket, &upload)
}

fn prerequisites(operation: Operation) -> &'static [Operation] {
    match operation {
        CreateBucket | DeleteBucket => &[],
        GetBucketLifecycleConfiguration => &[PutBucketLifecycleConfiguration],
        GetSetting(Setting::Cors) => &[PutSetting(Setting::Cors)],
        GetSetting(Setting::Website) => &[PutSetting(Setting::Website)],
        GetSetting(Setting::BucketEncryption) => &[PutSetting(Setting::BucketEncryption)],
        GetSetting(Setting::Replication) => &[PutSetting(Setting::Replication)],
        GetBucketPolicy => &[PutBucketPolicy],
        GetSetting(Setting::PublicAccessBlock) => &[PutSetting(Setting::PublicAccessBlock)],
        GetBucketTagging => &[PutBucketTagging],
        GetObjectRetention => &[PutObject, PutObjectRetention],
        GetObjectLegalHold => &[PutObject, PutObjectLegalHold],
        _ if operation == GetPart || operation.continues_upload() => {
            &[PutObject, CreateMultipartUpload, UploadPart]
        }
        _ => &[PutObject],
    }
}

#[rustfmt::skip]
pub(super) fn example(operation: Operation, name: &str, upload: &str) -> Request {
    const TAG: &str = "<Tag><Key>a</Key><Value>b</Value></Tag>";
    let bucket = |method: &str, query: &str| request(&format!("{method} /{name}?{query}"));
    let object = |method: &str, query: &str| request(&format!("{method} /{name}/key?{query}"));
    let upload = |method: &str, query: &str| object(method, query).parameter("uploadId", upload);
    let control = |method: &str| request(&format!("{method} /v20180820/tags/arn:aws:s3:::{name}")).header("x-amz-account-id", "root");
    let setting = |method: &str, setting: &Configuration| match setting.of {
        SettingScope::Bucket => bucket(method, setting.sub_resource),
        SettingScope::Object => object(method, setting.sub_resource),
    };
    let tagging = format!("<Tagging><TagSet>{TAG}</TagSet></Tagging>");
    let acl = "<AccessControlPolicy><Owner><ID>root</ID></Owner><AccessControlList/></AccessControlPolicy>";
    match operation {
        ListBuckets => request("GET /"),
        CreateBucket => bucket("PUT", ""),
        HeadBucket => bucket("HEAD", ""),
        DeleteBucket => bucket("DELETE", ""),
        GetBucketLocation => bucket("GET", "location"),
        GetBucketVersioning => bucket("GET", "versioning"),
        PutBucketVersioning => bucket("PUT", "versioning").body(
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
        GetBucketLifecycleConfiguration => bucket("GET", "lifecycle"),
        PutBucketLifecycleConfiguration => bucket("PUT", "lifecycle").body(
            "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>\
             </LifecycleConfiguration>"),
        DeleteBucketLifecycle => bucket("DELETE", "lifecycle"),
        GetBucketNotificationConfiguration => bucket("GET", "notification"),
        PutBucketNotificationConfiguration => bucket("PUT", "notification").body("<NotificationConfiguration/>"),
        GetSetting(Setting::Cors) => bucket("GET", "cors"),
        PutSetting(Setting::Cors) => bucket("PUT", "cors").body(
            "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>\
             </CORSConfiguration>"),
        DeleteSetting(Setting::Cors) => bucket("DELETE", "cors"),
        GetSetting(Setting::Website) => bucket("GET", "website"),
        PutSetting(Setting::Website) => bucket("PUT", "website").body(
            "<WebsiteConfiguration><IndexDocument><Suffix>index</Suffix></IndexDocument></WebsiteConfiguration>"),
        DeleteSetting(Setting::Website) => bucket("DELETE", "website"),
        GetSetting(Setting::BucketEncryption) => bucket("GET", "encryption"),
        PutSetting(Setting::BucketEncryption) => bucket("PUT", "encryption").body(
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
             </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"),
        DeleteSetting(Setting::BucketEncryption) => bucket("DELETE", "encryption"),
        GetSetting(Setting::Replication) => bucket("GET", "replication"),
        PutSetting(Setting::Replication) => bucket("PUT", "replication").body(
            "<ReplicationConfiguration><Role>remote</Role><Rule><Prefix/><Status>Disabled</Status>\
             <Destination><Bucket>arn:aws:s3:::other</Bucket></Destination></Rule></ReplicationConfiguration>"),
        DeleteSetting(Setting::Replication) => bucket("DELETE", "replication"),
        GetObjectLockConfiguration => bucket("GET", "object-lock"),
        PutObjectLockConfiguration => bucket("PUT", "object-lock").body(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"),
        GetBucketOwnershipControls => bucket("GET", "ownershipControls"),
        PutBucketOwnershipControls => bucket("PUT", "ownershipControls").body(
            "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>"),
        DeleteBucketOwnershipControls => bucket("DELETE", "ownershipControls"),
        GetBucketAcl => bucket("GET", "acl"),
        PutBucketAcl => bucket("PUT", "acl").body(acl),
        GetBucketPolicy => bucket("GET", "policy"),
        PutBucketPolicy => bucket("PUT", "policy").body(
            r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:RestoreObject", "Resource": "*"}}"#),
        DeleteBucketPolicy => bucket("DELETE", "policy"),
        GetBucketPolicyStatus => bucket("GET", "policyStatus"),
        GetSetting(Setting::PublicAccessBlock) => bucket("GET", "publicAccessBlock"),
        PutSetting(Setting::PublicAccessBlock) => bucket("PUT", "publicAccessBlock").body(
            "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"),
        DeleteSetting(Setting::PublicAccessBlock) => bucket("DELETE", "publicAccessBlock"),
        GetBucketTagging => bucket("GET", "tagging"),
        PutBucketTagging => bucket("PUT", "tagging").body(&tagging),
        DeleteBucketTagging => bucket("DELETE", "tagging"),
        ListObjects => bucket("GET", ""),
        ListObjectsV2 => bucket("GET", "list-type=2"),
        ListObjectVersions => bucket("GET", "versions"),
        DeleteObjects => bucket("POST", "delete").body("<Delete><Object><Key>key</Key></Object></Delete>"),
        ListMultipartUploads => bucket("GET", "uploads"),
        ListenBucketNotification => bucket("GET", "events=s3:ObjectCreated:*"),
        PutObject => object("PUT", "").body("x"),
        PostObject => bucket("POST", "").field("key", "key"),
        CopyObject => object("PUT", "").header("x-amz-copy-source", "source/a%20b"),
        GetObject => object("GET", ""),
        HeadObject => object("HEAD", ""),
        DeleteObject => object("DELETE", ""),
        GetObjectAttributes => object("GET", "attributes").header("x-amz-object-attributes", "ETag"),
        GetObjectAcl => object("GET", "acl"),
        PutObjectAcl => object("PUT", "acl").body(acl),
        GetObjectTagging => object("GET", "tagging"),
        PutObjectTagging => object("PUT", "tagging").body(&tagging),
        DeleteObjectTagging => object("DELETE", "tagging"),
        GetObjectRetention => object("GET", "retention"),
        PutObjectRetention => object("PUT", "retention").body(
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2080-01-01T00:00:00Z</RetainUntilDate></Retention>"),
        GetObjectLegalHold => object("GET", "legal-hold"),
        PutObjectLegalHold => object("PUT", "legal-hold").body("<LegalHold><Status>OFF</Status></LegalHold>"),
        RestoreObject => object("POST", "restore").body("<RestoreRequest><Days>1</Days></RestoreRequest>"),
        CreateMultipartUpload => object("POST", "uploads"),
        UploadPart => upload("PUT", "partNumber=1").body("x"),
        UploadPartCopy => upload("PUT", "partNumber=1").header("x-amz-copy-source", "source/a%20b"),
        CompleteMultipartUpload => upload("POST", "").body(&format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{ETAG}</ETag></Part></CompleteMultipartUpload>")),
        AbortMultipartUpload => upload("DELETE", ""),
        ListParts => upload("GET", ""),
        GetPart => upload("GET", "part&partNumber=1"),
        ListTagsForResource => control("GET"),
        TagResource => control("POST").body(&format!("<TagResourceRequest><Tags>{TAG}</Tags></TagResourceRequest>")),
        UntagResource => control("DELETE").parameter("tagKeys", "a"),
        GetConfiguration(it) => setting("GET", it),
        PutConfiguration(it) => setting("PUT", it).body(&it.absent(&Query::default(), SwitchedOff::default()).unwrap()),
        DeleteConfiguration(it) => setting("DELETE", it),
        Replica(_) => unreachable!("only another Ringfort sends it"),
        Unsupported { name } => unreachable!("{name} never succeeds"),
    }
}
