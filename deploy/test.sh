#!/usr/bin/env bash
# Tests the files of this directory, for `make test-deploy`: test.sh [BINARY]
#
# Builds a static binary unless BINARY names one. Reports each check that a missing tool prevents. Tools that need no root
# are installed into target/deploy-tools. The tests with containers need root, docker.io and debootstrap. If no Docker
# engine runs, the script starts one and stops it at the end.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tools=$PWD/target/deploy-tools
mkdir -p "$tools/bin"
export PATH=$tools/bin:$PATH:/usr/sbin:/sbin:/usr/local/go/bin PYTHONDONTWRITEBYTECODE=1

skipped=()
skip() {
  skipped+=("$1")
  echo "SKIPPED: $1"
}
# Returns whether a command exists. If not, reports which check is skipped.
has() {
  command -v "$1" >/dev/null || { skip "$2: $1 is not installed"; return 1; }
}

echo "== tools"
# Programs of conda-forge. kubectl has the version of the image in kubernetes/Dockerfile.
programs=(kustomize helm actionlint docker-compose kube-apiserver kube-controller-manager kubectl etcd weed)
if [ ! -x "$tools/conda/bin/weed" ] && command -v micromamba >/dev/null; then
  micromamba create --yes --quiet --prefix "$tools/conda" --override-channels --channel conda-forge kustomize kubernetes-helm \
    actionlint 'docker-compose>=2.20' kubernetes-server=1.34 kubernetes-client=1.34 etcd seaweedfs nginx
fi
for tool in "${programs[@]}"; do
  [ ! -x "$tools/conda/bin/$tool" ] || ln -sf "$tools/conda/bin/$tool" -t "$tools/bin/"
done
[ ! -x "$tools/conda/sbin/nginx" ] || ln -sf "$tools/conda/sbin/nginx" -t "$tools/bin/"
if ! command -v promtool >/dev/null && command -v apt-get >/dev/null; then
  (cd "$tools" && apt-get download --quiet prometheus && dpkg-deb --extract prometheus_*.deb prometheus) || true
  ln -sf "$tools/prometheus/usr/bin/promtool" -t "$tools/bin/"
fi
if ! "$tools/python/bin/python" -c 'import gunicorn, healthchecks_io, kubernetes_validate, openapi_python_client, pipx' 2>/dev/null; then
  python3 -m venv "$tools/python" && "$tools/python/bin/pip" install --quiet gunicorn healthchecks-io \
    kubernetes-validate openapi-python-client pipx
fi

echo "== scripts and workflow"
scripts=(deploy/*.sh deploy/*/*.sh deploy/debian/* deploy/kubernetes/run-cronjob)
! has shellcheck "scripts" || shellcheck --external-sources "${scripts[@]}"
! has actionlint "workflows" || actionlint .github/workflows/*.yml

echo "== alerts"
if has promtool "alerts"; then
  promtool check rules deploy/monitoring/alerts.yaml
  promtool test rules deploy/monitoring/alerts.test.yaml
fi

echo "== Kubernetes manifests"
if has kustomize "Kubernetes manifests" && has helm "Helm chart"; then
  "$tools/python/bin/python" deploy/tests/manifests.py
fi

binary=${1:-$(deploy/build-static.sh)}
export CAMPANILE_BINARY=$binary
# check NAME SCRIPT PROGRAM... runs a test of deploy/tests if its programs are installed.
check() {
  echo "== $1"
  for program in "${@:3}"; do
    has "$program" "$1" || return 0
  done
  "$tools/python/bin/python" "deploy/tests/$2"
}
check "Kubernetes API server" api_server.py kube-apiserver kube-controller-manager kubectl etcd helm unshare
check "nginx" nginx.py nginx node chromium openssl
check "webhooks to nginx and gunicorn" receivers.py nginx openssl
check "a second user" other_users.py ps ss
check "S3" bucket.py weed
check "a client of Healthchecks" healthchecks.py
check "systemd timers" timers.py systemd-analyze
check "generated client" generated_client.py

echo "== packages"
deploy/build-dist.sh "$binary"
package=$(echo target/packages/*.deb)
check "ways to install" installs.py npm go cargo
echo "== install.sh and the address of the repository"
if has dash "install.sh" && has curl "install.sh" && has wget "install.sh" && has shasum "install.sh"; then
  deploy/tests/install_script.py target/packages
fi
if has go "address" && has npm "address"; then
  deploy/tests/address.py --jobs
fi

echo "== names on Debian 11 and 13"
if [ "$(id -u)" != 0 ]; then
  skip "names: only root can create a Debian root"
elif has debootstrap "names" && has ip "names"; then
  for suite in bullseye trixie; do
    [ -f "$tools/$suite/etc/nsswitch.conf" ] ||
      debootstrap --variant=minbase --include=libnss-myhostname "$suite" "$tools/$suite" >/dev/null
    unshare --net python3 deploy/tests/name_lookup.py "$package" "$tools/$suite"
  done
fi

echo "== image and package"
# Both Dockerfiles describe the same images.
diff <(sed -n '/^USER/,$p' deploy/Dockerfile) <(sed -n '/^USER/,$p' deploy/Dockerfile.binary)
dpkg-deb --info "$package"

if [ "$(id -u)" != 0 ]; then
  skip "trial image: only root can create its namespaces"
else
  check "trial image" trial_image.py apt-get curl ip nsenter ps unshare
fi

if [ "$(id -u)" != 0 ]; then
  skip "package, image, compose file and install guide: only root can start containers with systemd"
elif has docker "package, image, compose file and install guide"; then
  if ! docker info >/dev/null 2>&1 && has dockerd "package, image, compose file and install guide"; then
    # This engine changes no firewall rules of the machine. Its socket needs a short path.
    engine=$(mktemp -d)
    export DOCKER_HOST=unix://$engine/socket
    dockerd --host="$DOCKER_HOST" --pidfile="$engine/pid" --data-root="$engine/data" --exec-root="$engine/run" \
      --iptables=false --ip-masq=false --bridge=none >"$engine/log" 2>&1 &
    trap 'kill %1; wait; rm -rf "$engine"' EXIT
    for _ in {1..60}; do
      ! docker info >/dev/null 2>&1 || break
      sleep 0.5
    done
  fi
  if ! docker info >/dev/null 2>&1; then
    skip "package, image, compose file and install guide: the Docker engine does not start"
    tail -n 5 "${engine:-/nowhere}/log" || true
  else
    deploy/build-image.sh "$binary" campanile
    echo "== three containers, one killed and one cut off"
    deploy/tests/containers.sh
    echo "== pods"
    ! has kustomize "pods" || "$tools/python/bin/python" deploy/tests/kubernetes.py
    echo "== compose file"
    ! has docker-compose "compose file" || deploy/tests/compose.sh
    echo "== install guide and units, on Debian 11 and 12"
    ! has debootstrap "install guide, package and units" || deploy/tests/install_guide.py "$package"
  fi
fi

echo
if ((${#skipped[@]})); then
  printf 'SKIPPED: %s\n' "${skipped[@]}"
fi
echo "All other checks of deploy/ passed."
