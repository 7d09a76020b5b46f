package ledger

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// tokenFor returns a join token for a user, which is created at 1000 and expires at 2800.
func tokenFor(user string, mark byte) *pb.JoinToken {
	key := bytes.Repeat([]byte{mark}, tokenKeySize)
	return &pb.JoinToken{Id: TokenID(key), Key: key, User: user, Created: 1000, NotAfter: 2800, By: "root"}
}

func useBy(t *pb.JoinToken, mark byte) *pb.JoinTokenUse {
	return &pb.JoinTokenUse{Id: t.GetId(), Key: bytes.Repeat([]byte{mark}, 32)}
}

// wantRejectedWith applies a command that must be refused for that reason, and change nothing.
func (f *fixture) wantRejectedWith(reason error) func(cmd []byte, err error) {
	return func(cmd []byte, err error) {
		f.t.Helper()
		if err != nil {
			f.t.Fatal(err)
		}
		changed, err := f.l.Apply(cmd)
		if changed || !errors.Is(err, ErrRejected) || !errors.Is(err, reason) {
			f.t.Fatalf("changed %v, error %v, want %v", changed, err, reason)
		}
	}
}

func TestToken_oneKey(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	token := tokenFor("alice", 1)
	f.apply(CreateToken(token, 1000))
	if f.apply(CreateToken(token, 1000)) {
		t.Error("a token that was proposed twice changed something")
	}
	f.commit()

	f.wantRejectedWith(ErrTokenEarly)(UseToken(useBy(token, 7), 1000-maxClockSkew-1))
	f.apply(UseToken(useBy(token, 7), 1500))
	if f.apply(UseToken(useBy(token, 7), 1600)) {
		t.Error("the same key changed something")
	}

	f.wantRejectedWith(ErrTokenUsed)(UseToken(useBy(token, 8), 1600))
	f.wantRejectedWith(ErrTokenExpired)(UseToken(useBy(token, 7), 2800))
	f.wantRejectedWith(ErrTokenUnknown)(UseToken(useBy(tokenFor("alice", 2), 7), 1600))
	if used := f.commit().Token(token.GetId()); used.GetUsed() != 1500 || !bytes.Equal(used.GetUsedBy(), useBy(token, 7).GetKey()) {
		t.Errorf("the ledger has %v", used)
	}
}

func TestToken_revoked(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	byID := tokenFor("alice", 1)
	ofUser := tokenFor("bob", 2)
	ofDeleted := tokenFor("carol", 3)
	other := tokenFor("dora", 4)
	for _, token := range []*pb.JoinToken{byID, ofUser, ofDeleted, other} {
		f.apply(CreateToken(token, 1000))
	}

	f.apply(RevokeToken(byID.GetId(), 1100))
	if f.apply(RevokeToken(byID.GetId(), 1200)) {
		t.Error("a second revocation changed something")
	}
	f.wantRejectedWith(ErrTokenUnknown)(RevokeToken([]byte("none"), 1100))

	f.apply(Revoke(&pb.Revoke{User: "bob"}, 1100))
	f.l.DeleteUser("carol")
	f.commit()

	for _, token := range []*pb.JoinToken{byID, ofUser, ofDeleted} {
		f.wantRejectedWith(ErrTokenRevoked)(UseToken(useBy(token, 7), 1200))
	}
	f.apply(UseToken(useBy(other, 7), 1200))
}

// A host may have created tokens before it was evicted.
func TestToken_distrust(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "g")))
	token := tokenFor("alice", 1)
	f.apply(CreateToken(token, 1000))

	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(1), Generation: nextGeneration(2), Admission: &pb.Admission{Ca: []byte("ca")}}, 1100))
	if f.commit().Token(token.GetId()).GetRevoked() != 0 {
		t.Error("new CAs revoke tokens")
	}

	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(2), Generation: nextGeneration(3), Distrust: true}, 1200))
	f.commit()
	f.wantRejectedWith(ErrTokenRevoked)(UseToken(useBy(token, 7), 1300))
}

func TestToken_forgotten(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	token := tokenFor("alice", 1)
	f.apply(CreateToken(token, 1000))
	f.commit()

	f.apply(Record([]*pb.Issued{issued(1, 1<<40)}, 2800+grace))
	if f.commit().Token(token.GetId()) == nil {
		t.Error("forgotten too early")
	}

	f.apply(Record([]*pb.Issued{issued(2, 1<<40)}, 2801+grace))
	if remaining := f.commit().Tokens(); len(remaining) != 0 {
		t.Errorf("a day after the expiry, the ledger has %v", remaining)
	}
}

func TestToken_bound(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	numbered := func(n int) *pb.JoinToken {
		token := tokenFor("alice", 0)
		token.Key = append(bytes.Repeat([]byte{9}, tokenKeySize-2), byte(n>>8), byte(n))
		token.Id = TokenID(token.GetKey())
		return token
	}

	for n := range maxTokens {
		f.apply(CreateToken(numbered(n), 1000))
	}
	f.wantRejectedWith(ErrRejected)(CreateToken(numbered(maxTokens), 1000))

	f.apply(UseToken(useBy(numbered(5), 1), 1000))
	f.apply(CreateToken(numbered(maxTokens), 1000))
	if v := f.commit(); len(v.Tokens()) != maxTokens || v.Token(numbered(5).GetId()) != nil {
		t.Errorf("%d tokens, the used one among them: %v", len(v.Tokens()), v.Token(numbered(5).GetId()))
	}
}

func TestToken_malformed(t *testing.T) {
	f := open(t)
	f.wantRejectedWith(ErrRejected)(CreateToken(tokenFor("alice", 1), 1000)) // no CAs yet
	f.apply(Create(generation(1, "x")))

	for name, change := range map[string]func(*pb.JoinToken){
		"another id":       func(t *pb.JoinToken) { t.Id = []byte("12345678") },
		"short key":        func(t *pb.JoinToken) { t.Key = t.GetKey()[1:]; t.Id = TokenID(t.GetKey()) },
		"for nobody":       func(t *pb.JoinToken) { t.User = "" },
		"for both":         func(t *pb.JoinToken) { t.Member = 7 },
		"nameless member":  func(t *pb.JoinToken) { t.User, t.Member, t.PeerUrls = "", 7, []string{"https://a:1"} },
		"member, no URL":   func(t *pb.JoinToken) { t.User, t.Member, t.Name = "", 7, "m7" },
		"ended":            func(t *pb.JoinToken) { t.NotAfter = 1000 },
		"other clock":      func(t *pb.JoinToken) { t.Created = 999 },
		"used":             func(t *pb.JoinToken) { t.Used = 1000 },
		"long name":        func(t *pb.JoinToken) { t.User = string(make([]byte, maxName+1)) },
		"long maker":       func(t *pb.JoinToken) { t.By = string(make([]byte, maxName+1)) },
		"long URL":         func(t *pb.JoinToken) { t.PeerUrls = []string{string(make([]byte, maxTokenURL+1))} },
		"too many of them": func(t *pb.JoinToken) { t.PeerUrls = make([]string, maxTokenURLs+1) },
	} {
		token := proto.CloneOf(tokenFor("alice", 1))
		change(token)
		cmd, err := CreateToken(token, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if changed, err := f.l.Apply(cmd); changed || !errors.Is(err, ErrRejected) {
			t.Errorf("%s: changed %v, error %v", name, changed, err)
		}
	}

	f.wantRejectedWith(ErrRejected)(UseToken(&pb.JoinTokenUse{Key: []byte("short")}, 1000))
	f.wantRejectedWith(ErrRejected)(CreateToken(tokenFor("alice", 1), 0))
}

func TestToken_usableForAMember(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	token := tokenFor("", 1)
	token.Member = 4
	token.Name = "m4"
	token.PeerUrls = []string{"https://m4:2380"}

	f.apply(CreateToken(token, 1000))
	f.apply(CreateToken(tokenFor("alice", 2), 1000))
	if v := f.commit(); !v.HasUsableToken(4, 1100) || v.HasUsableToken(4, 2800) || v.HasUsableToken(5, 1100) || v.HasUsableToken(0, 1100) {
		t.Error("the token must be usable for its member only, until it expires")
	}

	f.apply(RevokeToken(token.GetId(), 1100))
	if f.commit().HasUsableToken(4, 1100) {
		t.Error("a revoked token is usable")
	}

	if v := (*View)(nil); v.HasUsableToken(4, 1100) || v.KeyEvicted("age1") {
		t.Error("a nil view has records")
	}
}
