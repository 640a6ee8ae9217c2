//! Splits the arguments of `mc` into words and flags. A flag may stand anywhere before `--`, with one dash or two.

use std::collections::BTreeMap;

const WITH_VALUE: &str =
    "C access-key api c count description expiry g lookup name path policy region secret-key u";
const OF_EVERY_COMMAND: &str = "C disable-pager dp insecure no-color q quiet";

#[derive(Default)]
pub(super) struct Line<'a> {
    pub(super) words: Vec<&'a str>,
    /// By their short names, if they have one.
    flags: BTreeMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    pub(super) fn parse(arguments: &'a [String]) -> Self {
        let mut line = Self::default();
        let mut rest = arguments.iter().map(String::as_str);
        while let Some(word) = rest.next().filter(|it| *it != "--") {
            if !word.starts_with('-') {
                line.words.push(word);
                continue;
            }
            let mut parts = word.trim_start_matches('-').splitn(2, '=');
            let name = match parts.next().unwrap_or_default() {
                "config-dir" => "C",
                "group" => "g",
                "ignore-existing" => "p",
                "recursive" => "r",
                "user" => "u",
                "version" => "v",
                "with-lock" => "l",
                name => name,
            };
            let following = || lists(WITH_VALUE, name).then(|| rest.next()).flatten();
            let value = parts.next().or_else(following);
            line.flags.insert(name, value.unwrap_or_default());
        }
        line.words.extend(rest);
        line
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.contains_key(flag) && !lists("0 false False FALSE", self.value(flag))
    }

    /// Empty if the flag is absent.
    pub(super) fn value(&self, flag: &str) -> &'a str {
        self.flags.get(flag).copied().unwrap_or_default()
    }

    pub(super) fn has_unknown_flag(&self) -> bool {
        let own = match self.words[..] {
            [] => "v",
            ["ls", ..] => "r",
            ["admin", "user", "svcacct", "add", ..] => {
                "access-key description expiry name policy secret-key"
            }
            ["mb", ..] => "l p region with-versioning",
            ["admin", "policy", "attach", ..] => "g u",
            _ => "",
        };
        let mut flags = self.flags.keys();
        flags.any(|it| !lists(own, it) && !lists(OF_EVERY_COMMAND, it))
    }
}

fn lists(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn flags_stand_anywhere_before_two_dashes() {
        let arguments = words("-C /x mb --with-lock=false a/b --region=r --ignore-existing -- -q");
        let line = Line::parse(&arguments);
        assert_eq!(line.words, ["mb", "a/b", "-q"]);
        assert_eq!((line.value("C"), line.value("region")), ("/x", "r"));
        assert!(line.has("p") && !line.has("l") && !line.has("q"));
    }

    #[test]
    fn a_flag_is_known_only_to_its_command() {
        for (text, is_unknown) in [
            ("--quiet mb -p a/b", false),
            ("admin policy attach a readwrite --user app", false),
            ("admin user add a app secret --group team", true),
            ("mb --json a/b", true),
            ("mb --help a/b", true),
        ] {
            assert_eq!(
                Line::parse(&words(text)).has_unknown_flag(),
                is_unknown,
                "{text}"
            );
        }
    }
}
