#!/usr/bin/env bash
# Packs a binary for this machine and its licences into the archive that install.sh installs, and lists it in SHA256SUMS:
# build-archive.sh BINARY DIRECTORY
#
# Also runs on macOS, where it needs GNU tar as `gtar`.
set -euo pipefail
if (($# != 2)); then
  echo "usage: build-archive.sh BINARY DIRECTORY" >&2
  exit 2
fi
binary=$1 out=$2
if [[ "$(uname -s) $(uname -m)" == "Darwin arm64" ]]; then
  platform=macos-arm64 checksum=(shasum -a 256) tar=gtar
else
  checksum=(sha256sum) tar=tar
  # Machine type in the ELF header.
  case $(od -An -tx1 -j18 -N1 "$binary" | tr -d ' ') in
    3e) platform=linux-amd64 ;;
    b7) platform=linux-arm64 ;;
    *) echo "error: name a binary for Linux on x86-64 or arm64, or run this on a Mac with arm64" >&2; exit 1 ;;
  esac
fi
archive=campanile-v$("$binary" --version | cut -d ' ' -f 2)-$platform.tar.gz

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
install -m 0755 "$binary" "$work/campanile"
"$(dirname "${BASH_SOURCE[0]}")/build-licenses.py" "$work" || [[ ${CI:-} != true ]]
mkdir -p "$out"
(cd "$work" && "$tar" --create --gzip --owner=0 --group=0 --mode=u=rwX,go=rX -- campanile *LICENSE*) >"$out/$archive"
cd "$out"
"${checksum[@]}" "$archive" >SHA256SUMS
