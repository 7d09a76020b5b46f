package ledger

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A certificate from a login is valid only while it is in the inventory. So the ledger can replace one by
// dropping its record, and no number of logins can fill the list of revocations.

const maxLoginRules = 1024

// RecordLogin returns the command that adds the certificate of a login to the inventory. It is rejected if
// the rule has changed since it accepted the token. now is in seconds since 1970.
func RecordLogin(i *pb.Issued, rule *pb.LoginRule, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_RecordIssued{
		RecordIssued: &pb.RecordIssued{Issued: []*pb.Issued{i}, LoginRule: rule},
	}})
}

// LoginRule returns the login rule with this name, nil for none.
func (v *View) LoginRule(name string) *pb.LoginRule {
	return v.orEmpty().rules[name]
}

// LoginRules returns the login rules, ordered by name.
func (v *View) LoginRules() []*pb.LoginRule {
	return slices.SortedFunc(maps.Values(v.orEmpty().rules), func(a, b *pb.LoginRule) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// LoginRuleStatus is LoginRules with the number of certificates of each that are valid at the time now.
func (v *View) LoginRuleStatus(now int64) (list []*pb.LoginRuleStatus) {
	counts := map[string]uint32{}
	for _, i := range v.orEmpty().logins(now).valid {
		counts[i.GetLogin().GetRule()]++
	}
	for _, r := range v.LoginRules() {
		list = append(list, &pb.LoginRuleStatus{Rule: r, Certificates: counts[r.GetName()]})
	}
	return list
}

// ChangeLoginRule sets or removes a login rule. Unless the new rule includes the old one, it revokes the
// certificates of the old one. An error wraps ErrRejected.
func (l *Ledger) ChangeLoginRule(c *pb.LoginRuleChange) error {
	next := c.GetSet()
	name := cmp.Or(c.GetSet().GetName(), c.GetRemove())
	old := l.Current().rules[name]
	switch {
	case c.GetNow() <= 0:
		return reject("change of a login rule without a time")
	case old == nil && (next == nil || name == ""):
		return reject("login rule %.70q does not exist: see conclave login-rule list", name)
	case old == nil && len(l.Current().rules) >= maxLoginRules:
		return reject("the cluster has reached its limit of %d login rules", maxLoginRules)
	}

	l.putRule(name, next)
	if old == nil || (next != nil && next.Includes(old)) {
		return nil
	}
	l.revokeLogins(name, c.GetNow())
	return nil
}

// revokeLogins revokes the certificates of a rule. now is 0 if the time is not known.
func (l *Ledger) revokeLogins(rule string, now int64) {
	for _, i := range l.Current().issued.all() {
		if i.GetLogin().GetRule() == rule {
			l.markRevoked(i.GetSerial(), i.GetNotAfter(), cmp.Or(now, i.GetAt()), false)
		}
	}
	l.requireInventory(ruleKey(rule), false) // so that Replace can tell which ledger is newer
}

// putRule stores a rule, or removes it if r is nil.
func (l *Ledger) putRule(name string, r *pb.LoginRule) {
	d := l.openDraft()
	copyOnce(&d.rules, &l.owned.rules)
	d.rules[name] = r
	l.changes.rules[name] = r
	if r == nil {
		delete(d.rules, name)
	}
}

// logins are the records of logins in the inventory, in no order.
type logins struct {
	valid, revoked, expired []*pb.Issued
	newest                  uint64 // the highest number among them
}

func (v *View) logins(now int64) (all logins) {
	for i := range v.issued.of(allLogins).Values() {
		switch {
		case i.GetNotAfter() < now:
			all.expired = append(all.expired, i)
		case v.revoked[string(i.GetSerial())] != nil:
			all.revoked = append(all.revoked, i)
		default:
			all.valid = append(all.valid, i)
		}
		all.newest = max(all.newest, i.GetLogin().GetNumber())
	}
	return all
}

// tally summarizes the records of logins, so that most logins need not read the inventory. It is only a cache:
// each result is the same without it. A View's tally never changes.
type tally struct {
	records  map[string]int // by rule, including revoked ones
	newest   uint64
	earliest int64 // the first expiry
}

// with returns a tally that also has these records. t may be nil.
func (t *tally) with(list ...*pb.Issued) *tally {
	next := &tally{records: map[string]int{}, earliest: math.MaxInt64}
	if t != nil {
		next = &tally{maps.Clone(t.records), t.newest, t.earliest}
	}
	for _, i := range list {
		if login := i.GetLogin(); login != nil {
			next.records[login.GetRule()]++
			next.newest = max(next.newest, login.GetNumber())
			next.earliest = min(next.earliest, i.GetNotAfter())
		}
	}
	return next
}

// droppable is logins, but without the records if a login under the rule will drop none of them.
func (v *View) droppable(rule string, now int64) logins {
	if t := v.tally; t != nil && t.earliest >= now && v.issued.len() < pb.LoginCapacity {
		if t.records[rule] < int(v.rules[rule].GetMaxCertificates()) {
			return logins{newest: t.newest}
		}
	}
	return v.logins(now)
}

// CheckLoginLimits returns the error with which a login would be rejected for its limits at the time now.
func (v *View) CheckLoginLimits(login *pb.Login, now int64) error {
	_, err := v.replacedBy(login, v.droppable(login.GetRule(), now))
	return err
}

// replacedBy returns the record that a login replaces, nil if there is space for another one.
func (v *View) replacedBy(login *pb.Login, all logins) (*pb.Issued, error) {
	limit := v.rules[login.GetRule()].GetMaxCertificates()
	sameRule := slices.DeleteFunc(slices.Clone(all.valid), func(i *pb.Issued) bool { return i.GetLogin().GetRule() != login.GetRule() })
	switch {
	case len(sameRule) >= int(limit):
		if i := loginToEvict(sameRule, login); i != nil {
			return i, nil
		}
		return nil, reject("other callers hold all %d certificates of the rule: raise its max-certificates", limit)
	case v.issued.len()-len(all.expired) < pb.LoginCapacity:
		return nil, nil
	case len(all.revoked) > 0:
		return slices.MinFunc(all.revoked, byNumber), nil
	}
	if i := loginToEvict(all.valid, login); i != nil {
		return i, nil
	}
	return nil, reject("the inventory has %d certificates, and the rest of it is reserved for administrators and members", pb.LoginCapacity)
}

func byNumber(a, b *pb.Issued) int {
	return cmp.Compare(a.GetLogin().GetNumber(), b.GetLogin().GetNumber())
}

// loginToEvict returns the oldest record of the caller who would have the most after a login. So a caller in a
// crash loop loses its own earlier certificates. No caller loses its newest one: if each would have only one,
// surplus returns nil.
func loginToEvict(list []*pb.Issued, login *pb.Login) *pb.Issued {
	countByCaller := map[string]int{string(login.GetCaller()): 1} // includes the new login
	for _, i := range list {
		countByCaller[string(i.GetLogin().GetCaller())]++
	}

	var found *pb.Issued
	maxCount := 1
	for _, i := range list {
		n := countByCaller[string(i.GetLogin().GetCaller())]
		winsTie := n == maxCount && found != nil && byNumber(i, found) < 0
		if n > maxCount || winsTie {
			found = i
			maxCount = n
		}
	}
	return found
}

// recordLogin adds the certificate of a login, and drops the expired ones of earlier logins.
func (l *Ledger) recordLogin(r *pb.RecordIssued, now int64) (bool, error) {
	v := l.Current()
	rule := r.GetLoginRule()
	switch {
	case len(r.GetIssued()) != 1 || r.GetIssued()[0].GetLogin().GetRule() != rule.GetName():
		return false, reject("a login records one certificate of its rule")
	case !proto.Equal(v.rules[rule.GetName()], rule):
		return false, reject("the rule was changed or removed during the login")
	}

	i := r.GetIssued()[0]
	all := v.droppable(rule.GetName(), now)
	if v.Record(i.GetSerial()) != nil { // proposed twice
		return false, nil
	}

	replaced, err := v.replacedBy(i.GetLogin(), all)
	if err != nil {
		return false, err
	}
	if replaced != nil {
		l.dropLogin(replaced)
	}
	for _, old := range all.expired {
		l.dropLogin(old)
	}

	if d := l.openDraft(); d.tally == nil && replaced == nil {
		d.tally = d.tally.with(append(all.valid, all.revoked...)...)
	}
	i.Login.Number = all.newest + 1
	l.revokeLate(r.GetIssued(), now)
	return l.addIssued(r.GetIssued()), nil
}

func (l *Ledger) dropLogin(i *pb.Issued) {
	l.dropIssued(i)
	d := l.openDraft()
	serial := string(i.GetSerial())
	d.tally = nil
	if d.revoked[serial] != nil {
		l.dropRevocation(serial)
	}
}
