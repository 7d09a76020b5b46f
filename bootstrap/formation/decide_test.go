package formation

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

func ticket(name rune) Ticket {
	return Ticket{Instance: "disk-" + string(name), Name: string(name), PeerURLs: []string{"https://" + string(name) + ":2380"}}
}

// planOf has one ticket for each letter.
func planOf(names string) (p Plan) {
	for _, name := range names {
		p = append(p, ticket(name))
	}
	return p
}

func blank(name rune, proposal string) Status {
	return Record{Ticket: ticket(name)}.Status(3, planOf(proposal))
}

func consented(name rune, plan string) Status {
	return Record{Ticket: ticket(name), Consent: planOf(plan)}.Status(3, nil)
}

func edited(s Status, edit func(*Status)) Status {
	edit(&s)
	return s
}

func hosts(all ...Status) View { return View{Hosts: all} }

func TestDecide(t *testing.T) {
	a := blank('a', "")
	b := blank('b', "abc")
	c := blank('c', "abc")
	promised := consented('a', "abc")
	founder := edited(consented('b', "abc"), func(s *Status) { s.Phase = Member })
	formed := edited(founder, func(s *Status) { s.Formed = true })
	joining := Record{Ticket: ticket('d'), Joining: true}.Status(3, nil)
	for name, tt := range map[string]struct {
		self         Status
		view         View
		action       Action
		plan, reason string
	}{
		"too few hosts":              {a, hosts(b), Wait, "", "2 of 3 hosts"},
		"a cluster of one":           {edited(a, func(s *Status) { s.Size = 1 }), View{}, Consent, "a", ""},
		"another proposal":           {a, hosts(b, blank('c', "bcd")), Wait, "abc", "has not discovered the same hosts"},
		"all propose the plan":       {a, hosts(blank('d', ""), c, b), Consent, "abc", ""},
		"a surplus host":             {blank('d', ""), hosts(a, b, c), Wait, "", "3 other hosts"},
		"another host has consented": {a, hosts(consented('c', "abc")), Consent, "abc", ""},
		"a plan without this host":   {a, hosts(b, c, consented('d', "def")), Wait, "", "with other hosts"},
		"a plan with an old ticket":  {edited(a, func(s *Status) { s.Round++ }), hosts(b, consented('c', "abc")), Wait, "", "with other hosts"},

		"a cluster runs":           {a, hosts(c, formed), Join, "", ""},
		"a cluster starts":         {a, hosts(founder, c), Wait, "", "not running yet"},
		"a host knows a cluster":   {a, hosts(b, c, joining), Wait, "", "waiting to join"},
		"this host knows one":      {joining, hosts(a, b, c), Wait, "", "no member of the existing cluster"},
		"its secret is stale":      {joining, View{Unknown: []string{"x"}, UnknownReason: "stale secret"}, Wait, "", "stale secret"},
		"different sizes":          {a, hosts(b, edited(c, func(s *Status) { s.Size = 5 })), Wait, "", "same --cluster-size"},
		"the same name":            {a, hosts(b, edited(c, func(s *Status) { s.Name = "a" })), Wait, "", "different --name"},
		"an unreadable status":     {a, View{Hosts: []Status{b, c}, Unknown: []string{"x"}}, Wait, "", "a cluster may exist at x"},
		"recent silence":           {a, View{Hosts: []Status{b, c}, Unreachable: []string{"x"}}, Wait, "", "no response from x"},
		"a minority stays silent":  {a, View{Hosts: []Status{b, c}, Unreachable: []string{"x"}, GraceExpired: true}, Consent, "abc", ""},
		"a quorum could be silent": {a, View{Hosts: []Status{b, c}, Unreachable: []string{"x", "y"}, GraceExpired: true}, Wait, "", "could be the quorum"},

		"all have consented":          {promised, hosts(consented('b', "abc"), consented('c', "abc")), Bootstrap, "abc", ""},
		"a founder has seen all":      {promised, hosts(founder), Bootstrap, "abc", ""},
		"the cluster has moved on":    {promised, hosts(formed), Join, "", ""},
		"a proposal is not consent":   {promised, hosts(consented('b', "abc"), c), Wait, "", "needs the consent of c"},
		"waits for unreachable hosts": {promised, View{Unreachable: []string{"b", "c"}, GraceExpired: true}, Wait, "", "needs the consent of b"},
		"a new disk does not void the plan": {
			promised, hosts(edited(consented('b', "bde"), func(s *Status) { s.Instance = "new" })), Wait, "", "needs the consent of b",
		},
		"a ticket was used elsewhere": {promised, hosts(consented('c', "cde")), Release, "", "another plan"},
		"a ticket was given up":       {promised, hosts(edited(c, func(s *Status) { s.Round++ })), Release, "", "another plan"},
	} {
		d := Decide(tt.self, tt.view)
		if d.Action != tt.action || !d.Plan.Equal(planOf(tt.plan)) || !strings.Contains(d.Reason, tt.reason) {
			t.Errorf("%s: got %+v, want action %d, plan %q and reason %q", name, d, tt.action, tt.plan, tt.reason)
		}
	}
}

func TestRecord_survivesRestarts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "formation.json")
	own := ticket('a')
	restart := func(instance string) Record {
		t.Helper()
		r, err := Load(path)
		if err != nil {
			t.Fatal(err)
		}
		return r.Resume(instance, own.Name, own.PeerURLs)
	}

	r := restart(own.Instance)
	second := own
	second.Round = 1

	for _, step := range []struct {
		decision Decision
		changed  bool
		want     Record
	}{
		{Decision{Plan: planOf("abc")}, false, Record{Ticket: own}},
		{Decision{Action: Consent, Plan: planOf("abc")}, true, Record{Ticket: own, Consent: planOf("abc"), Revocable: true}},
		{Decision{Action: Bootstrap, Plan: planOf("abc")}, false, Record{Ticket: own, Consent: planOf("abc"), Revocable: true}},
		{Decision{Action: Release}, true, Record{Ticket: second}},
		{Decision{Action: Join}, true, Record{Ticket: second, Joining: true}},
		{Decision{Action: Join}, false, Record{Ticket: second, Joining: true}},
	} {
		next, changed := r.Apply(step.decision)
		if err := next.Save(path); err != nil {
			t.Fatal(err)
		}
		if r = restart("unused"); changed != step.changed || !reflect.DeepEqual(r, step.want) {
			t.Fatalf("after %+v: changed %t, record %+v", step.decision, changed, r)
		}
	}

	for _, file := range []string{path, durable.CopyPath(path)} {
		if err := os.Truncate(file, 20); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := Load(path); err == nil {
		t.Errorf("a truncated file was read as %+v", r)
	}
}

// A host with a new address gets a new ticket, but must not use it if the old one may have formed a cluster.
func TestRecord_newAddress(t *testing.T) {
	for _, old := range []Record{{Ticket: ticket('a')}, {Ticket: ticket('a'), Consent: planOf("abc")}, {Ticket: ticket('a'), Joining: true}} {
		r := old.Resume("new", "a", ticket('z').PeerURLs)
		if r.Instance != "new" || r.Consent != nil || r.Joining != (old.Joining || old.Consent != nil) {
			t.Errorf("%+v resumes as %+v", old, r)
		}
	}
}
