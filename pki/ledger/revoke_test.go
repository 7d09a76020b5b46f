package ledger

import (
	"errors"
	"fmt"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// certOf returns the record of a user's client certificate.
func certOf(user, serial string) *pb.Issued {
	return &pb.Issued{Serial: []byte(serial), Profile: "client", Subject: user, NotAfter: 9000, Generation: 1}
}

func TestRevoke_oneCertificate(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	f.apply(Record([]*pb.Issued{certOf("alice", "a1"), certOf("alice", "a2")}, 1000))
	before := f.commit()

	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a1"), NotAfter: 9000}}, 1000))
	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("offline"), NotAfter: 9000}}, 1000))
	v := f.commit()

	for serial, want := range map[string]Status{"a1": Revoked, "a2": Valid, "offline": Revoked, "other": Valid} {
		if got := v.Status([]byte(serial), "alice"); got != want {
			t.Errorf("%s: status %v, want %v", serial, got, want)
		}
	}
	if before.Status([]byte("a1"), "alice") != Valid {
		t.Error("a frozen view changed")
	}

	if f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a1"), NotAfter: 9000}}, 2000)) {
		t.Error("a second revocation changed something")
	}
}

func TestRevoke_user(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	server := certOf("alice", "server")
	server.Profile = "server"
	f.apply(Record([]*pb.Issued{certOf("alice", "a1"), certOf("bob", "b1"), server}, 1000))
	f.apply(Revoke(&pb.Revoke{User: "alice"}, 1000))
	f.apply(Record([]*pb.Issued{certOf("alice", "a2")}, 1000))
	v := f.commit()

	for serial, want := range map[string]Status{"a1": Revoked, "a2": Valid, "in no inventory": Revoked} {
		if got := v.Status([]byte(serial), "alice"); got != want {
			t.Errorf("%s: status %v, want %v", serial, got, want)
		}
	}
	if v.Status([]byte("b1"), "bob") != Valid || v.Status([]byte("in no inventory"), "bob") != Valid || v.Status([]byte("server"), "") != Valid {
		t.Error("certificates of others were revoked")
	}
}

// With --client-cert-user uri, a user's certificates have the short name, and those from logins the whole URI.
func TestRevoke_userNamedByURI(t *testing.T) {
	const uri = "conclave://td/user/alice"
	for user, want := range map[string]Status{uri: Revoked, "alice": Revoked, "conclave://typo/user/alice": Valid} {
		f := open(t)
		f.apply(Create(generation(1, "x")))
		f.apply(Record([]*pb.Issued{certOf("alice", "a1"), certOf(uri, "a2")}, 1000))
		f.apply(Revoke(&pb.Revoke{User: user}, 1000))
		if v := f.commit(); v.Status([]byte("a1"), "alice") != want || v.Status([]byte("a2"), uri) != want {
			t.Errorf("%s: revoked %v", user, v.Revoked())
		}
	}
}

func TestRevoke_member(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	peer := certOf("m7", "p7")
	peer.Profile = "peer"
	peer.Member = 7
	f.apply(Certify(member(7, "p7"), []*pb.Issued{peer}, 1000))
	f.apply(Record([]*pb.Issued{certOf("alice", "a1")}, 1000))
	f.apply(Revoke(&pb.Revoke{Member: 7}, 1000))
	v := f.commit()
	if v.Status([]byte("p7"), "") != Revoked || v.Status([]byte("a1"), "alice") != Valid {
		t.Fatalf("revoked: %v", v.Revoked())
	}
}

func TestDisown_deletedUser(t *testing.T) {
	f := open(t)
	if f.l.DeleteUser("alice") {
		t.Fatal("a ledger without CAs recorded the deletion")
	}

	f.apply(Create(generation(1, "x")))
	f.apply(Record([]*pb.Issued{certOf("alice", "a1"), certOf("alice", "a2")}, 1000))
	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a1"), NotAfter: 9000}}, 1000))
	if !f.l.DeleteUser("alice") {
		t.Fatal("nothing changed")
	}

	f.apply(Record([]*pb.Issued{certOf("alice", "a3")}, 1000))
	v := f.commit()
	for serial, want := range map[string]Status{"a1": Revoked, "a2": UserDeleted, "a3": Valid, "in no inventory": UserDeleted} {
		if got := v.Status([]byte(serial), "alice"); got != want {
			t.Errorf("%s: status %v, want %v", serial, got, want)
		}
	}

	f.apply(Revoke(&pb.Revoke{User: "alice"}, 2000))
	if v := f.commit(); v.Status([]byte("a2"), "alice") != Revoked || v.Status([]byte("in no inventory"), "alice") != Revoked {
		t.Error("certificates without a name cannot be revoked")
	}
}

func TestRevoke_keptAfterExpiry(t *testing.T) {
	f := open(t)
	f.l.SetLevel(originLevel - 1)
	f.apply(Create(generation(1, "x")))
	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a"), NotAfter: 2000}}, 1000))
	f.apply(Record(nil, 2000+grace))
	if v := f.commit(); v.Status([]byte("a"), "") != Revoked {
		t.Fatal("dropped within the grace period")
	}
	f.apply(Record(nil, 2001+grace))
	if v := f.commit(); len(v.Revoked()) != 0 {
		t.Fatalf("kept past its expiry: %v", v.Revoked())
	}
}

func TestRevoke_refusals(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	before := f.commit()

	for name, r := range map[string]*pb.Revoke{
		"nothing":   {},
		"two":       {User: "alice", Member: 7},
		"long name": {User: string(make([]byte, maxName+1))},
		"no serial": {Certificate: &pb.Revoked{NotAfter: 2000}},
		"no end":    {Certificate: &pb.Revoked{Serial: []byte("a")}},
		"nameless":  {Certificate: &pb.Revoked{Serial: []byte("a"), NotAfter: 2000, Nameless: true}},
	} {
		cmd, err := Revoke(r, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.l.Apply(cmd); !errors.Is(err, ErrRejected) {
			t.Errorf("%s: %v", name, err)
		}
	}

	if f.commit() != before {
		t.Error("a refused command changed the state")
	}
}

func TestDisown_evictsOldest(t *testing.T) {
	t.Parallel()
	f := open(t)
	f.apply(Create(generation(1, "x")))

	for n := range maxInventoryOnly {
		d := f.l.openDraft()
		copyOnce(&d.inventoryOnly, &f.l.owned.inventoryOnly)
		r := &pb.NotedOnly{User: fmt.Sprint(n), Number: uint64(n + 1), Nameless: true}
		d.inventoryOnly[r.User] = r
		f.l.changes.inventoryOnly[r.User] = r
		if n%4096 == 0 { // bbolt is slow at many new keys in one transaction
			_, c := f.l.Freeze()
			if err := f.db.Update(c.Write); err != nil {
				t.Fatal(err)
			}
		}
	}

	f.l.DeleteUser("one more")
	v := f.commit()
	if v.Status([]byte("x"), "one more") != UserDeleted || v.Status([]byte("x"), "1") != UserDeleted || v.inventoryOnly["0"] != nil {
		t.Error("the dropped user is not the oldest")
	}
	if v.Status([]byte("x"), "0") == Valid {
		t.Error("the unreported certificate of the dropped user is valid again")
	}
}
