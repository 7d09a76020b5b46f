package effect

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Export returns the state and the rate limits as a users file without secrets. omitted describes, in one line
// each, what the file lacks.
func (s *State) Export(limits []*pb.Limit) (file string, omitted []string) {
	e := &exporter{view: s.Auth}
	lines := []string{"version: 1", "authentication: off"}
	if s.Auth.Enabled() {
		lines[1] = "authentication: on"
	}

	lines = append(lines, blockList("users", s.Auth.Users(), e.user)...)
	lines = append(lines, blockList("roles", s.Auth.Roles(), e.role)...)
	lines = append(lines, blockList("limits", limits, e.limit)...)

	// Without this section, even --prune keeps the rules.
	if s.NoInventory == nil {
		lines = append(lines, blockList("login-rules", s.Rules, e.rule)...)
	} else if !errors.Is(s.NoInventory, ErrNoCA) {
		e.omit("the login rules, which cannot be listed: %v", s.NoInventory)
	}
	return strings.Join(lines, "\n") + "\n", e.omitted
}

// An exporter returns the lines of each entry of a file, or none if the format cannot express it.
type exporter struct {
	view    *auth.View
	omitted []string
}

func (e *exporter) omit(format string, args ...any) {
	e.omitted = append(e.omitted, fmt.Sprintf(format, args...))
}

func (e *exporter) user(name string) []string {
	u := e.view.User(name)
	login := "certificate: true"
	if u.HasPassword() {
		login = "password: keep"
	}
	return []string{"name: " + scalar(name), login, "roles: " + flowList(u.Roles()...)}
}

func (e *exporter) role(name string) []string {
	role := e.view.Role(name)
	lines := []string{"name: " + scalar(name)}
	if name == auth.Root { // its permissions and rights have no effect, and apply never revokes them
		return lines
	}

	// Even an empty list is written, because a name alone is ambiguous once the role has permissions.
	entry := func(p *authpb.Permission) []string { return e.permission(name, p) }
	lines = append(lines, blockList("permissions", role.Permissions(), entry)...)

	var rights []string
	for _, right := range role.Rights() {
		if auth.CheckRight(right) != nil {
			e.omit("the right %q of role %q, which this version does not know", right, name)
			continue
		}
		rights = append(rights, right)
	}
	if len(rights) > 0 {
		lines = append(lines, "rights: "+flowList(rights...))
	}
	return lines
}

func (e *exporter) permission(role string, p *authpb.Permission) []string {
	access, known := authpb.Permission_Type_name[int32(p.GetPermType())]
	if !known {
		e.omit("the permission of role %q on %q, which allows neither reads nor writes", role, p.GetKey())
		return nil
	}

	var keys string
	switch key, end := string(p.GetKey()), string(p.GetRangeEnd()); {
	case end == "":
		keys = "key: " + scalar(key)
	case key == firstKey && end == firstKey:
		keys = `prefix: ""`
	case end == firstKey:
		keys = "range: " + flowList(key, "")
	case Span{key, end}.isPrefix():
		keys = "prefix: " + scalar(key)
	default:
		keys = "range: " + flowList(key, end)
	}
	return []string{fmt.Sprintf("{access: %s, %s}", strings.ToLower(access), keys)}
}

func (e *exporter) limit(l *pb.Limit) (lines []string) {
	switch subject := l.GetSubject().GetOf().(type) {
	case *pb.LimitSubject_User:
		lines = append(lines, "user: "+scalar(subject.User))
	case *pb.LimitSubject_Prefix:
		lines = append(lines, "prefix: "+scalar(string(subject.Prefix)))
	case *pb.LimitSubject_Role:
		if e.view.Role(subject.Role) == nil {
			e.omit("the limit of role %q, because the role was deleted; see conclave limits remove --help", subject.Role)
			return nil
		}
		lines = append(lines, "role: "+scalar(subject.Role))
	}

	if l.GetReads() > 0 {
		lines = append(lines, fmt.Sprint("reads: ", l.GetReads()))
	}
	if l.GetWrites() > 0 {
		lines = append(lines, fmt.Sprint("writes: ", l.GetWrites()))
	}
	if l.GetBytes() > 0 {
		lines = append(lines, fmt.Sprint("bytes: ", l.GetBytes()))
	}
	if l.GetReportOnly() {
		lines = append(lines, "report-only: true")
	}
	return lines
}

func (e *exporter) rule(r *pb.LoginRule) []string {
	if err := cmp.Or(proto.CloneOf(r).Complete(), e.view.CheckLoginRule(r)); err != nil {
		e.omit("login rule %q: %v", r.GetName(), err)
		return nil
	}

	lines := []string{
		"name: " + scalar(r.GetName()),
		"user: " + scalar(r.GetUser()),
		"issuer: " + scalar(r.GetIssuer()),
		"audience: " + scalar(r.GetAudience()),
		"claims:",
	}
	for _, name := range slices.Sorted(maps.Keys(r.GetClaims())) {
		lines = append(lines, "  "+scalar(name)+": "+scalar(r.GetClaims()[name]))
	}

	lifetime := time.Duration(r.GetLifetimeSeconds()) * time.Second
	lines = append(lines, fmt.Sprint("lifetime: ", lifetime), fmt.Sprint("max-certificates: ", r.GetMaxCertificates()))
	if r.GetAllowRoot() {
		lines = append(lines, "allow-root: true")
	}
	if r.GetKeyUrl() != "" {
		lines = append(lines, "key-url: "+scalar(r.GetKeyUrl()))
	}
	if r.GetCa() != "" {
		lines = append(lines, "ca: "+scalar(r.GetCa()))
	}
	return lines
}

// blockList returns the lines of a YAML list under a key.
func blockList[T any](key string, items []T, entry func(T) []string) []string {
	lines := []string{key + ":"}
	for _, item := range items {
		indent := "  - "
		for _, line := range entry(item) {
			lines = append(lines, indent+line)
			indent = "    "
		}
	}
	if len(lines) == 1 {
		lines[0] += " []"
	}
	return lines
}

func flowList(values ...string) string {
	scalars := make([]string, len(values))
	for i, value := range values {
		scalars[i] = scalar(value)
	}
	return "[" + strings.Join(scalars, ", ") + "]"
}

var (
	plainScalar = lazy.Regexp(`^[A-Za-z/][A-Za-z0-9/._@-]*$`)
	yamlKeyword = lazy.Regexp(`^(?i:null|true|false|yes|no|on|off|y|n)$`)
)

// scalar returns any bytes as one printable line of YAML. A YAML encoder would leave characters unquoted that
// apply refuses, or that a terminal hides.
func scalar(value string) string {
	switch {
	case !utf8.ValidString(value):
		return "!!binary " + strconv.Quote(base64.StdEncoding.EncodeToString([]byte(value)))
	case plainScalar().MatchString(value) && !yamlKeyword().MatchString(value):
		return value
	}
	return strconv.Quote(value) // YAML has all of Go's escape sequences
}
