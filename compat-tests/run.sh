#!/usr/bin/env bash
# Runs third-party S3 clients against a cluster of three nodes and two gateways, started from RINGFORT_BIN.
#
#   compat-tests/run.sh [--suite boto3|aws-cli|sdks|hostile|faults|deploy|default|all]... [--full] [-- more pytest arguments]
#   compat-tests/run.sh --test FILE[::TEST]   runs one file or test, such as boto3/test_tags.py
#   compat-tests/run.sh --prepare        only makes the Python environments
#   compat-tests/run.sh --soak [--help]  runs the soak test instead, which has flags of its own
#
# --full gives the fault tests their full sizes. Environments are kept in
# compat-tests/.venv (VENV_DIR overrides). Histories are judged by RINGFORT_CHECK_HISTORY, or the `check_history` beside
# RINGFORT_BIN (cargo build -p ringfort-test-programs --bin check_history). HAProxy is used when it is installed; CI installs Debian's package.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
suites=()
paths=()
while [ $# -gt 0 ]; do
    case "$1" in
        --suite) suites+=("${2:?--suite needs a name}"); shift 2 ;;
        --test) paths+=("${2:?--test needs a file}"); shift 2 ;;
        --full) export RINGFORT_FULL=1; shift ;;
        --prepare) is_preparing=1; shift ;;
        --soak) is_soaking=1; shift; break ;;
        --) shift; break ;;
        -h | --help) sed -n '2,11p' "$0" | cut -c3-; exit 0 ;;
        *) echo "unknown argument $1 (--help)" >&2; exit 2 ;;
    esac
done
[ -n "${suites[*]}${paths[*]}" ] || suites=(all)
for suite in "${suites[@]}"; do
    case "$suite" in
        # The longest files come first, so that no worker is left alone with one at the end.
        all) paths+=(aws-cli sdks faults deploy hostile boto3) ;;
        default) mapfile -t -O ${#paths[@]} paths < <(sed -n 's/^compat-tests //p' "$here/../tests/default-tests.txt") ;;
        boto3 | aws-cli | sdks | hostile | faults | deploy) paths+=("$suite") ;;
        *) echo "no suite $suite: boto3, aws-cli, sdks, hostile, faults, deploy, default, all" >&2; exit 2 ;;
    esac
done
if [ -z "${RINGFORT_ENDPOINTS:-}${is_preparing:-}" ]; then
    : "${RINGFORT_BIN:?set RINGFORT_BIN to the ringfort binary, or RINGFORT_ENDPOINTS to a running server}"
    RINGFORT_BIN="$(realpath "$RINGFORT_BIN")"
    export RINGFORT_BIN
fi

venvs="${VENV_DIR:-$here/.venv}"
# shellcheck source=tools/toolchain.sh
. "$here/../tools/toolchain.sh"
echo "== environments in $venvs"
need_environment "$venvs/tests" "$here/requirements.txt"
# The CLI pins another botocore than boto3 does, so it lives apart.
need_environment "$venvs/aws-cli" "$here/requirements-aws-cli.txt"
[ -z "${is_preparing:-}" ] || exit 0
[ -z "${is_soaking:-}" ] || PYTHONPATH=$here exec "$venvs/tests/bin/python" -P -m soak "$@"
export AWS_CLI="$venvs/aws-cli/bin/aws"

cd "$here"
echo "== ${paths[*]}"
exec "$venvs/tests/bin/python" -m pytest -p no:cacheprovider -v --tb=short -s "${paths[@]}" "$@"
