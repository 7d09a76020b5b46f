package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rs/zerolog"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// Config describes a cluster. The zero value is one member with temporary data and no log.
type Config struct {
	// Members is the number of members; 0 means 1. They are named m1, m2 and so on.
	Members int
	// Dir contains a data directory for each member. A later Start with the same Dir and Members
	// continues with the data. If Dir is empty, the data is temporary and Close deletes it.
	// See "Temporary clusters" in the package documentation.
	Dir string
	// Log receives the members' logs as JSON lines; nil discards them. A member whose start takes
	// longer than a few seconds logs what it is waiting for.
	Log io.Writer
	// Configure, if set, changes the settings of each member before it starts. index counts from 0.
	// InitialCluster is filled in afterwards, unless Configure sets it. Of the log settings, only
	// LogLevel applies. For the fields, see "Settings" in the package documentation, or run:
	//
	//	go doc github.com/conclave-kv/conclave/host/config.Config
	Configure func(index int, member *daemon.Config)
}

// Cluster is a running cluster. Its methods are safe for concurrent use.
type Cluster struct {
	members   []*process
	names     []string
	endpoints []string
	client    *clientv3.Client
	temporary tempDirs // empty if Config.Dir is set

	wg       sync.WaitGroup
	done     chan struct{}
	markDone func() // closes done
	close    func() error
}

// process is a daemon that was started.
type process struct {
	*daemon.Daemon
	cancel context.CancelFunc
	wait   func() error // waits until the daemon has exited
}

// Start starts a cluster, and waits until every member serves clients. ctx bounds only the start.
// If ctx is done first, the error wraps its cause, and says what each member was waiting for.
// If Start fails, nothing is left running.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	if cfg.Members < 0 {
		return nil, fmt.Errorf("embed: Members is %d; it must not be negative", cfg.Members)
	}
	c := &Cluster{done: make(chan struct{})}
	c.markDone, c.close = sync.OnceFunc(func() { close(c.done) }), sync.OnceValue(c.stop)
	if err := c.start(ctx, cfg); err != nil {
		if failure := c.Close(); failure != nil {
			err = failure // why a member exited
		}
		return nil, fmt.Errorf("embed: %w", err)
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, cfg Config) (err error) {
	if cfg.Dir == "" {
		if cfg.Dir, err = c.temporary.create(""); err != nil {
			return err
		}
	}

	daemons, err := c.prepare(ctx, cfg)
	if err != nil {
		return err
	}

	// The others may wait forever for a member that has exited.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for i, d := range daemons {
		running, stop := context.WithCancel(context.Background())
		m := &process{d, stop, sync.OnceValue(func() error { return d.Run(running) })}
		c.members = append(c.members, m)
		c.wg.Go(func() {
			_ = m.wait() // Close reports the error
			cancel(fmt.Errorf("member %s exited", c.names[i]))
			c.markDone()
		})
	}

	for i, m := range c.members {
		select {
		case <-m.Ready():
		case <-ctx.Done():
			return fmt.Errorf("member %s is not ready: %w%s", c.names[i], context.Cause(ctx), c.describeWaits())
		}
	}

	c.client, err = clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()}})
	return err
}

// describeWaits returns a line for each member that is waiting. One member often waits for another,
// and only that one knows the cause.
func (c *Cluster) describeWaits() string {
	var lines strings.Builder
	for i, m := range c.members {
		if reason := m.WaitingFor(); reason != "" {
			fmt.Fprintf(&lines, "\nmember %s is waiting for %s", c.names[i], reason)
		}
	}
	return lines.String()
}

// prepare binds the ports of all members, and returns their daemons.
func (c *Cluster) prepare(ctx context.Context, cfg Config) (daemons []*daemon.Daemon, err error) {
	var (
		configs []daemon.Config
		ports   []*daemon.Ports
		peers   []string
	)
	defer func() {
		if err != nil {
			for _, p := range ports {
				p.Close()
			}
		}
	}()

	for i := range max(cfg.Members, 1) {
		member := cfg.member(i)
		if err := c.temporary.confine(&member); err != nil {
			return nil, fmt.Errorf("member %s: %w", member.Name, err)
		}
		member, bound, err := member.BindPorts(ctx)
		if err != nil {
			return nil, fmt.Errorf("member %s: %w", member.Name, err)
		}

		configs = append(configs, member)
		ports = append(ports, bound)
		filled := member.WithDefaults()
		c.names = append(c.names, filled.Name)
		c.endpoints = append(c.endpoints, filled.AdvertiseClientURLs.Strings()...)
		for _, u := range filled.AdvertisePeerURLs.Strings() {
			peers = append(peers, filled.Name+"="+u)
		}
	}

	log := zerolog.Nop()
	if cfg.Log != nil { // logging.New would change zerolog's global settings for the whole program
		log = zerolog.New(zerolog.SyncWriter(cfg.Log)).With().Timestamp().Logger()
	}

	for i, member := range configs {
		member.InitialCluster = cmp.Or(member.InitialCluster, strings.Join(peers, ","))
		level, _ := logging.ParseLevel(member.LogLevel) // New reports an invalid one
		d, err := daemon.New(member, log.Level(max(level, log.GetLevel())).With().Str("log-of", c.names[i]).Logger())
		if err != nil {
			return nil, fmt.Errorf("member %s: %w", c.names[i], err)
		}
		d.UsePorts(ports[i])
		daemons = append(daemons, d)
	}
	return daemons, nil
}

// member returns the settings of one member, before its ports are known.
func (cfg Config) member(index int) daemon.Config {
	const anyPort = "http://127.0.0.1:0"
	m := config.WithAnySecretAge(daemon.NewConfig()) // all members are in this process, so none can be out of reach
	m.Name = "m" + strconv.Itoa(index+1)
	m.DataDir = filepath.Join(cfg.Dir, m.Name)
	m.ListenPeerURLs = daemon.MustParseURLs(anyPort)
	m.ListenClientURLs = daemon.MustParseURLs(anyPort)
	if cfg.Configure != nil {
		cfg.Configure(index, &m)
	}
	// These follow the listen URLs, also at a restart with other ones.
	filled := m.WithDefaults()
	m.AdvertisePeerURLs = filled.AdvertisePeerURLs
	m.AdvertiseClientURLs = filled.AdvertiseClientURLs
	return m
}

// Endpoints returns the client URLs of all members, in the order of the members.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.endpoints) }

// Client returns a client for all members. It has no TLS settings and no credentials: if the
// members require them, create a client for Endpoints instead. Close closes it.
func (c *Cluster) Client() *clientv3.Client { return c.client }

// Done returns a channel that is closed as soon as any member has exited, for example after a disk
// failure. Close then returns the cause.
func (c *Cluster) Done() <-chan struct{} { return c.done }

// Close stops the client and the members, and deletes temporary data. It returns the errors with
// which members exited. Further calls return the same result.
func (c *Cluster) Close() error { return c.close() }

func (c *Cluster) stop() error {
	if c.client != nil {
		_ = c.client.Close() // the caller may have closed it already
	}

	var errs []error
	// The first pass skips the leader, so that the shutdown causes no election. The final pass stops it too, and
	// collects the errors of all members.
	for _, finalPass := range []bool{false, true} {
		for i, m := range c.members {
			if !finalPass && c.client != nil && m.Leader() == m.ID() {
				continue
			}
			m.cancel()
			if err := m.wait(); err != nil && finalPass {
				errs = append(errs, fmt.Errorf("member %s: %w", c.names[i], err))
			}
		}
	}
	c.wg.Wait()

	errs = append(errs, c.temporary.remove())
	return errors.Join(errs...)
}
