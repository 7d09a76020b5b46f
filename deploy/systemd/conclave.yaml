# Settings of the member on this host: the flags of `conclave help flags` without the leading --.
# Package upgrades keep this file.

data-dir: /var/lib/conclave

# The same file on every host of the cluster. Copy it from a member; only for a new cluster, generate it:
#   conclave cluster-secret new --out /etc/conclave/cluster.secret
# Remove this line if you use your own certificates.
cluster-secret-file: /etc/conclave/cluster.secret

# To use your own certificates, set these instead; see docs/ca.md.
#cert-file: /etc/conclave/server.pem
#key-file: /etc/conclave/server-key.pem
#trusted-ca-file: /etc/conclave/ca.pem
#client-cert-auth: true
#peer-cert-file: /etc/conclave/peer.pem
#peer-key-file: /etc/conclave/peer-key.pem
#peer-trusted-ca-file: /etc/conclave/ca.pem
#peer-client-cert-auth: true
#key-passphrase-file: /run/credentials/conclave.service/key-passphrase
# With your own certificates, also set this once the cluster has formed, so that a host without data only joins it.
#initial-cluster-state: existing

# How the hosts find each other. Without SRV records or a static list, this host forms a one-member cluster.
# For SRV records, set all three; see /usr/share/doc/conclave/docs/production.md.
#discovery-srv: example.com
#cluster-size: 3
#autopilot: true

# A static list, instead of SRV records. Each host finds its own entry by its addresses.
#initial-cluster: m1=https://192.0.2.1:2380,m2=https://192.0.2.2:2380,m3=https://192.0.2.3:2380
# With your own certificates, each host also needs its name and URLs.
#name: m1
#initial-advertise-peer-urls: https://192.0.2.1:2380
#listen-peer-urls: https://192.0.2.1:2380
#advertise-client-urls: https://192.0.2.1:2379
#listen-client-urls: https://192.0.2.1:2379,https://127.0.0.1:2379

# Destination of automatic backups. A directory on another disk, or S3, survives more failures.
#backup-to: /var/lib/conclave-backup

# Records who changed what, for `conclave audit search`. This keeps up to 10 old files of 100 MiB, for 90 days.
#audit-log: /var/log/conclave/audit.log
#audit-rotation-config-json: '{"maxsize": 100, "maxbackups": 10, "maxage": 90}'
