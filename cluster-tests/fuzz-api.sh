#!/usr/bin/env bash
# Sends random requests, valid and invalid ones, to every operation of the API of a node with TLS and tokens.
#
#     fuzz-api.sh PATH_OF_CAMPANILE [SECONDS]
#
# Fails on a response with 5xx, and on one that the OpenAPI document does not describe. Installs schemathesis from PyPI.
set -euo pipefail

program=$(realpath "$1") seconds=${2:-300}
work=$(mktemp -d)
finish() {
    [[ -z ${node:-} ]] || kill "$node" && wait "$node" || true
    rm -rf "$work"
}
trap finish EXIT
trap 'exit 1' INT TERM

cd "$work"
python3 -m venv tools
tools/bin/pip install --quiet 'schemathesis>=4.32,<5'

# A loopback address of its own, so that the usual ports are free.
host=127.$((RANDOM % 230 + 16)).$((RANDOM % 250)).1
"$program" init "$host" --dir "$work" --install-dir "$work/$host" --data-dir "$work/data" > init.log 2>&1
# Random URLs must not be called.
printf '\n[egress]\ndeny = ["0.0.0.0/0", "::/0"]\n' >> "$host/campanile.toml"
"$program" serve --config "$host/campanile.toml" > node.log 2>&1 &
node=$!
export CAMPANILE_CA_FILE=$work/ca.pem CAMPANILE_ENDPOINT=https://$host:7700
"$program" health --wait 30s > /dev/null

# These two never end, or replace the data of the node.
status=0
tools/bin/schemathesis run "$CAMPANILE_ENDPOINT/v1/openapi.json" \
    --header "Authorization: Bearer $(< "$host/admin.token")" --tls-verify "$CAMPANILE_CA_FILE" \
    --exclude-path /v1/ledger/stream --exclude-path /v1/restore \
    --checks not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance \
    --phases examples,coverage,fuzzing --max-time "$seconds" --continue-on-failure --warnings off || status=$?
grep -E 'panicked| ERROR ' node.log && status=1
"$program" health > /dev/null || status=1
exit $status
