package certuse

import (
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestRule_cases(t *testing.T) {
	cert := &pb.Issued{At: 1000, NotAfter: 2000}
	login := &pb.Issued{At: 1000, NotAfter: 2000, Login: new(pb.Login)}
	plain := history{Issued: cert}
	renewed := history{Issued: cert, renewed: 1660}

	for name, c := range map[string]struct {
		history
		use       use
		now       int64
		attention bool
		described string
	}{
		"not due":                 {plain, use{open: 1}, 1699, false, pb.UseConnected},
		"due":                     {plain, use{open: 1}, 1700, true, pb.UseConnected},
		"never used":              {plain, use{}, 1900, false, pb.UseUnused},
		"abandoned early":         {plain, use{lastSeen: 1499}, 1900, false, pb.UseUsed},
		"cron job":                {plain, use{lastSeen: 1500}, 1900, true, pb.UseUsed},
		"expired":                 {plain, use{lastSeen: 1500}, 2000 + expiredRetention, true, pb.UseUsed},
		"no longer listed":        {plain, use{lastSeen: 1500}, 2001 + expiredRetention, false, pb.UseUsed},
		"revoked":                 {history{Issued: cert, rejected: true}, use{lastSeen: 1800}, 1900, false, pb.UseUsed},
		"healthy watch":           {renewed, use{open: 1, handshake: 1661}, 1900, false, pb.UseConnected},
		"healthy watch on 0.5.0":  {renewed, use{lastSeen: 2000}, 2100, false, pb.UseReplaced},
		"not reloaded":            {renewed, use{lastSeen: 1700, handshake: 1700}, 1900, true, pb.UseUsed},
		"restarted":               {renewed, use{lastSeen: 1810, handshake: 1700, successor: 1800}, 2100, false, pb.UseReplaced},
		"only the timer reloaded": {renewed, use{open: 1, handshake: 1700, successor: 1800}, 1900, true, pb.UseConnected},
		"the same, expired":       {renewed, use{lastSeen: 2000, handshake: 1700, successor: 1800}, 2100, true, pb.UseReplaced},
		"graceful reload":         {renewed, use{lastSeen: 1720, handshake: 1720, successor: 1670}, 1900, false, pb.UseReplaced},
		"another copy":            {renewed, use{lastSeen: 1721, handshake: 1721, successor: 1670}, 1900, true, pb.UseUsed},
		"finished job":            {history{Issued: login}, use{lastSeen: 1890}, 1900, false, pb.UseUsed},
		"running job":             {history{Issued: login}, use{open: 1}, 1900, true, pb.UseConnected},
		"job cut off":             {history{Issued: login}, use{lastSeen: 2000}, 2100, true, pb.UseUsed},
	} {
		if got := c.needsAttention(c.use, c.now); got != c.attention {
			t.Errorf("%s: needs attention: %t", name, got)
		}
		if got := c.describe(c.use, true); got != c.described {
			t.Errorf("%s: %s, want %s", name, got, c.described)
		}
	}
}
