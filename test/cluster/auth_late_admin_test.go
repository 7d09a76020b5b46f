package cluster_test

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// setUpSecondAdmin creates root and boss, who both have the role root.
func setUpSecondAdmin(t *testing.T, c *clientv3.Client) {
	t.Helper()
	for _, user := range []string{"root", "boss"} {
		if _, err := c.UserAdd(testContext(t), user, user); err != nil {
			t.Fatal(err)
		}
		if _, err := c.UserGrantRole(testContext(t), user, "root"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.AuthEnable(testContext(t)); err != nil {
		t.Fatal(err)
	}
}

// afterRevocation revokes the root role from boss while the third member is partitioned. It then calls do, heals
// the partition once that member has received the request, and returns the result.
func afterRevocation(t *testing.T, c *testcluster.Cluster, reader *http.Client, root *clientv3.Client, do func() error) error {
	t.Helper()
	started := func() float64 { return metricSumBy(t, reader, c.Members[2], "grpc_server_started_total") }
	c.Isolate(2)
	if _, err := root.UserRevokeRole(testContext(t), "boss", "root"); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	before := started()
	go func() { done <- do() }()
	testkit.Until(t, "the member to receive the request", func() bool { return started() > before })
	c.Heal()
	return <-done
}

// A user who has lost the role root cannot change the membership, through any member.
func TestAuth_revokedAdministratorChangesNoMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpSecondAdmin(t, client(t, c.Members[0].ClientURL))
		root := userClient(t, "root", c.Members[0].ClientURL, c.Members[1].ClientURL)
		conn := dialGRPC(t, c.Members[2].ClientURL)
		boss := login(t, conn, "boss")
		before, err := root.MemberList(testContext(t))
		if err != nil {
			t.Fatal(err)
		}

		err = afterRevocation(t, c, testcluster.HTTPClient(t, nil), root, func() error {
			_, err := pb.NewClusterClient(conn).MemberRemove(withToken(testContext(t), boss), &pb.MemberRemoveRequest{ID: before.Header.MemberId})
			return err
		})
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrAuthOldRevision) {
			t.Errorf("removing a member: %v", err)
		}

		root.SetEndpoints(c.Members[1].ClientURL)
		if r, err := root.MemberList(testContext(t)); err != nil || len(r.Members) != 3 {
			t.Errorf("%v, %v", r, err)
		}
	})
}

// Nor can that user get a certificate, which could name any user.
func TestAuth_revokedAdministratorGetsNoCertificate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		setUpSecondAdmin(t, secureClient(t, c, "root"))
		root := secureClient(t, c, "root")
		boss := secureClient(t, c, "boss")

		for _, m := range c.Members {
			root.SetEndpoints(m.ClientURL)
			testkit.Until(t, "the member to know that authentication is on", func() bool {
				_, err := root.Get(testContext(t), "k") // treated as anonymous until the member has applied the change
				return err == nil
			})
		}

		root.SetEndpoints(c.Members[0].ClientURL, c.Members[1].ClientURL)
		boss.SetEndpoints(c.Members[2].ClientURL)
		if _, err := boss.Get(testContext(t), "k"); err != nil {
			t.Fatal(err)
		}

		csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, freshKey(t))
		if err != nil {
			t.Fatal(err)
		}
		reader := testcluster.HTTPClient(t, c.ClientTLS("root"))
		t.Cleanup(reader.CloseIdleConnections)

		err = afterRevocation(t, c, reader, root, func() error {
			_, err := conclavepb.NewPKIClient(boss.ActiveConnection()).Issue(testContext(t), &conclavepb.IssueRequest{Profile: "client", Cn: "root", Csr: csr})
			return err
		})
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("issuing a certificate for root: %v", err)
		}
	})
}
