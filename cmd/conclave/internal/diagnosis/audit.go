package diagnosis

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func auditCommand() *cli.Command {
	return &cli.Command{
		Name:  "audit",
		Usage: "Search and verify audit logs",
		Subcommands: []*cli.Command{auditSearchCommand(), {
			Name:      "verify",
			Usage:     "Verify the integrity of a member's audit log",
			ArgsUsage: "FILE...",
			Description: "Specify the files of one member, oldest first; .gz files are decompressed. The exit code is 1 if a record was\n" +
				"modified, removed, inserted or reordered.\n" +
				"An attacker who can modify a file can also recompute its hash chain. So the command compares the log with the\n" +
				"anchors stored in the cluster, which also detects truncation.",
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "offline", Usage: "check only the hash chain, without a cluster; this misses a truncated or rewritten log"}},
			Action: runAuditVerify,
		}},
	}
}

type auditReport struct {
	Records  uint64   `json:"records"`
	First    uint64   `json:"first"`
	Last     uint64   `json:"last"`
	Compared bool     `json:"compared"` // with the cluster
	Anchored uint64   `json:"anchored"`
	Problems []string `json:"problems"`
	Notes    []string `json:"notes"`
}

func runAuditVerify(c *cli.Context) error {
	if c.NArg() == 0 {
		return exit.Failf(exit.BadArgs, "audit verify: no file specified; list the files of one member's audit log, oldest first")
	}

	compared := !c.Bool("offline")
	newSession := session.NewLocal
	if compared {
		newSession = session.New
	}
	s, err := newSession(c)
	if err != nil {
		return err
	}
	format := c.String("write-out")
	if format != "simple" && format != "json" {
		return exit.Failf(exit.BadFeature, "--write-out %s: audit verify supports only simple and json", format)
	}

	v := &audit.Verifier{}
	if compared {
		cl, err := s.Connect()
		if err != nil {
			return err
		}
		defer cl.Close() //nolint:errcheck // the process exits next
		v.Anchors = func(member string) ([]audit.Head, error) { return auditAnchors(s, cl, member) }
	}

	for _, name := range c.Args().Slice() {
		if err := readAudit(v, name); err != nil {
			return err
		}
	}

	summary := v.End()
	r := auditReport{Records: summary.Records, First: summary.First, Last: summary.Last, Compared: compared, Anchored: summary.Anchored, Problems: texts(v.Problems), Notes: texts(v.Notes)}
	if format == "json" {
		err = json.NewEncoder(c.App.Writer).Encode(r)
	} else {
		err = r.print(c)
	}
	if err != nil || len(r.Problems) == 0 {
		return err
	}

	failure := problem.New("audit-unverified", "the audit log failed verification: %s", r.Problems[0])
	if compared {
		return failure.With(
			problem.Do("pass all files of the member, up to its newest one; a new or restored member stores its first anchor after a minute"),
			problem.Do("to check only the hash chain of an archive, which cannot reveal a truncation, pass --offline"),
		)
	}
	return failure
}

func texts(list []audit.Problem) []string {
	out := make([]string, 0, len(list))
	for _, p := range list {
		out = append(out, p.String())
	}
	return out
}

func readAudit(v *audit.Verifier, name string) error {
	f, err := audit.OpenRecords(name)
	if err != nil {
		return err
	}
	return errors.Join(v.Read(name, f), f.Close())
}

// auditAnchors fetches a member's anchors. An invalid member ID has none.
func auditAnchors(s *session.Session, cl *clientv3.Client, member string) ([]audit.Head, error) {
	id, err := strconv.ParseUint(member, 16, 64)
	if err != nil {
		return nil, nil
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	r, err := conclavepb.NewAuditClient(cl.ActiveConnection()).Anchors(ctx, &conclavepb.AnchorsRequest{Member: id}, client.WaitForReady)
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("the endpoint does not store audit anchors: it is not conclave")
	}
	if err != nil {
		return nil, fmt.Errorf("fetch the audit anchors of member %s: %w", member, client.StripStatus(err))
	}

	heads := make([]audit.Head, 0, len(r.GetAnchors()))
	for _, a := range r.GetAnchors() {
		h := audit.Head{Seq: a.GetSeq()}
		copy(h.Hash[:], a.GetHash())
		heads = append(heads, h)
	}
	return heads, nil
}

// print prints the findings, line by line. The last line is the overall result.
func (r *auditReport) print(c *cli.Context) error {
	out := c.App.Writer
	for _, n := range r.Notes {
		fmt.Fprintln(out, "note:", n)
	}
	if r.First > 1 {
		fmt.Fprintf(out, "note: the files begin at seq %d; earlier records were not checked\n", r.First)
	}
	for i, p := range r.Problems {
		if i > 0 { // the first is in the error
			fmt.Fprintln(out, "problem:", p)
		}
	}
	if len(r.Problems) > 0 {
		return nil
	}

	text := fmt.Sprintf("ok: %d records, seq %d..%d, ", r.Records, r.First, r.Last)
	if r.Compared {
		text += fmt.Sprintf("anchored up to seq %d", r.Anchored)
	} else {
		text += "not compared with the cluster: truncation or a complete rewrite cannot be detected with --offline"
	}
	_, err := fmt.Fprintln(out, text)
	return err
}
