//! Reads the bucket settings that have short forms. Each reader gets a document whose scalars are text, and `""` for none.

use super::xml::Form;
use crate::error::{At as _, remark};
use crate::policy::{self, Holder, anonymous_policy};
use crate::values::{Document, boolean, is_empty};
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::BucketPolicy;
use ringfort_s3::access_list::{CannedAcl, RequestedAcl};
use ringfort_s3::encryption::BucketEncryption;
use ringfort_s3::lifecycle::{Lifecycle, TransitionMinimumSize};
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::replication::{ARN_PREFIX, Replication, ReplicationDestination};
use ringfort_s3::xml;
use ringfort_types::access_list::AccessList;
use ringfort_types::locks::{BucketLock, RetentionPeriod};
use serde_json::{Map, Value, json};

/// The member of lifecycle rules in AWS's JSON that S3 takes as a header.
pub(super) const SMALLEST: &str = "TransitionDefaultMinimumObjectSize";

pub(super) fn policy(document: &Value, bucket: &str) -> Result<Option<BucketPolicy>, Remark> {
    let document = match document.as_str() {
        _ if is_empty(document) => return Ok(None),
        Some("none" | "private") => return Ok(None),
        Some(word) => anonymous_policy(bucket, word)
            .ok_or_else(|| remark(&[], "give a policy, or none, download, upload or public"))?,
        None => document.clone(),
    };
    policy::parse(&Document(document), Holder::Bucket(bucket)).map(Some)
}

pub(super) fn encryption(document: &Value) -> Result<Option<BucketEncryption>, Remark> {
    match document.as_str() {
        Some(short) if !short.is_empty() && !short.contains('<') => Ok(Some(BucketEncryption {
            default: Some(short.parse().at(&[])?),
            ..BucketEncryption::default()
        })),
        _ => Form::new("ServerSideEncryptionConfiguration", "Rules")
            .read(document, xml::encryption::read_encryption),
    }
}

/// The short form of a bucket's encryption, if that says it all.
pub(super) fn short_encryption(setting: &BucketEncryption) -> Option<Value> {
    let default = setting.default.as_ref()?;
    let mut words = vec![default.algorithm.name()];
    words.extend(default.key_id.as_deref());
    let short = Value::from(words.join(":"));
    (encryption(&short).ok()??.eq(setting)).then_some(short)
}

pub(super) fn object_lock(document: &Value) -> Result<Option<BucketLock>, Remark> {
    let wrong = |path: &[&str]| remark(path, "give true, or a `mode` with `days` or `years`");
    let mut retention = Map::new();
    match document {
        _ if is_empty(document) => return Ok(None),
        Value::String(word) => {
            let is_on = boolean(word).ok_or_else(|| wrong(&[]))?;
            return Ok(is_on.then(BucketLock::default));
        }
        Value::Object(members) => {
            for (key, value) in members {
                let element = match key.as_str() {
                    "mode" => "Mode",
                    "days" => "Days",
                    "years" => "Years",
                    other => return Err(wrong(&[other])),
                };
                let text = value.as_str().ok_or_else(|| wrong(&[key]))?;
                retention.insert(element.to_owned(), text.to_ascii_uppercase().into());
            }
        }
        _ => return Err(wrong(&[])),
    }
    let whole = json!({"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": retention}});
    Form::new("ObjectLockConfiguration", "Rule").read(&whole, xml::object_lock::read_configuration)
}

pub(super) fn describe_lock(lock: &BucketLock) -> Value {
    let Some(default) = &lock.default else {
        return Value::from("true");
    };
    let mode = mode_name(default.mode).to_ascii_lowercase();
    match default.period {
        RetentionPeriod::Days(days) => json!({"mode": mode, "days": days.to_string()}),
        RetentionPeriod::Years(years) => json!({"mode": mode, "years": years.to_string()}),
    }
}

pub(super) fn access_list(document: &Value, owner: &str) -> Result<AccessList, Remark> {
    let mut whole = match document {
        _ if is_empty(document) => return Ok(AccessList::private(owner)),
        Value::String(canned) => {
            let why = "give `Grants`, or a canned list such as private or public-read";
            let list = CannedAcl::parse(canned)
                .and_then(|canned| RequestedAcl::Canned(canned).list(owner, owner));
            return list.map_err(|_| remark(&[], why));
        }
        Value::Object(members) => members.clone(),
        grants => Map::from_iter([("Grants".to_owned(), grants.clone())]),
    };
    whole.insert("Owner".to_owned(), json!({"ID": owner}));
    let list = Form::new("AccessControlPolicy", "Grants").read(&Value::Object(whole), |xml| {
        xml::access_control::read_access_control(xml)?
            .1
            .list(owner, owner)
    })?;
    Ok(list.unwrap_or_else(|| AccessList::private(owner)))
}

pub(crate) fn lifecycle(document: &Value) -> Result<Option<Lifecycle>, Remark> {
    let mut rules = document.clone();
    let smallest = match rules.as_object_mut().and_then(|it| it.remove(SMALLEST)) {
        None => TransitionMinimumSize::default(),
        Some(name) => {
            (name.as_str().and_then(TransitionMinimumSize::from_name)).ok_or_else(|| {
                let why = "give all_storage_classes_128K or varies_by_storage_class";
                remark(&[SMALLEST], why)
            })?
        }
    };
    Form::new("LifecycleConfiguration", "Rules").read(&rules, |xml| {
        // Random ids would differ in every run.
        let mut count = 0;
        xml::lifecycle::read_lifecycle(xml, smallest, || {
            count += 1;
            format!("unnamed-rule-{count}")
        })
    })
}

pub(super) fn replication(document: &Value, bucket: &str) -> Result<Option<Replication>, Remark> {
    let form = Form {
        implied: &["Role"],
        ..Form::new("ReplicationConfiguration", "Rules")
    };
    let short = document.as_str();
    let Some(short) = short.filter(|it| !it.is_empty() && !it.contains('<')) else {
        return form.read(document, xml::replication::read_replication);
    };
    let ReplicationDestination { remote, bucket } =
        ReplicationDestination::parse(short).unwrap_or(ReplicationDestination {
            remote: short.to_owned(),
            bucket: bucket.to_owned(),
        });
    // The rule that `ringfort replication create` makes.
    let on = json!({"Status": "Enabled"});
    let whole = json!({
        "Role": format!("arn:aws:iam:::role/{remote}"),
        "Rules": [{
            "ID": format!("{remote}-1"), "Priority": "1", "Status": "Enabled", "Filter": {},
            "Destination": {"Bucket": format!("{ARN_PREFIX}{remote}::{bucket}")},
            "DeleteMarkerReplication": on, "ExistingObjectReplication": on,
            "SourceSelectionCriteria": {"ReplicaModifications": on},
        }],
    });
    form.read(&whole, xml::replication::read_replication)
}
