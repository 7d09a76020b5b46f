//go:build linux

package lifecycle_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/test/testissuer"
)

// rule is what the login rule of a user allows. Each value includes the lower ones.
type rule int

const (
	noRule     rule = iota
	mainBranch      // only tokens with ref=main
	anyBranch
)

var (
	loginUsers = users[:2]
	branches   = []string{"main", "dev"} // each user has a CI job, and so a token, for each
)

const issuerCAFile = "issuer-ca.pem"

func ifRule(present ...rule) func(*model, string) bool {
	return func(m *model, user string) bool {
		return m.logins && m.quorum() && slices.Contains(present, m.rules[user])
	}
}

// allows reports whether the job of a user and a branch can log in.
func (m *model) allows(user, branch string) bool {
	ruleMatches := m.rules[user] == anyBranch || (m.rules[user] == mainBranch && branch == "main")
	return m.auth && ruleMatches
}

// changeRule revokes all certificates of a rule that allows less than before.
func (m *model) changeRule(user string, to rule) {
	if to < m.rules[user] {
		m.mark(revoked, func(c *cert) bool { return c.user == user && c.branch != "" })
	}
	m.rules[user] = to
}

// enableLogins adds the first rule, and then enables authentication.
func (w *world) enableLogins(user string) {
	must(os.WriteFile(w.path(issuerCAFile), []byte(w.issuer.CA), 0o600))
	w.logins = true
	w.setRule(user, anyBranch)
	w.ctl("", "auth", "enable")
	w.auth = true
}

func (w *world) setRule(user string, to rule) {
	args := []string{"login-rule", "set", user, "sub=" + user}
	if to == mainBranch {
		args = append(args, "ref=main")
	}
	w.ctl("", append(args, "--user", user, "--issuer", w.issuer.URL, "--audience", testissuer.Audience, "--ca-file", issuerCAFile)...)
	w.changeRule(user, to)
	if !w.allows(user, "dev") {
		w.expectLoginRefused(user, "dev")
	}
}

func (w *world) removeRule(user string) {
	w.ctl("does not exist", "login-rule", "remove", user)
	w.changeRule(user, noRule)
	w.expectLoginRefused(user, "main")
}

func (w *world) token(user, branch string) string {
	return w.issuer.Token(map[string]any{"sub": user, "ref": branch})
}

// loginArgs returns the command that requests c from a member. It has the current CAs.
func (w *world) loginArgs(c *cert) []string {
	h := w.endpointHost(nil)
	file := c.user + "-" + c.branch + ".jwt"
	must(os.WriteFile(w.path(file), []byte(w.token(c.user, c.branch)), 0o600))
	return []string{"cert", "request", "--id-token-file", file, "--out", c.dir, "--endpoints", h.ClientURL, "--cacert", h.dataDir() + "/pki/client-ca.pem"}
}

func (w *world) expectLoginRefused(user, branch string) {
	w.await(w.writers.put) // whichever member decides, it has the new rule
	c := w.newCert(user)
	c.branch = branch
	w.eventually(available, func() error {
		out, err := w.try(w.loginArgs(c)...)
		switch {
		case err == nil:
			fail(tokenRefused, "the token of %s for %s obtains a certificate", user, branch)
		case strings.Contains(out, "refused the token"):
			return nil
		}
		return err
	})
}

// checkTokens asks one member about each token, and another one in the next step.
func (w *world) checkTokens(up ...*host) {
	if !w.logins {
		return
	}

	for i, user := range loginUsers {
		for j, branch := range branches {
			h := up[(i+j+w.step)%len(up)]
			w.eventually(tokenWorks, func() error {
				var result struct {
					User    string
					Reasons []string
				}
				err := w.writers.client.Load().call(h, "conclave/login-rules/explain", map[string]string{"id_token": w.token(user, branch)}, &result)
				switch allowed := w.allows(user, branch); {
				case err == nil && !allowed && result.User != "":
					fail(tokenRefused, "%s accepts the token of %s for %s", h.name, user, branch)
				case err == nil && allowed && result.User != user:
					return fmt.Errorf("%s refuses the token of %s for %s: %+v", h.name, user, branch, result)
				}
				return err
			})
		}
	}
}

// logIn does what a sidecar would: each job that is allowed to, and has no valid certificate from the newest
// CA, obtains one.
func (w *world) logIn() {
	before := len(w.certs)
	for _, user := range loginUsers {
		for _, branch := range branches {
			current := func(c *cert) bool { return c.user == user && c.branch == branch && c.ca == w.ca }
			if w.allows(user, branch) && w.findValid(current) == nil {
				w.logInAs(user, branch)
			}
		}
	}
	if len(w.certs) > before { // all members and the backups must have the new records
		w.await(w.writers.put)
		w.checkWrites()
	}
}

func (w *world) logInAs(user, branch string) {
	c := w.newCert(user)
	c.branch = branch
	c.ca = w.ca

	var issued struct{ Serial string }
	w.eventually(tokenWorks, func() error {
		out, err := w.try(append(w.loginArgs(c), "-w", "json")...)
		if err != nil {
			return err
		}
		return json.NewDecoder(strings.NewReader(out)).Decode(&issued) // notes from stderr may follow it
	})

	w.eventually(available, func() error {
		signer, err := w.signerOf(issued.Serial)
		if err == nil {
			c.origins = []int{signer.machine}
		}
		return err
	})

	w.certs = append(w.certs, c)
	w.cluster.certs[c] = valid
	w.recorded[c] = true
}

// signerOf returns the host that issued a certificate. For a login, the cluster chooses it.
func (w *world) signerOf(serial string) (*host, error) {
	var list struct {
		Certificates []struct {
			Serial   string
			IssuedOn struct{ Name string } `json:"issued_on"`
		}
	}
	err := w.writers.client.Load().call(w.endpointHost(nil), "conclave/certificates/list", struct{}{}, &list)
	for _, c := range list.Certificates {
		if c.Serial == serial && slices.Contains(hostNames, c.IssuedOn.Name) {
			return w.host(c.IssuedOn.Name), nil
		}
	}
	return nil, errors.Join(err, fmt.Errorf("the inventory does not say where %s was issued: %+v", serial, list))
}
