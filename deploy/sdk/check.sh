#!/usr/bin/env bash
# Checks and tests the SDKs with a real node, for `make sdks`. Installs their tools into `target` and `node_modules`.
#
# Skips a language that is not installed, or too old. With CI=true, that is an error.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
target=$(cd ../.. && pwd)/target
export CAMPANILE_BINARY=$target/debug/campanile

check_python() {
  cd python
  python3 -m venv "$target/sdk-python"
  PATH="$target/sdk-python/bin:$PATH"
  pip install --quiet --editable '.[dev]'
  mypy
  ruff check --no-cache
  ruff format --no-cache --check
  pytest --quiet
}

check_go() {
  cd go
  gofmt -d . | diff /dev/null -
  go vet ./...
  go test -count=1 ./...
}

check_typescript() {
  cd typescript
  # Installs the tools again only after a change.
  test node_modules/.package-lock.json -nt package-lock.json || npm ci
  npm run --silent lint
  npm test --silent
}

# Runs a check in a shell of its own if the first command finds the language.
check() {
  local language=$1 needs=$2 finds=$3
  if ! bash -c "$finds" >/dev/null 2>&1; then
    echo "$needs is missing: the SDK for $language is NOT tested"
    test -z "${CI:-}"
    return
  fi
  echo "-- SDK for $language"
  (set -e; "check_$language")
}

check python "Python 3.10 with venv" "python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 10))'"
check go "Go 1.22" "printf 'go1.22\n%s\n' \$(go env GOVERSION) | sort --check --version-sort"
check typescript "Node.js 20 with npm" "npm --version && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)'"
