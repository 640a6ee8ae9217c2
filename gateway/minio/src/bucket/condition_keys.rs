//! Which condition keys of another S3 store's bucket policy mean the same here. Pure.
//!
//! A key that is not listed is foreign: it has no value here, or names an identity, a region or a key of the source.

use crate::policy::document::items;
use serde_json::Value;
use std::collections::BTreeSet;

/// The request itself gives these their values. In lower case, and without the tag's key.
#[rustfmt::skip]
const OF_REQUEST: &[&str] = &[
    "aws:currenttime", "aws:epochtime", "aws:referer", "aws:requesttag", "aws:tagkeys", "aws:useragent", "s3:authtype",
    "s3:delimiter", "s3:existingobjecttag", "s3:if-match", "s3:if-none-match", "s3:max-keys", "s3:object-lock-legal-hold",
    "s3:object-lock-mode", "s3:object-lock-remaining-retention-days", "s3:object-lock-retain-until-date",
    "s3:objectcreationoperation", "s3:prefix", "s3:requestobjecttag", "s3:requestobjecttagkeys", "s3:signatureage",
    "s3:signatureversion", "s3:versionid", "s3:x-amz-acl", "s3:x-amz-content-sha256", "s3:x-amz-copy-source",
    "s3:x-amz-metadata-directive", "s3:x-amz-object-ownership", "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-customer-algorithm", "s3:x-amz-storage-class", "s3:x-amz-website-redirect-location",
];

/// These depend on how clients reach the store.
#[rustfmt::skip]
const OF_CONNECTION: [(&str, &str); 3] = [
    ("aws:sourceip", "aws:SourceIp is the address that Ringfort sees, which may be a private one. Behind a proxy, it is unknown unless you \
        set --trusted-proxy: check that the statement still applies to the same clients"),
    ("aws:securetransport", "aws:SecureTransport is false for every request unless Ringfort or a trusted proxy serves TLS"),
    ("s3:tlsversion", "s3:TlsVersion has a value only where Ringfort itself serves TLS"),
];

/// These are false for every client, in both stores. But a grant that depends on them is meant for a service of AWS.
const OF_SERVICES: [&str; 2] = ["aws:principalisawsservice", "aws:viaawsservice"];

/// The keys in a statement's conditions and variables that may change its meaning.
#[derive(Default)]
pub(super) struct KeyReview {
    /// As they are written.
    pub(super) foreign: BTreeSet<String>,
    pub(super) advice: BTreeSet<&'static str>,
}

impl KeyReview {
    pub(super) fn new(statement: &Value) -> Self {
        let (mut review, is_allow) = (Self::default(), statement["Effect"] == "Allow");
        let operators = statement["Condition"].as_object().into_iter().flatten();
        for (key, values) in operators.filter_map(|it| it.1.as_object()).flatten() {
            let lower = key.to_ascii_lowercase();
            // The stores name the other types of principals differently.
            let is_about_anonymous =
                lower == "aws:principaltype" && items(values).iter().all(|it| it == "Anonymous");
            let exempts_services = !is_allow && OF_SERVICES.contains(&lower.as_str());
            if !is_about_anonymous && !exempts_services {
                review.add(key);
            }
        }
        for variable in statement.to_string().split("${").skip(1) {
            let key = variable.split([',', '}']).next().unwrap_or_default().trim();
            // Without a colon, it stands for a character.
            if key.contains(':') {
                review.add(key);
            }
        }
        review
    }

    fn add(&mut self, key: &str) {
        let name = key.split('/').next().unwrap_or(key).to_ascii_lowercase();
        if let Some((_, advice)) = OF_CONNECTION.iter().find(|it| it.0 == name) {
            self.advice.insert(*advice);
        } else if !OF_REQUEST.contains(&name.as_str()) {
            self.foreign.insert(key.to_owned());
        }
    }
}
