#!/usr/bin/env bash
# Writes the files that the trial image has in addition to the production image: build-trial-files.sh DIRECTORY
#
# The shell and the tools for commands are BusyBox, from the package busybox-static of Debian or Ubuntu. Needs current
# package lists (`apt-get update`), but no root, and installs nothing on this machine.
set -euo pipefail
umask 022
image=${1:?usage: build-trial-files.sh DIRECTORY}
package=$(mktemp -d)
trap 'rm -r "$package"' EXIT

if ! (cd "$package" && apt-get download -qq -o APT::Sandbox::User="$(id -un)" busybox-static); then
  echo "error: cannot download busybox-static; run \`apt-get update\`, or build deploy/Dockerfile with --target trial" >&2
  exit 1
fi
dpkg-deb --extract "$package"/*.deb "$package/files"

# Newer packages have the binary in /usr/bin.
install -D -m 0755 "$(find "$package/files" -type f -path '*/bin/busybox')" "$image/bin/busybox"
mkdir -p "$image"/{etc,usr/bin,usr/local/bin}
for tool in $("$image/bin/busybox" --list); do
  [[ $tool == busybox ]] || ln -s busybox "$image/bin/$tool"
done
# For scripts that begin with `#!/usr/bin/env`.
ln -s ../../bin/busybox "$image/usr/bin/env"
ln -s ../../../campanile "$image/usr/local/bin/campanile"

install -d -m 1777 "$image/tmp"
printf '%s\n' 'root:x:0:0::/:/bin/sh' 'campanile:x:65532:65532::/tmp:/bin/sh' > "$image/etc/passwd"
printf '%s\n' 'root:x:0:' 'campanile:x:65532:' > "$image/etc/group"

docs=$image/usr/share/doc/busybox
install -D -m 0644 -t "$docs" "$package/files/usr/share/doc/busybox-static/copyright" /usr/share/common-licenses/GPL-2
# Says which source package the binary was built from.
dpkg-deb --field "$package"/*.deb Package Version Source Built-Using Maintainer Homepage > "$docs/package"
