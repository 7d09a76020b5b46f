package proposal

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Request is one of the requests of ProposeTogether. It has no response but an error.
type Request struct {
	Kind    fsm.Kind
	Message proto.Message
}

// ProposeTogether proposes requests of this member in one log entry, so that no client sees a state between
// them. It returns the error of each; one that fails does not stop the others. The caller bounds their
// number and size. err is as for ProposeEncoded, and concerns all of them.
func (p *Proposer) ProposeTogether(ctx context.Context, requests []Request) (errs []error, err error) {
	if len(requests) == 0 {
		return nil, nil
	}

	var encoded []byte
	for _, r := range requests {
		if err := p.host.CheckLevel(r.Kind); err != nil {
			return nil, err
		}
		if encoded, err = fsm.AppendRequest(encoded, r.Kind, fsm.ByMember, r.Message); err != nil {
			return nil, err
		}
	}

	response, err := p.submit(ctx, weight{groupSize: len(requests)}, certificateCheck{}, func(dst []byte) ([]byte, error) {
		return append(dst, encoded...), nil
	})
	errs, _ = response.([]error)
	return errs, err
}

// takeResult returns the waiter's result from the start of a batch's results, and the remaining ones.
func (w *waiter) takeResult(results []fsm.Result) (own fsm.Result, remaining []fsm.Result) {
	if w.groupSize == 0 {
		return results[0], results[1:]
	}
	errs := make([]error, w.groupSize)
	for i := range errs {
		errs[i] = results[i].Err
	}
	return fsm.Result{Response: errs}, results[w.groupSize:]
}
