#!/usr/bin/env bash
# Tests the adapter for Celery, and compares it with django-celery-beat in a generated Django project. Also runs the
# Django and Flask projects of the manual. Installs its Python packages into `target`.
# Needs the programs of Redis and PostgreSQL, and starts its own servers.
# SHORT=1 runs the form for CI. CAMPANILE_BINARY names another program than that of `cargo build`, and SEED repeats a run.
# Arguments go to pytest.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../../.." && pwd)
CAMPANILE_BINARY=$(realpath "${CAMPANILE_BINARY:-$root/target/debug/campanile}")
export CAMPANILE_BINARY PYTHONDONTWRITEBYTECODE=1
venv=$root/target/sdk-python-adapters

if ! command -v redis-server >/dev/null; then
  echo "error: redis-server is missing; install the package redis-server" >&2
  exit 1
fi
if ! command -v initdb >/dev/null && ! compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null; then
  echo "error: PostgreSQL is missing; install the package postgresql" >&2
  exit 1
fi

cd "$root/deploy/sdk/python"
[[ -x $venv/bin/pip ]] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check --editable '.[celery]' --requirement tests/adapters/requirements.txt

pytest=("$venv/bin/pytest" --quiet --capture=no)
if [[ ${SHORT:-} != 1 ]]; then
  exec "${pytest[@]}" tests/adapters "$@"
fi

# Both halves mostly wait.
exec 3< <("${pytest[@]}" tests/adapters/test_{celery,celery_polling,celery_timers,django_celery_beat}.py "$@" 2>&1)
in_process=$! status=0
"${pytest[@]}" tests/adapters/test_{celery_start,django,django_commands,pydantic,sentry,web_frameworks}.py "$@" || status=$?
cat <&3
wait "$in_process" || status=$?
exit "$status"
