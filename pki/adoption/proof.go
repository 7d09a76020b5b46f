package adoption

import (
	"bytes"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

const (
	proofPurpose  = "adopt-ca"
	challengeSize = 32
)

// Prove returns the proof that the caller has the cluster secret. It does not reveal the secret, and each
// member accepts it only until it restarts.
func Prove(secret *vault.Secret, status *pb.AdoptionStatus) ([]byte, error) {
	var challenges []byte
	for _, m := range status.GetMembers() {
		challenges = append(challenges, m.GetChallenge()...)
	}
	return secret.Seal(proofPurpose, challenges)
}

// verify returns an error unless a proof was sealed with this member's secret, and contains a challenge.
func (s *Service) verify(proof, challenge []byte) error {
	if s.host.Phase() == pb.MemberAdoption_NONE {
		return refuse("member %x %s", s.self, notPrepared)
	}
	challenges, err := s.host.Unseal(proofPurpose, proof)
	if err != nil {
		return refuse("the request does not prove the cluster secret: pass the members' file as --cluster-secret-file")
	}
	if len(challenge) != challengeSize || !bytes.Contains(challenges, challenge) {
		return refuse("a member has restarted or joined since the command began: run it again")
	}
	return nil
}
