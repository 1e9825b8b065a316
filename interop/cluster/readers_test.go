package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The registers are the keys of the table "keyed", the number of rows of the table "log", the end of each of its buckets, and the
// greatest value of the table "quiet", which changes so seldom that its queries are cached.
const (
	registerKeys = 6
	logRows      = "the number of rows"
	quietValue   = "the greatest value"
)

const cachedQuery = "cached query"

func keyRegister(key int64) string { return fmt.Sprint("key ", key) }

func endRegister(b protocol.Bucket) string { return fmt.Sprint("the end of bucket ", b.Bucket) }

// int64Rows returns a batch of one row.
func int64Rows(columns []string, values ...int64) arrow.RecordBatch {
	var fields []arrow.Field
	for _, name := range columns {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Int64})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i, value := range values {
		b.Field(i).(*array.Int64Builder).Append(value)
	}
	return b.NewRecordBatch()
}

// registerRead returns the values of some registers.
type registerRead func(context.Context) (map[string]int64, error)

// nodeReader reads at one node, and never turns to another.
type nodeReader struct {
	node       *Node
	flight     *flightrpc.Conn
	logBuckets []protocol.Placement
	postgres   *pgx.Conn // nil until it is connected
}

func (f *fixture) newNodeReader(n *Node, log *protocol.Table) *nodeReader {
	pool := flightrpc.NewPool(func(protocol.Node) []grpc.DialOption { return nil })
	f.t.Cleanup(func() { _ = pool.Close() })
	conn, err := pool.Conn(protocol.Node{Address: n.FlightAddr()})
	f.must(err)
	return &nodeReader{node: n, flight: conn, logBuckets: log.Buckets}
}

// reads returns every kind of read. Each may run in its own goroutine.
func (r *nodeReader) reads() map[string]registerRead {
	return map[string]registerRead{
		"lookup":            func(ctx context.Context) (map[string]int64, error) { return r.lookup(ctx, "k", "part") },
		"prefix lookup":     func(ctx context.Context) (map[string]int64, error) { return r.lookup(ctx, "k") },
		"count":             r.count,
		"offsets":           r.offsets,
		"scan of a bucket":  r.scanBuckets,
		"Flight SQL":        func(ctx context.Context) (map[string]int64, error) { return r.flightSQL(ctx, "") },
		"ordered selection": func(ctx context.Context) (map[string]int64, error) { return r.flightSQL(ctx, " order by v desc") },
		cachedQuery:         r.cachedQuery,
		"PostgreSQL lookup": r.postgresLookup,
		"SQL over HTTP":     r.httpSQL,
	}
}

// noKeys returns the registers of a table without rows.
func noKeys() map[string]int64 {
	values := map[string]int64{}
	for key := range int64(registerKeys) {
		values[keyRegister(key)] = 0
	}
	return values
}

func addKeys(values map[string]int64, rows arrow.RecordBatch) {
	for i, key := range rows.Column(0).(*array.Int64).Values() {
		values[keyRegister(key)] = rows.Column(2).(*array.Int64).Value(i)
	}
}

// lookup keeps its stream open. It asks for one key at a time, so that a node answers for its own buckets while it cannot reach others.
func (r *nodeReader) lookup(ctx context.Context, columns ...string) (map[string]int64, error) {
	key := randomKey()
	keys := int64Rows(columns, []int64{key, 0}[:len(columns)]...)
	rows, err := r.flight.Lookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Path: []string{"keyed"}}, keys, 0)
	if err != nil {
		return nil, err
	}
	values := map[string]int64{keyRegister(key): 0}
	addKeys(values, rows)
	return values, nil
}

func (r *nodeReader) count(ctx context.Context) (map[string]int64, error) {
	var counted protocol.Counted
	err := r.flight.Action(ctx, flightrpc.ActionCountRows, protocol.Named{Name: "log"}, &counted)
	return map[string]int64{logRows: counted.Rows}, err
}

// eachLedBucket asks for the end of every bucket. The node refuses those that it does not lead.
func (r *nodeReader) eachLedBucket(end func(protocol.Bucket) (int64, error)) (map[string]int64, error) {
	values := map[string]int64{}
	var failures error
	for _, p := range r.logBuckets {
		offset, err := end(p.Bucket)
		if err == nil {
			values[endRegister(p.Bucket)] = offset
		}
		failures = errors.Join(failures, err)
	}
	if len(values) == 0 {
		return nil, failures
	}
	return values, nil
}

func (r *nodeReader) offsets(ctx context.Context) (map[string]int64, error) {
	return r.eachLedBucket(func(b protocol.Bucket) (int64, error) {
		var end flightrpc.Offset
		body := flightrpc.ListOffsets{OnBucket: flightrpc.OnBucket{Bucket: b}, Spec: flightrpc.OffsetSpec{Kind: "latest"}}
		err := r.flight.Action(ctx, flightrpc.ActionListOffsets, body, &end)
		return end.Offset, err
	})
}

func (r *nodeReader) scanBuckets(ctx context.Context) (map[string]int64, error) {
	return r.eachLedBucket(func(b protocol.Bucket) (count int64, err error) {
		stream, err := r.flight.Scan(ctx, flightrpc.Scan{Op: flightrpc.OpScan, Bucket: b, MaxBytes: -1, Merge: true})
		if err == nil {
			err = eachBatch(stream, func(rows arrow.RecordBatch) { count += rows.NumRows() })
		}
		return count, err
	})
}

func eachBatch(stream flight.DataStreamReader, visit func(arrow.RecordBatch)) error {
	rows, err := flight.NewRecordReader(stream)
	if err != nil {
		return err
	}
	defer rows.Release()
	for rows.Next() {
		visit(rows.RecordBatch())
	}
	return rows.Err()
}

func (r *nodeReader) flightSQL(ctx context.Context, order string) (map[string]int64, error) {
	stream, err := r.flight.Query(ctx, "select * from keyed"+order, false)
	if err != nil {
		return nil, err
	}
	values := noKeys()
	err = eachBatch(stream, func(rows arrow.RecordBatch) { addKeys(values, rows) })
	return values, err
}

func (r *nodeReader) cachedQuery(ctx context.Context) (map[string]int64, error) {
	stream, err := r.flight.Query(ctx, "select coalesce(max(v), 0) from quiet", false)
	if err != nil {
		return nil, err
	}
	values := map[string]int64{}
	err = eachBatch(stream, func(rows arrow.RecordBatch) { values[quietValue] = rows.Column(0).(*array.Int64).Value(0) })
	return values, err
}

// postgresLookup runs a prepared statement.
func (r *nodeReader) postgresLookup(ctx context.Context) (_ map[string]int64, err error) {
	if r.postgres == nil || r.postgres.IsClosed() {
		if r.postgres, err = pgx.Connect(ctx, "postgres://any@"+r.node.PostgresAddr+"/tidemark?sslmode=disable"); err != nil {
			return nil, err
		}
	}
	key := randomKey()
	var value int64
	err = r.postgres.QueryRow(ctx, "select v from keyed where k = $1 and part = $2", key, int64(0)).Scan(&value)
	if errors.Is(err, pgx.ErrNoRows) {
		err = nil
	}
	return map[string]int64{keyRegister(key): value}, err
}

func (r *nodeReader) httpSQL(ctx context.Context) (map[string]int64, error) {
	address := "http://" + r.node.HTTPAddr() + "/v0/sql?q=" + url.QueryEscape("select k, v from keyed")
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Status, body)
	}
	var result struct{ Data []struct{ K, V int64 } }
	if err := json.Unmarshal(body, &result); err != nil {
		return nil, err
	}
	values := noKeys()
	for _, row := range result.Data {
		values[keyRegister(row.K)] = row.V
	}
	return values, nil
}
