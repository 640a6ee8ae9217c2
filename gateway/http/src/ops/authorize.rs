//! Finds a request's bucket and authorizes the request: collects the inputs for [`ringfort_access::authorization`].
//!
//! Rare branches are boxed, to keep their state out of the future of every request.

use super::RequestContext;
use ringfort_access::authorization::identity::IdentityDecision;
use ringfort_access::authorization::minio_versions::{IS_CURRENT, hides_versions};
use ringfort_access::authorization::{
    AccessList, AccessRequest, Decision, Permission, RequestFacts, add_condition, add_parameters,
    add_request_tags, decide, granted, identity, in_snapshot, judge, needed, request_to,
};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AccessKey, Bucket, CatalogError, Role, iam_arn};
use ringfort_policy::{Context, Verdict};
use ringfort_s3::access_list::allows::is_by_object;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::sigv4::PayloadMode;
use ringfort_s3::unsupported::check_expected_owner;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels::tags;
use ringfort_types::manifest::ObjectHead;
use std::sync::{Arc, LazyLock};

/// The account that S3 shows for anonymous requests.
const ANONYMOUS: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

const EXISTING_TAG: &str = "s3:existingobjecttag/";

static NO_PARAMETERS: LazyLock<Parameters> = LazyLock::new(Parameters::default);

/// An action and its resource: a bucket, or an object if a key is named.
#[derive(Clone)]
pub(super) struct RequestedAccess<'a> {
    pub(super) operation: Operation,
    parameters: &'a Parameters,
    /// The write's condition. Each entry of DeleteObjects has its own.
    condition: &'a WriteCondition,
    pub(super) permissions: Vec<Permission>,
    pub(super) key: Option<&'a ObjectKey>,
    pub(super) version: Option<&'a VersionId>,
    /// When checking permission to list: the key that the listing would reveal.
    pub(super) listed: Option<&'a str>,
}

impl<'a> RequestedAccess<'a> {
    /// Describes the access that an operation with these parameters needs.
    pub(super) fn new(
        operation: Operation,
        key: Option<&'a ObjectKey>,
        version: Option<&'a VersionId>,
        parameters: &'a Parameters,
    ) -> Self {
        Self {
            operation,
            parameters,
            condition: &parameters.condition,
            permissions: needed(operation, version.is_some(), parameters),
            key,
            version,
            listed: None,
        }
    }
}

fn add_existing_tags(context: &mut Context, head: &ObjectHead) {
    for (key, value) in tags(&head.extensions) {
        context.add(&format!("{EXISTING_TAG}{key}"), value);
    }
}

fn is_missing(failure: &OperationError) -> bool {
    matches!(failure, OperationError::Refused(error) if error.code == ErrorCode::NoSuchKey)
}

impl RequestContext {
    /// The account that the request acts for.
    pub(super) fn account(&self) -> &str {
        self.key.as_ref().map_or(ANONYMOUS, |key| &key.owner)
    }

    /// Returns the access key that signed the request, for operations that do not allow anonymous requests.
    ///
    /// # Errors
    /// `AccessDenied`.
    pub(super) fn signer(&self) -> Result<&AccessKey, S3Error> {
        Ok(self.key.as_deref().ok_or(ErrorCode::AccessDenied)?)
    }

    /// Describes the access that the request's own operation needs.
    pub(super) fn access(&self) -> RequestedAccess<'_> {
        let routed = &self.routed;
        RequestedAccess::new(
            routed.operation,
            routed.key.as_ref(),
            routed.version.as_ref(),
            &self.parameters,
        )
    }

    /// Describes the access for a secondary operation that the request implies. For example, a GET shows the legal hold only if
    /// GetObjectLegalHold is allowed. The request's own parameters do not apply to that operation.
    pub(super) fn access_for<'a>(
        &self,
        operation: Operation,
        key: Option<&'a ObjectKey>,
        version: Option<&'a VersionId>,
    ) -> RequestedAccess<'a> {
        RequestedAccess::new(operation, key, version, &NO_PARAMETERS)
    }

    /// Describes the access for one deletion, such as an entry of DeleteObjects.
    pub(super) fn deletion<'a>(
        &'a self,
        key: &'a ObjectKey,
        version: Option<&'a VersionId>,
        condition: &'a WriteCondition,
    ) -> RequestedAccess<'a> {
        RequestedAccess {
            condition,
            ..RequestedAccess::new(
                Operation::DeleteObject,
                Some(key),
                version,
                &self.parameters,
            )
        }
    }

    /// Describes a ListObjectsV2 request with `key` as its prefix. Authorizing the result tells whether the requester may learn
    /// that `key` exists.
    pub(super) fn listing<'a>(&self, key: Option<&'a ObjectKey>) -> RequestedAccess<'a> {
        RequestedAccess {
            listed: key.map(ObjectKey::as_str),
            ..self.access_for(Operation::ListObjectsV2, None, None)
        }
    }

    /// Whether the requester may list the bucket with this key as the prefix.
    pub(super) async fn may_list(&self, bucket: &Bucket, key: &ObjectKey) -> bool {
        let list = self.listing(Some(key));
        self.authorize(bucket, &list).await.is_ok()
    }

    /// Turns `NoSuchKey` into `AccessDenied` unless the requester may list the bucket. Under MinIO's policies, the right to read
    /// the key is enough. Other failures pass unchanged.
    pub(super) async fn hide_if_missing(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        failure: OperationError,
    ) -> OperationError {
        if !is_missing(&failure) || self.may_list(bucket, key).await {
            return failure;
        }
        let read = self.access_for(Operation::GetObject, Some(key), None);
        match self.follows_minio(bucket) && self.authorize(bucket, &read).await.is_ok() {
            true => failure,
            false => ErrorCode::AccessDenied.into(),
        }
    }

    /// Turns a denied GET or HEAD into `NoSuchKey` if the object is missing and the requester may list the bucket.
    async fn report_if_missing(&self, bucket: &Bucket, refused: OperationError) -> OperationError {
        let reads = matches!(
            self.routed.operation,
            Operation::GetObject | Operation::HeadObject
        );
        let Some(key) = self.routed.key.as_ref().filter(|_| reads) else {
            return refused;
        };
        if !self.may_list(bucket, key).await {
            return refused;
        }
        match self.find(bucket, false).await {
            Err(missing) if is_missing(&missing) => missing,
            _ => refused,
        }
    }

    /// Looks up the named bucket, and authorizes `access` to it. Two decisions may be left to the operation: a read that depends
    /// on the object's ACL or tags, and the entries of DeleteObjects.
    ///
    /// Set `is_fresh` to bypass the cache. That is needed if the operation contacts no storage node, because only nodes notice a
    /// stale bucket.
    pub(super) async fn authorize_bucket(
        &self,
        name: &BucketName,
        access: &RequestedAccess<'_>,
        is_fresh: bool,
    ) -> Result<Arc<Bucket>, OperationError> {
        let found = match name.alias() {
            Some(alias) => self.find_snapshot(name, alias, access, is_fresh).await?,
            None => self.find_bucket(name, is_fresh).await?,
        };
        let Some(bucket) = found else {
            return Err(Box::pin(self.no_such_bucket(name)).await.into());
        };
        if self.is_authorized_by_object(&bucket) {
            return Ok(bucket);
        }
        match self.authorize(&bucket, access).await {
            Ok(()) => Ok(bucket),
            // Try again without the cache, because the cached bucket may predate a policy that allows the request.
            Err(OperationError::Refused(_) | OperationError::BucketChanged) if !is_fresh => {
                Box::pin(self.authorize_bucket(name, access, true)).await
            }
            Err(refused) => Err(Box::pin(self.report_if_missing(&bucket, refused)).await),
        }
    }

    /// Looks up a bucket by its real name. Does not resolve the alias names under which snapshots are addressed.
    pub(super) async fn find_bucket(
        &self,
        name: &BucketName,
        is_fresh: bool,
    ) -> Result<Option<Arc<Bucket>>, CatalogError> {
        let catalog = self.gateway.catalog();
        match (&self.key, is_fresh) {
            (None, _) => catalog.bucket_for_anyone(name, is_fresh).await,
            (Some(_), true) => catalog.bucket_fresh(name).await,
            (Some(_), false) => catalog.bucket(name).await,
        }
    }

    /// Checks that the requester is allowed `access` in this bucket.
    ///
    /// # Errors
    /// `AccessDenied`, or a failure to read what the decision depends on.
    pub(super) async fn authorize(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
    ) -> Result<(), OperationError> {
        let deletes = |permission: &Permission| *permission == Permission::DeleteObject;
        let has_policies = bucket.policy.is_some() || self.has_policies();
        if access.key.is_none() && has_policies && access.permissions.iter().any(deletes) {
            // DeleteObjects: each entry is authorized separately.
            return Ok(());
        }
        let context = self.context(bucket, access, None).await?;
        if access.operation.continues_upload() {
            return self.authorize_upload(bucket, access, context).await;
        }
        match self.acl_for(bucket, access).await? {
            Some(list) => Ok(self.permit(bucket, access, &list, &context)?),
            None => Box::pin(self.permit_missing(bucket, access, &context)).await,
        }
    }

    /// Like `authorize`, for callers that already have the resource's owner and ACL (`list`) and the policy's condition values
    /// (`context`).
    pub(super) fn permit(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        list: &ringfort_types::access_list::AccessList,
        context: &Context,
    ) -> Result<(), S3Error> {
        let access_list = AccessList {
            owner: &list.owner,
            granted: granted(bucket, list, uses_object_acl(access), self.key.as_deref()),
        };
        let decide = |permission| self.decide(bucket, access, permission, &access_list, context);
        let is_allowed = |permission: &Permission| match bucket.as_of {
            None if decide(*permission).is_allowed() => true,
            None => self.is_implied(bucket, access, *permission, &access_list, context),
            // A request to a snapshot may return a version that has since been replaced, even though it names no version id. So
            // it needs the permission for versions, such as `s3:GetObjectVersion`. In addition, the plain permission, such as
            // `s3:GetObject`, must not be explicitly denied.
            Some(_) => {
                decide(in_snapshot(*permission)).is_allowed()
                    && !decide(*permission).is_explicit_denial()
            }
        };

        match !access.permissions.is_empty() && access.permissions.iter().all(is_allowed) {
            true => Ok(()),
            false => Err(ErrorCode::AccessDenied.into()),
        }
    }

    /// Decides whether the requester has `permission`, which is one of the permissions that `access` needs.
    pub(super) fn decide(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        permission: Permission,
        access_list: &AccessList<'_>,
        context: &Context,
    ) -> Decision {
        let requester = self.key.as_deref();
        let mut policy = Verdict::Silent;
        let mut own = IdentityDecision::ByRole;
        if bucket.policy.is_some() || self.has_policies() {
            let asked = request_to(permission, bucket, access.key.map(ObjectKey::as_str));
            (policy, own) = judge(bucket, requester, &asked.with(requester, context));
        }

        decide(&AccessRequest {
            requester,
            permission,
            bucket,
            policy,
            own,
            access_list,
        })
    }

    /// Whether identity (IAM) policies apply to the requester.
    fn has_policies(&self) -> bool {
        let key = self.key.as_deref();
        key.is_some_and(|key| key.role == Role::ByPolicy || identity::principal_of(key).is_some())
    }

    /// Evaluates the requester's own policies for an action that has no existing bucket, such as listing or creating buckets.
    pub(super) fn decide_in_account(
        &self,
        key: &AccessKey,
        action: &str,
        bucket: &str,
    ) -> IdentityDecision {
        if !self.has_policies() {
            return IdentityDecision::ByRole;
        }
        let resource = format!("arn:aws:s3:::{bucket}");
        let context = self.context_in(&key.owner, &self.parameters);
        let asked = ringfort_policy::Request::new(action, &resource, &context);
        identity::ask(key, &asked)
    }

    /// Checks that the requester has `iam:PassRole` for `role`. A role such as `remote/dr/photos` stands for credentials that the
    /// operator has configured.
    ///
    /// # Errors
    /// `AccessDenied`, which names the missing right.
    pub(super) fn require_pass_role(&self, bucket: &Bucket, role: &str) -> Result<(), S3Error> {
        let key = self.signer()?;
        let resource = iam_arn(&bucket.owner, &format!("role/{role}"));
        let context = self.context_in(&bucket.owner, &NO_PARAMETERS);
        let context = context.with("iam:PassedToService", "s3.amazonaws.com");
        let asked = ringfort_policy::Request::new("iam:PassRole", &resource, &context);
        if key.owner == bucket.owner && identity::may_administer(key, &asked) {
            return Ok(());
        }
        let why = format!(
            "User: {} is not authorized to perform: iam:PassRole on resource: {resource}. Ask an administrator of the account to set the rule, or to grant that right.",
            key.arn()
        );
        Err(S3Error::access_denied(why))
    }

    /// Collects the values of the condition keys that policies can test. The result is empty if no policy applies. Pass the
    /// object as `found` if it has already been read.
    pub(super) async fn context(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        found: Option<&ObjectHead>,
    ) -> Result<Context, OperationError> {
        if bucket.policy.is_none() && !self.has_policies() {
            return Ok(Context::default());
        }

        let mut context = self.context_in(&bucket.owner, access.parameters);
        add_condition(&mut context, access.condition);
        let makes_object = matches!(
            access.operation,
            Operation::PutObject
                | Operation::PostObject
                | Operation::CopyObject
                | Operation::CompleteMultipartUpload
        );
        context.add("s3:ObjectCreationOperation", makes_object.to_string());
        if let Some(version) = access.version {
            context.add("s3:versionid", version.as_str());
            if hides_versions(bucket, self.key.as_deref())
                && self.names_current(bucket, access).await?
            {
                context.add(IS_CURRENT, "true");
            }
        } else if let Some(key) = access.key.filter(|_| bucket.as_of.is_some()) {
            self.add_shown_version(bucket, key, &mut context).await?;
        }
        if access.parameters.copies_tags {
            add_request_tags(&mut context, &self.copied_tags.lock());
        }
        if let Some(name) = access.listed {
            context.add("s3:prefix", name);
        }

        if !self.policy_uses_tags(bucket) {
            return Ok(context);
        }
        if let Some(head) = found {
            add_existing_tags(&mut context, head);
        } else if let Some(key) = access.key {
            let object = self.gateway.objects().object(self, bucket, key);
            match object.find(access.version, false).await {
                Ok(found) => add_existing_tags(&mut context, &found.head),
                // There is no object, so there are no tags to check.
                Err(OperationError::Refused(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(context)
    }

    /// Whether a relevant policy depends on the tags of an existing object.
    pub(super) fn policy_uses_tags(&self, bucket: &Bucket) -> bool {
        self.asks_for(bucket, EXISTING_TAG)
    }

    /// Whether a relevant policy depends on a condition key with this lower-case prefix.
    pub(super) fn asks_for(&self, bucket: &Bucket, prefix: &str) -> bool {
        let own = self.key.as_deref().and_then(identity::principal_of);
        let by_own = own.is_some_and(|own| {
            let mut policies = own.policies.iter().chain(&own.limits);
            policies.any(|named| named.rules.asks_for(prefix))
        });
        let policy = bucket.policy.as_ref();
        by_own || policy.is_some_and(|policy| policy.rules.asks_for(prefix))
    }

    /// Collects the condition keys for a request with these parameters, to a resource that belongs to `account`.
    pub(super) fn context_in(&self, account: &str, parameters: &Parameters) -> Context {
        let mut context = self.facts().context_in(account);
        add_parameters(&mut context, parameters, self.now_ms());
        if let Some(version) = self.origin.tls_version {
            context.add("s3:TlsVersion", version);
        }
        if self.key.is_some()
            && let Some(hash) = self.verified.payload().content_sha256()
        {
            context.add("s3:x-amz-content-sha256", hash);
        }
        context
    }

    fn facts(&self) -> RequestFacts<'_> {
        RequestFacts {
            signing: self.verified.signing().with_credible_time(self.now_ms()),
            requester: self.key.as_deref(),
            is_presigned: self.verified.is_presigned(),
            is_form: matches!(self.verified.payload(), PayloadMode::File(_)),
            headers: self.headers(),
            origin: self.origin,
            now_ms: self.now_ms(),
            region: self.gateway.catalog().region(),
        }
    }

    /// Builds the `NoSuchBucket` error. If the Host starts with the name of an existing bucket, the client probably meant that
    /// bucket, and the error says so.
    async fn no_such_bucket(&self, name: &BucketName) -> S3Error {
        let refused = S3Error::new(ErrorCode::NoSuchBucket).with_extra("BucketName", name.as_str());
        let Some(host) = self.unknown_host() else {
            return refused;
        };
        let Ok(meant) = BucketName::parse(&host.label) else {
            return refused;
        };
        let Ok(Some(bucket)) = self.gateway.catalog().bucket(&meant).await else {
            return refused;
        };
        let look = self.access_for(Operation::HeadBucket, None, None);
        match self.authorize(&bucket, &look).await {
            Ok(()) => host.explain(refused),
            Err(_) => refused,
        }
    }

    /// Reloads the request's bucket after a node reported a change, and authorizes the request again. It must be the same bucket
    /// and not a recreated one, because anything stored so far belongs to the bucket's id.
    ///
    /// # Errors
    /// `BucketChanged` if the bucket was deleted and recreated, so that the request starts over. `NoSuchBucket` could be wrong:
    /// if our cache was stale, the new bucket may have existed during the whole request.
    pub(super) async fn reauthorize_bucket(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
    ) -> Result<Arc<Bucket>, OperationError> {
        let again = self
            .reload_bucket_for(self.addressed_name(bucket), access)
            .await?;
        match again.reference.id == bucket.reference.id {
            true => Ok(again),
            false => Err(OperationError::BucketChanged),
        }
    }

    /// Loads the bucket that has this name now, bypassing the cache, and authorizes the request for it.
    pub(super) async fn reload_bucket(
        &self,
        name: &BucketName,
    ) -> Result<Arc<Bucket>, OperationError> {
        self.reload_bucket_for(name, &self.access()).await
    }

    async fn reload_bucket_for(
        &self,
        name: &BucketName,
        access: &RequestedAccess<'_>,
    ) -> Result<Arc<Bucket>, OperationError> {
        let bucket = Box::pin(self.authorize_bucket(name, access, true)).await?;
        // Check the expected owner again, because another account may have recreated the bucket.
        check_expected_owner(self.headers(), &bucket.owner, None)?;
        Ok(bucket)
    }
}

/// Whether the object's ACL governs this access, rather than the bucket's.
pub(super) fn uses_object_acl(access: &RequestedAccess<'_>) -> bool {
    let mut names = access
        .permissions
        .iter()
        .map(|permission| permission.name());
    // If the access includes PutObject, the bucket's ACL applies, because the object being created has no ACL yet.
    names.clone().all(|name| name != "PutObject") && names.any(is_by_object)
}
