package adoption

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// reportTimeout bounds the wait for the members' reports.
	reportTimeout = 1500 * time.Millisecond
	// readyTimeout replaces reportTimeout before the adoption, when a late report is an obstacle. It is shorter than
	// a command's default timeout.
	readyTimeout = 4 * time.Second

	notPrepared = "does not run with --adopt-ca: restart it with that flag and the cluster secret, beside its present flags"
)

// Status queries every member. It needs no quorum.
func (s *Service) Status(ctx context.Context, _ *pb.AdoptionStatusRequest) (*pb.AdoptionStatus, error) {
	return s.status(ctx, s.host.Cluster()), nil
}

func (s *Service) status(ctx context.Context, c Cluster) *pb.AdoptionStatus {
	timeout := readyTimeout
	if s.adopted() {
		timeout = reportTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	reports := collect(c.Members, func(member uint64) (*pb.MemberAdoption, error) {
		return s.call(ctx, member, kindAdoptionReport, nil)
	})

	status := &pb.AdoptionStatus{Members: reports, Adopted: s.adopted()}
	if !status.Adopted {
		status.Obstacles = obstacles(reports)
	}
	return status
}

// collect requests a report from all members concurrently. A failure becomes the Error of a report.
func collect(members []Member, request func(member uint64) (*pb.MemberAdoption, error)) []*pb.MemberAdoption {
	reports := make([]*pb.MemberAdoption, len(members))
	var requests sync.WaitGroup
	for i, m := range members {
		requests.Go(func() {
			report, err := request(m.ID)
			if err != nil {
				report = &pb.MemberAdoption{Error: err.Error()}
			}
			report.Id = m.ID
			report.Name = m.Name
			reports[i] = report
		})
	}
	requests.Wait()
	return reports
}

func (s *Service) report() *pb.MemberAdoption {
	r := s.host.Describe()
	r.Phase = s.host.Phase()
	if r.Phase == pb.MemberAdoption_NONE {
		return r
	}
	r.Challenge = s.challenge
	for _, m := range s.host.Cluster().Members {
		if m.ID != s.self && s.peers.Proved(m.ID) {
			r.Proved = append(r.Proved, m.ID)
		}
	}
	return r
}

// obstacles returns why the members cannot close their old peer transport yet, each reason with its remedy.
func obstacles(reports []*pb.MemberAdoption) (found []string) {
	var prepared []*pb.MemberAdoption
	for _, m := range reports {
		switch {
		case m.GetError() != "":
			found = append(found, fmt.Sprintf(`member %s did not report (%s): start it with --adopt-ca and the cluster secret. `+
				`If it is only slow, try again. `+
				`If it has no data yet, first start it once with only the old flags. `+
				`If it is permanently lost, run "conclave member remove %x"`, m.GetName(), m.GetError(), m.GetId()))
		case m.GetPhase() == pb.MemberAdoption_NONE:
			found = append(found, "member "+m.GetName()+" "+notPrepared)
		default:
			prepared = append(prepared, m)
		}
	}

	if domains := trustDomains(prepared); domains != "" {
		return append(found, "the members have different cluster secrets ("+domains+
			"): copy one file to all hosts, and restart the members whose file has changed")
	}

	for i, a := range prepared {
		for _, b := range prepared[i+1:] {
			if !slices.Contains(a.GetProved(), b.GetId()) || !slices.Contains(b.GetProved(), a.GetId()) {
				found = append(found, fmt.Sprintf("members %s and %s have not proved the same secret to each other: "+
					"if that lasts a minute, compare their secret files and clocks, and check their logs", a.GetName(), b.GetName()))
			}
		}
	}
	return found
}

// trustDomains lists the trust domain of each member, or returns "" if all have the same.
func trustDomains(reports []*pb.MemberAdoption) string {
	differs := func(m *pb.MemberAdoption) bool { return m.GetTrustDomain() != reports[0].GetTrustDomain() }
	if !slices.ContainsFunc(reports, differs) {
		return ""
	}
	var descriptions []string
	for _, m := range reports {
		descriptions = append(descriptions, m.GetName()+" has trust domain "+m.GetTrustDomain())
	}
	return strings.Join(descriptions, ", ")
}
