package main

import (
	"os"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-kv/conclave/test/testissuer"
)

// cmdIssuer starts an OIDC issuer, sets ISSUER to its URL, and writes its CA to issuer.pem. For each argument
// of the form FILE:CLAIM=VALUE,... it writes a token. It also replaces $ISSUER and $ISSUER_CA in users.yaml.
func cmdIssuer(t *testing.T) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg {
			ts.Fatalf("usage: issuer FILE:CLAIM=VALUE,...")
		}

		issuer := testissuer.New(t)
		ts.Setenv("ISSUER", issuer.URL)
		files := map[string]string{
			"issuer.pem": issuer.CA,
			"users.yaml": strings.NewReplacer("$ISSUER_CA", strings.ReplaceAll(issuer.CA, "\n", `\n`), "$ISSUER", issuer.URL).Replace(ts.ReadFile("users.yaml")),
		}

		for _, arg := range args {
			file, list, _ := strings.Cut(arg, ":")
			claims := map[string]any{}
			for claim := range strings.SplitSeq(list, ",") {
				name, value, _ := strings.Cut(claim, "=")
				claims[name] = value
			}
			files[file] = issuer.Token(claims)
		}

		for name, text := range files {
			ts.Check(os.WriteFile(ts.MkAbs(name), []byte(text), 0o600))
		}
	}
}
