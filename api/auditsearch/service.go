package auditsearch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// kindAuditScan requests a page of a member's log. The number is part of the peer protocol.
const kindAuditScan mesh.Kind = 96

// MemberTimeout is how long a search waits for a page of one member.
const MemberTimeout = 5 * time.Second

const (
	// maxCursorBytes is more than the cursor of any cluster has.
	maxCursorBytes = 256 << 10
	// timeLayout has a fixed width, so that times can be sorted as text.
	timeLayout = "2006-01-02T15:04:05.000000Z"
)

// Peers connects the members.
type Peers interface {
	Call(ctx context.Context, peer uint64, kind mesh.Kind, payload []byte) ([]byte, error)
	Handle(kind mesh.Kind, h mesh.Handler)
}

// Options configure a Service.
type Options struct {
	Self  uint64
	Log   *audit.Log // nil if this member has none
	Peers Peers
	View  func() *fsm.View
	// Restored is when a restore or a recovery created this member's data, or zero.
	Restored time.Time
}

// Service searches the logs of all members, and scans the local one for them.
type Service struct {
	opts     Options
	scanning chan struct{} // one scan runs at a time
}

// New returns a Service, which responds to the other members from then on.
func New(o Options) *Service {
	s := &Service{opts: o, scanning: make(chan struct{}, 1)}
	o.Peers.Handle(kindAuditScan, s.respond)
	return s
}

// source is one member's part of a search. A cursor is a list of them.
type source struct {
	ID   uint64
	Name string
	At   position

	hits []hit // before At, and not yet merged
}

// Search returns the next page. Errors: ErrInvalid, those of ctx.
func (s *Service) Search(ctx context.Context, r *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) {
	q, err := newQuery(r)
	if err != nil {
		return nil, err
	}
	view := s.opts.View()
	sources, err := sourcesOf(view, r.GetCursor())
	if err != nil {
		return nil, err
	}

	var scans sync.WaitGroup
	for i := range sources {
		if !sources[i].At.Done {
			scans.Go(func() { s.fetchPage(ctx, q, &sources[i]) })
		}
	}
	scans.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	resp := &conclavepb.AuditSearchResponse{Matches: merge(sources, q.Limit)}
	for _, src := range slices.Concat(sources, removedSources(view, q)) {
		src.report(resp, q)
	}
	if slices.ContainsFunc(sources, func(src source) bool { return !src.At.Done }) {
		resp.Next, err = json.Marshal(sources)
	}
	return resp, err
}

// sourcesOf returns the sources of a cursor, or those of a new search.
func sourcesOf(view *fsm.View, cursor []byte) (sources []source, err error) {
	if len(cursor) > 0 {
		return parseCursor(cursor)
	}

	for _, m := range view.Members.All() {
		if m.Name != "" { // a member publishes its name before it serves clients
			sources = append(sources, source{ID: m.ID, Name: m.Name})
		}
	}
	slices.SortStableFunc(sources, func(a, b source) int { return cmp.Compare(a.Name, b.Name) })
	return sources, nil
}

func parseCursor(cursor []byte) (sources []source, err error) {
	invalid := fmt.Errorf("%w: the cursor is not from a previous response", ErrInvalid)
	if len(cursor) > maxCursorBytes || json.Unmarshal(cursor, &sources) != nil {
		return nil, invalid
	}

	members := map[uint64]bool{}
	for _, src := range sources {
		members[src.ID] = true
	}
	if len(sources) == 0 || len(members) < len(sources) || len(sources) > mesh.MaxPeers {
		return nil, invalid
	}
	return sources, nil
}

// removedSources returns the removed members that may have served clients in the time of the query.
func removedSources(view *fsm.View, q query) (sources []source) {
	// A removal has an index, but no time. Anchors have both.
	var indexBefore uint64
	for _, m := range view.Members.All() {
		for _, anchor := range view.Anchors.Of(m.ID) {
			if time.UnixMilli(anchor.Time).Unix() < q.Since {
				indexBefore = max(indexBefore, anchor.Index)
			}
		}
	}

	formers := view.Members.Formers()
	for _, id := range slices.Sorted(maps.Keys(formers)) {
		former := formers[id]
		neverStarted := former.At > 0 && former.Name == ""
		if !neverStarted && former.At >= indexBefore {
			sources = append(sources, source{ID: id, Name: former.Name, At: position{}.abandoned(gapRemoved, fmt.Sprintf("ID %x", id))})
		}
	}
	return sources
}

// report adds the gaps and the coverage of a source to a response.
func (src *source) report(resp *conclavepb.AuditSearchResponse, q query) {
	id := strconv.FormatUint(src.ID, 16)
	name := cmp.Or(src.Name, id)
	for _, g := range src.At.Gaps {
		resp.Gaps = append(resp.Gaps, &conclavepb.AuditGap{Member: name, MemberId: id, Reason: g.Reason, Message: g.message(name)})
	}
	if src.At.File != 0 {
		since := time.Unix(max(src.At.Time.Unix(), q.Since), 0) // a scan reads further than the query matches
		resp.Searched = append(resp.Searched, &conclavepb.AuditCoverage{Member: name, Since: since.UTC().Format(time.RFC3339)})
	}
}

// scanRequest is the payload of kindAuditScan. The response is a page.
type scanRequest struct {
	Query query
	From  position
}

// fetchPage gets the next page of a source. A failure ends the search of that source with a gap.
func (s *Service) fetchPage(ctx context.Context, q query, src *source) {
	ctx, cancel := context.WithTimeout(ctx, MemberTimeout)
	defer cancel()
	p, err := s.scanMember(ctx, src.ID, scanRequest{Query: q, From: src.At})

	refusal, refused := errors.AsType[*mesh.CallError](err)
	switch {
	case refused && refusal.Code == mesh.CodeNoHandler:
		src.At = src.At.abandoned(gapOldVersion, "")
	case err != nil:
		src.At = src.At.abandoned(gapUnreachable, "")
	default:
		src.hits = p.Hits
		src.At = p.End
	}
}

func (s *Service) scanMember(ctx context.Context, id uint64, r scanRequest) (p page, err error) {
	if id == s.opts.Self {
		return s.scan(ctx, r)
	}

	request, err := json.Marshal(r)
	if err != nil {
		return p, err
	}
	response, err := s.opts.Peers.Call(ctx, id, kindAuditScan, request)
	if err != nil {
		return p, err
	}
	err = json.Unmarshal(response, &p)
	return p, err
}

func (s *Service) respond(ctx context.Context, _ uint64, payload []byte) ([]byte, error) {
	var r scanRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}
	p, err := s.scan(ctx, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(p)
}

func (s *Service) scan(ctx context.Context, r scanRequest) (page, error) {
	select {
	case s.scanning <- struct{}{}:
	case <-ctx.Done():
		return page{}, ctx.Err()
	}

	// A scan cannot be interrupted while the disk hangs. It keeps its slot, which bounds the goroutines.
	done := make(chan page, 1)
	go func() {
		defer func() { <-s.scanning }()
		done <- scanLog(ctx, s.opts.Log, r.Query, r.From)
	}()

	select {
	case p := <-done:
		p.ChecksReads = true
		s.reportRestore(&p, r)
		return p, nil
	case <-ctx.Done():
		return page{}, ctx.Err()
	}
}

// reportRestore adds a gap to the first page of a search that reaches back to the previous cluster. Its members are
// not among the sources, and the member table does not list them as removed.
func (s *Service) reportRestore(p *page, r scanRequest) {
	isFirstPage := r.From.File == 0
	wasRestored := !s.opts.Restored.IsZero()
	if isFirstPage && wasRestored && r.Query.covers(time.Time{}, s.opts.Restored) {
		p.addGap(gap{Reason: gapRestored, To: s.opts.Restored})
	}
}
