//! Fuzzes the XML parsers. If a parser accepts a setting, writing the setting as XML and parsing it again must give the same
//! value.

use super::{NOW_MS, checked};
use crate::error::S3Error;
use crate::lifecycle::{LifecycleDay, RuleSubject, TransitionMinimumSize};
use crate::object_lock::begin;
use crate::tags::TaggedResource;
use crate::website::WebsiteRequest;
use crate::xml::{
    access_control, cors, lifecycle, object_lock, ownership, public_access_block, read_complete,
    read_create_bucket, read_delete, read_setting, read_versioning, tagging, website,
};
use ringfort_fuzz::fuzz;
use std::fmt::Debug;
use std::time::Duration;

pub(super) const CORS: &str = "<CORSConfiguration><CORSRule><ID>a</ID><AllowedOrigin>https://*.example.com</AllowedOrigin>\
    <AllowedMethod>PUT</AllowedMethod><AllowedHeader>x-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader>\
    <MaxAgeSeconds>30</MaxAgeSeconds></CORSRule></CORSConfiguration>";

fn round_trip<T: Debug + PartialEq>(
    name: &str,
    examples: &[&str],
    read: impl Fn(&[u8]) -> Result<T, S3Error>,
    write: impl Fn(&T) -> String,
) {
    fuzz(name, examples, |input| {
        checked(read(input)).map(|value| assert_eq!(read(write(&value).as_bytes()), Ok(value)))
    });
}

#[test]
fn fuzz_cors() {
    round_trip("CORS rules", &[CORS], cors::read_cors, cors::write_cors);
}

#[test]
fn fuzz_tags() {
    let example = "<?xml version=\"1.0\"?><Tagging><TagSet><Tag><Key>team</Key><Value>a b</Value></Tag>\
        <Tag><Key>&#233;</Key><Value/></Tag></TagSet></Tagging>";
    let read = |input: &[u8]| tagging::read_tagging(input, TaggedResource::Object);
    round_trip("tags", &[example], read, tagging::write_tagging);
}

#[test]
fn fuzz_websites() {
    let examples = [
        "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument><ErrorDocument><Key>404.html</Key>\
         </ErrorDocument><RoutingRules><RoutingRule><Condition><KeyPrefixEquals>docs/</KeyPrefixEquals>\
         <HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition><Redirect><HostName>example.com</HostName>\
         <HttpRedirectCode>302</HttpRedirectCode><ReplaceKeyPrefixWith>new/</ReplaceKeyPrefixWith></Redirect></RoutingRule>\
         </RoutingRules></WebsiteConfiguration>",
        "<WebsiteConfiguration><RedirectAllRequestsTo><HostName>example.com</HostName><Protocol>https</Protocol>\
         </RedirectAllRequestsTo></WebsiteConfiguration>",
    ];
    round_trip("websites", &examples, website::read_website, |site| {
        let visit = WebsiteRequest {
            query: "a=b",
            protocol: "http",
            host: "site",
            key: "docs/é",
        };
        let _ = site.begin(visit);
        if let Some(redirect) = site.instead_of(visit, 404) {
            http::HeaderValue::from_bytes(redirect.location.as_bytes()).unwrap();
        }
        website::write_website(site)
    });
}

#[test]
fn fuzz_lifecycle_rules() {
    let examples = [
        "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><And><Prefix>logs/</Prefix><Tag><Key>a</Key>\
         <Value>b</Value></Tag><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And>\
         </Filter><Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration><NoncurrentVersionExpiration><NoncurrentDays>3\
         </NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>\
         </LifecycleConfiguration>",
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix>logs/</Prefix><Expiration><Days>1</Days></Expiration>\
         <AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
         </LifecycleConfiguration>",
    ];
    let smallest = TransitionMinimumSize::from_name("varies_by_storage_class").unwrap();
    let read = |input: &[u8]| lifecycle::read_lifecycle(input, smallest, || "id".to_owned());
    round_trip("lifecycle rules", &examples, read, |rules| {
        let day = LifecycleDay::lasting(Duration::from_hours(24));
        let _ = rules.object_expires(day, RuleSubject::marker("logs/a"), NOW_MS);
        let _ = rules.upload_expires(day, "logs/a", NOW_MS);
        lifecycle::write_lifecycle(rules)
    });
}

#[test]
fn fuzz_locks() {
    let example = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
        <Mode>COMPLIANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>";
    let examples = [example, &example.replace("Years", "Days")];
    round_trip(
        "default retentions",
        &examples,
        object_lock::read_configuration,
        |lock| {
            let _ = lock.default.map(|default| begin(&default, NOW_MS));
            object_lock::write_configuration(lock)
        },
    );

    let example = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2030-12-31T23:59:59.123Z</RetainUntilDate></Retention>";
    let examples = [example, &example.replace(".123", "")];
    round_trip(
        "retentions",
        &examples,
        object_lock::read_retention,
        |retention| {
            retention
                .as_ref()
                .map_or("<Retention/>".to_owned(), object_lock::write_retention)
        },
    );

    let example = "<LegalHold><Status>ON</Status></LegalHold>";
    round_trip(
        "legal holds",
        &[example],
        object_lock::read_legal_hold,
        |is_on| object_lock::write_legal_hold(*is_on),
    );
}

#[test]
fn fuzz_access_settings() {
    let example = "<AccessControlPolicy xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"><Owner><ID>root</ID></Owner>\
        <AccessControlList><Grant><Grantee xsi:type=\"CanonicalUser\"><ID>guests</ID></Grantee><Permission>WRITE</Permission>\
        </Grant><Grant><Grantee xsi:type=\"Group\"><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>\
        <Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>";
    fuzz("ACLs", &[example], |input| {
        let (owner, asked) = checked(access_control::read_access_control(input))?;
        checked(asked.list(&owner, "root"))
    });
    let example = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
    round_trip(
        "ownership controls",
        &[example],
        ownership::read_ownership,
        |it| ownership::write_ownership(*it),
    );
    let example = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>\
        <RestrictPublicBuckets>false</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
    let read = public_access_block::read_public_access_block;
    round_trip("public access blocks", &[example], read, |it| {
        public_access_block::write_public_access_block(it)
    });
}

#[test]
fn fuzz_bucket_settings() {
    let example = "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint><Tags><Tag><Key>a</Key>\
        <Value>b</Value></Tag></Tags></CreateBucketConfiguration>";
    fuzz("CreateBucket", &[example], |input| {
        checked(read_create_bucket::read_create_bucket(input))
    });

    let example = "<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Disabled</MfaDelete></VersioningConfiguration>";
    fuzz("versioning", &[example], |input| {
        checked(read_versioning::read_versioning(
            input,
            crate::versioning::Versioning::Enabled,
        ))
    });

    let example = "<RestoreRequest><Days>2</Days><GlacierJobParameters><Tier>Bulk</Tier></GlacierJobParameters></RestoreRequest>";
    fuzz("RestoreObject", &[example], |input| {
        checked(crate::restore::read_restore_request(input))
    });

    fuzz(
        "fixed settings",
        &["<Root><Payer>Owner</Payer></Root>"],
        |input| {
            checked(read_setting::is_same_setting(
                input,
                "Root",
                "<Payer>Owner</Payer>",
            ))
        },
    );
}

#[test]
fn fuzz_lists_of_parts_and_keys() {
    let example = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>&quot;ab&quot;</ETag><ChecksumCRC32>AAAAAA==\
        </ChecksumCRC32></Part><Part><ETag>cd</ETag><PartNumber>2</PartNumber></Part></CompleteMultipartUpload>";
    fuzz("CompleteMultipartUpload", &[example], |input| {
        checked(read_complete::read_complete(input))
    });
    let example = "<Delete><Quiet>true</Quiet><Object><Key>a&amp;b</Key><VersionId>null</VersionId></Object>\
        <Object><Key><![CDATA[c]]></Key><ETag>ab</ETag></Object></Delete>";
    fuzz("DeleteObjects", &[example], |input| {
        checked(read_delete::read_delete(input))
    });
}
