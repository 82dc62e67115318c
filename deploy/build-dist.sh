#!/usr/bin/env bash
# Builds everything that people install into target/packages, for `make dist`: build-dist.sh [BINARY]
#
# Without BINARY, builds a static one first. Needs dpkg-deb, git, Python with venv, npm and Maven. Publishes nothing.
# Without Cargo, the packages lack the licences of the dependencies. With CI=true, that is an error.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
binary=${1:-$(deploy/build-static.sh)}
version=$("$binary" --version | cut -d ' ' -f 2)
out=$PWD/target/packages
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out"
mkdir -p "$out"
python3 -m venv target/dist-python
python=$PWD/target/dist-python/bin/python
"$python" -m pip install --quiet --disable-pip-version-check build packaging wheel

package=$(deploy/build-deb.sh "$binary")
mv "$package" "$out/"
architecture=$(dpkg-deb --field "$out"/*.deb Architecture)

deploy/build-archive.sh "$binary" "$out"

# pip refuses a wheel with the version 1.0.0-rc.1 in its name, which Python writes as 1.0.0rc1.
wheel_version=$("$python" -c 'import sys, packaging.version as v; print(v.Version(sys.argv[1]))' "$version")
# pip puts the scripts of a wheel on the PATH. A static program fits every C library.
wheel=$work/wheel/campanile_scheduler-$wheel_version
machine=$([[ $architecture == arm64 ]] && echo aarch64 || echo x86_64)
install -D -m 0755 "$binary" "$wheel.data/scripts/campanile"
mkdir -p "$wheel.data/data/share/doc/campanile"
cp --recursive node/ui/dist/docs "$wheel.data/data/share/doc/campanile/html"
deploy/build-licenses.py "$wheel.dist-info/licenses" || [[ ${CI:-} != true ]]
printf '%s\n' "Metadata-Version: 2.4" "Name: campanile-scheduler" "Version: $wheel_version" \
  "Summary: The binary of Campanile, a highly available job scheduler" "License-Expression: Apache-2.0 OR MIT" \
  "Project-URL: Repository, https://HOST/REPO" "Description-Content-Type: text/markdown" "" \
  "This package installs the binary of [Campanile](https://HOST/REPO), a distributed cron, with its node, worker and" \
  "command line. To schedule Python functions, also install [campanile-sdk](https://pypi.org/project/campanile-sdk/)." \
  >"$wheel.dist-info/METADATA"
printf '%s\n' "Wheel-Version: 1.0" "Root-Is-Purelib: false" \
  "Tag: py3-none-"{manylinux_2_17,musllinux_1_2}"_$machine" >"$wheel.dist-info/WHEEL"
"$python" -m wheel pack --dest-dir "$out" "$work/wheel" >&2
# `twine check` accepts file names that pip refuses.
"$python" -m pip download --quiet --disable-pip-version-check --no-index --no-deps --dest "$work/accepted" \
  --platform "manylinux_2_17_$machine" "$out"/campanile_scheduler-*.whl

"$python" -m build --outdir "$out" deploy/sdk/python >&2
(cd deploy/sdk/typescript && npm ci --loglevel=error && npm pack --loglevel=error --pack-destination "$out") >&2
mvn --batch-mode --quiet --file deploy/sdk/spring -Dmaven.test.skip clean package >&2
cp "deploy/sdk/spring/target/campanile-spring-boot-starter-$version.jar" "$out/"

# The layout of a module proxy, for GOPROXY=file://…/go.
module=$(sed -n 's/^module //p' deploy/sdk/go/go.mod)
versions=$out/go/$module/@v
mkdir -p "$versions"
git archive --format=zip --prefix="$module@v$version/" --output="$versions/v$version.zip" HEAD:deploy/sdk/go
cp deploy/sdk/go/go.mod "$versions/v$version.mod"
echo "{\"Version\": \"v$version\"}" >"$versions/v$version.info"
echo "v$version" >"$versions/list"
tar --create --gzip --owner=0 --group=0 --file="$out/campanile-v$version-go-proxy.tar.gz" --directory="$out" go

cp install.sh "$out/"
(cd "$out" && sha256sum campanile* install.sh >SHA256SUMS)
ls "$out"
