package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"
)

// bootstrapCase is a kind of cluster to be formed.
type bootstrapCase struct {
	system    string
	discovery discoveryMethod
}

func (f bootstrapCase) String() string { return fmt.Sprintf("%-8s | %-7s", f.system, f.discovery.name) }

// runForming forms clusters with mutual TLS. It measures the time from the start of the last
// process until all members are healthy. conclave has a cluster secret, and finds its members
// in each way in turn. etcd has ready-made certificates and the static list.
func runForming(ctx context.Context, args []string) error {
	o, err := parseOptions("forming", defaults{systems: systemsWithLeader, rounds: 10, duration: time.Second}, args)
	if err != nil {
		return err
	}
	chosen, err := choose(o.loads, discoveryMethods, func(w discoveryMethod) string { return w.name })
	if err != nil {
		return err
	}

	var all []bootstrapCase
	for _, system := range o.systems {
		if system == etcdSystem {
			all = append(all, bootstrapCase{system, discoveryMethods[0]})
			continue
		}
		for _, w := range chosen {
			all = append(all, bootstrapCase{system, w})
		}
	}

	o.mtls = true
	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		took := make([][]float64, len(all))
		for round := range b.rounds {
			for i, f := range all {
				t, err := b.form(ctx, f)
				if err != nil {
					return fmt.Errorf("%s by %s: %w", f.system, f.discovery.name, err)
				}
				took[i] = append(took[i], millis(t))
				fmt.Printf("round %2d: %s %5.0f ms\n", round+1, f, millis(t))
			}
		}

		printForming(all, took)
		return nil
	})
}

// form starts a new cluster, measures the time, and removes the cluster.
func (b *bench) form(ctx context.Context, f bootstrapCase) (time.Duration, error) {
	k, err := b.newCluster(f.system)
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(k.dir)
	defer k.stop()

	probes, err := freePorts(members)
	if err != nil {
		return 0, err
	}
	for i, m := range k.members {
		m.probes = probes[i]
	}

	if f.system != etcdSystem {
		if err := k.generateSecret(ctx); err != nil {
			return 0, err
		}
	}
	if f.discovery.open != nil {
		if k.discoveryFlags, err = f.discovery.open(k, ctx); err != nil {
			return 0, err
		}
	}

	var last time.Time
	for _, m := range k.members {
		last = time.Now()
		if err := k.start(m); err != nil {
			return 0, err
		}
	}

	for _, m := range k.members {
		if err := await(ctx, fmt.Sprintf("%s %s to be healthy", k.system, m.name), m.healthy); err != nil {
			return 0, err
		}
	}
	return time.Since(last), nil
}

// healthy returns an error unless the member speaks TLS at its client port, and its probe
// reports that it can read committed data.
func (m *member) healthy(ctx context.Context) error {
	// The client has no certificate of the new cluster. It only checks that the port answers.
	port := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}}
	conn, err := port.DialContext(ctx, "tcp", m.client)
	if err != nil {
		return err
	}
	conn.Close()
	_, err = fetch(ctx, "http://"+m.probes+"/readyz")
	return err
}

// fetch returns a page, or an error if the server does not return it.
func fetch(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, text)
	}
	return string(text), err
}

func printForming(all []bootstrapCase, took [][]float64) {
	fmt.Println("\nTime from the start of the last of three processes until all are healthy, with mutual TLS:")
	fmt.Println("| system   | way     | median ms (min–max) | ÷ etcd |")
	fmt.Println("|----------|---------|---------------------|--------|")
	for i, f := range all {
		ratio := ""
		if all[0].system == etcdSystem && i > 0 {
			ratio = fmt.Sprintf("%.2f", pairedRatio(took[i], took[0]))
		}
		fmt.Printf("| %s | %-19s | %6s |\n", f, fmt.Sprintf("%.0f (%.0f–%.0f)", median(took[i]), slices.Min(took[i]), slices.Max(took[i])), ratio)
	}
}
