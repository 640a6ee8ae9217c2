//! What access control lists grant the requester.

use ringfort_catalog::{AccessKey, Bucket};
use ringfort_s3::access_list::allows::{AclRequester, granted_by_bucket, granted_by_object};
use ringfort_types::access_list::AccessList;

/// The permissions that a bucket's or an object's list grants the requester, by their names in policies.
pub fn granted(
    bucket: &Bucket,
    list: &AccessList,
    is_of_object: bool,
    requester: Option<&AccessKey>,
) -> Vec<&'static str> {
    let ignores_public = bucket.access_block().ignore_acls;
    let list = match ignores_public && list.is_public() {
        true => &list.without_public(),
        false => list,
    };
    let asker = match requester {
        Some(key) => AclRequester::Account(&key.owner),
        None => AclRequester::Anybody,
    };
    match bucket.sharing.has_lists() {
        true if is_of_object => granted_by_object(list, asker),
        true => granted_by_bucket(list, asker),
        false => Vec::new(),
    }
}
