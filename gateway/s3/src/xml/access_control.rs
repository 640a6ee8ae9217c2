//! Reads and writes the XML for access control lists (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketAcl.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::{missing, unexpected, wrong_value};
use super::read::{ElementEvent, set_once, walk};
use super::write::{Document, Owner};
use crate::access_list::{RequestedAcl, grantee, group_uri};
use crate::error::{ErrorCode, S3Error};
use ringfort_types::access_list::{AccessList, Grant, Grantee, Permission};

const ROOT: &str = "AccessControlPolicy";
const PERMISSIONS: [(Permission, &str); 5] = [
    (Permission::Read, "READ"),
    (Permission::Write, "WRITE"),
    (Permission::ReadAcp, "READ_ACP"),
    (Permission::WriteAcp, "WRITE_ACP"),
    (Permission::FullControl, "FULL_CONTROL"),
];

/// Reads the body of PutBucketAcl or PutObjectAcl: the owner and the grants.
///
/// # Errors
/// `MalformedACLError`; `InvalidArgument`, `UnresolvableGrantByEmailAddress` for an invalid grantee.
pub fn read_access_control(document: &[u8]) -> Result<(String, RequestedAcl), S3Error> {
    let of_acl = |error| S3Error {
        code: ErrorCode::MalformedACLError,
        ..error
    };

    let mut owner = None;
    let mut list = None;
    let mut named = None;
    let mut permission = None;
    let mut grants = Vec::new();
    let mut invalid_grantee = None;
    let walked = walk(document, OTHER_BYTES_MAX, ROOT, |step| match step {
        ElementEvent::Close(["Owner", "ID"], id) => set_once(&mut owner, id.trim().to_owned()),
        ElementEvent::Close(
            [
                "AccessControlList",
                "Grant",
                "Grantee",
                kind @ ("ID" | "URI" | "EmailAddress"),
            ],
            value,
        ) => set_once(&mut named, grantee(kind, value.trim())),
        ElementEvent::Close(["AccessControlList", "Grant", "Permission"], name) => {
            let found = PERMISSIONS.iter().find(|(_, known)| *known == name.trim());
            let (found, _) = found.ok_or_else(|| {
                wrong_value("Permission", &name, PERMISSIONS.map(|it| it.1).join(" or "))
            })?;
            set_once(&mut permission, *found)
        }
        ElementEvent::Close(["AccessControlList", "Grant"], _) => {
            match named
                .take()
                .ok_or_else(|| missing("the Grantee's ID or URI"))?
            {
                Ok(grantee) => grants.push(Grant {
                    grantee,
                    permission: permission.take().ok_or_else(|| missing("Permission"))?,
                }),
                Err(error) => invalid_grantee = Some(error),
            }
            Ok(())
        }
        ElementEvent::Close(["AccessControlList"], _) => set_once(&mut list, ()),
        // Ignore other elements inside `Owner` and `Grantee`, because clients add details such as `DisplayName`.
        ElementEvent::Open(_)
        | ElementEvent::Close(["Owner", ..] | ["AccessControlList", "Grant", "Grantee", ..], _) => {
            Ok(())
        }
        ElementEvent::Close(..) => Err(unexpected()),
    });
    walked.map_err(of_acl)?;

    let owner = owner.filter(|id: &String| !id.is_empty());
    let owner = owner.ok_or_else(|| of_acl(missing("Owner/ID")))?;
    list.ok_or_else(|| of_acl(missing("AccessControlList")))?;
    match invalid_grantee {
        Some(error) => Err(error),
        None => Ok((owner, RequestedAcl::Grants(grants))),
    }
}

/// Writes the response of GetBucketAcl or GetObjectAcl.
pub fn write_access_control(list: &AccessList) -> String {
    let shown = |account: &str| Owner {
        id: account.to_owned(),
        display_name: account.to_owned(),
    };
    let mut document = Document::new(ROOT);
    document.owner("Owner", &shown(&list.owner));
    document.open("AccessControlList");

    for grant in list.grants() {
        document.open("Grant");
        match (&grant.grantee, group_uri(&grant.grantee)) {
            (Grantee::Account(account), _) => {
                document.open("Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\"");
                document.text("ID", account);
                document.text("DisplayName", account);
            }
            (_, uri) => {
                document.open("Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"Group\"");
                document.text("URI", uri.unwrap_or_default());
            }
        }
        document.close("Grantee");
        let name = PERMISSIONS
            .iter()
            .find(|(known, _)| *known == grant.permission);
        document.optional("Permission", name.map(|(_, name)| *name));
        document.close("Grant");
    }

    document.close("AccessControlList");
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;
    use crate::access_list::CannedAcl;

    #[test]
    fn a_list_is_read_as_it_was_written() {
        let canned = RequestedAcl::Canned(CannedAcl::LogDeliveryWrite).list("a & b", "c");
        for list in [
            canned.unwrap(),
            AccessList::private("a"),
            AccessList::new("a", Vec::new()),
        ] {
            let (owner, asked) =
                read_access_control(write_access_control(&list).as_bytes()).unwrap();
            assert_eq!(owner, list.owner);
            assert_eq!(asked.list(&list.owner, "c").unwrap(), list);
        }
    }

    #[test]
    fn a_private_list_grants_the_owner_and_nobody_else() {
        assert_eq!(
            leaves(&write_access_control(&AccessList::private("me & <you>"))),
            [
                "Owner/ID=me & <you>",
                "Owner/DisplayName=me & <you>",
                "AccessControlList/Grant/Grantee/ID=me & <you>",
                "AccessControlList/Grant/Grantee/DisplayName=me & <you>",
                "AccessControlList/Grant/Permission=FULL_CONTROL",
            ]
        );
    }

    #[test]
    fn what_is_no_list_is_refused_by_its_own_code() {
        let read = |inner: &str| {
            let document = format!("<AccessControlPolicy>{inner}</AccessControlPolicy>");
            let read = read_access_control(document.as_bytes());
            read.map_err(|error| error.code)
        };
        let owner = "<Owner><ID>me</ID></Owner>";
        let grant = |inner: &str| {
            read(&format!(
                "{owner}<AccessControlList><Grant>{inner}</Grant></AccessControlList>"
            ))
        };
        let (me, all) = (
            "<Grantee><ID>me</ID></Grantee>",
            "<Permission>FULL_CONTROL</Permission>",
        );

        let granted = RequestedAcl::Grants(vec![Grant::full("me")]);
        assert_eq!(grant(&format!("{me}{all}")), Ok(("me".to_owned(), granted)));
        for odd in [
            me.to_owned(),
            all.to_owned(),
            format!("{me}<Permission>ALL</Permission>"),
            format!("{me}{all}{all}"),
            format!("<Grantee/>{all}"),
        ] {
            assert_eq!(grant(&odd), Err(ErrorCode::MalformedACLError), "{odd}");
        }

        for odd in [
            "",
            owner,
            "<AccessControlList/>",
            "<Owner><ID/></Owner><AccessControlList/>",
        ] {
            assert_eq!(read(odd), Err(ErrorCode::MalformedACLError), "{odd}");
        }
        let invalid_grantee = format!("<Grantee><URI>everybody</URI></Grantee>{all}");
        assert_eq!(grant(&invalid_grantee), Err(ErrorCode::InvalidArgument));
    }
}
