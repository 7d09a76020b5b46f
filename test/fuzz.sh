#!/usr/bin/env bash
# test/fuzz.sh TIME DIRECTORY...: runs Go's fuzzer on each fuzz target below the directories, for TIME each.
set -euo pipefail
cd "$(dirname "$0")/.."

time=$1
shift

# The search also matches Go code in strings, so it only selects the packages. go test lists their targets.
targets=
for dir in $(git grep --untracked -l '^func Fuzz' -- "${@/%//*_test.go}" | sed 's|/[^/]*$||' | sort -u); do
	names=$(go test -C "$dir" -list '^Fuzz' .)
	for name in $(grep '^Fuzz' <<<"$names"); do
		targets+=" $dir:$name"
	done
done
[ -n "$targets" ] || { echo "no fuzz targets in $*"; exit 1; }

log=$(mktemp)
trap 'rm -f "$log"' EXIT

# fuzz DIRECTORY NAME. By default, the fuzzer may spend a minute on minimizing each interesting input.
fuzz() { go test -C "$1" -run '^$' -fuzz "^$2\$" -fuzztime "$time" -fuzzminimizetime 20x . | tee "$log"; }

# Go 1.26 can report the end of the time as a failure: go.dev/issue/75804.
only_timed_out() { grep -qx ' *context deadline exceeded' "$log" && ! grep -q 'Failing input' "$log"; }

failed=
for target in $targets; do
	dir=${target%:*} name=${target#*:}
	echo "fuzz $dir $name"
	if ! fuzz "$dir" "$name" && ! only_timed_out; then
		failed+=" $dir:$name"
	elif ! grep -q 'now fuzzing' "$log"; then
		echo "$name used all of its time for known inputs: raise FUZZ_TIME"
		failed+=" $dir:$name"
	fi
done
[ -z "$failed" ] || { echo "fuzz failed:$failed"; exit 1; }
