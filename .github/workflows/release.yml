# Publishes a release for a tag such as v0.7.0: the image and the chart on ghcr.io, and the packages, the chart and their
# checksums as a GitHub release. Nothing is published unless the tests pass and everything was built.
#
# NOT RUN: this workflow has only been checked with actionlint.
name: Release
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
concurrency: release

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.check.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - id: check
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=$(scripts/version --package)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but meson.build and CHANGELOG.md give the version $version."
            exit 1
          fi
          released=$(gh release list --exclude-drafts --limit 1000 --json tagName --jq '.[].tagName')
          if grep -qxF "$GITHUB_REF_NAME" <<<"$released"; then
            echo "::error::$GITHUB_REF_NAME is already released. Two releases must never share a version."
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"

  test:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    container:
      image: debian:12
      # The tests make network namespaces and use io_uring.
      options: --privileged --init
    steps:
      - run: apt-get update -q && apt-get install -q -y git && git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: .ci/run

  packages:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      matrix:
        include:
          - {name: debian-amd64, options: ''}
          - {name: debian-arm64, options: --arm64}
          - {name: portable-amd64, options: --portable}
          - {name: portable-arm64, options: --portable --arm64}
    container:
      image: debian:12
      # The cross build mounts a Debian of its own.
      options: --privileged
    steps:
      - run: apt-get update -q && apt-get install -q -y git && git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - run: scripts/package ${{ matrix.options }} build-packages
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.name }}
          path: build-packages/
          if-no-files-found: error

  image:
    needs: version
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    env:
      ARCH: ${{ matrix.arch }}
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - run: |
          docker build -f scripts/container/Containerfile --build-arg DUNLIN_COMMIT="$(scripts/commit)" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.version=$VERSION" -t "dunlin:$ARCH" .
          docker run --rm "dunlin:$ARCH" dunlin-server --version | grep -F "$VERSION"
          docker save --output "image-$ARCH.tar" "dunlin:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: image-${{ matrix.arch }}.tar
          if-no-files-found: error

  publish:
    needs: [version, test, packages, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    defaults:
      run:
        shell: bash # Adds pipefail.
    env:
      GH_TOKEN: ${{ github.token }}
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          path: build-artifacts
      - name: Name the image and the chart
        run: |
          # Registries accept only lower case.
          echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"
          echo "CHARTS=oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts" >>"$GITHUB_ENV"
      - name: Collect the packages and the chart
        run: |
          mkdir build-release
          for directory in build-artifacts/packages-*; do
            (cd "$directory" && sha256sum --check --strict SHA256SUMS)
            cp "$directory"/dunlin[-_]* build-release
          done
          # The published chart pulls the published image.
          sed -i "s|^  repository: localhost/dunlin\$|  repository: $IMAGE|" scripts/kubernetes/chart/values.yaml
          grep -qxF "  repository: $IMAGE" scripts/kubernetes/chart/values.yaml
          helm package scripts/kubernetes/chart --destination build-release
          test -f "build-release/dunlin-$VERSION.tgz"
      - name: Push the image and the chart
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load --input "build-artifacts/image-$arch/image-$arch.tar"
            docker tag "dunlin:$arch" "$IMAGE:$VERSION-$arch"
            docker push "$IMAGE:$VERSION-$arch"
          done
          docker buildx imagetools create --tag "$IMAGE:$VERSION" "$IMAGE:$VERSION-amd64" "$IMAGE:$VERSION-arm64"
          digest=$(docker buildx imagetools inspect "$IMAGE:$VERSION" --format '{{json .Manifest}}' | jq -er .digest)
          echo "$IMAGE:$VERSION@$digest" >build-release/image-digest.txt
          helm push "build-release/dunlin-$VERSION.tgz" "$CHARTS"
      - name: Create the release
        run: |
          (cd build-release && sha256sum dunlin[-_]* image-digest.txt >SHA256SUMS)
          {
            echo "Image: \`$(cat build-release/image-digest.txt)\`"
            echo
            echo "Chart: \`helm install dunlin $CHARTS/dunlin --version $VERSION\`"
            echo
            echo "Verify a download with \`sha256sum --check --ignore-missing SHA256SUMS\`."
            echo "The [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md) lists the changes."
          } >build-notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Dunlin $VERSION" --notes-file build-notes.md build-release/*
