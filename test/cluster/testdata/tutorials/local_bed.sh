# What the scripts about administration without flags share.
notice='Acting as root through the member on this host'
export CONCLAVE_COMMAND_TIMEOUT=$patience
set -E
trap 'echo "failed at ${BASH_SOURCE[0]}:$LINENO" >&2' ERR

# lacks TEXT: reads what a command printed, which must not have the text.
lacks() {
	local out
	out=$(cat)
	if [[ $out == *"$1"* ]]; then
		echo "unexpected \"$1\" in: $out" >&2
		return 1
	fi
}

# admin HOST ARG...: conclave must succeed, and say once that it acts as root.
admin() {
	local out
	if ! out=$(on "$1" conclave "${@:2}" 2>&1) || [ "$(grep -c "$notice" <<<"$out")" != 1 ]; then
		echo "did not succeed as root: $*: $out" >&2
		return 1
	fi
	echo "$out"
}

# refused HOST COMMAND...: the command must fail to connect, and must not act as root.
refused() {
	local out
	out=$(fails on "$1" env CONCLAVE_COMMAND_TIMEOUT=500ms CONCLAVE_DIAL_TIMEOUT=500ms "${@:2}")
	lacks "$notice" <<<"$out"
	expect :2379 <<<"$out"
	echo "$out"
}
