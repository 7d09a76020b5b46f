#!/bin/sh
# Unpacks Debian's systemd-resolved and dnsmasq into bin/resolvers/ at the top of the repository.
# Installing systemd-resolved would replace the machine's /etc/resolv.conf.
# Programs that are there are kept; FORCE=1 gets them again.
set -eu

target=$(cd "$(dirname "$0")/../.." && pwd)/bin/resolvers
if [ -z "${FORCE:-}" ] && [ -x "$target/systemd-resolved" ] && [ -x "$target/dnsmasq" ]; then
	exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work" # apt downloads as another user
cd "$work"
apt-get -qq download systemd-resolved libsystemd-shared dnsmasq-base libnetfilter-conntrack3 libnfnetlink0
for package in *.deb; do
	dpkg-deb -x "$package" .
done

mkdir -p "$target"
cp usr/lib/*/*.so.* usr/lib/*/systemd/*.so lib/systemd/systemd-resolved usr/sbin/dnsmasq "$target/"
