package wanted

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// MaxFile bounds the size of a file, in bytes. A new cluster has the whole file in one entry of
// its log.
const MaxFile = 1 << 20

// maxName bounds names in bytes, as the log does.
const maxName = 32768

const root = auth.Root

var (
	// ErrInvalid is wrapped by every error of Parse, and by those of Plan about a file that does not fit the cluster.
	ErrInvalid = errors.New("invalid users file")

	errTooLong = fmt.Errorf("the file is larger than %d bytes", MaxFile)
)

// Parse parses a file and checks all of it. Its error names the line, and never contains a password
// or its hash.
func Parse(text []byte) (*State, error) {
	s, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return s, nil
}

func parse(text []byte) (*State, error) {
	if len(text) > MaxFile {
		return nil, errTooLong
	}

	plain, err := textfile.Text(text)
	if err != nil {
		return nil, err
	}
	if yaml.Unmarshal([]byte(plain), new(yaml.Node)) != nil { // YAML refuses a tab on an empty line
		plain = textfile.TrimEnds(plain)
	}

	var document, secondDocument yaml.Node
	documents := yaml.NewDecoder(strings.NewReader(plain))
	if err := documents.Decode(&document); errors.Is(err, io.EOF) {
		return nil, errors.New("the file is empty; it must begin with version: 1")
	} else if err != nil {
		return nil, textfile.Explain(text, err)
	}
	if err := documents.Decode(&secondDocument); !errors.Is(err, io.EOF) {
		return nil, errors.New("the file contains a second YAML document after ---; merge them into one")
	}

	p := parser{names: map[string]int{}}
	if err := cmp.Or(checkPasted(&document), p.file(document.Content[0])); err != nil {
		return nil, err
	}
	return &p.state, nil
}

// A parser has what was parsed so far.
type parser struct {
	state    State
	names    map[string]int // lines, by kind and name
	roleRefs []roleRef
}

// roleRef is a reference to a role, and its position for the error message.
type roleRef struct {
	role string
	node *yaml.Node
}

var (
	boolValues      = map[string]bool{"on": true, "true": true, "yes": true, "off": false, "false": false, "no": false}
	permissionTypes = map[string]authpb.Permission_Type{"read": authpb.Permission_READ, "write": authpb.Permission_WRITE, "readwrite": authpb.Permission_READWRITE}
)

func (p *parser) file(n *yaml.Node) error {
	if err := checkVersion(n); err != nil { // a newer one may have other keys
		return err
	}

	hasAuthentication := false
	err := mapping(n, "the file",
		field{"version", func(*yaml.Node) error { return nil }},
		field{"authentication", func(n *yaml.Node) error {
			hasAuthentication = true
			return choice(&p.state.Authentication, "authentication", []string{"on", "off"}, boolValues)(n)
		}},
		field{"users", list("users", p.user)},
		field{"roles", list("roles", p.role)},
		field{"limits", func(n *yaml.Node) error {
			p.state.HasLimits = true
			return list("limits", p.limit)(n)
		}},
		field{"login-rules", func(n *yaml.Node) error {
			p.state.HasLoginRules = true
			return list("login-rules", p.loginRule)(n)
		}},
	)
	if err != nil {
		return err
	}

	if !hasAuthentication {
		return errors.New("authentication is missing; specify authentication: on, or off")
	}
	for _, ref := range p.roleRefs {
		if _, declared := p.names["role "+ref.role]; !declared && ref.role != root {
			p.state.undeclaredRoles = append(p.state.undeclaredRoles, ref)
		}
	}

	if err := p.checkLoginUsers(); err != nil {
		return err
	}
	if p.state.Authentication && !slices.ContainsFunc(p.state.Users, func(u User) bool { return u.Name == root && slices.Contains(u.Roles, root) }) {
		return errors.New("authentication: on requires a user root with the role root")
	}
	return nil
}

// checkVersion checks only the version.
func checkVersion(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return errorAt(n, "the file must be a mapping that begins with version: 1")
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == "version" {
			value := n.Content[i+1]
			if value.Value != "1" {
				return errorAt(value, "unsupported version %q: this version of conclave supports 1; a newer one may support the file", value.Value)
			}
			return nil
		}
	}
	return errors.New("version is missing; the file must begin with version: 1")
}

// name returns a reader for the name of a user or role, which must be unique.
func (p *parser) name(to *string, kind string) reader {
	return scalar("the name of a "+kind, func(n *yaml.Node, name string) error {
		if name == "" || len(name) > maxName {
			return errorAt(n, "the name of a %s must be 1 to %d bytes long, not %d", kind, maxName, len(name))
		}
		id := kind + " " + name
		if line, ok := p.names[id]; ok {
			return errorAt(n, "%s %q is already defined on line %d", kind, name, line)
		}
		*to = name
		p.names[id] = n.Line
		return nil
	})
}

func (p *parser) user(n *yaml.Node) error {
	var u User
	certificate := false
	err := mapping(n, "a user",
		field{"name", p.name(&u.Name, "user")},
		field{"password-hash", scalar("password-hash", func(n *yaml.Node, hash string) error {
			if !token.IsHash(hash) {
				return errorAt(n, "password-hash is not a bcrypt hash, which has 60 characters and begins with $2")
			}
			u.Hash = hash
			return nil
		})},
		field{"password-file", text(&u.PasswordFile, "password-file")},
		field{"password", choice(&u.KeepPassword, "password", []string{keepPassword}, map[string]bool{keepPassword: true})},
		field{"certificate", choice(&certificate, "certificate", []string{"true", "false"}, boolValues)},
		field{"roles", list("the roles of a user", scalar("a role of a user", func(n *yaml.Node, role string) error {
			if slices.Contains(u.Roles, role) {
				return errorAt(n, "the user has the role %q twice", role)
			}
			u.Roles = append(u.Roles, role)
			p.roleRefs = append(p.roleRefs, roleRef{role, n})
			return nil
		}))},
	)

	switch {
	case err != nil:
		return err
	case u.Name == "":
		return errorAt(n, "a user has no name")
	case u.Hash != "" && u.PasswordFile != "":
		return errorAt(n, "user %q has both a password-hash and a password-file; remove one", u.Name)
	case u.KeepPassword && (certificate || u.Hash+u.PasswordFile != ""):
		return errorAt(n, "user %q has password: keep, and also a password-hash, password-file or certificate: true; remove one", u.Name)
	case certificate == u.hasPassword():
		return errorAt(n, "user %q requires either a password-hash or password-file, or certificate: true to authenticate only with a certificate of that name", u.Name)
	}

	slices.Sort(u.Roles)
	p.state.Users = append(p.state.Users, u)
	return nil
}

func (p *parser) role(n *yaml.Node) error {
	var r Role
	err := mapping(n, "a role",
		field{"name", p.name(&r.Name, "role")},
		field{"permissions", list("the permissions of a role", func(n *yaml.Node) error {
			perm, err := permission(n)
			if err != nil {
				return err
			}
			if i := indexOfRange(r.Permissions, perm); i >= 0 {
				return errorAt(n, "the role has two permissions on %s; specify only one, such as readwrite", rangeText(perm))
			}
			r.Permissions = append(r.Permissions, perm)
			return nil
		})},
		field{"rights", list("the rights of a role", scalar("an entry of rights", func(n *yaml.Node, right string) error {
			switch right = lowerKeywords(right); {
			case auth.CheckRight(right) != nil:
				return errorAt(n, "unknown right %q; a role can have the rights %s, issue client NAMES max NUMBER, issue server HOSTS max NUMBER, and permissions on keys", right, strings.Join(auth.Rights, ", "))
			case slices.Contains(r.Rights, right):
				return errorAt(n, "the role has the right %q twice", right)
			case slices.ContainsFunc(r.Rights, func(other string) bool { return auth.Replaces(right, other) }):
				return errorAt(n, "the role has the right %q twice, with different limits; specify only one", right)
			}
			r.Rights = append(r.Rights, right)
			return nil
		}))},
	)

	switch {
	case err != nil:
		return err
	case r.Name == "":
		return errorAt(n, "a role has no name")
	case r.Name == root && len(r.Permissions)+len(r.Rights) > 0:
		return errorAt(n, "the role root already has full access; remove its permissions and rights")
	}

	r.nameOnly = len(n.Content) == 2 // one key and its value
	p.state.Roles = append(p.state.Roles, r)
	return nil
}

// lowerKeywords writes the keywords of a right in lower case, and leaves the names in it unchanged.
func lowerKeywords(right string) string {
	if auth.CheckRight(right) == nil {
		return right
	}
	// The longest form is "issue client NAMES max NUMBER".
	words := strings.Split(right, " ")
	for i, word := range words {
		isMaxKeyword := i == len(words)-2 && strings.EqualFold(word, "max")
		if i < 2 || isMaxKeyword {
			words[i] = strings.ToLower(word)
		}
	}
	return strings.Join(words, " ")
}

// indexOfRange returns the index of the permission on the same range, -1 for none.
func indexOfRange(perms []*authpb.Permission, p *authpb.Permission) int {
	return slices.IndexFunc(perms, func(o *authpb.Permission) bool {
		return bytes.Equal(o.GetKey(), p.GetKey()) && bytes.Equal(o.GetRangeEnd(), p.GetRangeEnd())
	})
}

// permission parses one permission. An empty prefix means all keys.
func permission(n *yaml.Node) (*authpb.Permission, error) {
	access := authpb.Permission_Type(-1) // not set
	var key, end string
	selectors := 0 // how many of key, prefix and range are set
	selector := func(read reader) reader {
		return func(n *yaml.Node) error {
			selectors++
			return read(n)
		}
	}

	err := mapping(n, "a permission",
		field{"access", choice(&access, "access", []string{"read", "write", "readwrite"}, permissionTypes)},
		field{"key", selector(text(&key, "key"))},
		field{"prefix", selector(scalar("prefix", func(_ *yaml.Node, prefix string) error {
			end = prefixEnd(prefix)
			key = cmp.Or(prefix, openEnd) // "\x00" is also the smallest key
			return nil
		}))},
		field{"range", selector(func(n *yaml.Node) error {
			var bounds []string
			err := list("range", scalar("a bound of a range", func(_ *yaml.Node, bound string) error {
				bounds = append(bounds, bound)
				return nil
			}))(n)
			if err != nil {
				return err
			}
			if len(bounds) != 2 || (bounds[1] != "" && bounds[1] <= bounds[0]) {
				return errorAt(n, `range must be [FIRST, END]: the first key and a greater, exclusive end key, or "" for no upper bound`)
			}
			key, end = bounds[0], cmp.Or(bounds[1], openEnd)
			return nil
		})},
	)

	switch {
	case err != nil:
		return nil, err
	case access < 0:
		return nil, errorAt(n, "a permission requires access: read, write or readwrite")
	case selectors != 1:
		return nil, errorAt(n, "a permission requires exactly one of key, prefix and range")
	case key == "":
		return nil, errorAt(n, `a key must not be empty; use prefix: "" for all keys`)
	}

	p := &authpb.Permission{PermType: access, Key: []byte(key)}
	if end != "" {
		p.RangeEnd = []byte(end)
	}
	return p, nil
}
