//! Reading and writing the text.

use super::{EVERYTHING, key, parse, try_parse};
use crate::{Setup, check, file};

fn secret_of(setup: &Setup, id: &str) -> String {
    setup.accounts["root"].keys[id].secret.clone().unwrap().0
}

#[test]
fn names_and_secrets_are_text_whatever_they_look_like() {
    for text in [
        "no",
        "0123",
        "1e3",
        "0x1F",
        "1_000",
        "1.10",
        "true",
        ".inf",
        "2027-01-31",
    ] {
        let setup = parse(&format!("keys:\n  {text}:\n    secret: {text}\n")).setup;
        assert_eq!(secret_of(&setup, text), text);
    }
}

#[test]
fn whatever_is_written_is_read_back() {
    #[rustfmt::skip]
    let texts = [
        "no", "null", "~", "0123", "1e3", "<<", "a: b", "a #b", "x:", " x ", "*a", "&a", "!a", "${A}", "\"\\", "ü\u{85}\u{feff}😀", "a\nb\n",
        "-----BEGIN X-----\nabc\n\n-----END X-----",
    ];
    for text in texts {
        let mut setup = parse("users: {u: {tags: {}}}\nkeys: {k: {}}").setup;
        let root = setup.accounts.get_mut("root").unwrap();
        root.users.get_mut("u").unwrap().tags = Some([(text.into(), text.into())].into());
        root.keys.get_mut("k").unwrap().secret = Some(crate::Secret(text.into()));
        assert_eq!(
            parse(&file::write(&setup, Some(&key()))).setup,
            setup,
            "{text:?}"
        );
        let json = file::to_json(&setup, Some(&key())).to_string();
        assert_eq!(parse(&json).setup, setup, "{text:?}");
    }
}

#[test]
fn secrets_are_left_out_or_sealed_for_their_place() {
    let setup = parse(EVERYTHING).setup;
    let sealed = file::write(&setup, Some(&key()));
    for text in [&file::write(&setup, None), &sealed] {
        for secret in [
            "path-secret",
            "token-secret",
            "whsec_",
            "00001234",
            "from-the",
            "quotes",
        ] {
            assert!(!text.contains(secret), "{secret}");
        }
    }
    assert_eq!(sealed, file::write(&setup, Some(&key())));
    assert_eq!(
        secret_of(&parse(&sealed).setup, "root-key"),
        "from-the-variable"
    );
    assert!(try_parse(&sealed.replace("  root-key:", "  other-key:")).is_err());
}

#[test]
fn every_escape_of_json_is_read() {
    let json = r#"{"keys": {"key": {"secret": "\ud83d\ude00 \\ud83d\\ude00 \u00fc\u00fc\/"}}}"#;
    assert_eq!(secret_of(&parse(json).setup, "key"), r"😀 \ud83d\ude00 üü/");
}

#[test]
fn anchors_share_settings() {
    let text = "x-usual: &usual {versioning: enabled, shards: 2}\nbuckets:\n  one: *usual\n  two:\n    <<: *usual\n    shards: 4\n";
    let same =
        "buckets: {one: {versioning: enabled, shards: 2}, two: {versioning: enabled, shards: 4}}";
    assert_eq!(parse(text).setup, parse(same).setup);
    let mut bomb = format!("x-0: &a0 {}\n", "x".repeat(10_000));
    for level in 1..12 {
        let items = vec![format!("*a{}", level - 1); 8].join(", ");
        bomb += &format!("x-{level}: &a{level} [{items}]\n");
    }
    assert!(try_parse(&bomb).is_err());
}

/// Each file marks its wrong line with `# here`.
#[test]
fn a_mistake_names_its_line_and_no_secret() {
    let rule = "      - Status: Enabled\n        Filter: {}\n        Expiration: {Days: 1}\n";
    let lifecycle = |last: &str| format!("buckets:\n  one:\n    lifecycle:\n{rule}{last}{rule}");
    let statement = "policies:\n  p:\n    document:\n      Statement:\n        - Effect: Allow\n";
    #[rustfmt::skip]
    let cases = [
        ("users: {}\nbukets: {} # here".to_owned(), "unknown key `bukets`"),
        ("buckets:\n  one:\n    versionning: true # here".into(), "unknown key"),
        ("buckets:\n  one: {}\n  one: {} # here".into(), "twice"),
        ("buckets: # here\n  - one".into(), "not a list"),
        ("buckets:\n  one:\n    shards: 010 # here".into(), "whole number"),
        ("buckets:\n  one:\n    quota:\n      bytes: 1,5G # here".into(), "bytes"),
        ("buckets:\n  one: {}\n  Two: {} # here".into(), "name"),
        ("buckets:\n  one:\n    versioning: maybe # here".into(), "suspended"),
        ("buckets: {}\n---\nusers: {} # here".into(), "second document"),
        ("keys:\n  key:\n    secret: !hunter2 # here".into(), "quotes"),
        ("keys:\n  key:\n    secret: &hunter2 x # here\n".replace(" x", ""), "quotes"),
        ("keys:\n  key:\n    secret: ${hunter2} # here".into(), "env"),
        ("keys:\n  key:\n    secret: # here\n    role: admin".into(), "no value"),
        ("keys:\n  key:\n    active: # here\n    role: admin".into(), "true or false"),
        ("buckets:\n  one:\n    versioning: # here\n  two: {}".into(), "no value"),
        ("keys:\n  key: {secret: abc,hunter2} # here".into(), "comma"),
        ("keys:\n  key: {secret hunter2} # here".into(), "colon"),
        ("keys:\n  key:\n    secret: hunter2 # here".into(), "8 to 128"),
        ("keys:\n  key:\n    secret: {env: UNSET} # here".into(), "UNSET"),
        ("groups:\n  g:\n    groups: [g] # here".into(), "only a user"),
        ("users:\n  Ann: {}\n  ann: {} # here".into(), "same name"),
        (format!("{statement}          Resource: '*'\n          Action: s3:*\n          Conditon: {{}} # here"), "Conditon"),
        (format!("{statement}          Action: s3:*\n          Resource:\n            - '*'\n            - nonsense # here"), ""),
        (lifecycle("      - Status: Enabled\n        Filter: {}\n        Expiraton: {Days: 1} # here\n"), "unknown"),
        (lifecycle("      - Filter: {} # here\n        Expiration: {Days: 1}\n"), "Status"),
        (lifecycle("      - Status: Enabled\n        Filter:\n          Prefix: null # here\n"), "null"),
    ];
    for (text, expected) in cases {
        let (line, message) = match try_parse(&text) {
            Err(error) => (error.line, error.message),
            Ok(file) => {
                let mistake = check(&file.setup).into_iter().next().expect(&text);
                (file.line_of(&mistake).unwrap(), mistake.message)
            }
        };
        let marked = text.lines().position(|it| it.ends_with("# here")).unwrap() + 1;
        assert_eq!(line, marked, "{text}\n{message}");
        assert!(
            message.contains(expected) && !message.contains("hunter2"),
            "{text}\n{message}"
        );
    }
}
