package budget

import "testing"

func TestReserve_needsRoom(t *testing.T) {
	for name, tt := range map[string]struct {
		measured, minOwn, held, n int64 // in MiB
		fits                      bool
	}{
		"beside the data":      {measured: 150, minOwn: 120, n: 200, fits: true},
		"too much data":        {measured: 160, minOwn: 120, n: 200},
		"data is not measured": {minOwn: 160, n: 200},
		"clients hold it":      {measured: 150, held: 10, n: 200},
		"the clients' minimum": {measured: 400, n: 1},
	} {
		b := New(512 * mib)
		b.Measured(tt.measured * mib)
		hold := b.Hold(Responses, Client{})
		hold.Force(tt.held * mib)
		if _, err := b.Reserve(tt.n*mib, tt.minOwn*mib); (err == nil) != tt.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReserve_excludesClientsUntilReleased(t *testing.T) {
	b := New(512 * mib)
	b.Measured(150 * mib)
	release, err := b.Reserve(200*mib, 0)
	if err != nil {
		t.Fatal(err)
	}

	b.Measured(350 * mib)
	if own := b.Usage().Own; own != 150*mib {
		t.Errorf("%d MiB count as the server's data", own/mib)
	}
	hold := b.Hold(Responses, Client{})
	if hold.TryGrow(150 * mib) {
		t.Error("a client got reserved memory")
	}

	release()
	if !hold.TryGrow(150 * mib) {
		t.Error("the memory is still reserved")
	}
}
