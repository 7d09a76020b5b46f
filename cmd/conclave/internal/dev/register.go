package dev

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/consoleproxy"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// register saves a context for the cluster. The cluster is usable without one, so a failure is only reported.
func (d *dev) register(context.Context) error {
	store := contexts.Default()
	name, err := contextName(store, d.dir)
	if err == nil {
		err = store.Save(contexts.Context{
			Name: name, Endpoints: d.state.clientURLs(), CACert: d.dir.caPath(), Cert: d.dir.certPath(), Key: d.dir.keyPath(), DevDir: string(d.dir),
		})
	}
	if err != nil {
		d.out.line("context", "not saved: %v", err)
		return nil
	}
	d.context = name
	return nil
}

// contextName returns the name of the directory's context: the one that it has, or else the first free
// one of dev, dev-2, and so on. The name of a deleted cluster is free, unless it is current: dev never
// changes which cluster the current context refers to.
func contextName(store contexts.Store, dir devDir) (string, error) {
	list, _ := store.List() // Get reports a damaged context below, if it matters
	for _, c := range list {
		if c.DevDir == string(dir) {
			return c.Name, nil
		}
	}

	current, err := store.Current()
	if err != nil {
		return "", err
	}

	for n, name := 1, "dev"; ; n, name = n+1, fmt.Sprintf("dev-%d", n+1) {
		c, err := store.Get(name)
		switch {
		case err != nil && !errors.Is(err, contexts.ErrNotFound):
			return "", err
		case name == current:
			continue
		case errors.Is(err, contexts.ErrNotFound):
			return name, nil
		case c.DevDir != "" && missing(c.DevDir): // its cluster was deleted
			return name, nil
		}
	}
}

// flags returns the flags that select this cluster in any shell.
func (d *dev) flags() string {
	if d.context != "" {
		return "--context " + d.context
	}
	var words []string
	for _, a := range d.clientSettings() {
		words = append(words, term.ShellQuote("--"+a[0]+"="+a[1]))
	}
	return strings.Join(words, " ")
}

// startConsole serves the console with the client certificate.
func (d *dev) startConsole(ctx context.Context) (err error) {
	d.console, err = consoleproxy.Start(ctx, consoleproxy.Options{
		Cluster: client.Options{
			Endpoints: d.state.clientURLs(),
			TLS:       clientv3.SecureConfig{Cacert: d.dir.caPath(), Cert: d.dir.certPath(), Key: d.dir.keyPath()},
		},
		Context: d.context, Flags: d.flags(),
		Notef: func(format string, args ...any) { d.out.line("console", format, args...) },
	})
	return err
}
