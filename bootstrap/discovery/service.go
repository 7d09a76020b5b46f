package discovery

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// DefaultTokenTTL is how long a token can be used by default: long enough for hosts that are
// installed by hand.
const DefaultTokenTTL = 7 * 24 * time.Hour

const (
	// keysPath is where etcd's v2 API has its keys, and a member its tokens.
	keysPath = "/v2/keys/"

	defaultSize = 3
	// maxWait limits how long a client waits for a change. After an empty response etcd's client retries.
	maxWait  = time.Minute
	maxWaits = 4096 // at a time
	maxBody  = 16 << 10
	sizeKey  = "_config/size"
)

// Service implements etcd's v2 discovery protocol. /new?size=N creates a token and returns its
// URL. Members are started with that URL, and find each other there. The service refuses all
// other keys.
type Service struct {
	Keeper Keeper
	// TokenTTL is how long a token can be used; 0 means DefaultTokenTTL.
	TokenTTL time.Duration
	// Now is the clock; nil means time.Now.
	Now func() time.Time
	Log zerolog.Logger

	waits chan struct{}
}

// NewService returns a Service with a clock and a TTL.
func NewService(keeper Keeper, ttl time.Duration, log zerolog.Logger) *Service {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &Service{Keeper: keeper, TokenTTL: ttl, Now: time.Now, Log: log, waits: make(chan struct{}, maxWaits)}
}

// tokenPath matches the path of a token that newToken generated.
var tokenPath = lazy.Regexp(`^/[0-9a-f]{32}(/|$)`)

// Serves reports whether the path of a request is one that a Service answers.
func (*Service) Serves(path string) bool {
	return path == "/new" || strings.HasPrefix(path, keysPath) || tokenPath().MatchString(path)
}

// ServeHTTP implements http.Handler.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	if r.URL.Path == "/new" {
		s.newToken(w, r)
		return
	}

	path := strings.Trim(strings.TrimPrefix(r.URL.Path, strings.TrimSuffix(keysPath, "/")), "/")
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		s.get(w, r, path)
	case http.MethodPut:
		s.put(w, r, path)
	case http.MethodDelete:
		s.delete(w, r, path)
	default:
		w.Header().Set("Allow", "GET, HEAD, PUT, DELETE")
		http.Error(w, "discovery supports only GET, PUT and DELETE", http.StatusMethodNotAllowed)
	}
}

// newToken answers with the URL of a new token, as text.
func (s *Service) newToken(w http.ResponseWriter, r *http.Request) {
	size := uint32(defaultSize)
	if text := r.FormValue("size"); text != "" {
		var err error
		if size, err = parseSize(text); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
	}

	var random [16]byte
	rand.Read(random[:]) //nolint:errcheck // it never fails
	token := hex.EncodeToString(random[:])
	if err := s.setSize(r.Context(), token, size); err != nil {
		http.Error(w, err.Error(), statusOf(err))
		return
	}

	base := url.URL{Scheme: "http", Host: r.Host, Path: "/" + token}
	if r.TLS != nil {
		base.Scheme = "https"
	}
	s.Log.Info().Str("token", token).Uint32("size", size).Msg("created a discovery token")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, base.String())
}

func parseSize(text string) (uint32, error) {
	size, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
	if err != nil || size < 1 || size > registry.MaxSize {
		return 0, fmt.Errorf("the cluster size %.40q is not a number from 1 to %d", text, registry.MaxSize)
	}
	return uint32(size), nil
}

func (s *Service) setSize(ctx context.Context, token string, size uint32) error {
	now := s.Now()
	cmd, err := registry.SetSize(token, size, now.Add(s.TokenTTL).Unix(), now.Unix())
	if err != nil {
		return err
	}
	return s.Keeper.Apply(ctx, cmd)
}

// split splits a path into the token and the key below it.
func split(path string) (token, key string) {
	if token, ok := strings.CutSuffix(path, "/"+sizeKey); ok {
		return token, sizeKey
	}
	if slash := strings.LastIndexByte(path, '/'); slash > 0 {
		return path[:slash], path[slash+1:]
	}
	return path, ""
}

func (s *Service) put(w http.ResponseWriter, r *http.Request, path string) {
	value := r.FormValue("value")
	token, key := split(path)
	view, err := s.Keeper.View(r.Context())
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}

	prev, _ := findNode(view, path, s.Now().Unix()) // nil if the key does not exist
	if key == sizeKey {
		err = s.putSize(r, token, value, prev != nil)
	} else {
		err = s.register(r, token, key, value)
	}
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}

	// Respond with the action and status of etcd's v2 API.
	switch condition := r.FormValue("prevExist"); {
	case condition == "false":
		s.respond(w, r, path, http.StatusCreated, message{Action: "create"})
	case condition == "true":
		s.respond(w, r, path, http.StatusOK, message{Action: "update", Prev: prev})
	case prev != nil:
		s.respond(w, r, path, http.StatusOK, message{Action: "set", Prev: prev})
	default:
		s.respond(w, r, path, http.StatusCreated, message{Action: "set"})
	}
}

// putSize sets the size of a token, if the request's prevExist allows it.
func (s *Service) putSize(r *http.Request, token, value string, exists bool) error {
	size, err := parseSize(value)
	switch condition := r.FormValue("prevExist"); {
	case err != nil:
		return fmt.Errorf("%w: %w", registry.ErrInvalid, err)
	case condition == "false" && exists:
		return registry.ErrExists
	case condition == "true" && !exists:
		return registry.ErrNoToken
	}
	return s.setSize(r.Context(), token, size)
}

func (s *Service) register(r *http.Request, token, id, value string) error {
	if r.FormValue("prevExist") == "true" {
		return fmt.Errorf("%w: a registration cannot be changed; delete it first", registry.ErrInvalid)
	}
	cmd, err := registry.Register(token, id, value, s.Now().Unix())
	if err != nil {
		return err
	}
	if err := s.Keeper.Apply(r.Context(), cmd); err != nil {
		return err
	}
	s.Log.Info().Str("token", token).Str("member-id", id).Str("member", value).Msg("a member registered")
	return nil
}

func (s *Service) delete(w http.ResponseWriter, r *http.Request, path string) {
	view, err := s.Keeper.View(r.Context())
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}

	// The path names either a whole token, or one registration below it.
	token := path
	id := ""
	if _, isToken := view.Token(path, s.Now().Unix()); !isToken {
		token, id = split(path)
	}

	cmd, err := registry.Remove(token, id, s.Now().Unix())
	if err == nil {
		err = s.Keeper.Apply(r.Context(), cmd)
	}
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}

	s.Log.Info().Str("token", token).Str("member-id", id).Msg("deleted from the discovery registry")
	writeJSON(w, view.Index()+1, http.StatusOK, message{Action: "delete", Node: &node{Key: "/" + path}})
}

// respond writes m with the current state of a key.
func (s *Service) respond(w http.ResponseWriter, r *http.Request, path string, status int, m message) {
	view, err := s.Keeper.View(r.Context())
	if err != nil {
		s.writeError(w, r, path, err)
		return
	}
	if m.Node, err = findNode(view, path, s.Now().Unix()); err != nil {
		s.writeError(w, r, path, err)
		return
	}
	writeJSON(w, view.Index(), status, m)
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, registry.ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, registry.ErrNoToken), errors.Is(err, registry.ErrNoMember):
		return http.StatusNotFound
	case errors.Is(err, registry.ErrExists), errors.Is(err, registry.ErrInUse):
		return http.StatusPreconditionFailed
	case errors.Is(err, registry.ErrFull):
		return http.StatusInsufficientStorage
	}
	return http.StatusServiceUnavailable
}
