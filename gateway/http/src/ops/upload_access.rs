//! Authorizes requests that name a multipart upload
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/mpuoverview.html#mpuAndPermissions>).
//!
//! For UploadPart and CompleteMultipartUpload, policies see the ACL, tags, lock, storage class and encryption that the upload was
//! created with. The initiator may list and abort its own upload. Neither those settings nor the initiator can change while an
//! upload is open, so the operation need not check again.

use super::RequestContext;
use super::authorize::RequestedAccess;
use ringfort_access::authorization::identity::principal_of;
use ringfort_access::authorization::{
    AccessList, Decision, NEW_OBJECT_KEYS, add_encryption, add_parameters,
};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_objects::has_customer_key;
use ringfort_objects::multipart::{find_ended, find_open};
use ringfort_policy::Context;
use ringfort_s3::access_list::{CannedAcl, RequestedAcl};
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::headers::REDIRECT;
use ringfort_s3::operation::Operation;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::storage_class;
use ringfort_s3::storage_class::STANDARD;
use ringfort_types::access_list::Grant;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels;
use ringfort_types::locks::lock;
use ringfort_types::manifest::{Extensions, OpenUpload};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

/// The extension that records who started an upload, and how.
const INITIATION: Extension<UploadInitiation> = Extension::new(ExtensionTag::optional(40));
/// The extension that records the encryption that CreateMultipartUpload explicitly asked for. It is absent if a default applied.
const NAMED_ENCRYPTION: Extension<ManagedEncryption> = Extension::new(ExtensionTag::optional(41));

#[cfg(test)]
ringfort_pins::pin!("upload-initiation", extensions: [INITIATION, NAMED_ENCRYPTION]);

/// The details of a CreateMultipartUpload request that later authorization needs, and that the upload's other metadata does not
/// contain.
#[derive(Default, Serialize, Deserialize)]
struct UploadInitiation {
    initiator: [u8; 12],
    canned_acl: Option<String>,
    grants: Vec<Grant>,
    names_standard_class: bool,
}

impl UploadInitiation {
    /// Reads who started `upload`, and how. Returns `None` if the upload does not record
    /// that.
    fn of(upload: &OpenUpload) -> Option<Self> {
        upload.extensions.get(INITIATION).ok()?
    }
}

/// Returns a hash that identifies a user, a role session or a standalone access key within its account. All access keys of one
/// user give the same hash. A user who is later created under the same name gets a different one.
fn identity_digest(key: &AccessKey) -> [u8; 12] {
    let id = principal_of(key).map_or(&key.id, |principal| &principal.id);
    let mut digest = [0; 12];
    blake3::Hasher::new()
        .update(id.as_bytes())
        .finalize_xof()
        .fill(&mut digest);
    digest
}

/// Records who starts the upload, and with which parameters.
pub(super) fn initiation_record(key: &AccessKey, parameters: &Parameters) -> Extensions {
    let (canned_acl, grants) = match &parameters.acl {
        Some(RequestedAcl::Canned(canned)) => (Some(canned.name().to_owned()), Vec::new()),
        Some(RequestedAcl::Grants(grants)) => (None, grants.clone()),
        None => (None, Vec::new()),
    };
    let initiation = UploadInitiation {
        initiator: identity_digest(key),
        canned_acl,
        grants,
        names_standard_class: parameters.storage_class == Some(STANDARD),
    };
    let mut record = Extensions::new();
    record.set(INITIATION, Some(&initiation));
    record.set(NAMED_ENCRYPTION, parameters.encryption.managed.as_ref());
    record
}

/// The parameters that the upload was started with.
fn parameters_of(upload: &OpenUpload) -> Parameters {
    let initiation = UploadInitiation::of(upload).unwrap_or_default();
    let canned = initiation
        .canned_acl
        .and_then(|name| CannedAcl::parse(&name).ok());
    let class = labels::storage_class(&upload.extensions)
        .and_then(|name| storage_class::parse(name).ok()?);
    let redirect = upload.headers.iter().find(|(name, _)| name == REDIRECT);
    Parameters {
        acl: Some(canned.map_or(
            RequestedAcl::Grants(initiation.grants),
            RequestedAcl::Canned,
        )),
        storage_class: class.or(initiation.names_standard_class.then_some(STANDARD)),
        tags: labels::tags(&upload.extensions),
        lock: lock(&upload.extensions),
        redirect: redirect.map(|(_, location)| location.clone()),
        ..Parameters::default()
    }
}

/// The result of looking up the upload that a request names.
enum UploadLookup {
    Open(Box<OpenUpload>),
    Ended,
    Unknown,
}

impl UploadLookup {
    fn add_to(&self, context: &mut Context) {
        match self {
            Self::Open(upload) => {
                add_parameters(context, &parameters_of(upload), upload.initiated_ms);
                let named = upload.extensions.get(NAMED_ENCRYPTION).ok().flatten();
                add_encryption(context, named.as_ref(), has_customer_key(upload));
            }
            // The upload is not open, so its tags and other settings are unknown, and a policy's conditions on them would fail. A
            // retry of a successful CompleteMultipartUpload would then get a 403. So waive those conditions. That is safe,
            // because the request can only get `NoSuchUpload` or the result of its earlier try.
            Self::Ended | Self::Unknown => context.waive(&NEW_OBJECT_KEYS),
        }
    }
}

impl RequestContext {
    /// Authorizes a request that writes, lists, completes or aborts an upload. Reads the upload only if the decision needs it.
    pub(super) async fn authorize_upload(
        &self,
        bucket: &Bucket,
        access: &RequestedAccess<'_>,
        mut context: Context,
    ) -> Result<(), OperationError> {
        let mut named = None;
        if NEW_OBJECT_KEYS.iter().any(|key| self.asks_for(bucket, key)) {
            named
                .insert(self.named_upload(bucket).await?)
                .add_to(&mut context);
        }
        let permitted = self.permit(bucket, access, &bucket.sharing.list, &context);
        let is_initiators_right = matches!(
            access.operation,
            Operation::AbortMultipartUpload | Operation::ListParts
        );
        if permitted.is_ok() || !is_initiators_right {
            return Ok(permitted?);
        }

        let key = self.signer()?;
        let withheld = principal_of(key).map_or(&[][..], |it| &it.withheld_from_initiator);
        if access.permissions.iter().any(|it| withheld.contains(it)) {
            return Ok(permitted?);
        }
        // Whoever started an upload may list and abort it, but only while they are still allowed to upload parts.
        let write = self.access_for(Operation::UploadPart, access.key, None);
        self.permit(bucket, &write, &bucket.sharing.list, &context)?;

        let named = match named {
            Some(named) => named,
            None => self.named_upload(bucket).await?,
        };
        let is_initiator = match named {
            UploadLookup::Open(upload) if upload.initiator == key.owner => {
                UploadInitiation::of(&upload).is_some_and(|it| it.initiator == identity_digest(key))
            }
            // The upload has ended, so its initiator is no longer known. Assume that this is the initiator retrying its own
            // abort.
            UploadLookup::Ended => true,
            UploadLookup::Open(_) | UploadLookup::Unknown => {
                return Err(ErrorCode::AccessDenied.into());
            }
        };

        // Decide as if an ACL granted the permission to the account that started the upload. Other users of that account also
        // need a permission of their own. The user who started the upload does not, as long as nothing forbids the action.
        let as_granted = AccessList {
            owner: &bucket.owner,
            granted: access.permissions.iter().map(|it| it.name()).collect(),
        };
        let is_allowed = access.permissions.iter().all(|permission| {
            match self.decide(bucket, access, *permission, &as_granted, &context) {
                Decision::NotAllowed | Decision::DeniedByKey => is_initiator,
                decision => decision.is_allowed(),
            }
        });
        if is_allowed {
            Ok(())
        } else {
            Err(ErrorCode::AccessDenied.into())
        }
    }

    #[boxed]
    async fn named_upload(&self, bucket: &Bucket) -> Result<UploadLookup, OperationError> {
        let Ok(id) = self.upload_id() else {
            return Ok(UploadLookup::Unknown);
        };
        let state = self.object(bucket)?.state().await?;
        Ok(match find_open(Some(&state), id) {
            Some(upload) => UploadLookup::Open(Box::new(upload.clone())),
            None if find_ended(Some(&state), id).is_some() => UploadLookup::Ended,
            None => UploadLookup::Unknown,
        })
    }
}
