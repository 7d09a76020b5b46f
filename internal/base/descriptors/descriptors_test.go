package descriptors

import (
	"os"
	"testing"
)

func TestLimit_forClients(t *testing.T) {
	for _, c := range []struct{ limit, others, want int }{
		{64, 20, 28},
		{256, 20, 128},
		{1024, 20, 784},
		{1024, 600, 360},
		{1024, 1020, minClients},
		{524288, 20, 522368},
	} {
		if got := Limit(c.limit).ForClients(c.others); got != c.want {
			t.Errorf("limit %d with %d others: got %d, want %d", c.limit, c.others, got, c.want)
		}
	}
}

func TestOpen_countsFiles(t *testing.T) {
	before := Open()
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	if after := Open(); after != before+1 {
		t.Errorf("%d descriptors, and %d with one more file", before, after)
	}
}
