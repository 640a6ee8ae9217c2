//! Reads and writes the XML for replication rules
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketReplication.html>).

use super::lifecycle::write_filter;
use super::lifecycle_rule::RuleBuilder;
use super::malformed::{
    check_count, is_enabled, malformed, missing, number, repeated, required, unexpected,
    wrong_value,
};
use super::read::{set_once, walk_body};
use super::write::Document;
use super::{RULES_BYTES_MAX, check_written};
use crate::encryption::{ManagedEncryption, SseAlgorithm};
use crate::error::S3Error;
use crate::lifecycle::FilterPlace;
use crate::names::BucketName;
use crate::operation::not_implemented;
use crate::replication::{ARN_PREFIX, Replication, ReplicationDestination, ReplicationRule};
use crate::storage_class;
use crate::switched_off::DisabledOptions;
use std::collections::{BTreeMap, BTreeSet};

const ROOT: &str = "ReplicationConfiguration";
const RULES_MAX: usize = 1_000;
const DESTINATIONS_MAX: usize = 16;
const ID_CHARS_MAX: usize = 255;
const ROLE_BYTES_MAX: usize = 2_048;

const MARKERS: &str = "DeleteMarkerReplication";
/// The element that enables replication of permanent deletions. It is MinIO's addition to S3.
const VERSION_DELETES: &str = "DeleteReplication";
const EXISTING: &str = "ExistingObjectReplication";
const CRITERIA: &str = "SourceSelectionCriteria";
const KMS_OBJECTS: &str = "SseKmsEncryptedObjects";
const MODIFICATIONS: &str = "ReplicaModifications";
const ENCRYPTION: &str = "EncryptionConfiguration";
const METRICS: &str = "Metrics";
const TIME: &str = "ReplicationTime";
const KMS_KEY: &str = "ReplicaKmsKeyID";
const MULTI_REGION_KEY: &str = "UseSourceMultiRegionKey";
const THRESHOLD: &str = "EventThreshold";

/// Parses the body of PutBucketReplication. Each rule's `since_ms` is 0 until [`Replication::date_rules`] sets it.
///
/// # Errors
/// S3's error for a malformed document or invalid rules; `NotImplemented` for options that Ringfort lacks.
pub fn read_replication(body: &[u8]) -> Result<Replication, S3Error> {
    let mut role = None;
    let mut drafts = Vec::new();
    let mut draft = Draft::default();
    walk_body(body, RULES_BYTES_MAX, ROOT, |path, text| match path {
        ["Role"] => set_once(&mut role, text),
        ["Rule"] => {
            drafts.push(std::mem::take(&mut draft));
            Ok(())
        }
        ["Rule", path @ ..] => draft.take(path, text),
        _ => Err(unexpected()),
    })?;

    let role = role.ok_or_else(|| missing("Role"))?;
    if role.len() > ROLE_BYTES_MAX {
        return Err(wrong_value(
            "Role",
            &role,
            format!("at most {ROLE_BYTES_MAX} bytes"),
        ));
    }
    check_count("Rule", drafts.len(), RULES_MAX)?;

    let rules = drafts.into_iter().zip(1..);
    let rules = rules.map(|(draft, number)| draft.finish(&role, number));
    let rules = rules.collect::<Result<_, _>>()?;
    let replication = Replication { role, rules };
    check_replication(&replication)?;
    check_written(&write_replication(&replication), RULES_BYTES_MAX)?;
    Ok(replication)
}

/// Checks that the rules agree with each other.
///
/// # Errors
/// S3's error for duplicate ids or priorities, overlapping prefixes, mixed API versions, or too many destinations.
pub fn check_replication(replication: &Replication) -> Result<(), S3Error> {
    let mut ids = BTreeSet::new();
    let mut priorities = BTreeSet::new();
    let mut prefixes = Vec::new();
    for rule in &replication.rules {
        if !ids.insert(&rule.id) {
            let message = "Rule Id must be unique";
            return Err(S3Error::invalid_argument(message, "ID", &rule.id));
        }
        match rule.priority {
            Some(priority) if !priorities.insert(priority) => {
                return Err(S3Error::invalid_request(format!(
                    "Found duplicate priority {priority}"
                )));
            }
            Some(_) => {}
            None => prefixes.push(rule.prefix()),
        }
    }

    if !priorities.is_empty() && !prefixes.is_empty() {
        return Err(wrong_schema("Prefix cannot be used"));
    }
    prefixes.sort_unstable();
    if let Some([one, other]) = prefixes.windows(2).find(|two| two[1].starts_with(two[0])) {
        return Err(S3Error::invalid_request(format!(
            "Found overlapping prefixes '{one}' and '{other}'"
        )));
    }

    if replication.destinations().len() > DESTINATIONS_MAX {
        return Err(S3Error::invalid_request(format!(
            "A bucket can be replicated to at most {DESTINATIONS_MAX} destinations."
        )));
    }
    Ok(())
}

/// Collects the elements of one replication rule while the document is parsed.
#[derive(Default)]
struct Draft {
    filter: RuleBuilder,
    /// The text of each element, keyed by its path inside the rule, such as `Destination/Bucket`.
    texts: BTreeMap<String, String>,
}

impl Draft {
    fn take(&mut self, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Filter", "Not", ..] | ["Filter", "And", "Not", ..] => {
                return Err(not_implemented("Filter/Not"));
            }
            ["Filter" | "Prefix", ..] => return self.filter.take(path, text),
            [
                "Destination",
                name @ ("Account" | "AccessControlTranslation"),
                ..,
            ] => {
                return Err(not_implemented(*name));
            }
            ["Destination", METRICS | TIME]
            | ["Destination", METRICS, "Status" | THRESHOLD]
            | ["Destination", METRICS, THRESHOLD, "Minutes"]
            | ["Destination", TIME, "Status" | "Time"]
            | ["Destination", TIME, "Time", "Minutes"]
            | ["Destination", ENCRYPTION, MULTI_REGION_KEY]
            | ["Destination", ENCRYPTION, MULTI_REGION_KEY, "Status"] => {}
            ["ID" | "Priority" | "Status" | "Destination" | CRITERIA]
            | [MARKERS | VERSION_DELETES | EXISTING]
            | [MARKERS | VERSION_DELETES | EXISTING, "Status"]
            | [CRITERIA, KMS_OBJECTS | MODIFICATIONS]
            | [CRITERIA, KMS_OBJECTS | MODIFICATIONS, "Status"]
            | ["Destination", "Bucket" | "StorageClass" | ENCRYPTION]
            | ["Destination", ENCRYPTION, KMS_KEY] => {}
            _ => return Err(unexpected()),
        }

        match self.texts.insert(path.join("/"), text) {
            None => Ok(()),
            Some(_) => Err(repeated()),
        }
    }

    fn text(&self, path: &[&str]) -> Option<&str> {
        self.texts.get(&path.join("/")).map(|text| text.trim())
    }

    /// Returns whether the `Status` of the element at `path` is `Enabled`, or `None` if the element is absent.
    fn switch(&self, path: &[&str]) -> Result<Option<bool>, S3Error> {
        let status = [path, &["Status"]].concat();
        if self.text(&status).or(self.text(path)).is_none() {
            return Ok(None);
        }
        is_enabled(&format!("Rule/{}", status.join("/")), self.text(&status)).map(Some)
    }

    /// Returns whether the rule sets an unsupported option to `Disabled`. Fails if the rule enables it.
    fn has_disabled(&self, path: &[&str]) -> Result<bool, S3Error> {
        match self.switch(path)? {
            Some(true) => Err(not_implemented(path.join("/"))),
            switch => Ok(switch.is_some()),
        }
    }

    fn disabled_options(&self) -> Result<DisabledOptions, S3Error> {
        let timed = |name: &str, period: &str| -> Result<Option<Option<u32>>, S3Error> {
            let minutes = self.text(&["Destination", name, period, "Minutes"]);
            let minutes = minutes.map(|text| number("Minutes", text)).transpose()?;
            Ok(self
                .has_disabled(&["Destination", name])?
                .then_some(minutes))
        };
        Ok(DisabledOptions {
            metrics: timed(METRICS, THRESHOLD)?,
            time: timed(TIME, "Time")?,
            multi_region_key: self.has_disabled(&["Destination", ENCRYPTION, MULTI_REGION_KEY])?,
        })
    }

    fn finish(mut self, role: &str, position: usize) -> Result<ReplicationRule, S3Error> {
        let filter = self.filter.filter()?;
        if filter.size_above.or(filter.size_below).is_some() {
            return Err(malformed(
                "the Filter of a replication rule cannot name a size",
            ));
        }

        let disabled = self.disabled_options()?;
        let id = self.text(&["ID"]).filter(|id| !id.is_empty());
        let priority = self
            .text(&["Priority"])
            .map(|text| number("Priority", text));
        let arn = required("Destination/Bucket", self.text(&["Destination", "Bucket"]))?;
        let owned = |path: &[&str]| self.text(path).map(str::to_owned);
        let rule = ReplicationRule {
            id: id.map_or_else(|| format!("unnamed-rule-{position}"), str::to_owned),
            priority: priority.transpose()?,
            is_enabled: is_enabled("Rule/Status", self.text(&["Status"]))?,
            filter,
            arn: arn.to_owned(),
            destination: parse_destination(arn, role)?,
            storage_class: owned(&["Destination", "StorageClass"]),
            kms_key: owned(&["Destination", ENCRYPTION, KMS_KEY]),
            delete_markers: self.switch(&[MARKERS])?,
            version_deletes: self.switch(&[VERSION_DELETES])?,
            existing_objects: self.switch(&[EXISTING])?,
            kms_objects: self.switch(&[CRITERIA, KMS_OBJECTS])?,
            replica_modifications: self.switch(&[CRITERIA, MODIFICATIONS])?,
            since_ms: 0,
            disabled,
        };
        check_rule(&rule)?;
        Ok(rule)
    }
}

fn parse_destination(arn: &str, role: &str) -> Result<ReplicationDestination, S3Error> {
    let named = arn.strip_prefix(ARN_PREFIX);
    let named = named.and_then(|rest| rest.split_once("::"));
    let of_role = role.trim().rsplit(['/', ':']).next();
    let (remote, bucket) = named
        .or(of_role.zip(arn.strip_prefix("arn:aws:s3:::")))
        .filter(|(_, bucket)| BucketName::parse(bucket).is_ok())
        .ok_or_else(|| S3Error::invalid_argument("Invalid ARN", "Bucket", arn))?;
    Ok(ReplicationDestination {
        remote: remote.to_owned(),
        bucket: bucket.to_owned(),
    })
}

fn check_rule(rule: &ReplicationRule) -> Result<(), S3Error> {
    if rule.id.chars().count() > ID_CHARS_MAX {
        let message = "ID length should not exceed allowed limit of 255";
        return Err(S3Error::invalid_argument(message, "ID", &rule.id));
    }

    let has_filter = rule.filter.place != FilterPlace::Rule;
    for (name, is_set) in [
        (MARKERS, rule.delete_markers.is_some()),
        ("Priority", rule.priority.is_some()),
    ] {
        match (has_filter, is_set) {
            (true, false) => return Err(wrong_schema(&format!("{name} must be specified"))),
            (false, true) => return Err(wrong_schema(&format!("{name} cannot be used"))),
            _ => {}
        }
    }

    let deletes = rule.replicates_markers() || rule.version_deletes == Some(true);
    if deletes && !rule.filter.tags.is_empty() {
        return Err(S3Error::invalid_request(
            "Delete marker replication is not supported if any Tag filter is specified. Please refer to S3 Developer Guide for more information.",
        ));
    }

    if rule.kms_objects == Some(true) && rule.kms_key.is_none() {
        return Err(S3Error::invalid_request(
            "ReplicaKmsKeyID must be specified if SseKmsEncryptedObjects tag is present.",
        ));
    }
    ManagedEncryption::new(SseAlgorithm::Kms, rule.kms_key.as_deref())?;
    match rule.storage_class.as_deref() {
        Some(class) if storage_class::parse(class).is_err() => Err(wrong_value(
            "Destination/StorageClass",
            class,
            "one of S3's storage classes",
        )),
        _ => Ok(()),
    }
}

fn wrong_schema(what: &str) -> S3Error {
    S3Error::invalid_request(format!(
        "{what} for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information."
    ))
}

/// Writes the response of GetBucketReplication, with the rules as the client set them.
pub fn write_replication(replication: &Replication) -> String {
    let mut document = Document::new(ROOT);
    document.text("Role", &replication.role);
    for rule in &replication.rules {
        document.open("Rule");
        document.text("ID", &rule.id);
        document.optional_value("Priority", rule.priority);
        write_filter(&mut document, &rule.filter);
        document.word("Status", status(rule.is_enabled));

        if rule.kms_objects.or(rule.replica_modifications).is_some() {
            document.open(CRITERIA);
            write_switch(&mut document, KMS_OBJECTS, rule.kms_objects);
            write_switch(&mut document, MODIFICATIONS, rule.replica_modifications);
            document.close(CRITERIA);
        }
        write_switch(&mut document, EXISTING, rule.existing_objects);

        document.open("Destination");
        document.text("Bucket", &rule.arn);
        document.optional("StorageClass", rule.storage_class.as_deref());
        let disabled = rule.disabled;
        if rule.kms_key.is_some() || disabled.multi_region_key {
            document.open(ENCRYPTION);
            document.optional(KMS_KEY, rule.kms_key.as_deref());
            write_switch(
                &mut document,
                MULTI_REGION_KEY,
                disabled.multi_region_key.then_some(false),
            );
            document.close(ENCRYPTION);
        }
        write_disabled(&mut document, TIME, "Time", disabled.time);
        write_disabled(&mut document, METRICS, THRESHOLD, disabled.metrics);
        document.close("Destination");

        write_switch(&mut document, MARKERS, rule.delete_markers);
        write_switch(&mut document, VERSION_DELETES, rule.version_deletes);
        document.close("Rule");
    }
    document.finish()
}

fn write_switch(document: &mut Document, name: &str, switch: Option<bool>) {
    if let Some(is_on) = switch {
        document.open(name);
        document.word("Status", status(is_on));
        document.close(name);
    }
}

fn write_disabled(document: &mut Document, name: &str, period: &str, option: Option<Option<u32>>) {
    let Some(minutes) = option else { return };
    document.open(name);
    document.word("Status", status(false));
    if let Some(minutes) = minutes {
        document.open(period);
        document.value("Minutes", minutes);
        document.close(period);
    }
    document.close(name);
}

const fn status(is_on: bool) -> &'static str {
    if is_on { "Enabled" } else { "Disabled" }
}

/// Lists the destinations of the enabled rules on one line, separated by commas.
pub fn summarize(replication: &Replication) -> String {
    let destinations = replication
        .destinations()
        .into_iter()
        .map(ToString::to_string);
    destinations.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    const V1: &str = "<Prefix>a</Prefix>";
    const V2: &str = "<Priority>1</Priority><Filter/><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>";
    const TAG: &str = "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>";

    fn document(rules: &[&str]) -> String {
        let rules = rules.iter().map(|rule| {
            format!("<Rule>{rule}<Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule>")
        });
        let rules: String = rules.collect();
        format!("<{ROOT}><Role>arn:aws:iam::1:role/far</Role>{rules}</{ROOT}>")
    }

    #[test]
    fn rules_read_back_and_the_highest_priority_decides() {
        let tagged = V2
            .replace("<Filter/>", TAG)
            .replace(">1<", ">2<")
            .replace("Enabled", "Disabled");
        let read = read_replication(document(&[V2, &tagged]).as_bytes()).unwrap();
        let written = write_replication(&read);
        assert_eq!(read_replication(written.as_bytes()).unwrap(), read);
        let destination = ReplicationDestination::parse("far/copy").unwrap();
        let priority = |tags| read.rule_for(&destination, "key", &tags).unwrap().priority;
        assert_eq!(priority(Vec::new()), Some(1));
        assert_eq!(priority(vec![("k".into(), "v".into())]), Some(2));
        assert_eq!(
            parse_destination("arn:ringfort:s3:far::copy", "").unwrap(),
            destination
        );
    }

    #[test]
    fn invalid_rules_get_the_errors_of_s3() {
        use ErrorCode::{InvalidArgument, InvalidRequest, MalformedXML, NotImplemented};
        let with_option = |option: &str| {
            document(&[V1]).replace("</Destination>", &format!("{option}</Destination>"))
        };

        for (document, code) in [
            (document(&[]), MalformedXML),
            (document(&[""]), MalformedXML),
            (document(&[V2, V2]), InvalidRequest),
            (document(&[V1, V2]), InvalidRequest),
            (document(&[V1, "<Prefix>ab</Prefix>"]), InvalidRequest),
            (
                document(&["<Priority>1</Priority><Filter/>"]),
                InvalidRequest,
            ),
            (document(&[&V2.replace("<Filter/>", TAG)]), InvalidRequest),
            (document(&[&V2.replace("Enabled", "On")]), MalformedXML),
            (
                document(&[V1]).replace("arn:aws:s3:::", ""),
                InvalidArgument,
            ),
            (with_option("<StorageClass>X</StorageClass>"), MalformedXML),
            (with_option("<ReplicationTime/>"), MalformedXML),
            (
                with_option("<Metrics><Status>Enabled</Status></Metrics>"),
                NotImplemented,
            ),
        ] {
            let error = read_replication(document.as_bytes()).unwrap_err();
            assert_eq!(error.code, code, "{document}");
        }

        let off = with_option("<Metrics><Status>Disabled</Status></Metrics>");
        assert!(read_replication(off.as_bytes()).is_ok());
    }
}
