package tableservice

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// FileHold is how long the files of a plan are kept unless its client renews the hold.
const FileHold = 5 * time.Minute

const (
	// maxPlannedFiles keeps a plan within gRPC's default limit of 4 MiB for a message.
	maxPlannedFiles = 15_000
	// roundAfterRows is the length of a plan's tail from which it starts a round, so that later statements find those rows in files.
	roundAfterRows = 1 << 13
	// maxLocatedChanges bounds the positions in a plan, and the lookups for one.
	maxLocatedChanges = 1 << 15
	// A ticket of the tail takes further buckets until it has so many rows, or bytes of ranges.
	tailTicketRows, tailTicketBytes = 1 << 16, 4 << 10
)

// Snapshot is one version of a table's lake.
type Snapshot interface {
	Version() int64
	// Columns returns an error if the files cannot be read with the table's newest schema.
	Columns(t *tablecatalog.Table) ([]flightrpc.FileColumn, error)
	// End returns the first offset of a bucket that the files do not reflect.
	End(id meta.BucketID) int64
	// LogFiles returns the files with the offsets from start to End. complete is false if some of those are lost.
	LogFiles(id meta.BucketID, start int64) (files []flightrpc.DataFile, complete bool)
	// KeyedFiles returns the files of a primary-key bucket. Those that a partition shares come with its first.
	KeyedFiles(id meta.BucketID) []flightrpc.DataFile
	// Replaced returns the rows of a primary-key table that the changes from End up to some offsets update or delete, as ascending
	// positions by the name of their file. The offsets were read after the snapshot was taken. It keeps ends, and the result is
	// read-only. It fails rather than take long.
	Replaced(ctx context.Context, ends map[meta.BucketID]int64) (map[string][]int64, error)
	// RequestRound has new rows committed soon, and does not wait for that.
	RequestRound()
}

// PlanFiles returns all rows that were acknowledged before the call, or those at its offsets, as files of the table's lake and ranges of its logs, and holds
// those files for [FileHold].
func (s *Lakes) PlanFiles(ctx context.Context, body flightrpc.PlanFiles) (flightrpc.FilePlan, error) {
	forwarded := flightrpc.PlanFiles{OnLake: forwardedName(body.OnLake), At: body.At}
	if err := s.access.authorize(ctx, flightrpc.ActionPlanFiles, body.Name); err != nil {
		return flightrpc.FilePlan{}, err
	}
	return onOwner(ctx, s, flightrpc.ActionPlanFiles, body.OnLake, forwarded, func(id meta.TableID) (flightrpc.FilePlan, error) {
		return s.planFiles(ctx, id, body.At)
	})
}

func withoutFiles(format string, args ...any) flightrpc.FilePlan {
	return flightrpc.FilePlan{Reason: fmt.Sprintf(format, args...)}
}

// planFiles looks at the lake before the table, so that the schema and the ends of the logs are no older than the files.
func (s *Lakes) planFiles(ctx context.Context, id meta.TableID, at []protocol.BucketOffset) (flightrpc.FilePlan, error) {
	if err := s.access.lease.Check(ctx); err != nil {
		return flightrpc.FilePlan{}, err
	}
	if t, err := s.catalog.ByID(id); err == nil && s.access.checkRemaining(t, t.Newest()) != nil {
		return withoutFiles("they have columns that were dropped"), nil
	}
	snapshot, err := s.lake.Snapshot(ctx, id)
	if err != nil {
		return flightrpc.FilePlan{}, err
	}
	if snapshot == nil {
		return withoutFiles("the lake has no commit yet"), nil
	}
	t, err := s.catalog.ByID(id)
	if err != nil {
		return flightrpc.FilePlan{}, err
	}
	columns, err := snapshot.Columns(t)
	if err != nil {
		return withoutFiles("%v", err), nil
	}
	logs, err := s.plans.plan(ctx, t.Name, flightrpc.Selection{Changes: t.Keyed(), At: at})
	if err != nil {
		return flightrpc.FilePlan{}, err
	}
	if logs.Table.ID != uint64(id) || len(logs.Table.Schemas) != len(t.Versions) {
		return withoutFiles("the table has just changed"), nil
	}
	if len(at) > 0 && len(at) != len(logs.Table.Buckets) { // buckets share files
		return withoutFiles("the offsets leave out a bucket"), nil
	}
	if slices.ContainsFunc(at, func(end protocol.BucketOffset) bool { return end.DeletesTo > end.Offset }) {
		return withoutFiles("rows were deleted after the offsets"), nil
	}
	if err := s.plans.Pin(ctx, logs); err != nil {
		return flightrpc.FilePlan{}, err
	}
	plan := flightrpc.FilePlan{
		Table: uint64(id), Version: snapshot.Version(), HoldMs: FileHold.Milliseconds(), SchemaID: t.Newest().ID, Columns: columns,
	}
	var tail []flightrpc.Scan
	for _, whole := range logs.Tickets {
		files, rest, complete := splitAtLake(snapshot, whole)
		if end, has := logs.at[bucketID(whole.Bucket)]; !complete || (has && *whole.To > end.Offset) {
			return withoutFiles("bucket %s was trimmed since the last round, or its lake has lost rows or is past the offsets", whole.Bucket), nil
		}
		plan.Files = append(plan.Files, files...)
		if rows := *rest.To - *rest.Offset; rows > 0 {
			tail = append(tail, rest)
			plan.TailRows += rows
		}
	}
	plan.Tickets = joinTickets(tail)
	if plan.TailRows >= roundAfterRows && !t.Options.LakeStaleReads {
		snapshot.RequestRound()
	}
	if countFiles(plan.Files) > maxPlannedFiles {
		return withoutFiles("the lake has more than %d files", maxPlannedFiles), nil
	}
	if t.Keyed() && plan.TailRows <= maxLocatedChanges {
		locateReplaced(ctx, snapshot, tail, &plan)
	}
	return plan, nil
}

// locateReplaced saves the client a join on the primary key, if the lake can say at once which rows the tail replaces.
func locateReplaced(ctx context.Context, snapshot Snapshot, tail []flightrpc.Scan, plan *flightrpc.FilePlan) {
	ends := make(map[meta.BucketID]int64, len(tail))
	for _, ticket := range tail {
		ends[bucketID(ticket.Bucket)] = *ticket.To
	}
	replaced, err := snapshot.Replaced(ctx, ends)
	if err != nil { // the plan is right without them, and rounds report what is wrong with a lake
		return
	}
	plan.Located = true
	for i, file := range plan.Files {
		plan.Files[i].Replaced = replaced[file.Name]
	}
}

// splitAtLake divides the pinned ticket of a whole log or changelog into files and a ticket for what follows them.
func splitAtLake(snapshot Snapshot, whole flightrpc.Scan) (files []flightrpc.DataFile, rest flightrpc.Scan, complete bool) {
	id := bucketID(whole.Bucket)
	start, end := *whole.Offset, snapshot.End(id)
	if end > *whole.To {
		return nil, rest, false
	}
	rest = whole
	setRange(&rest, max(start, end), *whole.To)
	if whole.Changes {
		return snapshot.KeyedFiles(id), rest, start <= end
	}
	files, complete = snapshot.LogFiles(id, start)
	return files, rest, complete
}

func countFiles(files []flightrpc.DataFile) int {
	count := len(files)
	for _, f := range files {
		count += len(f.Deletes)
	}
	return count
}

// joinTickets makes few tickets of many short ones, since each takes the client a call.
func joinTickets(single []flightrpc.Scan) (joined []flightrpc.Scan) {
	var rows int64
	for _, t := range single {
		if len(joined) == 0 || rows >= tailTicketRows || len(joined[len(joined)-1].Ranges) >= tailTicketBytes {
			joined = append(joined, withoutRange(t))
			rows = 0
		}
		last := &joined[len(joined)-1]
		last.Ranges = appendRange(last.Ranges, t)
		rows += *t.To - *t.Offset
	}
	return joined
}

// HoldFiles keeps the files of a plan for another [FileHold].
func (s *Lakes) HoldFiles(ctx context.Context, body flightrpc.HoldFiles) error {
	forwarded := body
	forwarded.Forwarded = true
	_, err := onOwner(ctx, s, flightrpc.ActionHoldFiles, body.OnLake, forwarded, func(id meta.TableID) (struct{}, error) {
		return struct{}{}, s.lake.HoldFiles(ctx, id, body.Version)
	})
	return err
}

var fileSchema = arrow.NewSchema([]arrow.Field{{Name: "bytes", Type: arrow.BinaryTypes.Binary}}, nil)

// ReadFile sends a range of a data or delete file of a table's lake. Any node serves it.
func (s *Lakes) ReadFile(ctx context.Context, ticket flightrpc.ReadFile, out Output) error {
	if _, known := s.meta.View().TableByID(meta.TableID(ticket.Table)); !known {
		s.access.catchUp(ctx)
	}
	t, err := s.access.tableByID(ctx, flightrpc.OpReadFile, ticket.Table)
	if err != nil {
		return err
	}
	if s.lake == nil {
		return Errorf(NotFound, "table %q has no lake", t.Name)
	}
	if ticket.Offset < 0 || ticket.Length < 1 || ticket.Length > math.MaxInt64-ticket.Offset {
		return invalid("a range has an offset from 0 on and a length from 1 on")
	}
	if err := out.Begin(fileSchema); err != nil {
		return err
	}
	for done := int64(0); done < ticket.Length; done += readBytes {
		next := ticket
		next.Offset += done
		next.Length = min(ticket.Length-done, readBytes)
		part, err := s.readRange(ctx, next)
		if err != nil {
			return err
		}
		message, err := oneValue(part)
		if err != nil {
			return err
		}
		if err := out.Send(Batch{Message: message}); err != nil {
			return err
		}
	}
	return nil
}

// oneValue returns a batch of [fileSchema] that shares the bytes.
func oneValue(value []byte) (arrowbatch.Message, error) {
	offsets := arrow.GetBytes([]int32{0, int32(len(value))})
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(offsets), memory.NewBufferBytes(value)}
	column := array.MakeFromData(array.NewData(arrow.BinaryTypes.Binary, 1, buffers, nil, 0, 0))
	return arrowbatch.NewMessage(array.NewRecordBatch(fileSchema, []arrow.Array{column}, 1), arrowbatch.None)
}
