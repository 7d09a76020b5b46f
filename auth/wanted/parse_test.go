package wanted

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// hash is a well-formed bcrypt hash with cost 4.
const hash = "$2a$04$abcdefghijklmnopqrstuuXxsYHZ9PqjM0mQd3d3bUZTXbdTzqzMK"

const fileHeader = "version: 1\nauthentication: off\n"

func TestParse_refuses(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"empty", "", "the file is empty"},
		{"comment", "# nothing\n", "version: 1"},
		{"null document", "---\n", "the file must be a mapping"},
		{"list", "- a\n", "line 1: the file must be a mapping"},
		{"no YAML", "a: [\n", "yaml"},
		{"no version", "authentication: on\n", "version is missing"},
		{"newer", "version: 2\nlimits: {}\n", `line 1: unsupported version "2": this version of conclave supports 1`},
		{"two documents", fileHeader + "---\nusers: []\n", "second YAML document"},
		{"no authentication setting", "version: 1\n", "authentication is missing"},
		{"invalid authentication setting", "version: 1\nauthentication: maybe\n", `line 2: authentication is "maybe"; it must be on or off`},
		{"unknown key", fileHeader + "user:\n- name: a\n", `line 3: unknown key "user" in the file; valid keys are version, authentication, users, roles, limits`},
		{"key twice", fileHeader + "users: []\nusers: []\n", `line 4: duplicate key "users"`},
		{"no root", "version: 1\nauthentication: on\n", "requires a user root with the role root"},
		{"root without the role", "version: 1\nauthentication: on\nusers:\n- {name: root, certificate: true}\n", "requires a user root with the role root"},
		{"user twice", fileHeader + "users:\n- {name: a, certificate: true}\n- {name: a, certificate: true}\n", `line 5: user "a" is already defined on line 4`},
		{"role twice", fileHeader + "roles:\n- name: a\n- name: a\n", `line 5: role "a" is already defined on line 4`},
		{"no name", fileHeader + "users:\n- {certificate: true}\n", "line 4: a user has no name"},
		{"empty name", fileHeader + "roles:\n- name: ''\n", "line 4: the name of a role must be 1 to 32768 bytes long, not 0"},
		{"a tag", fileHeader + "roles:\n- name: !app\n", "line 4: YAML tags are not supported"},
		{"null name", fileHeader + "roles:\n- name:\n", "line 4: the name of a role must be a string"},
		{"no login", fileHeader + "users:\n- name: a\n", `line 4: user "a" requires either a password-hash or password-file, or certificate: true`},
		{"two logins", fileHeader + "users:\n- {name: a, certificate: true, password-hash: " + hash + "}\n", "requires either"},
		{"plain password", fileHeader + "users:\n- name: a\n  password: hunter2\n", "line 5: plaintext passwords are not accepted"},
		{"kept password and certificate", fileHeader + "users:\n- {name: a, password: keep, certificate: true}\n", `line 4: user "a" has password: keep, and also`},
		{"plain password without a space", fileHeader + "users:\n- {name: a, password:hunter2}\n", "line 4: plaintext passwords are not accepted"},
		{"hash without a space", fileHeader + "users:\n- {name: a, password-hash:" + hash + "}\n", `line 4: a space is missing after "password-hash:"`},
		{"no hash", fileHeader + "users:\n- name: a\n  password-hash: hunter2\n", "line 5: password-hash is not a bcrypt hash"},
		{"truncated hash", fileHeader + "users:\n- name: a\n  password-hash: " + hash[:59] + "\n", "line 5: password-hash is not a bcrypt hash"},
		{"invalid hash", fileHeader + "users:\n- name: a\n  password-hash: " + hash[:59] + "!\n", "line 5: password-hash is not a bcrypt hash"},
		{"user's role twice", fileHeader + "users:\n- {name: a, certificate: true, roles: [root, root]}\n", `line 4: the user has the role "root" twice`},
		{"unknown right", fileHeader + "roles:\n- name: a\n  rights: [restore]\n", `line 5: unknown right "restore"; a role can have the rights audit, backup`},
		{"right twice", fileHeader + "roles:\n- name: a\n  rights: [backup, backup]\n", `line 5: the role has the right "backup" twice`},
		{"two numbers", fileHeader + "roles:\n- name: a\n  rights: [issue client x max 1, issue client x max 2]\n", `line 5: the role has the right "issue client x max 2" twice, with different limits`},
		{"rights of root", fileHeader + "roles:\n- name: root\n  rights: [backup]\n", "the role root already has full access"},
		{"no access", fileHeader + "roles:\n- name: a\n  permissions:\n  - key: k\n", "line 6: a permission requires access"},
		{"invalid access", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: all, key: k}\n", `line 6: access is "all"; it must be read or write or readwrite`},
		{"no key, prefix or range", fileHeader + "roles:\n- name: a\n  permissions:\n  - access: read\n", "line 6: a permission requires exactly one of key, prefix and range"},
		{"key and prefix", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: read, key: a, prefix: a}\n", "requires exactly one of"},
		{"empty key", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: read, key: ''}\n", "a key must not be empty"},
		{"range backwards", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: read, range: [b, a]}\n", "line 6: range must be [FIRST, END]"},
		{"range of one", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: read, range: [b]}\n", "line 6: range must be"},
		{"same range", fileHeader + "roles:\n- name: a\n  permissions:\n  - {access: read, prefix: b}\n  - {access: write, range: [b, c]}\n", `line 7: the role has two permissions on prefix "b"`},
		{"rights of root", fileHeader + "roles:\n- name: root\n  permissions:\n  - {access: read, key: b}\n", "line 4: the role root already has full access"},
		{"limit without a subject", fileHeader + "limits:\n- {reads: 1}\n", "line 4: a limit requires exactly one of user, role and prefix"},
		{"limit with two subjects", fileHeader + "limits:\n- {reads: 1, user: a, prefix: b}\n", "line 4: a limit requires exactly one of"},
		{"limit without a rate", fileHeader + "limits:\n- {user: a}\n", "line 4: a limit requires reads, writes or bytes"},
		{"limit of 0", fileHeader + "limits:\n- {user: a, reads: 0}\n", `line 4: reads is "0"; it must be a positive number`},
		{"invalid bytes", fileHeader + "limits:\n- {user: a, bytes: 5 apples}\n", `bytes is "5 apples"`},
		{"limit twice", fileHeader + "limits:\n- {user: a, reads: 1}\n- {user: a, writes: 1}\n", `line 5: user "a" already has a limit, on line 4`},
		{"limit without a name", fileHeader + "limits:\n- {user: '', reads: 1}\n", "line 4: the user of a limit must be 1 to"},
		{"too long", strings.Repeat("#", MaxFile+1), "larger than 1048576 bytes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Parse([]byte(tt.text))
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("error %v, want one with %q", err, tt.want)
			}
			if strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), hash[:20]) || strings.Contains(err.Error(), "\n") {
				t.Errorf("the error contains a secret, or has several lines: %v", err)
			}
		})
	}
}

func TestParse_ranges(t *testing.T) {
	s, err := Parse([]byte(fileHeader + `
roles:
- name: 007
  permissions:
  - {access: read, key: a}
  - {access: write, prefix: a/}
  - {access: readwrite, range: [b, c]}
  - {access: read, range: [d, ""]}
  - {access: read, prefix: ""}
  - {access: read, key: !!binary /w==}
  - {access: read, prefix: !!binary Yv//}
  - {access: read, prefix: !!binary /w==}
`))
	if err != nil {
		t.Fatal(err)
	}

	if s.Roles[0].Name != "007" {
		t.Errorf("the name is %q", s.Roles[0].Name)
	}
	want := [][2]string{{"a", ""}, {"a/", "a0"}, {"b", "c"}, {"d", "\x00"}, {"\x00", "\x00"}, {"\xff", ""}, {"b\xff\xff", "c"}, {"\xff", "\x00"}}
	for i, p := range s.Roles[0].Permissions {
		if got := [2]string{string(p.GetKey()), string(p.GetRangeEnd())}; got != want[i] {
			t.Errorf("permission %d is on %q, want %q", i, got, want[i])
		}
	}
}

// The example in the documentation is valid.
func TestParse_documentation(t *testing.T) {
	example := testkit.ReadPage(t, "../../docs/auth.md").Blocks("yaml")[0]
	s, err := Parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	if !s.Authentication || len(s.Users) < 2 || len(s.Roles) == 0 {
		t.Errorf("the example was parsed as %+v", s)
	}
}
