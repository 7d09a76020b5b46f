//go:build linux

package lifecycle_test

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"syscall"
)

// formByAdoption creates a cluster of three with plaintext or auto-TLS, which then adopts the built-in CA while
// clients write. On the way, one member goes back, and one crashes. The model begins when the old flags are gone.
func (w *world) formByAdoption(transport string) {
	founders := w.hosts[:3]
	w.createHosts()
	w.upgraded = true
	w.ca = w.newID()
	w.secret = w.newSecret()

	scheme := "http"
	var oldFlags, clientFlags []string
	if transport == "auto-tls" {
		scheme = "https"
		oldFlags = []string{"--auto-tls", "--peer-auto-tls"}
		clientFlags = []string{"--insecure-skip-tls-verify"}
	}
	original := slices.Concat(oldFlags, []string{"--cluster-secret-file=", "--host-key-file="})
	prepared := slices.Concat(oldFlags, []string{"--adopt-ca"})
	restart := func(sig syscall.Signal, h *host, flags ...string) {
		w.halt(sig, h)
		w.start(h, flags...)
		w.await(w.writers.put)
	}

	setScheme(founders, scheme)
	for _, h := range founders {
		w.installSecret(h, w.secret)
		h.member = true
		h.data = intact
		w.start(h, original...)
	}

	anonymous := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	w.writers.use(&client{http.Client{Timeout: requestTimeout, Transport: anonymous}})
	w.writers.start(w.hosts)
	w.await(w.writers.put)

	restart(syscall.SIGTERM, founders[2], prepared...)
	restart(syscall.SIGTERM, founders[2], original...)
	for _, h := range founders {
		restart(syscall.SIGTERM, h, prepared...)
	}

	adopt := []string{"cert", "ca", "adopt", "--yes", "--cluster-secret-file", w.secret, "--endpoints", founders[0].ClientURL}
	w.run("", append(adopt, clientFlags...)...)
	restart(syscall.SIGKILL, founders[1], prepared...)

	w.newAdmin(founders[0])
	w.writers.Between(func() { setScheme(founders, "https") })
	for _, h := range founders {
		restart(syscall.SIGTERM, h)
	}
	w.settle()
	w.addUsers()
}

// setScheme changes the URLs of the founders, and their --initial-cluster.
func setScheme(founders []*host, scheme string) {
	for _, h := range founders {
		for _, url := range []*string{&h.PeerURL, &h.ClientURL} {
			_, address, _ := strings.Cut(*url, "://")
			*url = scheme + "://" + address
		}
	}
	for _, h := range founders {
		h.setInitialCluster(founders, "new")
	}
}
