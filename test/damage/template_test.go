//go:build linux

package damage_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
	"github.com/conclave-kv/conclave/test/diskdamage"
	"github.com/conclave-kv/conclave/test/testproc"
)

// template is a stopped cluster with data, and the model of that data.
type template struct {
	variant
	dir     string
	members []*member
	images  map[*member][]diskdamage.Image // from oldest to newest; the last one is of the stopped member
	records diskdamage.Image               // the hosts' membership records, which would reveal a reset
	leader  *member                        // the last one

	root, alice, revoked *tls.Config // nil for etcd

	history     []*mvccpb.Event // of the keys below dataPrefix, with their previous values
	compacted   int64
	wantResults map[string]string // the undamaged cluster's response to each question
}

// mustValue returns v, and aborts the case if err is not nil.
func mustValue[T any](v T, err error) T {
	must(err)
	return v
}

func newTemplate(ctx context.Context, v variant, binary, dir string) *template {
	t := &template{variant: v, dir: dir, members: newMembers(v, binary, dir), images: map[*member][]diskdamage.Image{}, wantResults: map[string]string{}}
	defer t.shutDown()

	secret := mustValue(vault.NewSecret(time.Now()))
	must(secret.Write(filepath.Join(dir, "secret")))
	for _, m := range t.members {
		must(m.Start())
	}
	for _, m := range t.members {
		must(testproc.Poll(*timeout, func() error { _, err := m.get("/readyz"); return err }))
	}

	if !v.etcd {
		var ca *certificate.Authority
		must(testproc.Poll(*timeout, func() (err error) {
			ca, err = pki.ClientAuthority(t.members[0].DataDir, vault.Keychain{Secret: secret})
			return err
		}))
		t.root = clientTLS(ca, func(csr []byte) []byte {
			return mustValue(ca.Issue(certificate.Request{Profile: certificate.ProfileClient, CN: "root", CSR: csr, Now: time.Now()})).Raw
		})
		t.connect()
		t.addCertificates(ctx, ca)
	} else {
		t.connect()
	}

	t.addUsers(ctx)
	t.addKeys(ctx)
	if !v.etcd && !v.fullLog {
		t.awaitLog("truncated the log")
	}

	for _, m := range t.members {
		mustValue(m.kv().Range(ctx, &pb.RangeRequest{Key: []byte(dataPrefix)})) // it has applied everything
		m.id = mustValue(m.maintenance().Status(ctx, &pb.StatusRequest{})).GetHeader().GetMemberId()
	}
	for name, query := range t.queries() {
		t.wantResults[name] = mustValue(query(ctx, t.members[0]))
	}

	t.leader = t.findLeader(ctx)
	// The leader stops last, so that it cannot hand over.
	halt(syscall.SIGTERM, slices.DeleteFunc(slices.Clone(t.members), func(m *member) bool { return m == t.leader })...)
	halt(syscall.SIGTERM, t.leader)

	t.takeImages()
	t.records = mustValue(diskdamage.ReadImage(filepath.Join(dir, "membership")))
	return t
}

func (t *template) connect() {
	for _, m := range t.members {
		m.conn = m.dial(t.root)
	}
}

func (t *template) shutDown() {
	halt(syscall.SIGKILL, t.members...)
	for _, m := range t.members {
		if m.conn != nil {
			m.conn.Close()
		}
	}
}

// reset returns the members to the state of the template.
func (t *template) reset() {
	must(t.records.Write(filepath.Join(t.dir, "membership")))
	for _, m := range t.members {
		must(t.images[m][len(t.images[m])-1].Write(m.DataDir))
		must(os.RemoveAll(m.Log))
	}
}

func (t *template) takeImages() {
	for _, m := range t.members {
		t.images[m] = append(t.images[m], mustValue(diskdamage.ReadImage(m.DataDir)))
	}
}

func (t *template) awaitLog(text string) {
	for _, m := range t.members {
		must(testproc.Poll(*timeout, func() error {
			if log := m.log(); !strings.Contains(log, text) {
				return fmt.Errorf("%s has not logged %q:\n%s", m.Name, text, log)
			}
			return nil
		}))
	}
}

func (t *template) findLeader(ctx context.Context) (found *member) {
	must(testproc.Poll(*timeout, func() error {
		status, err := t.members[0].maintenance().Status(ctx, &pb.StatusRequest{})
		for _, m := range t.members {
			if m.id == status.GetLeader() {
				found = m
				return nil
			}
		}
		return fmt.Errorf("there is no leader: %w", err)
	}))
	return found
}

func clientTLS(ca *certificate.Authority, sign func(csr []byte) []byte) *tls.Config {
	key := mustValue(certificate.NewKey())
	cert := tls.Certificate{Certificate: [][]byte{sign(mustValue(certificate.NewRequest(key)))}, PrivateKey: key}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}, CurvePreferences: []tls.CurveID{tls.X25519}}
	config.RootCAs.AddCert(ca.Certificate())
	return config
}

func (t *template) addCertificates(ctx context.Context, ca *certificate.Authority) {
	client := conclavepb.NewPKIClient(t.members[0].conn)
	serial := ""
	issue := func(csr []byte) []byte {
		resp := mustValue(client.Issue(ctx, &conclavepb.IssueRequest{Profile: "client", Cn: "alice", Csr: csr}))
		block, _ := pem.Decode(resp.GetCertificatePem())
		serial = resp.GetSerial()
		return block.Bytes
	}
	t.alice = clientTLS(ca, issue)
	t.revoked = clientTLS(ca, issue)
	mustValue(client.Revoke(ctx, &conclavepb.RevokeRequest{Serial: serial}))
}

var users = []string{"root", "alice"}

func (t *template) addUsers(ctx context.Context) {
	auth := pb.NewAuthClient(t.members[0].conn)
	for _, name := range users {
		mustValue(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		mustValue(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
			Name: name, Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(name + "/"), RangeEnd: []byte(name + "0")},
		}))
		mustValue(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: "password of " + name}))
		mustValue(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	if !t.etcd {
		mustValue(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	}
}

const leases = 3 // their IDs begin at 1

// addKeys writes a history of puts and deletions, and compacts its first quarter. Some values are too
// large to stay in memory.
func (t *template) addKeys(ctx context.Context) {
	const transactions, keys = 80, 120
	r := rand.New(rand.NewPCG(1, 2))
	m := t.members[0]
	live := map[string]*mvccpb.KeyValue{}

	for id := range int64(leases) {
		mustValue(pb.NewLeaseClient(m.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 100000 + id}))
	}

	for i := range transactions {
		var txn pb.TxnRequest
		var events []*mvccpb.Event
		for _, n := range r.Perm(keys)[:3] {
			key := fmt.Appendf(nil, "%s%03d", dataPrefix, n)
			e := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: key}, PrevKv: live[string(key)]}
			if events = append(events, e); e.PrevKv != nil && r.IntN(5) == 0 {
				e.Type = mvccpb.Event_DELETE
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}})
				continue
			}

			e.Kv.Value = valueOf(r.Uint64(), pick(r, 20, 20, 60, 60, 256, 256, 256, 700, 700, 9000))
			e.Kv.Lease = max(0, r.Int64N(10)-9+leases) // 30% of the puts have a lease
			txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: key, Value: e.Kv.Value, Lease: e.Kv.Lease}))
		}

		revision := mustValue(m.kv().Txn(ctx, &txn)).GetHeader().GetRevision()
		// Apply the transaction to the model.
		for _, e := range events {
			delete(live, string(e.Kv.Key))
			if e.Kv.ModRevision = revision; e.Type == mvccpb.Event_PUT {
				e.Kv.CreateRevision = revision
				e.Kv.Version = 1
				live[string(e.Kv.Key)] = e.Kv
				if e.PrevKv != nil {
					e.Kv.CreateRevision = e.PrevKv.CreateRevision
					e.Kv.Version = e.PrevKv.Version + 1
				}
			}
		}
		t.history = append(t.history, events...)

		if i == transactions/2 {
			t.compacted = revision - transactions/4
			mustValue(m.kv().Compact(ctx, &pb.CompactionRequest{Revision: t.compacted, Physical: true}))
		}
		if i%20 == 10 {
			time.Sleep(150 * time.Millisecond) // a commit interval, so that pages have earlier contents
			t.takeImages()
		}
	}
}

func putOp(put *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

// valueOf returns a value that begins with n, and that can be compressed.
func valueOf(n uint64, size int) []byte {
	r := rand.New(rand.NewPCG(n, 3))
	value := fmt.Appendf(nil, "%d ", n)
	for len(value) < size {
		value = fmt.Appendf(value, `{"account":%d,"amount":1000},`, r.Uint32())
	}
	return value
}
