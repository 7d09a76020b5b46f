package conclavepb

import (
	"strconv"
	"strings"
	"testing"
)

func loginRule(change func(*LoginRule)) *LoginRule {
	r := &LoginRule{Name: "app", Issuer: "https://issuer.example", Audience: "conclave", User: "app", Claims: map[string]string{"sub": "web"}}
	change(r)
	return r
}

func TestLoginRule_defaults(t *testing.T) {
	r := loginRule(func(*LoginRule) {})
	if err := r.Complete(); err != nil || r.GetLifetimeSeconds() != 24*60*60 || r.GetMaxCertificates() != 10000 {
		t.Errorf("%v, %v", r, err)
	}
}

func TestLoginRule_invalid(t *testing.T) {
	refused := func(want string, change func(*LoginRule)) {
		t.Helper()
		if err := loginRule(change).Complete(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("error %v, want %q", err, want)
		}
	}

	for _, name := range []string{"", "-a", "a b", "a\n", strings.Repeat("a", 64)} {
		refused("invalid rule name", func(r *LoginRule) { r.Name = name })
	}
	for _, url := range []string{"http://issuer.example", "issuer.example", "https://", "file:///token", "https://u:hunter2@issuer.example", "https://u:hunter2@%"} {
		refused("the issuer must be an https URL", func(r *LoginRule) { r.Issuer = url })
		refused("the key URL must be an https URL", func(r *LoginRule) { r.KeyUrl = url })
	}
	for _, name := range []string{"iss", "aud", "exp", "nbf", "iat", "auth_time", "email_verified"} {
		refused("does not identify a caller", func(r *LoginRule) { r.Claims = map[string]string{name: "x"} })
	}
	for _, text := range []string{"web ", "w\u200beb", "w\x00eb", "w\xffeb"} {
		refused("invisible character", func(r *LoginRule) { r.Claims["sub"] = text })
	}

	refused("the issuer is required", func(r *LoginRule) { r.Issuer = "" })
	refused("the audience is required", func(r *LoginRule) { r.Audience = "" })
	refused("the user is required", func(r *LoginRule) { r.User = "" })
	refused("the user is longer than 64", func(r *LoginRule) { r.User = strings.Repeat("u", 65) })
	refused("the value of a claim is required", func(r *LoginRule) { r.Claims["sub"] = "" })
	refused("the name of a claim is required", func(r *LoginRule) { r.Claims[""] = "x" })
	refused("1 to 16 claims", func(r *LoginRule) { r.Claims = nil })
	refused("1 to 16 claims", func(r *LoginRule) {
		for n := range maxLoginClaims {
			r.Claims[strconv.Itoa(n)] = "x"
		}
	})

	refused("lifetime", func(r *LoginRule) { r.LifetimeSeconds = -1 })
	refused("lifetime", func(r *LoginRule) { r.LifetimeSeconds = 30*24*60*60 + 1 })
	refused("max-certificates", func(r *LoginRule) { r.MaxCertificates = LoginCapacity + 1 })
	refused("in PEM format", func(r *LoginRule) { r.Ca = "/etc/ca.pem" })
	refused("private key", func(r *LoginRule) { r.Ca = "-----BEGIN PRIVATE KEY-----\nhunter2" })
}

// Includes must compare every field, or changing that field would revoke no certificates.
func TestLoginRule_includesComparesEveryField(t *testing.T) {
	base := loginRule(func(*LoginRule) {})
	// After each change, the rule allows something that base does not.
	changes := map[string]func(*LoginRule){
		"issuer":           func(r *LoginRule) { r.Issuer += "/" },
		"audience":         func(r *LoginRule) { r.Audience = "other" },
		"claims":           func(r *LoginRule) { r.Claims["sub"] = "db" },
		"user":             func(r *LoginRule) { r.User = "other" },
		"lifetime_seconds": func(r *LoginRule) { r.LifetimeSeconds++ },
		"max_certificates": func(r *LoginRule) { r.MaxCertificates++ },
		"allow_root":       func(r *LoginRule) { r.AllowRoot = true },
		"key_url":          func(r *LoginRule) { r.KeyUrl = "https://keys.example" },
		"ca":               func(r *LoginRule) { r.Ca = "other" },
	}

	fields := base.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		name := string(fields.Get(i).Name())
		if change := changes[name]; name != "name" && (change == nil || base.Includes(loginRule(change))) {
			t.Errorf("Includes ignores %s", name)
		}
	}

	if !base.Includes(base) {
		t.Error("a rule does not include itself")
	}
}
