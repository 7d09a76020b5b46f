package fsm

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

func setLoginRule(user string, allowRoot bool) *conclavepb.LoginRuleChange {
	return &conclavepb.LoginRuleChange{Now: 1, Set: &conclavepb.LoginRule{Name: user, User: user, AllowRoot: allowRoot}}
}

func TestLoginRule_checkedWhenApplied(t *testing.T) {
	b := newAuthFixture(t)
	b.mustApply(KindAttributes, attributes(1, NewestLevel))
	b.mustApply(KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel})
	b.setUp()

	for user, want := range map[string]string{"nobody": "does not exist", auth.Root: "allow-root"} {
		if err := b.applyAs(b.origin(auth.Root), KindLoginRule, setLoginRule(user, false)).Err; !errors.Is(err, ledger.ErrRejected) || !strings.Contains(err.Error(), want) {
			t.Errorf("a rule for %s: %v", user, err)
		}
	}

	b.mustApply(KindLoginRule, setLoginRule(auth.Root, true))
	b.mustApply(KindLoginRule, setLoginRule("alice", false))
	for _, change := range []*conclavepb.LoginRuleChange{setLoginRule("bob", false), {Remove: auth.Root, Now: 1}} {
		if err := b.applyAs(b.origin("bob"), KindLoginRule, change).Err; !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("%v by a user without the role root: %v", change, err)
		}
	}

	b.mustApply(KindUserDelete, &pb.AuthUserDeleteRequest{Name: "alice"})
	if rules := b.m.View().Ledger.LoginRules(); len(rules) != 1 || rules[0].GetName() != auth.Root {
		t.Errorf("rules %v, want only root's", rules)
	}
}

// The source can delete a user and add the name again between two imports, so a rule could outlast its user.
func TestLoginRule_refusedWhileFollowing(t *testing.T) {
	f := newFollower(t, filepath.Join(t.TempDir(), "db"))
	defer f.Close()
	alice, _ := proto.Marshal(&authpb.User{Name: []byte("alice")})
	f.mustStep(beginStep, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Users{Users: &conclavepb.FollowUsers{Users: [][]byte{alice}}}})
	if err := f.ask(KindLoginRule, setLoginRule("alice", false)); !errors.Is(err, ErrFollowing) {
		t.Errorf("got %v, want %v", err, ErrFollowing)
	}
}
