package formation

import (
	"strconv"
	"testing"
)

func revocable(name rune) Record {
	r, _ := Record{Ticket: ticket(name)}.Apply(Decision{Action: Consent, Plan: planOf("abc")})
	return r
}

// movedTo returns the status of a host that has restarted with another host's name and address.
func movedTo(r Record, name rune) Status {
	return r.Resume("new-"+r.Instance, string(name), ticket(name).PeerURLs).Status(3, nil)
}

func TestDecide_withdrawal(t *testing.T) {
	a := movedTo(revocable('a'), 'b')
	b := movedTo(revocable('b'), 'c')
	c := movedTo(revocable('c'), 'a')
	stays := func(name rune) Status { return revocable(name).Status(3, nil) }
	founder := edited(consented('c', "abc"), func(s *Status) { s.Phase = Member })
	cloneOfC := edited(b, func(s *Status) { s.Withdrawn = []Withdrawal{{Instance: "disk-c"}, {Instance: "disk-b"}} })
	for name, tt := range map[string]struct {
		self Status
		view View
		want Action
	}{
		"all have withdrawn":         {a, hosts(b, c), Release},
		"one is silent":              {a, View{Hosts: []Status{b}, Unreachable: []string{"c"}, GraceExpired: true}, Wait},
		"one was emptied":            {a, hosts(b, movedTo(Record{}, 'c')), Wait},
		"one has had a member":       {a, hosts(b, movedTo(revocable('c').Commit(), 'a')), Wait},
		"one has not withdrawn yet":  {a, hosts(b, stays('c')), Wait},
		"one never consented":        {a, hosts(b, movedTo(Record{Ticket: ticket('c')}, 'a')), Release},
		"a clone answers only once":  {a, hosts(cloneOfC), Wait},
		"the original beats a clone": {a, hosts(b, c, consented('c', "abc")), Wait},

		"an unchanged host follows":     {stays('b'), hosts(a, stays('c')), Withdraw},
		"unless a silent host needs it": {stays('b'), hosts(a), Wait},
		"or a member needs it":          {stays('b'), hosts(a, founder), Bootstrap},
		"a final consent stays":         {consented('b', "abc"), hosts(a, c), Wait},
		"an unused ticket is replaced":  {blank('b', "abc"), hosts(a), Release},
		"nothing has changed":           {stays('a'), hosts(stays('b'), stays('c')), Bootstrap},
		"the size was corrected":        {revocable('a').Status(5, nil), hosts(stays('b'), stays('c')), Withdraw},
		"the size is unknown":           {revocable('a').Status(0, nil), hosts(stays('b'), stays('c')), Bootstrap},
	} {
		if d := Decide(tt.self, tt.view); d.Action != tt.want {
			t.Errorf("%s: got %+v, want action %d", name, d, tt.want)
		}
	}
}

func TestRecord_joinIsFinalAfterAWithdrawal(t *testing.T) {
	r := revocable('a')
	for _, action := range []Action{Withdraw, Join, Release} {
		r, _ = r.Apply(Decision{Action: action})
	}
	if !r.OnlyJoins() {
		t.Errorf("got %+v", r)
	}
}

func TestRecord_manyAddresses(t *testing.T) {
	unused := Record{}
	waiting := revocable('a')
	for i := range 2 * maxWithdrawn {
		id := strconv.Itoa(i)
		unused, waiting = unused.Resume(id, id, nil), waiting.Resume(id, id, nil)
	}
	if len(unused.Withdrawn) != maxWithdrawn {
		t.Errorf("%d withdrawals are stored", len(unused.Withdrawn))
	}
	if s := waiting.Status(3, nil); !s.Withdrawing() || !s.withdrew(ticket('a')) {
		t.Errorf("the host has forgotten its plan: %+v", s)
	}
}

func TestRecord_startOver(t *testing.T) {
	joined, _ := revocable('c').Commit().Apply(Decision{Action: Join})
	for name, tt := range map[string]struct {
		before Record
		want   Action // of the plan's other hosts
	}{
		"it has consented":         {revocable('c'), Withdraw},
		"it has not consented yet": {Record{Ticket: ticket('c')}, Withdraw},
		"for the second time":      {revocable('c').StartOver().Resume("second", "c", ticket('c').PeerURLs), Withdraw},
		"it may have had a member": {revocable('c').Commit(), Wait},
		"it has joined since":      {joined, Wait},
		"a member has run":         {Record{Ticket: ticket('c'), Used: true}, Wait},
	} {
		c := movedTo(tt.before.StartOver(), 'c')
		if c.Phase != Blank || c.Consented {
			t.Errorf("%s: the host cannot consent again: %+v", name, c)
		}
		if d := Decide(revocable('a').Status(3, nil), hosts(revocable('b').Status(3, nil), c)); d.Action != tt.want {
			t.Errorf("%s: got %+v, want action %d", name, d, tt.want)
		}
	}
}
