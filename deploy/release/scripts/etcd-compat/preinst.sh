#!/bin/sh
# Runs before each installation ("install") and upgrade ("upgrade"). `apt install --purge` purges
# etcd-server before postinst runs, so the member is protected here.
set -e

# On purge, etcd-server's postrm deletes /var/lib/etcd, the user etcd and the links that enable
# etcd.service. Moving the data would not protect a mount point, and a reinstalled etcd would start
# empty. So that step is disabled, until etcd-server is installed again and replaces the script.
postrm=$(dpkg-query --control-path etcd-server postrm 2>/dev/null) || true
guard='[ "$1" != purge ] || exit 0 # conclave-etcd-compat uses the data, the user and the unit'
if [ -f "$postrm" ] && ! grep -qxF "$guard" "$postrm"; then
	sed -i "1a $guard" "$postrm"
	sync "$postrm" "${postrm%/*}"
fi
# dpkg does not purge a diverted configuration file.
[ -n "$(dpkg-divert --listpackage /etc/default/etcd)" ] ||
	dpkg-divert --quiet --package conclave-etcd-compat --no-rename --add /etc/default/etcd

own=/etc/systemd/system/etcd.service
packaged=/usr/lib/systemd/system/etcd.service
if [ -e $own ] || [ -e /usr/local/lib/systemd/system/etcd.service ]; then
	: # The operator's unit takes precedence.
elif [ -e $packaged ]; then
	# If no package owns it, the operator wrote it, and dpkg is about to overwrite it.
	dpkg-query --search '*/systemd/system/etcd.service' >/dev/null 2>&1 || cp -p $packaged $own
elif [ "$1" = upgrade ] || systemctl --quiet is-enabled conclave.service 2>/dev/null ||
	{ [ -d /run/systemd/system ] && systemctl --quiet is-active conclave.service; }; then
	# Versions up to 0.3.0 had no unit, so another service may have the port or the data. A link that
	# etcd-server left behind must not start a second member.
	rm -f /etc/systemd/system/*.wants/etcd.service /etc/systemd/system/etcd2.service
	echo "etcd.service is disabled, because another service may use its port or its data."
	echo "If none does, start it: systemctl enable --now etcd"
fi

# Tells postinst to start the member, even if the installation is interrupted and resumed.
[ "$1" != install ] || touch /run/conclave-etcd-compat.start
