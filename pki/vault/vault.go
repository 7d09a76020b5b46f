package vault

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrLocked means that no available key opens the private keys of the CAs.
var ErrLocked = fmt.Errorf("the keys of the CAs %w", ErrUnseal)

// Keychain has the keys that may open the private keys of the CAs. Any one is enough. Each may be
// nil.
type Keychain struct {
	Secret   *Secret
	Host     *HostKey
	Recovery *RecoveryKey
}

func (k Keychain) identities() []age.Identity {
	var ids []age.Identity
	if k.Host != nil {
		ids = append(ids, k.Host.identity)
	}
	if k.Secret != nil {
		ids = append(ids, secretLock{k.Secret})
	}
	if k.Recovery != nil {
		ids = append(ids, k.Recovery.identity)
	}
	return ids
}

// Open returns the private keys of the cluster. The error is ErrLocked if no key of the keychain
// opens them.
func (k Keychain) Open(t *pb.Trust) (*pb.VaultKeys, error) {
	if domain := t.GetGenerations()[0].GetTrustDomain(); k.Secret != nil && k.Secret.trustDomain != domain {
		return nil, fmt.Errorf("%w %s belongs to trust domain %s, but the cluster is %s: use the cluster's own file",
			ErrSecretFile, k.Secret.path, k.Secret.trustDomain, domain)
	}
	if t.GetVault() == nil {
		return k.openInitial(t)
	}

	ids := k.identities()
	if len(ids) == 0 {
		return nil, ErrLocked
	}
	plain, err := age.Decrypt(bytes.NewReader(t.GetVault().GetSealed()), ids...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, ErrLocked
	}
	if err != nil {
		return nil, fmt.Errorf("open the keys of the CAs: %w", err)
	}

	text, err := io.ReadAll(plain)
	if err != nil {
		return nil, fmt.Errorf("open the keys of the CAs: %w", err)
	}
	keys := new(pb.VaultKeys)
	if err := proto.Unmarshal(text, keys); err != nil {
		return nil, errors.New("the keys of the CAs are damaged")
	}
	return keys, nil
}

// openInitial opens the keys of a cluster that has no vault yet. They are sealed under the
// cluster secret.
func (k Keychain) openInitial(t *pb.Trust) (*pb.VaultKeys, error) {
	s := k.Secret
	if s == nil {
		return nil, ErrLocked
	}

	text, err := s.Encode()
	if err != nil {
		return nil, err
	}
	keys := &pb.VaultKeys{Secret: text}
	for _, g := range t.GetGenerations() {
		peer, err := s.Unseal(sealContext(SealPeerCA, s.trustDomain, g.GetNumber()), g.GetSealedPeerKey())
		if err != nil {
			return nil, err
		}
		client, err := s.Unseal(sealContext(SealClientCA, s.trustDomain, g.GetNumber()), g.GetSealedClientKey())
		if err != nil {
			return nil, err
		}
		keys.Generations = append(keys.Generations, &pb.GenerationKeys{Number: g.GetNumber(), PeerKey: peer, ClientKey: client})
	}
	return keys, nil
}

// Seal encrypts keys so that each of the openers can decrypt them. For an opener that stands for the cluster
// secret, it uses keys.Secret.
func Seal(number uint64, keys *pb.VaultKeys, openers []*pb.Opener) (*pb.Vault, error) {
	var recipients []age.Recipient
	for _, o := range openers {
		if !o.GetSecret() {
			r, err := age.ParseX25519Recipient(o.GetRecipient())
			if err != nil {
				return nil, fmt.Errorf("public key %q of a host or a recovery key: %w", o.GetRecipient(), err)
			}
			recipients = append(recipients, r)
			continue
		}

		s, err := ParseSecret(keys.GetSecret())
		if err != nil {
			return nil, err
		}
		recipients = append(recipients, secretLock{s})
	}

	plain, err := proto.Marshal(keys)
	if err != nil {
		return nil, err
	}

	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, recipients...)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("seal the keys of the CAs: %w", err)
	}
	return &pb.Vault{Number: number, Sealed: sealed.Bytes(), Openers: openers}, nil
}

// secretLock lets the cluster secret open the vault. It seals the vault's file key under the seal
// key.
type secretLock struct{ s *Secret }

const (
	secretStanza  = "conclave-cluster-secret"
	secretContext = "key of the vault"
)

func (l secretLock) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	sealed, err := l.s.Seal(secretContext, fileKey)
	return []*age.Stanza{{Type: secretStanza, Body: sealed}}, err
}

func (l secretLock) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, st := range stanzas {
		if st.Type != secretStanza {
			continue
		}
		if key, err := l.s.Unseal(secretContext, st.Body); err == nil {
			return key, nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// SameOpeners reports whether two lists name the same keys, in any order.
func SameOpeners(a, b []*pb.Opener) bool {
	order := func(x, y *pb.Opener) int {
		return cmp.Or(cmp.Compare(x.GetMember(), y.GetMember()), cmp.Compare(x.GetRecipient(), y.GetRecipient()))
	}
	a = slices.SortedFunc(slices.Values(a), order)
	b = slices.SortedFunc(slices.Values(b), order)
	return slices.EqualFunc(a, b, func(x, y *pb.Opener) bool { return proto.Equal(x, y) })
}
