package notice

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestSharedURL_onlyForTheClustersName(t *testing.T) {
	const floating, own, secondNetwork = "https://api.kv.test:2379", "https://m1.kv.test:2379", "https://m1.front.test:2379"

	misled := NewSharedURL(nil, "m1.kv.test", []string{floating}).noticesFor([]string{floating})
	testhealth.Provoked(t, "client-url-shared", testhealth.Of(misled...)...)
	if !strings.Contains(misled[0].GetMessage(), "--advertise-client-urls "+own) {
		t.Errorf("the remedy is missing: %s", misled[0].GetMessage())
	}

	for _, tt := range []struct {
		advertised string
		records    []string
	}{
		{own, []string{floating}},
		{own, []string{own}},
		{secondNetwork, []string{secondNetwork, "https://m2.front.test:2379"}},
		{floating, nil},
	} {
		if got := NewSharedURL(nil, "m1.kv.test", []string{tt.advertised}).noticesFor(tt.records); got != nil {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}
