name: CI

on:
  push:
    branches: [main]
  pull_request:
  # New vulnerabilities are published while the code stays the same.
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    name: ${{ matrix.stage }}
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        stage: [verify, test, race, interop]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run needs Debian 12 and root. The tests create network namespaces, mount FUSE file
    # systems, and leave killed processes for an init process to reap.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the upgrade tests build released versions from the history
          persist-credentials: false
      # The checkout belongs to the runner's user, not to the container's root.
      - run: git config --system --add safe.directory '*'
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}

  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: golang:1.26-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - run: make actionlint vulncheck
