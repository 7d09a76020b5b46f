package calendar

import (
	"testing"
	"time"
)

func TestCalendar_choosesAValidCA(t *testing.T) {
	minute := func(n int) time.Time { return time.Unix(0, 0).Add(time.Duration(n) * time.Minute) }
	c := Calendar{Clients: []CA{
		{Generation: 1, NotBefore: minute(0), NotAfter: minute(100), Distrusted: true},
		{Generation: 2, NotBefore: minute(10), NotAfter: minute(300)},
		{Generation: 3, NotBefore: minute(20), NotAfter: minute(200)},
	}}

	for name, tc := range map[string]struct {
		now              int
		serving, signing uint64
	}{
		"only a distrusted one is valid": {5, 1, 3},
		"the newest is not valid yet":    {15, 1, 2},
		"all are valid":                  {94, 1, 3},
		"the oldest is about to expire":  {95, 2, 3},
		"the newest is about to expire":  {195, 2, 2},
		"the last is about to expire":    {299, 2, 2},
		"none is valid":                  {300, 3, 3},
	} {
		serving := c.Serving(minute(tc.now)).Generation
		signing := c.Signing(minute(tc.now)).Generation
		if serving != tc.serving || signing != tc.signing {
			t.Errorf("%s: %d serves and %d signs, want %d and %d", name, serving, signing, tc.serving, tc.signing)
		}
	}
}
