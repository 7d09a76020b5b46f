package ledger

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ruleOf returns a rule for the user of the same name.
func ruleOf(name string, limit uint32) *pb.LoginRule {
	return &pb.LoginRule{
		Name: name, User: name, Issuer: "https://issuer.example", Audience: "conclave", Claims: map[string]string{"sub": "web", "ref": "main"},
		LifetimeSeconds: 8000, MaxCertificates: limit, AllowRoot: true,
	}
}

func openWithRules(t *testing.T, rules ...*pb.LoginRule) *fixture {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	for _, r := range rules {
		f.change(&pb.LoginRuleChange{Set: r})
	}
	return f
}

func (f *fixture) change(c *pb.LoginRuleChange) {
	f.t.Helper()
	c.Now = 1000
	if err := f.l.ChangeLoginRule(c); err != nil {
		f.t.Fatal(err)
	}
}

// loginRecord returns a certificate whose serial number is the caller, a slash and any text.
func loginRecord(r *pb.LoginRule, serial string, now int64) *pb.Issued {
	caller, _, _ := strings.Cut(serial, "/")
	i := certOf(r.GetUser(), serial)
	i.NotAfter = now + r.GetLifetimeSeconds()
	i.Login = &pb.Login{Rule: r.GetName(), Caller: []byte(caller)}
	return i
}

func (f *fixture) tryLogin(r *pb.LoginRule, serial string, now int64) error {
	cmd, err := RecordLogin(loginRecord(r, serial, now), r, now)
	if err == nil {
		_, err = f.l.Apply(cmd)
	}
	return err
}

func (f *fixture) login(rule string, serials ...string) {
	f.t.Helper()
	for _, serial := range serials {
		if err := f.tryLogin(f.l.Current().LoginRule(rule), serial, 1000); err != nil {
			f.t.Fatalf("%s: %v", serial, err)
		}
	}
}

func validSerials(v *View) (list []string) {
	for serial := range v.issued.all() {
		if v.revoked[serial] == nil {
			list = append(list, serial)
		}
	}
	slices.Sort(list)
	return list
}

// wantValid commits, and checks which certificates are in the inventory and not revoked.
func (f *fixture) wantValid(want ...string) *View {
	f.t.Helper()
	v := f.commit()
	if got := validSerials(v); !slices.Equal(got, want) {
		f.t.Errorf("valid certificates %q, want %q", got, want)
	}
	return v
}

func wantRejected(t *testing.T, err error, reason string) {
	t.Helper()
	if !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), reason) {
		t.Errorf("error %v, want a rejection with %q", err, reason)
	}
}

func TestChangeLoginRule_narrowingRevokes(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*pb.LoginRule)
		revokes bool
	}{
		"unchanged":       {func(*pb.LoginRule) {}, false},
		"claim removed":   {func(r *pb.LoginRule) { delete(r.Claims, "ref") }, false},
		"longer lifetime": {func(r *pb.LoginRule) { r.LifetimeSeconds++ }, false},
		"higher limit":    {func(r *pb.LoginRule) { r.MaxCertificates++ }, false},

		"claim added":      {func(r *pb.LoginRule) { r.Claims["env"] = "prod" }, true},
		"claim changed":    {func(r *pb.LoginRule) { r.Claims["ref"] = "dev" }, true},
		"shorter lifetime": {func(r *pb.LoginRule) { r.LifetimeSeconds-- }, true},
		"lower limit":      {func(r *pb.LoginRule) { r.MaxCertificates-- }, true},
		"root forbidden":   {func(r *pb.LoginRule) { r.AllowRoot = false }, true},
		"issuer":           {func(r *pb.LoginRule) { r.Issuer += "/" }, true},
		"audience":         {func(r *pb.LoginRule) { r.Audience = "other" }, true},
		"user":             {func(r *pb.LoginRule) { r.User = "other" }, true},
		"key URL":          {func(r *pb.LoginRule) { r.KeyUrl = "https://keys.example" }, true},
		"CA":               {func(r *pb.LoginRule) { r.Ca = "other" }, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := openWithRules(t, ruleOf("app", 5), ruleOf("db", 5))
			next := ruleOf("app", 5)
			f.login("app", "a/1")
			f.login("db", "db/1")
			f.apply(Record([]*pb.Issued{certOf("app", "manual")}, 1000))
			before := f.commit()

			c.change(next)
			f.change(&pb.LoginRuleChange{Set: next})
			f.login("app", "a/2")

			if c.revokes {
				f.wantValid("a/2", "db/1", "manual")
			} else {
				f.wantValid("a/1", "a/2", "db/1", "manual")
			}
			if before.LoginRule("app") == next || len(validSerials(before)) != 3 {
				t.Error("a frozen view changed")
			}
		})
	}
}

// Certificates stay revoked if the same rule is added again.
func TestChangeLoginRule_removalRevokes(t *testing.T) {
	for name, remove := range map[string]func(*fixture){
		"rule removed": func(f *fixture) { f.change(&pb.LoginRuleChange{Remove: "app"}) },
		"user deleted": func(f *fixture) { f.l.DeleteUser("app") },
	} {
		t.Run(name, func(t *testing.T) {
			f := openWithRules(t, ruleOf("app", 1), ruleOf("db", 1))
			f.login("app", "a/1")
			f.login("db", "db/1")
			before := f.commit()

			remove(f)
			if v := f.wantValid("db/1"); len(v.LoginRules()) != 1 || v.LoginRule("db") == nil || len(before.LoginRules()) != 2 {
				t.Errorf("rules %v, and %v before", v.LoginRules(), before.LoginRules())
			}
			wantRejected(t, f.tryLogin(ruleOf("app", 1), "late/1", 1000), "changed or removed")

			f.change(&pb.LoginRuleChange{Set: ruleOf("app", 1)})
			f.login("app", "b/1") // a revoked certificate does not count toward the limit
			f.wantValid("b/1", "db/1")
		})
	}
}

func TestChangeLoginRule_refusals(t *testing.T) {
	f := openWithRules(t)
	for n := range maxLoginRules {
		f.change(&pb.LoginRuleChange{Set: ruleOf(fmt.Sprint(n), 1)})
	}
	before := f.commit()

	wantRejected(t, f.l.ChangeLoginRule(&pb.LoginRuleChange{Set: ruleOf("app", 1), Now: 1}), "limit of 1024")
	wantRejected(t, f.l.ChangeLoginRule(&pb.LoginRuleChange{Remove: "app", Now: 1}), "does not exist")
	wantRejected(t, f.l.ChangeLoginRule(&pb.LoginRuleChange{Now: 1}), "does not exist")
	wantRejected(t, f.l.ChangeLoginRule(&pb.LoginRuleChange{Remove: "0"}), "without a time")
	if after, _ := f.l.Freeze(); after != before {
		t.Error("a refused change had an effect")
	}

	f.change(&pb.LoginRuleChange{Set: ruleOf("0", 2)})
	if after, _ := f.l.Freeze(); after.Digest() == before.Digest() {
		t.Error("the digest does not cover the rules")
	}
}

func TestRecordLogin_ruleChangedMeanwhile(t *testing.T) {
	verified := ruleOf("app", 5)
	next := ruleOf("app", 5)
	next.Claims["env"] = "prod"
	f := openWithRules(t, verified, next)
	wantRejected(t, f.tryLogin(verified, "a/1", 1000), "changed or removed")

	cmd, _ := RecordLogin(loginRecord(ruleOf("db", 5), "a/1", 1000), next, 1000)
	_, err := f.l.Apply(cmd)
	wantRejected(t, err, "one certificate of its rule")
	f.wantValid()
}

func TestRecordLogin_limit(t *testing.T) {
	f := openWithRules(t, ruleOf("app", 2), ruleOf("db", 2))
	f.login("app", "a/1", "b/1", "b/1") // a command may be proposed twice
	f.login("db", "db/1")
	wantRejected(t, f.tryLogin(ruleOf("app", 2), "c/1", 9000), "other callers hold all 2")
	v := f.wantValid("a/1", "b/1", "db/1")
	wantRejected(t, v.CheckLoginLimits(&pb.Login{Rule: "app", Caller: []byte("c")}, 9000), "other callers hold all 2")
	if valid, expired := v.LoginRuleStatus(9000), v.LoginRuleStatus(9001); valid[0].GetCertificates() != 2 || expired[0].GetCertificates() != 0 {
		t.Errorf("status %v, and %v after the expiry", valid, expired)
	}

	// The records of expired logins are dropped at once, with their revocations. Other records stay.
	f.apply(Record([]*pb.Issued{certOf("app", "manual")}, 1000))
	f.change(&pb.LoginRuleChange{Remove: "db"})
	if err := f.tryLogin(ruleOf("app", 2), "c/1", 9001); err != nil {
		t.Fatal(err)
	}
	if v := f.wantValid("c/1", "manual"); v.issued.len() != 2 || len(v.revoked) != 0 {
		t.Errorf("%d records and %d revocations", v.issued.len(), len(v.revoked))
	}
}

func TestRecordLogin_crashLoop(t *testing.T) {
	f := openWithRules(t, ruleOf("app", 4))
	f.login("app", "a/1")
	for n := range 100 {
		f.login("app", fmt.Sprint("loop/", n))
	}
	f.wantValid("a/1", "loop/97", "loop/98", "loop/99")
	f.login("app", "b/1", "c/1")
	f.wantValid("a/1", "b/1", "c/1", "loop/99")
	f.login("app", "loop/100", "a/2", "loop/101")
	if v := f.wantValid("a/2", "b/1", "c/1", "loop/101"); v.issued.len() != 4 || len(v.revoked) != 0 {
		t.Errorf("the loop has left %d records and %d revocations", v.issued.len(), len(v.revoked))
	}
}

// Logins leave a quarter of the inventory, and of the revocations, to administrators and members.
func TestRecordLogin_reserve(t *testing.T) {
	t.Parallel()
	full := ruleOf("full", pb.LoginCapacity)
	other := ruleOf("other", 10)
	f := openWithRules(t, full, other)
	for n := range pb.LoginCapacity - 2 {
		i := loginRecord(full, fmt.Sprint(n), 1000)
		i.Login.Number = uint64(n + 1)
		f.l.addIssued([]*pb.Issued{i})
	}

	f.login("full", "loop/1", "loop/2")
	f.login("other", "a/1")
	wantRejected(t, f.tryLogin(other, "b/1", 1000), "reserved for administrators and members")
	if v := f.l.Current(); v.issued.len() != pb.LoginCapacity || v.Record([]byte("loop/1")) != nil {
		t.Fatalf("%d records; the replaced one is %v", v.issued.len(), v.Record([]byte("loop/1")))
	}

	// A login replaces a revoked record, so repeated removals cannot add up.
	f.change(&pb.LoginRuleChange{Remove: "full"})
	f.login("other", "b/1")
	f.change(&pb.LoginRuleChange{Remove: "other"})
	if v := f.l.Current(); v.issued.len() != pb.LoginCapacity || len(v.revoked) != pb.LoginCapacity {
		t.Fatalf("%d records and %d revocations", v.issued.len(), len(v.revoked))
	}
	if pb.LoginCapacity > min(maxIssued, maxRevoked)/4*3 {
		t.Error("less than a quarter is reserved")
	}
	f.apply(Record([]*pb.Issued{certOf("root", "manual")}, 1000))
	f.apply(Revoke(&pb.Revoke{User: "root"}, 1000))
}

// loginHistory applies seeded logins and changes, and checks the promises of the ledger after each.
func loginHistory(t *testing.T, commitEvery int) *View {
	f := openWithRules(t)
	random := rand.New(rand.NewPCG(1, 2))
	newest := map[string]*pb.Issued{} // by caller: the certificates that must be valid until they expire
	var withdrawn []string

	withdraw := func(rule string) {
		for caller, i := range newest {
			if i.GetLogin().GetRule() == rule {
				withdrawn = append(withdrawn, string(i.GetSerial()))
				delete(newest, caller)
			}
		}
	}

	for step := range 600 {
		now := int64(1000 + 200*step)
		name := fmt.Sprint("r", random.IntN(2))
		rule := f.l.Current().LoginRule(name)
		limit := uint32(3 + random.IntN(4))
		switch action := random.IntN(50); {
		case rule == nil, action == 0:
			if limit < rule.GetMaxCertificates() {
				withdraw(name)
			}
			f.change(&pb.LoginRuleChange{Set: ruleOf(name, limit)})
		case action == 1:
			withdraw(name)
			f.change(&pb.LoginRuleChange{Remove: name})
		case action == 2:
			withdraw(name)
			f.l.DeleteUser(name)
		default:
			caller := fmt.Sprint(name, "-", random.IntN(5))
			if serial := fmt.Sprint(caller, "/", step); f.tryLogin(rule, serial, now) == nil {
				newest[caller] = loginRecord(rule, serial, now)
			}
		}

		valid := validSerials(f.l.Current())
		for _, i := range newest {
			if i.GetNotAfter() >= now && !slices.Contains(valid, string(i.GetSerial())) {
				t.Fatalf("step %d: %s, the newest certificate of its caller, is not valid", step, i.GetSerial())
			}
		}
		if slices.ContainsFunc(withdrawn, func(serial string) bool { return slices.Contains(valid, serial) }) {
			t.Fatalf("step %d: one of %q has outlasted its rule", step, valid)
		}
		for _, s := range f.l.Current().LoginRuleStatus(now) {
			if s.GetCertificates() > s.GetRule().GetMaxCertificates() {
				t.Fatalf("step %d: above the limit: %v", step, s)
			}
		}

		if step%commitEvery == 0 {
			f.commit()
			f.l = f.load()
		}
	}
	return f.commit()
}

// Batches, restarts and the order of maps do not change the result.
func TestRecordLogin_deterministic(t *testing.T) {
	t.Parallel()
	first := loginHistory(t, 1000)
	for _, every := range []int{7, 100} {
		if loginHistory(t, every).Digest() != first.Digest() {
			t.Errorf("a restart every %d commands gives another state", every)
		}
	}
}

func replaceWith(restored, from *fixture) error {
	restored.commit()
	from.commit()
	return from.db.View(func(newer *bbolt.Tx) error {
		return restored.db.Update(func(tx *bbolt.Tx) error { return Replace(tx, newer, 2000) })
	})
}

// A restore keeps the removal or narrowing of a rule, even of one without certificates.
func TestReplace_keepsChangesOfRules(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture)
		lacks  string
	}{
		"removed":      {func(f *fixture) { f.change(&pb.LoginRuleChange{Remove: "app"}) }, "login rule app"},
		"narrowed":     {func(f *fixture) { f.change(&pb.LoginRuleChange{Set: ruleOf("app", 1)}) }, "login rule app"},
		"user deleted": {func(f *fixture) { f.l.DeleteUser("app") }, `user "app"`},
	} {
		t.Run(name, func(t *testing.T) {
			earlier := openWithRules(t, ruleOf("app", 3), ruleOf("app", 2))
			later := openWithRules(t, ruleOf("app", 3), ruleOf("app", 2))
			c.change(later)

			if err := replaceWith(later, earlier); err == nil || !strings.Contains(err.Error(), "lacks the revocation of "+c.lacks) {
				t.Fatalf("replacing with an earlier ledger: %v", err)
			}
			if err := replaceWith(earlier, later); err != nil || earlier.load().View().Digest() != later.l.View().Digest() {
				t.Errorf("rules %v after replacing with a later ledger, error %v", earlier.load().View().LoginRules(), err)
			}
		})
	}
}

// A later ledger may lack the records of logins, valid or revoked, that newer ones have replaced.
func TestReplace_toleratesReplacedLogins(t *testing.T) {
	earlier := openWithRules(t, ruleOf("app", 1))
	later := openWithRules(t, ruleOf("app", 1))
	for _, f := range []*fixture{earlier, later} {
		f.login("app", "a/1")
		f.apply(Revoke(revokeSerial("a/1"), 1000))
		f.login("app", "a/2")
	}

	later.login("app", "a/3")
	later.l.dropLogin(later.l.Current().Record([]byte("a/1"))) // as in a full inventory
	if err := replaceWith(earlier, later); err != nil {
		t.Fatal(err)
	}
	earlier.l = earlier.load()
	earlier.wantValid("a/3")
}

func revokeSerial(serial string) *pb.Revoke {
	return &pb.Revoke{Certificate: &pb.Revoked{Serial: []byte(serial), NotAfter: 9000}}
}

// A revocation list cannot say which rules were removed, so none is restored.
func TestAddRevoked_removesLoginRules(t *testing.T) {
	f := openWithRules(t, ruleOf("app", 1))
	f.login("app", "a/1")
	f.apply(Record([]*pb.Issued{certOf("app", "manual")}, 1000))
	f.commit()
	if err := f.db.Update(func(tx *bbolt.Tx) error { return AddRevoked(tx, nil) }); err != nil {
		t.Fatal(err)
	}
	f.l = f.load()
	if rules := f.wantValid("manual").LoginRules(); len(rules) > 0 {
		t.Errorf("restored %v", rules)
	}
}
