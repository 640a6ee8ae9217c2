//! The driver against a scripted server on loopback. The full run also tests it against slapd and Samba.

use crate::DirectoryError::{Incomplete, Unavailable};
use crate::server::first_answer;
use crate::{
    Directory as _, EntryKey, GroupFilter, LdapDirectory, Search, ServerConfig, Tls, UserFilter,
};
use futures_util::FutureExt as _;
use ldap3::asn1::{PL, StructureTag, parse_tag};
use parking_lot::Mutex;
use ringfort_kms::SecretText;
use ringfort_wire::environment::Environment;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const ANN: &str = r"UID=Ann\2C B, ou=People";
const PASSWORD: &str = "right";

/// Takes a search's base, and the values in its filter. Returns the entries and the result.
type Script = fn(&str, &str) -> Vec<Vec<u8>>;
/// Each bind: the connection's number, the DN and the password.
type Binds = Arc<Mutex<Vec<(usize, String, String)>>>;

fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    [&[tag, 0x84], &length[..], &body].concat()
}

fn text(value: &str) -> Vec<u8> {
    tagged(4, &[value.as_bytes()])
}

fn entry(dn: &str, values: &[(&str, &str)]) -> Vec<u8> {
    let attribute =
        |(name, value): &(&str, &str)| tagged(0x30, &[&text(name), &tagged(0x31, &[&text(value)])]);
    let attributes = Vec::from_iter(values.iter().flat_map(attribute));
    tagged(0x64, &[&text(dn), &tagged(0x30, &[&attributes])])
}

fn result(tag: u8, code: u8) -> Vec<u8> {
    tagged(tag, &[&[0x0a, 1, code], &text(""), &text("")])
}

fn done(code: u8) -> Vec<u8> {
    result(0x65, code)
}

fn ann() -> Vec<u8> {
    entry(ANN, &[("entryUUID", "1"), ("uid", "Ann")])
}

fn flat(tag: &StructureTag) -> String {
    match &tag.payload {
        PL::P(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        PL::C(parts) => Vec::from_iter(parts.iter().map(flat)).join(" "),
    }
}

/// It accepts a bind without a password, as many servers do, and refuses StartTLS.
async fn serve(
    mut stream: TcpStream,
    number: usize,
    script: Script,
    binds: Binds,
) -> std::io::Result<()> {
    let mut received = Vec::new();
    loop {
        received.push(stream.read_u8().await?);
        let Ok((_, message)) = parse_tag(&received) else {
            continue;
        };
        received.clear();
        let message = message.expect_constructed().unwrap();
        let id = message[0].clone().expect_primitive().unwrap();
        let parts = message[1].clone().expect_constructed().unwrap();
        let replies = match message[1].id {
            0 => {
                let password = flat(&parts[2]);
                let is_accepted = ["", PASSWORD].contains(&&*password);
                binds.lock().push((number, flat(&parts[1]), password));
                vec![result(0x61, if is_accepted { 0 } else { 49 })]
            }
            3 => script(&flat(&parts[0]), &flat(&parts[6])),
            _ => vec![result(0x78, 2)],
        };
        let replies = replies
            .iter()
            .flat_map(|it| tagged(0x30, &[&tagged(2, &[&id]), it]));
        stream.write_all(&Vec::from_iter(replies)).await?;
    }
}

async fn start_with(tls: Tls, script: Script) -> (LdapDirectory, Binds) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let password = SecretText::new(|| Ok(PASSWORD.to_owned()));
    let server = ServerConfig {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().unwrap().port(),
        is_ldaps: false,
        tls,
        account: Some(("cn=reader".to_owned(), password)),
    };
    let binds = Binds::default();
    let shared = Arc::clone(&binds);
    tokio::spawn(async move {
        for number in 0..usize::MAX {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve(stream, number, script, Arc::clone(&shared)));
        }
    });
    let users = Search {
        bases: vec!["ou=people".to_owned()],
        filter: UserFilter::parse("(&(l=here)(uid=%s))").unwrap(),
    };
    let groups = Search {
        bases: vec!["ou=groups".to_owned()],
        filter: GroupFilter::parse("(member=%d)", true).unwrap(),
    };
    (
        LdapDirectory::new(server, users, Some(groups), Environment::os()),
        binds,
    )
}

async fn start(script: Script) -> (LdapDirectory, Binds) {
    start_with(Tls::Off, script).await
}

/// Ann is in the group a, which is in b, which is in a.
fn usual(base: &str, filter: &str) -> Vec<Vec<u8>> {
    let found = match base {
        "ou=people" if filter.ends_with("uid ann") => ann(),
        "ou=groups" if filter.ends_with("cn=a") => entry("cn=b", &[]),
        "ou=groups" if !filter.contains("unknown-name") => entry("cn=a", &[]),
        _ => return vec![done(0)],
    };
    vec![
        found,
        tagged(0x73, &[&text("ldap://elsewhere.invalid")]),
        done(0),
    ]
}

#[tokio::test]
async fn a_person_binds_with_the_exact_dn_on_a_connection_of_their_own() {
    let (directory, binds) = start(usual).await;
    for _ in 0..2 {
        let found = directory
            .authenticate("ann", PASSWORD, None)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(
            (&*found.id, &*found.dn, &*found.login),
            ("entryUUID:1", ANN, "Ann")
        );
        assert_eq!(found.groups, ["cn=a", "cn=b"]);
    }
    let expected = [(0, "cn=reader"), (1, ANN), (2, ANN)];
    assert_eq!(
        *binds.lock(),
        expected.map(|(number, dn)| (number, dn.to_owned(), PASSWORD.to_owned()))
    );
}

#[tokio::test]
async fn only_the_right_password_of_a_known_name_signs_in() {
    let (directory, binds) = start(usual).await;
    for (login, password) in [("ann", ""), ("ann", "wrong"), ("nobody", PASSWORD)] {
        assert_eq!(
            directory.authenticate(login, password, None).await,
            Ok(None),
            "{login} {password}"
        );
    }
    assert_eq!(binds.lock().len(), 3, "an unknown name costs a bind too");
}

#[tokio::test]
async fn an_ambiguous_name_signs_nobody_in_and_only_operators_learn_why() {
    let twins = |_: &str, _: &str| {
        vec![
            ann(),
            entry("uid=twin", &[("entryUUID", "2"), ("uid", "Ann")]),
            done(0),
        ]
    };
    let (directory, _) = start(twins).await;
    assert_eq!(
        directory.authenticate("ann", PASSWORD, None).await,
        Ok(None)
    );
    let found = directory.find(EntryKey::Login("ann"), None).await;
    assert!(matches!(found, Err(Incomplete(why)) if why.contains("uid=twin")));
}

#[tokio::test]
async fn a_search_that_ends_badly_is_no_answer() {
    fn ending<const CODE: u8>(base: &str, filter: &str) -> Vec<Vec<u8>> {
        match base {
            "ou=groups" => vec![entry("cn=a", &[]), done(CODE)],
            _ => usual(base, filter),
        }
    }
    let cases: [(Script, bool); 6] = [
        (ending::<3>, true),
        (ending::<4>, true),
        (ending::<11>, true),
        (ending::<10>, false),
        (ending::<32>, false),
        (ending::<50>, false),
    ];
    for (script, others_may_work) in cases {
        let error = start(script)
            .await
            .0
            .authenticate("ann", PASSWORD, None)
            .await
            .unwrap_err();
        assert_eq!(matches!(error, Incomplete(_)), others_may_work, "{error}");
    }
}

#[tokio::test]
async fn an_id_or_a_dn_finds_only_whom_the_filter_and_the_bases_admit() {
    let moved = |_: &str, filter: &str| match filter.contains("l here") {
        true => vec![done(0)],
        false => vec![ann(), done(0)],
    };
    let (directory, _) = start(moved).await;
    for key in [EntryKey::Id("entryUUID:1"), EntryKey::Dn(ANN)] {
        assert_eq!(directory.find(key, None).await, Ok(None));
    }
    let everywhere = |base: &str, _: &str| match base {
        "ou=groups" => vec![done(0)],
        _ => vec![ann(), done(0)],
    };
    let (directory, _) = start(everywhere).await;
    assert!(
        directory
            .find(EntryKey::Dn(ANN), None)
            .await
            .unwrap()
            .is_some()
    );
    assert_eq!(
        directory
            .find(EntryKey::Dn("uid=ann,ou=former"), None)
            .await,
        Ok(None)
    );
    assert_eq!(directory.find_group(ANN).await, Ok(None));
}

#[tokio::test]
async fn a_filter_that_finds_a_group_for_anybody_signs_nobody_in() {
    let wide = |base: &str, filter: &str| match base {
        "ou=groups" => vec![entry("cn=admins", &[]), done(0)],
        _ => usual(base, filter),
    };
    let answer = start(wide)
        .await
        .0
        .authenticate("ann", PASSWORD, None)
        .await;
    assert!(matches!(answer, Err(Unavailable(why)) if why.contains("cn=admins for anybody")));
}

#[tokio::test]
async fn hidden_members_confirm_no_departure() {
    let script = |base: &str, filter: &str| match (base, filter) {
        ("cn=gone", _) => vec![done(32)],
        (_, "objectClass") | ("cn=open", "cn open member member") => {
            vec![entry(base, &[("objectClass", "groupOfNames")]), done(0)]
        }
        _ => vec![done(0)],
    };
    let (directory, _) = start(script).await;
    for (group, expected) in [("cn=open", true), ("cn=hidden", false), ("cn=gone", false)] {
        let shown = directory.shows_members(group).await;
        assert_eq!(shown, Ok(expected), "{group}");
    }
}

#[tokio::test]
async fn groups_outside_the_bases_lead_to_a_linked_group() {
    const TEAM: &str = "cn=team,ou=teams,dc=firm,dc=test";
    const LINKED: &str = "cn=linked,ou=other,dc=firm,dc=test";
    // Ann is in the team, which is in the linked group, which is in the team.
    let script = |base: &str, filter: &str| {
        let found = match (base, filter) {
            ("dc=test", _) => return vec![done(50)],
            ("", _) => return vec![done(0)],
            ("ou=groups", _) => return vec![done(32)],
            (_, "objectClass") => base,
            ("dc=firm,dc=test", _) if filter.contains(TEAM) => LINKED,
            ("dc=firm,dc=test", _) => TEAM,
            _ => return vec![done(0)],
        };
        vec![entry(found, &[]), done(0)]
    };
    let (directory, _) = start(script).await;
    let (ann, asked) = (crate::Entry::default(), [LINKED.to_owned()]);
    let found = directory.listing(&ann, &asked, false).await;
    assert_eq!(found.unwrap(), [LINKED, TEAM]);
}

#[tokio::test]
async fn a_group_that_only_the_persons_entry_names_is_found() {
    let script = |base: &str, filter: &str| {
        let found = match (base, filter) {
            (ANN, _) => entry(ANN, &[("memberOf", "cn=hiding"), ("gidNumber", "7")]),
            ("ou=groups", "objectClass") => entry(base, &[]),
            ("ou=groups", "objectClass posixGroup gidNumber 7") => entry("cn=primary", &[]),
            _ => return vec![done(0)],
        };
        vec![found, done(0)]
    };
    let ann = crate::Entry {
        dn: ANN.to_owned(),
        ..crate::Entry::default()
    };
    let (directory, asked) = (start(script).await.0, ["cn=hiding".to_owned()]);
    let found = directory.listing(&ann, &asked, false).await;
    assert_eq!(found.unwrap(), ["cn=hiding", "cn=primary"]);
}

#[tokio::test]
async fn a_hidden_lock_confirms_nobody() {
    let script = |base: &str, filter: &str| match base {
        "" => vec![entry("", &[("vendorName", "389 Project")]), done(0)],
        _ => usual(base, filter),
    };
    let answer = start(script)
        .await
        .0
        .find(EntryKey::Login("ann"), None)
        .await;
    assert!(matches!(answer, Err(Incomplete(why)) if why.contains("shows no nsAccountLock")));
}

/// Its outpost claims to be Active Directory, and has an id and a lock of its own.
#[tokio::test]
async fn authentik_is_not_taken_for_active_directory() {
    fn authentik<const IS_ACTIVE: bool>(base: &str, filter: &str) -> Vec<Vec<u8>> {
        let about = [
            ("supportedCapabilities", "1.2.840.113556.1.4.800"),
            ("vendorName", "goauthentik.io"),
        ];
        let state = if IS_ACTIVE { "TRUE" } else { "FALSE" };
        match base {
            "" => vec![entry("", &about), done(0)],
            "ou=people" => vec![entry(ANN, &[("uid", "9f"), ("ak-active", state)]), done(0)],
            _ if filter.contains("1.4.1941") => vec![done(1)],
            _ => usual(base, filter),
        }
    }
    for (script, groups) in [(authentik::<true> as Script, 2), (authentik::<false>, 0)] {
        let (directory, key) = (start(script).await.0, EntryKey::Login("9f"));
        let found = directory.find(key, Some("uid")).await.unwrap().unwrap();
        assert_eq!(
            (&*found.id, found.is_disabled, found.groups.len()),
            ("uid:9f", groups == 0, groups)
        );
        let without = directory.find(key, None).await;
        assert!(matches!(without, Err(Incomplete(why)) if why.contains("--ldap-id-attribute")));
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_answer_counts_whichever_server_hangs_or_fails() {
    let after = |seconds, answer: Result<u8, &'static str>| {
        let late = tokio::time::sleep(Duration::from_secs(seconds));
        late.map(move |()| answer.map_err(|why| Unavailable(why.to_owned())))
            .boxed()
    };
    let hung = vec![after(900, Ok(1)), after(0, Err("down")), after(0, Ok(3))];
    assert_eq!(first_answer(hung).await, Ok(3));
    let slow = vec![after(10, Ok(1)), after(900, Ok(2)), after(0, Err("down"))];
    assert_eq!(first_answer(slow).await, Ok(1));
    let failing = vec![after(0, Err("down")), after(5, Err("wrong certificate"))];
    let both = Unavailable("down; wrong certificate".to_owned());
    assert_eq!(first_answer(failing).await, Err(both));
}

#[tokio::test]
async fn no_password_is_sent_if_starttls_is_refused() {
    let (directory, binds) = start_with(Tls::Unverified, usual).await;
    let answer = directory.authenticate("ann", PASSWORD, None).await;
    assert!(matches!(answer, Err(Unavailable(why)) if why.contains("StartTLS")));
    assert!(binds.lock().is_empty());
}

/// Only in this mode does the library set up TLS by itself.
#[tokio::test]
async fn unverified_tls_begins_a_handshake() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = ServerConfig {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().unwrap().port(),
        is_ldaps: true,
        tls: Tls::Unverified,
        account: None,
    };
    let users = Search {
        bases: vec!["ou=people".to_owned()],
        filter: UserFilter::parse("(uid=%s)").unwrap(),
    };
    let directory = LdapDirectory::new(server, users, None, Environment::os());
    let first_byte = async { listener.accept().await.unwrap().0.read_u8().await.ok() };
    let (_, first_byte) = tokio::join!(directory.authenticate("ann", PASSWORD, None), first_byte);
    const HANDSHAKE_RECORD: u8 = 22;
    assert_eq!(first_byte, Some(HANDSHAKE_RECORD));
}

#[tokio::test]
async fn a_malformed_reply_is_an_error() {
    /// ldap3 panics when it reads this paging control, which has no value.
    fn broken_control(_: &str, _: &str) -> Vec<Vec<u8>> {
        let control = tagged(0x30, &[&text("1.2.840.113556.1.4.319")]);
        vec![[done(0), tagged(0xa0, &[&control])].concat()]
    }
    let scripts: [Script; 3] = [
        |_, _| vec![tagged(0x64, &[]), done(0)],
        |_, _| vec![tagged(0x65, &[])],
        broken_control,
    ];
    for script in scripts {
        let answer = start(script)
            .await
            .0
            .find(EntryKey::Login("ann"), None)
            .await;
        assert!(matches!(answer, Err(Unavailable(_))), "{answer:?}");
    }
}

#[tokio::test]
async fn a_silent_server_ends_the_question() {
    let (directory, binds) = start(|_, _| Vec::new()).await;
    let skip_time = async {
        while binds.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        tokio::time::pause();
    };
    let (answer, ()) = tokio::join!(directory.probe(), skip_time);
    assert!(matches!(answer, Err(Unavailable(why)) if why.contains("has not answered")));
}
