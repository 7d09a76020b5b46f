# Runs the long suites of test/releasecheck/suites.yaml, one in each job, at the sizes of the release check.
name: Nightly

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: golang:1.26-bookworm
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - id: list
        run: |
          suites=$(go run ./test/releasecheck nightly)
          echo "suites=$suites" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-24.04
    # Each suite has its own, shorter limit.
    timeout-minutes: 120
    # The same environment as in ci.yml.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the upgrade tests build released versions from the history
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/install && make runner
      - run: bin/releasecheck single "$SUITE"
        env:
          SUITE: ${{ matrix.suite }}
      - if: always()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ${{ matrix.suite }}
          # The fuzzer saves a failing input in the tree.
          path: |
            bin/release-check
            **/testdata/fuzz
          retention-days: 14
