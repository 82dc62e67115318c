#!/usr/bin/env bash
# Upgrades a running cluster of the released program to this source tree, for `make compat`.
#
# Builds the release from the history of the repository, with its SDKs, and keeps it in target/compat.
# RELEASED_BINARY names an existing binary of the release; then only the SDKs are built. SEED repeats a run.
# Needs git, Python 3.10, Go 1.22 and Node.js 20.
set -euo pipefail
released_binary=${RELEASED_BINARY:+$(realpath -e "$RELEASED_BINARY")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
release=ac38a4288b2bdd6e4beb32a7783d3d5b3f577630
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
cache=$target/compat/${release:0:8}

for tool in git python3 go node npm; do
  command -v "$tool" >/dev/null || { echo "$tool is not installed; the released SDKs need it" >&2; exit 2; }
done

if [ ! -d "$cache/source" ]; then
  if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
    echo "commit ${release:0:8} is not in this repository; use a full clone, or run: git fetch --unshallow" >&2
    exit 2
  fi
  mkdir -p "$cache/unpacking"
  git archive "$release" | tar -x -C "$cache/unpacking"
  # The release also optimizes procedural macros. Without that, it can use the compiled dependencies of this tree.
  sed -i '/^\[profile.dev.package."\*"\]/,/^$/{/^opt-level/d}' "$cache/unpacking/Cargo.toml"
  mv "$cache/unpacking" "$cache/source"
fi

echo "Building the release (some minutes the first time) ..."
install -CD cluster-tests/compat/v4/programs/program.rs "$cache/source/node/client/examples/program.rs"
wanted=(--config=profile.dev.opt-level=2 --example program)
[ -n "$released_binary" ] || wanted+=(--bin campanile)
# Both trees have one build folder, so that they share their compiled dependencies. Cargo would take a crate of one tree
# for that of the other, unless their profiles differ.
for crate in campanile campanile-{core,storage,raft,api,client,server,cli}; do
  wanted+=(--config="profile.dev.package.$crate."{codegen-units=15,opt-level=0,debug=false})
done
(cd "$cache/source" && CARGO_BUILD_BUILD_DIR=$target CARGO_INCREMENTAL=0 \
  cargo build --workspace --locked --target-dir "$cache/target" "${wanted[@]}")

programs=("$cache/target/debug/examples/program")
for language in python go typescript; do
  cluster-tests/compat/build-program.sh "$language" "$cache/source" "$cache/$language"
  programs+=("$cache/$language/program")
done

echo "Building this source tree ..."
cargo build --workspace --locked --bin campanile --example upgrade

CAMPANILE_BINARY=$target/debug/campanile "$target/debug/examples/upgrade" \
  "${released_binary:-$cache/target/debug/campanile}" "${programs[@]}"
