package login

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

// provider is npm's oidc-provider.
type provider struct {
	*shell
	url, ca string
	process *testproc.Program
}

func newProvider(t *testing.T) *provider {
	t.Helper()
	p := &provider{shell: newShell(t), url: "https://" + testkit.Addr(t)}
	p.ca = filepath.Join(p.dir, "ca", "ca.pem")
	p.run("conclave cert ca init --dir ca; conclave cert issue --ca-dir ca --profile server --cn server --hosts 127.0.0.1 --out server")
	testkit.Must(t, os.Symlink(*nodeModules, filepath.Join(p.dir, "node_modules")))
	for _, name := range []string{"provider.mjs", "token.mjs"} {
		write(t, p.dir, name, read(t, "testdata", name))
	}
	return p
}

// restart publishes the keys with these names. The first one signs.
func (p *provider) restart(keys ...string) {
	p.t.Helper()
	if p.process != nil {
		p.process.Kill()
	}
	p.process = testproc.Launch(p.t, "provider", p.dir, append([]string{"node", "provider.mjs", p.url}, keys...)...)
	p.process.AwaitOutput(testproc.RunTimeout, "listening")
}

// tokenCommand returns the command that signs in to an account, and prints the ID token.
func (p *provider) tokenCommand(client, account string) string {
	return strings.Join([]string{"NODE_EXTRA_CA_CERTS=" + p.ca, "node", filepath.Join(p.dir, "token.mjs"), p.url, client, account}, " ")
}

func TestProvider_personRecipe(t *testing.T) {
	needPrograms(t)
	p := newProvider(t)
	c := startCluster(t)
	p.restart("first")
	recipe := codeBlocks(t, "login.md", "A person")
	alice := c.caller()
	c.root.run(adapt(t, recipe[0], "https://id.example.com", p.url+" --ca-file "+p.ca))
	alice.run(adapt(t, recipe[1], "https://m1.example.com:2379", c.url,
		"step oauth --oidc --bare --provider https://id.example.com --client-id conclave", p.tokenCommand("conclave", "alice")))

	c.expectRefused(p.run(p.tokenCommand("wiki", "alice")), "but must include")
	c.expectRefused(p.run(p.tokenCommand("conclave", "bob")), `but must be "alice@example.com"`)
	c.expectRefused(p.run(p.tokenCommand("conclave", "unverified")), "but must be true")
	c.root.run("conclave cert revoke --only --user alice")
	alice.run("conclave cert renew; conclave put /app/color green")

	// obtain saves a token, and exchanges it. A member fetches keys at most every ten seconds.
	obtain := func(name string) {
		t.Helper()
		alice.run(p.tokenCommand("conclave", "alice") + " >" + name + ".token")
		alice.retry(c.login(name+".token", name))
		c.expectConfined(filepath.Join(alice.dir, name), "alice")
	}
	obtain("first")
	p.restart("second", "first")
	obtain("second")
	alice.run(c.login("first.token", "overlap"))
	p.restart("third", "second")
	obtain("third")
	c.expectRefused(read(t, alice.dir, "first.token"), "no key of the issuer verifies the signature")

	// In an outage, members use the keys that they have. A restart discards those.
	p.process.Kill()
	alice.run(c.login("third.token", "cached"))
	c.Kill()
	c.Launch()
	c.root.retry("conclave get k")
	c.expectRefused(read(t, alice.dir, "third.token"), "cannot fetch the issuer's keys")
	alice.expectFailure("--id-token-command", "conclave cert renew")
	alice.run("conclave put /app/color red")
	for _, name := range []string{"first", "third"} {
		c.expectConfined(filepath.Join(alice.dir, name), "alice")
	}

	p.restart("third")
	obtain("recovered")
}

// GitHub's issuer cannot run here, so mocks stand in for it and for the runner's token service.
func TestGitHub_recipe(t *testing.T) {
	needPrograms(t)
	issuer := testissuer.New(t)
	c := startCluster(t)

	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer request-token" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		json.NewEncoder(w).Encode(map[string]string{"value": issuer.Token(map[string]any{
			"aud": r.FormValue("audience"), "repository_id": r.FormValue("id"), "sub": "repo:example/shop:ref:refs/heads/main",
			"ref": "refs/heads/main", "event_name": "push",
		})})
	}))
	defer service.Close()

	job := func(id string) *shell {
		return c.caller("ACTIONS_ID_TOKEN_REQUEST_URL="+service.URL+"?id="+id, "ACTIONS_ID_TOKEN_REQUEST_TOKEN=request-token", "GITHUB_SHA=abc", "no_proxy=*")
	}

	recipe := codeBlocks(t, "login.md", "GitHub Actions")
	c.root.run(adapt(t, recipe[0], "https://token.actions.githubusercontent.com", issuer.URL+" --ca-file "+write(t, c.root.dir, "issuer.pem", issuer.CA)))
	step := adapt(t, recipe[1], "https://m1.example.com:2379", c.url)

	job("987654321").expectFailure("the cluster refused the token", step) // a new repository with the same name

	runner := job("123456789")
	runner.run(step)
	runner.run(step) // a self-hosted runner still has the context
	if out := c.root.run("conclave get --print-value-only /app/version"); out != "abc\n" {
		t.Errorf("the job wrote %q", out)
	}
}
