package daemon

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestFirstState_loginRulesRequireCA(t *testing.T) {
	a := &attempt{host: new(host.Host)}
	a.security = &security{attempt: a}
	a.firstState.Want = &wanted.State{LoginRules: []*conclavepb.LoginRule{{Name: "app"}}}
	if err := a.checkFirstLogin(); err == nil || !strings.Contains(err.Error(), "require the built-in CA") {
		t.Errorf("got %v", err)
	}
}
