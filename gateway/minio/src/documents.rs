//! Brings the bucket settings that MinIO and its clients write into S3's form. Pure.
//!
//! The import tidies every document. The S3 API tidies only those of MinIO's clients, so that all others get AWS's errors. A tidied
//! rule selects the same objects, and deletes none of them sooner.

use crate::bucket::element;
use crate::extension::not_offered;
use http::{HeaderMap, HeaderValue};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::dialect::Dialect;
use ringfort_s3::error::S3Error;
use ringfort_s3::lifecycle::TransitionMinimumSize;
use ringfort_s3::object_lock::LEGAL_HOLD;
use ringfort_s3::xml::lifecycle::read_lifecycle;
use ringfort_s3::xml::replication::read_replication;
use ringfort_s3::xml::tree::Element;
use ringfort_s3::xml::write::Checksums;

/// The lifecycle actions that only MinIO has.
pub(crate) const OWN_ACTIONS: [&str; 2] = ["DelMarkerExpiration", "AllVersionsExpiration"];
const EXPIRATIONS: [&str; 3] = [
    "Expiration",
    "NoncurrentVersionExpiration",
    "AbortIncompleteMultipartUpload",
];

/// The lifecycle rules of a request in S3's form; `None`: read the document as it is.
///
/// # Errors
/// `NotImplemented` for an action that only MinIO has.
pub fn tidy_lifecycle(dialect: Dialect, document: &[u8]) -> Result<Option<String>, S3Error> {
    // A valid document is read back as it was written, and tools compare the two.
    let mut ids = 0_u32..;
    let new_id = || format!("unnamed-{}", ids.next().unwrap_or_default());
    if dialect != Dialect::Minio
        || read_lifecycle(document, TransitionMinimumSize::default(), new_id).is_ok()
    {
        return Ok(None);
    }
    let Ok(mut root) = element::parse(document, "LifecycleConfiguration") else {
        return Ok(None);
    };
    // MinIO's own note of when the rules were set, which comes along with exported rules.
    root.take("ExpiryUpdatedAt");
    for mut rule in root.take("Rule") {
        for name in OWN_ACTIONS {
            refuse_if_set(&rule.take(name), name)?;
        }
        // These have an effect even when they are empty.
        for name in ["Compression", "NoncurrentVersionCompression"] {
            if rule.child(name).is_some() {
                return Err(not_offered(name));
            }
        }
        if let Some(expiration) = rule.child_mut("Expiration") {
            const ALL_VERSIONS: &str = "ExpiredObjectAllVersions";
            refuse_if_set(&expiration.take(ALL_VERSIONS), ALL_VERSIONS)?;
        }
        tidy_actions(&mut rule);
        root.children.push(with_standard_filter(rule));
    }
    Ok(Some(root.to_xml()))
}

/// The bucket policy of a request with the usual names for its elements; `None`: read the document as it is.
pub fn tidy_policy(dialect: Dialect, document: &[u8]) -> Option<String> {
    let written: serde_json::Value = serde_json::from_slice(document).ok()?;
    let usual = crate::policy::document::with_usual_names(written.clone());
    (dialect == Dialect::Minio && usual != written).then(|| usual.to_string())
}

/// The replication rules of a request in S3's form; `None`: read the document as it is. MinIO's clients write whatever is not set
/// as an empty element, and some leave out the role.
pub fn tidy_replication(dialect: Dialect, document: &[u8]) -> Option<String> {
    if dialect != Dialect::Minio || read_replication(document).is_ok() {
        return None;
    }
    let mut root = element::parse(document, "ReplicationConfiguration").ok()?;
    if root.child("Role").is_none() {
        root.children.push(Element::new("Role", Vec::new()));
    }
    for mut rule in root.take("Rule") {
        remove_empty(&mut rule);
        // The schema with filters requires both.
        if rule.child("Priority").is_none() {
            rule.children.push(leaf("Priority", "0"));
        }
        if rule.child("DeleteMarkerReplication").is_none() {
            let status = vec![leaf("Status", "Disabled")];
            rule.children
                .push(Element::new("DeleteMarkerReplication", status));
        }
        root.children.push(with_standard_filter(rule));
    }
    Some(root.to_xml())
}

fn remove_empty(parent: &mut Element) {
    parent.children.iter_mut().for_each(remove_empty);
    parent
        .children
        .retain(|it| !it.text.is_empty() || !it.children.is_empty());
}

fn leaf(name: &str, text: &str) -> Element {
    Element {
        text: text.to_owned(),
        ..Element::new(name, Vec::new())
    }
}

/// The checksums in the answer to CompleteMultipartUpload. minio-java 8 discards the whole answer if it has the checksum's type, or
/// the default checksum. `is_named`: whether the request itself has a checksum of the object or its parts.
pub fn completed_checksums(dialect: Dialect, is_named: bool, mut all: Checksums) -> Checksums {
    if dialect == Dialect::Minio && !is_named {
        let default = ChecksumAlgorithm::DEFAULT.element_name();
        all.values.retain(|(name, _)| *name != default);
        all.kind = None;
    }
    all
}

/// The versioning of a request in S3's form; `None`: read the document as it is.
///
/// # Errors
/// `NotImplemented` for an option that only MinIO has, unless it is off.
pub fn tidy_versioning(dialect: Dialect, document: &[u8]) -> Result<Option<String>, S3Error> {
    if dialect != Dialect::Minio {
        return Ok(None);
    }
    let Ok(mut root) = element::parse(document, "VersioningConfiguration") else {
        return Ok(None);
    };
    // A prefix may be any text, even "false".
    let excluded = root.take("ExcludedPrefixes");
    if excluded
        .iter()
        .any(|it| !it.children.is_empty() || !it.text.is_empty())
    {
        return Err(not_offered("ExcludedPrefixes"));
    }
    for name in ["ExcludeFolders", "PurgeOnDelete"] {
        refuse_if_set(&root.take(name), name)?;
    }
    // minio-py's spelling.
    if let Some(switch) = root.child_mut("MFADelete") {
        "MfaDelete".clone_into(&mut switch.name);
    }
    Ok(Some(root.to_xml()))
}

/// Brings the headers of a request into S3's form, after its signature was checked. minio-js writes a legal hold in lower case.
pub fn tidy_headers(dialect: Dialect, headers: &mut HeaderMap) {
    if dialect == Dialect::Minio
        && let Some(hold) = headers.get_mut(LEGAL_HOLD)
        && let Ok(tidied) = HeaderValue::from_bytes(&hold.as_bytes().to_ascii_uppercase())
    {
        *hold = tidied;
    }
}

fn refuse_if_set(elements: &[Element], name: &str) -> Result<(), S3Error> {
    if !elements.iter().any(element::is_set) {
        return Ok(());
    }
    Err(not_offered(name))
}

/// Removes empty actions, and writes out the days that MinIO omits if they are 0. Returns whether surplus versions now expire
/// after one day, S3's minimum, instead of at once.
pub(crate) fn tidy_actions(rule: &mut Element) -> bool {
    rule.children
        .retain(|it| !EXPIRATIONS.contains(&it.name.as_str()) || !it.children.is_empty());
    let mut is_delayed = false;
    for action in &mut rule.children {
        let lacks = |name: &str| action.text_at(&[name]).is_empty();
        let is_at_once = ["", "0"].contains(&action.text_at(&["NoncurrentDays"]));
        let (name, days) = match action.name.as_str() {
            "Transition" if lacks("Days") && lacks("Date") => ("Days", "0"),
            "NoncurrentVersionTransition" if is_at_once => ("NoncurrentDays", "0"),
            "NoncurrentVersionExpiration" if is_at_once && !lacks("NewerNoncurrentVersions") => {
                is_delayed = true;
                ("NoncurrentDays", "1")
            }
            _ => continue,
        };
        action.take(name);
        action.children.push(leaf(name, days));
    }
    is_delayed
}

/// Other stores allow a rule without a filter, an `And` of one condition, and an empty prefix beside other conditions.
pub(crate) fn with_standard_filter(mut rule: Element) -> Element {
    let mut conditions = rule.take("Prefix");
    for mut filter in rule.take("Filter") {
        conditions.extend(filter.take("And").into_iter().flat_map(|and| and.children));
        conditions.append(&mut filter.children);
    }
    conditions.retain(|it| it.name != "Prefix" || !it.text.is_empty());
    for tag in conditions.iter_mut().filter(|it| it.name == "Tag") {
        // MinIO and its clients leave out an empty value.
        if tag.child("Value").is_none() {
            tag.children.push(leaf("Value", ""));
        }
    }
    if conditions.len() > 1 {
        conditions = vec![Element::new("And", conditions)];
    }
    rule.children.push(Element::new("Filter", conditions));
    rule
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::header::USER_AGENT;
    use ringfort_s3::error::ErrorCode;

    fn tidied(agent: &str, actions: &str) -> Result<Option<String>, ErrorCode> {
        let headers = HeaderMap::from_iter([(USER_AGENT, agent.parse().unwrap())]);
        let rule = format!("<Rule><Status>Enabled</Status><Filter/>{actions}</Rule>");
        let document = format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>");
        tidy_lifecycle(Dialect::of(&headers), document.as_bytes()).map_err(|error| error.code)
    }

    #[test]
    fn only_what_minios_clients_leave_out_is_filled_in() {
        const MC: &str = "MinIO (linux; amd64) minio-go/v7.0.90 mc/1";
        let at_once = "<Transition><StorageClass>GLACIER</StorageClass></Transition>";
        assert!(
            tidied(MC, at_once)
                .unwrap()
                .unwrap()
                .contains("<Days>0</Days>")
        );
        assert_eq!(tidied("Boto3/1.45", at_once), Ok(None));
        assert_eq!(
            tidied(MC, "<Expiration><Days>1</Days></Expiration>"),
            Ok(None)
        );
        let own = "<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>";
        assert_eq!(tidied(MC, own), Err(ErrorCode::NotImplemented));
    }
}
