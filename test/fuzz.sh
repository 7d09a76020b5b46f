#!/usr/bin/env bash
# test/fuzz.sh TIME DIRECTORY...: runs Go's fuzzer on each fuzz target below the directories, for TIME each.
set -euo pipefail
cd "$(dirname "$0")/.."

time=$1
shift
targets=$(git grep --untracked -oE '^func Fuzz\w*' -- "${@/%//*_test.go}" | sed 's/func //') ||
	{ echo "no fuzz targets in $*"; exit 1; }
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# fuzz DIRECTORY NAME. By default, the fuzzer may spend a minute on minimizing each interesting input.
fuzz() { go test -C "$1" -run '^$' -fuzz "^$2\$" -fuzztime "$time" -fuzzminimizetime 20x . | tee "$log"; }

# Go 1.26 can report the end of the time as a failure: go.dev/issue/75804.
only_timed_out() { grep -qx ' *context deadline exceeded' "$log" && ! grep -q 'Failing input' "$log"; }

failed=
for target in $targets; do
	dir=$(dirname "${target%:*}") name=${target#*:}
	echo "fuzz $dir $name"
	if ! fuzz "$dir" "$name" && ! only_timed_out; then
		failed+=" $dir:$name"
	elif ! grep -q 'now fuzzing' "$log"; then
		echo "$name used all of its time for known inputs: raise FUZZ_TIME"
		failed+=" $dir:$name"
	fi
done
[ -z "$failed" ] || { echo "fuzz failed:$failed"; exit 1; }
