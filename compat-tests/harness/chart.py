"""Renders the Helm chart: with helm where it is installed, else with the little of its language that the chart uses."""

import base64
import hashlib
import json
import os
import re
import secrets
import shutil
import string
import subprocess
from pathlib import Path

CHART = Path(__file__).resolve().parents[2] / "deploy" / "helm" / "ringfort"
TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[()|]|[^\s()|]+')


def read_yaml(text):
    """All documents of a YAML text. The environment of the aws CLI has a parser."""
    read = "import json, sys, yaml; json.dump([d for d in yaml.safe_load_all(sys.stdin) if d], sys.stdout)"
    python = Path(os.environ["AWS_CLI"]).parent / "python"
    done = subprocess.run([python, "-c", read], input=text, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def dig(*words):
    """The words are the keys of nested maps, a default, and the outermost map."""
    *keys, default, found = words
    for key in keys:
        if key not in found:
            return default
        found = found[key]
    return found


def include(name, scope):
    """_helpers.tpl ends with its only definition."""
    _, body = (CHART / "templates" / "_helpers.tpl").read_text().split(f'{{{{- define "{name}" }}}}')
    return Template(dict(scope)).render(body.removesuffix("{{- end }}\n").rstrip())


FUNCTIONS = {
    "and": lambda *values: all(values),
    "or": lambda *values: any(values),
    "dig": dig,
    "include": include,
    "not": lambda value: not value,
    "print": lambda *values: "".join(map(str, values)),
    "default": lambda other, value=None: value or other,
    "ne": lambda one, other: one != other,
    "dict": lambda *items: dict(zip(items[::2], items[1::2], strict=True)),
    "merge": lambda first, second: second | first,
    "get": lambda mapping, key: mapping.get(key, ""),
    "ternary": lambda one, other, condition: one if condition else other,
    "int": int,
    "until": range,
    "replace": lambda old, new, text: text.replace(old, new),
    "upper": str.upper,
    "b64enc": lambda text: base64.b64encode(text.encode()).decode(),
    "sha256sum": lambda text: hashlib.sha256(text.encode()).hexdigest(),
    "randAlphaNum": lambda count: "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(count)),
    "indent": lambda count, text: "\n".join(" " * count + line for line in text.split("\n")),
    "toJson": json.dumps,
    # What `helm template` finds, too: there is no cluster to ask.
    "lookup": lambda *_: {},
    ".Files.Get": lambda name: (CHART / name).read_text(),
}


class Template:
    """Pipelines, variables, `range` without nesting or around a whole file, and `if` with at most one `else` or `else if`."""

    def __init__(self, scope):
        self.scope = scope

    def value(self, tokens):
        """A pipeline up to its end or closing bracket; takes its tokens."""
        piped = []
        while True:
            terms = []
            while tokens and tokens[0] not in "|)":
                terms.append(self.term(tokens))
            first, *rest = terms
            rest = [term() if callable(term) else term for term in rest]
            result = first(*rest, *piped) if callable(first) else first
            if not tokens or tokens.pop(0) == ")":
                return result
            piped = [result]

    def term(self, tokens):
        token = tokens.pop(0)
        if token == "(":
            result = self.value(tokens)
            # A field of what is in the brackets.
            if tokens and re.fullmatch(r"\.\w+", tokens[0]):
                result = (result or {}).get(tokens.pop(0)[1:])
            return result
        if token in FUNCTIONS:
            return FUNCTIONS[token]
        if token[0] == '"' or token.isdigit():
            return json.loads(token)
        if token.startswith("$."):
            token = token[1:]
        if token in ("$", ".") and token not in self.scope:
            return self.scope
        if token[0] == "$" or token == ".":
            return self.scope[token]
        found = self.scope
        for name in token.removeprefix(".").split("."):
            found = found.get(name)
        return found

    def repeat(self, loop):
        return "".join(Template(self.scope | {".": item}).render(loop[2]) for item in self.value(TOKEN.findall(loop[1])) or ())

    def render(self, text):
        text = re.sub(r"\s*\{\{-", "{{", text)
        if whole := re.fullmatch(r"\{\{ range (\$\w+) := (.*?) \}\}(.*)\{\{ end \}\}\n", text, re.S):
            return "".join(Template(self.scope | {whole[1]: it}).render(whole[3]) for it in self.value(TOKEN.findall(whole[2])))
        text = re.sub(r"\{\{ range (.*?) \}\}(.*?)\{\{ end \}\}", self.repeat, text, flags=re.S)
        out, shown = [], [True]
        for plain, code in re.findall(r"(.*?)(?:\{\{\s*(.*?)\s*\}\}|\Z)", text, re.S):
            if all(shown):
                out.append(plain)
            if code == "end":
                shown.pop()
            elif code.startswith("if "):
                shown.append(all(shown) and bool(self.value(TOKEN.findall(code[3:]))))
            elif code == "else":
                shown[-1] = all(shown[:-1]) and not shown[-1]
            elif code.startswith("else if "):
                shown[-1] = all(shown[:-1]) and not shown[-1] and bool(self.value(TOKEN.findall(code[8:])))
            elif code and all(shown):
                name, is_set, expression = code.partition(" := ")
                result = self.value(TOKEN.findall(expression if is_set else code))
                if is_set:
                    self.scope[name] = result
                else:
                    out.append(str(result))
        return "".join(out)


def by_helm(release, values):
    given = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    done = subprocess.run(["helm", "template", release, CHART, *given], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return named(read_yaml(done.stdout))


def by_hand(release, values):
    (defaults,), (chart,) = (read_yaml((CHART / name).read_text()) for name in ("values.yaml", "Chart.yaml"))
    scope = {
        "Release": {"Name": release, "Namespace": "default", "Revision": 1, "IsInstall": True},
        "Chart": {"AppVersion": chart["appVersion"]},
        "Values": defaults | {key: defaults[key] | value if isinstance(value, dict) else value for key, value in values.items()},
    }
    files = sorted((CHART / "templates").glob("*.yaml"))
    return named(read_yaml("\n---\n".join(Template(dict(scope)).render(file.read_text()) for file in files)))


def named(documents):
    return {(document["kind"], document["metadata"]["name"]): document for document in documents}


def has_helm():
    return shutil.which("helm") is not None


def rendered(release, **values):
    """The manifests by kind and name."""
    return (by_helm if has_helm() else by_hand)(release, values)
