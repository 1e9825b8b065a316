package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *request) describeTable(name string) (*protocol.Table, error) {
	return r.node.Tables.Catalog.DescribeTable(r.ctx, protocol.Named{Name: name})
}

func (r *request) listTables() (any, error) {
	listed, err := r.node.Tables.Catalog.ListTables(r.ctx, flightrpc.ListTables{})
	tables := []object{}
	for _, name := range listed.Names {
		t, err := r.node.Tables.Catalog.Describe(r.ctx, flightrpc.DescribeTable{Name: name, MaxBuckets: 1})
		r.tolerate("tables", unlessDropped(err))
		if err == nil {
			tables = append(tables, object{
				"name": t.Name, "columns": t.Schema().NumFields(), "buckets": len(t.Buckets) + t.OmittedBuckets,
				"options": t.Options, "created": t.CreatedMs, "internal": slices.Contains(listed.Internal, name),
			})
		}
	}
	return object{"tables": tables}, err
}

// unlessDropped ignores that a listed table has gone, as the staged table of each large INSERT soon does.
func unlessDropped(err error) error {
	if tableservice.KindOf(err) == tableservice.NotFound {
		return nil
	}
	return err
}

// countRows counts the named table, or all. It leaves out those that the caller may not read or that take too long, and topics,
// which would have to be read whole.
func (r *request) countRows() (any, error) {
	names := []string{protocol.FullName(r.name)}
	if r.name == "" {
		listed, err := r.node.Tables.Catalog.ListTables(r.ctx, flightrpc.ListTables{})
		if err != nil {
			return nil, err
		}
		names = listed.Names
	}
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	var mu sync.Mutex
	counts := map[string]int64{}
	var group errgroup.Group
	group.SetLimit(4)
	for _, name := range names {
		if database, _ := protocol.SplitName(name); database == protocol.KafkaDatabase || !r.mayOnTable(name, auth.Read) {
			continue
		}
		group.Go(func() error {
			counted, err := r.node.Tables.Plans.Count(ctx, name, flightrpc.Selection{})
			if err != nil && r.name == "" {
				return unlessDropped(err)
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			counts[name] = counted.Rows
			return nil
		})
	}
	r.tolerate("row counts", group.Wait())
	return object{"counts": counts}, nil
}

type bucket struct {
	Partition string `json:"partition"`
	Bucket    int32  `json:"bucket"`
	Leader    int32  `json:"leader"`
	*protocol.BucketState
}

func bucketsOf(t *protocol.Table) []bucket {
	buckets := make([]bucket, len(t.Buckets))
	for i, p := range t.Buckets {
		buckets[i] = bucket{Partition: p.PartitionKey, Bucket: p.Bucket.Bucket, Leader: p.Leader.ID}
	}
	return buckets
}

func (r *request) getTable() (any, error) {
	t, err := r.describeTable(r.name)
	if err != nil {
		return nil, err
	}
	var schemas [][]arrowtext.Column
	for _, s := range t.Schemas {
		schemas = append(schemas, uuidtypes.Columns(s.Schema))
	}
	database, _ := protocol.SplitName(t.Name)
	may := object{"read": r.mayOnTable(t.Name, auth.Read), "delete": database != protocol.KafkaDatabase && r.mayOnTable(t.Name, auth.Delete)}
	return object{"id": t.ID, "name": t.Name, "options": t.Options, "schemas": schemas, "buckets": bucketsOf(t), "may": may}, nil
}

func (r *request) deleteTable() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return object{"name": r.name}, r.node.Tables.DDL.DropTable(r.ctx, r.named())
}

func (r *request) getBuckets() (any, error) {
	t, err := r.describeTable(r.name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	buckets := bucketsOf(t)
	states, err := r.node.Tables.Buckets.States(ctx, flightrpc.BucketsOf(t.Buckets))
	r.tolerate("buckets", err)
	for i, state := range states {
		buckets[i].BucketState = state
	}
	return object{"buckets": buckets}, nil
}

func (r *request) getLake() (any, error) {
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	status, err := r.node.Tables.Lakes.DescribeLake(ctx, flightrpc.OnLake{Name: r.name})
	return object{"lake": status}, err
}
