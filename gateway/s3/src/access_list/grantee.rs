//! Parses the grantees of an ACL, which are accounts or predefined groups.

use crate::error::{ErrorCode, S3Error};
use ringfort_types::access_list::Grantee;

/// S3's groups (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#specifying-grantee-predefined-groups>).
static GROUPS: [(Grantee, &str); 3] = [
    (
        Grantee::AllUsers,
        "http://acs.amazonaws.com/groups/global/AllUsers",
    ),
    (
        Grantee::AuthenticatedUsers,
        "http://acs.amazonaws.com/groups/global/AuthenticatedUsers",
    ),
    (
        Grantee::LogDelivery,
        "http://acs.amazonaws.com/groups/s3/LogDelivery",
    ),
];

/// Returns the URI by which S3 identifies a predefined group, such as all users. Returns `None` if the grantee is an account.
pub fn group_uri(grantee: &Grantee) -> Option<&'static str> {
    let found = GROUPS.iter().find(|(group, _)| group == grantee);
    found.map(|(_, uri)| *uri)
}

/// Parses one grantee of an ACL, from a header or an XML document. `kind` says what `value` is: `id`, `uri` or `emailAddress`.
///
/// # Errors
/// `UnresolvableGrantByEmailAddress` for an email address, because accounts have none. `InvalidArgument` for any other invalid
/// grantee.
pub fn grantee(kind: &str, value: &str) -> Result<Grantee, S3Error> {
    if kind.eq_ignore_ascii_case("emailAddress") {
        return Err(ErrorCode::UnresolvableGrantByEmailAddress.into());
    }
    if kind.eq_ignore_ascii_case("id") && !value.is_empty() {
        return Ok(Grantee::Account(value.to_owned()));
    }
    let found = GROUPS.iter().find(|(_, uri)| *uri == value);
    match found {
        Some((group, _)) if kind.eq_ignore_ascii_case("uri") => Ok(group.clone()),
        _ if kind.eq_ignore_ascii_case("uri") => Err(S3Error::invalid_argument(
            "Invalid group uri",
            "Group/URI",
            value,
        )),
        _ => Err(S3Error::invalid_argument(
            "Argument format not recognized",
            kind,
            value,
        )),
    }
}

/// Parses the grantees in a header: `id="one", uri=two`.
pub(super) fn grantees(name: &str, text: &str) -> Result<Vec<Grantee>, S3Error> {
    let refused = || S3Error::invalid_argument("Argument format not recognized", name, text);
    let mut found = Vec::new();
    let mut rest = text;
    loop {
        let (kind, after) = rest.split_once('=').ok_or_else(refused)?;
        let after = after.trim_start();
        // A quoted name may hold commas.
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').ok_or_else(refused)?,
            None => after.split_at(after.find(',').unwrap_or(after.len())),
        };
        found.push(grantee(kind.trim(), value.trim())?);
        match after.trim_start() {
            "" => return Ok(found),
            after => rest = after.strip_prefix(',').ok_or_else(refused)?,
        }
    }
}
