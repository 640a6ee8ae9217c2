#!/usr/bin/env bash
# Lints the Python, shell and Go files, and type-checks the Python that is not a test. The files in lint-exempt.txt are left out.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/toolchain.sh
need_packages git procps python3-venv shellcheck

venv=${VENV_DIR:-$PWD/target/client-environments}/lint
need_environment "$venv" tools/lint-requirements.txt

# files EXTENSION [INTERPRETER]: the files of a language, by their names or their first lines. Works in a source archive too.
files() {
  {
    git grep --no-index --exclude-standard -l '' -- "*.$1"
    [ $# -eq 1 ] || git grep --no-index --exclude-standard -nE "^#!.*$2" | sed -n 's/:1:#!.*//p'
  } | sort -u | grep -vxFf tools/lint-exempt.txt
}

mapfile -t python < <(files py python)
mapfile -t python_source < <(files py python | grep -vE '(^|/)(test_[^/]*|conftest)\.py$')
mapfile -t shell < <(files sh '(/|ba)sh')
mapfile -t go_packages < <(files go | xargs -r dirname | sort -u)

"$venv/bin/ruff" check --no-cache "${python[@]}"
"$venv/bin/ruff" format --no-cache --check "${python[@]}"
"$venv/bin/mypy" --cache-dir "$venv/cache" --strict --no-namespace-packages --ignore-missing-imports --follow-imports silent --allow-untyped-calls "${python_source[@]}"
shellcheck --external-sources "${shell[@]}"
if command -v go >/dev/null; then
  for package in "${go_packages[@]}"; do (cd "$package" && go vet .); done
else
  echo "Go is not installed, so these are neither vetted nor run: ${go_packages[*]}"
fi
