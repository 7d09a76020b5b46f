package dev

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// devOut prints the progress of dev. It is safe for concurrent use.
type devOut struct {
	mu sync.Mutex
	w  io.Writer
}

// line prints one line, labeled with a part of the cluster. An empty part continues the previous line.
func (o *devOut) line(part, format string, args ...any) {
	o.write(fmt.Sprintf("%-9s  %s\n", part, fmt.Sprintf(format, args...)))
}

func (o *devOut) write(s string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _ = io.WriteString(o.w, s) // the cluster keeps running if the output is closed
}

// show writes the env file, and prints the members and how to connect to them.
func (d *dev) show(ctx context.Context) error {
	leader, err := d.leader(ctx)
	if err != nil {
		return fmt.Errorf("list the members: %w", err)
	}
	if err := durable.WriteFile(d.dir.envPath(), []byte(d.env()), 0o600); err != nil {
		return fmt.Errorf("--dir %s: %w", d.dir, err)
	}

	if d.json != nil {
		return json.NewEncoder(d.json).Encode(map[string]any{
			"dir": d.dir, "endpoints": d.state.clientURLs(), "context": d.context, "console_url": d.console.Link(),
			"cacert": d.dir.caPath(), "cert": d.dir.certPath(), "key": d.dir.keyPath(),
		})
	}

	d.out.write("\n" + d.table(leader) + "\n")
	if d.context != "" {
		d.out.line("context", "%s; use it with --context %[1]s, or run: conclave context use %[1]s", d.context)
	}
	d.out.line("console", "%s", d.console.Link())
	d.out.line("", "the link works once; for another, run: conclave %s console", d.flags())
	d.out.write("Press Ctrl-C to stop the cluster.\n\n" + d.nextSteps())
	return nil
}

// table lists the members.
func (d *dev) table(leader string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tROLE\tCLIENT URL\tPID\tLOG")
	for _, m := range d.state.Members {
		role := "follower"
		if m.Name == leader {
			role = "leader"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", m.Name, role, m.clientURL(), d.cluster.pid(m.Name), filepath.Base(d.dir.logPath(m.Name)))
	}
	_ = w.Flush() // a strings.Builder does not fail
	return b.String()
}

// clientSettings returns the settings by which clients reach the cluster: the names of
// global flags, and of environment variables, with their values.
func (d *dev) clientSettings() [][2]string {
	return [][2]string{
		{"endpoints", strings.Join(d.state.clientURLs(), ",")},
		{"cacert", d.dir.caPath()},
		{"cert", d.dir.certPath()},
		{"key", d.dir.keyPath()},
	}
}

// nextSteps says how to use the cluster. Its indented commands work as pasted into a shell on this machine.
func (d *dev) nextSteps() string {
	return fmt.Sprintf("Next, open the console link, or run in another terminal:\n  source %s\n  conclave put greeting hello\n", term.ShellQuote(d.dir.envPath()))
}

// env is the env file, for any POSIX shell.
func (d *dev) env() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Source this file to use the conclave dev cluster and binary in this directory.\n")
	fmt.Fprintf(&b, "export PATH=%s:\"$PATH\"\n", term.ShellQuote(filepath.Dir(d.dir.programPath())))
	for _, prefix := range globals.Prefixes {
		for _, a := range d.clientSettings() {
			fmt.Fprintf(&b, "export %s=%s\n", globals.Variable(prefix, a[0]), term.ShellQuote(a[1]))
		}
	}
	return b.String()
}
