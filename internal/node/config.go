package node

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// Config is the server's configuration, and Listener and TableConfig are parts of it. With these names a caller of [Open] needs one import.
type (
	Config      = config.Server
	Listener    = config.Listener
	TableConfig = config.Tables
)

// validate reports everything that is wrong with a configuration whose defaults are set.
func validate(c Config) error {
	var wrong []error
	if c.DataDir == "" {
		wrong = append(wrong, errors.New("DataDir is not set"))
	}
	if c.NodeID < 0 {
		wrong = append(wrong, fmt.Errorf("NodeID %d is negative", c.NodeID))
	}
	for _, l := range c.Kafka {
		if err := checkListener(c, "Kafka.Listen", l.Listen); err != nil {
			wrong = append(wrong, err)
		}
		if err := checkAdvertise(l); err != nil {
			wrong = append(wrong, err)
		}
	}
	if c.HTTP != "" {
		if err := checkListener(c, "HTTP", c.HTTP); err != nil {
			wrong = append(wrong, err)
		}
	}
	if !slices.Contains(observe.GroupDetails(), observe.GroupDetail(c.GroupMetrics)) {
		wrong = append(wrong, fmt.Errorf("GroupMetrics: %q is not off, group or partition", c.GroupMetrics))
	}
	wrong = append(wrong, checkFlight(c), checkPostgres(c))
	if err := metastore.Check(c.MetaStore); err != nil {
		wrong = append(wrong, err)
	}
	if err := errors.Join(c.CheckSecurity(), checkConsole(c), checkOrigins(c), checkSQL(c.SQL), checkLakeCatalog(c)); err != nil {
		wrong = append(wrong, err)
	}
	if err := errors.Join(c.StreamHost().CheckStreams(), CheckDiskless(c), checkWALStore(c)); err != nil {
		wrong = append(wrong, err)
	}
	if _, err := topicconfig.Parse(c.TopicDefaults); err != nil {
		wrong = append(wrong, fmt.Errorf("TopicDefaults: %w", err))
	}
	for _, p := range c.TopicPatterns {
		if _, err := path.Match(p.Pattern, ""); err != nil {
			wrong = append(wrong, fmt.Errorf("TopicPatterns: pattern %q: %w", p.Pattern, err))
		}
		if _, err := topicconfig.Parse(p.Settings); err != nil {
			wrong = append(wrong, fmt.Errorf("TopicPatterns: pattern %q: %w", p.Pattern, err))
		}
	}
	return errors.Join(wrong...)
}

// checkAdvertise refuses an address that clients could not connect to.
func checkAdvertise(l Listener) error {
	if l.Advertise == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(auth.Address(l.Advertise))
	if err == nil && isUnspecified(host) {
		err = fmt.Errorf("%s is not an address that a client can connect to", l.Advertise)
	}
	if err != nil {
		return fmt.Errorf("Kafka.Advertise: %w", err)
	}
	return nil
}

// isUnspecified reports whether a host stands for all addresses of the machine.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// ExposedError says that a listener could be reached from other machines, and that clients are not authenticated.
type ExposedError struct {
	Setting string // of [Config]
	Address string
}

func (e *ExposedError) Error() string {
	return fmt.Sprintf("%s %s can be reached from other machines and does not authenticate: "+
		"listen on a loopback address, or allow it with InsecureListen", e.Setting, e.Address)
}

// checkListener refuses an address that does not parse, or that is not loopback unless it authenticates or that is allowed.
func checkListener(c Config, setting, listener string) error {
	protocol, address, err := auth.SplitListener(listener)
	if err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	if c.InsecureListen || c.Security.Authenticates(protocol) || isLoopback(host) {
		return nil
	}
	return &ExposedError{Setting: setting, Address: address}
}

// checkWALStore refuses a WAL store that no other node could recover from.
func checkWALStore(c Config) error {
	mayHavePeers := c.Cluster.Enabled || c.MetaStore.URL != ""
	switch {
	case c.WALStore == "":
		return nil
	case c.Store != "" && streamhost.PublicURL(c.WALStore) == streamhost.PublicURL(c.Store):
		return errors.New("wal-store is the same as store: leave it out")
	case mayHavePeers && streamhost.IsLocalStore(c.WALStore) && !c.Cluster.SharedStore:
		return errors.New("wal-store is a directory, and a node takes over from another by reading its write-ahead log: " +
			"use a bucket, or add store.shared if it is the same directory on every node")
	}
	return nil
}
