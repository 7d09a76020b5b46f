# What the scripts of this folder use beside the tutorials' own commands. Hosts are hub (10.0.1.1),
# infra0 (10.0.1.10), infra1, ...; each has its own /etc, /var/lib and working directory.
set -euo pipefail

# on HOST COMMAND...: types the command on the host.
on() {
	local host=$1
	shift
	(cd "$HOSTS/$host" && XDG_CONFIG_HOME="$HOSTS/$host/.config" exec ip netns exec "$SPACES$host" sh -c "$ENTER" "$HOSTS/$host" "$@")
}

# write HOST FILE: makes the file of what follows.
write() {
	on "$1" sh -c 'cat >"$0"' "$2"
}

# start HOST COMMAND...: the same of a server, which goes on and has a log.
start() {
	on "$@" >>"$HOSTS/$1.log" 2>&1 &
}

# again COMMAND...: types it until it succeeds, as people do while a cluster forms.
again() {
	local out end=$((SECONDS + 60))
	until out=$("$@" 2>&1); do
		if ((SECONDS > end)); then
			echo "still fails: $*: $out" >&2
			return 1
		fi
		sleep 0.1
	done
	echo "$out"
}

# fails COMMAND...: the command must fail; prints what it says.
fails() {
	if "$@" 2>&1; then
		echo "does not fail: $*" >&2
		return 1
	fi
}

# expect TEXT...: reads what a command printed, which must have every text.
expect() {
	local text out
	out=$(cat)
	for text; do
		if [[ $out != *"$text"* ]]; then
			echo "no \"$text\" in: $out" >&2
			return 1
		fi
	done
}

# all_started HOST CLIENT FLAG...: two members serve before the third has come.
all_started() {
	on "$@" member list | expect ', started, infra0, ' ', started, infra1, ' ', started, infra2, '
}

# works HOST FLAG...: what every tutorial ends with, typed with both clients on one host.
works() {
	local host=$1 ctl
	shift
	for ctl in conclave etcdctl; do
		again all_started "$host" $ctl "$@"
		again on "$host" $ctl "$@" endpoint health --cluster | expect :2379
		on "$host" $ctl "$@" --write-out=table endpoint status --cluster | expect 'RAFT TERM' true
		on "$host" $ctl "$@" put foo "Hello World!" | expect OK
		on "$host" $ctl "$@" get foo | expect "Hello World!"
	done
}

# serving HOST: waits until the host's member accepts commands without flags. One that starts earlier fails only at its timeout.
serving() {
	again on "$1" env CONCLAVE_COMMAND_TIMEOUT=2s conclave member list
}

patience=1m # of a command of the pages: the machine may be busy

# typed HOST PAGE COMMAND [WORD=VALUE...]: types a command that the page has, with values in place of its words.
typed() {
	local host=$1 page=$2 command=$3 pair
	shift 3
	if [[ $(sed 's/^ *//' "$DOCS/$page") != *"$(sed 's/^ *//' <<<"$command")"* ]]; then # in a list it is indented
		echo "docs/$page has no: $command" >&2
		return 1
	fi
	for pair; do
		command=${command//"${pair%%=*}"/"${pair#*=}"}
	done
	on "$host" env HOME="$HOSTS/$host" CONCLAVE_COMMAND_TIMEOUT=$patience CONCLAVE_DIAL_TIMEOUT=$patience bash -c '[ ! -e variables ] || . ./variables; eval "$0"' "$command"
}
