package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The steps of this file are an operator's tasks that only conclave has.

const (
	// scrubDelay is the time from the start of a member to its first scrub.
	scrubDelay = time.Minute
	// revertedKeys is how many keys are deleted, and then reverted to a snapshot.
	revertedKeys = 1000
)

// commandStep runs a command that must succeed, which for status and doctor means that they find no fault.
func commandStep(name string) func(*bench, context.Context, *cluster) ([]float64, error) {
	return func(b *bench, ctx context.Context, k *cluster) ([]float64, error) {
		return b.besideClients(ctx, k, func() error { return k.clientCommand(ctx, name) })
	}
}

func (k *cluster) clientCommand(ctx context.Context, args ...string) error {
	return errorOf(k.command(ctx, append([]string{"--endpoints", "http://" + k.members[0].client}, args...)...))
}

// browseLarge sends the requests with which the console opens its page of keys: the first names, the number
// of all keys, and the value of each name for its preview.
func (b *bench) browseLarge(ctx context.Context, k *cluster) ([]float64, error) {
	const pageOfKeys = 100
	requests := []string{
		fmt.Sprintf(`{"key":"AA==","range_end":"AA==","keys_only":true,"limit":%d}`, pageOfKeys+1),
		`{"key":"AA==","range_end":"AA==","count_only":true}`,
	}
	for n := range pageOfKeys {
		requests = append(requests, fmt.Sprintf(`{"key":%q}`, base64.StdEncoding.EncodeToString([]byte(b.largeKey(n)))))
	}

	return b.besideClients(ctx, k, func() error {
		for _, body := range requests {
			if _, err := k.members[0].fetch(ctx, http.MethodPost, "/v3/kv/range", body); err != nil {
				return err
			}
		}
		return nil
	})
}

// scrubLarge restarts the members, and measures the first member's first scrub.
func (b *bench) scrubLarge(ctx context.Context, k *cluster) ([]float64, error) {
	k.stopMembers()
	started := time.Now()
	if err := k.startAgain(ctx); err != nil {
		return nil, err
	}
	if err := pause(ctx, scrubDelay); err != nil {
		return nil, err
	}

	return b.besideClients(ctx, k, func() error {
		return k.members[0].awaitTimestamp(ctx, "conclave_scrub_last_completed_timestamp_seconds", started)
	})
}

// revertLarge saves a snapshot, deletes some keys, and measures how long it takes to revert them to the snapshot.
func (b *bench) revertLarge(ctx context.Context, k *cluster) ([]float64, error) {
	client := pb.NewKVClient(k.members[0].conn)
	const prefix = "bench/reverted/"
	end := []byte(clientv3.GetPrefixRangeEnd(prefix))
	for n := range revertedKeys {
		if _, err := client.Put(ctx, &pb.PutRequest{Key: []byte(prefix + strconv.Itoa(n)), Value: make([]byte, b.value)}); err != nil {
			return nil, err
		}
	}

	file := filepath.Join(k.dir, "snapshot.db")
	defer removeLarge(file)
	if err := k.clientCommand(ctx, "snapshot", "save", file); err != nil {
		return nil, err
	}
	if _, err := client.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: end}); err != nil {
		return nil, err
	}

	values, err := b.besideClients(ctx, k, func() error {
		return k.clientCommand(ctx, "revert", "--prefix", prefix, "--to-snapshot", file, "--yes")
	})
	if err != nil {
		return nil, err
	}
	return values, k.wantKeys(ctx, prefix, revertedKeys)
}

// backUpLarge restarts the members with encrypted, continuous backup. It ends when the first snapshot is
// stored, and has passed its test restore.
func (b *bench) backUpLarge(ctx context.Context, k *cluster) ([]float64, error) {
	flags, err := k.prepareBackup(ctx)
	if err != nil {
		return nil, err
	}
	k.flags = append(k.flags, flags...)

	k.stopMembers()
	started := time.Now()
	if err := k.startAgain(ctx); err != nil {
		return nil, err
	}
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}

	return b.besideClients(ctx, k, func() error {
		if err := leader.awaitTimestamp(ctx, "conclave_backup_last_success_timestamp_seconds", started); err != nil {
			return err
		}
		return leader.awaitTimestamp(ctx, "conclave_backup_last_restore_timestamp_seconds", started)
	})
}

// restoreLarge deletes the data of all members, and restores them from the backups of backUpLarge. It measures
// the commands, and the time from the start until each member has answered a get.
func (b *bench) restoreLarge(ctx context.Context, k *cluster) ([]float64, error) {
	k.stopMembers()
	for _, m := range k.members {
		removeLarge(m.data)
	}

	began := time.Now()
	for _, m := range k.members {
		args := append([]string{"restore", "--yes", "--decrypt-key-file", filepath.Join(k.dir, "backup.key")}, k.arguments(m)...)
		if _, err := k.commandOn(ctx, m, args...); err != nil {
			return nil, err
		}
	}

	requested := time.Now()
	if err := k.startAgain(ctx); err != nil {
		return nil, err
	}
	values := []float64{requested.Sub(began).Seconds(), time.Since(requested).Seconds()}
	return values, k.wantKeys(ctx, keyPrefix, b.keys)
}

func (k *cluster) stopMembers() {
	for _, m := range k.members {
		m.proc.stop()
	}
}

// removeLarge deletes files, and waits until the disk has freed their space, which is not part of the next step.
func removeLarge(path string) {
	_ = os.RemoveAll(path) // the cluster's directory is removed at the end, with a report of errors
	syscall.Sync()
}

func (k *cluster) wantKeys(ctx context.Context, prefix string, want int) error {
	request := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), CountOnly: true}
	found, err := pb.NewKVClient(k.members[0].conn).Range(ctx, request)
	if err == nil && found.Count != int64(want) {
		return fmt.Errorf("%d keys begin with %s, want %d", found.Count, prefix, want)
	}
	return err
}

// awaitTimestamp waits until a metric with a Unix time has reached a time.
func (m *member) awaitTimestamp(ctx context.Context, metric string, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()

	for {
		metrics, err := m.fetch(ctx, http.MethodGet, "/metrics", "")
		if err != nil {
			return err
		}
		_, rest, _ := strings.Cut(metrics, "\n"+metric+" ")
		var seconds float64
		if _, err := fmt.Sscan(rest, &seconds); err != nil {
			return fmt.Errorf("read the metric %s: %w", metric, err)
		}
		if int64(seconds) >= since.Unix() {
			return nil
		}

		if err := pause(ctx, time.Second/2); err != nil {
			return fmt.Errorf("wait for %s: %w", metric, err)
		}
	}
}

// fetch sends an HTTP request to the member's client port, and returns the body of the response.
func (m *member) fetch(ctx context.Context, method, path, body string) (string, error) {
	return fetch(ctx, method, "http://"+m.client+path, body)
}

// fetch sends an HTTP request, and returns the body of the response.
func fetch(ctx context.Context, method, url, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", url, response.Status, text)
	}
	return string(text), err
}
