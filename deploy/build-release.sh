#!/usr/bin/env bash
# Builds the binary of a release with profile-guided optimization, and prints its path. Takes up to an hour on
# two cores. Needs llvm-profdata and the tools of build-static.sh.
#
# The first build counts how often each branch runs in a short benchmark. The second build uses these counts to inline
# frequent calls. See docs/performance.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Prefers the tool of the Rust toolchain, because the format of profiles changes between versions of LLVM.
PATH="$(rustc --print target-libdir)/../bin:$PATH"
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
if [[ $(llvm-profdata --version 2>/dev/null) != *"version $llvm."* ]]; then
  echo "error: llvm-profdata $llvm is not installed; run: rustup component add llvm-tools" >&2
  exit 1
fi

# A new directory for each run, because Cargo does not notice a changed profile with the same path.
profiles=$(mktemp -d)
trap 'rm -rf "$profiles"' EXIT

cargo build --release --locked -p campanile-cluster-tests --no-default-features --bin bench >&2
binary=$(RUSTFLAGS="-C profile-generate" deploy/build-static.sh)
mv "$binary" "$profiles/campanile"
LLVM_PROFILE_FILE="$profiles/%m.profraw" CAMPANILE_BINARY="$profiles/campanile" \
  "${CARGO_TARGET_DIR:-target}/release/bench" --quick >&2
llvm-profdata merge --output="$profiles/merged.profdata" "$profiles"/*.profraw
RUSTFLAGS="-C profile-use=$profiles/merged.profdata" deploy/build-static.sh
