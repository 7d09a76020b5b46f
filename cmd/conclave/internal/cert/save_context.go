package cert

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const saveContext = "save-context"

func saveContextFlag() cli.Flag {
	return &cli.StringFlag{Name: saveContext, Usage: "save the endpoints and the certificate as a context of this name; without --out, the files are stored with it"}
}

// planContext checks --save-context before anything is issued, and directs the files into the
// context's directory unless --out is set. tokenURLs are those of a join token, if one is used.
func (j *certJob) planContext(tokenURLs []string) error {
	c := j.c
	name := j.c.String(saveContext)
	if !c.IsSet(saveContext) {
		return nil
	}
	if j.request.Profile != certificate.ProfileClient || c.String("csr") != "" || c.String("out") == "-" {
		return exit.Failf(exit.BadArgs, "--save-context requires a client certificate and its key in files: it cannot be used with another --profile, --csr or --out -")
	}
	if err := j.planExistingContext(name); err != nil {
		return err
	}

	if !c.IsSet("out") && j.existingContext == nil {
		dir, err := contexts.Default().FilesDir(name)
		if err != nil {
			return err
		}
		j.out = certificate.OutputPaths(dir, j.request.CN)
	}

	location, err := j.clusterLocation(tokenURLs)
	if err != nil {
		return err
	}
	j.context = &contexts.Context{
		Name: name, CACert: j.out.CA, Cert: j.out.Cert, Key: j.out.Key,
		Endpoints: location.Endpoints, DiscoveryDNS: location.DiscoveryDNS,
		DiscoverySRV: location.DiscoverySRV, DiscoverySRVName: location.DiscoverySRVName, DiscoverySRVServer: location.DiscoverySRVServer,
	}
	if err := j.context.Check(); err != nil {
		return exit.Failf(exit.BadArgs, "--save-context: %w", err)
	}
	return nil
}

// clusterLocation returns where the cluster is that accepts the certificate. Variables and the current
// context count only if that cluster signs: otherwise they may be meant for another one.
func (j *certJob) clusterLocation(tokenURLs []string) (location contexts.Context, err error) {
	c := j.c
	location = session.FlagSettings(c)
	switch dataDir := c.String("data-dir"); {
	case tokenURLs != nil:
		j.advertised = !c.IsSet("endpoints")
		return contexts.Context{Endpoints: tokenURLs}, nil
	case dataDir == "" && c.String("ca-dir") == "":
		if err := cmdline.ApplyEnvironment(c); err != nil {
			return location, err
		}
		return session.EffectiveSettings(c)
	case dataDir != "" && location.Location() == "":
		location.Endpoints, err = host.ClientURLs(dataDir)
		j.advertised = true
	}
	return location, err
}

// addOtherMembers adds the other voters to a context that has the URLs of this host's member, so that it works while
// that member is down. If the member does not respond, the context stays as it is.
func (j *certJob) addOtherMembers() {
	saved := j.context
	dataDir := j.memberDir()
	if saved.UsesDNS() || dataDir == "" || !pki.MemberRuns(dataDir) {
		return
	}

	holder := client.Options{TLS: clientv3.SecureConfig{Cacert: saved.CACert, Cert: saved.Cert, Key: saved.Key}}
	_ = j.callMember(dataDir, holder, func(ctx context.Context, cl *clientv3.Client) error { // issuing needs no connection
		list, err := cl.MemberList(ctx, clientv3.WithSerializable())
		if err != nil {
			return err
		}

		for _, m := range list.Members {
			if pki.Adopted(dataDir) {
				m.ClientURLs = joinwire.SecureURLs(m.ClientURLs)
			}
			for _, url := range m.ClientURLs {
				if !m.IsLearner && strings.HasPrefix(url, "https://") && !slices.Contains(saved.Endpoints, url) {
					saved.Endpoints = append(saved.Endpoints, url)
				}
			}
		}
		return nil
	})
}

// storeContext saves the context of planContext, if there is one, after the files were written.
func (j *certJob) storeContext() (err error) {
	if j.context == nil {
		return nil
	}

	if j.localDir != "" {
		if urls := host.LocalMember(j.localDir); len(urls) > 0 { // otherwise the default endpoint stays
			j.context.Endpoints = urls
			j.advertised = true
		}
	}
	if j.advertised {
		*j.context = session.PreferDNS(j.c, *j.context, host.RecordedDiscovery(j.memberDir()))
		j.addOtherMembers()
	}

	if j.savedMessage, err = session.SaveContext(*j.context); err != nil {
		return fmt.Errorf("the certificate is in %s, but the context was not saved: %w; save it with conclave context add", filepath.Dir(j.out.Cert), err)
	}
	session.WarnContextDisabled(j.c)
	return nil
}
