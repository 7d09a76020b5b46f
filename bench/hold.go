package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"
)

// holdSettle is how long servers rest before their resident memory is read: Go's runtime
// returns free memory in the background.
const holdSettle = 3 * time.Second

// memoryUsage is the memory of all servers together, in bytes: resident memory, and the part
// of live objects and stacks.
type memoryUsage struct{ resident, live float64 }

// measureMemory measures how much memory the watches take on the servers. Their connections
// exist before.
func (w *watchers) measureMemory(ctx context.Context) (result loadResult, err error) {
	w.warmUp(ctx)
	before, err := w.serverMemory(ctx)
	if err != nil {
		return result, err
	}
	if err := w.open(ctx); err != nil {
		return result, err
	}
	after, err := w.serverMemory(ctx)
	if err != nil {
		return result, err
	}
	n := float64(w.spec.Watch.Idle)
	result.Resident = (after.resident - before.resident) / n
	result.Live = (after.live - before.live) / n
	return result, nil
}

// warmUp creates and ends one watch at every member. So the program code and tables for the
// first watch are in memory before the measurement.
func (w *watchers) warmUp(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, client := range w.clients[:min(len(w.clients), len(w.spec.Endpoints))] {
		client.Watch(ctx, "idle/")
	}
}

// serverMemory makes every server collect its garbage, and then returns its memory.
func (w *watchers) serverMemory(ctx context.Context) (all memoryUsage, err error) {
	transport := &http.Transport{}
	if w.certs != nil {
		transport.TLSClientConfig = &tls.Config{Certificates: w.certs.tls.Certificates, RootCAs: w.certs.tls.RootCAs, MinVersion: tls.VersionTLS12}
	}
	defer transport.CloseIdleConnections()

	for _, endpoint := range w.spec.Endpoints {
		url := w.certs.scheme() + endpoint + "/debug/pprof/heap?gc=1&debug=1"
		var live float64
		// The second collection frees objects in pools. The runtime keeps a tenth more than
		// what was in use when the last one began. So this is the state after some minutes, in
		// which the runtime collects automatically.
		for range 3 {
			if live, err = liveMemory(ctx, &http.Client{Transport: transport, Timeout: opTimeout}, url); err != nil {
				return all, err
			}
		}
		all.live += live
	}

	if err := pause(ctx, holdSettle); err != nil {
		return all, err
	}
	for _, pid := range w.spec.Pids {
		m, err := memoryOf(pid)
		if err != nil {
			return all, err
		}
		all.resident += m.now * (1 << 20)
	}
	return all, nil
}

// liveMemory gets a server's heap profile. That begins with a garbage collection, and ends with
// the runtime's statistics.
func liveMemory(ctx context.Context, client *http.Client, url string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", url, err)
	}
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("read %s: %s", url, resp.Status)
	}
	return parseLive(string(text))
}

var (
	heapAlloc  = regexp.MustCompile(`(?m)^# HeapAlloc = (\d+)$`)
	stackInuse = regexp.MustCompile(`(?m)^# Stack = (\d+) /`)
)

func parseLive(profile string) (sum float64, err error) {
	for _, line := range []*regexp.Regexp{heapAlloc, stackInuse} {
		found := line.FindStringSubmatch(profile)
		if found == nil {
			return 0, fmt.Errorf("read a profile of the heap: no line %s", line)
		}
		n, err := strconv.ParseFloat(found[1], 64)
		if err != nil {
			return 0, fmt.Errorf("read a profile of the heap: %w", err)
		}
		sum += n
	}
	return sum, nil
}
