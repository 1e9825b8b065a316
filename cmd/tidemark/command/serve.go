package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/sdnotify"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/etcdcmd"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// closeTimeout bounds a clean stop: after it, open logs are abandoned, and the next start recovers them.
const closeTimeout = 20 * time.Second

func newServe() *cobra.Command {
	c := &cobra.Command{
		Use:   "serve",
		Short: "Run a server on this machine",
		Long: `Run a server. With no flags it keeps its data in ./tidemark-data, listens for Kafka clients on 127.0.0.1:9092, serves
health and metrics on 127.0.0.1:9180, and prints where to connect. SIGTERM or Ctrl-C stops it cleanly.

Settings come from flags, then TIDEMARK_* environment variables, then the --config file: the first that has a setting wins.
'tidemark config' prints the result. Every key that it lists is also a flag, including those not shown here.`,
		Example: `  tidemark serve
  tidemark serve --data-dir /var/lib/tidemark --kafka-listen 0.0.0.0:9092 --kafka-advertise broker1:9092 --insecure-listen
  tidemark serve --topic-default retention.ms=86400000`,
		Args: cli.NoArguments,
	}
	settings := serverconf.AddFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		loaded, err := settings.Load(c)
		if err != nil {
			return err
		}
		return serve(c.Context(), loaded, c.OutOrStdout(), c.ErrOrStderr())
	}
	return c
}

// serve runs a server until ctx is done or it fails.
func serve(ctx context.Context, loaded *config.Loaded, out, errOut io.Writer) error {
	server := loaded.Server
	logger, level, err := serverconf.NewLogger(errOut, server)
	if err != nil {
		return err
	}
	for _, warning := range loaded.Warnings {
		logger.Warn(warning)
	}
	// Log rotation and closing terminals send SIGHUP, which by default ends a process uncleanly.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	allowed := serverconf.MachineLimits(server)
	allowed.Apply(server, logger)
	manager := sdnotify.Start(logger)
	defer manager.Close()
	settings := allowed.Fit(server)
	settings.Log, settings.LevelVar, settings.Progress = logger, level, manager.Progress
	settings.Version = version
	settings.Tables.FlightOptional = isDefault(loaded, "flight-listen") && isDefault(loaded, "listen-host")
	settings.Tables.PostgresOptional = isDefault(loaded, "postgres-listen")
	if len(server.EtcdVoters) == 0 {
		return runNode(ctx, settings, manager, out)
	}
	return etcdcmd.Host(ctx, server, logger, func(ctx context.Context, voters cluster.Voters) error {
		settings.Cluster.Voters = voters
		return runNode(ctx, settings, manager, out)
	})
}

// runNode runs a node until ctx is done or it fails, and opens it again after it was fenced or its disk had stalled.
func runNode(ctx context.Context, settings node.Config, manager *sdnotify.Notifier, out io.Writer) error {
	logger := settings.Log
	for open := openFirst; ; open = reopen {
		n, err := open(ctx, settings)
		if err != nil {
			if ctx.Err() != nil {
				return nil // stopped while starting
			}
			return serverconf.ExplainStart(settings, err)
		}
		announce(out, settings, n)
		manager.Ready()
		select {
		case <-ctx.Done():
			logger.Info("stopping")
		case <-n.Done():
		}
		_, fenced := errors.AsType[*meta.FencedError](n.Err())
		stalled := errors.Is(n.Err(), cluster.ErrDiskStalled)
		rejoin := (fenced || stalled) && ctx.Err() == nil
		if !rejoin {
			manager.Stopping()
		}
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		failure := n.Err()
		err = n.Close(closing)
		cancel()
		if stalled && errors.Is(err, context.DeadlineExceeded) { // the writes that hang could reach files which were opened again
			return errors.Join(failure, err)
		}
		gaveUp := errors.Is(err, cluster.ErrStopNotRecorded) && settings.Cluster.Voters != nil
		if gaveUp || (errors.Is(err, context.DeadlineExceeded) && lacksQuorum(ctx, settings)) {
			logger.Warn("etcd has no quorum, so the stop is not recorded; the next start recovers what was acknowledged", "error", err)
			err = nil
		}
		err = errors.Join(failure, err)
		if !rejoin {
			return err
		}
		logger.Warn("the cluster took over from this node while it was out of touch; rejoining", "error", err)
	}
}

// lacksQuorum reports whether the embedded etcd has lost its quorum, as it has for the last of the nodes that stop one after another.
func lacksQuorum(ctx context.Context, settings node.Config) bool {
	if settings.Cluster.Voters == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	return settings.Cluster.Voters.Status(ctx).MayFail < 0
}

// isDefault reports whether no source has set a key.
func isDefault(loaded *config.Loaded, key string) bool {
	return slices.ContainsFunc(loaded.Values, func(v config.Value) bool { return v.Key == key && v.Source == config.DefaultSource })
}

// announce prints the addresses to connect to.
func announce(out io.Writer, server config.Server, n *node.Node) {
	addrs := n.Addrs()
	fmt.Fprintf(out, "tidemark %s, data in %s\n", version, server.DataDir)
	access := func(kind security.Kind, listener string) {
		fmt.Fprintf(out, "         %s\n", server.Security.Describe(kind, auth.ProtocolOf(listener)))
	}
	for i, l := range addrs.KafkaListeners {
		fmt.Fprintf(out, "  kafka  %s  (advertised: %s)\n", l.Addr, cmp.Or(l.Advertised, "the address that a client connects to"))
		access(security.Kafka, server.Kafka[i].Listen)
	}
	if addrs.Flight != nil {
		fmt.Fprintf(out, "  flight %s  (advertised: %s)\n", addrs.Flight, cmp.Or(addrs.FlightAdvertised, "the address that a client connects to"))
		access(security.Flight, server.Tables.Flight.Listen)
	}
	if addrs.Postgres != nil {
		fmt.Fprintf(out, "  psql   %s  (for every PostgreSQL client)\n", addrs.Postgres)
		access(security.Postgres, server.Tables.PostgresListen)
	} else if addrs.Flight != nil && server.Tables.PostgresListen != "" {
		fmt.Fprintf(out, "  no PostgreSQL clients: another program has %s; choose an address with --postgres-listen\n", auth.Address(server.Tables.PostgresListen))
	}
	if addrs.HTTP != nil {
		fmt.Fprintf(out, "  http   %s://%s  (/ /healthz /readyz /metrics)\n", auth.ProtocolOf(server.HTTP).HTTPScheme(), addrs.HTTP)
		access(security.HTTP, server.HTTP)
	}
	fmt.Fprintln(out, "ready")
}

// openFirst starts a node, and waits as long as etcd is away.
func openFirst(ctx context.Context, settings node.Config) (*node.Node, error) {
	for {
		n, err := node.Open(ctx, settings)
		away := errors.Is(err, meta.ErrUnavailable) || errors.Is(err, meta.ErrOutcomeUnknown)
		if !away || settings.MetaStore.URL == "" || backoff.Sleep(ctx, time.Second) != nil {
			return n, err
		}
		settings.Log.Error("waiting for etcd; if it runs, check meta-url and its certificates", "error", err)
	}
}

// reopen retries the start of a node that was fenced, because what cut it off may last. It gives up if another process has
// the node's id.
func reopen(ctx context.Context, settings node.Config) (*node.Node, error) {
	for {
		n, err := node.Open(ctx, settings)
		if _, taken := errors.AsType[*meta.TakenError](err); err == nil || taken || ctx.Err() != nil {
			return n, err
		}
		settings.Log.Error("cannot rejoin the cluster; retrying", "error", err)
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
		}
	}
}
