#!/usr/bin/env bash
# Builds a container image around a static binary: build-image.sh [BINARY [TAG [STAGE]]]
#
# Without BINARY, builds it first. TAG is `campanile` by default. Needs a Docker engine, but no registry.
# The STAGE `trial` builds the image for trials instead, with the shell that build-trial-files.sh downloads.
# Without the tools of build-licenses.py, it lacks the licences of the dependencies. With CI=true, that is an error.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
binary=${1:-$(deploy/build-static.sh)}
tag=${2:-campanile}

context=$(mktemp -d)
trap 'rm -r "$context"' EXIT
root=$context/root
install -D -m 0755 "$binary" "$root/campanile"
install -D -m 0644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"
install -d -m 0700 "$root/var/lib/campanile" "$root/etc/campanile"
install -d -m 0755 "$root/usr/share/doc/campanile"
(umask 022 && deploy/build-licenses.py "$root/usr/share/doc/campanile") || [[ ${CI:-} != true ]]
# An archive keeps the owner of each directory, which COPY would change.
tar --create --file="$context/own.tar" --directory="$root" --owner=65532 --group=65532 var/lib/campanile etc/campanile
tar --create --file="$context/root.tar" --directory="$root" --owner=0 --group=0 campanile etc/ssl usr/share/doc/campanile
# Docker's legacy builder also builds the stage `trial` on its way to the last one, so this archive must always exist.
install -d -m 0755 "$context/trial"
[[ ${3:-} != trial ]] || deploy/build-trial-files.sh "$context/trial"
tar --create --file="$context/trial.tar" --directory="$context/trial" --owner=0 --group=0 .
rm -r "$root" "$context/trial"
docker build --quiet --file deploy/Dockerfile.binary ${3:+--target "$3"} --tag "$tag" "$context"
