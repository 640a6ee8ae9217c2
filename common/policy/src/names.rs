//! What policies can name: S3's permissions, and condition keys
//! (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html>). An unknown name would make a rule
//! without effect.

use crate::pattern::{Part, matches};

/// Permissions for buckets and objects, in lower case, after `s3:`.
const ACTIONS: [&str; 105] = [
    "abortmultipartupload",
    "bypassgovernanceretention",
    "createbucket",
    "createbucketmetadatatableconfiguration",
    "deletebucket",
    "deletebucketmetadatatableconfiguration",
    "deletebucketownershipcontrols",
    "deletebucketpolicy",
    "deletebucketwebsite",
    "deleteobject",
    "deleteobjecttagging",
    "deleteobjectversion",
    "deleteobjectversiontagging",
    "getaccelerateconfiguration",
    "getanalyticsconfiguration",
    "getbucketabac",
    "getbucketacl",
    "getbucketcors",
    "getbucketlocation",
    "getbucketlogging",
    "getbucketmetadatatableconfiguration",
    "getbucketnotification",
    "getbucketobjectlockconfiguration",
    "getbucketownershipcontrols",
    "getbucketpolicy",
    "getbucketpolicystatus",
    "getbucketpublicaccessblock",
    "getbucketrequestpayment",
    "getbuckettagging",
    "getbucketversioning",
    "getbucketwebsite",
    "getencryptionconfiguration",
    "getintelligenttieringconfiguration",
    "getinventoryconfiguration",
    "getlifecycleconfiguration",
    "getmetricsconfiguration",
    "getobject",
    "getobjectacl",
    "getobjectattributes",
    "getobjectlegalhold",
    "getobjectretention",
    "getobjecttagging",
    "getobjecttorrent",
    "getobjectversion",
    "getobjectversionacl",
    "getobjectversionattributes",
    "getobjectversionforreplication",
    "getobjectversiontagging",
    "getobjectversiontorrent",
    "getreplicationconfiguration",
    "initiatereplication",
    "listallmybuckets",
    "listbucket",
    "listbucketmultipartuploads",
    "listbucketversions",
    "listmultipartuploadparts",
    "listtagsforresource",
    "objectowneroverridetobucketowner",
    "pausereplication",
    "putaccelerateconfiguration",
    "putanalyticsconfiguration",
    "putbucketabac",
    "putbucketacl",
    "putbucketcors",
    "putbucketlogging",
    "putbucketnotification",
    "putbucketobjectlockconfiguration",
    "putbucketownershipcontrols",
    "putbucketpolicy",
    "putbucketpublicaccessblock",
    "putbucketrequestpayment",
    "putbuckettagging",
    "putbucketversioning",
    "putbucketwebsite",
    "putencryptionconfiguration",
    "putintelligenttieringconfiguration",
    "putinventoryconfiguration",
    "putlifecycleconfiguration",
    "putmetricsconfiguration",
    "putobject",
    "putobjectacl",
    "putobjectlegalhold",
    "putobjectretention",
    "putobjecttagging",
    "putobjectversionacl",
    "putobjectversiontagging",
    "putreplicationconfiguration",
    "replicatedelete",
    "replicateobject",
    "replicatetags",
    "restoreobject",
    "tagresource",
    "untagresource",
    "updatebucketmetadatainventorytableconfiguration",
    "updatebucketmetadatajournaltableconfiguration",
    "createbucketmetadataconfiguration",
    "deletebucketmetadataconfiguration",
    "getbucketmetadataconfiguration",
    "updateobjectencryption",
    "getobjectannotation",
    "putobjectannotation",
    "deleteobjectannotation",
    "listobjectannotations",
    "getbucketdefaultstorageclass",
    "putbucketdefaultstorageclass",
];

/// Permissions to assume a role, in lower case.
const ASSUMPTIONS: [&str; 5] = [
    "sts:assumerole",
    "sts:assumerolewithsaml",
    "sts:assumerolewithwebidentity",
    "sts:setsourceidentity",
    "sts:tagsession",
];

/// Condition keys in lower case; those that end with a slash are followed by a tag key.
const KEYS: [&str; 86] = [
    "aws:assumedroot",
    "aws:calledvia",
    "aws:calledviafirst",
    "aws:calledvialast",
    "aws:currenttime",
    "aws:ec2instancesourceprivateipv4",
    "aws:ec2instancesourcevpc",
    "aws:epochtime",
    "aws:federatedprovider",
    "aws:multifactorauthage",
    "aws:multifactorauthpresent",
    "aws:principalaccount",
    "aws:principalarn",
    "aws:principalisawsservice",
    "aws:principalorgid",
    "aws:principalorgpaths",
    "aws:principalservicename",
    "aws:principalservicenameslist",
    "aws:principaltag/",
    "aws:principaltype",
    "aws:referer",
    "aws:requestedregion",
    "aws:requesttag/",
    "aws:resourceaccount",
    "aws:resourceorgid",
    "aws:resourceorgpaths",
    "aws:resourcetag/",
    "aws:securetransport",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceidentity",
    "aws:sourceip",
    "aws:sourceorgid",
    "aws:sourceorgpaths",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpcarn",
    "aws:sourcevpce",
    "aws:tagkeys",
    "aws:tokenissuetime",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "aws:viaawsservice",
    "aws:vpceaccount",
    "aws:vpceorgid",
    "aws:vpceorgpaths",
    "aws:vpcsourceip",
    "s3:accessgrantsinstancearn",
    "s3:accesspointnetworkorigin",
    "s3:authtype",
    "s3:buckettag/",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
    "s3:delimiter",
    "s3:existingobjecttag/",
    "s3:if-match",
    "s3:if-none-match",
    "s3:inventoryaccessibleoptionalfields",
    "s3:locationconstraint",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-remaining-retention-days",
    "s3:object-lock-retain-until-date",
    "s3:objectcreationoperation",
    "s3:prefix",
    "s3:requestobjecttag/",
    "s3:requestobjecttagkeys",
    "s3:resourceaccount",
    "s3:signatureage",
    "s3:signatureversion",
    "s3:versionid",
    "s3:x-amz-acl",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-object-ownership",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-full-control",
];

/// More permissions, in the form of [`ACTIONS`]. The diagnostics do not know which resources they apply to.
const EXTENDED_ACTIONS: &[&str] = &[
    "allowvendedlogdeliveryforresource",
    "associateaccessgrantsidentitycenter",
    "deleteobjectversionannotation",
    "describejob",
    "dissociateaccessgrantsidentitycenter",
    "getdataaccess",
    "getobjectversionannotation",
    "getobjectversionannotationforreplication",
    "listenbucketnotification",
    "listennotification",
    "listobjectversionannotations",
    "putobjectversionannotation",
    "replicateobjectannotation",
    "submitmultiregionaccesspointroutes",
    "updatebucketmetadataannotationtableconfiguration",
];

/// More condition keys, in the form of [`KEYS`].
const EXTENDED_KEYS: &[&str] = &[
    "aws:calledviaawsmcp",
    "aws:chatbotsourcearn",
    "aws:ismcpserviceaction",
    "aws:originidentity/",
    "aws:signinsessionarn",
    "aws:viaawsmcpservice",
    "codebuild:buildarn",
    "codebuild:projectarn",
    "ec2:roledelivery",
    "ec2:sourceinstancearn",
    "glue:credentialissuingservice",
    "glue:roleassumedby",
    "identitystore:userid",
    "lambda:sourcefunctionarn",
    "s3:accessgrantscope",
    "s3:accessgrantslocationscope",
    "s3:accesspointtag/",
    "s3:annotation-prefix",
    "s3:deliverysourcearn",
    "s3:destinationregion",
    "s3:existingjoboperation",
    "s3:existingjobpriority",
    "s3:isreplicationpauserequest",
    "s3:jobsuspendedcause",
    "s3:logtype",
    "s3:max-annotation-results",
    "s3:object-lock-event-hold",
    "s3:object-lock-event-hold-duration-days",
    "s3:requestjoboperation",
    "s3:requestjobpriority",
    "s3:resourcearnbeingauthorized",
    "s3:tlsversion",
    "s3:x-amz-bucket-namespace",
    "s3:x-amz-object-annotation-directive",
    "s3:x-amz-object-if-match",
    "saml:namequalifier",
    "saml:sub_type",
    "ssm:sourceinstancearn",
];

/// MinIO's action for deleting a bucket with its contents. It is in no list, so only the policy of an identity can name it.
pub const FORCE_DELETE_BUCKET: &str = "s3:ForceDeleteBucket";

/// The claims of an identity provider's token that a session keeps. Policies name them `PROVIDER:CLAIM`.
pub const SESSION_CLAIMS: [&str; 3] = ["amr", "aud", "sub"];

/// How the condition keys for the claims of a person's token begin.
pub const CLAIM_PREFIX: &str = "jwt:";
/// The condition key that every requester with such claims has. MinIO lacks it, so no policy of its own can test it.
pub const HAS_CLAIMS_KEY: &str = "jwt:present";
/// The claims that policies can name after [`CLAIM_PREFIX`]. They are MinIO's, without `jti` and `scope`: those describe one token,
/// but all of a person's credentials have the claims of their last one.
#[rustfmt::skip]
pub const POLICY_CLAIMS: [&str; 20] = [
    "address", "aud", "birthdate", "client_id", "email", "family_name", "gender", "given_name", "groups", "iss", "middle_name",
    "name", "nickname", "phone_number", "picture", "preferred_username", "profile", "sub", "upn", "website",
];

/// Permissions for objects that do not have "object" in their names.
const OTHER_OBJECT_ACTIONS: &[&str] = &[
    "abortmultipartupload",
    "bypassgovernanceretention",
    "initiatereplication",
    "listmultipartuploadparts",
    "replicatedelete",
    "replicatetags",
];

/// What a permission applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceType {
    /// A bucket.
    Bucket,
    /// An object, or one of its versions or uploads.
    Object,
}

/// The resource type of each permission that a lower-case pattern matches.
pub(crate) fn resource_types(pattern: &[Part]) -> impl Iterator<Item = ResourceType> {
    let named = ACTIONS
        .iter()
        .filter(|action| matches(pattern, &format!("s3:{action}")));
    named.map(|action| {
        let names_object = action.contains("object") && !action.contains("bucketobjectlock");
        if names_object || OTHER_OBJECT_ACTIONS.contains(action) {
            ResourceType::Object
        } else {
            ResourceType::Bucket
        }
    })
}

/// The permission for an operation whose lower-case name is often mistaken for one.
pub(crate) fn permission_for(operation: &str) -> Option<&'static str> {
    Some(match operation.strip_prefix("s3:")? {
        "headbucket" | "listobjects" | "listobjectsv2" => "s3:ListBucket",
        "headobject" => "s3:GetObject",
        "listbuckets" => "s3:ListAllMyBuckets",
        "listobjectversions" => "s3:ListBucketVersions",
        "listmultipartuploads" => "s3:ListBucketMultipartUploads",
        "listparts" => "s3:ListMultipartUploadParts",
        "deleteobjects" => "s3:DeleteObject",
        "copyobject"
        | "createmultipartupload"
        | "uploadpart"
        | "uploadpartcopy"
        | "completemultipartupload" => "s3:PutObject",
        _ => return None,
    })
}

/// Whether a lower-case pattern matches one of [`EXTENDED_ACTIONS`].
pub(crate) fn names_an_extended_action(pattern: &[Part]) -> bool {
    let mut actions = EXTENDED_ACTIONS.iter();
    actions.any(|action| matches(pattern, &format!("s3:{action}")))
}

/// Whether a lower-case condition key is one of [`EXTENDED_KEYS`], or a session's claim.
pub(crate) fn is_extended_key(key: &str) -> bool {
    let with_tag = key.find('/').map(|slash| &key[..=slash]);
    let is_claim = key
        .rsplit_once(':')
        .is_some_and(|(_, claim)| SESSION_CLAIMS.contains(&claim));
    is_claim && is_key_elsewhere(key) || EXTENDED_KEYS.contains(&with_tag.unwrap_or(key))
}

/// Whether a lower-case pattern matches at least one S3 permission.
pub(crate) fn names_an_action(pattern: &[Part]) -> bool {
    let mut actions = ACTIONS.iter();
    actions.any(|action| matches(pattern, &format!("s3:{action}")))
}

/// Parts of the names of S3 permissions for things other than buckets and objects: people put them in user policies.
const OF_ACCOUNTS: [&str; 7] = [
    "accesspoint",
    "accessgrant",
    "accountpublicaccessblock",
    "job",
    "multiregion",
    "objectlambda",
    "storagelens",
];

/// Whether a lower-case string is a permission of another service, or of an S3 feature that Ringfort lacks.
pub(crate) fn names_elsewhere(text: &str) -> bool {
    is_well_formed(text)
        && (!text.starts_with("s3:") || OF_ACCOUNTS.iter().any(|part| text.contains(part)))
}

/// Whether a lower-case string has the form `service:action`.
pub(crate) fn is_well_formed(text: &str) -> bool {
    let Some((service, action)) = text.split_once(':') else {
        return false;
    };
    let is_service = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_action = |byte: u8| byte.is_ascii_alphanumeric() || b"*?".contains(&byte);
    let is_formed = !service.is_empty() && !action.is_empty();
    is_formed && service.bytes().all(is_service) && action.bytes().all(is_action)
}

/// Whether a condition key in lower case may be another service's.
pub(crate) fn is_key_elsewhere(key: &str) -> bool {
    let service = key.split_once(':').map_or("", |(service, _)| service);
    !["", "aws", "s3"].contains(&service)
}

/// Whether there is such a condition key, in lower case.
pub(crate) fn is_key(key: &str) -> bool {
    let with_tag = key.find('/').map(|slash| &key[..=slash]);
    // Grants of access lists' own permissions.
    let is_grant = ["s3:x-amz-grant-read-acp", "s3:x-amz-grant-write-acp"].contains(&key);
    is_grant || KEYS.contains(&with_tag.unwrap_or(key))
}

/// Whether a lower-case pattern matches at least one permission to assume a role.
pub(crate) fn names_an_assumption(pattern: &[Part]) -> bool {
    let mut actions = ASSUMPTIONS.iter();
    actions.any(|action| matches(pattern, action))
}
