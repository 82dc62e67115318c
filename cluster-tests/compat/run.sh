#!/usr/bin/env bash
# Checks that the previous release can be upgraded to this source tree, for `make compat`.
#
# Builds the release from the history of the repository, with its SDKs, and keeps it in target/compat. PREVIOUS_BINARY
# names an existing binary of it; then only its SDKs are built. The check `refusal` needs the release before that one
# instead, or OLDER_BINARY. SEED repeats a run. docs/development/formats.md explains CHECKS and LANGUAGES.
# Needs git and Python 3.10. The checks `cluster` and `applications` also need venv, Go 1.22 and Node.js 20.8.
set -euo pipefail
previous_version=11
previous_commit=3833605d04ba1ed8a939aec353092040bae67f9a
older_commit=8357c89c37f0b2af3559842b219cb2a8c7a03d04

read -r -a languages <<<"${LANGUAGES:-python go typescript rust}"
read -r -a checks <<<"${CHECKS:-cluster commands applications}"
previous_binary=${PREVIOUS_BINARY:+$(realpath -e "$PREVIOUS_BINARY")}
older_binary=${OLDER_BINARY:+$(realpath -e "$OLDER_BINARY")}
needs_previous=false needs_sdks=false needs_older=false
tools=(git python3)
for check in "${checks[@]}"; do
  case $check in
  cluster | applications) needs_previous=true needs_sdks=true tools+=(go node npm) ;;
  commands) needs_previous=true ;;
  refusal) needs_older=true ;;
  *) echo "there is no check $check; the checks are: cluster commands applications refusal" >&2 && exit 2 ;;
  esac
done
for tool in "${tools[@]}"; do
  command -v "$tool" >/dev/null || { echo "$tool is not installed; the selected checks need it" >&2; exit 2; }
done
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
profile=${TEST_PROFILE:-dev}
built=${profile/#dev/debug}
previous=$target/compat/v$previous_version
older=$target/compat/v$((previous_version - 1))

# Prints the sections of a manifest that are profiles (1), or the others (0).
sections() {
  awk -v wanted="$1" '/^\[/ { is_profile = /^\[profile\./ } is_profile + 0 == wanted'
}

unpack() {
  local commit=$1 cache=$2
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "commit ${commit:0:8} is not in this repository; use a full clone, or run: git fetch --unshallow" >&2
    exit 2
  fi
  if [ ! -d "$cache/source" ]; then
    mkdir -p "$cache/unpacking"
    git archive "$commit" | tar -x -C "$cache/unpacking"
    # For rust-program.rs. A compiled crate does not know its path otherwise.
    printf '#[doc(hidden)]\npub const SOURCE: &str = env!("CARGO_MANIFEST_DIR");\n' >>"$cache/unpacking/node/client/src/lib.rs"
    mv "$cache/unpacking" "$cache/source"
  fi
  # With the profiles of this tree, the release can use its compiled dependencies.
  { git show "$commit:Cargo.toml" | sections 0; sections 1 <Cargo.toml; } >"$cache/source/Cargo.toml"
}

# Builds targets of the unpacked release of a format version.
build() {
  local version=$1 cache=$target/compat/v$1 wanted=("${@:2}")
  echo "Building the release of format version $version (some minutes the first time) ..."
  # All trees have one build folder, so that they share their compiled dependencies. Cargo would take a crate of one tree
  # for that of another, unless their profiles differ.
  for crate in campanile campanile-{core,storage,raft,api,client,server,cli,archive,process}; do
    wanted+=(--config="profile.$profile.package.$crate."{"codegen-units=$((20 + version))",opt-level=0,debug=false})
  done
  (cd "$cache/source" && CARGO_BUILD_BUILD_DIR=$target CARGO_INCREMENTAL=0 \
    cargo build --workspace --locked --profile "$profile" --target-dir "$cache/target" "${wanted[@]}")
}

if $needs_older && [[ -z $older_binary ]]; then
  unpack "$older_commit" "$older"
  build $((previous_version - 1)) --bin campanile
  older_binary=$older/target/$built/campanile
fi
if $needs_previous && [[ -z $previous_binary ]]; then
  unpack "$previous_commit" "$previous"
  build "$previous_version" --bin campanile
  previous_binary=$previous/target/$built/campanile
fi
programs=(--bin campanile)
if $needs_sdks; then
  unpack "$previous_commit" "$previous"
  example=$previous/source/node/client/examples/program
  install -CD -m 644 cluster-tests/compat/rust-program.rs "$example/main.rs"
  install -C -m 644 "cluster-tests/compat/v$previous_version/programs/program.rs" "$example/"
  build "$previous_version" --example program --example driver
  for language in python go typescript; do
    cluster-tests/compat/build-program.sh "$previous_version" "$language" "$previous/source" "$previous/$language"
  done
  programs+=(--example upgrade --example driver)
fi
echo "Building this source tree ..."
cargo build --workspace --locked --profile "$profile" "${programs[@]}"
binary=$target/$built/campanile

for check in "${checks[@]}"; do
  case $check in
  cluster)
    CAMPANILE_BINARY=$binary "$target/$built/examples/upgrade" "$previous_binary" "$previous/source" \
      "$previous/target/$built/examples/program" "$previous"/{python,go,typescript}/program
    ;;
  commands)
    python3 -B cluster-tests/compat/commands/compare.py "$previous_binary" "$binary"
    python3 -B cluster-tests/compat/commands/imports.py "$previous_binary" "$binary"
    ;;
  applications)
    # No SDK is installed here, so each program loads the one that its PYTHONPATH names.
    venv=$target/compat/venv
    [[ -x $venv/bin/pip ]] || python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement deploy/sdk/python/tests/adapters/requirements.txt
    PYTHONPATH=$PWD/deploy/tests "$venv/bin/python" -B cluster-tests/compat/sdks/check.py \
      --release "$previous/source" "$previous_binary" "$previous/target/$built/examples/driver" \
      --today "$PWD" "$binary" "$target/$built/examples/driver" \
      --folder "$target/compat/applications" --languages "${languages[@]}"
    ;;
  refusal)
    PYTHONPATH=$PWD/deploy/tests python3 -B cluster-tests/compat/refusal.py "$older_binary" "$binary"
    ;;
  esac
done
