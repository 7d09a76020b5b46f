package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Three members authorize random requests identically, for users with random roles. Decisions about single keys
// equal those of a linear search through all permissions.
func TestAuth_sameDecisionsOnAllMembers(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "compares many requests, one after the other")
	testcluster.Run(t, func(t *testing.T) {
		const users, roles, grants, requests = 5, 4, 4, 400
		rng := rand.New(rand.NewPCG(11, 11))
		c := testcluster.Start(t, 3, testcluster.Options{})

		key := func() string {
			return strings.Repeat(string(rune('a'+rng.IntN(3))), 1+rng.IntN(2)) + fmt.Sprint(rng.IntN(3))
		}
		randomRange := func() (from, to string) {
			switch from, to = key(), key(); {
			case rng.IntN(3) == 0:
				return from, "\x00"
			case rng.IntN(2) == 0 || from >= to:
				return from, ""
			}
			return from, to
		}

		admin := client(t, c.Members[0].ClientURL)
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		userPerms := map[string][]*authpb.Permission{} // by user
		rolePerms := map[string][]*authpb.Permission{} // by role
		for r := range roles {
			role := fmt.Sprint("r", r)
			_, err := admin.RoleAdd(testContext(t), role)
			check(err)
			for range grants {
				from, to := randomRange()
				if slices.ContainsFunc(rolePerms[role], func(p *authpb.Permission) bool { return string(p.Key) == from && string(p.RangeEnd) == to }) {
					continue
				}
				kind := authpb.Permission_Type(rng.IntN(3))
				_, err := admin.RoleGrantPermission(testContext(t), role, from, to, clientv3.PermissionType(kind))
				check(err)
				rolePerms[role] = append(rolePerms[role], &authpb.Permission{PermType: kind, Key: []byte(from), RangeEnd: []byte(to)})
			}
		}

		for u := range users {
			user := fmt.Sprint("u", u)
			role := fmt.Sprint("r", u%roles)
			_, err := admin.UserAdd(testContext(t), user, user)
			check(err)
			_, err = admin.UserGrantRole(testContext(t), user, role)
			check(err)
			userPerms[user] = rolePerms[role]
		}

		setUpUsersOn(t, c)
		tokens := map[string]string{}
		for user := range userPerms {
			tokens[user] = login(t, dialGRPC(t, c.Members[0].ClientURL), user)
		}

		permits := func(user string, want authpb.Permission_Type, k string) bool {
			return slices.ContainsFunc(userPerms[user], func(p *authpb.Permission) bool {
				from, to := string(p.Key), string(p.RangeEnd)
				inside := k == from || (to == "\x00" && k >= from) || (to != "" && k >= from && k < to)
				return inside && (p.PermType == want || p.PermType == authpb.READWRITE)
			})
		}

		var members []pb.KVClient
		for _, m := range c.Members {
			members = append(members, pb.NewKVClient(dialGRPC(t, m.ClientURL)))
		}

		allowed := 0
		for range requests {
			user := fmt.Sprint("u", rng.IntN(users))
			prevKV := rng.IntN(3) == 0
			from, to := randomRange()

			// Choose a range, put or delete request, and compute the expected decision for its first key.
			send, want := func(kv pb.KVClient) error {
				_, err := kv.Range(withToken(testContext(t), tokens[user]), &pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(to)})
				return err
			}, permits(user, authpb.READ, from)
			switch rng.IntN(3) {
			case 0:
				send, to = func(kv pb.KVClient) error {
					_, err := kv.Put(withToken(testContext(t), tokens[user]), &pb.PutRequest{Key: []byte(from), PrevKv: prevKV})
					return err
				}, ""
				want = permits(user, authpb.WRITE, from) && (!prevKV || permits(user, authpb.READ, from))
			case 1:
				send = func(kv pb.KVClient) error {
					_, err := kv.DeleteRange(withToken(testContext(t), tokens[user]), &pb.DeleteRangeRequest{Key: []byte(from), RangeEnd: []byte(to), PrevKv: prevKV})
					return err
				}
				want = permits(user, authpb.WRITE, from) && (!prevKV || permits(user, authpb.READ, from))
			}

			var results [3]codes.Code
			var work sync.WaitGroup
			for i, kv := range members {
				work.Go(func() { results[i] = status.Code(send(kv)) })
			}
			work.Wait()

			disagree := results[0] != results[1] || results[1] != results[2]
			unexpectedCode := results[0] != codes.OK && results[0] != codes.PermissionDenied
			if disagree || unexpectedCode {
				t.Fatalf("%s [%q, %q): %v", user, from, to, results)
			}

			isAllowed := results[0] == codes.OK
			// For a range, checking the first key can only prove that access must be denied.
			conclusive := to == "" || isAllowed
			if isAllowed != want && conclusive {
				t.Fatalf("%s [%q, %q), prev_kv %t: allowed %t, and its permissions are %v", user, from, to, prevKV, isAllowed, userPerms[user])
			}
			if isAllowed {
				allowed++
			}
		}

		if allowed < requests/20 || allowed > requests*19/20 {
			t.Errorf("%d of %d were allowed: the random requests are too one-sided", allowed, requests)
		}
		t.Logf("%d of %d were allowed", allowed, requests)
	})
}
