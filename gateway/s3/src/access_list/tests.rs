use super::*;

fn asked(lines: &[(&'static str, &str)]) -> Result<Option<RequestedAcl>, ErrorCode> {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(*name, value.parse().unwrap());
    }
    RequestedAcl::from_headers(&headers).map_err(|error| error.code)
}

fn grant(grantee: Grantee, permission: Permission) -> Grant {
    Grant {
        grantee,
        permission,
    }
}

fn account(name: &str) -> Grantee {
    Grantee::Account(name.to_owned())
}

#[test]
fn headers_name_a_canned_list_or_grants() {
    assert_eq!(asked(&[("x-amz-meta-acl", "x")]), Ok(None));
    let canned = Ok(Some(RequestedAcl::Canned(CannedAcl::PublicRead)));
    assert_eq!(asked(&[("x-amz-acl", "public-read")]), canned);
    let users = "uri=http://acs.amazonaws.com/groups/global/AllUsers";
    let granted = asked(&[("x-amz-grant-read", &format!("id=\"a, b\" , {users}"))]);
    let grants = vec![
        grant(account("a, b"), Permission::Read),
        grant(Grantee::AllUsers, Permission::Read),
    ];
    assert_eq!(granted, Ok(Some(RequestedAcl::Grants(grants))));
    let both = asked(&[
        ("x-amz-acl", "private"),
        ("x-amz-grant-full-control", "id=a"),
    ]);
    assert_eq!(both, Err(ErrorCode::InvalidRequest));
}

#[test]
fn what_names_nobody_is_refused() {
    for odd in [
        "a",
        "id=",
        "id=\"a",
        "id=\"a\"b",
        "id=a,",
        "name=a",
        "uri=a",
        "uri=",
    ] {
        let refused = asked(&[("x-amz-grant-write", odd)]);
        assert_eq!(refused, Err(ErrorCode::InvalidArgument), "{odd}");
    }
    let mail = asked(&[("x-amz-grant-read", "emailAddress=\"a@example.net\"")]);
    assert_eq!(mail, Err(ErrorCode::UnresolvableGrantByEmailAddress));
    let canned = asked(&[("x-amz-acl", "everyone")]);
    assert_eq!(canned, Err(ErrorCode::InvalidArgument));
    let unknown = asked(&[("x-amz-grant-all", "id=a")]);
    assert_eq!(unknown, Err(ErrorCode::NotImplemented));
}

#[test]
fn a_canned_list_gives_its_owner_all_and_others_what_its_name_says() {
    let others = |name: &str, owner: &str| {
        let list = RequestedAcl::Canned(CannedAcl::parse(name).unwrap()).list(owner, "bucket's");
        let mut grants = list.unwrap().grants().to_vec();
        let full = grants.iter().position(|one| *one == Grant::full(owner));
        grants.remove(full.unwrap());
        grants
    };
    let read = |grantee| vec![grant(grantee, Permission::Read)];

    assert_eq!(others("private", "me"), []);
    assert_eq!(others("public-read", "me"), read(Grantee::AllUsers));
    assert_eq!(
        others("authenticated-read", "me"),
        read(Grantee::AuthenticatedUsers)
    );
    assert_eq!(others("bucket-owner-read", "me"), read(account("bucket's")));
    assert_eq!(others("bucket-owner-read", "bucket's"), []);
    assert_eq!(
        others("bucket-owner-full-control", "me"),
        [Grant::full("bucket's")]
    );
    assert_eq!(others("public-read-write", "me").len(), 2);
    assert_eq!(others("log-delivery-write", "me").len(), 2);

    let images = RequestedAcl::Canned(CannedAcl::AwsExecRead).list("me", "me");
    assert_eq!(images.unwrap_err().code, ErrorCode::NotImplemented);
}

#[test]
fn only_the_owners_own_list_is_taken_where_lists_do_not_count() {
    let canned = |canned| RequestedAcl::Canned(canned).is_owners_alone("me");
    assert!(canned(CannedAcl::Private) && canned(CannedAcl::BucketOwnerFullControl));
    assert!(!canned(CannedAcl::PublicRead) && !canned(CannedAcl::BucketOwnerRead));
    let grants = |grants| RequestedAcl::Grants(grants).is_owners_alone("me");
    assert!(grants(vec![Grant::full("me")]));
    assert!(!grants(Vec::new()));
    assert!(!grants(vec![Grant::full("me"), Grant::full("you")]));
    assert!(!grants(vec![grant(account("me"), Permission::Read)]));
}

#[test]
fn whoever_writes_an_object_owns_it_unless_the_bucket_prefers_its_owner() {
    let (preferred, writer) = (
        Some(ObjectOwnership::BucketOwnerPreferred),
        Some(ObjectOwnership::ObjectWriter),
    );
    let gives_all = RequestedAcl::Canned(CannedAcl::BucketOwnerFullControl);
    for (ownership, asked, owner) in [
        (preferred, None, "me"),
        (preferred, Some(&gives_all), "bucket's"),
        (writer, Some(&gives_all), "me"),
        (None, Some(&gives_all), "me"),
        (
            preferred,
            Some(&RequestedAcl::Canned(CannedAcl::Private)),
            "me",
        ),
    ] {
        let list = of_new_object(ownership, asked, "me", "bucket's").unwrap();
        assert_eq!(list.owner, owner, "{ownership:?} {asked:?}");
    }
}

#[test]
fn a_list_has_at_most_100_grants() {
    let many = |count: usize| {
        let grants = (0..count).map(|n| Grant::full(&n.to_string()));
        RequestedAcl::Grants(grants.collect()).list("me", "me")
    };
    assert!(many(100).is_ok());
    assert_eq!(many(101).unwrap_err().code, ErrorCode::MalformedACLError);
}
