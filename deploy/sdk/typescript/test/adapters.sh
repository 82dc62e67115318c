#!/usr/bin/env bash
# Runs the slow tests of the adapter for NestJS, for `make adapters`. Needs PostgreSQL, and installs the rest into `target`.
#
# CAMPANILE_BINARY names another program than that of `cargo build`. SEED repeats the choices of a run. SHORT=1 runs only
# the generated project, without the waits of a minute.
set -euo pipefail
sdk=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
target=$(realpath -m "$sdk/../../../target")
CAMPANILE_BINARY=$(realpath "${CAMPANILE_BINARY:-$target/debug/campanile}")
export CAMPANILE_BINARY SEED=${SEED:-$((${SEED_BASE:-$RANDOM} % 32768))} npm_config_audit=false npm_config_fund=false npm_config_loglevel=error
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
run() { node --test --test-reporter=spec "$@"; }

packages=(
  @nestjs/common@11.2.14 @nestjs/core@11.2.14 @nestjs/platform-express@11.2.14 @nestjs/schedule@6.1.3
  @nestjs/config@4.0.4 @nestjs/axios@4.0.1 axios@1.23.0 @nestjs/typeorm@11.0.3 typeorm@0.3.31 pg@8.23.1
  reflect-metadata@0.2.2 rxjs@7.8.2 @nestjs/cli@11.0.13 @nestjs/schematics@11.1.0
  @nestjs/testing@11.2.14 @types/jest@30.0.0 @types/node@24.19.5 @types/supertest@7.2.1 jest@30.5.2 supertest@7.3.2
  ts-jest@29.4.15 typescript@5.9.3
)
bed=$target/adapters-nestjs

# Generates the project again only after a change of the versions.
generate() {
  local versions=${packages[*]}
  [[ -f $bed/versions && $(<"$bed/versions") == "$versions" ]] && return
  rm -rf "$bed"
  mkdir -p "$bed"
  cd "$bed"
  echo '{}' >package.json
  # The project finds its packages in this parent folder, so one installation serves it and the generator.
  npm install --ignore-scripts --prefer-offline "${packages[@]}"
  npx nest new shop --strict --skip-git --skip-install --package-manager npm >/dev/null
  cd shop
  sed -i "s/await app.listen(\(.*\));/await app.enableShutdownHooks().listen(\1, '127.0.0.1');/" src/main.ts
  grep -q enableShutdownHooks src/main.ts
  echo "$versions" >"$bed/versions"
}

echo "SEED=$SEED"
(generate) &
generating=$!
cd "$sdk"
[[ node_modules/.package-lock.json -nt package-lock.json ]] || npm ci
mv "$folder/$(npm pack --silent --pack-destination "$folder")" "$folder/campanile.tgz"
wait "$generating"

cd "$bed/shop"
# Unpacks the SDK as npm would, without the time that npm takes to check all other packages.
rm -rf node_modules/campanile
mkdir -p node_modules/campanile
tar --extract --strip-components=1 --directory=node_modules/campanile --file="$folder/campanile.tgz"
cp "$sdk"/test/nestjs/bed/project/* src/
npm run --silent build
PROJECT=$PWD run "$sdk/dist/test/nestjs/bed/events.js"
[[ ${SHORT:-} != 1 ]] || exit 0

PATTERNS=200 run "$sdk/dist/test/nestjs/patterns.test.js"
run "$sdk/dist/test/nestjs/failover.js"

# Installs the example outside the checkout, with the packages that the arguments name, and runs it. With arguments, also
# runs the tests of the module with those packages.
example() {
  cd "$(mktemp -d "$folder/example.XXXX")"
  cp -r "$sdk"/../../examples/nestjs/{.npmrc,package.json,tsconfig.json,src} .
  npm install --ignore-scripts "$folder/campanile.tgz" "$@"
  npm run --silent build
  EXAMPLE=$PWD run "$sdk/dist/test/nestjs/example.js"
  (($# > 0)) || return 0
  cp -r "$sdk/dist/test" node_modules/campanile/dist/
  cp -r node_modules/campanile sdk
  run sdk/dist/test/nestjs/{module,lifecycle}.test.js
}
example
example @nestjs/common@10.4.22 @nestjs/core@10.4.22 @nestjs/schedule@5.0.1
example @nestjs/common@12.7.2 @nestjs/core@12.7.0 @nestjs/schedule@12.0.4
