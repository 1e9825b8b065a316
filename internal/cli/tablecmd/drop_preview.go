package tablecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// previewDrops says what each named table holds, or else each of the given partitions.
func previewDrops(ctx context.Context, c fclient.Call, partitions []string, ifExists bool) (actions []cli.Action, failed error) {
	add := func(name string, contents []string) {
		text := "would drop " + name
		if len(contents) > 0 {
			text += ": " + strings.Join(contents, ", ")
		}
		actions = append(actions, cli.Action{Name: name, Done: "would have dropped", Text: text})
	}
	fail := func(err error) {
		if !ifExists || status.Code(err) != codes.NotFound {
			failed = errors.Join(failed, err)
		}
	}
	for _, name := range c.Args {
		if database, topic := protocol.SplitName(name); database == protocol.KafkaDatabase {
			fail(fmt.Errorf("%s is a topic; 'tidemark topic delete %s' deletes it", name, topic))
			continue
		}
		table, err := c.Client.DescribeTable(ctx, name)
		if err != nil {
			fail(err)
			continue
		}
		action := flightrpc.ActionDropTable
		if c.Flags().Changed("partition") {
			action = flightrpc.ActionDropPartition
		}
		owned, err := checkRemoval(ctx, c, table, action)
		if err != nil {
			fail(err)
			continue
		}
		if action == flightrpc.ActionDropTable {
			add(name, contentsOf(ctx, c, table))
			for _, other := range owned {
				add(fclient.ShortName(other), []string{"a rebuild of " + name + " keeps it"})
			}
			actions = append(actions, failingIngestions(ctx, c, table)...)
		}
		for _, key := range partitions {
			part := *table
			part.Buckets = slices.DeleteFunc(slices.Clone(table.Buckets), func(p protocol.Placement) bool { return key == "" || p.PartitionKey != key })
			if len(part.Buckets) == 0 {
				fail(status.Errorf(codes.NotFound, "partition %q of table %q does not exist", key, table.Name))
				continue
			}
			add(name+"/"+key, storageOf(ctx, c, &part))
		}
	}
	return actions, failed
}

// checkRemoval fails as an action would, and returns the other tables that it would drop.
func checkRemoval(ctx context.Context, c fclient.Call, table *protocol.Table, action string) ([]string, error) {
	removal, err := c.Client.CheckRemoval(ctx, protocol.CheckRemoval{Name: table.Name, Action: action})
	return removal.Tables, err
}

// failingIngestions names those that fill a table or read its changelog, as far as the caller may see them.
func failingIngestions(ctx context.Context, c fclient.Call, table *protocol.Table) (actions []cli.Action) {
	ingestions, err := c.Client.ListIngestions(ctx)
	if err != nil {
		cli.Warnf(c.Command, "the ingestions cannot be checked: %v", err)
	}
	for _, i := range ingestions {
		readsChangelog := i.Topic == table.Name && len(table.Options.PrimaryKey) > 0
		if readsChangelog || protocol.FullName(i.Table) == table.Name {
			actions = append(actions, cli.FailingIngestion(i.Name))
		}
	}
	return actions
}

func contentsOf(ctx context.Context, c fclient.Call, table *protocol.Table) []string {
	counting, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	rows := "an unknown number of rows"
	if count, err := c.Client.Count(tableclient.WithStaleReads(counting), table.Name, ""); err == nil {
		rows = render.Plural(count, "row")
	}
	return append([]string{rows}, storageOf(ctx, c, table)...)
}

// storageOf says where the rows of a table's buckets are kept.
func storageOf(ctx context.Context, c fclient.Call, table *protocol.Table) (places []string) {
	if size := usageOf(ctx, c, table); size != nil {
		places = append(places, render.Size(size.LiveBytes)+" in "+render.Plural(len(table.Buckets), "bucket"))
	}
	if table.Options.Lake {
		places = append(places, "its rows in Iceberg")
	}
	return places
}
