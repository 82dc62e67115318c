#!/usr/bin/env bash
# Builds a binary with the profile `dist` that needs no libraries of the system, and prints its path. Needs Rust, a C
# compiler, make, Python and Node.js. Passes RUSTFLAGS on to the compiler.
#
# The image and the package are built around this file. It contains glibc, which resolves host names in a static program
# since version 2.34, and the time zone data.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# Fails without Node.js: a package always has the dashboard and the manual.
make manual >&2
make ui >&2
target=$(uname -m)-unknown-linux-gnu
# With --target, RUSTFLAGS does not apply to build scripts and procedural macros, which cannot be static.
RUSTFLAGS="-C target-feature=+crt-static ${RUSTFLAGS:-}" \
  cargo build --profile dist --locked --target "$target" -p campanile --bin campanile >&2
install -D -m 0755 "${CARGO_TARGET_DIR:-target}/$target/dist/campanile" target/static/campanile
echo target/static/campanile
