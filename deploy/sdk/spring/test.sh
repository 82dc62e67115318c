#!/usr/bin/env bash
# Tests the starter with real nodes on Spring Boot 3 and 4, for `make spring`. `make check` has its unit tests.
#
# CAMPANILE_BINARY names another program than that of `cargo build`. SEED repeats the cron expressions of a run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
target=$(realpath -m ../../../target)
CAMPANILE_BINARY=$(realpath "${CAMPANILE_BINARY:-$target/debug/campanile}")
export CAMPANILE_BINARY SEED=${SEED:-${SEED_BASE:-$RANDOM}}
venv=${VENV:-$target/sdk-spring}
maven() { mvn --batch-mode --quiet "$@"; }

echo "SEED=$SEED"
# One jar serves both versions, so Boot 4 gets the classes that were compiled for Boot 3.
maven clean test-compile
for boot in 3 4; do
  echo "-- Spring Boot $boot"
  maven "-Pboot$boot" dependency:build-classpath surefire:test -Dtest='*Test,*IT'
  grep --no-filename -e '^Tests run' -e '^SEED=' target/surefire-reports/*.txt
done

echo "-- conformance"
python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check pytest==9.2.0
"$venv/bin/pytest" --quiet --tb=short ../conformance --adapters
