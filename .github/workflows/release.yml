# "Publish a release" in docs/contributing/release.md has the setup and the procedure.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

concurrency: release-${{ github.ref }}

jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    permissions:
      contents: write # the release
      packages: write # the images and the chart
      id-token: write # signs the provenance
      attestations: write # stores the provenance
    env:
      RELEASE_TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26"
          check-latest: true # patch releases fix vulnerabilities
          cache: false # other workflows can write to the cache
      - name: Choose the registry
        run: echo "RELEASE_REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - run: make publish-check vulncheck

      - name: Build and sign
        env:
          RELEASE_KEY_PEM: ${{ secrets.RELEASE_KEY_PEM }}
        run: |
          key=$(mktemp)
          trap 'rm "$key"' EXIT
          echo "${RELEASE_KEY_PEM:?add this secret to the environment named release}" >"$key"
          unset RELEASE_KEY_PEM
          make release RELEASE_KEY="$key"
      - name: Attest the files
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: dist/SHA256SUMS

      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - run: make publish-images
      - name: Attest the images and the chart
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: dist/DIGESTS

      # Last, because it announces the release.
      - run: make publish-files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
