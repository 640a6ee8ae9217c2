//! The values that a request gives to condition keys, and the operations that act on each. Any other operation must ignore it.

use super::examples::ETAG;
use ringfort_s3::operation::Operation::{self, *};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Header,
    Query,
    /// The request's document, in which `name` has `{}` for the value.
    Document,
}

pub(super) struct Input {
    pub(super) key: &'static str,
    /// How a policy spells the value.
    pub(super) value: &'static str,
    pub(super) place: Place,
    pub(super) name: &'static str,
    /// How a request can spell it. The first one is valid.
    pub(super) spellings: &'static [&'static str],
    /// Whether another case, or a space, cannot make it another valid value.
    pub(super) is_keyword: bool,
    /// Another valid value.
    pub(super) other: &'static str,
    pub(super) used_by: &'static [Operation],
}

const NEW_OBJECTS: &[Operation] = &[PutObject, PostObject, CopyObject, CreateMultipartUpload];
const ACLS: &[Operation] = &[
    PutObject,
    PostObject,
    CopyObject,
    CreateMultipartUpload,
    CreateBucket,
    PutBucketAcl,
    PutObjectAcl,
];
const CONDITIONAL: &[Operation] = &[
    PutObject,
    PostObject,
    CopyObject,
    CompleteMultipartUpload,
    DeleteObject,
    PutObjectTagging,
    DeleteObjectTagging,
];
const LISTINGS: &[Operation] = &[
    ListObjects,
    ListObjectsV2,
    ListObjectVersions,
    ListMultipartUploads,
    ListenBucketNotification,
];

#[rustfmt::skip]
pub(super) fn inputs() -> Vec<Input> {
    use Place::{Document, Header, Query};
    let keyword = |key: &'static str, spellings: &'static [&'static str], other, used_by: &'static [Operation]| Input {
        key, value: spellings[0], place: Header, name: &key["s3:".len()..], spellings, is_keyword: true, other, used_by,
    };
    let text = |input| Input { is_keyword: false, ..input };
    vec![
        keyword("s3:x-amz-acl", &["bucket-owner-full-control"], "private", ACLS),
        text(keyword("s3:x-amz-grant-full-control", &["id=root", "id=\"root\"", "ID = root", "id=root,id=root"], "id=guest", ACLS)),
        keyword("s3:x-amz-storage-class", &["REDUCED_REDUNDANCY"], "STANDARD", NEW_OBJECTS),
        text(keyword("s3:x-amz-website-redirect-location", &["/away", "/away "], "/here", NEW_OBJECTS)),
        keyword("s3:x-amz-metadata-directive", &["REPLACE"], "COPY", &[CopyObject]),
        keyword("s3:x-amz-object-ownership", &["BucketOwnerEnforced"], "ObjectWriter", &[CreateBucket]),
        keyword("s3:x-amz-server-side-encryption", &["AES256"], "aws:kms", NEW_OBJECTS),
        keyword("s3:x-amz-copy-source", &["source/a%20b", "/source/a b", "%73ource%2Fa+b", "source/a%20b?versionId=null"],
            "source/c", &[CopyObject, UploadPartCopy]),
        keyword("s3:if-match", &[ETAG, "\"9dd4e461268c8034f5c8564e155c67a6\""], "other", CONDITIONAL),
        keyword("s3:if-none-match", &["*", "\"*\""], "other", CONDITIONAL),
        Input { name: "x-amz-tagging", value: "red",
            ..text(keyword("s3:RequestObjectTag/team", &["team=red", "%74eam=%72ed", "&a=b&team=red&"], "team=blue", NEW_OBJECTS)) },
        Input { name: "x-amz-object-lock-legal-hold", ..keyword("s3:object-lock-legal-hold", &["ON"], "OFF", NEW_OBJECTS) },
        Input { name: "x-amz-object-lock-mode", ..keyword("s3:object-lock-mode", &["COMPLIANCE"], "GOVERNANCE", NEW_OBJECTS) },
        Input { place: Query, ..text(keyword("s3:prefix", &["a b/"], "c/", LISTINGS)) },
        Input { place: Query, ..text(keyword("s3:delimiter", &["/"], "-", &LISTINGS[..4])) },
        Input { place: Query, ..keyword("s3:max-keys", &["10", "010", "+10", "10.0", "1e1"], "5", &LISTINGS[..3]) },
        Input { place: Query, name: "tagKeys", ..text(keyword("aws:TagKeys", &["team"], "other", &[UntagResource])) },
        Input { place: Document,
            name: "<CreateBucketConfiguration><LocationConstraint>{}</LocationConstraint></CreateBucketConfiguration>",
            ..keyword("s3:LocationConstraint", &["us-east-1", "us-east-&#49;"], "", &[CreateBucket]) },
        Input { place: Document, name: "<LegalHold><Status>{}</Status></LegalHold>",
            ..keyword("s3:object-lock-legal-hold", &["ON", "<![CDATA[ON]]>"], "", &[PutObjectLegalHold]) },
        Input { place: Document, name: "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>",
            ..keyword("s3:object-lock-retain-until-date", &["2080-01-01T00:00:00.000Z", "2080-01-01T01:00:00+01:00"], "",
                &[PutObjectRetention]) },
        Input { place: Document, name: "<Tagging><TagSet><Tag><Key>team</Key><Value>{}</Value></Tag></TagSet></Tagging>",
            ..text(keyword("s3:RequestObjectTag/team", &["red", "&#114;ed"], "", &[PutObjectTagging])) },
        Input { place: Document,
            name: "<TagResourceRequest><Tags><Tag><Key>team</Key><Value>{}</Value></Tag></Tags></TagResourceRequest>",
            ..text(keyword("aws:RequestTag/team", &["red", "&#114;ed"], "", &[TagResource])) },
        Input { place: Document, name: "<Delete><Object><Key>key</Key><ETag>{}</ETag></Object></Delete>",
            ..keyword("s3:if-match", &[ETAG, "\"9dd4e461268c8034f5c8564e155c67a6\""], "", &[DeleteObjects]) },
    ]
}
