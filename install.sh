#!/bin/sh
# Installs campanile for the current user, on Linux or macOS. Needs curl or wget, and no root.
#
#   CAMPANILE_VERSION   the release, such as 0.2.0; the latest by default
#   CAMPANILE_PREFIX    the binary goes to bin below it, and the licences to share/doc/campanile; ~/.local by default
#   CAMPANILE_BASE_URL  a mirror with the archives and SHA256SUMS of one release
#
# The braces make the shell read the whole script first, so that a truncated download of it runs nothing.
{
set -eu
releases=https://HOST/REPO/releases

fail() {
  echo "error: $*" >&2
  exit 1
}

has() {
  command -v "$1" >/dev/null
}

# Prints the platform as the names of the archives have it.
find_platform() {
  machine="$(uname -s) $(uname -m)"
  # Under Rosetta, uname reports an Intel processor.
  if [ "$machine" = "Darwin x86_64" ] && [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]; then
    machine="Darwin arm64"
  fi
  case $machine in
    "Linux x86_64") echo linux-amd64 ;;
    "Linux aarch64" | "Linux arm64") echo linux-arm64 ;;
    "Darwin arm64") echo macos-arm64 ;;
    *) fail "there is no archive for $machine; use the container image, or build from source" ;;
  esac
}

find_base_url() {
  if [ -n "${CAMPANILE_BASE_URL:-}" ]; then
    echo "${CAMPANILE_BASE_URL%/}"
  elif [ "${releases#https://HOST/}" != "$releases" ]; then
    fail "this script does not know its repository yet; set CAMPANILE_BASE_URL to the URL of the archives"
  elif [ -n "$version" ]; then
    echo "$releases/download/v$version"
  else
    echo "$releases/latest/download"
  fi
}

download() {
  if has curl; then
    curl --fail --silent --show-error --location --connect-timeout 30 --speed-time 60 --output "$work/$1" --url "$base/$1"
  elif has wget; then
    wget -q -T 60 -O "$work/$1" -- "$base/$1"
  else
    fail "neither curl nor wget is installed; install one of them"
  fi || fail "cannot download $base/$1; check the network, CAMPANILE_VERSION and CAMPANILE_BASE_URL"
}

sha256() {
  if has sha256sum; then
    sha256sum
  elif has shasum; then
    shasum -a 256
  else
    fail "neither sha256sum nor shasum is installed; install one of them"
  fi
}

# The name of the archive comes from SHA256SUMS, because the URL of the latest release does not contain its version.
download_archive() {
  download SHA256SUMS
  line=$(grep -E "^[0-9a-f]{64} [ *]campanile-v[0-9A-Za-z.+-]+-$platform\.tar\.gz\$" "$work/SHA256SUMS" |
    grep -F -e "campanile-v${version:+$version-$platform}" | head -n 1)
  [ -n "$line" ] ||
    fail "$base/SHA256SUMS lists no archive${version:+ of $version} for $platform; choose another release"
  archive=campanile-v${line#*campanile-v}
  echo "Downloading $base/$archive"
  download "$archive"
  actual=$(sha256 <"$work/$archive")
  [ "${actual%% *}" = "${line%% *}" ] ||
    fail "the checksum of $archive is wrong, so nothing was installed; try again, or use another mirror"
  mkdir "$work/files"
  tar -xzf "$work/$archive" -C "$work/files" || fail "cannot unpack $archive; check that $work has free space"
}

# A rename replaces the binary in one step, also while it runs. The trial run is in bin, because /tmp can be `noexec`.
install_files() {
  remedy="set CAMPANILE_PREFIX to a directory that you own and that has free space"
  [ ! -d "$bin/campanile" ] || fail "$bin/campanile is a directory; move it, or set CAMPANILE_PREFIX"
  { mkdir -p "$bin" "$docs" && staged=$(mktemp "$bin/.campanile.XXXXXX") && cp "$work/files/campanile" "$staged"; } ||
    fail "cannot write to $prefix; $remedy"
  chmod 755 "$staged"
  installed=$("$staged" --version </dev/null) ||
    fail "the binary of $archive does not run in $bin; set another CAMPANILE_PREFIX, or build from source"
  cp "$work"/files/*LICENSE* "$docs/" || fail "cannot write to $docs; $remedy"
  mv -f "$staged" "$bin/campanile"
}

[ $# = 0 ] || fail "this script takes no arguments; set CAMPANILE_VERSION, CAMPANILE_PREFIX or CAMPANILE_BASE_URL"
version=${CAMPANILE_VERSION:-}
version=${version#v}
prefix=${CAMPANILE_PREFIX:-${HOME:?set HOME or CAMPANILE_PREFIX}/.local}
bin=${prefix%/}/bin
docs=${prefix%/}/share/doc/campanile
platform=$(find_platform)
base=$(find_base_url)
work=$(mktemp -d)
staged=
trap 'rm -rf "$work" ${staged:+"$staged"}' EXIT
trap 'exit 1' HUP INT TERM

download_archive
install_files

echo "Installed $installed as $bin/campanile"
case :$PATH: in
  *:"$bin":*) ;;
  *) echo "Add it to your path, also in the profile of your shell: export PATH=\"$bin:\$PATH\"" ;;
esac
echo "To try it, run: campanile demo"
}
