#!/usr/bin/env bash
# Builds the binary of a release with profile-guided optimization, and prints its path. Takes up to an hour on
# two cores. Needs llvm-profdata, llvm-bolt on x86-64, and the tools of build-static.sh.
#
# The first build counts how often each branch runs in a short benchmark. The second build uses these counts to inline
# frequent calls. BOLT then counts again in the linked program, and moves the code that runs into one small area.
# See docs/development/performance.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Prefers the tool of the Rust toolchain, because the format of profiles changes between versions of LLVM.
PATH="$(rustc --print target-libdir)/../bin:$PATH"
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
if [[ $(llvm-profdata --version 2>/dev/null) != *"version $llvm."* ]]; then
  echo "error: llvm-profdata $llvm is not installed; run: rustup component add llvm-tools" >&2
  exit 1
fi
if [[ $(uname -m) == x86_64 ]] && ! command -v llvm-bolt >/dev/null; then
  echo "error: llvm-bolt is not installed; install the package bolt-19, and add /usr/lib/llvm-19/bin to PATH" >&2
  exit 1
fi

# A new directory for each run, because Cargo does not notice a changed profile with the same path.
profiles=$(mktemp -d)
trap 'rm -rf "$profiles"' EXIT

# Runs the short benchmark with the instrumented program.
record() {
  CAMPANILE_BINARY="$profiles/campanile" "${CARGO_TARGET_DIR:-target}/release/bench" --quick >&2
}

cargo build --release --locked -p campanile-cluster-tests --no-default-features --bin bench >&2
binary=$(RUSTFLAGS="-C profile-generate" deploy/build-static.sh)
mv "$binary" "$profiles/campanile"
LLVM_PROFILE_FILE="$profiles/%m.profraw" record
llvm-profdata merge --output="$profiles/merged.profdata" "$profiles"/*.profraw
export RUSTFLAGS="-C profile-use=$profiles/merged.profdata"

# The steps with BOLT are tested only on x86-64.
if [[ $(uname -m) != x86_64 ]]; then
  deploy/build-static.sh
  exit
fi

# BOLT needs the relocations. Its counters start from DT_INIT and are saved from DT_FINI if these exist, but a static
# program never calls them.
RUSTFLAGS+=" -C link-arg=-Wl,--emit-relocs,-init=none,-fini=none"
binary=$(deploy/build-static.sh)
mv "$binary" "$profiles/linked"

# Moves only Rust functions. BOLT prints errors about some assembly of ring and glibc, and leaves it where it is.
bolt() {
  llvm-bolt "$profiles/linked" -funcs='_ZN.*,_R.*' "$@" >&2
}
bolt -instrument -instrumentation-file="$profiles/counts" -instrumentation-file-append-pid -o "$profiles/campanile"
record
merge-fdata "$profiles"/counts.*.fdata > "$profiles/merged.fdata"
bolt -data="$profiles/merged.fdata" -reorder-blocks=ext-tsp -reorder-functions=cdsort -split-functions -split-all-cold \
  -split-eh -update-debug-sections -o "$binary"
echo "$binary"
