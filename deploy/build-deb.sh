#!/usr/bin/env bash
# Builds a Debian package around a static binary, and prints its path: build-deb.sh [BINARY]
#
# Without BINARY, builds it first. The package works on Debian 11, Ubuntu 22.04 and newer. Needs dpkg-deb.
# Without the tools of build-licenses.py, it lacks the licences of the dependencies. With CI=true, that is an error.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
binary=${1:-$(deploy/build-static.sh)}

# Machine type in the ELF header.
case $(od --address-radix=n --format=x1 --skip-bytes=18 --read-bytes=1 "$binary" | tr -d ' ') in
  3e) architecture=amd64 ;;
  b7) architecture=arm64 ;;
  *) echo "$binary is not a program for x86-64 or arm64" >&2; exit 1 ;;
esac
version=$("$binary" --version | cut -d ' ' -f 2)
# In Debian, 1.0~rc1 is older than 1.0.
version=${version/-/\~}

root=$(mktemp -d)
trap 'rm -r "$root"' EXIT
chmod 0755 "$root"
install -D -m 0755 "$binary" "$root/usr/bin/campanile"
install -D -m 0644 -t "$root/usr/lib/systemd/system" deploy/*.service
install -D -m 0644 -t "$root/usr/share/campanile" deploy/monitoring/alerts.yaml deploy/monitoring/grafana-dashboard.json
install -d "$root/etc/campanile" "$root/usr/share/doc/campanile"
# The node serves the manual too, but it is needed most when the node is down.
make manual >&2
(umask 022 && cp --recursive --no-preserve=mode node/ui/dist/docs "$root/usr/share/doc/campanile/html")
complete() {
  install -D -m 0644 /dev/stdin "$root/usr/share/$2" < <("$binary" completions "$1")
}
complete bash bash-completion/completions/campanile
complete zsh zsh/vendor-completions/_campanile
complete fish fish/vendor_completions.d/campanile.fish
{
  echo "Campanile is available under either of these licences."
  printf '\n%s\n\n' "Apache License 2.0:"
  cat LICENSE-APACHE
  printf '\n%s\n\n' "MIT License:"
  cat LICENSE-MIT
} | install -D -m 0644 /dev/stdin "$root/usr/share/doc/campanile/copyright"
(umask 022 && deploy/build-licenses.py "$root/usr/share/doc/campanile") || [[ ${CI:-} != true ]]

install -D -m 0755 -t "$root/DEBIAN" deploy/debian/postinst deploy/debian/prerm deploy/debian/postrm
cat > "$root/DEBIAN/control" <<END
Package: campanile
Version: $version
Architecture: $architecture
Maintainer: The Campanile authors <campanile@localhost>
Homepage: https://HOST/REPO
Section: admin
Priority: optional
Installed-Size: $(du --summarize --apparent-size --block-size=1K "$root" | cut -f 1)
Depends: adduser, ca-certificates
Description: highly available cron for teams
 Three nodes decide together what runs when, so that the loss of one of them
 stops no job. Jobs are commands on machines with a worker, and webhooks.
 The package has the node, the worker and the command line.
END

package=target/campanile_${version}_$architecture.deb
mkdir -p target
# dpkg of Debian 11 cannot read the default compression of newer versions.
dpkg-deb --root-owner-group -Zxz --build "$root" "$package" >&2
echo "$package"
