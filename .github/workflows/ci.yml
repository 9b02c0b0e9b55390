name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # A change gets one job. A night, a manual run and a release also get one for each turn, which adds up to --all.
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        env:
          IS_CHANGE: ${{ github.event_name == 'pull_request' || (github.event_name == 'push' && github.ref_type == 'branch') }}
        run: |
          names=change
          if [ "$IS_CHANGE" = false ]; then names+=" $(bash .ci/run --list)"; fi
          echo "names=$(jq --compact-output --null-input --arg names "$names" '[$names | scan("\\S+")]')" >> "$GITHUB_OUTPUT"

  checks:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'change' && 180 || 360 }}
    # .ci/run installs Debian packages as root, and its fault tests create namespaces and mount file systems.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # For Helm and the Kubernetes API server.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      # The checkout belongs to the runner's user, and not to root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the released binaries
        if: matrix.part == 'change'
        uses: actions/cache@v6
        with:
          path: target/releases
          key: releases-${{ hashFiles('.ci/released/commits') }}
          restore-keys: releases-
      - name: Cache the crates and the tools
        uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            target/tools
          key: tools-${{ matrix.part }}-${{ hashFiles('Cargo.lock', '.ci/run', 'net/scripts/etcd/install') }}
      - if: matrix.part == 'change'
        run: bash .ci/run
        env:
          # A night, a manual run and a release fail on a security advisory, and if the database cannot be fetched.
          FETCH_ADVISORIES: ${{ github.event_name != 'pull_request' && (github.event_name != 'push' || github.ref_type == 'tag') }}
      - if: matrix.part != 'change'
        run: bash .ci/run --turn "$TURN"
        env:
          TURN: ${{ matrix.part }}
