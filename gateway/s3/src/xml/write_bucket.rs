//! Writes the responses of bucket operations, such as ListBuckets, GetBucketLocation and GetBucketVersioning.

use super::write::{Document, Owner};
use crate::names::BucketName;

/// One bucket of ListBuckets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBucket {
    /// The bucket's name.
    pub name: BucketName,
    /// When the bucket was created.
    pub created_ms: u64,
    /// The bucket's region. As on S3, it is included only if the request uses paging.
    pub region: Option<String>,
}

/// The response of ListBuckets (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListBuckets.html>).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListBuckets {
    /// The owner of the buckets.
    pub owner: Owner,
    /// The buckets of this page, sorted by name.
    pub buckets: Vec<ListedBucket>,
    /// The request's `prefix`, which the response repeats.
    pub prefix: Option<String>,
    /// The token for the next page, or `None` on the last page.
    pub continuation_token: Option<String>,
}

/// Writes the response of ListBuckets.
pub fn list_buckets(answer: &ListBuckets) -> String {
    let mut document = Document::new("ListAllMyBucketsResult");
    document.owner("Owner", &answer.owner);
    document.open("Buckets");
    for bucket in &answer.buckets {
        document.open("Bucket");
        document.text("Name", bucket.name.as_str());
        document.time("CreationDate", bucket.created_ms);
        document.optional("BucketRegion", bucket.region.as_deref());
        document.text("BucketArn", &bucket.name.arn());
        document.close("Bucket");
    }
    document.close("Buckets");
    document.optional("Prefix", answer.prefix.as_deref());
    document.optional("ContinuationToken", answer.continuation_token.as_deref());
    document.finish()
}

/// Writes the response of GetBucketLocation (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketLocation.html>). The
/// region `us-east-1` is written as an empty element.
pub fn location(region: &str) -> String {
    let mut document = Document::new("LocationConstraint");
    if region != "us-east-1" {
        document.root_text(region);
    }
    document.finish()
}

/// Writes the response of GetBucketVersioning (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketVersioning.html>).
/// `status` is `None` for an unversioned bucket.
pub fn versioning(status: Option<&str>, is_mfa_delete_disabled: bool) -> String {
    let mut document = Document::new("VersioningConfiguration");
    document.optional("Status", status);
    document.optional("MfaDelete", is_mfa_delete_disabled.then_some("Disabled"));
    document.finish()
}

/// Writes the response of GetBucketPolicyStatus
/// (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketPolicyStatus.html>).
pub fn policy_status(is_public: bool) -> String {
    let mut document = Document::new("PolicyStatus");
    document.value("IsPublic", is_public);
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;

    fn owner() -> Owner {
        Owner {
            id: "id<1>".into(),
            display_name: "me & you".into(),
        }
    }

    #[test]
    fn buckets_are_listed_with_their_page() {
        let xml = list_buckets(&ListBuckets {
            owner: owner(),
            buckets: vec![ListedBucket {
                name: BucketName::parse("abc").unwrap(),
                created_ms: 0,
                region: Some("eu".into()),
            }],
            prefix: Some("a&".into()),
            continuation_token: Some("t".into()),
        });
        assert_eq!(
            leaves(&xml),
            [
                "Owner/ID=id<1>",
                "Owner/DisplayName=me & you",
                "Buckets/Bucket/Name=abc",
                "Buckets/Bucket/CreationDate=1970-01-01T00:00:00.000Z",
                "Buckets/Bucket/BucketRegion=eu",
                "Buckets/Bucket/BucketArn=arn:aws:s3:::abc",
                "Prefix=a&",
                "ContinuationToken=t",
            ]
        );
    }

    #[test]
    fn a_location_is_the_root_s_text() {
        assert!(location("eu-west-1").ends_with(">eu-west-1</LocationConstraint>"));
        assert!(location("us-east-1").ends_with("\"></LocationConstraint>"));
        assert!(leaves(&versioning(None, false)).is_empty());
        assert_eq!(
            leaves(&versioning(Some("Enabled"), true)),
            ["Status=Enabled", "MfaDelete=Disabled"]
        );
    }
}
