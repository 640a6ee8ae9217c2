//! Draws the requests for an operation of S3. Pure.

use super::super::view::{CUSTOMER_ENCRYPTED, VersionName, customer_key};
use super::call::{Call, KMS_KEY, LOCKED, MISTYPED_KEY, RENTED, SHARED, Scene, owner_of};
use ringfort_bench::encode;
use ringfort_s3::operation::Operation::{self, *};
use ringfort_s3::settings::Setting;
use serde_json::json;

/// Stand for values from the answers to earlier requests of the same operation.
pub(super) const UPLOAD_ID: &str = "{upload}";
pub(super) const ETAG: &str = "{etag}";

const KEYS: [&str; 4] = ["a", "a/b", "ünï +%20", CUSTOMER_ENCRYPTED];
const DUMP: &str = "dump";
const BYPASS: &str = "x-amz-bypass-governance-retention";
const ENCRYPTION: &str = "x-amz-server-side-encryption";

/// The operation has worked if its last request has. `None`: nothing here draws it.
#[rustfmt::skip]
pub(super) fn draw(operation: Operation, scene: &mut Scene) -> Option<Vec<Call>> {
    let key = scene.random.pick(&KEYS);
    let version = scene.version.clone();
    let tag = format!("<Tag><Key>t</Key><Value>{}</Value></Tag>", scene.random.below(3));
    let tagging = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");
    let acl = scene.random.pick(&["private", "public-read", "authenticated-read"]);
    let call = match operation {
        CreateBucket => create_bucket(scene.bucket),
        DeleteBucket => return Some([scene.emptying(), vec![scene.on_bucket("DELETE", "")]].concat()),
        PutBucketAcl => scene.on_bucket("PUT", "acl").header("x-amz-acl", acl),
        PutBucketTagging => scene.on_bucket("PUT", "tagging").body(tagging),
        TagResource => scene.on_tags("POST", "").body(format!("<TagResourceRequest><Tags>{tag}</Tags></TagResourceRequest>")),
        UntagResource => scene.on_tags("DELETE", "tagKeys=t"),
        DeleteBucketTagging => scene.on_bucket("DELETE", "tagging"),
        DeleteBucketLifecycle => scene.on_bucket("DELETE", "lifecycle"),
        DeleteBucketOwnershipControls => scene.on_bucket("DELETE", "ownershipControls"),
        DeleteBucketPolicy => scene.on_bucket("DELETE", "policy"),
        DeleteSetting(setting) => scene.on_bucket("DELETE", setting.spec().sub_resource),
        PutObject => scene.new_object("PUT", key, "").body(scene.contents()),
        CopyObject => {
            let directive = scene.random.pick(&["COPY", "REPLACE"]);
            let copy = scene.new_object("PUT", key, "").header("x-amz-metadata-directive", directive);
            scene.with_source(copy)
        }
        CreateMultipartUpload | UploadPart | UploadPartCopy | CompleteMultipartUpload | AbortMultipartUpload => {
            return Some(scene.upload(operation, key));
        }
        DeleteObject => match scene.random.weighted(&[3, 2, 5, 1]) {
            0 => scene.on_key("DELETE", key, ""),
            1 => scene.on_version("DELETE", &version, ""),
            2 => return Some(scene.erasure(&version)),
            _ => scene.on_key("DELETE", key, "").header("x-minio-force-delete", "true"),
        },
        DeleteObjects => scene.bypassing(scene.on_bucket("POST", "delete")).body(format!(
            "<Delete><Object><Key>{key}</Key></Object><Object><Key>{}</Key><VersionId>{}</VersionId></Object></Delete>",
            version.0, version.1)),
        PutObjectAcl => scene.on_version("PUT", &version, "acl").header("x-amz-acl", acl),
        PutObjectTagging => scene.on_version("PUT", &version, "tagging").body(tagging),
        DeleteObjectTagging => scene.on_version("DELETE", &version, "tagging"),
        PutObjectLegalHold => {
            let status = scene.random.pick(&["ON", "ON", "OFF"]);
            scene.hold(&version, status)
        }
        PutObjectRetention => {
            let mut retention = String::new();
            if scene.random.chance(800) {
                retention = format!("<Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate>", scene.mode(300), scene.date());
            }
            scene.bypassing(scene.on_version("PUT", &version, "retention")).body(format!("<Retention>{retention}</Retention>"))
        }
        _ => {
            let (name, document) = setting(operation, scene)?;
            scene.on_bucket("PUT", name).body(document)
        }
    };
    Some(vec![call])
}

pub(super) fn create_bucket(bucket: &str) -> Call {
    let call = Call::s3(owner_of(bucket), &format!("PUT /{bucket}"));
    match bucket {
        LOCKED => call.header("x-amz-bucket-object-lock-enabled", "true"),
        SHARED => call.header("x-amz-object-ownership", "ObjectWriter"),
        _ => call,
    }
}

/// A sub-resource, and a document for it.
#[rustfmt::skip]
fn setting(operation: Operation, scene: &mut Scene) -> Option<(&'static str, String)> {
    let number = scene.random.between(2, 99);
    let random = &mut scene.random;
    let (name, root, inner) = match operation {
        PutBucketPolicy => return Some(("policy", scene.policy())),
        PutBucketVersioning => ("versioning", "VersioningConfiguration",
            format!("<Status>{}</Status>", random.pick(&["Enabled", "Suspended"]))),
        PutBucketLifecycleConfiguration => ("lifecycle", "LifecycleConfiguration", format!(
            "<Rule><Status>Enabled</Status>{}<Expiration><Days>{number}0</Days></Expiration></Rule>",
            random.pick(&["<Filter/>", "<ID>r</ID><Prefix>a</Prefix>", "<Filter><Tag><Key>t</Key><Value>1</Value></Tag></Filter>"]))),
        PutBucketNotificationConfiguration => ("notification", "NotificationConfiguration", random.pick(&["",
            "<QueueConfiguration><Queue>arn:aws:sqs:::orders</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>"]).to_owned()),
        PutObjectLockConfiguration => ("object-lock", "ObjectLockConfiguration", format!(
            "<ObjectLockEnabled>Enabled</ObjectLockEnabled>{}",
            random.pick(&["", "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>9</Days></DefaultRetention></Rule>"]))),
        PutBucketOwnershipControls => ("ownershipControls", "OwnershipControls", format!(
            "<Rule><ObjectOwnership>{}</ObjectOwnership></Rule>",
            random.pick(&["ObjectWriter", "BucketOwnerPreferred", "BucketOwnerEnforced"]))),
        PutSetting(Setting::Cors) => ("cors", "CORSConfiguration", format!(
            "<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod><MaxAgeSeconds>{number}</MaxAgeSeconds></CORSRule>")),
        PutSetting(Setting::Website) => ("website", "WebsiteConfiguration",
            format!("<IndexDocument><Suffix>{number}.html</Suffix></IndexDocument>")),
        PutSetting(Setting::PublicAccessBlock) => ("publicAccessBlock", "PublicAccessBlockConfiguration", format!(
            "<IgnorePublicAcls>{}</IgnorePublicAcls><RestrictPublicBuckets>{}</RestrictPublicBuckets>",
            random.chance(500), random.chance(500))),
        PutSetting(Setting::BucketEncryption) => {
            let key = random.pick(&[KMS_KEY, KMS_KEY, KMS_KEY, MISTYPED_KEY]);
            let kms = format!("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{key}</KMSMasterKeyID>");
            ("encryption", "ServerSideEncryptionConfiguration", format!(
                "<Rule><ApplyServerSideEncryptionByDefault>{}</ApplyServerSideEncryptionByDefault>{}</Rule>",
                random.pick(&["<SSEAlgorithm>AES256</SSEAlgorithm>", kms.as_str()]),
                random.pick(&["", "<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>"])))
        }
        _ => return None,
    };
    Some((name, format!("<{root}>{inner}</{root}>")))
}

impl Scene {
    /// Deletes the bucket's snapshots, and all of its versions that an `admin` key can.
    pub(super) fn emptying(&self) -> Vec<Call> {
        let bucket = self.bucket;
        let delete =
            |name: &String| Call::admin(&format!("DELETE /buckets/{bucket}/snapshots/{name}"));
        let erasures = self.versions.iter().flat_map(|it| self.erasure(it));
        self.snapshots.iter().map(delete).chain(erasures).collect()
    }

    /// Sets a quota with room for two more objects, and writes one.
    pub(super) fn first_dump(&mut self) -> Vec<Call> {
        // Only the second account has a single bucket.
        let holder = match self.bucket == RENTED && self.random.chance(500) {
            true => format!("accounts/{}", owner_of(RENTED)),
            false => format!("buckets/{}", self.bucket),
        };
        let quota = Call::admin(&format!("PUT /{holder}/quota"));
        vec![
            quota.body(json!({"objects": self.objects + 2})),
            self.dump(),
        ]
    }

    /// Erases the earlier dumps, and writes another.
    pub(super) fn next_dump(&mut self) -> Vec<Call> {
        let dumps = self.versions.iter().filter(|it| it.0 == DUMP);
        let mut calls = Vec::from_iter(dumps.flat_map(|it| self.erasure(it)));
        calls.push(self.dump());
        calls
    }

    fn dump(&mut self) -> Call {
        self.on_key("PUT", DUMP, "").body(self.contents())
    }

    /// As a clean-up script does it.
    fn erasure(&self, version: &VersionName) -> Vec<Call> {
        let mut calls = Vec::from_iter((self.bucket == LOCKED).then(|| self.hold(version, "OFF")));
        calls.push(self.bypassing(self.on_version("DELETE", version, "")));
        calls
    }

    fn hold(&self, version: &VersionName, status: &str) -> Call {
        self.on_version("PUT", version, "legal-hold")
            .body(format!("<LegalHold><Status>{status}</Status></LegalHold>"))
    }

    fn upload(&mut self, operation: Operation, key: &str) -> Vec<Call> {
        let upload = format!("uploadId={UPLOAD_ID}");
        let number = self.random.between(1, 3);
        let part = self
            .on_key("PUT", key, &format!("partNumber={number}&{upload}"))
            .headers(customer_key(key));
        let part = match operation {
            UploadPartCopy => self.with_source(part),
            _ => part.body(self.contents()),
        };
        let end = match operation {
            AbortMultipartUpload => self.on_key("DELETE", key, &upload),
            _ => self.on_key("POST", key, &upload).headers(customer_key(key)).body(format!(
                "<CompleteMultipartUpload><Part><PartNumber>{number}</PartNumber><ETag>{ETAG}</ETag></Part></CompleteMultipartUpload>"
            )),
        };
        vec![self.new_object("POST", key, "uploads"), part, end]
    }

    fn new_object(&mut self, method: &str, key: &str, query: &str) -> Call {
        let mut call = self.on_key(method, key, query).headers(customer_key(key));
        for (permille, name, value) in [
            (200, "content-type", "a/b; c=d"),
            (200, "cache-control", "no-cache"),
            (200, "content-disposition", "attachment"),
            (200, "x-amz-meta-b_c", "x y"),
            (200, "x-amz-tagging", "t=1&u=a%20b"),
            (100, "x-amz-storage-class", "STANDARD_IA"),
            (100, "x-amz-website-redirect-location", "/a"),
            (
                300 * u64::from(self.bucket == SHARED),
                "x-amz-acl",
                "public-read",
            ),
            (
                400 * u64::from(self.bucket == LOCKED),
                "x-amz-object-lock-legal-hold",
                "ON",
            ),
        ] {
            if self.random.chance(permille) {
                call = call.header(name, value);
            }
        }
        if self.bucket == LOCKED && self.random.chance(400) {
            call = call
                .header("x-amz-object-lock-mode", self.mode(100))
                .header("x-amz-object-lock-retain-until-date", &self.date());
        }
        match self.random.below(9) {
            _ if key == CUSTOMER_ENCRYPTED => call,
            0 => call.header(ENCRYPTION, "AES256"),
            1 => call.header(ENCRYPTION, "aws:kms"),
            2 => call
                .header(ENCRYPTION, "aws:kms")
                .header("x-amz-server-side-encryption-aws-kms-key-id", KMS_KEY),
            _ => call,
        }
    }

    fn policy(&mut self) -> String {
        let arn = format!("arn:aws:s3:::{}", self.bucket);
        let (effect, action, resource) = self.random.pick(&[
            ("Allow", "s3:GetObject", "/*"),
            ("Allow", "s3:ListBucket", ""),
            ("Deny", "s3:DeleteObjectVersion", "/a/*"),
        ]);
        let resource = format!("{arn}{resource}");
        let statement =
            json!({"Effect": effect, "Principal": "*", "Action": action, "Resource": resource});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
    }

    fn contents(&mut self) -> String {
        format!("{:016x}", self.random.bits()).repeat(self.random.pick(&[0, 5, 5, 300]))
    }

    fn mode(&mut self, compliance_permille: u64) -> &'static str {
        ["GOVERNANCE", "COMPLIANCE"][usize::from(self.random.chance(compliance_permille))]
    }

    fn date(&mut self) -> String {
        format!("{}-01-01T00:00:00Z", self.random.between(2050, 2090))
    }

    fn with_source(&self, call: Call) -> Call {
        let (key, id) = &self.version;
        let path = encode::path(&format!("/{}/{key}", self.bucket));
        call.header("x-amz-copy-source", &format!("{path}?versionId={id}"))
    }

    fn bypassing(&self, call: Call) -> Call {
        match self.bucket {
            LOCKED => call.header(BYPASS, "true"),
            _ => call,
        }
    }

    fn on_tags(&self, method: &str, query: &str) -> Call {
        let owner = owner_of(self.bucket);
        let line = format!(
            "{method} /v20180820/tags/arn:aws:s3:::{}?{query}",
            self.bucket
        );
        Call::s3(owner, &line).header("x-amz-account-id", owner)
    }

    fn on_bucket(&self, method: &str, query: &str) -> Call {
        self.on_key(method, "", query)
    }

    fn on_version(&self, method: &str, version: &VersionName, label: &str) -> Call {
        self.on_key(
            method,
            &version.0,
            &format!("versionId={}&{label}", version.1),
        )
    }

    fn on_key(&self, method: &str, key: &str, query: &str) -> Call {
        let bucket = self.bucket;
        Call::s3(
            owner_of(bucket),
            &format!("{method} /{bucket}/{key}?{query}"),
        )
    }
}
