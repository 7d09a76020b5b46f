package discovery

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// message is a response of etcd's v2 API.
type message struct {
	Action string `json:"action"`
	Node   *node  `json:"node,omitempty"`
	Prev   *node  `json:"prevNode,omitempty"`
}

// node is a key of etcd's v2 API.
type node struct {
	Key      string  `json:"key"`
	Value    string  `json:"value,omitempty"`
	Dir      bool    `json:"dir,omitempty"`
	Nodes    []*node `json:"nodes,omitempty"`
	Modified uint64  `json:"modifiedIndex"`
	Created  uint64  `json:"createdIndex"`
}

// keyError is an error of etcd's v2 API.
type keyError struct {
	Code    int    `json:"errorCode"`
	Message string `json:"message"`
	Cause   string `json:"cause"`
	Index   uint64 `json:"index"`
}

// Codes of etcd's v2 API, which its clients tell apart.
const (
	codeNotFound = 100
	codeExists   = 105
	codeInvalid  = 209
	codeInternal = 300
)

// findNode finds the key of a path: a token with its members, its size, or a member.
func findNode(view *registry.View, path string, now int64) (*node, error) {
	if t, ok := view.Token(path, now); ok {
		n := &node{Key: "/" + path, Dir: true, Modified: t.GetModified(), Created: t.GetCreated()}
		for _, m := range t.GetMembers() {
			n.Nodes = append(n.Nodes, memberNode(t, m))
		}
		return n, nil
	}

	token, subkey := split(path)
	t, ok := view.Token(token, now)
	if !ok {
		return nil, registry.ErrNoToken
	}

	if subkey == sizeKey {
		return &node{Key: "/" + path, Value: strconv.Itoa(int(t.GetSize())), Modified: t.GetCreated(), Created: t.GetCreated()}, nil
	}
	for _, m := range t.GetMembers() {
		if m.GetMember() == subkey {
			return memberNode(t, m), nil
		}
	}
	return nil, registry.ErrNoMember
}

func memberNode(t *pb.DiscoveryToken, m *pb.DiscoveryMember) *node {
	return &node{Key: "/" + t.GetPath() + "/" + m.GetMember(), Value: m.GetValue(), Modified: m.GetCreated(), Created: m.GetCreated()}
}

// get responds with a key or, with wait=true, with the next member that registers under path.
func (s *Service) get(w http.ResponseWriter, r *http.Request, path string) {
	if r.FormValue("wait") != "true" {
		s.respond(w, r, path, http.StatusOK, message{Action: "get"})
		return
	}

	select {
	case s.waits <- struct{}{}:
		defer func() { <-s.waits }()
	default:
		http.Error(w, "too many waiting clients; try again later", http.StatusServiceUnavailable)
		return
	}

	view, err := s.Keeper.View(r.Context())
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}

	from := view.Index() + 1
	if text := r.FormValue("waitIndex"); text != "" && text != "0" {
		if from, err = strconv.ParseUint(text, 10, 64); err != nil {
			s.writeError(w, r, path, errors.Join(registry.ErrInvalid, errors.New("waitIndex is not a valid number")))
			return
		}
	}
	s.wait(w, r, path, view, from)
}

// wait answers with the first registration whose index is at least from. It sends the headers
// at once, as etcd does, because etcd's clients wait for them only for a limited time.
func (s *Service) wait(w http.ResponseWriter, r *http.Request, path string, view *registry.View, from uint64) {
	writeHeaders(w, view.Index(), http.StatusOK)
	_ = http.NewResponseController(w).Flush()

	timeout := time.After(maxWait)
	for {
		changed := s.Keeper.Changed()
		view, err := s.Keeper.View(r.Context())
		if err != nil {
			return
		}
		if n := firstRegistrationSince(view, path, from, s.Now().Unix()); n != nil {
			_ = json.NewEncoder(w).Encode(message{Action: "create", Node: n})
			return
		}

		select {
		case <-changed:
		case <-timeout:
			return
		case <-r.Context().Done():
			return
		}
	}
}

// firstRegistrationSince returns the first registration at or below path whose index is at least from, or nil.
func firstRegistrationSince(view *registry.View, path string, from uint64, now int64) *node {
	t, ok := view.Token(path, now)
	if !ok {
		token, _ := split(path)
		if t, ok = view.Token(token, now); !ok {
			return nil
		}
	}
	for _, m := range t.GetMembers() {
		n := memberNode(t, m)
		if n.Created >= from && strings.HasPrefix(n.Key+"/", "/"+path+"/") {
			return n
		}
	}
	return nil
}

func (s *Service) writeError(w http.ResponseWriter, r *http.Request, path string, err error) {
	e := keyError{Code: codeInternal, Message: err.Error(), Cause: "/" + path}
	switch {
	case errors.Is(err, registry.ErrNoToken), errors.Is(err, registry.ErrNoMember):
		e.Code = codeNotFound
		e.Message = "Key not found"
	case errors.Is(err, registry.ErrExists), errors.Is(err, registry.ErrInUse):
		e.Code = codeExists
		e.Message = "Key already exists"
	case errors.Is(err, registry.ErrInvalid):
		e.Code = codeInvalid
	}
	if view, err := s.Keeper.View(r.Context()); err == nil {
		e.Index = view.Index()
	}
	writeJSON(w, e.Index, statusOf(err), e)
}

func writeHeaders(w http.ResponseWriter, index uint64, status int) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Etcd-Index", strconv.FormatUint(index, 10))
	w.WriteHeader(status)
}

func writeJSON(w http.ResponseWriter, index uint64, status int, body any) {
	writeHeaders(w, index, status)
	_ = json.NewEncoder(w).Encode(body) // an error means that the client has disconnected
}
