package main

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Every byte takes exactly the delay, in both directions, however many are in transit before it.
func TestJoinDelayed_delaysWithoutQueuing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay, count = 40 * time.Millisecond, 100
		client, a := net.Pipe()
		server, b := net.Pipe()
		var all sync.WaitGroup
		all.Go(func() { joinDelayed(t.Context(), a, b, delay) })
		all.Go(func() { _, _ = io.Copy(server, server) })

		began := time.Now()
		all.Go(func() {
			for n := range byte(count) {
				if _, err := client.Write([]byte{n}); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Millisecond)
			}
		})

		got := make([]byte, 1)
		for n := range byte(count) {
			_, err := client.Read(got)
			if took := time.Since(began) - time.Duration(n)*time.Millisecond; err != nil || got[0] != n || took != 2*delay {
				t.Errorf("byte %d returns as %d after %v: %v", n, got[0], took, err)
			}
		}

		client.Close()
		all.Wait()
	})
}

// All that a client sent before it closed its connection arrives, in order.
func TestDelayProxy_deliversBeforeClosing(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	const delay = 20 * time.Millisecond
	proxy, err := startDelayProxy(t.Context(), listener.Addr().String(), delay)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.close()

	client, err := net.Dial("tcp", proxy.address)
	if err != nil {
		t.Fatal(err)
	}

	sent := make([]byte, 16*chunkBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	began := time.Now()
	_, err = client.Write(sent)
	if err = errors.Join(err, client.Close()); err != nil {
		t.Fatal(err)
	}

	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	got, err := io.ReadAll(server)
	if took := time.Since(began); err != nil || !bytes.Equal(got, sent) || took < delay {
		t.Errorf("got %d of %d bytes (equal: %t) after %v: %v", len(got), len(sent), bytes.Equal(got, sent), took, err)
	}
}

func TestDistanceRow_table(t *testing.T) {
	row := distanceRow{rtt: 80 * time.Millisecond, load: "get-1-follower", millis: map[string][]float64{
		etcdSystem: {170, 160, 164}, conclaveSystem: {85, 80.5, 82},
	}}

	for systems, want := range map[string]string{
		systemsWithLeader: `
| RTT    | load               | etcd ms (min–max)      |   RTTs | conclave ms (min–max)  |   RTTs | conclave ÷ etcd |
|--------|--------------------|------------------------|--------|------------------------|--------|-----------------|
| 80ms   | get-1-follower     | 164 (160–170)          |   2.05 | 82.0 (80.5–85.0)       |   1.02 |            0.50 |
`,
		etcdSystem: `
| RTT    | load               | etcd ms (min–max)      |   RTTs |
|--------|--------------------|------------------------|--------|
| 80ms   | get-1-follower     | 164 (160–170)          |   2.05 |
`,
	} {
		got := bytes.NewBufferString("\n")
		printDistanceHeader(got, strings.Split(systems, ","))
		row.print(got, strings.Split(systems, ","))
		if got.String() != want {
			t.Errorf("got%swant%s", got, want)
		}
	}
}

func TestDistance_refusalNamesFlag(t *testing.T) {
	for _, arg := range []string{"-rtt=20", "-rtt=2ms,", "-rtt=0s", "-rtt=1s", "-pace=0", "-loads=put"} {
		name, _, _ := strings.Cut(arg, "=")
		if err := runDistance(t.Context(), []string{"-systems=conclave", arg}); err == nil || !strings.HasPrefix(err.Error(), name+" ") {
			t.Errorf("%s: %v", arg, err)
		}
	}
}
