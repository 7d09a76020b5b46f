#!/bin/sh
# Installs the Node.js client of docs/developers.md into bin/node/, at the versions in package-lock.json.
# With the arguments DIR NAME, it installs the packages of DIR into bin/NAME/ instead.
# An installation from the same file is kept.
set -eu

here=$(cd "${1:-$(dirname "$0")}" && pwd)
target=$(dirname "$0")/../../bin/${2:-node}
mkdir -p "$target"
cd "$target"
if cmp -s "$here/package-lock.json" installed; then
	exit 0
fi
rm -f installed
cp "$here/package.json" "$here/package-lock.json" .
for _ in 1 2 3; do
	npm ci --ignore-scripts --no-audit --no-fund && exec cp package-lock.json installed
done
exit 1
