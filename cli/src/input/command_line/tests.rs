use super::*;
use crate::commands::tree;

fn run(words: &[&str], name: &str, value: &str) -> Result<(ArgMatches, Notes), String> {
    let words = ["ringfort"]
        .iter()
        .chain(words)
        .map(OsString::from)
        .collect();
    let variables = Variables::from([(name.into(), value.into())]);
    parse(&tree(), words, &variables).map_err(|error| error.to_string())
}

/// The values that the variable's setting gets, separated by `|`.
fn read(words: &[&str], name: &str, value: &str) -> Result<String, String> {
    let (declared, (matches, _)) = (tree(), run(words, name, value)?);
    let mut all = settings(&declared, &matches).into_iter();
    let (arg, matches) = all
        .find(|(arg, _)| arg.get_env() == Some(OsStr::new(name)))
        .unwrap();
    let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
    Ok(values
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join("|"))
}

#[test]
fn no_variable_keeps_stray_characters() {
    let declared = tree();
    for words in [
        &["server"][..],
        &["node"],
        &["gateway"],
        &["status"],
        &["cluster", "init", "--data=d"],
    ] {
        let (matches, _) = run(words, "OTHER", "").unwrap();
        for (arg, _) in settings(&declared, &matches)
            .into_iter()
            .filter(|(arg, _)| !is_secret(arg))
        {
            let name = arg.get_env().unwrap().to_str().unwrap();
            let mut values = ["1", ":9000", "json", "2+1", "drop"].into_iter();
            let (value, plain) = values
                .find_map(|value| Some((value, read(words, name, value).ok()?)))
                .expect(name);
            assert_eq!(
                read(words, name, &format!("\u{feff} \"{value}\"\u{a0}\r")),
                Ok(plain),
                "{name}"
            );
        }
    }
}

#[test]
fn a_list_is_read_however_it_is_written() {
    for list in [
        "a, b",
        "a,b,\r",
        "\"a, b\"",
        "'a','b'",
        "[\"a\", \"b\"]",
        "a\r\nb\r\n",
    ] {
        for (flag, name) in [
            ("--data", "RINGFORT_DATA"),
            ("--oidc-audience", "RINGFORT_OIDC_AUDIENCE"),
        ] {
            assert_eq!(read(&["server"], name, list).unwrap(), "a|b");
            assert_eq!(read(&["server", flag, list], name, "").unwrap(), "a|b");
            assert_eq!(
                read(&["server", &format!("{flag}={list}")], name, "c").unwrap(),
                "a|b"
            );
        }
    }
}

#[test]
fn usual_spellings_and_empty_values_are_understood() {
    for (name, value, meant) in [
        ("RINGFORT_TLS_SELF_SIGNED", "1", "true"),
        ("RINGFORT_TLS_SELF_SIGNED", "Off", "false"),
        ("RINGFORT_TLS_CERT", "\"\"\r", ""),
        ("RINGFORT_LOG_FORMAT", "JSON", "json"),
        ("RINGFORT_DATA", "/srv/Zoë's disk[1]", "/srv/Zoë's disk[1]"),
    ] {
        assert_eq!(read(&["server"], name, value).unwrap(), meant);
    }
    assert_eq!(
        read(&["--log-level", "warn", "node"], "RINGFORT_LOG", "debug").unwrap(),
        "warn"
    );
    assert_eq!(
        read(&["node", "rebuild-index"], "RINGFORT_DATA", "a ").unwrap(),
        "a"
    );
    assert_eq!(
        read(&["cluster", "init"], "RINGFORT_DATA", "a ").unwrap(),
        "a"
    );
    assert_eq!(
        read(&["cluster", "init"], "RINGFORT_NODES", "3")
            .unwrap_err()
            .matches("RINGFORT_NODES")
            .count(),
        0
    );
}

#[test]
fn a_refusal_names_the_variable_and_the_cause() {
    for (name, value, cause) in [
        ("RINGFORT_DATA", " ", "empty"),
        ("RINGFORT_DATA", "/a /b", "several paths"),
        ("RINGFORT_DATA", "/a # first disk", "comment"),
        ("RINGFORT_DATA", "\"/a", "quote"),
        ("RINGFORT_DATA", "$HOME/a", "shell"),
        ("\u{feff}RINGFORT_DATA", "/a", "byte order mark"),
        ("RINGFORT_TLS_SELF_SIGNED", "maybe", "true, false"),
        ("RINGFORT_DRAIN_DELAY", "soon", "30s"),
    ] {
        let refusal = run(&["server"], name, value).unwrap_err();
        assert!(
            refusal.contains(trim(name)) && refusal.contains(cause),
            "{refusal}"
        );
    }
    let (_, notes) = run(&["server"], "RINGFORT_BUCKET", "A").unwrap();
    assert!(
        notes
            .explain(Failure::usage("--bucket A: no"))
            .message
            .contains("RINGFORT_BUCKET")
    );
    assert!(
        run(&["server", "--help"], "OTHER", "")
            .unwrap_err()
            .contains("RINGFORT_DATA")
    );
}
