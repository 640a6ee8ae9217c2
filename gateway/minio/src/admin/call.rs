//! One call in progress: its input, what its caller may do, and its line in the audit log.

use super::cipher::{self, HEADER_BYTES, KeyDerivations};
use super::routes::Audience;
use super::{AdminError, AdminRequest, AdminResult, MinioAdmin, Reply, Route};
use ringfort_access::authorization::RequestFacts;
use ringfort_access::authorization::identity::{IdentityDecision, ask, may_administer};
use ringfort_access::authorization::minio_users::{is_from_minio, serves_itself};
use ringfort_access::people::People;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::audit::{AuditEvent, excerpt};
use ringfort_catalog::{AccessKey, Catalog, Identity, IdentityError, IdentityKind, iam_arn};
use ringfort_policy::{Context, Request};
use ringfort_s3::query::Query;
use ringfort_s3::sigv4::SignatureInfo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The parameters that `policy entities` and `accesskey ls` repeat.
const LISTS: [&str; 5] = ["user", "users", "userDNs", "group", "policy"];

pub(super) struct Call {
    pub(super) catalog: Catalog,
    pub(super) people: Arc<People>,
    pub(super) request: AdminRequest,
    pub(super) uptime: Duration,
    route: &'static Route,
    query: Query,
    /// What the conditions of the caller's policies see.
    pub(super) context: Context,
    derivations: KeyDerivations,
    place: Option<OwnedSemaphorePermit>,
    /// What the call changes, and its new value.
    change: (String, String),
    /// What the caller must hear after a revocation at a follower.
    pub(super) warning: Option<String>,
}

impl Call {
    pub(super) fn new(
        admin: &MinioAdmin,
        route: &'static Route,
        request: AdminRequest,
    ) -> AdminResult<Self> {
        let catalog = admin.catalog.clone();
        let facts = RequestFacts {
            requester: Some(&request.key),
            signing: SignatureInfo::default(),
            is_presigned: false,
            is_form: false,
            headers: &request.headers,
            origin: request.origin,
            now_ms: catalog.coordinator().environment().now_ms(),
            region: catalog.region(),
        };
        let context = facts.context_in(&request.key.owner);
        let lists: &[&str] = if route.is_change() { &[] } else { &LISTS };
        let query = Query::parse_with_lists(&request.query, lists)?;
        // A refusal at the door names what the query does.
        let names = ["accessKey", "group", "name", "userOrGroup", "bucket"];
        let named = names.iter().find_map(|name| query.get(name));
        Ok(Self {
            change: (excerpt(named.unwrap_or_default()), String::new()),
            uptime: admin.started.elapsed(),
            derivations: admin.derivations.clone(),
            people: Arc::clone(&admin.people),
            place: None,
            warning: None,
            catalog,
            request,
            route,
            query,
            context,
        })
    }

    /// Refuses a caller who has no business with this call, before any costly work.
    pub(super) fn admit(&self) -> AdminResult<()> {
        let (key, actions) = (self.key(), self.route.actions);
        if self.route.audience == Audience::MinioUsers && is_from_minio(key) {
            return Ok(());
        }
        let everything = self.arn("*");
        let is_allowed = actions.iter().any(|action| {
            self.may(action, &everything, &self.context)
                || self.route.audience != Audience::Entitled
                    && self.serves_itself(action, &everything)
        });
        if !is_allowed {
            return Err(self.refusal(actions.first().copied().unwrap_or_default(), &everything));
        }
        // As in IAM: such credentials could otherwise create a key without their limits.
        if key.is_of_session_token() || self.route.is_change() && key.is_limited() {
            return Err(AdminError::denied(
                "This call needs an access key that does not expire and has no policy of its own, or a role that was assumed with one",
            ));
        }
        Ok(())
    }

    /// Refuses a change to identities that only the leader of a pair may make.
    pub(super) async fn admit_change(&mut self, revokes: bool) -> AdminResult<()> {
        self.warning = self.people.admit_change(&self.request.key, revokes).await?;
        Ok(())
    }

    /// Whether it is a call of `mc idp ldap`.
    pub(super) fn is_for_directory(&self) -> bool {
        self.route.path.starts_with("idp/ldap/")
    }

    pub(super) fn key(&self) -> &AccessKey {
        &self.request.key
    }

    pub(super) fn account(&self) -> &str {
        &self.request.key.owner
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }

    /// The ARN of something in the caller's account.
    pub(super) fn arn(&self, resource: &str) -> String {
        iam_arn(self.account(), resource)
    }

    /// Whether the caller may perform an action of IAM or, as an operator, one over the cluster.
    pub(super) fn may(&self, action: &str, resource: &str, context: &Context) -> bool {
        let is_over_cluster = action.starts_with("admin:");
        let resource = if is_over_cluster { "*" } else { resource };
        let request = Request::new(action, resource, context);
        if is_over_cluster {
            return self.account() == OPERATORS_ACCOUNT
                && matches!(ask(self.key(), &request), IdentityDecision::Allowed(_));
        }
        may_administer(self.key(), &request)
    }

    /// Whether a `Deny` of the caller covers an action of IAM.
    pub(super) fn is_denied(&self, action: &str, resource: &str, context: &Context) -> bool {
        let request = Request::new(action, resource, context);
        matches!(ask(self.key(), &request), IdentityDecision::Denied(_))
    }

    /// Requires all of these actions on a resource.
    pub(super) fn require(
        &self,
        actions: &[&str],
        resource: &str,
        context: &Context,
    ) -> AdminResult<()> {
        match actions.iter().find(|it| !self.may(it, resource, context)) {
            Some(action) => Err(self.refusal(action, resource)),
            None => Ok(()),
        }
    }

    /// Requires all of these actions on a user or a group.
    pub(super) fn require_on(
        &self,
        actions: &[&str],
        identity: &Identity,
        kind: IdentityKind,
    ) -> AdminResult<()> {
        let (arn, context) = (identity.arn(kind), self.context_of(&identity.tags));
        let is_own = self.route.audience == Audience::Subject && self.is_caller(identity);
        for action in actions {
            if !(is_own && self.serves_itself(action, &arn)) {
                self.require(&[action], &arn, &context)?;
            }
        }
        Ok(())
    }

    /// The values for a request about something with these tags.
    pub(super) fn context_of(&self, tags: &[(String, String)]) -> Context {
        let mut context = self.context.clone();
        for (name, value) in tags {
            context.add(&format!("aws:ResourceTag/{name}"), value);
            context.add(&format!("iam:ResourceTag/{name}"), value);
        }
        context
    }

    pub(super) fn is_caller(&self, user: &Identity) -> bool {
        let own = self.key().terms.user.as_ref();
        own.is_some_and(|link| link.id == user.id)
    }

    /// Whether the caller manages its own keys, and nothing denies or limits this action.
    pub(super) fn serves_itself(&self, action: &str, resource: &str) -> bool {
        let key = self.key();
        let Some(user) = &key.principal else {
            return false;
        };
        let context = self.context_of(&user.tags);
        serves_itself(key, &Request::new(action, resource, &context))
    }

    fn refusal(&self, action: &str, resource: &str) -> AdminError {
        let caller = self.key().arn();
        AdminError::denied(format!(
            "Access Denied: {caller} is not allowed {action} on {resource}"
        ))
    }

    /// The user or group of exactly this name. MinIO tells cases apart, so `Ann` must never reach `ann`.
    pub(super) async fn find(
        &self,
        kind: IdentityKind,
        name: &str,
    ) -> AdminResult<Option<Identity>> {
        if !is_name(name) {
            return Ok(None);
        }
        match self.catalog.identity(self.account(), kind, name).await {
            Ok(found) => Ok(Some(found).filter(|it| it.name == name)),
            Err(IdentityError::NoSuchEntity(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// A user or a group, if the caller may perform these actions on it. Only then does the caller learn that it is missing.
    pub(super) async fn subject(
        &self,
        kind: IdentityKind,
        name: &str,
        actions: &[&str],
    ) -> AdminResult<Identity> {
        let Some(identity) = self.find(kind, name).await? else {
            let arn = self.arn(&format!("{}/{}", kind.name(), excerpt(name)));
            self.require(actions, &arn, &self.context)?;
            return Err(AdminError::no_such(kind));
        };
        self.require_on(actions, &identity, kind)?;
        Ok(identity)
    }

    /// A parameter of the query; empty if it is missing.
    pub(super) fn parameter(&self, name: &str) -> String {
        self.query.get(name).unwrap_or_default().to_owned()
    }

    /// The values of a repeated parameter.
    pub(super) fn parameters(&self, name: &str) -> Vec<String> {
        let named = self.query.iter().filter(|(it, _)| *it == name);
        let values = named.filter(|(_, value)| !value.is_empty());
        values.map(|(_, value)| value.to_owned()).collect()
    }

    pub(super) async fn encrypted_body<T: DeserializeOwned>(&mut self) -> AdminResult<T> {
        self.take_place()?;
        let (secret, body) = (self.key().secret.clone(), self.request.body.clone());
        let work = move || cipher::decrypt(&secret, &body);
        let plain = self.derivations.run(work).await?;
        read_json(&plain.ok_or_else(|| bad_body("cannot be decrypted with your secret key"))?)
    }

    pub(super) async fn encrypted_reply(&mut self, document: &Value) -> AdminResult {
        self.take_place()?;
        let mut random = [0; HEADER_BYTES];
        self.catalog.coordinator().environment().fill(&mut random);
        let (secret, plain) = (self.key().secret.clone(), document.to_string());
        let work = move || cipher::encrypt(&secret, random, plain.as_bytes());
        let failed = || AdminError::new(500, "InternalError", "The answer cannot be encrypted");
        let body = self.derivations.run(work).await?.ok_or_else(failed)?;
        Ok(Reply { status: 200, body })
    }

    fn take_place(&mut self) -> AdminResult<()> {
        if self.place.is_none() {
            self.place = Some(self.derivations.enter()?);
        }
        Ok(())
    }

    /// Says what the call changes, for the audit log. `value` must hold no secret.
    pub(super) fn changes(&mut self, what: &str, value: &str) {
        self.change = (excerpt(what), value.to_owned());
    }

    pub(super) fn audit(&self, error: Option<&AdminError>) {
        let (what, value) = &self.change;
        self.catalog.audit_log().record(&AuditEvent {
            by: &self.key().id,
            user: self.key().audit_user(),
            client: self.request.origin.address,
            request_id: &self.request.request_id,
            account: self.account(),
            action: self.route.operation,
            what,
            value: if error.is_none() { value } else { "" },
            code: error.map_or("", |it| it.code),
        });
    }
}

/// Whether a user or a group can have this name.
fn is_name(name: &str) -> bool {
    let bytes_max = ringfort_catalog::name_bytes_max(IdentityKind::Group);
    (1..=bytes_max).contains(&name.len()) && name.chars().all(ringfort_catalog::is_name_char)
}

/// Whether a status, in either of MinIO's spellings, means "enabled".
pub(super) fn read_status(status: &str) -> AdminResult<bool> {
    match status {
        "enabled" | "on" => Ok(true),
        "disabled" | "off" => Ok(false),
        _ => Err(AdminError::invalid("A status must be enabled or disabled")),
    }
}

pub(super) const fn status_name(is_enabled: bool) -> &'static str {
    if is_enabled { "enabled" } else { "disabled" }
}

/// The parser's own message may quote a secret.
pub(super) fn read_json<T: DeserializeOwned>(body: &[u8]) -> AdminResult<T> {
    serde_json::from_slice(body).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        bad_body(&format!("is malformed (line {line}, column {column})"))
    })
}

fn bad_body(why: &str) -> AdminError {
    AdminError::new(400, "XMinioAdminConfigBadJSON", format!("The body {why}"))
}
