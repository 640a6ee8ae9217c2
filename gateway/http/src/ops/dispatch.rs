//! Calls the function that carries out an operation on a bucket or an object.

use super::{
    RequestContext, abort_multipart_upload, access_control, bucket_configuration, bucket_lifecycle,
    bucket_lock, bucket_notification, bucket_ownership, bucket_policy, bucket_settings,
    bucket_tagging, bucket_versioning, complete_multipart_upload, copy_object,
    create_multipart_upload, delete_bucket, delete_object, delete_objects, force_delete,
    get_object, get_object_attributes, get_part, head_bucket, list_multipart_uploads,
    list_object_versions, list_objects, list_parts, object_lock, object_tagging, replication,
    resource_tags, restore_object, upload_part_copy,
};
use crate::exchange::Response;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::operation::Operation;
use ringfort_s3::settings::Setting;
use std::sync::Arc;

/// Calls the handler of a bucket or object operation whose request body, if any, has been read into `document`.
///
/// This is one exhaustive `match`, so that a new operation does not compile until it has a handler.
pub(super) fn dispatch<'a>(
    request: &'a RequestContext,
    bucket: &'a Arc<Bucket>,
    document: &'a Bytes,
) -> BoxFuture<'a, Result<Response, OperationError>> {
    let is_forced = request.is_forced_delete();
    match request.routed.operation {
        // MinIO's forced deletes.
        Operation::DeleteBucket if is_forced => force_delete::bucket(request, bucket).boxed(),
        Operation::DeleteObject if is_forced && request.routed.version.is_none() => {
            force_delete::folder(request, bucket).boxed()
        }

        // Buckets and their settings.
        Operation::HeadBucket => ready(Ok(head_bucket::head_bucket(request, bucket))).boxed(),
        Operation::DeleteBucket => delete_bucket::delete_bucket(request, bucket).boxed(),
        Operation::GetBucketLocation => {
            ready(Ok(bucket_configuration::get_bucket_location(request))).boxed()
        }
        Operation::GetBucketVersioning => {
            ready(Ok(bucket_versioning::get(request, bucket))).boxed()
        }
        Operation::PutBucketVersioning => bucket_versioning::put(request, bucket, document).boxed(),
        Operation::GetObjectLockConfiguration => ready(bucket_lock::get(bucket)).boxed(),
        Operation::PutObjectLockConfiguration => {
            bucket_lock::put(request, bucket, document).boxed()
        }
        Operation::GetBucketAcl => ready(Ok(access_control::get_bucket_acl(bucket))).boxed(),
        Operation::GetBucketOwnershipControls => ready(bucket_ownership::get(bucket)).boxed(),
        Operation::PutBucketOwnershipControls => {
            bucket_ownership::put(request, bucket, document).boxed()
        }
        Operation::DeleteBucketOwnershipControls => {
            bucket_ownership::delete(request, bucket).boxed()
        }
        Operation::GetConfiguration(configuration) => {
            bucket_configuration::get(request, bucket, configuration).boxed()
        }
        Operation::PutConfiguration(configuration) => {
            bucket_configuration::put(request, bucket, configuration, document).boxed()
        }
        Operation::DeleteConfiguration(configuration) => {
            bucket_configuration::delete(request, bucket, configuration).boxed()
        }
        Operation::PutBucketAcl => {
            access_control::put_bucket_acl(request, bucket, document).boxed()
        }
        Operation::GetBucketTagging => bucket_tagging::get(request, bucket).boxed(),
        Operation::PutBucketTagging => bucket_tagging::put(request, bucket, document).boxed(),
        Operation::DeleteBucketTagging => bucket_tagging::delete(request, bucket).boxed(),
        Operation::ListTagsForResource => resource_tags::list_tags(request, bucket).boxed(),
        Operation::TagResource | Operation::UntagResource => {
            resource_tags::change_tags(request, bucket).boxed()
        }
        Operation::GetBucketLifecycleConfiguration => ready(bucket_lifecycle::get(bucket)).boxed(),
        Operation::PutBucketLifecycleConfiguration => {
            bucket_lifecycle::put(request, bucket, document).boxed()
        }
        Operation::DeleteBucketLifecycle => bucket_lifecycle::delete(request, bucket).boxed(),
        Operation::GetBucketNotificationConfiguration => {
            ready(Ok(bucket_notification::get(bucket))).boxed()
        }
        Operation::PutBucketNotificationConfiguration => {
            bucket_notification::put(request, bucket, document).boxed()
        }
        Operation::GetSetting(setting) => bucket_settings::get(request, bucket, setting).boxed(),
        Operation::PutSetting(Setting::Replication) => {
            replication::put_bucket_replication(request, bucket, document).boxed()
        }
        Operation::PutSetting(Setting::BucketEncryption) => {
            bucket_settings::put_encryption(request, bucket, document).boxed()
        }
        Operation::PutSetting(setting) => {
            bucket_settings::put(request, bucket, setting, document).boxed()
        }
        Operation::DeleteSetting(setting) => {
            bucket_settings::delete(request, bucket, setting).boxed()
        }
        Operation::GetBucketPolicy => ready(bucket_policy::get(request, bucket)).boxed(),
        Operation::PutBucketPolicy => bucket_policy::put(request, bucket, document).boxed(),
        Operation::DeleteBucketPolicy => bucket_policy::delete(request, bucket).boxed(),
        Operation::GetBucketPolicyStatus => {
            ready(Ok(bucket_policy::get_bucket_policy_status(bucket))).boxed()
        }

        // Operations on many objects.
        Operation::ListObjects => list_objects::list_objects(request, bucket).boxed(),
        Operation::ListObjectsV2 => list_objects::list_objects_v2(request, bucket).boxed(),
        Operation::ListObjectVersions => {
            list_object_versions::list_object_versions(request, bucket).boxed()
        }
        Operation::DeleteObjects => {
            delete_objects::delete_objects(request, bucket, document).boxed()
        }
        Operation::ListMultipartUploads => {
            list_multipart_uploads::list_multipart_uploads(request, bucket).boxed()
        }

        // Operations on one object.
        Operation::CopyObject => copy_object::copy_object(request, bucket).boxed(),
        Operation::GetObject | Operation::HeadObject => {
            get_object::get_object(request, bucket).boxed()
        }
        Operation::DeleteObject => delete_object::delete_object(request, bucket).boxed(),
        Operation::GetObjectAttributes => {
            get_object_attributes::get_object_attributes(request, bucket).boxed()
        }
        Operation::GetObjectAcl => access_control::get_object_acl(request, bucket).boxed(),
        Operation::PutObjectAcl => {
            access_control::put_object_acl(request, bucket, document).boxed()
        }
        Operation::GetObjectTagging => object_tagging::get(request, bucket).boxed(),
        Operation::PutObjectTagging => object_tagging::put(request, bucket).boxed(),
        Operation::DeleteObjectTagging => object_tagging::delete(request, bucket).boxed(),
        Operation::GetObjectRetention => object_lock::get_object_retention(request, bucket).boxed(),
        Operation::PutObjectRetention => {
            object_lock::put_object_retention(request, bucket, document).boxed()
        }
        Operation::GetObjectLegalHold => {
            object_lock::get_object_legal_hold(request, bucket).boxed()
        }
        Operation::PutObjectLegalHold => {
            object_lock::put_object_legal_hold(request, bucket, document).boxed()
        }
        Operation::RestoreObject => {
            restore_object::restore_object(request, bucket, document).boxed()
        }

        // Multipart uploads.
        Operation::CreateMultipartUpload => {
            create_multipart_upload::create_multipart_upload(request, bucket).boxed()
        }
        Operation::UploadPartCopy => upload_part_copy::upload_part_copy(request, bucket).boxed(),
        Operation::CompleteMultipartUpload => {
            complete_multipart_upload::complete_multipart_upload(request, bucket, document).boxed()
        }
        Operation::AbortMultipartUpload => {
            abort_multipart_upload::abort_multipart_upload(request, bucket).boxed()
        }
        Operation::ListParts => list_parts::list_parts(request, bucket).boxed(),
        Operation::GetPart => get_part::get_part(request, bucket).boxed(),

        // These operations are handled before `dispatch` is called. They either need no existing bucket, or they stream a request
        // body or an endless response.
        Operation::ListBuckets
        | Operation::ListenBucketNotification
        | Operation::CreateBucket
        | Operation::PutObject
        | Operation::PostObject
        | Operation::Replica(_)
        | Operation::UploadPart => ready(Err(ErrorCode::InternalError.into())).boxed(),
        Operation::Unsupported { .. } => ready(Err(ErrorCode::NotImplemented.into())).boxed(),
    }
}
