package ledger

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// View is the ledger at one point of the log. It is immutable and safe for concurrent use.
// Callers must not change the messages that it returns.
type View struct {
	trust          *pb.Trust // generations by number, from 1
	members        map[uint64]*pb.CertifiedMember
	issued         inventory
	revoked        map[string]*pb.Revoked   // by serial
	inventoryOnly  map[string]*pb.NotedOnly // users whose certificates are valid only if they are in the inventory, by name
	tokens         map[string]*pb.JoinToken // by id
	rules          map[string]*pb.LoginRule // by name
	tally          *tally                   // of the logins in issued; nil if it is not known
	earliestExpiry int64                    // no recorded certificate expires before this

	revocations *version // replaced when the result of Revocations may change
}

// A version is identified by its address, so those of different Ledgers never match. Values of size zero
// could share an address.
type version byte

// emptyView has no records. The methods of a nil View use it.
var emptyView View

func (v *View) orEmpty() *View {
	if v == nil {
		return &emptyView
	}
	return v
}

// Generation returns the running CAs, which sign new certificates. ok is false before the cluster has
// any, and for a nil View.
func (v *View) Generation() (g *pb.Generation, ok bool) {
	list := v.Trust().GetGenerations()
	if len(list) == 0 {
		return nil, false
	}
	return list[len(list)-1], true
}

// Generations returns all CAs that the cluster has ever had, the running ones last.
func (v *View) Generations() []*pb.Generation {
	return slices.Clone(v.Trust().GetGenerations())
}

// Certified returns the latest certificate of a member. ok is false if the member has never had one.
func (v *View) Certified(id uint64) (m *pb.CertifiedMember, ok bool) {
	m, ok = v.orEmpty().members[id]
	return m, ok
}

// Members returns the latest certificates of all members, ordered by id.
func (v *View) Members() []*pb.CertifiedMember {
	return slices.SortedFunc(maps.Values(v.orEmpty().members), func(a, b *pb.CertifiedMember) int { return cmp.Compare(a.GetId(), b.GetId()) })
}

// Issued returns the inventory, ordered by expiry and then serial number.
func (v *View) Issued() []*pb.Issued {
	return slices.Collect(v.orEmpty().issued.of(allRecords).Values())
}

// Record returns the inventory's record of a certificate, nil if there is none.
func (v *View) Record(serial []byte) *pb.Issued {
	return v.orEmpty().issued.bySerial.GetBytes(serial)
}

// InInventory reports whether the inventory contains exactly this certificate (DER), and not only one
// with the same serial number.
func (v *View) InInventory(serial, der []byte) bool {
	sum := sha256.Sum256(der)
	return bytes.Equal(v.Record(serial).GetSha256(), sum[:])
}

// Digest returns a hash of everything in the view. It is the same on members that run the same version.
func (v *View) Digest() [sha256.Size]byte {
	h := sha256.New()
	if v != nil {
		for _, g := range v.trust.GetGenerations() {
			hashMessage(h, g)
		}
		if vault := v.trust.GetVault(); vault != nil {
			hashMessage(h, vault)
		}
		if a := v.trust.GetAdmission(); a != nil {
			hashMessage(h, a)
		}

		for _, m := range v.Members() {
			hashMessage(h, m)
		}
		for _, i := range v.Issued() {
			hashMessage(h, i)
		}
		for _, serial := range slices.Sorted(maps.Keys(v.revoked)) {
			hashMessage(h, v.revoked[serial])
		}
		for _, user := range slices.Sorted(maps.Keys(v.inventoryOnly)) {
			hashMessage(h, v.inventoryOnly[user])
		}

		for _, t := range v.Tokens() {
			hashMessage(h, t)
		}
		for _, r := range v.LoginRules() {
			hashMessage(h, r)
		}
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// hashMessage adds one message with its type and length.
func hashMessage(h io.Writer, m proto.Message) {
	b := mustMarshal(m)
	_, _ = io.WriteString(h, string(m.ProtoReflect().Descriptor().Name())) // a hash does not fail
	_, _ = h.Write(numberKey(uint64(len(b))))
	_, _ = h.Write(b)
}

// mustMarshal encodes a message that was decoded from a command. That cannot fail, and a state machine could
// not handle it if it did.
func mustMarshal(m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("ledger: encode a record: %v", err))
	}
	return b
}
