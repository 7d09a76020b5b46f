#!/usr/bin/env bash
# Runs the tests that have the build tag interop, but not the other tests of their packages.
set -euo pipefail
cd "$(dirname "$0")/../.."

.ci/install
test/interop/build.sh
test/interop/debian-etcd.sh
test/interop/node-client.sh

files=$(git grep --untracked -l '^//go:build interop' -- '*_test.go')
tests=$(grep -ohE '^func Test[A-Z]\w*' $files | cut -c6- | paste -sd'|')
packages=$(dirname $files | sort -u | sed 's,^,./,')

# These tests mostly wait: it takes eight to keep two CPUs busy. test/cluster is the slowest, so it starts first.
go test -tags interop -timeout 30m -parallel "${INTEROP_PARALLEL:-8}" -run "^($tests)\$" ./test/cluster $packages
