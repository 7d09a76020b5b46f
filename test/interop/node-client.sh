#!/bin/sh
# Installs the Node.js client of docs/developers.md into bin/node/, at the versions in package-lock.json.
# An installation from the same file is kept.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$here/../../bin/node"
cd "$here/../../bin/node"
if cmp -s "$here/package-lock.json" installed; then
	exit 0
fi
rm -f installed
cp "$here/package.json" "$here/package-lock.json" .
for _ in 1 2 3; do
	npm ci --ignore-scripts --no-audit --no-fund && exec cp package-lock.json installed
done
exit 1
