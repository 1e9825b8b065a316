package capture

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// connections lead to the servers of a source, and hold what those have told of themselves. Nothing changes once they are open.
// The goroutine that opens them uses them; others only read the addresses.
type connections struct {
	def     *definition
	address pgsource.Address
	servers pgsource.Servers
	system  pgsource.System
	version int

	stream  *pgsource.Replication
	control *pgsource.Conn // to the primary
	standby *pgsource.Conn // nil unless one has the slot
}

// open connects to the primary, and to the standby if that has the slot. close must follow also if it fails.
func (c *connections) open(ctx context.Context, address pgsource.Address) (err error) {
	c.address = address
	if c.servers, err = pgsource.Locate(ctx, address, c.def.Slot); err != nil {
		return err
	}
	c.control, err = pgsource.Connect(ctx, c.servers.Primary)
	if err == nil && c.servers.UsesStandby() {
		c.standby, err = pgsource.Connect(ctx, c.servers.Stream)
	}
	return err
}

func (c *connections) close() {
	if c.stream != nil {
		c.stream.Close()
	}
	for _, conn := range []*pgsource.Conn{c.control, c.standby} {
		if conn != nil {
			conn.Close()
		}
	}
}

// openStream adds the connection for replication, if the servers allow a capture and have the defined database.
func (c *connections) openStream(ctx context.Context, metadata *meta.Log) error {
	server, problems, err := c.checkServers(ctx)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s", problemText(problems[0]))
	}
	c.version = server.Version
	if c.stream, err = pgsource.ConnectReplication(ctx, c.servers.Stream); err != nil {
		return c.slotConn().ExplainPooler(ctx, err)
	}
	if c.system, err = c.stream.Identify(ctx); err != nil || c.system.Identity == c.def.Identity {
		return err
	}
	isUpgraded, err := c.isUpgraded(ctx, metadata.View())
	if err != nil || isUpgraded {
		return err
	}
	return tablejob.Lasting(fmt.Errorf("the source is another database than the tables came from (%s, not %s); to make them equal to it, run: "+
		"tidemark capture resume %s --accept-new-source", c.system.Identity, c.def.Identity, c.def.Name))
}

// isUpgraded reports whether pg_upgrade has made the source from the defined one. Only that brings the slot, whose name is random,
// to a later major version. It keeps the OIDs of tables, so exclusions stay valid.
func (c *connections) isUpgraded(ctx context.Context, view *meta.State) (bool, error) {
	const major = 10000
	var saved progress
	if _, err := jobrecord.Read(view, progressKey(c.def.Name), &saved); err != nil || saved.Identity != c.def.Identity || saved.System == "" {
		return false, err
	}
	if saved.System == c.system.Identity {
		return true, nil
	}
	slot, err := c.slotConn().Slot(ctx, c.def.Slot)
	return slot.IsUsable && c.version/major > saved.ServerVersion/major, err
}

// slotConn returns the connection to the server with the slot.
func (c *connections) slotConn() *pgsource.Conn { return cmp.Or(c.standby, c.control) }

// findPublication returns its OID. The capture's own is created empty, and gets each table once that is known to have a key.
func (c *connections) findPublication(ctx context.Context) (uint32, error) {
	none := func(*pgsource.Listing) []uint32 { return nil }
	catalog, err := c.control.Catalog(ctx, c.def.Publication, none)
	if err == nil && catalog.Publication.OID == 0 && c.def.OwnsPublication {
		if err := c.control.Apply(ctx, pgsource.CreatePublicationSQL(c.def.Publication)); err != nil {
			return 0, fmt.Errorf("creating the publication %s: %w", c.def.Publication, err)
		}
		catalog, err = c.control.Catalog(ctx, c.def.Publication, none)
	}
	if err != nil {
		return 0, err
	}
	if catalog.Publication.OID == 0 {
		return 0, tablejob.Lasting(fmt.Errorf("the source has no publication %s; an administrator must create it again", c.def.Publication))
	}
	return catalog.Publication.OID, nil
}

// createSlot on a standby waits until that has the publication, and then for a record that an idle primary does not write by itself.
func (c *connections) createSlot(ctx context.Context, background *sync.WaitGroup) error {
	const interval = time.Second
	if c.standby == nil {
		return c.stream.CreateSlot(ctx, c.def.Slot)
	}
	if err := c.standby.AwaitReplay(ctx, c.control); err != nil {
		return err
	}
	created := make(chan error, 1)
	background.Go(func() { created <- c.stream.CreateSlot(ctx, c.def.Slot) })
	for wait := interval / 10; ; wait = interval {
		select {
		case err := <-created:
			return err
		case <-time.After(wait):
		}
		if err := c.control.LogRunningTransactions(ctx); err != nil {
			return err
		}
	}
}
