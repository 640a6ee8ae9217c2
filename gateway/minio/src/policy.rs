//! Translates MinIO's policies, so that they allow no request that MinIO denied. Pure.
//!
//! For each of Ringfort's permissions, it works out whether MinIO applied a statement to the same requests, on which resources
//! and under which conditions. Permissions with the same answer form a new statement. In doubt, an `Allow` covers less, and a
//! `Deny` more.

mod actions;
mod admin_actions;
pub(crate) mod built_in;
mod claims;
mod conditions;
mod directory;
pub(crate) mod document;
mod resources;
mod sign_in;
mod validation;

use crate::Omission;
pub(crate) use actions::{Listings, is_derived};
use actions::{Permission, Scope, permissions};
use document::{Conditions, Effect, Statement};
pub(crate) use resources::ARN;
use resources::{Resources, is_literal};
use ringfort_policy::{FORCE_DELETE_BUCKET, POLICY_BYTES_MAX, Policy};
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Whose policy it is.
#[derive(Clone, Copy)]
pub(crate) enum Holder {
    Identity,
    /// With what its user's policies say about listings.
    ServiceAccount(Listings),
    /// MinIO applies a bucket's policy to anonymous requests only.
    Bucket,
}

/// How a policy is read. `mc`, imports and takeovers all begin with the default.
#[derive(Clone, Copy, Default)]
pub(crate) struct Reading {
    /// Whether deleting a version needs an action of its own, as in the fork Silo since 2026-09.
    pub(crate) is_silo: bool,
    /// Whether the account has more than MinIO had. Then `admin:` actions deny their counterparts, but do not grant them.
    pub(crate) shares_account: bool,
}

/// Translates the policy of a session without a role.
pub fn session_policy(text: &str) -> String {
    // Text that is no JSON has no statements, and so allows nothing.
    let policy = serde_json::from_str(text).unwrap_or_default();
    let holder = Holder::ServiceAccount(Listings::UNKNOWN);
    Translation::new(&policy, holder, Reading::default(), "", &mut Vec::new()).document()
}

/// A translated policy.
#[derive(Default)]
pub(crate) struct Translation {
    pub(crate) statements: Vec<Value>,
    pub(crate) listings: Listings,
    reading: Reading,
    allows_uploads: bool,
    /// Whether it allows the deletion of versions where Silo would not.
    exceeds_silo: bool,
}

impl Translation {
    /// Translates a policy. `item` names it in omissions.
    pub(crate) fn new(
        policy: &Value,
        holder: Holder,
        reading: Reading,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) -> Self {
        Self::try_new(policy, holder, reading, item, omissions).unwrap_or_else(|why| {
            let denies = document::items(&policy["Statement"])
                .iter()
                .any(|it| it["Effect"] != "Allow");
            let denies = denies && !matches!(holder, Holder::Bucket);
            let result = if denies {
                "denies everything"
            } else {
                "allows nothing"
            };
            omissions.push(Omission::skipped(
                item,
                format!("it cannot be translated ({why}), so it {result}"),
            ));
            Self {
                statements: Vec::from_iter(denies.then(|| document::deny_all("NotTranslated"))),
                ..Self::default()
            }
        })
    }

    /// Translates a policy that an administrator of the account sets now. The error says why it is refused. The answer has
    /// no place for warnings, so the log names what allows less than in MinIO.
    pub(crate) fn of_request(
        policy: &Value,
        holder: Holder,
        reading: Reading,
        item: &str,
    ) -> Result<Self, String> {
        validation::check(policy)?;
        let mut omissions = Vec::new();
        let translation = Self::try_new(policy, holder, reading, item, &mut omissions)?;
        for omission in omissions {
            let omission = omission.to_string();
            tracing::warn!(omission, "a policy means something else than in MinIO");
        }
        Ok(translation)
    }

    /// Translates a stored policy again.
    pub(crate) fn of_stored(policy: &Value) -> Self {
        Self::new(
            policy,
            Holder::Identity,
            Reading::default(),
            "",
            &mut Vec::new(),
        )
    }

    fn try_new(
        policy: &Value,
        holder: Holder,
        reading: Reading,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) -> Result<Self, String> {
        if policy.to_string().len() > 2 * POLICY_BYTES_MAX {
            return Err(format!(
                "a policy can have at most {POLICY_BYTES_MAX} bytes"
            ));
        }
        let mut translation = Self {
            reading,
            ..Self::default()
        };
        for (index, written) in document::items(&policy["Statement"]).iter().enumerate() {
            let item = format!("{item}, statement {}", index + 1);
            match claims::is_used(written) {
                true => translation.add_with_claims(written, holder, &item, omissions)?,
                false => translation.add_written(written, holder, &item, omissions)?,
            }
        }
        if matches!(holder, Holder::Bucket) {
            for statement in &mut translation.statements {
                statement["Principal"] = json!("*");
                statement["Condition"]["StringEquals"]["aws:PrincipalType"] = json!("Anonymous");
            }
        } else {
            if translation.allows_uploads {
                translation.statements.push(upload_tags());
            }
            Policy::parse_of_identity(&translation.document())
                .map_err(|error| error.to_string())?;
        }
        Ok(translation)
    }

    /// The report's note on a stored policy that Silo reads more narrowly. No volume and no export tells which server wrote it.
    pub(crate) fn silo_note(&self, item: &str) -> Option<Omission> {
        let reason = "s3:DeleteObject also allows the deletion of versions, as in MinIO. The fork Silo has not allowed that since \
            2026-09. For its reading, deny s3:DeleteObjectVersion, or take the volume over with RINGFORT_TAKEOVER_SILO=true";
        self.exceeds_silo.then(|| Omission::note(item, reason))
    }

    /// The policy of an identity or a key.
    pub(crate) fn document(&self) -> String {
        if self.statements.is_empty() {
            // A policy needs a statement.
            return document::write(&[
                json!({"Sid": "Nothing", "Effect": "Allow", "NotAction": "*", "Resource": "*"}),
            ]);
        }
        document::write(&self.statements)
    }

    /// Adds a statement once for those who have a token's claims, and once for everybody else.
    fn add_with_claims(
        &mut self,
        written: &Value,
        holder: Holder,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) -> Result<(), String> {
        let of_others = claims::for_others(written)?;
        // Anonymous requests have no token.
        if matches!(holder, Holder::Bucket) {
            return self.add_written(&of_others, holder, item, omissions);
        }
        omissions.push(Omission::note(item, claims::NOTE));
        let exact = claims::only_for(written.clone(), true)?;
        self.add_written(&exact, holder, item, omissions)?;
        let cautious = claims::only_for(of_others, false)?;
        self.add_written(&cautious, holder, item, &mut Vec::new())
    }

    fn add_written(
        &mut self,
        written: &Value,
        holder: Holder,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) -> Result<(), String> {
        match directory::is_used(written) {
            // Anonymous requests come from no person.
            true if matches!(holder, Holder::Bucket) => {
                let statement = read_statement(&directory::for_others(written)?)?;
                self.add(&statement, holder, item, omissions);
            }
            true => self.add_twice(written, holder, item, omissions)?,
            false => self.add(&read_statement(written)?, holder, item, omissions),
        }
        Ok(())
    }

    /// Adds a statement once for people from the directory, and once for everybody else.
    fn add_twice(
        &mut self,
        written: &Value,
        holder: Holder,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) -> Result<(), String> {
        let (known, mut of_others) = (omissions.len(), Vec::new());
        for (written, lacks_dn, omissions) in [
            (directory::for_people(written)?, "false", &mut *omissions),
            (directory::for_others(written)?, "true", &mut of_others),
        ] {
            let first = self.statements.len();
            self.add(&read_statement(&written)?, holder, item, omissions);
            for statement in &mut self.statements[first..] {
                statement["Condition"]["Null"][directory::DN_KEY] = json!([lacks_dn]);
            }
        }
        if of_others.len() > omissions.len() - known {
            let reason = "it needs a DN or the directory's groups, so it allows less or denies more for users who have none";
            omissions.push(Omission::note(item, reason));
        }
        Ok(())
    }

    fn add(
        &mut self,
        statement: &Statement,
        holder: Holder,
        item: &str,
        omissions: &mut Vec<Omission>,
    ) {
        let (is_allow, is_of_bucket) = (
            statement.effect == Effect::Allow,
            matches!(holder, Holder::Bucket),
        );
        if is_of_bucket && !document::is_everyone(&statement.principal) {
            omissions.push(Omission::note(
                item,
                "left out, because MinIO ignores statements for named principals",
            ));
            return;
        }
        let parent = match holder {
            Holder::ServiceAccount(parent) => parent,
            Holder::Identity | Holder::Bucket => Listings::default(),
        };
        let mut inexact = BTreeSet::new();
        let resources = resources_of(statement, is_of_bucket, &mut inexact);
        let mut groups = BTreeMap::<Conditions, Vec<Permission>>::new();
        for permission in permissions().filter(|it| statement.covers(*it, parent, self.reading)) {
            // MinIO lets no anonymous request change a retention.
            if is_allow && is_of_bucket && permission.name == "PutObjectRetention" {
                continue;
            }
            // Few policies are meant for replicas: `replica_permissions` reports for those that are.
            let unreported = &mut BTreeSet::new();
            let inexact = if permission.is_for_replicas() {
                unreported
            } else {
                &mut inexact
            };
            let translated = conditions::translate(statement, permission, inexact).into_iter();
            for conditions in
                translated.flat_map(|it| conditions::with_copies(statement, permission, it))
            {
                groups.entry(conditions).or_default().push(permission);
            }
        }
        for (conditions, group) in &groups {
            self.write(statement, group, &resources, conditions);
        }
        let administers = !is_of_bucket && !self.reading.shares_account;
        let denies_beyond_s3 = !is_of_bucket && !is_allow && resources.cover_store();
        if administers && is_allow || denies_beyond_s3 {
            self.statements.extend(admin_actions::translate(statement));
        }
        if denies_beyond_s3 {
            self.statements.extend(sign_in::translate(statement));
        }
        if is_allow {
            self.record_grants(statement);
            for (named, reason) in statement.replica_permissions() {
                if !groups.values().flatten().any(|it| it.name == named.name) {
                    omissions.push(Omission::skipped(item, reason));
                }
            }
            let mut foreign = statement.foreign_actions();
            foreign.retain(|it| !administers || !admin_actions::grants(statement, it));
            // `consoleAdmin` names these. They manage the server, which is left to operators here.
            let of_server =
                Vec::from_iter(foreign.extract_if(.., |it| ["kms:*", "s3tables:*"].contains(it)));
            if !of_server.is_empty() {
                let reason = format!(
                    "left out {}: only an operator manages the server",
                    of_server.join(", ")
                );
                omissions.push(Omission::note(item, reason));
            }
            if !foreign.is_empty() {
                omissions.push(Omission::skipped(
                    item,
                    format!("left out {}, which only MinIO has", foreign.join(", ")),
                ));
            }
        }
        let mut conditions = groups.keys().flat_map(BTreeMap::values);
        if conditions.any(|keys| keys.contains_key("aws:SourceIp")) {
            let reason = "MinIO took aws:SourceIp from any X-Forwarded-For. Behind a proxy, set --trusted-proxy: \
                otherwise no address is allowed";
            omissions.push(Omission::note(item, reason));
        }
        let result = if is_allow {
            "allows less"
        } else {
            "denies more"
        };
        let reasons = inexact
            .iter()
            .map(|what| format!("{what} means something else here, so the statement {result}"));
        omissions.extend(reasons.map(|reason| Omission::skipped(item, reason)));
    }

    /// Writes the statements for permissions that have the same conditions.
    fn write(
        &mut self,
        source: &Statement,
        group: &[Permission],
        resources: &Resources,
        conditions: &Conditions,
    ) {
        let mut push = |scope: Option<Scope>, patterns: BTreeSet<String>| {
            let is_in_scope = |it: &Permission| scope.is_none_or(|scope| scope == it.scope);
            let mut actions: BTreeSet<_> = group
                .iter()
                .copied()
                .filter(is_in_scope)
                .map(|it| format!("s3:{}", it.name))
                .collect();
            let has_only_buckets = scope == Some(Scope::Bucket)
                && !resources.is_negated
                && patterns.iter().all(|it| is_literal(it));
            if (scope.is_none() || has_only_buckets)
                && actions.len() == permissions().filter(is_in_scope).count()
            {
                actions = BTreeSet::from(["s3:*".to_owned()]);
            }
            // A bucket's policy cannot name this action, and anonymous requests cannot force anything.
            actions.retain(|it| !resources.is_of_bucket_policy || it != FORCE_DELETE_BUCKET);
            if actions.is_empty() || patterns.is_empty() && !resources.is_negated {
                return;
            }
            let mut statement = json!({"Effect": source.effect, "Action": actions});
            if patterns.is_empty() {
                statement["Resource"] = json!("*");
            } else {
                statement[if resources.is_negated {
                    "NotResource"
                } else {
                    "Resource"
                }] = arns(&patterns);
            }
            if !conditions.is_empty() {
                statement["Condition"] = json!(conditions);
            }
            if !source.sid.is_empty() {
                statement["Sid"] = json!(source.sid);
            }
            self.statements.push(statement);
        };
        if let Some(patterns) = resources.whole_buckets() {
            return push(None, patterns);
        }
        for scope in [Scope::Bucket, Scope::Object, Scope::ObjectByBucket] {
            push(Some(scope), resources.translate(scope));
        }
    }

    fn record_grants(&mut self, statement: &Statement) {
        self.listings.add(statement.listings());
        self.allows_uploads |= statement.names("PutObject");
        self.exceeds_silo |= !self.reading.is_silo
            && statement.names("DeleteObject")
            && !statement.names("DeleteObjectVersion");
    }
}

fn read_statement(written: &Value) -> Result<Statement, String> {
    Statement::deserialize(written).map_err(|error| error.to_string())
}

/// In MinIO, an upload with tags needs only `s3:PutObject`. This statement allows nothing without that.
fn upload_tags() -> Value {
    let is_upload = json!({"Bool": {"s3:ObjectCreationOperation": "true"}});
    json!({"Effect": "Allow", "Action": "s3:PutObjectTagging", "Resource": "*", "Condition": is_upload})
}

fn resources_of(
    statement: &Statement,
    is_of_bucket_policy: bool,
    inexact: &mut BTreeSet<String>,
) -> Resources {
    let is_deny = statement.effect == Effect::Deny;
    let is_negated = !statement.not_resource.is_empty();
    // Exactly one of the two lists is valid.
    let is_unclear = is_negated != statement.resource.is_empty();
    if is_unclear || is_deny && statement.may_be_administrative() && !is_of_bucket_policy {
        let patterns = Vec::from_iter(is_deny.then(|| "*".to_owned()));
        return Resources {
            patterns,
            is_negated: false,
            restricts: is_deny,
            is_of_bucket_policy,
        };
    }
    let restricts = is_deny != is_negated;
    let written = statement.resource.iter().chain(&statement.not_resource);
    let patterns = written
        .filter_map(|arn| {
            arn.strip_prefix(ARN)
                .or(arn.starts_with('*').then_some(arn.as_str()))
        })
        .filter_map(|pattern| {
            conditions::variables(pattern).or_else(|| {
                inexact.insert(format!("the variable in {pattern}"));
                let (fixed, _) = pattern.split_once("${")?;
                restricts.then(|| format!("{fixed}*"))
            })
        })
        .collect();
    Resources {
        patterns,
        is_negated,
        restricts,
        is_of_bucket_policy,
    }
}

fn arns(patterns: &BTreeSet<String>) -> Value {
    patterns
        .iter()
        .map(|pattern| format!("{ARN}{pattern}"))
        .collect()
}
