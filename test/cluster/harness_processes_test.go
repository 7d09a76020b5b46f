//go:build interop

package cluster_test

import (
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// processes is a system whose members run as separate processes.
type processes struct {
	*group
	flags []string
}

// startProcesses starts three members of conclave or of etcd, which takes the same flags.
func startProcesses(t *testing.T, program string) *processes {
	t.Helper()
	s := &processes{group: newGroup(t, 3, false), flags: []string{
		"--heartbeat-interval", "50", "--election-timeout", "500", "--watch-progress-notify-interval", kubeProgressInterval.String(),
	}}
	s.Program = program
	s.Launch(s.flags...)
	s.AwaitReady()
	return s
}

func (s *processes) config(members ...int) clientv3.Config {
	var chosen []*member
	for _, i := range members {
		chosen = append(chosen, s.Members[i])
	}
	return clientv3.Config{Endpoints: s.ClientConfig(chosen...).Endpoints}
}

func (s *processes) leader() int            { return slices.Index(s.Members, s.Leader()) }
func (s *processes) stopMember(member int)  { s.Members[member].Proc.Kill() }
func (s *processes) startMember(member int) { s.Members[member].Launch(s.flags...) }
