#!/usr/bin/env bash
# Checks and tests the SDKs and the example application with real nodes, for `make sdks`. Installs their tools into `target`
# and `node_modules`. CAMPANILE_BINARY and CAMPANILE_RUST_DRIVER name other programs than those of `cargo build`.
#
# Skips a language that is not installed or too old, and Rust if its driver is not built. With CI=true, that is an error.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
CAMPANILE_BINARY=$(realpath "${CAMPANILE_BINARY:-$root/target/debug/campanile}")
export CAMPANILE_BINARY CAMPANILE_RUST_DRIVER=${CAMPANILE_RUST_DRIVER:-$root/target/debug/examples/driver}
sdk=$root/deploy/sdk shop=$root/deploy/examples/shop venv=$root/target/sdk-python
logs=$(mktemp -d)
# The process group of each check that runs.
declare -A checks=()
clean_up() {
  for group in "${checks[@]}"; do kill -- "-$group" || true; done
  rm -r "$logs"
}
trap clean_up EXIT

check_python() {
  cd "$sdk/python"
  python3 -m venv "$venv"
  PATH="$venv/bin:$PATH"
  pip install --quiet --editable '.[dev]'
  mypy
  ruff check --no-cache
  ruff format --no-cache --check
  pytest --quiet

  cd "$sdk/conformance"
  mypy
  ruff check --no-cache
  ruff format --no-cache --check

  cd "$shop/python"
  # The SDK stays installed as editable.
  pip install --quiet --requirement <(grep -v sdk/python requirements.txt)
  mypy --strict --cache-dir=/dev/null app.py
  ruff check --no-cache
  ruff format --no-cache --check
}

check_go() {
  cd "$sdk/go"
  gofmt -d . "$shop/go" | diff /dev/null -
  go vet ./...
  go test -count=1 ./...

  cd "$shop/go"
  go vet ./...
  go test -count=1 ./...
}

# Installs the packages of a folder again only after a change.
npm_install() {
  test node_modules/.package-lock.json -nt package-lock.json || npm ci --no-audit --no-fund
}

check_typescript() {
  cd "$sdk/typescript"
  npm_install
  # This also lints the example.
  npm run --silent lint
  npm test --silent

  cd "$shop/typescript"
  npm_install
  npm run --silent build
}

failed=() passed=()

# Starts a check in the background if the command finds the language.
start() {
  local language=$1 needs=$2 finds=$3
  if bash -c "$finds" >/dev/null 2>&1; then
    # Without job control, the tests would ignore SIGINT.
    set -m
    "check_$language" </dev/null >"$logs/$language" 2>&1 &
    set +m
    checks[$language]=$!
  else
    echo "$needs is missing: the SDK for $language is NOT tested"
    [[ -z ${CI:-} ]] || failed+=("$language")
  fi
}

start python "Python 3.10 with venv" "python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 10))'"
start go "Go 1.22" "printf 'go1.22\n%s\n' \$(go env GOVERSION) | sort --check --version-sort"
start typescript "Node.js 20 with npm" "npm --version && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)'"

for language in "${!checks[@]}"; do
  echo "-- SDK for $language"
  if wait "${checks[$language]}"; then passed+=("$language"); else failed+=("$language"); fi
  unset "checks[$language]"
  cat "$logs/$language"
done

conforming=("${passed[@]}")
if [[ -x $CAMPANILE_RUST_DRIVER ]]; then
  conforming+=(rust)
else
  echo "$CAMPANILE_RUST_DRIVER is missing: the SDK for rust is NOT tested; run: make sdks"
  [[ -z ${CI:-} ]] || failed+=(rust)
fi

# Both tests use the Python SDK themselves.
if [[ " ${passed[*]} " == *" python "* ]]; then
  echo "-- conformance of ${conforming[*]}"
  languages=${conforming[*]}
  "$venv/bin/pytest" --quiet --tb=short "$sdk/conformance" -k "${languages// / or }" || failed+=(conformance)
  echo "-- example application in ${passed[*]}"
  SHOP_LANGUAGES=${passed[*]} PYTHONPATH=$root/deploy/tests \
    "$venv/bin/pytest" --quiet -p no:cacheprovider "$shop/test_shop.py" || failed+=(example)
else
  echo "The conformance and the example application are NOT tested: their tests need the SDK for python"
fi

if ((${#failed[@]} > 0)); then
  echo "error: these checks have failed: ${failed[*]}" >&2
  exit 1
fi
