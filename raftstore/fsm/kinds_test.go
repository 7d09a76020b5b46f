package fsm

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// releasedKinds lists the numbers of the kinds that releases know, by the feature level that each one requires.
// Logs depend on the numbers, so they never change.
var releasedKinds = map[uint32]map[string]Kind{
	1: {
		"Put": 1, "DeleteRange": 2, "Txn": 3, "Compact": 4, "TermOpen": 5, "Attributes": 6, "ClusterVersion": 7, "Ledger": 8,
		"Alarm": 9, "OwnAlarm": 10, "Downgrade": 11, "LeaseGrant": 12, "LeaseRevoke": 13, "LeaseClock": 14, "LeaseExpire": 15,
		"FeatureLevel": 16, "AuthEnable": 32, "AuthDisable": 33, "UserAdd": 34, "UserDelete": 35, "UserChangePassword": 36,
		"UserGrantRole": 37, "UserRevokeRole": 38, "RoleAdd": 39, "RoleDelete": 40, "RoleGrantPermission": 41,
		"RoleRevokePermission": 42, "TokenIssue": 43, "TokenRenew": 44,
	},
	9: {
		"AuditAnchor": 17, "Discovery": 18, "Follow": 19, "Trust": 20, "Compare": 21, "Lost": 22, "ClusterSize": 23, "Copy": 24,
		"Branch": 25, "RoleGrantRight": 45, "RoleRevokeRight": 46, "LimitSet": 47, "LimitRemove": 48, "LoginRule": 49,
	},
}

// declaredKinds returns the constants of type Kind in this package, by their names without "Kind". It omits KindReserved.
func declaredKinds(t *testing.T) map[string]Kind {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	declared := map[string]Kind{}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "Kind") {
				declared[strings.TrimPrefix(spec.Names[0].Name, "Kind")] = numberOf(t, spec)
			}
		}
	}

	delete(declared, "Reserved")
	return declared
}

func numberOf(t *testing.T, spec *ast.ValueSpec) Kind {
	t.Helper()
	if len(spec.Values) == 1 {
		if literal, ok := spec.Values[0].(*ast.BasicLit); ok {
			if n, err := strconv.ParseUint(literal.Value, 0, 8); err == nil {
				return Kind(n)
			}
		}
	}
	t.Fatalf("write out the number of %s: it is stored in logs", spec.Names[0].Name)
	return 0
}

func TestKinds_releasedOnesKeepNumberAndLevel(t *testing.T) {
	declared := declaredKinds(t)
	for level, numbers := range releasedKinds {
		for name, number := range numbers {
			if declared[name] != number {
				t.Errorf("Kind%s is %d, but releases know it as %d", name, declared[name], number)
			}
			if LevelOf(number) != level {
				t.Errorf("Kind%s requires level %d, but must require %d", name, LevelOf(number), level)
			}
		}
	}
}

// A member stops at a kind that it does not know, and again at every start.
func TestKinds_newOnesWaitForANewLevel(t *testing.T) {
	for name, kind := range declaredKinds(t) {
		level := kinds[kind].level
		_, isReleased := releasedKinds[level][name]
		switch {
		case level == 0:
			t.Errorf("Kind%s has no feature level: give it a row with one in kinds.go", name)
		case level > NewestLevel:
			t.Errorf("Kind%s requires level %d, which no cluster can reach: raise feature.NewestLevel", name, level)
		case !isReleased && int(level) <= released.Latest.Level:
			t.Errorf("Kind%s is allowed at level %d, where it would stop members of %s: give it a new level in internal/base/feature. "+
				"If that release knows the kind, add it to releasedKinds", name, level, released.Latest.Version)
		case kind >= numKinds:
			t.Errorf("Kind%s is %d, but Stats counts only kinds below %d", name, kind, numKinds)
		}
	}
}

func TestLevelOf_unknownKindsAreAboveEveryLevel(t *testing.T) {
	for _, kind := range []Kind{0, numKinds, KindReserved} {
		if level := LevelOf(kind); level <= NewestLevel {
			t.Errorf("kind %d is allowed at level %d", kind, level)
		}
	}
}

// membersOwnKinds need no method. Members propose them for themselves, or for a caller whom they have
// authorized.
var membersOwnKinds = []Kind{
	KindTermOpen, KindAttributes, KindClusterVersion, KindFeatureLevel, KindOwnAlarm, KindClusterSize, KindRejoin, KindCopy, KindCompare, KindLost,
	KindLeaseClock, KindLeaseExpire, KindTokenIssue, KindTokenRenew,
	KindLedger, KindTrust, KindAuditAnchor, KindDiscovery, KindFollow, KindBranch,
}

// The member that receives a request authorizes it too, but its state may be stale.
func TestKinds_authorizedWhenApplied(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()

	for name, kind := range declaredKinds(t) {
		if slices.Contains(membersOwnKinds, kind) {
			continue
		}
		if kind.Method() == "" {
			t.Errorf("Kind%s requires no permission: name its RPC method in kinds.go, or add it to membersOwnKinds", name)
			continue
		}
		if err := b.applyAs(Origin{}, kind, &emptypb.Empty{}).Err; !errors.Is(err, auth.ErrUserEmpty) {
			t.Errorf("Kind%s without a user returns %v: call Machine.authorize when it is applied", name, err)
		}
	}
}

func TestKinds_allAreDispatched(t *testing.T) {
	for name, kind := range declaredKinds(t) {
		t.Run(name, func(t *testing.T) {
			b := newAuthFixture(t)
			b.m.log = zerolog.New(io.Discard) // a disabled logger panics without the message

			defer func() { // some kinds panic at an empty request, with another message
				if strings.Contains(fmt.Sprint(recover()), unsupportedRequest) {
					t.Errorf("Kind%s has no case in Machine.apply", name)
				}
			}()
			b.applyAs(ByMember, kind, &emptypb.Empty{})
		})
	}
}
