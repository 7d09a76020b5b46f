# What both scripts stand on. A host is a directory below HOSTS. The test at the other end of the
# pipes starts and restarts programs, and counts what a person types.
set -euo pipefail

# ask tells the test something, and waits until that is done.
ask() {
	printf '%s\n' "$*" >&3
	read -r answer <&4
	[ "$answer" = ok ]
}

# step TITLE: what follows is counted under it; - : not at all.
step() { ask step "$*"; }

# on HOST LINE: a person types the line there. To write a file is one line too.
on() {
	ask typed "$1"
	(
		host=$1
		cd "$HOSTS/$host"
		export ETCDCTL_ENDPOINTS=$endpoints
		# shellcheck disable=SC2154 # the scripts say who the operator is
		if [ "$host" = "$operator" ]; then
			export ETCDCTL_CACERT=${admin%/*}/ca.pem ETCDCTL_CERT=$admin.pem ETCDCTL_KEY=$admin-key.pem
		fi
		eval "$2"
	)
}

# copy FROM TO FILE...: one command, such as scp.
copy() {
	local from=$1 to=$2
	shift 2
	ask copied "$from" $#
	(cd "$HOSTS/$from" && cp "$@" "$HOSTS/$to")
}

# Within on: systemctl start|stop|restart|reload UNIT.
systemctl() { ask "$1" "$host"; }

# address HOST: its IP address.
address() { local name=address_$1; printf %s "${!name}"; }
peer() { printf 'https://%s:%s' "$(address "$1")" "$PEER_PORT"; }
client() { printf 'https://%s:%s' "$(address "$1")" "$CLIENT_PORT"; }

# urls HOST: the part of a member's settings that etcd and conclave have in common.
urls() {
	cat <<-END
		ETCD_NAME=$1
		ETCD_DATA_DIR=data
		ETCD_LISTEN_PEER_URLS=$(peer "$1")
		ETCD_INITIAL_ADVERTISE_PEER_URLS=$(peer "$1")
		ETCD_LISTEN_CLIENT_URLS=$(client "$1")
		ETCD_ADVERTISE_CLIENT_URLS=$(client "$1")
	END
}
endpoints=$(client m1),$(client m2)
