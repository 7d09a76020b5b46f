package overload

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// A load is one way in which clients misbehave.
type load struct {
	kind     string
	protocol protocol
	clients  int // the number of connections or concurrent callers
	minimum  int // the load has run when this many operations were served or refused

	prepare func(*job) error            // writes what the load needs; may be nil
	run     func(*job, context.Context) // what it leaves open is closed at the end of the round

	conclaveOnly bool
}

func (l load) name() string { return l.kind + string(l.protocol) }

var loads = slices.Concat(
	load{kind: "leaked-connections", clients: 1300, minimum: 400, run: (*job).leakConnections}.forProtocols(overGRPC, overJSON),
	load{kind: "reconnect-storm", clients: 2000, minimum: 200, run: (*job).reconnect}.forProtocols(overGRPC),
	load{kind: "logins", clients: 100, minimum: 5, run: (*job).logIn}.forProtocols(overGRPC),
	load{kind: "certificates", clients: 16, minimum: 10, run: (*job).renew, conclaveOnly: true}.forProtocols(overGRPC),

	load{kind: "lists", clients: 8, minimum: 2, run: (*job).list}.forProtocols(overGRPC, overJSON),
	load{kind: "paused-lists", clients: 6, minimum: 1, run: (*job).pauseLists}.forProtocols(overGRPC, overJSON),
	load{kind: "huge-list", clients: 1, minimum: 1, run: (*job).listEverything}.forProtocols(overGRPC, overJSON),
	load{kind: "put-burst", clients: 400, minimum: 20, run: (*job).putBurst}.forProtocols(overGRPC, overJSON, overJSONHTTP2),
	load{kind: "limited-put-burst", clients: 400, minimum: 2, run: (*job).putLimitedBurst}.forProtocols(overGRPC),
	load{kind: "small-calls", clients: 4000, minimum: 2000, run: (*job).flood}.forProtocols(overGRPC),
	load{kind: "small-calls", clients: 300, minimum: 500, run: (*job).flood}.forProtocols(overJSON),
	load{kind: "half-sent", clients: 600, minimum: 100, run: (*job).sendPartialRequests}.forProtocols(overGRPC, overJSON, overWebSocket),

	load{kind: "resumed-watches", clients: 400, minimum: 100, prepare: (*job).writeHistory, run: (*job).resumeWatches}.
		forProtocols(overGRPC, overWebSocket),
	load{kind: "prefix-delete", clients: 80, minimum: 5, prepare: (*job).fillOwnPrefix, run: (*job).deleteWatched}.
		forProtocols(overGRPC, overJSON, overWebSocket),
	load{kind: "leaked-watches", clients: 20, minimum: 200, run: (*job).leakWatches}.forProtocols(overGRPC, overWebSocket),
	load{kind: "leaked-streams", clients: 20, minimum: 200, run: (*job).leakStreams}.forProtocols(overGRPC, overJSON),
)

// forProtocols returns a variant of the load for each protocol.
func (l load) forProtocols(protocols ...protocol) (variants []load) {
	for _, p := range protocols {
		l.protocol = p
		variants = append(variants, l)
	}
	return variants
}

// selectLoads returns the named loads, or all if there is no name.
func selectLoads(names []string) ([]load, error) {
	if len(names) == 0 {
		return loads, nil
	}
	var known []string
	for _, l := range loads {
		known = append(known, l.name())
	}
	var selected []load
	for _, name := range names {
		i := slices.Index(known, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown load %q; the loads are %s", name, strings.Join(known, ", "))
		}
		selected = append(selected, loads[i])
	}
	return selected, nil
}
