//! The container image has one program, but MinIO's compose files also run `minio`, `mc`, `curl` and `sh`. The image links these
//! names to `ringfort`, which turns their usual health checks and entry points into its own commands, and refuses all else.

use std::ffi::OsString;
use std::path::Path;

const NAMES: [&str; 7] = [
    "bash",
    "curl",
    "docker-entrypoint.sh",
    "mc",
    "minio",
    "sh",
    "timeout",
];
const REFUSAL: &str = "this image has no shell or other tools, and understands only MinIO's usual health checks and entry points. \
    Run `ringfort ready` as a health check, `ringfort server` as the command, and mc from its own image";

/// Ringfort's command line for this one, the program's name included.
pub(crate) fn translate(mut words: Vec<OsString>) -> Result<Vec<OsString>, &'static str> {
    // MinIO's entry point takes the command with or without the program's name.
    if words.get(1).is_some_and(|word| word == "minio") {
        words.remove(1);
    }
    if !words
        .first()
        .and_then(|word| word.to_str())
        .is_some_and(|word| NAMES.contains(&program(word)))
    {
        return Ok(words);
    }
    let words: Option<Vec<_>> = words.iter().map(|word| word.to_str()).collect();
    let translated = words.and_then(|words| command(&words)).ok_or(REFUSAL)?;
    Ok(["ringfort".to_owned()]
        .into_iter()
        .chain(translated)
        .map(OsString::from)
        .collect())
}

fn program(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn command(words: &[&str]) -> Option<Vec<String>> {
    let (name, arguments) = words.split_first()?;
    let is_health_check = match (program(name), arguments) {
        ("minio" | "ringfort" | "docker-entrypoint.sh", ["minio", rest @ ..] | rest) => {
            return Some(rest.iter().map(|word| (*word).to_owned()).collect());
        }
        ("exec", rest) | ("timeout", [_, rest @ ..]) => return command(rest),
        ("sh" | "bash", ["-c" | "-ec" | "-euc", text]) => return script(text),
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
    is_health_check.then(|| vec!["ready".to_owned()])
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
            (["mc", "alias", "set", ..], "ready") => {}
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
        let words = translate(["/bin/sh", "-c", text].map(OsString::from).to_vec()).ok()?;
        words.join(std::ffi::OsStr::new(" ")).into_string().ok()
    }

    #[test]
    fn health_checks_ask_the_server() {
        for check in [
            "mc ready local",
            "mc alias set own http://localhost:9000 $USER $PASSWORD && /usr/bin/mc --insecure ready own",
            "curl -sf http://minio:9000/minio/health/live > /dev/null 2>&1 || exit 1",
            "curl -f http://localhost:9001/",
            "timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9000' || exit 1",
        ] {
            assert_eq!(shell(check).as_deref(), Some("ringfort ready"), "{check}");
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
