name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: write

jobs:
  checks:
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  binaries:
    needs: checks
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # A binary needs the glibc that it was built with, or a newer one. Debian 12 has an older one than the runner.
      - name: Build the binaries and the Debian package
        run: |
          docker run --rm --volume "$PWD:/source" --workdir /source rust:1.100-bookworm bash -euc '
            apt-get update -qq
            apt-get install -y -qq --no-install-recommends build-essential debhelper
            cargo build --locked --profile dist -p holdfast-net
            cargo build --locked --profile dist -p holdfast-sim
            net/deploy/package target/dist
          '
      - name: Pack them
        run: |
          name=holdfast-${GITHUB_REF_NAME#v}-x86_64-linux
          mkdir "$name" assets
          cp target/dist/holdfast target/dist/holdfast-sim LICENSE-APACHE LICENSE-MIT "$name"
          tar -czf "assets/$name.tar.gz" "$name"
          cp target/dist/*.deb assets
          cd assets
          sha256sum -- *.tar.gz *.deb > SHA256SUMS
      - name: Create a draft release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' assets/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
