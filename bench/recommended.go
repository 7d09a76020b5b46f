package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

// startRecommended starts a cluster as one would in production: with mutual TLS and authentication,
// and for conclave with the built-in CA, autopilot, continuous backup and the audit log.
func (b *bench) startRecommended(ctx context.Context, k *cluster) error {
	start := b.startWithBuiltInCA
	if k.system == etcdSystem {
		start = b.startWithHTTPPorts
	}
	err := start(ctx, k)
	if err != nil {
		return err
	}

	if k.root, err = certsOf(k.dir, rootUser); err != nil {
		return err
	}

	// conclave admits only root until the other user exists.
	if err := k.reconnectAs(rootUser); err != nil {
		return err
	}
	if err := k.enableAuth(ctx); err != nil {
		return err
	}
	return k.reconnectAs(plainUser)
}

// reconnectAs gives the cluster's clients, and its connections to the members, the certificate of a user.
func (k *cluster) reconnectAs(user string) (err error) {
	if k.certs, err = certsOf(k.dir, user); err != nil {
		return err
	}

	for _, m := range k.members {
		m.conn.Close()
		if err := k.dial(m); err != nil {
			return err
		}
	}
	return nil
}

// startWithHTTPPorts starts etcd, and writes its clients' certificates to k.dir. Without a
// separate port for HTTP, etcd would serve gRPC over TLS through Go's HTTP server, which is slower.
func (b *bench) startWithHTTPPorts(_ context.Context, k *cluster) (err error) {
	if k.certs, err = newCerts(k.dir); err != nil {
		return fmt.Errorf("generate certificates: %w", err)
	}
	ports, err := freePorts(len(k.members))
	if err != nil {
		return err
	}
	for i, m := range k.members {
		m.http = ports[i]
	}
	return b.startMembers(k)
}

// startWithBuiltInCA starts conclave, and writes its clients' certificates to k.dir.
func (b *bench) startWithBuiltInCA(ctx context.Context, k *cluster) error {
	if err := k.generateSecret(ctx); err != nil {
		return err
	}

	flags := []string{"--host-key-file", "{data}.key", "--autopilot", "--cluster-size", strconv.Itoa(len(k.members))}
	if !b.noBackupOrAudit {
		backup, err := k.prepareBackup(ctx)
		if err != nil {
			return err
		}
		flags = slices.Concat(flags, backup, []string{"--audit-log", "{data}.audit"})
	}
	k.flags = append(flags, k.flags...)

	if err := b.startMembers(k); err != nil {
		return err
	}

	for _, user := range []string{rootUser, plainUser} {
		if err := k.issueCertificate(ctx, user); err != nil {
			return err
		}
	}
	return nil
}

// issueCertificate waits until m1 has the built-in CA, and writes a user's certificate to k.dir.
func (k *cluster) issueCertificate(ctx context.Context, user string) error {
	data := k.members[0].data
	// The command gets the outer context, because it can take longer than await allows one attempt.
	return await(ctx, k.system+" to issue a certificate", func(context.Context) error {
		if _, err := os.Stat(filepath.Join(data, "pki", "client-ca.pem")); err != nil {
			return err
		}
		return errorOf(k.command(ctx, "cert", "issue", user, "--cluster-secret-file", k.secret, "--data-dir", data, "--out", k.dir, "--force"))
	})
}

func (k *cluster) generateSecret(ctx context.Context) error {
	k.secret = filepath.Join(k.dir, "cluster.secret")
	return errorOf(k.command(ctx, "cluster-secret", "new", "--out", k.secret))
}

// prepareBackup creates a key and a shared directory, and returns the flags for continuous backup.
func (k *cluster) prepareBackup(ctx context.Context) ([]string, error) {
	out, err := k.command(ctx, "snapshot", "keygen", "--out", filepath.Join(k.dir, "backup.key"), "-w", "json")
	if err != nil {
		return nil, err
	}
	var key struct {
		Public string `json:"public_key"`
	}
	if err := json.Unmarshal(out, &key); err != nil {
		return nil, fmt.Errorf("read the output of snapshot keygen: %w", err)
	}
	dir, err := filepath.Abs(filepath.Join(k.dir, "backups"))
	if err != nil {
		return nil, err
	}
	flags := []string{"--backup-to", "file://" + dir + "?shared=true", "--backup-encrypt-to", key.Public, "--backup-continuous"}
	return flags, os.Mkdir(dir, 0o700)
}

// enableAuth creates the users, and enables authentication.
func (k *cluster) enableAuth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	root, err := k.connectRoot(ctx)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := errors.Join(createUsers(ctx, root), errorOf(root.AuthEnable(ctx))); err != nil {
		return fmt.Errorf("enable authentication in %s: %w", k.system, err)
	}
	return nil
}

// connectRoot returns a client of the leader with root's certificate. The caller must close it.
func (k *cluster) connectRoot(ctx context.Context) (*clientv3.Client, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}
	clients, err := (&load{certs: k.root}).connect(ctx, []string{leader.client}, 1)
	if err != nil {
		return nil, err
	}
	return clients[0], nil
}

// rootFlags returns the flags with which a client command acts as root.
func (k *cluster) rootFlags() []string {
	return []string{"--endpoints", k.root.scheme() + k.members[0].client, "--cacert", k.root.ca, "--cert", k.root.cert, "--key", k.root.key}
}

// command runs the cluster's binary without the user's contexts, and returns its standard output.
func (k *cluster) command(ctx context.Context, args ...string) ([]byte, error) {
	return k.commandOn(ctx, &k.workstation, args...)
}

// commandOn is command on the host of a member.
func (k *cluster) commandOn(ctx context.Context, host *member, args ...string) ([]byte, error) {
	argv, err := k.withinMemory(host, args)
	if err != nil {
		return nil, err
	}

	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(testproc.Environ(), "TMPDIR="+k.dir)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%s: %w: %s%s", cmd, err, out, exit.Stderr)
	}
	return out, err
}
