//! MinIO's compose files run `minio`, `mc`, `curl` and `bash` in the server's image. Our images link these names to `ringfort`, and
//! the minimal one also `sh` and `timeout`. It turns their usual health checks and entry points into its own commands, passes
//! set-up commands to [`crate::mc`], and refuses all else with the way out.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

const NAMES: [&str; 7] = [
    "bash",
    "curl",
    "docker-entrypoint.sh",
    "mc",
    "minio",
    "sh",
    "timeout",
];
const SHELL: &str = "/bin/sh";
const NO_SHELL: &str = "this image has no shell or other tools, and understands only MinIO's usual health checks and entry points. \
    Run `ringfort ready` as a health check and `ringfort server` as the command, or use the image without -minimal";
const NO_CURL: &str = "this image has no real curl, only a stand-in for health checks. Use wget, or run curl from its own image";

/// What a command line comes to.
pub(crate) enum Translation {
    /// Ringfort's command line, the program's name included.
    Ringfort(Vec<OsString>),
    /// The arguments of a `bash` that is no health check, for [`run_shell`].
    Shell(Vec<OsString>),
    /// The arguments of an `mc` that is no health check of this container.
    Mc(Vec<String>),
}

/// Reads a command line, the program's name included.
pub(crate) fn translate(mut words: Vec<OsString>) -> Result<Translation, &'static str> {
    // MinIO's entry point takes the command with or without the program's name.
    if words.get(1).is_some_and(|word| word == "minio") {
        words.remove(1);
    }
    let name = words.first().and_then(|word| word.to_str()).map(program);
    let Some(name) = name.filter(|name| NAMES.contains(name)) else {
        return Ok(Translation::Ringfort(words));
    };
    let texts: Option<Vec<_>> = words.iter().map(|word| word.to_str()).collect();
    let translated = texts.as_deref().and_then(command);
    if name == "mc" {
        let texts = texts.ok_or("the arguments of mc must be UTF-8")?;
        let arguments: Vec<_> = texts.into_iter().skip(1).map(str::to_owned).collect();
        if translated.is_none() || crate::mc::names_another_server(&arguments) {
            return Ok(Translation::Mc(arguments));
        }
    }
    if let Some(translated) = translated {
        let words = ["ringfort".to_owned()].into_iter().chain(translated);
        return Ok(Translation::Ringfort(words.map(OsString::from).collect()));
    }
    match name {
        "curl" => Err(NO_CURL),
        "bash" => Ok(Translation::Shell(words[1..].to_vec())),
        _ => Err(NO_SHELL),
    }
}

/// Replaces this process with the image's own shell. Returns why that failed.
pub(crate) fn run_shell(arguments: &[OsString]) -> String {
    let error = Command::new(SHELL).args(arguments).exec();
    format!("cannot run {SHELL}: {error}")
}

/// Whether this is the `mc` command with which health checks begin.
fn is_alias(words: &[&str]) -> bool {
    let words: Vec<_> = words
        .iter()
        .filter(|it| !it.starts_with('-'))
        .map(|it| program(it))
        .collect();
    matches!(
        words[..],
        ["mc", "alias", "set", ..] | ["mc", "config", "host", "add", ..]
    )
}

fn program(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn command(words: &[&str]) -> Option<Vec<String>> {
    let (name, arguments) = words.split_first()?;
    let is_health_check = match (program(name), arguments) {
        ("minio" | "ringfort" | "docker-entrypoint.sh", ["minio", rest @ ..] | rest) => {
            let mut words: Vec<_> = rest.iter().map(|word| (*word).to_owned()).collect();
            // MinIO also takes flags before the command.
            if rest.first().is_some_and(|word| word.starts_with('-'))
                && let Some(at) = rest.iter().position(|word| *word == "server")
            {
                words[..=at].rotate_right(1);
            }
            return Some(words);
        }
        ("exec", rest) | ("timeout", [_, rest @ ..]) => return command(rest),
        ("sh" | "bash", [flags @ .., text]) if runs_script(flags) => return script(text),
        ("mc", _) => arguments
            .iter()
            .find(|word| !word.starts_with('-'))
            .is_some_and(|word| ["ready", "ping"].contains(word)),
        ("curl", _) => arguments
            .iter()
            .any(|word| word.contains("/minio/health/") || is_local_port(word)),
        _ => ["/dev/tcp/127.0.0.1/", "/dev/tcp/localhost/"]
            .iter()
            .any(|port| words.concat().contains(port)),
    };
    // Only these ask whether the server serves. The others ask whether it lives, and a supervisor may kill it for the answer.
    let asks_readiness = program(name) == "mc"
        || arguments
            .iter()
            .any(|it| it.contains("/minio/health/") && !it.contains("/minio/health/live"));
    let mut words = vec!["ready".to_owned()];
    words.extend((!asks_readiness).then(|| "--or-progress".to_owned()));
    is_health_check.then_some(words)
}

/// Whether a shell's flags are `-c` and those that change nothing in a plain script, in any order.
fn runs_script(flags: &[&str]) -> bool {
    let is_known = |flag: &&str| {
        let letters = flag.strip_prefix('-');
        letters.is_some_and(|letters| letters.chars().all(|it| "celux".contains(it)))
    };
    flags.iter().all(is_known) && flags.iter().any(|flag| flag.contains('c'))
}

fn is_local_port(url: &str) -> bool {
    let port = url
        .split_once("localhost:")
        .or_else(|| url.split_once("127.0.0.1:"));
    port.is_some_and(|(_, port)| port.trim_end_matches('/').parse::<u16>().is_ok())
}

/// One command, perhaps after `mc alias set`, or after the `mkdir` that creates a bucket in MinIO's folder.
fn script(text: &str) -> Option<Vec<String>> {
    let text = text
        .trim()
        .trim_end_matches("|| exit 1")
        .replace("2>&1", "")
        .replace("\\\n", " ")
        .replace("&&", ";");
    let steps = split_steps(&text)?;
    let mut steps: Vec<Vec<&str>> = steps
        .iter()
        .map(|step| step.iter().map(String::as_str).collect())
        .collect();
    let mut translated = command(&steps.pop()?)?;
    for step in steps {
        match (step.as_slice(), translated.first()?.as_str()) {
            (words, "ready") if is_alias(words) => {}
            (["mkdir", "-p", paths @ ..] | ["mkdir", paths @ ..], "server") => {
                for path in paths.iter().map(Path::new) {
                    let is_data =
                        |folder: &Path| translated.iter().any(|word| Path::new(word) == folder);
                    if !is_data(path) {
                        path.parent().filter(|parent| is_data(parent))?;
                        translated.push(format!("--bucket={}", path.file_name()?.display()));
                    }
                }
            }
            _ => return None,
        }
    }
    translated
        .iter()
        .all(|word| !word.contains(['$', '<', '>', '\\', '*', '#']))
        .then_some(translated)
}

/// The words of each command; `None` for pipes, background jobs and substitutions.
fn split_steps(text: &str) -> Option<Vec<Vec<String>>> {
    let (mut steps, mut step, mut word, mut quote) = (Vec::new(), Vec::new(), String::new(), None);
    for c in text.chars().chain([';']) {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (None, '\'' | '"') => quote = Some(c),
            (None, '|' | '&' | '`' | '(') => return None,
            (None, ' ' | '\t' | '\r' | '\n' | ';') => {
                step.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                if matches!(c, '\n' | ';') && !step.is_empty() {
                    steps.push(std::mem::take(&mut step));
                }
            }
            _ => word.push(c),
        }
    }
    quote.is_none().then_some(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(text: &str) -> Option<String> {
        run(&["/bin/sh", "-c", text]).ok()
    }

    fn run(words: &[&str]) -> Result<String, &'static str> {
        Ok(
            match translate(words.iter().map(OsString::from).collect())? {
                Translation::Ringfort(words) => words
                    .join(std::ffi::OsStr::new(" "))
                    .to_string_lossy()
                    .into_owned(),
                Translation::Shell(_) => "shell".to_owned(),
                Translation::Mc(_) => "mc".to_owned(),
            },
        )
    }

    #[test]
    fn each_tool_does_what_it_can_and_names_the_way_out() {
        let server = Ok("ringfort server -C /etc /data");
        for (words, expected) in [
            (&["sh", "-ce", "minio server -C /etc /data"][..], server),
            (&["bash", "-e", "-c", "minio -C /etc server /data"], server),
            (&["sh", "-e", "minio server /data"], Err(NO_SHELL)),
            (&["bash", "-c", "echo $HOME"], Ok("shell")),
            (&["/bin/mc", "-q", "alias", "set", "a"], Ok("mc")),
            (&["mc", "mb", "a/b"], Ok("mc")),
            (&["mc", "ready", "local"], Ok("ringfort ready")),
            (&["curl", "http://localhost:9000/a/b"], Err(NO_CURL)),
        ] {
            assert_eq!(run(words), expected.map(str::to_owned), "{words:?}");
        }
    }

    #[test]
    fn health_checks_ask_the_server() {
        for check in [
            "mc ready local",
            "mc alias set own http://localhost:9000 $USER $PASSWORD && /usr/bin/mc --insecure ready own",
            "curl -f http://localhost:9000/minio/health/ready",
            "curl -f http://localhost:9000/minio/health/cluster",
        ] {
            assert_eq!(shell(check).as_deref(), Some("ringfort ready"), "{check}");
        }
    }

    #[test]
    fn liveness_checks_pass_during_a_takeover() {
        for check in [
            "curl -sf http://minio:9000/minio/health/live > /dev/null 2>&1 || exit 1",
            "curl -f http://localhost:9001/",
            "timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9000' || exit 1",
        ] {
            assert_eq!(
                shell(check).unwrap(),
                "ringfort ready --or-progress",
                "{check}"
            );
        }
    }

    #[test]
    fn folders_in_the_data_folder_become_buckets() {
        let entry = "mkdir -p /data /data/one /data/two/ && exec /usr/bin/docker-entrypoint.sh minio server --address \":9000\" /data\n";
        assert_eq!(
            shell(entry).unwrap(),
            "ringfort server --address :9000 /data --bucket=one --bucket=two"
        );
    }

    #[test]
    fn no_step_of_a_script_is_skipped() {
        for script in [
            "",
            "mc mb local/one && mc ready local",
            "mc ready local; mc mb local/one",
            "minio server /data & sleep 5",
            "minio server $FOLDER",
            "minio server '/data",
            "mkdir /elsewhere/one && minio server /data",
            "curl http://localhost:9000/bucket/key",
        ] {
            assert_eq!(shell(script), None, "{script}");
        }
    }
}
