package session

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// namesTimeout bounds a request whose result only makes output easier to read.
const namesTimeout = time.Second

// OnTerminal reports whether the command prints the default format for a person at a terminal.
func (s *Session) OnTerminal() bool {
	return printing.IsSimple(s.Print) && term.IsScreen(s.CLI.App.Writer)
}

// Names returns the members' names for output on a terminal. It returns none if the output goes
// elsewhere or the request fails; IDs are then printed instead.
func (s *Session) Names(cl *clientv3.Client) printing.Names {
	names := printing.Names{}
	if !s.OnTerminal() {
		return names
	}
	ctx, cancel := context.WithTimeout(s.CLI.Context, namesTimeout)
	defer cancel()
	if r, err := cl.MemberList(ctx, clientv3.WithSerializable()); err == nil {
		for _, m := range r.Members {
			names[m.ID] = m.Name
		}
	}
	return names
}
