package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/probe"
)

func srvFlags(c *cli.Context) probe.SRV {
	return probe.SRV{Domain: c.String("discovery-srv"), Name: c.String("discovery-srv-name"), Server: c.String("discovery-srv-server")}
}

// srv returns the SRV domain of the server's settings, or else of the client's.
func (p *doctorTarget) srv() (found probe.SRV) {
	if p.settings != nil && p.settings.Config.DiscoverySRV != "" {
		c := p.settings.Config
		return probe.SRV{Domain: c.DiscoverySRV, Name: c.DiscoverySRVName, Server: c.DiscoverySRVServer}
	}
	if p.client != nil {
		c := p.client.Settings
		found = probe.SRV{Domain: c.DiscoverySRV, Name: c.DiscoverySRVName, Server: c.DiscoverySRVServer}
	}
	return cmp.Or(found, p.givenSRV)
}

// examine runs the checks of package doctor, and then those of the SRV records, authentication and the
// passwords, with the reports that arrived in time.
func (p *doctorTarget) examine(ctx context.Context) []doctor.Result {
	var arrived atomic.Value
	recording := p.Patient
	recording.Members = func(ctx context.Context) []doctor.Member {
		reports := p.Members(ctx)
		arrived.Store(reports)
		return reports
	}
	results := doctor.Run(ctx, doctor.Command, recording)

	reports, _ := arrived.Load().([]doctor.Member)
	if r, applies := p.srv().Check(ctx, reports); applies {
		afterGroup := slices.IndexFunc(results, func(other doctor.Result) bool { return other.Group != r.Group })
		results = slices.Insert(results, afterGroup, r)
	}
	if r, applies := checkAuthentication(reports); applies {
		results = append(results, r)
	}
	return append(results, p.checkPasswords(ctx, reports))
}
