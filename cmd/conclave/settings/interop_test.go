//go:build interop

package settings

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// etcdLines must cover every flag in etcd's help, so that new flags are noticed.
func TestServerFlags_allOfEtcds(t *testing.T) {
	t.Parallel()
	help, err := exec.Command("../../../bin/interop/etcd", "--help").CombinedOutput()
	if err != nil {
		t.Fatalf("%v; build it with: make interop-programs", err)
	}
	flags := regexp.MustCompile(`(?m)^  --([a-z0-9-]+)`).FindAllStringSubmatch(string(help), -1)
	if len(flags) < 100 {
		t.Fatalf("found %d flags in: %s", len(flags), help)
	}
	for _, f := range flags {
		// Discovery has its own tests.
		if !strings.Contains(etcdLines, "\n"+f[1]+"=") && !strings.HasPrefix(f[1], "discovery") {
			t.Errorf("etcdLines has no --%s", f[1])
		}
	}
}
