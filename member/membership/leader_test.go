package membership

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
)

func TestValidate_rejectsInvalidChanges(t *testing.T) {
	type change = raftstore.Change
	m, host := newCluster(t, "VVdLV")
	host.configure("VVdL-")

	for _, tt := range []struct {
		name   string
		change change
		want   error
	}{
		{"add", change{Op: raftstore.OpAdd, ID: 9, PeerURLs: []string{peerURL(9)}}, nil},
		{"add an existing ID", change{Op: raftstore.OpAdd, ID: 2}, ErrMemberExists},
		{"add a removed ID", change{Op: raftstore.OpAdd, ID: 5}, ErrMemberNotFound},
		{"add a URL in another spelling", change{Op: raftstore.OpAdd, ID: 9, PeerURLs: []string{strings.ToUpper(peerURL(2))}}, ErrPeerURLExists},
		{"add a second learner", change{Op: raftstore.OpAddLearner, ID: 9}, ErrTooManyLearners},
		{"update to the same URL", change{Op: raftstore.OpUpdate, ID: 2, PeerURLs: []string{peerURL(2)}}, nil},
		{"update to another member's URL", change{Op: raftstore.OpUpdate, ID: 2, PeerURLs: []string{peerURL(3)}}, ErrPeerURLExists},
		{"promote an unknown ID", change{Op: raftstore.OpPromote, ID: 9}, ErrMemberNotFound},
		{"remove an unknown ID", change{Op: raftstore.OpRemove, ID: 9}, ErrMemberNotFound},
		{"remove as absent a member that is down", change{Op: raftstore.OpRemove, ID: 3, Absent: true}, nil},
		{"remove as absent a connected member", change{Op: raftstore.OpRemove, ID: 2, Absent: true}, ErrMemberAlive},
	} {
		if err := m.validate(t.Context(), tt.change, host.View().Members); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
		}
	}

	host.configure("V--L")
	if err := m.validate(t.Context(), change{Op: raftstore.OpRemove, ID: 1}, host.View().Members); !errors.Is(err, ErrNotEnoughStarted) {
		t.Errorf("remove the last voter: %v", err)
	}
}

// The codes are part of the peer protocol: members of other versions use the same numbers.
func TestChangeError_decodesPeerCodes(t *testing.T) {
	for i, want := range []error{
		raftstore.ErrNotLeader, raftstore.ErrMembershipChanged, ErrMemberNotFound, ErrMemberExists, ErrPeerURLExists,
		ErrTooManyLearners, ErrNotLearner, ErrLearnerNotReady, ErrNotEnoughStarted, ErrMemberAlive, ErrAdopting,
	} {
		err := changeError(&mesh.CallError{Code: uint32(i + 1)})
		if !errors.Is(err, want) || isOutcomeUnknown(err) || isRetryable(err) != (i < 2) {
			t.Errorf("code %d: %v, want %v; unknown outcome: %t, retry: %t", i+1, err, want, isOutcomeUnknown(err), isRetryable(err))
		}
	}
	for _, err := range []error{&mesh.CallError{Code: 99}, io.EOF} {
		if !isOutcomeUnknown(changeError(err)) {
			t.Errorf("%v counts as a definite outcome", err)
		}
	}
}
