package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name:  "doctor",
		Usage: "Diagnose a host or cluster",
		Description: "On a server's host, run conclave doctor with the server's flags. It checks the host, the connections to its peers and,\n" +
			"if it exists, the cluster. The configuration file and the environment are read as the server reads them.\n" +
			"Without server flags, it uses the service's settings in /etc/conclave if they exist, and otherwise queries --endpoints, the context,\n" +
			"or the member on this host. With both server flags and --endpoints, it does both. Together with --cacert, --cert or --user,\n" +
			"--discovery-srv or --discovery-dns locates the endpoints.\n" +
			"With etcd's settings and beside a running etcd, it lists what would stop the switch to conclave.\n" +
			"As root on a member's host, or with the endpoints and the role root, it also names the users whose password is empty.\n" +
			"On a terminal, it prints only what needs attention, the likely cause first.\n" +
			"The command changes nothing. The exit code is 1 if a check failed or could not run (unknown).",
		Flags: append([]cli.Flag{
			session.OutputPath(&cli.StringFlag{Name: "bundle", Usage: "write a support bundle to this file (tar.gz); it contains no secrets, keys or values"}),
			&cli.BoolFlag{Name: "elsewhere", Usage: "this host will not run a member: use the server's flags only to locate the members"},
			&cli.BoolFlag{Name: "verbose", Usage: "on a terminal, also list the checks that passed or do not apply"},
		}, session.ServerFlags()...),
		Action: runDoctor,
	}
}

// doctorTarget is the host and the cluster that one run of the doctor examines.
type doctorTarget struct {
	doctor.Patient
	settings *settings.Settings // nil: no server settings
	host     *probe.Prober      // nil: likewise
	client   *session.Session   // nil: no endpoints are queried
	command  *cli.Context
	givenSRV probe.SRV // from the flags, which a session with endpoints ignores
}

func runDoctor(c *cli.Context) error {
	session.AllowEmptyPassword(c)
	if c.NArg() > 0 && len(cmdline.UnknownFlags(c)) == 0 {
		return exit.Failf(exit.BadArgs, "doctor command accepts no arguments, got %q; server flags begin with --", c.Args().First())
	}
	local, err := session.NewLocal(c)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(c.Context) // doctor.Run sets the deadline
	defer cancel()
	p, err := newDoctorTarget(ctx, c)
	if err != nil {
		noteUnreadableSettings(c, err)
		return err
	}

	results := p.examine(ctx)
	cancel()
	if p.settings != nil {
		results = p.withInput(results, inputErrors(c, p.settings))
	}

	report := doctorReport(c.App, p.explainDenial(results))
	report.Screen = p.screen(c, results).show
	results = withConnection(c.App, results)
	report.Value = results // programs get every check
	if err := local.Print.Report(report); err != nil {
		return err
	}

	if p.host == nil && !c.IsSet("endpoints") && mayBeEtcd(p.Patient.Members(ctx)) {
		fmt.Fprintln(c.App.ErrWriter, noTakeoverChecks)
	}
	if !local.OnTerminal() { // the screen begins with it
		p.noteLocalWait(c)
	}
	p.noteUnknownUser(c)

	if path := c.String("bundle"); path != "" {
		if err := p.writeBundle(c.Context, path, results); err != nil {
			return err
		}
		fmt.Fprintf(c.App.ErrWriter, "Wrote %s\n", path)
	}

	if refusals := inputErrors(c, p.settings); len(refusals) > 0 {
		return exit.With(exit.Code(refusals[0]), exit.ErrSilent)
	}
	if !doctor.Passed(results) {
		return exit.ErrSilent
	}
	return nil
}

func newDoctorTarget(ctx context.Context, c *cli.Context) (*doctorTarget, error) {
	hasEndpoints := session.AnySet(c, "endpoints") || c.IsSet(globals.Context)
	server, err := serverSettings(c, hasEndpoints)
	if err != nil {
		return nil, err
	}

	p := &doctorTarget{command: c, givenSRV: srvFlags(c)}
	if server != nil {
		server.UseDefaultSecret(daemon.DefaultClusterSecretFile)
		p.settings = server
		p.host = probe.New(ctx, session.WithSource(server), c.Bool("elsewhere"))
		p.Host = p.host
		p.Elsewhere = c.Bool("elsewhere")
		p.Patient.Members = p.host.Members
		if !hasEndpoints {
			return p, nil
		}
	}

	if p.client, err = newDoctorSession(c, p.host != nil || c.IsSet("endpoints")); err != nil {
		return nil, err
	}
	p.Patient.Members = memberReports(p.client)
	if p.client.CommandTimeout > doctorTimeout { // it may not fit into doctor.Limit, so get the reports before that begins
		p.Patient.Members(ctx)
	}
	return p, nil
}

// serverSettings returns the settings of the server on this host: the given ones, or else the
// container's or the package's, unless the command asks endpoints. It returns nil if there is no server.
func serverSettings(c *cli.Context, hasEndpoints bool) (*settings.Settings, error) {
	search := session.Search{Flags: session.GivenServerFlags(c), Container: !hasEndpoints, Service: !hasEndpoints}
	found, err := outage.Within(c.Context, doctor.Limit, "--config-file or the data directory", func() (*session.Member, error) {
		return session.FindMember(c, search), nil
	})
	switch {
	case err != nil:
		return nil, err
	case found.Origin == session.FromContainer:
		return found.Settings, nil
	case found.Origin == session.FromService:
		return serviceSettings(c, found)
	}

	server := found.Settings
	takesOver := !c.Bool("elsewhere") && (probe.TakesOver(server.Config) || len(bypassedEtcds(server)) > 0)
	if refusals := inputErrors(c, server); len(refusals) > 0 {
		if takesOver {
			return server, nil // they are listed with the other obstacles
		}
		return nil, exit.With(exit.Code(refusals[0]), errors.Join(refusals...))
	}
	if server.File == session.PackagedSettings {
		return server, found.UseServiceCredentials(c)
	}

	nothingGiven := !hasEndpoints && found.Origin == session.FromNowhere
	if takesOver && nothingGiven { // etcd runs in this directory with its defaults
		return server, nil
	}

	// These are client flags too, so a client's shell may have them as variables.
	const size = "max-request-bytes"
	sharedFlags := append([]string{size}, discoveryFlags...)
	if !server.GivenBesides(append(sharedFlags, "key-passphrase-file")...) && asClient(c, hasEndpoints) {
		return nil, nil
	}
	if server.GivenBesides(sharedFlags...) || (server.GivenBesides(size) && !onlyEndpoints(c)) {
		return server, nil
	}
	return nil, nil
}

// serviceSettings returns the settings of the package's service, or nil if this host does not use them.
func serviceSettings(c *cli.Context, service *session.Member) (*settings.Settings, error) {
	if refusals := inputErrors(c, service.Settings); len(refusals) > 0 {
		return nil, exit.With(exit.Code(refusals[0]), errors.Join(refusals...))
	}

	if onlyInstalled(service.Settings) {
		if selected, err := session.SelectedContext(c); err != nil || selected.Name != "" {
			return nil, err
		}
	}
	if replacesEtcd(service.Config.DataDir, "/var/lib/etcd", "127.0.0.1:2379") {
		fmt.Fprintf(c.App.ErrWriter, "Note: the member on this host does not use %s, so only the endpoints are checked. To check that file, pass --config-file.\n", session.PackagedSettings)
		return nil, nil
	}
	return service.Settings, service.UseServiceCredentials(c)
}

// replacesEtcd reports whether the package's data directory is unused, and a member runs under etcd's settings
// instead. Advice about the package's settings could break that member.
func replacesEtcd(dataDir, etcdDir, address string) bool {
	if _, err := os.Stat(filepath.Join(dataDir, "member")); !errors.Is(err, fs.ErrNotExist) || host.WaitingFor(dataDir) != "" {
		return false
	}
	for _, pattern := range []string{"member", "*/member"} {
		if found, _ := filepath.Glob(filepath.Join(etcdDir, pattern, "identity.json")); len(found) > 0 {
			return true
		}
	}
	conn, err := net.DialTimeout("tcp", address, time.Second)
	return err == nil && conn.Close() == nil
}

// asClient reports whether the flags that servers and clients share are meant as a client's: they
// are if a client's credentials come with them. On a host with the cluster secret, credentials in
// the environment or beside endpoints do not stop the examination of that host.
func asClient(c *cli.Context, hasEndpoints bool) bool {
	credentials := []string{"cacert", "cert", "key", "user", "auth-jwt-token"}
	onCommandLine := slices.ContainsFunc(credentials, c.IsSet)
	if _, err := os.Stat(daemon.DefaultClusterSecretFile); err == nil {
		return onCommandLine && !hasEndpoints
	}
	return onCommandLine || (!c.Bool("elsewhere") && session.SetVariables(credentials...) != nil)
}

// onlyEndpoints reports whether --endpoints is set, without --discovery-srv or --discovery-dns.
func onlyEndpoints(c *cli.Context) bool {
	return c.IsSet("endpoints") && !c.IsSet("discovery-srv") && !c.IsSet("discovery-dns")
}

// doctorReport shows a line for each check, and for each problem and warning.
func doctorReport(app *cli.App, results []doctor.Result) printing.Report {
	rows := [][]string{{"State", "Group", "Check", "What"}}
	for _, r := range results {
		add := func(text string) { rows = append(rows, []string{r.State, r.Group, r.Check, text}) }
		for _, line := range r.Problems {
			add(conditionLine(app, conditionOf(r, line)))
		}
		for _, c := range warningsOf(r) {
			add("warning: " + conditionLine(app, c))
		}
		if len(r.Problems) == 0 {
			for _, c := range notesOf(r) {
				add(conditionLine(app, c))
			}
		}
	}

	var text strings.Builder
	for _, row := range rows[1:] {
		fmt.Fprintln(&text, strings.TrimRight(fmt.Sprintf("%-8s %-19s %s", row[0], row[2], row[3]), " "))
	}
	return printing.Report{Text: printing.Plain(text.String()), Table: rows, Value: results}
}
