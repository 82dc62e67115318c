# Builds and publishes a release for each tag such as v1.2.3. Nothing is published unless the tests pass on x86-64.
# What has never run gates nothing: if the build for arm64, for macOS or of the images fails, the release lacks those files.
# Started by hand, it is a dry run: it tests and builds everything, and leaves the files in the artifact `release`.
#
# The images and the chart go to GitHub's registry, or to the one in the variable REGISTRY, with the secrets REGISTRY_USER
# and REGISTRY_PASSWORD. PyPI and npm trust this file by its name. docs/development/release.md has the set-up.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    # Unlike the default, this has pipefail.
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6
      - name: Compare the versions of the binary, the SDKs, the chart and the tag
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
          expect() { grep -qF -- "$2" "$1" || { echo "error: set the version $version in $1"; exit 1; }; }
          expect deploy/sdk/python/pyproject.toml "version = \"$version\""
          expect deploy/sdk/typescript/package.json "\"version\": \"$version\""
          expect deploy/sdk/spring/pom.xml "<version>$version</version>"
          expect docs/guides/spring.md "<version>$version</version>"
          expect deploy/helm/campanile/Chart.yaml "version: $version"
          expect deploy/helm/campanile/Chart.yaml "appVersion: $version"
          if [[ $GITHUB_EVENT_NAME == push && $GITHUB_REF_NAME != "v$version" ]]; then
            echo "error: the tag of this commit must be v$version"
            exit 1
          fi
          echo "version=$version" >> "$GITHUB_OUTPUT"
      - run: deploy/set-address.py --check

  test:
    needs: version
    uses: ./.github/workflows/test.yml
    with: {x86-only: true}

  nightly:
    needs: version
    uses: ./.github/workflows/nightly.yml

  compat:
    needs: version
    runs-on: ubuntu-24.04
    steps:
      # `make compat` builds the released versions from the history.
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: actions/setup-node@v6
        with: {node-version: 24}
      - uses: actions/setup-go@v6
        with: {go-version: stable, cache: false}
      - run: make compat

  linux:
    needs: version
    strategy:
      matrix:
        include:
          - {machine: ubuntu-24.04, architecture: amd64}
          - {machine: ubuntu-24.04-arm, architecture: arm64}
    runs-on: ${{ matrix.machine }}
    continue-on-error: ${{ matrix.architecture == 'arm64' }}
    env:
      VERSION: ${{ needs.version.outputs.version }}
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install 1.95 --profile minimal --component llvm-tools && rustup default 1.95
      - uses: actions/setup-node@v6
        with: {node-version: 24}
      - run: deploy/build-release.sh
      - run: make dist BINARY=target/static/campanile
      - run: deploy/tests/install_script.py target/packages
      - name: Build the images
        continue-on-error: true
        run: |
          name=campanile:v$VERSION-$ARCHITECTURE
          deploy/build-image.sh target/static/campanile "$name"
          # The shell of the trial image is a package of Ubuntu.
          sudo apt-get update -q
          deploy/build-image.sh target/static/campanile "$name-trial" trial
          docker tag "$name" campanile
          docker build --tag "$name-worker" deploy/kubernetes
          mkdir target/images
          for kind in "" -trial -worker; do
            docker save "$name$kind" | gzip > "target/images/campanile-v$VERSION-image$kind-$ARCHITECTURE.tar.gz"
          done
          mv target/images release
      - name: Collect the packages
        run: |
          mkdir -p release
          cd target/packages
          mv campanile-v*-linux-*.tar.gz campanile_*.deb campanile_scheduler-*.whl ../../release/
          # These are the same on every machine.
          if [[ $ARCHITECTURE == amd64 ]]; then
            mv campanile_sdk-* campanile-*.tgz campanile-*.jar campanile-v*-go-proxy.tar.gz install.sh ../../release/
          fi
      - uses: actions/upload-artifact@v7
        with: {name: "part-${{ matrix.architecture }}", path: release}

  macos:
    needs: version
    runs-on: macos-15
    continue-on-error: true
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: actions/setup-node@v6
        with: {node-version: 24}
      - run: make manual ui
      - run: cargo build --profile dist --locked -p campanile --bin campanile
      - run: deploy/build-archive.sh target/dist/campanile release
      - name: Install the archive
        run: CAMPANILE_BASE_URL="file://$PWD/release" CAMPANILE_PREFIX="$RUNNER_TEMP/installed" sh install.sh
      - name: Run a job with the installed binary
        timeout-minutes: 5
        working-directory: ${{ runner.temp }}
        run: |
          PATH=$PWD/installed/bin:$PATH
          campanile serve --dev --worker &
          trap 'kill $!' EXIT
          until campanile health; do sleep 1; done
          campanile schedule create hello --every 1d --command 'echo hello'
          campanile schedule trigger hello --wait
      - uses: actions/upload-artifact@v7
        with: {name: part-macos, path: release/*.tar.gz}

  # The last job of a dry run.
  collect:
    needs: [version, linux, macos]
    runs-on: ubuntu-24.04
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with: {pattern: part-*, path: release, merge-multiple: true}
      - name: Report the optional builds that have failed
        run: |
          for part in linux-arm64 macos-arm64 image-amd64 image-arm64; do
            [[ -f release/campanile-v$VERSION-$part.tar.gz ]] || echo "::warning::the release lacks $part"
          done
      # Helm would give the chart the file name of the npm package.
      - name: Package the chart
        run: |
          helm package deploy/helm/campanile --destination "$RUNNER_TEMP"
          mv "$RUNNER_TEMP/campanile-$VERSION.tgz" "release/campanile-v$VERSION-chart.tgz"
      - run: pipx run twine check release/*.whl release/campanile_sdk-*.tar.gz
      - run: deploy/tag-go-module.sh "github.com/$GITHUB_REPOSITORY" "v$VERSION"
      - name: Write the checksums
        working-directory: release
        run: sha256sum campanile* install.sh | tee SHA256SUMS
      - uses: actions/upload-artifact@v7
        with: {name: release, path: release}

  # All jobs that publish follow this one, so its condition keeps a dry run from publishing.
  publish:
    if: github.event_name == 'push'
    needs: [test, nightly, compat, collect]
    runs-on: ubuntu-24.04
    permissions: {contents: write}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: release}
      - name: Create the release
        env: {GH_TOKEN: "${{ github.token }}"}
        run: |
          options=(--repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes)
          [[ $GITHUB_REF_NAME != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${options[@]}" -- *

  attest:
    # For private repositories, only some plans of GitHub have attestations.
    if: ${{ !github.event.repository.private }}
    needs: publish
    runs-on: ubuntu-24.04
    permissions: {contents: read, id-token: write, attestations: write}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: release}
      - uses: actions/attest-build-provenance@v4
        with: {subject-checksums: SHA256SUMS}

  images:
    needs: [version, publish]
    runs-on: ubuntu-24.04
    permissions: {packages: write}
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: release}
      - name: Push the images and the chart
        env:
          REGISTRY: ${{ vars.REGISTRY || format('ghcr.io/{0}', github.repository_owner) }}
          REGISTRY_USER: ${{ vars.REGISTRY && secrets.REGISTRY_USER || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
          OWN_REGISTRY: ${{ vars.REGISTRY }}
          GH_TOKEN: ${{ github.token }}
        run: |
          registry=${REGISTRY,,}
          [[ -n $OWN_REGISTRY ]] || REGISTRY_PASSWORD=$GH_TOKEN
          docker login --username "$REGISTRY_USER" --password-stdin "${registry%%/*}" <<< "$REGISTRY_PASSWORD"
          architectures=(amd64)
          [[ ! -f campanile-v$VERSION-image-arm64.tar.gz ]] || architectures+=(arm64)
          # push KIND IMAGE TAG MOVING_TAG. A pre-release does not get the moving tag.
          push() {
            local kind=$1 image=$registry/$2 tags=("$3")
            [[ $VERSION == *-* ]] || tags+=("$4")
            for architecture in "${architectures[@]}"; do
              docker load --input "campanile-v$VERSION-image$kind-$architecture.tar.gz"
              docker tag "campanile:v$VERSION-$architecture$kind" "$image:$3-$architecture"
              docker push "$image:$3-$architecture"
            done
            for tag in "${tags[@]}"; do
              docker buildx imagetools create --tag "$image:$tag" "${architectures[@]/#/$image:$3-}"
            done
          }
          push "" campanile "$VERSION" latest
          push -trial campanile "$VERSION-trial" trial
          push -worker campanile-worker "$VERSION" latest
          # Helm reads the login of Docker.
          helm push "campanile-v$VERSION-chart.tgz" "oci://$registry/charts"

  go:
    needs: publish
    runs-on: ubuntu-24.04
    permissions: {contents: write}
    steps:
      - uses: actions/checkout@v6
      - run: |
          tag=$(deploy/tag-go-module.sh "github.com/$GITHUB_REPOSITORY" "$GITHUB_REF_NAME")
          git push origin "refs/tags/$tag"

  pypi:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        project: [sdk, scheduler]
    runs-on: ubuntu-24.04
    # PyPI lets one workflow create two projects only from two environments.
    environment: pypi-${{ matrix.project }}
    permissions: {id-token: write}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: release}
      - run: mkdir dist && mv "campanile_$PROJECT"-* dist/
        env: {PROJECT: "${{ matrix.project }}"}
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: {skip-existing: true}

  npm:
    needs: publish
    runs-on: ubuntu-24.04
    environment: npm
    permissions: {id-token: write}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: release}
      # Trusted publishing needs npm 11.5.1 or newer.
      - uses: actions/setup-node@v6
        with: {node-version: 24, registry-url: "https://registry.npmjs.org"}
      - name: Publish the package, unless a maintainer has uploaded this very file
        run: |
          version=${GITHUB_REF_NAME#v} tag=latest
          [[ $version != *-* ]] || tag=next
          published=$(npm view "campanile@$version" dist.shasum 2>/dev/null || true)
          if [[ $(sha1sum < "campanile-$version.tgz") != "$published  -" ]]; then
            npm publish "./campanile-$version.tgz" --tag "$tag"
          fi
